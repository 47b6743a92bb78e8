//! Lazy freeing: deleted keys are freed in small slices.
//!
//! FLUSHALL, UNLINK of a large collection and moving a slot away must return at once, but a million
//! deallocations take a good part of a second. So the removed tables and entries are queued here, and the
//! core frees some of them when it is idle.

use std::collections::VecDeque;

use super::slot_table::SlotTable;
use crate::entry::Entry;
use crate::table::Table;

/// Number of collection elements to free per counted key. Hash tables free them a segment at a time, which is cheap.
const ELEMENTS: usize = 64;

/// The capacity that an empty queue keeps. A FLUSHALL needs a place for each slot, which would stay in `used_memory`.
const KEPT_PLACES: usize = 256;

/// A queue of tables and entries to free. Dropping it frees the rest at once.
#[derive(Default)]
pub struct LazyFreeQueue {
    tables: VecDeque<Table<Entry>>,
    entries: VecDeque<Entry>,
    pending: usize,
    freed: u64,
}

impl LazyFreeQueue {
    /// An empty queue.
    pub fn new() -> LazyFreeQueue {
        LazyFreeQueue::default()
    }

    /// Number of keys not yet freed (`lazyfree_pending_objects` in INFO).
    pub fn len(&self) -> usize {
        self.pending
    }

    /// Number of keys freed since the last reset (`lazyfreed_objects` in INFO).
    pub fn freed(&self) -> u64 {
        self.freed
    }

    /// Resets the number of freed keys.
    pub fn reset_freed(&mut self) {
        self.freed = 0;
    }

    /// Whether there is nothing to free.
    pub fn is_empty(&self) -> bool {
        self.pending == 0
    }

    /// Adds the entry of one key.
    pub fn push(&mut self, entry: Entry) {
        self.pending += 1;
        self.entries.push_back(entry);
    }

    /// Adds all keys of a slot.
    pub fn push_slot(&mut self, slot: SlotTable) {
        if !slot.is_empty() {
            self.pending += slot.len();
            self.tables.push_back(slot.table);
        }
    }

    /// Adds everything from another queue.
    pub fn append(&mut self, mut other: LazyFreeQueue) {
        self.pending += other.pending;
        self.tables.append(&mut other.tables);
        self.entries.append(&mut other.entries);
    }

    /// Frees about `count` keys, where [`ELEMENTS`] elements of a collection count as one key. Returns true
    /// if nothing is left.
    pub fn free_some(&mut self, count: usize) -> bool {
        for _ in 0..count {
            if let Some(entry) = self.entries.front_mut() {
                if entry.drain(ELEMENTS) {
                    self.entries.pop_front();
                    self.pending -= 1;
                    self.freed += 1;
                }
            } else if let Some(table) = self.tables.front_mut() {
                self.entries.extend(table.take_segment());
                if table.is_empty() {
                    self.tables.pop_front();
                }
            } else {
                break;
            }
        }
        if self.is_empty() {
            self.tables.shrink_to(KEPT_PLACES);
            self.entries.shrink_to(KEPT_PLACES);
        }
        self.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Value;

    #[test]
    fn an_emptied_queue_gives_its_own_memory_back() {
        let mut queue = LazyFreeQueue::new();
        (0..10 * KEPT_PLACES).for_each(|_| queue.push(Entry::new(b"key", Value::Int(1), None)));
        while !queue.free_some(100) {}
        assert!(queue.entries.capacity() < 2 * KEPT_PLACES);
    }
}
