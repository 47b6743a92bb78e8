//! Which node should have which role, so that the cluster survives the loss of any one machine or availability zone.
//!
//! The nodes of a shard belong on different machines and in different zones, and none of these should hold half of the
//! votes.
//!
//! - This file: where the nodes are, and the [`plan`] for a new cluster.
//! - `votes`: which node of each shard is its master.
//! - `balance`: spreads the votes again after failovers.

mod balance;
mod votes;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

pub use balance::BalanceMode;
pub(crate) use balance::RoleBalance;
pub use votes::spread_votes;

use crate::node::{Node, NodeIndex};
use crate::publish::ProcessId;
use crate::state::Cluster;

/// With fewer machines or zones, one of them has half of the votes in any layout.
const FEWEST_TO_LOSE_ONE: usize = 3;

/// Where a node runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// The number of its machine.
    pub machine: usize,
    /// The number of the first machine in its zone.
    pub zone: usize,
}

impl Place {
    /// The places of machines with these values of `availability-zone`. A machine without one is a zone of its own. So is
    /// every machine unless two zones are named, because one name alone does not tell what is outside of it.
    pub fn of_machines(zones: &[&str]) -> Vec<Place> {
        let has_zones = distinct(zones.iter().filter(|name| !name.is_empty())) > 1;
        let first = |name: &str| zones.iter().position(|it| has_zones && !name.is_empty() && *it == name);
        (0..zones.len())
            .map(|machine| Place { machine, zone: first(zones[machine]).unwrap_or(machine) })
            .collect()
    }
}

fn distinct<T: Ord>(values: impl Iterator<Item = T>) -> usize {
    values.collect::<BTreeSet<T>>().len()
}

/// Whether one of these machines or zones, which are given for each voter, has half of the votes.
fn has_half(voters: impl Iterator<Item = usize>) -> bool {
    let mut voters: Vec<usize> = voters.collect();
    voters.sort_unstable();
    voters.chunk_by(usize::eq).any(|held| held.len() * 2 >= voters.len())
}

/// Divides the nodes of `machines` into shards, each with its master first and at least `replicas` replicas on other
/// machines. As far as there are zones, each of these copies is in another. `None` if there are too few machines.
pub fn plan<T: Copy>(machines: &[(Place, Vec<T>)], replicas: usize) -> Option<Vec<Vec<T>>> {
    let most = machines.iter().map(|(_, nodes)| nodes.len()).sum::<usize>() / (1 + replicas);
    let zones = distinct(machines.iter().map(|(place, _)| place.zone));
    let mut plans = (1..=most).rev().filter_map(|count| plan_shards(machines, zones, replicas, count));
    let unit = |place: Place| if zones < FEWEST_TO_LOSE_ONE { place.machine } else { place.zone };
    let is_safe = |shards: &Vec<Vec<(Place, T)>>| !has_half(shards.iter().map(|shard| unit(shard[0].0)));
    let mut shards = plans.next()?;
    if !is_safe(&shards) && replicas > 0 && machines.len() >= FEWEST_TO_LOSE_ONE {
        // Fewer masters can be safer: of four on three machines, one machine holds half.
        shards = plans.find(is_safe).unwrap_or(shards);
    }
    Some(shards.into_iter().map(|shard| shard.into_iter().map(|(_, node)| node).collect()).collect())
}

/// A plan with `count` shards, for machines in this number of `zones`.
fn plan_shards<T: Copy>(
    machines: &[(Place, Vec<T>)],
    zones: usize,
    replicas: usize,
    count: usize,
) -> Option<Vec<Vec<(Place, T)>>> {
    let zone = |machine: usize| machines[machine].0.zone;
    let mut free: Vec<_> =
        machines.iter().map(|(place, nodes)| nodes.iter().map(|it| (*place, *it))).collect();
    let mut free_in_zone = vec![0; (0..machines.len()).map(zone).max()? + 1];
    machines.iter().for_each(|(place, nodes)| free_in_zone[place.zone] += nodes.len());
    let mut votes = vec![0; machines.len()];
    let mut shards: Vec<Vec<(Place, T)>> = Vec::new();
    for _ in 0..count {
        let mut chosen: Vec<usize> = Vec::new();
        for _ in 0..=replicas {
            let is_covered = |m: usize| chosen.iter().any(|other| zone(*other) == zone(m));
            let fits = |m: &usize| !chosen.contains(m) && (chosen.len() >= zones || !is_covered(*m));
            let open = (0..machines.len()).filter(|m| free[*m].len() > 0).filter(fits);
            let next = open.min_by_key(|m| Reverse((free_in_zone[zone(*m)], free[*m].len())))?;
            free_in_zone[zone(next)] -= 1;
            chosen.push(next);
        }
        chosen.sort_by_key(|m| (votes[*m], free[*m].len()));
        votes[chosen[0]] += 1;
        shards.push(chosen.iter().filter_map(|m| free[*m].next()).collect());
    }
    let masters = spread_votes(&shards, |(place, _)| place);
    for (shard, (master, _)) in shards.iter_mut().zip(masters) {
        shard.sort_by_key(|(place, _)| *place != master);
    }
    for (place, node) in free.into_iter().flatten() {
        let shard = shards.iter_mut().min_by_key(|shard| {
            let in_zone = || shard.iter().filter(|(other, _)| other.zone == place.zone);
            let is_there = in_zone().any(|(other, _)| *other == place);
            (shard[0].0 == place, is_there, in_zone().any(|(other, _)| *other != place), shard.len())
        })?;
        shard.push((place, node));
    }
    Some(shards)
}

impl Cluster {
    /// The reachable nodes in groups with the same key. Groups and nodes are in the order of node IDs.
    fn grouped<'a, K: Ord>(&'a self, key: impl Fn(&'a Node) -> K) -> Vec<Vec<NodeIndex>> {
        let mut groups: BTreeMap<K, Vec<NodeIndex>> = BTreeMap::new();
        for (index, node) in self.nodes.iter().filter(|(_, n)| !n.in_handshake() && !n.is_unreachable()) {
            groups.entry(key(if node.sibling { self.myself() } else { node })).or_default().push(index);
        }
        let mut groups: Vec<_> = groups.into_values().collect();
        groups.sort_by_key(|group| self.nodes[group[0]].id);
        groups
    }

    /// The reachable nodes by process.
    pub(crate) fn processes(&self) -> Vec<Vec<NodeIndex>> {
        let process =
            |node: &Node| -> Option<ProcessId> { if node.is_myself() { self.process } else { node.process } };
        self.grouped(|node| process(node).ok_or(node.id))
    }

    /// The reachable nodes by IP address; by process if all have the same.
    pub(crate) fn machines(&self) -> Vec<(Place, Vec<NodeIndex>)> {
        let machines = self.grouped(|node| &node.address.ip);
        let machines = if machines.len() > 1 { machines } else { self.processes() };
        let zone = |nodes: &Vec<NodeIndex>| nodes.iter().map(|node| self.zone_of(*node)).max().unwrap_or("");
        Place::of_machines(&Vec::from_iter(machines.iter().map(zone))).into_iter().zip(machines).collect()
    }

    /// The availability zone of `node`; empty for none.
    pub(crate) fn zone_of(&self, node: NodeIndex) -> &str {
        &self.nodes[if self.nodes[node].sibling { self.me } else { node }].zone
    }

    /// Whether two nodes have announced the same zone.
    pub(crate) fn share_zone(&self, a: NodeIndex, b: NodeIndex) -> bool {
        !self.zone_of(a).is_empty() && self.zone_of(a) == self.zone_of(b)
    }

    fn zones(&self) -> BTreeSet<&str> {
        self.nodes.iter().map(|(node, _)| self.zone_of(node)).filter(|zone| !zone.is_empty()).collect()
    }

    /// Whether some master has all its replicas in its own zone, although there is another.
    pub fn has_shard_in_one_zone(&self) -> bool {
        let mut masters = self.nodes.iter().filter(|(_, node)| node.is_voter() && !node.replicas.is_empty());
        self.zones().len() > 1
            && masters.any(|(master, node)| node.replicas.iter().all(|it| self.share_zone(*it, master)))
    }

    /// Whether a zone has half of the votes, although there are enough zones to avoid that.
    pub fn has_zone_with_half_of_votes(&self) -> bool {
        let votes = |zone| {
            self.nodes.iter().filter(|(it, node)| node.is_voter() && self.zone_of(*it) == zone).count()
        };
        let zones = self.zones();
        zones.len() >= FEWEST_TO_LOSE_ONE
            && zones.into_iter().any(|zone| votes(zone) * 2 >= self.size().max(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The plan for machines with these numbers of cores. Each node is the number of its machine.
    fn planned(cores: &[usize], replicas: usize) -> Option<Vec<Vec<usize>>> {
        let places = Place::of_machines(&vec![""; cores.len()]).into_iter();
        plan(
            &Vec::from_iter(places.map(|place| (place, vec![place.machine; cores[place.machine]]))),
            replicas,
        )
    }

    /// Checks that any machine may be lost, and returns the number of shards.
    fn check(cores: &[usize], replicas: usize) -> usize {
        let shards = planned(cores, replicas).expect("there are enough machines");
        for shard in &shards {
            assert!(shard.len() > replicas && !shard[1..].contains(&shard[0]), "{cores:?}: {shards:?}");
        }
        for (machine, count) in cores.iter().enumerate() {
            assert_eq!(shards.iter().flatten().filter(|m| **m == machine).count(), *count);
            let votes = shards.iter().filter(|shard| shard[0] == machine).count();
            assert!(votes * 2 < shards.len(), "{cores:?}: {shards:?}");
        }
        shards.len()
    }

    #[test]
    fn equal_machines_use_all_cores_and_any_may_be_lost() {
        for (machines, replicas) in [(3, 0), (3, 1), (3, 2), (4, 1), (5, 2), (7, 1)] {
            for cores in 1 + replicas..=64 {
                let most = machines * cores / (1 + replicas);
                let expected = if (machines, most) == (3, 4) { 3 } else { most };
                assert_eq!(check(&vec![cores; machines], replicas), expected, "{machines} of {cores}");
            }
        }
    }

    #[test]
    fn any_of_three_zones_may_be_lost() {
        for zones in ["a a b b c c", "a b c a", "a a a a b c", "a b c a b c a b c a", "a a b b ", "a b c d d"]
        {
            let places = Place::of_machines(&Vec::from_iter(zones.split(' ')));
            for (cores, replicas) in [(2, 1), (3, 1), (3, 2), (4, 1), (8, 2), (32, 1)] {
                let machines = Vec::from_iter(places.iter().map(|place| (*place, vec![place.zone; cores])));
                let shards = plan(&machines, replicas).expect("there are enough machines");
                assert!(shards.iter().all(|shard| distinct(shard.iter()) > replicas), "{zones}: {shards:?}");
                assert!(!has_half(shards.iter().map(|shard| shard[0])), "{zones}: {shards:?}");
            }
        }
        assert_eq!(Place::of_machines(&["a", "a", ""]), Place::of_machines(&[""; 3]));
    }

    #[test]
    fn unequal_and_too_few_machines() {
        for cores in [&[8, 2, 2][..], &[2, 2, 8], &[16, 8, 4], &[2, 16, 16], &[1; 6]] {
            check(cores, 1);
        }
        assert_eq!(planned(&[2, 2], 1), Some(vec![vec![0, 1], vec![1, 0]]));
        assert_eq!(planned(&[4, 4], 2), None);
    }
}
