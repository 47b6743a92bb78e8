//! The maximum length of the queue of connections waiting to be accepted. The kernel truncates `tcp-backlog` to it.

use super::{Check, Knob, MachineFiles, ServerSpec, Severity, at_least};

pub const KNOB: Knob = Knob {
    name: "somaxconn",
    guide: "kernel.md",
    why: "it caps tcp-backlog, so a burst of reconnecting clients is dropped",
    check,
};

const FILE: &str = "/proc/sys/net/core/somaxconn";

fn check(root: &MachineFiles, goal: &ServerSpec) -> Check {
    at_least(root, FILE, goal.backlog, Severity::High)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::machine;

    #[test]
    fn against_the_backlog() {
        machine("metal").with(FILE, "511").good(&KNOB);
        machine("metal").with(FILE, "128").bad(&KNOB, Severity::High);
        machine("metal").without(FILE).absent(&KNOB);
    }
}
