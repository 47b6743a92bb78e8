//! Point-in-time snapshots of a keyspace, written while the keyspace changes.
//!
//! A fork would freeze the memory. But it costs a second process, a pause to copy the page tables and, in the
//! worst case, twice the memory. Instead, the snapshot visits slot by slot, a few keys at a time. Before a
//! command changes a key that is not written yet, the caller must call [`SnapshotOps::before_change`]. This writes the
//! old value at once and records the key, so that it is skipped later. Keys that did not exist are recorded
//! too. The recorded keys of a slot are freed when the slot is done.
//!
//! So a snapshot needs memory for the bytes that are written but not yet taken by the reader, and for the
//! recorded keys of slots that are not done. The reader controls the speed, because [`SnapshotOps::step`] only
//! fills the next portion. But old values are added whenever clients write. [`SnapshotOps::backlog`] returns the
//! number of waiting bytes.
//!
//! A large value is written in several steps, from a [`Frozen`] copy. Its record is *open* meanwhile. `before_change`
//! only freezes such a value, and its record is the next to be opened.
//!
//! The databases are written one after another. An old value of another database is preceded by its number.
//!
//! Each key of a slot is visited exactly once, even if the table grows or shrinks meanwhile; see
//! [`Table::walk`](store::table::Table::walk).

use std::cell::Cell;
use std::cmp::Reverse;
use std::collections::{HashMap, VecDeque};

use base::Slot;
use base::probe::{self, Mark};
use store::table::walk_place;
use store::types::{Limits, Set};
use store::{Databases, DbIndex, EntryRef, Frozen, KeyspaceId, LazyFreeQueue, SlotSet};

use crate::writer::Writer;

/// The output format of a snapshot.
pub trait Format {
    /// The progress of writing a record.
    type Progress: Default;

    /// The checksum of the bytes so far.
    type Checksum: Default;

    /// Writes the header, which selects database 0. `keys` and `expires` are its numbers of keys and of keys that expire.
    fn begin(&mut self, keys: u64, expires: u64, out: &mut Writer);

    /// Writes that the next records belong to another database.
    fn select(&self, db: DbIndex, out: &mut Writer);

    /// Writes about `limit` more bytes of a key's record. Returns true when the record is complete.
    fn record(
        &self,
        entry: EntryRef<'_>,
        progress: &mut Self::Progress,
        limit: usize,
        out: &mut Writer,
    ) -> bool;

    /// Called after the last record if keys are missing, because they were removed before their turn.
    fn note_omission(&self, _out: &mut Writer) {}

    /// Writes the data after the last record.
    fn end(&mut self, out: &mut Writer);

    /// Adds the next bytes of the output to `checksum`.
    fn add_to(&self, checksum: &mut Self::Checksum, bytes: &[u8]);

    /// Writes the final bytes. All bytes before them were added to `checksum`.
    fn seal(&self, checksum: &Self::Checksum, out: &mut Vec<u8>);
}

/// The operations on a snapshot that do not depend on its format. Single keys are those of the selected database.
pub trait SnapshotOps {
    /// Writes until `limit` bytes are waiting or everything is written, or less if a record takes long to produce them.
    /// Returns true if there is more to write.
    fn step(&mut self, keys: &Databases, limit: usize) -> bool;

    /// Moves up to `max` waiting bytes to `out`.
    fn take(&mut self, max: usize, out: &mut Vec<u8>);

    /// Tries to reach a point at which records of another snapshot may follow: completes the open record, and moves the
    /// waiting bytes to `out`, but only about `max`. Returns whether it got there. The next record then names its database.
    fn reach_boundary(&mut self, max: usize, out: &mut Vec<u8>) -> bool;

    /// Whether everything is written and taken.
    fn is_done(&self) -> bool;

    /// Number of bytes waiting to be taken, including old values of changed keys.
    fn backlog(&self) -> usize;

    /// Number of keys written so far, and number of keys at the start.
    fn progress(&self) -> (u64, u64);

    /// Must be called before `key` is modified, created or removed. Otherwise the snapshot may omit a removed key,
    /// which is allowed if it has expired or was evicted.
    fn before_change(&mut self, keys: &Databases, slot: Slot, key: &[u8]);

    /// Hands over the frozen values that are written.
    fn release(&mut self, garbage: &mut LazyFreeQueue);

    /// Ends the snapshot, complete or not, and hands over all its frozen values.
    fn end(self: Box<Self>, garbage: &mut LazyFreeQueue);

    /// Writes or freezes the remaining keys of `slot` immediately.
    fn write_slot(&mut self, keys: &Databases, slot: Slot);

    /// Must be called before all keys of `slot` are replaced or removed at once. The snapshot omits those
    /// that are not written yet.
    fn skip_slot(&mut self, slot: Slot);

    /// Like [`SnapshotOps::skip_slot`], for all slots.
    fn skip_all(&mut self);
}

/// A snapshot in progress. See the module documentation.
pub struct Snapshot<F: Format> {
    format: F,
    /// The databases that are not complete. The last one is being written.
    parts: Vec<Part>,
    /// Its current slot.
    walk: Option<Walk>,
    /// The value of the record that is partly written.
    open: Option<(Frozen, F::Progress)>,
    waiting: Waiting,
    written: Vec<Frozen>,
    /// The database of the last record, if the reader knows it.
    selected: Option<DbIndex>,
    noted_limits: Limits,
    out: Writer,
    /// Records that are written after the open one is complete.
    deferred: Writer,
    stage: Stage,
    checksum: F::Checksum,
    keys_written: u64,
    keys_total: u64,
}

/// The remaining work for one database.
struct Part {
    id: KeyspaceId,
    /// Its number when the snapshot began.
    db: DbIndex,
    /// Slots that are not started yet.
    slots_left: SlotSet,
    /// Keys to skip, for the current slot and slots that are not started yet.
    keys_to_skip: NotedKeys,
}

/// About the bytes that a set needs for a name besides its text.
const NOTED_OVERHEAD: usize = 24;

/// Names of keys by slot.
#[derive(Default)]
struct NotedKeys {
    /// Each set with an estimate of its memory. To measure that would take the longer the more it has.
    by_slot: HashMap<Slot, (Set, usize)>,
    bytes: usize,
}

impl NotedKeys {
    /// Returns false if it was noted before.
    fn add(&mut self, slot: Slot, key: &[u8], limits: &Limits) -> bool {
        let (set, bytes) = self.by_slot.entry(slot).or_insert_with(|| (Set::packed(), 0));
        let is_new = set.add(key, limits);
        if is_new {
            *bytes += key.len() + NOTED_OVERHEAD;
            self.bytes += key.len() + NOTED_OVERHEAD;
        }
        is_new
    }

    fn get(&self, slot: Slot) -> Option<&Set> {
        self.by_slot.get(&slot).map(|(set, _)| set)
    }

    fn remove(&mut self, slot: Slot) -> Option<Set> {
        let (set, bytes) = self.by_slot.remove(&slot)?;
        self.bytes -= bytes;
        Some(set)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Records,
    /// Everything is written but not all of it is taken.
    Ended,
    /// Everything is taken.
    Sealed,
}

struct Walk {
    slot: Slot,
    /// Keys below this position are written or in `todo`. `None` means all keys.
    next: Option<u64>,
    /// The next keys to write, in reverse order.
    todo: Vec<Box<[u8]>>,
}

/// The large values that were frozen before their turn.
#[derive(Default)]
struct Waiting {
    /// Each with the last estimate of its unshared bytes.
    values: VecDeque<(DbIndex, Frozen, Cell<usize>)>,
    /// The sum of the estimates.
    bytes: Cell<usize>,
    estimates: Cell<usize>,
}

impl Waiting {
    fn pop(&mut self) -> Option<(DbIndex, Frozen)> {
        let (db, value, bytes) = self.values.pop_front()?;
        *self.bytes.get_mut() -= bytes.get();
        Some((db, value))
    }

    /// Eviction asks for this before every write, so each call looks at only one of the values again.
    fn unshared_bytes(&self) -> usize {
        let turn = self.estimates.replace(self.estimates.get() + 1);
        if let Some((_, value, bytes)) = turn.checked_rem(self.values.len()).map(|at| &self.values[at]) {
            let others = self.bytes.get() - bytes.replace(value.unshared_bytes());
            self.bytes.set(others + bytes.get());
        }
        self.bytes.get()
    }
}

/// Maximum number of recorded keys per slot to store in a listpack, which needs little memory.
const NOTED_PACKED: usize = 16;

impl<F: Format> Snapshot<F> {
    /// Starts a snapshot of the current keys in `slots`. If `compress` is set, strings are compressed.
    pub fn new(mut format: F, keys: &Databases, slots: SlotSet, compress: bool) -> Snapshot<F> {
        let (mut parts, mut count, mut first) = (Vec::new(), 0, (0, 0));
        for (db, id) in keys.ids() {
            let Some(keys) = keys.by_id(db, id) else { continue };
            // A slot that is empty now has nothing to write, whatever it gets later.
            let mut slots_left = SlotSet::new();
            for slot in keys.slots_with_keys().filter(|slot| slots.contains(*slot)) {
                slots_left.set(slot, true);
                count += keys.slot_len(slot) as u64;
                if db == 0 {
                    first = (first.0 + keys.slot_len(slot), first.1 + keys.slot_expires(slot));
                }
            }
            parts.push(Part { id, db, slots_left, keys_to_skip: NotedKeys::default() });
        }
        let mut out = Writer::new(compress);
        format.begin(first.0 as u64, first.1 as u64, &mut out);
        parts.sort_by_key(|part| Reverse(part.db));
        let noted_limits =
            Limits { set_max_listpack_entries: NOTED_PACKED, set_max_intset_entries: 0, ..Limits::default() };
        Snapshot {
            format,
            parts,
            walk: None,
            open: None,
            waiting: Waiting::default(),
            written: Vec::new(),
            selected: Some(0),
            noted_limits,
            out,
            deferred: Writer::new(compress),
            stage: Stage::Records,
            checksum: F::Checksum::default(),
            keys_written: 0,
            keys_total: count,
        }
    }
}

impl<F: Format> SnapshotOps for Snapshot<F> {
    fn step(&mut self, keys: &Databases, limit: usize) -> bool {
        while self.stage == Stage::Records && self.out.len() < limit {
            if self.open.is_some() {
                self.write_open(limit);
                if self.open.is_some() {
                    break;
                }
            } else if let Some((db, value)) = self.waiting.pop() {
                self.select(db);
                self.open = Some((value, F::Progress::default()));
            } else if self.walk.is_some() || self.begin_slot(keys) {
                if let Some((db, entry)) = self.next_entry(keys) {
                    self.begin_record(db, entry, limit);
                }
            } else {
                if self.keys_written < self.keys_total {
                    self.format.note_omission(&mut self.out);
                }
                self.format.end(&mut self.out);
                self.stage = Stage::Ended;
            }
        }
        self.stage == Stage::Records
    }

    fn take(&mut self, max: usize, out: &mut Vec<u8>) {
        let from = out.len();
        self.out.take(max, out);
        self.format.add_to(&mut self.checksum, &out[from..]);
        if self.stage == Stage::Ended && self.out.is_empty() {
            self.format.seal(&self.checksum, out);
            self.stage = Stage::Sealed;
        }
    }

    fn reach_boundary(&mut self, max: usize, out: &mut Vec<u8>) -> bool {
        if self.out.len() < max {
            self.write_open(max);
        }
        self.take(max, out);
        let is_reached = self.open.is_none() && self.out.is_empty();
        if is_reached {
            self.selected = None;
        }
        is_reached
    }

    fn is_done(&self) -> bool {
        self.stage == Stage::Sealed
    }

    fn backlog(&self) -> usize {
        let open = self.open.as_ref().map_or(0, |(value, _)| value.unshared_bytes());
        let noted: usize = self.parts.iter().map(|part| part.keys_to_skip.bytes).sum();
        self.out.len() + self.deferred.len() + open + self.waiting.unshared_bytes() + noted
    }

    fn progress(&self) -> (u64, u64) {
        (self.keys_written, self.keys_total)
    }

    fn before_change(&mut self, keys: &Databases, slot: Slot, key: &[u8]) {
        let Some(part) = self.parts.iter().rposition(|part| part.id == keys.selected_id()) else { return };
        let in_walk =
            part + 1 == self.parts.len() && self.walk.as_ref().is_some_and(|walk| walk.slot == slot);
        if !in_walk {
            if self.parts[part].slots_left.contains(slot) && self.skip_key(part, slot, key) {
                self.write_out_of_order(keys, part, slot, key);
            }
            return;
        }
        let Some(walk) = &mut self.walk else { return };
        if walk.next.is_some_and(|next| walk_place(key) >= next) {
            if self.skip_key(part, slot, key) {
                self.write_out_of_order(keys, part, slot, key);
            }
        } else if let Some(at) = walk.todo.iter().position(|waiting| &waiting[..] == key) {
            walk.todo.remove(at);
            self.write_out_of_order(keys, part, slot, key);
        }
    }

    fn release(&mut self, garbage: &mut LazyFreeQueue) {
        self.written.drain(..).for_each(|value| value.release(garbage));
    }

    fn end(mut self: Box<Self>, garbage: &mut LazyFreeQueue) {
        self.written.extend(self.open.take().map(|(value, _)| value));
        self.written.extend(self.waiting.values.drain(..).map(|(_, value, _)| value));
        self.release(garbage);
    }

    fn write_slot(&mut self, keys: &Databases, slot: Slot) {
        while self.walk.as_ref().is_some_and(|walk| walk.slot == slot) {
            if let Some((db, entry)) = self.next_entry(keys) {
                self.keep(db, entry);
            }
        }
        for index in 0..self.parts.len() {
            let part = &mut self.parts[index];
            let Some(keys) = keys.by_id(part.db, part.id).filter(|_| part.slots_left.contains(slot)) else {
                continue;
            };
            part.slots_left.set(slot, false);
            let noted = part.keys_to_skip.remove(slot);
            for entry in keys.slot(slot).iter() {
                if noted.as_ref().is_none_or(|noted| !noted.contains(entry.key())) {
                    self.keep(self.parts[index].db, entry);
                }
            }
        }
    }

    fn skip_slot(&mut self, slot: Slot) {
        for part in &mut self.parts {
            part.slots_left.set(slot, false);
            part.keys_to_skip.remove(slot);
        }
        if self.walk.as_ref().is_some_and(|walk| walk.slot == slot) {
            self.walk = None;
        }
    }

    fn skip_all(&mut self) {
        self.walk = None;
        self.parts.clear();
    }
}

impl<F: Format> Snapshot<F> {
    fn begin_slot(&mut self, keys: &Databases) -> bool {
        while let Some(part) = self.parts.last_mut() {
            let mut from = 0;
            while let Some((slot, keys)) = part.slots_left.next(from).zip(keys.by_id(part.db, part.id)) {
                part.slots_left.set(slot, false);
                if keys.slot_len(slot) > 0 {
                    self.walk = Some(Walk { slot, next: Some(0), todo: Vec::new() });
                    return true;
                }
                part.keys_to_skip.remove(slot);
                from = slot.index();
            }
            self.parts.pop();
        }
        false
    }

    /// Takes the next key of the walk. If none is left, selects more keys or completes the slot.
    fn next_entry<'a>(&mut self, keys: &'a Databases) -> Option<(DbIndex, EntryRef<'a>)> {
        let (walk, part) = (self.walk.as_mut()?, self.parts.last_mut()?);
        let Some(keys) = keys.by_id(part.db, part.id) else {
            self.walk = None;
            return None;
        };
        if let Some(key) = walk.todo.pop() {
            // The key may have expired, or been evicted.
            return Some((part.db, keys.get(walk.slot, &key)?));
        }
        if let Some(next) = walk.next {
            let noted = part.keys_to_skip.get(walk.slot);
            let todo = &mut walk.todo;
            walk.next = keys.walk_slot(walk.slot, next, &mut |entry| {
                if noted.is_none_or(|noted| !noted.contains(entry.key())) {
                    todo.push(entry.key().into());
                }
            });
        } else {
            part.keys_to_skip.remove(walk.slot);
            self.walk = None;
        }
        None
    }

    /// Records that `key` must be skipped. Returns false if it was recorded before.
    fn skip_key(&mut self, part: usize, slot: Slot, key: &[u8]) -> bool {
        self.parts[part].keys_to_skip.add(slot, key, &self.noted_limits)
    }

    /// Writes the record of a key out of order.
    fn write_out_of_order(&mut self, keys: &Databases, part: usize, slot: Slot, key: &[u8]) {
        if let Some(entry) = keys.get(slot, key) {
            probe::mark(Mark::SnapshotSavesOldValue);
            self.keep(self.parts[part].db, entry);
        }
    }

    /// Keeps the present value of a key: a large one frozen, and others as a record that follows the open one.
    fn keep(&mut self, db: DbIndex, entry: EntryRef<'_>) {
        if Frozen::is_needed_for(entry) {
            probe::mark(Mark::SnapshotFreezesOldValue);
            return self.waiting.values.push_back((db, Frozen::of(entry), Cell::new(0)));
        }
        self.select(db);
        let out = if self.open.is_some() { &mut self.deferred } else { &mut self.out };
        self.format.record(entry, &mut F::Progress::default(), usize::MAX, out);
        out.limit_slack();
        self.keys_written += 1;
    }

    /// Names the database of the next record, if the reader does not know it.
    fn select(&mut self, db: DbIndex) {
        if self.selected.replace(db) != Some(db) {
            self.format.select(db, if self.open.is_some() { &mut self.deferred } else { &mut self.out });
        }
    }

    /// Writes a record until `limit` bytes are waiting. It stays open if that is not all.
    fn begin_record(&mut self, db: DbIndex, entry: EntryRef<'_>, limit: usize) {
        self.select(db);
        let mut progress = F::Progress::default();
        if self.format.record(entry, &mut progress, limit.saturating_sub(self.out.len()), &mut self.out) {
            self.keys_written += 1;
        } else {
            self.open = Some((Frozen::of(entry), progress));
        }
    }

    /// Continues the open record until `limit` bytes are waiting.
    fn write_open(&mut self, limit: usize) {
        let room = limit.saturating_sub(self.out.len());
        let complete = self
            .open
            .take_if(|(value, progress)| self.format.record(value.view(), progress, room, &mut self.out));
        if let Some((value, _)) = complete {
            self.written.push(value);
            self.keys_written += 1;
            self.out.append(&mut self.deferred);
        }
    }
}
