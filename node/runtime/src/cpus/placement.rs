//! Chooses a CPU for each core, in the order of `base::cpus`, or leaves the cores to the scheduler.
//!
//! Processes on one host avoid each other: each *claims* its CPUs by binding an abstract Unix socket for each, which the
//! kernel releases when the process ends. These names exist once per network namespace. So a process in a container cannot
//! know what others have taken, and pins its cores only if they are as many as its CPUs.

use std::fs;
use std::net::Ipv4Addr;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

use base::cpus::{self, Cpu};
use glommio::CpuSet;

/// A setting that exists only in the host's own network namespace (`net_core_table` in `net/core/sysctl_net_core.c`).
const ONLY_ON_THE_HOST: &str = "/proc/sys/net/core/netdev_max_backlog";

/// The place of a pinned core.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Seat {
    /// Its CPU.
    pub cpu: usize,
    /// The NUMA node of that CPU.
    pub node: usize,
    /// The CPUs for its other threads.
    pub(super) aside: Vec<usize>,
}

/// Where the cores of this process run. Its CPUs stay claimed as long as it exists.
pub struct Placement {
    /// By core, or else why they are not pinned.
    seats: Result<Vec<Seat>, &'static str>,
    /// The network card and its NUMA node, if that is known.
    card: Option<(String, usize)>,
    _claims: Vec<UnixDatagram>,
}

/// What the choice depends on.
struct Host {
    /// The allowed CPUs, in the order in which cores take them.
    cpus: Vec<Cpu>,
    has_quota: bool,
    sees_all_claims: bool,
}

impl Placement {
    /// Places `cores` cores that clients reach at `address`.
    pub fn choose(cores: usize, address: Ipv4Addr) -> Placement {
        let (card, mut cpus, mut claims) = (find_card(address), allowed_cpus(), Vec::new());
        cpus::sort_for_cores(&mut cpus, card.as_ref().map(|(_, node)| *node));
        let has_quota = super::usable() < cpus.len();
        let host = Host { cpus, has_quota, sees_all_claims: fs::exists(ONLY_ON_THE_HOST).unwrap_or(false) };
        let seats = host.seats(cores, |cpu| claim(cpu).map(|socket| claims.push(socket)).is_ok());
        if seats.is_err() {
            claims.clear();
        }
        Placement { seats, card, _claims: claims }
    }

    /// The seat of each core; none if they are not pinned.
    pub fn seats(&self) -> &[Seat] {
        self.seats.as_deref().unwrap_or_default()
    }

    /// A line for the log.
    pub fn describe(&self) -> String {
        let seats = match &self.seats {
            Ok(seats) => seats,
            Err(why) => return format!("Cores are not pinned to CPUs: {why}."),
        };
        let on_node = |seats: &[Seat]| {
            let numbers: Vec<usize> = seats.iter().map(|seat| seat.cpu).collect();
            format!("{} (NUMA node {})", cpus::format(&numbers), seats[0].node)
        };
        let runs: Vec<String> = seats.chunk_by(|one, next| one.node == next.node).map(on_node).collect();
        let mut text = format!("Cores are pinned to CPUs {}.", runs.join(", "));
        if let Some((name, node)) = &self.card {
            text += &format!(" The network card {name} is on NUMA node {node}.");
        }
        text
    }
}

impl Host {
    /// `claim` returns false for a CPU that another process has.
    fn seats(&self, cores: usize, mut claim: impl FnMut(usize) -> bool) -> Result<Vec<Seat>, &'static str> {
        let takes_all = cores == self.cpus.len();
        match () {
            () if takes_all => {}
            () if cores > self.cpus.len() => return Err("there are more cores than CPUs"),
            () if cores == 1 => return Err("a single core runs on any CPU"),
            () if self.has_quota => {
                return Err("a CPU quota is set; use a cpuset with one CPU for each core instead");
            }
            () if !self.sees_all_claims => {
                return Err(
                    "other containers may use the same CPUs; use a cpuset with one CPU for each core",
                );
            }
            () => {}
        }
        let taken: Vec<&Cpu> =
            self.cpus.iter().filter(|cpu| claim(cpu.number) || takes_all).take(cores).collect();
        if taken.len() < cores {
            return Err("other Ringmaster processes have left too few CPUs");
        }
        Ok(taken
            .iter()
            .map(|cpu| Seat { cpu: cpu.number, node: cpu.node, aside: self.aside(&taken, cpu.node) })
            .collect())
    }

    /// The CPUs without a core, on `node` if possible. If all have a core, the kernel chooses among those of the node.
    fn aside(&self, taken: &[&Cpu], node: usize) -> Vec<usize> {
        let distance = |cpu: &Cpu| (taken.contains(&cpu), cpu.node != node);
        let least = self.cpus.iter().map(distance).min();
        self.cpus.iter().filter(|cpu| Some(distance(cpu)) == least).map(|cpu| cpu.number).collect()
    }
}

fn claim(cpu: usize) -> std::io::Result<UnixDatagram> {
    let socket = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(format!("ringmaster-cpu-{cpu}"))?)?;
    // Nobody can queue messages at it then.
    socket.shutdown(std::net::Shutdown::Read)?;
    Ok(socket)
}

/// The allowed CPUs. Where the system does not tell more, each counts as a physical core on node 0.
fn allowed_cpus() -> Vec<Cpu> {
    let online = CpuSet::online();
    let describe = |&number: &usize| match online.iter().flat_map(CpuSet::iter).find(|it| it.cpu == number) {
        Some(it) => Cpu { number, physical: (it.package, it.core), node: it.numa_node },
        None => Cpu { number, physical: (usize::MAX, number), node: 0 },
    };
    super::allowed().iter().map(describe).collect()
}

fn find_card(address: Ipv4Addr) -> Option<(String, usize)> {
    let list = |folder: &str| {
        let entries = fs::read_dir(folder).into_iter().flatten().flatten();
        entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect()
    };
    let routes = fs::read_to_string("/proc/net/route").ok()?;
    let interface = cpus::interface_for(&routes, address)?;
    Some((interface.to_owned(), cpus::node_of_card(interface, &|path| fs::read_to_string(path).ok(), &list)?))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// Two nodes of three CPUs.
    fn host() -> Host {
        let cpus = (0..6).map(|number| Cpu { number, physical: (0, number), node: number / 3 }).collect();
        Host { cpus, has_quota: false, sees_all_claims: true }
    }

    fn cpus_of(host: &Host, cores: usize, claimed: &mut BTreeSet<usize>) -> Option<Vec<usize>> {
        Some(host.seats(cores, |cpu| claimed.insert(cpu)).ok()?.iter().map(|seat| seat.cpu).collect())
    }

    #[test]
    fn processes_avoid_each_other_as_long_as_there_is_room() {
        let claimed = &mut BTreeSet::new();
        let places = [2, 3, 2].map(|cores| cpus_of(&host(), cores, claimed));
        assert_eq!(places, [Some(vec![0, 1]), Some(vec![2, 3, 4]), None]);
        assert_eq!(cpus_of(&host(), 6, claimed), Some(vec![0, 1, 2, 3, 4, 5]), "there is no other choice");
    }

    #[test]
    fn a_container_is_pinned_only_to_all_of_its_cpus() {
        for host in [Host { sees_all_claims: false, ..host() }, Host { has_quota: true, ..host() }] {
            let is_pinned = |cores| cpus_of(&host, cores, &mut BTreeSet::new()).is_some();
            assert_eq!([1, 2, 6, 7].map(is_pinned), [false, false, true, false]);
        }
    }

    #[test]
    fn other_threads_avoid_the_cpus_of_cores_and_stay_on_their_node() {
        let aside = |cores, core: usize| host().seats(cores, |_| true).unwrap()[core].aside.clone();
        assert_eq!(aside(2, 0), [2]);
        assert_eq!(aside(4, 1), [4, 5], "another node is better than the CPU of a core");
        assert_eq!(aside(6, 4), [3, 4, 5]);
    }

    #[test]
    fn a_claim_lasts_as_long_as_its_socket() {
        let cpu = 1_000_000 + std::process::id() as usize;
        let first = claim(cpu).unwrap();
        assert!(claim(cpu).is_err());
        drop(first);
        assert!(claim(cpu).is_ok());
    }
}
