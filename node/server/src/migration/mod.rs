//! Moving slots and keys to other cores and other nodes.

pub mod atomic;
pub mod balance;
pub mod barrier;
pub mod barrier_state;
pub mod handover;
pub mod handover_message;
pub mod log;
pub mod migrate;
pub mod slot_keys;

use crate::migration::atomic::exports::Exports;
use crate::migration::atomic::imports::Imports;
use crate::migration::balance::Balance;
use crate::migration::barrier_state::SlotMoveBarrier;
use crate::migration::log::Migrations;
use crate::migration::migrate::Migrate;

/// The slots and keys that are on their way to or from a core.
#[derive(Default)]
pub struct Migration {
    /// The state of MIGRATE.
    pub migrate: Migrate,
    /// Slots that are being migrated to other processes.
    pub exports: Exports,
    /// Slots that are being migrated to this node.
    pub imports: Imports,
    /// The log of slot migrations.
    pub log: Migrations,
    /// The state of `slot-balance`.
    pub balance: Balance,
    /// Slot moves during which the ingress must hold commands.
    pub barrier: SlotMoveBarrier,
}
