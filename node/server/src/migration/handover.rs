//! Moves slots between cores of one process by sending their tables over the mesh.
//!
//! Between machines, a slot moves key by key, which can take minutes. Between siblings, only a pointer moves. This core
//! gives up the table and redirects clients with MOVED at the same moment. The sibling serves the slot as soon as it
//! reads the message. No command finds a key on both cores, or on neither:
//!
//! - Commands of ingress clients that are still on their way to this core are forwarded after the table
//!   (`Core::forward_frame`). Later commands wait until these have arrived (`migration::barrier`).
//! - Ingress clients that are blocked on a key of the slot move with it and stay blocked there. Clients of this core's
//!   own port get MOVED, as after any migration.
//! - For WATCH, all keys of the slot count as changed.

use base::{NodeId, Slot};
use cluster::SlotSet;
use commands::Error;
use runtime::allocator;

use crate::blocking::Blocked;
use crate::cluster_node::nodes_file_state::HeldMessage;
use crate::core::Core;
use crate::mesh::message::Message;
use crate::mesh::sized_message::SizedMessage;
use crate::migration::log::{Direction, MigrationJob};
use crate::process::session::SessionId;
use store::DbIndex;
use store::SlotTable;

const IN_TRANSACTION: Error = Error::new("ERR a slot cannot change hands inside a transaction or a script");

const KEYS_LEAVING: Error = Error::new("ERR Slots are being manually migrated");

const RECORDED: Error = Error::new(
    "ERR slots of a node with replicas or an append-only file cannot change hands inside the process yet",
);

const SHUTTING_DOWN: Error = Error::new("ERR The server is shutting down");

/// How many keys are measured to find the memory of the moved slots. With more keys, it is an estimate.
const MEASURED_KEYS: usize = 16 * 1024;

/// Slots with everything that belongs to them, sent from one core to another.
pub struct Handover {
    /// The migration's ID, the same in the logs of both cores.
    pub name: NodeId,
    /// The sender's current epoch; the receiver claims the slots with a newer one. The sender's own claims wait for
    /// fsync and may arrive after the slots, and must not win against the receiver's claim.
    pub epoch: u64,
    pub slots: Vec<Slot>,
    /// Their tables that have keys.
    pub tables: Vec<(DbIndex, Slot, SlotTable)>,
    /// Ingress clients that are blocked on a key of these slots.
    pub blocked: Vec<(SessionId, Blocked)>,
    /// The receiver could not take the slots and sends them back.
    pub returned: bool,
    /// Approximate memory of all of this.
    pub bytes: isize,
}

impl Handover {
    pub fn into_message(self: Box<Self>) -> SizedMessage {
        let bytes = self.bytes;
        SizedMessage::with_size(Message::Handover(self), bytes)
    }
}

impl Core {
    /// Moves `slots` to the node `target`. A sibling gets the tables, unless this core has replicas or an append-only
    /// file. In all other cases the keys are sent over a connection.
    ///
    /// # Errors
    /// The slots cannot be moved now. Nothing has changed.
    pub fn move_slots(&mut self, slots: SlotSet, target: NodeId) -> Result<(), Error> {
        let sibling = self.mesh.node_ids.iter().position(|id| *id == target);
        // A unit counts on its slots staying until it ends, which they do while a copy is made.
        let in_unit = self.coordinator.is_open || self.coordinator.is_held;
        match sibling.filter(|_| !self.data.effects.recording && !in_unit) {
            Some(core) => self.hand_over(&slots.iter().collect::<Vec<Slot>>(), core as u16),
            None => self.copy_slots(slots, target),
        }
    }

    fn copy_slots(&mut self, slots: SlotSet, target: NodeId) -> Result<(), Error> {
        self.check_staying()?;
        let mut claimed = self.env.process().dumps.claimed();
        *claimed = claimed.iter().filter(|slot| !slots.contains(*slot)).collect();
        drop(claimed);
        self.begin_export(slots, target);
        Ok(())
    }

    /// No move begins during a shutdown: its keys would be in neither core's final snapshot.
    fn check_staying(&self) -> Result<(), Error> {
        if self.is_shutting_down() { Err(SHUTTING_DOWN) } else { Ok(()) }
    }

    /// Moves the tables of `slots` to the sibling `to`.
    ///
    /// # Errors
    /// The slots cannot be moved now. Nothing has changed.
    #[deprecated = "migration: use migration::hand_over(host: impl HandoverHost, ..)"]
    pub fn hand_over(&mut self, slots: &[Slot], to: u16) -> Result<(), Error> {
        self.check_staying()?;
        if self.in_batch() {
            return Err(IN_TRANSACTION);
        }
        if slots.iter().any(|slot| {
            self.migration.migrate.migrating_keys.holds_slot(*slot)
                || self.migration.exports.holds_slot(*slot)
        }) {
            return Err(KEYS_LEAVING);
        }
        if self.data.effects.recording {
            return Err(RECORDED);
        }
        let (from, target) = (self.cluster.my_id(), self.mesh.node_ids[usize::from(to)]);
        let refused = |e: cluster::CommandError| Error::text(e.to_string());
        self.cluster.check_handover(slots, target).map_err(refused)?;
        let name = self.random_name();
        let job = MigrationJob::new(name, Direction::Export, slots, from, target, self.env.now_ms() / 1000);
        self.migration.log.begin(
            job,
            "failover-granted",
            self.env.config().cluster.slot_migration_log_max_len,
        );
        self.send_slots(name, slots, to);
        let now = self.env.bus_now();
        self.cluster.give_slots(slots, target, now).map_err(refused)?;
        self.cluster_changed();
        Ok(())
    }

    /// Removes slots and their blocked ingress clients from this core and sends them to the sibling `to`.
    fn send_slots(&mut self, name: NodeId, slots: &[Slot], to: u16) {
        let leaving: SlotSet = slots.iter().copied().collect();
        let blocked = self.blocked.in_slots(|slot| leaving.contains(slot)).into_iter();
        let waits: Vec<_> =
            blocked.filter_map(|(session, _)| Some((session, self.take_ingress_wait(session)?))).collect();
        let tables = self.remove_slots(&leaving);
        let count: usize = tables.iter().map(|(_, _, table)| table.len()).sum();
        let samples = |table: &store::SlotTable| (table.len() * MEASURED_KEYS).div_ceil(count);
        let keys: usize = tables.iter().map(|(_, _, table)| table.memory_usage(samples(table))).sum();
        let moved = allocator::bytes_of(&tables) + keys as isize;
        let epoch = self.cluster.current_epoch();
        let (mut handover, made) = allocator::measure_allocation(|| {
            let waits = waits.iter().map(|(session, wait)| (*session, wait.copied())).collect();
            Box::new(Handover {
                name,
                epoch,
                slots: leaving.iter().collect(),
                tables,
                blocked: waits,
                returned: false,
                bytes: 0,
            })
        });
        handover.bytes = moved + made;
        self.mesh.send(to, handover.into_message());
    }

    /// Takes over slots from the sibling `from`, or takes back slots that it refused. Refuses them if this core is a
    /// replica, has replicas or has an append-only file.
    #[deprecated = "migration: use migration::take_handover(host: impl HandoverHost, ..)"]
    pub fn take_handover(&mut self, from: u16, mut handover: Box<Handover>) {
        if !handover.returned && (!self.cluster.myself().is_master() || self.data.effects.recording) {
            handover.returned = true;
            return self.mesh.send(from, handover.into_message());
        }
        let Handover { name, epoch, slots: numbers, tables, blocked: waits, returned, .. } = *handover;
        self.delete_slots(&numbers.iter().copied().collect());
        if !tables.is_empty() {
            self.schedule_save_of_slots();
        }
        // That a slot is empty must be saved, too: the file of its old owner may have keys of it.
        self.data.dirty += 1;
        for (db, slot, table) in tables {
            self.data.dirty += table.len() as u64;
            self.in_database(db, |core| core.data.keys.put_slot(slot, table));
        }
        for (session, wait) in waits {
            self.blocked.add(session, wait);
            self.confirm_wait(session);
            self.offload_restore(session);
        }
        self.update_event_recording();
        let (source, now) = (self.mesh.node_ids[usize::from(from)], self.env.bus_now());
        self.cluster.raise_current_epoch(epoch);
        self.cluster.take_slots(&numbers, source, now);
        self.cluster_changed();
        if returned && self.cluster.check_handover(&numbers, source).is_ok() {
            let reason = "Target node records its writes: the slots are copied instead";
            self.migration.log.end(name, "cancelled", reason, self.env.now_ms() / 1000);
            if let Err(e) = self.copy_slots(numbers.into_iter().collect(), source) {
                self.migration.log.end(name, "failed", e.as_str(), self.env.now_ms() / 1000);
            }
            return;
        }
        if returned {
            let reason = "Target node is not a master that can take slots";
            return self.migration.log.end(name, "failed", reason, self.env.now_ms() / 1000);
        }
        let me = self.cluster.my_id();
        let job = MigrationJob::new(name, Direction::Import, &numbers, source, me, self.env.now_ms() / 1000);
        self.migration.log.begin(job, "success", self.env.config().cluster.slot_migration_log_max_len);
        self.send_when_saved(HeldMessage::Message(from, SizedMessage::new(|| Message::HandoverTaken(name))));
    }

    /// Takes over the slots that have arrived, without handling the messages before them.
    #[deprecated = "migration: use migration::take_arrived_slots(host: impl HandoverHost, ..)"]
    pub fn take_arrived_slots(&mut self) {
        while let Some((from, handover)) = self.mesh.next_handover() {
            self.take_handover(from, handover);
        }
    }

    /// Within a unit: holds `cores` and completes the handovers between them, so that every key is on a core.
    #[deprecated = "migration: use migration::collect_moving_slots(host: impl HandoverHost + Coordinate, ..)"]
    pub fn collect_moving_slots(&mut self, cores: &[u16]) {
        self.on_cores(cores, |core| core.mesh.send_early());
        self.on_cores(cores, Core::take_arrived_slots);
    }

    /// The sibling serves the slots, and its claim is on disk.
    #[deprecated = "migration: use migration::handover_taken(host: impl HandoverHost, ..)"]
    pub fn handover_taken(&mut self, name: NodeId) {
        let now = self.env.bus_now();
        self.cluster.slots_were_taken(now);
        self.cluster_changed();
        self.migration.log.end(name, "success", "", self.env.now_ms() / 1000);
    }

    /// A random ID for a migration.
    pub fn random_name(&mut self) -> NodeId {
        let mut bytes = [0; 20];
        bytes.chunks_mut(8).for_each(|chunk| {
            chunk.copy_from_slice(&self.random.next_u64().to_ne_bytes()[..chunk.len()]);
        });
        NodeId::from_random(bytes)
    }
}
