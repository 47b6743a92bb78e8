//! Memory overcommit. The allocator reserves much more address space than it uses, and strict accounting counts all of
//! it.
//!
//! Redis and Valkey recommend 1, because a fork doubles the committed memory. Ringmaster does not fork, so the kernel's
//! default of 0 is sufficient.

use super::{Check, Finding, Knob, MachineFiles, ServerSpec, Severity, Step};

pub const KNOB: Knob = Knob {
    name: "overcommit",
    guide: "memory.md",
    why: "strict accounting counts reserved memory as used, so allocations can fail",
    check,
};

const FILE: &str = "/proc/sys/vm/overcommit_memory";

fn check(root: &MachineFiles, _: &ServerSpec) -> Check {
    Ok(match root.number(FILE)? {
        0 => Finding::good("0 (sufficient, as the server does not fork)"),
        1 => Finding::good(1),
        now => Finding::bad(Severity::High, format!("{now} (strict)"), 1, vec![Step::write(FILE, now, 1)]),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::machine;

    #[test]
    fn only_strict_accounting_is_wrong() {
        machine("metal").with(FILE, "0").good(&KNOB);
        machine("metal").with(FILE, "1").good(&KNOB);
        machine("metal").with(FILE, "2").bad(&KNOB, Severity::High);
        machine("metal").without(FILE).absent(&KNOB);
    }
}
