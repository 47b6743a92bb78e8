//! Which CPUs the cores of a process take. The server follows this rule, and `ringmaster-tune` plans with it.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

/// A CPU as Linux numbers them: one hardware thread.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Cpu {
    /// Its number.
    pub number: usize,
    /// Identifies its physical core.
    pub physical: (usize, usize),
    /// Its NUMA node.
    pub node: usize,
}

/// Sorts `cpus` in the order in which cores take them: one thread of each physical core before any second thread, and among
/// equals those on the NUMA node of the network card first.
pub fn sort_for_cores(cpus: &mut [Cpu], card_node: Option<usize>) {
    cpus.sort_by_key(|cpu| cpu.number);
    let (mut threads, mut ranks) = (BTreeMap::new(), BTreeMap::new());
    for cpu in cpus.iter() {
        ranks.insert(cpu.number, *threads.entry(cpu.physical).and_modify(|count| *count += 1).or_insert(0));
    }
    cpus.sort_by_key(|cpu| (ranks[&cpu.number], Some(cpu.node) != card_node, cpu.node));
}

/// The interface of the network that `address` is in, or else of the default route. `routes` is `/proc/net/route`.
pub fn interface_for(routes: &str, address: Ipv4Addr) -> Option<&str> {
    let address = u32::from_ne_bytes(address.octets());
    let matching = routes.lines().filter_map(|line| {
        let words: Vec<&str> = line.split_whitespace().collect();
        let hex = |at: usize| u32::from_str_radix(words.get(at)?, 16).ok();
        let mask = hex(7).unwrap_or(0);
        (address & mask == hex(1)?).then(|| (words[0], mask.count_zeros()))
    });
    matching.min_by_key(|(_, open_bits)| *open_bits).map(|(interface, _)| interface)
}

/// The NUMA node of the card behind `interface`, which may be a bond, a bridge or a VLAN. `read` returns the text of a file,
/// and `list` the names in a folder.
pub fn node_of_card(
    interface: &str,
    read: &dyn Fn(&str) -> Option<String>,
    list: &dyn Fn(&str) -> Vec<String>,
) -> Option<usize> {
    let folder = format!("/sys/class/net/{interface}");
    // The device of a virtio card is a child of its PCI device.
    let mut files = ["device/numa_node", "device/../numa_node"].into_iter();
    if let Some(node) = files.find_map(|file| read(&format!("{folder}/{file}"))) {
        return node.trim().parse().ok();
    }
    let lower = list(&folder).into_iter().filter(|name| name.starts_with("lower_")).min()?;
    node_of_card(&lower["lower_".len()..], read, list)
}

/// Formats CPU numbers in their order, as a list such as `0-3,8`.
pub fn format(cpus: &[usize]) -> String {
    let run = |run: &[usize]| match run {
        [first, .., last] => format!("{first}-{last}"),
        _ => run[0].to_string(),
    };
    cpus.chunk_by(|one, next| one + 1 == *next).map(run).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The order on two sockets of two physical cores, whose threads have neighboring numbers.
    fn order(allowed: &[usize], card_node: Option<usize>) -> String {
        let cpu = |&number: &usize| Cpu { number, physical: (number / 4, number / 2 % 2), node: number / 4 };
        let mut cpus: Vec<Cpu> = allowed.iter().map(cpu).collect();
        sort_for_cores(&mut cpus, card_node);
        format(&cpus.iter().map(|cpu| cpu.number).collect::<Vec<_>>())
    }

    #[test]
    fn physical_cores_come_first_and_among_them_those_near_the_card() {
        let all = [0, 1, 2, 3, 4, 5, 6, 7];
        assert_eq!(order(&all, None), "0,2,4,6,1,3,5,7");
        assert_eq!(order(&all, Some(1)), "4,6,0,2,5,7,1,3");
        assert_eq!(
            order(&[1, 2, 3, 4], None),
            "1-2,4,3",
            "a second thread is first if its sibling is not allowed"
        );
    }

    #[test]
    fn the_card_is_that_of_the_address_or_of_the_default_route() {
        let hex = |ip: [u8; 4]| format!("{:08X}", u32::from_ne_bytes(ip));
        let routes = format!(
            "Iface Destination Gateway Flags RefCnt Use Metric Mask\neno1 00000000 0 3 0 0 0 00000000\nbond0.7 {} 0 1 0 0 0 {}",
            hex([10, 1, 0, 0]),
            hex([255, 255, 0, 0])
        );
        assert_eq!(interface_for(&routes, Ipv4Addr::UNSPECIFIED), Some("eno1"));
        assert_eq!(interface_for(&routes, Ipv4Addr::new(10, 1, 2, 3)), Some("bond0.7"));
        let read = |path: &str| match path {
            "/sys/class/net/ens2/device/numa_node" => Some("1\n".to_owned()),
            "/sys/class/net/eno1/device/numa_node" => Some("-1\n".to_owned()),
            _ => None,
        };
        let list = |folder: &str| match folder {
            "/sys/class/net/bond0.7" => vec!["mtu".to_owned(), "lower_bond0".to_owned()],
            "/sys/class/net/bond0" => vec!["lower_ens2".to_owned(), "upper_bond0.7".to_owned()],
            _ => Vec::new(),
        };
        assert_eq!(
            ["bond0.7", "eno1", "veth0"].map(|name| node_of_card(name, &read, &list)),
            [Some(1), None, None]
        );
    }
}
