//! System call filters of containers. Most default profiles block io_uring.

use super::{Check, Finding, Knob, MachineFiles, ReadError, ServerSpec, Severity, Step};
use crate::machine::io_uring::{Trial, trial};
use crate::machine::limits;

pub const KNOB: Knob = Knob {
    name: "seccomp",
    guide: "kernel.md",
    why: "the default seccomp profiles of container runtimes block io_uring",
    check,
};

fn check(root: &MachineFiles, goal: &ServerSpec) -> Check {
    match (limits::status(root, &goal.process(), "Seccomp").as_deref(), trial(root, goal.pid)) {
        (Some("0"), _) => Ok(Finding::good("no filter")),
        (_, Some(Trial::Allowed)) => Ok(Finding::good("io_uring is allowed")),
        (Some(_), Some(_)) => {
            let step = Step::Hand("use the profile tuning/containers/seccomp.json".into());
            Ok(Finding::bad(Severity::High, "a filter, and no io_uring", "one that allows it", vec![step]))
        }
        (Some(_), None) => {
            Err(ReadError::Unseen("a filter is active, and can be tried only on this machine".into()))
        }
        (None, _) => Err(ReadError::Absent("the kernel does not support seccomp".into())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::machine;

    #[test]
    fn a_filter_is_judged_by_a_trial() {
        let status = "/proc/self/status";
        machine("metal").with(status, "Seccomp:\t0").good(&KNOB);
        machine("container").unseen(&KNOB);
        machine("container").with("$ io_uring_setup", "ok").good(&KNOB);
        machine("container").with("$ io_uring_setup", "Operation not permitted").bad(&KNOB, Severity::High);
        machine("metal").with(status, "Name:\tx").absent(&KNOB);
    }
}
