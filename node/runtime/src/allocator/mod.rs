//! The global allocator: mimalloc, with a count of the bytes that each thread holds.
//!
//! `used_memory` and `maxmemory` need an exact value at any time. A sum over clients, tables and values once a second
//! would be late and incomplete. So each allocation is counted when it is made, with the size that the allocator
//! reserves for it. Each core is a thread, so a counter per thread is a counter per core and needs no atomics. The
//! slab for small entries (`store::slab`) gets its pages from the kernel and has its own counter.
//!
//! mimalloc fills its pages in a random order. A run of the simulator must repeat exactly, so it never looks at them.
//!
//! `cache` keeps freed blocks for reuse.

mod cache;

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;
use std::hint::black_box;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicIsize, Ordering};

use base::probe;
use mimalloc::MiMalloc;
use mimalloc::sys::mi_unsafe_heap_page_is_under_utilized;

pub use self::cache::{cache_blocks, uncached};
use crate::allocator::cache::Class;
use crate::mapped;

thread_local! {
    static HELD: Cell<isize> = const { Cell::new(0) };
}

/// Bytes shared by all cores.
static SHARED: AtomicIsize = AtomicIsize::new(0);

/// mimalloc with counting.
pub struct Allocator;

/// The bytes this thread has allocated minus those it has freed. This is negative on a thread that frees memory of
/// other threads. Only the sum over all threads is the memory in use.
pub fn held_bytes() -> isize {
    HELD.get() + store::slab::allocated_bytes()
}

/// Transfers the count of this thread's memory to another thread: sets it to zero and returns it, for
/// [`add_held_bytes`] on the other thread.
pub fn take_held_bytes() -> isize {
    let bytes = held_bytes();
    HELD.set(HELD.get() - bytes);
    bytes
}

/// Adds `bytes` from [`take_held_bytes`] of another thread to this thread's count. A negative number transfers memory
/// back.
#[inline]
pub fn add_held_bytes(bytes: isize) {
    HELD.set(HELD.get() + bytes);
}

/// Replaces this thread's count, without that of the slab, and returns the old one.
pub(crate) fn replace_own_count(bytes: isize) -> isize {
    HELD.replace(bytes)
}

/// Moves `bytes` from this thread's count to that of all cores. The thread that frees the memory must reverse this
/// with a negative number.
pub fn move_to_shared(bytes: isize) {
    add_held_bytes(-bytes);
    SHARED.fetch_add(bytes, Ordering::Relaxed);
}

/// Bytes shared by all cores.
pub fn shared_bytes() -> isize {
    SHARED.load(Ordering::Relaxed)
}

/// Runs `make` and returns its result with the bytes it allocated.
pub fn measure_allocation<T>(make: impl FnOnce() -> T) -> (T, isize) {
    let before = held_bytes();
    let made = make();
    (made, held_bytes() - before)
}

/// Runs `work` without changing this thread's count. Memory that any thread may be the one to free belongs to none: it
/// must be allocated and freed in here.
pub fn uncounted<T>(work: impl FnOnce() -> T) -> T {
    let (result, bytes) = measure_allocation(work);
    add_held_bytes(-bytes);
    result
}

/// Runs `work`, and counts what it allocates and frees as shared by all cores.
pub fn shared<T>(work: impl FnOnce() -> T) -> T {
    let (result, bytes) = measure_allocation(work);
    if bytes != 0 {
        move_to_shared(bytes);
    }
    result
}

/// Whether the block at `address` is in a page of mimalloc that defragmentation should empty.
///
/// # Safety
/// The address is within a live allocation. mimalloc accepts one that is not its own.
pub unsafe fn is_sparse(address: *const u8) -> bool {
    const USED_PERCENT_MAX: usize = 80;
    if probe::is_installed() {
        return false;
    }
    // SAFETY: the live block keeps its page alive, of which only the header is read.
    unsafe {
        mi_unsafe_heap_page_is_under_utilized(
            std::ptr::null_mut(),
            address.cast_mut().cast(),
            USED_PERCENT_MAX,
        )
    }
}

/// Takes back the blocks of this thread that others have freed, so that their pages can become free.
pub fn collect() {
    collect_pages(false);
}

/// Does the same, and returns the free pages of all threads to the system. This can take long.
pub fn purge() {
    collect_pages(true);
}

fn collect_pages(of_all_threads: bool) {
    store::slab::collect();
    if !probe::is_installed() {
        uncached(|| mimalloc::collect(of_all_threads));
    }
}

/// Whether [`Allocator`] is the global allocator. It is in the server and its simulator, but not in unit tests or the fuzzer.
static IS_GLOBAL: LazyLock<bool> = LazyLock::new(|| {
    // The compiler may otherwise drop the allocation, or assume that it leaves the count alone.
    let before = black_box(HELD.get());
    let _block = black_box(Vec::<u8>::with_capacity(black_box(1)));
    HELD.get() != before
});

/// The bytes that were counted for `buffer`. In a program with another global allocator, none were.
#[inline]
pub fn bytes_of<T>(buffer: &Vec<T>) -> isize {
    let size = buffer.capacity() * size_of::<T>();
    if *IS_GLOBAL && size > 0 { counted_size(size, align_of::<T>()) } else { 0 }
}

/// Where a block comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    Small(Class),
    Mimalloc,
    /// It is a mapping of its own.
    Mapped,
}

impl Source {
    #[inline]
    fn of(size: usize, align: usize) -> Source {
        match Class::of(size, align) {
            Some(class) => Source::Small(class),
            // No page is smaller than 4 KiB.
            None if size >= mapped::MIN && align <= 4096 => Source::Mapped,
            None => Source::Mimalloc,
        }
    }
}

/// The bytes that a block counts for: its size class. A block that has a large alignment or was resized can be somewhat
/// larger. That is left out, because it depends on the address, and the simulator must repeat a run exactly.
#[inline]
fn counted_size(size: usize, align: usize) -> isize {
    (match Source::of(size, align) {
        Source::Small(class) => class.layout().size(),
        Source::Mimalloc => mimalloc::good_size(size),
        Source::Mapped => size,
    }) as isize
}

/// Counts that `block` has grown by `bytes`, unless that has failed.
#[inline]
fn count(block: *mut u8, bytes: isize) -> *mut u8 {
    if !block.is_null() {
        add_held_bytes(bytes);
    }
    block
}

// SAFETY: every call is passed on to the `Source` of its layout. Counting allocates nothing, and a constant
// thread-local without a destructor is usable during the whole life of a thread.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let (size, align) = (layout.size(), layout.align());
        let block = match Source::of(size, align) {
            Source::Small(class) => class.alloc(),
            // SAFETY: the caller guarantees a valid layout.
            Source::Mimalloc => unsafe { MiMalloc.alloc(layout) },
            Source::Mapped => mapped::alloc(size),
        };
        count(block, counted_size(size, align))
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        let (size, align) = (layout.size(), layout.align());
        let block = match Source::of(size, align) {
            // SAFETY: that layout has a size.
            Source::Small(class) => unsafe { MiMalloc.alloc_zeroed(class.layout()) },
            // SAFETY: the caller guarantees a valid layout.
            Source::Mimalloc => unsafe { MiMalloc.alloc_zeroed(layout) },
            Source::Mapped => mapped::alloc(size),
        };
        count(block, counted_size(size, align))
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        let (size, align) = (layout.size(), layout.align());
        add_held_bytes(-counted_size(size, align));
        // SAFETY: the caller guarantees a live block of this layout.
        unsafe {
            match Source::of(size, align) {
                Source::Small(class) => class.free(block),
                Source::Mimalloc => MiMalloc.dealloc(block, layout),
                Source::Mapped => mapped::free(block, size),
            }
        }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        let (size, align) = (layout.size(), layout.align());
        let source = Source::of(size, align);
        // SAFETY: the caller guarantees a live block of this layout and a valid new size. If this fails, the old block stays live.
        unsafe {
            let resized = match source {
                _ if source != Source::of(new_size, align) => return move_block(block, layout, new_size),
                Source::Small(_) => return block,
                Source::Mimalloc => MiMalloc.realloc(block, layout, new_size),
                Source::Mapped => mapped::realloc(block, size, new_size),
            };
            count(resized, counted_size(new_size, align) - counted_size(size, align))
        }
    }
}

/// Changes the size of a block by copying it.
///
/// # Safety
/// As for [`GlobalAlloc::realloc`].
unsafe fn move_block(block: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
    // SAFETY: the caller guarantees a live block of this layout and a valid new size.
    unsafe {
        let new = Allocator.alloc(Layout::from_size_align_unchecked(new_size, layout.align()));
        if !new.is_null() {
            new.copy_from_nonoverlapping(block, layout.size().min(new_size));
            Allocator.dealloc(block, layout);
        }
        new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_blocks_of_another_allocator_are_not_looked_at() {
        assert_eq!(bytes_of(&vec![0u8; 100]), 0);
    }

    #[test]
    fn the_count_of_a_block_does_not_depend_on_its_address() {
        let layout = Layout::from_size_align(384, 256).unwrap();
        // SAFETY: the layout has a size, and each block is freed with it.
        let blocks: Vec<_> =
            (0..50).map(|_| measure_allocation(|| unsafe { Allocator.alloc(layout) })).collect();
        assert!(blocks.iter().all(|(_, bytes)| *bytes == 384), "{blocks:?}");
        // SAFETY: see above.
        blocks.into_iter().for_each(|(block, _)| unsafe { Allocator.dealloc(block, layout) });
    }

    #[test]
    fn a_resized_block_counts_like_a_new_one() {
        for (size, new_size) in [
            (9, 16),
            (100, 200),
            (1000, 10),
            (2000, 1000),
            (100, 5000),
            (5000, 70_000),
            (8192, 7168),
            (1 << 20, 3 << 20),
            (3 << 20, 2 << 20),
        ] {
            let [layout, new_layout] = [size, new_size].map(|size| Layout::from_size_align(size, 8).unwrap());
            // SAFETY: the layouts have a size, and each block is freed with its last one.
            unsafe {
                let resized =
                    measure_allocation(|| Allocator.realloc(Allocator.alloc(layout), layout, new_size));
                let new = measure_allocation(|| Allocator.alloc(new_layout));
                assert_eq!(resized.1, new.1, "from {size} to {new_size}");
                assert_eq!(new.1 as usize, mimalloc::usable_size(new.0), "{new_size}");
                [resized.0, new.0].into_iter().for_each(|block| Allocator.dealloc(block, new_layout));
            }
        }
    }

    #[test]
    fn what_comes_and_goes_is_counted() {
        let before = HELD.get();
        let mut layout = Layout::from_size_align(5000, 8).unwrap();
        // SAFETY: the calls follow the rules of GlobalAlloc: allocate, enlarge, and free with the current layout.
        unsafe {
            let mut pointer = Allocator.alloc(layout);
            pointer.add(4999).write(7);
            for size in [50_000, mapped::MIN, 3 * mapped::MIN + 1, mapped::MIN - 1, mapped::MIN + 1] {
                pointer = Allocator.realloc(pointer, layout, size);
                layout = Layout::from_size_align(size, 8).unwrap();
                pointer.add(size - 1).write(1);
                assert!((size..2 * size).contains(&((HELD.get() - before) as usize)));
                assert_eq!(pointer.add(4999).read(), 7);
            }
            Allocator.dealloc(pointer, layout);
        }
        assert_eq!(HELD.get(), before);
    }
}
