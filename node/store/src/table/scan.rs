//! Iterating over a table in steps while it changes between them.
//!
//! SCAN must return every element that exists during the whole scan at least once. The table may grow and
//! shrink between calls, and the server keeps no state except the cursor (SCAN documentation of Redis, "Scan
//! guarantees"). So the cursor describes which part of the *hash space* is done, in a way that resizing does
//! not affect:
//!
//! - Within a segment, all tags below the cursor's tag are done. Items are ordered by tag whatever the number
//!   of lines, so this stays valid when the segment is resized.
//! - Across segments, the cursor counts through the low bits of the hash in reversed bit order (Pieter
//!   Noordhuis' idea in Redis's dict). The two halves of a split segment then directly follow each other. A
//!   segment is visited together with the sibling that it may have been split into.
//! - If the table has shrunk since the last call, several segments have been merged, and the cursor refers to
//!   one part of the merged segment. The merged segment is visited from its first tag, unless the cursor's
//!   part was the last one.

use super::directory::Place;
use super::segment::{LINE_CELLS, Segment};
use super::word::{TAG_BITS, Word};
use super::{Item, RefMut, Table, borrow};
use crate::hash::key_hash;
use crate::slab::Mover;

/// One past the highest tag number.
pub(super) const TAG_END: u32 = 1 << TAG_BITS;
const LEVEL_BITS: u32 = 5;
const INDEX_BITS: u32 = 29;

/// The position of a scan: 49 bits; 0 before the first call and after the last.
pub type Cursor = u64;

/// Number of bits of a [`Cursor`].
pub const CURSOR_BITS: u32 = TAG_BITS + LEVEL_BITS + INDEX_BITS;

/// The position of a key in the order of [`Table::walk`]. The hash bits that select the segment come first.
#[inline]
pub fn walk_place(key: &[u8]) -> u64 {
    key_hash(key).reverse_bits()
}

/// A decoded cursor: the scan continues with tag `tag` of segment `index` of `2^level` segments.
#[derive(Clone, Copy)]
struct Position {
    index: u32,
    level: u32,
    tag: u32,
}

impl Position {
    fn decode(cursor: Cursor) -> Position {
        let field = |shift: u32, bits: u32| (cursor >> shift) as u32 & ((1 << bits) - 1);
        let level = field(TAG_BITS, LEVEL_BITS);
        Position { index: field(TAG_BITS + LEVEL_BITS, INDEX_BITS), level, tag: field(0, TAG_BITS) }
    }

    fn encode(self) -> Cursor {
        u64::from(self.index) << (TAG_BITS + LEVEL_BITS)
            | u64::from(self.level) << TAG_BITS
            | u64::from(self.tag)
    }

    /// The same position in a table with at least `2^level` segments and fewer than twice as many.
    fn at_level(self, level: u32) -> Position {
        let index = self.index & ((1 << level) - 1);
        let merged_bits = u64::from(self.level.saturating_sub(level));
        // The part that is visited last has ones in all the bits that no longer select a segment.
        let all_ones = (1 << merged_bits) - 1;
        let was_last_part = u64::from(self.index >> level) & all_ones == all_ones;
        let tag = if was_last_part { self.tag } else { 0 };
        Position { index, level, tag }
    }

    /// The start of the next segment, or `None` after the last one.
    fn next_segment(self) -> Option<Position> {
        let unused = 32 - self.level;
        let reversed = self.index.reverse_bits() as u64 >> unused;
        let next = reversed + 1;
        if next >> self.level != 0 {
            return None;
        }
        let index = ((next << unused) as u32).reverse_bits();
        Some(Position { index, level: self.level, tag: 0 })
    }
}

impl<T: Item> Table<T> {
    /// Calls `emit` with a few items (those of one or two cache lines, or none) and returns the next cursor.
    /// 0 is both the first and the last cursor. Any number is a valid cursor. See the module documentation
    /// for the guarantee.
    pub fn scan(&self, cursor: Cursor, emit: &mut impl FnMut(&T)) -> Cursor {
        let level = self.segment_count().ilog2();
        let mut position = Position::decode(cursor).at_level(level);
        let index = position.index as usize;
        let segment = self.segment(index);
        let end = if segment.line_count() == 0 { TAG_END } else { segment.home_end(position.tag) };
        // SAFETY: the words belong to this table, which stays borrowed.
        let mut emit = |word: Word| emit(&*unsafe { borrow::<T>(word) });
        segment.for_tags(position.tag, end, &mut emit);
        let sibling = index + (1 << level);
        if sibling < self.segment_count() {
            self.segment(sibling).for_tags(position.tag, end, &mut emit);
        }
        if end < TAG_END {
            position.tag = end;
            return position.encode();
        }
        position.next_segment().map_or(0, Position::encode)
    }

    /// Calls `emit` with all items from position `from` (first 0) up to the returned position; `None` means
    /// the end. Unlike [`Table::scan`], this is exact: an item that stays in the table is visited exactly
    /// once, even if the table grows or shrinks between calls. It is visited by the call whose range contains
    /// the [position](walk_place) of its key. A call visits about 250 items, because segments never stay
    /// larger than that.
    pub fn walk(&self, from: u64, emit: &mut impl FnMut(&T)) -> Option<u64> {
        let level = self.segment_count().ilog2();
        let index = from.reverse_bits() as usize & ((1 << level) - 1);
        let sibling = index + (1 << level);
        let split = (sibling < self.segment_count()).then(|| self.segment(sibling));
        for word in
            self.segment(index).words_to_read().chain(split.into_iter().flat_map(Segment::words_to_read))
        {
            // SAFETY: the words belong to this table, which stays borrowed.
            let item = unsafe { borrow::<T>(word) };
            if walk_place(item.key()) >= from {
                emit(&item);
            }
        }
        // The segments visited hold exactly the positions with the same first `level` bits.
        let width = 1u64.checked_shl(u64::BITS - level)?;
        (from & !(width - 1)).checked_add(width)
    }

    /// Visits the marked items of one cache line of cells. Removes those for which `expired` returns true and
    /// passes them to `removed`. Returns the next cursor; 0 is both the start and the end of a pass. Unlike
    /// [`Table::scan`], this may miss items that move during the pass. The next pass finds them.
    pub fn sweep_marked(
        &mut self,
        cursor: u64,
        expired: &mut impl FnMut(&T) -> bool,
        removed: &mut impl FnMut(T),
    ) -> u64 {
        let (segment, line) = ((cursor >> 32) as usize, cursor as u32 as usize);
        let mut cell = 0;
        // Removals may shrink the segment or merge it with another one, so the position is looked up again each time.
        while let Some(position) = self.marked_in_line(segment, line, cell) {
            // SAFETY: the word belongs to this table, which stays borrowed.
            let item = unsafe { borrow::<T>(self.segment(segment).word(position)) };
            if expired(&item) {
                removed(self.remove_at(Place { segment, position }));
            } else {
                cell = position % LINE_CELLS + 1;
            }
        }
        self.next_line(cursor)
    }

    /// Moves a segment if `mover` wants that, and lets `each` move the items of one cache line of cells. The cursor is as
    /// for [`Table::sweep_marked`], and a pass may likewise miss items while the table changes.
    pub fn defragment(
        &mut self,
        cursor: u64,
        mover: &mut Mover,
        mut each: impl FnMut(&mut T, &mut Mover),
    ) -> u64 {
        let (segment, line) = ((cursor >> 32) as usize, cursor as u32 as usize);
        if segment >= self.segment_count() {
            return 0;
        }
        if line == 0 {
            self.segment_mut(segment).defragment(mover);
        }
        for position in self.segment(segment).positions_in(line) {
            RefMut::new(self, Place { segment, position }).update(|item| each(item, mover));
        }
        self.next_line(cursor)
    }

    fn next_line(&self, cursor: u64) -> u64 {
        let (segment, line) = ((cursor >> 32) as usize, cursor as u32 as usize);
        if segment < self.segment_count() && line + 1 < self.segment(segment).line_count() {
            cursor + 1
        } else if segment + 1 < self.segment_count() {
            (segment as u64 + 1) << 32
        } else {
            0
        }
    }

    fn marked_in_line(&self, segment: usize, line: usize, cell: usize) -> Option<usize> {
        if segment >= self.segment_count() {
            return None;
        }
        self.segment(segment).marked_in_line(line, cell)
    }
}
