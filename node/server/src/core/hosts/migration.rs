//! What the core does for the subject `migration`.

use base::Slot;
use commands::table::CommandRef;
use commands::{Args, CommandResult};

use crate::blocking;
use crate::client::connection::Client;
use crate::core::Core;
use crate::defrag;
use crate::process::session::SessionId;

impl Core {
    /// Whether the process is shutting down. No move begins then: its keys would be in neither core's final snapshot.
    pub fn shutdown_forbids_moves(&self) -> bool {
        self.shutdown.is_in_progress(&self.env)
    }

    /// Brings the keys of `slots` into the memory near this core, if the sibling `from` is far from it.
    pub fn fetch_memory(&mut self, from: u16, slots: Vec<Slot>) {
        defrag::fetch_memory(self, from, slots);
    }

    /// If the blocked command of `session`, which came with a slot, is a large RESTORE: has its payload decoded.
    pub fn offload_moved_restore(&self, session: SessionId) {
        blocking::offload_restore(self, session);
    }

    /// Runs a command of the source like that of any client, but without asking who serves its slot.
    pub fn call_for_import(
        &mut self,
        client: &mut Client,
        command: CommandRef,
        args: &Args<'_>,
        slot: Option<Slot>,
    ) -> CommandResult {
        self.call(client, command, args, slot)
    }
}
