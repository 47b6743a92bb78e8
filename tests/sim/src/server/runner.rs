//! Runs a range of seeds, with one worker process for each CPU.
//!
//! The workers take the seeds in turn. For each seed a worker prints one line, with tabs between the digest, the failure
//! and the counters. The results are read in the order of the seeds, so the digest does not depend on the number of CPUs.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::ops::RangeInclusive;
use std::process::{Child, Command, Stdio};
use std::time::Instant;

use base::Random;
use base::probe::Mark;

use super::scenario::is_mark;
use super::seed::Replay;
use super::tally;

/// The first argument of a worker.
pub const WORKER: &str = "--worker";

/// Runs the share of `seeds` that belongs to the worker `index`.
pub fn work(seeds: RangeInclusive<u64>, index: usize, workers: usize) -> bool {
    kernel::stay_on_cpu(Some(index));
    for seed in seeds.skip(index).step_by(workers) {
        let outcome = Replay { seed, steps: None }.run(false);
        let failure = outcome.failure.map(|failure| format!("'{}': {}", failure.check, failure.why));
        let counts: String = outcome.counts.iter().map(|(name, count)| format!("\t{count} {name}")).collect();
        println!("{}\t{}{counts}", outcome.digest, failure.unwrap_or_default().replace(['\t', '\n'], " "));
    }
    true
}

/// What the seeds have shown so far.
#[derive(Default)]
struct Totals {
    seeds: u64,
    failed: Vec<u64>,
    digest: u64,
    /// For each counter: in how many seeds it has counted, and its sum.
    counts: BTreeMap<String, (u64, u64)>,
}

impl Totals {
    /// Adds the line of a worker.
    fn add(&mut self, seed: u64, line: &str) -> Option<()> {
        let mut fields = line.split('\t');
        self.seeds += 1;
        self.digest = Random::new(self.digest ^ fields.next()?.parse::<u64>().ok()?).next_u64();
        if let Some(failure) = fields.next().filter(|failure| !failure.is_empty()) {
            println!("seed {seed} FAILED the check {failure}");
            self.failed.push(seed);
        }
        for field in fields {
            let (count, name) = field.split_once(' ')?;
            let (seeds, sum) = self.counts.entry(name.to_owned()).or_default();
            (*seeds, *sum) = (*seeds + 1, *sum + count.parse::<u64>().ok()?);
        }
        Some(())
    }

    fn print_counts(&self) {
        for (title, of_marks) in [("checks", false), ("marks", true)] {
            println!("{:>7} {:>10}  {title}", "seeds", "times");
            for (name, (seeds, sum)) in
                self.counts.iter().filter(|(name, _)| is_mark(name) == of_marks && !tally::is_own(name))
            {
                println!("{seeds:>7} {sum:>10}  {name}");
            }
        }
        tally::print(&self.counts);
        let names = Mark::ALL.iter().map(|mark| mark.name());
        let missed: Vec<&str> = names.filter(|name| !self.counts.contains_key(*name)).collect();
        println!(
            "marks never reached: {}",
            if missed.is_empty() { "none".to_owned() } else { missed.join(", ") }
        );
    }
}

/// `sim server`. Seeds run only in new processes, because simulated servers inherit the statics of their parent.
fn simulator() -> Command {
    let mut command = Command::new(std::env::current_exe().expect("the program has a path"));
    command.arg("server");
    command
}

fn start_worker(seeds: &RangeInclusive<u64>, index: usize, workers: usize) -> Child {
    let numbers =
        [*seeds.start(), *seeds.end(), index as u64, workers as u64].map(|number| number.to_string());
    simulator().arg(WORKER).args(numbers).stdout(Stdio::piped()).spawn().expect("a worker starts")
}

/// Runs `seeds`, and shows the first that fails. Returns whether all have passed.
pub fn run(seeds: RangeInclusive<u64>, stops_at_failure: bool) -> bool {
    let (start, count) = (Instant::now(), std::thread::available_parallelism().map_or(1, usize::from));
    let mut workers: Vec<Child> = (0..count).map(|index| start_worker(&seeds, index, count)).collect();
    let output = |worker: &mut Child| BufReader::new(worker.stdout.take().expect("it is piped")).lines();
    let mut outputs: Vec<_> = workers.iter_mut().map(output).collect();
    let mut totals = Totals::default();
    for (turn, seed) in seeds.clone().enumerate() {
        let line = outputs[turn % count].next().and_then(Result::ok);
        line.and_then(|line| totals.add(seed, &line)).unwrap_or_else(|| panic!("seed {seed} has no result"));
        if stops_at_failure && !totals.failed.is_empty() {
            break;
        }
        if totals.seeds.is_multiple_of(1000) {
            eprintln!("{} seeds done, {} failed", totals.seeds, totals.failed.len());
        }
    }
    for mut worker in workers {
        let _ = (worker.kill(), worker.wait());
    }
    eprintln!(
        "{:.0} seeds a minute on {count} CPUs",
        totals.seeds as f64 * 60.0 / start.elapsed().as_secs_f64()
    );
    totals.print_counts();
    match totals.failed.first() {
        Some(&seed) if stops_at_failure => println!("to shrink it: {}", Replay { seed, steps: None }),
        Some(&seed) => _ = simulator().args(["--seed", &seed.to_string()]).status().expect("it starts"),
        None => {}
    }
    println!("{} seeds from {}: {} failed", totals.seeds, seeds.start(), totals.failed.len());
    println!("digest {:016x}", totals.digest);
    totals.failed.is_empty()
}
