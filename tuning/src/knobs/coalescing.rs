//! Interrupt coalescing: how long the network card waits for more packets before it interrupts. That delay adds to
//! every request.

use super::{Check, Finding, Knob, MachineFiles, ReadError, ServerSpec, Severity, Step};
use crate::machine::ethtool;

pub const KNOB: Knob = Knob {
    name: "coalescing",
    guide: "nic.md",
    why: "the time that the NIC waits for more packets is added to every request",
    check,
};

/// Maximum delay, in microseconds. It hardly affects latency.
const WAIT_MAX_US: u64 = 32;
/// Recommended delay, in microseconds. It still combines packets under load.
const WAIT_US: u64 = 16;

fn check(root: &MachineFiles, goal: &ServerSpec) -> Check {
    let nic = goal.nic()?;
    let adaptive = ethtool::value(root, "-c", nic, "Adaptive RX");
    if adaptive.is_ok_and(|text| text.starts_with("on")) {
        return Ok(Finding::good("adaptive"));
    }
    let wait = ethtool::value(root, "-c", nic, "rx-usecs")?;
    let wait: u64 =
        wait.parse().map_err(|_| ReadError::Absent(format!("rx-usecs is not configurable on {nic}")))?;
    Ok(if wait <= WAIT_MAX_US {
        Finding::good(format!("{wait} us"))
    } else {
        let set = |wait| format!("ethtool -C {nic} rx-usecs {wait}");
        let steps = vec![Step::run(set(WAIT_US), set(wait))];
        Finding::bad(Severity::Low, format!("{wait} us"), format!("adaptive, or {WAIT_US} us"), steps)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::machine;

    #[test]
    fn short_waits() {
        machine("metal").good(&KNOB);
        machine("cloud")
            .bad(&KNOB, Severity::Low)
            .runs("ethtool -C ens5 rx-usecs 16", "ethtool -C ens5 rx-usecs 64");
        machine("cloud").with("$ ethtool -c ens5", "Adaptive RX: off  TX: off\nrx-usecs:\t8").good(&KNOB);
        machine("metal").without("$ ethtool -c eth0").absent(&KNOB);
        machine("container").unseen(&KNOB);
    }
}
