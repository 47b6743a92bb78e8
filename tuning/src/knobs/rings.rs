//! The receive rings of the network card. They store packets that arrive while a core is busy. Further packets are
//! dropped.

use super::{Check, Finding, Knob, MachineFiles, ServerSpec, Severity, Step};
use crate::machine::ethtool;

pub const KNOB: Knob = Knob {
    name: "rings",
    guide: "nic.md",
    why: "packets that overflow the ring are retransmitted after 200 ms",
    check,
};

/// Maximum recommended size. It is enough for a burst; a larger ring uses more cache.
const ENOUGH: u64 = 4096;

fn check(root: &MachineFiles, goal: &ServerSpec) -> Check {
    let nic = goal.nic()?;
    let ring = ethtool::ranged(root, "-g", nic, "RX")?;
    let want = ring.max.min(ENOUGH);
    Ok(if ring.now >= want {
        Finding::good(format!("rx {}", ring.now))
    } else {
        let set = |size| format!("ethtool -G {nic} rx {size}");
        let steps = vec![Step::run(set(want), set(ring.now))];
        Finding::bad(Severity::Low, format!("rx {}", ring.now), want, steps)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::machine;

    #[test]
    fn as_long_as_useful() {
        machine("metal").good(&KNOB);
        machine("cloud").bad(&KNOB, Severity::Low).runs("ethtool -G ens5 rx 4096", "ethtool -G ens5 rx 1024");
        machine("metal").without("$ ethtool -g eth0").absent(&KNOB);
        machine("container").unseen(&KNOB);
    }
}
