//! The table of all metrics. A new metric needs a row here and a line in `node/docs/metrics.md`; a test compares
//! the two.
//!
//! A metric that INFO also shows is read from the INFO field, so that both always agree.

use cluster::Protection;

use crate::admin::info::certificates::expiry_samples;
use crate::admin::info::health;
use crate::core::Core;
use crate::process::REDIS_VERSION;
use crate::storage;
use crate::telemetry::cpu::Cpu;
use crate::telemetry::{Sample, Samples};

/// Prefix of all metric names.
pub(super) const PREFIX: &str = "ringmaster_";

/// A metric.
pub(super) struct Metric {
    /// Name without [`PREFIX`].
    pub name: &'static str,
    /// Its type in Prometheus.
    pub kind: Kind,
    /// Whether it belongs to a core or to the process.
    pub scope: Scope,
    /// Description in one line.
    pub help: &'static str,
    /// How to read it.
    pub read: Read,
}

/// The type of a metric.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Kind {
    /// Only increases, until the process or its statistics are reset.
    Counter,
    /// Increases and decreases.
    Gauge,
    /// Counts by upper bound.
    Histogram,
}

/// To what a metric belongs.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Scope {
    /// To a core. Its samples have the label `core`.
    Core,
    /// To the process.
    Process,
}

/// How to read a metric.
pub(super) enum Read {
    /// From the INFO field with this name.
    Info(&'static str),
    /// A single number.
    One(fn(&Core) -> f64),
    /// Several samples, distinguished by labels.
    Many(fn(&Core) -> Samples),
}

impl Kind {
    /// The name of the type in Prometheus.
    pub fn type_name(self) -> &'static str {
        match self {
            Kind::Counter => "counter",
            Kind::Gauge => "gauge",
            Kind::Histogram => "histogram",
        }
    }
}

const fn row(name: &'static str, kind: Kind, scope: Scope, help: &'static str, read: Read) -> Metric {
    Metric { name, kind, scope, help, read }
}

const fn counter(name: &'static str, help: &'static str, read: Read) -> Metric {
    row(name, Kind::Counter, Scope::Core, help, read)
}

const fn gauge(name: &'static str, help: &'static str, read: Read) -> Metric {
    row(name, Kind::Gauge, Scope::Core, help, read)
}

const fn of_process(name: &'static str, kind: Kind, help: &'static str, read: Read) -> Metric {
    row(name, kind, Scope::Process, help, read)
}

/// A field of INFO group, in a member of one.
fn group_number(core: &Core, field: &str) -> Samples {
    core.shared.group.field(field).parse().into_iter().map(Sample::plain).collect()
}

/// Whether such a field has this `value`.
fn group_flag(core: &Core, field: &str, value: &str) -> Samples {
    let found = Some(core.shared.group.field(field)).filter(|found| !found.is_empty());
    found.into_iter().map(|found| Sample::plain(f64::from(found == value))).collect()
}

/// All metrics.
pub(super) const METRICS: &[Metric] = &[
    // The process.
    of_process(
        "build_info",
        Kind::Gauge,
        "Always 1; the labels give the versions and the run ID",
        Read::Many(build),
    ),
    of_process(
        "uptime_seconds",
        Kind::Gauge,
        "Time since the server started",
        Read::Info("uptime_in_seconds"),
    ),
    of_process(
        "cores",
        Kind::Gauge,
        "Number of cores in the process",
        Read::One(|core| core.env.process().core_count() as f64),
    ),
    of_process(
        "resident_memory_bytes",
        Kind::Gauge,
        "Resident set size of the process",
        Read::Info("used_memory_rss"),
    ),
    of_process(
        "maxmemory_bytes",
        Kind::Gauge,
        "Value of `maxmemory`, which applies to all cores together; 0 means no limit",
        Read::Info("maxmemory"),
    ),
    of_process(
        "storage_stalled_files",
        Kind::Gauge,
        "Files with which a storage thread has made no progress for 5 seconds",
        Read::One(|core| storage::info::stalled_files(&core.env) as f64),
    ),
    of_process(
        "tls_certificate_days_left",
        Kind::Gauge,
        "Days until each `certificate` (server, client, ca) expires; negative once it has expired",
        Read::Many(|core| expiry_samples(&core.tls, &core.env)),
    ),
    of_process(
        "process_cpu_seconds_total",
        Kind::Counter,
        "CPU time of the process, by `mode`",
        Read::Many(process_cpu),
    ),
    of_process(
        "cluster_votes_ratio",
        Kind::Gauge,
        "Share of the cluster's votes that the masters of this process hold, from 0 to 1",
        Read::One(|core| core.cluster.process_votes() as f64 / core.cluster.size().max(1) as f64),
    ),
    // A core's health and time.
    gauge(
        "health_check_failing",
        "1 if the core fails the health `check`, which has a `severity`: warning or critical",
        Read::Many(|core| health::verdicts(core).samples()),
    ),
    gauge("core_up", "1 if the core responded within one second; absent otherwise", Read::One(|_| 1.0)),
    gauge(
        "busy_ratio",
        "Utilization from 0 to 1: the fraction of the last 1.6 s in which the core's thread was running",
        Read::One(|core| core.telemetry.busy_share()),
    ),
    counter(
        "busy_seconds_total",
        "CPU time of the core's thread",
        // Read now, because an idle core may not have taken a sample for a while.
        Read::One(|_| Cpu::of_thread().all_us() as f64 / 1e6),
    ),
    counter("rounds_total", "Event loop iterations that processed events", Read::Info("eventloop_cycles")),
    counter(
        "rounds_seconds_total",
        "Time spent in event loop iterations, excluding the kernel's time for sending",
        Read::One(|core| core.telemetry.iteration_seconds()),
    ),
    counter(
        "background_seconds_total",
        "Time spent on periodic background tasks",
        Read::One(|core| core.telemetry.cron_seconds()),
    ),
    // Clients and traffic.
    gauge("clients", "Connected clients", Read::Info("connected_clients")),
    gauge(
        "clients_blocked",
        "Clients waiting for keys, for replicas or for a pause to end",
        Read::Info("blocked_clients"),
    ),
    gauge("clients_max", "Value of `maxclients`", Read::Info("maxclients")),
    gauge("clients_memory_bytes", "Memory used by client connections", Read::Info("mem_clients_normal")),
    counter("connections_total", "Connections accepted", Read::Info("total_connections_received")),
    counter("connections_rejected_total", "Connections rejected", Read::Info("rejected_connections")),
    counter(
        "connections_remote_total",
        "Connections accepted from other hosts",
        Read::Info("ringmaster_connections_remote"),
    ),
    counter(
        "connections_on_core_cpu_total",
        "Those whose packets arrived on the CPU of their core",
        Read::Info("ringmaster_connections_on_core_cpu"),
    ),
    counter(
        "clients_evicted_total",
        "Clients evicted because of `maxmemory-clients`",
        Read::Info("evicted_clients"),
    ),
    counter("net_input_bytes_total", "Bytes received from clients", Read::Info("total_net_input_bytes")),
    counter("net_output_bytes_total", "Bytes sent to clients", Read::Info("total_net_output_bytes")),
    // Commands.
    counter("commands_total", "Commands processed", Read::Info("total_commands_processed")),
    counter(
        "commands_seconds_total",
        "Time spent executing commands",
        Read::One(|core| core.telemetry.command_seconds()),
    ),
    counter(
        "commands_forwarded_total",
        "Ingress commands forwarded to another core",
        Read::Info("ringmaster_forwarded_commands"),
    ),
    counter(
        "commands_for_siblings_total",
        "Ingress commands executed on behalf of another core",
        Read::Info("ringmaster_commands_for_siblings"),
    ),
    counter(
        "ingress_requests_total",
        "Ingress requests that use keys or the lock, by `path`: local, forwarded, queued, held or locked; split is always 0",
        Read::Many(|core| core.telemetry.ways().request_samples()),
    ),
    counter(
        "coordinator_lock_seconds_total",
        "Time for which this core has held the coordinator lock on the whole process",
        Read::One(|core| core.telemetry.ways().lock_seconds()),
    ),
    counter(
        "coordinator_lock_script_seconds_total",
        "The part of scripts in that time, by `script`: a SHA-1 or the name of a function",
        Read::Many(|core| core.telemetry.ways().script_samples()),
    ),
    counter(
        "command_calls_total",
        "Calls, by `command`",
        Read::Many(|core| core.telemetry.command_samples(|stats| stats.calls)),
    ),
    counter(
        "command_failed_total",
        "Calls that failed with an error, by `command`",
        Read::Many(|core| core.telemetry.command_samples(|stats| stats.failed)),
    ),
    counter(
        "command_rejected_total",
        "Calls rejected before execution, by `command`",
        Read::Many(|core| core.telemetry.command_samples(|stats| stats.rejected)),
    ),
    row(
        "command_duration_seconds",
        Kind::Histogram,
        Scope::Core,
        "Execution time by `command`, if `latency-tracking` is enabled",
        Read::Many(|core| core.telemetry.duration_samples()),
    ),
    counter("errors_total", "Error replies, by `code`", Read::Many(|core| core.telemetry.error_samples())),
    gauge(
        "slowlog_entries",
        "Entries in the slow log",
        Read::One(|core| core.telemetry.slowlog_len() as f64),
    ),
    gauge(
        "hotkeys_tracking",
        "1 if HOTKEYS is tracking the core's keys",
        Read::One(|core| f64::from(core.telemetry.tracks_hot_keys())),
    ),
    counter(
        "acl_denied_total",
        "Requests denied by ACLs, by what the user `lacked` (login, command, key, channel)",
        Read::Many(|core| core.telemetry.denial_samples()),
    ),
    // Keys and memory.
    gauge("keys", "Number of keys", Read::One(|core| core.data.key_count() as f64)),
    gauge(
        "keys_expiring",
        "Number of keys with an expiration",
        Read::One(|core| core.data.expiring_keys() as f64),
    ),
    counter("keyspace_hits_total", "Successful key lookups", Read::Info("keyspace_hits")),
    counter("keyspace_misses_total", "Failed key lookups", Read::Info("keyspace_misses")),
    counter("keys_expired_total", "Keys deleted because they expired", Read::Info("expired_keys")),
    counter("keys_evicted_total", "Keys evicted because of `maxmemory`", Read::Info("evicted_keys")),
    gauge("memory_bytes", "Memory used by the core", Read::Info("used_memory")),
    gauge("memory_peak_bytes", "Peak memory used by the core", Read::Info("used_memory_peak")),
    gauge("memory_dataset_bytes", "Memory used by keys and values", Read::Info("used_memory_dataset")),
    // Messages.
    gauge("pubsub_channels", "Channels with subscribers", Read::Info("pubsub_channels")),
    gauge("pubsub_patterns", "Patterns with subscribers", Read::Info("pubsub_patterns")),
    gauge("pubsub_shard_channels", "Shard channels with subscribers", Read::Info("pubsubshard_channels")),
    gauge(
        "tracking_clients",
        "Clients with client-side caching (CLIENT TRACKING) enabled",
        Read::Info("tracking_clients"),
    ),
    // Replication.
    gauge(
        "replication_is_replica",
        "1 if the node is a replica",
        Read::One(|core| {
            f64::from(core.replication.reported_link_is_up().is_some() || health::is_group_replica(core))
        }),
    ),
    gauge(
        "replication_offset_bytes",
        "Replication offset of the core, which differs from that of the ingress",
        Read::Info("master_repl_offset"),
    ),
    gauge(
        "replication_replicas",
        "Replicas that are connected to the core, including those of the ingress",
        Read::One(|core| core.replication.lag_bytes_samples(&core.env).len() as f64),
    ),
    gauge(
        "replication_replica_lag_bytes",
        "Bytes that each `replica` has not acknowledged",
        Read::Many(|core| core.replication.lag_bytes_samples(&core.env)),
    ),
    gauge(
        "replication_replica_lag_seconds",
        "Time since the last acknowledgment from each `replica`",
        Read::Many(|core| core.replication.lag_seconds_samples(&core.env)),
    ),
    gauge(
        "replication_link_up",
        "On a replica core, and in a process that is a replica, 1 if the link to its master is up",
        Read::Many(|core| flag(core.replication.reported_link_is_up())),
    ),
    gauge(
        "replication_link_silent_seconds",
        "On a replica, time since it last heard from its master; -1 if the link is down",
        Read::Many(|core| {
            core.replication
                .reported_silence(&core.env)
                .map(|s| Sample::plain(s as f64))
                .into_iter()
                .collect()
        }),
    ),
    gauge(
        "replication_protected",
        "1 if synchronous replication is in force, so that a failover would keep every acknowledged write",
        Read::One(|core| f64::from(health::has_protection(core, Protection::Ok))),
    ),
    gauge(
        "replication_synchronous",
        "1 if synchronous-replication is on for the shard",
        Read::One(|core| f64::from(!health::has_protection(core, Protection::Off))),
    ),
    gauge(
        "replication_in_sync_replicas",
        "Replicas in the in-sync set of the shard",
        Read::One(|core| core.cluster.in_sync_replicas().len() as f64),
    ),
    counter(
        "replication_full_syncs_total",
        "Full resynchronizations served to replicas",
        Read::Info("sync_full"),
    ),
    counter(
        "replication_partial_syncs_total",
        "Partial resynchronization requests accepted",
        Read::Info("sync_partial_ok"),
    ),
    counter(
        "replication_refused_syncs_total",
        "Partial resynchronization requests denied",
        Read::Info("sync_partial_err"),
    ),
    of_process(
        "replication_lock_seconds_total",
        Kind::Counter,
        "Time for which the replication stream of the ingress has been locked. At a rate near 1, it limits the writes",
        Read::One(|core| core.shared.replication.lock_seconds()),
    ),
    // The group.
    of_process(
        "group_ok",
        Kind::Gauge,
        "1 if the group has a master that this member can reach",
        Read::Many(|core| group_flag(core, "group_state", "ok")),
    ),
    of_process(
        "group_is_master",
        Kind::Gauge,
        "1 if this member is the master",
        Read::Many(|core| group_flag(core, "group_role", "master")),
    ),
    of_process(
        "group_epoch",
        Kind::Gauge,
        "Epoch of the master, which rises with each failover",
        Read::Many(|core| group_number(core, "group_epoch")),
    ),
    of_process(
        "group_voters",
        Kind::Gauge,
        "Members that have a vote",
        Read::Many(|core| group_number(core, "group_voters")),
    ),
    of_process(
        "group_reachable_voters",
        Kind::Gauge,
        "Voters that this member can reach",
        Read::Many(|core| group_number(core, "group_reachable_voters")),
    ),
    of_process(
        "group_in_sync_replicas",
        Kind::Gauge,
        "Replicas that have every acknowledged write",
        Read::Many(|core| group_number(core, "group_in_sync_replicas")),
    ),
    of_process(
        "group_can_fail_over",
        Kind::Gauge,
        "1 if the group would survive the loss of its master",
        Read::Many(|core| group_number(core, "group_can_fail_over")),
    ),
    gauge(
        "relayed_clients",
        "Clients that are relayed to the master of the group",
        Read::Info("ringmaster_relayed_clients"),
    ),
    // The cluster.
    gauge(
        "cluster_ok",
        "1 if the node reports the cluster state as ok",
        Read::One(|core| f64::from(core.cluster.is_ok())),
    ),
    gauge(
        "cluster_slots_owned",
        "Slots that the node serves as a master",
        Read::One(|core| core.cluster.myself().slots.len() as f64),
    ),
    gauge(
        "cluster_known_nodes",
        "Nodes known to this node",
        Read::One(|core| core.cluster.nodes().count() as f64),
    ),
    gauge(
        "cluster_failed_nodes",
        "Nodes that this node has flagged as FAIL",
        Read::One(|core| core.cluster.nodes().filter(|node| node.is_failed()).count() as f64),
    ),
    gauge("cluster_links", "Open cluster bus connections", Read::Info("cluster_connections")),
    gauge(
        "cluster_epoch",
        "Current epoch of the cluster",
        Read::One(|core| core.cluster.current_epoch() as f64),
    ),
    // Files.
    gauge("loading", "1 if the node is loading its data", Read::Info("loading")),
    gauge("rdb_changes_since_save", "Changes since the last save", Read::Info("rdb_changes_since_last_save")),
    gauge("rdb_save_in_progress", "1 if a save is in progress", Read::Info("rdb_bgsave_in_progress")),
    gauge(
        "rdb_last_save_timestamp_seconds",
        "Unix time of the last successful save",
        Read::Info("rdb_last_save_time"),
    ),
    gauge(
        "rdb_last_save_ok",
        "0 if the last save failed, otherwise 1",
        Read::One(|core| f64::from(core.saves.last_save_ok())),
    ),
    gauge("aof_enabled", "1 if the append-only file is enabled", Read::Info("aof_enabled")),
    gauge("aof_size_bytes", "Size of the append-only file", Read::Info("aof_current_size")),
    gauge(
        "aof_buffer_bytes",
        "Bytes waiting to be written to the append-only file",
        Read::Info("aof_buffer_length"),
    ),
    gauge(
        "aof_write_ok",
        "0 if the last write to the append-only file failed, otherwise 1",
        Read::Many(|core| flag(core.aof.last_aof_write_ok())),
    ),
];

fn build(core: &Core) -> Samples {
    let labels = vec![
        ("version", env!("CARGO_PKG_VERSION").to_owned()),
        ("redis_version", REDIS_VERSION.to_owned()),
        ("run_id", core.env.process().run_id().to_owned()),
    ];
    vec![Sample { suffix: "", labels, value: 1.0 }]
}

fn process_cpu(_: &Core) -> Samples {
    let cpu = Cpu::of_process();
    let sample = |mode, us: u64| Sample::labelled("mode", mode, us as f64 / 1e6);
    vec![sample("user", cpu.user_us), sample("system", cpu.system_us)]
}

/// The sample of a flag that may not apply.
fn flag(value: Option<bool>) -> Samples {
    value.map(|value| Sample::plain(f64::from(value))).into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_is_the_table() {
        let page = include_str!("../../../docs/metrics.md");
        let in_page: Vec<&str> =
            page.lines().filter(|line| line.starts_with("| `") && !line.starts_with("| `/")).collect();
        let rows = METRICS.iter().map(|row| {
            let whose = if row.scope == Scope::Core { "core" } else { "process" };
            format!("| `{PREFIX}{}` | {} | {whose} | {} |", row.name, row.kind.type_name(), row.help)
        });
        assert_eq!(in_page.join("\n"), rows.collect::<Vec<_>>().join("\n"));
    }

    #[test]
    fn rows_are_sound() {
        let mut names: Vec<&str> = METRICS.iter().map(|row| row.name).collect();
        names.sort_unstable();
        assert!(names.windows(2).all(|pair| pair[0] != pair[1]));
        for row in METRICS {
            let Metric { name, kind, .. } = row;
            assert!(name.bytes().all(|b| b.is_ascii_lowercase() || b == b'_'), "{name}");
            assert!(
                *kind != Kind::Counter || name.ends_with("_total") || *name == "replication_offset_bytes",
                "{name}"
            );
        }
    }
}
