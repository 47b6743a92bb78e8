//! The mesh: message queues between the cores of one process.
//!
//! Each pair of cores has two bounded single-producer single-consumer queues, one per direction. Forwarded commands are
//! collected during an event loop iteration and sent as one message, so a batch costs one queue operation. The receiver
//! is woken through its io_uring, and only if it sleeps.
//!
//! An iteration visits only the siblings that have sent something or get something, so it costs the same with any number.
//!
//! - `awaited`: the keys that requests must not write if they pass the gates.
//! - `frame`: the format of forwarded commands and of their replies.
//! - `gates`: the queues that give transactions and pipelines one order on all cores.
//! - `joint_answer`: one message for the answers of all pieces of a request.
//! - `peer`: the queues to one sibling, with their backlog.
//! - `pulse`: shows which cores may be stuck.
//! - `queue`: the queue from one core to another.
//! - `sized_message`: keeps the memory count of each core right.
//! - `waker`: wakes up a core that sleeps.

pub mod awaited;
pub mod frame;
pub mod gates;
pub mod joint_answer;
mod peer;
mod pulse;
mod queue;
pub mod sized_message;
#[cfg(test)]
mod tests;
mod waker;

use std::collections::VecDeque;
use std::os::fd::RawFd;
use std::sync::{self, Arc};
use std::time::Duration;

use base::NodeId;
use base::probe;
use resp::Reply;
use runtime::ring::ClientRing;

use crate::mesh::gates::{Gates, Pieces, Refusal};
use crate::mesh::peer::{PeerQueue, RETRY_MAX, Unsent};
use crate::mesh::pulse::{Pulse, Pulses};
use crate::mesh::sized_message::SizedMessage;
use crate::mesh::waker::{CoreBits, CoreWaker};
use crate::process::session::SessionId;

/// Capacity of a busy queue, in messages. Further messages stay in the sender's backlog. With many cores the queues are shorter,
/// because there is one for each pair.
fn queue_len(cores: usize) -> usize {
    probe::limit((2048 / cores).clamp(32, 256), 2)
}

fn bit_of(core: usize) -> CoreBits {
    1 << (core % 64)
}

/// The members of a set, among so many `cores`.
#[inline]
fn cores_in(bits: CoreBits, cores: usize) -> impl Iterator<Item = usize> {
    let rests = std::iter::successors(Some(bits), |rest| Some(rest & rest.wrapping_sub(1)));
    rests
        .take_while(|rest| *rest != 0)
        .flat_map(move |rest| (rest.trailing_zeros() as usize..cores).step_by(64))
}

/// The bytes of notices that a queue has room for. Writes wait while more than that is left over, or posted to a core.
const NOTICES_MAX: usize = 1 << 20;

/// Initial capacity of a frame buffer, in bytes. It should rarely have to grow.
const NEW_BUFFER: usize = 4096;

/// What the mesh must know about the messages that it carries. They are defined above all subjects that send them.
pub trait Payload {
    /// Commands to run, in the format of [`frame`].
    fn requests(frames: Vec<u8>) -> Self;

    /// Replies, in the format of [`frame`].
    fn replies(frames: Vec<u8>) -> Self;

    /// Whether a client can cause any number of these without waiting for the receiver.
    fn is_notice(&self) -> bool;

    /// Whether it has slots with their keys.
    fn is_handover(&self) -> bool;

    /// Whether it can wait until the receiver wakes up for another reason.
    fn can_wait(&self) -> bool;
}

/// One core's ends of all queues.
pub struct Mesh<M> {
    /// The node IDs of all cores, by core number.
    node_ids: Vec<NodeId>,
    /// This core.
    own: CoreBits,
    /// Taken from `mail`: the siblings whose queues were not found empty since.
    unread: CoreBits,
    /// The siblings for which something may wait to be sent, or that must be woken.
    addressed: CoreBits,
    waker: Arc<CoreWaker>,
    gates: Gates,
    pulses: Pulses,
    /// See [`Mesh::pieces_seen`].
    pieces_seen: u64,
    /// By core number; `None` for the core itself.
    peers: Vec<Option<PeerQueue<M>>>,
    /// Messages that [`Mesh::next_handover`] has passed over, with their senders.
    passed_over: VecDeque<(u16, M)>,
    /// Empty buffers for reuse.
    spare: Vec<Vec<u8>>,
    unsent: Unsent,
    /// Of the cores to which this one has posted messages, the one that is furthest behind with them.
    crowded: Option<u16>,
    /// The last result of [`Mesh::is_congested`].
    was_congested: bool,
    /// The memory of the buffers for frames, when it was last measured.
    buffer_bytes: usize,
}

/// Creates the connected meshes of all cores, in the order of their numbers.
pub fn connect_cores<M: Payload>(cores: usize) -> Vec<Mesh<M>> {
    let pulses: Arc<[Pulse]> = (0..cores).map(|_| Pulse::default()).collect();
    let mesh = |(core, gates)| Mesh::new(core, cores, gates, pulses.clone());
    let mut all: Vec<Mesh<M>> = Gates::connect(cores).enumerate().map(mesh).collect();
    for (a, b) in (0..cores).flat_map(|a| (0..a).map(move |b| (a, b))) {
        let ((to_a, from_b), (to_b, from_a)) = (queue::new(queue_len(cores)), queue::new(queue_len(cores)));
        all[a].peers[b] = Some(PeerQueue::new(to_b, from_b, all[b].waker.clone()));
        all[b].peers[a] = Some(PeerQueue::new(to_a, from_a, all[a].waker.clone()));
    }
    all
}

impl<M: Payload> Mesh<M> {
    fn new(core: usize, cores: usize, gates: Gates, pulses: Arc<[Pulse]>) -> Mesh<M> {
        Mesh {
            node_ids: Vec::new(),
            own: bit_of(core),
            unread: 0,
            addressed: 0,
            waker: Arc::new(CoreWaker::new()),
            gates,
            pulses: Pulses::new(pulses, core as u16),
            pieces_seen: 0,
            peers: (0..cores).map(|_| None).collect(),
            passed_over: VecDeque::new(),
            spare: Vec::new(),
            unsent: Unsent::default(),
            crowded: None,
            was_congested: false,
            buffer_bytes: 0,
        }
    }

    /// The queue of a sibling that gets something.
    #[inline]
    fn address(&mut self, core: u16) -> Option<&mut PeerQueue<M>> {
        self.addressed |= bit_of(usize::from(core));
        self.peers.get_mut(usize::from(core))?.as_mut()
    }

    #[inline]
    fn any_of(&self, bits: CoreBits, is_so: impl Fn(&PeerQueue<M>) -> bool) -> bool {
        cores_in(bits, self.cores()).any(|core| self.peers[core].as_ref().is_some_and(&is_so))
    }

    /// Lets the siblings wake up this core through `ring`.
    pub fn open(&self, ring: &ClientRing) {
        self.waker.attach(ring.fd());
    }

    /// What shows whether cores are stuck.
    #[inline]
    pub fn pulses(&mut self) -> &mut Pulses {
        &mut self.pulses
    }

    /// The number of cores of the process.
    pub fn cores(&self) -> usize {
        self.peers.len()
    }

    /// The node IDs of all cores, by core number.
    pub fn node_ids(&self) -> &[NodeId] {
        &self.node_ids
    }

    /// The node ID of a core.
    pub fn node_id(&self, core: u16) -> NodeId {
        self.node_ids[usize::from(core)]
    }

    /// The core that has this node ID, if it is one of this process.
    pub fn core_of(&self, id: NodeId) -> Option<u16> {
        self.node_ids.iter().position(|known| *known == id).map(|core| core as u16)
    }

    /// Sets the node IDs of all cores, at startup.
    pub fn set_node_ids(&mut self, ids: Vec<NodeId>) {
        self.node_ids = ids;
    }

    /// A core has a new node ID.
    pub fn set_node_id(&mut self, core: u16, id: NodeId) {
        self.node_ids[usize::from(core)] = id;
    }

    /// The core numbers of all siblings.
    pub fn siblings(&self) -> impl Iterator<Item = u16> + use<M> {
        let own = self.peers.iter().position(Option::is_none);
        (0..self.peers.len()).filter(move |core| Some(*core) != own).map(|core| core as u16)
    }

    /// A sibling has a buffer only while it gets frames: the last one that was used, which is still in the CPU cache.
    #[inline]
    fn buffer(
        &mut self,
        core: u16,
        choose: impl FnOnce(&mut PeerQueue<M>) -> &mut Vec<u8>,
    ) -> Option<&mut Vec<u8>> {
        self.addressed |= bit_of(usize::from(core));
        let buffer = choose(self.peers.get_mut(usize::from(core))?.as_mut()?);
        if buffer.capacity() == 0 {
            *buffer = self.spare.pop().unwrap_or_else(|| Vec::with_capacity(NEW_BUFFER));
        }
        Some(buffer)
    }

    /// The buffer for request frames to `core`.
    pub fn requests(&mut self, core: u16) -> Option<&mut Vec<u8>> {
        self.buffer(core, |peer| &mut peer.requests)
    }

    /// The buffer for reply frames to `core`. Frames that must not overtake replies go here, too.
    pub fn replies(&mut self, core: u16) -> Option<&mut Vec<u8>> {
        self.buffer(core, |peer| &mut peer.replies)
    }

    /// Sends a command's reply to the core that holds the client's connection.
    #[inline]
    pub fn reply(&mut self, session: SessionId, reply_seq: u32, reply: &Reply) {
        let Some(replies) = self.replies(session.core) else { return };
        frame::write_reply(replies, session, reply_seq, reply);
    }

    /// Sends a message to every sibling.
    pub fn send_to_all(&mut self, message: impl Fn() -> M) {
        self.siblings().for_each(|core| self.send(core, &message));
    }

    /// Sends a message to every sibling, after all commands written so far.
    pub fn send_to_all_in_order(&mut self, message: impl Fn() -> M) {
        self.siblings().for_each(|core| self.send_in_order(core, &message));
    }

    /// Sends a message, usually given as `|| Message::...`; see [`sized_message`]. It may overtake commands written
    /// during this event loop iteration.
    pub fn send(&mut self, core: u16, message: impl Into<SizedMessage<M>>) {
        let message = message.into();
        let (of_notice, of_handover) = (message.notice_bytes(), message.handover_bytes());
        if let Some(peer) = self.address(core) {
            peer.backlog.push_back(message);
            self.unsent.notices += of_notice;
            self.unsent.handovers += of_handover;
        }
    }

    /// Lets `extend` add to the last notice for `core`, if that is not in the queue yet. Returns whether it has.
    pub fn extend_last(&mut self, core: u16, extend: impl Fn(&mut M) -> bool) -> bool {
        let last = self.peers[usize::from(core)].as_mut().and_then(|peer| peer.backlog.back_mut());
        last.is_some_and(|last| {
            self.unsent.notices -= last.notice_bytes();
            let is_extended = last.change(extend);
            self.unsent.notices += last.notice_bytes();
            is_extended
        })
    }

    /// Sends a message after all commands written so far.
    pub fn send_in_order(&mut self, core: u16, message: impl Into<SizedMessage<M>>) {
        if let Some(peer) = self.address(core).filter(|peer| !peer.requests.is_empty()) {
            let frames = std::mem::take(&mut peer.requests);
            peer.backlog.push_back(SizedMessage::requests(frames));
        }
        self.send(core, message);
    }

    /// The memory of the notices and handovers that are not in a queue yet, and of the buffers for frames, in bytes.
    #[inline]
    pub fn memory(&self) -> u64 {
        (self.unsent.notices + self.unsent.handovers + self.buffer_bytes) as u64
    }

    /// Updates the part of [`Mesh::memory`] that is in buffers.
    pub fn measure_buffers(&mut self) {
        let in_use = self.peers.iter().flatten().flat_map(|peer| [&peer.requests, &peer.replies]);
        self.buffer_bytes = in_use.chain(&self.spare).map(Vec::capacity).sum();
    }

    /// Whether there are so many notices or posted messages that their senders must wait.
    #[inline]
    pub fn is_congested(&mut self) -> bool {
        self.crowded = self.crowded.filter(|core| self.is_crowded(*core));
        self.was_congested = self.crowded.is_some()
            || self.unsent.notices > 0 && self.unsent.notices > probe::limit(NOTICES_MAX, 1);
        self.was_congested
    }

    fn is_crowded(&self, core: u16) -> bool {
        self.gates.posted_for(core) > probe::limit(NOTICES_MAX, 1)
    }

    /// The next received message, with the sender's core number.
    pub fn next(&mut self) -> Option<(u16, M)> {
        self.passed_over.pop_front().or_else(|| self.receive())
    }

    /// The next received slots, ahead of other messages: a cross-core transaction cannot wait for the event loops to bring
    /// them.
    pub fn next_handover(&mut self) -> Option<(u16, M)> {
        loop {
            match self.receive()? {
                (core, message) if message.is_handover() => return Some((core, message)),
                other => self.passed_over.push_back(other),
            }
        }
    }

    /// Whether slots are waiting for room in the queue to one of `cores`.
    pub fn has_unsent_handover(&self, cores: &[u16]) -> bool {
        let peers = cores.iter().filter_map(|core| self.peers[usize::from(*core)].as_ref());
        peers.flat_map(|peer| &peer.backlog).any(|unsent| unsent.peek().is_handover())
    }

    /// Sends commands and messages now, so that they come before the jobs of a cross-core transaction. Their receivers
    /// are woken by the next [`Mesh::flush`].
    pub fn send_early(&mut self) {
        for core in cores_in(self.addressed, self.cores()) {
            let Some(peer) = &mut self.peers[core] else { continue };
            if peer.backlog.is_empty() && peer.requests.is_empty() {
                continue;
            }
            peer.flush(self.own, self.gates.queued_for(core as u16), &mut self.unsent, false);
        }
    }

    #[inline]
    pub fn gates(&self) -> &Gates {
        &self.gates
    }

    #[inline]
    pub fn gates_mut(&mut self) -> &mut Gates {
        &mut self.gates
    }

    /// How many pieces of this core must have run before the messages that it has received.
    #[inline]
    pub fn pieces_seen(&self) -> u64 {
        self.pieces_seen
    }

    /// Queues pieces; see [`Gates::queue`]. Their cores are woken by the next [`Mesh::flush`].
    ///
    /// # Errors
    /// Nothing was queued, and `pieces` is unchanged.
    pub fn queue_pieces(
        &mut self,
        pieces: &mut Pieces,
        commit: impl FnOnce() -> Option<u32>,
    ) -> Result<(), Refusal> {
        pieces.pieces.iter().for_each(|piece| self.wake(piece.core));
        self.gates.queue(pieces, commit)
    }

    /// Queues pieces of [posted](gates::Piece::is_posted) messages.
    pub fn post(&mut self, pieces: &mut Pieces) {
        let cores = pieces.pieces.iter().map(|piece| piece.core).chain(self.crowded);
        self.crowded =
            cores.max_by_key(|core| self.gates.posted_for(*core)).filter(|core| self.is_crowded(*core));
        self.queue_pieces(pieces, || Some(0)).expect("no gate refuses them");
    }

    /// Has the next [`Mesh::flush`] wake a sibling if it sleeps.
    #[inline]
    pub fn wake(&mut self, core: u16) {
        self.address(core).into_iter().for_each(|peer| peer.must_wake = true);
    }

    /// The same for all siblings that have pieces to run.
    pub fn wake_for_pieces(&mut self) {
        for core in self.siblings() {
            if self.gates.has_pieces_for(core) {
                self.wake(core);
            }
        }
    }

    /// Whether a sibling gets something in this iteration.
    pub fn has_outgoing_for(&self, core: u16) -> bool {
        self.any_of(self.addressed & bit_of(core.into()), PeerQueue::has_outgoing)
    }

    /// Whether messages that cannot wait have come for a sibling since it last looked.
    pub fn has_mail_for(&self, core: u16) -> bool {
        self.peers[usize::from(core)].as_ref().is_some_and(|peer| peer.waker.mail() != 0)
    }

    /// Whether there is a message to handle, or a piece.
    pub fn has_incoming(&self) -> bool {
        let senders = self.unread | self.waker.mail();
        self.gates.has_pieces()
            || !self.passed_over.is_empty()
            || self.any_of(senders, |peer| !peer.receiver.is_empty())
    }

    #[inline]
    fn receive(&mut self) -> Option<(u16, M)> {
        loop {
            if self.unread == 0 {
                self.unread = self.waker.take_mail();
                if self.unread == 0 {
                    return None;
                }
            }
            let first = 1 << self.unread.trailing_zeros();
            for core in cores_in(first, self.cores()) {
                if let Some((message, pieces)) =
                    self.peers[core].as_mut().and_then(|peer| peer.receiver.pop())
                {
                    self.pieces_seen = self.pieces_seen.max(pieces);
                    return Some((core as u16, message.open()));
                }
            }
            self.unread ^= first;
        }
    }

    /// Keeps an empty frame buffer for reuse.
    pub fn recycle(&mut self, mut buffer: Vec<u8>) {
        const KEEP: usize = 6;
        const KEEP_BYTES: usize = 256 * 1024;
        if self.spare.len() < KEEP && buffer.capacity() <= KEEP_BYTES {
            buffer.clear();
            self.spare.push(buffer);
        }
    }

    /// Frees the unused buffers and queues that a burst has enlarged.
    pub fn shrink(&mut self) {
        for peer in &mut self.peers {
            let Some(peer) = peer.as_mut().filter(|peer| peer.backlog.is_empty()) else { continue };
            peer.backlog.shrink_to_fit();
            if peer.sender.shrink() {
                peer.waker.report_lazy_mail(self.own);
            }
        }
        let is_large = |buffer: &Vec<u8>| buffer.is_empty() && buffer.capacity() > 4 * NEW_BUFFER;
        self.spare.retain(|buffer| !is_large(buffer));
        let in_use = self.peers.iter_mut().flatten().flat_map(|peer| [&mut peer.requests, &mut peer.replies]);
        in_use.filter(|buffer| is_large(buffer)).for_each(|buffer| *buffer = Vec::new());
        self.measure_buffers();
    }

    /// Calls `each` with the reply frames of this iteration for each sibling that gets any. It may take them.
    pub fn for_each_replies(&mut self, mut each: impl FnMut(u16, &mut Vec<u8>)) {
        for core in cores_in(self.addressed, self.cores()) {
            if let Some(peer) = self.peers[core].as_mut().filter(|peer| !peer.replies.is_empty()) {
                each(core as u16, &mut peer.replies);
            }
        }
    }

    /// The same for the siblings that would wake up only for these frames, and have handled all earlier messages of this core.
    #[inline]
    pub fn for_each_sleeper(&mut self, mut each: impl FnMut(u16, &mut Vec<u8>)) {
        // A client that has a reply must find on every core what its request has caused.
        self.send_early();
        for core in cores_in(self.addressed, self.cores()) {
            if let Some(peer) = self.peers[core].as_mut().filter(|peer| peer.sleeps_until_replies()) {
                each(core as u16, &mut peer.replies);
            }
        }
    }

    /// Sends what was collected, and calls `wake` with the ring of each receiver that sleeps.
    pub fn flush(&mut self, mut wake: impl FnMut(RawFd)) {
        for core in cores_in(std::mem::take(&mut self.addressed), self.cores()) {
            let Some(peer) = &mut self.peers[core] else { continue };
            peer.flush(self.own, self.gates.queued_for(core as u16), &mut self.unsent, true);
            if std::mem::take(&mut peer.must_wake)
                && let Some(ring_fd) = peer.waker.claim_wake_up()
            {
                wake(ring_fd);
            }
            if peer.has_outgoing() {
                self.addressed |= bit_of(core);
            }
        }
    }

    /// Whether anything but commands and replies still has to be sent.
    pub fn has_unsent_messages(&self) -> bool {
        self.any_of(self.addressed, |peer| !peer.backlog.is_empty())
    }

    /// How long this core may sleep, if anything still has to be sent, or to be taken by a core that is behind.
    #[inline]
    pub fn longest_sleep(&self) -> Option<Duration> {
        let peers = cores_in(self.addressed, self.cores()).filter_map(|core| self.peers[core].as_ref());
        let limit = peers.filter_map(PeerQueue::time_to_flush).chain(self.crowded.map(|_| RETRY_MAX)).min();
        // The last flush has ended a congestion, and writes still wait.
        limit.or(self.was_congested.then_some(Duration::ZERO))
    }

    /// Announces that this core is about to sleep. Returns false if it must not, because there are messages.
    pub fn announce_wait(&self) -> bool {
        if self.peers.len() < 2 {
            return true;
        }

        self.waker.announce_wait(|| !self.has_incoming())
    }

    /// Withdraws the announcement: senders need not wake up this core.
    pub fn end_wait(&self) {
        self.waker.end_wait();
    }
}
