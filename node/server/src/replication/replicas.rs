//! The replicas that follow a stream, and the progress of each.

use base::NodeId;
use base::probe::{self, Mark};
use cluster::Cluster;

use crate::client::connection::Client;
use crate::telemetry::Traffic;

/// For each replica, the offset that it has applied and the one that it has fsynced, each with the number of replicas that have.
pub(super) type Levels = Vec<[(u64, usize); 2]>;

/// A replica tells its node ID after this prefix, as a capability, which other servers ignore.
pub const NODE_CAPABILITY: &str = "node:";
/// The same for the member of a group.
pub const MEMBER_CAPABILITY: &str = "member:";
/// The same for a process that uses REPLICAOF, with the least node ID of its cores.
pub const PROCESS_CAPABILITY: &str = "process:";
/// The capability of a replica that has followed this master before, and keeps a copy if that has restarted with older data.
pub const KEEPS_FILES: &str = "keeps-files";

/// What a replica says of itself at the end of REPLCONF ACK. Redis and Valkey ignore that.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Readiness {
    #[default]
    Asynchronous,
    /// It keeps the rules of `synchronous-replication`.
    Synchronous,
    /// Its first AOF is not written yet, so a restart would bring back what it had before the full sync. Or its AOF fails.
    AwaitsAof,
}

impl Readiness {
    const OPTIONS: [(Readiness, &str); 2] =
        [(Readiness::Synchronous, "SYNCHRONOUS"), (Readiness::AwaitsAof, "AWAITS-AOF")];

    pub(super) fn option(self) -> Option<&'static str> {
        Self::OPTIONS.iter().find(|row| row.0 == self).map(|row| row.1)
    }

    pub(super) fn of_option(name: &[u8]) -> Readiness {
        let row = Self::OPTIONS.iter().find(|row| row.1.as_bytes().eq_ignore_ascii_case(name));
        row.map_or(Readiness::Asynchronous, |row| row.0)
    }
}

/// The state of a replica.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum ReplicaState {
    /// It sent REPLCONF, but did not ask for data yet.
    #[default]
    Handshake,
    /// It waits for a full synchronization to begin, since this time (steady ms).
    Waiting(u64),
    /// It receives the snapshot that its core is sending.
    Receiving,
    /// It got the whole snapshot and is loading it. The stream starts at its first REPLCONF ACK.
    Loading,
    /// It got the whole snapshot and wanted nothing else.
    SnapshotSent,
    /// It receives the stream.
    Online,
    /// It must connect again. The core that has its connection has yet to close it.
    Dropped,
}

/// What a snapshot for a replica leaves out (`rdb-filter-only`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Filter {
    /// The keys.
    pub(super) no_keys: bool,
    /// The functions.
    pub(super) no_functions: bool,
}

/// A client that sent REPLCONF, SYNC or PSYNC.
#[derive(Debug, Clone, Default)]
pub struct Replica {
    /// The core that has its connection.
    pub(super) core: u16,
    /// The client's index.
    pub(super) index: u32,
    /// The client's ID.
    id: u64,
    /// Its state.
    pub(super) stage: ReplicaState,
    /// The node ID that it announced.
    pub(super) node: Option<NodeId>,
    /// That is the ID of a member of a group.
    pub(super) is_member: bool,
    /// The port it announced; 0 if none.
    pub(super) port: u16,
    /// The address it announced, or that of its socket.
    pub(super) ip: String,
    /// It supports snapshots that end with a marker instead of beginning with their length.
    pub(super) supports_eof_marker: bool,
    /// It supports a new replication ID when it resumes (`+CONTINUE` with an ID).
    pub(super) supports_new_id: bool,
    /// What it has announced with [`PROCESS_CAPABILITY`].
    pub(super) process: Option<NodeId>,
    /// It has announced [`KEEPS_FILES`].
    pub(super) keeps_files: bool,
    /// It used PSYNC, so it sends acknowledgements.
    pub(super) acknowledges: bool,
    /// It applies a replicated CLUSTER SETSLOT, as versions after 7.2 do.
    pub(super) applies_set_slot: bool,
    /// It is this very process, after a mistaken REPLICAOF.
    pub(super) is_own_process: bool,
    /// It wants a snapshot and no stream.
    pub(super) snapshot_only: bool,
    /// What its snapshot leaves out.
    pub(super) filter: Filter,
    /// Offset of the next byte to send to it.
    pub(super) cursor: u64,
    /// Since when it has been above the soft output buffer limit, steady ms; 0 if it is not.
    pub(super) over_soft_ms: u64,
    /// When it was found to have exceeded `repl-timeout`, unless it has been seen since.
    pub(super) silent_at_ms: Option<u64>,
    /// Set once the replication thread has its connection: what its core has yet to count.
    pub(super) traffic: Option<Traffic>,
    /// The offset it has applied. Until it says so, it may lack even the writes at offset 0, which came before the backlog.
    acked: Option<u64>,
    /// The offset up to which it has fsynced.
    synced: Option<u64>,
    /// Its last acknowledgement had such an offset, so its append-only file is on.
    pub(super) has_aof: bool,
    pub(super) readiness: Readiness,
    /// When it last acknowledged or took bytes of a snapshot, steady ms.
    last_seen_ms: u64,
    /// When its handshake began.
    arrived_ms: u64,
}

impl Replica {
    fn new(client: &Client, now_ms: u64) -> Replica {
        let ip = client.peer().rsplit_once(':').map_or("", |(ip, _)| ip);
        Replica {
            core: client.session().core,
            index: client.index(),
            id: client.id(),
            ip: ip.trim_matches(['[', ']']).to_owned(),
            last_seen_ms: now_ms,
            arrived_ms: now_ms,
            ..Replica::default()
        }
    }

    /// Its state as INFO names it.
    pub fn state(&self) -> &'static str {
        match self.stage {
            ReplicaState::Handshake | ReplicaState::Dropped => "",
            ReplicaState::Waiting(_) => "wait_bgsave",
            ReplicaState::Receiving => "send_bulk",
            ReplicaState::SnapshotSent => "rdb_transmitted",
            ReplicaState::Loading | ReplicaState::Online => "online",
        }
    }

    /// Whether INFO counts it as online: it receives the stream or is about to.
    pub fn is_online(&self) -> bool {
        matches!(self.stage, ReplicaState::Online | ReplicaState::Loading)
    }

    /// Notes that it is alive: it acknowledged, or took bytes of a snapshot.
    pub fn note_seen(&mut self, now_ms: u64) {
        (self.last_seen_ms, self.silent_at_ms) = (now_ms, None);
    }

    /// Notes that it has applied the stream up to `acked` and fsynced it up to `synced`. Returns whether it can take
    /// the stream from now on, because it has loaded its snapshot.
    pub fn acknowledge(&mut self, acked: u64, synced: Option<u64>, now_ms: u64) -> bool {
        self.acked = self.acked.max(Some(acked));
        (self.synced, self.has_aof) = (self.synced.max(synced), synced.is_some());
        self.note_seen(now_ms);
        let loaded = self.stage == ReplicaState::Loading;
        if loaded {
            self.stage = ReplicaState::Online;
        }
        loaded
    }

    pub(super) fn is_synchronous(&self) -> bool {
        self.readiness == Readiness::Synchronous
    }

    /// Whether FAILOVER may promote it, if the stream ends at `offset`.
    pub(super) fn can_take_over(&self, offset: u64) -> bool {
        self.has_acked(offset) && self.readiness != Readiness::AwaitsAof
    }

    /// Whether it should have shown that it is alive, and has not for more than `timeout_ms`.
    pub fn is_dead(&self, now_ms: u64, timeout_ms: u64) -> bool {
        let listens = match self.stage {
            ReplicaState::Online => self.acknowledges,
            ReplicaState::Receiving => true,
            _ => false,
        };
        listens && now_ms.saturating_sub(self.last_seen_ms) > timeout_ms
    }

    /// The offset it has applied.
    pub fn acked(&self) -> u64 {
        self.acked.unwrap_or(0)
    }

    /// Whether it has sent any acknowledgement on this connection.
    pub(super) fn has_acknowledged(&self) -> bool {
        self.acked.is_some()
    }

    /// Whether it has applied the stream up to `offset`.
    pub fn has_acked(&self, offset: u64) -> bool {
        self.is_online() && self.acked >= Some(offset)
    }

    /// Seconds since it last acknowledged.
    pub fn lag_s(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.last_seen_ms) / 1000
    }

    /// Whether it reads the backlog at its cursor, now or after its snapshot.
    pub fn reads_backlog(&self) -> bool {
        self.is_online() || self.stage == ReplicaState::Receiving && !self.snapshot_only
    }

    /// The bytes that the backlog keeps for it, if the stream ends at `offset`.
    pub(super) fn unsent(&self, offset: u64) -> u64 {
        if self.reads_backlog() { offset.saturating_sub(self.cursor) } else { 0 }
    }

    /// The address at which it accepts clients.
    pub fn address(&self) -> (String, u16) {
        (self.ip.clone(), self.port)
    }

    /// Whether `older` may be a connection that this replica has left open, as after a power cut. The address alone does
    /// not tell: replicas behind a proxy share one.
    fn may_have_left(&self, older: &Replica) -> bool {
        older.last_seen_ms < self.arrived_ms
            && self.port != 0
            && (self.port, &self.ip) == (older.port, &older.ip)
    }

    /// Its name in the log.
    pub fn name(&self) -> String {
        let Replica { ip, port, id, .. } = self;
        if *port != 0 { format!("{ip}:{port}") } else { format!("client id #{id}") }
    }
}

/// All replicas of a stream, in the order of their arrival.
#[derive(Debug, Default)]
pub struct Replicas {
    all: Vec<Replica>,
    /// Replicas online and not lagging (`min-replicas-to-write`), counted once a second.
    good: u32,
}

impl Replicas {
    /// The replicas that asked for data.
    pub fn iter(&self) -> impl Iterator<Item = &Replica> {
        self.all
            .iter()
            .filter(|replica| !matches!(replica.stage, ReplicaState::Handshake | ReplicaState::Dropped))
    }

    /// Those of them that are connected to `core`.
    pub fn of_core(&self, core: u16) -> impl Iterator<Item = &Replica> {
        self.iter().filter(move |replica| replica.core == core)
    }

    /// Also those that are dropped, or in their handshake.
    pub fn connections(&self) -> impl Iterator<Item = &Replica> {
        self.all.iter()
    }

    pub(super) fn connections_mut(&mut self) -> impl Iterator<Item = &mut Replica> {
        self.all.iter_mut()
    }

    /// Has all replicas synchronize again.
    pub fn drop_all(&mut self) {
        self.all.iter_mut().for_each(|replica| replica.stage = ReplicaState::Dropped);
        self.good = 0;
    }

    /// The number of replicas that asked for data.
    pub fn len(&self) -> usize {
        self.iter().count()
    }

    /// The replica whose client has this index on `core`.
    pub fn find(&self, core: u16, index: u32) -> Option<&Replica> {
        self.all.iter().find(|replica| (replica.core, replica.index) == (core, index))
    }

    /// The newest connection of a cluster node.
    pub(super) fn of_node(&self, id: NodeId) -> Option<&Replica> {
        self.iter().filter(|replica| replica.node == Some(id)).last()
    }

    /// Whether the successor of a manual failover may be one of them, and can be told the offset. After a power failure
    /// here, it can still take its old link for up, and would compare the offsets of two histories.
    pub fn may_have_successor(&self, cluster: &Cluster) -> bool {
        let may_have = self.iter().any(|replica| cluster.may_be_successor(replica.node));
        if !may_have {
            probe::mark(Mark::FailoverAwaitsReplica);
        }
        may_have
    }

    /// Whether its node has connected again, after a failure that left this connection open.
    fn is_superseded(&self, replica: &Replica) -> bool {
        replica.node.and_then(|id| self.of_node(id)).is_some_and(|newest| !std::ptr::eq(newest, replica))
    }

    /// Whether that has happened while it was loading. Nothing is sent to it then, so no error would end the connection.
    pub(super) fn is_abandoned(&self, replica: &Replica) -> bool {
        replica.stage == ReplicaState::Loading && self.is_superseded(replica)
    }

    /// See [`Replicas::find`].
    pub fn get(&mut self, core: u16, index: u32) -> Option<&mut Replica> {
        self.all.iter_mut().find(|replica| (replica.core, replica.index) == (core, index))
    }

    /// The replica whose client has this `id`.
    pub(super) fn with_id(&mut self, id: u64) -> Option<&mut Replica> {
        self.all.iter_mut().find(|replica| replica.id == id)
    }

    /// Adds a replica that has done its handshake.
    pub fn add(&mut self, replica: Replica) {
        self.all.push(replica);
    }

    /// The replica of `client`; creates it if necessary.
    pub fn entry_of(&mut self, client: &Client, now_ms: u64) -> &mut Replica {
        let known = self.all.iter().position(|replica| replica.index == client.index());
        let at = known.unwrap_or_else(|| {
            self.all.push(Replica::new(client, now_ms));
            self.all.len() - 1
        });
        &mut self.all[at]
    }

    /// Removes the replica whose client has this index on `core`.
    pub fn take(&mut self, core: u16, index: u32) -> Option<Replica> {
        let at = self.all.iter().position(|replica| (replica.core, replica.index) == (core, index))?;
        Some(self.all.remove(at))
    }

    /// The number of replicas that `qualify`. One that has connected again counts once.
    fn count(&self, qualify: impl Fn(&Replica) -> bool) -> usize {
        let all = || self.iter().filter(|replica| qualify(replica));
        let is_repeated =
            |(at, replica): &(usize, &Replica)| all().take(*at).any(|older| replica.may_have_left(older));
        let repeated = all().enumerate().filter(is_repeated).count();
        if repeated > 0 {
            probe::mark(Mark::ReplicaHasTwoConnections);
        }
        all().count() - repeated
    }

    /// The number of replicas that have applied the stream up to `offset`.
    pub fn acked(&self, offset: u64) -> usize {
        self.count(|replica| replica.has_acked(offset))
    }

    /// Whether there are replicas, and none of them applies SETSLOT.
    pub(super) fn all_ignore_set_slot(&self) -> bool {
        self.len() > 0 && !self.iter().any(|replica| replica.applies_set_slot)
    }

    /// The number of replicas that receive the stream, apply SETSLOT and acknowledge it.
    pub fn applying_set_slot(&self) -> usize {
        self.iter()
            .filter(|replica| replica.stage == ReplicaState::Online)
            .filter(|replica| replica.applies_set_slot && replica.acknowledges)
            .filter(|replica| !self.is_superseded(replica))
            .count()
    }

    /// The number of replicas that have fsynced the stream up to `offset`.
    pub fn count_synced(&self, offset: u64) -> usize {
        self.count(|replica| replica.is_online() && replica.synced >= Some(offset))
    }

    pub(super) fn levels(&self) -> Levels {
        let of = |one: &Replica| {
            let (acked, synced) = (one.acked(), one.synced.unwrap_or(0));
            [(acked, self.acked(acked)), (synced, self.count_synced(synced))]
        };
        self.iter().map(of).collect()
    }

    /// Counts the replicas that are online and acknowledged within the last `lag_s` seconds.
    pub fn count_good(&mut self, lag_s: u64, now_ms: u64) {
        self.good = self.count(|replica| replica.is_online() && replica.lag_s(now_ms) <= lag_s) as u32;
    }

    /// The number of good replicas when they were last counted.
    #[inline]
    pub fn good(&self) -> u32 {
        self.good
    }

    /// The lowest offset that a replica still has to read. The backlog must keep the stream from there on.
    pub fn min_cursor(&self) -> u64 {
        self.iter()
            .filter(|replica| replica.reads_backlog())
            .map(|replica| replica.cursor)
            .min()
            .unwrap_or(u64::MAX)
    }
}
