//! Access to the keys that a command names. Every lookup of a handler goes through here, so that tests can check that
//! the command table declares all keys a handler uses.

#[cfg(test)]
mod tests;

#[cfg(test)]
use std::cell::RefCell;

use base::{Slot, key_slot};
use store::{Databases, DbIndex, Entry, EntryRef, KeyLookup};

/// The number of a command's keys that are prefetched together.
pub(crate) const KEYS_AHEAD: usize = 16;

/// All keys of a core, with lookups by name in the selected database.
pub(crate) struct SlotKeys<'a> {
    all: &'a mut Databases,
    /// The slot of all keys of the command, which saves computing it. `None` if they may be in different slots.
    pub(crate) slot: Option<Slot>,
    #[cfg(test)]
    used: RefCell<Vec<Vec<u8>>>,
}

impl<'a> SlotKeys<'a> {
    #[inline]
    pub(crate) fn new(all: &'a mut Databases, slot: Option<Slot>) -> SlotKeys<'a> {
        SlotKeys {
            all,
            slot,
            #[cfg(test)]
            used: RefCell::default(),
        }
    }

    /// All keys of the core, for commands that do not name keys.
    pub(crate) fn all(&self) -> &Databases {
        self.all
    }

    #[inline(always)]
    pub(crate) fn lookup(&mut self, key: &[u8]) -> KeyLookup<'_> {
        self.note(key);
        let slot = self.slot_of(key);
        self.all.lookup(slot, key)
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<EntryRef<'_>> {
        self.note(key);
        self.all.get(self.slot_of(key), key)
    }

    pub(crate) fn put(&mut self, entry: Entry) -> Option<Entry> {
        self.note(entry.key());
        let slot = self.slot_of(entry.key());
        self.all.put(slot, entry)
    }

    /// Prefetches the entries of up to [`KEYS_AHEAD`] keys, so that their cache misses overlap. Returns them without
    /// reading them, so one may be that of another key.
    pub(crate) fn prefetch<'k>(
        &self,
        keys: impl Iterator<Item = &'k [u8]>,
    ) -> [Option<EntryRef<'_>>; KEYS_AHEAD] {
        let mut cells = [None; KEYS_AHEAD];
        for (cell, key) in cells.iter_mut().zip(keys) {
            *cell = Some(self.all.prefetch(self.slot_of(key), key));
        }
        cells.map(|cell| self.all.prefetch_entry(cell?))
    }

    /// Selects a database, and returns the one that was selected.
    pub(crate) fn select(&mut self, db: DbIndex) -> DbIndex {
        self.all.select(db)
    }

    #[inline(always)]
    fn slot_of(&self, key: &[u8]) -> Slot {
        self.slot.unwrap_or_else(|| key_slot(key))
    }

    #[inline(always)]
    fn note(&self, _key: &[u8]) {
        #[cfg(test)]
        self.used.borrow_mut().push(_key.to_vec());
    }

    /// The keys looked up so far, with repetitions.
    #[cfg(test)]
    pub(crate) fn used(&self) -> Vec<Vec<u8>> {
        self.used.borrow().clone()
    }
}
