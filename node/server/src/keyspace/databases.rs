//! Work in another database than number 0, and changes of whole databases: FLUSHALL, FLUSHDB, SWAPDB.

use base::key_slot;
use cluster::Cluster;
use commands::table::CommandRef;
use commands::{Args, CommandResult, DatabaseChange, Expire, ExpiredKeys};
use store::{DbIndex, Keyspace, Value};

use crate::client::exec_context::ExecContext;
use crate::cluster_node::route::{TRY_AGAIN, is_moving};
use crate::core::Core;
use crate::keyspace::watch::Watch;
use crate::keyspace::{BulkChange, Data, key_exists};
use crate::process::env::Env;

/// Runs `work` with database `db` selected: lookups, notifications and propagated commands are about that one.
#[inline(always)]
pub fn in_database<R>(core: &mut Core, db: DbIndex, work: impl FnOnce(&mut Core) -> R) -> R {
    let before = core.data.select(db);
    let result = work(core);
    core.data.select(before);
    result
}

/// Runs `work` with another treatment of expired keys.
pub fn with_expired_keys<R>(core: &mut Core, mode: ExpiredKeys, work: impl FnOnce(&mut Core) -> R) -> R {
    let own = core.data.set_expired_keys(mode);
    let result = work(core);
    core.data.set_expired_keys(own);
    result
}

/// Prepares the key that MOVE or COPY may write in another database.
pub fn prepare_other_database(core: &mut Core, command: CommandRef, args: &Args<'_>, context: ExecContext) {
    let Some((number, key)) = commands::other_database(&command, args) else { return };
    let Ok(db) = core.data.settings.database(context.origin, number) else { return };
    in_database(core, db, |core| {
        key_exists(core, key);
        let Data { keys, snapshots, .. } = &mut core.data;
        snapshots.before_change(keys, key_slot(key), key);
    });
}

/// Makes the change that a command asked for.
pub fn change_databases(core: &mut Core, change: DatabaseChange) {
    let keys = &core.data.keys;
    let selected = keys.selected();
    let keeps_indexes = selected != 0 && core.data.indexes.names().next().is_some();
    match change {
        DatabaseChange::FlushAll => flush_all(core),
        DatabaseChange::FlushSelected if keys.len() == keys.sum(Keyspace::len) && !keeps_indexes => {
            flush_all(core)
        }
        DatabaseChange::FlushSelected => {
            tell_observers(core, |db| db == selected);
            let data = &mut core.data;
            data.dirty += data.keys.len() as u64;
            if selected == 0 {
                data.drop_indexes();
            }
            data.keys.flush_selected();
            data.free_flushed();
        }
        DatabaseChange::Swap(one, other) if one == other => {}
        DatabaseChange::Swap(one, other) => {
            tell_observers(core, |db| db == one || db == other);
            core.data.swap(&core.env, &mut core.watch, one, other);
        }
    }
}

/// Deletes all keys and indexes. Their memory is freed later, in time slices.
pub fn flush_all(core: &mut Core) {
    tell_observers(core, |_| true);
    let data = &mut core.data;
    data.dirty += data.keys.sum(Keyspace::len) as u64;
    data.snapshots.before_flush(&data.keys);
    data.drop_indexes();
    data.keys.flush_all();
    data.keys.take_flushed(&mut data.garbage);
}

/// Tells all who depend on keys of some databases that these are about to change.
fn tell_observers(core: &mut Core, changes: impl Fn(DbIndex) -> bool) {
    core.before_bulk_change(BulkChange::Databases);
    core.data.break_watches(&core.env, &mut core.watch, changes);
}

impl Data {
    fn swap(&mut self, env: &Env, watch: &mut Watch, one: DbIndex, other: DbIndex) {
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

    /// Sets `key` in the selected database unless it exists (DEBUG POPULATE). Only WATCH learns of it.
    pub fn populate(&mut self, env: &Env, watch: &mut Watch, key: &[u8], value: &[u8]) {
        let mut db = self.db(env.now_ms());
        if !db.exists(key) {
            db.set(key, Value::Bytes(value), Expire::Clear);
            watch.written(self.keys.selected(), key);
        }
    }
}

impl Data {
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
}
