//! The number of queues of the network card: one per core, so that cores do not share queues.

use super::{Check, Finding, Knob, MachineFiles, ReadError, ServerSpec, Severity, Step};
use crate::machine::ethtool::{self, Ranged};
use crate::machine::nic;

pub const KNOB: Knob = Knob {
    name: "queues",
    guide: "nic.md",
    why: "with fewer queues than cores, one CPU handles the packets of several cores",
    check,
};

fn check(root: &MachineFiles, goal: &ServerSpec) -> Check {
    let nic = goal.nic()?;
    let queues = nic::queues(root, nic, "rx").len() as u64;
    let cores = goal.cores as u64;
    if queues >= cores {
        return Ok(Finding::good(format!("{queues} for {cores} cores")));
    }
    // An interface without a driver, such as that of a container, has a fixed number of queues.
    nic::driver(root, nic).ok_or(ReadError::Absent(format!("{nic} is a virtual interface")))?;
    // Some drivers have a common setting for both directions, others separate ones.
    let (name, channels) = match ethtool::ranged(root, "-l", nic, "Combined") {
        Ok(channels @ Ranged { max: 1.., .. }) => ("combined", channels),
        Err(ReadError::Unseen(why)) => {
            return Err(ReadError::Unseen(format!("{queues} for {cores} cores; maximum unknown: {why}")));
        }
        _ => match ethtool::ranged(root, "-l", nic, "RX") {
            Ok(channels) => ("rx", channels),
            Err(_) => return Ok(Finding::good(format!("{queues} for {cores} cores (the NIC's maximum)"))),
        },
    };
    let want = channels.max.min(cores);
    if channels.now >= want {
        return Ok(Finding::good(format!("{} for {cores} cores (the NIC's maximum)", channels.now)));
    }
    let set = |count| format!("ethtool -L {nic} {name} {count}");
    let steps = vec![Step::run(set(want), set(channels.now))];
    Ok(Finding::bad(Severity::High, format!("{} for {cores} cores", channels.now), want, steps))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::machine;

    #[test]
    fn as_many_as_cores() {
        machine("metal").cores(16).good(&KNOB);
        machine("cloud")
            .cores(8)
            .bad(&KNOB, Severity::High)
            .runs("ethtool -L ens5 combined 8", "ethtool -L ens5 combined 2");
        machine("vm").without_tools().unseen(&KNOB);
        machine("container").absent(&KNOB);
    }
}
