//! Runs one seed and prints what happened.

use kernel::{Entry, Kind, Outcome};

use super::plan::Plan;
use super::seed::Replay;
use super::shrink::shrink;

/// Without `--trace`, a failure shows so many of the last lines that the servers have logged.
const LOG_LINES: usize = 30;

/// Runs `replay` and prints its plan, its events and its digest. A whole seed that fails is shrunk first, unless it is
/// traced. Returns the run that it has printed.
pub fn show(mut replay: Replay, trace: bool) -> (Replay, Outcome) {
    kernel::stay_on_cpu(None);
    let mut outcome = replay.run(trace);
    if outcome.failure.is_some() && replay.steps.is_none() && !trace {
        let before = replay.plan().steps.len();
        (replay, outcome) = shrink(replay.seed, outcome);
        println!("seed {} fails with {} of its {before} steps", replay.seed, replay.plan().steps.len());
    }
    print_run(&replay.plan(), &outcome, trace);
    if let Some(failure) = &outcome.failure {
        println!("seed {} FAILED the check '{}': {}", replay.seed, failure.check, failure.why);
        println!("  everything that happened: {replay} --trace");
    }
    println!("digest {:016x}", outcome.digest);
    (replay, outcome)
}

/// Prints a plan and its events.
pub fn print_run(plan: &Plan, outcome: &Outcome, trace: bool) {
    println!("{plan}");
    plan.steps.iter().for_each(|step| println!("  {step}"));
    let shown_lines = if outcome.failure.is_some() { LOG_LINES } else { 0 };
    let mut lines_left = outcome.entries.iter().filter(|entry| entry.kind == Kind::Log).count();
    for Entry { time, kind, text } in &outcome.entries {
        if trace || *kind == Kind::Note || lines_left <= shown_lines {
            println!("{:10.6} {} {text}", time.as_secs_f64(), if *kind == Kind::Note { '>' } else { ' ' });
        }
        lines_left -= usize::from(*kind == Kind::Log);
    }
}
