//! The memory plan compared with the memory of the machine or container.

use super::{Check, Finding, Knob, MachineFiles, ReadError, ServerSpec, Severity, Step};
use crate::machine::{cgroup, memory};
use crate::units::bytes;

pub const KNOB: Knob = Knob {
    name: "memory_plan",
    guide: "memory.md",
    why: "the server is killed when its data outgrows the available memory",
    check,
};

const MAPPINGS: &str = "/proc/sys/vm/max_map_count";

fn check(root: &MachineFiles, goal: &ServerSpec) -> Check {
    let plan = goal.plan.as_ref().ok_or(ReadError::Absent("--memory-plan was not given".into()))?;
    let total = memory::meminfo(root, "MemTotal")?;
    let limit = cgroup::memory_limit(root, &goal.process()).filter(|limit| *limit < total);
    // A container limit applies to the process only. The machine's memory must also suffice for the system.
    let (have, need, whose) = match limit {
        Some(limit) => (limit, plan.resident_bytes, "cgroup limit"),
        None => (total, plan.ram_bytes, "total"),
    };
    let want = plan.mappings();
    if let Some(most) = root.number(MAPPINGS).ok().filter(|most| need <= have && *most < want) {
        let (now, steps) = (format!("{most} mappings"), vec![Step::write(MAPPINGS, most, want)]);
        return Ok(Finding::bad(Severity::Critical, now, format!("{want} or more"), steps));
    }
    let now = format!("{} {whose}", bytes(have));
    Ok(if need <= have {
        Finding::good(now)
    } else {
        let step = Step::Hand("add memory or hosts, or lower maxmemory (see 'ringmaster-tune size')".into());
        Finding::bad(Severity::Critical, now, format!("{} or more", bytes(need)), vec![step])
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::size::plan::Plan;
    use crate::testing::machine;

    fn plan(gib: u64) -> Plan {
        Plan {
            cores: 4,
            maxmemory_bytes: gib << 29,
            maxmemory_core_bytes: gib << 27,
            resident_bytes: gib << 30,
            data_bytes: gib << 28,
            quiet_bytes: gib << 28,
            ram_bytes: (gib + 1) << 30,
            memlock_bytes: 1 << 20,
            arithmetic: Vec::new(),
        }
    }

    #[test]
    fn machines_and_containers() {
        machine("metal").absent(&KNOB);
        machine("metal").plan(plan(200)).good(&KNOB);
        machine("metal").plan(plan(200)).with(MAPPINGS, "65530").good(&KNOB);
        machine("metal").plan(plan(200)).with(MAPPINGS, "2100").bad(&KNOB, Severity::Critical);
        machine("metal").plan(plan(400)).bad(&KNOB, Severity::Critical);
        machine("container").plan(plan(8)).good(&KNOB);
        machine("container").plan(plan(9)).bad(&KNOB, Severity::Critical);
    }
}
