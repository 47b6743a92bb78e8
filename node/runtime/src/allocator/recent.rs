//! Gives a core the small blocks that it has just freed.
//!
//! mimalloc hands out all other blocks of a page first, and returns a block to the thread that has allocated it. So each
//! temporary buffer and each message would begin with a cache miss.

use std::cell::Cell;
use std::ptr::null_mut;

use libmimalloc_sys::{mi_free, mi_malloc};

/// The largest block that is kept.
pub(super) const SIZE_MAX: usize = 1024;
const CLASSES: usize = class_of(SIZE_MAX).0 + 1;

/// How many blocks of each class are kept.
const KEPT: u8 = 16;

/// For each class: a list of free blocks, linked by their first words, and how many more it takes.
struct Lists {
    first: [Cell<*mut u8>; CLASSES],
    room: [Cell<u8>; CLASSES],
}

thread_local! {
    static LISTS: Lists = const {
        Lists { first: [const { Cell::new(null_mut()) }; CLASSES], room: [const { Cell::new(0) }; CLASSES] }
    };
}

/// The number and the block size of the class for `size` bytes. The sizes are those of mimalloc.
#[inline]
pub(super) const fn class_of(size: usize) -> (usize, usize) {
    if size <= 8 {
        return (0, 8);
    }
    let shift = ((size - 1) | 64).ilog2() as usize - 2;
    let steps = ((size - 1) >> shift) + 1;
    (steps + 4 * (shift - 4), steps << shift)
}

/// A block of the class for `size`, or null.
#[inline]
pub(super) fn alloc(size: usize) -> *mut u8 {
    let (class, size) = class_of(size);
    LISTS.with(|Lists { first, room }| {
        let block = first[class].get();
        if block.is_null() {
            // SAFETY: takes a number only.
            return unsafe { mi_malloc(size).cast() };
        }
        // SAFETY: the list owns the block, and `free` has written its link.
        first[class].set(unsafe { block.cast::<*mut u8>().read() });
        room[class].set(room[class].get() + 1);
        block
    })
}

/// Frees a block.
///
/// # Safety
/// It is a block of mimalloc with the size of that class, from any thread, and no longer in use.
#[inline]
pub(super) unsafe fn free(block: *mut u8, size: usize) {
    let (class, _) = class_of(size);
    // SAFETY: the caller gives up a block of mimalloc, which has the size and the alignment of a word at least.
    LISTS.with(|Lists { first, room }| unsafe {
        let Some(rest) = room[class].get().checked_sub(1) else { return mi_free(block.cast()) };
        room[class].set(rest);
        block.cast::<*mut u8>().write(first[class].replace(block));
    });
}

/// Frees the blocks that this thread has kept, and sets whether it keeps further ones. A thread that does so must not end.
pub fn keep_recent_blocks(keeps: bool) {
    LISTS.with(|Lists { first, room }| {
        room.iter().for_each(|room| room.set(if keeps { KEPT } else { 0 }));
        for first in first {
            while !first.get().is_null() {
                // SAFETY: the list owns the block, and its link is read before it is freed.
                unsafe { mi_free(first.replace(first.get().cast::<*mut u8>().read()).cast()) };
            }
        }
    });
}

#[cfg(test)]
mod tests {
    use libmimalloc_sys::mi_good_size;

    use super::*;

    #[test]
    fn the_classes_are_those_of_mimalloc() {
        for size in 2..=SIZE_MAX {
            let ((before, size_before), (class, block)) = (class_of(size - 1), class_of(size));
            // SAFETY: takes a number only.
            assert_eq!(block, unsafe { mi_good_size(size) });
            assert_eq!(class, before + usize::from(block > size_before));
        }
    }

    #[test]
    fn a_limited_number_of_blocks_comes_back_with_the_last_one_first() {
        keep_recent_blocks(true);
        let blocks = [100; 2 * KEPT as usize].map(alloc);
        // SAFETY: each block is freed once.
        blocks.iter().for_each(|block| unsafe { free(*block, 100) });
        let again = [112; KEPT as usize].map(alloc);
        assert!(again.iter().eq(blocks[..again.len()].iter().rev()));
        // SAFETY: as above.
        again.iter().for_each(|block| unsafe { free(*block, 112) });
        keep_recent_blocks(false);
        LISTS.with(|lists| assert!(lists.first.iter().all(|first| first.get().is_null())));
    }
}
