//! Counts commands and their errors.

use std::time::Duration;

use commands::table::{self, CommandRef};
use commands::{Args, CommandResult, Error};
use resp::Reply;
use runtime::clock::{CommandTimer, TscInstant};

use crate::process::env::Env;
use crate::telemetry::Telemetry;
use crate::telemetry::commandlog::LogReason;
use crate::telemetry::stats::LONG_PART_US;

/// A command that has run.
#[derive(Clone, Copy)]
pub struct CommandRun<'a> {
    pub command: CommandRef,
    pub args: &'a Args<'a>,
    pub start: TscInstant,
    /// Whether it ended with an error.
    pub failed: bool,
    /// Whether it ran within a transaction or a script, whose own run time already covers it.
    pub is_nested: bool,
}

impl Telemetry {
    /// The clock that measures the run times of a pipeline's commands.
    #[inline(always)]
    pub fn timer(&mut self) -> &mut CommandTimer {
        &mut self.command_timer
    }

    /// The number of commands that have run since the statistics were last reset.
    #[inline(always)]
    pub fn commands_processed(&self) -> u64 {
        self.stats.commands
    }

    /// The number of keys that were looked up since then.
    pub fn lookups(&self) -> u64 {
        self.stats.hits + self.stats.misses
    }

    /// Counts a run in the statistics, the latency monitor and the slow log.
    #[inline(always)]
    pub fn count_command(&mut self, env: &Env, run: CommandRun<'_>) {
        let CommandRun { command, args, start, failed, is_nested } = run;
        let elapsed_ns = self.command_timer.end(start);
        let us = self.count_call(env, command, elapsed_ns, failed);
        if self.slot_stats.is_on() && !is_nested {
            self.slot_stats.add_run_time(us);
        }
        self.note_if_slow(env, command, args, elapsed_ns);
    }

    /// Counts the time of a part of a command whose call another core counts. Only a long part is shown by itself.
    pub fn count_part(&mut self, env: &Env, command: CommandRef, args: &Args<'_>, elapsed_ns: u64) {
        if self.add_run_time(command, elapsed_ns) >= LONG_PART_US {
            self.note_if_slow(env, command, args, elapsed_ns);
        }
    }

    #[inline(always)]
    fn note_if_slow(&mut self, env: &Env, command: CommandRef, args: &Args<'_>, elapsed_ns: u64) {
        if env.config().insight.latency_monitor_threshold > 0 {
            let event = if command.has(table::FAST) { "fast-command" } else { "command" };
            self.note_latency(env, event, Duration::from_nanos(elapsed_ns));
        }
        if self.commandlog.is_over_threshold(LogReason::Slow, elapsed_ns) {
            self.log_command(env, LogReason::Slow, command, args, elapsed_ns / 1000);
        }
    }

    /// Counts a server command that has replied with `bytes_out` bytes. One whose script was suspended is counted when
    /// the script ends. `in_script`: a script called it.
    pub fn count_server_command(
        &mut self,
        env: &Env,
        run: CommandRun<'_>,
        bytes_out: usize,
        in_script: bool,
    ) {
        let failed = run.failed | self.take_script_failure();
        self.count_command(env, CommandRun { failed, ..run });
        self.record_hot_keys(run.command, run.args, run.start, bytes_out, in_script);
        self.log_large_reply(env, run.command, run.args, bytes_out);
    }

    /// A command that was counted when it began has ended, after its client has waited since `run.start`.
    pub fn count_late_end(&mut self, env: &Env, run: CommandRun<'_>, bytes_out: usize) {
        self.stats.command(&run.command).failed += u64::from(run.failed);
        let elapsed_ns = run.start.elapsed_ns();
        if self.commandlog.is_over_threshold(LogReason::Slow, elapsed_ns) {
            self.log_command(env, LogReason::Slow, run.command, run.args, elapsed_ns / 1000);
        }
        self.log_large_reply(env, run.command, run.args, bytes_out);
    }

    /// Counts a call in the statistics only, and returns its run time in microseconds, as it was counted.
    #[inline(always)]
    pub fn count_call(&mut self, env: &Env, command: CommandRef, nanoseconds: u64, failed: bool) -> u64 {
        self.stats.count_call(&command, nanoseconds, failed, env.config().insight.latency_tracking)
    }

    /// Adds run time to a command whose call is counted separately, because it blocked or was split. Returns the time
    /// like [`Telemetry::count_call`].
    pub fn add_run_time(&mut self, command: CommandRef, nanoseconds: u64) -> u64 {
        self.stats.add_run_time(&command, nanoseconds)
    }

    /// Counts a command that is rejected before it runs.
    pub fn count_rejected(&mut self, command: CommandRef) {
        self.stats.command(&command).rejected += 1;
    }

    /// Counts a command that is rejected before it runs, and returns the error.
    pub fn reject_command(&mut self, command: CommandRef, error: Error) -> CommandResult {
        self.count_rejected(command);
        Err(error)
    }

    /// Counts an error reply.
    pub fn count_error(&mut self, error: &Error) {
        self.stats.error(error.code());
    }

    /// Counts an error and replies with it.
    pub fn reply_error(&mut self, reply: &mut Reply, error: &Error) {
        self.count_error(error);
        reply.error(error.as_str());
    }

    /// Counts an error and replies with it. What the failed command has written to `reply` since `mark` is dropped: a
    /// handler may find an error after it began its reply.
    pub fn fail(&mut self, reply: &mut Reply, mark: (usize, usize), error: &Error) {
        self.fail_part(reply, mark, error, true);
    }

    /// The same for a part of a command. Only one part `counts`, because the client gets one error.
    pub fn fail_part(&mut self, reply: &mut Reply, mark: (usize, usize), error: &Error, counts: bool) {
        if counts {
            self.count_error(error);
        }
        reply.truncate(mark);
        reply.error(error.as_str());
    }

    /// Counts the errors of a completed script, by their codes. If it `failed`, its reply is one of these errors, and
    /// its command will be counted as failed although the handler returns no error.
    pub fn count_script_errors(&mut self, codes: &[impl AsRef<str>], failed: bool) {
        codes.iter().for_each(|code| self.stats.script_error(code.as_ref()));
        self.script_failed = failed;
    }

    /// Whether a script has failed whose command is not counted yet. It says so only once.
    pub fn take_script_failure(&mut self) -> bool {
        std::mem::take(&mut self.script_failed)
    }
}
