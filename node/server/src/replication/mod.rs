//! Replication: the clients, tasks and timers around the protocol in the crate `replication`.
//!
//! On a master, a replica is a client whose replies are the replication stream. Commands are written to the backlog
//! once, and each replica has its own position in it.
//!
//! - `stream`: the offset, the replication IDs and the backlog.
//! - `replicas`: the replicas of this node and their progress. `feed` sends them the stream.
//! - `full_sync`: sends a snapshot to replicas that cannot resume.
//! - `waits`: clients that wait for replicas, as in WAIT and WAITAOF.
//!
//! On a replica, a task connects to the master. The connection then becomes a client too, whose requests are the
//! master's commands. The replica forwards the same bytes to its own replicas.
//!
//! - `upstream`: the state of the link to the master. `connect` opens it and does the handshake.
//! - `load_snapshot`: loads the master's snapshot.
//! - `apply`: runs the master's commands.
//!
//! `role` switches between the two, and `cron` keeps the connections alive. The commands are in `handlers`, and the
//! INFO fields in `info`.
//!
//! Each file declares a view of the parts that it borrows. The calls to other subjects are those of [`ApplyHost`],
//! [`LinkHost`] and [`WaitHost`].

mod apply;
mod connect;
mod cron;
mod feed;
mod full_sync;
pub mod handlers;
pub mod info;
mod load_snapshot;
mod replicas;
mod role;
mod stream;
#[cfg(test)]
mod tests;
mod upstream;
mod waits;

pub use apply::{ApplyHost, apply_kept_stream, finish_kept_stream, receive_stream};
pub use connect::{LinkHost, forget_client, reconnect};
pub use cron::{abort_lost_full_sync, cron};
pub use feed::{HasReplicaFeed, push_stream, replica_output_limit};
use replication::{Backlog, History, Id};
pub use role::{follow, unfollow};
use store::DbIndex;
pub use waits::{Wait, WaitHost, WaitKind, answer_wait, answer_waits, refuse_wait};

use crate::process::random_u64;
use crate::replication::apply::Inbound;
use crate::replication::full_sync::FullSyncs;
use crate::replication::replicas::Replicas;
use crate::replication::upstream::Upstream;
use crate::replication::waits::Waits;

/// A core's replication state.
pub struct Replication {
    /// The replication IDs of the stream.
    history: History,
    /// The most recent part of the stream. `None` until replication begins, and after `repl-backlog-ttl`.
    backlog: Option<Backlog>,
    /// The offset while there is no backlog.
    offset: u64,
    /// The database that the master of the stream has selected at its end. It outlasts a link, as the offset does.
    master_db: DbIndex,
    /// The log has said that replicas need further databases.
    warned_of_databases: bool,
    /// SELECT must be written before the next command.
    select_needed: bool,
    /// The stream grew since the replicas were last served.
    has_new_data: bool,
    /// A client waits for acknowledgements, so the replicas must be asked for them.
    ack_requested: bool,
    /// The replicas that follow this node.
    replicas: Replicas,
    /// Full synchronizations.
    full_sync: FullSyncs,
    /// The master this node follows; `None` on a master.
    upstream: Option<Upstream>,
    /// The number of the last attempt to connect to a former master. Numbers are never used again, so that a task of an
    /// earlier link cannot take itself for the current one.
    last_attempt: u64,
    /// Bytes from the master that are not applied yet.
    inbound: Inbound,
    /// Clients blocked by WAIT, WAITAOF or a replicated SETSLOT.
    waits: Waits,
    /// Since when this node has had no replicas; Unix time in ms.
    without_replicas_since_ms: u64,
    /// When a failing disk was last logged; Unix time in ms.
    disk_warned_ms: u64,
    /// Number of runs of the replication cron, one per second.
    seconds: u64,
    sync_counts: SyncCounts,
}

part!(pub trait HasReplication { fn replication / replication_mut -> Replication });

/// How many synchronizations replicas have asked for, as INFO reports them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct SyncCounts {
    /// Full synchronizations.
    full: u64,
    /// Accepted partial resynchronizations.
    partial_ok: u64,
    /// Refused partial resynchronizations.
    partial_err: u64,
}

/// A new random replication ID.
fn random_id() -> Id {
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
            sync_counts: SyncCounts::default(),
        }
    }

    /// The replicas that follow this node.
    pub fn replicas(&self) -> &Replicas {
        &self.replicas
    }

    /// The clients that wait for replicas.
    pub fn waits(&self) -> &Waits {
        &self.waits
    }

    /// Whether this node follows a master.
    pub fn is_replica(&self) -> bool {
        self.upstream.is_some()
    }

    /// Whether a full synchronization is in progress.
    pub fn is_sending_snapshot(&self) -> bool {
        self.full_sync.is_busy()
    }
}
