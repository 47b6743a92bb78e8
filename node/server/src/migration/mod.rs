//! Moves keys and slots to other cores and other nodes.
//!
//! There are three ways to move them:
//!
//! - `migrate`: MIGRATE sends single keys to another server.
//! - `atomic`: CLUSTER MIGRATESLOTS copies whole slots to another node, which then claims them.
//! - `handover`: between two cores of a process, the tables of the slots move as they are. `barrier` keeps the commands
//!   of ingress clients in order meanwhile, and `balance` begins such moves when the load of the cores differs.
//!
//! `log` remembers slot migrations, `wire` talks to the other server, `replicas` waits for those of this node, `handlers`
//! has the commands, and `info` the INFO field.
//!
//! The rest of the server asks [`Migration`] whether a key or a slot is on its way, and gives it the log of its writes.

mod atomic;
mod balance;
mod barrier;
pub mod handlers;
mod handover;
pub mod info;
mod log;
mod migrate;
mod replicas;
#[cfg(test)]
mod tests;
mod wire;

use base::{NodeId, Slot, key_slot};
use cluster::SlotSet;
use commands::table::{CommandRef, Flags};
use commands::{Args, CommandResult, Error};
use store::Databases;

pub use self::atomic::{
    cancel_migration, fail_hopeless_imports, fail_import, fail_import_of, fail_silent_imports,
    fail_slot_migrations, run_import,
};
pub use self::balance::{CoreLoad, balance_slots};
pub use self::barrier::{barrier_returned, forward_barrier, slots_moved};
pub use self::handover::{
    Handover, collect_moving_slots, hand_over, handover_taken, take_arrived_slots, take_handover,
};
pub use self::migrate::{
    MigrateArgs, Transit, await_emptied, await_other_holder, claim_if_emptied, close_replaced_senders,
    note_listed_keys, report_keys, unsynced_before,
};
use crate::client::pause::MAY_WRITE;
use crate::migration::atomic::{Exports, Imports};
use crate::migration::balance::Balance;
use crate::migration::barrier::SlotMoveBarrier;
use crate::migration::log::{Direction, MigrationLog};
use crate::migration::migrate::Migrate;
use crate::propagation::batch::PropagationBatch;

/// The slots and keys that are on their way to or from a core.
#[derive(Default)]
pub struct Migration {
    /// The state of MIGRATE.
    migrate: Migrate,
    /// Slots that are being copied to other nodes.
    exports: Exports,
    /// Slots that are being migrated to this node.
    imports: Imports,
    /// The log of slot migrations.
    log: MigrationLog,
    /// The state of `slot-balance`.
    balance: Balance,
    /// Slot moves during which the ingress must hold commands.
    barrier: SlotMoveBarrier,
}

impl Migration {
    /// Notes that a sibling has claimed a `slot` that this core exports.
    pub fn note_claim(&mut self, slot: Slot) {
        self.exports.note_claim(slot);
    }

    /// Whether some writes to `slot` must wait: keys of it are being sent, or its export has paused writes.
    #[inline]
    pub fn holds_writes_in(&self, slot: Slot) -> bool {
        self.migrate.migrating_keys.holds_slot(slot)
    }

    /// Whether reads of `slot` must wait too, because the target of its export may be taking writes.
    #[inline]
    pub fn holds_reads_in(&self, slot: Slot) -> bool {
        self.holds_writes_in(slot) && self.migrate.migrating_keys.holds_reads(slot)
    }

    /// Whether [`Migration::holds_writes_in`] is true of any slot.
    #[inline]
    pub fn holds_writes(&self) -> bool {
        self.migrate.migrating_keys.holds_any()
    }

    /// Whether not even a script that has begun may write some keys. One that an export is encoding is only encoded again.
    pub fn stops_scripts(&self) -> bool {
        let held = &self.migrate.migrating_keys;
        held.blocks_any() || held.slots().any(|slot| !self.is_exporting(slot))
    }

    /// Whether writes are held back now, or are likely to be soon: an export is running, or MIGRATE was used recently.
    #[inline]
    pub fn may_hold_writes(&self) -> bool {
        self.has_exports() || self.holds_writes() || self.migrate.idle_connections.len() > 0
    }

    /// The slots in which writes are held back or may be soon, and a number that falls when they become fewer.
    #[inline]
    pub fn busy_slots(&self) -> (impl Iterator<Item = Slot>, usize) {
        let (exported, held) = (|| self.exports.slot_sets(), self.migrate.migrating_keys.slots());
        let count = exported().map(SlotSet::len).sum::<usize>() + held.size_hint().0;
        (exported().flat_map(SlotSet::iter).chain(held), count)
    }

    /// How often MIGRATE has begun to send keys.
    pub fn migrate_calls(&self) -> u64 {
        self.migrate.calls
    }

    /// Whether `key` is being sent, and must neither change nor expire.
    #[inline]
    pub fn holds_key(&self, key: &[u8]) -> bool {
        self.migrate.migrating_keys.holds_key(key)
    }

    /// Whether a command must wait. `slot` is that of its keys, if it names any. `flags` is only called while writes
    /// are held back.
    #[inline(always)]
    pub fn holds_command(
        &self,
        slot: Option<Slot>,
        command: CommandRef,
        args: &Args<'_>,
        flags: impl FnOnce() -> Flags,
    ) -> bool {
        self.holds_writes() && {
            let (flags, keys) = (flags(), &self.migrate.migrating_keys);
            self.holds_unnamed_writes(command, flags)
                || slot.is_some_and(|slot| keys.holds_slot(slot) && keys.holds(slot, command, flags, args))
        }
    }

    /// Whether a command must wait because it can write any key. A script could not stop at one that is on its way. A flush
    /// would miss it: its slot still counts as this node's, and it is too late to keep the target from serving it.
    #[inline]
    pub fn holds_unnamed_writes(&self, command: CommandRef, flags: Flags) -> bool {
        self.holds_writes() && (command.is_on_all_keys() || command.is_script()) && flags & MAY_WRITE != 0
    }

    /// Whether the commands of ingress clients for `slot` must wait, because it has just moved between two cores.
    #[inline]
    pub fn waits_for_barrier(&self, slot: Slot) -> bool {
        self.barrier.holds(slot)
    }

    /// Whether an atomic slot migration is sending `slot` to this node.
    pub fn is_importing(&self, slot: Slot) -> bool {
        self.imports.contains(slot)
    }

    /// Whether `key` is a copy that an import has brought, and that no client may see yet.
    pub fn hides_key(&self, key: &[u8]) -> bool {
        self.imports.slots().next().is_some() && self.is_importing(key_slot(key))
    }

    /// The slots that atomic slot migrations are sending to this node.
    pub fn importing_slots(&self) -> impl Iterator<Item = Slot> {
        self.imports.slots()
    }

    /// The name and the source of each import that has not ended.
    pub fn running_imports(&self) -> impl Iterator<Item = (NodeId, NodeId)> {
        let running = self.log.iter().filter(|job| job.direction == Direction::Import && !job.has_ended());
        running.map(|job| (job.name, job.source))
    }

    /// Whether an atomic slot migration is sending `slot` to another node.
    pub fn is_exporting(&self, slot: Slot) -> bool {
        self.exports.holds_slot(slot)
    }

    /// Whether any slots are being exported.
    #[inline]
    pub fn has_exports(&self) -> bool {
        !self.exports.is_empty()
    }

    /// Whether slots have been given to a node that has not yet confirmed that it serves them.
    pub fn has_granted_export(&self) -> bool {
        self.log.iter().any(|job| job.direction == Direction::Export && job.state == "failover-granted")
    }

    /// Makes all exports stop. Returns whether there were any.
    pub fn cancel_exports(&mut self) -> bool {
        self.exports.cancel_all()
    }

    /// The memory that exports take for a while, in bytes: the commands that are not sent yet, and the keys that the
    /// process holds twice while they are copied to a sibling.
    pub fn duplicated_bytes(&self) -> u64 {
        self.exports.duplicated_bytes + self.exports.buffered_bytes() as u64
    }

    /// Gives the exports the new commands of `batch`. Nothing may have changed their `keys` since.
    pub fn read_log(&mut self, keys: &Databases, batch: &mut PropagationBatch) {
        batch.read_for_exports(|db, record| self.exports.read(keys, db, record));
    }

    /// Stores the load that the sibling `core` has reported for `slot-balance`.
    pub fn record_load(&mut self, core: u16, load: Option<CoreLoad>) {
        self.balance.on_load(core, load);
    }

    /// Closes the connections of MIGRATE that were idle for too long.
    pub fn close_idle_connections(&mut self, now_ms: u64) {
        self.migrate.idle_connections.close_idle(now_ms);
    }

    /// Refuses SETSLOT for a slot that is being migrated as a whole. The target would serve a part of its keys, or delete
    /// those that MIGRATE has brought.
    pub fn check_not_migrating(&self, slot: Slot) -> CommandResult {
        if self.is_importing(slot) {
            return Err(Error::new("ERR Slot import in progress."));
        }
        if self.is_exporting(slot) { Err(Error::new("ERR Slot export in progress.")) } else { Ok(()) }
    }
}
