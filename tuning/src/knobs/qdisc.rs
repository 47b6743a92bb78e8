//! The queueing discipline. A single one for several queues has a lock that all cores share. `mq` has one per queue.

use super::{Check, Finding, Knob, MachineFiles, ReadError, ServerSpec, Severity, Step};
use crate::machine::nic;

pub const KNOB: Knob = Knob {
    name: "qdisc",
    guide: "nic.md",
    why: "a single qdisc for several queues is a lock that all cores contend for",
    check,
};

fn check(root: &MachineFiles, goal: &ServerSpec) -> Check {
    let nic = goal.nic()?;
    if nic::queues(root, nic, "tx").len() < 2 {
        return Err(ReadError::Absent(format!("{nic} has one transmit queue")));
    }
    let text = root.tool(&format!("tc qdisc show dev {nic}"))?;
    let at_root = text.lines().find(|line| line.contains(" root"));
    let now = at_root.and_then(|line| line.split_whitespace().nth(1)).unwrap_or("none");
    Ok(match now {
        "mq" | "mqprio" | "noqueue" | "none" => Finding::good(now),
        _ => {
            // Its classes, filters and rates would be lost, and no undo could bring them back.
            let step = Step::Hand(format!(
                "unless {now} is used for traffic shaping, run: tc qdisc replace dev {nic} root mq"
            ));
            Finding::bad(Severity::Low, now, "mq", vec![step])
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::machine;

    #[test]
    fn one_lock_or_many() {
        machine("metal").good(&KNOB);
        let one = "qdisc fq_codel 8001: root refcnt 17 limit 10240p";
        let steps = machine("metal").with("$ tc qdisc show dev eth0", one).bad(&KNOB, Severity::Low);
        steps.are_advice();
        machine("vm").absent(&KNOB);
        machine("metal").without_tools().unseen(&KNOB);
    }
}
