//! What the cores know of each other's memory, without a lock.
//!
//! Each core publishes its memory and an [`Offer`] of keys. A core that finds the process over the limit *charges* the
//! core with the best offer: that one then has a *debt*, which it pays by evicting. Debts count as freed already, so
//! that several cores do not ask for the same bytes.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64};

/// What a core could evict.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Offer {
    /// The score of its best candidate (see `pool`). The highest of the process goes first.
    pub score: u64,
    /// The number of its keys, and of those with an expiry. Both are 0 while it must not evict.
    pub keys: u64,
    pub expiring: u64,
}

impl Offer {
    /// The score of deleted keys that are not freed yet.
    pub const GARBAGE: u64 = u64::MAX;
    /// The score of a core that has not looked at its keys. It does when it is charged.
    pub const UNKNOWN: u64 = u64::MAX - 1;
}

/// What one core has published. It has cache lines of its own.
#[derive(Default)]
#[repr(align(128))]
struct Account {
    used: AtomicU64,
    counted: AtomicI64,
    debt: AtomicI64,
    offer: [AtomicU64; 3],
}

/// See the module documentation. All sizes are in bytes.
#[repr(align(128))]
pub struct SharedMemory {
    /// The memory of all cores that counts toward `maxmemory`, less their debts.
    balance: AtomicI64,
    /// The number of charges so far.
    charges: AtomicU64,
    /// Whether a core is loading a second set of keys.
    has_second_copy: AtomicBool,
    accounts: Box<[Account]>,
}

impl SharedMemory {
    pub fn new(cores: usize) -> SharedMemory {
        let (balance, charges, has_second_copy) = Default::default();
        SharedMemory {
            balance,
            charges,
            has_second_copy,
            accounts: (0..cores).map(|_| Account::default()).collect(),
        }
    }

    fn of(&self, core: u16) -> &Account {
        &self.accounts[usize::from(core)]
    }

    /// The sum of the `used_memory` that the siblings of `core` have published.
    pub fn used_by_siblings(&self, core: u16) -> u64 {
        let siblings = (0..).zip(&self.accounts).filter(|(other, _)| *other != core);
        siblings.map(|(_, account): (u16, _)| account.used.load(Relaxed)).sum()
    }

    /// The memory that counts toward `maxmemory` on the cores that have no garbage.
    pub(super) fn counted_without_garbage(&self) -> i64 {
        let accounts =
            self.accounts.iter().filter(|account| account.offer[0].load(Relaxed) != Offer::GARBAGE);
        accounts.map(|account| account.counted.load(Relaxed)).sum()
    }

    /// Publishes the memory of `core`, and clears `paid` bytes of its debt.
    pub(super) fn publish(&self, core: u16, used: u64, counted: i64, paid: i64) {
        let account = self.of(core);
        account.used.store(used, Relaxed);
        account.debt.fetch_sub(paid, Relaxed);
        self.balance.fetch_add(counted - account.counted.swap(counted, Relaxed) + paid, Relaxed);
    }

    #[inline]
    pub(super) fn balance(&self) -> i64 {
        self.balance.load(Relaxed)
    }

    pub(super) fn offer(&self, core: u16) -> Offer {
        let [score, keys, expiring] = self.of(core).offer.each_ref().map(|field| field.load(Relaxed));
        Offer { score, keys, expiring }
    }

    pub(super) fn set_offer(&self, core: u16, Offer { score, keys, expiring }: Offer) {
        // With nothing to evict, each request comes here and then reads all offers. A store would take their cache lines away.
        let fields = self.of(core).offer.iter().zip([score, keys, expiring]);
        fields
            .filter(|(field, value)| field.load(Relaxed) != *value)
            .for_each(|(field, value)| field.store(value, Relaxed));
    }

    pub(super) fn debt(&self, core: u16) -> i64 {
        self.of(core).debt.load(Relaxed)
    }

    /// Adds to the debt of `core`. Returns whether it had none, so that it must be told.
    pub(super) fn charge(&self, core: u16, bytes: i64) -> bool {
        self.charges.fetch_add(1, Relaxed);
        self.balance.fetch_sub(bytes, Relaxed);
        self.of(core).debt.fetch_add(bytes, Relaxed) == 0
    }

    pub(super) fn charges(&self) -> u64 {
        self.charges.load(Relaxed)
    }

    /// Takes the turn to load a second set of keys beside the first, unless another core has it.
    pub fn begin_second_copy(&self) -> Option<SecondCopy<'_>> {
        (!self.has_second_copy.swap(true, Relaxed)).then(|| SecondCopy(self))
    }

    pub fn has_second_copy(&self) -> bool {
        self.has_second_copy.load(Relaxed)
    }
}

/// The turn from [`SharedMemory::begin_second_copy`], until it is dropped.
pub struct SecondCopy<'a>(&'a SharedMemory);

impl Drop for SecondCopy<'_> {
    fn drop(&mut self) {
        self.0.has_second_copy.store(false, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_debt_counts_as_freed_until_it_is_cleared() {
        let shared = SharedMemory::new(3);
        for (core, bytes) in [(0, 1), (1, 50), (2, 300), (1, 20)] {
            shared.publish(core, bytes, bytes as i64, 0);
        }
        assert_eq!([0, 1, 2].map(|core| shared.used_by_siblings(core)), [320, 301, 21]);
        assert_eq!((shared.charge(2, 30), shared.charge(2, 30), shared.balance()), (true, false, 261));
        shared.publish(2, 290, 290, 60);
        assert_eq!((shared.debt(2), shared.balance()), (0, 311));
    }

    #[test]
    fn one_core_at_a_time_has_a_second_copy() {
        let shared = SharedMemory::new(2);
        let turn = shared.begin_second_copy();
        assert!(turn.is_some() && shared.begin_second_copy().is_none() && shared.has_second_copy());
        drop(turn);
        assert!(shared.begin_second_copy().is_some());
    }
}
