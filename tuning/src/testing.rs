//! Recorded machines for the tests of knobs.
//!
//! A test selects a machine, changes a file, and states the expected finding. If all steps of a bad finding are writes,
//! they are applied to the recording, checked again, and undone.

use crate::finding::{Finding, Severity, State, Step};
use crate::goal::{ServerOptions, ServerSpec};
use crate::knobs::Knob;
use crate::root::MachineFiles;
use crate::size::plan::Plan;

const TREES: &[(&str, &str)] = &[
    ("metal", include_str!("../tests/trees/metal.tree")),
    ("cloud", include_str!("../tests/trees/cloud.tree")),
    ("container", include_str!("../tests/trees/container.tree")),
    ("vm", include_str!("../tests/trees/vm.tree")),
];

/// A recorded machine, and the server for which it is checked.
pub struct Machine {
    text: String,
    cores: Option<usize>,
    nic: Option<Option<String>>,
    plan: Option<Plan>,
}

/// The steps of a bad finding.
pub struct Steps(Vec<Step>);

/// The recording with this name.
pub fn machine(name: &str) -> Machine {
    let (_, text) = TREES.iter().find(|(tree, _)| *tree == name).expect("a recorded machine");
    Machine { text: (*text).to_owned(), cores: None, nic: None, plan: None }
}

impl Machine {
    /// Adds or replaces a file or the output of a tool.
    pub fn with(mut self, path: &str, value: &str) -> Machine {
        self.text += &format!("\n== {path}\n{value}");
        self
    }

    /// Removes a file.
    pub fn without(self, path: &str) -> Machine {
        let header = |line: &str| line.strip_prefix("== ").map(str::to_owned);
        let mut keep = true;
        let lines = self.text.lines().filter(|line| {
            keep = header(line).map_or(keep, |found| found != path);
            keep
        });
        Machine { text: lines.collect::<Vec<_>>().join("\n"), ..self }
    }

    /// Removes all tool output, as if no tool were installed.
    pub fn without_tools(mut self) -> Machine {
        while let Some(tool) = self.text.lines().find_map(|line| line.strip_prefix("== $ ")) {
            let path = format!("$ {tool}");
            self = self.without(&path);
        }
        self
    }

    /// Adds a running server.
    pub fn running(self, pid: u32) -> Machine {
        self.with(&format!("/proc/{pid}/comm"), "ringmaster")
    }

    /// Sets the number of cores.
    pub fn cores(mut self, cores: usize) -> Machine {
        self.cores = Some(cores);
        self
    }

    /// Sets the network card.
    pub fn nic(mut self, nic: Option<&str>) -> Machine {
        self.nic = Some(nic.map(str::to_owned));
        self
    }

    /// Sets the memory plan.
    pub fn plan(mut self, plan: Plan) -> Machine {
        self.plan = Some(plan);
        self
    }

    /// The files of the machine, and the server on it.
    pub fn open(&self) -> (MachineFiles, ServerSpec) {
        let root = MachineFiles::recorded(&self.text).expect("a recording");
        let wish = ServerOptions {
            cores: self.cores,
            nic: None,
            port: None,
            backlog: 511,
            maxclients: 10_000,
            plan: self.plan.clone(),
        };
        let mut goal = wish.on(&root).expect("a goal");
        if let Some(nic) = &self.nic {
            goal.nic.clone_from(nic);
        }
        (root, goal)
    }

    fn look(&self, knob: &Knob) -> Finding {
        let (root, goal) = self.open();
        knob.look(&root, &goal)
    }

    /// Expects that no change is needed.
    pub fn good(self, knob: &Knob) {
        let found = self.look(knob);
        assert_eq!(found.state, State::Good, "{}: {found:?}", knob.name);
    }

    /// Expects that the machine does not have this setting.
    pub fn absent(self, knob: &Knob) {
        let found = self.look(knob);
        assert_eq!(found.state, State::Absent, "{}: {found:?}", knob.name);
    }

    /// Expects that the setting cannot be read.
    pub fn unseen(self, knob: &Knob) {
        let found = self.look(knob);
        assert_eq!(found.state, State::Unseen, "{}: {found:?}", knob.name);
    }

    /// Expects a bad finding whose steps fix the setting and can be undone.
    pub fn bad(self, knob: &Knob, expected: Severity) -> Steps {
        let (root, goal) = self.open();
        let found = knob.look(&root, &goal);
        let State::Bad { severity, steps, .. } = &found.state else { panic!("{}: {found:?}", knob.name) };
        assert_eq!(*severity, expected, "{}: {found:?}", knob.name);
        assert!(!steps.is_empty(), "{}: no way out", knob.name);
        let writes: Vec<_> = steps.iter().filter_map(written).collect();
        if writes.len() == steps.len() {
            writes.iter().for_each(|(path, _, value)| root.write(path, value).expect("a recording"));
            let after = knob.look(&root, &goal);
            assert_eq!(after.state, State::Good, "{}: after the change {after:?}", knob.name);
            writes.iter().for_each(|(path, before, _)| root.write(path, before).expect("a recording"));
            let State::Bad { steps: again, .. } = knob.look(&root, &goal).state else {
                panic!("{}: the way back does not lead back", knob.name)
            };
            assert_eq!(&again, steps, "{}: the way back leads elsewhere", knob.name);
        }
        Steps(steps.clone())
    }
}

fn written(step: &Step) -> Option<(&str, &str, &str)> {
    match step {
        Step::Write { path, before, value } => Some((path, before, value)),
        _ => None,
    }
}

impl Steps {
    /// Expects that no step changes the machine.
    pub fn are_advice(&self) {
        assert!(self.0.iter().all(|step| matches!(step, Step::Hand(_))), "{:?}", self.0);
    }

    /// Expects that one of the steps is this command, with this command to undo it.
    pub fn runs(&self, change: &str, undo: &str) {
        assert!(self.0.contains(&Step::run(change, undo)), "{:?}", self.0);
    }
}
