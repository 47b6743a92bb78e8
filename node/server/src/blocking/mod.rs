//! Clients that are blocked on keys.
//!
//! If a blocking command finds nothing, it is kept. When one of its keys is written, it runs again at the end of the
//! command that wrote. The clients of a key are served in the order in which they blocked. A client whose command still
//! finds nothing keeps its place.
//!
//! A command of the ingress with keys in several slots is a *cross-core wait*. The core of its client has the wait, and
//! each other core with one of its keys has a copy. Each lists its own keys only. `ingress::cross_core::blocked` starts
//! such commands, and runs them again as cross-core transactions.
//!
//! - `clients`, `queues`: the blocked commands, and their order at each key.
//! - `claims`: how pops and XREADGROUP on several cores are served without such a transaction.
//! - `serve`: blocks a command, and runs it again.
//! - `unblock`: ends a wait and sends its reply.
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

pub use claims::{Search, WaitClaim, begin_search, continue_search, first_existing};
pub use clients::{Blocked, BlockedClients, copies};
pub use moving::{adopt_wait, confirm_wait, end_hopeless_waits, end_unwanted_wait, take_ingress_wait};
pub use restore_offload::{is_restore, offload_restore};
pub use serve::{block_client, rerun_blocked, serve_local_waiters, time_out_blocked};
pub use unblock::{UNBLOCKED, WaitResult, abandon_wait, end_all_waits, finish_blocked, unblock};
