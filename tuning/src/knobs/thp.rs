//! Transparent huge pages. The first write to new memory has to clear 2 MiB, and deleted keys leave huge pages partly
//! used.
//!
//! The server disables them for itself (`disable-thp`, on by default). So the setting only matters to the server if it
//! is not allowed to do that, and to other programs on the machine.

use super::{Check, Finding, Knob, MachineFiles, ServerSpec, Severity, Step};

pub const KNOB: Knob = Knob {
    name: "thp",
    guide: "memory.md",
    why: "clearing 2 MiB pages causes latency spikes and increases resident memory",
    check,
};

const FILE: &str = "/sys/kernel/mm/transparent_hugepage/enabled";

fn check(root: &MachineFiles, _: &ServerSpec) -> Check {
    let text = root.read(FILE)?;
    // The active value is in brackets.
    let now = text.split_once('[').and_then(|(_, rest)| rest.split(']').next()).unwrap_or(&text);
    Ok(match now {
        "always" => Finding::bad(Severity::Low, now, "madvise", vec![Step::write(FILE, now, "madvise")]),
        _ => Finding::good(now),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::machine;

    #[test]
    fn always_is_too_often() {
        machine("metal").with(FILE, "always [madvise] never").good(&KNOB);
        machine("metal").with(FILE, "always madvise [never]").good(&KNOB);
        machine("metal").with(FILE, "[always] madvise never").bad(&KNOB, Severity::Low);
        machine("metal").without(FILE).absent(&KNOB);
    }
}
