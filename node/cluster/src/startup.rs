//! Finds keys in slots that this node does not own.
//!
//! After a start, keys and slots may disagree if their files are of different ages. If a slot with keys has no owner,
//! this node takes the slot. If another node owns the slot, the keys are deleted here. A slot being imported may have
//! keys, and so may one that is in doubt (see `grants`).
//!
//! After a failover, they may disagree if the old master was receiving whole slots: its replica has the part that had
//! arrived, and the rest will not come.

use base::Slot;

use crate::effects::Effect;
use crate::slot_set::SlotSet;
use crate::slots::Owner;
use crate::state::Cluster;

impl Cluster {
    /// Whether another node owns `slot`, or did until it stopped claiming it. Keys of it here may be the rest of a failed
    /// import, and a claim would make that node delete the complete ones.
    pub fn is_foreign(&self, slot: Slot) -> bool {
        matches!(self.owner(slot), Owner::Node(_)) || self.slots.given_up.contains(slot)
    }

    /// Resolves conflicts between keys and slots. Call it once, after loading the data set. `with_keys` are the slots
    /// that have keys.
    pub fn reconcile_keys(&mut self, with_keys: &SlotSet, now: u64) {
        if self.myself().is_replica() {
            return; // A replica follows its master's stream.
        }
        let mut foreign: Vec<Slot> = Vec::new();
        for slot in with_keys.iter() {
            // A snapshot of an earlier epoch may be from before the import.
            let is_import = self.slots.recent_imports.contains_key(&slot) && !self.myself().has_unranked_data;
            match self.owner(slot) {
                Owner::Me => {}
                _ if self.importing_from(slot).is_some() || self.is_offered(slot) => {}
                Owner::None if self.is_in_doubt(slot) && !is_import => {}
                Owner::None if !self.is_foreign(slot) => {
                    self.log_notice(format!(
                        "I have keys for unassigned slot {slot}. Taking responsibility for it."
                    ));
                    self.slots.bind(&mut self.nodes, slot, self.me);
                    self.todo.update_state = true;
                    self.save_later(true);
                }
                _ => {
                    self.log_notice(format!(
                        "I have keys for slot {slot}, but the slot is assigned to another node. Deleting keys \
                         in the slot."
                    ));
                    foreign.push(slot);
                }
            }
        }
        if !foreign.is_empty() {
            self.effects.push_back(Effect::DeleteKeys(foreign));
        }
        self.finish(now);
    }

    /// The slots in `with_keys` that another node owns, although this node has keys in them. This node has been a
    /// master since `since`. An owner is confirmed only by data received after that, because it may have given the
    /// slot to the old master just before the failover.
    pub fn unowned_slots(&self, with_keys: &SlotSet, since: u64) -> UnownedSlots {
        let mut strays = UnownedSlots::default();
        for slot in with_keys.iter().filter(|slot| self.is_closed(*slot)) {
            strays.has_unconfirmed |= self.slots.given_up.contains(slot);
            let Owner::Node(owner) = self.owner(slot) else { continue };
            let owner = &self.nodes[owner];
            let heard = owner.sibling || owner.data_received > since;
            if heard && !owner.is_unreachable() && self.has_only_copies(slot) {
                strays.confirmed.push(slot);
            } else {
                strays.has_unconfirmed = true;
            }
        }
        strays
    }

    /// Whether keys of `slot` that this node has from its old master are copies, as far as it has heard.
    pub fn has_only_copies(&self, slot: Slot) -> bool {
        matches!(self.owner(slot), Owner::Node(_))
            && self.is_closed(slot)
            && !self.slots.not_claimed.contains(slot)
            && !self.is_offered(slot)
    }

    /// `redis-cli --cluster fix` ends an import for a moment, while the owner still waits for its keys.
    fn is_closed(&self, slot: Slot) -> bool {
        self.importing_from(slot).is_none() && self.collector_of(slot).is_none()
    }
}

/// Slots that have keys on a node that does not own them.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct UnownedSlots {
    /// Slots that another node owns, confirmed by a recent packet of that node.
    pub confirmed: Vec<Slot>,
    /// Whether there are more slots whose owner is not confirmed yet.
    pub has_unconfirmed: bool,
}
