//! The directory of a table with several segments. It grows by linear hashing (Litwin, "Linear Hashing", VLDB
//! 1980), with a segment in place of the paper's bucket.
//!
//! With `n` segments and `2^l <= n < 2^(l+1)`, the low `l + 1` bits of a hash give its segment. If that
//! segment does not exist yet, the low `l` bits do. So the next segment to split is always `n - 2^l`, and
//! only its items may move. Segments that are not split yet hold twice as many items as split ones. This
//! wastes no memory, because each segment is only as large as its items need.

use std::{array, mem};

use base::shared::{Shared, estimate_bytes};

use super::segment::Segment;
use super::word::{Tag, Word};

/// Average number of items per segment at which a segment is split. Single segments hold half to twice as many.
pub(super) const ITEMS_PER_SEGMENT: usize = 128;
/// Number of segments in a chunk. The first change of a chunk after a clone copies its cells, about 9 KiB.
const CHUNK: usize = 8;

/// Those beyond the last segment are empty.
type Chunk = [Segment; CHUNK];

/// The position of an item.
#[derive(Clone, Copy)]
pub(super) struct Place {
    pub(super) segment: usize,
    pub(super) position: usize,
}

/// See the module documentation.
#[derive(Clone)]
pub(super) struct Directory {
    chunks: Vec<Shared<Chunk>>,
    segment_count: usize,
    len: usize,
}

/// The index of the segment for `hash` in a directory of `count` segments.
#[inline]
fn index_of(hash: u64, count: usize) -> usize {
    let mask = count.next_power_of_two() - 1;
    let index = hash as usize & mask;
    if index < count { index } else { index & (mask >> 1) }
}

impl Directory {
    /// A directory with one segment. Insertions split it later.
    pub(super) fn new(first: Segment) -> Directory {
        let mut directory = Directory { len: first.len(), chunks: Vec::with_capacity(1), segment_count: 0 };
        directory.push(first);
        directory
    }

    /// An empty directory with the segments that it would have grown for `len` items.
    pub(super) fn with_capacity(len: usize) -> Directory {
        let count = len.div_ceil(ITEMS_PER_SEGMENT);
        let all = count.next_power_of_two();
        let segment = |index: usize| {
            let is_split = (index | (all / 2)) < count;
            Segment::with_capacity(len / if is_split { all } else { all / 2 })
        };
        let mut directory = Directory::new(segment(0));
        (1..count).for_each(|index| directory.push(segment(index)));
        directory
    }

    /// See [`Segment::map`].
    pub(super) fn map(&self, copy: impl Fn(Word) -> Word) -> Directory {
        let chunk = |chunk: &Shared<Chunk>| Shared::new(array::from_fn(|at| chunk[at].map(&copy)));
        Directory { chunks: self.chunks.iter().map(chunk).collect(), ..*self }
    }

    #[inline]
    pub(super) fn len(&self) -> usize {
        self.len
    }

    #[inline]
    pub(super) fn segment_count(&self) -> usize {
        self.segment_count
    }

    #[inline]
    pub(super) fn segment(&self, index: usize) -> &Segment {
        &self.chunks[index / CHUNK][index % CHUNK]
    }

    #[inline]
    pub(super) fn segment_mut(&mut self, index: usize) -> &mut Segment {
        &mut self.chunks[index / CHUNK][index % CHUNK]
    }

    #[inline]
    pub(super) fn segment_of(&self, hash: u64) -> &Segment {
        self.segment(index_of(hash, self.segment_count))
    }

    pub(super) fn segments(&self) -> impl Iterator<Item = &Segment> {
        self.chunks.iter().flat_map(|chunk| chunk.iter()).take(self.segment_count)
    }

    #[inline]
    pub(super) fn find(&self, hash: u64, matches: impl FnMut(Word) -> bool) -> Option<Place> {
        let segment = index_of(hash, self.segment_count);
        let position = self.segment(segment).find(Tag::of(hash), matches)?;
        Some(Place { segment, position })
    }

    /// Adds an item. `hash_of` returns the hash of an item and is needed to split a segment.
    pub(super) fn insert(&mut self, hash: u64, word: Word, hash_of: impl Fn(Word) -> u64) -> Place {
        if self.len >= self.segment_count * ITEMS_PER_SEGMENT {
            self.split(hash_of);
        }
        let segment = index_of(hash, self.segment_count);
        self.len += 1;
        Place { segment, position: self.segment_mut(segment).insert(word) }
    }

    pub(super) fn remove(&mut self, place: Place) -> Word {
        let word = self.segment_mut(place.segment).remove(place.position);
        self.len -= 1;
        if self.segment_count > 1 && self.len < self.segment_count * ITEMS_PER_SEGMENT / 2 {
            self.merge();
        }
        word
    }

    /// Returns the only segment, or the directory itself if it has several.
    pub(super) fn into_single(mut self: Box<Self>) -> Result<Segment, Box<Directory>> {
        if self.segment_count > 1 {
            return Err(self);
        }
        Ok(self.pop())
    }

    /// Removes and returns the last segment with items, or an empty segment if there are no items. Lookups of
    /// the remaining items no longer work afterwards.
    pub(super) fn take_last(&mut self) -> Segment {
        while self.segment_count > 0 {
            let segment = self.pop();
            if segment.len() > 0 {
                self.len -= segment.len();
                return segment;
            }
        }
        Segment::EMPTY
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let chunks = self.chunks.len() * size_of::<Chunk>();
        let lines: usize = self.segments().map(Segment::memory_bytes).sum();
        size_of::<Directory>() + self.chunks.capacity() * size_of::<Shared<Chunk>>() + chunks + lines
    }

    /// An estimate of the memory of the cells that no clone shares.
    pub(super) fn unshared_bytes(&self) -> usize {
        estimate_bytes(self.len * size_of::<Word>(), self.chunks.len(), |at| !self.chunks[at].is_shared())
    }

    /// Frees some cells. Returns false if none were left. The directory may only be dropped afterwards.
    pub(super) fn drop_chunk(&mut self) -> bool {
        self.chunks.pop().is_some()
    }

    fn split(&mut self, hash_of: impl Fn(Word) -> u64) {
        let (new, grown) = (self.segment_count, self.segment_count + 1);
        let source = new - (1 << new.ilog2());
        let moved = self.segment_mut(source).split_off(|word| index_of(hash_of(word), grown) == new);
        self.push(moved);
    }

    fn push(&mut self, segment: Segment) {
        if self.segment_count.is_multiple_of(CHUNK) {
            self.chunks.push(Shared::new([Segment::EMPTY; CHUNK]));
        }
        *self.segment_mut(self.segment_count) = segment;
        self.segment_count += 1;
    }

    fn merge(&mut self) {
        let removed = self.pop();
        let source = self.segment_count - (1 << self.segment_count.ilog2());
        self.segment_mut(source).merge(removed);
    }

    fn pop(&mut self) -> Segment {
        self.segment_count -= 1;
        let segment = mem::replace(self.segment_mut(self.segment_count), Segment::EMPTY);
        if self.segment_count.is_multiple_of(CHUNK) {
            self.chunks.pop();
        }
        segment
    }
}
