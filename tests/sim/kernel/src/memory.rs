//! The heap that all processes of a run share, and whose code a thread is running.
//!
//! The kernel and the tasks allocate from the shared heap. It is mapped before the first process is forked, so it has the
//! same address in all of them, as the code has. It needs no lock, because only the thread with the baton uses it.

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;
use std::ptr::null_mut;
use std::sync::atomic::{AtomicPtr, Ordering::Relaxed};

/// The size of the shared heap. Only the pages that are used take memory.
const HEAP_BYTES: usize = 4 << 30;
const PAGE_BYTES: usize = 4096;

/// Whose code a thread is running.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// Code that is not simulated: the caller of a run, or a program's allocator.
    Real,
    /// A simulated program. Its calls to the C library go to the kernel.
    Program,
    /// The kernel or a task. It allocates from the shared heap.
    Kernel,
}

thread_local! {
    static MODE: Cell<Mode> = const { Cell::new(Mode::Real) };
}

/// The mode of this thread.
#[inline]
pub fn mode() -> Mode {
    MODE.get()
}

/// Runs `work` in another mode.
#[inline]
pub fn in_mode<T>(mode: Mode, work: impl FnOnce() -> T) -> T {
    let before = MODE.replace(mode);
    let result = work();
    MODE.set(before);
    result
}

/// The first page of the shared heap. The sizes of blocks are powers of two.
struct Heap {
    used: usize,
    /// For each size, a list of free blocks, each of which begins with the address of the next.
    free: [*mut u8; usize::BITS as usize],
}

static HEAP: AtomicPtr<Heap> = AtomicPtr::new(null_mut());

/// Makes the shared heap empty.
///
/// # Safety
/// No block of it is used afterwards.
pub unsafe fn reset_heap() {
    if HEAP.load(Relaxed).is_null() {
        let flags = libc::MAP_SHARED | libc::MAP_ANONYMOUS | libc::MAP_NORESERVE;
        // SAFETY: a new mapping at an address of the kernel's choice touches nothing that exists.
        let heap =
            unsafe { libc::mmap(null_mut(), HEAP_BYTES, libc::PROT_READ | libc::PROT_WRITE, flags, -1, 0) };
        assert!(heap != libc::MAP_FAILED, "the shared heap cannot be mapped");
        HEAP.store(heap.cast(), Relaxed);
    }
    // SAFETY: the mapping is writable, aligned to a page, and larger than `Heap`.
    unsafe { HEAP.load(Relaxed).write(Heap { used: PAGE_BYTES, free: [null_mut(); usize::BITS as usize] }) };
}

/// Whether `block` is in the shared heap.
#[inline]
pub fn is_shared(block: *const u8) -> bool {
    let heap = HEAP.load(Relaxed).addr();
    heap != 0 && block.addr().wrapping_sub(heap) < HEAP_BYTES
}

/// The logarithm of the size of a block for `layout`.
fn class(layout: Layout) -> usize {
    layout.size().max(layout.align()).max(16).next_power_of_two().ilog2() as usize
}

/// # Safety
/// The heap is mapped, and the caller has the baton.
unsafe fn allocate(layout: Layout) -> *mut u8 {
    let (start, class) = (HEAP.load(Relaxed), class(layout));
    // SAFETY: guaranteed by the caller. A free block holds a pointer, and a new one ends inside the mapping.
    unsafe {
        let heap = &mut *start;
        let block = heap.free[class];
        if !block.is_null() {
            heap.free[class] = block.cast::<*mut u8>().read();
            return block;
        }
        let at = heap.used.next_multiple_of(layout.align().max(16));
        heap.used = at + (1 << class);
        if heap.used > HEAP_BYTES || layout.align() > PAGE_BYTES {
            null_mut()
        } else {
            start.cast::<u8>().add(at)
        }
    }
}

/// The global allocator of a binary that contains the kernel. Programs get their memory from the allocator inside it.
pub struct Allocator<A>(pub A);

// SAFETY: a block is returned to the allocator that it came from, which its address tells. Only a thread with the baton
// is in the mode `Kernel`, or has a block of the shared heap to free. `A` runs in the mode `Real`, so it keeps the baton.
unsafe impl<A: GlobalAlloc> GlobalAlloc for Allocator<A> {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: see above; the caller guarantees a valid layout.
        unsafe {
            if mode() == Mode::Kernel {
                allocate(layout)
            } else {
                in_mode(Mode::Real, || self.0.alloc(layout))
            }
        }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: as in `alloc`; a block that is not null has the size of the layout.
        unsafe {
            if mode() != Mode::Kernel {
                return in_mode(Mode::Real, || self.0.alloc_zeroed(layout));
            }
            let block = allocate(layout);
            if !block.is_null() {
                block.write_bytes(0, layout.size());
            }
            block
        }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the caller guarantees a live block of this layout. One of the shared heap has room for a pointer.
        unsafe {
            if !is_shared(block) {
                return in_mode(Mode::Real, || self.0.dealloc(block, layout));
            }
            let first = &mut (*HEAP.load(Relaxed)).free[class(layout)];
            block.cast::<*mut u8>().write(*first);
            *first = block;
        }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: the caller guarantees a live block of this layout and a valid size. Both blocks have the copied bytes.
        unsafe {
            if !is_shared(block) {
                return in_mode(Mode::Real, || self.0.realloc(block, layout, size));
            }
            let wanted = Layout::from_size_align_unchecked(size, layout.align());
            if class(wanted) == class(layout) {
                return block;
            }
            let new = allocate(wanted);
            if !new.is_null() {
                new.copy_from_nonoverlapping(block, layout.size().min(size));
                self.dealloc(block, layout);
            }
            new
        }
    }
}
