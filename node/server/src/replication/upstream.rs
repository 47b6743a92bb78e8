//! The state of the link to the master of a core or of the process. `connect` opens the link.

use std::mem::MaybeUninit;
use std::time::Instant;

use base::probe::{self, Mark};
use replication::Id;
use runtime::log::warning;

use crate::client::Clients;
use crate::client::connection::Client;
use crate::process::env::Env;
use crate::process::random_u64;
use crate::process::session::SessionId;
use crate::replication::Replication;
use crate::replication::process::{Address, Source};
use crate::storage::Loading;

/// The state of the link.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub enum Link {
    /// Disconnected; the next attempt follows.
    #[default]
    Down,
    /// Connecting.
    Connecting,
    /// The handshake is in progress.
    Handshake,
    /// The master's snapshot is being received.
    ReceivingSnapshot(Loading),
    /// The stream is received by this client.
    Streaming(SessionId),
    /// The stream is received by a task, for the whole process.
    Following,
}

impl Link {
    /// As ROLE names it.
    pub(super) fn name(self) -> &'static str {
        match self {
            Link::Down => "connect",
            Link::Connecting => "connecting",
            Link::Handshake => "handshake",
            Link::ReceivingSnapshot(..) => "sync",
            Link::Streaming(..) | Link::Following => "connected",
        }
    }

    /// Whether the stream is being received.
    pub fn is_up(self) -> bool {
        matches!(self, Link::Streaming(..) | Link::Following)
    }

    /// The progress of the snapshot, if one is being received.
    pub(super) fn snapshot(self) -> Option<Loading> {
        if let Link::ReceivingSnapshot(loading) = self { Some(loading) } else { None }
    }
}

/// What INFO and ROLE tell of the master of a core or of the process.
#[derive(Clone, Default)]
pub struct MasterReport {
    pub host: String,
    pub port: u16,
    pub link: Link,
    /// When the master last sent something, on the clock of the cluster bus.
    pub heard_ms: u64,
    /// The same before the link last went down; 0 if there never was one.
    pub down_since_ms: u64,
    /// Why the stream is followed no longer, until CLUSTER REPLICATE, REPLICAOF or a new master.
    pub stopped: Option<String>,
    /// The number of bytes that were received and not applied.
    pub unapplied: u64,
}

impl MasterReport {
    /// A master to which there has been no link yet.
    pub fn new((host, port): (String, u16)) -> MasterReport {
        MasterReport { host, port, ..MasterReport::default() }
    }

    /// When its stream was last read; 0 if never.
    pub fn last_seen_ms(&self) -> u64 {
        if self.link.is_up() { self.heard_ms } else { self.down_since_ms }
    }

    /// Whether the link is up, or has been.
    pub fn has_been_up(&self) -> bool {
        self.link.is_up() || self.down_since_ms != 0
    }

    /// Fails with a line for the log if the master has been silent for `repl-timeout`.
    pub(super) fn check_silence(&self, env: &Env) -> Result<(), &'static str> {
        let timeout_ms = u64::from(env.config().replication.repl_timeout) * 1000;
        match self.link {
            _ if env.bus_now().saturating_sub(self.heard_ms) <= timeout_ms => Ok(()),
            Link::Down | Link::Connecting | Link::Handshake => Err("Timeout connecting to the PRIMARY..."),
            Link::ReceivingSnapshot(..) => Err(
                "Timeout receiving bulk data from PRIMARY... If the problem persists try to set the 'repl-timeout' \
                 parameter in valkey.conf to a larger value.",
            ),
            Link::Streaming(_) | Link::Following => Err("PRIMARY timeout: no data nor PING received..."),
        }
    }
}

impl Source {
    /// A master to which there has been no link yet.
    pub fn new(address: Address) -> Source {
        Source { id: random_u64(), master: MasterReport::new(address), ..Source::default() }
    }

    /// Whether the kernel has bytes of the master that are still to be read.
    pub fn has_input(&self) -> bool {
        let (byte, flags) = (&mut [MaybeUninit::uninit()], libc::MSG_PEEK | libc::MSG_DONTWAIT);
        self.socket
            .as_ref()
            .is_some_and(|socket| socket.recv_with_flags(byte, flags).is_ok_and(|len| len > 0))
    }

    /// Notes that the link is down, and returns what it was.
    pub(super) fn close(&mut self) -> Link {
        self.disconnect();
        self.is_applying = false;
        if self.master.link.is_up() {
            // A loss may be noticed late, so the age of the data counts from the last bytes received.
            (self.master.down_since_ms, self.master.unapplied) = (self.master.heard_ms, 0);
        }
        std::mem::replace(&mut self.master.link, Link::Down)
    }
}

/// How the data of a replica relate to those of its master, as far as it knows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Lineage {
    /// They are a prefix of the master's history, so it may ask for a partial resynchronization.
    Prefix,
    /// They are of the same shard, but the offsets cannot be compared.
    Diverged,
    Foreign,
}

/// The master that this core follows.
pub struct Upstream {
    pub(super) source: Source,
    pub(super) lineage: Lineage,
    /// The master is known to have outlived the stream: it has answered on a later connection, or the stream was stopped.
    pub(super) left_behind: bool,
}

impl Upstream {
    pub(super) fn link(&self) -> Link {
        self.source.master.link
    }

    /// Whether the stream is being received.
    pub fn is_up(&self) -> bool {
        self.link().is_up()
    }

    /// What the cluster is told of the data at `offset`. Diverged data rank behind those of any other replica, but before a
    /// master that has lost its own.
    pub(super) fn announced_offset(&self, offset: u64) -> u64 {
        match (self.lineage, self.link()) {
            (Lineage::Foreign, _) | (_, Link::ReceivingSnapshot(..)) => 0,
            (Lineage::Diverged, _) => offset.min(1),
            (Lineage::Prefix, _) => offset,
        }
    }
}

impl Replication {
    /// The master of this core, if it has one.
    pub(super) fn master(&self) -> Option<MasterReport> {
        let master = self.upstream.as_ref()?.source.master.clone();
        Some(MasterReport { unapplied: self.inbound.len() as u64, ..master })
    }

    /// Whether `client` receives the stream of the present master.
    pub fn is_link(&self, client: &Client) -> bool {
        self.upstream.as_ref().is_some_and(|upstream| upstream.link() == Link::Streaming(client.session()))
    }

    /// The progress of the master's snapshot, if one is being received.
    pub fn incoming_snapshot(&self) -> Option<Loading> {
        self.upstream.as_ref()?.link().snapshot()
    }

    /// Whether this replica follows its master's stream, or did until the link broke and still has that data.
    pub fn has_been_in_sync(&self) -> bool {
        let has_data = |up: &Upstream| up.lineage == Lineage::Prefix && up.link().snapshot().is_none();
        self.upstream.as_ref().is_some_and(|up| up.source.master.has_been_up() && has_data(up))
    }

    /// Closes the link, or stops the attempt to connect.
    pub(super) fn close_link(&mut self, clients: &mut Clients) {
        let Some(upstream) = &mut self.upstream else { return };
        upstream.source.id = random_u64();
        if let Link::Streaming(session) = upstream.source.close() {
            clients.close(session.index);
            self.stream_ended = Instant::now();
        }
        self.inbound = Default::default();
    }

    /// Closes the link for good, because the stream has a command that this server cannot repeat. Going on would leave
    /// other data here than on the master, and a new attempt would meet the same command.
    pub(super) fn stop(&mut self, clients: &mut Clients, command: &[u8]) {
        self.close_link(clients);
        // The keys may have a part of a transaction that the offset does not count, and a snapshot would keep the ID.
        self.restart_history(clients);
        let Some(upstream) = &mut self.upstream else { return };
        let command = command[..command.len().min(64)].escape_ascii();
        let why = format!("the primary sent '{command}', which cannot be applied here");
        warning!("Replication is stopped: {why}. CLUSTER REPLICATE starts a full synchronization.");
        (upstream.source.master.stopped, upstream.lineage, upstream.left_behind) =
            (Some(why), Lineage::Foreign, true);
        // The master goes on taking writes. Like a replica that never had a link, this one stands for no election.
        upstream.source.master.down_since_ms = 0;
    }

    /// Whether this replica has stopped following the stream because of a command that it does not know.
    pub fn is_stopped(&self) -> bool {
        self.upstream.as_ref().is_some_and(|upstream| upstream.source.master.stopped.is_some())
    }

    /// The master of this core, unless another has replaced the one with this `id`.
    pub(super) fn upstream_of(&mut self, id: u64) -> Option<&mut Upstream> {
        self.upstream.as_mut().filter(|upstream| upstream.source.id == id)
    }

    /// Handles the start of a full synchronization from this `place` in a stream. If this node's data belong to another
    /// history, their offset no longer counts, even if the snapshot never arrives completely.
    ///
    /// A new ID alone does not show that: a master also takes one when it frees its backlog. If this node has followed it and
    /// is not ahead, it may have the only copy of the writes since the master's last save.
    pub(super) fn drop_foreign_history(&mut self, place: Option<(Id, u64)>) {
        let (own_id, own_offset) = (self.stream.history.id, self.offset());
        let Some(upstream) = &mut self.upstream else { return };
        match place {
            _ if upstream.lineage != Lineage::Prefix => {}
            Some((id, _)) if id == own_id => {}
            Some((_, offset)) if offset >= own_offset && upstream.source.master.has_been_up() => {
                probe::mark(Mark::ReplicaOutlastsReplicationId)
            }
            _ => {
                probe::mark(Mark::ReplicaHasDiverged);
                upstream.lineage = Lineage::Diverged;
            }
        }
    }
}
