//! The part of `std::sync` that the checked code uses, on top of loom.
//!
//! Loom treats a `SeqCst` load as little more than `Acquire`. It would report lost wake-ups that cannot happen, where
//! each of two threads sets a flag and then reads that of the other. A fence at each access would prevent that, but
//! loom's fences order all memory, which would hide real faults. So [`atomic::Atomic`] adds only the missing rule: a
//! `SeqCst` load does not return a value that a `SeqCst` store has replaced. The tests below show that this takes
//! `SeqCst` on both sides, and that it orders no other memory.

pub use std::sync::PoisonError;

pub use loom::sync::{Mutex, MutexGuard};

pub mod atomic {
    use std::marker::PhantomData;
    pub use std::sync::atomic::Ordering;
    use std::sync::atomic::Ordering::{Acquire, Relaxed, Release, SeqCst};

    pub use loom::sync::atomic::{AtomicI32, AtomicPtr};

    pub type AtomicBool = Atomic<bool>;
    pub type AtomicU8 = Atomic<u8>;
    pub type AtomicU64 = Atomic<u64>;

    /// A value that no atomic of a model has.
    const UNUSED: u64 = u64::MAX;

    /// A type that fits into an [`Atomic`].
    pub trait Bits: Into<u64> {
        fn from_bits(bits: u64) -> Self;
    }

    impl Bits for bool {
        fn from_bits(bits: u64) -> bool {
            bits != 0
        }
    }

    impl Bits for u8 {
        fn from_bits(bits: u64) -> u8 {
            bits as u8
        }
    }

    impl Bits for u64 {
        fn from_bits(bits: u64) -> u64 {
            bits
        }
    }

    #[derive(Default)]
    pub struct Atomic<T> {
        bits: loom::sync::atomic::AtomicU64,
        /// Loom does not see this flag. It switches threads only before an operation of its own, so the flag changes
        /// in one step with `bits`.
        last_store_is_seq_cst: std::sync::atomic::AtomicBool,
        value: PhantomData<T>,
    }

    impl<T: Bits> Atomic<T> {
        pub fn load(&self, order: Ordering) -> T {
            let needs_newest = || order == SeqCst && self.last_store_is_seq_cst.load(Relaxed);
            if !needs_newest() {
                let bits = self.bits.load(order);
                // Another thread may have stored just before the load.
                if !needs_newest() {
                    return T::from_bits(bits);
                }
            }
            // An exchange that fails reads the newest value and writes nothing.
            T::from_bits(self.bits.compare_exchange(UNUSED, UNUSED, Acquire, Acquire).unwrap_err())
        }

        pub fn store(&self, value: T, order: Ordering) {
            // Loom leaves plain stores of different threads unordered, so that none of them would be the newest.
            self.stored(self.bits.swap(value.into(), if order == SeqCst { Release } else { order }), order);
        }

        pub fn swap(&self, value: T, order: Ordering) -> T {
            self.stored(self.bits.swap(value.into(), order), order)
        }

        pub fn compare_exchange(&self, old: T, new: T, success: Ordering, failure: Ordering) -> Result<T, T> {
            let exchanged = self.bits.compare_exchange(old.into(), new.into(), success, failure);
            exchanged.map(|previous| self.stored(previous, success)).map_err(T::from_bits)
        }

        pub fn fetch_or(&self, value: T, order: Ordering) -> T {
            self.stored(self.bits.fetch_or(value.into(), order), order)
        }

        fn stored(&self, previous: u64, order: Ordering) -> T {
            self.last_store_is_seq_cst.store(order == SeqCst, Relaxed);
            T::from_bits(previous)
        }
    }
}

mod tests {
    use std::sync::Arc;
    use std::sync::atomic::Ordering::{self, Acquire, Relaxed, Release, SeqCst};

    use loom::thread;

    use super::atomic::AtomicBool;

    /// Whether `first` and `second`, which run at once on three flags, both return true in some interleaving.
    fn can_both_hold(
        first: impl Fn(&[AtomicBool; 3]) -> bool + Send + Sync + 'static,
        second: impl Fn(&[AtomicBool; 3]) -> bool + Copy + Send + Sync + 'static,
    ) -> bool {
        let seen = Arc::new(std::sync::atomic::AtomicBool::new(false));
        let sees = seen.clone();
        crate::explore(3, move || {
            let flags = Arc::new(<[AtomicBool; 3]>::default());
            let theirs = flags.clone();
            let other = thread::spawn(move || second(&theirs));
            sees.fetch_or(first(&flags) & other.join().unwrap(), Relaxed);
        });
        seen.load(Relaxed)
    }

    /// Sets one flag, and returns whether another one seems not to be set.
    fn misses(own: &AtomicBool, store: Ordering, other: &AtomicBool, load: Ordering) -> bool {
        own.store(true, store);
        !other.load(load)
    }

    #[test]
    fn two_threads_can_miss_each_other_unless_all_accesses_are_seq_cst() {
        for (store, load) in [(SeqCst, SeqCst), (Release, SeqCst), (SeqCst, Acquire)] {
            let can_miss = can_both_hold(
                move |[a, b, _]| misses(a, store, b, load),
                |[a, b, _]| misses(b, SeqCst, a, SeqCst),
            );
            assert_eq!(can_miss, (store, load) != (SeqCst, SeqCst), "{store:?}, {load:?}");
        }
    }

    #[test]
    fn seq_cst_orders_no_other_memory() {
        let writes = |[data, a, b]: &[AtomicBool; 3]| {
            data.store(true, Relaxed);
            a.load(SeqCst);
            b.store(true, Relaxed);
            true
        };
        assert!(can_both_hold(writes, |[data, a, b]| b.load(Relaxed) && misses(a, SeqCst, data, Relaxed)));
    }
}
