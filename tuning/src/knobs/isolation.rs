//! Isolated CPUs: the scheduler runs nothing else there.
//!
//! Another thread on a core's CPU stops the core for a time slice. The kernel keeps the CPUs of `isolcpus=` free of all
//! processes that do not request them explicitly through their affinity.

use super::{Check, Finding, Knob, MachineFiles, ReadError, ServerSpec, Severity, Step};
use crate::machine::cpus::{self, FOLDER};

pub const KNOB: Knob = Knob {
    name: "isolation",
    guide: "cpu.md",
    why: "another task on a core's CPU stalls the core for milliseconds",
    check,
};

fn check(root: &MachineFiles, goal: &ServerSpec) -> Check {
    let isolated = cpus::parse(&root.read(&format!("{FOLDER}/isolated"))?);
    let online = cpus::online(root);
    if goal.cpus().iter().all(|cpu| isolated.contains(cpu)) {
        return Ok(Finding::good(format!("CPUs {}", cpus::format(&isolated))));
    }
    if goal.cores >= online.len() {
        return Err(ReadError::Absent("the cores use all CPUs, so none is left for other tasks".into()));
    }
    let (now, want, step) = if isolated.is_empty() {
        let list = cpus::format(goal.cpus());
        let step = format!(
            "boot with isolcpus=managed_irq,domain,{list} and set CPUAffinity={list} in the systemd unit"
        );
        ("none".to_owned(), list, step)
    } else {
        let list = cpus::format(&isolated);
        let now = format!("CPUs {list}, but the cores are on {}", cpus::format(goal.cpus()));
        (
            now,
            format!("cores on {list}"),
            format!("set CPUAffinity={list} in the systemd unit and start with --cores {}", isolated.len()),
        )
    };
    Ok(Finding::bad(Severity::Low, now, want, vec![Step::Hand(step)]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::machine;

    #[test]
    fn cores_belong_on_isolated_cpus() {
        let file = "/sys/devices/system/cpu/isolated";
        machine("metal").cores(8).with(file, "0-7").good(&KNOB);
        machine("metal").cores(8).with(file, "").bad(&KNOB, Severity::Low);
        machine("metal").cores(8).with(file, "16-23").bad(&KNOB, Severity::Low);
        machine("vm").absent(&KNOB);
    }
}
