//! How far the AOFs of all cores have got. Each core publishes its own positions (see `aof::marks` for the term).
//!
//! A start cuts off whatever depends on something that another AOF lacks. So for a position to survive, it is not enough
//! that its own file has it. A position is
//!
//! - *stored* when the file has it as far as replies need that: written, or under `appendfsync always` synced;
//! - *settled* when all shares of the cross-core transactions before it are stored too, and so on for the transactions
//!   before these shares. Replies wait for this;
//! - *safe* when it is synced, with everything that it depends on.
//!
//! All that a settled position depends on was written before it became settled. So a *round* notes the settled and then
//! the written positions of all cores, and has each core sync up to the second. After that the first are safe.

use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicU64};
use std::sync::{Mutex, MutexGuard, PoisonError};

use ::aof::Relation;
use replication::{Merge, Ticket, Tie};
use runtime::{allocator, clock};

use crate::coordinator::{CoreSet, Cores};
use crate::storage::aof::replacement::Replacement;

/// What one core publishes, in cache lines of its own.
#[derive(Default)]
#[repr(align(128))]
pub(super) struct Board {
    pub(super) appended: AtomicU64,
    pub(super) written: AtomicU64,
    pub(super) synced: AtomicU64,
    /// The written position at which a sibling has last begun an fsync for it (`stalled`).
    pub(super) synced_by_sibling: AtomicU64,
    pub(super) settled: AtomicU64,
    /// One more than the position that no crash can take away, or 0 while the AOF is not on.
    pub(super) durable: AtomicU64,
    /// The greatest of its positions that a settled write of a sibling comes after (`order`).
    pub(super) covered: AtomicU64,
    /// The greatest of its positions that the mark of any sibling has named.
    pub(super) named: AtomicU64,
    /// How many of its shares have left the merge.
    pub(super) merged: AtomicU64,
    /// The `errno` of a write or an fsync that has failed and is not made up for; otherwise 0.
    pub(super) error: AtomicI32,
    /// The core holds replies until a sibling has stored a share, and wants to be told.
    pub(super) is_waiting: AtomicBool,
    /// A round waits until the core has synced this position.
    pub(super) wanted: AtomicU64,
    safe: AtomicU64,
    fixed: AtomicU64,
}

/// What is changed seldom and read in every iteration.
#[derive(Default)]
#[repr(align(128))]
struct Notices {
    /// Counts the changes of the safe and fixed positions and of the errors.
    news: AtomicU64,
    has_round: AtomicBool,
    /// The round must end even where the policy asks for no fsync.
    is_urgent: AtomicBool,
    /// When the last round began, in milliseconds since the start.
    round_ms: AtomicU64,
}

/// The progress of the AOFs of a process.
pub struct AofProgress {
    boards: Box<[Board]>,
    notices: Notices,
    run: AtomicU64,
    /// The settled positions that the round in progress makes safe.
    round: Mutex<Box<[u64]>>,
    /// The ends of the stored shares that wait for others.
    merge: Mutex<Merge<u64>>,
    /// The number of cores that append their commands.
    pub(super) writers: AtomicU64,
    pub(super) replacement: Replacement,
}

impl AofProgress {
    /// For a process that starts now.
    pub fn new(cores: usize) -> AofProgress {
        AofProgress {
            boards: (0..cores).map(|_| Board::default()).collect(),
            notices: Notices::default(),
            run: AtomicU64::new(clock::unix_us()),
            round: Mutex::new(vec![0; cores].into()),
            merge: Mutex::new(Merge::new(cores)),
            writers: AtomicU64::new(0),
            replacement: Replacement::new(cores),
        }
    }

    pub(super) fn boards(&self) -> &[Board] {
        &self.boards
    }

    /// The present run.
    pub(super) fn run(&self) -> u64 {
        self.run.load(SeqCst)
    }

    /// Begins another run, in which all cores need new AOFs. A start can then tell the new files from the old ones.
    pub fn begin_run(&self) {
        // First, so that a core which is in the run also joins the replacement.
        self.replacement.begin();
        self.run.store(clock::unix_us().max(self.run() + 1), SeqCst);
    }

    /// The positions for a mark, each with its core.
    pub(super) fn positions(&self, relation: Relation) -> impl Iterator<Item = (u16, u64)> + '_ {
        let position = move |board: &Board| match relation {
            Relation::After => board.settled.load(SeqCst),
            Relation::With => board.appended.load(SeqCst),
            Relation::Safe => board.safe.load(SeqCst),
            Relation::Fixed => board.fixed.load(SeqCst),
        };
        (0..).zip(self.boards.iter().map(position))
    }

    /// Whether some cores append their commands, but not all.
    pub fn is_partly_on(&self) -> bool {
        (1..self.boards.len() as u64).contains(&self.writers.load(SeqCst))
    }

    /// Whether `core` is known to have settled its share of each transaction that has held it.
    pub fn has_settled(&self, core: u16) -> bool {
        let board = &self.boards[usize::from(core)];
        board.appended.load(SeqCst) <= board.settled.load(SeqCst)
    }

    /// For each core, the end of these shares and its durable position; `None` unless all AOFs are on.
    pub(super) fn durability(&self) -> Option<Vec<(u64, u64)>> {
        let of =
            |board: &Board| Some((board.appended.load(SeqCst), board.durable.load(SeqCst).checked_sub(1)?));
        self.boards.iter().map(of).collect()
    }

    /// Whether any core has appended more than it has synced.
    pub(super) fn has_unsynced(&self) -> bool {
        self.boards.iter().any(|board| board.synced.load(SeqCst) < board.appended.load(SeqCst))
    }

    /// Whether any core has appended a command.
    pub(super) fn has_commands(&self) -> bool {
        self.positions(Relation::With).any(|(_, position)| position > 0)
    }

    /// The position up to which the AOF of `core` is safe.
    pub(super) fn safe(&self, core: u16) -> u64 {
        self.boards[usize::from(core)].safe.load(SeqCst)
    }

    /// Notes that something relies on `positions` which no start can take back.
    pub(super) fn fix(&self, positions: &[(u16, u64)]) {
        for (core, position) in positions {
            self.boards[usize::from(*core)].fixed.fetch_max(*position, SeqCst);
        }
        self.announce();
    }

    /// Notes that `core` has stored its shares of `tickets`, each up to a position. Returns the siblings that must be woken
    /// up. If it is the last to store one, the ends of the other shares are put into `ends`, by their core.
    pub(super) fn merge(
        &self,
        core: u16,
        tickets: impl Iterator<Item = (Ticket, u64)>,
        ends: &mut [u64],
    ) -> Cores {
        let (mut merge, mut waiting) =
            (self.merge.lock().unwrap_or_else(PoisonError::into_inner), CoreSet::default());
        for (ticket, end) in tickets {
            let emit = |shares: &mut [(u16, u64)]| {
                let is_own = shares.iter().any(|(owner, _)| *owner == core);
                for (owner, end) in shares {
                    if is_own && *owner != core {
                        ends[usize::from(*owner)] = *end;
                    }
                    let board = &self.boards[usize::from(*owner)];
                    board.merged.fetch_add(1, SeqCst);
                    if board.is_waiting.swap(false, SeqCst) && *owner != core {
                        waiting.extend([*owner]);
                    }
                }
            };
            // Another core may be the one to free it.
            allocator::uncounted(|| merge.push(core, Tie::With(ticket.clone()), end, emit));
        }
        (0..self.boards.len() as u16).filter(|core| waiting.contains(*core)).collect()
    }

    /// The `errno` of any core whose AOF fails.
    pub fn error(&self) -> Option<i32> {
        self.boards.iter().map(|board| board.error.load(SeqCst)).find(|errno| *errno != 0)
    }

    /// Whether a core has commands that it cannot write until there is space on the disk.
    pub(super) fn lacks_space(&self) -> bool {
        self.boards.iter().any(|board| {
            matches!(board.error.load(SeqCst), libc::ENOSPC | libc::EDQUOT)
                && board.written.load(SeqCst) < board.appended.load(SeqCst)
        })
    }

    /// A number that changes with the safe and fixed positions and with the errors.
    pub(super) fn news(&self) -> u64 {
        self.notices.news.load(SeqCst)
    }

    pub(super) fn announce(&self) {
        self.notices.news.fetch_add(1, SeqCst);
    }

    /// When the last round began, in milliseconds since the start; `None` while it is in progress.
    pub(super) fn last_round_ms(&self) -> Option<u64> {
        (!self.notices.has_round.load(SeqCst)).then(|| self.notices.round_ms.load(SeqCst))
    }

    /// Whether a rewrite or a slot move waits for the round.
    pub(super) fn is_urgent(&self) -> bool {
        self.notices.is_urgent.load(SeqCst)
    }

    fn round(&self) -> MutexGuard<'_, Box<[u64]>> {
        self.round.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Begins a round, unless one is in progress. Returns whether the cores must be woken up.
    pub(super) fn begin_round(&self, now_ms: u64, is_urgent: bool) -> bool {
        let mut settled = self.round();
        let has_become_urgent = is_urgent && !self.notices.is_urgent.swap(true, SeqCst);
        if self.notices.has_round.swap(true, SeqCst) {
            return has_become_urgent;
        }
        self.notices.round_ms.store(now_ms, SeqCst);
        settled.iter_mut().zip(&self.boards).for_each(|(noted, board)| *noted = board.settled.load(SeqCst));
        self.boards.iter().for_each(|board| board.wanted.store(board.written.load(SeqCst), SeqCst));
        drop(settled);
        self.end_round();
        true
    }

    /// Extends the round in progress to all that the cores have written. Returns these positions.
    pub(super) fn want_all_synced(&self) -> Vec<u64> {
        let _round = self.round();
        self.boards.iter().for_each(|board| board.wanted.store(board.written.load(SeqCst), SeqCst));
        self.boards.iter().map(|board| board.wanted.load(SeqCst)).collect()
    }

    /// Whether each core whose AOF works has synced its position.
    pub(super) fn has_synced(&self, positions: &[u64]) -> bool {
        let mut boards = self.boards.iter().zip(positions);
        boards
            .all(|(board, position)| board.error.load(SeqCst) != 0 || board.synced.load(SeqCst) >= *position)
    }

    /// Ends the round in progress if all cores have synced. Returns whether it did, so that they must be woken up.
    pub(super) fn end_round(&self) -> bool {
        let has_round = || self.notices.has_round.load(SeqCst);
        let Some(settled) = has_round().then(|| self.round()) else { return false };
        if !has_round()
            || self.boards.iter().any(|board| board.synced.load(SeqCst) < board.wanted.load(SeqCst))
        {
            return false;
        }
        settled.iter().zip(&self.boards).for_each(|(noted, board)| board.safe.store(*noted, SeqCst));
        self.notices.is_urgent.store(false, SeqCst);
        self.notices.has_round.store(false, SeqCst);
        self.announce();
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_is_safe_when_all_cores_have_synced_what_they_had_written() {
        let progress = AofProgress::new(2);
        let [first, second] = progress.boards() else { unreachable!("there are two") };
        first.settled.store(5, SeqCst);
        first.written.store(7, SeqCst);
        second.written.store(3, SeqCst);
        progress.begin_round(0, false);
        first.synced.store(9, SeqCst);
        first.settled.store(9, SeqCst);
        assert_eq!((progress.end_round(), progress.safe(0)), (false, 0));
        second.synced.store(3, SeqCst);
        assert_eq!((progress.end_round(), progress.safe(0)), (true, 5));
    }
}
