//! The entry points of the subject, while their bodies are still methods of the core.
#![allow(dead_code, deprecated)]

use base::{NodeId, Slot};
use commands::table::CommandRef;
use commands::{Args, Error};

use crate::client::connection::Client;
use crate::cluster_node::route::KeySlots;
use crate::coordinator::Coordinate;
use crate::core::Core;
use crate::migration::{Handover, HasMigration};
use crate::process::session::SessionId;

pub trait Whole {
    fn whole_for_migration(&mut self) -> &mut Core;
}
impl Whole for Core {
    fn whole_for_migration(&mut self) -> &mut Core {
        self
    }
}
pub trait HasStepDetector: Whole {}
impl HasStepDetector for Core {}
pub fn note_listed_keys(host: &mut impl HasStepDetector, session: SessionId, slot: Slot, count: usize) {
    host.whole_for_migration().note_listed_keys(session, slot, count)
}
pub trait HandoverHost: Whole + HasMigration {}
impl HandoverHost for Core {}
pub trait BarrierHost: Whole + HasMigration {}
impl BarrierHost for Core {}
pub trait AbortHost: Whole + HasMigration {}
impl AbortHost for Core {}
pub trait ImportHost: Whole + HasMigration {}
impl ImportHost for Core {}
pub fn hand_over(host: &mut impl HandoverHost, slots: &[Slot], to: u16) -> Result<(), Error> {
    host.whole_for_migration().hand_over(slots, to)
}
pub fn take_handover(host: &mut impl HandoverHost, from: u16, handover: Box<Handover>) {
    host.whole_for_migration().take_handover(from, handover)
}
pub fn take_arrived_slots(host: &mut impl HandoverHost) {
    host.whole_for_migration().take_arrived_slots()
}
pub fn collect_moving_slots(host: &mut (impl HandoverHost + Coordinate), cores: &[u16]) {
    host.whole_for_migration().collect_moving_slots(cores)
}
pub fn handover_taken(host: &mut impl HandoverHost, name: NodeId) {
    host.whole_for_migration().handover_taken(name)
}
pub fn balance_slots(host: &mut impl HandoverHost) {
    host.whole_for_migration().balance_slots()
}
pub fn slots_moved(host: &mut impl BarrierHost, from: NodeId, to: NodeId, slots: &[Slot]) {
    host.whole_for_migration().slots_moved(from, to, slots)
}
pub fn forward_barrier(host: &mut impl BarrierHost, origin: u16, id: u64, to: u16) {
    host.whole_for_migration().forward_barrier(origin, id, to)
}
pub fn barrier_returned(host: &mut impl BarrierHost, id: u64) {
    host.whole_for_migration().barrier_returned(id)
}
pub fn cancel_migration(host: &mut impl AbortHost, name: NodeId) -> bool {
    host.whole_for_migration().cancel_migration(name)
}
pub fn fail_slot_migrations(host: &mut impl AbortHost) {
    host.whole_for_migration().fail_slot_migrations()
}
pub fn fail_import(host: &mut impl AbortHost, client: &mut Client, why: &str) {
    host.whole_for_migration().fail_import(client, why)
}
pub fn fail_import_of(host: &mut impl AbortHost, session: SessionId, error: &Error) {
    host.whole_for_migration().fail_import_of(session, error)
}
pub fn fail_hopeless_imports(host: &mut impl AbortHost) {
    host.whole_for_migration().fail_hopeless_imports()
}
pub fn run_import(
    host: &mut impl ImportHost,
    client: &mut Client,
    command: CommandRef,
    keys: KeySlots,
    args: &Args<'_>,
) {
    host.whole_for_migration().run_import(client, command, keys, args)
}
#[deprecated = "migration: use migration::handlers::X (same names)"]
pub mod slot_keys {
    pub use crate::migration::handlers::*;
}
#[deprecated = "migration: use migration::Handover"]
pub mod handover_message {
    pub use crate::migration::Handover;
}
