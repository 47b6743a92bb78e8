//! Network cards, their queues and interrupts.

use std::net::Ipv4Addr;

use crate::machine::cpus;
use crate::root::{MachineFiles, ReadError};

const FOLDER: &str = "/sys/class/net";

/// The interrupt of a receive queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Irq {
    /// Its number.
    pub number: u32,
    /// The CPUs that may handle it.
    pub cpus: Vec<usize>,
}

/// The path of a file that describes a network card.
pub fn path(nic: &str, file: &str) -> String {
    format!("{FOLDER}/{nic}/{file}")
}

/// The names of all interfaces.
pub fn names(root: &MachineFiles) -> Vec<String> {
    root.list(FOLDER)
}

/// Whether an interface exists.
pub fn exists(root: &MachineFiles, nic: &str) -> bool {
    root.read(&path(nic, "mtu")).is_ok()
}

/// The interface of the default route.
pub fn of_default_route(root: &MachineFiles) -> Option<String> {
    base::cpus::interface_for(&root.read("/proc/net/route").ok()?, Ipv4Addr::UNSPECIFIED).map(str::to_owned)
}

/// The name of the driver. `None` for interfaces without a device, such as that of a container.
pub fn driver(root: &MachineFiles, nic: &str) -> Option<String> {
    root.link(&path(nic, "device/driver"))
}

/// The numbers of the queues for one direction, `rx` or `tx`, in ascending order.
pub fn queues(root: &MachineFiles, nic: &str, direction: &str) -> Vec<usize> {
    let names = root.list(&path(nic, "queues"));
    let number = |name: &String| name.strip_prefix(direction)?.strip_prefix('-')?.parse().ok();
    let mut numbers: Vec<usize> = names.iter().filter_map(number).collect();
    numbers.sort_unstable();
    numbers
}

/// The NUMA node of the network card.
pub fn node(root: &MachineFiles, nic: &str) -> Option<usize> {
    base::cpus::node_of_card(nic, &|path| root.read(path).ok(), &|folder| root.list(folder))
}

/// Words in the names of interrupts that do not belong to receive queues.
const OTHER_WORDS: &[&str] =
    &["config", "output", "async", "ctrl", "control", "mgmnt", "event", "tx", "admin", "pages"];

/// The interrupts of the receive queues, ordered by queue.
///
/// Drivers use different names: `eth0-TxRx-3`, `mlx5_comp3@pci:0000:3b:00.0`, `virtio3-input.3`, `ens5-Tx-Rx-3`. So an
/// interrupt is included if its name contains the interface or its device, and none of the words for other purposes.
///
/// # Errors
/// `/proc/interrupts` cannot be read or contains none of them.
pub fn irqs(root: &MachineFiles, nic: &str) -> Result<Vec<Irq>, ReadError> {
    let text = root.read("/proc/interrupts")?;
    let device = root.link(&path(nic, "device"));
    let ours = |name: &str| {
        let name = name.to_ascii_lowercase();
        let named = name.starts_with(&format!("{nic}-"))
            || device.as_ref().is_some_and(|device| belongs(&name, device));
        let receives = name.contains("rx") || !OTHER_WORDS.iter().any(|word| name.contains(word));
        named && receives
    };
    let parse = |line: &str| {
        let (number, rest) = line.trim_start().split_once(':')?;
        let name = rest.split_whitespace().last()?;
        Some((number.parse::<u32>().ok().filter(|_| ours(name))?, name.to_owned()))
    };
    let mut lines: Vec<(u32, String)> = text.lines().filter_map(parse).collect();
    lines.sort_by_key(|(number, name)| (queue_of(name), *number));
    let irqs: Vec<Irq> = lines
        .into_iter()
        .filter_map(|(number, _)| {
            let list = root.read(&affinity(number)).ok()?;
            Some(Irq { number, cpus: cpus::parse(&list) })
        })
        .collect();
    if irqs.is_empty() {
        Err(ReadError::Absent(format!("{nic} has no dedicated interrupts")))
    } else {
        Ok(irqs)
    }
}

/// The file with the CPUs that may handle an interrupt.
pub fn affinity(irq: u32) -> String {
    format!("/proc/irq/{irq}/smp_affinity_list")
}

fn belongs(name: &str, device: &str) -> bool {
    name.starts_with(&format!("{device}-")) || name.ends_with(&format!("@pci:{device}"))
}

/// The number of the queue, taken from the name of its interrupt.
fn queue_of(name: &str) -> u32 {
    let name = name.split('@').next().unwrap_or(name);
    let from = name.rfind(|c: char| !c.is_ascii_digit()).map_or(0, |at| at + 1);
    name[from..].parse().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queues_by_the_names_of_interrupts() {
        assert_eq!(queue_of("mlx5_comp12@pci:0000:3b:00.0"), 12);
        assert_eq!(queue_of("virtio3-input.0"), 0);
        assert_eq!(queue_of("eth0-TxRx-7"), 7);
        assert!(belongs("virtio3-rx", "virtio3") && !belongs("virtio33-rx", "virtio3"));
        assert!(belongs("mlx5_comp1@pci:0000:3b:00.0", "0000:3b:00.0"));
    }
}
