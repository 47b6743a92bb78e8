//! Writes the replication stream: its offset, its replication IDs and the backlog that keeps its most recent part.

use replication::{Backlog, History};
use resp::Segment;
use runtime::log::{notice, warning};
use store::DbIndex;

use crate::propagation::batch::{DatabaseSpan, MULTI, select};
use crate::replication::{Replication, random_id};

/// Asks replicas to acknowledge their offset.
const GET_ACK: &[u8] = b"*3\r\n$8\r\nREPLCONF\r\n$6\r\nGETACK\r\n$1\r\n*\r\n";

/// Keeps idle replicas from timing out.
pub const PING: &[u8] = b"*1\r\n$4\r\nPING\r\n";

impl Replication {
    /// Whether SETSLOT belongs in the stream. Replicas that are synchronizing, or will resume later, need it too.
    pub fn streams_set_slot(&self) -> bool {
        self.backlog.is_some() && !self.replicas().all_ignore_set_slot()
    }

    /// The replication offset: bytes written as master, or applied as replica.
    pub fn offset(&self) -> u64 {
        self.backlog.as_ref().map_or(self.offset, Backlog::end)
    }

    /// Whether commands that run here are written to the stream. A replica forwards its master's stream instead.
    pub fn takes_commands(&self) -> bool {
        self.backlog.is_some() && !self.is_replica()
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
                "Writes to a database other than 0 are replicated. Every replica must be Ringmaster, or Valkey 9 with \
                 cluster-databases. A Redis Cluster replica would store these keys in database 0."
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
    pub(super) fn feed_control(&mut self, command: &[u8]) {
        if let Some(backlog) = self.backlog.as_mut().filter(|_| self.upstream.is_none()) {
            backlog.append(&[command]);
            self.has_new_data = true;
        }
    }

    /// Appends to the stream as it is. A replica does that with what it has applied.
    #[inline]
    pub(super) fn feed_stream(&mut self, part: Segment<'_>) {
        let Some(backlog) = &mut self.backlog else { return };
        match part {
            Segment::Bytes(bytes) => backlog.append(&[bytes]),
            Segment::Blob(value) => backlog.append_shared(value),
        }
        self.has_new_data = true;
    }

    /// Writes SELECT before the next command, for a replica that has not selected a database yet.
    pub(super) fn select_again(&mut self) {
        self.select_needed = true;
    }

    /// Sets the database that is selected at the end of the stream, as a loaded snapshot states it.
    pub fn set_stream_db(&mut self, db: DbIndex) {
        self.master_db = db;
    }

    /// Asks the replicas for their offsets at the next opportunity.
    pub fn ask_for_acks(&mut self) {
        self.ack_requested = true;
    }

    /// Whether replicas must be served: there is new data, a request for acknowledgements, or a snapshot to begin.
    pub fn must_serve_replicas(&self) -> bool {
        self.has_new_data || self.ack_requested || self.full_sync.is_requested()
    }

    /// Notes that the replicas are served now. If their offsets were asked for, it writes the request to the stream,
    /// but not while the stream is `paused`.
    pub(super) fn begin_serving(&mut self, paused: bool) {
        if self.ack_requested && !paused {
            self.ack_requested = false;
            self.feed_control(GET_ACK);
        }
        self.has_new_data = false;
    }

    /// Restarts the stream at `offset` with an empty backlog.
    pub(super) fn restart_stream(&mut self, history: History, offset: u64) {
        self.history = history;
        self.backlog = Some(Backlog::new(offset));
    }

    /// Creates the backlog if there is none. What was written before is not in it, so a new history begins.
    pub(super) fn ensure_backlog(&mut self) {
        if self.backlog.is_none() {
            let offset = self.offset();
            self.restart_stream(History::new(random_id()), offset);
            let (id, second) = (self.history.id, self.second_id());
            notice!("Replication backlog created, my new replication IDs are '{id}' and '{second}'");
        }
    }

    /// Frees the backlog. The replication ID changes too, because without a backlog the offset no longer counts every
    /// byte.
    pub(super) fn drop_backlog(&mut self) {
        self.offset = self.offset();
        self.backlog = None;
        self.history = History::new(random_id());
    }

    /// Counts the time without replicas from `now_ms` on.
    pub(super) fn count_idle_from(&mut self, now_ms: u64) {
        self.without_replicas_since_ms = now_ms;
    }

    /// Whether this node has a backlog and, as a master, has had no replicas for more than `ttl_s` seconds.
    pub(super) fn is_backlog_idle(&self, now_ms: u64, ttl_s: u64) -> bool {
        let idle_s = now_ms.saturating_sub(self.without_replicas_since_ms) / 1000;
        self.replicas.len() == 0 && !self.is_replica() && idle_s > ttl_s && self.backlog.is_some()
    }

    /// The memory of the backlog in bytes.
    pub fn backlog_memory(&self) -> u64 {
        self.backlog.as_ref().map_or(0, |backlog| backlog.memory() as u64)
    }

    /// Bytes of the backlog beyond `size`, kept because a replica still has to read them or a value is still borrowed.
    pub fn excess_backlog(&self, size: u64) -> u64 {
        self.backlog.as_ref().map_or(0, |backlog| (backlog.memory() as u64).saturating_sub(size))
    }

    /// Starts a new history, so that no node can resume the old one with these data.
    pub fn change_id(&mut self) {
        self.history = History::new(random_id());
    }

    /// The second replication ID as INFO shows it; zeros if there is none.
    pub(super) fn second_id(&self) -> String {
        self.history.second.as_ref().map_or_else(|| "0".repeat(replication::ID_LEN), |(id, _)| id.to_string())
    }
}
