//! The state of the link to the master that this node follows. `connect` opens the link.

use std::time::Instant;

use replication::Id;
use runtime::executor::Stream;
use runtime::log::warning;

use crate::client::Clients;
use crate::client::connection::Client;
use crate::process::session::SessionId;
use crate::replication::Replication;
use crate::storage::Loading;

/// Bytes per read during a synchronization.
pub const READ_BYTES: usize = 256 * 1024;

/// The state of the link.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Link {
    /// Disconnected; the next attempt follows.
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
}

/// What INFO and ROLE tell of the master of a core or of the process. See [`Upstream`] for the fields.
#[derive(Clone)]
pub struct MasterReport {
    pub host: String,
    pub port: u16,
    pub link: Link,
    pub heard_ms: u64,
    pub down_since_ms: u64,
    pub stopped: Option<String>,
    /// The number of bytes that were received and not applied.
    pub unapplied: u64,
}

impl MasterReport {
    /// A master to which there has been no link yet.
    pub fn new((host, port): (String, u16)) -> MasterReport {
        MasterReport {
            host,
            port,
            link: Link::Down,
            heard_ms: 0,
            down_since_ms: 0,
            stopped: None,
            unapplied: 0,
        }
    }

    /// Whether the link is up, or has been.
    pub fn has_been_up(&self) -> bool {
        self.link.is_up() || self.down_since_ms != 0
    }
}

/// The master this node follows.
pub struct Upstream {
    /// Its IP address.
    pub(super) host: String,
    /// Its client port.
    pub(super) port: u16,
    /// The state of the link.
    pub(super) link: Link,
    /// The number of the current connection task. A task with an older number must not touch the link any more.
    pub(super) attempt: u64,
    /// This node's data are a prefix of the master's history as far as it knows, so it may ask for a partial
    /// resynchronization.
    pub(super) can_resume: bool,
    /// The master is known to have outlived the stream: it has answered on a later connection, or the stream was stopped.
    pub(super) left_behind: bool,
    /// Why this node follows the stream no longer, until CLUSTER REPLICATE or a new master.
    pub(super) stopped: Option<String>,
    /// The connection while a task uses it, kept here so that the task can be stopped.
    pub(super) socket: Option<Stream>,
    /// When the master last sent something, on the clock of the cluster bus.
    pub(super) heard_ms: u64,
    /// When the master last sent something before the link went down, on the same clock. 0 while the link is up and if
    /// there never was one.
    pub(super) down_since_ms: u64,
}

/// Why a connection task ended without a link.
pub enum LinkError {
    /// A newer task replaced it.
    Replaced,
    /// A full synchronization must wait until a sibling has finished its own.
    NoTurn,
    /// An error; the task tries again.
    Failed(String),
}

impl Upstream {
    /// A link that is down. Its connection tasks are numbered from `attempt` on.
    pub(super) fn new(host: String, port: u16, attempt: u64, can_resume: bool) -> Upstream {
        Upstream {
            host,
            port,
            link: Link::Down,
            attempt,
            can_resume,
            left_behind: false,
            stopped: None,
            socket: None,
            heard_ms: 0,
            down_since_ms: 0,
        }
    }

    /// Whether the stream is being received.
    pub fn is_up(&self) -> bool {
        self.link.is_up()
    }

    /// Whether `client` receives the stream.
    pub fn is_client(&self, client: &Client) -> bool {
        self.link == Link::Streaming(client.session())
    }

    /// Whether this node's data count as the master's. They do not while a snapshot is about to replace them: then
    /// CLUSTER SLOTS does not send clients here.
    pub fn has_master_data(&self) -> bool {
        self.can_resume && !matches!(self.link, Link::ReceivingSnapshot(..))
    }

    /// When the master was last heard, to judge the age of this node's data.
    pub fn last_seen_ms(&self) -> u64 {
        if self.is_up() { self.heard_ms } else { self.down_since_ms }
    }
}

impl Replication {
    /// The master of this core, if it has one.
    pub(super) fn master(&self) -> Option<MasterReport> {
        let Upstream { host, port, link, heard_ms, down_since_ms, stopped, .. } = self.upstream.as_ref()?;
        Some(MasterReport {
            host: host.clone(),
            port: *port,
            link: *link,
            heard_ms: *heard_ms,
            down_since_ms: *down_since_ms,
            stopped: stopped.clone(),
            unapplied: self.inbound.len() as u64,
        })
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

    /// Closes the link, or stops the attempt to connect.
    pub(super) fn close_link(&mut self, clients: &mut Clients) {
        let Some(upstream) = &mut self.upstream else { return };
        upstream.attempt += 1;
        if let Some(socket) = upstream.socket.take() {
            socket.shut();
        }
        if let Link::Streaming(session) = std::mem::replace(&mut upstream.link, Link::Down) {
            // A loss may be noticed late, so the age of the data counts from the last bytes received.
            upstream.down_since_ms = upstream.heard_ms;
            clients.close(session.index);
            self.stream_ended = Instant::now();
        }
        self.inbound = Default::default();
    }

    /// Closes the link for good, because the stream has a command that this server cannot repeat. Going on would leave
    /// other data here than on the master, and a new attempt would meet the same command.
    pub(super) fn stop(&mut self, clients: &mut Clients, command: &[u8]) {
        self.close_link(clients);
        let Some(upstream) = &mut self.upstream else { return };
        let command = command[..command.len().min(64)].escape_ascii();
        let why = format!("the primary sent '{command}', which cannot be applied here");
        warning!("Replication is stopped: {why}. CLUSTER REPLICATE starts a full synchronization.");
        (upstream.stopped, upstream.can_resume, upstream.left_behind) = (Some(why), false, true);
        // The master goes on taking writes. Like a replica that never had a link, this one stands for no election.
        upstream.down_since_ms = 0;
    }

    /// Whether this replica has stopped following the stream because of a command that it does not know.
    pub fn is_stopped(&self) -> bool {
        self.upstream.as_ref().is_some_and(|upstream| upstream.stopped.is_some())
    }

    /// The link's state, if task `attempt` is still the current one.
    pub(super) fn upstream_of(&mut self, attempt: u64) -> Result<&mut Upstream, LinkError> {
        let upstream = self.upstream.as_mut();
        upstream.filter(|upstream| upstream.attempt == attempt).ok_or(LinkError::Replaced)
    }

    /// Handles the start of a full synchronization from the stream `id`. If this node's data belong to another stream,
    /// they can no longer be resumed, even if the snapshot never arrives completely.
    pub(super) fn drop_foreign_history(&mut self, attempt: u64, id: Option<Id>) -> Result<(), LinkError> {
        let same = id == Some(self.stream.history.id);
        self.upstream_of(attempt)?.can_resume &= same;
        Ok(())
    }

    /// Continues this node's stream after a partial resynchronization, perhaps under a new replication ID.
    pub(super) fn resume_stream(&mut self, clients: &mut Clients, id: Option<Id>) {
        if self.stream.resume(id) {
            self.disconnect_replicas(clients);
        }
    }
}
