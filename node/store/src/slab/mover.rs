//! Tells the owners of blocks which ones defragmentation wants moved. The owner copies the block and frees the old one.

use std::mem;
use std::ops::Range;
use std::ptr::{self, NonNull};

use base::shared::Shared;
use bytes::Bytes;

use super::class::Class;
use super::page::{PAGE_BYTES, PageRef};
use super::{heap, uses_malloc};

/// Larger blocks stay: a copy would delay clients, and the allocator has few of them in a page.
const MOVED_MAX: usize = 256 << 10;

/// See [`Mover::wants_index`].
const REBUILT_MAX: usize = 256;

/// The number of passes in which the pages of other threads are emptied. A page is free only at the end of its pass, and
/// until then its blocks take memory twice.
const PASSES: usize = 8;

/// So many bytes of these pages are not worth another pass.
const AT_ONCE_BYTES: usize = 256 << 10;

/// Whether the global allocator has the block with this address in a sparse page.
///
/// # Safety
/// The address is within a live allocation.
pub type IsSparse = unsafe fn(*const u8) -> bool;

/// See the module documentation.
#[derive(Default)]
pub struct Mover {
    /// `None` if every block is moved.
    is_sparse: Option<IsSparse>,
    /// The number of blocks that were moved.
    pub hits: u64,
    /// The number of blocks that could stay.
    pub misses: u64,
    /// If every block is to be moved: the addresses of those that were too large.
    large: Vec<Range<usize>>,
    pass: usize,
    /// The bytes that this pass has met in the pages of later ones.
    early_bytes: usize,
    /// Blocks have left the pages of another thread, which stay in memory until that [collects](super::collect) them.
    pub has_left_foreign: bool,
}

impl Mover {
    /// A mover that asks `is_sparse` about the blocks of the global allocator.
    pub fn new(is_sparse: IsSparse) -> Mover {
        Mover { is_sparse: Some(is_sparse), ..Mover::of_all() }
    }

    /// A mover that wants every block moved.
    pub fn of_all() -> Mover {
        Mover::default()
    }

    /// The addresses of the blocks that [`Mover::of_all`] has left alone since the last call, because of their size.
    pub fn take_large_blocks(&mut self) -> Vec<Range<usize>> {
        mem::take(&mut self.large)
    }

    /// Ends a pass over all blocks. Returns whether another is needed.
    pub fn end_pass(&mut self) -> bool {
        self.pass += 1;
        mem::take(&mut self.early_bytes) > AT_ONCE_BYTES
    }

    /// Whether to move a block of the slab.
    ///
    /// # Safety
    /// `block` is live, and came from [`super::alloc`] or [`super::alloc_lines`] with this size.
    pub(crate) unsafe fn wants(&mut self, block: NonNull<u8>, size: usize) -> bool {
        if Class::of(size).is_none() || uses_malloc() {
            // SAFETY: guaranteed by the caller.
            return unsafe { self.wants_global(block.as_ptr(), size) };
        }
        // SAFETY: the caller guarantees a live block, and one of this size is in a page.
        let page = unsafe { PageRef::of_block(block) };
        let is_own = heap::own().is_some_and(|heap| ptr::eq(heap, page.owner()));
        let is_moved = self.is_sparse.is_none()
            || if is_own { page.is_evacuated.get() } else { self.wants_foreign(page, size) };
        self.has_left_foreign |= is_moved && !is_own;
        self.count(is_moved)
    }

    /// The same for one that has come with its slot from another thread, which cannot empty the `page` by itself.
    fn wants_foreign(&mut self, page: PageRef, size: usize) -> bool {
        if !page.is_sparse() {
            return false;
        }
        // By the address, so that all threads with blocks in a page leave it at about the same time.
        if page.as_ptr().addr() / PAGE_BYTES % PASSES <= self.pass {
            return true;
        }
        self.early_bytes += size;
        self.early_bytes <= AT_ONCE_BYTES
    }

    /// # Safety
    /// `block` is within a live allocation, unless `size` is 0.
    unsafe fn wants_global(&mut self, block: *const u8, size: usize) -> bool {
        if size > MOVED_MAX && self.is_sparse.is_none() {
            self.large.push(block.addr()..block.addr() + size);
        }
        // SAFETY: guaranteed by the caller.
        self.count(
            (1..=MOVED_MAX).contains(&size)
                && self.is_sparse.is_none_or(|is_sparse| unsafe { is_sparse(block) }),
        )
    }

    /// Whether to move the allocation of the global allocator that holds `value`.
    pub(crate) fn wants_value<T: ?Sized>(&mut self, value: &T) -> bool {
        // SAFETY: a reference points into a live allocation.
        unsafe { self.wants_global(ptr::from_ref(value).cast(), size_of_val(value)) }
    }

    /// Whether to rebuild a collection of the standard library with these `items`. That cannot be done in steps, so a
    /// large one stays.
    pub(crate) fn wants_index<'a, T: 'a>(&mut self, mut items: impl ExactSizeIterator<Item = &'a T>) -> bool {
        items.len() <= REBUILT_MAX && items.next().is_some_and(|first| self.wants_value(first))
    }

    fn count(&mut self, is_moved: bool) -> bool {
        *if is_moved { &mut self.hits } else { &mut self.misses } += 1;
        is_moved
    }

    /// Moves a box if necessary.
    pub(crate) fn boxed<T: Default>(&mut self, value: &mut Box<T>) {
        if self.wants_value(&**value) {
            let moved = Box::new(mem::take(&mut **value));
            drop(mem::replace(value, moved));
        }
    }

    /// Moves a box if necessary, and returns its content. One that is shared stays, with all that it has.
    pub(crate) fn shared<'a, T: Clone>(&mut self, value: &'a mut Shared<T>) -> Option<&'a mut T> {
        if value.is_shared() {
            return None;
        }
        if self.wants_value(&**value) {
            value.relocate();
        }
        Some(value)
    }

    /// Moves the buffer of a vector if necessary.
    pub(crate) fn vector<T>(&mut self, items: &mut Vec<T>) {
        if self.wants_value(&items[..]) {
            let mut moved = Vec::with_capacity(items.capacity());
            moved.append(items);
            *items = moved;
        }
    }

    /// Moves a long string if necessary. One that is shared stays, because the copy would only add to it.
    pub(crate) fn bytes(&mut self, bytes: &mut Bytes) {
        if bytes.is_unique() && self.wants_value(&bytes[..]) {
            *bytes = Bytes::copy_from_slice(bytes);
        }
    }
}
