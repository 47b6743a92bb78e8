//! NUMA nodes: access to memory and devices of another node is slower.
//!
//! The memory of a core is always on its own node, because the kernel allocates a page on the node of the CPU that
//! first uses it, and a core uses only its own memory. So only the location of the network card matters.

use super::{Check, Finding, Knob, MachineFiles, ServerSpec, Severity, Step, needs_nodes};
use crate::machine::{cpus, nic};

pub const KNOB: Knob = Knob {
    name: "numa",
    guide: "cpu.md",
    why: "packets from a NIC on another NUMA node must cross the socket interconnect",
    check,
};

fn check(root: &MachineFiles, goal: &ServerSpec) -> Check {
    needs_nodes(root)?;
    let nodes = cpus::nodes(root);
    let used: Vec<usize> = nodes
        .iter()
        .filter(|(_, cpus)| goal.cpus().iter().any(|cpu| cpus.contains(cpu)))
        .map(|(node, _)| *node)
        .collect();
    let now = format!("cores on node {}", cpus::format(&used));
    let Some(node) = goal.nic.as_deref().and_then(|nic| nic::node(root, nic)) else {
        return Ok(Finding::good(format!("{now}; the NIC's node is unknown")));
    };
    let here = nodes.iter().find(|(number, _)| *number == node).map_or(&[][..], |(_, cpus)| cpus);
    if used == [node] {
        return Ok(Finding::good(format!("{now}, same as the NIC")));
    }
    // The server prefers a physical core on another node to a second thread.
    let is_first_thread =
        |cpu: &&usize| cpus::siblings(root, **cpu).is_ok_and(|all| all.first() == Some(*cpu));
    if goal.cores > here.iter().filter(is_first_thread).count() {
        return Ok(Finding::good(format!("{now}; the NIC's node has too few physical cores for all")));
    }
    let list = cpus::format(here);
    let step = format!(
        "set CPUAffinity={list} in the systemd unit, or run: numactl --physcpubind={list} --localalloc ringmaster ..."
    );
    Ok(Finding::bad(Severity::Low, now, format!("node {node}, same as the NIC"), vec![Step::Hand(step)]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::machine;

    #[test]
    fn cores_beside_their_card() {
        let node = "/sys/class/net/eth0/device/numa_node";
        machine("metal").cores(8).with(node, "0").good(&KNOB);
        machine("metal").cores(8).with(node, "1").good(&KNOB);
        let confined = machine("metal").with("/proc/self/status", "Cpus_allowed_list:\t0-7");
        confined.with(node, "1").bad(&KNOB, Severity::Low);
        machine("metal").cores(12).with(node, "1").good(&KNOB);
        machine("vm").absent(&KNOB);
    }
}
