//! One index on one core: a number for each document, and a column for each field.
//!
//! A column finds the documents with some value, and also knows the values of each document. With the second a document
//! is removed without its old content, and a condition is checked for one document.
//!
//! - `terms`: the column of TEXT and TAG. `numbers`: that of NUMERIC and GEO.
//! - `vectors`, `graph`: that of VECTOR, and HNSW.
//! - `rows`: a table that grows without being copied.

mod graph;
mod numbers;
mod rows;
mod terms;
mod vectors;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use base::Slot;
pub(crate) use numbers::Numbers;
use roaring::RoaringBitmap;
use store::{Keyspace, SlotSet};
pub(crate) use terms::{GAP, Terms};
pub(crate) use vectors::{Probe, Vectors, exact_distance};

use crate::Error;
use crate::document::{Cell, Document};
use crate::schema::{Definition, Kind};
use crate::text::Bytes;

/// The number of a document. It stays the same while the key exists, and is used again afterwards.
pub(crate) type DocId = u32;

/// The slot of a key in two bytes, and the key. So the documents of a slot are neighbours.
type Name = Arc<[u8]>;

/// What is known of a document apart from its fields.
#[derive(Clone, Default)]
pub(crate) struct Doc {
    name: Name,
    /// [`Index::version`] when it was added.
    pub(crate) added: u64,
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

/// How far the reading of a slot is.
enum Scan {
    /// Its documents are read again, from this name on.
    Documents(Bytes),
    /// Its keys are read, from this cursor on.
    Keys(u64),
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
    docs: Vec<Doc>,
    free: Vec<DocId>,
    /// The numbers in use.
    pub(crate) all: RoaringBitmap,
    pub(crate) columns: Vec<Column>,
    /// The number of words in all documents.
    pub(crate) total_length: u64,
    /// It grows with each change.
    pub(crate) version: u64,
    pub(crate) failures: Failures,
    timed: BTreeSet<(u64, DocId)>,
    /// The slots that must be read again, without the one in `scanning`.
    doubted: SlotSet,
    scanning: Option<(Slot, Scan)>,
    /// Whether no slot is left to read. Each write needs this for each index, and searching `doubted` would be too slow.
    is_complete: bool,
}

fn name_of(slot: Slot, key: &[u8]) -> Bytes {
    let mut name = Bytes::from_slice(&slot.number().to_be_bytes());
    name.extend_from_slice(key);
    name
}

impl Index {
    pub(crate) fn new(definition: Definition) -> Index {
        let columns = definition.fields.iter().map(|field| {
            let values = match field.kind {
                Kind::Text { .. } => {
                    Values::Terms(Terms::new((!field.has("NOSTEM")).then_some(definition.language)))
                }
                Kind::Tag { .. } => Values::Terms(Terms::new(None)),
                Kind::Numeric => Values::Numbers(Numbers::new(1)),
                Kind::Geo => Values::Numbers(Numbers::new(2)),
                Kind::Vector(options) => Values::Vectors(Box::new(Vectors::new(options))),
            };
            Column { values, present: RoaringBitmap::new() }
        });
        let mut index = Index {
            columns: columns.collect(),
            definition: Arc::new(definition),
            ids: BTreeMap::new(),
            docs: Vec::new(),
            free: Vec::new(),
            all: RoaringBitmap::new(),
            total_length: 0,
            version: 0,
            failures: Failures::default(),
            timed: BTreeSet::new(),
            doubted: SlotSet::new(),
            scanning: None,
            is_complete: false,
        };
        index.doubt_all_slots();
        index
    }

    /// Its definition.
    pub fn definition(&self) -> &Arc<Definition> {
        &self.definition
    }

    /// The keys of its documents, with their slots.
    pub fn keys(&self) -> impl Iterator<Item = (Slot, &[u8])> {
        self.all.iter().map(|id| (self.doc(id).slot(), self.doc(id).key()))
    }

    /// The tags of a field, of the documents that `may_read` allows.
    ///
    /// # Errors
    /// It is no field of tags.
    pub fn tags(&self, field: &[u8], may_read: &dyn Fn(&[u8]) -> bool) -> Result<Vec<Vec<u8>>, Error> {
        let (at, field) = self.definition.field(field).ok_or_else(|| error!("No such field"))?;
        let (Kind::Tag { .. }, Some(terms)) = (field.kind, self.terms(at)) else {
            return Err(error!("Not a tag field"));
        };
        let visible = terms
            .beginning_with(b"")
            .filter(|(_, id)| terms.docs(*id).iter().any(|doc| may_read(self.doc(doc).key())));
        Ok(visible.map(|(tag, _)| tag.to_vec()).collect())
    }

    pub(crate) fn doc(&self, id: DocId) -> &Doc {
        &self.docs[id as usize]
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

    /// Makes the index agree with a key.
    pub(crate) fn refresh(&mut self, keys: &Keyspace, slot: Slot, key: &[u8], now_ms: u64) {
        if !self.definition.covers(key) {
            return;
        }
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
            (Some(id), None) => {
                self.set(id, self.columns.iter().map(|_| Cell::Missing).collect(), None);
                self.ids.remove(&std::mem::take(&mut self.docs[id as usize]).name);
                self.all.remove(id);
                self.free.push(id);
            }
            (id, Some((cells, valid_until_ms))) => {
                let id = id.unwrap_or_else(|| self.add(name[..].into()));
                self.set(id, cells, valid_until_ms);
            }
        }
    }

    fn add(&mut self, name: Name) -> DocId {
        let id = self.free.pop().unwrap_or_else(|| {
            self.docs.push(Doc::default());
            self.docs.len() as DocId - 1
        });
        self.docs[id as usize] = Doc { name: name.clone(), added: self.version + 1, ..Doc::default() };
        self.ids.insert(name, id);
        self.all.insert(id);
        id
    }

    fn set(&mut self, id: DocId, cells: Vec<Cell>, valid_until_ms: Option<u64>) {
        self.version += 1;
        let (doc, mut length, mut peak) = (&mut self.docs[id as usize], 0, 0);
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

    pub(crate) fn doubt_slot(&mut self, slot: Slot) {
        self.doubted.set(slot, true);
        self.is_complete = false;
        self.scanning.take_if(|(scanned, _)| *scanned == slot);
    }

    pub(crate) fn doubt_all_slots(&mut self) {
        (self.doubted, self.is_complete, self.scanning) = (SlotSet::full(), false, None);
    }

    /// Whether it has read all slots.
    pub fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// The number of keys in the slots that it has still to read.
    pub(crate) fn unread_keys(&self, keys: &Keyspace) -> usize {
        let slots = self.doubted.iter().chain(self.scanning.as_ref().map(|(slot, _)| *slot));
        slots.map(|slot| keys.slot_len(slot)).sum()
    }

    /// Reads a few keys that have expired, or that are in a slot in doubt. Returns false if there are none, so that the
    /// index agrees with the keys. [`crate::Indexes::catch_up`] must come first.
    pub fn scan(&mut self, keys: &Keyspace, now_ms: u64) -> bool {
        if let Some((_, id)) = self.timed.first().copied().filter(|(at_ms, _)| *at_ms <= now_ms) {
            let doc = self.doc(id).clone();
            self.refresh(keys, doc.slot(), doc.key(), now_ms);
            return true;
        }
        let Some((slot, scan)) = self.scanning.take().or_else(|| self.begin_slot(keys)) else { return false };
        let next = match scan {
            Scan::Documents(start) => match self.first_name(&start) {
                Some(mut name) => {
                    self.refresh(keys, slot, &name[2..], now_ms);
                    name.push(0);
                    Some(Scan::Documents(name))
                }
                None => Some(Scan::Keys(0)),
            },
            Scan::Keys(cursor) => {
                let mut refresh = |entry: &store::Entry| self.refresh(keys, slot, entry.key(), now_ms);
                Some(keys.scan_slot(slot, cursor, &mut refresh)).filter(|next| *next != 0).map(Scan::Keys)
            }
        };
        self.scanning = next.map(|next| (slot, next));
        true
    }

    /// The first name from `start` on, in the same slot.
    fn first_name(&self, start: &[u8]) -> Option<Bytes> {
        let (name, _) = self.ids.range::<[u8], _>((Bound::Included(start), Bound::Unbounded)).next()?;
        (name[..2] == start[..2]).then(|| name[..].into())
    }

    /// The next slot in doubt that has keys or documents.
    fn begin_slot(&mut self, keys: &Keyspace) -> Option<(Slot, Scan)> {
        let mut from = 0;
        while let Some(slot) = self.doubted.next(from) {
            self.doubted.set(slot, false);
            from = slot.index();
            let start = slot.number().to_be_bytes();
            if keys.slot_len(slot) > 0 || !self.ids.is_empty() && self.first_name(&start).is_some() {
                return Some((slot, Scan::Documents(name_of(slot, b""))));
            }
        }
        self.is_complete = true;
        None
    }

    /// The number of vectors that are not in their graph yet. Until then each search compares them one by one.
    pub(crate) fn unlinked_vectors(&self) -> u64 {
        let count = |column: &Column| {
            if let Values::Vectors(vectors) = &column.values { vectors.unlinked().len() } else { 0 }
        };
        self.columns.iter().map(count).sum()
    }

    pub(crate) fn has_work(&self) -> bool {
        !self.is_complete() || self.unlinked_vectors() > 0
    }

    pub(crate) fn link_vector(&mut self) {
        for column in &mut self.columns {
            if let Values::Vectors(vectors) = &mut column.values {
                vectors.link_next();
            }
        }
    }

    /// Frees a small part of a dropped index. Returns true if the rest can be dropped quickly.
    pub(crate) fn drain(&mut self) -> bool {
        const COUNT: usize = 64;
        let mut is_empty = self.docs.is_empty();
        for _ in 0..COUNT {
            (_, _, _) = (self.ids.pop_last(), self.docs.pop(), self.timed.pop_last());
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
