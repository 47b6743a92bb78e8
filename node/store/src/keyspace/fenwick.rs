//! Key counts per slot that can find the slot of the n-th key.
//!
//! Choosing a uniformly random key needs the slot that contains a given rank. Adding up 16384 counters each time is too
//! slow, and maintaining prefix sums makes every insertion slow. A Fenwick tree (Fenwick, "A New Data Structure for
//! Cumulative Frequency Tables", 1994) needs 14 steps for either.

use base::{SLOT_COUNT, Slot};

use super::slot_set::SlotSet;

/// A counter per slot. Node `i` (from 1) holds the sum of the `lowest_bit(i)` slots that end with slot `i - 1`.
pub(super) struct Fenwick {
    nodes: Box<[u64]>,
    total: u64,
    /// The slots whose count is not 0, for KEYS and SCAN.
    filled: SlotSet,
}

const _: () = assert!(SLOT_COUNT.is_power_of_two());

impl Fenwick {
    pub(super) fn new() -> Fenwick {
        Fenwick { nodes: vec![0; SLOT_COUNT + 1].into_boxed_slice(), total: 0, filled: SlotSet::new() }
    }

    #[inline]
    pub(super) fn total(&self) -> u64 {
        self.total
    }

    /// Adds `delta`, which may be negative, to the count of `slot`.
    #[inline]
    pub(super) fn add(&mut self, slot: Slot, delta: i64) {
        self.total = self.total.wrapping_add_signed(delta);
        let mut node = slot.index() + 1;
        while node <= SLOT_COUNT {
            self.nodes[node] = self.nodes[node].wrapping_add_signed(delta);
            node += node & node.wrapping_neg();
        }
        self.filled.set(slot, delta > 0 || self.count(slot) > 0);
    }

    /// The count of `slot`: its node without the nodes of the slots before it that it includes.
    fn count(&self, slot: Slot) -> u64 {
        let node = slot.index() + 1;
        (0..node.trailing_zeros()).fold(self.nodes[node], |count, bit| count - self.nodes[node - (1 << bit)])
    }

    /// The slot that contains the key with this rank (from 0), or `None` if there are fewer keys.
    pub(super) fn slot_of(&self, rank: u64) -> Option<Slot> {
        let (mut node, mut left, mut step) = (0, rank, SLOT_COUNT);
        while step > 0 {
            let next = node + step;
            if next <= SLOT_COUNT && self.nodes[next] <= left {
                left -= self.nodes[next];
                node = next;
            }
            step /= 2;
        }
        Slot::new(node as u16)
    }

    /// The first slot at or after number `from` that has keys.
    pub(super) fn next_filled(&self, from: usize) -> Option<Slot> {
        self.filled.next(from)
    }
}

#[cfg(test)]
mod tests {
    use base::Random;

    use super::*;

    #[test]
    fn agrees_with_plain_counters() {
        let mut random = Random::new(1);
        let (mut tree, mut counts) = (Fenwick::new(), vec![0u64; SLOT_COUNT]);
        assert_eq!((tree.slot_of(0), tree.next_filled(0)), (None, None));
        for _ in 0..3_000 {
            // Half of the changes are in few slots, so that some become empty again.
            let slots = [SLOT_COUNT as u64, 1000][random.below(2) as usize];
            let slot = Slot::new(random.below(slots) as u16).unwrap();
            let delta =
                if counts[slot.index()] > 0 && random.below(2) == 0 { -1 } else { random.below(4) as i64 };
            tree.add(slot, delta);
            counts[slot.index()] = counts[slot.index()].wrapping_add_signed(delta);
        }
        tree.add(Slot::new(16383).unwrap(), 2);
        counts[16383] += 2;
        let mut rank = 0;
        for (number, &count) in counts.iter().enumerate() {
            let next = counts[number..].iter().position(|&c| c > 0).map(|ahead| number + ahead);
            assert_eq!(tree.next_filled(number).map(Slot::index), next);
            for _ in 0..count {
                assert_eq!(tree.slot_of(rank).map(Slot::index), Some(number));
                rank += 1;
            }
        }
        assert_eq!((tree.total(), tree.slot_of(rank), tree.next_filled(SLOT_COUNT)), (rank, None, None));
    }
}
