//! The state of replication: the stream of commands, the replicas of this node, and its link to a master.
//!
//! The stream and its offsets are explained in the crate `replication`. The functions that need the whole core are in
//! `replication::role`.
//!
//! - `replicas`: the replicas that follow this node.
//! - `full_sync`: full synchronizations in progress.
//! - `upstream`: the master that this node follows.
//! - `inbound`: bytes received from that master and not applied yet.
//! - `waits`: clients blocked by WAIT and WAITAOF.

pub mod apply;
pub mod connect;
pub mod cron;
pub mod feed;
pub mod full_sync;
pub mod handlers;
pub mod info;
pub mod load_snapshot;
pub mod replicas;
pub mod role;
mod shims;
pub mod upstream;
pub mod waits;

use replication::{Backlog, History, Id};
use resp::Segment;
use runtime::log::{notice, warning};
use store::DbIndex;

use crate::process::random_u64;
use crate::process::session::SessionId;
use crate::propagation::batch::{DatabaseSpan, MULTI, select};
use crate::replication::apply::Inbound;
use crate::replication::full_sync::FullSyncs;
use crate::replication::replicas::Replicas;
use crate::replication::upstream::Link;
use crate::replication::waits::Waits;
use crate::storage::Loading;

pub use apply::{ApplyHost, apply_kept_stream, finish_kept_stream, receive_stream};
pub use connect::{LinkHost, forget_client, reconnect};
pub use cron::{abort_lost_full_sync, cron};
pub use feed::push_stream;
pub use feed::{HasReplicaFeed, replica_output_limit};
pub use replicas::Replica;
pub use role::{follow, unfollow};
pub use upstream as upstream_state;
pub use upstream::{READ_BYTES, Upstream};
pub use waits::{Wait, WaitHost, WaitKind, answer_wait, answer_waits, refuse_wait};

/// Asks replicas to acknowledge their offset.
const GET_ACK: &[u8] = b"*3\r\n$8\r\nREPLCONF\r\n$6\r\nGETACK\r\n$1\r\n*\r\n";

/// Keeps idle replicas from timing out.
pub const PING: &[u8] = b"*1\r\n$4\r\nPING\r\n";

/// Minimum interval between warnings about a failing disk, in ms.
const DISK_WARNING_MS: u64 = 10_000;

/// A core's replication state.
pub struct Replication {
    /// The replication IDs of the stream.
    #[deprecated = "cluster: use replication.history()"]
    pub history: History,
    /// The most recent part of the stream. `None` until replication begins, and after `repl-backlog-ttl`.
    #[deprecated = "cluster: use replication.backlog(), or backlog_memory()"]
    pub backlog: Option<Backlog>,
    /// The offset while there is no backlog.
    offset: u64,
    /// The database that the master of the stream has selected at its end. It outlasts a link, as the offset does.
    #[deprecated = "cluster: use replication.set_stream_db(db)"]
    pub master_db: DbIndex,
    /// The log has said that replicas need further databases.
    warned_of_databases: bool,
    /// SELECT must be written before the next command.
    select_needed: bool,
    /// The stream grew since the replicas were last served.
    has_new_data: bool,
    /// A client waits for acknowledgements, so the replicas must be asked for them.
    ack_requested: bool,
    /// The replicas that follow this node.
    #[deprecated = "cluster: use replication.replicas(); for shutdown lagging_replicas() and log_lagging_replicas(now_ms)"]
    pub replicas: Replicas,
    /// Full synchronizations.
    full_sync: FullSyncs,
    /// The master this node follows; `None` on a master.
    #[deprecated = "cluster: use replication.upstream(), incoming_snapshot() or has_been_in_sync()"]
    pub upstream: Option<Upstream>,
    /// The number of the last attempt to connect to a former master. Numbers are never used again, so that a task of an
    /// earlier link cannot take itself for the current one.
    last_attempt: u64,
    /// Bytes from the master that are not applied yet.
    inbound: Inbound,
    /// Clients blocked by WAIT, WAITAOF or a replicated SETSLOT.
    #[deprecated = "cluster: use replication.waits(), or forget_wait(session)"]
    pub waits: Waits,
    /// Since when this node has had no replicas; Unix time in ms.
    without_replicas_since_ms: u64,
    /// When a failing disk was last logged; Unix time in ms.
    disk_warned_ms: u64,
    /// Number of runs of the replication cron, one per second.
    seconds: u64,
    /// Full synchronizations (`sync_full` in INFO).
    #[deprecated = "cluster: use replication.sync_counts().full"]
    pub full_sync_count: u64,
    /// Accepted partial synchronizations (`sync_partial_ok`).
    #[deprecated = "cluster: use replication.sync_counts().partial_ok"]
    pub partial_syncs: u64,
    /// Refused partial synchronizations (`sync_partial_err`).
    #[deprecated = "cluster: use replication.sync_counts().partial_err"]
    pub refused_syncs: u64,
}

part!(pub trait HasReplication { fn replication / replication_mut -> Replication });

/// How many synchronizations replicas have asked for, as INFO reports them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SyncCounts {
    /// Full synchronizations.
    pub full: u64,
    /// Accepted partial resynchronizations.
    pub partial_ok: u64,
    /// Refused partial resynchronizations.
    pub partial_err: u64,
}

/// A new random replication ID.
pub fn random_id() -> Id {
    let words = [random_u64(), random_u64(), random_u64()];
    let bytes: Vec<u8> = words.iter().flat_map(|word| word.to_ne_bytes()).collect();
    Id::from_random(std::array::from_fn(|i| bytes[i]))
}

impl Replication {
    /// The state of a master without replicas.
    pub fn new(now_ms: u64) -> Replication {
        Replication {
            history: History::new(random_id()),
            backlog: None,
            offset: 0,
            master_db: 0,
            warned_of_databases: false,
            select_needed: true,
            has_new_data: false,
            ack_requested: false,
            replicas: Replicas::default(),
            full_sync: FullSyncs::default(),
            upstream: None,
            last_attempt: 0,
            inbound: Inbound::default(),
            waits: Waits::default(),
            without_replicas_since_ms: now_ms,
            disk_warned_ms: 0,
            seconds: 0,
            full_sync_count: 0,
            partial_syncs: 0,
            refused_syncs: 0,
        }
    }

    /// The replication offset: bytes written as master, or applied as replica.
    pub fn offset(&self) -> u64 {
        self.backlog.as_ref().map_or(self.offset, Backlog::end)
    }

    /// The offset including bytes received from the master and not applied yet.
    pub fn offset_read(&self) -> u64 {
        self.offset() + self.inbound.len() as u64
    }

    /// The replication IDs of the stream.
    pub fn history(&self) -> &History {
        &self.history
    }

    /// The most recent part of the stream, if this node keeps it.
    pub fn backlog(&self) -> Option<&Backlog> {
        self.backlog.as_ref()
    }

    /// The memory of the backlog in bytes.
    pub fn backlog_memory(&self) -> u64 {
        self.backlog.as_ref().map_or(0, |backlog| backlog.memory() as u64)
    }

    /// The replicas that follow this node.
    pub fn replicas(&self) -> &Replicas {
        &self.replicas
    }

    /// The link to the master; `None` on a master.
    pub fn upstream(&self) -> Option<&Upstream> {
        self.upstream.as_ref()
    }

    /// The clients that wait for replicas.
    pub fn waits(&self) -> &Waits {
        &self.waits
    }

    /// Drops the wait of a client that has disconnected.
    pub fn forget_wait(&mut self, session: SessionId) {
        self.waits.remove(session);
    }

    /// How many synchronizations replicas have asked for.
    pub fn sync_counts(&self) -> SyncCounts {
        SyncCounts {
            full: self.full_sync_count,
            partial_ok: self.partial_syncs,
            partial_err: self.refused_syncs,
        }
    }

    /// Sets the database that is selected at the end of the stream, as a loaded snapshot states it.
    pub fn set_stream_db(&mut self, db: DbIndex) {
        self.master_db = db;
    }

    /// The progress of the master's snapshot, if one is being received.
    pub fn incoming_snapshot(&self) -> Option<Loading> {
        match self.upstream.as_ref()?.link {
            Link::ReceivingSnapshot(loading) => Some(loading),
            _ => None,
        }
    }

    /// Whether this replica follows its master's stream, or did until the link broke and still has that data.
    pub fn has_been_in_sync(&self) -> bool {
        self.upstream.as_ref().is_some_and(|up| up.is_up() || (up.down_since_ms != 0 && up.has_master_data()))
    }

    /// The number of replicas that have not acknowledged the whole stream.
    pub fn lagging_replicas(&self) -> usize {
        self.replicas.len() - self.replicas.acked(self.offset())
    }

    /// Logs how far each replica is behind, before a shutdown.
    pub fn log_lagging_replicas(&self, now_ms: u64) {
        let (all, offset) = (self.replicas.len(), self.offset());
        for replica in self.replicas.iter().filter(|replica| !replica.has_acked(offset)) {
            let (name, behind) = (replica.name(), offset.saturating_sub(replica.acked()));
            let (lag, state) = (replica.lag_s(now_ms), replica.state());
            warning!(
                "Lagging replica {name} reported offset {behind} behind master, lag={lag}, state={state}."
            );
        }
        if all > 0 {
            notice!("{} of {all} replicas are in sync when shutting down.", all - self.lagging_replicas());
        }
    }

    /// Whether this node follows a master.
    pub fn is_replica(&self) -> bool {
        self.upstream.is_some()
    }

    /// Whether commands that run here are written to the stream. A replica forwards its master's stream instead.
    pub fn takes_commands(&self) -> bool {
        self.backlog.is_some() && !self.is_replica()
    }

    /// Bytes of the backlog beyond `size`, kept because a replica still has to read them or a value is still borrowed.
    pub fn excess_backlog(&self, size: u64) -> u64 {
        self.backlog.as_ref().map_or(0, |backlog| (backlog.memory() as u64).saturating_sub(size))
    }

    /// DEBUG CHANGE-REPL-ID: starts a new history, so that no replica can resume the old one.
    pub fn change_id(&mut self) {
        self.history = History::new(random_id());
    }

    /// Whether replicas must be served: there is new data, a request for acknowledgements, or a snapshot to begin.
    pub fn must_serve_replicas(&self) -> bool {
        self.has_new_data || self.ack_requested || self.full_sync.is_requested()
    }

    /// Notes that the replicas are served now. If their offsets were asked for, it writes the request to the stream,
    /// but not while the stream is `paused`.
    pub fn begin_serving(&mut self, paused: bool) {
        if self.ack_requested && !paused {
            self.ack_requested = false;
            self.feed_control(GET_ACK);
        }
        self.has_new_data = false;
    }

    /// Counts the time without replicas from `now_ms` on.
    pub fn count_idle_from(&mut self, now_ms: u64) {
        self.without_replicas_since_ms = now_ms;
    }

    /// Whether this node has a backlog and, as a master, has had no replicas for more than `ttl_s` seconds.
    pub fn is_backlog_idle(&self, now_ms: u64, ttl_s: u64) -> bool {
        let idle_s = now_ms.saturating_sub(self.without_replicas_since_ms) / 1000;
        self.replicas.len() == 0 && !self.is_replica() && idle_s > ttl_s && self.backlog.is_some()
    }

    /// Counts a run of the replication cron. Returns whether a PING is due, once every `period_s` runs.
    pub fn count_second(&mut self, period_s: u64) -> bool {
        let due = self.seconds.is_multiple_of(period_s);
        self.seconds += 1;
        due
    }

    /// Whether to log now that the disk is failing, which is done once in a while.
    pub fn is_disk_warning_due(&mut self, now_ms: u64) -> bool {
        let due = now_ms.saturating_sub(self.disk_warned_ms) > DISK_WARNING_MS;
        if due {
            self.disk_warned_ms = now_ms;
        }
        due
    }

    /// Writes SELECT before the next command, for a replica that has not selected a database yet.
    pub fn select_again(&mut self) {
        self.select_needed = true;
    }

    /// Asks the replicas for their offsets at the next opportunity.
    pub fn ask_for_acks(&mut self) {
        self.ack_requested = true;
    }

    /// Begins the next full synchronization without waiting for more replicas.
    pub fn request_full_sync(&mut self) {
        self.full_sync.request_now();
    }

    /// Whether a full synchronization is in progress.
    pub fn is_sending_snapshot(&self) -> bool {
        self.full_sync.is_busy()
    }

    /// Writes a batch of commands to the stream.
    pub fn feed(&mut self, mut parts: &[Segment<'_>], span: DatabaseSpan) {
        if self.is_replica() {
            return;
        }
        let Some(backlog) = &mut self.backlog else {
            // The offset still has to change with every batch: the append-only file uses it to tell states apart.
            self.offset += 1;
            return;
        };
        if span.first | span.last != 0 && !std::mem::replace(&mut self.warned_of_databases, true) {
            warning!(
                "Writes to a database other than 0 are replicated. Each replica must have it: Ringmaster, or Valkey 9 \
                 with cluster-databases. A Redis Cluster replica would put the keys into database 0"
            );
        }
        let selected = std::mem::replace(&mut self.master_db, span.last);
        if std::mem::take(&mut self.select_needed) || selected != span.first {
            // As in Redis, SELECT comes inside a transaction, after MULTI.
            if let [Segment::Bytes(MULTI), commands @ ..] = parts {
                backlog.append(&[MULTI]);
                parts = commands;
            }
            backlog.append(&[&select(span.first)]);
        }
        parts.iter().for_each(|part| self.feed_stream(*part));
    }

    /// Writes a command that serves the stream itself, such as PING. Does nothing on a replica.
    pub fn feed_control(&mut self, command: &[u8]) {
        if let Some(backlog) = self.backlog.as_mut().filter(|_| self.upstream.is_none()) {
            backlog.append(&[command]);
            self.has_new_data = true;
        }
    }

    /// Appends to the stream as it is. A replica does that with what it has applied.
    #[inline]
    pub fn feed_stream(&mut self, part: Segment<'_>) {
        let Some(backlog) = &mut self.backlog else { return };
        match part {
            Segment::Bytes(bytes) => backlog.append(&[bytes]),
            Segment::Blob(value) => backlog.append_shared(value),
        }
        self.has_new_data = true;
    }

    /// Restarts the stream at `offset` with an empty backlog.
    pub fn restart_stream(&mut self, history: History, offset: u64) {
        self.history = history;
        self.backlog = Some(Backlog::new(offset));
    }

    /// Creates the backlog if there is none. What was written before is not in it, so a new history begins.
    pub fn ensure_backlog(&mut self) {
        if self.backlog.is_none() {
            let offset = self.offset();
            self.restart_stream(History::new(random_id()), offset);
            let (id, second) = (self.history.id, self.second_id());
            notice!("Replication backlog created, my new replication IDs are '{id}' and '{second}'");
        }
    }

    /// Frees the backlog. The replication ID changes too, because without a backlog the offset no longer counts every
    /// byte.
    pub fn drop_backlog(&mut self) {
        self.offset = self.offset();
        self.backlog = None;
        self.history = History::new(random_id());
    }

    /// The second replication ID as INFO shows it; zeros if there is none.
    pub fn second_id(&self) -> String {
        self.history.second.as_ref().map_or_else(|| "0".repeat(replication::ID_LEN), |(id, _)| id.to_string())
    }
}
