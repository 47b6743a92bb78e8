//! The calls that subjects may make upwards, as the core answers them.

pub mod client;
pub mod cluster;
pub mod ingress;
pub mod key_events;
pub mod keys;
pub mod migration;
pub mod storage;
pub mod telemetry;

use std::cell::RefCell;
use std::rc::Rc;

use base::Slot;
use commands::table::{CommandRef, Flags};
use commands::{Args, CommandResult};
use resp::Reply;

use crate::blocking::Unblock;
use crate::client::call::Call;
use crate::client::connection::Client;
use crate::client::exec_context::ExecContext;
use crate::client::pause::Resume;
use crate::cluster_node::ClusterEvents;
use crate::command::{Admit, Demand, Execute, Obstacle};
use crate::core::Core;
use crate::exec::multi::resume_transaction;
use crate::ingress::{admit_across_cores, run_data_across_cores, run_server_command};
use crate::process::env::{Env, HasEnv};
use crate::scheduler::tasks::Spawn;
use crate::scripts::Caller;
use crate::scripts::RemainingExec;
use crate::scripts::ResumeScripts;
use crate::scripts::RunScripts;
use commands::table::ServerCommand;

impl HasEnv for Core {
    #[inline(always)]
    fn env(&self) -> &Env {
        &self.env
    }
}
impl Spawn for Core {
    fn spawn<T: Future<Output = ()> + 'static>(&self, task: impl FnOnce(Rc<RefCell<Self>>) -> T + 'static) {
        Core::spawn(self, task)
    }
}
impl Resume for Core {
    fn resume_paused(&mut self) {
        Core::resume_paused(self)
    }
    fn update_expired_keys_mode(&mut self) {
        Core::update_expired_keys_mode(self)
    }
}
impl Admit for Core {
    fn check_owner(&self, demand: Demand, is_migrating: bool) -> Result<(), Obstacle> {
        Core::check_owner(self, demand, is_migrating)
    }
    fn refuses_commands(&self) -> bool {
        Core::refuses_commands(self)
    }
    fn process_refuses_commands(&self) -> bool {
        Core::process_refuses_commands(self)
    }
    fn flags_of(&self, command: CommandRef, args: &Args<'_>) -> Flags {
        Core::flags_of(self, command, args)
    }
}
impl Execute for Core {
    fn exec_context(&self, client: &Client) -> ExecContext {
        Core::exec_context(self, client)
    }
    fn call_once(
        &mut self,
        client: &mut Client,
        command: CommandRef,
        args: &Args<'_>,
        slot: Option<Slot>,
        context: ExecContext,
    ) -> CommandResult {
        Core::call_once(self, client, command, args, slot, context)
    }
    fn run_handler(&mut self, call: &mut Call<'_>) -> CommandResult {
        crate::exec::server_commands::run_call(self, call)
    }
    fn run_data_then(
        &mut self,
        reply: &mut Reply,
        command: CommandRef,
        args: &Args<'_>,
        slot: Option<Slot>,
        context: ExecContext,
        amend: impl FnOnce(&mut Self),
    ) -> CommandResult {
        Core::run_data_then(self, reply, command, args, slot, context, amend)
    }
    fn serve_blocked(&mut self) {
        Core::serve_blocked(self)
    }
}
impl ClusterEvents for Core {
    fn apply_cluster_effects(&mut self) {
        Core::apply_cluster_effects(self)
    }
    fn cluster_changed(&mut self) {
        Core::cluster_changed(self)
    }
    fn update_cluster_facts(&mut self) {
        Core::update_cluster_facts(self)
    }
}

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
        admit_across_cores(self, demand, args, context)
    }

    fn writes_migrating_keys(&self, slot: Slot, command: CommandRef, args: &Args<'_>) -> bool {
        self.migration.holds_command(slot, command, args, || self.scripting.flags_of(command, args))
    }

    fn is_out_of_memory(&self) -> bool {
        self.eviction.is_out_of_memory()
    }
}

impl ResumeScripts for Core {
    fn complete_request(
        &mut self,
        caller: Caller,
        reply: Reply,
        rest: Option<RemainingExec>,
        is_demoted: bool,
    ) {
        let whole = match rest {
            Some(rest) => resume_transaction(self, caller, rest, &reply, is_demoted),
            None => Some(reply),
        };
        if let Some(whole) = whole {
            self.send_blocked_reply(caller.context, &whole, true);
        }
    }
}
