//! A replication stream: its offset, its replication IDs, the backlog that keeps its most recent part, and its readers.

use cluster::Position;
use replication::{Backlog, History, Id};
use resp::Segment;
use runtime::log::{notice, routine, warning};
use runtime::{allocator, clock};
use store::DbIndex;

use crate::propagation::batch::{DatabaseSpan, MULTI, select};
use crate::replication::overruled::Overruling;
use crate::replication::replicas::Replicas;
use crate::replication::{Replication, Scope, random_id};

/// Asks replicas to acknowledge their offset.
pub const GET_ACK: &[u8] = b"*3\r\n$8\r\nREPLCONF\r\n$6\r\nGETACK\r\n$1\r\n*\r\n";

/// Keeps idle replicas from timing out.
pub const PING: &[u8] = b"*1\r\n$4\r\nPING\r\n";

/// How many synchronizations replicas have asked for, as INFO reports them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct SyncCounts {
    /// Full synchronizations.
    pub(super) full: u64,
    /// Accepted partial resynchronizations.
    pub(super) partial_ok: u64,
    /// Refused partial resynchronizations.
    pub(super) partial_err: u64,
}

/// The stream of a core, or of the process.
pub struct Stream {
    scope: Scope,
    /// Its replication IDs.
    pub(super) history: History,
    /// The greatest generation of its earlier IDs. A snapshot on disk may still have it.
    past_generation: u64,
    /// Its most recent part. `None` until replication begins, and after `repl-backlog-ttl`.
    pub(super) backlog: Option<Backlog>,
    /// The offset while there is no backlog.
    offset: u64,
    /// The database that is selected at its end. It outlasts a link, as the offset does.
    pub(super) db: DbIndex,
    /// SELECT must be written before the next command.
    select_needed: bool,
    pub(super) replicas: Replicas,
    /// Since when it has had no replicas, steady ms.
    without_replicas_since_ms: u64,
    pub(super) sync_counts: SyncCounts,
    pub(super) overruled: Overruling,
    /// A master may have older data than this replica. That still holds if another one comes before the copy is made.
    pub(super) owes_copy: bool,
}

impl Stream {
    /// An empty stream without replicas.
    pub(super) fn new(scope: Scope, now_ms: u64) -> Stream {
        Stream {
            scope,
            history: History::new(random_id()),
            past_generation: 0,
            backlog: None,
            offset: 0,
            db: 0,
            select_needed: true,
            replicas: Replicas::default(),
            without_replicas_since_ms: now_ms,
            sync_counts: SyncCounts::default(),
            overruled: Overruling::default(),
            owes_copy: false,
        }
    }

    /// The replication offset: bytes written as master, or applied as replica.
    pub fn offset(&self) -> u64 {
        self.backlog.as_ref().map_or(self.offset, Backlog::end)
    }

    /// How recent its data are.
    pub(super) fn position(&self) -> Position {
        Position { generation: self.history.id.generation(), offset: self.offset() }
    }

    /// Notes that later generations must be greater than this one.
    pub(super) fn note_generation(&mut self, generation: u64) {
        self.past_generation = self.past_generation.max(generation);
    }

    /// Another ID under which the offsets go on.
    pub(super) fn id_of_same_generation(&self) -> Id {
        random_id().with_generation(self.history.id.generation())
    }

    /// The time stands in for the generations that a restart has forgotten.
    pub(super) fn id_of_next_generation(&self) -> Id {
        let known = self.past_generation.max(self.history.id.generation());
        random_id().with_generation(clock::unix_ms().max(known.saturating_add(1)))
    }

    /// Any core may free what another has added to the backlog of the process, so its memory belongs to none of them.
    #[inline]
    fn change_backlog(&mut self, change: impl FnOnce(&mut Option<Backlog>)) {
        match self.scope {
            Scope::Core => change(&mut self.backlog),
            Scope::Process => allocator::shared(|| change(&mut self.backlog)),
        }
    }

    /// Writes batches of commands.
    pub(super) fn feed(&mut self, mut parts: &[Segment<'_>], span: DatabaseSpan) {
        if self.backlog.is_none() {
            // The offset still has to change with every batch: the append-only file uses it to tell states apart.
            self.offset += 1;
            return;
        }
        let selected = std::mem::replace(&mut self.db, span.last);
        if std::mem::take(&mut self.select_needed) || selected != span.first {
            // As in Redis, SELECT comes inside a transaction, after MULTI.
            if let [Segment::Bytes(MULTI), commands @ ..] = parts {
                self.append(Segment::Bytes(MULTI));
                parts = commands;
            }
            self.append(Segment::Bytes(&select(span.first)));
        }
        parts.iter().for_each(|part| self.append(*part));
    }

    /// Appends bytes as they are.
    #[inline]
    pub(super) fn append(&mut self, part: Segment<'_>) {
        self.change_backlog(|backlog| match (backlog, part) {
            (None, _) => {}
            (Some(backlog), Segment::Bytes(bytes)) => backlog.append(bytes),
            (Some(backlog), Segment::Blob(value)) => backlog.append_shared(value),
        });
    }

    /// Frees what is beyond `size`, unless a replica still has to read it.
    pub(super) fn trim(&mut self, size: u64) {
        let needed = self.replicas.min_cursor();
        self.change_backlog(|backlog| {
            backlog.iter_mut().for_each(|backlog| backlog.trim(size as usize, needed))
        });
    }

    /// Writes SELECT before the next command, for a replica that has not selected a database yet.
    pub(super) fn select_again(&mut self) {
        self.select_needed = true;
    }

    /// Restarts the stream at `offset` with an empty backlog.
    pub(super) fn restart(&mut self, id: Id, offset: u64) {
        self.note_generation(self.history.id.generation());
        self.history = History::new(id);
        self.change_backlog(|backlog| *backlog = Some(Backlog::new(offset)));
    }

    /// Creates the backlog if there is none. What was written before is not in it, so a new history begins. All that
    /// counts as one byte, so that a replica which has it is ahead of an empty node, and of any earlier snapshot.
    pub(super) fn ensure_backlog(&mut self) {
        if self.backlog.is_none() {
            let is_first = self.history.id.generation() == 0;
            let id = if is_first { self.id_of_next_generation() } else { self.id_of_same_generation() };
            self.restart(id, self.offset + 1);
            let (id, second) = (self.history.id, self.second_id());
            routine!("Replication backlog created, my new replication IDs are '{id}' and '{second}'");
        }
    }

    /// Frees the backlog if there have been no replicas for more than `ttl_s` seconds. The replication ID
    /// changes too, because without a backlog the offset no longer counts every byte.
    pub(super) fn free_idle_backlog(&mut self, now_ms: u64, ttl_s: u64) {
        let idle_s = now_ms.saturating_sub(self.without_replicas_since_ms) / 1000;
        if ttl_s > 0 && idle_s > ttl_s && self.replicas.len() == 0 && self.backlog.is_some() {
            self.offset = self.offset();
            self.change_backlog(|backlog| *backlog = None);
            self.change_id();
            notice!("Replication backlog freed after {ttl_s} seconds without connected replicas.");
        }
    }

    /// Counts the time without replicas from `now_ms` on.
    pub(super) fn count_idle_from(&mut self, now_ms: u64) {
        self.without_replicas_since_ms = now_ms;
    }

    /// The memory of the backlog in bytes.
    pub(super) fn memory(&self) -> u64 {
        self.backlog.as_ref().map_or(0, |backlog| backlog.memory() as u64)
    }

    /// Starts a new history, so that no node can resume the old one with these data.
    pub(super) fn change_id(&mut self) {
        self.history = History::new(self.id_of_same_generation());
    }

    /// Continues under a new replication ID, because its reader has become the master.
    pub(super) fn promote(&mut self, now_ms: u64) {
        self.owes_copy = false;
        self.history.promote(self.id_of_next_generation(), self.offset());
        if let History { id, second: Some((old, last)) } = &self.history {
            notice!(
                "Setting secondary replication ID to {old}, valid up to offset: {last}. New replication ID is {id}"
            );
        }
        self.select_again();
        self.count_idle_from(now_ms);
    }

    /// Continues after a partial resynchronization, perhaps under a new replication ID. Returns whether it is new.
    pub(super) fn resume(&mut self, id: Option<Id>) -> bool {
        self.owes_copy = false;
        let (offset, new_id) = (self.offset(), id.filter(|id| *id != self.history.id));
        if let Some(id) = new_id {
            routine!("Primary replication ID changed to {id}");
            self.note_generation(self.history.id.generation());
            self.history.promote(id, offset);
        }
        self.change_backlog(|backlog| _ = backlog.get_or_insert_with(|| Backlog::new(offset)));
        notice!("PRIMARY <-> REPLICA sync: Primary accepted a Partial Resynchronization.");
        new_id.is_some()
    }

    /// The second replication ID as INFO shows it; zeros if there is none.
    pub(super) fn second_id(&self) -> String {
        self.history.second.as_ref().map_or_else(|| "0".repeat(replication::ID_LEN), |(id, _)| id.to_string())
    }

    /// The fields of a snapshot that tell its position in the stream.
    pub(super) fn aux_fields(&self) -> Vec<(&'static str, Vec<u8>)> {
        vec![
            ("repl-stream-db", self.db.to_string().into_bytes()),
            (rdb::file::REPL_ID, self.history.id.to_string().into_bytes()),
            ("repl-offset", self.offset().to_string().into_bytes()),
        ]
    }
}

/// The stream of this core.
impl Replication {
    /// Whether SETSLOT belongs in the stream. Replicas that are synchronizing, or will resume later, need it too.
    pub fn streams_set_slot(&self) -> bool {
        self.stream.backlog.is_some() && !self.replicas().all_ignore_set_slot()
    }

    /// See [`Stream::offset`].
    pub fn offset(&self) -> u64 {
        self.stream.offset()
    }

    /// Whether commands that run here are written to the stream. A replica forwards its master's stream instead.
    pub fn takes_commands(&self) -> bool {
        self.stream.backlog.is_some() && !self.is_replica()
    }

    /// Writes a batch of commands to the stream.
    pub fn feed(&mut self, parts: &[Segment<'_>], span: DatabaseSpan) {
        if self.is_replica() {
            return;
        }
        self.stream.feed(parts, span);
        self.has_new_writes = true;
        if self.stream.backlog.is_none() {
            return;
        }
        self.has_new_data = true;
        if span.first | span.last != 0 && !std::mem::replace(&mut self.warned_of_databases, true) {
            warning!(
                "Writes to a database other than 0 are replicated. Every replica must be Ringmaster, or Valkey 9 with \
                 cluster-databases. A Redis Cluster replica would store these keys in database 0."
            );
        }
    }

    /// Writes a command that serves a stream itself, such as PING, if the stream has replicas and is written here.
    pub(super) fn feed_control(&mut self, scope: Scope, command: &[u8]) {
        match scope {
            Scope::Core if self.is_replica() => {}
            Scope::Core => self.feed_stream(Segment::Bytes(command)),
            Scope::Process => {
                self.has_process_news |= self.process.with(|shared| shared.feed_control(command))
            }
        }
    }

    /// Appends to the stream as it is. A replica does that with what it has applied.
    #[inline]
    pub(super) fn feed_stream(&mut self, part: Segment<'_>) {
        self.stream.append(part);
        self.has_new_data |= self.stream.backlog.is_some();
    }

    /// Sets the database that is selected at the end of the stream, as a loaded snapshot states it.
    pub fn set_stream_db(&mut self, db: DbIndex) {
        self.stream.db = db;
    }

    /// Asks the replicas for their offsets at the next opportunity.
    pub fn ask_for_acks(&mut self) {
        self.ack_requested = true;
    }

    /// The same at once, for example before a pause.
    pub fn ask_for_acks_now(&mut self) {
        self.ack_requested = false;
        self.scopes().iter().for_each(|scope| self.feed_control(*scope, GET_ACK));
    }

    /// Whether replicas must be served: there is new data, a request for acknowledgements, or a snapshot to begin.
    pub fn must_serve_replicas(&self, is_paused: bool) -> bool {
        self.has_new_data
            || self.has_process_news
            || self.ack_requested && !is_paused
            || self.full_sync.is_requested
    }

    /// Bytes of the backlogs beyond `size`, kept because a replica still has to read them or a value is still borrowed.
    /// That of the process counts on all cores in equal parts, like all shared memory.
    pub fn excess_backlog(&self, size: u64) -> u64 {
        self.stream.memory().saturating_sub(size) + self.process.backlog_share(size)
    }

    /// See [`Stream::note_generation`].
    pub fn note_generation(&mut self, generation: u64) {
        self.stream.note_generation(generation);
    }

    /// See [`Stream::change_id`].
    pub fn change_id(&mut self) {
        self.stream.change_id();
    }
}
