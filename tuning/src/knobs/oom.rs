//! The out-of-memory killer prefers the process that uses the most memory, which usually is the server.

use super::{Check, Finding, Knob, MachineFiles, ServerSpec, Severity, Step};

pub const KNOB: Knob = Knob {
    name: "oom",
    guide: "memory.md",
    why: "the OOM killer picks the largest process, which is usually the server",
    check,
};

const WANT: i64 = -500;

fn check(root: &MachineFiles, goal: &ServerSpec) -> Check {
    let path = format!("{}/oom_score_adj", goal.process());
    let now: i64 = root.read(&path)?.parse().unwrap_or(0);
    let text = format!("{now} ({})", goal.limits_owner());
    if now <= WANT {
        return Ok(Finding::good(text));
    }
    let step = match goal.pid {
        Some(_) => Step::write(path, now, WANT),
        None => Step::Hand(format!("set OOMScoreAdjust={WANT} as in ringmaster.service")),
    };
    Ok(Finding::bad(Severity::Low, text, format!("{WANT} or less"), vec![step]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::machine;

    #[test]
    fn the_server_and_the_shell() {
        machine("metal").running(9).with("/proc/9/oom_score_adj", "-900").good(&KNOB);
        machine("metal").running(9).with("/proc/9/oom_score_adj", "0").bad(&KNOB, Severity::Low);
        machine("metal").with("/proc/self/oom_score_adj", "0").bad(&KNOB, Severity::Low);
        machine("metal").without("/proc/self/oom_score_adj").absent(&KNOB);
    }
}
