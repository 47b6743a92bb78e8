//! RFS: extends RPS by sending packets to the CPU on which the connection's reader runs. It has no effect without RPS.

use super::{Check, Finding, Knob, MachineFiles, ReadError, ServerSpec, Severity, Step, rps};
use crate::machine::nic;

pub const KNOB: Knob = Knob {
    name: "rfs",
    guide: "nic.md",
    why: "RPS alone picks any CPU; RFS picks the CPU of the core that reads the packet",
    check,
};

const ENTRIES: &str = "/proc/sys/net/core/rps_sock_flow_entries";
/// Number of connections that it can distinguish. This is the kernel documentation's recommendation for a busy server.
const FLOWS: u64 = 32_768;

fn check(root: &MachineFiles, goal: &ServerSpec) -> Check {
    if !rps::lacking(root, goal)? {
        return Err(ReadError::Absent("the NIC has enough queues".into()));
    }
    let nic = goal.nic()?;
    let queues = nic::queues(root, nic, "rx");
    let share = FLOWS / queues.len().max(1).next_power_of_two() as u64;
    let wanted =
        queues.iter().map(|queue| (nic::path(nic, &format!("queues/rx-{queue}/rps_flow_cnt")), share));
    let mut steps = Vec::new();
    for (path, want) in std::iter::once((ENTRIES.to_owned(), FLOWS)).chain(wanted) {
        let now = root.number(&path)?;
        if now < want {
            steps.push(Step::write(path, now, want));
        }
    }
    Ok(if steps.is_empty() {
        Finding::good(format!("{FLOWS} flows"))
    } else {
        Finding::bad(Severity::Low, "off", format!("{FLOWS} flows"), steps)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::machine;

    #[test]
    fn only_beside_rps() {
        machine("vm").bad(&KNOB, Severity::Low);
        let flows = "/sys/class/net/eth0/queues/rx-0/rps_flow_cnt";
        machine("vm").with(ENTRIES, "32768").with(flows, "32768").good(&KNOB);
        machine("metal").cores(16).absent(&KNOB);
    }
}
