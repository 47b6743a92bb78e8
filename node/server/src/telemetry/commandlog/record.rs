//! Adds commands to the command log. An entry learns its client afterwards, so that a command need not carry it.

use std::ops::Range;

use commands::Args;
use commands::table::{CommandRef, SKIP_SLOWLOG};
use runtime::clock;

use crate::process::env::Env;
use crate::telemetry::Telemetry;
use crate::telemetry::commandlog::LogReason;
use crate::telemetry::secrets::without_secrets;

impl Telemetry {
    /// Logs a command. `value` is its duration in microseconds, or its size in bytes.
    #[cold]
    pub(in crate::telemetry) fn log_command(
        &mut self,
        env: &Env,
        reason: LogReason,
        command: CommandRef,
        args: &Args<'_>,
        value: u64,
    ) {
        if !command.has(SKIP_SLOWLOG) {
            let words = without_secrets(command, args);
            let id = env.process().next_log_id(reason as usize);
            self.commandlog.add(reason, id, clock::unix_ms() / 1000, value, &Args::new(&words));
        }
    }

    /// Logs the current command if its request is large.
    #[inline]
    pub fn log_large_request(&mut self, env: &Env, command: CommandRef, args: &Args<'_>) {
        let bytes = self.request_bytes() as u64;
        if self.commandlog.is_over_threshold(LogReason::LargeRequest, bytes) {
            self.log_command(env, LogReason::LargeRequest, command, args, bytes);
        }
    }

    /// Logs a command if its reply is large.
    #[inline]
    pub fn log_large_reply(&mut self, env: &Env, command: CommandRef, args: &Args<'_>, bytes: usize) {
        if self.commandlog.is_over_threshold(LogReason::LargeReply, bytes as u64) {
            self.log_command(env, LogReason::LargeReply, command, args, bytes as u64);
        }
    }

    /// The serial number of the next entry. It is taken before a command runs, to find the entries of that command.
    #[inline]
    pub fn log_mark(&self) -> u64 {
        self.commandlog.mark()
    }

    /// Records the address and name of the client that sent the entries since `mark`, if there are any.
    #[inline]
    pub fn set_log_client(&mut self, mark: u64, peer: &str, name: &[u8]) {
        if self.log_mark() != mark {
            self.set_log_client_of(mark..self.log_mark(), peer, name);
        }
    }

    /// Records the address and name of the client that sent the entries with these serial numbers.
    #[cold]
    pub fn set_log_client_of(&mut self, serials: Range<u64>, peer: &str, name: &[u8]) {
        self.commandlog.set_client_of(serials, peer, name);
    }
}
