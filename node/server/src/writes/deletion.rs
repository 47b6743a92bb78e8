//! Deletes keys that no command named: expired, evicted and migrated keys one by one, and all keys of a slot.
//!
//! WATCH, client-side caching, blocked clients, replicas and the append-only file are notified as for a command.
//! Keyspace events exist for single keys only, as in Redis. FLUSHALL sends none, and neither does a slot that moves:
//! its keys are not deleted, but served elsewhere.

use base::probe::Mark;
use base::{Slot, probe};
use bytes::Bytes;
use cluster::{MoveNote, SlotSet};
use commands::Class;
use runtime::log::notice;
use store::{DbIndex, SlotTable};

use crate::core::Core;
use crate::keyspace::delete_command;
use crate::process::session::SessionId;
use crate::route::migrates_to_sibling;
use crate::writes::in_database;
use crate::writes::observers::BulkChange;

/// Whether `key` exists in the selected database. It is deleted if it has expired, as by a command.
pub fn key_exists(core: &mut Core, key: &[u8]) -> bool {
    let Core { env, data, .. } = core;
    let exists = data.exists(key, env.now_ms());
    if !data.effects().expired.is_empty() {
        key_expired(core, key);
    }
    exists
}

/// Handles the deletion of the expired `key` outside of a command.
pub(super) fn key_expired(core: &mut Core, key: &[u8]) {
    let Core { env, telemetry, data, .. } = core;
    let name = delete_command(env.config().keyspace.lazyfree_lazy_expire);
    telemetry.count_expired_keys(1);
    data.effects_mut().reset();
    data.effects_mut().expire(key);
    core.notify_key_events(None);
    // Whatever `redis.set_repl` says, the next write must not find the key in any log.
    let targets = core.propagation.set_targets(Default::default());
    core.propagate_deletion(&[name, key]);
    core.propagation.set_targets(targets);
}

/// Evicts `key` from the selected database.
pub fn evict_key(core: &mut Core, slot: Slot, key: &[u8]) {
    let Core { env, telemetry, data, .. } = core;
    if !data.remove(slot, key) {
        return;
    }
    let name = delete_command(env.config().keyspace.lazyfree_lazy_eviction);
    telemetry.count_evicted_key();
    // As in Redis, evictions do not count toward save points. But the next save must not keep a file that has the key.
    data.add_dirty(u64::from(data.dirty() == 0 || core.saves.is_running()));
    if data.is_imported() {
        core.propagation.journal_mut().set_diverged(true);
    }
    data.effects_mut().reset();
    data.effects_mut().modified(key);
    data.effects_mut().notify(key, Class::Evicted, "evicted");
    core.notify_key_events(None);
    core.propagate_deletion(&[name, key]);
}

/// Deletes the keys of the selected database that the MIGRATE command of `session` has moved to another node.
pub fn delete_migrated(core: &mut Core, session: SessionId, slot: Slot, keys: &[Bytes]) {
    // For the subscribers on the ingress, such keys still exist.
    let is_silent = core.env.process().has_ingress() && migrates_to_sibling(&core.cluster, slot);
    let data = &mut core.data;
    data.effects_mut().reset();
    let mut words = vec![&b"DEL"[..]];
    for key in keys {
        // A snapshot may omit an evicted key, but it may be the only file that has this one.
        data.before_key_change(slot, key);
        if data.remove(slot, key) {
            match is_silent {
                true => data.effects_mut().modified(key),
                false => data.effects_mut().wrote(key, Class::Generic, "del"),
            }
            words.push(key);
        }
    }
    data.add_dirty(data.effects().dirty);
    core.notify_key_events(Some(session));
    if words.len() > 1 {
        core.propagate_deletion(&words);
    }
}

/// Removes the keys of `slots` and returns them, because another node serves these slots from now on. Watched keys
/// count as changed even if they do not exist: they may be created on the other node, where this core does not see
/// it.
pub fn remove_slots(core: &mut Core, slots: &SlotSet) -> Vec<(DbIndex, Slot, SlotTable)> {
    core.before_bulk_change(BulkChange::Slots(slots));
    let Core { data, watch, .. } = core;
    watch.slots_written(slots);
    data.take_slots(slots)
}

/// Deletes the keys of `slots`, which another node serves.
pub fn delete_slots(core: &mut Core, slots: &SlotSet) {
    let name = delete_command(core.env.config().keyspace.lazyfree_lazy_server_del);
    // An export needs no such records: it ends with the loss of its slots.
    core.propagation.set_exports(false);
    for (db, _, table) in remove_slots(core, slots) {
        if core.propagation.has_own_targets() || core.propagation.journal().is_on() {
            in_database(core, db, |core| {
                table.iter().for_each(|entry| core.propagate_deletion(&[name, entry.key()]))
            });
        }
        core.data.garbage_mut().push_slot(table);
    }
    core.propagation.set_exports(core.migration.has_exports());
}

/// After a failover at `since`: deletes the keys of slots that the old master was importing and that never became its
/// own. The slots that this node is `importing` stay. Returns whether the owner of every slot with keys is now certain.
pub fn delete_unowned_keys(core: &mut Core, since: u64, importing: &SlotSet) -> bool {
    let Core { cluster, data, node, .. } = &*core;
    let is_suspect = |slot: &Slot| node.may_have_inherited_copies(*slot) && !importing.contains(*slot);
    let with_keys = data.keys().all_slots_with_keys().filter(is_suspect).collect();
    let unowned = cluster.unowned_slots(&with_keys, since);
    if !unowned.confirmed.is_empty() {
        probe::mark(Mark::SuccessorDeletesImportedKeys);
        let count = unowned.confirmed.len();
        notice!("Deleting the keys of {count} slots that the old primary was importing when it failed.");
        let slots = unowned.confirmed.into_iter().collect();
        // A replica may know of an offer that this node does not, and would take the slots without their keys.
        core.replication.send_move_note(&core.cluster, MoveNote::Dropped, &slots);
        delete_slots(core, &slots);
    }
    !unowned.has_unconfirmed
}
