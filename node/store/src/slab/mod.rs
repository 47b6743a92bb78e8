//! Memory allocator for small objects: entries, members, fields, the cells of hash tables, and values of Lua.
//!
//! General allocators have only a few size classes per doubling. An entry of 88 bytes takes 96 or 112 bytes,
//! which wastes about a tenth of all memory. The size classes here are 8 bytes apart (`class`). Larger
//! objects go to the global allocator, where rounding hardly matters.
//!
//! Each thread has its own `heap` of 64 KiB pages (`page`), and each page holds blocks of one class.
//! Allocating and freeing take a few instructions and no atomic operations. But the table of a slot may move
//! to another core and be freed there. A thread that does not own the page puts the block on the page's
//! remote list, and the owner collects these blocks when it next runs out of memory. Empty pages return to
//! the process-wide `pool`, which returns their memory to the kernel. A heap outlives its thread; the next
//! new thread takes it over.
//!
//! A single block keeps its whole page in memory. So sparse pages are emptied from time to time: `evacuation` chooses
//! them, and the owners of blocks ask a `mover` which ones to copy.
//! ```text
//! thread: heap -- class 0: page, page       pool: empty pages <- chunks of 4 MiB from the kernel
//!              |- class 1: page
//!              `- pending: own pages with blocks freed by other threads
//! ```

mod class;
mod evacuation;
mod heap;
mod mover;
mod page;
mod pool;
#[cfg(test)]
mod tests;

use std::alloc::{Layout, handle_alloc_error};
use std::cell::Cell;
use std::ptr::NonNull;
use std::sync::LazyLock;

use class::Class;
pub use evacuation::Evacuation;
pub use mover::{IsSparse, Mover};

/// Size and alignment of a cache line in bytes.
const LINE: usize = class::MAX_ALIGN;
/// Alignment of every allocation.
const ALIGN: usize = 8;

thread_local! {
    /// Bytes allocated minus bytes freed by this thread.
    static ALLOCATED: Cell<isize> = const { Cell::new(0) };
}

/// The heap of a thread with its count, while the thread does not have them. The default is that of a new thread.
#[derive(Default)]
pub struct Share(Option<&'static heap::Heap>, isize);

impl Share {
    /// Exchanges it with that of the calling thread. So a heap still has one user at a time.
    pub fn swap(&mut self) {
        *self = Share(heap::replace_own(self.0), ALLOCATED.replace(self.1));
    }
}

/// Whether small blocks also come from the global allocator. A memory checker knows only the blocks of `malloc`, so it
/// would not see a use after free or an overrun within a page. Release builds do not have this switch.
#[inline]
fn uses_malloc() -> bool {
    static IS_SET: LazyLock<bool> = LazyLock::new(|| std::env::var_os("SLAB_USES_MALLOC").is_some());
    cfg!(debug_assertions) && *IS_SET
}

/// Allocates `size` bytes, which must not be 0. The address is a multiple of 8.
#[inline]
pub fn alloc(size: usize) -> NonNull<u8> {
    alloc_aligned(size, ALIGN)
}

/// Allocates `count` cache lines, at least one, aligned to cache lines.
#[inline]
pub fn alloc_lines(count: usize) -> NonNull<u8> {
    alloc_aligned(count * LINE, LINE)
}

/// `align` must be [`ALIGN`], or [`LINE`] if `size` is a multiple of it. Blocks are aligned to the largest
/// power of two, up to [`LINE`], that divides their size.
#[inline]
fn alloc_aligned(size: usize, align: usize) -> NonNull<u8> {
    debug_assert!(size > 0);
    match Class::of(size) {
        Some(class) => {
            ALLOCATED.set(ALLOCATED.get() + class.size() as isize);
            if uses_malloc() { alloc_large(size, align) } else { heap::alloc(class) }
        }
        None => alloc_large(size, align),
    }
}

/// Frees memory from [`alloc`], on any thread. `size` may differ from the allocated size if both round up to
/// the same multiple of 8.
///
/// # Safety
/// `pointer` came from `alloc` with such a size, and is not used afterwards.
#[inline]
pub unsafe fn free(pointer: NonNull<u8>, size: usize) {
    // SAFETY: guaranteed by the caller.
    unsafe { free_aligned(pointer, size, ALIGN) }
}

/// Frees memory from [`alloc_lines`] with the same count, on any thread.
///
/// # Safety
/// `pointer` came from `alloc_lines` with this count, and is not used afterwards.
#[inline]
pub unsafe fn free_lines(pointer: NonNull<u8>, count: usize) {
    // SAFETY: guaranteed by the caller.
    unsafe { free_aligned(pointer, count * LINE, LINE) }
}

/// # Safety
/// `pointer` came from `alloc_aligned` with the same alignment, and with a size that rounds up to the same multiple
/// of 8. It is not used afterwards.
#[inline]
unsafe fn free_aligned(pointer: NonNull<u8>, size: usize, align: usize) {
    if let Some(class) = Class::of(size) {
        ALLOCATED.set(ALLOCATED.get() - class.size() as isize);
        if !uses_malloc() {
            // SAFETY: the caller guarantees that this is a block of this class from the heap of some thread.
            return unsafe { heap::free(pointer) };
        }
    }
    // SAFETY: the caller guarantees that `alloc_large` returned it for the same layout.
    unsafe { std::alloc::dealloc(pointer.as_ptr(), large_layout(size, align)) }
}

/// The memory that an allocation of `size` bytes takes. Beyond the size classes this is an estimate: general
/// allocators have about four sizes per doubling.
pub fn footprint(size: usize) -> usize {
    match Class::of(size.max(1)) {
        Some(class) => class.size(),
        None => size.next_multiple_of(1 << ((size - 1).ilog2() - 2)),
    }
}

/// Bytes allocated minus bytes freed by this thread, rounded up to the size classes. Excludes memory from the
/// global allocator. The value is negative on a thread that frees memory of other threads; only the sum over
/// all threads is the memory in use.
pub fn allocated_bytes() -> isize {
    ALLOCATED.get()
}

/// Total size in bytes of the pages in this thread's heap, used or not.
pub fn page_bytes() -> usize {
    heap::page_count() * page::PAGE_BYTES
}

/// Collects blocks that other threads have freed. Allocations do this when needed. A thread that does not
/// allocate for long should call this from time to time, so that empty pages are returned.
pub fn collect() {
    heap::collect();
}

fn large_layout(size: usize, align: usize) -> Layout {
    Layout::from_size_align(class::rounded(size), align).expect("sizes are far below isize::MAX")
}

#[cold]
fn alloc_large(size: usize, align: usize) -> NonNull<u8> {
    let layout = large_layout(size, align);
    // SAFETY: the size is not 0.
    NonNull::new(unsafe { std::alloc::alloc(layout) }).unwrap_or_else(|| handle_alloc_error(layout))
}
