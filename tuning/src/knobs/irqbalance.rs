//! irqbalance moves interrupts every ten seconds, which undoes manual assignments.

use super::{Check, Finding, Knob, MachineFiles, ServerSpec, Severity, Step};
use crate::machine::nic;

pub const KNOB: Knob = Knob {
    name: "irqbalance",
    guide: "nic.md",
    why: "it moves the NIC's interrupts away from their cores every 10 seconds",
    check,
};

fn check(root: &MachineFiles, goal: &ServerSpec) -> Check {
    nic::irqs(root, goal.nic()?)?;
    Ok(match root.process("irqbalance") {
        None => Finding::good("not running"),
        Some(pid) => {
            let step = Step::run("systemctl stop irqbalance", "systemctl start irqbalance");
            let keep = Step::Hand("run 'systemctl disable irqbalance' to keep it off after a reboot".into());
            Finding::bad(Severity::High, format!("running (PID {pid})"), "off", vec![step, keep])
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::machine;

    #[test]
    fn it_runs_or_not() {
        machine("metal").good(&KNOB);
        let steps = machine("metal").with("/proc/812/comm", "irqbalance").bad(&KNOB, Severity::High);
        steps.runs("systemctl stop irqbalance", "systemctl start irqbalance");
        machine("container").absent(&KNOB);
    }
}
