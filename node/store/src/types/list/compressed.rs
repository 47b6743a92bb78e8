//! Compressed inner nodes of long lists.
//!
//! A long list is typically a queue, a log or a timeline: only its ends are used often. Neighbouring elements
//! are similar, and LZF typically compresses them to a third. So a node is compressed once when it is far
//! from both ends. It is decompressed when an end comes near again or one of its elements changes. Readers
//! get a decompressed copy. The compressed bytes have the format of RDB files, so saving needs no compression.

use std::cell::RefCell;

use super::super::listpack::Listpack;
use super::super::thin::ThinBytes;
use crate::lzf::{self, Compressor};
use crate::slab::Mover;

/// Listpacks of fewer bytes are not compressed (the limit of Redis).
const COMPRESS_MIN: usize = 48;

thread_local! {
    /// The compressor state and an output buffer, shared by all lists of a core.
    static PRESS: RefCell<(Compressor, Vec<u8>)> = RefCell::default();
}

/// A compressed listpack: its uncompressed length as a little-endian `u32`, then the LZF data.
#[derive(Clone)]
pub struct CompressedNode(ThinBytes);

impl CompressedNode {
    /// Compresses `listpack`. `None` if that would save less than a quarter.
    pub(super) fn of(listpack: &Listpack) -> Option<CompressedNode> {
        let bytes = listpack.as_bytes();
        let len = u32::try_from(bytes.len()).ok().filter(|len| *len as usize >= COMPRESS_MIN)?;
        PRESS.with_borrow_mut(|(compressor, out)| {
            out.clear();
            out.extend_from_slice(&len.to_le_bytes());
            compressor
                .compress(bytes, bytes.len() / 4 * 3, out)
                .then(|| CompressedNode(ThinBytes::from_body(out)))
        })
    }

    /// Decompresses the listpack.
    pub fn listpack(&self) -> Listpack {
        let bytes = lzf::decompress(self.lzf(), self.uncompressed_len()).expect("it was pressed here");
        Listpack::from_bytes(&bytes, false).expect("it was a listpack")
    }

    /// Size in bytes of the uncompressed listpack.
    pub fn uncompressed_len(&self) -> usize {
        let (len, _) = self.0.body().split_first_chunk().expect("the length comes first");
        u32::from_le_bytes(*len) as usize
    }

    /// The LZF data.
    pub fn lzf(&self) -> &[u8] {
        &self.0.body()[size_of::<u32>()..]
    }

    /// Bytes of allocated memory.
    pub(super) fn memory_bytes(&self) -> usize {
        self.0.allocated()
    }

    /// Moves the allocation if `mover` wants that.
    pub(super) fn defragment(&mut self, mover: &mut Mover) {
        self.0.defragment(mover);
    }
}
