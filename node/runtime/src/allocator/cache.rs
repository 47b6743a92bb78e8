//! Keeps the small blocks that a core has just freed, and hands them out again first.
//!
//! mimalloc goes through a whole page before it reuses a block, so nearly each short-lived one would miss the CPU cache.
//!
//! A block of another thread is not kept. It could become a part of a key, and stay on another NUMA node for good.

use std::alloc::{GlobalAlloc, Layout, handle_alloc_error};
use std::cell::Cell;
use std::ptr::{self, NonNull};

use mimalloc::MiMalloc;
use mimalloc::sys::mi_thread_id_of;

/// The size classes of mimalloc up to 1 KiB, in words.
const WORDS: [u8; 21] = [1, 2, 4, 6, 8, 10, 12, 14, 16, 20, 24, 28, 32, 40, 48, 56, 64, 80, 96, 112, 128];
const WORD: usize = 8;

/// The memory that a core keeps of each class, in bytes.
const KEPT_BYTES: usize = 4096;

/// A size class: an index of [`WORDS`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Class(u8);

/// The class for each number of words.
static CLASSES: [Class; 129] = {
    let (mut classes, mut words, mut class) = ([Class(0); _], 0, 0);
    while words < classes.len() {
        class += (words > WORDS[class as usize] as usize) as u8;
        (classes[words], words) = (Class(class), words + 1);
    }
    classes
};

/// The kept blocks of one class. Each begins with the address of the next.
struct List {
    first: Cell<*mut u8>,
    /// The bytes that it may still take.
    room: Cell<usize>,
}

thread_local! {
    static LISTS: [List; WORDS.len()] =
        const { [const { List { first: Cell::new(ptr::null_mut()), room: Cell::new(KEPT_BYTES) } }; _] };
    /// The ID that mimalloc has for this thread, while that keeps blocks.
    static KEEPER: Cell<Option<usize>> = const { Cell::new(None) };
}

impl Class {
    /// The class of a block, if it is a small one.
    #[inline]
    pub(super) fn of(size: usize, align: usize) -> Option<Class> {
        CLASSES.get(size.div_ceil(WORD)).copied().filter(|_| align <= WORD)
    }

    /// Every block of this class is allocated with this layout, so each can stand for any other.
    #[inline]
    pub(super) fn layout(self) -> Layout {
        Layout::array::<u64>(WORDS[usize::from(self.0)].into()).expect("it is small")
    }

    #[inline]
    fn take(self) -> Option<*mut u8> {
        LISTS.with(|lists| {
            let List { first, room } = &lists[usize::from(self.0)];
            let block = Some(first.get()).filter(|block| !block.is_null())?;
            // SAFETY: `free` has written that address there, and only the list has had the block since.
            first.set(unsafe { block.cast::<*mut u8>().read() });
            room.update(|room| room + self.layout().size());
            Some(block)
        })
    }

    /// A block, or null if there is no memory.
    #[inline]
    pub(super) fn alloc(self) -> *mut u8 {
        // SAFETY: the layout has a size.
        self.take().unwrap_or_else(|| unsafe { MiMalloc.alloc(self.layout()) })
    }

    /// # Safety
    /// The block is from [`Class::alloc`] of this class, on any thread, and is not used any more.
    #[inline]
    pub(super) unsafe fn free(self, block: *mut u8) {
        LISTS.with(|lists| {
            let List { first, room } = &lists[usize::from(self.0)];
            // SAFETY: by the caller's guarantee, the block has this layout, which has room for an address.
            unsafe {
                let is_own = |_: &usize| KEEPER.get() == Some(mi_thread_id_of(block.cast()));
                let Some(left) = room.get().checked_sub(self.layout().size()).filter(is_own) else {
                    return MiMalloc.dealloc(block, self.layout());
                };
                block.cast::<*mut u8>().write(first.replace(block));
                room.set(left);
            }
        })
    }
}

/// Frees the blocks that this thread has kept, and sets whether it keeps any from now on. Returns whether it did so far.
/// They are not freed when a thread ends, so only a core turns this on.
pub fn cache_blocks(is_on: bool) -> bool {
    for class in (0..WORDS.len() as u8).map(Class) {
        while let Some(block) = class.take() {
            // SAFETY: it was allocated with this layout, and has left the list.
            unsafe { MiMalloc.dealloc(block, class.layout()) }
        }
    }
    KEEPER.replace(is_on.then(own_id)).is_some()
}

/// mimalloc tells only the thread of a block. A small one that it has just handed out is in a page of the caller.
fn own_id() -> usize {
    let layout = Class(0).layout();
    // SAFETY: the layout has a size, and the block is live in between.
    unsafe {
        let block =
            NonNull::new(MiMalloc.alloc(layout)).unwrap_or_else(|| handle_alloc_error(layout)).as_ptr();
        let id = mi_thread_id_of(block.cast());
        MiMalloc.dealloc(block, layout);
        id
    }
}

/// Runs `work`, which moves blocks out of their pages. Each would otherwise get the place that the one before it has left.
pub fn uncached<T>(work: impl FnOnce() -> T) -> T {
    let (was_on, result) = (cache_blocks(false), work());
    cache_blocks(was_on);
    result
}

#[cfg(test)]
mod tests {
    use std::cmp::Reverse;

    use super::*;

    /// How many of so many freed blocks of `size` bytes the thread keeps.
    fn kept(size: usize, count: usize) -> usize {
        let class = Class::of(size, 1).unwrap();
        // SAFETY: each block is freed once, in its class.
        let free = |blocks: Vec<_>| blocks.into_iter().for_each(|block| unsafe { class.free(block) });
        let blocks = Vec::from_iter((0..count).map(|_| class.alloc()));
        free(blocks.clone());
        let again = Vec::from_iter(std::iter::from_fn(|| class.take()));
        assert!(again.is_sorted_by_key(|block| Reverse(blocks.iter().position(|one| one == block))));
        let kept = again.len();
        free(again);
        kept
    }

    #[test]
    fn a_small_block_is_as_large_as_mimalloc_would_make_it() {
        for size in 1..=1024 {
            assert_eq!(Class::of(size, 8).unwrap().layout().size(), mimalloc::good_size(size), "{size}");
        }
        assert!(Class::of(1025, 8).is_none() && Class::of(16, 16).is_none());
    }

    #[test]
    fn only_a_core_keeps_blocks_and_only_a_few() {
        assert_eq!(kept(100, 5), 0);
        cache_blocks(true);
        assert_eq!([kept(100, 5), kept(100, 50), kept(1024, 6)], [5, 4096 / 112, 4]);
        assert_eq!(uncached(|| kept(100, 5)), 0);
        assert_eq!(kept(100, 5), 5);
        cache_blocks(false);
    }

    #[test]
    fn a_block_of_another_thread_is_not_kept() {
        let class = Class::of(100, 8).unwrap();
        let block = class.alloc().expose_provenance();
        let is_kept = std::thread::spawn(move || {
            cache_blocks(true);
            // SAFETY: it is of this class, and is freed once.
            unsafe { class.free(ptr::with_exposed_provenance_mut(block)) };
            class.take().is_some()
        });
        assert!(!is_kept.join().unwrap());
    }
}
