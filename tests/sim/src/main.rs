//! Runs the simulator of the server (`server`), or that of the cluster protocol: seeds, a mass join, or the loss of
//! machines. Without arguments it prints their options.
//!
//! Exit codes: 0 for success, 1 for a violated invariant or missing convergence, 2 for invalid arguments. For a failed
//! seed, the command that repeats it is printed. A crash of the simulator itself is a panic (101).

mod server;

use std::collections::BTreeMap;
use std::process::ExitCode;

use sim::lost_machines::{Loss, lose};
use sim::mass_join::storm;
use sim::{Options, run_seed, size};

/// Simulated servers count their memory as real ones do.
#[global_allocator]
static ALLOCATOR: kernel::Allocator<runtime::Allocator> = kernel::Allocator(runtime::Allocator);

fn main() -> ExitCode {
    let mut words: Vec<String> = std::env::args().skip(1).collect();
    if words.first().is_some_and(|word| word == "server") {
        return server::main(&words[1..]);
    }
    let mut ways = Overrides { moves: take_flag(&mut words, "--moves"), ..Overrides::default() };
    ways.small = take_flag(&mut words, "--small");
    ways.trace = take_flag(&mut words, "--trace");
    let (silent, standard) = (take_flag(&mut words, "--silent"), take_flag(&mut words, "--standard"));
    if let Some(at) = words.iter().position(|word| word == "--disk")
        && let Some(ms) = words.get(at + 1).and_then(|word| word.parse().ok())
    {
        ways.disk_ms = Some(ms);
        words.drain(at..at + 2);
    }
    let numbers: Vec<u64> = words.iter().filter_map(|word| word.parse().ok()).collect();
    let first = words.first().map(String::as_str).filter(|_| words.len() == numbers.len() + 1);
    match (first, numbers.as_slice()) {
        (Some("--seed"), [seed]) => seeds(*seed, 1, ways),
        (Some("--seeds"), [from, count]) => seeds(*from, *count, ways),
        (Some("--storm"), [count, rest @ ..]) => {
            let cores = rest.first().copied().unwrap_or(1) as usize;
            let timeout = rest.get(1).copied().unwrap_or(15_000);
            report(storm(1, *count as usize, cores, timeout))
        }
        (Some("--size"), [machines @ 3..=1000, cores @ 1..=1000]) => {
            let costs = size::measure(*machines as usize, *cores as usize, !standard);
            println!("{}", costs.as_ref().map_or_else(String::clone, ToString::to_string));
            ExitCode::from(u8::from(costs.is_err()))
        }
        (Some("--lose"), [masters @ 3..=16384, machines @ 3..=16384, rest @ ..]) => {
            let (masters, machines) = (*masters as usize, *machines as usize);
            let replicas = rest.first().copied().unwrap_or(1) as usize;
            let node_timeout = rest.get(1).copied().unwrap_or(15_000);
            let limit_ms = rest.get(2).copied().unwrap_or(600_000);
            report(lose(1, Loss { masters, replicas, machines, node_timeout, silent, standard, limit_ms }))
        }
        _ => {
            eprintln!("{}", server::USAGE);
            eprintln!("sim [--moves] [--small] [--disk MS] (--seed N [--trace] | --seeds FROM COUNT)");
            eprintln!("sim [--standard] --size MACHINES CORES");
            eprintln!("sim --storm NODES [CORES [TIMEOUT_MS]]");
            eprintln!(
                "sim [--silent] [--standard] --lose MASTERS MACHINES [REPLICAS [TIMEOUT_MS [LIMIT_MS]]]"
            );
            ExitCode::from(2)
        }
    }
}

fn report(result: Result<impl std::fmt::Debug, String>) -> ExitCode {
    match &result {
        Ok(figures) => println!("{figures:?}"),
        Err(why) => println!("{why}"),
    }
    ExitCode::from(u8::from(result.is_err()))
}

/// Options that override those derived from the seed.
#[derive(Default)]
struct Overrides {
    moves: bool,
    /// Six to ten nodes instead of thirty: quicker, and every single vote counts.
    small: bool,
    disk_ms: Option<u64>,
    trace: bool,
}

impl Overrides {
    fn options(&self, seed: u64) -> Options {
        let mut usual = Options::of_seed(seed);
        if self.small {
            (usual.masters, usual.replicas) = [(3, 1), (3, 2), (4, 1), (5, 1)][seed as usize % 4];
        }
        let disk_ms = self.disk_ms.unwrap_or(usual.disk_ms);
        Options { moves: self.moves, trace: self.trace, disk_ms, ..usual }
    }

    fn words(&self) -> String {
        let disk = self.disk_ms.map(|ms| format!("--disk {ms} ")).unwrap_or_default();
        let small = if self.small { "--small " } else { "" };
        format!("{}{small}{disk}", if self.moves { "--moves " } else { "" })
    }
}

/// Removes `flag` from `words`. Returns whether it was there.
fn take_flag(words: &mut Vec<String>, flag: &str) -> bool {
    let before = words.len();
    words.retain(|word| word != flag);
    words.len() < before
}

fn seeds(from: u64, count: u64, ways: Overrides) -> ExitCode {
    let (mut failed, mut events, mut virtual_ms, mut promotions, mut faults, mut moved) = (0, 0, 0, 0, 0, 0);
    let option = ways.words();
    let mut moved_slots = BTreeMap::<&str, (u64, u64)>::new();
    let (mut healed, mut minority) = (Vec::new(), 0);
    for seed in from..from + count {
        if seed > from && (seed - from).is_multiple_of(100) {
            eprintln!("{} seeds done, {failed} failed", seed - from);
        }
        match run_seed(seed, ways.options(seed)) {
            Ok(outcome) => {
                events += outcome.events;
                virtual_ms += outcome.virtual_ms;
                promotions += outcome.promotions;
                faults += outcome.faults;
                moved += outcome.moves;
                for (exception, (all, lacking)) in outcome.moved_slots {
                    let sum = moved_slots.entry(exception).or_default();
                    *sum = (sum.0 + all, sum.1 + lacking);
                }
                healed.push(outcome.healed_in_ms);
                minority = minority.max(outcome.minority_percent);
            }
            Err(why) => {
                failed += 1;
                println!("seed {seed}: {why}\n  replay: cargo run --release -p sim -- {option}--seed {seed}");
            }
        }
    }
    for (exception, (all, lacking)) in moved_slots {
        println!("{lacking:>9} of {all:>9} moved slots lack keys: {exception}");
    }
    healed.sort_unstable();
    let at = |part: usize| healed.get((healed.len() * part / 100).min(healed.len().max(1) - 1)).copied();
    println!(
        "{count} seeds from {from}: {failed} failed; {events} events, {faults} faults, {moved} moves, {promotions} promotions, \
         {} virtual hours; converged in ms: median {:?}, 99% {:?}, worst {:?}; \
         served in a minority for {minority}% of the node timeout at most",
        virtual_ms / 3_600_000,
        at(50),
        at(99),
        healed.last()
    );
    if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
