//! The gates, which put transactions on several cores into one order without the coordinator lock.
//!
//! Such a transaction has a [`Piece`] for each of its cores. Its client's core locks the gates of these cores, in ascending
//! order, and queues all pieces before it unlocks any. So all cores find any two transactions in the same order, and each
//! runs its pieces without waiting for another.
//!
//! - **All or nothing.** A gate shows which slots its core has and what it [`Admits`]. That is a promise: a queued piece is
//!   never refused. Before a core does anything that could break it, it calls [`RunPieces::close_gate`].
//! - **Strictly serializable.** A core runs the pieces that were queued before a request was sent, ahead of that request:
//!   all of them once it has received from its clients, and before a message those that its sender has seen.
//! - A transaction under the lock closes the gate of each core that it holds, and so comes after that core's pieces.

use std::collections::VecDeque;
use std::mem;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use base::Slot;
use cluster::SlotSet;
use runtime::allocator;
use smallvec::SmallVec;

use crate::mesh::HasMesh;
use crate::process::session::SessionId;

/// The pieces that a core accepts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Admits {
    #[default]
    Nothing,
    /// Those of transactions that write on no core.
    Reads,
    Everything,
}

/// Why a transaction was not queued.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refusal {
    /// A transaction under the lock holds one of its cores.
    Held,
    /// A core does not admit it, or lacks a slot.
    Closed,
}

/// What one core does for a transaction.
pub struct Piece {
    /// That core.
    pub core: u16,
    /// Its commands, as request frames.
    pub frames: Vec<u8>,
    /// The client, and the position of its reply.
    pub reply_to: (SessionId, u32),
    /// The time of the whole transaction, unix ms.
    pub now_ms: u64,
    /// What the transaction needs of its cores.
    pub needs: Admits,
    /// It may fill a list or a sorted set, for which a client may wait on other cores too.
    pub may_fill: bool,
}

/// The pieces of a transaction, in the order of their cores.
pub type Pieces = SmallVec<[Piece; 4]>;

/// What a gate shows, and what has passed it.
#[derive(Default)]
struct Entry {
    admits: Admits,
    slots: SlotSet,
    is_held: bool,
    queue: VecDeque<Piece>,
}

/// The gate of one core. It shares its cache lines with nothing else.
#[derive(Default)]
#[repr(align(128))]
pub(super) struct Gate {
    /// The number of pieces that were ever queued.
    queued: AtomicU64,
    /// The number of those that may fill a key and have not run.
    filling: AtomicUsize,
    entry: Mutex<Entry>,
}

impl Gate {
    fn lock(&self) -> MutexGuard<'_, Entry> {
        self.entry.lock().unwrap_or_else(PoisonError::into_inner)
    }

    #[inline]
    pub(super) fn queued(&self) -> u64 {
        self.queued.load(SeqCst)
    }
}

/// The gates of all cores, as one of them uses them.
pub struct Gates {
    pub(super) all: Arc<[Gate]>,
    own: u16,
    /// Pieces that were taken from the own gate and have not run.
    arrived: VecDeque<Piece>,
    /// The number of pieces that this core has begun.
    begun: u64,
    /// What the own gate admits, and its number of slots.
    shown: (Admits, usize),
    /// It stays closed for the rest of this iteration.
    is_closed: bool,
}

impl Gates {
    pub(super) fn new(all: Arc<[Gate]>, own: u16) -> Gates {
        Gates { all, own, arrived: VecDeque::new(), begun: 0, shown: (Admits::Nothing, 0), is_closed: false }
    }

    #[inline]
    fn of(&self, core: u16) -> &Gate {
        &self.all[usize::from(core)]
    }

    /// The number of pieces that were ever queued for this core.
    #[inline]
    pub fn queued(&self) -> u64 {
        self.of(self.own).queued()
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

    /// The number of the first slot after `slot` that the own gate did not show when it was last open.
    pub fn end_of_range(&self, slot: Slot) -> usize {
        self.of(self.own).lock().slots.first_missing(slot)
    }

    /// Whether a piece that may fill a key waits for `core`.
    pub fn may_fill(&self, core: u16) -> bool {
        self.of(core).filling.load(SeqCst) > 0
    }

    /// Takes all `pieces` if their cores admit them and have their `slots`. `reserve` gives
    /// the position of the reply. Returns how many pieces this core must run to have run its own, or 0 if it has none.
    pub(super) fn queue(
        &self,
        pieces: &mut Pieces,
        slots: &[(u16, Slot)],
        reserve: impl FnOnce() -> u32,
    ) -> Result<u64, Refusal> {
        let mut entries: SmallVec<[MutexGuard<'_, Entry>; 8]> =
            pieces.iter().map(|piece| self.of(piece.core).lock()).collect();
        if entries.iter().any(|entry| entry.is_held) {
            return Err(Refusal::Held);
        }
        let has_slot = |(core, slot): &(u16, Slot)| {
            pieces
                .binary_search_by_key(core, |piece| piece.core)
                .is_ok_and(|at| entries[at].slots.contains(*slot))
        };
        if pieces.iter().zip(&entries).any(|(piece, entry)| entry.admits < piece.needs)
            || !slots.iter().all(has_slot)
        {
            return Err(Refusal::Closed);
        }
        let (reply_seq, mut own_count) = (reserve(), 0);
        for (mut piece, entry) in pieces.drain(..).zip(&mut entries) {
            let gate = self.of(piece.core);
            let count = gate.queued.fetch_add(1, SeqCst) + 1;
            own_count = if piece.core == self.own { count } else { own_count };
            if piece.may_fill {
                gate.filling.fetch_add(1, SeqCst);
            }
            piece.reply_to.1 = reply_seq;
            allocator::add_held_bytes(-allocator::bytes_of(&piece.frames));
            allocator::shared(|| entry.queue.push_back(piece));
        }
        Ok(own_count)
    }

    /// The next piece, if it is among the first `count` of this core. [`Gates::finish`] must follow.
    pub fn next_piece(&mut self, count: u64) -> Option<Piece> {
        if !self.has_pieces_up_to(count) {
            return None;
        }
        if self.arrived.is_empty() {
            mem::swap(&mut self.all[usize::from(self.own)].lock().queue, &mut self.arrived);
        }
        let piece = self.arrived.pop_front().expect("a piece is counted under the lock of its queue");
        self.begun += 1;
        allocator::add_held_bytes(allocator::bytes_of(&piece.frames));
        Some(piece)
    }

    /// A piece has run, and the clients that waited for its keys are served.
    pub fn finish(&self, piece: Piece) {
        if piece.may_fill {
            self.of(self.own).filling.fetch_sub(1, SeqCst);
        }
    }

    /// Makes the own gate show this, unless it is closed. Returns whether that is a change.
    #[inline]
    pub fn show(&mut self, admits: Admits, slots: &SlotSet) -> bool {
        // A core closes its gate before it loses a slot, so the same number means the same slots.
        let is_open = admits != Admits::Nothing && !self.is_closed;
        let shown = if is_open { (admits, slots.len()) } else { (Admits::Nothing, 0) };
        if mem::replace(&mut self.shown, shown) == shown {
            return false;
        }
        let mut entry = self.of(self.own).lock();
        entry.admits = shown.0;
        if is_open && entry.slots != *slots {
            entry.slots = slots.clone();
        }
        true
    }

    /// Lets the own gate open again. Nothing that closed it may be under way.
    #[inline]
    pub fn end_closure(&mut self) {
        self.is_closed = false;
    }

    /// Lets a gate admit again what its core has shown last, after [`RunPieces::hold_gate`].
    pub fn release(&self, core: u16) {
        self.of(core).lock().is_held = false;
    }
}

/// What a core does for its gate.
pub trait RunPieces: HasMesh {
    /// Runs those of the first `count` pieces of this core that have not run. This never takes the coordinator lock.
    fn run_pieces(&mut self, count: u64);

    /// What this core could promise now.
    fn admits(&self) -> Admits;

    /// Runs all pieces that are queued now.
    #[inline]
    fn run_queued_pieces(&mut self) {
        if self.mesh().gates().has_pieces() {
            self.run_pieces(self.mesh().gates().queued());
        }
    }

    /// Keeps the promise of the gate, and makes no new one in this iteration. No command may be half done.
    #[inline]
    fn close_gate(&mut self) {
        let gates = self.mesh_mut().gates_mut();
        gates.is_closed = true;
        if gates.show(Admits::Nothing, &SlotSet::default()) {
            self.run_queued_pieces();
        }
    }

    /// The same for a transaction under the lock, until its coordinator calls [`Gates::release`].
    fn hold_gate(&mut self) {
        let gates = self.mesh_mut().gates_mut();
        gates.shown = (Admits::Nothing, 0);
        let mut entry = gates.of(gates.own).lock();
        (entry.admits, entry.is_held) = (Admits::Nothing, true);
        drop(entry);
        self.run_queued_pieces();
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use smallvec::smallvec;

    use super::*;

    fn open_gates(cores: u16) -> Vec<Gates> {
        let all: Arc<[Gate]> = (0..cores).map(|_| Gate::default()).collect();
        let mut gates: Vec<Gates> = (0..cores).map(|core| Gates::new(all.clone(), core)).collect();
        for gates in &mut gates {
            gates.show(Admits::Everything, &Slot::new(gates.own).into_iter().collect());
        }
        gates
    }

    fn piece(core: u16, number: u64) -> Piece {
        let reply_to = (SessionId { core: 0, index: 0, generation: 0 }, 0);
        Piece {
            core,
            frames: Vec::new(),
            reply_to,
            now_ms: number,
            needs: Admits::Everything,
            may_fill: false,
        }
    }

    #[test]
    fn all_cores_find_the_transactions_in_one_order() {
        let mut gates = open_gates(3);
        thread::scope(|scope| {
            for gates in &gates {
                scope.spawn(|| {
                    for number in (u64::from(gates.own)..30_000).step_by(3) {
                        let mut pieces = (0..3).map(|core| piece(core, number)).collect();
                        gates.queue(&mut pieces, &[], || 0).unwrap();
                    }
                });
            }
        });
        let order = |gates: &mut Gates| -> Vec<u64> {
            std::iter::from_fn(|| gates.next_piece(30_000)).map(|piece| piece.now_ms).collect()
        };
        let orders: Vec<Vec<u64>> = gates.iter_mut().map(order).collect();
        assert_eq!(orders[0].len(), 30_000);
        assert!(orders.iter().all(|order| *order == orders[0]));
    }

    #[test]
    fn no_piece_is_queued_unless_all_are() {
        let mut gates = open_gates(2);
        let queue = |gates: &Gates, slot: u16| {
            gates.queue(&mut smallvec![piece(0, 0), piece(1, 0)], &[(1, Slot::new(slot).unwrap())], || 0)
        };
        assert_eq!(queue(&gates[0], 7), Err(Refusal::Closed));
        gates[1].show(Admits::Reads, &Slot::new(1).into_iter().collect());
        assert_eq!(queue(&gates[0], 1), Err(Refusal::Closed));
        assert!(!gates.iter().any(Gates::has_pieces));
        gates[1].show(Admits::Everything, &Slot::new(1).into_iter().collect());
        assert_eq!(queue(&gates[0], 1), Ok(1));
        assert!(gates.iter().all(Gates::has_pieces));
    }
}
