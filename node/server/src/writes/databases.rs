//! Work in another database than number 0, and changes of whole databases: FLUSHALL, FLUSHDB, SWAPDB.

use base::key_slot;
use commands::table::CommandRef;
use commands::{Args, DatabaseChange, ExpiredKeys};
use store::{DbIndex, Keyspace};

use crate::client::exec_context::ExecContext;
use crate::core::Core;
use crate::writes::key_exists;
use crate::writes::observers::BulkChange;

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
    let (own, for_pause) = (core.data.set_expired_keys(mode), core.pause.set_hides_expired_keys(false));
    let result = work(core);
    core.data.set_expired_keys(own);
    core.pause.set_hides_expired_keys(for_pause);
    result
}

/// Runs `work`, which looks at keys for `command`; see [`Core::delete_expired_for`].
pub fn with_expiry_for<R>(core: &mut Core, command: CommandRef, work: impl FnOnce(&mut Core) -> R) -> R {
    let ignores_pause = core.delete_expired_for(command);
    let result = work(core);
    if ignores_pause {
        core.update_expired_keys_mode();
    }
    result
}

/// Prepares the key that MOVE or COPY may write in another database.
pub fn prepare_other_database(core: &mut Core, command: CommandRef, args: &Args<'_>, context: ExecContext) {
    let Some((number, key)) = commands::other_database(&command, args) else { return };
    let Ok(db) = core.data.settings().database(context.origin, number) else { return };
    in_database(core, db, |core| {
        key_exists(core, key);
        core.data.before_key_change(key_slot(key), key);
    });
}

/// Makes the change that a command asked for.
pub fn change_databases(core: &mut Core, change: DatabaseChange) {
    let keys = core.data.keys();
    let selected = keys.selected();
    let keeps_indexes = selected != 0 && core.data.indexes().names().next().is_some();
    // To flush all frees the memory at once, but would cancel a save or a full synchronization.
    let leaves_nothing = keys.len() == keys.sum(Keyspace::len) && !core.data.snapshots().would_flush_cancel();
    match change {
        DatabaseChange::FlushAll => flush_all(core),
        DatabaseChange::FlushSelected if leaves_nothing && !keeps_indexes => flush_all(core),
        DatabaseChange::FlushSelected => {
            tell_observers(core, |db| db == selected);
            core.data.flush_selected();
        }
        DatabaseChange::Swap(one, other) if one == other => {}
        DatabaseChange::Swap(one, other) => {
            tell_observers(core, |db| db == one || db == other);
            core.data.swap(&core.env, &mut core.watch, one, other);
        }
    }
    if change.drops_indexes(selected) {
        crate::definitions::indexes::flushed(core);
    }
}

/// Deletes all keys and indexes. Their memory is freed later, in time slices.
pub fn flush_all(core: &mut Core) {
    tell_observers(core, |_| true);
    core.data.flush_all();
    core.alignment.note_lost_indexes();
}

/// Tells all who depend on keys of some databases that these are about to change.
fn tell_observers(core: &mut Core, changes: impl Fn(DbIndex) -> bool) {
    core.before_bulk_change(BulkChange::Databases);
    core.data.break_watches(&core.env, &mut core.watch, changes);
}
