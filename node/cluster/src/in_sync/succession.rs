//! Which node is the master of a shard that has an in-sync set.
//!
//! Config epochs cannot tell. A master that does not know that it was replaced can take a new epoch without a vote, at the
//! end of an import or in a collision. It would win all slots back from a successor that has acknowledged writes. So within
//! a shard the newest set decides: its version has the epoch of an election, which does not grow afterwards.

use base::NodeId;
use base::probe::{self, Mark};

use super::set;
use crate::node::NodeIndex;
use crate::state::Cluster;

impl Cluster {
    /// Called at a promotion, before it is announced: this node makes the first set of its time as the master.
    pub(crate) fn begin_own_sets(&mut self, old_master: NodeIndex, now: u64) {
        let mut members = self.in_sync_replicas();
        let is_leaving = self.config.is_group && self.nodes[old_master].flags.has(crate::Flags::NOFAILOVER);
        if (self.nodes[old_master].is_failed() || is_leaving) && self.has_in_sync_set() {
            // Until the voters accept that, it may be the only other node that has the writes.
            members.remove(&self.nodes[old_master].id);
            self.in_sync.leaving.insert(self.nodes[old_master].id);
        }
        let (master, shard, epoch) = (self.my_id(), self.myself().shard_id, self.myself().config_epoch);
        // A set with a later epoch is of a replica that has won after this one.
        if self.in_sync.sets.get(&shard).is_some_and(|last| last.version.epoch < epoch) {
            let version = set::Version { epoch, serial: 0 };
            self.store_set(set::InSyncSet {
                shard,
                version,
                master,
                replicas: Some(members.clone()),
                roster: self.roster().clone(),
            });
            self.propose(self.config.synchronous.then_some(members), now);
        }
    }

    /// Called at a promotion. This node may have followed `old_master` without ever hearing its claims, and so still see
    /// the slots of the shard at an earlier master. It has their keys, but some may have moved since, so they are in doubt.
    pub(crate) fn doubt_slots_of_earlier_masters(&mut self, old_master: NodeIndex) {
        if !self.has_in_sync_set() {
            return;
        }
        let shard = self.myself().shard_id;
        for earlier in self.nodes.select(|node| node.is_replica() && node.shard_id == shard) {
            for slot in self.nodes[earlier].slots.clone().iter().filter(|_| earlier != old_master) {
                self.slots.rebind(&mut self.nodes, slot, old_master);
                self.slots.not_claimed.insert(slot);
            }
        }
    }

    /// Called before the first set of a master. An asynchronous failover can leave the old master with some slots, and one of
    /// two masters would have to give way to the other's set.
    pub(super) fn leave_split_shard(&mut self) {
        let shard = self.myself().shard_id;
        if self.myself().is_voter()
            && !self.in_sync.sets.contains_key(&shard)
            && self.nodes().any(|node| node.is_voter() && !node.is_myself() && node.shard_id == shard)
        {
            let new = self.random.node_id();
            self.set_shard(self.me, new);
        }
    }

    /// Whether `claimer` is the master of the shard of `owner`, according to its set.
    pub(crate) fn wins_by_set(&self, claimer: NodeIndex, owner: NodeIndex) -> bool {
        self.same_shard(claimer, owner) && self.is_master_by_set(claimer)
    }

    /// Whether one of the `owners` of the slots that `claimer` claims is the master of its shard.
    pub(crate) fn loses_to_set(
        &self,
        claimer: NodeIndex,
        mut owners: impl Iterator<Item = NodeIndex>,
    ) -> bool {
        let Some(set) = self.set_of(claimer) else { return false };
        owners.any(|owner| self.nodes[owner].id == set.master && self.same_shard(claimer, owner))
    }

    /// Called when a claim has lost against the set of its shard. Either the claimer or this node lacks the newest set.
    pub(crate) fn claim_lost_to_set(&mut self, claimer: NodeIndex) {
        probe::mark(Mark::ClaimLosesToInSyncSet);
        self.show_set(claimer, claimer);
        if self.same_shard(claimer, self.me) {
            self.ask_for_newer_set(self.clock);
        }
    }

    /// Called when the set of this master has been replaced by that of the node `id`, which has the config `epoch` or a
    /// later one. Nothing that this node has done since was acknowledged, so it gives up all its slots.
    pub(super) fn give_way_to(&mut self, id: NodeId, epoch: u64) {
        let Some(successor) = self.nodes.find(id) else { return };
        self.log_notice(format!(
            "Configuration change detected. Reconfiguring myself as a replica of node {} in shard {}",
            self.nodes[successor].label(),
            self.myself().shard_id
        ));
        self.promotion_reported(successor);
        self.nodes[successor].config_epoch = self.nodes[successor].config_epoch.max(epoch);
        self.leave_granted_slots();
        for slot in self.myself().slots.clone().iter() {
            let is_claimed = !self.slots.not_claimed.contains(slot);
            self.slots.rebind(&mut self.nodes, slot, successor);
            if !is_claimed {
                self.slots.not_claimed.insert(slot);
            }
        }
        self.become_replica_of(successor, false);
    }
}
