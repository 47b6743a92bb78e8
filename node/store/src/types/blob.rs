//! A byte string of fixed length behind a single pointer, used for the members and fields in hash tables.
//!
//! A table with a million members holds a million of these. `Box<[u8]>` takes two words in its owner. Here,
//! the length is stored before the bytes, in a single byte if possible:
//!
//! ```text
//! [length: u8][bytes ...]                   up to 254 bytes
//! [FF][length: u32][bytes ...]              longer strings; little-endian
//! ```

use std::ptr::NonNull;

use crate::slab::{self, Mover};
use crate::table::{Item, Ref};

/// First byte of a blob whose length is in the next four bytes.
const LONG: u8 = 0xFF;
/// Maximum size in bytes of the length prefix.
const PREFIX_MAX: usize = 5;

/// An owned byte string. As a table item, its key is the whole string.
pub struct Blob(NonNull<u8>);

// SAFETY: this value is the only owner of the allocation, which contains plain bytes.
unsafe impl Send for Blob {}
// SAFETY: a shared reference only allows reading the bytes.
unsafe impl Sync for Blob {}

/// Size of the prefix of a blob of `length` bytes.
fn prefix_len(length: usize) -> usize {
    if length < usize::from(LONG) { 1 } else { PREFIX_MAX }
}

impl Blob {
    /// Creates a blob from the concatenation of all `parts`.
    #[inline]
    pub(crate) fn concat(parts: &[&[u8]]) -> Blob {
        let length = parts.iter().map(|part| part.len()).sum();
        let start = slab::alloc(prefix_len(length) + length);
        let blob = Blob(start);
        let write = |at: usize, bytes: &[u8]| {
            // SAFETY: the offsets below add up to the allocated size. The memory is new, so it cannot overlap
            // with `bytes`.
            unsafe { start.add(at).copy_from_nonoverlapping(NonNull::from(bytes).cast(), bytes.len()) }
        };
        match u8::try_from(length) {
            Ok(short) if short != LONG => write(0, &[short]),
            _ => {
                let long = u32::try_from(length).expect("an element is at most 512 MB");
                write(0, &[LONG]);
                write(1, &long.to_le_bytes());
            }
        }
        let mut at = prefix_len(length);
        for part in parts {
            write(at, part);
            at += part.len();
        }
        blob
    }

    /// Length in bytes.
    #[inline]
    pub(crate) fn len(&self) -> usize {
        // SAFETY: the first byte is always allocated and written. If it is `LONG`, the next four bytes are too.
        unsafe {
            match self.0.read() {
                LONG => u32::from_le_bytes(self.0.add(1).cast().read()) as usize,
                short => usize::from(short),
            }
        }
    }

    /// The bytes.
    #[inline]
    pub(crate) fn bytes(&self) -> &[u8] {
        let length = self.len();
        // SAFETY: `length` bytes after the prefix are allocated and written, and they are borrowed with `self`.
        unsafe { std::slice::from_raw_parts(self.0.as_ptr().add(prefix_len(length)), length) }
    }

    /// The bytes, for modification in place.
    pub(crate) fn bytes_mut(&mut self) -> &mut [u8] {
        let length = self.len();
        // SAFETY: the same as in `bytes`, and `self` is borrowed exclusively.
        unsafe { std::slice::from_raw_parts_mut(self.0.as_ptr().add(prefix_len(length)), length) }
    }

    /// Bytes of allocated memory.
    pub(crate) fn allocated(&self) -> usize {
        slab::footprint(prefix_len(self.len()) + self.len())
    }

    /// Whether `mover` wants the blob replaced by a copy.
    pub(crate) fn should_move(&self, mover: &mut Mover) -> bool {
        // SAFETY: `concat` has allocated this size.
        unsafe { mover.wants(self.0, prefix_len(self.len()) + self.len()) }
    }

    /// The address of the allocation. It identifies the blob while the blob exists.
    pub(crate) fn address(&self) -> NonNull<u8> {
        self.0
    }

    /// The bytes, with a lifetime that may exceed the borrow of `self`.
    ///
    /// # Safety
    /// The blob is neither dropped nor changed during `'a`. `self`, which may be a temporary copy, may end earlier.
    #[inline]
    pub(crate) unsafe fn bytes_during<'a>(&self) -> &'a [u8] {
        // SAFETY: guaranteed by the caller. The bytes are in the allocation of the blob, not in `self`.
        unsafe { &*std::ptr::from_ref(self.bytes()) }
    }
}

// SAFETY: the allocation keeps its address until the blob is created again with `from_raw` and dropped. Its
// bytes change only through `bytes_mut`, which requires the owner.
unsafe impl Item for Blob {
    #[inline]
    fn key(&self) -> &[u8] {
        self.bytes()
    }

    fn into_raw(self) -> NonNull<u8> {
        std::mem::ManuallyDrop::new(self).0
    }

    #[inline]
    unsafe fn from_raw(pointer: NonNull<u8>) -> Blob {
        Blob(pointer)
    }
}

/// The bytes of a blob in a table, borrowed for as long as the table.
#[inline]
pub(crate) fn bytes_of<'a>(blob: &Ref<'a, Blob>) -> &'a [u8] {
    // SAFETY: a `Ref<'a>` keeps the table borrowed during `'a`, so the blob is neither freed nor changed.
    unsafe { blob.bytes_during() }
}

impl Clone for Blob {
    fn clone(&self) -> Blob {
        Blob::concat(&[self.bytes()])
    }
}

impl Drop for Blob {
    fn drop(&mut self) {
        let size = prefix_len(self.len()) + self.len();
        // SAFETY: allocated with the same size, and not used afterwards.
        unsafe { slab::free(self.0, size) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_its_bytes() {
        for length in [0, 1, 7, 253, 254, 255, 256, 70_000] {
            let bytes: Vec<u8> = (0..length).map(|i| i as u8).collect();
            let (left, right) = bytes.split_at(length / 3);
            let mut blob = Blob::concat(&[left, &[], right]);
            assert_eq!(blob.bytes(), bytes);
            blob.bytes_mut().reverse();
            // SAFETY: `into_raw` gave up ownership in the same expression.
            let blob = unsafe { <Blob as Item>::from_raw(blob.into_raw()) };
            assert!(blob.bytes().iter().eq(bytes.iter().rev()));
            // Large allocations are rounded up to a fifth more at most.
            assert!(blob.allocated() > length && blob.allocated() <= length + 13 + length / 4);
        }
    }
}
