//! The open file limit. Each client needs one file. The server raises its soft limit to the hard limit,
//! and takes fewer clients if that is not enough.

use super::{Check, Finding, Knob, MachineFiles, ServerSpec, Severity, Step};
use crate::machine::limits;

pub const KNOB: Knob = Knob {
    name: "nofile",
    guide: "kernel.md",
    why: "each client needs a file descriptor, so a low limit means fewer clients",
    check,
};

/// Descriptors that the server reserves for itself, as in its `process/descriptors.rs`. Links to other processes come on
/// top, but their number is not known here.
const PER_PROCESS: u64 = 32;
const PER_CORE: u64 = 24;

fn check(root: &MachineFiles, goal: &ServerSpec) -> Check {
    let limit = limits::limit(root, &goal.process(), "Max open files")?;
    let want = PER_PROCESS + (goal.maxclients + PER_CORE) * goal.cores as u64;
    let now = format!("{} ({})", limit.hard, goal.limits_owner());
    Ok(if limit.hard >= want {
        Finding::good(now)
    } else {
        let step = Step::Hand(format!(
            "set LimitNOFILE={want} in the systemd unit, or run 'ulimit -n {want}' as root"
        ));
        Finding::bad(Severity::High, now, format!("{want} or more"), vec![step])
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::machine;

    const FILE: &str = "/proc/self/limits";

    #[test]
    fn the_hard_limit_counts() {
        let limit =
            |hard: &str| format!("Max open files            1024                 {hard}               files");
        machine("metal").cores(16).with(FILE, &limit("1048576")).good(&KNOB);
        machine("metal").cores(16).with(FILE, &limit("4096")).bad(&KNOB, Severity::High);
        // What a server with two cores asks for.
        machine("metal").cores(2).with(FILE, &limit("20080")).good(&KNOB);
        machine("metal").cores(2).with(FILE, &limit("20079")).bad(&KNOB, Severity::High);
        machine("metal").without(FILE).absent(&KNOB);
    }
}
