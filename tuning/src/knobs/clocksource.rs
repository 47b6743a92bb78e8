//! The clock source. A core reads the clock in every event loop iteration. Some clock sources need a system call and
//! slow hardware access for that.

use super::{Check, Finding, Knob, MachineFiles, ServerSpec, Severity, Step};

pub const KNOB: Knob = Knob {
    name: "clocksource",
    guide: "kernel.md",
    why: "a slow clock source adds a microsecond to every read of the clock",
    check,
};

const FOLDER: &str = "/sys/devices/system/clocksource/clocksource0";
/// Clock sources that can be read without a system call, best first.
const FAST: &[&str] = &["tsc", "arch_sys_counter", "kvm-clock", "hyperv_clocksource_tsc_page"];

fn check(root: &MachineFiles, _: &ServerSpec) -> Check {
    let file = format!("{FOLDER}/current_clocksource");
    let now = root.read(&file)?;
    if FAST.contains(&now.as_str()) {
        return Ok(Finding::good(now));
    }
    let available = root.read(&format!("{FOLDER}/available_clocksource")).unwrap_or_default();
    let better = FAST.iter().find(|clock| available.split_whitespace().any(|name| name == **clock));
    Ok(match better {
        Some(clock) => Finding::bad(Severity::High, &now, clock, vec![Step::write(file, &now, clock)]),
        None => {
            let step =
                Step::Hand("check the kernel log for why tsc was disabled: dmesg | grep -i tsc".into());
            Finding::bad(Severity::High, now, "tsc", vec![step])
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::machine;

    #[test]
    fn slow_clocks() {
        let now = format!("{FOLDER}/current_clocksource");
        let available = format!("{FOLDER}/available_clocksource");
        machine("metal").good(&KNOB);
        machine("cloud").with(&now, "xen").with(&available, "xen tsc hpet").bad(&KNOB, Severity::High);
        machine("metal").with(&now, "hpet").with(&available, "hpet acpi_pm").bad(&KNOB, Severity::High);
        machine("metal").without(&now).absent(&KNOB);
    }
}
