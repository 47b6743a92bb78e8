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

use base::{NodeId, Slot};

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
    pub fn grant_slots(&mut self, slots: &[Slot], to: NodeId) {
        for slot in slots {
            self.slots.recent_imports.remove(slot);
        }
        let (slots, epoch) = (slots.iter().copied().collect(), self.myself().config_epoch);
        self.slots.grants.push(Grant { slots, to, epoch });
    }

    /// Ends the grant of `slots`, if there is one. This node keeps those that nobody has claimed.
    pub fn end_grant(&mut self, slots: &[Slot], now: u64) {
        self.slots.grants.retain(|grant| !slots.iter().any(|slot| grant.slots.contains(*slot)));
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
            self.slots.not_claimed.insert(slot);
        }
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
