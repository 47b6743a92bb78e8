//! Swapping. A core that accesses a swapped page stops for milliseconds, and so do all its clients.

use super::{Check, Finding, Knob, MachineFiles, ServerSpec, Severity, Step};
use crate::machine::memory;

pub const KNOB: Knob = Knob {
    name: "swap",
    guide: "memory.md",
    why: "reading a swapped page stalls a core and all its clients for milliseconds",
    check,
};

const FILE: &str = "/proc/sys/vm/swappiness";
/// With this value the kernel swaps only if memory would run out otherwise.
const WANT: u64 = 1;

fn check(root: &MachineFiles, _: &ServerSpec) -> Check {
    if memory::meminfo(root, "SwapTotal")? == 0 {
        return Ok(Finding::good("no swap"));
    }
    let now = root.number(FILE)?;
    Ok(if now <= WANT {
        Finding::good(format!("swappiness {now}"))
    } else {
        let steps = vec![Step::write(FILE, now, WANT)];
        Finding::bad(Severity::High, format!("swappiness {now}"), format!("{WANT}, or no swap"), steps)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::machine;

    #[test]
    fn swap_and_none() {
        let swap = |kib: &str| format!("MemTotal: 1000 kB\nSwapTotal: {kib} kB");
        machine("metal").with("/proc/meminfo", &swap("8388604")).with(FILE, "1").good(&KNOB);
        machine("metal").with("/proc/meminfo", &swap("8388604")).with(FILE, "60").bad(&KNOB, Severity::High);
        machine("metal").with("/proc/meminfo", &swap("0")).with(FILE, "60").good(&KNOB);
        machine("metal").without("/proc/meminfo").absent(&KNOB);
    }
}
