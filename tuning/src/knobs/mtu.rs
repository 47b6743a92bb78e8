//! The MTU. A value below 1500, due to a tunnel or a mistake, makes packets small. Jumbo frames help with large values,
//! if the whole network path supports them.

use super::{Check, Finding, Knob, MachineFiles, ServerSpec, Severity, Step};
use crate::machine::nic;

pub const KNOB: Knob = Knob {
    name: "mtu",
    guide: "nic.md",
    why: "smaller packets cost more CPU; jumbo frames need support on the whole path",
    check,
};

const USUAL: u64 = 1500;

fn check(root: &MachineFiles, goal: &ServerSpec) -> Check {
    let nic = goal.nic()?;
    let now = root.number(&nic::path(nic, "mtu"))?;
    Ok(if now >= USUAL {
        Finding::good(now)
    } else {
        // Too large an MTU loses all big packets, and only the network's owner knows what the path carries.
        let advice = format!("if the whole network path supports {USUAL} bytes, raise the MTU of {nic}");
        Finding::bad(
            Severity::Low,
            now,
            format!("{USUAL}, unless a tunnel needs less"),
            vec![Step::Hand(advice)],
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::machine;

    #[test]
    fn small_usual_and_jumbo() {
        machine("metal").with("/sys/class/net/eth0/mtu", "9000").good(&KNOB);
        machine("metal").good(&KNOB);
        let steps = machine("container").with("/sys/class/net/eth0/mtu", "1450").bad(&KNOB, Severity::Low);
        steps.are_advice();
        machine("vm").nic(None).absent(&KNOB);
    }
}
