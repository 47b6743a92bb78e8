//! Commands that change cluster membership and replication: FORGET, RESET, REPLICATE.

use base::NodeId;
use base::probe::{self, Mark};

use crate::command_error::CommandError;
use crate::effects::Effect;
use crate::state::Cluster;

impl Cluster {
    /// CLUSTER FORGET: removes a node and bans it, here and, through gossip, on all nodes.
    ///
    /// # Errors
    /// The node is unknown (and not banned), or it is this node or its master.
    pub fn forget(&mut self, id: &str, now: u64) -> Result<(), CommandError> {
        let Some(node) = self.find_by_text(id) else {
            // Another node may have received FORGET first, and its ban may have arrived by gossip already.
            let banned = id.parse().is_ok_and(|id| self.is_banned(id, now));
            return if banned { Ok(()) } else { Err(CommandError::UnknownNode(id.into())) };
        };
        if node == self.me {
            return Err(CommandError::ForgetMyself);
        }
        if self.myself().master == Some(node) {
            return Err(CommandError::ForgetMyMaster);
        }
        if self.awaits_replicas_of(&self.nodes[node]) {
            return Err(CommandError::ForgetPossibleOwner);
        }
        let id = self.nodes[node].id;
        if self.config.is_group && self.may_soon_take_over(&self.nodes[node], now) {
            probe::mark(Mark::AwaitedMemberStays);
            return Err(CommandError::AwaitedMember);
        }
        if self.config.is_group {
            self.dismiss(id, now);
        } else {
            self.bans.add(id, now + self.config.blacklist_ttl_s * 1000, now);
            self.outbox.announce_soon();
            self.remove_node(node);
        }
        self.finish(now);
        Ok(())
    }

    /// Whether other nodes cannot bring the node `id` into the table.
    pub(crate) fn is_banned(&self, id: NodeId, now: u64) -> bool {
        self.bans.contains(id, now) || self.is_removed(id)
    }

    /// CLUSTER REPLICATE: makes this node a replica of the master with this ID.
    ///
    /// # Errors
    /// The node is unknown, is this node or is a replica, or this node is a master with slots or keys.
    pub fn replicate(&mut self, id: &str, has_keys: bool, now: u64) -> Result<(), CommandError> {
        let node = self.find_by_text(id).ok_or_else(|| CommandError::UnknownNode(id.into()))?;
        if node == self.me {
            return Err(CommandError::ReplicateMyself);
        }
        if self.nodes[node].is_replica() {
            return Err(CommandError::ReplicateReplica);
        }
        let myself = self.myself();
        if myself.is_master() && (!myself.slots.is_empty() || has_keys) {
            return Err(CommandError::NotEmpty);
        }
        if myself.master != Some(node) {
            self.become_replica_of(node, true);
            self.broadcast_pong(now);
            self.finish(now);
        }
        Ok(())
    }

    /// CLUSTER REPLICATE NO ONE: a replica becomes an empty master in a shard of its own, and stays in the cluster.
    pub fn replicate_no_one(&mut self, now: u64) {
        if self.myself().is_master() {
            return;
        }
        self.set_as_master(self.me);
        self.following = None;
        self.effects.extend([Effect::BecomeMaster, Effect::FlushData]);
        self.nodes[self.me].shard_id = self.random.node_id();
        self.slots.close_all();
        self.reset_manual_failover();
        self.election.forget();
        self.todo.update_state = true;
        self.save_later(true);
        self.broadcast_pong(now);
        self.finish(now);
    }

    /// CLUSTER RESET: removes all other nodes and all slots. HARD also takes a new ID and resets all epochs.
    ///
    /// # Errors
    /// This node is a master with keys.
    pub fn reset(&mut self, hard: bool, has_keys: bool, now: u64) -> Result<(), CommandError> {
        if self.myself().is_master() && has_keys {
            return Err(CommandError::ResetWithKeys);
        }
        if hard || self.myself().is_replica() {
            // The nodes that stay behind keep the shard.
            self.nodes[self.me].shard_id = self.random.node_id();
        }
        if self.myself().is_replica() {
            self.set_as_master(self.me);
            self.following = None;
            self.effects.push_back(Effect::BecomeMaster);
            self.effects.push_back(Effect::FlushData);
        }
        self.slots.close_all();
        self.reset_manual_failover();
        self.election.forget();
        self.overruled.clear();
        self.slots.unbind_all(&mut self.nodes, self.me);
        for node in self.nodes.indexes() {
            if node != self.me {
                self.remove_node(node);
            }
        }
        self.slots.not_claimed = Default::default();
        self.slots.given_up = Default::default();
        self.slots.handed_over.clear();
        self.bans.clear();
        if hard {
            self.seeds.removed.clear();
            self.current_epoch = 0;
            self.last_vote_epoch = 0;
            self.used_epochs = Default::default();
            self.nodes[self.me].config_epoch = 0;
            let id = self.random.node_id();
            self.nodes.rename(self.me, id);
            self.log_notice("configEpoch set to 0 via CLUSTER RESET HARD".into());
            self.log_notice(format!("Node hard reset, now I'm {id}"));
        }
        self.todo.update_state = true;
        self.save_later(true);
        self.finish(now);
        Ok(())
    }

    /// CLUSTER SAVECONFIG: saves `nodes.conf`.
    pub fn save_config(&mut self, now: u64) {
        self.save_later(true);
        self.finish(now);
    }
}
