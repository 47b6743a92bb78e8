//! Connection tracking: needs a lookup for each packet. When its table is full, new connections are dropped.

use super::{Check, Finding, Knob, MachineFiles, ServerSpec, Severity, Step};

pub const KNOB: Knob = Knob {
    name: "conntrack",
    guide: "nic.md",
    why: "each packet needs a lookup, and a full table drops new connections",
    check,
};

const COUNT: &str = "/proc/sys/net/netfilter/nf_conntrack_count";
const MAX: &str = "/proc/sys/net/netfilter/nf_conntrack_max";

fn check(root: &MachineFiles, goal: &ServerSpec) -> Check {
    let max = root.number(MAX)?;
    let count = root.number(COUNT)?;
    if count == 0 {
        return Ok(Finding::good("loaded, no connections tracked"));
    }
    // Room for twice the number of clients, because closed connections stay in the table for a while.
    let want = (2 * goal.maxclients * goal.cores as u64).next_power_of_two();
    let now = format!("{count} of {max} entries used");
    if max < want {
        return Ok(Finding::bad(
            Severity::High,
            now,
            format!("{want} entries"),
            vec![Step::write(MAX, max, want)],
        ));
    }
    // Exempting the ports is a decision for the firewall's administrator.
    Ok(Finding::good(format!("{now}; exempt the server's ports if possible")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::machine;

    #[test]
    fn room_for_all_clients() {
        machine("metal").absent(&KNOB);
        machine("vm").with(COUNT, "0").with(MAX, "262144").good(&KNOB);
        machine("vm").with(COUNT, "17").with(MAX, "262144").good(&KNOB);
        machine("vm").with(COUNT, "17").with(MAX, "4096").bad(&KNOB, Severity::High);
    }
}
