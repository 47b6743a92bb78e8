//! Collects the commands of the pipelines of an iteration, and queues them at the gates of their cores at one moment. So
//! they travel as one batch, and nobody can see a command take effect before an earlier one of its pipeline.
//!
//! If a gate does not admit a pipeline, its first command goes ahead as a message, and the rest waits for that reply.

use std::collections::{BTreeMap, VecDeque};
use std::mem;

use base::probe::{self, Mark};
use commands::Args;
use commands::table::CommandRef;

use crate::client::reply_queue::Ahead;
use crate::core::Core;
use crate::ingress::queued::may_fill;
use crate::mesh::frame::{self, Header};
use crate::mesh::gates::{Admits, Pieces, SlotUse};
use crate::process::session::SessionId;

/// The initial size of a piece, in bytes.
const PIECE_LEN: usize = 1024;

/// How many waiting commands of a client are tried at once. While a gate stays closed, each of them is tried that often.
const RETRY_COMMANDS: usize = 32;

/// A command that was not admitted: its core, the position of its reply, and its frame.
type Command = (u16, u32, Vec<u8>);

/// The commands of a client that wait for the reply at the position `awaited`.
#[derive(Default)]
struct Backlog {
    awaited: u32,
    commands: VecDeque<Command>,
}

/// The commands that have no place at the gates yet.
#[derive(Default)]
pub struct Outbox {
    all: Pieces,
    /// How often it was emptied.
    number: u64,
    backlogs: BTreeMap<SessionId, Backlog>,
}

#[inline]
fn add(all: &mut Pieces, core: u16, header: &Header, command: CommandRef, args: &Args<'_>) {
    all.slots.push(SlotUse { core, slot: header.slot, may_fill: may_fill(command) });
    let piece = all.of(core, PIECE_LEN);
    piece.needs = Admits::Commands;
    frame::write_request(&mut piece.frames, header, args);
}

fn add_again(all: &mut Pieces, (core, _, frame): &Command) {
    let (header, words) = frame::read_request(&mut &frame[..]);
    add(all, *core, &header, header.command(), &Args::new(&words));
}

impl Outbox {
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.all.pieces.is_empty()
    }

    /// What a client has whose last command is in here.
    #[inline]
    pub fn ahead(&self) -> Ahead {
        Ahead::InOutbox(self.number)
    }

    /// Adds a command for `core`.
    #[inline]
    pub fn add(&mut self, core: u16, header: &Header, command: CommandRef, args: &Args<'_>) -> Ahead {
        add(&mut self.all, core, header, command, args);
        self.ahead()
    }

    /// Whether a client must send nothing until it has its replies.
    pub(super) fn has_backlog(&self, session: SessionId) -> bool {
        self.backlogs.contains_key(&session)
    }

    /// A command has been answered.
    #[inline]
    pub fn note_reply(&mut self, session: SessionId, reply_seq: u32) {
        let Some(backlog) = self.backlogs.get_mut(&session).filter(|one| one.awaited == reply_seq) else {
            return;
        };
        if backlog.commands.is_empty() {
            self.backlogs.remove(&session);
            return;
        }
        for command in backlog.commands.drain(..backlog.commands.len().min(RETRY_COMMANDS)) {
            add_again(&mut self.all, &command);
            backlog.awaited = command.1;
        }
    }
}

/// Queues the pipelines of this iteration. Returns whether there may have been any.
#[inline]
pub fn submit_pipelines(core: &mut Core) -> bool {
    let has_work = core.ingress.has_work();
    if has_work {
        core.ingress.deliver_all_own_replies(&mut core.clients);
        submit(core);
    }
    has_work
}

pub(super) fn submit(core: &mut Core) {
    let outbox = core.ingress.outbox();
    let mut all = mem::take(&mut outbox.all);
    outbox.number += 1;
    if core.mesh.has_unsent_messages() {
        // They may tell of a subscription that an earlier request of a pipeline has made.
        core.publish_journal();
        core.mesh.send_early();
    }
    if core.mesh.queue_pieces(&mut all, || Some(0)).is_ok() {
        return;
    }
    let mut pipelines = BTreeMap::<SessionId, Vec<Command>>::new();
    for piece in &all.pieces {
        let mut rest = &piece.frames[..];
        while !rest.is_empty() {
            let (start, (header, _)) = (rest, frame::read_request(&mut rest));
            let frame = start[..start.len() - rest.len()].to_vec();
            pipelines.entry(header.session).or_default().push((piece.core, header.reply_seq, frame));
        }
    }
    pipelines.into_iter().for_each(|(session, commands)| submit_alone(core, session, commands));
}

fn submit_alone(core: &mut Core, session: SessionId, mut commands: Vec<Command>) {
    let (some_seq, mut all) = (commands[0].1, Pieces::default());
    commands.sort_by_key(|(_, reply_seq, _)| reply_seq.wrapping_sub(some_seq) as i32);
    commands.iter().for_each(|command| add_again(&mut all, command));
    if core.mesh.queue_pieces(&mut all, || Some(0)).is_ok() {
        return;
    }
    probe::mark(Mark::GateRefusesPipeline);
    let (core_index, reply_seq, frame) = commands.remove(0);
    let backlog = core.ingress.outbox().backlogs.entry(session).or_default();
    backlog.awaited = reply_seq;
    commands.into_iter().rev().for_each(|command| backlog.commands.push_front(command));
    match core.mesh.requests(core_index) {
        Some(requests) => requests.extend(frame),
        None => {
            core.postponed.push_frames(session, &frame);
            core.postponed.retry();
        }
    }
}
