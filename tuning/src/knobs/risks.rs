//! The knobs that `plan` and `apply` do not change by themselves. `apply` runs at every boot with nobody watching, on a
//! host that may be the end of a tunnel, a container, or shared with others.

use super::{Knob, MachineFiles};

const RESETS_LINK: &str = "many drivers reset the link on this change";

/// Knobs that can cut a machine off, or that overrule what somebody has decided, each with its risk.
const RISKS: &[(&str, &str)] = &[
    ("queues", RESETS_LINK),
    ("rings", RESETS_LINK),
    ("coalescing", RESETS_LINK),
    ("flows", "some drivers reset the link, and the rules take effect for all addresses of the card"),
    ("rss", "the table also distributes the packets of all other programs"),
    ("offloads", "offloads are often disabled because they break a tunnel or a driver"),
    ("clocksource", "a clock source that the kernel did not select may be unstable"),
    ("io_uring", "io_uring was disabled as a security policy for the whole host"),
    ("quota", "the quota protects other workloads on this host"),
    ("overcommit", "other programs may rely on strict accounting"),
    ("busy_poll", "busy polling was enabled for another program"),
    ("irqbalance", "irqbalance also distributes the interrupts of all other devices"),
];

/// Knobs of one process or one network namespace. All others reach beyond a container.
const OF_A_CONTAINER: &[&str] = &["oom", "somaxconn", "syn_backlog", "ports", "slow_start"];

/// Files that container engines and systemd put into a container.
const CONTAINER_MARKS: &[&str] = &["/.dockerenv", "/run/.containerenv", "/run/systemd/container"];

/// Why `knob` is changed only if `--only` names it.
pub fn of(knob: &Knob, root: &MachineFiles) -> Option<&'static str> {
    let is_the_hosts = || !OF_A_CONTAINER.contains(&knob.name) && is_container(root);
    let listed = RISKS.iter().find(|(name, _)| *name == knob.name).map(|(_, risk)| *risk);
    listed.or_else(|| is_the_hosts().then_some("this is a container, and the setting belongs to its host"))
}

fn is_container(root: &MachineFiles) -> bool {
    // The machine's own top cgroup has no limits, so a top that has them is that of a namespace.
    CONTAINER_MARKS.iter().chain(&["/sys/fs/cgroup/memory.max"]).any(|mark| root.read(mark).is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_names_are_those_of_knobs() {
        for name in RISKS.iter().map(|(name, _)| name).chain(OF_A_CONTAINER) {
            assert!(crate::knobs::ALL.iter().any(|knob| knob.name == *name), "{name}");
        }
    }
}
