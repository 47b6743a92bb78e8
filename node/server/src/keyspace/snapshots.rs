//! The snapshots of this core's keys that are being written.
//!
//! Each snapshot has a reader (a file or a replica) that pulls its bytes in time slices. Several snapshots of different
//! moments can be in progress. `storage::snapshots` begins them and produces their bytes.
//!
//! A snapshot must save the old value of a key before the key changes. Data commands do that by themselves. All other
//! code that changes keys must call one of these, or the method of `Data` that does:
//!
//! - [`Snapshots::before_change`] before it changes one key;
//! - [`Snapshots::before_slot_change`] before it adds or removes a whole slot;
//! - [`Snapshots::before_flush`] before it deletes all keys;
//! - [`Snapshots::removed`] after it has removed an expired or evicted key.

use base::Slot;
use base::probe::{self, Mark};
use bytes::Bytes;
use rdb::SnapshotOps;
use store::{Databases, EntryRef, KeyspaceId, LazyFreeQueue, SlotSet};

use crate::keyspace::long_replies::LongReplies;

/// Identifies a snapshot in progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SnapshotId(u64);

impl SnapshotId {
    /// Its number among the core's snapshots.
    pub fn number(self) -> u64 {
        self.0
    }
}

/// What FLUSHALL, or a slot that leaves, does to a snapshot in progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnFlush {
    /// The snapshot is useless now: the next pull returns [`Pull::Cancelled`]. A slot is written before it leaves.
    Cancel,
    /// The snapshot ends without the keys not written yet. Its reader gets their deletion after it.
    Truncate,
}

/// What a snapshot contains.
pub struct SnapshotOptions {
    /// The slots; `None` for all.
    pub slots: Option<SlotSet>,
    /// Additional auxiliary fields, after those that every RDB file has.
    pub aux: Vec<(&'static str, Vec<u8>)>,
    /// The source code of each function library.
    pub functions: Vec<Bytes>,
    /// What FLUSHALL does to it.
    pub on_flush: OnFlush,
}

/// The state of a snapshot after a pull.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pull {
    /// There are more bytes.
    More,
    /// These were the last bytes.
    Done,
    /// The snapshot was cancelled, by FLUSHALL or because it is no longer wanted.
    Cancelled,
}

/// A snapshot in progress.
struct Active {
    id: SnapshotId,
    snapshot: Box<dyn SnapshotOps>,
    on_flush: OnFlush,
    /// The last keyspace that existed when it began.
    last_keyspace: KeyspaceId,
    cancelled: bool,
    /// A flush, or the removal of a slot, has taken keys that it had not written.
    omits_keys: bool,
    /// It was a flush.
    is_flushed: bool,
    /// The size of the buffer into which its reader pulls.
    buffer_bytes: usize,
}

/// All snapshots in progress on a core.
#[derive(Default)]
pub struct Snapshots {
    active: Vec<Active>,
    last_id: u64,
    /// Those of single keys.
    pub(super) replies: LongReplies,
}

impl Snapshots {
    /// Adds a snapshot that begins now.
    pub fn begin(
        &mut self,
        keys: &Databases,
        snapshot: Box<dyn SnapshotOps>,
        on_flush: OnFlush,
    ) -> SnapshotId {
        self.last_id += 1;
        let id = SnapshotId(self.last_id);
        self.active.push(Active {
            id,
            snapshot,
            on_flush,
            last_keyspace: keys.last_id(),
            cancelled: false,
            omits_keys: false,
            is_flushed: false,
            buffer_bytes: 0,
        });
        id
    }

    /// Removes a snapshot, complete or not.
    pub fn end(&mut self, id: SnapshotId, garbage: &mut LazyFreeQueue) {
        self.active.extract_if(.., |active| active.id == id).for_each(|active| active.snapshot.end(garbage));
    }

    /// The snapshot, to produce its next bytes into a buffer of this size; `None` if it is cancelled or was removed.
    pub fn wanted(&mut self, id: SnapshotId, buffer_bytes: usize) -> Option<&mut dyn SnapshotOps> {
        let active = self.active.iter_mut().find(|active| active.id == id && !active.cancelled)?;
        active.buffer_bytes = buffer_bytes;
        Some(&mut *active.snapshot)
    }

    /// Whether there are any.
    #[inline]
    pub fn is_active(&self) -> bool {
        !self.active.is_empty() || !self.replies.is_empty()
    }

    /// Whether any may still read this keyspace.
    pub fn reads(&self, id: KeyspaceId) -> bool {
        self.active.iter().any(|active| id <= active.last_keyspace) || self.replies.reads(id)
    }

    /// Call this before anything but a data command changes, creates or removes `key`.
    pub fn before_change(&mut self, keys: &Databases, slot: Slot, key: &[u8]) {
        self.active.iter_mut().for_each(|active| active.snapshot.before_change(keys, slot, key));
        self.replies.before_change(keys, key);
    }

    /// Call this before reading keys of `slot`, or of any slot, in a way that removes expired ones.
    pub fn before_read(&mut self, keys: &Databases, slot: Option<Slot>, now_ms: u64) {
        self.replies.before_read(keys, slot, now_ms);
    }

    /// Call this before replacing or removing all keys of `slot` at once.
    pub fn before_slot_change(&mut self, keys: &Databases, slot: Slot) {
        for active in &mut self.active {
            probe::mark(Mark::SlotLeavesDuringSnapshot);
            match active.on_flush {
                OnFlush::Cancel => active.snapshot.write_slot(keys, slot),
                OnFlush::Truncate => {
                    active.omits_keys |= keys.total_in_slot(slot) > 0;
                    active.snapshot.skip_slot(slot);
                }
            }
        }
        self.replies.before_slot_change(keys, Some(slot));
    }

    /// Writes the keys of `slot` to the snapshots that would keep them if it left.
    pub fn write_slot(&mut self, keys: &Databases, slot: Slot) {
        for active in self.active.iter_mut().filter(|active| active.on_flush == OnFlush::Cancel) {
            active.snapshot.write_slot(keys, slot);
        }
    }

    /// Call this before replacing keys in a way that the readers of the snapshots do not learn of.
    pub fn write_all(&mut self, keys: &Databases) {
        for active in self.active.iter_mut().filter(|active| active.on_flush == OnFlush::Truncate) {
            active.snapshot.step(keys, usize::MAX);
        }
    }

    /// Call this before deleting all keys.
    pub fn before_flush(&mut self, keys: &Databases) {
        self.replies.before_slot_change(keys, None);
        for active in &mut self.active {
            probe::mark(Mark::FlushDuringSnapshot);
            active.cancelled |= active.on_flush == OnFlush::Cancel;
            (active.omits_keys, active.is_flushed) = (true, true);
            active.snapshot.skip_all();
        }
    }

    /// Whether [`Snapshots::before_flush`] would cancel any.
    pub fn would_flush_cancel(&self) -> bool {
        self.active.iter().any(|active| active.on_flush == OnFlush::Cancel)
    }

    /// Whether a snapshot lacks keys that were flushed or removed with their slot. It is right only together with their deletion.
    pub fn omits_keys(&self, id: SnapshotId) -> bool {
        self.active.iter().any(|active| active.id == id && active.omits_keys)
    }

    /// Whether a flush is among the causes of that.
    pub fn is_flushed(&self, id: SnapshotId) -> bool {
        self.active.iter().any(|active| active.id == id && active.is_flushed)
    }

    /// Call this with an entry that was removed because it expired or was evicted.
    pub fn removed(&mut self, keys: &Databases, entry: EntryRef<'_>) {
        self.replies.removed(keys, entry);
    }

    /// Whether the snapshot is in progress and not cancelled.
    pub fn is_wanted(&self, id: SnapshotId) -> bool {
        self.active.iter().any(|active| active.id == id && !active.cancelled)
    }

    /// The number of keys written so far, and the total number of keys of the snapshot.
    pub fn progress(&self, id: SnapshotId) -> (u64, u64) {
        self.active.iter().find(|active| active.id == id).map_or((0, 0), |active| active.snapshot.progress())
    }

    /// Bytes held in memory for the readers of all snapshots.
    pub fn buffered_bytes(&self) -> usize {
        self.active.iter().map(|active| active.snapshot.backlog() + active.buffer_bytes).sum()
    }
}
