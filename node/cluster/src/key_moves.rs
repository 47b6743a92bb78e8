//! What an interrupted MIGRATE leaves behind, and how it is kept from undoing later writes.
//!
//! The target may have a copy of a key that is still on the source. It would take the place of that key if a client
//! deleted it, so such keys cannot be written until MIGRATE is repeated.
//!
//! The keys may also still be on their way, from a source that was paused or cut off. They must not arrive after its
//! successor has moved them.

use base::{NodeId, Slot};

use crate::state::Cluster;

/// Called at a start. An ASK from before it is wrong if a power cut has made the source forget the move, or the deletion of a
/// key, as it can if its files `may_lack_writes`. MIGRATE would overwrite what a client then writes on the target, so that waits
/// for the next SETSLOT IMPORTING.
pub fn suspend_undone_imports(siblings: &mut [Cluster], may_lack_writes: bool) {
    for target in 0..siblings.len() {
        for slot in siblings[target].slots.importing.clone().into_keys() {
            let source = siblings.iter().find(|sibling| sibling.serves(slot));
            if source.is_some_and(|source| may_lack_writes || source.migrating_to(slot).is_none()) {
                siblings[target].note_interrupted_move(slot);
            }
        }
    }
}

impl Cluster {
    /// Called when a MIGRATE has failed that may have left copies of keys of `slot` on its target, when one sends
    /// keys of an imported slot back, and when the source of an import has cancelled it.
    pub fn note_interrupted_move(&mut self, slot: Slot) {
        self.slots.interrupted.insert(slot);
    }

    /// Whether the keys that are left of the migrating `slot` must not change.
    pub fn is_move_interrupted(&self, slot: Slot) -> bool {
        self.slots.interrupted.contains(slot) && self.migrating_to(slot).is_some() && self.serves(slot)
    }

    /// The slots of which that is true.
    pub fn interrupted_moves(&self) -> impl Iterator<Item = Slot> {
        self.slots.migrating.keys().copied().filter(|slot| self.is_move_interrupted(*slot))
    }

    /// The slots of this node of whose keys another one may have copies: those, and the ones that it collects.
    pub fn unsettled_moves(&self) -> impl Iterator<Item = Slot> {
        let own = self.slots.migrating.keys().copied().filter(|slot| self.serves(*slot));
        own.filter(|slot| self.is_move_interrupted(*slot) || self.is_collected(*slot))
    }

    /// Whether this node imports `slot` from a shard whose claim it has not heard. It does not know the epochs of the claims
    /// that are still on their way then, and one of them could take the slot from it.
    pub(crate) fn is_behind_on(&self, slot: Slot) -> bool {
        let owner = self
            .slots
            .owner(slot)
            .filter(|owner| *owner != self.me && !self.slots.not_claimed.contains(slot));
        owner.zip(self.importing_from(slot)).is_some_and(|(owner, source)| !self.same_shard(owner, source))
    }

    /// Whether this master was migrating `slot` when another one of its shard took it over, with its keys. A tool that found the
    /// slot empty here would give it to the target.
    pub fn is_replaced_as_source(&self, slot: Slot) -> bool {
        let is_successor = |owner| owner != self.me && self.same_shard(owner, self.me);
        self.myself().is_master()
            && self.migrating_to(slot).is_some()
            && self.slots.owner(slot).is_some_and(is_successor)
    }

    /// Whether the node `id` is still the one from which this node gets the keys of `slot`.
    pub fn takes_keys_from(&self, id: NodeId, slot: Slot) -> bool {
        let Some(sender) = self.nodes.find(id) else { return true };
        match self.importing_from(slot) {
            Some(source) if self.same_shard(source, sender) => source == sender,
            _ => self.slots.owner(slot) == Some(sender),
        }
    }
}
