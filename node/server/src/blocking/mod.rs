//! Clients that are blocked on keys.
//!
//! If a blocking command finds nothing, it is kept. When one of its keys is written, it runs again at the end of the
//! command that wrote. The clients of a key are served in the order in which they blocked. A client whose command still
//! finds nothing keeps its place.
//!
//! A command of the ingress with keys in several slots is a *cross-core wait*. The core of its client has the wait, and
//! each other core with one of its keys has a copy. Each lists its own keys only. `ingress::cross_core::blocked` runs
//! such commands again, as cross-core transactions.
//!
//! - `clients`, `queues`: the blocked commands, and their order at each key.
//! - `claims`: how a pop on several cores waits and is served without such a transaction.
//! - `serve`: blocks a command, and runs it again ([`ServeBlocked`]).
//! - `unblock`: ends a wait and sends its reply ([`Unblock`]).
//! - `moving`: what happens to a wait when its slot moves.
//! - `restore_offload`: a RESTORE that waits until a helper thread has decoded its value.

mod claims;
mod clients;
pub mod info;
mod moving;
mod queues;
pub mod restore_offload;
mod serve;
#[cfg(test)]
mod tests;
pub mod unblock;

use base::Slot;
pub use claims::{Search, WaitClaim, begin_search, continue_search, first_existing};
pub use clients::{Blocked, BlockedClients};
use cluster::Cluster;
use commands::Error;
pub use moving::{adopt_wait, confirm_wait, end_hopeless_waits, end_unwanted_wait, take_ingress_wait};
use resp::Reply;
pub use restore_offload::{is_restore, offload_restore};
pub use serve::{block_client, rerun_blocked, serve_local_waiters, time_out_blocked};
pub use unblock::{WaitResult, abandon_wait, end_all_waits, finish_blocked, unblock};

use crate::client::Clients;
use crate::client::exec_context::ExecContext;
use crate::client::log_clients::HasLogClients;
use crate::client::pause::HasPause;
use crate::client::permissions::Authorize;
use crate::client::postponed::HasPostponed;
use crate::client::push::HasPusher;
use crate::cluster_node::HasCluster;
use crate::command::{Admit, Execute};
use crate::coordinator::HasCoordinator;
use crate::keyspace::{ChangeKeys, KeyEvents};
use crate::mesh::Mesh;
use crate::mesh::gates::RunPieces;
use crate::process::env::{Env, HasEnv};
use crate::process::session::SessionId;
use crate::propagation::HasPropagation;
use crate::scheduler::HasScheduler;
use crate::scheduler::tasks::Spawn;
use crate::scripts::HasScripts;
use crate::telemetry::Telemetry;
use crate::tracking::HasInvalidator;

part!(pub trait HasBlocked { fn blocked / blocked_mut -> BlockedClients });

view! {
    /// The blocked commands with their clients, which may be on other cores.
    pub struct Waiters<'a> {
        env: &'a Env,
        telemetry: &'a mut Telemetry,
        mesh: &'a mut Mesh,
        clients: &'a mut Clients,
        cluster: &'a Cluster,
        blocked: &'a mut BlockedClients,
    }
    pub trait HasWaiters { fn waiters(&mut self); }
}

/// What slot migration does with a slot at this core.
pub struct SlotTransfer {
    /// Keys of the slot are being sent to another node.
    pub is_sending: bool,
    /// The slot is being received from another node.
    pub is_importing: bool,
}

/// What it takes to end a wait.
pub trait Unblock: HasEnv + HasBlocked + HasWaiters + KeyEvents {
    /// Sends the reply of a blocked command to its client, on this core or another, and lets the client continue.
    /// `counts`: the command has run. For the copy of a wait, the client's core ends the wait when it gets the reply.
    fn send_blocked_reply(&mut self, context: ExecContext, reply: &Reply, counts: bool);

    /// Ends the wait of a client for replicas, with `error` or as on timeout. Returns whether there was one.
    fn end_wait_for_replicas(&mut self, session: SessionId, error: Option<&Error>) -> bool;

    /// The blocked command of `session` has failed. If that client sends slots to this node, their import fails.
    fn blocked_command_failed(&mut self, session: SessionId, error: &Error);

    fn slot_transfer(&self, slot: Slot) -> SlotTransfer;
}

/// What it takes to run a blocked command again.
pub trait ServeBlocked:
    Unblock
    + Admit
    + Execute
    + Authorize
    + Spawn
    + HasScheduler
    + HasPause
    + HasPostponed
    + HasPusher
    + HasLogClients
    + HasPropagation
    + HasInvalidator
    + HasScripts
    + HasCluster
    + HasCoordinator
    + ChangeKeys
    + RunPieces
{
}

impl<H> ServeBlocked for H where
    H: Unblock
        + Admit
        + Execute
        + Authorize
        + Spawn
        + HasScheduler
        + HasPause
        + HasPostponed
        + HasPusher
        + HasLogClients
        + HasPropagation
        + HasInvalidator
        + HasScripts
        + HasCluster
        + HasCoordinator
        + ChangeKeys
        + RunPieces
{
}
