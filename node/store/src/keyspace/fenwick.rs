//! Key counts per slot that can find the slot of the n-th key.
//!
//! Choosing a uniformly random key needs the slot that contains a given rank. Adding up 16384 counters each time is too
//! slow, and maintaining prefix sums makes every insertion slow. A Fenwick tree (Fenwick, "A New Data Structure for
//! Cumulative Frequency Tables", 1994) needs at most 14 steps for either.

use base::Slot;

use super::slot_set::SlotSet;

/// A counter for the slot at each place of the keyspace. Node `i` holds the sum of the `lowest_bit(i + 1)` places that end
/// with place `i`.
pub(super) struct Fenwick {
    nodes: Box<[u64]>,
    total: u64,
    /// The slots whose count is not 0, for KEYS and SCAN.
    filled: SlotSet,
}

impl Fenwick {
    /// `places` is a power of two.
    pub(super) fn new(places: usize) -> Fenwick {
        Fenwick { nodes: vec![0; places].into_boxed_slice(), total: 0, filled: SlotSet::new() }
    }

    /// Sets the counts to 0, for another number of places. The caller adds them again, so the same slots stay filled.
    pub(super) fn clear(&mut self, places: usize) {
        *self = Fenwick { filled: std::mem::take(&mut self.filled), ..Fenwick::new(places) };
    }

    #[inline]
    pub(super) fn total(&self) -> u64 {
        self.total
    }

    /// Adds `delta`, which may be negative, to the count of `slot`, which is at `place`.
    #[inline]
    pub(super) fn add(&mut self, slot: Slot, place: usize, delta: i64) {
        self.total = self.total.wrapping_add_signed(delta);
        let mut node = place;
        while let Some(sum) = self.nodes.get_mut(node) {
            *sum = sum.wrapping_add_signed(delta);
            node |= node + 1;
        }
        self.filled.set(slot, delta > 0 || self.count(place) > 0);
    }

    /// The count at `place`: its node without the nodes of the places before it that it includes.
    pub(super) fn count(&self, place: usize) -> u64 {
        (0..place.trailing_ones())
            .fold(self.nodes[place], |count, bit| count - self.nodes[place - (1 << bit)])
    }

    /// The place that contains the key with this rank (from 0), or `None` if there are fewer keys.
    pub(super) fn place_of(&self, rank: u64) -> Option<usize> {
        let (mut place, mut left, mut step) = (0, rank, self.nodes.len() / 2);
        while step > 0 {
            if let Some(rest) = left.checked_sub(self.nodes[place + step - 1]) {
                (left, place) = (rest, place + step);
            }
            step /= 2;
        }
        (rank < self.total).then_some(place)
    }

    /// The slots that have keys.
    pub(super) fn filled(&self) -> &SlotSet {
        &self.filled
    }

    pub(super) fn memory_bytes(&self) -> usize {
        size_of_val(&*self.nodes) + self.filled.memory_bytes()
    }
}

#[cfg(test)]
mod tests {
    use base::{Random, SLOT_COUNT};

    use super::*;

    #[test]
    fn agrees_with_plain_counters() {
        let mut random = Random::new(1);
        let (mut tree, mut counts) = (Fenwick::new(SLOT_COUNT), vec![0u64; SLOT_COUNT]);
        assert_eq!((tree.place_of(0), tree.filled().next(0)), (None, None));
        for _ in 0..3_000 {
            // Half of the changes are in few slots, so that some become empty again.
            let slots = [SLOT_COUNT as u64, 1000][random.below(2) as usize];
            let slot = Slot::new(random.below(slots) as u16).unwrap();
            let delta =
                if counts[slot.index()] > 0 && random.below(2) == 0 { -1 } else { random.below(4) as i64 };
            tree.add(slot, slot.index(), delta);
            counts[slot.index()] = counts[slot.index()].wrapping_add_signed(delta);
        }
        tree.add(Slot::new(16383).unwrap(), 16383, 2);
        counts[16383] += 2;
        let mut rank = 0;
        for (number, &count) in counts.iter().enumerate() {
            let next = counts[number..].iter().position(|&c| c > 0).map(|ahead| number + ahead);
            assert_eq!(tree.filled().next(number).map(Slot::index), next);
            for _ in 0..count {
                assert_eq!(tree.place_of(rank), Some(number));
                rank += 1;
            }
        }
        assert_eq!((tree.total(), tree.place_of(rank), tree.filled().next(SLOT_COUNT)), (rank, None, None));
    }
}
