//! Runs the piece of a transaction.
//!
//! A transaction on one slot is *whole* in its only piece. No other core depends on it, so it needs no more of a promise than
//! a command does: its core can still refuse it, or find that a watched key has changed.

use base::probe::{self, Mark};
use commands::{Args, CommandResult};
use resp::Reply;
use runtime::clock::TscInstant;

use crate::blocking::serve_local_waiters;
use crate::client::transaction::exec_abort_for;
use crate::command::Obstacle;
use crate::connections::log_clients::set_log_client;
use crate::core::Core;
use crate::eviction::make_room;
use crate::ingress::cross_core::slot_of;
use crate::ingress::forwarded::{admit_frame, context_of};
use crate::ingress::queued::{is_message, is_sharded};
use crate::ingress::{answers, deferred};
use crate::mesh::frame::{self, Header, Words, each_frame};
use crate::mesh::gates::{Admits, Piece};
use crate::process::session::SessionId;
use crate::pubsub::{Audience, Kind};
use crate::route::TRY_AGAIN;
use crate::writes::end_watches;
use crate::{pubsub, tracking};

/// Runs a piece and sends its answer, for which `reply` is the buffer.
pub(super) fn run_piece(
    core: &mut Core,
    piece: &mut Piece,
    session: SessionId,
    reply_seq: u32,
    reply: &mut Reply,
) {
    let (is_whole, noted) = (piece.needs == Admits::Commands, core.telemetry.log_mark());
    let (first, _) = frame::read_request(&mut &piece.frames[..]);
    let holds_invalidations = is_whole && first.tracks;
    if holds_invalidations {
        tracking::hold_invalidations(core, session);
    }
    if is_whole {
        if let Err(error) = run_whole(core, piece, &first, reply) {
            core.telemetry.fail(reply, (0, 0), &error);
        }
    } else {
        // See `client::assembly`.
        reply.raw(&piece.core.to_le_bytes());
        // Keys that the transaction gives one time to live get one expiry.
        core.env.set_clock(piece.now_ms);
        run_steps(core, piece, reply);
        core.update_clock();
    }
    set_log_client(core, session, noted);
    deferred::answer_piece(core, piece, (session, reply_seq), reply);
    reply.clear();
    if holds_invalidations {
        tracking::release_invalidations(core);
    }
    if piece.needs == Admits::Writes {
        probe::mark(Mark::QueuedTransactionWrites);
    }
    if is_whole || piece.needs == Admits::Writes {
        // A client that needs the lock stays due, for the event loop.
        serve_local_waiters(core);
        make_room(core);
    }
}

/// Decides whether a whole transaction runs, and writes the reply of EXEC. `first` is its first frame.
fn run_whole(core: &mut Core, piece: &Piece, first: &Header, reply: &mut Reply) -> CommandResult {
    let exec = commands::table::find(b"exec").expect("the table has EXEC");
    let start = TscInstant::now();
    core.update_clock();
    make_room(core);
    core.telemetry.count_run_for_sibling();
    reply.proto = first.proto;
    let (has_changed, mut count) =
        (first.kind == frame::Kind::Watched && end_watches(core, first.session), 0);
    for (header, words) in each_frame(&piece.frames) {
        count += 1;
        let error = match admit_frame(core, &header, &Args::new(&words), false) {
            Ok(None) => continue,
            // This core has just become the replica of a sibling.
            Ok(Some(_)) => TRY_AGAIN,
            Err(Obstacle::Route(error)) => error,
            Err(obstacle) => {
                probe::require(|| !matches!(obstacle, Obstacle::Later), "a gate keeps its promise");
                exec_abort_for(&obstacle.into_error())
            }
        };
        probe::mark(Mark::ForwardedCommandIsRefused);
        return core.telemetry.reject_command(exec, error);
    }
    if has_changed {
        reply.null_array();
    } else {
        reply.array(count);
        run_steps(core, piece, reply);
    }
    core.count_call(exec, &Args::new(&[b"exec"]), start, false);
    Ok(())
}

/// Runs the commands of a piece as one batch.
fn run_steps(core: &mut Core, piece: &Piece, reply: &mut Reply) {
    let is_shared = piece.tickets.has_any();
    core.begin_batch();
    let (mut frames, mut words) = (&piece.frames[..], Words::new());
    while !frames.is_empty() {
        let (before, header) = (frames.len(), frame::read_request_into(&mut frames, &mut words));
        let (command, args) = (header.command(), &Args::new(&words));
        reply.proto = header.proto;
        core.propagation.set_step(is_shared.then_some(header.step.into()));
        core.telemetry.begin_request(before - frames.len());
        let (mark, slot) = (reply.mark(), slot_of(command, args));
        if is_message(command) {
            deliver(core, &header, args, reply);
        } else if let Err(error) = core.run_data(reply, command, args, slot, context_of(&header, false)) {
            core.telemetry.fail_part(reply, mark, &error, header.counts);
        }
        let len = reply.len() - reply.len_at(mark);
        core.telemetry.finish_request(len);
        answers::limit_replies(core, &header, reply, mark);
    }
    core.end_batch();
    if is_shared {
        core.seal_share(&piece.tickets);
    }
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
        core.count_call(command, args, start, false);
    }
}
