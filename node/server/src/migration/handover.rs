//! Moves slots between cores of one process by sending their tables over the mesh.
//!
//! Between machines, a slot moves key by key, which can take minutes. Between siblings, only a pointer moves. This core
//! gives up the table and redirects clients with MOVED at the same moment. The sibling serves the slot as soon as it
//! reads the message. No command finds a key on both cores, or on neither:
//!
//! - Commands of ingress clients that are still on their way to this core are forwarded after the table
//!   (`ingress`). Later commands wait until these have arrived (`barrier`).
//! - Ingress clients that are blocked on a key of the slot move with it and stay blocked there. Clients of this core's
//!   own port get MOVED, as after any migration.
//! - For WATCH, all keys of the slot count as changed.

use base::probe::{self, Mark};
use base::{NodeId, Slot};
use cluster::{Cluster, SlotSet};
use commands::Error;
use runtime::allocator;
use store::{DbIndex, SlotTable};

use crate::blocking::{self, Blocked};
use crate::cluster_node::nodes_file::{Announcement, send_when_saved};
use crate::core::Core;
use crate::core::message::Message;
use crate::keyspace::Data;
use crate::mesh::sized_message::SizedMessage;
use crate::migration::atomic::{MANUAL_MIGRATION, begin_export, check_not_replaced};
use crate::migration::log::{Direction, MigrationJob, random_name};
use crate::propagation::Propagation;
use crate::{defrag, writes};

const IN_TRANSACTION: Error = Error::new("ERR a slot cannot change hands inside a transaction or a script");

const RECORDED: Error = Error::new(
    "ERR slots of a node with replicas or an append-only file cannot change hands inside the process yet",
);

const SHUTTING_DOWN: Error = Error::new("ERR The server is shutting down");

/// Slots with everything that belongs to them, sent from one core to another.
pub struct Handover {
    /// The migration's ID, the same in the logs of both cores.
    name: NodeId,
    /// The sender's current epoch; the receiver claims the slots with a newer one. The sender's own claims wait for
    /// fsync and may arrive after the slots, and must not win against the receiver's claim.
    epoch: u64,
    slots: Vec<Slot>,
    /// Their tables that have keys.
    tables: Vec<(DbIndex, Slot, SlotTable)>,
    /// Ingress clients that are blocked on a key of these slots.
    blocked: Vec<Blocked>,
    /// The receiver could not take the slots and sends them back.
    returned: bool,
    /// Approximate memory of all of this.
    bytes: isize,
}

impl Handover {
    fn into_message(self: Box<Self>) -> SizedMessage<Message> {
        let bytes = self.bytes;
        SizedMessage::with_size(Message::Handover(self), bytes)
    }
}

/// Moves `slots` to the node `target`. A sibling gets the tables, unless this core has replicas or an append-only
/// file. In all other cases the keys are sent over a connection.
///
/// # Errors
/// The slots cannot be moved now. Nothing has changed.
pub fn move_slots(core: &mut Core, slots: SlotSet, target: NodeId) -> Result<(), Error> {
    // A cross-core transaction counts on its slots staying until it ends, which they do while a copy is made.
    let must_copy = is_recorded(&core.propagation, &core.cluster) || core.coordinator.in_transaction();
    match core.mesh.core_of(target).filter(|_| !must_copy) {
        Some(core_index) => hand_over(core, &slots.iter().collect::<Vec<Slot>>(), core_index),
        None => copy_slots(core, slots, target),
    }
}

/// Whether replicas or an append-only file would miss a table that moves. A replica that is not connected counts too.
fn is_recorded(propagation: &Propagation, cluster: &Cluster) -> bool {
    propagation.has_own_targets() || cluster.has_replicas()
}

fn copy_slots(core: &mut Core, slots: SlotSet, target: NodeId) -> Result<(), Error> {
    check_may_copy(core)?;
    begin_export(core, slots, target, None);
    Ok(())
}

/// Fails if no export may begin now.
pub fn check_may_copy(core: &Core) -> Result<(), Error> {
    if core.shutdown.is_in_progress(&core.shared.shutdown) {
        return Err(SHUTTING_DOWN);
    }
    check_not_replaced(&core.cluster)
}

/// Moves the tables of `slots` to the sibling `to`.
///
/// # Errors
/// The slots cannot be moved now. Nothing has changed.
pub fn hand_over(core: &mut Core, slots: &[Slot], to: u16) -> Result<(), Error> {
    if core.shutdown.is_in_progress(&core.shared.shutdown) {
        return Err(SHUTTING_DOWN);
    }
    if core.propagation.in_batch() {
        return Err(IN_TRANSACTION);
    }
    let leaving: SlotSet = slots.iter().copied().collect();
    check_handover(core, slots, to)?;
    // What the sibling writes to these keys must come later in the stream of the process.
    core.publish_journal();
    let name = begin_handover(core, &leaving, to);
    let blocked = core.blocked.in_slots(|slot| leaving.contains(slot)).into_iter();
    let waits: Vec<_> = blocked
        .filter_map(|(session, slot)| slot.and_then(|_| blocking::take_ingress_wait(core, session)))
        .collect();
    let tables = writes::remove_slots(core, &leaving);
    send_handover(core, name, &leaving, tables, &waits, to);
    let Core { env, mesh, cluster, .. } = core;
    cluster.give_slots(slots, mesh.node_id(to), env.bus_now()).map_err(refusal)?;
    core.cluster_changed();
    Ok(())
}

fn refusal(error: cluster::CommandError) -> Error {
    Error::text(error.to_string())
}

/// Fails if the keys of `slots` or the state of the cluster rule out a handover to the sibling `to`.
fn check_handover(core: &Core, slots: &[Slot], to: u16) -> Result<(), Error> {
    if slots.iter().any(|slot| core.migration.holds_writes_in(*slot) || core.migration.is_exporting(*slot)) {
        return Err(MANUAL_MIGRATION);
    }
    if is_recorded(&core.propagation, &core.cluster) {
        return Err(RECORDED);
    }
    check_not_replaced(&core.cluster)?;
    core.cluster.check_handover(slots, core.mesh.node_id(to)).map_err(refusal)
}

/// Adds the handover to the log, and returns its name.
fn begin_handover(core: &mut Core, slots: &SlotSet, to: u16) -> NodeId {
    let name = random_name(&mut core.random);
    let job = MigrationJob::new(name, Direction::Export, slots, core.cluster.my_id(), core.mesh.node_id(to));
    core.migration.log.begin(&core.env, job, "failover-granted");
    name
}

/// Sends the tables and the blocked clients that were removed from this core to the sibling `to`.
fn send_handover(
    core: &mut Core,
    name: NodeId,
    slots: &SlotSet,
    mut tables: Vec<(DbIndex, Slot, SlotTable)>,
    waits: &[Blocked],
    to: u16,
) {
    let moved = memory_of_tables(&mut tables, core.data.snapshots().is_active());
    let epoch = core.cluster.current_epoch();
    let (mut handover, allocated) = allocator::measure_allocation(|| {
        let blocked = waits.iter().map(Blocked::copied).collect();
        let slots = slots.iter().collect();
        Box::new(Handover { name, epoch, slots, tables, blocked, returned: false, bytes: 0 })
    });
    handover.bytes = moved + allocated;
    core.mesh.send(to, handover.into_message());
    core.data.open_handover();
}

/// The sibling serves the slots, and its claim is on disk.
pub fn handover_taken(core: &mut Core, name: NodeId) {
    let Core { env, cluster, data, .. } = core;
    data.close_handover();
    cluster.slots_were_taken(env.bus_now());
    core.cluster_changed();
    let Core { env, migration, .. } = core;
    migration.log.end(env, name, "success", "");
}

/// Takes over slots from the sibling `from`, or takes back slots that it refused. Refuses them if this core is a
/// replica, was replaced by one, has replicas, has an append-only file or is loading.
pub fn take_handover(core: &mut Core, from: u16, handover: Box<Handover>) {
    let Some(handover) = accept_or_return(core, from, handover) else { return };
    let Handover { name, epoch, slots: numbers, tables, blocked, returned, .. } = *handover;
    let slots: SlotSet = numbers.iter().copied().collect();
    writes::delete_slots(core, &slots);
    put_tables(&mut core.data, tables);
    for wait in blocked {
        let session = wait.context().session;
        probe::mark(Mark::BlockedClientMovesWithSlot);
        core.blocked.add_as_due(wait);
        blocking::confirm_wait(core, session);
        blocking::offload_restore(core, session);
    }
    core.update_event_recording();
    let Core { env, mesh, cluster, .. } = core;
    let sibling = mesh.node_id(from);
    cluster.raise_current_epoch(epoch);
    cluster.take_slots(&numbers, sibling, env.bus_now());
    core.cluster_changed();
    let Core { env, cluster, migration, .. } = core;
    if !returned {
        let job = MigrationJob::new(name, Direction::Import, &slots, sibling, cluster.my_id());
        migration.log.begin(env, job, "success");
        send_when_saved(core, from, Announcement::HandoverTaken(name));
        defrag::fetch_memory(core, from, numbers);
    } else if cluster.check_handover(&numbers, sibling).is_ok() {
        migration.log.end(
            env,
            name,
            "cancelled",
            "Target node records its writes or is loading: the slots are copied instead",
        );
        if let Err(error) = copy_slots(core, slots, sibling) {
            let Core { env, migration, .. } = core;
            migration.log.end(env, name, "failed", error.as_str());
        }
    } else {
        migration.log.end(env, name, "failed", "Target node is not a master that can take slots");
    }
}

/// Sends the slots back if this core cannot take them. Its own slots it always takes back.
fn accept_or_return(core: &mut Core, from: u16, mut handover: Box<Handover>) -> Option<Box<Handover>> {
    // The epoch of its claim would also take slots from a successor.
    let is_master = core.cluster.myself().is_master() && !core.cluster.may_be_replaced();
    if handover.returned {
        core.data.close_handover();
        return Some(handover);
    }
    if is_master && !is_recorded(&core.propagation, &core.cluster) && !core.loading.is_loading() {
        return Some(handover);
    }
    handover.returned = true;
    core.mesh.send(from, handover.into_message());
    None
}

/// Adds the tables to the keys of this core, and counts them as changes that must be saved.
fn put_tables(data: &mut Data, tables: Vec<(DbIndex, Slot, SlotTable)>) {
    // That a slot is empty must be saved, too: the file of its old owner may have keys of it.
    data.add_dirty(1);
    for (db, slot, table) in tables {
        data.add_dirty(table.len() as u64);
        let selected = data.select(db);
        data.keys_mut().put_slot(slot, table);
        data.select(selected);
    }
}

/// Takes over the slots that have arrived, without handling the messages before them. Returns whether there were any.
pub fn take_arrived_slots(core: &mut Core) -> bool {
    let mut has_taken = false;
    while let Some((from, Message::Handover(handover))) = core.mesh.next_handover() {
        probe::mark(Mark::SlotIsTakenEarly);
        take_handover(core, from, handover);
        has_taken = true;
    }
    has_taken
}

/// Within a cross-core transaction: holds `cores` and completes the handovers between them, so that every key is on a
/// core. That takes several rounds if a queue is full, or if slots are sent back.
pub fn collect_moving_slots(core: &mut Core, cores: &[u16]) {
    if !core.visit_cores(cores, |core| core.data.may_get_slots_back()).contains(&true) {
        return;
    }
    loop {
        core.on_cores(cores, |core| core.mesh.send_early());
        let is_unsettled =
            core.on_cores(cores, |core| take_arrived_slots(core) || core.mesh.has_unsent_handover(cores));
        if !is_unsettled.contains(&true) {
            return;
        }
        probe::mark(Mark::SlotsAreCollectedAgain);
    }
}

/// The memory of tables that go to another core, in bytes. With many keys or huge values it is an estimate.
fn memory_of_tables(tables: &mut Vec<(DbIndex, Slot, SlotTable)>, has_snapshots: bool) -> isize {
    const MEASURED_KEYS: usize = 16 * 1024;
    // More would hold the clients of this core for too long.
    let (mut more_samples, [mut for_strings, mut for_collections]) = (16 * 1024, [4 << 20; 2]);
    let count: usize = tables.iter().map(|(_, _, table)| table.len()).sum();
    let samples = |table: &SlotTable| (table.len() * MEASURED_KEYS).div_ceil(count);
    let keys: usize = tables
        .iter_mut()
        .map(|(_, _, table)| {
            if has_snapshots {
                table.unshare_collections(samples(table), &mut for_collections);
            }
            table.memory_usage(samples(table), &mut more_samples)
                + table.unshare(samples(table), &mut for_strings)
        })
        .sum();
    allocator::bytes_of(tables) + keys as isize
}
