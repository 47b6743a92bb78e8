//! The state of the link to the master that this node follows. `replication::upstream` maintains the link.

use runtime::executor::Stream;

use crate::client::connection::Client;
use crate::storage::load_progress::Loading;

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
    /// The stream is received by the client with this index and generation.
    Streaming(u32, u32),
}

/// The master this node follows.
pub struct Upstream {
    /// Its IP address.
    #[deprecated = "cluster: private soon; replication/info.rs may go on using it, others use replication.incoming_snapshot() or has_been_in_sync()"]
    pub host: String,
    /// Its client port.
    #[deprecated = "cluster: private soon; replication/info.rs may go on using it, others use replication.incoming_snapshot() or has_been_in_sync()"]
    pub port: u16,
    /// The state of the link.
    #[deprecated = "cluster: private soon; replication/info.rs may go on using it, others use replication.incoming_snapshot() or has_been_in_sync()"]
    pub link: Link,
    /// The number of the current connection task. A task with an older number must not touch the link any more.
    pub attempt: u64,
    /// This node's data are a prefix of the master's history as far as it knows, so it may ask for a partial
    /// resynchronization.
    pub can_resume: bool,
    /// The master is known to have outlived the stream: it has answered on a later connection, or the stream was stopped.
    pub left_behind: bool,
    /// Why this node follows the stream no longer, until CLUSTER REPLICATE or a new master.
    #[deprecated = "cluster: private soon; replication/info.rs may go on using it, others use replication.incoming_snapshot() or has_been_in_sync()"]
    pub stopped: Option<String>,
    /// The connection while a task uses it, kept here so that the task can be stopped.
    pub socket: Option<Stream>,
    /// When the master last sent something, on the clock of the cluster bus.
    #[deprecated = "cluster: private soon; replication/info.rs may go on using it, others use replication.incoming_snapshot() or has_been_in_sync()"]
    pub heard_ms: u64,
    /// When the master last sent something before the link went down, on the same clock. 0 while the link is up and if
    /// there never was one.
    #[deprecated = "cluster: private soon; replication/info.rs may go on using it, others use replication.incoming_snapshot() or has_been_in_sync()"]
    pub down_since_ms: u64,
}

/// Why a connection task ended without a link.
pub enum LinkError {
    /// A newer task replaced it.
    Replaced,
    /// An error; the task tries again.
    Failed(String),
}

impl Upstream {
    /// Whether the stream is being received.
    pub fn is_up(&self) -> bool {
        matches!(self.link, Link::Streaming(..))
    }

    /// Whether `client` receives the stream.
    pub fn is_client(&self, client: &Client) -> bool {
        self.link == Link::Streaming(client.index, client.generation)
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

    /// The link's state as ROLE names it.
    pub fn state(&self) -> &'static str {
        match self.link {
            Link::Down => "connect",
            Link::Connecting => "connecting",
            Link::Handshake => "handshake",
            Link::ReceivingSnapshot(..) => "sync",
            Link::Streaming(..) => "connected",
        }
    }
}
