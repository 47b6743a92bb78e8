//! Adding commands to the command log, and finding out which client sent them. See `telemetry::commandlog`.

use std::ops::Range;

use commands::Args;
use commands::table::{CommandRef, SKIP_SLOWLOG};
use runtime::clock;

use crate::core::Core;
use crate::mesh::message::Message;
use crate::mesh::sized_message::SizedMessage;
use crate::process::session::SessionId;
use crate::telemetry::commandlog::LogReason;
use crate::telemetry::secrets::without_secrets;

impl Core {
    /// Logs a command. `value` is its duration in microseconds, or its size in bytes.
    #[cold]
    pub fn log_command(&mut self, why: LogReason, command: CommandRef, args: &Args<'_>, value: u64) {
        if !command.has(SKIP_SLOWLOG) {
            let words = without_secrets(command, args);
            let id = self.env.process().next_log_id(why);
            self.telemetry.commandlog.add(why, id, clock::unix_ms() / 1000, value, &Args::new(&words));
        }
    }

    /// Records `session` as the sender of the entries since `mark`. Only the core that holds the connection knows the
    /// client's address and name, so it may have to be asked.
    #[inline]
    pub fn set_log_client(&mut self, session: SessionId, mark: u64) {
        if self.telemetry.commandlog.mark() != mark {
            self.set_or_request_log_client(session, mark..self.telemetry.commandlog.mark());
        }
    }

    #[cold]
    fn set_or_request_log_client(&mut self, session: SessionId, serials: Range<u64>) {
        if session.core != self.env.index() {
            let unsigned = SizedMessage::new(|| Message::AskSender(session, serials.clone()));
            return self.mesh.send(session.core, unsigned);
        }
        if let Some((peer, name)) =
            self.client_of(session).map(|client| (client.peer.clone(), client.name.clone()))
        {
            self.telemetry.commandlog.set_client_of(serials, &peer, &name);
        }
    }

    /// Tells `core` which client sent the entries that it logged for a session of this core.
    pub fn send_log_client(&mut self, core: u16, session: SessionId, serials: Range<u64>) {
        if let Some(client) = self.client_of(session) {
            let signed = SizedMessage::new(|| {
                let (peer, name) = (client.peer.clone(), client.name[..].into());
                Message::SenderIs { serials: serials.clone(), peer, name }
            });
            self.mesh.send(core, signed);
        }
    }

    /// Logs the current command if its request is large.
    #[inline]
    pub fn log_large_request(&mut self, command: CommandRef, args: &Args<'_>) {
        let bytes = self.telemetry.slot_stats.request_bytes() as u64;
        if self.telemetry.commandlog.is_over_threshold(LogReason::LargeRequest, bytes) {
            self.log_command(LogReason::LargeRequest, command, args, bytes);
        }
    }

    /// Logs a command if its reply is large.
    #[inline]
    pub fn log_large_reply(&mut self, command: CommandRef, args: &Args<'_>, bytes: usize) {
        if self.telemetry.commandlog.is_over_threshold(LogReason::LargeReply, bytes as u64) {
            self.log_command(LogReason::LargeReply, command, args, bytes as u64);
        }
    }
}
