//! The former methods of the core, until their callers are converted.

use base::Slot;
use commands::table::{CommandRef, ServerCommand};
use commands::{Args, CommandResult, Error};
use resp::Reply;

use crate::client::connection::Client;
use crate::client::exec_context::ExecContext;
use crate::client::pending_report::ReportPart;
use crate::cluster_node::route::KeySlots;
use crate::command::{Demand, Obstacle};
use crate::core::Core;
use crate::ingress::{self, HasAnswerer, HasForwarder, Next};
use crate::mesh::frame::Header;
use crate::process::session::SessionId;

impl Core {
    #[deprecated = "ingress: use ingress::may_use_any_core(&self.env, command, args, keys)"]
    #[inline(always)]
    pub fn may_use_any_core(&self, command: CommandRef, args: &Args<'_>, keys: KeySlots) -> bool {
        ingress::may_use_any_core(&self.env, command, args, keys)
    }

    #[deprecated = "ingress: use ingress::forward(self, client, command, args, slot, core, asking)"]
    #[inline(always)]
    pub fn forward(
        &mut self,
        client: &mut Client,
        command: CommandRef,
        args: &Args<'_>,
        slot: Slot,
        core: u16,
        asking: bool,
    ) -> CommandResult {
        ingress::forward(self, client, command, args, slot, core, asking)
    }

    #[deprecated = "ingress: use ingress::watch_on_process(self, client, command, args)"]
    #[inline(always)]
    pub fn watch_on_process(
        &mut self,
        client: &mut Client,
        command: CommandRef,
        args: &Args<'_>,
    ) -> CommandResult {
        ingress::watch_on_process(self, client, command, args)
    }

    #[deprecated = "ingress: use ingress::forward_transaction(self, client, exec, core, slot)"]
    #[inline(always)]
    pub fn forward_transaction(&mut self, client: &mut Client, exec: CommandRef, core: u16, slot: Slot) {
        ingress::forward_transaction(self, client, exec, core, slot)
    }

    #[deprecated = "ingress: use self.forwarder().forget_remote(client, core)"]
    #[inline(always)]
    pub fn forget_remote(&mut self, client: &Client, core: u16) {
        self.forwarder().forget_remote(client, core)
    }

    #[deprecated = "ingress: use self.forwarder().send_large_request()"]
    #[inline(always)]
    pub fn send_large_request(&mut self) {
        self.forwarder().send_large_request()
    }

    #[deprecated = "ingress: use self.answerer().answer(session, reply_seq, reply)"]
    #[inline(always)]
    pub fn answer(&mut self, session: SessionId, reply_seq: u32, reply: &Reply) {
        self.answerer().answer(session, reply_seq, reply)
    }

    #[deprecated = "ingress: use ingress::run_data_across_cores(self, reply, command, args, context)"]
    #[inline(always)]
    pub fn run_data_in_unit(
        &mut self,
        reply: &mut Reply,
        command: CommandRef,
        args: &Args<'_>,
        context: ExecContext,
    ) -> CommandResult {
        ingress::run_data_across_cores(self, reply, command, args, context)
    }

    #[deprecated = "ingress: use ingress::run_server_command(self, client, kind, command, args, context)"]
    #[inline(always)]
    pub fn run_server_command(
        &mut self,
        client: &mut Client,
        kind: ServerCommand,
        command: CommandRef,
        args: &Args<'_>,
        context: ExecContext,
    ) -> CommandResult {
        ingress::run_server_command(self, client, kind, command, args, context)
    }

    #[deprecated = "ingress: use ingress::admit_across_cores(self, demand, args, context)"]
    #[inline(always)]
    pub fn admit(&mut self, demand: Demand, args: &Args<'_>, context: ExecContext) -> Result<(), Obstacle> {
        ingress::admit_across_cores(self, demand, args, context)
    }

    #[deprecated = "ingress: use ingress::run_frames(self, frames)"]
    #[inline(always)]
    pub fn run_frames(&mut self, frames: &[u8]) {
        ingress::run_frames(self, frames)
    }

    #[deprecated = "ingress: use ingress::run_held_frames(self, frames)"]
    #[inline(always)]
    pub fn run_held_frames(&mut self, frames: &[u8]) {
        ingress::run_held_frames(self, frames)
    }

    #[deprecated = "ingress: use ingress::take_replies(self, frames)"]
    #[inline(always)]
    pub fn take_replies(&mut self, frames: &[u8]) {
        ingress::take_replies(self, frames)
    }

    #[deprecated = "ingress: use ingress::run_large_request(self, header, buffers)"]
    #[inline(always)]
    pub fn run_large_request(&mut self, header: &Header, buffers: Vec<Vec<u8>>) {
        ingress::run_large_request(self, header, buffers)
    }

    #[deprecated = "ingress: use ingress::on_report(self, session, reply_seq, part)"]
    #[inline(always)]
    pub fn on_report(&mut self, session: SessionId, reply_seq: u32, part: ReportPart) {
        ingress::on_report(self, session, reply_seq, part)
    }

    #[deprecated = "ingress: use ingress::import::set_source(self, address)"]
    #[inline(always)]
    pub fn set_source(&mut self, address: Option<(String, u16)>) -> Result<(), Error> {
        ingress::import::set_source(self, address)
    }

    #[deprecated = "ingress: use ingress::import::awaits_functions(self, had_files)"]
    #[inline(always)]
    pub fn awaits_functions(&self, had_files: bool) -> bool {
        ingress::import::awaits_functions(self, had_files)
    }

    #[deprecated = "ingress: move this method from ingress/shims.rs into exec (under another name)"]
    pub fn run_for_ingress(
        &mut self,
        client: &mut Client,
        command: CommandRef,
        args: &Args<'_>,
        slot: Option<Slot>,
    ) -> CommandResult {
        match ingress::run_request(self, client, command, args, slot) {
            Next::Done(outcome) => outcome,
            Next::RunHere => self.run_here(client, command, args, slot),
            Next::TurnAway(obstacle) => self.turn_away(client, command, obstacle),
            Next::RunCrossCore(request) => {
                let mark = client.reply().mark();
                if let Err(error) = self.call(client, command, args, None) {
                    self.telemetry.fail(client.reply_mut(), mark, &error);
                }
                ingress::finish_cross_core(self, client, request);
                Ok(())
            }
        }
    }
}
