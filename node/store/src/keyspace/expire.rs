//! Active expiry: finds expired keys that no client reads.
//!
//! Random sampling, as in older versions of Redis, wastes most of its work if few keys expire. An index
//! ordered by time costs memory for every key with an expiry. Here, each cell of the hash table has a mark
//! for keys that expire and for hashes with expiring fields. The sweep visits only slots that contain such
//! keys. It reads eight cells per cache line and only the marked entries. The caller limits the size of each
//! slice and gets statistics back.

use base::{SLOT_COUNT, Slot};

use super::Keyspace;
use super::slot_table::{CounterUpdate, EntryStats, field_expiry};
use crate::entry::Entry;

/// The position of the sweep.
#[derive(Default, Clone, Copy)]
pub(super) struct Sweep {
    slot: usize,
    cursor: u64,
    /// Whether the scan of the current slot has found a hash with expiring fields.
    found_field_expiry: bool,
}

/// An expired item found by the sweep.
pub enum Expired {
    /// An expired key, already removed.
    Key(Entry),
    /// The key of a hash with expired fields.
    Fields(Vec<u8>),
}

/// Statistics of one slice of active expiry.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct ExpireSlice {
    /// Cache lines of cells visited. Below the requested maximum only if nothing expires any more.
    pub lines: usize,
    /// Keys that expire, or whose fields do.
    pub checked: usize,
    /// Expired keys that were removed, and hashes with expired fields.
    pub expired: usize,
}

impl Keyspace {
    /// Visits at most `max_lines` cache lines of cells, round robin over the slots with keys or fields that
    /// expire. Passes expired keys, already removed, and the keys of hashes with expired fields to `found`.
    /// Something is expired if its expiry time is at or before `now_ms`.
    pub fn expire_slice(
        &mut self,
        now_ms: u64,
        max_lines: usize,
        found: &mut impl FnMut(Slot, Expired),
    ) -> ExpireSlice {
        let mut slice = ExpireSlice::default();
        while slice.lines < max_lines {
            let Some(slot) = self.next_to_sweep() else { break };
            if slot.index() != self.sweep.slot || self.sweep.cursor == 0 {
                self.sweep = Sweep { slot: slot.index(), cursor: 0, found_field_expiry: false };
                (self.totals.swept_slot, self.totals.changed_during_sweep) = (slot, false);
            }
            let place = self.places.find(slot);
            let slot_table = &mut self.places.0[place];
            let mut account =
                CounterUpdate { slot, place, counts: &mut slot_table.counts, totals: &mut self.totals };
            let mut timed: Vec<Vec<u8>> = Vec::new();
            let mut expired = |entry: &Entry| {
                let field_at = field_expiry(entry);
                self.sweep.found_field_expiry |= field_at.is_some();
                if field_at.is_some_and(|at| at <= now_ms) {
                    timed.push(entry.key().to_vec());
                }
                slice.checked += 1;
                entry.expire_at().is_some_and(|at| at <= now_ms)
            };
            self.sweep.cursor =
                slot_table.table.sweep_marked(self.sweep.cursor, &mut expired, &mut |entry| {
                    slice.expired += 1;
                    account.list(&entry);
                    account.removed(EntryStats::of(&entry));
                    found(slot, Expired::Key(entry));
                });
            slice.expired += timed.len();
            timed.into_iter().for_each(|key| found(slot, Expired::Fields(key)));
            if self.sweep.cursor == 0 {
                let may_have_missed =
                    self.totals.changed_during_sweep && self.totals.slots_with_field_expiry.contains(slot);
                self.totals
                    .slots_with_field_expiry
                    .set(slot, self.sweep.found_field_expiry || may_have_missed);
                self.sweep.slot = (self.sweep.slot + 1) % SLOT_COUNT;
            }
            slice.lines += 1;
        }
        slice
    }

    /// The number of hashes with fields that expire. It is estimated if that takes more than `looks` keys to examine.
    pub fn count_hashes_with_expiry(&self, looks: usize) -> usize {
        let tables = || self.totals.slots_with_field_expiry.iter().map(|slot| &self.slot(slot).table);
        let found =
            tables().flat_map(|table| table.iter()).take(looks).filter(|entry| field_expiry(entry).is_some());
        let (found, keys) = (found.count(), tables().map(|table| table.len()).sum::<usize>());
        found * keys / keys.clamp(1, looks.max(1))
    }

    /// The first slot at or after the current position that has keys or fields that expire, wrapping around.
    fn next_to_sweep(&self) -> Option<Slot> {
        let from = self.sweep.slot;
        let distance = |slot: &Slot| (slot.index() + SLOT_COUNT - from) % SLOT_COUNT;
        let sets = [&self.totals.expiring, &self.totals.slots_with_field_expiry];
        sets.into_iter().filter_map(|set| set.next_around(from)).min_by_key(distance)
    }
}
