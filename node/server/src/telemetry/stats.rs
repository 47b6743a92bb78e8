//! The counters of a core, as shown by INFO and LATENCY HISTOGRAM.

use std::cell::Cell;
use std::collections::BTreeMap;

use commands::table::CommandRef;

use crate::telemetry::Ways;
use crate::telemetry::loop_stats::LoopStats;
use crate::telemetry::run_times::RunTimes;

/// From this time on, the statistics and logs of a core show its parts of commands that other cores count.
pub(super) const LONG_PART_US: u64 = 5000;

/// What active defragmentation has done.
#[derive(Default, Clone, Copy)]
pub(super) struct DefragCounts {
    /// Allocations that were moved, and those that were looked at and stayed.
    pub(super) blocks: [u64; 2],
    /// The same for keys.
    pub(super) keys: [u64; 2],
    /// The percentage of the time that the current walk may take, and its duration.
    pub(super) effort: u64,
    pub(super) current_ms: u64,
    /// The duration of the walks that have ended.
    pub(super) ended_ms: u64,
}

/// Maximum number of different error codes. Further codes are counted as [`OTHER_CODES`].
const ERROR_CODES_MAX: usize = 1024;

/// The same for errors raised by scripts. The limit is lower because scripts can make up any code.
const SCRIPT_CODES_MAX: usize = 128;

/// The name under which further error codes are counted.
const OTHER_CODES: &str = "ERRORSTATS_OVERFLOW";

/// The counters of one command.
#[derive(Debug, Default, Clone)]
pub struct CommandStats {
    /// Completed calls.
    pub calls: u64,
    /// Total run time in microseconds.
    pub microseconds: u64,
    /// Calls rejected before they ran.
    pub rejected: u64,
    /// Calls that ended with an error.
    pub failed: u64,
    /// Distribution of the run times; empty unless `latency-tracking` is on.
    pub run_times: RunTimes,
}

impl CommandStats {
    /// Adds the counters of the same command on another core.
    pub fn merge(&mut self, other: CommandStats) {
        self.calls += other.calls;
        self.microseconds += other.microseconds;
        self.rejected += other.rejected;
        self.failed += other.failed;
        self.run_times.merge(other.run_times);
    }
}

/// Command statistics by row number in the command table.
pub type ByCommand = BTreeMap<u16, CommandStats>;

/// Adds the command statistics of another core.
pub fn merge_commands(own: &mut ByCommand, more: ByCommand) {
    more.into_iter().for_each(|(id, stats)| own.entry(id).or_default().merge(stats));
}

/// The rate of a counter, averaged over the last 16 samples.
#[derive(Default)]
pub struct Rate {
    last: u64,
    samples: [f64; 16],
    at: usize,
}

impl Rate {
    /// Starts at the value `counter`, so that earlier growth does not count.
    pub(super) fn begin(&mut self, counter: u64) {
        self.last = counter;
    }

    /// Takes a sample of the counter, `ms` milliseconds after the last one.
    pub(super) fn sample(&mut self, counter: u64, ms: u64) {
        self.samples[self.at] = counter.saturating_sub(self.last) as f64 * 1000.0 / ms.max(1) as f64;
        self.at = (self.at + 1) % self.samples.len();
        self.last = counter;
    }

    /// The average growth per second.
    pub fn per_second(&self) -> f64 {
        self.samples.iter().sum::<f64>() / self.samples.len() as f64
    }
}

/// All counters of a core. CONFIG RESETSTAT replaces them with new ones.
#[derive(Default)]
pub struct Stats {
    /// Accepted connections.
    pub(super) connections: u64,
    /// Connections rejected because of `maxclients` or protected mode.
    pub(super) rejected_connections: u64,
    /// Commands run.
    pub(super) commands: u64,
    /// Bytes received from clients.
    pub(super) net_input_bytes: u64,
    /// Bytes sent to clients.
    pub(super) net_output_bytes: u64,
    /// The part of `net_input_bytes` that came from the master.
    pub(super) net_repl_input_bytes: u64,
    /// The part of `net_output_bytes` that went to replicas.
    pub(super) net_repl_output_bytes: u64,
    /// Expired keys that were deleted.
    pub(super) expired_keys: u64,
    /// Expired hash fields that were deleted.
    pub(super) expired_fields: u64,
    /// The expired keys that active expiry has found.
    pub(super) actively_expired_keys: u64,
    /// The same for hash fields.
    pub(super) actively_expired_fields: u64,
    /// Keys evicted because of `maxmemory`.
    pub(super) evicted_keys: u64,
    /// Time for which memory exceeded `maxmemory`, in microseconds.
    pub(super) eviction_exceeded_us: u64,
    pub(super) defrag: DefragCounts,
    /// Clients closed because of `maxmemory-clients`.
    pub(super) evicted_clients: u64,
    /// Lookups that found a key.
    pub(super) hits: u64,
    /// Lookups that found no key.
    pub(super) misses: u64,
    /// Error replies.
    pub(super) errors: u64,
    /// Error replies by code.
    pub(super) errors_by_code: BTreeMap<String, u64>,
    /// Clients closed because of their query buffer.
    pub(super) query_buffer_disconnections: u64,
    /// Clients closed because of their output buffer.
    pub(super) output_buffer_disconnections: u64,
    /// Failed logins.
    pub(super) denied_logins: u64,
    /// Commands denied by ACL rules.
    pub(super) denied_commands: u64,
    /// Commands denied because of a key.
    pub(super) denied_keys: u64,
    /// Commands denied because of a database.
    pub(super) denied_databases: u64,
    /// Commands denied because of a channel.
    pub(super) denied_channels: u64,
    /// Commands of ingress clients forwarded to siblings.
    pub(super) forwarded: u64,
    /// Commands run for the ingress clients of siblings.
    pub(super) run_for_siblings: u64,
    pub(super) ways: Ways,
    /// Active expiry cycles that reached their time limit.
    pub(super) expire_time_cap_reached: u64,
    /// Maximum memory in bytes.
    peak_memory: Cell<u64>,
    /// Receives from clients.
    pub(super) reads: u64,
    /// Sends to clients.
    pub(super) writes: u64,
    /// Event loop iterations.
    pub(super) loop_stats: LoopStats,
    /// Total run time of commands in microseconds.
    pub(super) commands_us: u64,
    /// Commands per second.
    pub(super) ops: Rate,
    /// Bytes received per second.
    pub(super) input_rate: Rate,
    /// Bytes sent per second.
    pub(super) output_rate: Rate,
    /// Rate of `net_repl_input_bytes`.
    pub(super) repl_input_rate: Rate,
    /// Rate of `net_repl_output_bytes`.
    pub(super) repl_output_rate: Rate,
    /// Run time not counted yet, less than a microsecond, in nanoseconds.
    remainder_ns: u64,
    commands_by_id: Vec<CommandStats>,
}

impl Stats {
    /// Notes that `used` bytes are in use, and returns the most that ever were.
    pub fn note_memory(&self, used: u64) -> u64 {
        self.peak_memory.set(self.peak_memory.get().max(used));
        self.peak_memory.get()
    }

    /// The counters of `command`.
    #[inline]
    pub fn command(&mut self, command: &CommandRef) -> &mut CommandStats {
        let id = usize::from(command.id);
        if id >= self.commands_by_id.len() {
            self.commands_by_id.reserve_exact(id + 1 - self.commands_by_id.len());
            self.commands_by_id.resize_with(id + 1, CommandStats::default);
        }
        &mut self.commands_by_id[id]
    }

    /// Counts one call of `command` and returns its run time in microseconds, as it was counted.
    #[inline(always)]
    pub fn count_call(
        &mut self,
        command: &CommandRef,
        nanoseconds: u64,
        failed: bool,
        tracking: bool,
    ) -> u64 {
        self.commands += 1;
        let microseconds = self.whole_us(nanoseconds);
        let row = self.command(command);
        row.calls += 1;
        row.microseconds += microseconds;
        row.failed += u64::from(failed);
        if tracking {
            row.run_times.record(nanoseconds);
        }
        microseconds
    }

    /// Adds run time to `command` without counting a call. Returns it like [`Stats::count_call`].
    pub fn add_run_time(&mut self, command: &CommandRef, nanoseconds: u64) -> u64 {
        let microseconds = self.whole_us(nanoseconds);
        self.command(command).microseconds += microseconds;
        microseconds
    }

    /// Converts a run time to whole microseconds. The remainder is added to the next run, so that the total of many
    /// short runs is right and the totals by command and by slot agree.
    #[inline]
    fn whole_us(&mut self, nanoseconds: u64) -> u64 {
        let all = self.remainder_ns + nanoseconds;
        self.remainder_ns = all % 1000;
        self.commands_us += all / 1000;
        all / 1000
    }

    /// Takes a sample for all rates, `ms` milliseconds after the last one. `cpu_us` is the total CPU time of the core's
    /// thread.
    pub fn sample_rates(&mut self, ms: u64, cpu_us: u64) {
        self.ops.sample(self.commands, ms);
        self.input_rate.sample(self.net_input_bytes, ms);
        self.output_rate.sample(self.net_output_bytes, ms);
        self.repl_input_rate.sample(self.net_repl_input_bytes, ms);
        self.repl_output_rate.sample(self.net_repl_output_bytes, ms);
        self.loop_stats.sample(ms, cpu_us);
    }

    /// Counts an error reply. `code` is its first word.
    pub fn error(&mut self, code: &str) {
        self.count_error(code, ERROR_CODES_MAX);
    }

    /// Counts an error raised by a script.
    pub fn script_error(&mut self, code: &str) {
        self.count_error(code, SCRIPT_CODES_MAX);
    }

    /// Counts an error under its code, or as [`OTHER_CODES`] if the code is new and `most` codes are known.
    fn count_error(&mut self, code: &str, most: usize) {
        self.errors += 1;
        let is_known = self.errors_by_code.contains_key(code) || self.errors_by_code.len() < most;
        let code = if is_known { code } else { OTHER_CODES };
        match self.errors_by_code.get_mut(code) {
            Some(count) => *count += 1,
            None => drop(self.errors_by_code.insert(code.to_owned(), 1)),
        }
    }

    /// Bytes received from clients and sent to them.
    pub fn net_bytes(&self) -> u64 {
        self.net_input_bytes + self.net_output_bytes
    }

    /// All commands with counts, and their counters.
    pub fn by_command(&self) -> impl Iterator<Item = (CommandRef, &CommandStats)> {
        let counted =
            |s: &CommandStats| s.calls + s.rejected + s.failed > 0 || s.microseconds >= LONG_PART_US;
        let rows = self.commands_by_id.iter().enumerate().filter(move |(_, stats)| counted(stats));
        rows.filter_map(|(id, stats)| Some((CommandRef::by_id(id as u16)?, stats)))
    }
}
