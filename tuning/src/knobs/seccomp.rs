//! System call filters of containers. Most default profiles block io_uring.
//!
//! The rules of a filter cannot be read, but a running server proves that io_uring is allowed.

use super::{Check, Finding, Knob, MachineFiles, ReadError, ServerSpec};
use crate::machine::limits;

pub const KNOB: Knob = Knob {
    name: "seccomp",
    guide: "kernel.md",
    why: "the default seccomp profiles of container runtimes block io_uring",
    check,
};

fn check(root: &MachineFiles, goal: &ServerSpec) -> Check {
    if goal.pid.is_some() {
        return Ok(Finding::good("the server is running, so io_uring is allowed"));
    }
    match limits::status(root, "/proc/self", "Seccomp").as_deref() {
        Some("0") => Ok(Finding::good("no filter")),
        Some(_) => Err(ReadError::Unseen(
            "a filter is active; the server reports at startup if it blocks io_uring".into(),
        )),
        None => Err(ReadError::Absent("the kernel does not support seccomp".into())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::machine;

    #[test]
    fn a_filter_cannot_be_seen_through() {
        let status = "/proc/self/status";
        machine("metal").with(status, "Seccomp:\t0").good(&KNOB);
        machine("container").unseen(&KNOB);
        machine("container").running(77).good(&KNOB);
        machine("metal").with(status, "Name:\tx").absent(&KNOB);
    }
}
