//! Handles to keys that were looked up. All changes to entries go through them, which keeps the counters correct.

use std::ops::{Deref, Range};

use super::slot_table::{CounterUpdate, EntryStats};
use crate::entry::{Entry, EntryRef};
use crate::table::{RefMut, Vacancy};
use crate::types::ValueType;
use crate::value::Value;

/// A key of the keyspace that can be modified, replaced or removed.
pub struct EntryMut<'a> {
    pub(super) entry: RefMut<'a, Entry>,
    pub(super) account: CounterUpdate<'a>,
}

impl Deref for EntryMut<'_> {
    type Target = Entry;

    #[inline]
    fn deref(&self) -> &Entry {
        &self.entry
    }
}

impl<'a> EntryMut<'a> {
    /// The entry, borrowed for as long as the keyspace.
    pub fn into_ref(self) -> EntryRef<'a> {
        self.entry.into_ref().into()
    }

    /// The collection for modification, if its type is `K`.
    #[inline]
    pub fn get_mut<K: ValueType>(&mut self) -> Option<&mut K> {
        self.account.list(&self.entry);
        // SAFETY: this handle borrows the entry exclusively, and the handle itself is borrowed while the
        // result exists.
        unsafe { self.entry.payload_mut() }
    }

    /// The collection for modification, if its type is `K`, borrowed for as long as the keyspace.
    #[inline]
    pub fn into_mut<K: ValueType>(mut self) -> Option<&'a mut K> {
        self.account.list(&self.entry);
        // SAFETY: this handle borrows the entry exclusively for `'a`, and it is consumed here.
        unsafe { self.entry.payload_mut() }
    }

    /// Sets or clears the expiry time of the key (Unix time in ms).
    pub fn set_expire(&mut self, expire_ms: Option<u64>) {
        self.change(|entry| entry.set_expire(expire_ms));
        self.account.list(&self.entry);
        self.mark();
    }

    /// Records that fields of this hash expire, so that active expiry finds them.
    pub fn note_field_expiry(&mut self) {
        self.mark();
    }

    /// Replaces value and expiry of the key. Returns the old entry, which the caller may free lazily, or
    /// `None` if the value was overwritten in place.
    #[inline]
    pub fn overwrite(&mut self, value: Value<'_>, expire_ms: Option<u64>) -> Option<Entry> {
        let old = self.entry.update(|entry| entry.overwrite(value, expire_ms))?;
        self.replaced(&old);
        Some(old)
    }

    /// Replaces the entry by `entry`, which has the same key, and returns the old one.
    pub fn replace(&mut self, entry: Entry) -> Entry {
        let old = self.entry.replace(entry);
        self.replaced(&old);
        old
    }

    fn replaced(&mut self, old: &Entry) {
        self.account.list(old);
        self.account.list(&self.entry);
        self.account.replaced(EntryStats::of(old), EntryStats::of(&self.entry));
        self.mark();
    }

    fn mark(&mut self) {
        let mark = self.account.must_mark(&self.entry);
        self.entry.set_mark(mark);
    }

    /// Modifies the bytes of a string in place; see [`Entry::edit_bytes`].
    pub fn edit_bytes<R>(
        &mut self,
        len: usize,
        changed: impl IntoIterator<Item = Range<usize>>,
        edit: impl FnOnce(&mut [u8]) -> R,
    ) -> R {
        self.change(|entry| entry.edit_bytes(len, changed, edit))
    }

    /// Removes the key from the keyspace.
    pub fn remove(mut self) -> Entry {
        self.account.list(&self.entry);
        self.account.removed(EntryStats::of(&self.entry));
        self.entry.remove()
    }

    fn change<R>(&mut self, change: impl FnOnce(&mut Entry) -> R) -> R {
        let before = EntryStats::of(&self.entry);
        let result = self.entry.update(change);
        self.account.replaced(before, EntryStats::of(&self.entry));
        result
    }
}

/// Result of [`Keyspace::lookup`](super::Keyspace::lookup).
pub enum KeyLookup<'a> {
    /// The key exists.
    Found(EntryMut<'a>),
    /// The key does not exist.
    Vacant(KeyVacancy<'a>),
}

/// The place to insert a key that does not exist.
pub struct KeyVacancy<'a> {
    pub(super) vacancy: Vacancy<'a, Entry>,
    pub(super) account: CounterUpdate<'a>,
}

impl<'a> KeyVacancy<'a> {
    /// Inserts `entry`, whose key must be the one that was looked up.
    pub fn insert(mut self, entry: Entry) -> EntryMut<'a> {
        self.account.list(&entry);
        self.account.added(EntryStats::of(&entry));
        let mark = self.account.must_mark(&entry);
        EntryMut { entry: self.vacancy.insert(entry, mark), account: self.account }
    }
}
