//! The maximum number of half-open connections. It limits their queue before `tcp-backlog` does.

use super::{Check, Knob, MachineFiles, ServerSpec, Severity, at_least};

pub const KNOB: Knob = Knob {
    name: "syn_backlog",
    guide: "kernel.md",
    why: "half-open connections above this limit are dropped or need SYN cookies",
    check,
};

const FILE: &str = "/proc/sys/net/ipv4/tcp_max_syn_backlog";

fn check(root: &MachineFiles, goal: &ServerSpec) -> Check {
    at_least(root, FILE, goal.backlog, Severity::Low)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::machine;

    #[test]
    fn against_the_backlog() {
        machine("metal").with(FILE, "2048").good(&KNOB);
        machine("metal").with(FILE, "128").bad(&KNOB, Severity::Low);
        machine("metal").without(FILE).absent(&KNOB);
    }
}
