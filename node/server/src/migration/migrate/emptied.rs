//! A slot that clients have emptied must not leave before the AOF and the replicas have these writes.
//!
//! If a power failure or a failover undid a RENAME out of the slot, the key would be back in a slot of another node, and lost.
//! So whatever tells a tool that it may end the move waits, as MIGRATE does for the keys that it deletes.

use base::Slot;
use base::probe::{self, Mark};
use cluster::SetSlot;

use crate::client::call::Call;
use crate::core::Core;
use crate::replication::{SYNC_PATIENCE, Wait, WaitKind};

/// A position in the AOF and a replication offset at which a slot had no keys.
#[derive(Clone, Copy)]
pub(super) struct Emptied {
    slot: Slot,
    position: u64,
    offset: u64,
}

/// Since when `slot` is empty, if it is. Asks for an fsync up to there.
pub(super) fn note_if_emptied(core: &mut Core, slot: Slot) -> Option<Emptied> {
    // A migrating slot gets no new keys, so all steps of its move can share one fsync.
    let known = core.migration.migrate.emptied.take_if(|known| known.slot == slot);
    if core.data.keys().total_in_slot(slot) > 0 || core.cluster.myself().is_replica() {
        return None;
    }
    let is_migrating = core.cluster.migrating_to(slot).is_some();
    let now = || Emptied { slot, position: core.aof.hurry(), offset: core.replication.offset() };
    let emptied = known.filter(|_| is_migrating).unwrap_or_else(now);
    core.migration.migrate.emptied = is_migrating.then_some(emptied);
    Some(emptied)
}

/// The position in the AOF that must be synced before this node runs a SETSLOT. `None` unless that gives up an empty slot
/// whose last writes the disk or the replicas lack.
pub fn unsynced_before(core: &mut Core, slot: Slot, action: SetSlot) -> Option<u64> {
    let (serves, imports) = (core.cluster.serves(slot), core.cluster.importing_from(slot).is_some());
    let lets_go = match action {
        SetSlot::Node(owner) => owner != core.cluster.my_id() && (serves || imports),
        SetSlot::Stable => imports && !serves,
        SetSlot::Importing(_) => false,
        SetSlot::Migrating(_) => {
            core.migration.migrate.emptied = None;
            false
        }
    };
    let Emptied { position, offset, .. } = lets_go.then(|| note_if_emptied(core, slot))??;
    let is_replicated = core.replication.electable_replicas_have(&core.env, &core.cluster, offset);
    (core.aof.is_syncing_up_to(position) || !is_replicated).then_some(position)
}

/// Blocks a client that would hear too early that a migrating `slot` is empty. It gets that `reply` later. Returns whether it waits.
pub fn await_emptied(core: &mut Core, call: &mut Call<'_>, slot: Slot, reply: &'static [u8]) -> bool {
    if core.cluster.migrating_to(slot).is_none() || !call.may_block || call.part.is_some() {
        return false;
    }
    let Some(Emptied { position, offset, .. }) = note_if_emptied(core, slot) else { return false };
    let kind = WaitKind::EmptySlot { position, reply };
    let wait =
        Wait::of_move(&core.env, call.client.session(), offset, SYNC_PATIENCE.as_millis() as u64, kind);
    if core.replication.has_reached(&core.env, &core.cluster, &core.aof, &wait) {
        return false;
    }
    probe::mark(Mark::EmptiedSlotAwaitsLogs);
    core.replication.begin_wait(wait);
    call.client.block();
    true
}
