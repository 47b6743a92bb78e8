//! Work in another database than number 0, and changes of whole databases: FLUSHALL, FLUSHDB, SWAPDB.

use base::key_slot;
use commands::table::CommandRef;
use commands::{Args, CommandResult, DatabaseChange, Db};
use store::{DbIndex, Keyspace};

use crate::client::exec_context::ExecContext;
use crate::cluster_node::route::{TRY_AGAIN, is_moving};
use crate::core::Core;
use crate::keyspace::Data;
use commands::ExpiredKeys;
use std::mem;

impl Core {
    /// Runs `work` with database `db` selected: lookups, notifications and propagated commands are about that one.
    #[inline(always)]
    pub fn in_database<R>(&mut self, db: DbIndex, work: impl FnOnce(&mut Core) -> R) -> R {
        let before = self.data.keys.select(db);
        let result = work(self);
        self.data.keys.select(before);
        result
    }

    /// Whether `key` exists in the selected database. It is deleted if it has expired, as by a command.
    pub fn key_exists(&mut self, key: &[u8]) -> bool {
        let Data { keys, effects, garbage, settings, snapshots, .. } = &mut self.data;
        snapshots.before_read(keys, None, self.env.now_ms());
        effects.reset();
        let exists = Db::new(keys, None, self.env.now_ms(), effects, garbage, settings).exists(key);
        if !effects.expired.is_empty() {
            self.key_expired(key);
        }
        exists
    }

    /// Refuses MOVE or COPY into another database while MIGRATE has moved the slot in part: the key there may be on the
    /// other node.
    pub fn check_other_database(
        &self,
        command: CommandRef,
        args: &Args<'_>,
        context: ExecContext,
    ) -> CommandResult {
        let is_split =
            |(db, key): (i64, &[u8])| db != i64::from(context.db) && is_moving(&self.cluster, key_slot(key));
        match commands::other_database(&command, args).is_some_and(is_split) && !self.is_replaying() {
            true => Err(TRY_AGAIN),
            false => Ok(()),
        }
    }

    /// Prepares the key that MOVE or COPY may write in another database.
    pub fn prepare_other_database(&mut self, command: CommandRef, args: &Args<'_>, context: ExecContext) {
        let Some((number, key)) = commands::other_database(&command, args) else { return };
        let Ok(db) = self.data.settings.database(context.origin, number) else { return };
        self.in_database(db, |core| {
            core.key_exists(key);
            core.data.snapshots.before_change(&core.data.keys, key_slot(key), key);
        });
    }

    /// Makes the change that a command asked for.
    pub fn change_databases(&mut self, change: DatabaseChange) {
        let selected = self.data.keys.selected();
        match change {
            DatabaseChange::FlushAll => {
                self.flush_all();
                // The RDB file must not restore the flushed keys.
                if !self.env.config().persistence.save.is_empty() {
                    self.saves.schedule();
                }
            }
            DatabaseChange::FlushSelected if self.data.keys.len() == self.data.keys.sum(Keyspace::len) => {
                self.flush_all()
            }
            DatabaseChange::FlushSelected => {
                self.tell_observers_of(|db| db == selected);
                self.data.dirty += self.data.keys.len() as u64;
                self.data.keys.flush_selected();
                self.free_flushed();
            }
            DatabaseChange::Swap(one, other) if one == other => {}
            DatabaseChange::Swap(one, other) => {
                self.tell_observers_of(|db| db == one || db == other);
                self.data.keys.swap(one, other);

                self.watch.replaced_by_expired(|watched| {
                    [one, other].contains(&watched.db)
                        && watched
                            .entry_in(&self.data.keys)
                            .is_some_and(|entry| entry.is_expired(self.env.now_ms()))
                });
                self.break_watches(|db| db == one || db == other);
                self.data.dirty += 1;
            }
        }
    }

    /// Deletes all keys. Their memory is freed later, in time slices.
    pub fn flush_all(&mut self) {
        self.tell_observers_of(|_| true);
        self.data.dirty += self.data.keys.sum(Keyspace::len) as u64;
        self.data.snapshots.before_flush(&self.data.keys);
        self.data.keys.flush_all();
        self.data.keys.take_flushed(&mut self.data.garbage);
    }

    /// Frees the keys of flushed databases, unless a snapshot may still read them.
    pub fn free_flushed(&mut self) {
        if !self.data.snapshots.is_active() {
            self.data.keys.take_flushed(&mut self.data.garbage);
        }
    }

    /// Tells all who depend on keys of some databases that these are about to change.
    fn tell_observers_of(&mut self, changes: impl Fn(DbIndex) -> bool) {
        self.invalidate_all();
        self.fail_slot_migrations();
        self.break_watches(changes);
        self.blocked.all_written();
    }

    /// Counts the watched keys that exist in some databases as changed.
    pub fn break_watches(&mut self, changes: impl Fn(DbIndex) -> bool) {
        let (keys, now_ms) = (&self.data.keys, self.env.now_ms());
        self.watch.written_if(|watched| {
            changes(watched.db)
                && watched
                    .entry_in(keys)
                    .is_some_and(|entry| !(watched.was_expired && entry.is_expired(now_ms)))
        });
    }

    /// Checks after the start that clients can reach every database that was loaded.
    ///
    /// # Errors
    /// A sentence for the log that names the way in.
    pub fn check_loaded_databases(&self) -> Result<(), String> {
        let general = &self.env.config().general;
        let on_ingress = if self.env.process().ingress_port == 0 { 0 } else { general.databases };
        let needed = self.data.keys.in_use().into_iter().max().map_or(1, |db| u32::from(db) + 1);
        if needed <= on_ingress.max(general.cluster_databases) || self.cluster.myself().is_replica() {
            return Ok(());
        }
        Err(format!(
            "The data files have keys in database {}, which this configuration does not have. To import them, \
             start with an ingress-port and databases {}, or with cluster-databases {needed}. Exiting.",
            needed - 1,
            needed.max(general.databases)
        ))
    }
}

impl Core {
    /// Whether the running command comes from a master or a file.
    pub fn is_replaying(&self) -> bool {
        self.data.settings.expired_keys == ExpiredKeys::Keep
    }

    /// Runs `work` with another treatment of expired keys.
    pub fn with_expired_keys<R>(&mut self, mode: ExpiredKeys, work: impl FnOnce(&mut Core) -> R) -> R {
        let own = mem::replace(&mut self.data.settings.expired_keys, mode);
        let result = work(self);
        self.data.settings.expired_keys = own;
        result
    }
}
