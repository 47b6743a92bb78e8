//! What a client has done so far, for CLIENT LIST, `timeout` and WAIT.

use commands::table::{self, CommandRef, Flags};

use crate::client::connection::Client;
use crate::client::pause::MAY_WRITE;
use crate::telemetry::Traffic;

/// The times and counters of a connection.
#[derive(Default)]
pub(super) struct Activity {
    /// When it connected, steady ms.
    pub(super) created_ms: u64,
    /// When it last sent something, steady ms.
    active_ms: u64,
    /// When a send to it last began or made progress, steady ms.
    pub(super) served_ms: u64,
    /// The row of its last command in the command table.
    last_row: Option<u16>,
    /// The flags of all its commands so far.
    flags: Flags,
    /// Bytes received.
    pub(super) bytes_in: u64,
    /// Bytes sent.
    pub(super) bytes_out: u64,
    /// Commands run.
    pub(super) commands: u64,
    /// The replication offset after its last command.
    write_offset: u64,
    /// WAIT has told it that its writes up to this time may be lost, steady ms.
    told_ms: u64,
    /// It was logged in before a RESET.
    pub(super) was_logged_in: bool,
}

impl Activity {
    /// That of a connection that was made at `now_ms`.
    pub(super) fn new(now_ms: u64) -> Activity {
        Activity { created_ms: now_ms, active_ms: now_ms, ..Activity::default() }
    }
}

impl Client {
    #[inline]
    pub fn has_never_logged_in(&self) -> bool {
        !self.is_logged_in() && !self.activity.was_logged_in
    }

    /// When it connected, steady ms.
    pub fn created_ms(&self) -> u64 {
        self.activity.created_ms
    }

    /// When it last sent something, steady ms.
    #[inline]
    pub fn active_ms(&self) -> u64 {
        self.activity.active_ms
    }

    /// When bytes last went in either direction, steady ms.
    pub fn idle_since_ms(&self) -> u64 {
        self.activity.active_ms.max(self.activity.served_ms)
    }

    /// Counts received bytes.
    #[inline]
    pub fn count_input(&mut self, bytes: usize, now_ms: u64) {
        self.activity.active_ms = now_ms;
        self.activity.bytes_in += bytes as u64;
    }

    /// Counts what another thread has done on its connection.
    pub fn count_traffic(&mut self, traffic: &Traffic, now_ms: u64) {
        if traffic.reads > 0 {
            self.count_input(traffic.bytes_in as usize, now_ms);
        }
        if traffic.writes > 0 {
            self.activity.served_ms = now_ms;
        }
        self.activity.bytes_out += traffic.bytes_out;
        self.count_commands(traffic.commands);
    }

    /// Counts commands that have run.
    #[inline]
    pub fn count_commands(&mut self, commands: u64) {
        self.activity.commands += commands;
    }

    /// Its last command; `None` before the first and after an unknown one.
    pub fn last_command(&self) -> Option<CommandRef> {
        self.activity.last_row.and_then(CommandRef::by_id)
    }

    /// Records its last command, for CLIENT LIST.
    #[inline]
    pub fn set_last_command(&mut self, command: Option<CommandRef>) {
        self.activity.last_row = command.map(|command| command.id);
        self.activity.flags |= command.map_or(0, |command| command.flags);
    }

    /// Whether its replies may tell of keys. Those of a monitoring tool, or of a replica in its handshake, do not.
    #[inline]
    pub fn has_used_keys(&self) -> bool {
        self.has_used(table::WRITE | table::READONLY | table::MAY_REPLICATE | table::PUBSUB)
    }

    /// Whether it has sent a command with one of these `flags`.
    #[inline]
    pub(super) fn has_used(&self, flags: Flags) -> bool {
        self.activity.flags & flags != 0
    }

    /// The replication offset after its last command. WAIT waits until replicas have reached it.
    #[inline]
    pub fn write_offset(&self) -> u64 {
        self.activity.write_offset
    }

    /// Records the replication offset after a command.
    #[inline]
    pub fn set_write_offset(&mut self, offset: u64) {
        self.activity.write_offset = offset;
    }

    /// Whether it may have written at or before `time_ms`. It is told only once.
    pub fn take_writes_until(&mut self, time_ms: u64) -> bool {
        let is_news = std::mem::replace(&mut self.activity.told_ms, time_ms) < time_ms;
        is_news && self.created_ms() <= time_ms && self.has_used(MAY_WRITE)
    }

    /// Bytes received, bytes sent and commands run.
    pub fn totals(&self) -> (u64, u64, u64) {
        (self.activity.bytes_in, self.activity.bytes_out, self.activity.commands)
    }
}
