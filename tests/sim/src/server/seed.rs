//! One run of a seed, and the program that its processes run.

use std::fmt;

use kernel::{Options, Outcome};

use super::plan::Plan;
use super::play::play;

/// What determines a run, together with the commit.
#[derive(Clone)]
pub struct Replay {
    pub seed: u64,
    /// The indices of the steps to keep; `None` for all.
    pub steps: Option<Vec<usize>>,
}

impl Replay {
    /// The plan of the seed, with the steps that are kept.
    pub fn plan(&self) -> Plan {
        let mut plan = Plan::draw(self.seed);
        if let Some(kept) = &self.steps {
            let mut indices = 0..;
            plan.steps.retain(|_| indices.next().is_some_and(|index| kept.contains(&index)));
        }
        plan
    }

    /// Runs the plan in the simulator.
    pub fn run(&self, trace: bool) -> Outcome {
        run_plan(self.seed, 0, trace, || self.plan())
    }
}

/// Runs what `plan` returns. It must allocate all of that anew: see [`kernel::run`].
pub fn run_plan(seed: u64, schedule: u64, trace: bool, plan: impl FnOnce() -> Plan) -> Outcome {
    // The processes inherit this one's standard output. Its buffer must not count as their memory in some runs only.
    let _ = std::io::stdout();
    kernel::run(Options { seed, schedule, trace, program: ringmaster }, || play(plan()))
}

/// The command that repeats the run.
impl fmt::Display for Replay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let profile = if cfg!(debug_assertions) { "" } else { " --release" };
        write!(f, "cargo run{profile} -p sim -- server --seed {}", self.seed)?;
        match self.steps.as_deref() {
            None => Ok(()),
            Some([]) => write!(f, " --steps none"),
            Some(steps) => {
                write!(f, " --steps {}", steps.iter().map(usize::to_string).collect::<Vec<_>>().join(","))
            }
        }
    }
}

/// The main function of the server, with small limits in three of four seeds.
fn ringmaster(seed: u64, args: Vec<String>) {
    // What the parent process has allocated is not memory of the server.
    runtime::allocator::take_held_bytes();
    runtime::clock::ignore_timestamp_counter();
    base::probe::install(|mark| kernel::count(mark.name()), !seed.is_multiple_of(4));
    ::server::run(&args);
}
