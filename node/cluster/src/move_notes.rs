//! What a master tells its replicas about the last step of a slot migration.
//!
//! A note travels in the replication stream, so it is in order with the keys, and the master knows when it has arrived.
//! Its text is a word, a node or `-`, and the slots: `offered NODE 1-5,9-9`. A request adds an epoch.

use base::{NodeId, Slot};

use crate::effects::Effect;
use crate::nodes_conf::{read_slot_list, slot_list};
use crate::slot_set::SlotSet;
use crate::state::Cluster;

/// What has happened to some slots.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MoveNote {
    /// The master begins to receive copies of their keys. So it is not importing them by MIGRATE, even if a SETSLOT that it
    /// has never finished said so.
    Copying,
    /// This node has sent all their keys, and the master is about to claim them (see `offers`).
    Offered(NodeId),
    /// This node has asked the master for them, and its claim will exceed this epoch.
    Requested(NodeId, u64),
    /// The master is about to grant them to this node (see `grants`).
    Granted(NodeId),
    /// The master has taken them at the end of a move by MIGRATE.
    Taken,
    /// The master is about to delete the keys that were offered.
    Dropped,
    /// The master keeps the slots that it had granted.
    Kept,
    /// They are in doubt. A replica that has just joined the shard cannot know that.
    Doubted,
    /// The same, and the master may lack their keys. Another shard that has them in doubt goes first.
    Lacking,
    /// Another master of the shard has taken them, and this one is about to delete their keys.
    Lost,
    /// Another shard has taken them, and the master has none of their keys. A replica may have the stream, but not the bus.
    Gone,
}

impl MoveNote {
    /// The text of this note about `slots`.
    pub fn text(self, slots: &SlotSet) -> String {
        let slots = slot_list(slots);
        match self {
            MoveNote::Copying => format!("copying - {slots}"),
            MoveNote::Offered(from) => format!("offered {from} {slots}"),
            MoveNote::Requested(by, epoch) => format!("requested {by} {slots} {epoch}"),
            MoveNote::Granted(to) => format!("granted {to} {slots}"),
            MoveNote::Taken => format!("taken - {slots}"),
            MoveNote::Dropped => format!("dropped - {slots}"),
            MoveNote::Doubted => format!("doubted - {slots}"),
            MoveNote::Lacking => format!("lacking - {slots}"),
            MoveNote::Lost => format!("lost - {slots}"),
            MoveNote::Gone => format!("gone - {slots}"),
            MoveNote::Kept => format!("kept - {slots}"),
        }
    }
}

impl Cluster {
    pub(crate) fn tell_replicas(&mut self, note: MoveNote, slots: impl IntoIterator<Item = Slot>) {
        self.effects.push_back(Effect::TellReplicas(note, slots.into_iter().collect()));
    }

    /// Applies a note of this replica's master. One that it does not understand comes from a later version.
    /// [`Cluster::set_replication`] must have reported the offset of the note.
    pub fn apply_move_note(&mut self, text: &str, now: u64) {
        let [word, node, slots, ref rest @ ..] = text.split(' ').collect::<Vec<_>>()[..] else { return };
        let Ok(slots) = read_slot_list(slots) else { return };
        match (word, node.parse::<NodeId>()) {
            ("copying", _) => {
                self.slots.copies.note_import(&slots);
                if self.slots.importing.extract_if(.., |slot, _| slots.contains(*slot)).count() > 0 {
                    self.save_later(true);
                }
            }
            ("offered", Ok(from)) => {
                self.slots.copies.note_complete(&slots);
                let Some(from) = self.nodes.find(from).or_else(|| self.add_unknown_node(from, now)) else {
                    return;
                };
                slots.iter().for_each(|slot| self.note_offer(slot, from, false, now));
            }
            ("requested", Ok(by)) => {
                let Some(Ok(epoch)) = rest.first().map(|epoch| epoch.parse()) else { return };
                self.note_request(&slots, by, epoch);
            }
            ("granted", Ok(to)) => {
                // The master passes on what it has imported, but this replica has not heard that claim.
                let is_unheard = |slot: &Slot| self.is_offered(*slot) && self.is_elsewhere(*slot);
                Vec::from_iter(slots.iter().filter(is_unheard))
                    .into_iter()
                    .for_each(|slot| self.share_doubt(slot));
                self.add_grant(slots, to, true, now);
            }
            ("taken", _) => {
                for slot in slots.iter() {
                    self.slots.offers.entry(slot).and_modify(|offer| offer.is_taken = true);
                }
            }
            ("dropped", _) => _ = self.forget_offers(&slots),
            ("kept", _) => {
                self.slots.grants.retain(|grant| !grant.is_of(&slots));
                self.slots.requests.retain(|slot, _| !slots.contains(*slot));
            }
            ("doubted", _) => slots.iter().for_each(|slot| self.share_doubt(slot)),
            ("lacking", _) => {
                for slot in slots.iter() {
                    self.share_doubt(slot);
                    self.slots.without_keys.insert(slot);
                }
            }
            ("lost", _) => {
                self.slots.has_dropped_shard_keys = true;
                self.forget_offers(&slots);
            }
            ("gone", _) if self.myself().is_replica() => slots.iter().for_each(|slot| self.note_gone(slot)),
            _ => {}
        }
        self.finish(now);
    }

    /// What a replica of this master cannot learn from a snapshot, and may not hear on the bus in time.
    pub fn notes_for_new_replica(&self) -> impl Iterator<Item = (MoveNote, SlotSet)> {
        let gone = self.slots.gone.iter().filter(|slot| self.has_left_shard(*slot)).collect();
        // Earlier versions ignore `Lacking`, so `Doubted` has these slots too.
        let doubted: SlotSet = self.slots_in_doubt().into_iter().collect();
        let lacking = doubted.iter().filter(|slot| self.slots.without_keys.contains(*slot)).collect();
        let requests = self.requested_slots().into_iter();
        [(MoveNote::Gone, gone), (MoveNote::Doubted, doubted), (MoveNote::Lacking, lacking)]
            .into_iter()
            .chain(requests.map(|((by, epoch), slots)| (MoveNote::Requested(by, epoch), slots)))
            .chain(self.offered_slots().into_iter().map(|(from, slots)| (MoveNote::Offered(from), slots)))
            .filter(|(_, slots)| !slots.is_empty())
    }

    /// Keeps this replica from claiming `slot` after a promotion, upon which its owner would delete the keys.
    fn note_gone(&mut self, slot: Slot) {
        self.slots.gone.insert(slot);
        self.slots.requests.remove(&slot);
        self.forget_grant(slot);
        // In a backlog, the slot may be about to come back.
        if self.is_mine_or_my_masters(slot) && !self.slots.copies.is_claimed_later(slot) {
            self.slots.not_claimed.insert(slot);
            self.slots.without_keys.insert(slot);
            self.save_later(false);
        }
    }

    fn share_doubt(&mut self, slot: Slot) {
        let owner = self.slots.owner(slot);
        // This replica may have missed that the slot came to its shard. Otherwise the next heartbeat of the owner corrects it.
        let is_elsewhere = self.is_elsewhere(slot);
        if is_elsewhere {
            let master = self.my_master();
            self.slots.rebind(&mut self.nodes, slot, master);
        }
        if is_elsewhere || owner.is_none_or(|owner| self.nodes[owner].is_replica()) {
            self.slots.not_claimed.insert(slot);
        }
        self.slots.without_keys.remove(slot);
    }

    /// Forgets that `slots` were offered to this shard. Returns whether any of them was.
    pub fn forget_offers(&mut self, slots: &SlotSet) -> bool {
        let before = self.slots.offers.len();
        self.slots.offers.retain(|slot, _| !slots.contains(*slot));
        let has_forgotten = self.slots.offers.len() < before;
        if has_forgotten {
            self.offers_changed();
        }
        has_forgotten
    }
}
