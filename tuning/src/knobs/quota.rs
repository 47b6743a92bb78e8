//! CPU quotas. When the quota is used up, the whole container is stopped for the rest of the period.

use super::{Check, Finding, Knob, MachineFiles, ReadError, ServerSpec, Severity, Step};
use crate::machine::cgroup;

pub const KNOB: Knob = Knob {
    name: "quota",
    guide: "cpu.md",
    why: "an exhausted quota stalls all cores for up to 100 ms, many times per second",
    check,
};

/// The limit of a control group.
struct Quota {
    path: String,
    text: String,
    /// The content of the file for no limit.
    none: String,
    /// The limit as a number of CPUs. `None` if there is none.
    cpus: Option<f64>,
}

fn check(root: &MachineFiles, goal: &ServerSpec) -> Check {
    let folders = cgroup::folders(root, &goal.process(), "cpu");
    let quotas: Vec<Quota> = folders.iter().filter_map(|folder| read(root, folder)).collect();
    if quotas.is_empty() {
        return Err(ReadError::Absent("no cgroup CPU limit".into()));
    }
    let tight: Vec<&Quota> =
        quotas.iter().filter(|quota| quota.cpus.is_some_and(|cpus| cpus < goal.cores as f64)).collect();
    let Some(worst) = tight.iter().filter_map(|quota| quota.cpus).min_by(f64::total_cmp) else {
        return Ok(Finding::good("none below the number of cores"));
    };
    let steps = tight.iter().map(|quota| Step::write(&quota.path, &quota.text, &quota.none)).collect();
    let now = format!("{worst:.1} CPUs for {} cores", goal.cores);
    Ok(Finding::bad(Severity::High, now, "a cpuset instead of a quota", steps))
}

fn read(root: &MachineFiles, folder: &str) -> Option<Quota> {
    let worth = |quota: &str, period: &str| Some(quota.parse::<f64>().ok()? / period.parse::<f64>().ok()?);
    if let Ok(text) = root.read(&format!("{folder}/cpu.max")) {
        let (quota, period) = text.split_once(' ')?;
        let (cpus, none) = (worth(quota, period), format!("max {period}"));
        return Some(Quota { path: format!("{folder}/cpu.max"), text, none, cpus });
    }
    let path = format!("{folder}/cpu.cfs_quota_us");
    let text = root.read(&path).ok()?;
    let period = root.read(&format!("{folder}/cpu.cfs_period_us")).ok()?;
    let cpus = worth(&text, &period).filter(|cpus| *cpus > 0.0);
    Some(Quota { path, text, none: "-1".into(), cpus })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::machine;

    #[test]
    fn both_versions_of_control_groups() {
        machine("metal").good(&KNOB);
        machine("container").cores(4).bad(&KNOB, Severity::High);
        machine("container").cores(2).with("/sys/fs/cgroup/cpu.max", "max 100000").good(&KNOB);
        let old = |quota: &str| {
            machine("vm")
                .with("/sys/fs/cgroup/cpu/cpu.cfs_quota_us", quota)
                .with("/sys/fs/cgroup/cpu/cpu.cfs_period_us", "100000")
        };
        old("-1").good(&KNOB);
        old("50000").bad(&KNOB, Severity::High);
        machine("metal").without("/sys/fs/cgroup/system.slice/cpu.max").absent(&KNOB);
    }
}
