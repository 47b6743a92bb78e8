//! Tables without holes. The last row takes the place of a removed one, so each removal frees memory.

use crate::index::DocId;

/// The size of a block in bytes, unless a row is longer.
const BLOCK_BYTES: usize = 64 * 1024;

const NOWHERE: u32 = u32::MAX;

/// The number of a row. It is valid until the next removal.
pub(super) type Place = usize;

/// Which document has which row.
#[derive(Default)]
pub(super) struct Places {
    of_docs: Vec<u32>,
    docs: Vec<DocId>,
}

impl Places {
    #[inline]
    pub(super) fn of(&self, doc: DocId) -> Option<Place> {
        self.of_docs.get(doc as usize).filter(|place| **place != NOWHERE).map(|place| *place as Place)
    }

    /// The document of each row.
    pub(super) fn docs(&self) -> &[DocId] {
        &self.docs
    }

    /// All documents have lower numbers.
    pub(super) fn end(&self) -> usize {
        self.of_docs.len()
    }

    pub(super) fn push(&mut self, doc: DocId) {
        self.of_docs.resize(self.end().max(doc as usize + 1), NOWHERE);
        self.of_docs[doc as usize] = self.docs.len() as u32;
        self.docs.push(doc);
    }

    pub(super) fn swap_remove(&mut self, place: Place) {
        self.of_docs[self.docs.swap_remove(place) as usize] = NOWHERE;
        if let Some(moved) = self.docs.get(place) {
            self.of_docs[*moved as usize] = place as u32;
        }
        while self.of_docs.pop_if(|last| *last == NOWHERE).is_some() {}
        trim(&mut self.of_docs);
        trim(&mut self.docs);
    }
}

/// Rows of equal length. The table grows by blocks, so it is never copied.
pub(super) struct Rows<T> {
    blocks: Vec<Vec<T>>,
    width: usize,
    /// A full block has 2 to the power of this rows.
    shift: u32,
}

impl<T: Copy> Rows<T> {
    pub(super) fn new(width: usize) -> Rows<T> {
        Rows { blocks: Vec::new(), width, shift: (BLOCK_BYTES / (width * size_of::<T>())).max(1).ilog2() }
    }

    #[inline]
    fn find(&self, place: Place) -> (usize, std::ops::Range<usize>) {
        let start = (place & ((1 << self.shift) - 1)) * self.width;
        (place >> self.shift, start..start + self.width)
    }

    #[inline]
    pub(super) fn get(&self, place: Place) -> &[T] {
        let (block, range) = self.find(place);
        &self.blocks[block][range]
    }

    pub(super) fn get_mut(&mut self, place: Place) -> &mut [T] {
        let (block, range) = self.find(place);
        &mut self.blocks[block][range]
    }

    pub(super) fn push(&mut self, row: &[T]) {
        let full = self.width << self.shift;
        if self.blocks.last().is_none_or(|last| last.len() == full) {
            self.blocks.push(Vec::new());
        }
        let last = self.blocks.last_mut().expect("there is a block with room");
        if last.len() + row.len() > last.capacity() {
            last.reserve_exact(last.len().clamp(row.len(), full - last.len()));
        }
        last.extend_from_slice(row);
    }

    pub(super) fn swap_remove(&mut self, place: Place) {
        let (block, range) = self.find(place);
        let (last, others) = self.blocks.split_last_mut().expect("the row exists");
        let start = last.len() - self.width;
        match others.get_mut(block) {
            Some(other) => other[range].copy_from_slice(&last[start..]),
            None => last.copy_within(start.., range.start),
        }
        last.truncate(start);
        trim(last);
        self.blocks.pop_if(|last| last.is_empty());
        trim(&mut self.blocks);
    }

    /// Frees a block. Returns true if there was none.
    pub(super) fn drain(&mut self) -> bool {
        self.blocks.pop().is_none()
    }
}

/// Frees the unused part of a list that is mostly empty.
pub(super) fn trim<T>(list: &mut Vec<T>) {
    if list.len() <= list.capacity() / 3 {
        list.shrink_to_fit();
    }
}
