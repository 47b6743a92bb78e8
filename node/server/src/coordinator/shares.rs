//! Ties together what a cross-core transaction has logged on its cores, and has its reply wait for these logs.

use config::AppendFsync;
use replication::Ticket;
use resp::Reply;

use crate::blocking;
use crate::coordinator::Cores;
use crate::core::Core;
use crate::mesh::gates::Tickets;
use crate::process::session::SessionId;

/// What a transaction has to do with the logs of one core.
#[derive(Debug, Clone, Copy)]
struct Share {
    has_writes: bool,
    /// A crash could still undo what it has written or read there.
    awaits_aof: bool,
    /// What it has read there may not be in the stream of the process yet.
    awaits_stream: bool,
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

    /// Has the other cores of the transaction answer the entry `reply_seq` of a client when their append-only files have
    /// what the transaction wrote. Returns the number of answers to come.
    pub fn request_commits(&mut self, session: SessionId, reply_seq: u32) -> usize {
        let mut cores = self.cores_of_transaction();
        cores.retain(|core| *core != session.core);
        self.visit_cores(&cores, |core| core.mesh.reply(session, reply_seq, &Reply::default())).len()
    }

    /// Does the job of [`Core::request_commits`] for a client of this core without any answer, if the transaction has written:
    /// a share in the AOF of this core makes its replies wait for the other shares. Returns false if that would cost an fsync, or
    /// if replicas must confirm the writes.
    pub fn commit_by_own_share(&mut self) -> bool {
        let config = self.env.config();
        let is_enough = self.aof.is_in_force()
            && self.cluster.myself().is_master()
            && config.persistence.appendfsync != AppendFsync::Always
            && !config.ringmaster.synchronous_replication;
        let ties = is_enough
            && self
                .visit_cores(&self.cores_of_transaction(), |core| core.propagation.has_writes())
                .contains(&true);
        self.coordinator.ties_own_log |= ties;
        ties
    }

    /// Requests the commits for the entry `reply_seq` of a client when the suspended script has ended, and its cores are known.
    /// Until then the entry must wait for one answer.
    pub fn request_commits_later(&mut self, session: SessionId, reply_seq: u32) {
        self.coordinator.commit = Some((session, reply_seq));
    }
}

/// Calls `end` on each core of the transaction, and ties together what they have logged for it. If it `serves_blocked`,
/// returns a core that has stopped at a client who waits on several.
pub(super) fn seal_shares(
    core: &mut Core,
    end: &(dyn Fn(&mut Core) + Sync),
    serves_blocked: bool,
) -> Option<u16> {
    let (own, cores) = (core.env.index(), core.cores_of_transaction());
    let shares = core.visit_cores(&cores, |core| {
        end(core);
        crate::eviction::publish_freed(core);
        take_share(core)
    });
    let (ties_own_log, mut number) = (core.coordinator.ties_own_log, None);
    let mut ticket = |has_share: &dyn Fn(u16, &Share) -> bool| {
        let sharing = cores.iter().zip(&shares).filter(|(core, share)| has_share(**core, share));
        let cores = Some(Cores::from_iter(sharing.map(|(core, _)| *core))).filter(|cores| cores.len() > 1)?;
        Some(Ticket { number: *number.get_or_insert_with(|| core.mesh.gates().next_ticket()), cores })
    };
    let writes = ties_own_log || shares.iter().any(|share| share.has_writes);
    let needs_stream = core.propagation.journal().is_on()
        && shares.iter().any(|share| share.has_writes || share.awaits_stream);
    let tickets = Tickets {
        aof: ticket(&|core_index, share| writes && share.awaits_aof || ties_own_log && core_index == own),
        // A core that has logged nothing may still have a reply that depends on the others, or a write, as after SWAPDB.
        stream: ticket(&|_, _| needs_stream),
    };
    // A transaction that is not brief may have written before it took the lock or was suspended, in slots that were not noted.
    let has_noted_slots = core.coordinator.is_brief();
    let due = core.visit_cores(&cores, |core| {
        core.seal_share(&tickets);
        core.aof.show_appended();
        if !has_noted_slots {
            core.propagation.unsettled_mut().begin_with_all();
        }
        let is_due = serves_blocked && blocking::serve_local_waiters(core);
        core.publish_journal();
        core.update_gate();
        is_due
    });
    let step = core.coordinator.has_lock().then_some(core.coordinator.step);
    core.propagation.set_step(step);
    due.iter().position(|is_due| *is_due).map(|at| cores[at])
}

/// Ends what the open transaction adds to the logs of this core, and tells what that is.
fn take_share(core: &mut Core) -> Share {
    let (has_writes, awaits_aof) = (core.propagation.take_has_share(), !core.aof.is_settled());
    Share { has_writes, awaits_aof, awaits_stream: core.journal_lags() }
}
