//! The numbered databases of one core: a keyspace each.
//!
//! One of them is *selected*, and [`Databases`] dereferences to its keyspace. That keyspace is stored in place, so the
//! other databases do not slow down commands in database 0. A keyspace is created
//! when its database is first selected, and an empty one is reused for another database.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};
use std::{iter, mem};

use base::Slot;

use crate::{EntryRef, Keyspace, LazyFreeQueue, SlotSet, SlotTable};

/// The further keys of a flushed slot count as much as the average of these.
const MEASURED_KEYS_MAX: usize = 1024;

/// The number of a database, as SELECT takes it.
pub type DbIndex = u16;

/// Identifies a keyspace for as long as it exists, even if SWAPDB or FLUSHDB changes its number. A later one has a greater ID.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Default)]
pub struct KeyspaceId(u64);

#[derive(Default)]
struct Database {
    id: KeyspaceId,
    keys: Keyspace,
}

/// A flushed database that snapshots may still read.
struct Flushed {
    database: Database,
    /// Its memory, without the tables and the collections of the `unmeasured` slots.
    bytes: usize,
    unmeasured: Vec<Slot>,
}

impl Flushed {
    fn new(database: Database) -> Flushed {
        let (bytes, unmeasured) = (database.keys.bytes(), database.keys.slots_with_keys().collect());
        Flushed { database, bytes, unmeasured }
    }
}

/// All keys of one core.
#[derive(Default)]
pub struct Databases {
    selected: Database,
    selected_index: DbIndex,
    /// The keyspaces by number. The element of the selected database is empty.
    others: Vec<Option<Box<Database>>>,
    flushed: Vec<Flushed>,
    last_id: u64,
    /// The slots that show another core's table, each with the local table that it replaced.
    displaced: BTreeMap<Slot, SlotTable>,
    /// The slots that are hidden in every database.
    hidden: SlotSet,
}

impl Deref for Databases {
    type Target = Keyspace;

    #[inline]
    fn deref(&self) -> &Keyspace {
        &self.selected.keys
    }
}

impl DerefMut for Databases {
    #[inline]
    fn deref_mut(&mut self) -> &mut Keyspace {
        &mut self.selected.keys
    }
}

impl Databases {
    /// No keys, and database 0 selected.
    pub fn new() -> Databases {
        Databases::default()
    }

    /// The number of the selected database.
    #[inline]
    pub fn selected(&self) -> DbIndex {
        self.selected_index
    }

    /// The ID of the selected keyspace.
    pub fn selected_id(&self) -> KeyspaceId {
        self.selected.id
    }

    /// The greatest ID so far.
    pub fn last_id(&self) -> KeyspaceId {
        KeyspaceId(self.last_id)
    }

    /// Selects a database, and returns the one that was selected.
    #[inline]
    pub fn select(&mut self, db: DbIndex) -> DbIndex {
        if db == self.selected_index { db } else { self.select_other(db) }
    }

    #[inline(never)]
    fn select_other(&mut self, db: DbIndex) -> DbIndex {
        let mut other = self.place(db).take().unwrap_or_else(|| self.empty_database());
        mem::swap(&mut self.selected, &mut other);
        let before = mem::replace(&mut self.selected_index, db);
        *self.place(before) = Some(other);
        before
    }

    fn place(&mut self, db: DbIndex) -> &mut Option<Box<Database>> {
        let len = self.others.len().max(usize::from(db) + 1);
        self.others.resize_with(len, || None);
        &mut self.others[usize::from(db)]
    }

    fn empty_database(&mut self) -> Box<Database> {
        let unused =
            self.others.iter_mut().find_map(|place| place.take_if(|other| other.keys.holds_nothing()));
        self.last_id += 1;
        let mut database = unused.unwrap_or_default();
        database.id = KeyspaceId(self.last_id);
        database.keys.hide_slots(&self.hidden);
        database.keys.drop_listeners();
        database
    }

    /// See [`Keyspace::shrink`].
    pub fn shrink_all(&mut self) {
        self.shrink();
        self.others.iter_mut().flatten().for_each(|database| database.keys.shrink());
    }

    /// Hides exactly these slots in all databases; see [`Keyspace::hide_slots`].
    pub fn hide_slots(&mut self, slots: impl Iterator<Item = Slot>) {
        self.hidden = SlotSet::new();
        slots.for_each(|slot| self.hidden.set(slot, true));
        for database in
            iter::once(&mut self.selected).chain(self.others.iter_mut().filter_map(Option::as_deref_mut))
        {
            database.keys.hide_slots(&self.hidden);
        }
    }

    fn numbered(&self) -> impl Iterator<Item = (DbIndex, &Database)> {
        let others = self.others.iter().enumerate();
        let others = others.filter_map(|(db, place)| Some((db as DbIndex, place.as_deref()?)));
        iter::once((self.selected_index, &self.selected)).chain(others)
    }

    /// The databases that have a keyspace, the selected one first. The others are empty.
    pub fn each(&self) -> impl Iterator<Item = (DbIndex, &Keyspace)> {
        self.numbered().map(|(db, database)| (db, &database.keys))
    }

    /// All databases from this number on are empty.
    pub fn span(&self) -> usize {
        self.others.len().max(usize::from(self.selected_index) + 1)
    }

    /// The numbers of the databases that have keys, hidden or not.
    pub fn in_use(&self) -> Vec<DbIndex> {
        self.each().filter(|(_, keys)| !keys.holds_nothing()).map(|(db, _)| db).collect()
    }

    /// The sum of a figure over all databases.
    pub fn sum(&self, figure: impl Fn(&Keyspace) -> usize) -> usize {
        self.each().map(|(_, keys)| figure(keys)).sum()
    }

    /// Whether something is true of any database.
    pub fn any(&self, is_true: impl Fn(&Keyspace) -> bool) -> bool {
        self.each().any(|(_, keys)| is_true(keys))
    }

    /// Whether no database has a key.
    pub fn are_empty(&self) -> bool {
        !self.any(|keys| !keys.is_empty())
    }

    /// The number of keys of `slot` in all databases.
    pub fn total_in_slot(&self, slot: Slot) -> usize {
        self.sum(|keys| keys.slot_len(slot))
    }

    /// The slots that have keys, once for each database that has some.
    pub fn all_slots_with_keys(&self) -> impl Iterator<Item = Slot> {
        self.each().flat_map(|(_, keys)| keys.slots_with_keys())
    }

    /// The keyspace of a database, if it has one.
    pub fn of(&self, db: DbIndex) -> Option<&Keyspace> {
        match db == self.selected_index {
            true => Some(self),
            false => Some(&self.others.get(usize::from(db))?.as_ref()?.keys),
        }
    }

    /// The same, for a change that nobody must learn of.
    pub fn of_mut(&mut self, db: DbIndex) -> Option<&mut Keyspace> {
        match db == self.selected_index {
            true => Some(self),
            false => Some(&mut self.others.get_mut(usize::from(db))?.as_mut()?.keys),
        }
    }

    /// The entry of a key of any database, even if it has expired.
    pub fn get_in(&self, db: DbIndex, slot: Slot, key: &[u8]) -> Option<EntryRef<'_>> {
        self.of(db)?.get(slot, key)
    }

    /// The numbers of the databases with the IDs of their keyspaces.
    pub fn ids(&self) -> impl Iterator<Item = (DbIndex, KeyspaceId)> {
        self.numbered().map(|(db, database)| (db, database.id))
    }

    /// The keyspace with this ID, which was database `db` once. If it no longer exists, it was empty.
    pub fn by_id(&self, db: DbIndex, id: KeyspaceId) -> Option<&Keyspace> {
        let former = self.others.get(usize::from(db)).and_then(Option::as_deref);
        let likely =
            iter::once(&self.selected).chain(former).chain(self.flushed.iter().map(|one| &one.database));
        let mut all = likely.chain(self.others.iter().filter_map(Option::as_deref));
        all.find(|database| database.id == id).map(|database| &database.keys)
    }

    /// Exchanges the keys of two databases.
    pub fn swap(&mut self, one: DbIndex, other: DbIndex) {
        let before = self.select(one);
        if one != other {
            *self.place(one) = self.place(other).take();
            self.drop_listeners();
            self.place(one).iter_mut().for_each(|database| database.keys.drop_listeners());
            self.selected_index = other;
        }
        self.select(before);
    }

    /// Empties the selected database. [`Databases::by_id`] finds its keys until [`Databases::take_flushed`].
    pub fn flush_selected(&mut self) {
        if !self.holds_nothing() {
            let empty = self.empty_database();
            self.flushed.push(Flushed::new(mem::replace(&mut self.selected, *empty)));
        }
    }

    /// Empties all databases; see [`Databases::flush_selected`].
    pub fn flush_all(&mut self) {
        self.flush_selected();
        self.flushed.extend(self.others.drain(..).flatten().map(|database| Flushed::new(*database)));
    }

    /// The memory of flushed databases, as far as it is [measured](Databases::measure_flushed).
    #[inline]
    pub fn flushed_bytes(&self) -> usize {
        self.flushed.iter().map(|one| one.bytes).sum()
    }

    /// Whether [`Databases::measure_flushed`] has work left.
    #[inline]
    pub fn has_unmeasured(&self) -> bool {
        self.flushed.iter().any(|one| !one.unmeasured.is_empty())
    }

    /// Measures one slot of a flushed database. The size of collections is not counted as they change.
    pub fn measure_flushed(&mut self) {
        if let Some((slot, one)) = self.flushed.iter_mut().find_map(|one| Some((one.unmeasured.pop()?, one)))
        {
            let table = one.database.keys.slot(slot);
            one.bytes += table.memory_usage(MEASURED_KEYS_MAX, &mut 0).saturating_sub(table.bytes());
        }
    }

    /// Moves the keys of flushed databases to `garbage`, except for one that `is_read` still.
    pub fn take_flushed(&mut self, garbage: &mut LazyFreeQueue, is_read: impl Fn(KeyspaceId) -> bool) {
        self.flushed
            .extract_if(.., |one| !is_read(one.database.id))
            .flat_map(|one| one.database.keys.into_tables())
            .for_each(|table| garbage.push_slot(table));
    }

    /// Shows another core's table in the selected database, for reading only.
    pub fn borrow_table(&mut self, slot: Slot, mut table: SlotTable) {
        self.exchange_uncounted(slot, &mut table);
        self.displaced.insert(slot, table);
    }

    /// Removes a table that [`Databases::borrow_table`] added.
    pub fn return_table(&mut self, slot: Slot) -> SlotTable {
        let mut table = self.displaced.remove(&slot).expect("the table is borrowed");
        self.exchange_uncounted(slot, &mut table);
        table
    }

    /// Whether `key` is in a borrowed table.
    pub fn is_borrowed(&self, key: &[u8]) -> bool {
        !self.displaced.is_empty() && self.displaced.contains_key(&base::key_slot(key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Value;

    fn with_keys(filled: &[DbIndex]) -> Databases {
        let mut databases = Databases::new();
        for db in filled {
            databases.select(*db);
            databases.set(Slot::ZERO, db.to_string().as_bytes(), Value::Int(1), None);
        }
        databases.select(0);
        databases
    }

    #[test]
    fn looking_into_empty_databases_makes_one_keyspace() {
        let mut databases = with_keys(&[0]);
        for db in 1..100 {
            databases.select(db);
            databases.select(0);
        }
        assert_eq!((databases.each().count(), databases.in_use()), (2, vec![0]));
    }

    #[test]
    fn keys_of_hidden_slots_are_found_only_by_name_until_they_are_shown() {
        let mut databases = with_keys(&[3]);
        databases.hide_slots([Slot::ZERO].into_iter());
        for db in [5, 6, 0] {
            databases.select(db);
            databases.set(Slot::ZERO, b"late", Value::Int(1), Some(1));
        }
        assert_eq!((databases.sum(Keyspace::len), databases.sum(Keyspace::expires_len)), (0, 0));
        assert!(databases.iter().next().is_none() && databases.random_key(&mut || 0).is_none());
        assert_eq!(databases.expire_slice(2, 64, &mut |_, _| ()).expired, 0);
        assert!(databases.get_in(5, Slot::ZERO, b"late").is_some());
        assert_eq!((databases.total_in_slot(Slot::ZERO), databases.in_use()), (4, vec![0, 3, 5, 6]));
        databases.hide_slots(iter::empty());
        assert_eq!((databases.sum(Keyspace::len), databases.sum(Keyspace::expires_len)), (4, 3));
        assert_eq!(databases.expire_slice(2, 64, &mut |_, _| ()).expired, 1);
    }

    #[test]
    fn an_id_follows_its_keys_through_a_swap_and_a_flush() {
        let mut databases = with_keys(&[0, 3]);
        let id = databases.selected_id();
        databases.swap(0, 3);
        databases.swap(7, 3);
        assert!(databases.get(Slot::ZERO, b"3").is_some() && databases.get_in(7, Slot::ZERO, b"0").is_some());
        databases.select(7);
        databases.flush_selected();
        assert_eq!(databases.in_use(), [0]);
        assert!(databases.by_id(0, id).unwrap().get(Slot::ZERO, b"0").is_some());
        databases.take_flushed(&mut LazyFreeQueue::new(), |_| false);
        assert!(databases.by_id(0, id).is_none());
    }
}
