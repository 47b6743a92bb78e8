//! The last step of an atomic slot migration: the source *grants* the slots, and the target claims them.
//!
//! A config epoch covers all slots of a node. Until the target's claim arrives, the source still owns the granted
//! slots, and it may take a new epoch for any other reason: an import of its own, a collision, BUMPEPOCH. That would
//! renew its claim to slots in which the target has already acknowledged writes. So:
//!
//! - The source stops claiming granted slots when it takes a new epoch, and yields them whatever that epoch is.
//! - The target answers a newer claim of the source with a newer one of its own (`Slots::recent_imports`). The claim
//!   may be older than the grant, or come from a Valkey node, or from a replica that has replaced the source.
//!
//! As long as its epoch stays, the source goes on claiming the slots: if both nodes fail, its replica must take them.
//!
//! A source that has stopped claiming them may fail before it can end the grant. Neither its replica nor the source
//! after a restart knows whether the target took the slots. They are *in doubt*: the master of the shard keeps their
//! keys, and claims the slots when it is clear that no other node does.

use base::probe::{self, Mark};
use base::{NodeId, Slot};

use crate::handover::slot_count_text;
use crate::node::NodeIndex;
use crate::slot_set::SlotSet;
use crate::slots::Owner;
use crate::state::Cluster;

/// Slots that another node may claim at any moment.
#[derive(Debug)]
pub(crate) struct Grant {
    slots: SlotSet,
    to: NodeId,
    /// This node's config epoch when it granted them.
    epoch: u64,
}

impl Cluster {
    /// Grants `slots` to the node `to`, which has their keys. Writes must be paused until [`Cluster::end_grant`].
    pub fn grant_slots(&mut self, slots: &[Slot], to: NodeId, now: u64) {
        for slot in slots {
            self.slots.recent_imports.remove(slot);
        }
        let (slots, epoch) = (slots.iter().copied().collect(), self.myself().config_epoch);
        self.slots.grants.push(Grant { slots, to, epoch });
        self.save_later(false);
        self.finish(now);
    }

    /// The slots that this node still claims, but must not serve after a restart: the target may have taken them, and be
    /// down before it could say so. Siblings settle that when they start, and with replicas a failover does.
    pub(crate) fn slots_to_doubt_after_restart(&self) -> SlotSet {
        let is_sibling = |grant: &&Grant| self.find_node(grant.to).is_some_and(|node| node.sibling);
        let grants = self.slots.grants.iter().filter(|grant| !is_sibling(grant) && !self.has_replicas());
        grants
            .flat_map(|grant| grant.slots.iter())
            .filter(|slot| self.myself().slots.contains(*slot))
            .collect()
    }

    /// Ends the grant of `slots`, if there is one. This node keeps those that nobody has claimed.
    pub fn end_grant(&mut self, slots: &[Slot], now: u64) {
        self.slots.grants.retain(|grant| !slots.iter().any(|slot| grant.slots.contains(*slot)));
        self.save_later(false);
        for &slot in slots {
            if self.owner(slot) == Owner::Me && self.slots.not_claimed.remove(slot) {
                self.save_later(true);
                self.todo.announce = true;
            }
        }
        self.finish(now);
    }

    /// Whether a sibling may already serve slots whose keys this node still has.
    pub fn has_granted_to_sibling(&self) -> bool {
        self.slots.grants.iter().any(|grant| self.find_node(grant.to).is_some_and(|node| node.sibling))
    }

    /// Takes ownership of `slots`, which the node `from` has granted.
    pub fn take_granted_slots(&mut self, slots: &[Slot], from: NodeId, now: u64) {
        // Also for a sibling: it deletes its copy, in its files too, as soon as it hears of the claim.
        self.save_later(true);
        self.take_slots(slots, from, now);
        if let Some(giver) = self.nodes.find(from) {
            self.slots.recent_imports.extend(slots.iter().map(|slot| (*slot, (giver, now))));
        }
    }

    /// Keeps a new epoch of this node from covering the granted slots.
    pub(crate) fn stop_claiming_granted_slots(&mut self) {
        let granted = self.slots.grants.iter().flat_map(|grant| grant.slots.iter());
        for slot in granted.filter(|slot| self.nodes[self.me].slots.contains(*slot)) {
            probe::mark(Mark::EpochSparesGrantedSlot);
            self.slots.not_claimed.insert(slot);
        }
    }

    /// Whether this shard has stopped claiming `slot`, and no claim of another node is known. Such a slot has no owner
    /// after a restart, or when its owner has left.
    pub(crate) fn is_in_doubt(&self, slot: Slot) -> bool {
        self.slots.not_claimed.contains(slot)
            && self.slots.owner(slot).is_none_or(|owner| self.same_shard(owner, self.me))
    }

    /// Unassigns the slots of a node that leaves its shard, and returns their number. Those in doubt stay in doubt.
    pub(crate) fn release_slots_of(&mut self, node: NodeIndex) -> usize {
        let in_doubt: Vec<Slot> =
            self.nodes[node].slots.iter().filter(|slot| self.is_in_doubt(*slot)).collect();
        let count = self.slots.unbind_all(&mut self.nodes, node);
        for slot in in_doubt {
            self.slots.not_claimed.insert(slot);
        }
        count
    }

    /// Claims the slots that a predecessor or an earlier run of this master left in doubt, if no other node wants them.
    ///
    /// A target may take granted slots, or hold back its own claim to them, for as long as a pause lasts. So all nodes
    /// must have been heard after that time. It starts again while a master is missing, which may be the target.
    pub(crate) fn settle_slots_in_doubt(&mut self, now: u64) {
        let since = self.slots.in_doubt_since.take().unwrap_or(now);
        if self.slots.not_claimed.is_empty() || !self.myself().is_master() {
            return;
        }
        let is_left = |slot: &Slot| self.is_in_doubt(*slot) && self.owner(*slot) != Owner::Me;
        let slots: Vec<Slot> = self.slots.not_claimed.iter().filter(is_left).collect();
        let Some(heard) = self.oldest_contact().filter(|_| !slots.is_empty()) else { return };
        if heard.min(now) <= since + self.config.manual_failover_timeout {
            self.slots.in_doubt_since = Some(since);
            return;
        }
        for &slot in &slots {
            self.slots.rebind(&mut self.nodes, slot, self.me);
        }
        self.log_notice(format!("Reclaimed {} that no other node has claimed", slot_count_text(&slots)));
        self.bump_epoch();
        self.todo.update_state = true;
        self.todo.announce = true;
        self.save_later(true);
    }

    /// Whether this node gives up its own `slot` for a claim with this `epoch`.
    pub(crate) fn yields(&self, slot: Slot, claimer: NodeIndex, epoch: u64) -> bool {
        match self.slots.grants.iter().find(|grant| grant.slots.contains(slot)) {
            // The target may have passed the slot on already.
            Some(grant) => grant.to == self.nodes[claimer].id || epoch > grant.epoch,
            None => epoch > self.myself().config_epoch,
        }
    }
}
