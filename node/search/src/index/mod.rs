//! One index on one core: a number for each document, and a column for each field.
//!
//! A column finds the documents with some value, and also knows the values of each document. With the second a document
//! is removed without its old content, and a condition is checked for one document.
//!
//! - `terms`: the column of TEXT and TAG. `numbers`: that of NUMERIC and GEO.
//! - `dictionary`: the sorted terms. `postings`, `packed`: the documents of each, with its places in them.
//! - `table`: what is kept by number. `union`: collects documents. `tags`: lists the tags of a field.
//! - `vectors`: that of VECTOR, and HNSW.

mod dictionary;
mod numbers;
mod packed;
mod postings;
mod table;
mod tags;
mod terms;
mod union;
mod vectors;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use base::Slot;
pub(crate) use dictionary::head;
pub(crate) use numbers::{NumberEntry, Numbers};
pub(crate) use packed::Ascending;
pub(crate) use postings::{Cursor, Term};
use roaring::RoaringBitmap;
use store::{Keyspace, SlotSet};
use table::Table;
pub use tags::TagCursor;
pub(crate) use terms::{FIELD_PLACES, TEXT_PLACES, TermId, Terms};
pub(crate) use union::Union;
pub(crate) use vectors::{Goal, Near, Probe, Vectors, Walk, exact_distance};

use crate::Error;
use crate::document::{Cell, Document};
use crate::schema::{Definition, Kind};
use crate::text::Bytes;

/// The number of a document. It stays the same while the key exists, and is used again afterwards.
pub(crate) type DocId = u32;

/// How many documents with neighbouring numbers share an entry of [`Index::changes`].
const GROUP: DocId = 128;

/// The slot of a key in two bytes, and the key. So the documents of a slot are neighbours.
type Name = Arc<[u8]>;

/// What is known of a document apart from its fields.
#[derive(Clone, Default)]
pub(crate) struct Doc {
    name: Name,
    /// [`Index::version`] when it was added.
    pub(crate) added: u64,
    /// The same for its last change.
    changed: u64,
    /// See [`Document::valid_until_ms`].
    valid_until_ms: Option<u64>,
    /// The number of its words.
    pub(crate) length: u32,
    /// How often its most frequent word occurs in a field.
    pub(crate) peak: u32,
}

impl Doc {
    pub(crate) fn key(&self) -> &[u8] {
        &self.name[2..]
    }

    fn has_hash_tag(&self) -> bool {
        base::hash_tag(self.key()).len() < self.key().len()
    }

    pub(crate) fn slot(&self) -> Slot {
        Slot::new(u16::from_be_bytes([self.name[0], self.name[1]])).expect("a name begins with a slot")
    }
}

pub(crate) enum Values {
    Terms(Terms),
    Numbers(Numbers),
    Vectors(Box<Vectors>),
}

pub(crate) struct Column {
    pub(crate) values: Values,
    /// The documents that have the field.
    pub(crate) present: RoaringBitmap,
}

/// The documents that did not fit the schema.
#[derive(Clone, Default)]
pub(crate) struct Failures {
    pub(crate) count: u64,
    /// The time in unix ms, the key and the cause.
    pub(crate) last: Option<(u64, Vec<u8>, String)>,
}

/// An index on the keys of one core.
pub struct Index {
    definition: Arc<Definition>,
    ids: BTreeMap<Name, DocId>,
    docs: Table<Doc>,
    /// The numbers in use.
    pub(crate) all: RoaringBitmap,
    pub(crate) columns: Vec<Column>,
    /// The number of words in all documents.
    pub(crate) total_length: u64,
    /// The number of keys with a hash tag. Only the others are spread evenly over the slots.
    pub(crate) tagged: u64,
    /// It grows with each change.
    pub(crate) version: u64,
    pub(crate) failures: Failures,
    timed: BTreeSet<(u64, DocId)>,
    /// For each [`GROUP`], the version of its last change.
    changes: Vec<u64>,
    /// The documents that are still to be removed. That takes much longer than deleting their keys, so it is done in steps.
    pub(crate) gone: RoaringBitmap,
}

fn name_of(slot: Slot, key: &[u8]) -> Bytes {
    let mut name = Bytes::from(&slot.number().to_be_bytes());
    name.extend_from_slice_copy(key);
    name
}

impl Index {
    pub(crate) fn new(definition: Definition) -> Index {
        let columns = definition.fields.iter().map(|field| {
            let values = match field.kind {
                Kind::Text { .. } => {
                    Values::Terms(Terms::of_words((!field.has("NOSTEM")).then_some(definition.language)))
                }
                Kind::Tag { .. } => Values::Terms(Terms::default()),
                Kind::Numeric => Values::Numbers(Numbers::new(1)),
                Kind::Geo => Values::Numbers(Numbers::new(2)),
                Kind::Vector(options) => Values::Vectors(Box::new(Vectors::new(options, definition.is_json))),
            };
            Column { values, present: RoaringBitmap::new() }
        });
        Index {
            columns: columns.collect(),
            definition: Arc::new(definition),
            ids: BTreeMap::new(),
            docs: Table::default(),
            all: RoaringBitmap::new(),
            total_length: 0,
            tagged: 0,
            version: 0,
            failures: Failures::default(),
            timed: BTreeSet::new(),
            changes: Vec::new(),
            gone: RoaringBitmap::new(),
        }
    }

    /// Its definition.
    pub fn definition(&self) -> &Arc<Definition> {
        &self.definition
    }

    /// The keys of its documents, with their slots.
    pub fn keys(&self) -> impl Iterator<Item = (Slot, &[u8])> {
        self.all.iter().map(|id| (self.doc(id).slot(), self.doc(id).key()))
    }

    #[inline]
    pub(crate) fn find_doc(&self, id: DocId) -> Option<&Doc> {
        self.docs.get(id)
    }

    #[inline]
    pub(crate) fn doc(&self, id: DocId) -> &Doc {
        self.find_doc(id).expect("the number is in use")
    }

    /// Whether a number that was in use has another document than at `version`, or none.
    #[inline]
    pub(crate) fn has_changed(&self, id: DocId, version: u64) -> bool {
        self.changes[(id / GROUP) as usize] > version
            && self.find_doc(id).is_none_or(|doc| doc.changed > version)
    }

    /// Adds the next few documents that were there at `version` and have changed since. Returns where to go on.
    pub(crate) fn add_changed(&self, version: u64, from: DocId, docs: &mut RoaringBitmap) -> Option<DocId> {
        let later = self.changes.get((from / GROUP) as usize..).filter(|_| self.version > version)?;
        let start = from + GROUP * later.iter().position(|changed| *changed > version)? as DocId;
        let is_changed = |doc: &Doc| doc.added <= version && doc.changed > version;
        docs.extend((start..start + GROUP).filter(|id| self.find_doc(*id).is_some_and(is_changed)));
        Some(start + GROUP)
    }

    pub(crate) fn id_of(&self, key: &[u8]) -> Option<DocId> {
        self.ids.get(&name_of(base::key_slot(key), key)[..]).copied()
    }

    pub(crate) fn terms(&self, field: usize) -> Option<&Terms> {
        if let Values::Terms(terms) = &self.columns[field].values { Some(terms) } else { None }
    }

    pub(crate) fn numbers(&self, field: usize) -> &Numbers {
        let Values::Numbers(numbers) = &self.columns[field].values else {
            unreachable!("the query has checked the type")
        };
        numbers
    }

    pub(crate) fn vectors(&self, field: usize) -> &Vectors {
        let Values::Vectors(vectors) = &self.columns[field].values else {
            unreachable!("the query has checked the type")
        };
        vectors
    }

    /// Makes the index agree with a key that has one of its prefixes.
    pub(crate) fn refresh(&mut self, keys: &Keyspace, slot: Slot, key: &[u8], now_ms: u64) {
        let read = Document::find(keys, self.definition.is_json, slot, key, now_ms).and_then(|document| {
            let cells = document.cells(&self.definition, key).map_err(|Error(cause)| {
                self.failures =
                    Failures { count: self.failures.count + 1, last: Some((now_ms, key.to_vec(), cause)) }
            });
            Some((cells.ok()??, document.valid_until_ms()))
        });
        let name = name_of(slot, key);
        match (self.ids.get(&name[..]).copied(), read) {
            (None, None) => {}
            (Some(id), None) => _ = self.gone.insert(id),
            (id, Some((cells, valid_until_ms))) => {
                let id = id.unwrap_or_else(|| self.add(name[..].into()));
                self.set(id, cells, valid_until_ms);
            }
        }
    }

    fn add(&mut self, name: Name) -> DocId {
        // So removal keeps up with any writer.
        self.remove_gone();
        let id = self.docs.add(Doc { name: name.clone(), added: self.version + 1, ..Doc::default() });
        self.changes.resize(self.changes.len().max((id / GROUP) as usize + 1), 0);
        self.ids.insert(name, id);
        self.all.insert(id);
        self.tagged += u64::from(self.doc(id).has_hash_tag());
        id
    }

    pub(crate) fn has_gone(&self) -> bool {
        !self.gone.is_empty()
    }

    /// Removes a document whose key is gone. Returns false if there is none.
    pub(crate) fn remove_gone(&mut self) -> bool {
        // The lowest is the first in its blocks of postings.
        let Some(id) = self.gone.min() else { return false };
        self.set(id, self.columns.iter().map(|_| Cell::Missing).collect(), None);
        self.tagged -= u64::from(self.doc(id).has_hash_tag());
        self.ids.remove(&self.docs.remove(id).expect("the number is in use").name);
        self.all.remove(id)
    }

    fn set(&mut self, id: DocId, cells: Vec<Cell>, valid_until_ms: Option<u64>) {
        self.version += 1;
        self.gone.remove(id);
        let (doc, mut length, mut peak) = (self.docs.get_mut(id).expect("the number is in use"), 0, 0);
        (doc.changed, self.changes[(id / GROUP) as usize]) = (self.version, self.version);
        if let Some(at_ms) = std::mem::replace(&mut doc.valid_until_ms, valid_until_ms) {
            self.timed.remove(&(at_ms, id));
        }
        self.timed.extend(valid_until_ms.map(|at_ms| (at_ms, id)));
        for ((column, cell), field) in self.columns.iter_mut().zip(cells).zip(&self.definition.fields) {
            _ = if matches!(cell, Cell::Missing) {
                column.present.remove(id)
            } else {
                column.present.insert(id)
            };
            match (&mut column.values, cell) {
                _ if field.has("NOINDEX") => {}
                (Values::Terms(terms), cell) => {
                    let (count, most) = terms.set(id, if let Cell::Terms(new) = &cell { new } else { &[] });
                    if let Kind::Text { .. } = field.kind {
                        (length, peak) = (length + count, peak.max(most));
                    }
                }
                (Values::Numbers(numbers), cell) => {
                    numbers.set(id, if let Cell::Numbers(new) = &cell { new } else { &[] })
                }
                (Values::Vectors(vectors), cell) => {
                    vectors.set(id, if let Cell::Vector(new) = &cell { Some(new) } else { None })
                }
            }
        }
        self.total_length = self.total_length + u64::from(length) - u64::from(doc.length);
        (doc.length, doc.peak) = (length, peak);
    }

    /// Like [`Index::refresh`], but only if the key is no document yet.
    pub(crate) fn adopt(&mut self, keys: &Keyspace, slot: Slot, key: &[u8], now_ms: u64) {
        if self.ids.get(&name_of(slot, key)[..]).is_none_or(|id| self.gone.contains(*id)) {
            self.refresh(keys, slot, key, now_ms);
        }
    }

    /// Reads the first document from the name `start` on again, if it is in one of `slots`. Returns where to go on.
    pub(crate) fn recheck(
        &mut self,
        keys: &Keyspace,
        slots: &SlotSet,
        start: &[u8],
        now_ms: u64,
    ) -> Option<Bytes> {
        let (_, id) = self.ids.range::<[u8], _>((Bound::Included(start), Bound::Unbounded)).next()?;
        let doc = self.doc(*id).clone();
        if !slots.contains(doc.slot()) {
            return Some(name_of(slots.next(doc.slot().index())?, b""));
        }
        self.refresh(keys, doc.slot(), doc.key(), now_ms);
        Some(doc.name.iter().copied().chain([0]).collect())
    }

    /// Removes a document that is gone, or reads one again that has expired. Returns false if there is none.
    pub(crate) fn settle(&mut self, keys: &Keyspace, now_ms: u64) -> bool {
        match self.timed.first() {
            Some((at_ms, id)) if *at_ms <= now_ms && !self.has_gone() => {
                let doc = self.doc(*id).clone();
                self.refresh(keys, doc.slot(), doc.key(), now_ms);
                self.remove_gone();
                true
            }
            _ => self.remove_gone(),
        }
    }

    /// The number of vectors that are not in their graph yet. Until then each search compares them one by one.
    pub(crate) fn unlinked_vectors(&self) -> u64 {
        let count = |column: &Column| {
            if let Values::Vectors(vectors) = &column.values { vectors.unlinked() } else { 0 }
        };
        self.columns.iter().map(count).sum()
    }

    /// Whether [`Index::link_vector`] has something to do.
    pub(crate) fn has_graph_work(&self) -> bool {
        self.columns
            .iter()
            .any(|column| matches!(&column.values, Values::Vectors(vectors) if vectors.has_work()))
    }

    pub(crate) fn link_vector(&mut self) {
        for column in &mut self.columns {
            if let Values::Vectors(vectors) = &mut column.values
                && vectors.has_work()
            {
                return vectors.link_next();
            }
        }
    }

    /// Frees a small part of a dropped index. Returns true if the rest can be dropped quickly.
    pub(crate) fn drain(&mut self) -> bool {
        const COUNT: usize = 64;
        let mut is_empty = self.ids.is_empty();
        for _ in 0..COUNT.div_ceil(self.columns.len()) {
            (_, _, _) = (self.ids.pop_last(), self.docs.drain(), self.timed.pop_last());
            for column in &mut self.columns {
                is_empty &= match &mut column.values {
                    Values::Terms(terms) => terms.drain(),
                    Values::Numbers(numbers) => numbers.drain(),
                    Values::Vectors(vectors) => vectors.drain(),
                };
            }
        }
        is_empty
    }
}
