//! The turns in which the cores run those requests of their clients that need the lock.
//!
//! A core that waits for the lock itself serves nobody, and a lock that changes cores with each script costs two thread
//! switches for each. So a core first takes the *turn*, and keeps it to the end of its iteration. On the other cores only
//! the clients with such requests wait, and the turn comes to these cores in the order in which they asked.

use std::collections::VecDeque;
use std::mem;
use std::sync::{Mutex, MutexGuard, PoisonError};

use base::probe::{self, Mark};

use crate::client::Clients;
use crate::coordinator::Coordinator;
use crate::mesh::Mesh;
use crate::mesh::message::Message;
use crate::process::env::Env;
use crate::process::session::SessionId;

/// Whose turn it is in a process.
pub struct Turns {
    /// The core that has the turn, then those that wait.
    queue: Mutex<VecDeque<u16>>,
}

impl Turns {
    pub fn new(cores: usize) -> Turns {
        Turns { queue: Mutex::new(VecDeque::with_capacity(cores)) }
    }

    fn queue(&self) -> MutexGuard<'_, VecDeque<u16>> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns false if `core` must wait until it is told.
    fn ask(&self, core: u16) -> bool {
        let mut queue = self.queue();
        queue.push_back(core);
        queue.len() == 1
    }

    /// Ends a turn. Returns the core that has the next one.
    fn pass(&self) -> Option<u16> {
        let mut queue = self.queue();
        queue.pop_front();
        queue.front().copied()
    }
}

impl Coordinator {
    /// See [`Coordinate::take_turn`](crate::coordinator::Coordinate::take_turn).
    pub(super) fn take_turn(&mut self, turns: &Turns, session: SessionId) -> bool {
        if !self.has_turn && self.awaiting_turn.is_empty() {
            self.has_turn = turns.ask(session.core);
        }
        if !self.has_turn {
            probe::mark(Mark::RequestWaitsForTurn);
            self.awaiting_turn.insert(session);
        }
        self.has_turn
    }

    /// The turn has come to this core.
    pub fn begin_turn(&mut self, clients: &mut Clients) {
        self.has_turn = true;
        mem::take(&mut self.awaiting_turn)
            .into_iter()
            .for_each(|session| clients.resume_postponed_one(session));
    }

    /// Passes the turn on, if this core has it. The clients that have waited must have had their chance.
    #[inline]
    pub fn end_turn(&mut self, env: &Env, mesh: &mut Mesh) {
        if !mem::take(&mut self.has_turn) {
            return;
        }
        self.spare.drain(..).for_each(|core| env.process().coordinator_lock().dismiss(core));
        if let Some(next) = env.process().turns().pass() {
            mesh.send(next, || Message::Turn);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_turn_comes_to_the_cores_in_the_order_in_which_they_asked() {
        let turns = Turns::new(3);
        assert_eq!([1, 2, 0].map(|core| turns.ask(core)), [true, false, false]);
        assert_eq!(turns.pass(), Some(2));
        assert!(!turns.ask(1));
        assert_eq!([(); 3].map(|()| turns.pass()), [Some(0), Some(1), None]);
        assert!(turns.ask(2));
    }
}
