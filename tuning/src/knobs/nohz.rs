//! `nohz_full`: a CPU that runs a single task does not need the timer tick.

use super::{Check, Finding, Knob, MachineFiles, ReadError, ServerSpec, Severity, Step};
use crate::machine::cpus::{self, FOLDER};

pub const KNOB: Knob = Knob {
    name: "nohz",
    guide: "cpu.md",
    why: "a dedicated CPU needs no timer ticks, and each tick costs a microsecond",
    check,
};

fn check(root: &MachineFiles, goal: &ServerSpec) -> Check {
    let file = format!("{FOLDER}/nohz_full");
    let text =
        root.read(&file).map_err(|_| ReadError::Absent("the kernel does not support nohz_full".into()))?;
    let without_tick = cpus::parse(&text);
    if goal.cpus().iter().all(|cpu| without_tick.contains(cpu)) {
        return Ok(Finding::good(format!("CPUs {}", cpus::format(&without_tick))));
    }
    if goal.cores >= cpus::online(root).len() {
        return Err(ReadError::Absent("the cores use all CPUs, and one CPU must keep its tick".into()));
    }
    let list = cpus::format(goal.cpus());
    let now = if without_tick.is_empty() { "none".to_owned() } else { cpus::format(&without_tick) };
    let step = Step::Hand(format!("boot with nohz_full={list} rcu_nocbs={list}"));
    Ok(Finding::bad(Severity::Low, now, list, vec![step]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::machine;

    #[test]
    fn cores_without_tick() {
        let file = "/sys/devices/system/cpu/nohz_full";
        machine("metal").cores(8).with(file, "0-7").good(&KNOB);
        machine("metal").cores(8).with(file, "(null)").bad(&KNOB, Severity::Low);
        machine("metal").cores(8).without(file).absent(&KNOB);
        machine("metal").cores(32).with(file, "").absent(&KNOB);
    }
}
