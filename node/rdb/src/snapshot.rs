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
//! A large value is written in several steps. While such a record is *open*, its value must not change at
//! all. `before_change` completes it. The same is necessary before expired keys and fields are removed, even by
//! a read; see [`SnapshotOps::before_read`].
//!
//! The databases are written one after another. An old value of another database is preceded by its number.
//!
//! Each key of a slot is visited exactly once, even if the table grows or shrinks meanwhile; see
//! [`Table::walk`](store::table::Table::walk).

use std::cmp::Reverse;
use std::collections::HashMap;

use base::Slot;
use base::probe::{self, Mark};
use store::table::walk_place;
use store::types::{Hash, Limits, Set};
use store::{Databases, DbIndex, EntryRef, KeyspaceId, SlotSet};

use crate::crc64;
use crate::writer::Writer;

/// The output format of a snapshot.
pub trait Format {
    /// The progress of writing a record.
    type Progress: Default;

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

    /// Writes the data after the last record.
    fn end(&mut self, out: &mut Writer);

    /// Whether a checksum of all bytes is needed.
    fn has_checksum(&self) -> bool;

    /// Writes the final bytes. `checksum` covers all bytes before, or is 0 if no checksum is needed.
    fn seal(&self, checksum: u64, out: &mut Vec<u8>);
}

/// The operations on a snapshot that do not depend on its format. Single keys are those of the selected database.
pub trait SnapshotOps {
    /// Writes until `limit` bytes are waiting or everything is written. Returns true if there is more to write.
    fn step(&mut self, keys: &Databases, limit: usize) -> bool;

    /// Moves up to `max` waiting bytes to `out`.
    fn take(&mut self, max: usize, out: &mut Vec<u8>);

    /// Tries to reach a point at which records of another snapshot may follow: completes the open record, and moves the
    /// waiting bytes to `out`, but only about `max`. Returns whether it got there. The next record then names its database.
    fn reach_boundary(&mut self, keys: &Databases, max: usize, out: &mut Vec<u8>) -> bool;

    /// Whether everything is written and taken.
    fn is_done(&self) -> bool;

    /// Number of bytes waiting to be taken, including old values of changed keys.
    fn backlog(&self) -> usize;

    /// Number of keys written so far, and number of keys at the start.
    fn progress(&self) -> (u64, u64);

    /// Must be called before `key` is modified, created or removed.
    fn before_change(&mut self, keys: &Databases, slot: Slot, key: &[u8]);

    /// Must be called before a command reads keys of `slot` (`None`: of any slot) at `now_ms`, because
    /// reading removes expired keys and fields.
    fn before_read(&mut self, keys: &Databases, slot: Option<Slot>, now_ms: u64);

    /// Must be called with an entry that was removed because it expired or was evicted. The snapshot may omit
    /// such a key but must not contain an incomplete record.
    fn removed(&mut self, keys: &Databases, slot: Slot, entry: EntryRef<'_>);

    /// Writes the remaining keys of `slot` immediately.
    fn write_slot(&mut self, keys: &Databases, slot: Slot);

    /// Must be called before all keys of `slot` are replaced or removed at once. The snapshot omits those
    /// that are not written yet.
    fn skip_slot(&mut self, keys: &Databases, slot: Slot);

    /// Like [`SnapshotOps::skip_slot`], for all slots.
    fn skip_all(&mut self, keys: &Databases);
}

/// A snapshot in progress. See the module documentation.
pub struct Snapshot<F: Format> {
    format: F,
    /// The databases that are not complete. The last one is being written.
    parts: Vec<Part>,
    /// Its current slot.
    walk: Option<Walk<F::Progress>>,
    /// The database of the last record, if the reader knows it.
    selected: Option<DbIndex>,
    noted_limits: Limits,
    out: Writer,
    /// Records that are written after the open one is complete.
    deferred: Writer,
    stage: Stage,
    checksum: u64,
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
    keys_to_skip: HashMap<Slot, Set>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Records,
    /// Everything is written but not all of it is taken.
    Ended,
    /// Everything is taken.
    Sealed,
}

struct Walk<P> {
    slot: Slot,
    /// Keys below this position are written or in `todo`. `None` means all keys.
    next: Option<u64>,
    /// The next keys to write, in reverse order.
    todo: Vec<Box<[u8]>>,
    /// The progress of the last key in `todo`, if it is partly written.
    open: Option<P>,
}

/// Maximum number of recorded keys per slot to store in a listpack, which needs little memory.
const NOTED_PACKED: usize = 16;

impl<F: Format> Snapshot<F> {
    /// Starts a snapshot of the current keys in `slots`. If `compress` is set, strings are compressed.
    pub fn new(mut format: F, keys: &Databases, slots: SlotSet, compress: bool) -> Snapshot<F> {
        let (mut parts, mut count, mut first) = (Vec::new(), 0, (0, 0));
        for (db, id) in keys.ids() {
            let Some(keys) = keys.by_id(id) else { continue };
            // A slot that is empty now has nothing to write, whatever it gets later.
            let mut slots_left = SlotSet::new();
            for slot in keys.slots_with_keys().filter(|slot| slots.contains(*slot)) {
                slots_left.set(slot, true);
                count += keys.slot_len(slot) as u64;
                if db == 0 {
                    first = (first.0 + keys.slot_len(slot), first.1 + keys.slot_expires(slot));
                }
            }
            parts.push(Part { id, db, slots_left, keys_to_skip: HashMap::new() });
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
            selected: Some(0),
            noted_limits,
            out,
            deferred: Writer::new(compress),
            stage: Stage::Records,
            checksum: 0,
            keys_written: 0,
            keys_total: count,
        }
    }
}

impl<F: Format> SnapshotOps for Snapshot<F> {
    fn step(&mut self, keys: &Databases, limit: usize) -> bool {
        while self.stage == Stage::Records && self.out.len() < limit {
            if self.walk.is_none() && !self.begin_slot(keys) {
                self.format.end(&mut self.out);
                self.stage = Stage::Ended;
                break;
            }
            self.write_next(keys, limit);
        }
        self.stage == Stage::Records
    }

    fn take(&mut self, max: usize, out: &mut Vec<u8>) {
        let from = out.len();
        self.out.take(max, out);
        if self.format.has_checksum() {
            self.checksum = crc64::update(self.checksum, &out[from..]);
        }
        if self.stage == Stage::Ended && self.out.is_empty() {
            self.format.seal(self.checksum, out);
            self.stage = Stage::Sealed;
        }
    }

    fn reach_boundary(&mut self, keys: &Databases, max: usize, out: &mut Vec<u8>) -> bool {
        while self.open_key().is_some() && self.out.len() < max {
            self.write_next(keys, max);
        }
        self.take(max, out);
        let is_reached = self.open_key().is_none() && self.out.is_empty();
        if is_reached {
            self.selected = None;
        }
        is_reached
    }

    fn is_done(&self) -> bool {
        self.stage == Stage::Sealed
    }

    fn backlog(&self) -> usize {
        self.out.len() + self.deferred.len()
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
            if walk.open.is_some() && at + 1 == walk.todo.len() {
                return self.finish_open(keys);
            }
            walk.todo.remove(at);
            self.write_out_of_order(keys, part, slot, key);
        }
    }

    fn before_read(&mut self, keys: &Databases, slot: Option<Slot>, now_ms: u64) {
        let Some((open_slot, key)) = self.open_key() else { return };
        if slot.is_some_and(|slot| slot != open_slot) || !self.is_writing_selected(keys) {
            return;
        }
        let is_over = |at: Option<u64>| at.is_some_and(|at| at <= now_ms);
        let shrinks = keys.get(open_slot, key).is_some_and(|entry| {
            is_over(entry.expire_at()) || is_over(entry.get::<Hash>().and_then(Hash::next_expiry))
        });
        if shrinks {
            self.finish_open(keys);
        }
    }

    fn removed(&mut self, keys: &Databases, slot: Slot, entry: EntryRef<'_>) {
        if self.open_key() == Some((slot, entry.key())) && self.is_writing_selected(keys) {
            self.finish_open_as(entry);
        }
    }

    fn write_slot(&mut self, keys: &Databases, slot: Slot) {
        while self.walk.as_ref().is_some_and(|walk| walk.slot == slot) {
            self.write_next(keys, usize::MAX);
        }
        for index in 0..self.parts.len() {
            let part = &mut self.parts[index];
            let Some(keys) = keys.by_id(part.id).filter(|_| part.slots_left.contains(slot)) else { continue };
            part.slots_left.set(slot, false);
            let noted = part.keys_to_skip.remove(&slot);
            for entry in keys.slot(slot).iter() {
                if noted.as_ref().is_none_or(|noted| !noted.contains(entry.key())) {
                    self.write_whole(index, entry);
                }
            }
        }
    }

    fn skip_slot(&mut self, keys: &Databases, slot: Slot) {
        for part in &mut self.parts {
            part.slots_left.set(slot, false);
            part.keys_to_skip.remove(&slot);
        }
        if self.walk.as_ref().is_some_and(|walk| walk.slot == slot) {
            self.finish_open(keys);
            self.walk = None;
        }
    }

    fn skip_all(&mut self, keys: &Databases) {
        self.finish_open(keys);
        self.walk = None;
        self.parts.clear();
    }
}

impl<F: Format> Snapshot<F> {
    fn is_writing_selected(&self, keys: &Databases) -> bool {
        self.parts.last().is_some_and(|part| part.id == keys.selected_id())
    }

    fn begin_slot(&mut self, keys: &Databases) -> bool {
        while let Some(part) = self.parts.last_mut() {
            let mut from = 0;
            while let Some((slot, keys)) = part.slots_left.next(from).zip(keys.by_id(part.id)) {
                part.slots_left.set(slot, false);
                if keys.slot_len(slot) > 0 {
                    self.walk = Some(Walk { slot, next: Some(0), todo: Vec::new(), open: None });
                    return true;
                }
                part.keys_to_skip.remove(&slot);
                from = slot.index();
            }
            self.parts.pop();
        }
        false
    }

    /// Writes the next record or a part of it. If no key is left to write, selects more keys or completes the slot.
    fn write_next(&mut self, keys: &Databases, limit: usize) {
        let (Some(walk), Some(part)) = (&mut self.walk, self.parts.last_mut()) else { return };
        let Some(keys) = keys.by_id(part.id) else {
            self.walk = None;
            return;
        };
        if let Some(key) = walk.todo.last() {
            let Some(entry) = keys.get(walk.slot, key) else {
                // The key has expired or was evicted.
                walk.todo.pop();
                return;
            };
            if walk.open.is_none() && self.selected.replace(part.db) != Some(part.db) {
                self.format.select(part.db, &mut self.out);
            }
            let mut progress = walk.open.take().unwrap_or_default();
            let room = limit.saturating_sub(self.out.len());
            if self.format.record(entry, &mut progress, room, &mut self.out) {
                self.complete_record();
            } else {
                walk.open = Some(progress);
            }
        } else if let Some(next) = walk.next {
            let noted = part.keys_to_skip.get(&walk.slot);
            let todo = &mut walk.todo;
            walk.next = keys.walk_slot(walk.slot, next, &mut |entry| {
                if noted.is_none_or(|noted| !noted.contains(entry.key())) {
                    todo.push(entry.key().into());
                }
            });
        } else {
            part.keys_to_skip.remove(&walk.slot);
            self.walk = None;
        }
    }

    /// Records that `key` must be skipped. Returns false if it was recorded before.
    fn skip_key(&mut self, part: usize, slot: Slot, key: &[u8]) -> bool {
        self.parts[part].keys_to_skip.entry(slot).or_insert_with(Set::packed).add(key, &self.noted_limits)
    }

    /// Writes the record of a key out of order.
    fn write_out_of_order(&mut self, keys: &Databases, part: usize, slot: Slot, key: &[u8]) {
        if let Some(entry) = keys.get(slot, key) {
            probe::mark(Mark::SnapshotSavesOldValue);
            self.write_whole(part, entry);
        }
    }

    /// Writes a whole record immediately. It is queued after the open record.
    fn write_whole(&mut self, part: usize, entry: EntryRef<'_>) {
        let out = if self.open_key().is_some() { &mut self.deferred } else { &mut self.out };
        let db = self.parts[part].db;
        if self.selected.replace(db) != Some(db) {
            self.format.select(db, out);
        }
        self.format.record(entry, &mut F::Progress::default(), usize::MAX, out);
        out.limit_slack();
        self.keys_written += 1;
    }

    fn open_key(&self) -> Option<(Slot, &[u8])> {
        let walk = self.walk.as_ref().filter(|walk| walk.open.is_some())?;
        Some((walk.slot, walk.todo.last()?))
    }

    fn finish_open(&mut self, keys: &Databases) {
        if let Some((slot, key)) = self.open_key() {
            let keys = self.parts.last().and_then(|part| keys.by_id(part.id));
            let entry = keys.and_then(|keys| keys.get(slot, key)).expect("an open record's key is there");
            self.finish_open_as(entry);
        }
    }

    fn finish_open_as(&mut self, entry: EntryRef<'_>) {
        probe::mark(Mark::SnapshotCompletesRecord);
        let open = self.walk.as_mut().and_then(|walk| walk.open.take());
        let mut progress = open.expect("asked only while a record is open");
        self.format.record(entry, &mut progress, usize::MAX, &mut self.out);
        self.complete_record();
    }

    fn complete_record(&mut self) {
        if let Some(walk) = &mut self.walk {
            walk.todo.pop();
            walk.open = None;
        }
        self.keys_written += 1;
        self.out.append(&mut self.deferred);
    }
}
