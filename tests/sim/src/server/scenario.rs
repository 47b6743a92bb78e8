//! A failure that is kept as a file: a plan, and the branches of the server that it must reach.
//!
//! Any change of the server changes the order of its threads, so a plan that once met a race may miss it. A scenario
//! is therefore run in *variations*, until one reaches all of its marks.

use std::error::Error;
use std::fs;

use base::probe::Mark;
use kernel::Outcome;
use serde::{Deserialize, Serialize};
use toml::ser::ValueSerializer;

use super::plan::{Plan, Step};
use super::report;
use super::seed::{Replay, run_plan};
use super::setup::Setup;

/// A scenario fails if so many variations miss its marks.
const VARIATIONS: u64 = 200;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Scenario {
    /// Marks of the server, or other counters of a run.
    marks: Vec<String>,
    /// Determines the hardware and the limits.
    seed: u64,
    steps: Vec<Step>,
    setup: Setup,
}

impl Scenario {
    /// In every other variation the steps also make other choices, since a change of the workload can spoil their own.
    fn plan(&self, variation: u64) -> Plan {
        let salt = if variation.is_multiple_of(2) { variation } else { 0 };
        let steps = self.steps.iter().map(|step| Step { seed: step.seed ^ salt, ..*step }).collect();
        Plan { setup: self.setup.clone(), steps }
    }

    fn run(&self, variation: u64, trace: bool) -> Outcome {
        run_plan(self.seed, variation, trace, || self.plan(variation))
    }
}

pub fn is_mark(name: &str) -> bool {
    Mark::ALL.iter().any(|mark| mark.name() == name)
}

/// Runs the scenario in a file. With `trace`, it prints everything of the variation that fails or reaches the marks.
pub fn run(path: &str, trace: bool) -> Result<(), Box<dyn Error>> {
    let scenario: Scenario = toml::from_str(&fs::read_to_string(path)?)?;
    kernel::stay_on_cpu(None);
    for variation in 0..VARIATIONS {
        let outcome = scenario.run(variation, trace);
        let has_marks = scenario.marks.iter().all(|name| outcome.counts.contains_key(name.as_str()));
        if outcome.failure.is_some() || trace && has_marks {
            report::print_run(&scenario.plan(variation), &outcome, trace);
        }
        if let Some(failure) = outcome.failure {
            let (check, why) = (failure.check, failure.why);
            return Err(format!("variation {variation} FAILED the check '{check}': {why}").into());
        }
        if scenario.marks.is_empty() {
            return Err("it passes, but names no mark that it must reach".into());
        }
        if has_marks {
            println!("{path}: variation {variation} reaches its marks\ndigest {:016x}", outcome.digest);
            return Ok(());
        }
    }
    Err(format!("none of {VARIATIONS} variations reaches {}", scenario.marks.join(" and ")).into())
}

/// Stores the plan of `replay`. Its marks are left open, because the branch that matters comes with the fix.
pub fn save(path: &str, replay: &Replay, outcome: &Outcome) -> Result<(), Box<dyn Error>> {
    #[derive(Serialize)]
    struct Tables {
        setup: Setup,
    }
    let Plan { setup, steps } = replay.plan();
    let reached: Vec<&str> = outcome.counts.keys().copied().filter(|name| is_mark(name)).collect();
    let mut text = String::new();
    if let Some(failure) = &outcome.failure {
        text += &format!("# Without the fix, it fails the check '{}'.\n", failure.check);
    }
    text +=
        &format!("# It has reached: {}\nmarks = []\nseed = {}\nsteps = [\n", reached.join(" "), replay.seed);
    for step in steps {
        text += "    ";
        step.serialize(ValueSerializer::new(&mut text))?;
        text += ",\n";
    }
    Ok(fs::write(path, text + "]\n\n" + &toml::to_string(&Tables { setup })?)?)
}
