//! The indexes of a core, their other names, and the work that keeps them equal to the keys.
//!
//! No work here grows with the number of indexes that it does not concern.
//!
//! - `pass`: reads whole slots.

mod pass;

use std::collections::{BTreeMap, BTreeSet, LinkedList};
use std::ops::Range;
use std::sync::Arc;

use json::Budget;
use pass::Pass;
use store::{Keyspace, SlotSet};

use crate::index::Index;
use crate::schema::Definition;
use crate::words::Words;
use crate::{Command, Error, Result};

/// The most indexes, and the most aliases.
const NAMES_MAX: usize = 10_000;

/// Whether one of the [`Indexes::commands`] makes an alias.
pub fn is_alias(command: &Command) -> bool {
    command[0] == b"FT.ALIASADD"
}

/// Indexes are numbered as they are made.
type IndexId = u64;

/// The indexes by their numbers, and which of them have work.
#[derive(Default)]
struct Members {
    all: BTreeMap<IndexId, Box<Index>>,
    /// Those with documents to remove, and those with vectors to link.
    shrinking: BTreeSet<IndexId>,
    linking: BTreeSet<IndexId>,
}

impl Members {
    /// `None` if the index was dropped.
    fn change<R>(&mut self, id: IndexId, change: impl FnOnce(&mut Index) -> R) -> Option<R> {
        let index = self.all.get_mut(&id)?;
        let result = change(index);
        self.shrinking.extend(index.has_gone().then_some(id));
        self.linking.extend(index.has_graph_work().then_some(id));
        Some(result)
    }

    fn first_in(&self, ids: Range<IndexId>) -> Option<IndexId> {
        self.all.range(ids.start..).next().map(|(id, _)| *id).filter(|id| ids.contains(id))
    }
}

/// All indexes of a core. They are about the keys of database 0.
#[derive(Default)]
pub struct Indexes {
    indexes: BTreeMap<Vec<u8>, IndexId>,
    members: Members,
    next_id: IndexId,
    aliases: BTreeMap<Vec<u8>, Vec<u8>>,
    /// Dropped indexes, which are freed in steps.
    dropped: LinkedList<Index>,
    /// The indexes that were made (true) or dropped, and of which the keyspace does not know that yet.
    news: Vec<(IndexId, Arc<Definition>, bool)>,
    /// How often documents have come or gone by whole slots.
    slot_changes: u64,
    /// The slots that wait for the next repair.
    doubted: Option<SlotSet>,
    repair: Option<Pass>,
    /// The indexes from this one on are new. They have a pass of their own, so that the others need not wait for them.
    first_unbuilt: IndexId,
    build: Option<Pass>,
    is_working: bool,
}

impl Indexes {
    /// Whether there is nothing to do for any index, now or after a write.
    #[inline]
    pub fn is_unused(&self) -> bool {
        self.indexes.is_empty() && self.news.is_empty() && self.dropped.is_empty()
    }

    /// Whether [`Indexes::work`] must be called from now on, until it returns false.
    #[inline]
    pub fn begin_work(&mut self, may_grow: bool) -> bool {
        let can_shrink = !self.dropped.is_empty()
            || !self.members.shrinking.is_empty()
            || self.doubted.is_some()
            || self.repair.as_ref().is_some_and(Pass::is_checking);
        let can_grow =
            self.repair.is_some() || self.first_unbuilt < self.next_id || !self.members.linking.is_empty();
        (can_shrink || can_grow && may_grow) && !std::mem::replace(&mut self.is_working, true)
    }

    /// A number that changes when documents come or go by whole slots, or the name stands for another index. A
    /// [`crate::Job`] must begin again then.
    pub fn generation(&self, name: &[u8]) -> u64 {
        self.slot_changes.rotate_left(32) ^ self.id_of(name).unwrap_or(IndexId::MAX)
    }

    fn id_of(&self, name: &[u8]) -> Option<IndexId> {
        self.indexes.get(name).or_else(|| self.indexes.get(self.aliases.get(name)?)).copied()
    }

    /// The index with this name or alias.
    pub fn get(&self, name: &[u8]) -> Option<&Index> {
        Some(&self.members.all[&self.id_of(name)?])
    }

    /// The prefixes of the index with this name, and those of the index with this alias.
    pub fn prefixes_of(&self, name: &[u8]) -> Vec<Vec<u8>> {
        let names = [name].into_iter().chain(self.aliases.get(name).map(Vec::as_slice));
        names
            .filter_map(|name| self.indexes.get(name))
            .flat_map(|id| self.members.all[id].definition().prefixes.clone())
            .collect()
    }

    /// The names of the indexes.
    pub fn names(&self) -> impl Iterator<Item = &[u8]> {
        self.indexes.keys().map(Vec::as_slice)
    }

    /// The commands that make all indexes and aliases.
    pub fn commands(&self) -> Vec<Command> {
        let aliases = self
            .aliases
            .iter()
            .map(|(alias, name)| vec![b"FT.ALIASADD".to_vec(), alias.clone(), name.clone()]);
        self.indexes
            .values()
            .map(|id| self.members.all[id].definition().command.clone())
            .chain(aliases)
            .collect()
    }

    /// Runs FT.CREATE, FT.ALTER, FT.DROPINDEX without DD, or a command for aliases.
    ///
    /// # Errors
    /// Nothing has changed then.
    pub fn define(&mut self, command: &[impl AsRef<[u8]>]) -> Result<()> {
        let all = Vec::from_iter(command.iter().map(AsRef::as_ref));
        let words = &mut Words(&all);
        let (verb, name) = (words.keyword("the command")?, words.next("the index")?);
        let is_full = |count: usize, what: &str| {
            (count < NAMES_MAX).then_some(()).ok_or(error!("ERR at most {NAMES_MAX} {what} are possible"))
        };
        match &verb[..] {
            "FT.CREATE" if self.indexes.contains_key(name) => return Err(error!("Index already exists")),
            "FT.CREATE" => is_full(self.indexes.len(), "indexes")
                .and(Definition::parse(&all))
                .map(|new| self.insert(new))?,
            "FT.ALTER" if words.take("SKIPINITIALSCAN") => return Err(Error::unsupported("SKIPINITIALSCAN")),
            "FT.ALTER" if words.take("SCHEMA") && words.take("ADD") => {
                let old = self.get(name).ok_or_else(|| error!("Unknown index name"))?;
                self.insert(old.definition().with_fields(words.0, &Budget::unlimited())?);
            }
            "FT.DROPINDEX" => {
                let name =
                    self.get(name).ok_or_else(|| error!("Unknown Index name"))?.definition().name().to_vec();
                self.aliases.retain(|_, target| *target != name);
                self.remove(&name);
            }
            "FT.ALIASADD" | "FT.ALIASUPDATE" => {
                let target =
                    Some(words.next("the index")?).filter(|target| self.indexes.contains_key(*target));
                let target =
                    target.ok_or_else(|| error!("Unknown index name (or name is an alias itself)"))?;
                if verb == "FT.ALIASADD" && self.aliases.contains_key(name) {
                    return Err(error!("Alias already exists"));
                }
                is_full(self.aliases.len(), "aliases")?;
                self.aliases.insert(name.to_vec(), target.to_vec());
            }
            "FT.ALIASDEL" => drop(self.aliases.remove(name).ok_or_else(|| error!("Alias does not exist"))?),
            _ => return Err(error!("ERR syntax error")),
        }
        Ok(())
    }

    fn insert(&mut self, definition: Definition) {
        self.remove(definition.name());
        self.indexes.insert(definition.name().to_vec(), self.next_id);
        let index = Box::new(Index::new(definition));
        self.news.push((self.next_id, index.definition().clone(), true));
        self.members.all.insert(self.next_id, index);
        self.next_id += 1;
    }

    fn remove(&mut self, name: &[u8]) {
        if let Some((id, index)) = self.indexes.remove(name).and_then(|id| self.members.all.remove_entry(&id))
        {
            index.definition().mark_dropped();
            self.news.push((id, index.definition().clone(), false));
            self.dropped.push_back(*index);
        }
    }

    /// Drops all indexes.
    pub fn clear(&mut self) {
        Vec::from_iter(self.indexes.keys().cloned()).iter().for_each(|name| self.remove(name));
        self.aliases.clear();
    }

    /// The name of the index that has this alias.
    pub fn target_of(&self, alias: &[u8]) -> Option<&Vec<u8>> {
        self.aliases.get(alias)
    }

    /// Reads the keys again that have changed since the last call. Whole slots, and the removal of documents, are left to
    /// [`Indexes::work`] and [`Indexes::scan`].
    pub fn catch_up(&mut self, keys: &mut Keyspace, now_ms: u64) {
        // It is another keyspace than before.
        if !keys.lists_changes() && !self.indexes.is_empty() {
            self.news =
                self.members.all.iter().map(|(id, index)| (*id, index.definition().clone(), true)).collect();
            (self.doubted, self.repair) = (Some(SlotSet::full()), None);
            (self.first_unbuilt, self.build) = (self.next_id, None);
            self.slot_changes += 1;
        }
        for (id, definition, listens) in std::mem::take(&mut self.news) {
            keys.set_listener(id, &definition.prefixes, listens);
        }
        let Some(changes) = keys.take_changes() else { return };
        self.slot_changes += u64::from(!changes.slots.is_empty());
        changes.slots.iter().for_each(|slot| self.doubted.get_or_insert_default().set(*slot, true));
        // A batch can write a few documents in turn, and each has only its last value by now.
        let mut seen = BTreeSet::new();
        for (slot, key) in changes.keys.iter().filter(|(_, key)| seen.insert(key)) {
            for id in keys.listeners(key) {
                self.members.change(id, |index| index.refresh(keys, *slot, key, now_ms));
            }
        }
    }

    /// Whether the index with this name or alias has no slots left to read.
    pub fn is_complete(&self, name: &[u8]) -> bool {
        self.id_of(name)
            .is_none_or(|id| id < self.first_unbuilt && self.doubted.is_none() && self.repair.is_none())
    }

    /// The number of keys in the slots that an index has still to read.
    pub(crate) fn unread_keys(&self, name: &[u8], keys: &Keyspace) -> usize {
        let Some(id) = self.id_of(name).filter(|_| !self.is_complete(name)) else { return 0 };
        let build = self.build.as_ref().filter(|build| build.indexes.contains(&id));
        let unread = keys.slots_with_keys().filter(|slot| {
            id >= self.first_unbuilt && build.is_none_or(|build| build.will_read(*slot))
                || self.repair.as_ref().is_some_and(|repair| repair.will_read(*slot))
                || self.doubted.as_ref().is_some_and(|doubted| doubted.contains(*slot))
        });
        unread.map(|slot| keys.slot_len(slot)).sum()
    }

    /// Does a small step of the work that a search of an index must wait for, after [`Indexes::catch_up`]. Returns false if
    /// there is none, so that the index agrees with the keys.
    pub fn scan(&mut self, name: &[u8], keys: &Keyspace, now_ms: u64) -> bool {
        self.id_of(name).is_some_and(|id| {
            self.members.change(id, |index| index.settle(keys, now_ms)) == Some(true)
                || self.repair(keys, now_ms, true)
                || id >= self.first_unbuilt && self.build(keys, now_ms)
        })
    }

    /// Does a small step of the background work, after [`Indexes::catch_up`]. Unless indexes `may_grow`, it only frees
    /// memory. Returns false if there is nothing to do.
    pub fn work(&mut self, keys: &Keyspace, now_ms: u64, may_grow: bool) -> bool {
        self.is_working = self.shrink()
            || self.repair(keys, now_ms, may_grow)
            || may_grow && (self.build(keys, now_ms) || self.link());
        self.is_working
    }

    /// Frees a document whose key is gone, or a part of a dropped index. Returns false if there is neither.
    pub fn shrink(&mut self) -> bool {
        if let Some(last) = self.dropped.back_mut() {
            if last.drain() {
                self.dropped.pop_back();
            }
            return true;
        }
        self.members.shrinking.pop_first().map(|id| self.members.change(id, Index::remove_gone)).is_some()
    }

    fn link(&mut self) -> bool {
        self.members.linking.pop_first().map(|id| self.members.change(id, Index::link_vector)).is_some()
    }

    fn repair(&mut self, keys: &Keyspace, now_ms: u64, may_grow: bool) -> bool {
        if self.repair.is_none() {
            self.repair = self.doubted.take().map(|slots| Pass::repair(slots, 0..self.next_id));
        }
        let Some(pass) = &mut self.repair else { return false };
        if !may_grow && !pass.is_checking() {
            // Slots that leave meanwhile must free their memory.
            return self
                .doubted
                .take()
                .map(|slots| *pass = Pass::repair(pass.add_unread(slots), 0..self.next_id))
                .is_some();
        }
        if !pass.step(&mut self.members, keys, now_ms) {
            self.repair = None;
        }
        true
    }

    fn build(&mut self, keys: &Keyspace, now_ms: u64) -> bool {
        if self.first_unbuilt == self.next_id {
            return false;
        }
        let pass = self.build.get_or_insert_with(|| Pass::build(self.first_unbuilt..self.next_id));
        if !pass.step(&mut self.members, keys, now_ms) {
            (self.first_unbuilt, self.build) = (pass.indexes.end, None);
        }
        true
    }
}
