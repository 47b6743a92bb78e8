//! A page: 64 KiB of blocks of one size class. The header is found from the address of any block.
//!
//! ```text
//! 64 KiB boundary
//! +--------+-------+-------+-------+-----
//! | header | block | block | block | ...      blocks from `bump` on have never been used
//! +--------+-------+-------+-------+-----
//! ```
//! The owner's fields are `Cell`s: only the thread that owns the heap accesses them. Other threads access
//! only the atomics, the fields that never change, and the blocks they hold.

use std::cell::Cell;
use std::ptr::{self, NonNull};
use std::sync::atomic::{AtomicPtr, AtomicU32, Ordering};

use super::class::Class;
use super::heap::Heap;
use super::pool;

/// Size and alignment of a page.
pub(super) const PAGE_BYTES: usize = 64 << 10;
const HEADER: usize = size_of::<Page>();

/// A free block, with a link to the next one.
pub(super) struct Block {
    next: *mut Block,
}

/// The header of a page. It is only accessed through references into the page itself.
#[repr(C, align(64))]
pub(super) struct Page {
    owner: &'static Heap,
    class: Class,
    /// Whether the page is in a list of its heap. Pages known to be full are not.
    pub(super) listed: Cell<bool>,
    /// Whether that is the list of pages to be emptied, from which nothing is allocated.
    pub(super) is_evacuated: Cell<bool>,
    /// Number of blocks in use, including those on the remote list. Only the owner writes it.
    used: AtomicU32,
    /// Offset of the first block that has never been used.
    bump: Cell<u32>,
    size: u32,
    free: Cell<*mut Block>,
    /// Neighbours in the heap's list.
    pub(super) next: Cell<Option<PageRef>>,
    pub(super) previous: Cell<Option<PageRef>>,
    /// Blocks freed by other threads.
    remote: AtomicPtr<Block>,
    /// The next page in the heap's pending list.
    next_pending: AtomicPtr<Page>,
}

// The header fills exactly one cache line. So blocks are aligned to the largest power of two, up to 64, that
// divides their size.
const _: () = assert!(HEADER == super::class::MAX_ALIGN);

/// A reference to a live page. The page stays alive because its owner has it, or because the caller has a block of it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct PageRef(NonNull<Page>);

impl std::ops::Deref for PageRef {
    type Target = Page;

    #[inline]
    fn deref(&self) -> &Page {
        // SAFETY: the page exists, which is an invariant of the type, and only shared references to its
        // header are made.
        unsafe { self.0.as_ref() }
    }
}

impl PageRef {
    /// Takes a page from the pool and makes it an empty page of this class.
    pub(super) fn new(owner: &'static Heap, class: Class) -> PageRef {
        let page: NonNull<Page> = pool::take().cast();
        let header = Page {
            owner,
            class,
            listed: Cell::new(false),
            is_evacuated: Cell::new(false),
            used: AtomicU32::new(0),
            bump: Cell::new(HEADER as u32),
            size: class.size() as u32,
            free: Cell::new(ptr::null_mut()),
            next: Cell::new(None),
            previous: Cell::new(None),
            remote: AtomicPtr::new(ptr::null_mut()),
            next_pending: AtomicPtr::new(ptr::null_mut()),
        };
        // SAFETY: the page is new, large enough and aligned.
        unsafe { page.write(header) };
        PageRef(page)
    }

    /// The page that contains a block.
    ///
    /// # Safety
    /// The block came from [`PageRef::pop`] and has not been freed.
    #[inline]
    pub(super) unsafe fn of_block(block: NonNull<u8>) -> PageRef {
        let start = block.as_ptr().map_addr(|address| address & !(PAGE_BYTES - 1));
        // SAFETY: this is the start of the page that contains the block, which is never address 0.
        PageRef(unsafe { NonNull::new_unchecked(start.cast()) })
    }

    /// Returns an unused page to the pool.
    ///
    /// # Safety
    /// The caller is the owner, and the page is not used afterwards.
    pub(super) unsafe fn return_to_pool(self) {
        debug_assert!(self.is_unused() && !self.listed.get());
        // SAFETY: no block is in use or on the remote list, so no other thread can access the page.
        unsafe { pool::give_back(self.0.cast()) };
    }

    /// Allocates a block; `None` if the page is full. Only for the owner.
    #[inline]
    pub(super) fn pop(self) -> Option<NonNull<u8>> {
        let block = match NonNull::new(self.free.get()) {
            Some(block) => {
                // SAFETY: a block on the free list contains a link, and no other code uses it.
                self.free.set(unsafe { block.as_ref() }.next);
                block.cast()
            }
            None => {
                let (bump, end) = (self.bump.get(), self.bump.get() + self.size);
                if end as usize > PAGE_BYTES {
                    return None;
                }
                self.bump.set(end);
                // SAFETY: the offset is within the page.
                unsafe { self.0.cast::<u8>().add(bump as usize) }
            }
        };
        self.set_used(self.used() + 1);
        Some(block)
    }

    /// Frees a block. Only for the owner.
    ///
    /// # Safety
    /// The block belongs to this page and is not used afterwards.
    #[inline]
    pub(super) unsafe fn push(self, block: NonNull<u8>) {
        let block: NonNull<Block> = block.cast();
        // SAFETY: the block is free. It has at least 8 bytes for the link and is aligned to 8.
        unsafe { block.write(Block { next: self.free.get() }) };
        self.free.set(block.as_ptr());
        self.set_used(self.used() - 1);
    }

    /// Frees a block from a thread that is not the owner.
    ///
    /// # Safety
    /// The block belongs to this page and is not used afterwards.
    pub(super) unsafe fn push_remote(self, block: NonNull<u8>) {
        let (owner, block) = (self.owner, block.cast::<Block>().as_ptr());
        let mut head = self.remote.load(Ordering::Relaxed);
        loop {
            // SAFETY: the block belongs to this thread until the exchange below succeeds.
            unsafe { block.write(Block { next: head }) };
            // After the exchange succeeds, this block no longer keeps the page alive. Only the thread that
            // put the first block on the list may access the page after that: the owner reads the remote list
            // only of pending pages, and it is this thread that makes the page pending.
            match self.remote.compare_exchange_weak(head, block, Ordering::AcqRel, Ordering::Relaxed) {
                Ok(_) => break,
                Err(now) => head = now,
            }
        }
        if head.is_null() {
            owner.push_pending(self);
        }
    }

    /// Frees the blocks on the remote list and returns the next pending page. Only for the owner, and only
    /// for a page from the pending list.
    pub(super) fn collect(self) -> Option<PageRef> {
        // Read the link before the exchange, because the page may become pending again right after it. This
        // order is why both this exchange and the one in `push_remote` need acquire and release.
        let next = NonNull::new(self.next_pending.load(Ordering::Relaxed)).map(PageRef);
        let mut block = NonNull::new(self.remote.swap(ptr::null_mut(), Ordering::AcqRel));
        while let Some(free) = block {
            // SAFETY: a block on the remote list is free, belongs to this page and contains a link.
            unsafe {
                block = NonNull::new(free.as_ref().next);
                self.push(free.cast());
            }
        }
        next
    }

    /// Links `next` behind this page in the pending list.
    pub(super) fn set_next_pending(self, next: *mut Page) {
        self.next_pending.store(next, Ordering::Relaxed);
    }

    #[inline]
    pub(super) fn as_ptr(self) -> *mut Page {
        self.0.as_ptr()
    }

    /// Converts a pointer from the pending list.
    ///
    /// # Safety
    /// The pointer came from [`PageRef::as_ptr`] and the page still exists.
    pub(super) unsafe fn from_ptr(page: *mut Page) -> Option<PageRef> {
        NonNull::new(page).map(PageRef)
    }
}

impl Page {
    #[inline]
    pub(super) fn owner(&self) -> &'static Heap {
        self.owner
    }

    #[inline]
    pub(super) fn class(&self) -> Class {
        self.class
    }

    /// Number of blocks in use.
    #[inline]
    pub(super) fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed) as usize
    }

    #[inline]
    fn set_used(&self, used: usize) {
        self.used.store(used as u32, Ordering::Relaxed);
    }

    /// Whether enough blocks are free that moving the others gains something.
    pub(super) fn is_sparse(&self) -> bool {
        self.used() * 8 <= self.capacity() * 7
    }

    /// Number of blocks that fit.
    pub(super) fn capacity(&self) -> usize {
        (PAGE_BYTES - HEADER) / self.size as usize
    }

    #[inline]
    pub(super) fn is_unused(&self) -> bool {
        self.used() == 0
    }
}
