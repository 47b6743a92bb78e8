//! The keys of one slot, and the counters per slot and per core.

use base::Slot;

use super::changes::ChangeList;
use super::fenwick::Fenwick;
use super::places::Room;
use super::slot_set::SlotSet;
use crate::entry::{Entry, EntryRef};
use crate::table::Table;
use crate::types::Hash;
use crate::{Frozen, StrRef};

/// The keys of one slot. This is what moves when a slot moves to another core. Keys that expire, and hashes
/// with fields that expire, are marked in the table.
#[derive(Default)]
pub struct SlotTable {
    pub(super) table: Table<Entry>,
    pub(super) counts: Counts,
}

// A lookup reads one cache line of the array of tables.
const _: () = assert!(size_of::<SlotTable>() == 32);

/// Counters of one slot.
#[derive(Default, Clone, Copy)]
pub(super) struct Counts {
    pub(super) expires: u32,
    /// Set when the table leaves a keyspace: whether it may have hashes with expiring fields.
    pub(super) had_field_expiry: bool,
    /// Tells which slot has this place of the keyspace; see `places`.
    pub(super) holder: u16,
    pub(super) bytes: usize,
}

impl SlotTable {
    /// Number of keys.
    pub fn len(&self) -> usize {
        self.table.len()
    }

    /// Whether there is no key.
    pub fn is_empty(&self) -> bool {
        self.table.is_empty()
    }

    /// Number of keys that have an expiry.
    pub fn expires(&self) -> usize {
        self.counts.expires as usize
    }

    /// Bytes of the entries: headers, keys and strings. Excludes the contents of collections and the hash table.
    pub fn bytes(&self) -> usize {
        self.counts.bytes
    }

    /// Estimated memory in bytes of the keys and their table. Measures `looks` keys and assumes the same
    /// average for the others. `more_samples` are for the elements of hashes and sets.
    pub fn memory_usage(&self, looks: usize, more_samples: &mut usize) -> usize {
        let seen: usize = self.iter().take(looks).map(|entry| entry.measure(more_samples)).sum();
        self.table.memory_bytes() + seen * self.len() / self.len().clamp(1, looks.max(1))
    }

    /// Before the table goes to another core: copies up to `may_copy` bytes of the strings that it shares. Returns what
    /// [`SlotTable::memory_usage`] leaves out, estimated in the same way: the room for long strings to grow.
    pub fn unshare(&mut self, looks: usize, may_copy: &mut usize) -> usize {
        let long =
            self.table.iter().take(looks).filter(|entry| matches!(entry.string(), Some(StrRef::Blob(_))));
        let keys: Vec<Vec<u8>> = long.map(|entry| entry.key().to_vec()).collect();
        let seen: usize = keys
            .iter()
            .filter_map(|key| Some(self.table.get_mut(key)?.update(|entry| entry.unshare(may_copy))))
            .sum();
        seen * self.len() / self.len().clamp(1, looks.max(1))
    }

    /// The same for the collections that may have a frozen copy, which would free their memory on this core.
    pub fn unshare_collections(&mut self, looks: usize, may_copy: &mut usize) {
        let large = self.iter().take(looks).filter(|entry| Frozen::is_needed_for(*entry));
        for (key, bytes) in Vec::from_iter(large.map(|entry| (entry.key().to_vec(), entry.memory_usage()))) {
            let Some((left, mut entry)) = may_copy.checked_sub(bytes).zip(self.table.get_mut(&key)) else {
                continue;
            };
            *may_copy = left;
            entry.update(|entry| {
                let copy = Entry::new(&key, entry.view().value().copy(), entry.expire_at());
                copy.set_clock(entry.clock());
                *entry = copy;
            });
        }
    }

    /// All entries.
    pub fn iter(&self) -> impl Iterator<Item = EntryRef<'_>> {
        self.table.iter().map(EntryRef::from)
    }
}

/// Slots that have totals of their own; see [`super::Keyspace::hide_slots`].
pub(super) struct Hidden {
    pub(super) slots: SlotSet,
    pub(super) totals: Totals,
}

/// Totals over all slots that are not hidden.
pub(super) struct Totals {
    pub(super) keys: Fenwick,
    /// Slots that have keys with an expiry.
    pub(super) expiring: SlotSet,
    /// Slots that may have hashes with expiring fields.
    pub(super) slots_with_field_expiry: SlotSet,
    pub(super) expires: usize,
    pub(super) bytes: usize,
    /// The slot that the expiry sweep is scanning.
    pub(super) swept_slot: Slot,
    /// Whether that slot changed since its scan began: keys were added or removed, or a hash got expiring
    /// fields. The scan may then miss some.
    pub(super) changed_during_sweep: bool,
    pub(super) hidden: Option<Box<Hidden>>,
    /// It is about hidden slots too.
    pub(super) change_list: Option<Box<ChangeList>>,
    /// So is this.
    pub(super) room: Room,
}

/// The earliest expiry time of the fields of a hash, if any field expires.
pub(super) fn field_expiry(entry: &Entry) -> Option<u64> {
    entry.get::<Hash>().and_then(Hash::next_expiry)
}

impl Totals {
    pub(super) fn new(places: usize) -> Totals {
        Totals {
            keys: Fenwick::new(places),
            expiring: SlotSet::new(),
            slots_with_field_expiry: SlotSet::new(),
            expires: 0,
            bytes: 0,
            swept_slot: Slot::ZERO,
            changed_during_sweep: false,
            hidden: None,
            change_list: None,
            room: Room::default(),
        }
    }

    /// Forgets the numbers of keys, also those of hidden slots, so that they can be added again for so many `places`.
    pub(super) fn clear_key_counts(&mut self, places: usize) {
        self.keys.clear(places);
        self.hidden.iter_mut().for_each(|hidden| hidden.totals.clear_key_counts(places));
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.keys.memory_bytes() + self.expiring.memory_bytes() + self.slots_with_field_expiry.memory_bytes()
    }

    #[inline]
    pub(super) fn hides(&self, slot: Slot) -> bool {
        self.hidden.as_ref().is_some_and(|hidden| hidden.slots.contains(slot))
    }

    /// The totals in which `slot` counts.
    #[inline]
    pub(super) fn of(&mut self, slot: Slot) -> &mut Totals {
        if self.hides(slot) { &mut self.hidden.as_mut().expect("it hides the slot").totals } else { self }
    }

    /// Records that keys moved in `slot`, or that a hash in it got expiring fields.
    #[inline]
    pub(super) fn note_change(&mut self, slot: Slot) {
        self.changed_during_sweep |= slot == self.swept_slot;
    }
}

/// The counters that a change in one slot updates.
pub(super) struct CounterUpdate<'a> {
    pub(super) slot: Slot,
    pub(super) place: usize,
    pub(super) counts: &'a mut Counts,
    pub(super) totals: &'a mut Totals,
}

/// The contribution of one entry to the counters.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct EntryStats {
    bytes: usize,
    expires: bool,
}

impl EntryStats {
    pub(super) fn of(entry: &Entry) -> EntryStats {
        EntryStats { bytes: entry.size(), expires: entry.expire_at().is_some() }
    }
}

impl CounterUpdate<'_> {
    /// Lists an entry that is added, removed or may be changed.
    #[inline]
    pub(super) fn list(&mut self, entry: &Entry) {
        if let Some(list) = &mut self.totals.change_list {
            list.note(self.slot, entry);
        }
    }

    /// Whether the entry must be marked in the slot's table. Also registers the slot if hash fields expire.
    #[inline]
    pub(super) fn must_mark(&mut self, entry: &Entry) -> bool {
        let timed = field_expiry(entry).is_some();
        if timed {
            let totals = self.totals.of(self.slot);
            totals.slots_with_field_expiry.set(self.slot, true);
            totals.note_change(self.slot);
        }
        timed || entry.expire_at().is_some()
    }

    pub(super) fn added(&mut self, entry: EntryStats) {
        self.totals.room.take(&mut self.counts.holder, self.slot);
        self.count_keys(1);
        self.count_in(entry);
    }

    pub(super) fn removed(&mut self, entry: EntryStats) {
        self.count_keys(-1);
        self.count_out(entry);
    }

    /// Updates the counters after an entry was replaced or modified.
    pub(super) fn replaced(&mut self, before: EntryStats, after: EntryStats) {
        if before != after {
            self.count_in(after);
            self.count_out(before);
        }
    }

    #[inline]
    fn count_keys(&mut self, delta: i64) {
        let totals = self.totals.of(self.slot);
        totals.keys.add(self.slot, self.place, delta);
        totals.note_change(self.slot);
    }

    fn count_in(&mut self, entry: EntryStats) {
        let totals = self.totals.of(self.slot);
        self.counts.bytes += entry.bytes;
        totals.bytes += entry.bytes;
        if entry.expires {
            self.counts.expires += 1;
            totals.expires += 1;
            totals.expiring.set(self.slot, true);
        }
    }

    fn count_out(&mut self, entry: EntryStats) {
        let totals = self.totals.of(self.slot);
        self.counts.bytes -= entry.bytes;
        totals.bytes -= entry.bytes;
        if entry.expires {
            self.counts.expires -= 1;
            totals.expires -= 1;
            totals.expiring.set(self.slot, self.counts.expires > 0);
        }
    }
}
