//! TCP slow start after idle: after a pause, a connection starts again with ten packets in flight.

use super::{Check, Knob, MachineFiles, ServerSpec, Severity, exactly};

pub const KNOB: Knob = Knob {
    name: "slow_start",
    guide: "nic.md",
    why: "after an idle period, a large reply needs several round trips again",
    check,
};

const FILE: &str = "/proc/sys/net/ipv4/tcp_slow_start_after_idle";

fn check(root: &MachineFiles, _: &ServerSpec) -> Check {
    exactly(root, FILE, 0, Severity::Low)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::machine;

    #[test]
    fn on_and_off() {
        machine("metal").with(FILE, "0").good(&KNOB);
        machine("metal").with(FILE, "1").bad(&KNOB, Severity::Low);
        machine("metal").without(FILE).absent(&KNOB);
    }
}
