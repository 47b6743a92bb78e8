//! What the core does for `scripts`.

use base::Slot;
use commands::table::{CommandRef, ServerCommand};
use commands::{Args, CommandResult};
use resp::Reply;

use crate::client::connection::Client;
use crate::client::exec_context::ExecContext;
use crate::command::{Demand, Obstacle};
use crate::core::Core;
use crate::exec::multi::resume_transaction;
use crate::ingress::{admit_across_cores, check_script_write, run_data_across_cores, run_server_command};
use crate::scripts::{Caller, Demotion, RemainingExec};

impl Core {
    /// Runs a data command on the keys of this core, or in a cross-core transaction on those of any core.
    #[inline]
    pub fn run_data_for_script(
        &mut self,
        reply: &mut Reply,
        command: CommandRef,
        args: &Args<'_>,
        slot: Option<Slot>,
        context: ExecContext,
    ) -> CommandResult {
        match self.coordinator.is_open() {
            true => run_data_across_cores(self, reply, command, args, context),
            false => self.run_data(reply, command, args, slot, context),
        }
    }

    /// Runs a server command, without counting it.
    pub fn run_server_command_for_script(
        &mut self,
        client: &mut Client,
        kind: ServerCommand,
        command: CommandRef,
        args: &Args<'_>,
        context: ExecContext,
    ) -> CommandResult {
        run_server_command(self, client, kind, command, args, context)
    }

    /// In a cross-core transaction: asks the owners of a command's keys whether it may run.
    pub fn check_owners(
        &mut self,
        demand: Demand,
        args: &Args<'_>,
        context: ExecContext,
    ) -> Result<(), Obstacle> {
        admit_across_cores(self, demand, args, context)?;
        check_script_write(self, demand, args).map_err(Obstacle::Route)
    }

    /// Whether memory is over the limit and nothing can be evicted.
    pub fn is_out_of_memory(&self) -> bool {
        self.eviction.is_out_of_memory()
    }

    /// Whether this core is a replica without a link, beside masters whose keys its clients of the ingress use.
    pub fn may_lack_functions(&self) -> bool {
        self.replication.is_replica()
            && !self.replication.facts().link_up
            && !self.cluster.is_process_of_replicas()
    }

    /// Runs the `rest` of the script's transaction, if there is one, and sends the reply to the client that waits.
    pub fn complete_request(
        &mut self,
        caller: Caller,
        reply: Reply,
        rest: Option<RemainingExec>,
        demotion: Demotion,
    ) {
        let whole = match rest {
            Some(rest) => resume_transaction(self, caller, rest, &reply, demotion),
            None => Some(reply),
        };
        if let Some(whole) = whole {
            self.send_blocked_reply(caller.context, &whole, true);
        }
    }
}
