//! Whether io_uring is enabled. Since Linux 6.6 it can be disabled for the whole machine.

use super::{Check, Finding, Knob, MachineFiles, ServerSpec, Severity, Step};

pub const KNOB: Knob = Knob {
    name: "io_uring",
    guide: "kernel.md",
    why: "the server requires io_uring and exits at startup without it",
    check,
};

const FILE: &str = "/proc/sys/kernel/io_uring_disabled";

fn check(root: &MachineFiles, _: &ServerSpec) -> Check {
    let now = root.number(FILE)?;
    let meaning = match now {
        0 => return Ok(Finding::good("allowed")),
        1 => "1 (root and one group only)",
        _ => "2 (disabled for all users)",
    };
    Ok(Finding::bad(Severity::Critical, meaning, 0, vec![Step::write(FILE, now, 0)]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::machine;

    #[test]
    fn off_and_on() {
        machine("metal").with(FILE, "0").good(&KNOB);
        machine("metal").with(FILE, "1").bad(&KNOB, Severity::Critical);
        machine("metal").with(FILE, "2").bad(&KNOB, Severity::Critical);
        machine("metal").without(FILE).absent(&KNOB);
    }
}
