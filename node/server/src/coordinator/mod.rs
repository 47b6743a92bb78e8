//! Cross-core transactions: requests whose steps on several cores depend on each other, such as LMOVE, WATCH and scripts.
//!
//! A cross-core transaction runs on the core of its client, the *coordinator*. That core takes the coordinator lock
//! (`runtime::coordinator`) on the cores of its keys, or on all if these are unknown. It sends *jobs* to its siblings, and
//! holds each from its first job to the end. Keys change only by jobs on the state of the core that owns them, so snapshots,
//! WATCH, notifications and memory accounting work as for any command.
//!
//! - This file: the state of a core, as a coordinator and as a participant.
//! - `protocol`: begins and ends a transaction. `jobs` runs its jobs, and `shares` ties its logs together.
//! - `turns`: lets a core serve its other clients while some wait for the lock.
//!
//! `ingress::cross_core` runs the commands of clients this way, unless `ingress::queued` can do without holding a core.

mod jobs;
mod protocol;
mod shares;
#[cfg(test)]
mod tests;
mod turns;

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use base::Slot;
use runtime::clock::TscInstant;
pub use runtime::coordinator::CoreSet;
use smallvec::SmallVec;
use store::DbIndex;
pub use turns::{Turns, accept_turn, end_turn};

use crate::process::session::SessionId;

/// Numbers of cores.
pub type Cores = SmallVec<u16, 8>;

/// The cores among `cores`, each once and in ascending order.
pub fn distinct(cores: impl IntoIterator<Item = u16>) -> Cores {
    let mut cores: Cores = cores.into_iter().collect();
    cores.sort_unstable();
    cores.dedup();
    cores
}

/// Why a transaction could not get a further core.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Miss {
    /// Another coordinator has it.
    Taken,
    /// It is busy, and will say when to try again.
    Late,
}

/// The part of a core in cross-core transactions, its own and those of its siblings.
#[derive(Default)]
pub struct Coordinator {
    /// The commands that run now belong to a transaction of this core.
    is_open: bool,
    /// Since when this core has the coordinator lock.
    locked_at: Option<TscInstant>,
    /// The cores on which it has the lock.
    claim: CoreSet,
    miss: Option<Miss>,
    /// The siblings that were late and have not answered since.
    late: Cores,
    /// How often in a row each was, as long as a request waits for it.
    misses: BTreeMap<u16, u32>,
    /// The number of the last step of its transactions.
    step: u64,
    /// Its script is suspended, and the process counts it.
    is_suspended: bool,
    /// Its reply goes to a sibling, so this core's log has to wait for those of the others.
    ties_own_log: bool,
    has_turn: bool,
    /// It has given up waiting for the lock since the last run of the cron.
    lock_timed_out: bool,
    /// The cores that the clients need which await the turn.
    wanted: CoreSet,
    /// The clients that are postponed until this core has the turn. It has asked for that if there are any.
    awaiting_turn: BTreeSet<SessionId>,
    /// The siblings that have stayed for the further transactions of this turn.
    spare: Cores,
    /// The siblings that this core holds.
    held: Cores,
    /// Slots that any command of the transaction may use, with the cores that have confirmed this.
    owners: BTreeMap<Slot, u16>,
    /// The cores that have confirmed this for all slots that this core takes for theirs.
    trusted: Cores,
    /// The keys that the transaction has found on the source of their slot's migration. They stay there if it deletes them.
    unmoved_keys: BTreeSet<(DbIndex, Vec<u8>)>,
    /// The slot that it writes, where it may write only one.
    written_slot: Option<Slot>,
    /// The entry of a reply queue that waits for the files of the siblings, while the script is suspended.
    commit: Option<(SessionId, u32)>,
    ending: Option<shares::Ending>,
    /// This core runs the jobs of a sibling now.
    is_held: bool,
    /// This core has a batch open for the transaction of a sibling.
    has_batch: bool,
    /// Cores whose transactions this one has held back. They are told when to try again.
    postponed: BTreeSet<u16>,
}

impl Coordinator {
    /// Whether the commands that run now belong to a transaction that this core coordinates.
    #[inline]
    pub fn is_open(&self) -> bool {
        self.is_open
    }

    /// Whether this core has the coordinator lock. It keeps it while a script of its transaction is suspended.
    #[inline]
    pub fn has_lock(&self) -> bool {
        self.locked_at.is_some()
    }

    /// For how long it has had the lock, in nanoseconds.
    pub fn locked_ns(&self) -> u64 {
        self.locked_at.map_or(0, |since| since.elapsed_ns())
    }

    /// Whether it has the lock on the whole process.
    #[inline]
    pub fn has_all(&self) -> bool {
        self.claim == CoreSet::ALL
    }

    /// The same, and notes a miss if not.
    pub fn require_all(&mut self) -> bool {
        self.miss = (!self.has_all()).then_some(Miss::Taken);
        self.has_all()
    }

    /// Whether it has the lock for a transaction that must not be suspended, because a sibling may be waiting in mid-script.
    #[inline]
    pub fn is_brief(&self) -> bool {
        self.has_lock() && self.claim.is_brief()
    }

    /// Whether it has the lock on `core`.
    pub fn has_claimed(&self, core: u16) -> bool {
        self.claim.contains(core)
    }

    /// Why the last transaction could not get a core, if that has happened.
    pub fn miss(&self) -> Option<Miss> {
        self.miss
    }

    /// A sibling that may have been late has sent a message.
    pub fn note_answer(&mut self, core: u16) {
        self.late.retain(|late| *late != core);
    }

    /// Has the replies of this core wait until the open transaction is in the logs of all its cores.
    pub fn tie_own_log(&mut self) {
        self.ties_own_log = true;
    }

    /// Whether the reply of a suspended script waits for the end of its transaction.
    pub fn owes_commit(&self) -> bool {
        self.commit.is_some()
    }

    /// Whether this core runs the jobs of a sibling now.
    #[inline]
    pub fn is_held(&self) -> bool {
        self.is_held
    }

    /// Whether this core takes part in a transaction, its own or that of a sibling.
    #[inline]
    pub fn in_transaction(&self) -> bool {
        self.is_open || self.is_held
    }

    #[cfg(test)]
    pub fn hold_for_test(&mut self, is_held: bool) {
        self.is_held = is_held;
    }

    /// The core that has confirmed, in the open transaction, that any command may use `slot`.
    pub fn confirmed_owner(&self, slot: Slot) -> Option<u16> {
        self.owners.get(&slot).copied()
    }

    /// Whether `core` has confirmed that for all slots that this core takes for its own.
    #[inline]
    pub fn trusts(&self, core: u16) -> bool {
        self.trusted.contains(&core)
    }

    /// Notes such a core until the transaction ends or is suspended.
    pub fn trust(&mut self, core: u16) {
        self.trusted.push(core);
    }

    /// Notes owners of slots until the transaction ends or is suspended.
    pub fn confirm_owners(&mut self, owners: impl IntoIterator<Item = (Slot, u16)>) {
        self.owners.extend(owners);
    }

    /// Notes that MIGRATE had not moved `key` when the open transaction first used it.
    pub fn note_unmoved(&mut self, db: DbIndex, key: &[u8]) {
        self.unmoved_keys.insert((db, key.to_vec()));
    }

    pub fn is_unmoved(&self, db: DbIndex, key: &[u8]) -> bool {
        !self.unmoved_keys.is_empty() && self.unmoved_keys.contains(&(db, key.to_vec()))
    }

    /// Whether `slot` is the first for which this was asked in the open transaction.
    pub fn writes_only(&mut self, slot: Slot) -> bool {
        *self.written_slot.get_or_insert(slot) == slot
    }

    /// Notes that the transaction of the core `coordinator` has to wait for this one.
    pub fn postpone(&mut self, coordinator: u16) {
        self.postponed.insert(coordinator);
    }

    /// Tells the cores whose transactions this one has held back to try again.
    pub fn retry_postponed(&mut self, mut retry: impl FnMut(u16)) {
        for core in mem::take(&mut self.postponed) {
            retry(core);
        }
    }
}
