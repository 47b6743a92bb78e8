//! The heap of a thread: a list of pages with free blocks for each size class.
//!
//! A heap belongs to one thread at a time and is never freed. When its thread ends, the heap and its pages
//! wait until another thread takes them over. Other threads can still free blocks into it meanwhile. So the
//! owner of a page never changes, and every block always has an owner.

use std::cell::Cell;
use std::ptr::{self, NonNull};
use std::sync::Mutex;
use std::sync::PoisonError;
use std::sync::atomic::{AtomicPtr, Ordering};

use super::class::{CLASS_COUNT, Class};
use super::page::{Page, PageRef};

/// See the module documentation. Only the owning thread accesses fields other than `pending`.
pub(super) struct Heap {
    /// For each class, the first page that may have free blocks.
    pages: [Cell<Option<PageRef>>; CLASS_COUNT],
    /// The first of the pages of all classes that are being emptied.
    evacuated: Cell<Option<PageRef>>,
    /// Those of them that are empty: a stack, linked by `next`.
    emptied: Cell<Option<PageRef>>,
    /// Where a walk through the list of a class goes on.
    cursor: Cell<Option<PageRef>>,
    page_count: Cell<usize>,
    /// Pages with blocks freed by other threads: a stack, linked by `next_pending`.
    pending: AtomicPtr<Page>,
}

// SAFETY: only the thread that owns the heap accesses the cells, and ownership changes under a mutex or with a `Share`. Other
// threads access only the atomic field.
unsafe impl Sync for Heap {}

/// Heaps of threads that have ended.
static ORPHANS: Mutex<Vec<&'static Heap>> = Mutex::new(Vec::new());

thread_local! {
    /// This thread's heap. It has no destructor, so access is cheap and always possible.
    static HEAP: Cell<Option<&'static Heap>> = const { Cell::new(None) };
    /// Releases the heap when the thread ends.
    static GUARD: Guard = const { Guard };
}

struct Guard;

impl Drop for Guard {
    fn drop(&mut self) {
        if let Some(heap) = HEAP.take() {
            orphan(heap);
        }
    }
}

fn orphan(heap: &'static Heap) {
    ORPHANS.lock().unwrap_or_else(PoisonError::into_inner).push(heap);
}

/// Allocates a block of this class.
#[inline]
pub(super) fn alloc(class: Class) -> NonNull<u8> {
    if let Some(heap) = HEAP.get()
        && let Some(page) = heap.pages[class.index()].get()
        && let Some(block) = page.pop()
    {
        return block;
    }
    with_heap(|heap| heap.alloc_slow(class))
}

/// Frees a block, which may belong to another thread's heap.
///
/// # Safety
/// The block came from [`alloc`] and is not used afterwards.
#[inline]
pub(super) unsafe fn free(block: NonNull<u8>) {
    // SAFETY: the block belongs to this page. It is in use until it is pushed below, so the page exists.
    unsafe {
        let page = PageRef::of_block(block);
        match HEAP.get() {
            Some(heap) if ptr::eq(heap, page.owner()) => {
                page.push(block);
                if page.is_unused() || !page.listed.get() {
                    heap.update_page_list(page);
                }
            }
            _ => page.push_remote(block),
        }
    }
}

/// The heap of this thread, if it has one.
#[inline]
pub(super) fn own() -> Option<&'static Heap> {
    HEAP.get()
}

/// Gives this thread a heap that no thread has, or none, and returns the one that it had.
pub(super) fn replace_own(heap: Option<&'static Heap>) -> Option<&'static Heap> {
    HEAP.replace(heap)
}

/// Number of pages in this thread's heap.
pub(super) fn page_count() -> usize {
    HEAP.get().map_or(0, |heap| heap.page_count.get())
}

/// Collects blocks that other threads have freed.
pub(super) fn collect() {
    if let Some(heap) = HEAP.get() {
        heap.collect();
    }
}

/// Calls `use_it` with this thread's heap. Takes over or creates a heap if the thread has none.
#[cold]
fn with_heap<R>(use_it: impl FnOnce(&'static Heap) -> R) -> R {
    if let Some(heap) = HEAP.get() {
        return use_it(heap);
    }
    let orphan_heap = ORPHANS.lock().unwrap_or_else(PoisonError::into_inner).pop();
    let heap = orphan_heap.unwrap_or_else(|| Box::leak(Box::new(Heap::new())));
    // Another destructor of this thread may allocate after the guard's destructor. It then borrows a heap for
    // this one call.
    let guarded = GUARD.try_with(|_| HEAP.set(Some(heap))).is_ok();
    let result = use_it(heap);
    if !guarded {
        orphan(heap);
    }
    result
}

impl Heap {
    fn new() -> Heap {
        Heap {
            pages: [const { Cell::new(None) }; CLASS_COUNT],
            evacuated: Cell::new(None),
            emptied: Cell::new(None),
            cursor: Cell::new(None),
            page_count: Cell::new(0),
            pending: AtomicPtr::new(ptr::null_mut()),
        }
    }

    fn alloc_slow(&'static self, class: Class) -> NonNull<u8> {
        self.collect();
        while let Some(page) = self.pages[class.index()].get() {
            if let Some(block) = page.pop() {
                return block;
            }
            self.unlink(page);
        }
        let page = PageRef::new(self, class);
        self.page_count.set(self.page_count.get() + 1);
        self.link(page);
        page.pop().expect("a new page has room")
    }

    /// Updates the list after a block of `page` was freed. A page with free blocks goes into the list. An
    /// unused page returns to the pool, unless it is the only one in the list.
    fn update_page_list(&self, page: PageRef) {
        if !page.listed.get() {
            self.link(page);
        }
        let alone = page.next.get().is_none() && page.previous.get().is_none();
        if page.is_unused() && page.is_evacuated.get() {
            // Most become empty together at the end of a walk, and each release is a system call.
            self.unlink(page);
            page.next.set(self.emptied.replace(Some(page)));
        } else if page.is_unused() && !alone {
            self.unlink(page);
            self.release(page);
        }
    }

    /// Returns an unused page that is in no list to the pool.
    fn release(&self, page: PageRef) {
        self.page_count.set(self.page_count.get() - 1);
        // SAFETY: this thread owns the heap, and the page was just removed from it.
        unsafe { page.return_to_pool() };
    }

    /// Returns one of the evacuated pages that are empty to the pool. Returns false if there is none.
    pub(super) fn release_emptied(&self) -> bool {
        let Some(page) = self.emptied.get() else { return false };
        self.emptied.set(page.next.take());
        self.release(page);
        true
    }

    /// The head of the list in which `page` belongs.
    fn list_of(&self, page: PageRef) -> &Cell<Option<PageRef>> {
        if page.is_evacuated.get() { &self.evacuated } else { &self.pages[page.class().index()] }
    }

    fn link(&self, page: PageRef) {
        let first = self.list_of(page);
        page.listed.set(true);
        page.previous.set(None);
        page.next.set(first.get());
        if let Some(next) = first.replace(Some(page)) {
            next.previous.set(Some(page));
        }
    }

    fn unlink(&self, page: PageRef) {
        page.listed.set(false);
        let (previous, next) = (page.previous.take(), page.next.take());
        match previous {
            Some(previous) => previous.next.set(next),
            None => self.list_of(page).set(next),
        }
        if let Some(next) = next {
            next.previous.set(previous);
        }
        if self.cursor.get() == Some(page) {
            self.cursor.set(next);
        }
    }

    /// Begins a walk through the pages with free blocks of the class with this index. Pages may come and go during it.
    pub(super) fn begin_walk(&self, class: usize) {
        self.cursor.set(self.pages[class].get());
    }

    /// The next page of that walk.
    pub(super) fn walk(&self) -> Option<PageRef> {
        self.cursor.get().inspect(|page| self.cursor.set(page.next.get()))
    }

    /// Stops allocating from a page of that walk.
    pub(super) fn evacuate(&self, page: PageRef) {
        self.unlink(page);
        page.is_evacuated.set(true);
        self.update_page_list(page);
    }

    /// Allocates from one of the evacuated pages again. Returns false if there is none.
    pub(super) fn reopen_page(&self) -> bool {
        let Some(page) = self.evacuated.get() else { return false };
        self.unlink(page);
        page.is_evacuated.set(false);
        self.link(page);
        true
    }

    /// Tells the owner, from another thread, that the page's remote list has blocks.
    pub(super) fn push_pending(&self, page: PageRef) {
        let mut head = self.pending.load(Ordering::Relaxed);
        loop {
            page.set_next_pending(head);
            match self.pending.compare_exchange_weak(
                head,
                page.as_ptr(),
                Ordering::Release,
                Ordering::Relaxed,
            ) {
                Ok(_) => return,
                Err(now) => head = now,
            }
        }
    }

    fn collect(&self) {
        if self.pending.load(Ordering::Relaxed).is_null() {
            return;
        }
        // SAFETY: a pending page has blocks on its remote list, so it exists.
        let mut pending = unsafe { PageRef::from_ptr(self.pending.swap(ptr::null_mut(), Ordering::Acquire)) };
        while let Some(page) = pending {
            pending = page.collect();
            self.update_page_list(page);
        }
    }
}
