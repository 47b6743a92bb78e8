//! Section Replication: the role, the master, the replicas and the replication stream.

use replication::Backlog;

use crate::admin::info::lists::Lines;
use crate::admin::info::snapshot::CoreSnapshot;
use crate::admin::info::value::Field;
use crate::process::import::{Source, SourceLink};
use crate::replication::upstream_state::Upstream;
use crate::storage::load_progress::Loading;
use crate::telemetry::value::MergeRule::{First, Max, Min, Sum};
use crate::telemetry::value::Value;

/// The fields before the list of replicas: the role, the link to the master if this is a replica, and the number of
/// replicas.
pub const ROLE_FIELDS: &[Field] = &[
    ("role", First, |g| {
        source_or(g, |_| "slave", if g.core.replication.is_replica() { "slave" } else { "master" }.into())
    }),
    ("master_host", First, |g| source_or(g, |s| s.host.clone(), upstream(g, |u| u.host.clone()))),
    ("master_port", First, |g| source_or(g, |s| s.port, upstream(g, |u| u.port))),
    ("master_link_status", First, |g| {
        source_or(
            g,
            |s| if s.link == SourceLink::Up { "up" } else { "down" },
            upstream(g, |u| if u.is_up() { "up" } else { "down" }),
        )
    }),
    ("master_last_io_seconds_ago", First, |g| {
        upstream(g, |u| if u.is_up() { since_s(g, u.heard_ms) } else { -1 })
    }),
    ("master_sync_in_progress", First, |g| {
        source_or(
            g,
            |s| s.link == SourceLink::ReceivingSnapshot,
            upstream(g, |_| g.core.incoming_snapshot().is_some()),
        )
    }),
    ("slave_read_repl_offset", First, |g| upstream(g, |_| g.core.replication.offset_read())),
    ("slave_repl_offset", First, |g| {
        source_or(g, |s| s.offset, upstream(g, |_| g.core.replication.offset()))
    }),
    ("master_sync_total_bytes", First, |g| full_sync_figure(g, |image| image.total_bytes().into())),
    ("master_sync_read_bytes", First, |g| full_sync_figure(g, |image| image.loaded_bytes().into())),
    ("master_sync_left_bytes", First, |g| full_sync_figure(g, |image| image.left_bytes().into())),
    ("master_sync_perc", First, |g| full_sync_figure(g, |image| image.percent())),
    ("master_sync_last_io_seconds_ago", First, |g| {
        let heard = g.core.replication.upstream.as_ref().map_or(0, |u| u.heard_ms);
        full_sync_figure(g, |_| since_s(g, heard).into())
    }),
    ("master_link_down_since_seconds", First, |g| {
        let down = g.core.replication.upstream.as_ref().filter(|u| !u.is_up());
        down.map(|u| if u.down_since_ms == 0 { -1 } else { since_s(g, u.down_since_ms) }).into()
    }),
    ("master_link_stop_reason", First, |g| {
        g.core.replication.upstream.as_ref().and_then(|u| u.stopped.clone()).into()
    }),
    ("slave_priority", First, |g| upstream(g, |_| g.core.env.config().replication.replica_priority)),
    ("slave_read_only", First, |g| upstream(g, |_| g.core.env.config().replication.replica_read_only)),
    ("replica_announced", First, |g| upstream(g, |_| g.core.env.config().replication.replica_announced)),
    ("connected_slaves", Sum, |g| g.core.replication.replicas.len().into()),
    ("min_slaves_good_slaves", Min, |g| {
        let config = &g.core.env.config().replication;
        let asked = config.min_replicas_to_write > 0 && config.min_replicas_max_lag > 0;
        asked.then_some(g.core.replication.replicas.good()).into()
    }),
];

/// The fields after the list of replicas: the replication stream and its backlog.
pub const STREAM_FIELDS: &[Field] = &[
    ("replicas_waiting_psync", Sum, |_| 0.into()),
    ("master_failover_state", First, |_| "no-failover".into()),
    ("master_replid", First, |g| g.core.replication.history.id.to_string().into()),
    ("master_replid2", First, |g| g.core.replication.second_id().into()),
    ("master_repl_offset", First, |g| g.core.replication.offset().into()),
    ("second_repl_offset", First, |g| {
        g.core.replication.history.second.as_ref().map_or(-1, |(_, last)| *last as i64).into()
    }),
    ("repl_backlog_active", Max, |g| g.core.replication.backlog.is_some().into()),
    ("repl_backlog_size", First, |g| g.core.env.config().replication.repl_backlog_size.into()),
    ("repl_backlog_first_byte_offset", First, |g| backlog(g, |backlog| backlog.start() + 1)),
    ("repl_backlog_histlen", Sum, |g| backlog(g, |backlog| backlog.len() as u64)),
];

/// One line per replica.
pub fn replicas(snapshot: &CoreSnapshot<'_>) -> Lines {
    let replicas = snapshot.core.replication.replicas.iter().map(|replica| {
        let lag = if replica.is_online() { replica.lag_s(snapshot.core.env.now_ms()) } else { 0 };
        format!(
            "ip={},port={},state={},offset={},lag={lag},type=replica",
            replica.ip,
            replica.port,
            replica.state(),
            replica.acked()
        )
    });
    Lines::Replicas(replicas.collect())
}

/// On the ingress, a figure of the standalone server that the process follows. Otherwise `of_core`.
fn source_or<T: Into<Value>>(
    snapshot: &CoreSnapshot<'_>,
    value: impl Fn(&Source) -> T,
    of_core: Value,
) -> Value {
    let source = snapshot.core.env.process().import.source();
    source.as_ref().filter(|_| snapshot.for_ingress).map_or(of_core, |source| value(source).into())
}

fn upstream<T: Into<Value>>(snapshot: &CoreSnapshot<'_>, value: impl Fn(&Upstream) -> T) -> Value {
    snapshot.core.replication.upstream.as_ref().map(value).into()
}

/// A figure of the full sync in progress from the master; absent if there is none.
fn full_sync_figure(snapshot: &CoreSnapshot<'_>, value: impl Fn(Loading) -> Value) -> Value {
    snapshot.core.incoming_snapshot().map_or(Value::Absent, value)
}

fn backlog(snapshot: &CoreSnapshot<'_>, value: impl Fn(&Backlog) -> u64) -> Value {
    snapshot.core.replication.backlog.as_ref().map_or(0, value).into()
}

fn since_s(snapshot: &CoreSnapshot<'_>, ms: u64) -> i64 {
    (snapshot.core.env.bus_now().saturating_sub(ms) / 1000) as i64
}
