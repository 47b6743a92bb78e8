//! A set of hash slots, and its wire format: 2048 bytes, bit `slot & 7` of byte `slot >> 3`.
//!
//! Every node in the table has a slot set. In a big cluster that is a short range or nothing, so a set keeps only the
//! part of the bitmap from its first slot to its last.

use base::{SLOT_COUNT, Slot};

/// The size of a slot bitmap in bytes.
pub const SLOT_BYTES: usize = SLOT_COUNT / 8;

/// The wire format of a set of slots.
pub type SlotBits = [u8; SLOT_BYTES];

/// A set of slots.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SlotSet {
    /// 64 slots each. The first and the last word are not 0.
    words: Box<[u64]>,
    /// How many words of the whole bitmap come before them.
    skipped: u16,
    len: u16,
}

/// The slots set in `bits`, in order.
pub fn slots_of(bits: &SlotBits) -> impl Iterator<Item = Slot> + '_ {
    slots_in(words_of(bits), 0)
}

fn words_of(bits: &SlotBits) -> impl Iterator<Item = u64> + '_ {
    bits.as_chunks().0.iter().map(|bytes| u64::from_le_bytes(*bytes))
}

fn slots_in(words: impl Iterator<Item = u64>, skipped: u16) -> impl Iterator<Item = Slot> {
    ones(words, skipped).map(numbered)
}

/// The positions of the bits that are set in `words`, before which `skipped` words are missing.
pub(crate) fn ones(words: impl Iterator<Item = u64>, skipped: u16) -> impl Iterator<Item = u16> {
    words.zip(skipped..).filter(|(word, _)| *word != 0).flat_map(|(mut word, i)| {
        std::iter::from_fn(move || {
            let bit = word.trailing_zeros() as u16;
            word &= word.checked_sub(1)?;
            Some(i * 64 + bit)
        })
    })
}

/// The slots of `bits` that are not in `others`.
pub(crate) fn without(bits: &SlotBits, others: &SlotBits) -> SlotBits {
    let mut rest = *bits;
    for (bytes, other) in rest.as_chunks_mut().0.iter_mut().zip(words_of(others)) {
        *bytes = (u64::from_le_bytes(*bytes) & !other).to_le_bytes();
    }
    rest
}

fn numbered(number: u16) -> Slot {
    Slot::new(number).expect("a bitmap ends at the last slot")
}

impl FromIterator<Slot> for SlotSet {
    fn from_iter<I: IntoIterator<Item = Slot>>(slots: I) -> SlotSet {
        let mut words = [0; SLOT_COUNT / 64];
        slots.into_iter().for_each(|slot| words[slot.index() / 64] |= 1 << (slot.index() % 64));
        SlotSet::from_words(&words, 0)
    }
}

impl SlotSet {
    /// The slots that are in either set.
    pub fn union(&self, other: &SlotSet) -> SlotSet {
        let (mut bits, others) = (self.bits(), other.bits());
        bits.iter_mut().zip(others).for_each(|(byte, other)| *byte |= other);
        SlotSet::from_bits(&bits)
    }

    /// Creates a set from its wire format.
    pub fn from_bits(bits: &SlotBits) -> SlotSet {
        SlotSet::from_words(&words_of(bits).collect::<Vec<_>>(), 0)
    }

    fn from_words(words: &[u64], skipped: u16) -> SlotSet {
        let Some(first) = words.iter().position(|word| *word != 0) else { return SlotSet::default() };
        let words = &words[first..=words.iter().rposition(|word| *word != 0).unwrap_or(first)];
        let len = words.iter().map(|word| word.count_ones() as u16).sum();
        SlotSet { words: words.into(), skipped: skipped + first as u16, len }
    }

    /// The set in its wire format.
    pub fn bits(&self) -> SlotBits {
        let mut bits = [0; SLOT_BYTES];
        for (bytes, word) in bits.as_chunks_mut().0[usize::from(self.skipped)..].iter_mut().zip(&self.words) {
            *bytes = word.to_le_bytes();
        }
        bits
    }

    /// The index of the word of `slot`, which may be out of bounds, and its bit there.
    #[inline]
    fn place(&self, slot: Slot) -> (usize, u64) {
        ((slot.index() / 64).wrapping_sub(usize::from(self.skipped)), 1 << (slot.index() % 64))
    }

    /// The number of slots.
    pub fn len(&self) -> usize {
        usize::from(self.len)
    }

    /// Whether the set is empty.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Whether the set contains `slot`.
    #[inline]
    pub fn contains(&self, slot: Slot) -> bool {
        let (at, bit) = self.place(slot);
        self.words.get(at).is_some_and(|word| word & bit != 0)
    }

    /// Adds `slot`; false when it was already in the set.
    pub fn insert(&mut self, slot: Slot) -> bool {
        if self.contains(slot) {
            return false;
        }
        let (at, bit) = self.place(slot);
        if let Some(word) = self.words.get_mut(at) {
            *word |= bit;
            self.len += 1;
        } else {
            let mut all = [0; SLOT_COUNT / 64];
            all[usize::from(self.skipped)..][..self.words.len()].copy_from_slice(&self.words);
            all[slot.index() / 64] = bit;
            *self = SlotSet::from_words(&all, 0);
        }
        true
    }

    /// Adds all slots from `first` to `last`, inclusive.
    pub fn extend(&mut self, first: Slot, last: Slot) {
        for number in first.number()..=last.number() {
            self.insert(numbered(number));
        }
    }

    /// Removes `slot`; false when it was not in the set.
    pub fn remove(&mut self, slot: Slot) -> bool {
        if !self.contains(slot) {
            return false;
        }
        let (at, bit) = self.place(slot);
        self.words[at] &= !bit;
        self.len -= 1;
        if self.words[at] == 0 {
            *self = SlotSet::from_words(&self.words, self.skipped);
        }
        true
    }

    /// The number of the first slot from `slot` on that is not in the set, or 16384.
    pub fn first_missing(&self, slot: Slot) -> usize {
        if !self.contains(slot) {
            return slot.index();
        }
        let (at, bit) = self.place(slot);
        let words =
            [self.words[at] | (bit - 1)].into_iter().chain(self.words[at + 1..].iter().copied()).chain([0]);
        let (full, last) = words.enumerate().find(|(_, word)| *word != u64::MAX).unwrap_or_default();
        (usize::from(self.skipped) + at + full) * 64 + last.trailing_ones() as usize
    }

    /// All slots, in order.
    pub fn iter(&self) -> impl Iterator<Item = Slot> + '_ {
        slots_in(self.words.iter().copied(), self.skipped)
    }

    /// The ranges of consecutive slots as `(first, last)`, inclusive, in order.
    pub fn ranges(&self) -> Vec<(Slot, Slot)> {
        let (mut ranges, mut first) = (Vec::new(), None);
        let mut at = 0;
        // An empty word at the end closes the last range.
        while at <= self.words.len() {
            // In most words of most bitmaps all 64 slots are like the one before.
            let same = if first.is_some() { u64::MAX } else { 0 };
            at += self.words[at..].iter().take_while(|word| **word == same).count();
            let word = self.words.get(at).copied().unwrap_or(0);
            let mut changes = word ^ (word << 1 | same & 1);
            while changes != 0 {
                let number = (self.skipped + at as u16) * 64 + changes.trailing_zeros() as u16;
                match first.take() {
                    None => first = Some(numbered(number)),
                    Some(first) => ranges.push((first, numbered(number - 1))),
                }
                changes &= changes - 1;
            }
            at += 1;
        }
        ranges
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn slot(n: u16) -> Slot {
        Slot::new(n).unwrap()
    }

    #[test]
    fn ranges_and_bits() {
        let mut set = SlotSet::default();
        for n in [0, 1, 2, 7, 8, 9, 16383, 100] {
            assert!(set.insert(slot(n)));
        }
        assert!(!set.insert(slot(7)));
        let ranges: Vec<_> = set.ranges().iter().map(|(a, b)| (a.number(), b.number())).collect();
        assert_eq!(ranges, [(0, 2), (7, 9), (100, 100), (16383, 16383)]);
        assert_eq!((set.bits()[0], set.bits()[1], set.bits()[2047]), (0b1000_0111, 0b11, 0x80));
        assert_eq!(SlotSet::from_bits(&set.bits()).len(), 8);
    }

    #[test]
    fn an_emptied_set_owns_nothing() {
        let mut set = SlotSet::default();
        set.insert(slot(5));
        assert!(set.remove(slot(5)) && !set.remove(slot(5)));
        assert!(set.is_empty() && set == SlotSet::default());
    }

    #[test]
    fn it_grows_and_shrinks_at_both_ends() {
        let (mut set, mut model) = (SlotSet::default(), std::collections::BTreeSet::new());
        let mut random = crate::Random::from_number(1);
        for _ in 0..2000 {
            let slot = slot([0, 63, 64, 700, 701, 9000, 16320, 16383][random.below(8) as usize]);
            match random.one_in(3) {
                true => assert_eq!(set.insert(slot), model.insert(slot)),
                false => assert_eq!(set.remove(slot), model.remove(&slot)),
            }
            assert!(set.iter().eq(model.iter().copied()) && slots_of(&set.bits()).eq(set.iter()));
            assert_eq!((set.len(), &set), (model.len(), &SlotSet::from_bits(&set.bits())));
        }
    }

    #[test]
    fn a_range_ends_at_the_first_missing_slot() {
        let set: SlotSet = (70..=319).chain([321]).chain(16_000..=16_383).map(slot).collect();
        let ends = [0, 70, 319, 320, 321, 16_001].map(|from| set.first_missing(slot(from)));
        assert_eq!(ends, [0, 320, 320, 320, 322, 16_384]);
    }
}
