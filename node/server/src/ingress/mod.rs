//! The ingress: one port on which the whole process looks like a single server, for clients without cluster support.
//!
//! What a command does here stands in its row of the command table (`commands::table::CrossCore`).
//!
//! - `request`: chooses the way of a request, and keeps it behind the earlier ones of its client.
//! - `log_order`: keeps it behind them in the AOFs and on the replicas too.
//! - `forward`, `watch`: send a command, or a key to watch, to the sibling that owns the slot.
//! - `forwarded`: runs what siblings have sent.
//! - `answers`, `deferred`, `lent_replies`: bring the reply back, to its place among the other replies of the client.
//! - `fan_out`: runs a command about the server on all cores, and merges the replies.
//! - `queued`: runs pipelines, MGET, MSET, transactions and PUBLISH in one order on several cores, without holding any.
//! - `slot_scripts`: runs a script on the core of its slot.
//! - `cross_core`: runs everything else that uses keys atomically, as a cross-core transaction.
//! - `import`: takes over the files of a standalone server. `follow` makes the process a replica of one.
//!
//! What `exec` must do is returned as [`Next`].
//!
//! `node/docs/ingress.md` lists what stays different from a single server.

mod answers;
mod cross_core;
mod deferred;
mod each_slot;
mod fan_out;
pub mod follow;
mod forward;
mod forwarded;
pub mod import;
pub mod lent_replies;
mod log_order;
mod queued;
mod request;
mod slot_scripts;
#[cfg(test)]
mod tests;
mod watch;

use std::collections::BTreeMap;

pub use answers::{answer, end_wait, note_sent_replies, take_replies};
use bytes::Bytes;
pub use cross_core::{
    admit_across_cores, check_script_write, cores_of_command, finish_cross_core, has_copies, open_request,
    rerun_cross_core_wait, run_data_across_cores, run_server_command,
};
pub use deferred::send_deferred;
pub use fan_out::on_report;
pub use forward::{Via, drop_waiting_commands, forget_remote, forward, send_large_request};
pub use forwarded::{run_frames, run_large_request, run_postponed_frames};
pub use log_order::{order_command, resume_settled};
pub use queued::{run_pieces, submit_pipelines};
pub use request::{Next, Path, choose_path, review_path, run_request, vote};
use resp::Reply;
pub use slot_scripts::{finish_own_script, request_confirmations};
pub use watch::watch_on_process;

use crate::coordinator::Cores;
use crate::ingress::lent_replies::{LentReplies, LentReply};
use crate::ingress::queued::{Backlogs, Outbox};
use crate::mesh::frame::Header;
use crate::process::session::SessionId;

/// What a core keeps for requests and replies between it and its siblings.
#[derive(Default)]
pub struct Ingress {
    lent_replies: LentReplies,
    /// A large request and the sibling that gets it, until the client's input has let go of its arguments.
    large_request: Option<(u16, Header, Vec<Bytes>)>,
    outbox: Outbox,
    backlogs: Backlogs,
    /// The cores of the SCAN that was just admitted, and the cursor up to which they have all keys.
    scan: (Cores, u64),
    /// Replies that this core has written for a client of its own while another request of that client was running.
    own_replies: Vec<(SessionId, u32, Reply)>,
    deferred: Vec<deferred::Deferred>,
    /// For `answers::limit_replies`: the bytes that each client has got in this iteration, and whether it was closed.
    answered: BTreeMap<SessionId, (usize, bool)>,
    log_waiters: log_order::LogWaiters,
}

impl Ingress {
    /// Whether [`submit_pipelines`] or [`resume_settled`] has something to do.
    #[inline]
    pub fn has_work(&self) -> bool {
        !self.outbox.is_empty()
            || !self.own_replies.is_empty()
            || self.backlogs.has_due()
            || self.log_waiters.has_new()
    }

    /// Whether a sibling may still be sending a large reply of this core.
    pub fn has_lent_replies(&self) -> bool {
        self.lent_replies.has_lent()
    }

    /// Frees the large replies that siblings have sent.
    pub fn free_returned_replies(&mut self) {
        self.lent_replies.free_returned();
    }

    /// Keeps a large reply of a sibling until its turn among the other replies.
    pub fn borrow_reply(&mut self, session: SessionId, reply_seq: u32, lent: LentReply) {
        self.lent_replies.borrow(session, reply_seq, lent);
    }
}
