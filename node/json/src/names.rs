//! The names of the children of an object, by index and by text.

use std::hash::BuildHasher;

use base::shared::{Shared, SharedVec};
use compact_str::CompactString;
use foldhash::fast::RandomState;
use hashbrown::HashTable;

/// An object with this many names spreads them over [`TABLES`] tables, so that a change after a clone copies only one.
const SPREAD_FROM: usize = if cfg!(test) { 4 } else { 8192 };
const TABLES: usize = 256;

#[derive(Clone)]
pub(crate) struct Names {
    list: SharedVec<CompactString>,
    /// Indexes into `list`.
    tables: Vec<Shared<HashTable<u32>>>,
    hasher: RandomState,
}

impl Names {
    pub(crate) fn new() -> Names {
        Names { list: SharedVec::default(), tables: vec![Shared::default()], hasher: RandomState::default() }
    }

    pub(crate) fn get(&self, at: usize) -> &str {
        &self.list[at]
    }

    pub(crate) fn index_of(&self, name: &str) -> Option<usize> {
        let (table, hash) = self.place(name);
        self.tables[table].find(hash, |at| self.get(*at as usize) == name).map(|at| *at as usize)
    }

    /// Adds a new name at the end.
    pub(crate) fn push(&mut self, name: &str) {
        assert!(self.index_of(name).is_none(), "an object has each name once");
        if self.list.len() == SPREAD_FROM && self.tables.len() == 1 {
            self.tables = Vec::from_iter((0..TABLES).map(|_| Shared::default()));
            (0..SPREAD_FROM).for_each(|at| self.link(at));
        }
        self.list.push(name.into());
        self.link(self.list.len() - 1);
    }

    /// Removes a name. The last one takes its place.
    pub(crate) fn swap_remove(&mut self, at: usize) {
        let last = self.list.len() - 1;
        self.unlink(last);
        if at == last {
            self.list.pop();
        } else {
            self.unlink(at);
            self.list.swap_remove(at);
            self.link(at);
        }
    }

    /// The table and the hash of a name. A table itself uses the lowest and the highest bits.
    fn place(&self, name: &str) -> (usize, u64) {
        let hash = self.hasher.hash_one(name);
        ((hash >> 32) as usize & (self.tables.len() - 1), hash)
    }

    fn link(&mut self, at: usize) {
        let (table, hash) = self.place(self.get(at));
        self.tables[table]
            .insert_unique(hash, at as u32, |at| self.hasher.hash_one(&*self.list[*at as usize]));
    }

    fn unlink(&mut self, at: usize) {
        let (table, hash) = self.place(self.get(at));
        self.tables[table].find_entry(hash, |own| *own as usize == at).expect("each name is linked").remove();
    }
}
