//! Slot moves between siblings during which ingress commands must wait. Why they wait is described in
//! `migration::barrier`.

use base::Slot;
use cluster::SlotSet;

/// Slot moves whose barrier has not returned yet.
#[derive(Default)]
pub struct SlotMoveBarrier {
    /// The number of each barrier, and the slots that moved.
    moves: Vec<(u64, SlotSet)>,
    /// The number of the last barrier.
    last: u64,
}

impl SlotMoveBarrier {
    /// Holds commands for `slots`. Returns the number of the barrier that ends this.
    pub fn begin(&mut self, slots: &[Slot]) -> u64 {
        self.last += 1;
        self.moves.push((self.last, slots.iter().copied().collect()));
        self.last
    }

    /// The barrier with this number has returned.
    pub fn end(&mut self, id: u64) {
        self.moves.retain(|(open, _)| *open != id);
    }

    /// Whether commands for `slot` must wait.
    #[inline]
    pub fn holds(&self, slot: Slot) -> bool {
        !self.moves.is_empty() && self.moves.iter().any(|(_, slots)| slots.contains(slot))
    }
}
