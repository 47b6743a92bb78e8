//! Warnings about host settings, logged at startup.
//!
//! Each warning is one line and names the command that tells more. Only the costliest settings are checked, those that
//! an operator wants to know before the first client connects. `ringmaster-tune`, a separate program, checks and
//! changes the others. The server itself changes no host settings, and starts on any host.

use std::fs;

use config::Config;
use runtime::cpus::{self, Seat};

/// The end of each warning.
const MORE: &str = "run 'ringmaster-tune check' for details";

/// The CPUs of the process.
struct Cpus<'a> {
    cores: usize,
    allowed: &'a [usize],
    /// How many of them its quota lets it use.
    usable: usize,
    /// The CPU of each core, if they are pinned.
    pinned: &'a [usize],
}

/// The warnings about this host, for `cores` cores with these `seats`.
pub fn warnings(config: &Config, cores: usize, seats: &[Seat]) -> Vec<String> {
    let pinned = &seats.iter().map(|seat| seat.cpu).collect::<Vec<_>>();
    let cpus = Cpus { cores, allowed: cpus::allowed(), usable: cpus::usable(), pinned };
    check_host(&|path| fs::read_to_string(path).ok(), config, &cpus)
}

/// The same for a host whose files `read` returns. Tests use it.
fn check_host(read: ReadFile, config: &Config, cpus: &Cpus) -> Vec<String> {
    let found = [
        too_few_cpus(cpus),
        governor(read, if cpus.pinned.is_empty() { cpus.allowed } else { cpus.pinned }),
        backlog(read, u64::from(config.network.tcp_backlog)),
        overcommit(read),
        huge_pages(read).filter(|_| !config.general.disable_thp),
        interrupts(read, cpus.pinned),
    ];
    found.into_iter().flatten().map(|text| format!("{text} ({MORE})")).collect()
}

type ReadFile<'a> = &'a dyn Fn(&str) -> Option<String>;

fn too_few_cpus(&Cpus { cores, allowed, usable, .. }: &Cpus) -> Option<String> {
    (cores > usable).then(|| match allowed.len() {
        count if usable < count => format!(
            "{cores} cores exceed the CPU quota, which is enough for {usable}, so under load all of them are paused"
        ),
        count => format!("{cores} cores share {count} CPUs, so they are not pinned and compete for CPU time"),
    })
}

fn governor(read: ReadFile, cpus: &[usize]) -> Option<String> {
    let path = |cpu| format!("/sys/devices/system/cpu/cpu{cpu}/cpufreq/scaling_governor");
    let governors = cpus.iter().filter_map(|cpu| read(&path(*cpu)));
    let slow = governors.map(|text| text.trim().to_owned()).find(|governor| governor != "performance")?;
    Some(format!("The CPU frequency governor is {slow}, which raises the frequency only after a delay"))
}

fn backlog(read: ReadFile, backlog: u64) -> Option<String> {
    let most: u64 = read("/proc/sys/net/core/somaxconn")?.trim().parse().ok()?;
    (most < backlog)
        .then(|| format!("tcp-backlog {backlog} cannot be enforced, because net.core.somaxconn is {most}"))
}

fn overcommit(read: ReadFile) -> Option<String> {
    let mode = read("/proc/sys/vm/overcommit_memory")?;
    let text = "vm.overcommit_memory is 2, so reserved memory counts as used and allocations may fail";
    (mode.trim() == "2").then(|| text.to_owned())
}

fn huge_pages(read: ReadFile) -> Option<String> {
    let mode = read("/sys/kernel/mm/transparent_hugepage/enabled")?;
    let text = "Transparent huge pages are enabled and disable-thp is no, which causes latency spikes";
    mode.contains("[always]").then(|| text.to_owned())
}

/// Checks the interrupts of the network cards. If the CPU of one core handles more than its share of the cards' queues,
/// that core also processes the packets of the others.
fn interrupts(read: ReadFile, cpus: &[usize]) -> Option<String> {
    let names = read("/proc/net/dev")?;
    let interfaces: Vec<&str> =
        names.lines().filter_map(|line| Some(line.split_once(':')?.0.trim())).collect();
    let is_queue = |name: &str| {
        let of_card = interfaces.iter().any(|interface| *interface != "lo" && name.contains(interface));
        of_card || name.starts_with("mlx5_comp") || name.starts_with("virtio") && name.contains("-input.")
    };
    let table = read("/proc/interrupts")?;
    let count = table.lines().next()?.split_whitespace().count();
    let mut queues_on = vec![0; count];
    for line in table.lines().skip(1) {
        let words: Vec<&str> = line.split_whitespace().collect();
        if words.len() <= count + 1 || !words.last().is_some_and(|name| is_queue(name)) {
            continue;
        }
        let taken = words[1..=count].iter().map(|word| word.parse::<u64>().unwrap_or(0));
        // A queue without interrupts so far belongs to no CPU.
        if let Some((cpu, 1..)) = taken.enumerate().max_by_key(|(_, taken)| *taken) {
            queues_on[cpu] += 1;
        }
    }
    let all: usize = queues_on.iter().sum();
    let homes = cpus.iter().enumerate();
    let (core, cpu) = homes.max_by_key(|(_, cpu)| queues_on.get(**cpu).copied().unwrap_or(0))?;
    let most = *queues_on.get(*cpu)?;
    (most > all.div_ceil(cpus.len())).then(|| {
        format!("{most} of the network cards' {all} queues interrupt CPU {cpu}, where core {core} runs")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const BAD: &[(&str, &str)] = &[
        ("/sys/devices/system/cpu/cpu0/cpufreq/scaling_governor", "powersave\n"),
        ("/proc/sys/net/core/somaxconn", "128\n"),
        ("/proc/sys/vm/overcommit_memory", "2\n"),
        ("/sys/kernel/mm/transparent_hugepage/enabled", "[always] madvise never\n"),
        ("/proc/net/dev", NET_DEV),
        (
            "/proc/interrupts",
            "      CPU0  CPU1\n 24:  9  0  PCI-MSI 1-edge  eth0-TxRx-0\n 25:  8  1  PCI-MSI 2-edge  eth0-TxRx-1\n \
             26:  0  7  PCI-MSI 3-edge  nvme0q1\nLOC:  5  5  Local timer interrupts\n",
        ),
    ];
    const NET_DEV: &str = "Inter-|   Receive\n face |bytes\n    lo: 1 2\n  eth0: 3 4\n";
    const GOOD: &[(&str, &str)] = &[
        ("/sys/devices/system/cpu/cpu0/cpufreq/scaling_governor", "performance\n"),
        ("/proc/sys/net/core/somaxconn", "4096\n"),
        ("/proc/sys/vm/overcommit_memory", "1\n"),
        ("/sys/kernel/mm/transparent_hugepage/enabled", "always [madvise] never\n"),
        ("/proc/net/dev", NET_DEV),
        (
            "/proc/interrupts",
            "      CPU0  CPU1\n 24:  9  0  PCI-MSI 1-edge  eth0-TxRx-0\n 25:  0  8  PCI-MSI 2-edge  eth0-TxRx-1\n",
        ),
    ];

    fn on(machine: &'static [(&str, &str)], config: &Config, cores: usize) -> Vec<String> {
        let read =
            |path: &str| machine.iter().find(|(file, _)| *file == path).map(|(_, text)| (*text).to_owned());
        let pinned: &[usize] = if cores == 2 { &[0, 1] } else { &[] };
        check_host(&read, config, &Cpus { cores, allowed: &[0, 1], usable: 2, pinned })
    }

    #[test]
    fn a_line_for_each_and_none_for_a_tuned_machine() {
        let mut config = Config::default();
        assert_eq!(on(GOOD, &config, 1), Vec::<String>::new());
        assert_eq!(on(&[], &config, 1), Vec::<String>::new(), "what is not there is no fault");
        let lines = on(BAD, &config, 3);
        assert_eq!(lines.len(), 4, "huge pages do not matter with disable-thp: {lines:#?}");
        assert!(lines.iter().all(|line| line.contains("ringmaster-tune check")));
        config.general.disable_thp = false;
        assert_eq!(on(BAD, &config, 3).len(), 5);
        assert_eq!(on(BAD, &config, 2).len(), 5, "two cores have CPUs of their own, so interrupts matter");
        assert_eq!(on(BAD, &config, 1).len(), 4, "one may run on any");
        let line = &on(BAD, &config, 2)[4];
        assert!(
            line.starts_with("2 of the network cards' 2 queues interrupt CPU 0, where core 0 runs"),
            "{line}"
        );
    }

    #[test]
    fn more_cores_than_the_quota_are_named() {
        let warning = |cores| too_few_cpus(&Cpus { cores, allowed: &[0, 1, 2, 3], usable: 2, pinned: &[] });
        assert_eq!(warning(2), None);
        assert!(warning(3).unwrap().starts_with("3 cores exceed the CPU quota, which is enough for 2"));
    }
}
