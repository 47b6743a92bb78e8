//! A growable byte buffer behind a single pointer.
//!
//! `Vec<u8>` takes 24 bytes in its owner and `Box<[u8]>` takes 16, which is too much for millions of small
//! values. Here, the length is stored at the start of the allocation. The capacity is not stored: it is the
//! length rounded up to a size class.
//!
//! ```text
//! [length: u32, little-endian, counts itself][bytes ...][unused, up to capacity(length)]
//! ```
//!
//! Only this module writes the first four bytes, because they determine how much memory is freed.

use std::ptr::NonNull;

use crate::slab::{self, Mover};

/// Size of the length prefix in bytes.
pub(crate) const PREFIX: usize = size_of::<u32>();

/// An owned buffer of at least [`PREFIX`] bytes that starts with its own length.
#[repr(transparent)]
pub(crate) struct ThinBytes(NonNull<u8>);

// SAFETY: this value is the only owner of the allocation, which contains plain bytes.
unsafe impl Send for ThinBytes {}
// SAFETY: a shared reference only allows reading the bytes.
unsafe impl Sync for ThinBytes {}

/// Up to this length, the capacity is only rounded up to the next multiple of 8.
const EXACT_MAX: usize = 512;

/// The allocated size for a buffer of `length` bytes: a multiple of 8, or for larger buffers one of eight
/// sizes per doubling, so that a growing buffer is not copied at every change.
pub(crate) fn capacity(length: usize) -> usize {
    if length <= EXACT_MAX {
        return length.max(1).next_multiple_of(8);
    }
    length.next_multiple_of(1 << ((length - 1).ilog2() - 3))
}

/// The length as stored in the prefix. Callers limit sizes far below 4 GiB, so a larger value is a bug.
fn prefix(length: usize) -> [u8; PREFIX] {
    u32::try_from(length).expect("a packed value stays below 4 GiB").to_le_bytes()
}

impl ThinBytes {
    /// A buffer of `length` bytes: the prefix, then zeros.
    pub(crate) fn new(length: usize) -> ThinBytes {
        ThinBytes::padded(&[], length)
    }

    /// A buffer with a copy of `body` after the prefix.
    pub(crate) fn from_body(body: &[u8]) -> ThinBytes {
        ThinBytes::padded(body, PREFIX + body.len())
    }

    /// A buffer of `length` bytes: the prefix, `body`, then zeros.
    #[inline]
    fn padded(body: &[u8], length: usize) -> ThinBytes {
        let (bytes, end) = (prefix(length), PREFIX + body.len());
        assert!(length >= end);
        let start = slab::alloc(capacity(length));
        // SAFETY: the allocation is new and has at least `length` bytes, which is at least `end`.
        unsafe {
            start.copy_from_nonoverlapping(NonNull::from(&bytes).cast(), PREFIX);
            start.add(PREFIX).copy_from_nonoverlapping(NonNull::from(body).cast(), body.len());
            start.add(end).write_bytes(0, length - end);
        }
        ThinBytes(start)
    }

    /// Starts to load the first bytes. The length is among them, so it cannot be asked.
    #[inline]
    pub(crate) fn prefetch(&self) {
        base::prefetch::lines(self.0.as_ptr(), 3);
    }

    /// Length in bytes, including the prefix.
    pub(crate) fn len(&self) -> usize {
        // SAFETY: the first PREFIX bytes are always allocated and written.
        let bytes: [u8; PREFIX] = unsafe { self.0.cast().read() };
        u32::from_le_bytes(bytes) as usize
    }

    /// All bytes, including the prefix.
    pub(crate) fn bytes(&self) -> &[u8] {
        // SAFETY: `len` bytes are allocated and written, and they are borrowed together with `self`.
        unsafe { std::slice::from_raw_parts(self.0.as_ptr(), self.len()) }
    }

    /// The bytes after the prefix.
    pub(crate) fn body(&self) -> &[u8] {
        &self.bytes()[PREFIX..]
    }

    /// The bytes after the prefix, for modification.
    pub(crate) fn body_mut(&mut self) -> &mut [u8] {
        let length = self.len() - PREFIX;
        // SAFETY: `len` bytes are allocated and written, and they are borrowed exclusively together with `self`.
        unsafe { std::slice::from_raw_parts_mut(self.0.as_ptr().add(PREFIX), length) }
    }

    /// Changes the length of the buffer to `length`. New bytes at the end are zero.
    pub(crate) fn resize(&mut self, length: usize) {
        assert!(length >= PREFIX);
        let old = self.len();
        let bytes = prefix(length);
        if capacity(length) != capacity(old) {
            let start = slab::alloc(capacity(length));
            // SAFETY: both allocations have at least the number of bytes copied, and they do not overlap
            // because one is new. The old allocation has the capacity of the old length and is not used afterwards.
            unsafe {
                start.copy_from_nonoverlapping(self.0, old.min(length));
                slab::free(self.0, capacity(old));
            }
            self.0 = start;
        }
        // SAFETY: the allocation now has at least `length` bytes.
        unsafe {
            self.0.copy_from_nonoverlapping(NonNull::from(&bytes).cast(), PREFIX);
            self.0.add(old.min(length)).write_bytes(0, length.saturating_sub(old));
        }
    }

    /// Replaces `removed` bytes at offset `at` of [`Self::bytes`] by `added` bytes and returns them. The
    /// caller must write their content.
    pub(crate) fn splice(&mut self, at: usize, removed: usize, added: usize) -> &mut [u8] {
        let old = self.len();
        let new = old - removed + added;
        assert!(at >= PREFIX && at + removed <= old);
        if new > old {
            self.resize(new);
        }
        if added != removed && at + removed < old {
            self.body_mut().copy_within(at + removed - PREFIX..old - PREFIX, at + added - PREFIX);
        }
        if new < old {
            self.resize(new);
        }
        &mut self.body_mut()[at - PREFIX..at - PREFIX + added]
    }

    /// Moves the buffer if `mover` wants that.
    pub(crate) fn defragment(&mut self, mover: &mut Mover) {
        // SAFETY: the allocation has the capacity of its current length.
        if unsafe { mover.wants(self.0, self.asked()) } {
            *self = self.clone();
        }
    }

    /// The size requested from the allocator.
    fn asked(&self) -> usize {
        capacity(self.len())
    }

    /// Bytes of allocated memory.
    pub(crate) fn allocated(&self) -> usize {
        slab::footprint(self.asked())
    }
}

impl Clone for ThinBytes {
    fn clone(&self) -> ThinBytes {
        ThinBytes::from_body(self.body())
    }
}

impl Drop for ThinBytes {
    fn drop(&mut self) {
        // SAFETY: the allocation has the capacity of its current length and is not used afterwards.
        unsafe { slab::free(self.0, self.asked()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn capacities() {
        for (length, want) in [(1, 8), (16, 16), (17, 24), (129, 136), (512, 512), (513, 576), (1024, 1024)] {
            assert_eq!(capacity(length), want, "{length}");
        }
        assert_eq!((capacity(1025), capacity(8193)), (1152, 9216));
        assert!((1..100_000).all(|n| capacity(n) >= n && capacity(capacity(n)) == capacity(n)));
    }

    #[test]
    fn splices_like_a_vec() {
        let mut run = ThinBytes::from_body(b"hello world");
        let mut model = b"hello world".to_vec();
        for (step, (at, removed, added)) in
            [(0, 0, 3), (5, 2, 2), (4, 6, 0), (8, 0, 500), (20, 480, 1), (0, 9, 0)].into_iter().enumerate()
        {
            let fill = vec![step as u8; added];
            run.splice(PREFIX + at, removed, added).copy_from_slice(&fill);
            model.splice(at..at + removed, fill);
            assert_eq!(run.body(), model);
            assert_eq!(run.len(), PREFIX + model.len());
        }
        assert_eq!(run.clone().bytes(), run.bytes());
    }
}
