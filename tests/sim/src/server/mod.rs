//! Runs the real server on a simulated Linux (`kernel`), with clients, an operator and faults that a seed draws.
//!
//! `checks` and `pipelines` have what the manual promises, and `tally` the exceptions to it. Read them first. `exceptions` says when
//! these apply, and `refusals` which errors may come.
//!
//! - What a seed draws: `setup`, the machines and their configuration; `plan`, `encounter_plan`, `move_plan` and `history_plan`, the steps; `dice`
//! - A run: `play`, from the first start to the last step; `rest`, the checks after that
//! - The steps: `clients` and their `requests` and `scripts`; `observers`, `stream_workers`, `searcher` and `functions`, the other clients; `operator`; `moves` of slots; `faults`
//! - `availability`: the faults that must not take the service down
//! - The steps where whole processes are replicas: reads of these `followers`, and `handovers` to them
//! - `synchronous`: what differs with `synchronous-replication`
//! - `group`: the plans, clients and checks for `cluster-layout replicated`
//! - What the checks go by: `books`, all writes with their outcomes; `history`, what has happened to the servers
//! - What the steps use: `world`, `machine`, `connection`, `topology`
//! - `seed`: one run; `runner`: many seeds on all CPUs; `shrink`, `report`: what is shown of a failure
//! - `scenario`, `durations`: a failure as a file

mod availability;
mod books;
mod checks;
mod clients;
mod connection;
mod dice;
mod durations;
mod encounter_plan;
mod exceptions;
mod faults;
mod followers;
mod functions;
mod group;
mod handovers;
mod history;
mod history_plan;
mod machine;
mod move_plan;
mod moves;
mod observers;
mod operator;
mod pipelines;
mod plan;
mod play;
mod refusals;
mod report;
mod requests;
mod rest;
mod runner;
mod scenario;
mod scripts;
mod searcher;
mod seed;
mod setup;
mod shrink;
mod stream_workers;
mod synchronous;
mod tally;
mod topology;
mod world;

use std::process::ExitCode;

use self::seed::Replay;

/// The ways to call `sim server`.
pub const USAGE: &str = "\
sim server --seeds FIRST LAST [--first-failure]   runs these seeds on all CPUs, and prints their digest last
sim server --seed N [--trace]                     runs one seed, and shrinks it if it fails
sim server --seed N --steps 0,3,4 [--trace]       runs only these steps of the seed
sim server --seed N [--steps ...] --save FILE     also stores the remaining steps as a scenario
sim server --scenario FILE [--trace]              runs a scenario until it reaches its marks
sim server --families                             lists the families of seeds, each with its first";

/// Runs `sim server` with the arguments that follow these words.
pub fn main(words: &[String]) -> ExitCode {
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let Some(passed) = run(&words) else {
        eprintln!("{USAGE}");
        return ExitCode::from(2);
    };
    ExitCode::from(u8::from(!passed))
}

fn replay_of(seed: u64, words: &[&str]) -> Option<Replay> {
    let ["--steps", steps] = words else { return words.is_empty().then_some(Replay { seed, steps: None }) };
    let steps = steps.split(',').filter(|step| *step != "none").map(|step| step.parse().ok());
    Some(Replay { seed, steps: Some(steps.collect::<Option<_>>()?) })
}

/// Whether all seeds have passed; `None` if the arguments are invalid.
fn run(words: &[&str]) -> Option<bool> {
    let number = |word: &str| word.parse::<u64>().ok();
    let seeds = |first, last| Some(number(first)?..=number(last)?).filter(|seeds| !seeds.is_empty());
    let (words, trace) = words.strip_suffix(&["--trace"]).map_or((words, false), |words| (words, true));
    let show = |replay| report::show(replay, trace).1.failure.is_none();
    let succeeds = |path, result: Result<(), _>| result.inspect_err(|why| println!("{path}: {why}")).is_ok();
    Some(match *words {
        ["--families"] => {
            plan::FAMILIES.iter().for_each(|(name, first)| println!("{first} {name}"));
            true
        }
        ["--scenario", path] => succeeds(path, scenario::run(path, trace)),
        ["--seed", seed, ref steps @ .., "--save", path] => {
            let (replay, outcome) = report::show(replay_of(number(seed)?, steps)?, trace);
            succeeds(path, scenario::save(path, &replay, &outcome)) && outcome.failure.is_none()
        }
        ["--seed", seed, ref steps @ ..] => show(replay_of(number(seed)?, steps)?),
        ["--seeds", first, last] if !trace => runner::run(seeds(first, last)?, false),
        ["--seeds", first, last, "--first-failure"] if !trace => runner::run(seeds(first, last)?, true),
        [runner::WORKER, first, last, index, workers] => {
            runner::work(seeds(first, last)?, index.parse().ok()?, workers.parse().ok()?)
        }
        _ => return None,
    })
}
