//! What an export still has to send, and its encoding as commands.
//!
//! A key that has changed is *dirty*: it is sent again, whole. So a small key that is written a thousand times is sent
//! only a few times. That would never end for a large key, so it is sent from a frozen copy, and is *followed* from that
//! moment on: the commands that change it are queued, as for a replica. It becomes dirty again if it is replaced or
//! deleted, or if the queue grows larger than the keys themselves.
//!
//! Neither RESTORE nor DEL is sent, because the rules that Valkey recommends for `masteruser` forbid them.

use std::collections::{HashMap, HashSet};
use std::mem;

use base::key_slot;
use base::probe::{self, Mark};
use bytes::Bytes;
use cluster::SlotSet;
use resp::Reply;
use store::serialize::rewrite::{CommandBuilder, Rewriter};
use store::serialize::writer::Writer;
use store::{Databases, DbIndex, EntryRef, Frozen, LazyFreeQueue};

use crate::propagation::batch::select;

/// Bytes to encode before clients get to run. A key that needs more is large.
fn slice() -> usize {
    probe::limit(32 * 1024, 64)
}

/// Writes may be paused when at most this many keys are dirty.
const PAUSE_KEYS_MAX: usize = 64;

/// Writes may be paused when those keys and the queued changes have at most this many bytes.
const PAUSE_BYTES_MAX: usize = 256 * 1024;

/// A key with its database.
pub type Key = (DbIndex, Bytes);

/// The kind of server that gets the keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Peer {
    Ringmaster,
    Valkey,
    Redis,
}

/// The progress of encoding a large key. No other command may be sent until it is complete.
pub struct Encoding {
    key: Key,
    value: Frozen,
    rewriter: Rewriter,
    bytes: usize,
}

impl Encoding {
    pub fn release(self, garbage: &mut LazyFreeQueue) {
        self.value.release(garbage);
    }
}

/// The result of [`Outbox::encode`].
pub enum Encoded {
    Whole,
    /// [`Outbox::encode_more`] does the rest.
    Part(Encoding),
    /// The key does not exist or has expired.
    Gone,
}

/// What an export still has to send.
pub struct Outbox {
    pub(in crate::migration) slots: SlotSet,
    peer: Peer,
    dirty: HashSet<Key>,
    /// The followed keys, with about the bytes that it takes to send each. None of them is dirty.
    followed: HashMap<Key, usize>,
    followed_bytes: usize,
    /// The commands for followed keys. They can still be dropped.
    changes: Writer,
    /// The database in which they end, if there are any.
    changes_db: Option<DbIndex>,
    /// Their maximum size in bytes, however large the keys are.
    changes_max: usize,
    /// The commands that must be sent next.
    ready: Writer,
    /// The database in which they end.
    selected: DbIndex,
}

impl Outbox {
    pub fn new(slots: SlotSet, peer: Peer, changes_max: usize) -> Outbox {
        Outbox {
            slots,
            peer,
            dirty: HashSet::new(),
            followed: HashMap::new(),
            followed_bytes: 0,
            changes: Writer::new(false),
            changes_db: None,
            changes_max,
            ready: Writer::new(false),
            selected: 0,
        }
    }

    pub fn peer(&self) -> Peer {
        self.peer
    }

    /// The memory of the commands that are not sent yet, in bytes.
    pub fn buffered_bytes(&self) -> usize {
        self.changes.len() + self.ready.len()
    }

    /// A key of the export; `None` for one of another slot.
    fn key(&self, db: DbIndex, name: &[u8]) -> Option<Key> {
        self.slots.contains(key_slot(name)).then(|| (db, Bytes::copy_from_slice(name)))
    }

    /// Makes a key dirty, even if it is followed.
    pub fn send_again(&mut self, db: DbIndex, name: &[u8]) {
        let Some(key) = self.key(db, name) else { return };
        self.followed_bytes -= self.followed.remove(&key).unwrap_or(0);
        self.dirty.insert(key);
    }

    /// Queues a command that changes a key, if that is followed. Otherwise the key becomes dirty.
    pub fn add_change(&mut self, db: DbIndex, name: &[u8], record: &Reply) {
        if self.key(db, name).is_none_or(|key| !self.followed.contains_key(&key)) {
            return self.send_again(db, name);
        }
        probe::mark(Mark::ExportSendsChange);
        if self.changes_db.replace(db) != Some(db) {
            self.changes.raw(&select(db));
        }
        record.segments().for_each(|part| self.changes.raw(part.bytes()));
        self.changes.limit_slack();
        if self.changes.len() > self.followed_bytes.min(self.changes_max) {
            probe::mark(Mark::ExportDropsChanges);
            self.dirty.extend(self.followed.drain().map(|(key, _)| key));
            (self.changes, self.changes_db, self.followed_bytes) = (Writer::new(false), None, 0);
        }
    }

    /// Takes a RENAME. Within its slot, a followed key stays followed.
    pub fn rename(&mut self, db: DbIndex, from: &[u8], to: &[u8], record: &Reply) {
        self.send_again(db, to);
        if let Some((old, new)) = self.key(db, from).zip(self.key(db, to))
            && key_slot(from) == key_slot(to)
            && let Some(bytes) = self.followed.remove(&old)
        {
            self.dirty.remove(&new);
            self.followed.insert(new, bytes);
            self.add_change(db, to, record);
        }
        // The queue may be dropped, and then the target still has the old key.
        self.send_again(db, from);
    }

    /// Makes the queued changes the next commands to send, and takes the keys that must be sent again. Together they
    /// cover all writes so far.
    pub fn take_dirty(&mut self) -> HashSet<Key> {
        self.commit_changes();
        mem::take(&mut self.dirty)
    }

    /// Whether nothing has changed since it was encoded.
    pub fn is_empty(&self) -> bool {
        self.dirty.is_empty() && self.changes.is_empty()
    }

    /// Whether what is left can be sent during a short pause of writes.
    pub fn is_nearly_empty(&self, keys: &Databases) -> bool {
        let size = |(db, key): &Key| keys.get_in(*db, key_slot(key), key).map_or(0, EntryRef::memory_usage);
        self.dirty.len() <= probe::limit(PAUSE_KEYS_MAX, 0)
            && self.changes.len() + self.dirty.iter().map(size).sum::<usize>() <= PAUSE_BYTES_MAX
    }

    fn commit_changes(&mut self) {
        self.ready.append(&mut self.changes);
        self.selected = self.changes_db.take().unwrap_or(self.selected);
    }

    /// Moves up to `max` bytes of the next commands to `out`. Returns whether there are more.
    pub fn take_ready(&mut self, max: usize, out: &mut Vec<u8>) -> bool {
        self.ready.take(max, out);
        !self.ready.is_empty()
    }

    /// Adds a key to the next commands, for the first time or `again`. `entry` is its value, unless it is gone. Nothing is
    /// added if the key is followed, or if it was written before its first turn and goes with the dirty keys.
    pub fn encode(&mut self, key: Key, entry: Option<EntryRef<'_>>, again: bool) -> Encoded {
        if self.followed.contains_key(&key) || !again && self.dirty.contains(&key) {
            return Encoded::Whole;
        }
        self.dirty.remove(&key);
        // Some of them may be from when this key was followed.
        self.commit_changes();
        if mem::replace(&mut self.selected, key.0) != key.0 {
            self.ready.raw(&select(key.0));
        }
        // A string begins with SET, which replaces any value.
        if again && entry.is_none_or(|entry| entry.string().is_none()) {
            CommandBuilder::of("SET").bytes(&key.1).text("").write(&mut self.ready);
            CommandBuilder::of("GETDEL").bytes(&key.1).write(&mut self.ready);
        }
        let Some(entry) = entry else { return Encoded::Gone };
        let mut rewriter =
            if self.peer == Peer::Valkey { Rewriter::for_valkey() } else { Rewriter::default() };
        let (bytes, is_whole) = self.add_slice(&mut rewriter, entry);
        if is_whole {
            if bytes > slice() {
                self.follow(key, bytes);
            }
            return Encoded::Whole;
        }
        probe::mark(Mark::ExportFreezesKey);
        let value = Frozen::of(entry);
        self.follow(key.clone(), bytes.max(value.bytes()));
        Encoded::Part(Encoding { key, value, rewriter, bytes })
    }

    /// Adds the next slice of a large key. Returns whether it is complete.
    pub fn encode_more(&mut self, encoding: &mut Encoding) -> bool {
        let (bytes, is_whole) = self.add_slice(&mut encoding.rewriter, encoding.value.view());
        encoding.bytes += bytes;
        if self.followed.get(&encoding.key).is_some_and(|estimate| *estimate < encoding.bytes) {
            self.follow(encoding.key.clone(), encoding.bytes);
        }
        is_whole
    }

    /// Returns the number of added bytes, and whether the key is complete.
    fn add_slice(&mut self, rewriter: &mut Rewriter, entry: EntryRef<'_>) -> (usize, bool) {
        let before = self.ready.len();
        let is_whole = rewriter.step(entry, slice(), &mut self.ready);
        self.ready.limit_slack();
        (self.ready.len() - before, is_whole)
    }

    fn follow(&mut self, key: Key, bytes: usize) {
        self.followed_bytes += bytes;
        self.followed_bytes -= self.followed.insert(key, bytes).unwrap_or(0);
    }
}
