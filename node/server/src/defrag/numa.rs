//! Brings the keys of slots that have come from another NUMA node into the memory of this one.
//!
//! A page holds blocks of many slots, so the core copies them, and the kernel gives it pages of its own node. Large blocks
//! have pages of their own, which the kernel moves.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Instant;

use base::Slot;
use base::probe::{self, Mark};
use runtime::{allocator, cpus, executor};
use store::DefragWalk;
use store::slab::Mover;

use crate::core::Core;
use crate::defrag::must_wait;
use crate::scheduler::{BACKGROUND_SLICE, INTERVAL};

/// Starts that work if the sibling `from`, which had the `slots`, is on another node.
pub fn fetch_memory(core: &mut Core, from: u16, slots: Vec<Slot>) {
    let env = &core.env;
    let (node, theirs) = (env.location().numa_node(), env.process().cores()[usize::from(from)].numa_node());
    if let Some(node) = node.filter(|_| node != theirs || probe::limit(false, true)) {
        probe::mark(Mark::SlotMemoryFollows);
        core.spawn(move |core| fetch(core, slots, node));
    }
}

async fn fetch(core: Rc<RefCell<Core>>, slots: Vec<Slot>, node: usize) {
    let databases = core.borrow_mut().data.keys().in_use();
    let walks_of = |db| slots.iter().map(move |slot| (db, DefragWalk::of_slot(*slot)));
    let (mut walks, mut mover) = (databases.into_iter().flat_map(walks_of).peekable(), Mover::of_all());
    while walks.peek().is_some() {
        if must_wait(&core.borrow_mut()) {
            executor::sleep(INTERVAL).await;
            continue;
        }
        let start = Instant::now();
        allocator::uncached(|| {
            while start.elapsed() < BACKGROUND_SLICE
                && let Some((db, walk)) = walks.peek_mut()
            {
                let core = &mut *core.borrow_mut();
                let Core { data, .. } = core;
                if !data.keys_mut().of_mut(*db).is_some_and(|keys| keys.defragment(walk, &mut mover)) {
                    walks.next();
                }
            }
        });
        for block in mover.take_large_blocks() {
            executor::run_on_helper(move || cpus::move_memory(block, node)).await;
        }
        executor::yield_now().await;
    }
}
