//! The steps of active expiry and lazy freeing. `writes::expiry` runs them.

use std::time::{Duration, Instant};

use base::Slot;
use base::probe;
use commands::Class;
use store::types::Hash;
use store::{DbIndex, EntryRef, Keyspace};

use crate::keyspace::Data;

/// Maximum fields of one hash to delete at once.
const FIELDS: usize = 256;

/// Keys, or parts of large collections, to free between two looks at the clock (`LazyFreeQueue::free_some`).
const FREE_STEP: usize = 8;

impl Data {
    /// The database in which active expiry goes on. They take turns.
    pub fn next_to_sweep(&self) -> Option<DbIndex> {
        let count = self.keys.span();
        let mut in_turn = (0..count).map(|ahead| ((self.swept_db + ahead) % count) as DbIndex);
        in_turn.find(|db| self.keys.of(*db).is_some_and(Keyspace::may_expire))
    }

    /// Frees removed entries for about `limit`. Returns whether nothing is left.
    pub fn free_slice(&mut self, limit: Duration) -> bool {
        let start = Instant::now();
        while self.has_garbage() && start.elapsed() < limit {
            self.free_garbage(FREE_STEP);
        }
        !self.has_garbage()
    }

    /// Whether removed keys still count for `maxmemory`.
    #[inline]
    pub fn has_garbage(&self) -> bool {
        !self.garbage.is_empty() || self.keys.has_unmeasured()
    }

    /// Frees so many `steps` of them. Those that a snapshot keeps are measured instead, and then count no longer.
    pub fn free_garbage(&mut self, steps: usize) {
        self.garbage.free_some(steps);
        self.keys.measure_flushed();
    }

    /// Whether active expiry is on, and may find something.
    pub fn expires_actively(&self) -> bool {
        self.active_expire && self.deletes_expired_keys() && self.keys.any(Keyspace::may_expire)
    }

    /// Lets active expiry go on in the next database.
    pub fn skip_swept_database(&mut self) {
        self.swept_db += 1;
    }

    /// A step has swept `db`. The next one `stays` there, or goes on.
    pub fn note_swept(&mut self, db: DbIndex, stays: bool) {
        self.swept_db = usize::from(db) + usize::from(!stays);
    }

    /// Tells the long replies of an entry that a sweep has removed.
    pub fn note_removed(&mut self, entry: EntryRef<'_>) {
        self.snapshots.removed(&self.keys, entry);
    }

    /// Deletes expired fields of the hash at `key`, records the effects, and returns the fields if there were any.
    pub fn expire_fields(&mut self, slot: Slot, key: &[u8], now_ms: u64) -> Option<Vec<Vec<u8>>> {
        self.before_key_change(slot, key);
        let mut entry = self.keys.get_mut(slot, key);
        let hash = entry.as_mut().and_then(|entry| entry.get_mut::<Hash>())?;
        let mut fields = Vec::new();
        hash.expire_fields(now_ms, probe::limit(FIELDS, 2), |field| fields.push(field.to_vec()));
        if fields.is_empty() {
            // A time slice may find the same hash several times.
            return None;
        }
        let empty = hash.is_empty();
        if let Some(entry) = entry.filter(|_| empty) {
            entry.remove();
        }
        self.effects.reset();
        self.effects.wrote(key, Class::Hash, "hexpired");
        self.effects.name_fields(&fields);
        if empty {
            self.effects.notify(key, Class::Generic, "del");
        }
        Some(fields)
    }
}
