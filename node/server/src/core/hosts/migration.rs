//! What the core does for the subject `migration`.

use base::Slot;
use commands::table::CommandRef;
use commands::{Args, CommandResult};

use crate::blocking;
use crate::client::connection::Client;
use crate::core::Core;
use crate::defrag;
use crate::migration::handlers::DeleteSlots;
use crate::migration::{
    AbortHost, BarrierHost, ExportHost, GiveSlots, HandoverHost, ImportFileHost, ImportHost, MigrateHost,
    RequestHost, SyncSlotsHost, TransferHost,
};
use crate::process::session::SessionId;

impl GiveSlots for Core {
    fn shutdown_forbids_moves(&self) -> bool {
        self.shutdown.is_in_progress(&self.env)
    }
}

impl HandoverHost for Core {
    fn fetch_memory(&mut self, from: u16, slots: Vec<Slot>) {
        defrag::fetch_memory(self, from, slots);
    }

    fn offload_moved_restore(&self, session: SessionId) {
        blocking::offload_restore(self, session);
    }
}

impl ImportHost for Core {
    fn call_for_import(
        &mut self,
        client: &mut Client,
        command: CommandRef,
        args: &Args<'_>,
        slot: Option<Slot>,
    ) -> CommandResult {
        self.call(client, command, args, slot)
    }
}

impl AbortHost for Core {}
impl BarrierHost for Core {}
impl DeleteSlots for Core {}
impl ExportHost for Core {}
impl ImportFileHost for Core {}
impl MigrateHost for Core {}
impl RequestHost for Core {}
impl SyncSlotsHost for Core {}
impl TransferHost for Core {}
