//! Interrupts of the network card's queues: one on the CPU of each core.
//!
//! A packet is then processed on the CPU whose core reads it, and its data is already in that CPU's cache. The
//! alternative is to reserve separate CPUs for all interrupts. Then no core's CPU may have any.

use std::collections::BTreeMap;

use super::{Check, Finding, Knob, MachineFiles, ReadError, ServerSpec, Severity, State, Step};
use crate::machine::cpus;
use crate::machine::nic::{self, Irq};

pub const KNOB: Knob = Knob {
    name: "irq",
    guide: "nic.md",
    why: "packets received on a CPU other than their core's cause cache misses",
    check,
};

fn check(root: &MachineFiles, goal: &ServerSpec) -> Check {
    let irqs = nic::irqs(root, goal.nic()?)?;
    let mut queues_on: BTreeMap<usize, usize> = BTreeMap::new();
    for irq in &irqs {
        if let [cpu] = irq.cpus[..] {
            *queues_on.entry(cpu).or_default() += 1;
        }
    }
    let loose = irqs.iter().filter(|irq| irq.cpus.len() != 1).count();
    let most = queues_on.values().copied().max().unwrap_or(0);
    let fair = irqs.len().div_ceil(goal.cpus().len().max(1));
    let apart = queues_on.keys().all(|cpu| !goal.cpus().contains(cpu));
    let home = queues_on.keys().all(|cpu| goal.cpus().contains(cpu));
    if loose == 0 && (apart || home && most <= fair) {
        let list: Vec<usize> = queues_on.keys().copied().collect();
        return Ok(Finding::good(format!("{} on CPUs {}", irqs.len(), cpus::format(&list))));
    }
    let now = match loose {
        0 => format!("{} on {} CPUs, {most} on one", irqs.len(), queues_on.len()),
        _ => format!("{loose} of {} not pinned", irqs.len()),
    };
    let severity = if irqs.len() > 1 && most > fair { Severity::High } else { Severity::Low };
    Ok(Finding::bad(severity, now, "one per core, on its CPU", spread(&irqs, &goal.by_core)))
}

/// The CPU of each receive queue, once this knob is set.
///
/// # Errors
/// The interrupts are unknown, or do not give each core a queue.
pub fn cpus_of_queues(root: &MachineFiles, goal: &ServerSpec) -> Result<Vec<usize>, ReadError> {
    let irqs = nic::irqs(root, goal.nic()?)?;
    let cpus: Vec<usize> = match check(root, goal)?.state {
        State::Good => irqs.iter().map(|irq| irq.cpus[0]).collect(),
        _ => goal.by_core.iter().copied().cycle().take(irqs.len()).collect(),
    };
    let has_own_queue = |cpu: &usize| cpus.contains(cpu);
    match goal.cores == goal.by_core.len() && goal.by_core.iter().all(has_own_queue) {
        true => Ok(cpus),
        false => Err(ReadError::Absent("not every core has a queue on its CPU".into())),
    }
}

/// The steps that assign queue i to core i.
fn spread(irqs: &[Irq], home: &[usize]) -> Vec<Step> {
    let places = irqs.iter().zip(home.iter().cycle());
    let moves = places.filter(|(irq, cpu)| irq.cpus != [**cpu]);
    moves.map(|(irq, cpu)| Step::write(nic::affinity(irq.number), cpus::format(&irq.cpus), cpu)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::machine;

    #[test]
    fn one_a_core_or_all_apart() {
        machine("metal").cores(16).good(&KNOB);
        machine("metal").cores(8).with("/proc/irq/103/smp_affinity_list", "0-31").bad(&KNOB, Severity::Low);
        machine("metal").cores(16).with("/proc/irq/103/smp_affinity_list", "0").bad(&KNOB, Severity::High);
        machine("metal").cores(16).with("/proc/irq/103/smp_affinity_list", "0-31").bad(&KNOB, Severity::Low);
        let apart = (0..16).fold(machine("metal").cores(8), |machine, queue| {
            machine.with(&format!("/proc/irq/{}/smp_affinity_list", 100 + queue), &(16 + queue).to_string())
        });
        apart.good(&KNOB);
        machine("container").absent(&KNOB);
    }
}
