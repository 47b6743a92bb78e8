//! Creates the cluster states of the cores of one process, without using the network.
//!
//! With `bootstrap yes` and an empty data directory, the cores of a process become the masters of a working cluster.
//! The slots are divided as `redis-cli --cluster create` does, and each master gets its own config epoch, so there are
//! no epoch conflicts to resolve. Cores added at a later start join the cluster of the existing ones
//! ([`join_new_cores`]).

use base::{NodeId, SLOT_COUNT, Slot};

use crate::config::Config;
use crate::node::{Address, Flags, Node};
use crate::random::Random;
use crate::state::Cluster;

/// Divides all slots into contiguous ranges for `masters` masters, as `(first, last)`, rounded as in redis-cli.
pub fn share_slots(masters: usize) -> Vec<(Slot, Slot)> {
    assert!((1..=SLOT_COUNT).contains(&masters), "every master gets at least one slot");
    let per_master = SLOT_COUNT as f64 / masters as f64;
    let (mut first, mut cursor) = (0, 0.0);
    (0..masters)
        .map(|i| {
            let last =
                if i + 1 == masters { SLOT_COUNT - 1 } else { (cursor + per_master - 1.0).round() as usize };
            let share = (numbered(first), numbered(last.max(first)));
            first = last.max(first) + 1;
            cursor += per_master;
            share
        })
        .collect()
}

fn numbered(slot: usize) -> Slot {
    Slot::new(slot as u16).expect("a share ends at the last slot")
}

/// Creates the states of siblings that form a complete cluster, one for each IP address and configuration, in order.
pub fn bootstrap(siblings: Vec<(String, Config)>, random: &mut Random, now: u64) -> Vec<Cluster> {
    let names: Vec<_> = siblings.iter().map(|_| (random.node_id(), random.node_id())).collect();
    bootstrap_named(&names, siblings, random, now)
}

/// `names` has the node ID and the shard ID of each sibling.
fn bootstrap_named(
    names: &[(NodeId, NodeId)],
    siblings: Vec<(String, Config)>,
    random: &mut Random,
    now: u64,
) -> Vec<Cluster> {
    let shares = share_slots(siblings.len());
    let row = |i: usize| {
        let (ip, config): &(String, Config) = &siblings[i];
        let mut node = Node::new(names[i].0, names[i].1, Flags::MASTER, now);
        node.address = Address { ip: ip.clone(), ports: config.announced_ports() };
        node.flags.set(Flags::EXTENSIONS.with(Flags::LIGHT_HEADER), true);
        node.config_epoch = i as u64 + 1;
        node.sibling = true;
        (node.pong_received, node.data_received) = (now, now);
        node
    };
    let build = |me: usize| {
        let seed = std::array::from_fn(|_| random.next());
        let mut cluster = Cluster::empty(siblings[me].1.clone(), Random::new(seed), now);
        for (i, (first, last)) in shares.iter().enumerate() {
            let mut node = row(i);
            if i == me {
                node.flags.set(Flags::MYSELF, true);
                node.sibling = false;
            }
            let index = cluster.nodes.insert(node).expect("a process has fewer cores than a table has rows");
            if i == me {
                cluster.me = index;
            }
            for slot in (first.number()..=last.number()).filter_map(Slot::new) {
                cluster.slots.bind(&mut cluster.nodes, slot, index);
            }
        }
        cluster.current_epoch = siblings.len() as u64;
        cluster.log_notice(format!(
            "Bootstrapping a new cluster, I'm {}, one of {} primaries",
            names[me].0,
            siblings.len()
        ));
        cluster.update_myself();
        cluster.set_siblings(names.iter().map(|(id, _)| *id), now);
        cluster.start_ok();
        cluster.save_later(true);
        cluster.finish(now);
        cluster
    };
    (0..siblings.len()).map(build).collect()
}

/// Joins the `cores` that are new to the cluster of the first core that is in one. They learn the slots of all their siblings,
/// because their clients may need those before any message has come, even in the middle of a script.
pub fn join_new_cores(cores: &mut [Cluster], is_new: &[bool], now: u64) {
    let has_slots = |core: &Cluster| !core.myself().slots.is_empty();
    let Some(host) = cores.iter().position(|core| core.nodes.len() > 1 || has_slots(core)) else { return };
    for new in (0..cores.len()).filter(|new| is_new[*new]) {
        if let Ok([newcomer, host]) = cores.get_disjoint_mut([new, host]) {
            join_siblings(newcomer, host, now);
        }
        for other in 0..cores.len() {
            if has_slots(&cores[other])
                && cores[host].find_node(cores[other].my_id()).is_some()
                && let Ok([newcomer, sibling]) = cores.get_disjoint_mut([new, other])
            {
                newcomer.add_sibling(sibling, now);
            }
        }
    }
}

/// Makes two siblings know each other: `newcomer` joins the cluster of `host` as a master without slots, unless it
/// knows other nodes already.
pub fn join_siblings(newcomer: &mut Cluster, host: &mut Cluster, now: u64) {
    if newcomer.nodes.len() == 1 {
        newcomer.nodes[newcomer.me].address.ip.clone_from(&host.myself().address.ip);
        host.log_notice(format!("Adding node {} of this process to the cluster", newcomer.my_id()));
        host.add_sibling(newcomer, now);
        newcomer.add_sibling(host, now);
    }
}

impl Cluster {
    /// Adds `sibling` with its slots, unless it is known.
    fn add_sibling(&mut self, sibling: &Cluster, now: u64) {
        if self.nodes.find(sibling.my_id()).is_none()
            && let Some(index) = self.nodes.insert(sibling.row_for_sibling(now))
        {
            sibling.myself().slots.iter().for_each(|slot| _ = self.slots.bind(&mut self.nodes, slot, index));
            self.raise_current_epoch(sibling.current_epoch);
            self.save_later(true);
            self.finish(now);
        }
    }

    /// Makes a complete cluster at `ip` of `cores` that were first started without `bootstrap`. They keep their IDs,
    /// which their files name. Does nothing and returns false if one of them has been in a cluster.
    pub fn bootstrap_unused(cores: &mut Vec<Cluster>, ip: &str, random: &mut Random, now: u64) -> bool {
        if !cores.iter().all(Cluster::is_unused) {
            return false;
        }
        let names: Vec<_> = cores.iter().map(|core| (core.my_id(), core.myself().shard_id)).collect();
        let siblings = cores.iter().map(|core| (ip.to_owned(), core.config.clone())).collect();
        *cores = bootstrap_named(&names, siblings, random, now);
        true
    }

    /// The epoch tells a node that was removed from its cluster, and may be meant to return.
    fn is_unused(&self) -> bool {
        self.nodes.len() == 1 && !self.myself().has_role() && self.max_epoch() == 0
    }

    /// The row with which a sibling first adds this node to its table.
    fn row_for_sibling(&self, now: u64) -> Node {
        let myself = self.myself();
        let role = Flags(myself.flags.0 & Flags::MASTER.with(Flags::REPLICA).0);
        let mut row = Node::new(myself.id, myself.shard_id, role, now);
        (row.address, row.config_epoch) = (myself.address.clone(), myself.config_epoch);
        (row.pong_received, row.data_received) = (now, now);
        row
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::slots::Owner;

    fn shares(masters: usize) -> Vec<(u16, u16)> {
        share_slots(masters).iter().map(|(a, b)| (a.number(), b.number())).collect()
    }

    #[test]
    fn shares_are_those_of_redis_cli() {
        assert_eq!(shares(1), [(0, 16383)]);
        assert_eq!(shares(3), [(0, 5460), (5461, 10922), (10923, 16383)]);
        assert_eq!(shares(5), [(0, 3276), (3277, 6553), (6554, 9829), (9830, 13106), (13107, 16383)]);
        assert_eq!(shares(16384).len(), 16384);
    }

    #[test]
    fn a_newcomer_is_known_and_serves_nothing() {
        let config = |i: u16| Config { port: 7000 + i, ..Config::default() };
        let mut random = Random::from_number(1);
        let mut host = bootstrap(vec![("10.0.0.1".to_string(), config(0))], &mut random, 1000).remove(0);
        let mut newcomer = Cluster::new(config(1), Random::from_number(2), 1000);
        join_siblings(&mut newcomer, &mut host, 1000);
        let seen = host.find_node(newcomer.my_id()).expect("the host knows it");
        assert!(seen.is_master() && seen.slots.is_empty());
        assert_eq!((seen.address.ip.as_str(), seen.address.ports.tcp), ("10.0.0.1", 7001));
        assert!(newcomer.find_node(host.my_id()).is_some());
        assert_eq!(newcomer.myself().address.ip, "10.0.0.1");
    }

    #[test]
    fn only_unused_cores_bootstrap_late() {
        let new = |i: u16| {
            Cluster::new(Config { port: 7000 + i, ..Config::default() }, Random::from_number(i.into()), 1000)
        };
        let late = |cores: &mut Vec<Cluster>| {
            Cluster::bootstrap_unused(cores, "10.0.0.1", &mut Random::from_number(9), 1000)
        };
        let mut cores = vec![new(0), new(1)];
        assert!(late(&mut cores) && cores.iter().all(Cluster::is_ok));
        assert_eq!(cores[1].my_id(), new(1).my_id());
        assert!(!late(&mut cores));

        let (mut acquainted, mut removed, mut serving) = (new(1), new(1), new(1));
        join_siblings(&mut new(2), &mut acquainted, 1000);
        removed.current_epoch = 1;
        serving.slots.bind(&mut serving.nodes, numbered(0), serving.me);
        for used in [acquainted, removed, serving] {
            assert!(!late(&mut vec![new(0), used]));
        }
    }

    #[test]
    fn siblings_agree() {
        let config = |i: u16| Config { port: 7000 + i, ..Config::default() };
        let all = (0..3).map(|i| ("10.0.0.1".to_string(), config(i))).collect();
        let clusters = bootstrap(all, &mut Random::from_number(1), 1000);
        for (i, cluster) in clusters.iter().enumerate() {
            assert!(cluster.is_ok());
            assert_eq!(cluster.nodes().count(), 3);
            assert_eq!(cluster.myself().config_epoch, i as u64 + 1);
            for (j, other) in clusters.iter().enumerate() {
                let slot = share_slots(3)[j].0;
                match cluster.owner(slot) {
                    Owner::Me => assert_eq!(i, j),
                    Owner::Node(n) => assert_eq!(cluster.node(n).unwrap().id, other.myself().id),
                    Owner::None => panic!("slot {slot} has no owner"),
                }
            }
        }
    }
}
