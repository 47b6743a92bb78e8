//! What the gate of this core admits, and how the core runs the pieces that have passed it.

use base::Slot;
use base::probe::{self, Mark};
use commands::Args;
use commands::table;
use resp::{Proto, Reply};
use runtime::clock::TscInstant;

use crate::blocking::serve_local_waiters;
use crate::command::Demand;
use crate::connections::log_clients::set_log_client;
use crate::core::Core;
use crate::eviction::make_room;
use crate::exec::admission;
use crate::ingress::cross_core::{serves_settled, slot_of};
use crate::ingress::forwarded::{context_of, run_commands};
use crate::ingress::queued::{is_message, is_sharded};
use crate::ingress::{answers, count_call};
use crate::mesh::frame::{self, Header, Words};
use crate::mesh::gates::{Admits, Piece, Promise};
use crate::pubsub;
use crate::pubsub::Kind;
use crate::pubsub::interests::Audience;

/// Which pieces could run now without harm. Whatever lowers this must close the gate first.
fn can_run(core: &Core) -> Admits {
    if core.pause.until_ms(core.env.now_ms()).is_some() {
        Admits::Messages
    // A lease can end at any moment, so synchronous replication allows no promise to a transaction.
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
        let Core { env, mesh, cluster, blocked, migration, .. } = self;
        if admits == Admits::Messages {
            return mesh.gates_mut().show(Promise::default(), Default::default);
        }
        let ((busy, busy_count), (awaited, awaited_version)) =
            (migration.busy_slots(), blocked.awaited_slots());
        // A core closes its gate before it loses a slot or begins to move one, so the same numbers mean the same slots.
        let version =
            [cluster.shard_slots().len(), busy_count + cluster.open_slots().size_hint().0, awaited_version];
        mesh.gates_mut().show(
            Promise { admits, has_aof: env.config().persistence.appendonly, version },
            || {
                let mut slots = cluster.shard_slots().clone();
                busy.chain(cluster.open_slots()).for_each(|slot| _ = slots.remove(slot));
                (slots, awaited.collect())
            },
        )
    }

    /// Whether this core could promise any transaction on `slot`.
    pub fn admits_writes_in(&self, slot: Slot) -> bool {
        admits(self) == Admits::Writes
            && serves_settled(&self.cluster, slot)
            && !self.migration.may_hold_writes()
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
    let mut reply = Reply::with_buffer(core.clients.take_buffer(), Proto::default());
    let interrupted = core.telemetry.begin_request(0);
    core.telemetry.timer().stop();
    // Evictions are no part of a transaction.
    make_room(core);
    while let Some(piece) = core.mesh.gates_mut().next_piece(count) {
        probe::require(|| can_run(core) >= piece.needs, "a gate keeps its promise");
        if let Some((session, reply_seq)) = piece.reply_to {
            let noted = core.telemetry.log_mark();
            run_piece(core, &piece, &mut reply);
            set_log_client(core, session, noted);
            answers::answer(core, session, reply_seq, &reply);
            reply.clear();
        } else {
            base::prefetch::bytes(&piece.frames);
            run_commands(core, &piece.frames, true);
        }
        if piece.needs == Admits::Writes {
            probe::mark(Mark::QueuedTransactionWrites);
            // A client that needs the lock stays due, for the event loop.
            serve_local_waiters(core);
            make_room(core);
        }
        core.mesh.gates().finish(piece);
    }
    core.telemetry.timer().stop();
    core.telemetry.resume_request(interrupted);
    core.clients.give_buffer(reply.into_buffer());
}

/// Runs the piece of a transaction as one batch, and writes its answer (`client::assembly`).
fn run_piece(core: &mut Core, piece: &Piece, reply: &mut Reply) {
    let is_shared = piece.tickets.aof.is_some() || piece.tickets.stream.is_some();
    // Keys that the transaction gives one time to live get one expiry.
    let now_ms = core.env.set_clock(piece.now_ms);
    core.begin_batch();
    let (mut frames, mut words) = (&piece.frames[..], Words::new());
    while !frames.is_empty() {
        let (before, header) = (frames.len(), frame::read_request_into(&mut frames, &mut words));
        let (command, args) = (header.command(), &Args::new(&words));
        reply.proto = header.proto;
        if reply.is_empty() {
            reply.raw(&piece.core.to_le_bytes());
        }
        // In these frames, `reply_seq` is the position of the command in its transaction.
        core.propagation.set_step(is_shared.then_some(header.reply_seq.into()));
        core.telemetry.begin_request(before - frames.len());
        let (mark, slot) = (reply.mark(), slot_of(command, args));
        if is_message(command) {
            deliver(core, &header, args, reply);
        } else if let Err(error) = core.run_data(reply, command, args, slot, context_of(&header, false)) {
            core.telemetry.fail(reply, mark, &error);
        }
        let len = reply.len() - reply.len_at(mark);
        core.telemetry.finish_request(len);
    }
    core.end_batch();
    if is_shared {
        core.seal_share(&piece.tickets);
    }
    core.env.set_clock(now_ms);
}

/// Sends a message to the subscribers on this core.
fn deliver(core: &mut Core, header: &Header, args: &Args<'_>, reply: &mut Reply) {
    let (command, start) = (header.command(), TscInstant::now());
    let (kind, name) =
        if is_sharded(command) { (Kind::Shard, "SPUBLISH") } else { (Kind::Channel, "PUBLISH") };
    reply.integer(pubsub::publish_here(core, kind, args[1], &args.to_bytes(2), Audience::All) as i64);
    if header.counts {
        if kind == Kind::Shard {
            pubsub::publish_on_bus(&mut core.cluster, kind, args[1], args[2]);
        }
        core.propagate_to_process(None, &[name.as_bytes(), args[1], args[2]]);
        count_call(core, command, args, start, false);
    }
}
