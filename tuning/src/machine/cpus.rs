//! CPU lists and masks, NUMA nodes and hyper-threads.

use base::cpus::Cpu;
pub use base::cpus::format;

use crate::root::{MachineFiles, ReadError};

/// The kernel's folder for CPU information.
pub const FOLDER: &str = "/sys/devices/system/cpu";

/// Parses a CPU list such as `0-3,8`.
pub fn parse(list: &str) -> Vec<usize> {
    let part = |part: &str| {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        Some(first.trim().parse::<usize>().ok()?..=last.trim().parse::<usize>().ok()?)
    };
    list.split(',').filter_map(part).flatten().collect()
}

/// Formats CPU numbers as a mask for `rps_cpus` and `xps_cpus`: 32-bit words in hexadecimal, highest first.
pub fn mask(cpus: &[usize]) -> String {
    let words = cpus.iter().max().map_or(1, |max| max / 32 + 1);
    let word =
        |w: usize| cpus.iter().filter(|cpu| *cpu / 32 == w).fold(0u32, |bits, cpu| bits | 1 << (cpu % 32));
    let text: Vec<String> = (0..words).rev().map(|w| format!("{:08x}", word(w))).collect();
    let text = text.join(",");
    let short = text.trim_start_matches(['0', ',']);
    if short.is_empty() { "0".to_owned() } else { short.to_owned() }
}

/// Parses a CPU mask.
pub fn parse_mask(mask: &str) -> Vec<usize> {
    let words = mask.split(',').rev().enumerate();
    let bits = words.flat_map(|(w, word)| {
        let word = u32::from_str_radix(word.trim(), 16).unwrap_or(0);
        (0..32).filter(move |bit| word >> bit & 1 == 1).map(move |bit| w * 32 + bit)
    });
    bits.collect()
}

/// The CPUs that are online.
pub fn online(root: &MachineFiles) -> Vec<usize> {
    root.read(&format!("{FOLDER}/online")).map_or(vec![0], |list| parse(&list))
}

/// The CPUs on which a process may run. `process` is its folder in /proc.
pub fn allowed(root: &MachineFiles, process: &str) -> Vec<usize> {
    let status = root.read(&format!("{process}/status")).unwrap_or_default();
    let list = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:"));
    let allowed: Vec<usize> = list.map_or(Vec::new(), parse);
    let online = online(root);
    let both: Vec<usize> = allowed.into_iter().filter(|cpu| online.contains(cpu)).collect();
    if both.is_empty() { online } else { both }
}

/// The CPUs of each NUMA node.
pub fn nodes(root: &MachineFiles) -> Vec<(usize, Vec<usize>)> {
    let nodes = root.read("/sys/devices/system/node/online").map_or(Vec::new(), |list| parse(&list));
    let cpus = |node: usize| root.read(&format!("/sys/devices/system/node/node{node}/cpulist")).ok();
    nodes.into_iter().filter_map(|node| Some((node, parse(&cpus(node)?)))).collect()
}

/// The CPUs that share a physical core with `cpu`, including itself.
///
/// # Errors
/// The kernel does not provide this information.
pub fn siblings(root: &MachineFiles, cpu: usize) -> Result<Vec<usize>, ReadError> {
    Ok(parse(&root.read(&format!("{FOLDER}/cpu{cpu}/topology/thread_siblings_list"))?))
}

/// The CPUs that a server with these `allowed` ones gives its cores, in order, if it is alone on the machine.
pub fn in_order_of_cores(root: &MachineFiles, allowed: &[usize], card_node: Option<usize>) -> Vec<usize> {
    let nodes = nodes(root);
    let describe = |&number: &usize| Cpu {
        number,
        physical: (0, siblings(root, number).ok().and_then(|all| all.first().copied()).unwrap_or(number)),
        node: nodes.iter().find(|(_, cpus)| cpus.contains(&number)).map_or(0, |(node, _)| *node),
    };
    let mut cpus: Vec<Cpu> = allowed.iter().map(describe).collect();
    base::cpus::sort_for_cores(&mut cpus, card_node);
    cpus.iter().map(|cpu| cpu.number).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_and_masks() {
        assert_eq!(parse("0-3,8"), [0, 1, 2, 3, 8]);
        assert!(parse("").is_empty());
        assert_eq!(format(&[0, 1, 2, 3, 8]), "0-3,8");
        assert_eq!(mask(&[0, 3]), "9");
        assert_eq!(mask(&[33]), "2,00000000");
        assert_eq!(mask(&[]), "0");
        assert_eq!(parse_mask("2,00000001"), [0, 33]);
        assert!(parse_mask("0").is_empty());
    }
}
