//! A migration that is cancelled while both nodes have keys of the slot.
//!
//! `redis-cli --cluster fix` sends SETSLOT STABLE to the node that has more keys, makes it the owner with ADDSLOTS, and only
//! then moves the other keys to it. An owner that served the slot meanwhile would create these keys anew.
//!
//! So STABLE asks the other node whether it has keys of the slot. Until it has none, the owner *collects* them, and serves
//! only reads of those that it has. The slot stays migrating to the other node. That is all that replicas and `nodes.conf`
//! need to know, and it makes a tool that was interrupted repair the slot again.
//!
//! Redis and Valkey do not ask. If such a target claims the slot, the source keeps the keys that it still has.

use base::probe::{self, Mark};
use base::{NodeId, Slot};

use crate::effects::Effect;
use crate::node::{Node, NodeIndex};
use crate::slot_commands::SetSlot;
use crate::slot_set::SlotSet;
use crate::state::Cluster;
use crate::wire::{Body, revision};

/// The module ID of the messages. Their payload is a slot.
pub(crate) const MODULE: u64 = u64::from_be_bytes(*b"RMsplits");

/// The kinds of messages.
mod kind {
    pub const QUESTION: u8 = 0;
    pub const HAS_KEYS: u8 = 1;
    pub const HAS_NONE: u8 = 2;
}

/// What this node knows about the other keys of a slot.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Split {
    /// The node that may have them.
    pub(crate) other: NodeIndex,
    is_answered: bool,
}

/// Whether `node` answers the question.
fn knows_splits(node: &Node) -> bool {
    node.sibling || node.revision >= revision::SPLIT_SLOTS
}

/// Whether it also asks before it claims a slot. The nodes that stand for Redis in the simulator only answer.
fn asks_first(node: &Node) -> bool {
    node.sibling || node.is_ringmaster && knows_splits(node)
}

impl Cluster {
    /// The node that STABLE must ask about `slot`. The operator gives up the keys of one that is unreachable.
    pub fn other_holder(&self, slot: Slot, keys_in_slot: u64) -> Option<NodeIndex> {
        let other = match self.serves(slot) {
            true => self.migrating_to(slot),
            false => self.slots.owner(slot).filter(|_| keys_in_slot > 0),
        }?;
        let node = &self.nodes[other];
        let answers = knows_splits(node) && !node.is_unreachable();
        (self.myself().is_master() && node.is_master() && answers).then_some(other)
    }

    /// SETSLOT STABLE for a slot with such an `other` node.
    pub(crate) fn cancel_split_move(&mut self, slot: Slot, other: NodeIndex) {
        if !self.serves(slot) {
            self.close_slot_in_shard(slot);
        }
        self.ask_for_keys(slot, other);
    }

    /// Ends the move of `slot` here and on the replicas.
    pub(crate) fn close_slot_in_shard(&mut self, slot: Slot) {
        self.close_slot(slot);
        self.effects.push_back(Effect::ReplicateSetSlot(slot, SetSlot::Stable));
    }

    /// Called when ADDSLOTS has given `slot` to this node.
    pub(crate) fn collect_if_split(&mut self, slot: Slot) {
        let Some(&Split { other, .. }) = self.slots.splits.get(&slot) else { return };
        if self.migrating_to(slot).is_none() {
            probe::mark(Mark::OwnerCollectsKeys);
            self.slots.migrating.insert(slot, other);
            self.slots.interrupted.insert(slot);
            let steps = [SetSlot::Node(self.my_id()), SetSlot::Migrating(self.nodes[other].id)];
            self.effects.extend(steps.map(|step| Effect::ReplicateSetSlot(slot, step)));
            self.ask_for_keys(slot, other);
        }
    }

    /// Asks the owner of the imported `slot` whether it still has keys. Returns false if it would not answer.
    pub fn ask_source_for_keys(&mut self, slot: Slot, now: u64) -> bool {
        let is_imported = self.importing_from(slot).is_some() && !self.serves(slot);
        let Some(source) = self.other_holder(slot, 1).filter(|_| is_imported) else { return false };
        self.ask_for_keys(slot, source);
        self.finish(now);
        true
    }

    /// Whether the node that was asked may have keys of `slot`.
    pub fn is_split(&self, slot: Slot) -> bool {
        self.slots.splits.contains_key(&slot)
    }

    fn ask_for_keys(&mut self, slot: Slot, other: NodeIndex) {
        self.slots.splits.insert(slot, Split { other, is_answered: false });
        self.send_about(slot, other, kind::QUESTION);
    }

    /// Whether the other node has yet to say if it has keys of `slot`.
    pub fn awaits_other_holder(&self, slot: Slot) -> bool {
        self.slots.splits.get(&slot).is_some_and(|split| !split.is_answered)
    }

    /// Whether the keys of `slot` are on their way to its owner, to or from this node.
    pub fn is_collected(&self, slot: Slot) -> bool {
        match self.serves(slot) {
            true => self.slots.splits.contains_key(&slot) && self.migrating_to(slot).is_some(),
            false => self.slots.interrupted.contains(slot) && self.importing_from(slot).is_some(),
        }
    }

    /// Called at every tick, because messages get lost and keys expire.
    pub(crate) fn repeat_questions_for_keys(&mut self) {
        if self.myself().is_replica() {
            self.slots.splits.clear();
            self.slots.collectors.clear();
        }
        // A node that is loading its keys has not answered.
        for slot in std::mem::take(&mut self.slots.uncounted).iter() {
            if let Some(owner) =
                self.slots.owner(slot).filter(|_| self.myself().is_master() && self.has_left_shard(slot))
            {
                self.count_keys_for(slot, owner);
            }
        }
        for (slot, split) in self.slots.splits.clone() {
            if let Some(other) = self.migrating_to(slot).or((!split.is_answered).then_some(split.other)) {
                self.send_about(slot, other, kind::QUESTION);
            }
        }
    }

    /// Answers [`Effect::ReportKeys`].
    pub fn report_keys(&mut self, to: NodeId, slot: Slot, has_keys: bool, now: u64) {
        // The keys of a node that has been replaced are with its successor.
        let Some(to) = self.nodes.find(to).filter(|_| self.myself().is_master()) else { return };
        let has_taken = self.slots.owner(slot) == Some(to) && !self.same_shard(to, self.me);
        if has_keys && has_taken {
            self.keep_open(slot, to);
        }
        if has_taken && self.slots.uncounted.remove(slot) {
            self.settle_unasked_claim(slot, to, has_keys);
        }
        if !knows_splits(&self.nodes[to]) {
            return self.finish(now);
        }
        if has_keys || self.may_be_replaced() {
            self.slots.collectors.insert(slot, to);
            self.send_about(slot, to, kind::HAS_KEYS);
        } else {
            self.slots.collectors.remove(&slot);
            if self.importing_from(slot) == Some(to) && self.slots.kept_open.remove(slot) {
                self.close_slot_in_shard(slot);
                self.save_later(false);
            }
            // The owner serves the slot again, so a client that follows an old ASK must not create a key here. That does
            // not apply if the owner has only returned the question of this node.
            if self.importing_from(slot) == Some(to) && !self.awaits_other_holder(slot) {
                self.note_interrupted_move(slot);
            }
            self.send_about(slot, to, kind::HAS_NONE);
        }
        self.finish(now);
    }

    /// Shows that this node has keys of `slot` which its `owner` waits for. In a closed slot, a restart would drop them, and
    /// tools would find only those of database 0.
    pub(crate) fn keep_open(&mut self, slot: Slot, owner: NodeIndex) {
        if self.importing_from(slot).is_none() {
            self.slots.kept_open.insert(slot);
            self.import_in_shard(slot, owner);
        }
    }

    /// The imports that a restart must keep open, including those whose owner has yet to say if it waits for their keys.
    pub(crate) fn slots_to_keep_open(&self) -> SlotSet {
        let unanswered = self.slots.splits.keys().copied().filter(|slot| self.awaits_other_holder(*slot));
        let closed = unanswered.filter(|slot| !self.serves(*slot) && self.importing_from(*slot).is_none());
        closed
            .chain(self.slots.importing.keys().copied().filter(|slot| self.slots.kept_open.contains(*slot)))
            .collect()
    }

    /// Opens these imports again when `nodes.conf` is loaded.
    pub(crate) fn restore_kept_open(&mut self, slots: &SlotSet) {
        for slot in slots.iter() {
            if let Some(owner) = self.slots.owner(slot).filter(|owner| !self.same_shard(*owner, self.me)) {
                self.slots.importing.entry(slot).or_insert(owner);
                self.slots.kept_open.insert(slot);
            }
        }
    }

    /// The node that was told that this one has keys of `slot`.
    pub fn collector_of(&self, slot: Slot) -> Option<NodeId> {
        self.slots.collectors.get(&slot).map(|node| self.nodes[*node].id)
    }

    /// Whether `claimer` takes `slot` in order to collect its keys, so that this node must not delete them.
    pub(crate) fn is_claimed_to_collect(&self, slot: Slot, claimer: NodeIndex) -> bool {
        self.slots.collectors.get(&slot) == Some(&claimer) && self.migrating_to(slot) == Some(claimer)
    }

    /// Whether `claimer` is the target of `slot`, and would not have asked for its keys.
    pub(crate) fn may_be_claimed_unasked(&self, slot: Slot, claimer: NodeIndex) -> bool {
        self.migrating_to(slot) == Some(claimer)
            && !asks_first(&self.nodes[claimer])
            && !self.same_shard(claimer, self.me)
    }

    /// Keeps this node in its shard until it knows whether it has keys of `slot`, which `claimer` has taken unasked.
    pub(crate) fn count_keys_for(&mut self, slot: Slot, claimer: NodeIndex) {
        self.slots.uncounted.insert(slot);
        self.effects.push_back(Effect::ReportKeys { to: self.nodes[claimer].id, slot });
    }

    fn settle_unasked_claim(&mut self, slot: Slot, claimer: NodeIndex, has_keys: bool) {
        if has_keys {
            self.log_warning(format!(
                "Node {} has taken slot {slot} while some of its keys are still here. \
                 redis-cli --cluster fix moves them.",
                self.nodes[claimer].label()
            ));
        } else if self.myself().slots.is_empty() && self.slots.uncounted.is_empty() {
            self.follow_last_slot(claimer, true);
        }
    }

    fn send_about(&mut self, slot: Slot, to: NodeIndex, kind: u8) {
        let payload = &slot.number().to_be_bytes();
        self.send_to(to, self.packet(0, Body::Module { module: MODULE, kind, payload }));
    }

    /// Handles a message. One that cannot be read is ignored.
    pub(crate) fn split_message_received(&mut self, sender: NodeIndex, kind: u8, payload: &[u8]) {
        let Some(slot) = payload.try_into().ok().map(u16::from_be_bytes).and_then(Slot::new) else { return };
        if kind == kind::QUESTION {
            if self.serves(slot) && self.migrating_to(slot) == Some(sender) && !self.is_split(slot) {
                // The target may have closed the slot, and must learn that its keys still count.
                self.send_about(slot, sender, kind::QUESTION);
            }
            return self.effects.push_back(Effect::ReportKeys { to: self.nodes[sender].id, slot });
        }
        let (target, collects) = (self.migrating_to(slot), self.serves(slot) && self.is_collected(slot));
        let split = self.slots.splits.get_mut(&slot).filter(|split| target.unwrap_or(split.other) == sender);
        let Some(split) = split else { return };
        let is_first = !std::mem::replace(&mut split.is_answered, true);
        if is_first && !self.serves(slot) && self.importing_from(slot).is_none() {
            self.save_later(false); // See `slots_to_keep_open`.
        }
        match kind {
            kind::HAS_KEYS if collects && is_first => self.log_warning(format!(
                "Slot {slot} takes no writes while node {} has some of its keys. \
                 redis-cli --cluster fix moves them.",
                self.nodes[sender].label()
            )),
            kind::HAS_NONE if collects => {
                self.close_slot_in_shard(slot);
                self.save_later(self.config.syncs_set_slot);
            }
            kind::HAS_NONE => _ = self.slots.splits.remove(&slot),
            _ => {}
        }
    }
}
