//! Counts commands and their errors.

use crate::core::Core;
use crate::telemetry::commandlog::LogReason;
use commands::Args;
use commands::CommandResult;
use commands::Error;
use commands::table;
use commands::table::CommandRef;
use resp::Reply;
use runtime::clock::TscInstant;
use std::time::Duration;

impl Core {
    /// Counts a server command that has completed. One whose script was suspended is counted when the script ends.
    pub fn count_server_command(
        &mut self,
        command: CommandRef,
        args: &Args<'_>,
        start: TscInstant,
        failed: bool,
        bytes_out: usize,
    ) {
        let failed = failed | std::mem::take(&mut self.telemetry.error_counted);
        self.count(command, args, start, failed, false);
        self.note_hot_keys(command, args, start, bytes_out);
        self.log_large_reply(command, args, bytes_out);
    }

    /// Counts a run in the statistics, the latency monitor and the slow log.
    #[inline(always)]
    pub fn count(
        &mut self,
        command: CommandRef,
        args: &Args<'_>,
        start: TscInstant,
        failed: bool,
        is_data: bool,
    ) {
        let elapsed_ns = self.telemetry.command_timer.end(start);
        let us = self.telemetry.stats.count_call(
            &command,
            elapsed_ns,
            failed,
            self.env.config().insight.latency_tracking,
        );
        // Count only top-level commands: the time of a transaction or script already covers its commands. A data
        // command opens a propagation batch of its own, hence a depth of 1.
        if self.telemetry.slot_stats.is_on() && self.propagation.batch.depth() <= u32::from(is_data) {
            self.telemetry.slot_stats.add_run_time(us);
        }
        let latency_ms = self.env.config().insight.latency_monitor_threshold;
        if latency_ms > 0 {
            let event = if command.has(table::FAST) { "fast-command" } else { "command" };
            self.telemetry.latency.observe(
                event,
                Duration::from_nanos(elapsed_ns),
                latency_ms,
                self.env.now_ms(),
            );
        }
        if self.telemetry.commandlog.is_over_threshold(LogReason::Slow, elapsed_ns) {
            self.log_command(LogReason::Slow, command, args, elapsed_ns / 1000);
        }
    }

    /// Counts an error and replies with it. What the failed command has written to `reply` since `mark` is dropped: a
    /// handler may find an error after it began its reply.
    pub fn fail(&mut self, reply: &mut Reply, mark: (usize, usize), error: &Error) {
        reply.truncate(mark);
        self.telemetry.stats.error(error.code());
        reply.error(error.as_str());
    }
}

impl Core {
    /// Counts a command that is rejected before it runs, and returns the error.
    pub fn reject_command(&mut self, command: CommandRef, error: Error) -> CommandResult {
        self.telemetry.stats.command(&command).rejected += 1;
        Err(error)
    }
}

impl Core {
    /// Reports an event to the latency monitor.
    pub fn note_event(&mut self, event: &'static str, elapsed: Duration) {
        self.telemetry.latency.observe(
            event,
            elapsed,
            self.env.config().insight.latency_monitor_threshold,
            self.env.now_ms(),
        );
    }
}
