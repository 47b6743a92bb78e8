//! Which node should have which role, so that the cluster survives the loss of any one machine.
//!
//! The nodes of a shard belong on different machines, and no machine should hold half of the votes. `formation` uses
//! [`plan`] for a new cluster. Failovers move votes; `cluster-role-balance` names the replicas that should take over to
//! spread them again, or lets them do it. Every node computes the same from the same table, so none has to lead.

use std::cmp::Reverse;
use std::collections::BTreeMap;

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

/// Divides the nodes of `machines` into shards, each with its master first and at least `replicas` replicas on other
/// machines. `None` if there are too few machines.
pub fn plan<T: Copy>(machines: &[Vec<T>], replicas: usize) -> Option<Vec<Vec<T>>> {
    let most = machines.iter().map(Vec::len).sum::<usize>() / (1 + replicas);
    let mut plans = (1..=most).rev().filter_map(|count| plan_shards(machines, replicas, count));
    let (largest, is_safe) = plans.next()?;
    if is_safe || replicas == 0 || machines.len() < 3 {
        return Some(largest);
    }
    // Fewer masters can be safer: of four on three machines, one machine holds half.
    Some(plans.find(|(_, is_safe)| *is_safe).map_or(largest, |(shards, _)| shards))
}

/// A plan with `count` shards, and whether every machine has less than half of its votes.
fn plan_shards<T: Copy>(machines: &[Vec<T>], replicas: usize, count: usize) -> Option<(Vec<Vec<T>>, bool)> {
    let mut free: Vec<_> = machines.iter().map(|nodes| nodes.iter().copied()).collect();
    let mut votes = vec![0; machines.len()];
    let mut shards: Vec<Vec<(usize, T)>> = Vec::new();
    for _ in 0..count {
        let mut order: Vec<usize> = (0..machines.len()).collect();
        order.sort_by_key(|m| Reverse(free[*m].len()));
        let chosen = order.get_mut(..=replicas)?;
        chosen.sort_by_key(|m| (votes[*m], free[*m].len()));
        votes[chosen[0]] += 1;
        shards.push(chosen.iter().map(|m| Some((*m, free[*m].next()?))).collect::<Option<_>>()?);
    }
    for (machine, nodes) in free.into_iter().enumerate() {
        for node in nodes {
            let is_there = |shard: &[(usize, T)]| shard.iter().any(|(m, _)| *m == machine);
            let shard = shards.iter_mut().min_by_key(|s| (s[0].0 == machine, is_there(s), s.len()))?;
            shard.push((machine, node));
        }
    }
    let shards = shards.into_iter().map(|shard| shard.into_iter().map(|(_, node)| node).collect());
    Some((shards.collect(), votes.iter().all(|held| held * 2 < count)))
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
    pub(crate) fn machines(&self) -> Vec<Vec<NodeIndex>> {
        let machines = self.grouped(|node| &node.address.ip);
        if machines.len() > 1 { machines } else { self.processes() }
    }

    /// Whether this replica is among those whose takeover would spread the votes more evenly.
    fn should_take_over(&self) -> bool {
        let machines = self.machines();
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
        plan(&cores.iter().enumerate().map(|(m, count)| vec![m; *count]).collect::<Vec<_>>(), replicas)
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
    fn unequal_and_too_few_machines() {
        for cores in [&[8, 2, 2][..], &[2, 2, 8], &[16, 8, 4], &[2, 16, 16], &[1; 6]] {
            check(cores, 1);
        }
        assert_eq!(planned(&[2, 2], 1), Some(vec![vec![0, 1], vec![1, 0]]));
        assert_eq!(planned(&[4, 4], 2), None);
    }
}
