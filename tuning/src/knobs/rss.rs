//! RSS: the table by which the card deals connections out to its queues. The ingress gives a connection to the core whose
//! CPU receives it only while the cores stay even, so each core's CPU needs the same share of that table.

use super::{Check, Finding, Knob, MachineFiles, ServerSpec, Severity, Step, irq};

pub const KNOB: Knob = Knob {
    name: "rss",
    guide: "nic.md",
    why: "ingress connections stay on their CPU only if all cores get equal shares",
    check,
};

fn check(root: &MachineFiles, goal: &ServerSpec) -> Check {
    let (nic, cpus) = (goal.nic()?, irq::cpus_of_queues(root, goal)?);
    let text = root.tool(&format!("ethtool -x {nic}"))?;
    let rows = text.lines().skip(1).take_while(|line| line.starts_with(' '));
    let table: Vec<usize> =
        rows.flat_map(str::split_whitespace).filter_map(|word| word.parse().ok()).collect();
    let share = |cpu: &usize| table.iter().filter(|queue| cpus.get(**queue) == Some(cpu)).count();
    let shares = || goal.by_core.iter().map(share);
    let (least, most) = (shares().min().unwrap_or(0), shares().max().unwrap_or(0));
    let now = format!("{least} to {most} of {} entries for a core", table.len());
    if most <= least + least.div_ceil(8) {
        return Ok(Finding::good(now));
    }
    let queues = table.iter().max().map_or(1, |last| last + 1);
    let set = |queues| format!("ethtool -X {nic} equal {queues}");
    let step = match table.iter().enumerate().all(|(at, queue)| at % queues == *queue) {
        true => Step::run(set(goal.cores), set(queues)),
        // Somebody has made this table, and an undo could not restore it.
        false => Step::Hand(set(goal.cores)),
    };
    Ok(Finding::bad(Severity::Low, now, "equal shares", vec![step]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Machine, machine};

    fn with_table(cores: usize, queue_at: impl Fn(usize) -> usize) -> Machine {
        let row = |first: usize| {
            format!(
                "{first:5}: {}\n",
                (first..first + 8).map(|at| format!("{:6}", queue_at(at))).collect::<String>()
            )
        };
        let rows: String = (0..128).step_by(8).map(row).collect();
        let text =
            format!("RX flow hash indirection table for eth0 with 16 RX ring(s):\n{rows}RSS hash key:\n 11");
        machine("metal").cores(cores).with("$ ethtool -x eth0", &text)
    }

    #[test]
    fn all_cores_get_the_same_share() {
        with_table(8, |at| at % 16).good(&KNOB);
        with_table(12, |at| at % 12).good(&KNOB);
        with_table(12, |at| at % 16)
            .bad(&KNOB, Severity::Low)
            .runs("ethtool -X eth0 equal 12", "ethtool -X eth0 equal 16");
        with_table(4, |at| at / 64).bad(&KNOB, Severity::Low).are_advice();
    }
}
