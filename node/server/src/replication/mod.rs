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
mod stream;
pub mod upstream;
pub mod waits;

use replication::{Backlog, History, Id};
use store::DbIndex;

use crate::process::random_u64;
use crate::replication::apply::Inbound;
use crate::replication::full_sync::FullSyncs;
use crate::replication::replicas::Replicas;
use crate::replication::waits::Waits;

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

    /// The replication IDs of the stream.
    pub fn history(&self) -> &History {
        &self.history
    }

    /// The most recent part of the stream, if this node keeps it.
    pub fn backlog(&self) -> Option<&Backlog> {
        self.backlog.as_ref()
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

    /// How many synchronizations replicas have asked for.
    pub fn sync_counts(&self) -> SyncCounts {
        SyncCounts {
            full: self.full_sync_count,
            partial_ok: self.partial_syncs,
            partial_err: self.refused_syncs,
        }
    }

    /// Whether this node follows a master.
    pub fn is_replica(&self) -> bool {
        self.upstream.is_some()
    }

    /// Begins the next full synchronization without waiting for more replicas.
    pub fn request_full_sync(&mut self) {
        self.full_sync.request_now();
    }

    /// Whether a full synchronization is in progress.
    pub fn is_sending_snapshot(&self) -> bool {
        self.full_sync.is_busy()
    }
}
