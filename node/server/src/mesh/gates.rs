//! The gates, which put requests on several cores into one order, without making any core wait for another.
//!
//! A transaction, or a batch of pipelines, has a [`Piece`] for each of its cores. The core of its clients locks the gates of
//! these cores, in ascending order, and queues all pieces before it unlocks any. That is the moment at which it takes
//! effect: all cores find any two requests in the same order.
//!
//! - **All or nothing.** A gate shows which slots its core has and what it [`Admits`]. That is a promise. Before a core does
//!   anything that could break it, it calls `Core::close_gate`.
//! - **Strictly serializable.** A core runs the pieces that were queued before a request was sent, ahead of that request:
//!   all of them once it has received from its clients, and before a message those that its sender has seen.
//! - A coordinator holds the gate of each core that it holds, and so comes after that core's pieces. Only posted
//!   messages still pass: they use no key, and their sender cannot wait.

use std::collections::VecDeque;
use std::mem;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use base::Slot;
use cluster::SlotSet;
use commands::Args;
use commands::table::WRITE;
use replication::Ticket;
use runtime::{allocator, clock};
use smallvec::SmallVec;

use crate::mesh::awaited::{AwaitedChanges, AwaitedKeys};
use crate::mesh::frame::{Header, Words, each_frame};
use crate::mesh::joint_answer::JointAnswer;
use crate::process::session::SessionId;

/// The pieces that a core accepts. Each level includes those before it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Admits {
    /// Those that only deliver a published message.
    #[default]
    Messages,
    /// The commands of pipelines, and transactions on one slot. Each runs or is refused, but none is postponed.
    Commands,
    /// The parts of transactions that write on no core. They are never refused.
    Reads,
    /// The parts of any transaction, and the commands of pipelines that need a ticket.
    Writes,
}

/// What a gate shows beside its slots.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Promise {
    pub admits: Admits,
    pub has_aof: bool,
    /// The digest of its function libraries.
    pub libraries: u32,
    /// It changes whenever the slots change while the gate is open.
    pub version: [usize; 2],
}

/// Why pieces were not queued.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refusal {
    /// A coordinator holds one of their cores.
    Held,
    /// A core does not admit them, lacks a slot, or has a blocked client that must come first.
    Closed,
}

/// The logs in which the parts of a transaction are tied together.
#[derive(Clone, Default)]
pub struct Tickets {
    pub aof: Option<Ticket>,
    /// For the replication stream of the process.
    pub stream: Option<Ticket>,
}

impl Tickets {
    #[inline]
    pub fn has_any(&self) -> bool {
        self.aof.is_some() || self.stream.is_some()
    }
}

/// What one core does for a transaction, or for a batch of pipelines.
#[derive(Default)]
pub struct Piece {
    /// That core.
    pub core: u16,
    /// Its commands, as request frames.
    pub frames: Vec<u8>,
    pub needs: Admits,
    /// For a transaction: the client, and the position of its reply.
    pub reply_to: Option<(SessionId, u32)>,
    /// For a part of a transaction: when that passed the gates, unix ms.
    pub now_ms: u64,
    /// The gates hand them out. Their memory is counted on no core.
    pub tickets: Tickets,
    pub joint_answer: Option<JointAnswer>,
}

impl Piece {
    /// Whether it is a part of a transaction, and so runs at the time of the other parts.
    fn is_part(&self) -> bool {
        self.needs != Admits::Commands && self.reply_to.is_some()
    }

    /// Whether it has posted messages instead of commands (`pubsub::posted`).
    #[inline]
    pub fn is_posted(&self) -> bool {
        self.needs == Admits::Messages && self.reply_to.is_none()
    }
}

/// A slot that a piece uses.
#[derive(Clone, Copy)]
pub struct SlotUse {
    pub core: u16,
    pub slot: Slot,
    /// It may give a key something for which clients block.
    pub may_fill: bool,
    /// For a function: the digest of the libraries in which it is confined.
    pub libraries: Option<u32>,
}

/// What is queued at one moment.
#[derive(Default)]
pub struct Pieces {
    /// In the order of their cores.
    pub pieces: SmallVec<Piece, 4>,
    pub slots: SmallVec<SlotUse, 12>,
    /// The process writes a replication stream.
    pub has_stream: bool,
    /// The siblings may answer as one.
    pub joins_answers: bool,
}

impl Pieces {
    /// The piece of `core`. A new one has room for `len` bytes.
    #[inline]
    pub fn of(&mut self, core: u16, len: usize) -> &mut Piece {
        let at = self.pieces.binary_search_by_key(&core, |piece| piece.core).unwrap_or_else(|at| {
            self.pieces.insert(at, Piece { core, frames: Vec::with_capacity(len), ..Piece::default() });
            at
        });
        &mut self.pieces[at]
    }
}

/// What a gate shows, and what has passed it.
#[derive(Default)]
struct Entry {
    promise: Promise,
    slots: SlotSet,
    awaited: AwaitedKeys,
    /// The slot of a script that is running, and may be suspended before a transaction could run there.
    reserved: Option<Slot>,
    is_held: bool,
    queue: VecDeque<Piece>,
    /// The slots that recent pieces may fill, with the numbers of these pieces.
    fills: VecDeque<(u64, Slot)>,
}

impl Entry {
    fn has(&self, used: &SlotUse, piece: &Piece) -> bool {
        self.slots.contains(used.slot)
            && used.libraries.is_none_or(|digest| digest == self.promise.libraries)
            && !(piece.is_part() && self.reserved == Some(used.slot))
    }

    fn admits(&self, piece: &Piece) -> bool {
        let writes_awaited = |(header, words): (Header, Words<'_>)| {
            let (command, mut found) = (header.command(), false);
            // It could wake a client, or take what has just woken it.
            if command.has(WRITE) || command.is_script() {
                let _ =
                    command.each_key(&Args::new(&words), &mut |at| found |= self.awaited.contains(words[at]));
            }
            found
        };
        self.promise.admits >= piece.needs
            && (self.awaited.is_empty()
                || piece.is_posted()
                || !each_frame(&piece.frames).any(writes_awaited))
    }
}

/// The gate of one core. It shares its cache lines with nothing else.
#[derive(Default)]
#[repr(align(128))]
struct Gate {
    /// The numbers of pieces that were ever queued, and that have run.
    queued: AtomicU64,
    finished: AtomicU64,
    /// The bytes of the posted pieces that have not run.
    posted: AtomicUsize,
    /// Keys were written there that have yet to be offered to their blocked clients.
    has_unserved: AtomicBool,
    entry: Mutex<Entry>,
}

/// The gates of all cores, as one of them uses them.
#[derive(Default)]
pub struct Gates {
    all: Arc<[Gate]>,
    /// The number of the last [`Ticket`].
    tickets: Arc<AtomicU64>,
    own: u16,
    /// Pieces that were taken from the own gate and have not run.
    arrived: VecDeque<Piece>,
    /// The number of pieces that this core has begun.
    begun: u64,
    /// The number and the time of the piece that [`Gates::next_time`] has found last.
    next_part: (u64, u64),
    shown: Promise,
    shows_unserved: bool,
    /// The own gate stays closed for the rest of this iteration.
    is_closed: bool,
}

impl Gates {
    /// The gates of so many cores, once for each.
    pub(super) fn connect(cores: usize) -> impl Iterator<Item = Gates> {
        let (all, tickets) = (Arc::from_iter((0..cores).map(|_| Gate::default())), Arc::default());
        (0..cores as u16).map(move |own| Gates {
            all: all.clone(),
            tickets: Arc::clone(&tickets),
            own,
            ..Gates::default()
        })
    }

    fn lock(&self, core: u16) -> MutexGuard<'_, Entry> {
        self.all[usize::from(core)].entry.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The number of pieces that were ever queued for `core`.
    #[inline]
    pub(super) fn queued_for(&self, core: u16) -> u64 {
        self.all[usize::from(core)].queued.load(SeqCst)
    }

    /// The bytes of posted messages that wait for `core`.
    pub(super) fn posted_for(&self, core: u16) -> usize {
        self.all[usize::from(core)].posted.load(SeqCst)
    }

    fn finished_by(&self, core: u16) -> u64 {
        self.all[usize::from(core)].finished.load(SeqCst)
    }

    /// The number of pieces that were ever queued for this core.
    #[inline]
    pub fn queued(&self) -> u64 {
        self.queued_for(self.own)
    }

    /// The number of pieces that this core has begun.
    #[inline]
    pub fn begun(&self) -> u64 {
        self.begun
    }

    /// Whether this core has begun a piece and not finished it.
    pub fn is_running_piece(&self) -> bool {
        self.finished_by(self.own) < self.begun
    }

    /// Whether pieces wait for this core.
    #[inline]
    pub fn has_pieces(&self) -> bool {
        self.has_pieces_up_to(self.queued())
    }

    /// Whether some of the first `count` pieces of this core have not run.
    #[inline]
    pub fn has_pieces_up_to(&self, count: u64) -> bool {
        self.begun < count
    }

    /// The time of the first part of a transaction that waits for this core.
    pub fn next_time(&mut self) -> Option<u64> {
        if self.next_part.0 <= self.begun {
            let entry = self.has_pieces().then(|| self.lock(self.own))?;
            let mut pieces = (self.begun + 1..).zip(self.arrived.iter().chain(&entry.queue));
            let next =
                pieces.find_map(|(number, piece)| piece.is_part().then_some((number, piece.now_ms)))?;
            drop(entry);
            self.next_part = next;
        }
        Some(self.next_part.1)
    }

    /// Whether the gate of `core` is open and shows `slot`.
    pub fn shows(&self, core: u16, slot: Slot) -> bool {
        let entry = self.lock(core);
        entry.promise.admits != Admits::Messages && entry.slots.contains(slot)
    }

    /// Whether a piece that may fill a key of `slot` waits for `core`, or has run without its blocked clients being served.
    pub fn may_fill(&self, core: u16, slot: Slot) -> bool {
        let finished = self.finished_by(core);
        finished < self.queued_for(core)
            && self.lock(core).fills.iter().any(|(number, filled)| *number > finished && *filled == slot)
            || self.all[usize::from(core)].has_unserved.load(SeqCst)
    }

    /// Tells [`Gates::may_fill`] whether blocked clients of this core are due.
    #[inline]
    pub fn show_unserved(&mut self, has_unserved: bool) {
        if mem::replace(&mut self.shows_unserved, has_unserved) != has_unserved {
            self.all[usize::from(self.own)].has_unserved.store(has_unserved, SeqCst);
        }
    }

    /// The number of a new ticket. The caller has locked or holds the gates of its cores, so it rises in each of their logs.
    pub fn next_ticket(&self) -> u64 {
        self.tickets.fetch_add(1, SeqCst) + 1
    }

    /// The number up to which no ticket for the stream is left to this core.
    pub fn tickets_done(&self) -> u64 {
        let entry = self.lock(self.own);
        let next = self.arrived.iter().chain(&entry.queue).find_map(|piece| piece.tickets.stream.as_ref());
        next.map_or_else(|| self.tickets.load(SeqCst), |ticket| ticket.number - 1)
    }

    /// Takes all pieces if their cores admit them. `commit` is called when no later request can get ahead of them any more.
    /// It gives the position of the reply, or cancels them.
    pub(super) fn queue(
        &self,
        all: &mut Pieces,
        commit: impl FnOnce() -> Option<u32>,
    ) -> Result<(), Refusal> {
        let Pieces { pieces, slots, has_stream, joins_answers } = all;
        let mut entries: SmallVec<_, 8> = pieces.iter().map(|piece| self.lock(piece.core)).collect();
        if entries.iter().any(|entry| entry.is_held) && !pieces.iter().all(Piece::is_posted) {
            return Err(Refusal::Held);
        }
        let place = |used: &SlotUse| pieces.partition_point(|piece| piece.core < used.core);
        let has_slot = |used: &SlotUse| entries[place(used)].has(used, &pieces[place(used)]);
        if pieces.iter().zip(&entries).any(|(piece, entry)| !entry.admits(piece))
            || !slots.iter().all(has_slot)
        {
            return Err(Refusal::Closed);
        }
        pieces.iter().for_each(|piece| _ = self.all[usize::from(piece.core)].queued.fetch_add(1, SeqCst));
        let Some(reply_seq) = commit() else {
            allocator::shared(|| {
                entries.iter_mut().for_each(|entry| entry.queue.push_back(Piece::default()))
            });
            return Err(Refusal::Closed);
        };
        for used in slots.iter().filter(|used| used.may_fill) {
            let (fills, finished) = (&mut entries[place(used)].fills, self.finished_by(used.core));
            fills.drain(..fills.partition_point(|(number, _)| *number <= finished));
            allocator::shared(|| fills.push_back((self.queued_for(used.core), used.slot)));
        }
        let writers = || pieces.iter().filter(|piece| piece.needs == Admits::Writes).map(|piece| piece.core);
        let has_aof = entries.iter().any(|entry| entry.promise.has_aof);
        let ticket = ((has_aof || *has_stream) && writers().count() > 1)
            .then(|| Ticket { number: self.next_ticket(), cores: writers().collect() });
        // If one of those that answer together has the ticket, all have it.
        let joins = |piece: &Piece| {
            *joins_answers
                && piece.core != self.own
                && !piece.frames.is_empty()
                && (ticket.is_none() || piece.needs == Admits::Writes)
        };
        let joining = pieces.iter().filter(|piece| joins(piece)).count();
        let mut joint = (joining > 1).then(|| JointAnswer::among(joining));
        // Only now that the pieces are counted, so that a core which has missed them has not seen a later time.
        let now_ms = if pieces.iter().any(Piece::is_part) { clock::unix_ms() } else { 0 };
        for (mut piece, entry) in pieces.drain(..).zip(&mut entries) {
            piece.now_ms = now_ms;
            piece.joint_answer = joint.as_mut().filter(|_| joins(&piece)).and_then(Iterator::next);
            let copy =
                |is_logged| ticket.as_ref().filter(|_| is_logged && piece.needs == Admits::Writes).cloned();
            piece.tickets =
                allocator::uncounted(|| Tickets { aof: copy(has_aof), stream: copy(*has_stream) });
            piece.reply_to.iter_mut().for_each(|reply_to| reply_to.1 = reply_seq);
            if piece.is_posted() {
                self.all[usize::from(piece.core)].posted.fetch_add(piece.frames.len(), SeqCst);
            }
            allocator::add_held_bytes(-allocator::bytes_of(&piece.frames));
            allocator::shared(|| entry.queue.push_back(piece));
        }
        Ok(())
    }

    /// The next piece, if it is among the first `count` of this core. [`Gates::finish`] must follow.
    pub fn next_piece(&mut self, count: u64) -> Option<Piece> {
        if !self.has_pieces_up_to(count) {
            return None;
        }
        if self.arrived.is_empty() {
            let empty = mem::take(&mut self.arrived);
            let queue = mem::replace(&mut self.lock(self.own).queue, empty);
            self.arrived = queue;
        }
        let piece = self.arrived.pop_front().expect("a piece is counted under the lock of its queue");
        self.begun += 1;
        allocator::add_held_bytes(allocator::bytes_of(&piece.frames));
        Some(piece)
    }

    /// A piece has run, and the clients that waited for its keys are served.
    pub fn finish(&self, piece: Piece) {
        if piece.is_posted() {
            self.all[usize::from(self.own)].posted.fetch_sub(piece.frames.len(), SeqCst);
        }
        allocator::uncounted(|| drop(piece.tickets));
        self.all[usize::from(self.own)].finished.store(self.begun, SeqCst);
    }

    /// Makes the own gate show this, unless it is closed. `slots` gives all its slots. Returns whether that is a change.
    #[inline]
    pub fn show(&mut self, promise: Promise, slots: impl FnOnce() -> SlotSet) -> bool {
        let is_open = promise.admits != Admits::Messages && !self.is_closed;
        let promise = if is_open { promise } else { Promise::default() };
        if mem::replace(&mut self.shown, promise) == promise {
            return false;
        }
        let (slots, mut entry) = (is_open.then(slots), self.lock(self.own));
        entry.promise = promise;
        if let Some(slots) = slots {
            entry.slots = slots;
        }
        true
    }

    /// Brings the awaited keys at the own gate up to date. Returns whether it has any now, and they have changed.
    #[inline]
    pub fn show_awaited(&self, changes: &mut AwaitedChanges) -> bool {
        !changes.is_empty() && {
            let awaited = &mut self.lock(self.own).awaited;
            awaited.apply(mem::take(changes));
            !awaited.is_empty()
        }
    }

    /// Lets the own gate open again. Nothing that closed it may be under way.
    #[inline]
    pub fn end_closure(&mut self) {
        self.is_closed = false;
    }

    /// Keeps further transactions away from the slot of a script of this core, or ends that.
    pub fn reserve(&self, slot: Option<Slot>) {
        self.lock(self.own).reserved = slot;
    }

    /// Whether such a script runs on `core`.
    pub fn is_reserved(&self, core: u16) -> bool {
        self.lock(core).reserved.is_some()
    }

    /// Lets no further piece pass the gate of `core`. Returns whether some have yet to run.
    pub fn hold(&self, core: u16) -> bool {
        self.lock(core).is_held = true;
        self.has_pieces_for(core)
    }

    /// Whether `core` has yet to finish a piece.
    pub fn has_pieces_for(&self, core: u16) -> bool {
        self.finished_by(core) < self.queued_for(core)
    }

    /// Ends [`Gates::hold`].
    pub fn release(&self, core: u16) {
        self.lock(core).is_held = false;
    }

    /// Withdraws the promise, and makes no new one in this iteration. Returns what [`Gates::show`] does.
    #[inline]
    pub fn close(&mut self) -> bool {
        self.is_closed = true;
        self.show(Promise::default(), Default::default)
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    fn show(gates: &mut Gates, admits: Admits) {
        let slots = Slot::new(gates.own).into_iter().collect();
        gates.show(Promise { admits, has_aof: true, ..Promise::default() }, || slots);
    }

    fn open_gates(cores: usize) -> Vec<Gates> {
        let mut gates = Vec::from_iter(Gates::connect(cores));
        gates.iter_mut().for_each(|gates| show(gates, Admits::Writes));
        gates
    }

    /// Queues a write on all cores, which uses `slot` on core 1.
    fn queue(gates: &Gates, slot: u16) -> Result<(), Refusal> {
        let mut pieces = Pieces::default();
        (0..gates.all.len() as u16).for_each(|core| pieces.of(core, 0).needs = Admits::Writes);
        pieces.of(1, 0).reply_to = Some((SessionId { core: 0, index: 0, generation: 0 }, 0));
        pieces.slots.push(SlotUse {
            core: 1,
            slot: Slot::new(slot).unwrap(),
            may_fill: false,
            libraries: None,
        });
        gates.queue(&mut pieces, || Some(0))
    }

    #[test]
    fn all_cores_find_the_transactions_in_the_order_of_their_tickets() {
        let mut gates = open_gates(3);
        thread::scope(|scope| {
            for gates in &gates {
                scope.spawn(|| (0..10_000).for_each(|_| queue(gates, 1).unwrap()));
            }
        });
        for gates in &mut gates {
            let pieces = std::iter::from_fn(|| gates.next_piece(30_000));
            assert!(pieces.map(|piece| piece.tickets.aof.unwrap().number).eq(1..=30_000));
        }
    }

    #[test]
    fn no_piece_is_queued_unless_all_are() {
        let mut gates = open_gates(2);
        assert_eq!(queue(&gates[0], 7), Err(Refusal::Closed));
        show(&mut gates[1], Admits::Reads);
        assert_eq!(queue(&gates[0], 1), Err(Refusal::Closed));
        show(&mut gates[1], Admits::Writes);
        gates[1].reserve(Slot::new(1));
        assert_eq!(queue(&gates[0], 1), Err(Refusal::Closed));
        assert!(!gates.iter().any(Gates::has_pieces));
        gates[1].reserve(Slot::new(2));
        assert_eq!(queue(&gates[0], 1), Ok(()));
        assert!(gates.iter().all(Gates::has_pieces));
    }
}
