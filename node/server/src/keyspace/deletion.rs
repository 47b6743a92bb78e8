//! Deletes keys that no command named: expired and evicted keys one by one, and all keys of a slot.
//!
//! WATCH, client-side caching, blocked clients, replicas and the append-only file are notified as for a command.
//! Keyspace events exist for single keys only, as in Redis. FLUSHALL sends none, and neither does a slot that moves:
//! its keys are not deleted, but served elsewhere.

use std::time::{Duration, Instant};

use base::Slot;
use cluster::SlotSet;
use commands::Class;
use runtime::clock;
use runtime::log::notice;
use store::types::Hash;
use store::{DbIndex, Expired, SlotTable};

use crate::core::Core;

/// Cache lines of the key table to sweep between two looks at the clock.
const EXPIRE_LINES: usize = 64;

/// Another time slice of expiry is worthwhile if more than one key in this many had expired.
const EXPIRE_WORTH: usize = 10;

/// Maximum fields of one hash to delete at once.
const FIELDS: usize = 256;

/// Keys, or parts of large collections, to free between two looks at the clock (`LazyFreeQueue::free_some`).
const FREE_STEP: usize = 8;

impl Core {
    /// Handles the deletion of the expired `key` outside of a command.
    pub fn key_expired(&mut self, key: &[u8]) {
        self.telemetry.stats.expired_keys += 1;
        self.data.effects.reset();
        self.data.effects.expire(key);
        self.notify_key_events(None);
        self.propagate_expired(key);
    }

    /// Handles the deletion of the evicted `key`.
    pub fn key_evicted(&mut self, key: &[u8]) {
        self.telemetry.stats.evicted_keys += 1;
        self.data.effects.reset();
        self.data.effects.modified(key);
        self.data.effects.notify(key, Class::Evicted, "evicted");
        self.notify_key_events(None);
        let lazy = self.env.config().keyspace.lazyfree_lazy_eviction;
        self.propagate(&[if lazy { b"UNLINK" } else { &b"DEL"[..] }, key]);
    }

    /// Deletes the expired fields of the hash at `key`, and the hash if it is empty then.
    fn expire_fields(&mut self, slot: Slot, key: &[u8], now_ms: u64) {
        if self.migration.migrate.migrating_keys.holds_key(key) {
            // MIGRATE is encoding the hash, so it must not change.
            return;
        }
        self.data.snapshots.before_read(&self.data.keys, Some(slot), now_ms);
        let mut entry = self.data.keys.get_mut(slot, key);
        let Some(hash) = entry.as_mut().and_then(|entry| entry.get_mut::<Hash>()) else { return };
        let mut fields = Vec::new();
        hash.expire_fields(now_ms, FIELDS, |field| fields.push(field.to_vec()));
        if fields.is_empty() {
            // A time slice may find the same hash several times.
            return;
        }
        let empty = hash.is_empty();
        if let Some(entry) = entry.filter(|_| empty) {
            entry.remove();
        }
        self.telemetry.stats.expired_fields += fields.len() as u64;
        self.data.effects.reset();
        self.data.effects.wrote(key, Class::Hash, "hexpired");
        if empty {
            self.data.effects.notify(key, Class::Generic, "del");
        }
        self.notify_key_events(None);
        let words: Vec<&[u8]> =
            [b"HDEL", key].into_iter().chain(fields.iter().map(|field| &field[..])).collect();
        self.propagate(&words);
    }

    /// Removes the keys of `slots` and returns them, because another node serves these slots from now on. Watched keys
    /// count as changed even if they do not exist: they may be created on the other node, where this core does not see
    /// it.
    pub fn remove_slots(&mut self, slots: &SlotSet) -> Vec<(DbIndex, Slot, SlotTable)> {
        self.invalidate_slots(slots);
        self.watch.written_if(|watched| slots.contains(watched.slot));
        let mut taken = Vec::new();
        slots.iter().for_each(|slot| self.data.snapshots.before_slot_change(&self.data.keys, slot));
        for db in self.data.keys.in_use() {
            self.in_database(db, |core| {
                taken.extend(slots.iter().map(|slot| (db, slot, core.data.keys.take_slot(slot))))
            });
        }
        taken.retain(|(_, _, table)| !table.is_empty());
        self.data.dirty += taken.iter().map(|(_, _, table)| table.len() as u64).sum::<u64>();
        taken
    }

    /// Deletes the keys of `slots`, which another node serves.
    pub fn delete_slots(&mut self, slots: &SlotSet) {
        let name: &[u8] =
            if self.env.config().keyspace.lazyfree_lazy_server_del { b"UNLINK" } else { b"DEL" };
        for (db, _, table) in self.remove_slots(slots) {
            if self.data.effects.recording {
                self.in_database(db, |core| {
                    table.iter().for_each(|entry| core.propagate(&[name, entry.key()]))
                });
            }
            self.data.garbage.push_slot(table);
        }
    }

    /// After a failover: deletes the keys of slots that the old master was importing and that never became its own.
    pub fn delete_unowned_keys(&mut self) {
        let Some(since) = self.node.replaced_at else { return };
        let mut with_keys = SlotSet::default();
        let slots = Slot::all().filter(|slot| {
            self.data.keys.total_in_slot(*slot) > 0 && !self.migration.imports.contains(*slot)
        });
        slots.for_each(|slot| with_keys.extend(slot, slot));
        let unowned = self.cluster.unowned_slots(&with_keys, since);
        if !unowned.confirmed.is_empty() {
            let count = unowned.confirmed.len();
            notice!("Deleting keys of {count} slots that were coming in to the old primary when it failed.");
        }
        self.delete_slots(&unowned.confirmed.into_iter().collect());
        if !unowned.has_unconfirmed {
            self.node.replaced_at = None;
        }
    }

    /// Runs active expiry for about `limit`. Returns whether another time slice is worthwhile.
    pub fn expire_slice(&mut self, limit: Duration) -> bool {
        let expiring: Vec<DbIndex> =
            self.data.keys.each().filter(|(_, keys)| keys.may_expire()).map(|(db, _)| db).collect();
        let share = limit / expiring.len().max(1) as u32;
        expiring.into_iter().filter(|db| self.in_database(*db, |core| core.expire_selected(share))).count()
            > 0
    }

    fn expire_selected(&mut self, limit: Duration) -> bool {
        let start = Instant::now();
        let now_ms = clock::unix_ms();
        let (mut looked, mut expired) = (0, 0);
        loop {
            let mut found = Vec::new();
            let slice =
                self.data.keys.expire_slice(now_ms, EXPIRE_LINES, &mut |slot, what| found.push((slot, what)));
            looked += slice.checked;
            expired += slice.expired;
            for (slot, overdue) in found {
                match overdue {
                    Expired::Key(entry) => {
                        self.data.snapshots.removed(&self.data.keys, slot, entry.view());
                        self.key_expired(entry.key());
                        // Freed later in time slices, or at the end of this block with `lazyfree-lazy-expire no`.
                        if self.env.config().keyspace.lazyfree_lazy_expire {
                            self.data.garbage.push(entry);
                        }
                    }
                    Expired::Fields(key) => self.expire_fields(slot, &key, now_ms),
                }
            }
            if slice.lines < EXPIRE_LINES || start.elapsed() >= limit {
                break;
            }
        }
        expired * EXPIRE_WORTH > looked
    }

    /// Frees removed entries for about `limit`. Returns whether nothing is left.
    pub fn free_slice(&mut self, limit: Duration) -> bool {
        let start = Instant::now();
        while !self.data.garbage.is_empty() && start.elapsed() < limit {
            self.data.garbage.free_some(FREE_STEP);
        }
        self.data.garbage.is_empty()
    }
}
