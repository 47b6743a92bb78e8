//! Sections Stats and Debug of INFO.

use crate::admin::info::value::Field;
use crate::pubsub::Kind;
use crate::telemetry::value::MergeRule::{First, Max, Sum};

const BYTES_A_KILOBYTE: f64 = 1024.0;

/// Section Stats.
pub const STATS: &[Field] = &[
    ("total_connections_received", Sum, |g| g.core.telemetry.stats.connections.into()),
    ("total_commands_processed", Sum, |g| g.core.telemetry.stats.commands.into()),
    ("instantaneous_ops_per_sec", Sum, |g| (g.core.telemetry.stats.ops.per_second() as u64).into()),
    ("total_net_input_bytes", Sum, |g| g.core.telemetry.stats.net_input_bytes.into()),
    ("total_net_output_bytes", Sum, |g| g.core.telemetry.stats.net_output_bytes.into()),
    ("total_net_repl_input_bytes", Sum, |g| g.core.telemetry.stats.net_repl_input_bytes.into()),
    ("total_net_repl_output_bytes", Sum, |g| g.core.telemetry.stats.net_repl_output_bytes.into()),
    ("instantaneous_input_kbps", Sum, |g| {
        (g.core.telemetry.stats.input_rate.per_second() / BYTES_A_KILOBYTE).into()
    }),
    ("instantaneous_output_kbps", Sum, |g| {
        (g.core.telemetry.stats.output_rate.per_second() / BYTES_A_KILOBYTE).into()
    }),
    ("instantaneous_input_repl_kbps", Sum, |g| {
        (g.core.telemetry.stats.repl_input_rate.per_second() / BYTES_A_KILOBYTE).into()
    }),
    ("instantaneous_output_repl_kbps", Sum, |g| {
        (g.core.telemetry.stats.repl_output_rate.per_second() / BYTES_A_KILOBYTE).into()
    }),
    ("rejected_connections", Sum, |g| g.core.telemetry.stats.rejected_connections.into()),
    ("sync_full", Sum, |g| g.core.replication.full_sync_count.into()),
    ("sync_partial_ok", Sum, |g| g.core.replication.partial_syncs.into()),
    ("sync_partial_err", Sum, |g| g.core.replication.refused_syncs.into()),
    ("expired_keys", Sum, |g| g.core.telemetry.stats.expired_keys.into()),
    ("expired_fields", Sum, |g| g.core.telemetry.stats.expired_fields.into()),
    ("expired_time_cap_reached_count", Sum, |g| g.core.telemetry.stats.expire_cycles_cut.into()),
    ("evicted_keys", Sum, |g| g.core.telemetry.stats.evicted_keys.into()),
    ("evicted_clients", Sum, |g| g.core.telemetry.stats.evicted_clients.into()),
    ("evicted_scripts", Sum, |g| g.scripts.scripts_evicted.into()),
    ("total_eviction_exceeded_time", Sum, |g| g.core.total_eviction_ms().into()),
    ("current_eviction_exceeded_time", Max, |g| (g.core.eviction.over_for().as_millis() as u64).into()),
    ("keyspace_hits", Sum, |g| g.core.telemetry.stats.hits.into()),
    ("keyspace_misses", Sum, |g| g.core.telemetry.stats.misses.into()),
    ("pubsub_channels", Sum, |g| g.core.pubsub.names(Kind::Channel).count().into()),
    ("pubsub_patterns", Sum, |g| g.core.pubsub.names(Kind::Pattern).count().into()),
    ("pubsubshard_channels", Sum, |g| g.core.pubsub.names(Kind::Shard).count().into()),
    ("latest_fork_usec", First, |_| 0.into()),
    ("total_forks", Sum, |_| 0.into()),
    ("migrate_cached_sockets", Sum, |g| g.core.migration.migrate.idle_connections.len().into()),
    ("slave_expires_tracked_keys", Sum, |_| 0.into()),
    ("active_defrag_hits", Sum, |_| 0.into()),
    ("active_defrag_misses", Sum, |_| 0.into()),
    ("active_defrag_key_hits", Sum, |_| 0.into()),
    ("active_defrag_key_misses", Sum, |_| 0.into()),
    ("total_active_defrag_time", Sum, |_| 0.into()),
    ("current_active_defrag_time", Sum, |_| 0.into()),
    ("tracking_total_keys", Sum, |g| g.core.tracking.remembered().0.into()),
    ("tracking_total_items", Sum, |g| g.core.tracking.remembered().1.into()),
    ("tracking_total_prefixes", Max, |g| g.core.tracking.prefixes().into()),
    ("unexpected_error_replies", Sum, |_| 0.into()),
    ("total_error_replies", Sum, |g| g.core.telemetry.stats.errors.into()),
    ("dump_payload_sanitizations", Sum, |_| 0.into()),
    ("total_reads_processed", Sum, |g| g.core.telemetry.stats.reads.into()),
    ("total_writes_processed", Sum, |g| g.core.telemetry.stats.writes.into()),
    ("io_threaded_reads_processed", Sum, |_| 0.into()),
    ("io_threaded_writes_processed", Sum, |_| 0.into()),
    ("client_query_buffer_limit_disconnections", Sum, |g| {
        g.core.telemetry.stats.query_buffer_disconnections.into()
    }),
    ("client_output_buffer_limit_disconnections", Sum, |g| {
        g.core.telemetry.stats.output_buffer_disconnections.into()
    }),
    ("reply_buffer_shrinks", Sum, |_| 0.into()),
    ("reply_buffer_expands", Sum, |_| 0.into()),
    ("eventloop_cycles", Sum, |g| g.core.telemetry.stats.loop_stats.count.into()),
    ("eventloop_duration_sum", Sum, |g| (g.core.telemetry.stats.loop_stats.nanoseconds / 1000).into()),
    ("eventloop_duration_cmd_sum", Sum, |g| g.core.telemetry.stats.commands_us.into()),
    ("instantaneous_eventloop_cycles_per_sec", Sum, |g| {
        (g.core.telemetry.stats.loop_stats.per_second() as u64).into()
    }),
    ("instantaneous_eventloop_duration_usec", Max, |g| {
        (g.core.telemetry.stats.loop_stats.average_us() as u64).into()
    }),
    ("acl_access_denied_auth", Sum, |g| g.core.telemetry.stats.denied_log_ins.into()),
    ("acl_access_denied_cmd", Sum, |g| g.core.telemetry.stats.denied_commands.into()),
    ("acl_access_denied_key", Sum, |g| g.core.telemetry.stats.denied_keys.into()),
    ("acl_access_denied_channel", Sum, |g| g.core.telemetry.stats.denied_channels.into()),
    ("ringmaster_busy_share", Max, |g| g.core.telemetry.stats.loop_stats.busy_share().into()),
    ("ringmaster_forwarded_commands", Sum, |g| g.core.telemetry.stats.forwarded.into()),
    ("ringmaster_commands_for_siblings", Sum, |g| g.core.telemetry.stats.run_for_siblings.into()),
];

/// Section Debug.
pub const DEBUG: &[Field] = &[
    ("eventloop_duration_aof_sum", Sum, |_| 0.into()),
    ("eventloop_duration_cron_sum", Sum, |g| (g.core.telemetry.stats.loop_stats.cron_ns / 1000).into()),
    ("eventloop_duration_max", Max, |g| (g.core.telemetry.stats.loop_stats.longest_ns / 1000).into()),
    ("eventloop_cmd_per_cycle_max", Max, |g| g.core.telemetry.stats.loop_stats.most_commands.into()),
];
