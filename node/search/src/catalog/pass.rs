//! Reads whole slots into indexes. Each key is looked at once, however many indexes there are.

use std::ops::Range;

use base::Slot;
use store::{Keyspace, SlotSet};

use super::{IndexId, Members};
use crate::text::Bytes;

pub(super) struct Pass {
    slots: SlotSet,
    pub(super) indexes: Range<IndexId>,
    /// First the documents that the indexes have in the slots are read again, from this index and this name on.
    checked: Option<(IndexId, Bytes)>,
    /// Then the keys are read: the number of the slot, and the cursor in it.
    slot: usize,
    cursor: u64,
    /// A cursor passes several keys at once, which may be too much for one step.
    waiting: Vec<(IndexId, Slot, Bytes)>,
}

impl Pass {
    /// For slots that have come, gone or been replaced.
    pub(super) fn repair(slots: SlotSet, indexes: Range<IndexId>) -> Pass {
        Pass { slots, checked: Some((indexes.start, Bytes::new())), ..Pass::build(indexes) }
    }

    /// For new indexes.
    pub(super) fn build(indexes: Range<IndexId>) -> Pass {
        Pass { slots: SlotSet::full(), indexes, checked: None, slot: 0, cursor: 0, waiting: Vec::new() }
    }

    /// Whether its next step adds no documents.
    pub(super) fn is_checking(&self) -> bool {
        self.checked.is_some()
    }

    pub(super) fn will_read(&self, slot: Slot) -> bool {
        slot.index() >= self.slot && self.slots.contains(slot)
            || self.waiting.last().is_some_and(|last| last.1 == slot)
    }

    pub(super) fn add_unread(&self, mut slots: SlotSet) -> SlotSet {
        self.slots.iter().filter(|slot| self.will_read(*slot)).for_each(|slot| slots.set(slot, true));
        slots
    }

    /// Reads at most one document. Returns false at the end.
    pub(super) fn step(&mut self, members: &mut Members, keys: &Keyspace, now_ms: u64) -> bool {
        if let Some((id, start)) = self.checked.take() {
            self.checked = match members.change(id, |index| index.recheck(keys, &self.slots, &start, now_ms))
            {
                Some(Some(next)) => Some((id, next)),
                _ => members.first_in(id + 1..self.indexes.end).map(|next| (next, Bytes::new())),
            };
        } else if let Some((id, slot, key)) = self.waiting.pop() {
            members.change(id, |index| index.adopt(keys, slot, &key, now_ms));
        } else if let Some(slot) = members.first_in(self.indexes.clone()).and_then(|_| self.next_slot(keys)) {
            let cursor = if slot.index() == self.slot { self.cursor } else { 0 };
            self.cursor = keys.scan_slot(slot, cursor, &mut |entry| {
                let ids = keys.listeners(entry.key()).filter(|id| self.indexes.contains(id));
                self.waiting.extend(ids.map(|id| (id, slot, entry.key().into())));
            });
            self.slot = slot.index() + usize::from(self.cursor == 0);
        } else {
            return false;
        }
        true
    }

    /// The next of its slots that has keys.
    fn next_slot(&self, keys: &Keyspace) -> Option<Slot> {
        let mut slot = keys.next_filled_slot(self.slot)?;
        while !self.slots.contains(slot) {
            slot = keys.next_filled_slot(self.slots.next(slot.index())?.index())?;
        }
        Some(slot)
    }
}
