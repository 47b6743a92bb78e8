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
pub mod cron;
pub mod feed;
pub mod full_sync;
pub mod full_sync_state;
pub mod handlers;
pub mod inbound;
pub mod load_snapshot;
pub mod replicas;
pub mod role;
pub mod upstream;
pub mod upstream_state;
pub mod wait;
pub mod waits;

use replication::{Backlog, History, Id};
use resp::Segment;
use runtime::log::{notice, warning};
use store::DbIndex;

use crate::process::random_u64;
use crate::propagation::batch::{DatabaseSpan, MULTI, select};
use crate::replication::full_sync_state::FullSyncs;
use crate::replication::inbound::Inbound;
use crate::replication::replicas::Replicas;
use crate::replication::upstream_state::Upstream;
use crate::replication::waits::Waits;

/// Asks replicas to acknowledge their offset.
const GET_ACK: &[u8] = b"*3\r\n$8\r\nREPLCONF\r\n$6\r\nGETACK\r\n$1\r\n*\r\n";

/// Keeps idle replicas from timing out.
pub const PING: &[u8] = b"*1\r\n$4\r\nPING\r\n";

/// Minimum interval between warnings about a failing disk, in ms.
const DISK_WARNING_MS: u64 = 10_000;

/// A core's replication state.
pub struct Replication {
    /// The replication IDs of the stream.
    pub history: History,
    /// The most recent part of the stream. `None` until replication begins, and after `repl-backlog-ttl`.
    pub backlog: Option<Backlog>,
    /// The offset while there is no backlog.
    offset: u64,
    /// The database that the master of the stream has selected at its end. It outlasts a link, as the offset does.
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
    pub replicas: Replicas,
    /// Full synchronizations.
    pub full_sync: FullSyncs,
    /// The master this node follows; `None` on a master.
    pub upstream: Option<Upstream>,
    /// The number of the last attempt to connect to a former master. Numbers are never used again, so that a task of an
    /// earlier link cannot take itself for the current one.
    pub last_attempt: u64,
    /// Bytes from the master that are not applied yet.
    pub inbound: Inbound,
    /// Clients blocked by WAIT, WAITAOF or a replicated SETSLOT.
    pub waits: Waits,
    /// Since when this node has had no replicas; Unix time in ms.
    without_replicas_since_ms: u64,
    /// When a failing disk was last logged; Unix time in ms.
    disk_warned_ms: u64,
    /// Number of runs of the replication cron, one per second.
    seconds: u64,
    /// Full synchronizations (`sync_full` in INFO).
    pub full_sync_count: u64,
    /// Accepted partial synchronizations (`sync_partial_ok`).
    pub partial_syncs: u64,
    /// Refused partial synchronizations (`sync_partial_err`).
    pub refused_syncs: u64,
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
