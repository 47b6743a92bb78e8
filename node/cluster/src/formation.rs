//! `cluster-replicas`: empty processes that have met make a cluster of themselves.
//!
//! Each node computes the whole plan (`placement`) once it knows the expected number of processes, and announces a
//! digest of it in its packets. When all nodes announce the same digest, each takes its own role. The digest covers all
//! node IDs, and only empty nodes compute one. So nodes with different views or settings do nothing, and a process that
//! comes to an existing cluster with an empty folder claims no slots.
//!
//! A node that has taken its role goes on announcing the digest until all have theirs. So long it is in `nodes.conf`
//! too, and the others can finish after a restart.

use base::Slot;

use crate::bootstrap::share_slots;
use crate::effects::Save;
use crate::node::{Node, NodeIndex};
use crate::placement::plan;
use crate::state::Cluster;

/// The least time between two steps, ms. A step visits all nodes, so it is also a millisecond for each.
const STEP_MS: u64 = 50;

/// This node's part in forming a cluster.
#[derive(Debug, Default)]
pub(crate) struct Formation {
    /// The digest of its plan; 0 for none.
    pub(crate) digest: u64,
    next_step: u64,
    /// What it last said it waits for.
    pub(crate) awaited: String,
    /// The operator has been told how to give this process a role, or need not be.
    is_advised: bool,
}

impl Cluster {
    /// Takes the next step towards a cluster of `processes` processes with `replicas` replicas for each master. The
    /// driver calls it periodically while the node has no keys.
    pub fn form(&mut self, processes: usize, replicas: usize, now: u64) {
        if self.myself().has_role() || now < self.formation.next_step {
            return;
        }
        self.formation.next_step = now + STEP_MS.max(self.nodes.len() as u64);
        if let Err(awaited) = self.try_to_form(processes, replicas, now) {
            if self.size() == 0 {
                self.ping_random_node(now); // Nodes learn of each other by gossip.
                if awaited != self.formation.awaited {
                    self.log_routine(format!("Waiting to form a cluster: {awaited}."));
                }
            }
            self.formation.awaited = awaited;
        }
        self.finish(now);
    }

    /// Whether this node has no role, and expects one from a plan.
    pub(crate) fn awaits_formation(&self) -> bool {
        !self.myself().has_role() && self.formation.next_step != 0
    }

    /// Logs once what to do with a process that has no role and will not get one by itself. The driver calls it
    /// periodically on the first core.
    pub fn advise_if_idle(&mut self, has_seeds: bool, now: u64) {
        if self.formation.is_advised {
            return;
        }
        if self.each_sibling().chain([self.me]).any(|node| self.nodes[node].has_role()) {
            self.formation.is_advised = true;
            return;
        }
        let advice = if !has_seeds && !self.has_peers() {
            "This server has no slots and knows no other server, so it cannot serve keys yet. To make it a cluster of its \
             own, restart it with 'bootstrap yes'. To add it to a cluster, run 'ringmaster-ctl add'."
        } else if self.size() > 0
            && self.is_ok()
            && self.nodes().all(|node| node.plan == 0)
            && self.formation.digest == 0
        {
            "This server is in a cluster, but has no slots and replicates no primary. To give it a share, run \
             'ringmaster-ctl rebalance'."
        } else {
            return;
        };
        self.formation.is_advised = true;
        self.log_notice(advice.into());
        self.finish(now);
    }

    /// Called at every tick: drops the plan when no node needs it any more.
    pub(crate) fn end_formation(&mut self) {
        if !self.config.is_group
            && self.formation.digest != 0
            && self.nodes().all(|node| node.has_role() || node.in_handshake())
        {
            self.formation.digest = 0;
            self.todo.request_save(Save::Batched);
        }
    }

    fn try_to_form(&mut self, processes: usize, replicas: usize, now: u64) -> Result<(), String> {
        let is_heard = |node: &Node| node.has_sent_packet && !node.is_unreachable();
        if !self.knows_all_siblings() || !self.others().iter().all(|node| is_heard(&self.nodes[*node])) {
            return Err("not all nodes have replied yet".into());
        }
        let known = self.processes().len();
        if known < processes {
            return Err(format!("only {known} of {processes} processes have joined"));
        }
        let too_few = || format!("cluster-replicas {replicas} requires {} machines", replicas + 1);
        let shards = plan(&self.machines(), replicas).ok_or_else(too_few)?;
        let digest = self.digest_of(&shards);
        if std::mem::replace(&mut self.formation.digest, digest) != digest {
            self.broadcast_pong(now);
        }
        // A node that has slots by this plan has seen that all agreed.
        let has_begun = self.nodes().any(|node| node.is_voter() && node.plan == digest);
        if !has_begun && !self.others().iter().all(|node| self.nodes[*node].plan == digest) {
            return Err("all nodes must be empty and agree on the processes and on cluster-replicas".into());
        }
        self.take_role(&shards)
    }

    /// FNV-1a, which is the same in every build. It covers the zones, or all could agree before they have heard of any.
    pub(crate) fn digest_of(&self, shards: &[Vec<NodeIndex>]) -> u64 {
        let describe =
            |node: &NodeIndex| self.nodes[*node].id.as_bytes().iter().chain(self.zone_of(*node).as_bytes());
        let bytes = shards.iter().flat_map(|shard| shard.iter().flat_map(describe).chain(b";"));
        bytes.fold(0xcbf2_9ce4_8422_2325, |hash: u64, byte| {
            (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3)
        })
    }

    fn take_role(&mut self, shards: &[Vec<NodeIndex>]) -> Result<(), String> {
        let place = shards.iter().position(|shard| shard.contains(&self.me)).expect("a plan has every node");
        let (shard, (first, last)) = (&shards[place], share_slots(shards.len())[place]);
        // The planned master may have been replaced already.
        let master = shard.iter().copied().find(|node| self.nodes[*node].is_voter()).unwrap_or(shard[0]);
        if master == self.me {
            let slots = (first.number()..=last.number()).filter_map(Slot::new);
            if slots.clone().any(|slot| self.slots.owner(slot).is_some()) {
                return Err("the slots planned for this node are already assigned".into());
            }
            for slot in slots {
                self.slots.bind(&mut self.nodes, slot, self.me);
            }
            self.nodes[self.me].config_epoch = self.take_epoch(place, shards.len());
            self.save_later(true);
            self.log_routine(format!(
                "Forming a cluster of {} primaries: serving slots {first}-{last}.",
                shards.len()
            ));
        } else if self.nodes[master].is_voter() {
            self.log_routine(format!(
                "Forming a cluster: configuring myself as a replica of node {}.",
                self.nodes[master].label()
            ));
            self.become_replica_of(master, true);
        } else {
            return Err("my primary has no slots yet".into());
        }
        // Once only: what an operator does with this node later stays.
        self.formation.next_step = u64::MAX;
        (self.todo.announce, self.todo.update_state) = (true, true);
        Ok(())
    }
}
