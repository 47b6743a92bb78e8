//! The counters of a core as INFO fields and as samples of metrics.

use std::collections::BTreeMap;

use commands::table::CommandRef;

use crate::process::env::Env;
use crate::telemetry::commandlog::LogReason;
use crate::telemetry::cpu::Cpu;
use crate::telemetry::run_times::RunTimes;
use crate::telemetry::stats::{ByCommand, CommandStats};
use crate::telemetry::{Fields, Sample, Samples, Telemetry, Value, Ways, write_field};

const BYTES_PER_KILOBYTE: f64 = 1024.0;

/// Upper bounds of the histogram buckets for run times, in microseconds.
pub const BUCKETS_US: [u64; 19] = [
    1, 2, 5, 10, 20, 50, 100, 200, 500, 1_000, 2_000, 5_000, 10_000, 20_000, 50_000, 100_000, 200_000,
    500_000, 1_000_000,
];

impl Telemetry {
    /// Connections, commands and bytes.
    pub fn add_traffic(&self, fields: &mut Fields) {
        let stats = &self.stats;
        fields.sum("total_connections_received", stats.connections);
        fields.sum("total_commands_processed", stats.commands);
        fields.sum("instantaneous_ops_per_sec", stats.ops.per_second() as u64);
        fields.sum("total_net_input_bytes", stats.net_input_bytes);
        fields.sum("total_net_output_bytes", stats.net_output_bytes);
        fields.sum("total_net_repl_input_bytes", stats.net_repl_input_bytes);
        fields.sum("total_net_repl_output_bytes", stats.net_repl_output_bytes);
        fields.sum("instantaneous_input_kbps", stats.input_rate.per_second() / BYTES_PER_KILOBYTE);
        fields.sum("instantaneous_output_kbps", stats.output_rate.per_second() / BYTES_PER_KILOBYTE);
        fields.sum("instantaneous_input_repl_kbps", stats.repl_input_rate.per_second() / BYTES_PER_KILOBYTE);
        fields
            .sum("instantaneous_output_repl_kbps", stats.repl_output_rate.per_second() / BYTES_PER_KILOBYTE);
        fields.sum("rejected_connections", stats.rejected_connections);
    }

    /// Expired and evicted keys, and evicted clients.
    pub fn add_removals(&self, fields: &mut Fields) {
        let stats = &self.stats;
        fields.sum("expired_keys", stats.expired_keys);
        fields.sum("expired_fields", stats.expired_fields);
        fields.sum("expired_subkeys", stats.expired_fields);
        fields.sum("expired_keys_active", stats.actively_expired_keys);
        fields.sum("expired_subkeys_active", stats.actively_expired_fields);
        fields.sum("expired_time_cap_reached_count", stats.expire_time_cap_reached);
        fields.sum("evicted_keys", stats.evicted_keys);
        fields.sum("evicted_clients", stats.evicted_clients);
    }

    /// The percentage of the time that defragmentation may take now.
    pub fn add_defrag_effort(&self, fields: &mut Fields) {
        fields.max("active_defrag_running", self.stats.defrag.effort);
    }

    /// What it has done.
    pub fn add_defrag(&self, fields: &mut Fields) {
        let counts = self.stats.defrag;
        fields.sum("active_defrag_hits", counts.blocks[0]);
        fields.sum("active_defrag_misses", counts.blocks[1]);
        fields.sum("active_defrag_key_hits", counts.keys[0]);
        fields.sum("active_defrag_key_misses", counts.keys[1]);
        fields.max("total_active_defrag_time", counts.ended_ms + counts.current_ms);
        fields.max("current_active_defrag_time", counts.current_ms);
    }

    /// Lookups of keys.
    pub fn add_lookups(&self, fields: &mut Fields) {
        let stats = &self.stats;
        fields.sum("keyspace_hits", stats.hits);
        fields.sum("keyspace_misses", stats.misses);
    }

    /// Errors, reads and writes, the event loop, ACL denials and the load.
    pub fn add_activity(&self, fields: &mut Fields) {
        let stats = &self.stats;
        fields.sum("unexpected_error_replies", 0);
        fields.sum("total_error_replies", stats.errors);
        fields.sum("dump_payload_sanitizations", 0);
        fields.sum("total_reads_processed", stats.reads);
        fields.sum("total_writes_processed", stats.writes);
        fields.sum("io_threaded_reads_processed", 0);
        fields.sum("io_threaded_writes_processed", 0);
        fields.sum("client_query_buffer_limit_disconnections", stats.query_buffer_disconnections);
        fields.sum("client_output_buffer_limit_disconnections", stats.output_buffer_disconnections);
        fields.sum("reply_buffer_shrinks", 0);
        fields.sum("reply_buffer_expands", 0);
        fields.sum("eventloop_cycles", stats.loop_stats.count);
        fields.sum("eventloop_duration_sum", stats.loop_stats.nanoseconds / 1000);
        fields.sum("eventloop_duration_cmd_sum", stats.commands_us);
        fields.sum("instantaneous_eventloop_cycles_per_sec", stats.loop_stats.per_second() as u64);
        fields.max("instantaneous_eventloop_duration_usec", stats.loop_stats.average_us() as u64);
        fields.sum("acl_access_denied_auth", stats.denied_logins);
        fields.sum("acl_access_denied_cmd", stats.denied_commands);
        fields.sum("acl_access_denied_key", stats.denied_keys);
        fields.sum("acl_access_denied_channel", stats.denied_channels);
        fields.sum("acl_access_denied_db", stats.denied_databases);
        fields.zeros(&["acl_access_denied_tls_cert"]);
        fields.max("ringmaster_busy_share", stats.loop_stats.busy_share());
        fields.sum("ringmaster_forwarded_commands", stats.forwarded);
        fields.sum("ringmaster_commands_for_siblings", stats.run_for_siblings);
        stats.ways.add_fields(fields);
    }

    /// The counters of the ingress and of the coordinator lock.
    pub fn ways(&self) -> &Ways {
        &self.stats.ways
    }

    /// Section Debug.
    pub fn add_debug(&self, fields: &mut Fields) {
        let stats = &self.stats;
        fields.sum("eventloop_duration_aof_sum", 0);
        fields.sum("eventloop_duration_cron_sum", stats.loop_stats.cron_ns / 1000);
        fields.max("eventloop_duration_max", stats.loop_stats.longest_ns / 1000);
        fields.max("eventloop_cmd_per_cycle_max", stats.loop_stats.most_commands);
    }

    /// Section CPU. `main_thread` is the thread of this core.
    pub fn add_cpu(&self, fields: &mut Fields) {
        let (process, children, thread) = (Cpu::of_process(), Cpu::of_children(), Cpu::of_thread());
        fields.first("used_cpu_sys", Value::Micros(process.system_us));
        fields.first("used_cpu_user", Value::Micros(process.user_us));
        fields.first("used_cpu_sys_children", Value::Micros(children.system_us));
        fields.first("used_cpu_user_children", Value::Micros(children.user_us));
        fields.sum("used_cpu_sys_main_thread", Value::Micros(thread.system_us));
        fields.sum("used_cpu_user_main_thread", Value::Micros(thread.user_us));
        fields.sum("used_active_time_main_thread", Value::Micros(self.stats.loop_stats.nanoseconds / 1000));
    }

    /// Notes that `used` bytes are in use, and returns the peak.
    pub fn peak_memory(&self, used: u64) -> u64 {
        self.note_memory(used)
    }

    /// Section Commandstats.
    pub fn commands(&self) -> ByCommand {
        // Run time histograms are large and this section does not need them.
        let counts = |stats: &CommandStats| CommandStats { run_times: RunTimes::default(), ..*stats };
        self.stats.by_command().map(|(command, stats)| (command.id, counts(stats))).collect()
    }

    /// Section Latencystats.
    pub fn latencies(&self, env: &Env) -> ByCommand {
        let is_tracked = env.config().insight.latency_tracking;
        let timed = self.stats.by_command().filter(|(_, stats)| is_tracked && !stats.run_times.is_empty());
        timed.map(|(command, stats)| (command.id, stats.clone())).collect()
    }

    /// Section Errorstats.
    pub fn errors(&self) -> ErrorCounts {
        ErrorCounts(self.stats.errors_by_code.clone())
    }

    /// The time spent in iterations of the event loop.
    pub fn iteration_seconds(&self) -> f64 {
        self.stats.loop_stats.nanoseconds as f64 / 1e9
    }

    /// The time spent in the background task.
    pub fn cron_seconds(&self) -> f64 {
        self.stats.loop_stats.cron_ns as f64 / 1e9
    }

    /// The time spent in commands.
    pub fn command_seconds(&self) -> f64 {
        self.stats.commands_us as f64 / 1e6
    }

    /// The length of the slow log.
    pub fn slowlog_len(&self) -> usize {
        self.commandlog.entries(LogReason::Slow).len()
    }

    /// Whether HOTKEYS is tracking.
    pub fn tracks_hot_keys(&self) -> bool {
        self.hotkeys.is_on()
    }

    /// Section Hotkeys, which exists from HOTKEYS START until RESET.
    pub fn hot_key_lines(&self) -> Vec<(String, String)> {
        let line = || ("hotkeys-tracking-active".into(), u8::from(self.hotkeys.is_on()).to_string());
        Vec::from_iter(self.hotkeys.has_session().then(line))
    }

    /// One counter of each command that was called.
    pub fn command_samples(&self, count: impl Fn(&CommandStats) -> u64) -> Samples {
        let counted = self.stats.by_command();
        counted
            .map(|(command, stats)| Sample::labelled("command", command.full_name(), count(stats) as f64))
            .collect()
    }

    /// One histogram per command that ran. The count of each bucket includes the buckets before it.
    pub fn duration_samples(&self) -> Samples {
        let mut samples = Vec::new();
        for (command, stats) in self.stats.by_command() {
            if stats.run_times.is_empty() {
                continue;
            }
            let histogram = stats.run_times.histogram();
            let row = command.full_name().to_string();
            let mut part = |suffix, bound: Option<String>, value: f64| {
                let labels = [("command", row.clone())].into_iter().chain(bound.map(|bound| ("le", bound)));
                samples.push(Sample { suffix, labels: labels.collect(), value });
            };
            let mut recorded = histogram.iter_recorded().peekable();
            let mut count = 0;
            for bound in BUCKETS_US {
                while let Some(step) =
                    recorded.next_if(|step| histogram.lowest_equivalent(step.value_iterated_to()) <= bound)
                {
                    count += step.count_at_value();
                }
                part("_bucket", Some(format!("{}", bound as f64 / 1e6)), count as f64);
            }
            part("_bucket", Some("+Inf".to_owned()), histogram.len() as f64);
            part("_sum", None, stats.microseconds as f64 / 1e6);
            part("_count", None, histogram.len() as f64);
        }
        samples
    }

    /// The error replies by code.
    pub fn error_samples(&self) -> Samples {
        let codes = self.stats.errors_by_code.iter();
        codes.map(|(code, count)| Sample::labelled("code", code.as_str(), *count as f64)).collect()
    }

    /// The denials by ACL rules, by what the user lacked.
    pub fn denial_samples(&self) -> Samples {
        let stats = &self.stats;
        let lacked = [
            ("login", stats.denied_logins),
            ("command", stats.denied_commands),
            ("key", stats.denied_keys + stats.denied_databases),
            ("channel", stats.denied_channels),
        ];
        lacked.into_iter().map(|(what, count)| Sample::labelled("lacked", what, count as f64)).collect()
    }
}

/// The number of error replies by code.
#[derive(Debug)]
pub struct ErrorCounts(BTreeMap<String, u64>);

impl ErrorCounts {
    /// Adds the counts of another core.
    pub fn merge(&mut self, other: ErrorCounts) {
        other.0.into_iter().for_each(|(code, count)| *self.0.entry(code).or_default() += count);
    }

    /// Writes section Errorstats.
    pub fn write(&self, text: &mut String) {
        for (code, count) in &self.0 {
            // Scripts can return any error code.
            let code = code.replace(['#', ':'], "_");
            write_field(text, format_args!("errorstat_{code}"), format_args!("count={count}"));
        }
    }
}

/// Writes section Commandstats.
pub fn write_commands(commands: &ByCommand, text: &mut String) {
    for (command, stats) in resolve_rows(commands) {
        let us = stats.microseconds;
        let us_per_call = if stats.calls == 0 { 0.0 } else { us as f64 / stats.calls as f64 };
        let counts = format!(
            "calls={},usec={us},usec_per_call={us_per_call:.2},rejected_calls={},failed_calls={}",
            stats.calls, stats.rejected, stats.failed
        );
        write_field(text, format_args!("cmdstat_{}", command.full_name()), counts);
    }
}

/// Writes section Latencystats: these percentiles of each command's run time, in microseconds.
pub fn write_latencies(commands: &ByCommand, percentiles: &[f64], text: &mut String) {
    for (command, stats) in resolve_rows(commands) {
        let histogram = stats.run_times.histogram();
        let at =
            |percentile: &f64| format!("p{percentile}={}.000", histogram.value_at_percentile(*percentile));
        let percentiles: Vec<String> = percentiles.iter().map(at).collect();
        write_field(
            text,
            format_args!("latency_percentiles_usec_{}", command.full_name()),
            percentiles.join(","),
        );
    }
}

fn resolve_rows(commands: &ByCommand) -> impl Iterator<Item = (CommandRef, &CommandStats)> {
    commands.iter().filter_map(|(id, stats)| Some((CommandRef::by_id(*id)?, stats)))
}
