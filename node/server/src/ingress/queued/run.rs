//! What the gate of this core admits, and how the core runs the pieces that have passed it.

use base::Slot;
use base::probe::{self, Mark};
use commands::{ExpiredKeys, table};
use resp::{Proto, Reply};
use runtime::clock;

use crate::command::Demand;
use crate::connections::permissions::update_users;
use crate::core::Core;
use crate::eviction::make_room;
use crate::exec::admission;
use crate::ingress::cross_core::serves_settled;
use crate::ingress::deferred::answer_pipelines;
use crate::ingress::forwarded::run_commands;
use crate::ingress::queued::transaction::run_piece;
use crate::mesh::gates::{Admits, Piece, Promise};
use crate::pubsub;

/// Which pieces could run now without harm. Whatever lowers this must close the gate first.
fn can_run(core: &Core) -> Admits {
    if core.pause.is_on() {
        Admits::Messages
    // A lease can end at any moment, so synchronous replication allows no promise to a transaction on several cores.
    } else if core.cluster.config().synchronous || core.loading.is_loading() {
        Admits::Commands
    } else {
        Admits::Writes
    }
}

/// What this core can promise.
#[inline]
fn admits(core: &Core) -> Admits {
    let process = core.env.process();
    if !process.has_ingress()
        || process.core_count() == 1
        || !core.cluster.is_ok()
        || core.pause.is_throttled()
        // Pieces would run when the script goes on, and no longer get BUSY.
        || core.scripting.is_busy()
    {
        return Admits::Messages;
    }
    let allows =
        |command| admission::check_owner(core, Demand::request(command, table::READONLY), false).is_ok();
    can_run(core).min(match () {
        () if core.cluster.myself().is_replica() => Admits::Commands,
        () if !admission::refuses_commands(core) => Admits::Writes,
        () if table::find(b"get").is_some_and(allows) => Admits::Reads,
        () => Admits::Commands,
    })
}

impl Core {
    /// Makes the gate show what this core can promise now. Returns whether that is a change.
    #[inline]
    pub fn update_gate(&mut self) -> bool {
        let admits = admits(self);
        let Core { env, mesh, cluster, blocked, migration, scripting, .. } = self;
        mesh.gates_mut().show_unserved(blocked.has_written_keys());
        let has_new_keys = mesh.gates().show_awaited(blocked.awaited_changes());
        if admits == Admits::Messages {
            return mesh.gates_mut().show(Promise::default(), Default::default);
        }
        let (busy, busy_count) = migration.busy_slots();
        // A core closes its gate before it loses a slot or begins to move one, so the same numbers mean the same slots.
        let version = [cluster.shard_slots().len(), busy_count + cluster.open_slots().size_hint().0];
        let (has_aof, libraries) = (env.config().persistence.appendonly, scripting.libraries_digest());
        mesh.gates_mut().show(Promise { admits, has_aof, libraries, version }, || {
            let mut slots = cluster.shard_slots().clone();
            busy.chain(cluster.open_slots()).for_each(|slot| _ = slots.remove(slot));
            slots
        }) || has_new_keys
    }

    /// Whether this core could promise any transaction on `slot`.
    pub fn admits_writes_in(&self, slot: Slot) -> bool {
        admits(self) == Admits::Writes
            && serves_settled(&self.cluster, slot)
            && !self.migration.may_hold_writes()
    }

    /// Reads the clock again.
    #[inline]
    pub fn update_clock(&mut self) {
        self.advance_clock(clock::unix_ms());
    }

    /// Sets the time that commands see. It stops at that of a queued transaction, or a command ahead of that could expire a key
    /// that the transaction must find.
    #[inline]
    pub fn advance_clock(&mut self, now_ms: u64) {
        if now_ms != self.env.now_ms() {
            self.env.set_clock(self.mesh.gates_mut().next_time().map_or(now_ms, |next| next.min(now_ms)));
        }
    }

    /// Runs all pieces that are queued now.
    #[inline]
    pub fn run_queued_pieces(&mut self) {
        if self.mesh.gates().has_pieces() {
            run_pieces(self, self.mesh.gates().queued());
        }
    }

    /// Keeps the promise of the gate, and makes no new one in this iteration. No command may be half done.
    #[inline]
    pub fn close_gate(&mut self) {
        if self.mesh.gates_mut().close() {
            self.run_queued_pieces();
        }
    }
}

/// Runs those of the first `count` pieces of this core that have not run. This never takes the coordinator lock.
pub fn run_pieces(core: &mut Core, count: u64) {
    if !core.mesh.gates().has_pieces_up_to(count) {
        return;
    }
    // A command from a file or a master has closed the gate. Clients must not pass LOADING and READONLY as it does.
    if core.data.is_replaying() {
        core.update_expired_keys_mode();
        run_pieces(core, count);
        core.data.set_expired_keys(ExpiredKeys::Keep);
        return;
    }
    update_users(core);
    let mut reply = Reply::with_buffer(core.clients.take_buffer(), Proto::default());
    let interrupted = core.telemetry.begin_request(0);
    core.telemetry.timer().stop();
    // Evictions are no part of a transaction.
    if !core.propagation.in_batch() {
        make_room(core);
    }
    while let Some(mut piece) = core.mesh.gates_mut().next_piece(count) {
        probe::require(|| can_run(core) >= piece.needs, "a gate keeps its promise");
        if let Some((session, reply_seq)) = piece.reply_to {
            run_piece(core, &mut piece, session, reply_seq, &mut reply);
        } else if piece.is_posted() {
            pubsub::deliver_posted(core, &piece.frames);
        } else {
            run_pipelines(core, &mut piece);
        }
        core.mesh.gates().finish(piece);
    }
    core.telemetry.timer().stop();
    core.telemetry.resume_request(interrupted);
    core.clients.give_buffer(reply.into_buffer());
}

/// Runs the commands of pipelines. There are none if the piece only ties this core's logs to others.
fn run_pipelines(core: &mut Core, piece: &mut Piece) {
    base::prefetch::bytes(&piece.frames);
    if piece.tickets.has_any() {
        probe::mark(Mark::PipelineIsTied);
        core.propagation.begin_pipelines();
    }
    answer_pipelines(core, piece, |core, frames| run_commands(core, frames, true));
    if piece.tickets.has_any() {
        core.seal_share(&piece.tickets);
    }
}
