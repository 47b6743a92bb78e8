//! Flushing and swapping databases, and the rules for those other than number 0.

use base::key_slot;
use cluster::Cluster;
use commands::table::CommandRef;
use commands::{Args, CommandResult, Expire};
use store::{DbIndex, Keyspace, Value};

use crate::client::exec_context::ExecContext;
use crate::keyspace::Data;
use crate::keyspace::watch::Watch;
use crate::process::env::Env;
use crate::route::{TRY_AGAIN, is_moving};

impl Data {
    /// SWAPDB
    pub fn swap(&mut self, env: &Env, watch: &mut Watch, one: DbIndex, other: DbIndex) {
        self.keys.swap(one, other);
        watch.replaced_by_expired(|watched| {
            [one, other].contains(&watched.db)
                && watched.entry_in(&self.keys).is_some_and(|entry| entry.is_expired(env.now_ms()))
        });
        self.break_watches(env, watch, |db| db == one || db == other);
        self.dirty += 1;
    }

    /// Counts the watched keys that exist in some databases as changed.
    pub fn break_watches(&mut self, env: &Env, watch: &mut Watch, changes: impl Fn(DbIndex) -> bool) {
        let (keys, now_ms) = (&self.keys, env.now_ms());
        watch.written_if(|watched| {
            changes(watched.db)
                && watched
                    .entry_in(keys)
                    .is_some_and(|entry| !(watched.was_expired && entry.is_expired(now_ms)))
        });
    }

    /// Sets `key` in the selected database unless it exists (DEBUG POPULATE). Only WATCH and the next save learn of it.
    pub fn populate(&mut self, env: &Env, watch: &mut Watch, key: &[u8], value: &[u8]) {
        let mut db = self.db(env.now_ms());
        if !db.exists(key) {
            db.set(key, Value::Bytes(value), Expire::Clear);
            watch.written(self.keys.selected(), key);
            self.add_dirty(1);
        }
    }

    /// Refuses MOVE or COPY into another database while MIGRATE has moved the slot in part: the key there may be on the
    /// other node.
    pub fn check_other_database(
        &self,
        cluster: &Cluster,
        command: CommandRef,
        args: &Args<'_>,
        context: ExecContext,
    ) -> CommandResult {
        let is_split =
            |(db, key): (i64, &[u8])| db != i64::from(context.db) && is_moving(cluster, key_slot(key));
        match commands::other_database(&command, args).is_some_and(is_split) && !self.is_replaying() {
            true => Err(TRY_AGAIN),
            false => Ok(()),
        }
    }

    /// Checks after the start that clients can reach every database that was loaded.
    ///
    /// # Errors
    /// A sentence for the log that names the way in.
    pub fn check_loaded_databases(&self, env: &Env, cluster: &Cluster) -> Result<(), String> {
        let general = &env.config().general;
        let on_ingress = if env.process().has_ingress() { general.databases } else { 0 };
        let needed = self.keys.in_use().into_iter().max().map_or(1, |db| u32::from(db) + 1);
        if needed <= on_ingress.max(general.cluster_databases) || cluster.myself().is_replica() {
            return Ok(());
        }
        Err(format!(
            "The data files have keys in database {}, which this configuration does not have. To import them, \
             start with an ingress-port and databases {}, or with cluster-databases {needed}. Exiting.",
            needed - 1,
            needed.max(general.databases)
        ))
    }

    /// Deletes the keys of the selected database. The indexes are on number 0.
    pub fn flush_selected(&mut self) {
        self.dirty += self.keys.len() as u64;
        if self.keys.selected() == 0 {
            self.drop_indexes();
        }
        self.keys.flush_selected();
        self.free_flushed();
    }

    /// Deletes all keys and indexes.
    pub fn flush_all(&mut self) {
        self.dirty += self.keys.sum(Keyspace::len) as u64;
        self.snapshots.before_flush(&self.keys);
        self.drop_indexes();
        self.keys.flush_all();
        self.keys.take_flushed(&mut self.garbage, |_| false);
    }
}
