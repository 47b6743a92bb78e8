//! The table of knobs, in the order in which they should be set.
//!
//! A knob is one setting of the machine, with a check and the steps to change it. The same check run again afterwards
//! shows whether the change worked. The guides explain each knob in detail.

mod busy_poll;
mod clocksource;
mod coalescing;
mod conntrack;
mod cpus;
mod cstates;
mod flows;
mod governor;
mod io_uring;
mod irq;
mod irqbalance;
mod isolation;
mod kernel;
mod memlock;
mod memory_plan;
mod mtu;
mod nofile;
mod nohz;
mod numa;
mod numa_balancing;
mod offloads;
mod oom;
mod overcommit;
mod ports;
mod qdisc;
mod queues;
mod quota;
mod rfs;
mod rings;
mod risks;
mod rps;
mod rss;
mod seccomp;
mod slow_start;
mod smt;
mod somaxconn;
mod swap;
mod syn_backlog;
mod thp;
mod xps;
mod zone_reclaim;

use crate::finding::{Finding, Severity, State, Step};
use crate::goal::ServerSpec;
use crate::root::{MachineFiles, ReadError};
use crate::script;

/// The result of a check. A setting that could not be read also becomes a finding ([`Knob::look`]).
type Check = Result<Finding, ReadError>;

/// A setting of the machine.
#[derive(Debug, Clone, Copy)]
pub struct Knob {
    /// Its name, as used by `--only`.
    pub name: &'static str,
    /// The guide that describes it.
    pub guide: &'static str,
    /// A short reason why it matters.
    pub why: &'static str,
    check: fn(&MachineFiles, &ServerSpec) -> Check,
}

impl Knob {
    /// Checks the setting.
    pub fn look(&self, root: &MachineFiles, goal: &ServerSpec) -> Finding {
        (self.check)(root, goal).unwrap_or_else(|unread| match unread {
            ReadError::Absent(why) => Finding::absent(why),
            ReadError::Unseen(why) => Finding::unseen(why),
        })
    }

    /// Leaves the steps of `finding` to a person if this knob has a risk and is not among the `named` ones.
    pub fn restrict(&self, finding: &mut Finding, root: &MachineFiles, named: &[String]) {
        let risk = risks::of(self, root).filter(|_| !named.iter().any(|name| name == self.name));
        let (State::Bad { steps, .. }, Some(risk)) = (&mut finding.state, risk) else { return };
        for step in steps {
            if let Some(command) = script::change(step) {
                *step = Step::Hand(format!("{command} (or use --only {}; caution: {risk})", self.name));
            }
        }
    }
}

/// All knobs.
pub const ALL: &[Knob] = &[
    kernel::KNOB,
    io_uring::KNOB,
    seccomp::KNOB,
    memlock::KNOB,
    nofile::KNOB,
    cpus::KNOB,
    quota::KNOB,
    governor::KNOB,
    cstates::KNOB,
    smt::KNOB,
    isolation::KNOB,
    nohz::KNOB,
    clocksource::KNOB,
    numa::KNOB,
    numa_balancing::KNOB,
    zone_reclaim::KNOB,
    memory_plan::KNOB,
    swap::KNOB,
    overcommit::KNOB,
    thp::KNOB,
    oom::KNOB,
    somaxconn::KNOB,
    syn_backlog::KNOB,
    ports::KNOB,
    slow_start::KNOB,
    queues::KNOB,
    rings::KNOB,
    irqbalance::KNOB,
    irq::KNOB,
    flows::KNOB,
    rss::KNOB,
    xps::KNOB,
    rps::KNOB,
    rfs::KNOB,
    coalescing::KNOB,
    offloads::KNOB,
    mtu::KNOB,
    qdisc::KNOB,
    busy_poll::KNOB,
    conntrack::KNOB,
];

/// Checks that a file contains exactly the number `want`.
fn exactly(root: &MachineFiles, path: &str, want: u64, severity: Severity) -> Check {
    let now = root.number(path)?;
    Ok(if now == want {
        Finding::good(now)
    } else {
        Finding::bad(severity, now, want, vec![Step::write(path, now, want)])
    })
}

/// Checks that a file contains at least the number `want`.
fn at_least(root: &MachineFiles, path: &str, want: u64, severity: Severity) -> Check {
    let now = root.number(path)?;
    Ok(if now >= want {
        Finding::good(now)
    } else {
        Finding::bad(severity, now, format!("{want} or more"), vec![Step::write(path, now, want)])
    })
}

/// Returns an error on machines with a single NUMA node, where settings for several nodes have no effect.
fn needs_nodes(root: &MachineFiles) -> Result<(), ReadError> {
    match crate::machine::cpus::nodes(root).len() {
        0 | 1 => Err(ReadError::Absent("one NUMA node".to_owned())),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn names_are_unique_and_lines_are_short() {
        let names: BTreeSet<&str> = ALL.iter().map(|knob| knob.name).collect();
        assert_eq!(names.len(), ALL.len());
        for knob in ALL {
            assert!(knob.why.len() <= 76, "{}: {} characters", knob.name, knob.why.len());
        }
    }
}
