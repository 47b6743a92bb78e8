//! `zone_reclaim_mode`: when the memory of a NUMA node is full, allocations wait until its page cache is freed, instead
//! of using another node.

use super::{Check, Knob, MachineFiles, ServerSpec, Severity, exactly, needs_nodes};

pub const KNOB: Knob = Knob {
    name: "zone_reclaim",
    guide: "memory.md",
    why: "allocations stall on a full NUMA node even if another has free memory",
    check,
};

const FILE: &str = "/proc/sys/vm/zone_reclaim_mode";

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
