//! The keys of one database of a core: a hash table per slot.
//!
//! With one large table, every operation on a slot (COUNTKEYSINSLOT, moving or flushing a slot) would have to
//! scan all keys or need a second index. With small tables, a slot moves between cores as one table. Only slots
//! with keys have one; see `places`.
//! Total counts and uniformly random keys need sums over all slots; `fenwick` keeps them.
//!
//! This module does not hide expired keys: lookups still find them. The caller knows the time and decides
//! what a client sees.

mod changes;
mod defrag;
mod expire;
mod fenwick;
mod garbage;
mod handle;
mod places;
mod slot_set;
mod slot_table;
#[cfg(test)]
mod tests;
mod walk;

use std::cell::Cell;

use base::{Slot, prefetch};

pub use changes::Changes;
pub use defrag::DefragWalk;
pub use expire::{ExpireSlice, Expired};
pub use garbage::LazyFreeQueue;
pub use handle::{EntryMut, KeyLookup, KeyVacancy};
pub use slot_set::SlotSet;
pub use slot_table::SlotTable;

use crate::entry::{Entry, EntryRef};
use crate::table::{Lookup, Prefetch};
use crate::value::Value;
use expire::Sweep;
use places::Places;
use slot_table::{CounterUpdate, Hidden, Totals};

/// The keys of one database of a core.
pub struct Keyspace {
    places: Places,
    totals: Totals,
    sweep: Sweep,
    /// The number of keys when the cells of all tables were last added up, and their bytes.
    counted: Cell<(usize, usize)>,
    /// The last result of [`Keyspace::average_ttl_ms`].
    ttl_estimate: Cell<walk::TtlEstimate>,
}

/// Result of [`Keyspace::set`].
pub enum Stored {
    /// The key did not exist.
    New,
    /// The key existed and its value was overwritten in place.
    InPlace,
    /// The key existed. This is its old entry, which the caller may free lazily.
    Replaced(Entry),
}

/// A key that is being prefetched into the CPU caches.
#[derive(Clone, Copy)]
pub struct Prefetched {
    place: usize,
    hash: u64,
}

impl Default for Keyspace {
    fn default() -> Self {
        Keyspace::new()
    }
}

impl Keyspace {
    /// An empty keyspace.
    pub fn new() -> Keyspace {
        let (places, room) = Places::new(0);
        Keyspace {
            totals: Totals { room, ..Totals::new(places.0.len()) },
            places,
            sweep: Sweep::default(),
            counted: Cell::default(),
            ttl_estimate: Cell::default(),
        }
    }

    /// Number of keys.
    pub fn len(&self) -> usize {
        self.totals.keys.total() as usize
    }

    /// Whether there is no key.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether there is no key in hidden slots either.
    pub fn holds_nothing(&self) -> bool {
        self.is_empty() && self.totals.hidden.as_ref().is_none_or(|hidden| hidden.totals.keys.total() == 0)
    }

    /// Hides exactly these slots. Their keys are found by name and by slot, and by nothing that is about all keys:
    /// counts, scans, random picks and active expiry.
    pub fn hide_slots(&mut self, slots: &SlotSet) {
        let before = self.totals.hidden.iter().flat_map(|hidden| hidden.slots.iter());
        let shown = before.filter(|slot| !slots.contains(*slot));
        let changed: Vec<Slot> = slots.iter().filter(|slot| !self.totals.hides(*slot)).chain(shown).collect();
        for slot in changed {
            let table = (self.slot_len(slot) > 0).then(|| self.take_slot(slot));
            let none =
                || Box::new(Hidden { slots: SlotSet::new(), totals: Totals::new(self.places.0.len()) });
            self.totals.hidden.get_or_insert_with(none).slots.set(slot, slots.contains(slot));
            if let Some(table) = table {
                self.put_slot(slot, table);
            }
        }
        self.totals.hidden.take_if(|_| slots.next(0).is_none());
    }

    /// Whether [`Keyspace::hide_slots`] has hidden `slot`.
    pub fn is_hidden(&self, slot: Slot) -> bool {
        self.totals.hides(slot)
    }

    /// Number of keys that have an expiry.
    pub fn expires_len(&self) -> usize {
        self.totals.expires
    }

    /// Whether any keys or hash fields may expire.
    pub fn may_expire(&self) -> bool {
        self.totals.expires > 0 || self.totals.slots_with_field_expiry.next_around(0).is_some()
    }

    /// Bytes of all entries: headers, keys and strings. Excludes the contents of collections and the hash tables.
    pub fn bytes(&self) -> usize {
        self.totals.bytes
    }

    /// Number of keys in `slot`.
    pub fn slot_len(&self, slot: Slot) -> usize {
        self.slot(slot).len()
    }

    /// Number of keys in `slot` that have an expiry.
    pub fn slot_expires(&self, slot: Slot) -> usize {
        self.slot(slot).expires()
    }

    /// The table and counters of a slot.
    #[inline(always)]
    pub fn slot(&self, slot: Slot) -> &SlotTable {
        &self.places.0[self.places.find(slot)]
    }

    /// Whether any hash may have fields that expire, also in a hidden slot.
    pub fn may_have_field_expiry(&self) -> bool {
        let has_some = |totals: &Totals| totals.slots_with_field_expiry.next(0).is_some();
        has_some(&self.totals) || self.totals.hidden.as_ref().is_some_and(|hidden| has_some(&hidden.totals))
    }

    /// Bytes of the hash tables and counters, without the entries. Every INFO asks, so the tables are added up again only
    /// when the number of keys has changed by a thousandth.
    pub fn table_bytes(&self) -> usize {
        if self.counted.get().0.abs_diff(self.len()) >= self.len() / 1000 {
            let cells = self.filled_slots().map(|slot| self.slot(slot).table.memory_bytes()).sum();
            self.counted.set((self.len(), cells));
        }
        self.counted.get().1 + self.slot_bytes()
    }

    /// First of three steps that overlap the cache misses of a batch of commands. Call it for each slot, then
    /// [`Keyspace::prefetch`] for each key, then [`Keyspace::prefetch_entry`] for each result, and then
    /// execute the commands.
    #[inline]
    pub fn prefetch_slot(&self, slot: Slot) {
        prefetch::read(&self.places.0[self.places.home(slot)]);
    }

    /// Second step; see [`Keyspace::prefetch_slot`].
    #[inline]
    pub fn prefetch(&self, slot: Slot, key: &[u8]) -> Prefetched {
        let place = self.places.find(slot);
        Prefetched { place, hash: self.places.0[place].table.load_cells(key) }
    }

    /// Third step; see [`Keyspace::prefetch_slot`]. Returns the entry that the key probably has, for
    /// [`EntryRef::prefetch_value`].
    #[inline]
    pub fn prefetch_entry(&self, key: Prefetched) -> Option<EntryRef<'_>> {
        self.places.0.get(key.place)?.table.prefetch_likely(key.hash).map(EntryRef::from)
    }

    /// The key's entry, even if it has expired.
    #[inline]
    pub fn get(&self, slot: Slot, key: &[u8]) -> Option<EntryRef<'_>> {
        self.slot(slot).table.get(key).map(EntryRef::from)
    }

    /// The key's entry for modification, even if it has expired.
    #[inline]
    pub fn get_mut(&mut self, slot: Slot, key: &[u8]) -> Option<EntryMut<'_>> {
        match self.lookup(slot, key) {
            KeyLookup::Found(entry) => Some(entry),
            KeyLookup::Vacant(_) => None,
        }
    }

    /// The key's entry, or a place to insert one, with a single search.
    #[inline(always)]
    pub fn lookup(&mut self, slot: Slot, key: &[u8]) -> KeyLookup<'_> {
        self.make_room();
        let place = self.places.find(slot);
        let SlotTable { table, counts } = &mut self.places.0[place];
        let account = CounterUpdate { slot, place, counts, totals: &mut self.totals };
        match table.lookup(key) {
            Lookup::Found(entry) => KeyLookup::Found(EntryMut { entry, account }),
            Lookup::Vacant(vacancy) => KeyLookup::Vacant(KeyVacancy { vacancy, account }),
        }
    }

    /// Sets the key to `value` with an optional expiry time (Unix time in ms).
    #[inline]
    pub fn set(&mut self, slot: Slot, key: &[u8], value: Value<'_>, expire_ms: Option<u64>) -> Stored {
        match self.lookup(slot, key) {
            KeyLookup::Found(mut entry) => match entry.overwrite(value, expire_ms) {
                Some(old) => Stored::Replaced(old),
                None => Stored::InPlace,
            },
            KeyLookup::Vacant(vacancy) => {
                vacancy.insert(Entry::new(key, value, expire_ms));
                Stored::New
            }
        }
    }

    /// Inserts an entry under its own key and returns the entry it replaces. To rename a key, use
    /// [`Keyspace::remove`], [`Entry::rename`] and `put`.
    pub fn put(&mut self, slot: Slot, entry: Entry) -> Option<Entry> {
        match self.lookup(slot, entry.key()) {
            KeyLookup::Found(mut found) => Some(found.replace(entry)),
            KeyLookup::Vacant(vacancy) => {
                vacancy.insert(entry);
                None
            }
        }
    }

    /// Removes the key and returns its entry.
    pub fn remove(&mut self, slot: Slot, key: &[u8]) -> Option<Entry> {
        Some(self.get_mut(slot, key)?.remove())
    }

    /// Sets or clears the expiry time of the key (Unix time in ms). Returns false if the key does not exist.
    pub fn set_expire(&mut self, slot: Slot, key: &[u8], expire_ms: Option<u64>) -> bool {
        self.get_mut(slot, key).map(|mut entry| entry.set_expire(expire_ms)).is_some()
    }

    /// Removes all keys of a slot without a copy, to move them to another core or to
    /// [free](Garbage::push_slot) them.
    pub fn take_slot(&mut self, slot: Slot) -> SlotTable {
        self.swap_slot(slot, SlotTable::default())
    }

    /// Replaces the keys of a slot and returns the previous ones.
    pub fn put_slot(&mut self, slot: Slot, table: SlotTable) -> SlotTable {
        self.swap_slot(slot, table)
    }

    fn swap_slot(&mut self, slot: Slot, mut table: SlotTable) -> SlotTable {
        if table.is_empty() && self.slot_len(slot) == 0 {
            self.totals.of(slot).slots_with_field_expiry.set(slot, false);
            return SlotTable::default();
        }
        if let Some(list) = &mut self.totals.change_list {
            list.changes.slots.insert(slot);
        }
        self.exchange_uncounted(slot, &mut table);
        let (totals, place) = (self.totals.of(slot), self.places.find(slot));
        let (mut old, new) = (table, &self.places.0[place]);
        old.counts.had_field_expiry = totals.slots_with_field_expiry.contains(slot);
        totals.keys.add(slot, place, new.len() as i64 - old.len() as i64);
        totals.expires = totals.expires + new.expires() - old.expires();
        totals.bytes = totals.bytes + new.bytes() - old.bytes();
        totals.expiring.set(slot, new.expires() > 0);
        totals.slots_with_field_expiry.set(slot, new.counts.had_field_expiry);
        totals.note_change(slot);
        old
    }

    /// All tables, in no particular order, to free them in slices.
    pub fn into_tables(self) -> impl Iterator<Item = SlotTable> {
        self.places.0.into_iter()
    }
}
