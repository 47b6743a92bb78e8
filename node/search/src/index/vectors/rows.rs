//! A table with a row of equal length for each document. It grows by blocks, so it is never copied.

use crate::index::DocId;

/// The size of a block in bytes, unless a row is longer.
const BLOCK_BYTES: usize = 64 * 1024;

pub(super) struct Rows<T> {
    /// A block is empty until a row in it is written.
    blocks: Vec<Box<[T]>>,
    width: usize,
    /// A block has 2 to the power of this rows.
    shift: u32,
}

impl<T: Copy + Default> Rows<T> {
    pub(super) fn new(width: usize) -> Rows<T> {
        Rows { blocks: Vec::new(), width, shift: (BLOCK_BYTES / (width * size_of::<T>())).max(1).ilog2() }
    }

    fn place(&self, id: DocId) -> (usize, usize) {
        ((id >> self.shift) as usize, (id as usize & ((1 << self.shift) - 1)) * self.width)
    }

    /// A row that was written.
    #[inline]
    pub(super) fn get(&self, id: DocId) -> &[T] {
        let (block, start) = self.place(id);
        &self.blocks[block][start..start + self.width]
    }

    pub(super) fn get_mut(&mut self, id: DocId) -> &mut [T] {
        let (block, start) = self.place(id);
        self.blocks.resize_with(self.blocks.len().max(block + 1), Box::default);
        if self.blocks[block].is_empty() {
            self.blocks[block] = vec![T::default(); self.width << self.shift].into();
        }
        &mut self.blocks[block][start..start + self.width]
    }

    /// Frees a block. Returns true if there was none.
    pub(super) fn drain(&mut self) -> bool {
        self.blocks.pop().is_none()
    }
}

/// The element for a document in a list that grows as needed.
pub(super) fn slot_of<T: Default>(list: &mut Vec<T>, id: DocId) -> &mut T {
    list.resize_with(list.len().max(id as usize + 1), T::default);
    &mut list[id as usize]
}
