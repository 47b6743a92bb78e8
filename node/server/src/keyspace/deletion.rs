//! Deletes keys that no command named: expired, evicted and migrated keys one by one, and all keys of a slot.
//!
//! WATCH, client-side caching, blocked clients, replicas and the append-only file are notified as for a command.
//! Keyspace events exist for single keys only, as in Redis. FLUSHALL sends none, and neither does a slot that moves:
//! its keys are not deleted, but served elsewhere.

use base::Slot;
use base::probe::{self, Mark};
use bytes::Bytes;
use cluster::SlotSet;
use commands::{Class, free_entry};
use runtime::log::notice;
use store::{DbIndex, SlotTable};

use crate::core::Core;
use crate::keyspace::{BulkChange, Data, delete_command, in_database};
use crate::process::session::SessionId;

impl Data {
    /// Removes `key` from the selected database. Returns whether it was there.
    fn remove(&mut self, slot: Slot, key: &[u8]) -> bool {
        let Some(entry) = self.keys.remove(slot, key) else { return false };
        self.snapshots.removed(&self.keys, slot, entry.view());
        free_entry(&mut self.garbage, entry);
        true
    }
}

/// Whether `key` exists in the selected database. It is deleted if it has expired, as by a command.
pub fn key_exists(core: &mut Core, key: &[u8]) -> bool {
    let Core { env, data, .. } = core;
    data.snapshots.before_read(&data.keys, None, env.now_ms());
    let exists = data.db(env.now_ms()).exists(key);
    if !data.effects.expired.is_empty() {
        key_expired(core, key);
    }
    exists
}

/// Handles the deletion of the expired `key` outside of a command.
pub(super) fn key_expired(core: &mut Core, key: &[u8]) {
    let Core { env, telemetry, data, .. } = core;
    let name = delete_command(env.config().keyspace.lazyfree_lazy_expire);
    telemetry.count_expired_keys(1);
    data.effects.reset();
    data.effects.expire(key);
    core.notify_key_events(None);
    core.propagate_deletion(&[name, key]);
}

/// Evicts `key` from the selected database.
pub fn evict_key(core: &mut Core, slot: Slot, key: &[u8]) {
    let Core { env, telemetry, data, .. } = core;
    if !data.remove(slot, key) {
        return;
    }
    let name = delete_command(env.config().keyspace.lazyfree_lazy_eviction);
    telemetry.count_evicted_key();
    data.effects.reset();
    data.effects.modified(key);
    data.effects.notify(key, Class::Evicted, "evicted");
    core.notify_key_events(None);
    core.propagate_deletion(&[name, key]);
}

/// Deletes the keys of the selected database that the MIGRATE command of `session` has moved to another node.
pub fn delete_migrated(core: &mut Core, session: SessionId, slot: Slot, keys: &[Bytes]) {
    let data = &mut core.data;
    data.effects.reset();
    let mut words = vec![&b"DEL"[..]];
    for key in keys {
        // A snapshot may omit an evicted key, but it may be the only file that has this one.
        data.snapshots.before_change(&data.keys, slot, key);
        if data.remove(slot, key) {
            data.effects.wrote(key, Class::Generic, "del");
            words.push(key);
        }
    }
    data.dirty += data.effects.dirty;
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
    watch.written_if(|watched| slots.contains(watched.slot));
    slots.iter().for_each(|slot| data.before_slot_change(slot));
    let mut taken = Vec::new();
    for db in data.keys.in_use() {
        let selected = data.select(db);
        taken.extend(slots.iter().map(|slot| (db, slot, data.keys.take_slot(slot))));
        data.select(selected);
    }
    taken.retain(|(_, _, table)| !table.is_empty());
    data.dirty += taken.iter().map(|(_, _, table)| table.len() as u64).sum::<u64>();
    taken
}

/// Deletes the keys of `slots`, which another node serves.
pub fn delete_slots(core: &mut Core, slots: &SlotSet) {
    let name = delete_command(core.env.config().keyspace.lazyfree_lazy_server_del);
    for (db, _, table) in remove_slots(core, slots) {
        if core.data.is_recording() {
            in_database(core, db, |core| {
                table.iter().for_each(|entry| core.propagate_deletion(&[name, entry.key()]))
            });
        }
        core.data.garbage.push_slot(table);
    }
}

/// After a failover at `since`: deletes the keys of slots that the old master was importing and that never became its
/// own. The slots that this node is `importing` stay. Returns whether the owner of every slot with keys is now certain.
pub fn delete_unowned_keys(core: &mut Core, since: u64, importing: &SlotSet) -> bool {
    let Core { cluster, data, .. } = &*core;
    let with_keys = data.keys.all_slots_with_keys().filter(|slot| !importing.contains(*slot)).collect();
    let unowned = cluster.unowned_slots(&with_keys, since);
    if !unowned.confirmed.is_empty() {
        probe::mark(Mark::SuccessorDeletesImportedKeys);
        let count = unowned.confirmed.len();
        notice!("Deleting the keys of {count} slots that the old primary was importing when it failed.");
    }
    delete_slots(core, &unowned.confirmed.into_iter().collect());
    !unowned.has_unconfirmed
}
