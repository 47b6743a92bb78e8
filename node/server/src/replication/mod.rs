//! Replication: the clients, tasks and timers around the protocol in the crate `replication`.
//!
//! On a master, a replica is a client whose replies are the replication stream. Commands are written to the backlog
//! once, and each replica has its own position in it.
//!
//! - `stream`: the offset, the replication IDs and the backlog. Each core has a stream of its own keys, and for the
//!   replicas of the ingress there is one of the whole process (`process`). The files for both take a [`Scope`].
//! - `accept`: answers the handshake of a replica.
//! - `replicas`: the replicas of a stream and their progress. `feed` sends them the stream, within their `limits`.
//! - `full_sync`: sends a snapshot to replicas that cannot resume.
//! - `synchronous`: makes every reply wait for the in-sync replicas. Without it, `stalls` holds them after a stall.
//! - `waits`: clients that wait for replicas, as in WAIT and WAITAOF. `moves`: the same for slots that move.
//! - `demotions`: which connections may have lost writes, so that WAIT confirms nothing.
//!
//! On a replica, a task connects to the master. The connection then becomes a client too, whose requests are the
//! master's commands. The replica forwards the same bytes to its own replicas.
//!
//! - `upstream`: the state of the link to the master.
//! - `connect`: the steps of such a link, for a core and for the process. `core_link` takes them for a core.
//! - `apply`: runs the master's commands.
//! - `overruled`: keeps the files of a replica whose master has gone on from data that may be older.
//!
//! `role` switches between the two, and `cron` keeps the connections alive. The commands are in `handlers`, and the
//! INFO fields in `info`.

mod accept;
mod apply;
mod connect;
mod core_link;
mod cron;
mod demotions;
mod feed;
mod full_sync;
pub mod handlers;
pub mod info;
mod limits;
mod moves;
mod overruled;
pub mod process;
mod replicas;
mod role;
mod stalls;
mod stream;
mod synchronous;
#[cfg(test)]
mod tests;
mod upstream;
mod waits;

use std::sync::Arc;
use std::time::Instant;

pub use apply::{
    ack_command, apply_kept_stream, finish_kept_stream, is_not_understood, is_stream_stuck,
    panic_if_configured, receive_stream, report_progress,
};
use cluster::{MoveNote, SlotSet};
pub use connect::{Connection, Ended, LinkTask};
pub use core_link::{forget_client, reconnect};
pub use cron::{abort_lost_full_sync, cron};
pub use demotions::OTHER_MASTER;
pub use feed::{count_traffic, push_stream, serve_replica, take_news};
pub use overruled::keep_copy_if_due;
pub use replicas::{KEEPS_FILES, MEMBER_CAPABILITY, PROCESS_CAPABILITY};
use replication::Id;
pub use role::{NO_REPLICAS, diverge, follow, unfollow};
pub use stalls::hold_replies_after_stall;
pub use stream::Stream;
pub use synchronous::process::{Leader, ask_for_round, has_settled_replies};
pub use synchronous::{
    Joining, await_end_of_lease, confirm_writes, give_up_lease, report_pause, stop_confirming,
};
pub use upstream::{Link, MasterReport};
pub use waits::{
    NOT_SYNCED, SYNC_PATIENCE, Wait, WaitKind, answer_waits, can_wait_alone, end_all_waits, end_wait,
};

use crate::process::env::Env;
use crate::process::random_u64;
use crate::replication::apply::Inbound;
use crate::replication::full_sync::FullSyncs;
use crate::replication::process::ProcessReplication;
use crate::replication::replicas::{Replica, Replicas};
use crate::replication::synchronous::Synchronous;
use crate::replication::synchronous::process::Unconfirmed;
use crate::replication::upstream::Upstream;

/// Whose keys a stream has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    Core,
    Process,
}

/// A core's replication state.
pub struct Replication {
    /// The number of this core.
    core: u16,
    /// The stream of this core, and its replicas.
    stream: Stream,
    /// That of the process.
    process: Arc<ProcessReplication>,
    /// The log has said that replicas need further databases.
    warned_of_databases: bool,
    warned_of_sentinel: bool,
    /// The stream of this core grew since the replicas were last served.
    has_new_data: bool,
    /// This core has changed the stream of the process, and must tell those who serve its replicas.
    has_process_news: bool,
    /// A client waits for acknowledgements, so the replicas must be asked for them.
    ack_requested: bool,
    /// The memory of the snapshot that this core is loading.
    staged_bytes: isize,
    /// The numbers of synchronizations at the last CONFIG RESETSTAT.
    syncs_at_reset: [u64; 3],
    /// Full synchronizations.
    full_sync: FullSyncs,
    /// The master this node follows; `None` on a master.
    upstream: Option<Upstream>,
    /// Bytes from the master that are not applied yet.
    inbound: Inbound,
    /// Clients blocked by WAIT, WAITAOF or a replicated SETSLOT.
    waits: Vec<Wait>,
    /// Set while this master replicates synchronously.
    synchronous: Option<Box<Synchronous>>,
    /// The same in a group.
    unconfirmed: Unconfirmed,
    /// Commands were written to the stream since the replicas were last asked to confirm it.
    has_new_writes: bool,
    /// The replies that have not left can no longer be confirmed.
    has_lost_replies: bool,
    /// What the replicas have been told about the running imports.
    import_notes: Vec<(MoveNote, SlotSet)>,
    /// When this node has last stopped acknowledging the stream of a master. A restart does that too.
    stream_ended: Instant,
    /// Until when a former master of this node may have a lease, on the clock of the cluster bus.
    silent_until_ms: u64,
    /// When a failing disk was last logged, steady ms.
    disk_warned_ms: u64,
    /// Number of runs of the replication cron, one per second.
    seconds: u64,
}

/// A new random replication ID.
fn random_id() -> Id {
    let words = [random_u64(), random_u64(), random_u64()];
    let bytes: Vec<u8> = words.iter().flat_map(|word| word.to_ne_bytes()).collect();
    Id::from_random(std::array::from_fn(|i| bytes[i]))
}

impl Replication {
    /// The state of a master without replicas.
    pub fn new(env: &Env, process: Arc<ProcessReplication>) -> Replication {
        Replication {
            core: env.index(),
            stream: Stream::new(Scope::Core, env.steady_ms()),
            process,
            warned_of_databases: false,
            warned_of_sentinel: false,
            has_new_data: false,
            has_process_news: false,
            ack_requested: false,
            staged_bytes: 0,
            syncs_at_reset: [0; 3],
            full_sync: FullSyncs::default(),
            upstream: None,
            inbound: Inbound::default(),
            waits: Vec::new(),
            synchronous: None,
            unconfirmed: Unconfirmed::default(),
            has_new_writes: false,
            has_lost_replies: false,
            import_notes: Vec::new(),
            stream_ended: Instant::now(),
            silent_until_ms: 0,
            disk_warned_ms: 0,
            seconds: 0,
        }
    }

    /// The replicas that follow this node.
    pub fn replicas(&self) -> &Replicas {
        &self.stream.replicas
    }

    /// The streams that may have replicas.
    fn scopes(&self) -> &'static [Scope] {
        if self.process.is_used() { &[Scope::Core, Scope::Process] } else { &[Scope::Core] }
    }

    /// The stream that the replica with this client index reads.
    fn scope_of(&self, index: u32) -> Scope {
        let is_own = !self.process.is_used() || self.stream.replicas.find(self.core, index).is_some();
        if is_own { Scope::Core } else { Scope::Process }
    }

    fn read<R>(&self, scope: Scope, read: impl FnOnce(&Stream) -> R) -> R {
        match scope {
            Scope::Core => read(&self.stream),
            Scope::Process => self.process.with(|shared| read(&shared.stream)),
        }
    }

    fn change<R>(&mut self, scope: Scope, change: impl FnOnce(&mut Stream) -> R) -> R {
        match scope {
            Scope::Core => change(&mut self.stream),
            Scope::Process => self.process.with(|shared| change(&mut shared.stream)),
        }
    }

    /// Changes the replica with this client index, if there is one.
    fn change_replica<R>(&mut self, index: u32, change: impl FnOnce(&mut Replica) -> R) -> Option<R> {
        let core = self.core;
        self.change(self.scope_of(index), |stream| stream.replicas.get(core, index).map(change))
    }

    /// Whether this node follows a master.
    pub fn is_replica(&self) -> bool {
        self.upstream.is_some()
    }

    /// Whether a full synchronization is in progress.
    pub fn is_sending_snapshot(&self) -> bool {
        self.full_sync.is_busy
    }
}
