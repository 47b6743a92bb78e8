//! The commands of pipelines that the gates have not admitted.
//!
//! Each pipeline tries again by itself, with fewer commands after each refusal. If even its first is refused, that goes ahead
//! as a message. The rest waits for the reply.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use base::probe::{self, Mark};
use commands::Args;

use crate::client::reply_queue::Ahead;
use crate::core::Core;
use crate::ingress::log_order::predecessor;
use crate::ingress::queued::outbox::Batch;
use crate::mesh::frame;
use crate::mesh::gates::Piece;
use crate::process::session::SessionId;

/// A batch has at most this many times the commands of the one before, so that refusals cost no more than the commands do.
const GROWTH: usize = 16;

struct Command {
    core: u16,
    reply_seq: u32,
    frame: Vec<u8>,
}

/// The commands of one client.
struct Backlog {
    /// The position of the reply that they wait for.
    awaited: Option<u32>,
    /// The number of commands to try next.
    window: usize,
    commands: VecDeque<Command>,
}

/// The backlogs of the clients of a core.
#[derive(Default)]
pub struct Backlogs {
    all: BTreeMap<SessionId, Backlog>,
    /// Those that may be able to go on.
    due: BTreeSet<SessionId>,
    /// Clients that were killed. Their commands may still be in the outbox.
    killed: Vec<SessionId>,
}

impl Backlogs {
    /// Whether a client must send nothing until it has its replies.
    pub(super) fn has(&self, session: SessionId) -> bool {
        self.all.contains_key(&session)
    }

    #[inline]
    pub fn has_due(&self) -> bool {
        !self.due.is_empty() || !self.killed.is_empty()
    }

    pub fn kill(&mut self, session: SessionId) {
        self.killed.push(session);
    }

    /// A client has got the reply at `reply_seq`, or its writes are settled.
    #[inline]
    pub fn note_progress(&mut self, session: SessionId, reply_seq: Option<u32>) {
        if let Some(backlog) = self.all.get_mut(&session) {
            backlog.awaited.take_if(|awaited| Some(*awaited) == reply_seq);
            self.due.extend(backlog.awaited.is_none().then_some(session));
        }
    }

    /// Takes the commands of refused `pieces`.
    pub(super) fn add(&mut self, pieces: &[Piece]) {
        let mut pipelines = BTreeMap::<SessionId, Vec<Command>>::new();
        for piece in pieces {
            let mut rest = &piece.frames[..];
            while !rest.is_empty() {
                let (start, (header, _)) = (rest, frame::read_request(&mut rest));
                let frame = start[..start.len() - rest.len()].to_vec();
                let command = Command { core: piece.core, reply_seq: header.reply_seq, frame };
                pipelines.entry(header.session).or_default().push(command);
            }
        }
        for (session, mut commands) in pipelines {
            let some_seq = commands[0].reply_seq;
            commands.sort_by_key(|command| command.reply_seq.wrapping_sub(some_seq) as i32);
            self.all.insert(
                session,
                Backlog { awaited: None, window: commands.len(), commands: commands.into() },
            );
            self.due.insert(session);
        }
    }
}

/// Goes on with the backlogs that are due. No client may be running a request.
pub(super) fn advance_backlogs(core: &mut Core) {
    let Backlogs { all, killed, .. } = &mut core.ingress.backlogs;
    killed.drain(..).for_each(|session| drop(all.remove(&session)));
    while let Some(session) = core.ingress.backlogs.due.pop_first() {
        let Some(mut backlog) = core.ingress.backlogs.all.remove(&session) else { continue };
        if is_settled_before(core, session, backlog.commands[0].reply_seq) {
            advance(core, session, &mut backlog);
        }
        core.ingress.backlogs.all.extend((!backlog.commands.is_empty()).then_some((session, backlog)));
    }
}

/// Whether the command at `reply_seq` needs no tie to earlier writes, which a message cannot have.
fn is_settled_before(core: &mut Core, session: SessionId, reply_seq: u32) -> bool {
    let is_open = core.clients.of(session).is_some_and(|client| predecessor(core, client).is_some());
    let Some(client) = core.clients.of_mut(session) else { return true };
    if is_open && client.has_replies_before(reply_seq) {
        core.ingress.log_waiters.add(client);
    }
    !is_open && !client.awaits_logs()
}

fn advance(core: &mut Core, session: SessionId, backlog: &mut Backlog) {
    let Backlog { awaited, window, commands } = backlog;
    let mut count = commands.len().min(*window);
    let (is_refused, writer) = loop {
        let mut batch = Batch::default();
        let writer = commands.range(..count).fold(None, |writer, command| {
            let (header, words) = frame::read_request(&mut &command.frame[..]);
            batch.add(command.core, header, &Args::new(&words), writer)
        });
        match batch.queue(core) {
            false if count > 1 => count /= 2,
            is_queued => break (!is_queued, writer),
        }
    };
    *window = if is_refused { 1 } else { count * GROWTH };
    let last = commands.drain(..count).next_back().expect("a backlog is not empty");
    *awaited = Some(last.reply_seq);
    if let Some(client) = core.clients.of_mut(session) {
        if is_refused && commands.is_empty() {
            client.set_ahead(Ahead::Unordered);
        }
        writer.inspect(|writer| client.note_writer(*writer));
    }
    if is_refused {
        probe::mark(Mark::GateRefusesPipeline);
        match core.mesh.requests(last.core) {
            Some(requests) => requests.extend(last.frame),
            None => {
                core.postponed.push_frames(session, &last.frame);
                core.postponed.retry();
            }
        }
    }
}
