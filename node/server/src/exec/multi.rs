//! The checks of a transaction: of each command when it is queued, and of all together at EXEC. Once EXEC has begun,
//! none of its commands is refused.

use base::Slot;
use commands::table::{CommandRef, Flags, Run, ServerCommand};
use commands::{Args, CommandResult};
use store::DbIndex;

use crate::client::connection::Client;
use crate::client::transaction::{Queued, Transaction};
use crate::cluster_node::route;
use crate::cluster_node::route::{CROSS_SLOT, KeysPresent, Route, RouteFlags};
use crate::command::{Demand, OUT_OF_MEMORY, Obstacle};
use crate::coordinator::Coordinate;
use crate::core::Core;
use crate::exec::Place;

impl Core {
    /// Queues a command between MULTI and EXEC, unless it would be refused now.
    pub(super) fn queue(
        &mut self,
        client: &mut Client,
        demand: Demand,
        args: &Args<'_>,
        place: Place,
    ) -> CommandResult {
        let Demand { command, flags, .. } = demand;
        let admitted = match place {
            Place::Here(_) => self.check_owner(demand, false),
            _ if self.process_refuses_commands() => self.ask_owners(client, demand, args),
            _ => Ok(()),
        };
        match admitted {
            Err(Obstacle::State(error) | Obstacle::Route(error)) => {
                return self.telemetry.reject_command(command, error);
            }
            _ if self.eviction.is_out_of_memory() => {
                return self.telemetry.reject_command(command, OUT_OF_MEMORY);
            }
            // It is EXEC that waits.
            Ok(()) | Err(Obstacle::Later) => {}
        }
        client.open_transaction().push(Queued::new(command, flags, args), place.slot());
        client.reply_mut().simple("QUEUED");
        Ok(())
    }

    fn ask_owners(&mut self, client: &Client, demand: Demand, args: &Args<'_>) -> Result<(), Obstacle> {
        self.begin_cross_core(true).map_err(Obstacle::State)?;
        let admitted = self.admit(demand, args, self.exec_context(client));
        self.end_cross_core(true);
        admitted
    }

    /// Runs an EXEC that is no unit: here, or on the sibling that serves its slot.
    pub fn run_exec(&mut self, client: &mut Client, command: CommandRef, args: &Args<'_>) -> CommandResult {
        match self.place_transaction(client, command) {
            Ok(Some((core, slot))) => {
                self.forward_transaction(client, command, core, slot);
                self.notify_monitors(client, command, args, core);
                Ok(())
            }
            Ok(None) => self.call(client, command, args, None),
            Err(obstacle) => self.turn_away(client, command, obstacle),
        }
    }

    /// The sibling that gets the client's transaction, and its slot. `None` if it may run here, or if EXEC has an error
    /// of its own to reply.
    fn place_transaction(&self, client: &Client, exec: CommandRef) -> Result<Option<(u16, Slot)>, Obstacle> {
        let Some(transaction) = client.transaction().filter(|t| t.is_queueing() && !t.has_errors()) else {
            return Ok(None);
        };
        if transaction.is_cross_slot() {
            return Err(Obstacle::Route(CROSS_SLOT));
        }
        let mut is_migrating = false;
        if let Some(slot) = transaction.slot() {
            let sibling = self.route_transaction(client, transaction, exec, slot)?;
            if client.is_ingress() && self.migration.waits_for_barrier(slot) {
                return Err(Obstacle::Later);
            }
            if let Some(core) = sibling {
                return Ok(Some((core, slot)));
            }
            is_migrating = transaction.has_writes() && self.migration.holds_writes_in(slot);
        }
        let check =
            |queued: &Queued| self.check_owner(Demand::request(queued.command, queued.flags), is_migrating);
        transaction.queue().iter().try_for_each(check).map(|()| None)
    }

    /// The sibling that serves the slot of a transaction; `None` for this core.
    fn route_transaction(
        &self,
        client: &Client,
        transaction: &Transaction,
        exec: CommandRef,
        slot: Slot,
    ) -> Result<Option<u16>, Obstacle> {
        let writes = transaction.queue().iter().find(|q| q.command.has(commands::table::WRITE));
        let sample = writes.or(transaction.queue().first()).map_or(exec, |queued| queued.command);
        let route_flags = RouteFlags {
            asking: client.is_asking(),
            readonly: client.is_readonly(),
            transport: client.transport(),
        };
        let presence = || self.present_keys(client.db(), transaction, slot);
        match route::route(&self.cluster, sample.command, slot, route_flags, presence) {
            Route::Here => Ok(None),
            elsewhere => self.sibling_of(client, &elsewhere).map(Some).ok_or_else(|| {
                Obstacle::Route(route::refusal(elsewhere, &self.cluster, slot, route_flags.transport))
            }),
        }
    }

    /// Which keys of the queued commands exist on this core.
    fn present_keys<'a>(&self, db: DbIndex, transaction: &'a Transaction, slot: Slot) -> KeysPresent<'a> {
        let mut presence = KeysPresent::default();
        for queued in transaction.queue() {
            let words = queued.words();
            // A command with malformed key arguments is refused when it runs.
            let _ = queued.command.each_key(&Args::new(&words), &mut |i| {
                presence.add(words[i], self.data.keys().get_in(db, slot, words[i]).is_some());
            });
        }
        presence
    }
}

/// The flags that EXEC gets from its transaction. A pause holds it back if that writes. Whether the writes are refused
/// is for the owners of their keys to say.
pub fn exec_flags(client: &Client) -> Flags {
    let writes = client.transaction().is_some_and(Transaction::has_writes);
    if writes { commands::table::MAY_REPLICATE } else { 0 }
}

pub fn is_exec(command: CommandRef) -> bool {
    matches!(command.run, Run::Server(ServerCommand::Exec))
}

/// Whether a command runs at once even between MULTI and EXEC.
pub fn passes_multi(command: CommandRef) -> bool {
    matches!(
        command.run,
        Run::Server(
            ServerCommand::Exec
                | ServerCommand::Discard
                | ServerCommand::Multi
                | ServerCommand::Watch
                | ServerCommand::Quit
                | ServerCommand::Reset
        )
    )
}
