//! The indexes of a core, their other names, and the work that keeps them equal to the keys.

use std::collections::BTreeMap;

use json::Budget;
use store::Keyspace;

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

/// All indexes of a core. They are about the keys of database 0.
#[derive(Default)]
pub struct Indexes {
    indexes: BTreeMap<Vec<u8>, Index>,
    aliases: BTreeMap<Vec<u8>, Vec<u8>>,
    /// Dropped indexes, which are freed in steps.
    dropped: Vec<Index>,
    /// The keyspace must be told which keys to list.
    has_new_prefixes: bool,
    /// See [`Indexes::generation`].
    generation: u64,
    /// Some index may have work for [`Indexes::work`].
    may_have_work: bool,
    is_working: bool,
}

impl Indexes {
    /// Whether there is nothing to do for any index, now or after a write.
    #[inline]
    pub fn is_unused(&self) -> bool {
        self.indexes.is_empty() && !self.has_new_prefixes && !self.may_have_work
    }

    /// Whether [`Indexes::work`] must be called from now on, until it returns false.
    #[inline]
    pub fn begin_work(&mut self, may_grow: bool) -> bool {
        self.may_have_work
            && (may_grow || !self.dropped.is_empty())
            && !std::mem::replace(&mut self.is_working, true)
    }

    /// A number that changes when documents come or go by whole slots, or an index is replaced. A [`crate::Job`] must
    /// begin again then.
    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// The index with this name or alias.
    pub fn get(&self, name: &[u8]) -> Option<&Index> {
        self.indexes.get(name).or_else(|| self.indexes.get(self.aliases.get(name)?))
    }

    /// The prefixes of the index with this name, and those of the index with this alias.
    pub fn prefixes_of(&self, name: &[u8]) -> Vec<Vec<u8>> {
        let names = [name].into_iter().chain(self.aliases.get(name).map(Vec::as_slice));
        names
            .filter_map(|name| self.indexes.get(name))
            .flat_map(|index| index.definition().prefixes.clone())
            .collect()
    }

    /// Like [`Indexes::get`], for [`Index::scan`].
    pub fn get_mut(&mut self, name: &[u8]) -> Option<&mut Index> {
        let alias = self.aliases.get(name).filter(|_| !self.indexes.contains_key(name));
        self.indexes.get_mut(alias.map_or(name, Vec::as_slice))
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
        self.indexes.values().map(|index| index.definition().command.clone()).chain(aliases).collect()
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
                self.dropped.extend(self.indexes.remove(&name));
                self.note_definitions();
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
        self.dropped.extend(self.indexes.insert(definition.name().to_vec(), Index::new(definition)));
        self.note_definitions();
    }

    fn note_definitions(&mut self) {
        (self.has_new_prefixes, self.may_have_work) = (true, true);
        self.generation += 1;
    }

    /// Drops all indexes.
    pub fn clear(&mut self) {
        if !self.indexes.is_empty() {
            self.dropped.extend(std::mem::take(&mut self.indexes).into_values());
            self.aliases.clear();
            self.note_definitions();
        }
    }

    /// The name of the index that has this alias.
    pub fn target_of(&self, alias: &[u8]) -> Option<&Vec<u8>> {
        self.aliases.get(alias)
    }

    /// Reads the keys again that have changed since the last call. Whole slots are left to [`Index::scan`].
    pub fn catch_up(&mut self, keys: &mut Keyspace, now_ms: u64) {
        // It is another keyspace than before.
        let is_replaced = !keys.lists_changes() && !self.indexes.is_empty();
        if is_replaced {
            self.indexes.values_mut().for_each(Index::doubt_all_slots);
            self.note_definitions();
        }
        if std::mem::take(&mut self.has_new_prefixes) {
            keys.list_changes(
                self.indexes.values().flat_map(|index| index.definition().prefixes.clone()).collect(),
            );
        }
        let Some(changes) = keys.take_changes() else { return };
        self.generation += u64::from(!changes.slots.is_empty());
        for index in self.indexes.values_mut() {
            changes.slots.iter().for_each(|slot| index.doubt_slot(*slot));
            changes.keys.iter().for_each(|(slot, key)| index.refresh(keys, *slot, key, now_ms));
            self.may_have_work |= index.has_work();
        }
    }

    /// Does a small step of the background work, after [`Indexes::catch_up`]. Unless indexes `may_grow`, it only frees
    /// memory. Returns false if there is nothing to do.
    pub fn work(&mut self, keys: &Keyspace, now_ms: u64, may_grow: bool) -> bool {
        if let Some(last) = self.dropped.last_mut() {
            if last.drain() {
                self.dropped.pop();
            }
        } else if !may_grow {
            self.is_working = false;
        } else if let Some(index) = self.indexes.values_mut().find(|index| !index.is_complete()) {
            index.scan(keys, now_ms);
        } else if let Some(index) = self.indexes.values_mut().find(|index| index.has_work()) {
            index.link_vector();
        } else {
            (self.may_have_work, self.is_working) = (false, false);
        }
        self.is_working
    }
}
