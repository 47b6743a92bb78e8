//! Flow rules (ntuple filters): the card puts the packets for a core's port into the queue on that core's CPU.

use super::{Check, Finding, Knob, MachineFiles, ReadError, ServerSpec, Severity, Step, irq};
use crate::machine::ethtool;

pub const KNOB: Knob = Knob {
    name: "flows",
    guide: "nic.md",
    why: "without flow rules, the packets for a core's port arrive on any CPU",
    check,
};

/// A rule in the output of `ethtool -n`.
struct Rule {
    location: usize,
    /// The TCP port over IPv4 that it is about.
    port: Option<usize>,
    queue: Option<usize>,
}

fn rules(text: &str) -> Vec<Rule> {
    let rule = |text: &str| {
        let number = |name: &str| text.split_once(name)?.1.split_whitespace().next()?.parse().ok();
        let port = number("Dest port:").filter(|_| text.contains("TCP over IPv4"));
        Some(Rule {
            location: text.split_whitespace().next()?.parse().ok()?,
            port,
            queue: number("Direct to queue"),
        })
    };
    text.split("Filter:").skip(1).filter_map(rule).collect()
}

fn check(root: &MachineFiles, goal: &ServerSpec) -> Check {
    let (nic, queues) = (goal.nic()?, irq::cpus_of_queues(root, goal)?);
    let mut steps = Vec::new();
    let present = match ethtool::value(root, "-k", nic, "ntuple-filters")?.as_str() {
        "off" => {
            steps.push(Step::run(
                format!("ethtool -K {nic} ntuple on"),
                format!("ethtool -K {nic} ntuple off"),
            ));
            Vec::new()
        }
        state if state.starts_with("on") => rules(&root.tool(&format!("ethtool -n {nic}"))?),
        _ => return Err(ReadError::Absent(format!("{nic} has no flow rules"))),
    };
    let mut free = (0..).filter(|location| present.iter().all(|rule| rule.location != *location));
    let mut steered = 0;
    for (port, cpu) in (usize::from(goal.port)..).zip(&goal.by_core) {
        let queue = queues.iter().position(|its| its == cpu).expect("each core has a queue");
        match present.iter().find(|rule| rule.port == Some(port)) {
            Some(rule) if rule.queue.and_then(|queue| queues.get(queue)) == Some(cpu) => steered += 1,
            // It may have conditions that an undo could not restore.
            Some(Rule { location, .. }) => steps.push(Step::Hand(format!(
                "port {port} belongs in queue {queue}: run 'ethtool -N {nic} delete {location}' and check again"
            ))),
            None => {
                let location = free.next().expect("there is no last number");
                steps.push(Step::run(
                    format!("ethtool -N {nic} flow-type tcp4 dst-port {port} action {queue} loc {location}"),
                    format!("ethtool -N {nic} delete {location}"),
                ));
            }
        }
    }
    let now = format!("{steered} of {} ports have their queue", goal.cores);
    Ok(if steps.is_empty() { Finding::good(now) } else { Finding::bad(Severity::Low, now, "all", steps) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Machine, machine};

    fn with_rules(rules: &[(usize, usize, usize)]) -> Machine {
        let rule = |(location, port, queue): &(usize, usize, usize)| {
            format!(
                "\nFilter: {location}\n\tRule Type: TCP over IPv4\n\tSrc port: 0 mask: 0xffff\n\
                 \tDest port: {port} mask: 0x0\n\tAction: Direct to queue {queue}\n"
            )
        };
        let listed = format!("16 RX rings available\n{}", rules.iter().map(rule).collect::<String>());
        machine("metal")
            .cores(2)
            .with("$ ethtool -k eth0", "ntuple-filters: on")
            .with("$ ethtool -n eth0", &listed)
    }

    #[test]
    fn each_port_gets_a_queue_on_the_cpu_of_its_core() {
        with_rules(&[(0, 6379, 0), (1, 6380, 3)]).good(&KNOB);
        with_rules(&[(0, 22, 5), (1, 6379, 0)])
            .bad(&KNOB, Severity::Low)
            .runs("ethtool -N eth0 flow-type tcp4 dst-port 6380 action 1 loc 2", "ethtool -N eth0 delete 2");
        with_rules(&[(0, 6379, 0), (1, 6380, 0)]).bad(&KNOB, Severity::Low).are_advice();
        let card =
            |state| machine("metal").cores(2).with("$ ethtool -k eth0", &format!("ntuple-filters: {state}"));
        card("off").bad(&KNOB, Severity::Low).runs("ethtool -K eth0 ntuple on", "ethtool -K eth0 ntuple off");
        card("off [fixed]").absent(&KNOB);
        machine("metal").cores(32).absent(&KNOB);
    }

    #[test]
    fn interrupts_that_are_in_order_decide_the_queue() {
        let swapped = with_rules(&[]).cores(16).with("/proc/irq/100/smp_affinity_list", "1");
        swapped
            .with("/proc/irq/101/smp_affinity_list", "0")
            .bad(&KNOB, Severity::Low)
            .runs("ethtool -N eth0 flow-type tcp4 dst-port 6379 action 1 loc 0", "ethtool -N eth0 delete 0");
    }
}
