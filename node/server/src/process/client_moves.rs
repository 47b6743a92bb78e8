//! What the cores must know of each other to move connections (`client::affinity`, `connections::sockets::accept`).
//!
//! A connection that is on its way is in no core's table, and CLIENT LIST or CLIENT KILL would miss it. So such a *census*
//! waits until all have arrived, and none leaves for a moment after it has begun.

use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};

/// How long a census may take to send its requests to all cores, in milliseconds.
const CENSUS_MS: u64 = 100;

/// The moves of connections between the cores of a process. Times are those of the cluster bus.
pub struct ClientMoves {
    /// By core: it has time and room for more connections.
    has_room: Box<[AtomicBool]>,
    /// By core: about how many clients it has.
    clients: Box<[AtomicUsize]>,
    under_way: AtomicUsize,
    census_until_ms: AtomicU64,
    census_waits: AtomicBool,
}

impl ClientMoves {
    pub fn new(cores: usize) -> ClientMoves {
        ClientMoves {
            has_room: (0..cores).map(|_| AtomicBool::new(true)).collect(),
            clients: (0..cores).map(|_| AtomicUsize::new(0)).collect(),
            under_way: AtomicUsize::new(0),
            census_until_ms: AtomicU64::new(0),
            census_waits: AtomicBool::new(false),
        }
    }

    /// Whether `core` has the time to work on further sockets.
    #[inline]
    pub fn has_room(&self, core: u16) -> bool {
        self.has_room[usize::from(core)].load(Relaxed)
    }

    /// Whether a connection could move to `core` now.
    pub fn may_move_to(&self, core: u16, now_ms: u64) -> bool {
        self.has_room(core) && self.census_until_ms.load(SeqCst) <= now_ms
    }

    pub fn set_room(&self, core: u16, has_room: bool) {
        self.has_room[usize::from(core)].store(has_room, Relaxed);
    }

    pub fn set_clients(&self, core: u16, count: usize) {
        self.clients[usize::from(core)].store(count, Relaxed);
    }

    /// Counts a new connection for `core`, unless it has a quarter more than a core with `own` clients, or is not far below
    /// `maxclients`.
    pub fn reserve_if_even(&self, core: u16, own: usize, maxclients: usize) -> bool {
        self.reserve_below(core, own + own / 4 + 1, maxclients)
    }

    /// The same, but only if it has clearly fewer: by two or more, and by a fifth.
    pub fn reserve_if_behind(&self, core: u16, own: usize, maxclients: usize) -> bool {
        self.reserve_below(core, own.saturating_sub(1.max(own / 5)), maxclients)
    }

    fn reserve_below(&self, core: u16, limit: usize, maxclients: usize) -> bool {
        let add = |count| (count < limit.min(maxclients / 2)).then_some(count + 1);
        self.clients[usize::from(core)].try_update(Relaxed, Relaxed, add).is_ok()
    }

    /// Begins a move. Returns false if it must not take place. [`ClientMoves::end`] must follow in both cases.
    pub fn begin(&self, core: u16, now_ms: u64) -> bool {
        self.under_way.fetch_add(1, SeqCst);
        self.may_move_to(core, now_ms)
    }

    /// Ends a move. Returns whether all cores must try their postponed requests again.
    pub fn end(&self) -> bool {
        self.under_way.fetch_sub(1, SeqCst) == 1 && self.census_waits.swap(false, SeqCst)
    }

    /// Begins a census. Returns false if it must be postponed.
    pub fn begin_census(&self, now_ms: u64) -> bool {
        self.census_until_ms.fetch_max(now_ms + CENSUS_MS, SeqCst);
        if self.under_way.load(SeqCst) == 0 {
            return true;
        }
        self.census_waits.store(true, SeqCst);
        self.under_way.load(SeqCst) == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_census_waits_for_a_move_and_holds_back_the_next() {
        let moves = ClientMoves::new(2);
        assert!(moves.begin(1, 0));
        assert!(!moves.begin_census(0));
        assert!(moves.end());
        assert!(moves.begin_census(0));
        assert_eq!((moves.begin(1, CENSUS_MS - 1), moves.end()), (false, false));
        assert!(moves.begin(1, CENSUS_MS));
    }

    #[test]
    fn a_core_gets_new_connections_only_while_the_cores_stay_even() {
        let moves = ClientMoves::new(2);
        let taken = |own, maxclients| (0..500).filter(|_| moves.reserve_if_even(1, own, maxclients)).count();
        assert_eq!([taken(0, 1000), taken(100, 100), taken(100, 1000)], [1, 49, 76]);
        moves.set_clients(1, 120);
        assert_eq!(taken(100, 1000), 6);
    }
}
