//! The former methods of the core, until their callers are converted.

use std::ops::Range;

use commands::table::CommandRef;
use commands::{Args, CommandResult, Error};
use resp::Reply;
use runtime::clock::TscInstant;

use crate::core::Core;
use crate::mesh::message::Message;
use crate::mesh::sized_message::SizedMessage;
use crate::process::session::SessionId;
use crate::telemetry::CommandRun;

impl Core {
    /// Records `session` as the sender of the entries since `mark`.
    #[inline]
    #[deprecated = "telemetry: use log_clients().set_log_client(session, mark) of client::log_clients::{HasLogClients, LogClients} (env, telemetry, mesh, clients)"]
    pub fn set_log_client(&mut self, session: SessionId, mark: u64) {
        if self.telemetry.log_mark() != mark {
            self.set_or_request_log_client(session, mark..self.telemetry.log_mark());
        }
    }

    #[cold]
    fn set_or_request_log_client(&mut self, session: SessionId, serials: Range<u64>) {
        if session.core != self.env.index() {
            let question = SizedMessage::new(|| Message::AskSender(session, serials.clone()));
            return self.mesh.send(session.core, question);
        }
        if let Some(client) = self.clients.table.peek(session.index, session.generation) {
            self.telemetry.set_log_client_of(serials, &client.peer, &client.name);
        }
    }

    #[deprecated = "telemetry: use telemetry.count_server_command(env, CommandRun { command, args, start, failed, is_nested: batch depth > 0 }, bytes_out, scripting.is_running())"]

    pub fn count_server_command(
        &mut self,
        command: CommandRef,
        args: &Args<'_>,
        start: TscInstant,
        failed: bool,
        bytes_out: usize,
    ) {
        let run = CommandRun { command, args, start, failed, is_nested: self.propagation.batch.depth() > 0 };
        self.telemetry.count_server_command(&self.env, run, bytes_out, self.scripting.is_running());
    }
    #[deprecated = "telemetry: use telemetry.count_command(env, telemetry::CommandRun { command, args, start, failed, is_nested }); is_nested is batch depth > 1 for a data command (it opens a batch of its own), else depth > 0"]
    #[inline(always)]
    pub fn count(
        &mut self,
        command: CommandRef,
        args: &Args<'_>,
        start: TscInstant,
        failed: bool,
        is_data: bool,
    ) {
        let is_nested = self.propagation.batch.depth() > u32::from(is_data);
        self.telemetry.count_command(&self.env, CommandRun { command, args, start, failed, is_nested });
    }
    #[deprecated = "telemetry: use telemetry.fail(reply, mark, error)"]

    pub fn fail(&mut self, reply: &mut Reply, mark: (usize, usize), error: &Error) {
        self.telemetry.fail(reply, mark, error)
    }
    #[deprecated = "telemetry: use telemetry.reject_command(command, error)"]

    pub fn reject_command(&mut self, command: CommandRef, error: Error) -> CommandResult {
        self.telemetry.reject_command(command, error)
    }

    #[deprecated = "telemetry: use telemetry.log_large_request(env, command, args)"]
    #[inline]
    pub fn log_large_request(&mut self, command: CommandRef, args: &Args<'_>) {
        self.telemetry.log_large_request(&self.env, command, args)
    }
}
