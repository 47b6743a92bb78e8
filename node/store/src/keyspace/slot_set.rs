//! A set of slots, one bit per slot.

use base::{SLOT_COUNT, Slot};

const WORDS: usize = SLOT_COUNT / 64;

/// A set of slots. It has bits from the lowest to the highest slot that it has ever had: at most 2 KiB.
#[derive(Clone, Default)]
pub struct SlotSet {
    /// The number of words that are left out before `words`.
    skipped: usize,
    words: Box<[u64]>,
}

impl SlotSet {
    /// An empty set.
    pub fn new() -> SlotSet {
        SlotSet::default()
    }

    /// The set of all slots.
    pub fn full() -> SlotSet {
        SlotSet { skipped: 0, words: Box::new([u64::MAX; WORDS]) }
    }

    /// Adds or removes `slot`.
    #[inline]
    pub fn set(&mut self, slot: Slot, member: bool) {
        let (index, bit) = (slot.index() / 64, 1 << (slot.index() % 64));
        match self.words.get_mut(index.wrapping_sub(self.skipped)) {
            Some(word) => *word = if member { *word | bit } else { *word & !bit },
            None if member => self.add_word(index, bit),
            None => {}
        }
    }

    #[cold]
    fn add_word(&mut self, index: usize, bits: u64) {
        let old = if self.words.is_empty() { index } else { self.skipped };
        let (start, end) = (old.min(index), (old + self.words.len()).max(index + 1));
        let mut words = vec![0; end - start].into_boxed_slice();
        words[old - start..][..self.words.len()].copy_from_slice(&self.words);
        words[index - start] = bits;
        *self = SlotSet { skipped: start, words };
    }

    /// Whether `slot` is a member.
    #[inline]
    pub fn contains(&self, slot: Slot) -> bool {
        let word = self.words.get((slot.index() / 64).wrapping_sub(self.skipped));
        word.is_some_and(|word| word >> (slot.index() % 64) & 1 == 1)
    }

    /// The number of members.
    pub(super) fn count(&self) -> usize {
        self.words.iter().map(|word| word.count_ones() as usize).sum()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        size_of_val(&*self.words)
    }

    /// The members, ascending.
    pub fn iter(&self) -> impl Iterator<Item = Slot> {
        std::iter::successors(self.next(0), |slot| self.next(slot.index() + 1))
    }

    /// The first member at or after number `from`; after the last slot, the search continues at slot 0.
    pub(super) fn next_around(&self, from: usize) -> Option<Slot> {
        self.next(from).or_else(|| self.next(0))
    }

    /// The first member at or after number `from`.
    pub fn next(&self, from: usize) -> Option<Slot> {
        let from = from.saturating_sub(self.skipped * 64);
        let mut word = from / 64;
        let mut bits = self.words.get(word)? & (u64::MAX << (from % 64));
        if bits == 0 {
            // Without a branch inside a block, the compiler uses vectors.
            const BLOCK: usize = 16;
            let is_empty = |block: &&[u64; BLOCK]| block.iter().fold(0, |any, bits| any | bits) == 0;
            word += 1 + self.words[word + 1..].as_chunks().0.iter().take_while(is_empty).count() * BLOCK;
            word += self.words[word..].iter().position(|bits| *bits != 0)?;
            bits = self.words[word];
        }
        Slot::new(((self.skipped + word) * 64 + bits.trailing_zeros() as usize) as u16)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn goes_around() {
        let mut set = SlotSet::new();
        assert_eq!(set.next_around(0), None);
        for number in [64, 16383, 5, 63] {
            set.set(Slot::new(number).unwrap(), true);
        }
        set.set(Slot::new(64).unwrap(), false);
        for (from, found) in [(0, 5), (5, 5), (6, 63), (64, 16383), (16384, 5)] {
            assert_eq!(set.next_around(from).map(Slot::index), Some(found), "{from}");
        }
    }
}
