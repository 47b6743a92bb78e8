//! CPU sleep states: the deeper the state of an idle CPU, the longer it takes to wake up.

use super::{Check, Finding, Knob, MachineFiles, ReadError, ServerSpec, Severity, Step};
use crate::machine::cpus::FOLDER;

pub const KNOB: Knob = Knob {
    name: "cstates",
    guide: "cpu.md",
    why: "waking from a deep idle state takes 100 us or more, which raises p99",
    check,
};

/// Maximum wake-up latency, in microseconds. C1 and C1E are below it, C6 is not.
const LATENCY_MAX_US: u64 = 20;

fn check(root: &MachineFiles, goal: &ServerSpec) -> Check {
    let mut steps = Vec::new();
    let (mut states, mut worst) = (0, (0, String::new()));
    for cpu in goal.cpus() {
        let folder = format!("{FOLDER}/cpu{cpu}/cpuidle");
        for state in root.list(&folder).iter().filter(|name| name.starts_with("state")) {
            let Ok(latency) = root.number(&format!("{folder}/{state}/latency")) else { continue };
            let disable = format!("{folder}/{state}/disable");
            states += 1;
            if latency > LATENCY_MAX_US && root.read(&disable).is_ok_and(|text| text == "0") {
                steps.push(Step::write(disable, 0, 1));
                worst = worst.max((latency, root.read(&format!("{folder}/{state}/name"))?));
            }
        }
    }
    match states {
        0 => Err(ReadError::Absent("idle states are not configurable on this host".into())),
        _ if steps.is_empty() => Ok(Finding::good(format!("none above {LATENCY_MAX_US} us"))),
        _ => {
            let now = format!("{} ({} us exit latency)", worst.1, worst.0);
            Ok(Finding::bad(Severity::Low, now, format!("none above {LATENCY_MAX_US} us"), steps))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::machine;

    #[test]
    fn deep_states_are_switched_off() {
        machine("metal").good(&KNOB);
        let disable = "/sys/devices/system/cpu/cpu5/cpuidle/state3/disable";
        machine("metal").with(disable, "0").bad(&KNOB, Severity::Low);
        machine("metal").cores(2).with(disable, "0").good(&KNOB);
        machine("container").absent(&KNOB);
    }
}
