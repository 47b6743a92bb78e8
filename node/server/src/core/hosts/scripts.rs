//! What the core does for `scripts`.

use base::Slot;
use commands::table::{CommandRef, ServerCommand};
use commands::{Args, CommandResult};
use resp::Reply;

use crate::blocking::Unblock;
use crate::client::connection::Client;
use crate::client::exec_context::ExecContext;
use crate::command::{Demand, Execute, Obstacle};
use crate::core::Core;
use crate::exec::multi::resume_transaction;
use crate::ingress::{admit_across_cores, check_script_write, run_data_across_cores, run_server_command};
use crate::scripts::{Caller, Demotion, RemainingExec, ResumeScripts, RunScripts};

impl RunScripts for Core {
    #[inline]
    fn run_data_for_script(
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

    fn run_server_command_for_script(
        &mut self,
        client: &mut Client,
        kind: ServerCommand,
        command: CommandRef,
        args: &Args<'_>,
        context: ExecContext,
    ) -> CommandResult {
        run_server_command(self, client, kind, command, args, context)
    }

    fn check_owners(
        &mut self,
        demand: Demand,
        args: &Args<'_>,
        context: ExecContext,
    ) -> Result<(), Obstacle> {
        admit_across_cores(self, demand, args, context)?;
        check_script_write(self, demand, args).map_err(Obstacle::Route)
    }

    fn is_out_of_memory(&self) -> bool {
        self.eviction.is_out_of_memory()
    }

    fn may_lack_functions(&self) -> bool {
        self.replication.is_replica()
            && !self.replication.facts().link_up
            && !self.cluster.is_process_of_replicas()
    }
}

impl ResumeScripts for Core {
    fn complete_request(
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
