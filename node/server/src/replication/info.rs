//! Replication in INFO and in the metrics: the role, the master, the replicas and the stream.

use std::fmt::Write as _;

use crate::ingress::import::source::SourceLink;
use crate::process::env::Env;
use crate::replication::Replication;
use crate::replication::replicas::Replica;
use crate::telemetry::{Fields, Sample, Samples};

view! {
    /// Reads the state of replication.
    pub struct ReplicationInfo<'a> {
        env: &'a Env,
        replication: &'a Replication,
    }
    pub trait HasReplicationInfo { fn replication_info(&self); }
}

impl ReplicationInfo<'_> {
    /// The fields before the list of replicas. `for_ingress`: the client that asks is connected to the ingress port.
    pub fn add_role(&self, for_ingress: bool, fields: &mut Fields) {
        self.add_master(for_ingress, fields);
        self.add_master_sync(fields);
        let (upstream, config) = (self.replication.upstream.as_ref(), &self.env.config().replication);
        let down = upstream.filter(|up| !up.is_up());
        fields.first(
            "master_link_down_since_seconds",
            down.map(|up| if up.down_since_ms == 0 { -1 } else { self.seconds_since(up.down_since_ms) }),
        );
        fields.first("master_link_stop_reason", upstream.and_then(|up| up.stopped.clone()));
        fields.first("slave_priority", upstream.map(|_| config.replica_priority));
        fields.first("slave_read_only", upstream.map(|_| config.replica_read_only));
        fields.first("replica_announced", upstream.map(|_| config.replica_announced));
        fields.sum("connected_slaves", self.replication.replicas().len());
        let is_required = config.min_replicas_to_write > 0 && config.min_replicas_max_lag > 0;
        fields.min("min_slaves_good_slaves", is_required.then_some(self.replication.replicas().good()));
    }

    /// The link to the master. The ingress shows the standalone server that the process follows, if there is one.
    fn add_master(&self, for_ingress: bool, fields: &mut Fields) {
        let source = self.env.process().import().source();
        let (source, upstream) =
            (source.as_ref().filter(|_| for_ingress), self.replication.upstream.as_ref());
        let is_up = source.map(|source| source.link == SourceLink::Up).or(upstream.map(|up| up.is_up()));
        let is_syncing = source
            .map(|source| source.link == SourceLink::ReceivingSnapshot)
            .or(upstream.map(|_| self.replication.incoming_snapshot().is_some()));
        fields.first("role", if source.is_some() || upstream.is_some() { "slave" } else { "master" });
        fields
            .first("master_host", source.map(|source| &source.host).or(upstream.map(|up| &up.host)).cloned());
        fields.first("master_port", source.map(|source| source.port).or(upstream.map(|up| up.port)));
        fields.first("master_link_status", is_up.map(|is_up| if is_up { "up" } else { "down" }));
        fields.first(
            "master_last_io_seconds_ago",
            upstream.map(|up| if up.is_up() { self.seconds_since(up.heard_ms) } else { -1 }),
        );
        fields.first("master_sync_in_progress", is_syncing);
        fields.first("slave_read_repl_offset", upstream.map(|_| self.replication.offset_read()));
        fields.first(
            "slave_repl_offset",
            source.map(|source| source.offset).or(upstream.map(|_| self.replication.offset())),
        );
    }

    /// The progress of a full synchronization with the master. These fields are absent at other times.
    fn add_master_sync(&self, fields: &mut Fields) {
        let snapshot = self.replication.incoming_snapshot();
        let heard_ms = snapshot.and(self.replication.upstream.as_ref()).map(|up| up.heard_ms);
        fields.first("master_sync_total_bytes", snapshot.map(|snapshot| snapshot.total_bytes()));
        fields.first("master_sync_read_bytes", snapshot.map(|snapshot| snapshot.loaded_bytes()));
        fields.first("master_sync_left_bytes", snapshot.map(|snapshot| snapshot.left_bytes()));
        fields.first("master_sync_perc", snapshot.map(|snapshot| snapshot.percent()));
        fields.first("master_sync_last_io_seconds_ago", heard_ms.map(|ms| self.seconds_since(ms)));
    }

    fn seconds_since(&self, ms: u64) -> i64 {
        (self.env.bus_now().saturating_sub(ms) / 1000) as i64
    }

    /// One line per replica.
    pub fn replicas(&self) -> ReplicaLines {
        let lines = self.replication.replicas().iter().map(|replica| {
            let (ip, port, state) = (&replica.ip, replica.port, replica.state());
            let (offset, lag) = (replica.acked(), self.lag_s(replica));
            format!("ip={ip},port={port},state={state},offset={offset},lag={lag},type=replica")
        });
        ReplicaLines(lines.collect())
    }

    fn lag_s(&self, replica: &Replica) -> u64 {
        if replica.is_online() { replica.lag_s(self.env.now_ms()) } else { 0 }
    }

    /// The fields after the list of replicas: the replication stream and its backlog.
    pub fn add_stream(&self, fields: &mut Fields) {
        let (history, backlog) = (&self.replication.history, self.replication.backlog.as_ref());
        fields.sum("replicas_waiting_psync", 0);
        fields.first("master_failover_state", "no-failover");
        fields.first("master_replid", history.id.to_string());
        fields.first("master_replid2", self.replication.second_id());
        fields.first("master_repl_offset", self.replication.offset());
        fields.first("second_repl_offset", history.second.as_ref().map_or(-1, |(_, last)| *last as i64));
        fields.max("repl_backlog_active", backlog.is_some());
        fields.first("repl_backlog_size", self.env.config().replication.repl_backlog_size);
        fields.first("repl_backlog_first_byte_offset", backlog.map_or(0, |backlog| backlog.start() + 1));
        fields.sum("repl_backlog_histlen", backlog.map_or(0, |backlog| backlog.len() as u64));
    }

    /// The numbers of synchronizations that replicas have asked for.
    pub fn add_syncs(&self, fields: &mut Fields) {
        let counts = self.replication.sync_counts;
        fields.sum("sync_full", counts.full);
        fields.sum("sync_partial_ok", counts.partial_ok);
        fields.sum("sync_partial_err", counts.partial_err);
    }

    /// The memory of the backlog in bytes: within `repl-backlog-size`, and beyond it for replicas that lag.
    pub fn backlog_memory(&self) -> (u64, u64) {
        let excess = self.replication.excess_backlog(self.env.config().replication.repl_backlog_size);
        (self.replication.backlog_memory() - excess, excess)
    }

    /// Whether the link to the master is up; `None` on a master.
    pub fn is_link_up(&self) -> Option<bool> {
        self.replication.upstream.as_ref().map(|up| up.is_up())
    }

    /// The bytes that each replica has not acknowledged.
    pub fn lag_bytes_samples(&self) -> Samples {
        self.by_replica(|replica| self.replication.offset().saturating_sub(replica.acked()))
    }

    /// The seconds since each replica's last acknowledgment.
    pub fn lag_seconds_samples(&self) -> Samples {
        self.by_replica(|replica| self.lag_s(replica))
    }

    fn by_replica(&self, value: impl Fn(&Replica) -> u64) -> Samples {
        let replicas = self.replication.replicas().iter();
        replicas.map(|replica| Sample::labelled("replica", replica.name(), value(replica) as f64)).collect()
    }
}

/// The lines about replicas. They get their numbers when they are written, after all cores are merged.
#[derive(Debug)]
pub struct ReplicaLines(Vec<String>);

impl ReplicaLines {
    /// Adds the replicas of another core.
    pub fn merge(&mut self, other: ReplicaLines) {
        self.0.extend(other.0);
    }

    /// Appends the lines.
    pub fn write(&self, text: &mut String) {
        for (number, line) in self.0.iter().enumerate() {
            let _ = write!(text, "slave{number}:{line}\r\n");
        }
    }
}
