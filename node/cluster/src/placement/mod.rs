//! Which node should have which role, so that the cluster survives the loss of any one machine.
//!
//! The nodes of a shard belong on different machines, and no machine should hold half of the votes. `formation` uses
//! [`plan`] for a new cluster. Failovers move votes; `cluster-role-balance` names the replicas that should take over to
//! spread them again, or lets them do it. Every node computes the same from the same table, so none has to lead.

mod votes;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

pub use votes::spread_votes;

use crate::node::{Node, NodeIndex};
use crate::publish::ProcessId;
use crate::state::Cluster;

/// Time between two looks at the roles, ms.
const CHECK_MS: u64 = 1000;
/// How long a takeover must have been advisable before anything is said or done, ms.
const SETTLE_MS: u64 = 3000;
/// Time between attempts, ms. One that fails has held up the writes of its shard.
const RETRY_MS: u64 = 60_000;

/// The state of `cluster-role-balance` on a replica.
#[derive(Debug, Default)]
pub(crate) struct RoleBalance {
    next_check: u64,
    /// When this replica acts; `None` while it should stay a replica.
    due: Option<u64>,
    advised: bool,
}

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

    /// Whether this replica is among those whose takeover would spread the votes more evenly.
    fn should_take_over(&self) -> bool {
        let machines = Vec::from_iter(self.machines().into_iter().map(|(_, nodes)| nodes));
        let voters = |nodes: &Vec<NodeIndex>| nodes.iter().filter(|n| self.nodes[**n].is_voter()).count();
        let mut votes: Vec<usize> = machines.iter().map(voters).collect();
        let places =
            machines.iter().enumerate().flat_map(|(m, nodes)| nodes.iter().map(move |node| (*node, m)));
        let machine_of: BTreeMap<NodeIndex, usize> = places.collect();
        let masters = self.nodes.iter().filter(|(_, node)| node.is_voter());
        let mut moves: Vec<(NodeIndex, usize, usize)> = masters
            .flat_map(|(master, _)| self.candidates(master).map(move |replica| (master, replica)))
            .filter_map(|(master, replica)| {
                Some((replica, *machine_of.get(&master)?, *machine_of.get(&replica)?))
            })
            .collect();
        // The greatest difference first, or a machine would give away a master that it needs back.
        while let Some(&(replica, from, to)) =
            moves.iter().max_by_key(|(_, from, to)| votes[*from].saturating_sub(votes[*to]))
            && votes[from] > votes[to] + 1
        {
            if replica == self.me {
                return true;
            }
            votes[from] -= 1;
            votes[to] += 1;
            moves.retain(|(other, ..)| self.nodes[*other].master != self.nodes[replica].master);
        }
        false
    }

    /// `cluster-role-balance`, called periodically: a replica that should be a master takes over if `acts`, and
    /// otherwise says so in the log.
    pub fn balance_roles(&mut self, acts: bool, now: u64) {
        if now < self.role_balance.next_check {
            return;
        }
        let next_check = now + CHECK_MS;
        let is_due = |_: &NodeIndex| self.is_ok() && self.can_take_over() && self.should_take_over();
        let Some(master) = self.myself().master.filter(is_due) else {
            self.role_balance = RoleBalance { next_check, ..RoleBalance::default() };
            return;
        };
        self.role_balance.next_check = next_check;
        if now < *self.role_balance.due.get_or_insert(now + SETTLE_MS) {
            return;
        }
        if acts {
            self.role_balance.due = Some(now + RETRY_MS);
            self.log_notice(
                "Starting a failover to rebalance roles: the machine of my primary runs too many primaries."
                    .into(),
            );
            self.start_graceful_failover(master, now);
        } else if !std::mem::replace(&mut self.role_balance.advised, true) {
            let port = self.myself().main_port(self.config.tls_cluster);
            self.log_warning(format!(
                "The machine of my primary runs too many primaries. Send CLUSTER FAILOVER to this replica \
                 (port {port}), or set cluster-role-balance to auto."
            ));
        }
        self.finish(now);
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
