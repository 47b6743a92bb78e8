//! Blocking pops and XREADGROUP on keys of several cores, without the coordinator lock.
//!
//! The command *searches* its keys in their order, from owner to owner, and leaves a copy of its wait at each key that is
//! missing. From then on, a write of that key serves it at once. So when it finds a later key, or that key is written,
//! the earlier ones are still missing, and the owner may pop by itself. The wait and its copies share a [`WaitClaim`], which
//! only one core can take: to pop, or to end the wait for another reason.
//!
//! XREADGROUP first runs as a cross-core transaction, because it reads all its streams or none. If it then waits, the other
//! streams have nothing new when one is written, so its owner reads just that.
//!
//! A core that cannot tell or cannot promise leaves the command to a cross-core transaction, like any cross-core wait.

use std::sync::Arc;
use std::sync::atomic::AtomicU8;
use std::sync::atomic::Ordering::SeqCst;

use base::key_slot;
use base::probe::{self, Mark};
use bytes::Bytes;
use runtime::allocator;
use smallvec::SmallVec;
use store::DbIndex;

use crate::blocking::Blocked;
use crate::blocking::serve::run_again;
use crate::command::Demand;
use crate::coordinator::Cores;
use crate::core::Core;
use crate::core::message::Message;
use crate::exec::admission;
use crate::process::CoreState;
use crate::process::session::SessionId;
use crate::writes::{in_database, key_exists};

const SEARCHING: u8 = 0;
const WAITING: u8 = 1;
const NEEDS_TRANSACTION: u8 = 2;
const TAKEN: u8 = 3;

/// The right to end a wait. Any core may be the last to drop it, so its memory is counted on none.
#[derive(Clone)]
pub struct WaitClaim(Option<Arc<AtomicU8>>);

impl WaitClaim {
    fn new() -> WaitClaim {
        WaitClaim(Some(allocator::uncounted(|| Arc::new(AtomicU8::new(SEARCHING)))))
    }

    fn state(&self) -> &AtomicU8 {
        self.0.as_ref().expect("it is not dropped")
    }

    /// Whether the command has yet to look at some of its keys.
    pub fn is_searching(&self) -> bool {
        self.state().load(SeqCst) == SEARCHING
    }

    pub fn is_taken(&self) -> bool {
        self.state().load(SeqCst) == TAKEN
    }

    /// Ends the search.
    pub fn settle(&self) {
        self.state().fetch_max(WAITING, SeqCst);
    }

    /// From now on, no owner of a key may serve the wait alone.
    pub fn leave_to_transactions(&self) {
        self.state().fetch_max(NEEDS_TRANSACTION, SeqCst);
    }

    /// Returns false if another core has taken it.
    pub fn take(&self) -> bool {
        self.state().swap(TAKEN, SeqCst) != TAKEN
    }

    /// The same for an owner that has not looked at the other keys. Fails with the state that forbids that.
    fn take_alone(&self) -> Result<u8, u8> {
        self.state().try_update(SeqCst, SeqCst, |state| (state < NEEDS_TRANSACTION).then_some(TAKEN))
    }
}

impl Drop for WaitClaim {
    fn drop(&mut self) {
        allocator::uncounted(|| self.0 = None);
    }
}

/// A command on its way to the owner of its next key.
pub struct Search {
    /// A copy of its wait.
    wait: Blocked,
    /// The core of each key.
    owners: Cores,
    /// The number of keys that were missing.
    passed: usize,
}

impl Blocked {
    /// Gives a wait that a cross-core transaction begins a claim, if it is for new entries of a consumer group.
    pub fn claimable(mut self) -> Blocked {
        self.claim = self.shared_group().map(|_| WaitClaim::new());
        self
    }
}

/// The first of `keys` that exists.
pub fn first_existing<'a, K: AsRef<[u8]>>(core: &mut Core, db: DbIndex, keys: &'a [K]) -> Option<&'a [u8]> {
    in_database(core, db, |core| keys.iter().map(K::as_ref).find(|key| key_exists(core, key)))
}

/// Keeps the wait of a client of this core, whose first keys are here and missing, and searches the others at their `owners`.
pub fn begin_search(core: &mut Core, mut wait: Blocked, owners: &[u16]) {
    let (session, passed) = (wait.context.session, wait.keys().len());
    wait.claim = Some(WaitClaim::new());
    core.blocked.add_home(wait, owners);
    core.update_event_recording();
    go_on(core, session, owners, passed);
}

fn go_on(core: &mut Core, session: SessionId, owners: &[u16], passed: usize) {
    let Some(wait) = core.blocked.get(session) else { return };
    let Some(next) = owners.get(passed) else { return wait.claim().into_iter().for_each(WaitClaim::settle) };
    core.mesh.send(*next, || {
        Message::Search(Box::new(Search { wait: wait.copied(), owners: owners.into(), passed }))
    });
}

/// Looks at the next keys of a search, which should be on this core.
pub fn continue_search(core: &mut Core, Search { wait, owners, passed }: Search) {
    let (session, own) = (wait.context.session, core.env.index());
    let Some(claim) = wait.claim().filter(|claim| claim.is_searching()).cloned() else { return };
    let end = passed + owners[passed..].iter().take_while(|core| **core == own).count();
    let keys = core.blocked.own_keys(&wait.all_keys(), &owners[..end]);
    core.blocked.set_keys(wait, keys);
    core.update_event_recording();
    match try_pop(core, session, None) {
        Pop::Done => {}
        Pop::Nothing => return go_on(core, session, &owners, end),
        Pop::NeedsLock => {
            probe::mark(Mark::SearchNeedsLock);
            claim.settle();
            core.blocked.make_due(session);
        }
    }
    core.serve_blocked();
}

/// What has come of [`try_pop`].
pub(super) enum Pop {
    /// The wait has ended, here or elsewhere.
    Done,
    /// No key of it exists here.
    Nothing,
    /// It takes a cross-core transaction to tell.
    NeedsLock,
}

fn may_pop(core: &Core, wait: &Blocked) -> bool {
    // The pieces of a held core come before the transaction, and the next one must not find what is due to this client.
    let is_ahead = core.mesh.gates().is_running_piece() && !core.coordinator.is_open();
    wait.claim().is_some()
        && (is_ahead || !core.coordinator.in_transaction())
        && !core.env.process().any_core(CoreState::HoldsWrites)
        // The command would find keys that have expired.
        && !core.data.is_replaying()
        && admission::check_owner(core, Demand::resumed(wait.command), false).is_ok()
        && wait.keys().iter().all(|key| core.admits_writes_in(key_slot(key)))
}

/// Serves a cross-core wait from its keys on this core, of which it may have `accepted` one.
pub(super) fn try_pop(core: &mut Core, session: SessionId, accepted: Option<&[u8]>) -> Pop {
    let Some(wait) = core.blocked.get(session) else { return Pop::Done };
    if !may_pop(core, wait) {
        return Pop::NeedsLock;
    }
    let (db, own_keys) = (wait.context.db, SmallVec::<Bytes, 4>::from(wait.keys()));
    let stream = accepted.filter(|_| wait.is_xreadgroup());
    // The key may have been due for an earlier wait of its client.
    if stream.is_some_and(|stream| !own_keys.iter().any(|own| own == stream)) {
        return Pop::NeedsLock;
    }
    let Some(key) = stream.or_else(|| first_existing(core, db, &own_keys)) else { return Pop::Nothing };
    let Some(wait) = core.blocked.get(session) else { return Pop::Done };
    // The command runs with all its keys, so it must not find a leftover of an earlier one that is elsewhere. And a queued
    // transaction may have filled that key, of which a third core may have told already.
    let is_in_doubt = |other: &[u8]| {
        let slot = key_slot(other);
        !core.cluster.serves(slot)
            && (core.data.keys().total_in_slot(slot) > 0
                || core
                    .cluster
                    .serving_sibling(slot)
                    .is_none_or(|core_index| core.mesh.gates().may_fill(core_index, slot)))
    };
    if wait.all_keys().into_iter().take_while(|other| stream.is_some() || *other != key).any(is_in_doubt) {
        return Pop::NeedsLock;
    }
    match wait.claim().map(WaitClaim::take_alone) {
        Some(Ok(_)) => {
            probe::mark(Mark::ClaimIsTakenToPop);
            run_again(core, session, Some(key_slot(key)));
            Pop::Done
        }
        Some(Err(TAKEN)) => Pop::Done,
        _ => Pop::NeedsLock,
    }
}
