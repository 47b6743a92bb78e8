//! A segment: a small open-addressed array of cells. A [`Table`](super::Table) grows by segments.
//!
//! Cells are grouped in cache lines of eight. The *home* line of an item is given by its tag as a fraction of
//! the segment: tag 0x4000 of 0x8000 belongs in the middle. If the home line is full, the item goes to the
//! next line with room. All operations rely on two rules that hold between calls:
//!
//! 1. The cells of a line are filled from the left, so a line is full exactly if its last cell is used.
//! 2. All lines between an item's home line and its actual line are full, so a search can stop at the first
//!    line that is not full.
//!
//! A cell contains the whole tag, so a segment can change to any number of lines by moving words, without
//! reading items. It grows in steps of about one sixteenth. This keeps 85 to 92 percent of the cells in use
//! at every size, about 9 bytes per item, and never moves more than a few hundred words at once.

use std::mem::size_of;
use std::ops::Range;
use std::ptr::NonNull;
use std::slice;

use smallvec::SmallVec;

use super::word::{TAG_BITS, Tag, Word};
use crate::slab::{self, Mover};

/// Number of cells in a cache line.
pub(super) const LINE_CELLS: usize = 8;

/// A walk loads the items of this many lines before it reads them. Reading them takes about as long as one cache miss.
const LINES_AHEAD: usize = 4;

/// One cache line of cells.
#[derive(Clone, Copy)]
#[repr(C, align(64))]
pub(super) struct Line([Word; LINE_CELLS]);

impl Line {
    /// A bit set of the cells with this tag.
    #[cfg(target_arch = "x86_64")]
    #[inline]
    fn matching(&self, tag: Tag) -> u32 {
        use std::arch::x86_64::{
            __m128i, _mm_cmpeq_epi16, _mm_movemask_epi8, _mm_packs_epi16, _mm_packs_epi32, _mm_set1_epi16,
            _mm_srli_epi64,
        };
        // SAFETY: any 64 bytes are four vectors, and every x86-64 CPU has these instructions.
        unsafe {
            let words = std::mem::transmute::<Line, [__m128i; 4]>(*self);
            let [a, b, c, d] = words.map(|two| _mm_srli_epi64::<{ 64 - TAG_BITS as i32 }>(two));
            let tags = _mm_packs_epi32(_mm_packs_epi32(a, b), _mm_packs_epi32(c, d));
            let equal = _mm_cmpeq_epi16(tags, _mm_set1_epi16(tag.number() as i16));
            let set = _mm_movemask_epi8(_mm_packs_epi16(equal, equal)) as u32 & 0xFF;
            debug_assert_eq!(set, self.matching_portably(tag));
            set
        }
    }

    #[cfg(not(target_arch = "x86_64"))]
    #[inline]
    fn matching(&self, tag: Tag) -> u32 {
        self.matching_portably(tag)
    }

    #[inline]
    fn matching_portably(&self, tag: Tag) -> u32 {
        self.0.iter().enumerate().fold(0, |set, (cell, word)| set | u32::from(word.tag() == tag) << cell)
    }

    #[inline]
    fn is_full(&self) -> bool {
        !self.0[LINE_CELLS - 1].is_empty()
    }

    /// Counts without a branch, which would be mispredicted for nearly every line.
    #[inline]
    fn len(&self) -> usize {
        self.0.iter().map(|word| usize::from(!word.is_empty())).sum()
    }

    fn items(&self) -> &[Word] {
        &self.0[..self.len()]
    }

    /// Starts to load the items.
    #[inline]
    fn prefetch_items(&self) {
        self.0.iter().filter_map(|word| word.address()).for_each(|item| base::prefetch::read(item.as_ptr()));
    }

    /// Puts `word` into the first empty cell. The line must not be full.
    #[inline]
    fn push(&mut self, word: Word) -> usize {
        let cell = self.len();
        self.0[cell] = word;
        cell
    }

    /// Empties `cell` and moves the last item into the gap, which keeps rule 1.
    fn take(&mut self, cell: usize) -> Word {
        let last = self.len() - 1;
        let word = self.0[cell];
        self.0[cell] = self.0[last];
        self.0[last] = Word::EMPTY;
        word
    }
}

/// Maximum number of items in `lines` lines; beyond it, the segment grows.
#[inline]
fn capacity(lines: usize) -> usize {
    let cells = lines * LINE_CELLS;
    cells - cells / 12
}

/// The smallest number of lines that can hold `len` items.
fn lines_for(len: usize) -> usize {
    let mut lines = len.div_ceil(LINE_CELLS);
    while capacity(lines) < len {
        lines += 1;
    }
    lines
}

/// See the module documentation. A segment owns its lines but not the items that the words point to.
pub(super) struct Segment {
    /// Dangling while `line_count` is 0.
    lines: NonNull<Line>,
    line_count: u32,
    len: u32,
}

// SAFETY: a segment is the only owner of its lines. The table owns the items that the words point to.
unsafe impl Send for Segment {}
// SAFETY: a shared reference only allows reading the lines.
unsafe impl Sync for Segment {}

impl Clone for Segment {
    fn clone(&self) -> Segment {
        let mut new = Segment::with_lines(self.line_count());
        new.lines_mut().copy_from_slice(self.lines());
        new.len = self.len;
        new
    }
}

impl Segment {
    pub(super) const EMPTY: Segment = Segment { lines: NonNull::dangling(), line_count: 0, len: 0 };

    /// An empty segment with room for `len` items.
    pub(super) fn with_capacity(len: usize) -> Segment {
        Segment::with_lines(lines_for(len))
    }

    /// A copy in which each item is replaced by `copy`, which must keep its tag.
    pub(super) fn map(&self, mut copy: impl FnMut(Word) -> Word) -> Segment {
        let mut new = Segment::with_lines(self.line_count());
        for (to, from) in new.lines_mut().iter_mut().zip(self.lines()) {
            to.0.iter_mut().zip(from.items()).for_each(|(to, from)| *to = copy(*from));
        }
        new.len = self.len;
        new
    }

    /// Moves the lines if `mover` wants that. Every item keeps its position.
    pub(super) fn defragment(&mut self, mover: &mut Mover) {
        // SAFETY: `with_lines` has allocated this many bytes, unless there are no lines.
        if self.line_count > 0 && unsafe { mover.wants(self.lines.cast(), self.memory_bytes()) } {
            *self = self.clone();
        }
    }

    /// The positions of the items in `line`, if it exists. Starts to load them, and those of the next line.
    pub(super) fn positions_in(&self, line: usize) -> Range<usize> {
        self.lines().iter().skip(line).take(2).for_each(Line::prefetch_items);
        line * LINE_CELLS..line * LINE_CELLS + self.lines().get(line).map_or(0, Line::len)
    }

    fn with_lines(count: usize) -> Segment {
        if count == 0 {
            return Segment::EMPTY;
        }
        let lines: NonNull<Line> = slab::alloc_lines(count).cast();
        // SAFETY: the allocation has room for `count` lines and is aligned for them. Zero bytes are empty cells.
        unsafe { lines.write_bytes(0, count) };
        Segment { lines, line_count: u32::try_from(count).expect("a segment is small"), len: 0 }
    }

    #[inline]
    pub(super) fn len(&self) -> usize {
        self.len as usize
    }

    #[inline]
    pub(super) fn line_count(&self) -> usize {
        self.line_count as usize
    }

    /// Number of cells, used or not.
    #[inline]
    pub(super) fn cell_count(&self) -> usize {
        self.line_count() * LINE_CELLS
    }

    /// Memory of the lines in bytes.
    pub(super) fn memory_bytes(&self) -> usize {
        self.line_count() * size_of::<Line>()
    }

    #[inline]
    fn lines(&self) -> &[Line] {
        // SAFETY: `lines` is this segment's own allocation of `line_count` initialized lines. If `line_count`
        // is 0, it is dangling but aligned.
        unsafe { slice::from_raw_parts(self.lines.as_ptr(), self.line_count()) }
    }

    #[inline]
    fn lines_mut(&mut self) -> &mut [Line] {
        // SAFETY: the same as in `lines`, and `self` is borrowed exclusively.
        unsafe { slice::from_raw_parts_mut(self.lines.as_ptr(), self.line_count()) }
    }

    #[inline]
    fn home(&self, tag: Tag) -> usize {
        self.home_of(tag.number())
    }

    #[inline]
    fn home_of(&self, tag: u32) -> usize {
        ((u64::from(tag) * u64::from(self.line_count)) >> TAG_BITS) as usize
    }

    #[inline]
    fn next(&self, line: usize) -> usize {
        if line + 1 == self.line_count() { 0 } else { line + 1 }
    }

    /// Number of lines from `from` forward to `to`, wrapping around at the end.
    fn distance(&self, from: usize, to: usize) -> usize {
        if to >= from { to - from } else { to + self.line_count() - from }
    }

    /// Prefetches the line where a search for `tag` starts, and the next, to which one item in ten has overflowed.
    #[inline]
    pub(super) fn prefetch(&self, tag: Tag) {
        let home = self.home(tag);
        for line in [home, self.next(home)] {
            base::prefetch::read(self.lines.as_ptr().wrapping_add(line));
        }
    }

    /// The first cell with this tag. It probably holds the wanted item.
    #[inline]
    pub(super) fn first_candidate(&self, tag: Tag) -> Option<Word> {
        self.find(tag, |_| true).map(|position| self.word(position))
    }

    /// The position of the item that has this tag and that `matches` accepts.
    #[inline]
    pub(super) fn find(&self, tag: Tag, mut matches: impl FnMut(Word) -> bool) -> Option<usize> {
        let lines = self.lines();
        let mut at = self.home(tag);
        for _ in 0..lines.len() {
            let line = &lines[at];
            let mut candidates = line.matching(tag);
            while candidates != 0 {
                let cell = candidates.trailing_zeros() as usize;
                if matches(line.0[cell]) {
                    return Some(at * LINE_CELLS + cell);
                }
                candidates &= candidates - 1;
            }
            if !line.is_full() {
                return None;
            }
            at = self.next(at);
        }
        None
    }

    /// The word at `position`, which may be empty.
    #[inline]
    pub(super) fn word(&self, position: usize) -> Word {
        self.lines()[position / LINE_CELLS].0[position % LINE_CELLS]
    }

    /// Replaces the word at `position` by one with the same tag.
    #[inline]
    pub(super) fn set_word(&mut self, position: usize, word: Word) {
        debug_assert!(self.word(position).tag() == word.tag());
        self.lines_mut()[position / LINE_CELLS].0[position % LINE_CELLS] = word;
    }

    /// Adds an item and returns its position. The segment grows if necessary.
    pub(super) fn insert(&mut self, word: Word) -> usize {
        if self.len() >= capacity(self.line_count()) {
            let lines = self.line_count();
            self.resize(lines + (lines / 16).max(1));
        }
        self.place(word)
    }

    fn place(&mut self, word: Word) -> usize {
        let mut at = self.home(word.tag());
        while self.lines()[at].is_full() {
            at = self.next(at);
        }
        self.len += 1;
        at * LINE_CELLS + self.lines_mut()[at].push(word)
    }

    /// Removes the item at `position`. Other items may move.
    pub(super) fn remove(&mut self, position: usize) -> Word {
        let line = position / LINE_CELLS;
        let was_full = self.lines()[line].is_full();
        let word = self.lines_mut()[line].take(position % LINE_CELLS);
        self.len -= 1;
        if was_full {
            self.refill(line);
        }
        if self.len() < capacity(self.line_count()) * 2 / 3 {
            let lines = lines_for(self.len() + self.len() / 8);
            if lines < self.line_count() {
                self.resize(lines);
            }
        }
        word
    }

    /// Restores rule 2 after a full line lost an item. An item that had to skip this line moves back into it,
    /// and the gap it leaves is filled in the same way.
    fn refill(&mut self, line: usize) {
        let mut gap = line;
        let mut from = self.next(gap);
        while from != gap {
            let was_full = self.lines()[from].is_full();
            let reach = self.distance(gap, from);
            let passed_gap = |w: &Word| self.distance(self.home(w.tag()), from) >= reach;
            let cell = self.lines()[from].items().iter().position(passed_gap);
            if let Some(cell) = cell {
                let word = self.lines_mut()[from].take(cell);
                self.lines_mut()[gap].push(word);
                gap = from;
            }
            if !was_full {
                return;
            }
            from = self.next(from);
        }
    }

    fn resize(&mut self, lines: usize) {
        *self = Segment::filled(lines, self.words());
    }

    /// A segment of `lines` lines with these items.
    fn filled(lines: usize, words: impl Iterator<Item = Word>) -> Segment {
        let mut segment = Segment::with_lines(lines);
        // Neighbours go to the same line, and reading a whole line just after a write to it stalls the CPU.
        let mut lens: SmallVec<u8, 64> = std::iter::repeat_n(0, lines).collect();
        let lens = &mut lens[..];
        words.for_each(|word| {
            let mut at = segment.home(word.tag());
            while usize::from(lens[at]) == LINE_CELLS {
                at = segment.next(at);
            }
            segment.lines_mut()[at].0[usize::from(lens[at])] = word;
            lens[at] += 1;
            segment.len += 1;
        });
        segment
    }

    /// Moves all items for which `moves` returns true to a new segment. Used to split a segment.
    pub(super) fn split_off(&mut self, mut moves: impl FnMut(Word) -> bool) -> Segment {
        let mut halves = [Vec::with_capacity(self.len()), Vec::with_capacity(self.len())];
        self.words_to_read().for_each(|word| halves[usize::from(moves(word))].push(word));
        let [stay, leave] = halves;
        *self = Segment::of(&stay);
        Segment::of(&leave)
    }

    /// Adds all items of another segment. Used to merge two segments.
    pub(super) fn merge(&mut self, other: Segment) {
        let lines = lines_for(self.len() + other.len());
        if lines > self.line_count() {
            self.resize(lines);
        }
        other.words().for_each(|word| {
            self.place(word);
        });
    }

    fn of(words: &[Word]) -> Segment {
        Segment::filled(lines_for(words.len()), words.iter().copied())
    }

    /// The words of all items.
    pub(super) fn words(&self) -> impl Iterator<Item = Word> + use<'_> {
        self.lines().iter().flat_map(|line| line.items().iter().copied())
    }

    /// Like [`Segment::words`], for a caller that reads the items: their cache misses overlap.
    pub(super) fn words_to_read(&self) -> impl Iterator<Item = Word> + use<'_> {
        let mut ahead = self.lines().iter();
        base::prefetch::lines(self.lines.as_ptr().cast(), self.line_count());
        ahead.by_ref().take(LINES_AHEAD).for_each(Line::prefetch_items);
        self.lines().iter().flat_map(move |line| {
            ahead.next().inspect(|line| line.prefetch_items());
            line.items().iter().copied()
        })
    }

    /// The position of the first marked item in line `line`, starting at cell `cell`.
    pub(super) fn marked_in_line(&self, line: usize, cell: usize) -> Option<usize> {
        let marked = self.lines().get(line)?.0.iter().skip(cell).position(|w| w.is_marked());
        marked.map(|found| line * LINE_CELLS + cell + found)
    }

    /// The first marked item at or after `position`, wrapping around at the end.
    pub(super) fn marked_from(&self, position: usize) -> Option<Word> {
        let (before, after) = self.lines().split_at(position / LINE_CELLS);
        let marked = |words: &[Word]| words.iter().find(|word| word.is_marked()).copied();
        let mut others = after[1..].iter().chain(before).chain(&after[..1]);
        marked(&after[0].0[position % LINE_CELLS..]).or_else(|| others.find_map(|line| marked(&line.0)))
    }

    /// The first tag number whose home is the line after the home line of `tag`, or one past the highest tag number.
    pub(super) fn home_end(&self, tag: u32) -> u32 {
        let next = self.home_of(tag) as u64 + 1;
        (next << TAG_BITS).div_ceil(u64::from(self.line_count)) as u32
    }

    /// Calls `emit` for every item whose tag number is in `from..to`.
    pub(super) fn for_tags(&self, from: u32, to: u32, mut emit: impl FnMut(Word)) {
        let lines = self.lines();
        if lines.is_empty() || from >= to {
            return;
        }
        let mut at = self.home_of(from);
        let homes = self.home_of(to - 1) - at;
        lines[at].prefetch_items();
        for step in 0..lines.len() {
            // If this call ends here, the next one begins with that line.
            lines[self.next(at)].prefetch_items();
            for word in lines[at].items() {
                if (from..to).contains(&word.tag().number()) {
                    emit(*word);
                }
            }
            if step >= homes && !lines[at].is_full() {
                return;
            }
            at = self.next(at);
        }
    }

    /// Panics if rule 1, rule 2 or the length is violated.
    #[cfg(test)]
    pub(super) fn check(&self) {
        assert_eq!(self.words().count(), self.len());
        for (at, line) in self.lines().iter().enumerate() {
            assert!(line.0[line.len()..].iter().all(|w| w.is_empty()), "rule 1");
            for word in line.items() {
                let mut passed = self.home(word.tag());
                while passed != at {
                    assert!(self.lines()[passed].is_full(), "rule 2");
                    passed = self.next(passed);
                }
            }
        }
        assert!(self.len() <= capacity(self.line_count()));
    }
}

impl Drop for Segment {
    fn drop(&mut self) {
        if self.line_count > 0 {
            // SAFETY: allocated by `with_lines` with the same count, and no other code has the pointer.
            unsafe { slab::free_lines(self.lines.cast(), self.line_count()) };
        }
    }
}
