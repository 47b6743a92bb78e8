//! Ties together what a cross-core transaction has logged on its cores, and has its reply wait for these logs.

use std::mem;

use base::probe;
use config::AppendFsync;
use replication::Ticket;
use resp::Reply;
use smallvec::SmallVec;

use crate::coordinator::Cores;
use crate::core::Core;
use crate::mesh::gates::Tickets;
use crate::process::session::SessionId;
use crate::{blocking, eviction};

/// What a transaction has to do with the logs of one core.
#[derive(Debug, Clone, Copy)]
struct Share {
    core: u16,
    has_writes: bool,
    /// A crash could still undo what it has written or read there.
    awaits_aof: bool,
    /// What it has read there may not be in the stream of the process yet.
    awaits_stream: bool,
    /// The core has yet to send these writes to its own replicas. It could stall first, and be replaced (`replication::stalls`).
    awaits_replicas: bool,
}

/// A transaction between its last command and its tickets. Each of these two steps is one job on all its cores.
pub(super) struct Ending {
    shares: SmallVec<Share, 4>,
    /// The cores that answer the entry `reply_to` of a client's reply queue.
    awaited: Cores,
    reply_to: Option<(SessionId, u32)>,
}

impl Core {
    /// Logs what the open transaction has written so far as a transaction of its own.
    pub fn publish_transaction(&mut self) {
        let deliver = |core: &mut Core| {
            if core.coordinator.is_open || core.coordinator.has_batch {
                core.deliver_batch();
            }
        };
        seal_shares(self, &deliver, false);
    }

    /// Ends the commands of the open transaction. Returns the number of cores whose logs the reply to this client must wait
    /// for; see [`Core::request_commits`].
    ///
    /// If it `may_tie` and has written, a share in the AOF of this core makes the reply wait for the other AOFs without any
    /// message, unless that would cost an fsync.
    pub fn end_commands(&mut self, client: SessionId, may_tie: bool) -> usize {
        if !self.coordinator.has_lock() {
            return 0;
        }
        let (mut ending, config) = (take_shares(self, &end_batch), self.env.config());
        // The reply also follows the replicas of each core, or its invalidations.
        let awaits_each = config.ringmaster.synchronous_replication
            || client.core == self.env.index() && self.tracking.of(client.index).is_some();
        let ties = may_tie
            && !awaits_each
            && self.aof.is_in_force()
            && self.cluster.myself().is_master()
            && config.persistence.appendfsync != AppendFsync::Always
            && ending.shares.iter().any(|share| share.has_writes);
        // A request on all cores may have changed more than keys.
        let awaits_each = awaits_each || self.coordinator.has_all() && config.persistence.appendonly;
        let is_awaited = |share: &&Share| share.awaits_replicas || !ties && (share.awaits_aof || awaits_each);
        ending.awaited = ending.shares.iter().filter(is_awaited).map(|share| share.core).collect();
        ending.awaited.retain(|core| *core != client.core);
        self.coordinator.ties_own_log |= ties;
        self.coordinator.ending.insert(ending).awaited.len()
    }

    /// Has the cores that [`Core::end_commands`] has counted answer the entry `reply_seq` of a client when their logs have
    /// all that the transaction has written or read.
    pub fn request_commits(&mut self, session: SessionId, reply_seq: u32) {
        self.coordinator.ending.iter_mut().for_each(|ending| ending.reply_to = Some((session, reply_seq)));
    }

    /// Requests the commits for the entry `reply_seq` of a client when the suspended script has ended, and its cores are known.
    /// Until then the entry must wait for one answer.
    pub fn request_commits_later(&mut self, session: SessionId, reply_seq: u32) {
        self.coordinator.commit = Some((session, reply_seq));
    }
}

/// Ends the batch that this core has open for the transaction of a sibling.
pub(super) fn end_batch(core: &mut Core) {
    if mem::take(&mut core.coordinator.has_batch) {
        core.end_batch();
    }
}

/// Calls `end` on each core of the transaction, and asks what it has logged.
fn take_shares(core: &mut Core, end: &(dyn Fn(&mut Core) + Sync)) -> Ending {
    let shares = core.visit_cores(&core.cores_of_transaction(), |core| {
        end(core);
        eviction::publish_freed(core);
        let (has_writes, awaits_aof) = (core.propagation.take_has_share(), !core.aof.is_settled());
        let (awaits_stream, awaits_replicas) =
            (core.journal_lags(), has_writes && core.cluster.has_replicas());
        Share { core: core.env.index(), has_writes, awaits_aof, awaits_stream, awaits_replicas }
    });
    Ending { shares, awaited: Cores::new(), reply_to: None }
}

/// Ties together what the cores of the transaction have logged, after calling `end` on each unless its commands have ended
/// already. If it `serves_blocked`, returns a core that has stopped at a client who waits on several: the one whose key
/// was written first.
pub(super) fn seal_shares(
    core: &mut Core,
    end: &(dyn Fn(&mut Core) + Sync),
    serves_blocked: bool,
) -> Option<u16> {
    let (own, cores) = (core.env.index(), core.cores_of_transaction());
    let Ending { shares, awaited, reply_to } =
        core.coordinator.ending.take().unwrap_or_else(|| take_shares(core, end));
    let (ties_own_log, mut number) = (core.coordinator.ties_own_log, None);
    let mut ticket = |has_share: &dyn Fn(&&Share) -> bool| {
        let cores = Cores::from_iter(shares.iter().filter(has_share).map(|share| share.core));
        let cores = Some(cores).filter(|cores| cores.len() > 1)?;
        Some(Ticket { number: *number.get_or_insert_with(|| core.mesh.gates().next_ticket()), cores })
    };
    let writes = ties_own_log || shares.iter().any(|share| share.has_writes);
    let needs_stream = core.propagation.journal().is_on()
        && shares.iter().any(|share| share.has_writes || share.awaits_stream);
    let tickets = Tickets {
        aof: ticket(&|share| writes && share.awaits_aof || ties_own_log && share.core == own),
        // A core that has logged nothing may still have a reply that depends on the others, or a write, as after SWAPDB.
        stream: ticket(&|_| needs_stream),
    };
    // A transaction that is not brief may have written before it took the lock or was suspended, in slots that were not noted.
    let has_noted_slots = core.coordinator.is_brief();
    let due = core.visit_cores(&cores, |core| {
        probe::require(
            || !core.propagation.take_has_share(),
            "nothing is written after the shares are taken",
        );
        core.seal_share(&tickets);
        if let Some((session, reply_seq)) = reply_to.filter(|_| awaited.contains(&core.env.index())) {
            core.mesh.reply(session, reply_seq, &Reply::default());
        }
        core.aof.show_appended();
        if !has_noted_slots {
            core.propagation.unsettled_mut().begin_with_all();
        }
        let is_due = serves_blocked && blocking::serve_local_waiters(core);
        core.publish_journal();
        core.update_gate();
        is_due.then(|| core.blocked.due_since())
    });
    let step = core.coordinator.has_lock().then_some(core.coordinator.step);
    core.propagation.set_step(step);
    cores.into_iter().zip(due).filter_map(|(core, since)| Some((since?, core))).min().map(|(_, core)| core)
}
