//! A set of slots, one bit per slot.

use base::{SLOT_COUNT, Slot};

const WORDS: usize = SLOT_COUNT / 64;

/// A set of slots; 2 KiB.
#[derive(Clone)]
pub struct SlotSet(Box<[u64; WORDS]>);

impl Default for SlotSet {
    fn default() -> SlotSet {
        SlotSet::new()
    }
}

impl SlotSet {
    /// An empty set.
    pub fn new() -> SlotSet {
        SlotSet(Box::new([0; WORDS]))
    }

    /// The set of all slots.
    pub fn full() -> SlotSet {
        SlotSet(Box::new([u64::MAX; WORDS]))
    }

    /// Adds or removes `slot`.
    #[inline]
    pub fn set(&mut self, slot: Slot, member: bool) {
        let bit = 1 << (slot.index() % 64);
        let word = &mut self.0[slot.index() / 64];
        *word = if member { *word | bit } else { *word & !bit };
    }

    /// Whether `slot` is a member.
    #[inline]
    pub fn contains(&self, slot: Slot) -> bool {
        self.0[slot.index() / 64] >> (slot.index() % 64) & 1 == 1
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
        let mut word = from / 64;
        let mut bits = self.0.get(word)? & (u64::MAX << (from % 64));
        if bits == 0 {
            // Without a branch inside a block, the compiler uses vectors.
            const BLOCK: usize = 16;
            let is_empty = |block: &&[u64; BLOCK]| block.iter().fold(0, |any, bits| any | bits) == 0;
            word += 1 + self.0[word + 1..].as_chunks().0.iter().take_while(is_empty).count() * BLOCK;
            word += self.0[word..].iter().position(|bits| *bits != 0)?;
            bits = self.0[word];
        }
        Slot::new((word * 64 + bits.trailing_zeros() as usize) as u16)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn goes_around() {
        let mut set = SlotSet::new();
        assert_eq!(set.next_around(0), None);
        for number in [5, 63, 64, 16383] {
            set.set(Slot::new(number).unwrap(), true);
        }
        set.set(Slot::new(64).unwrap(), false);
        for (from, found) in [(0, 5), (5, 5), (6, 63), (64, 16383), (16384, 5)] {
            assert_eq!(set.next_around(from).map(Slot::index), Some(found), "{from}");
        }
    }
}
