//! Replication in INFO and in the metrics: the role, the master, the replicas and the stream.

use resp::Reply;

use crate::core::Core;
use crate::process::env::Env;
use crate::replication::process::{Failover, first_replica_core, is_whole};
use crate::replication::replicas::Replica;
use crate::replication::{Link, MasterReport, Replication, Scope, Stream};
use crate::telemetry::{Fields, Sample, Samples, shown_host};

/// What INFO and ROLE tell of a core or of the process.
pub struct Report {
    /// It is about the stream of the process, so other cores have nothing to add.
    is_complete: bool,
    master: Option<MasterReport>,
    offset: u64,
    replicas: Vec<Replica>,
    good_replicas: u32,
    /// The fields after the list of replicas.
    stream: Fields,
}

impl Report {
    fn new(stream: &Stream, master: Option<MasterReport>, failover: Option<Failover>, env: &Env) -> Report {
        let (history, backlog, mut fields) = (&stream.history, stream.backlog.as_ref(), Fields::default());
        fields.sum("replicas_waiting_psync", 0);
        fields.first("master_failover_state", failover.map_or("no-failover", Failover::name));
        fields.first("master_replid", history.id.to_string());
        fields.first("master_replid2", stream.second_id());
        fields.first("master_repl_offset", stream.offset());
        fields.first("second_repl_offset", history.second.as_ref().map_or(-1, |(_, last)| *last as i64));
        fields.max("repl_backlog_active", backlog.is_some());
        fields.first("repl_backlog_size", env.config().replication.repl_backlog_size);
        fields.first("repl_backlog_first_byte_offset", backlog.map_or(0, |backlog| backlog.start() + 1));
        fields.sum("repl_backlog_histlen", backlog.map_or(0, |backlog| backlog.len() as u64));
        Report {
            is_complete: false,
            master,
            offset: stream.offset(),
            replicas: stream.replicas.iter().cloned().collect(),
            good_replicas: stream.replicas.good(),
            stream: fields,
        }
    }

    /// Whether it must not be merged with those of other cores.
    pub fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Writes the reply of ROLE.
    pub fn write_role(&self, reply: &mut Reply) {
        if let Some(MasterReport { host, port, link, .. }) = &self.master {
            reply.array(5);
            reply.bulk(b"slave");
            reply.bulk(host.as_bytes());
            reply.integer(i64::from(*port));
            reply.bulk(link.name().as_bytes());
            return reply.integer(if link.is_up() { self.offset as i64 } else { -1 });
        }
        let online: Vec<&Replica> = self.replicas.iter().filter(|replica| replica.is_online()).collect();
        reply.array(3);
        reply.bulk(b"master");
        reply.integer(self.offset as i64);
        reply.array(online.len());
        for replica in online {
            reply.array(3);
            reply.bulk(replica.ip.as_bytes());
            reply.bulk_integer(i64::from(replica.port));
            reply.bulk_integer(replica.acked() as i64);
        }
    }
}

impl Replication {
    /// The numbers of synchronizations that replicas have asked for. The first core counts those of the process.
    fn sync_counts(&self, env: &Env) -> [u64; 3] {
        let own = self.stream.sync_counts;
        let shared = if env.index() == 0 {
            self.read(Scope::Process, |stream| stream.sync_counts)
        } else {
            Default::default()
        };
        [own.full + shared.full, own.partial_ok + shared.partial_ok, own.partial_err + shared.partial_err]
    }

    /// CONFIG RESETSTAT. The counts themselves stay, because they also tell whether any replica knows the stream.
    pub fn reset_statistics(&mut self, env: &Env) {
        self.syncs_at_reset = self.sync_counts(env);
    }

    pub fn add_syncs(&self, env: &Env, fields: &mut Fields) {
        let (names, counts) = (["sync_full", "sync_partial_ok", "sync_partial_err"], self.sync_counts(env));
        (0..3).for_each(|at| fields.sum(names[at], counts[at].saturating_sub(self.syncs_at_reset[at])));
    }

    /// The memory of the backlog in bytes: within `repl-backlog-size`, and beyond it for replicas that lag.
    pub fn memory_of_backlogs(&self, env: &Env) -> (u64, u64) {
        let excess = self.excess_backlog(env.config().replication.repl_backlog_size);
        (self.excess_backlog(0).saturating_sub(excess), excess)
    }

    /// Whether the link to the master of this core, or of the process, is up; `None` if there is no master.
    pub fn reported_link_is_up(&self) -> Option<bool> {
        self.reported_master().map(|master| master.link.is_up())
    }

    /// The seconds since anything came on that link; -1 while it is down.
    pub fn reported_silence(&self, env: &Env) -> Option<i64> {
        let master = self.reported_master()?;
        Some(if master.link.is_up() { seconds_since(env, master.heard_ms) } else { -1 })
    }

    /// Whether the process is receiving a snapshot for all its cores.
    pub fn is_process_syncing(&self) -> bool {
        self.process.with(|shared| shared.master()).is_some_and(|master| master.link.snapshot().is_some())
    }

    fn reported_master(&self) -> Option<MasterReport> {
        self.master().or_else(|| self.process.with(|shared| shared.master()))
    }

    /// Whether a replica that is connected to this core still waits for its snapshot, or for the rest of it.
    pub fn has_syncing_replica(&self, env: &Env) -> bool {
        let any = |stream: &Stream| stream.replicas.of_core(env.index()).any(|it| !it.is_online());
        self.scopes().iter().any(|scope| self.read(*scope, any))
    }

    /// The bytes that each replica has not acknowledged.
    pub fn lag_bytes_samples(&self, env: &Env) -> Samples {
        self.by_replica(env, |replica, offset| offset.saturating_sub(replica.acked()))
    }

    /// The seconds since each replica's last acknowledgment.
    pub fn lag_seconds_samples(&self, env: &Env) -> Samples {
        self.by_replica(env, |replica, _| lag_s(env, replica))
    }

    /// A sample for each replica that is connected to this core. `value` gets the offset of its stream.
    fn by_replica(&self, env: &Env, value: impl Fn(&Replica, u64) -> u64) -> Samples {
        let samples = |stream: &Stream| -> Samples {
            let sample = |replica: &Replica| {
                Sample::labelled("replica", replica.name(), value(replica, stream.offset()) as f64)
            };
            stream.replicas.of_core(env.index()).map(sample).collect()
        };
        self.scopes().iter().flat_map(|scope| self.read(*scope, samples)).collect()
    }
}

/// The report for a client of this core. `for_ingress`: it is connected to the ingress port.
pub fn role_report(core: &Core, for_ingress: bool) -> Report {
    let (replication, process) = (&core.replication, &core.replication.process);
    if for_ingress && process.is_used() && is_whole(&core.cluster) {
        let report =
            process.with(|shared| Report::new(&shared.stream, shared.master(), shared.failover, &core.env));
        return Report { is_complete: true, ..report };
    }
    let master = if for_ingress { master_of_process(core) } else { replication.master() };
    Report::new(&replication.stream, master, None, &core.env)
}

/// Every connection to the ingress must see the same role. A process with replica cores counts as the replica that
/// the first of them is, unless it serves all slots.
fn master_of_process(core: &Core) -> Option<MasterReport> {
    let source = core.replication.process.with(|shared| shared.master());
    let Some(replica) = first_replica_core(&core.cluster).filter(|_| source.is_none()) else {
        return source;
    };
    let own = core.replication.master();
    let master = replica.master.and_then(|master| core.cluster.node(master));
    let (Some(master), false) = (master, replica.is_myself()) else { return own };
    // Only the sibling knows its link.
    let (host, port) = core.cluster.endpoint(master, Default::default());
    let (host, link) = (host.to_string(), if master.is_unreachable() { Link::Down } else { Link::Following });
    Some(MasterReport { link, heard_ms: core.env.bus_now(), ..MasterReport::new((host, port)) })
}

/// The section of INFO: the fields before the list of replicas, that list, and the fields after it. The lines of
/// the list get their numbers when all cores are merged.
pub fn section(env: &Env, report: Report) -> (Fields, Vec<String>, Fields) {
    let (mut fields, master, config) = (Fields::default(), report.master.as_ref(), &env.config().replication);
    add_master(env, master, report.offset, &mut fields);
    let down = master.filter(|master| !master.link.is_up()).map(|master| master.down_since_ms);
    fields.first(
        "master_link_down_since_seconds",
        down.map(|ms| if ms == 0 { -1 } else { seconds_since(env, ms) }),
    );
    let stopped = master.and_then(|master| master.stopped.clone());
    // Sentinel must not promote a replica that has stopped.
    let priority = if stopped.is_some() && report.is_complete { 0 } else { config.replica_priority };
    fields.first("master_link_stop_reason", stopped);
    fields.first("slave_priority", master.map(|_| priority));
    fields.first("slave_read_only", master.map(|_| config.replica_read_only || report.is_complete));
    fields.first("replica_announced", master.map(|_| config.replica_announced));
    fields.sum("connected_slaves", report.replicas.len());
    let is_required = super::role::required_replicas(env.config()) > 0;
    fields.min("min_slaves_good_slaves", is_required.then_some(report.good_replicas));
    let lines = report.replicas.iter().map(|replica| {
        let (ip, port, state) = (shown_host(&replica.ip), replica.port, replica.state());
        let (offset, lag) = (replica.acked(), lag_s(env, replica));
        format!("ip={ip},port={port},state={state},offset={offset},lag={lag},type=replica")
    });
    (fields, lines.collect(), report.stream)
}

/// The link to the master. The fields about a full synchronization are absent at other times.
fn add_master(env: &Env, master: Option<&MasterReport>, offset: u64, fields: &mut Fields) {
    let snapshot = master.and_then(|master| master.link.snapshot());
    let silence = master.map(|master| seconds_since(env, master.heard_ms));
    let is_up = master.map(|master| master.link.is_up());
    fields.first("role", if master.is_some() { "slave" } else { "master" });
    fields.first("master_host", master.map(|master| shown_host(&master.host)));
    fields.first("master_port", master.map(|master| master.port));
    fields.first("master_link_status", is_up.map(|is_up| if is_up { "up" } else { "down" }));
    fields.first("master_last_io_seconds_ago", if is_up == Some(false) { Some(-1) } else { silence });
    fields.first("master_sync_in_progress", master.map(|_| snapshot.is_some()));
    fields.first("slave_read_repl_offset", master.map(|master| offset + master.unapplied));
    fields.first("slave_repl_offset", master.map(|_| offset));
    fields.first("master_sync_total_bytes", snapshot.map(|snapshot| snapshot.total_bytes()));
    fields.first("master_sync_read_bytes", snapshot.map(|snapshot| snapshot.loaded_bytes()));
    fields.first("master_sync_left_bytes", snapshot.map(|snapshot| snapshot.left_bytes()));
    fields.first("master_sync_perc", snapshot.map(|snapshot| snapshot.percent()));
    fields.first("master_sync_last_io_seconds_ago", snapshot.and(silence));
}

fn seconds_since(env: &Env, ms: u64) -> i64 {
    (env.bus_now().saturating_sub(ms) / 1000) as i64
}

fn lag_s(env: &Env, replica: &Replica) -> u64 {
    if replica.is_online() { replica.lag_s(env.steady_ms()) } else { 0 }
}
