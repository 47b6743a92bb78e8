//! Whether the server gets an io_uring.

use super::{Check, Finding, Knob, MachineFiles, ReadError, ServerSpec, Severity, Step};
use crate::machine::io_uring::{Trial, trial};

pub const KNOB: Knob = Knob {
    name: "io_uring",
    guide: "kernel.md",
    why: "without io_uring the server uses epoll, which takes more CPU time",
    check,
};

const FILE: &str = "/proc/sys/kernel/io_uring_disabled";

fn check(root: &MachineFiles, goal: &ServerSpec) -> Check {
    let advice =
        |now: String, step: &str| Finding::bad(Severity::High, now, "allowed", vec![Step::Hand(step.into())]);
    let disabled =
        |now, meaning: &str| Finding::bad(Severity::High, meaning, 0, vec![Step::write(FILE, now, 0)]);
    Ok(match (trial(root, goal.pid), root.number(FILE)) {
        (Some(Trial::Allowed), _) if goal.pid.is_some() => Finding::good("allowed"),
        // Also if this process has got a ring, because the server will not run as root.
        (_, Ok(1)) => disabled(1, "1 (root and one group only)"),
        (_, Ok(now @ 2..)) => disabled(now, "2 (disabled for all users)"),
        (Some(Trial::Allowed), _) => Finding::good("allowed"),
        (Some(Trial::ServerUsesEpoll), _) => advice(
            "the running server uses epoll".into(),
            "see its log for the cause, or its multiplexing-api",
        ),
        (Some(Trial::Refused(error)), _) => advice(
            format!("refused: {error}"),
            "allow io_uring in the seccomp profile or the SELinux policy, on Linux 6.1 or newer",
        ),
        (None, Ok(_)) => Finding::good("not disabled by the sysctl"),
        (None, Err(_)) => return Err(ReadError::Absent("a ring can be tried only on this machine".into())),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::machine;

    #[test]
    fn off_and_on() {
        machine("metal").with(FILE, "0").good(&KNOB);
        machine("metal").with(FILE, "1").with("$ io_uring_setup", "ok").bad(&KNOB, Severity::High);
        machine("metal").with(FILE, "2").bad(&KNOB, Severity::High);
        machine("metal").without(FILE).absent(&KNOB);
    }

    #[test]
    fn a_trial_or_the_running_server_tells_more_than_the_sysctl() {
        let refusing = || machine("metal").with("$ io_uring_setup", "Permission denied (os error 13)");
        refusing().bad(&KNOB, Severity::High).are_advice();
        refusing().running(7).with("/proc/7/fd/5 -> anon_inode:[io_uring]", "").good(&KNOB);
        machine("metal")
            .running(7)
            .with("/proc/7/fd/5 -> anon_inode:[eventpoll]", "")
            .bad(&KNOB, Severity::High);
    }
}
