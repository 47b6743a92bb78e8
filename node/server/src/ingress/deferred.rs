//! Answers that need not wait for all that the other replies of their iteration wait for. They are kept until its end.
//!
//! - A piece with a ticket need not wait for the logs of its other cores, because the core that sends their joint answer
//!   does. So a core wakes up once for a piece, and not again to release the answer.
//! - A read need not wait for unsettled writes in other slots (`propagation::unsettled`).

use std::mem;

use base::Slot;
use base::probe::{self, Mark};
use commands::table::{CommandRef, READONLY, Run};
use resp::Reply;

use crate::client::held_replies::Source;
use crate::core::Core;
use crate::ingress::{Ingress, answer};
use crate::mesh::gates::Piece;
use crate::mesh::joint_answer::JointAnswer;
use crate::mesh::{Mesh, frame};
use crate::process::session::SessionId;

/// The size up to which the answer of a piece is copied into a joint answer.
const JOINT_MAX: usize = 8 * 1024;

/// Reply frames for the sibling `to`.
pub(super) struct Deferred {
    to: u16,
    frames: Vec<u8>,
    /// For a piece, with the logs in which it has a ticket.
    joint: Option<(JointAnswer, [Option<Source>; 2])>,
}

impl Ingress {
    /// The frames that wait for [`send_deferred`], with their siblings.
    #[inline]
    pub fn deferred(&self) -> impl Iterator<Item = (u16, &[u8])> {
        self.deferred.iter().map(|one| (one.to, &one.frames[..]))
    }
}

impl Core {
    /// Whether replies may have to wait for siblings now, but not that of this `command`, which has run in `slot`.
    #[inline]
    pub fn overtakes_shares(&self, command: CommandRef, slot: Slot) -> bool {
        let unsettled = self.propagation.unsettled();
        unsettled.has_begun()
            && matches!(command.run, Run::Data(_))
            && command.has(READONLY)
            && !command.reads_unnamed_keys()
            && !unsettled.contains(slot)
    }
}

/// Answers a forwarded read that [overtakes](Core::overtakes_shares).
pub(super) fn answer_read(core: &mut Core, session: SessionId, reply_seq: u32, reply: &Reply) {
    if session.core == core.env.index() || core.ingress.lent_replies.is_large(reply) {
        return answer(core, session, reply_seq, reply);
    }
    probe::mark(Mark::ReadOvertakesShares);
    let (all, to) = (&mut core.ingress.deferred, session.core);
    let mut frames =
        all.pop_if(|last| last.to == to && last.joint.is_none()).map_or(Vec::new(), |last| last.frames);
    frame::write_reply(&mut frames, session, reply_seq, reply);
    all.push(Deferred { to, frames, joint: None });
}

/// Answers the piece of a transaction.
pub(super) fn answer_piece(
    core: &mut Core,
    piece: &mut Piece,
    (session, reply_seq): (SessionId, u32),
    reply: &Reply,
) {
    let Some(joint) = piece.joint_answer.take() else { return answer(core, session, reply_seq, reply) };
    piece.frames.clear();
    match reply.len() > JOINT_MAX || core.ingress.lent_replies.is_large(reply) {
        true => answer(core, session, reply_seq, reply),
        false => frame::write_reply(&mut piece.frames, session, reply_seq, reply),
    }
    defer(core, session.core, piece, joint);
}

/// Has `run` run the piece of pipelines, and takes the replies for their joint answer, if they have one.
pub(super) fn answer_pipelines(core: &mut Core, piece: &mut Piece, run: impl FnOnce(&mut Core, &[u8])) {
    let Some(joint) = piece.joint_answer.take() else { return run(core, &piece.frames) };
    let to = frame::read_request(&mut &piece.frames[..]).0.session.core;
    let start = core.mesh.replies(to).map_or(0, |replies| replies.len());
    run(core, &piece.frames);
    piece.frames.clear();
    if let Some(replies) = core.mesh.replies(to).filter(|replies| replies.len() - start <= JOINT_MAX) {
        piece.frames.extend(replies.drain(start..));
    }
    defer(core, to, piece, joint);
}

/// Keeps the answer of a piece, which is in the place of its commands.
fn defer(core: &mut Core, to: u16, piece: &mut Piece, joint: JointAnswer) {
    probe::mark(Mark::AnswersAreJoined);
    let logs = [(&piece.tickets.aof, Source::SiblingAofs), (&piece.tickets.stream, Source::Stream)];
    let logs = logs.map(|(ticket, source)| ticket.is_some().then_some(source));
    core.ingress.deferred.push(Deferred {
        to,
        frames: mem::take(&mut piece.frames),
        joint: Some((joint, logs)),
    });
}

/// Passes the answers on, once it is known what the replies of this iteration wait for.
#[inline]
pub fn send_deferred(Core { ingress, mesh, held_replies, .. }: &mut Core) {
    ingress.answered.clear();
    for Deferred { to, mut frames, joint } in ingress.deferred.drain(..) {
        let Some((joint, logs)) = joint else {
            held_replies.send_reads(mesh, to, frames);
            continue;
        };
        let send = |mesh: &mut Mesh<_>, frames: &[u8]| _ = mesh.replies(to).map(|out| out.extend(frames));
        // It must not overtake anything.
        if mesh.has_outgoing_for(to) || held_replies.holds_for_sibling(to, logs.into_iter().flatten()) {
            send(mesh, &mem::take(&mut frames));
        }
        joint.hand_in(&frames, |frames| send(mesh, frames));
    }
}
