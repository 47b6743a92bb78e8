//! Number of cores and CPUs. A core is a thread that is pinned to its own CPU. If there are more cores than CPUs, none
//! is pinned.

use super::{Check, Finding, Knob, MachineFiles, ServerSpec, Severity, Step};
use crate::machine::cpus;

pub const KNOB: Knob = Knob {
    name: "cpus",
    guide: "cpu.md",
    why: "each core needs its own CPU; cores that share one delay each other",
    check,
};

fn check(_: &MachineFiles, goal: &ServerSpec) -> Check {
    let (cores, allowed) = (goal.cores, goal.allowed.len());
    let now = format!("{cores} cores, {allowed} CPUs ({})", cpus::format(&goal.allowed));
    Ok(if cores <= allowed {
        Finding::good(now)
    } else {
        let step = Step::Hand(format!(
            "start with --cores {allowed}, or allow more CPUs (AllowedCPUs= in the systemd unit)"
        ));
        Finding::bad(Severity::High, now, format!("{allowed} cores"), vec![step])
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::machine;

    #[test]
    fn no_more_cores_than_cpus() {
        machine("vm").good(&KNOB);
        machine("vm").cores(3).bad(&KNOB, Severity::High);
        machine("container").cores(8).bad(&KNOB, Severity::High);
    }
}
