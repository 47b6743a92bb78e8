//! What belongs to a core, but is kept in variables of its thread. A coordinator that visits the core takes it along.
//!
//! Timers and operations of the ring are not among it: only tasks use them, and no task runs during a visit. Wakers work from
//! any thread.

use store::slab;

use crate::executor::Spawned;
use crate::{allocator, log};

/// The count of a core's memory, its heap of small blocks, its name in the log, and the tasks that a visitor has started.
pub struct Locals {
    held_bytes: isize,
    slab: slab::Share,
    log: log::Identity,
    spawned: Spawned,
}

impl Locals {
    /// Takes those of the calling thread away while `work` runs.
    pub(super) fn lend(work: impl FnOnce(&mut Locals)) {
        let (slab, spawned) = (slab::Share::default(), Spawned::default());
        let mut locals = Locals { held_bytes: 0, slab, log: log::Identity::default(), spawned };
        locals.swap();
        work(&mut locals);
        locals.swap();
        // What `work` has allocated.
        allocator::add_held_bytes(locals.held_bytes);
        locals.spawned.start();
    }

    /// Makes these those of the calling thread while `work` runs.
    pub(super) fn enter(&mut self, work: impl FnOnce()) {
        self.swap();
        self.spawned.collect(work);
        self.swap();
    }

    fn swap(&mut self) {
        self.held_bytes = allocator::replace_own_count(self.held_bytes);
        self.slab.swap();
        self.log.swap();
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    struct Lent<'a>(&'a mut Locals);

    // SAFETY: the test starts no task, and its thread waits while the other one has the locals.
    unsafe impl Send for Lent<'_> {}

    #[test]
    fn what_a_visitor_allocates_counts_for_the_lender_and_is_in_its_heap() {
        let before = slab::allocated_bytes();
        Locals::lend(|locals| {
            let lent = Lent(locals);
            let visit = move || {
                let lent = lent;
                lent.0.enter(|| _ = slab::alloc(64));
                assert_eq!((slab::allocated_bytes(), slab::page_bytes()), (0, 0));
            };
            thread::scope(|scope| scope.spawn(visit).join().unwrap());
        });
        assert_eq!(slab::allocated_bytes(), before + 64);
        assert!(slab::page_bytes() > 0);
    }
}
