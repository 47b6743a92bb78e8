//! The turns in which the cores run those requests of their clients that need the lock.
//!
//! A core that waits for the lock itself serves nobody, and a lock that changes cores with each script costs two thread
//! switches for each. So a core first takes the *turn* at the cores that it needs, and keeps it to the end of its
//! iteration. Elsewhere only the clients wait that need one of these cores too.

use std::mem;
use std::sync::{Mutex, MutexGuard, PoisonError};

use base::probe::{self, Mark};
use runtime::coordinator::{Claims, CoreSet};

use crate::client::Clients;
use crate::coordinator::Coordinator;
use crate::core::Core;
use crate::core::message::Message;
use crate::process::session::SessionId;

/// Whose turn it is in a process.
pub struct Turns(Mutex<Claims>);

impl Turns {
    pub fn new(cores: usize) -> Turns {
        Turns(Mutex::new(Claims::new(cores)))
    }

    pub(super) fn claims(&self) -> MutexGuard<'_, Claims> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Coordinator {
    /// Whether a sibling has the turn on all cores, and a request on `cores` can expect to pass it without one.
    pub(super) fn can_pass(&self, turns: &Turns, cores: &CoreSet) -> bool {
        !self.has_turn && cores.is_brief() && turns.claims().can_pass(cores)
    }

    /// Whether a request of this client may take the lock on `cores` now. If not, it is resumed when the turn comes.
    pub(super) fn take_turn(&mut self, turns: &Turns, own: u16, session: SessionId, cores: &CoreSet) -> bool {
        let is_granted = match self.has_turn {
            true => turns.claims().widen(own, cores),
            false => turns.claims().ask(own, cores),
        };
        self.has_turn |= is_granted;
        if !is_granted {
            probe::mark(Mark::RequestWaitsForTurn);
            self.awaiting_turn.insert(session);
            self.wanted.add(cores);
        }
        is_granted
    }

    /// Has the clients of siblings wait for the turn if they need `cores`, to which a transaction of `own` has come.
    pub(super) fn widen_turn(&self, turns: &Turns, own: u16, cores: &CoreSet) {
        if self.has_turn {
            turns.claims().reach(own, cores);
        }
    }

    /// Whether it has the turn, so that it must not sleep.
    #[inline]
    pub fn has_turn(&self) -> bool {
        self.has_turn
    }

    /// Whether clients wait for the turn or for the lock. Nobody wakes them if a stalled core keeps that.
    pub fn has_waiting_clients(&self) -> bool {
        self.lock_timed_out || !self.awaiting_turn.is_empty()
    }

    /// For the cron: whether a client has given up waiting for the lock, and must try again.
    pub fn take_timeout(&mut self) -> bool {
        mem::take(&mut self.lock_timed_out)
    }

    /// The turn has come to this core.
    fn begin_turn(&mut self, clients: &mut Clients) {
        (self.has_turn, self.wanted) = (true, CoreSet::default());
        mem::take(&mut self.awaiting_turn)
            .into_iter()
            .for_each(|session| clients.resume_postponed_one(session));
    }
}

/// Begins the turn if it has come.
pub fn accept_turn(core: &mut Core) {
    let Core { env, shared, clients, blocked, coordinator, .. } = core;
    if !coordinator.has_turn
        && !coordinator.awaiting_turn.is_empty()
        && shared.turns.claims().is_granted(env.index())
    {
        coordinator.begin_turn(clients);
        blocked.retry_postponed();
    }
}

/// Passes the turn on, if this core has it. The clients that have waited must have had their chance.
#[inline]
pub fn end_turn(core: &mut Core) {
    let Core { env, shared, mesh, clients, coordinator, .. } = core;
    if !coordinator.misses.is_empty() && coordinator.awaiting_turn.is_empty() {
        // The others have answered, and the requests that needed them have gone through the gates instead.
        coordinator.misses.retain(|core, _| coordinator.late.contains(core));
    }
    if !mem::take(&mut coordinator.has_turn) {
        return;
    }
    coordinator
        .spare
        .drain(..)
        .for_each(|core| env.process().coordinator_lock().dismiss(core, || mesh.wake(core)));
    let mut claims = shared.turns.claims();
    claims.end(env.index(), |next| mesh.send(next, || Message::Turn));
    if !coordinator.awaiting_turn.is_empty() && claims.ask(env.index(), &coordinator.wanted) {
        coordinator.begin_turn(clients);
    }
}
