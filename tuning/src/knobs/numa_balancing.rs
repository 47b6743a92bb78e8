//! Automatic NUMA balancing unmaps pages to find out which CPU uses them. This has no benefit for pinned cores.

use super::{Check, Knob, MachineFiles, ServerSpec, Severity, exactly, needs_nodes};

pub const KNOB: Knob = Knob {
    name: "numa_balancing",
    guide: "cpu.md",
    why: "the kernel unmaps pages to track their use, causing needless page faults",
    check,
};

const FILE: &str = "/proc/sys/kernel/numa_balancing";

fn check(root: &MachineFiles, _: &ServerSpec) -> Check {
    needs_nodes(root)?;
    exactly(root, FILE, 0, Severity::High)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::machine;

    #[test]
    fn on_off_and_without_nodes() {
        machine("metal").with(FILE, "0").good(&KNOB);
        machine("metal").with(FILE, "1").bad(&KNOB, Severity::High);
        machine("vm").with(FILE, "1").absent(&KNOB);
    }
}
