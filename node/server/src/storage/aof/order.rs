//! Finds the few positions that a write must name in order to come after all that the cores have settled.
//!
//! Once a write is settled, it stands for the positions that it has named: a start that lacks one of them cuts that write,
//! and then all that name it. In the same way, one share of a transaction stands for the others. So a mark lists only
//! writes that ran side by side, however many cores there are.

use std::collections::VecDeque;
use std::sync::atomic::Ordering::SeqCst;

use ::aof::Relation;

use crate::storage::aof::progress::Board;

/// What the marks of one core have named.
pub(super) struct Order {
    core: u16,
    /// For each core, the last position that the current file has named.
    named: Vec<u64>,
    /// Room for a copy of each [`Board::covered`].
    covered: Vec<u64>,
    /// For the marks whose commands are not settled: their own position, and a core and position that they name.
    unsettled: VecDeque<(u64, u16, u64)>,
}

impl Order {
    pub fn new(core: u16, cores: usize) -> Order {
        Order { core, named: vec![0; cores], covered: Vec::new(), unsettled: VecDeque::new() }
    }

    /// Notes that marks go to a new file.
    pub fn begin_file(&mut self) {
        self.named.fill(0);
    }

    /// Appends the mark for the commands from `position` on. That is `None` if a start might not read the mark.
    pub fn write_mark(&mut self, boards: &[Board], position: Option<u64>, out: &mut Vec<u8>) {
        // All of these first, so that the settled positions below include the writes that cover them.
        self.covered.clear();
        self.covered.extend(boards.iter().map(|board| board.covered.load(SeqCst)));
        let steps = (0..).zip(boards).filter(|(core, _)| *core != self.core).filter_map(|(core, board)| {
            let (settled, named) = (board.settled.load(SeqCst), &mut self.named[usize::from(core)]);
            // One mark names a share in any case. Otherwise a file that was shortened would look like a torn transaction.
            let is_first =
                || board.named.load(SeqCst) < settled && board.named.fetch_max(settled, SeqCst) < settled;
            (settled > *named && (is_first() || settled > self.covered[usize::from(core)])).then(|| {
                self.unsettled.extend(position.map(|own| (own, core, settled)));
                (core, settled - std::mem::replace(named, settled))
            })
        });
        Relation::After.write(out, steps);
    }

    /// Call this after publishing that this core has `settled` a position. That includes its part of some transactions, whose
    /// other shares have these `ends`, by their core.
    pub fn cover(&mut self, boards: &[Board], settled: u64, ends: &[u64]) {
        let shares = (0..).zip(ends.iter().copied()).filter(|(_, end)| *end > 0);
        let named = self.unsettled.drain(..self.unsettled.partition_point(|(own, ..)| *own < settled));
        for (core, position) in named.map(|(_, core, position)| (core, position)).chain(shares) {
            boards[usize::from(core)].covered.fetch_max(position, SeqCst);
        }
    }
}

#[cfg(test)]
mod tests {
    use ::aof::Mark;

    use super::*;

    #[test]
    fn a_write_stands_for_those_before_it_only_when_it_is_settled() {
        let boards: [Board; 5] = Default::default();
        let write = |core: u16, settled: u64| {
            let (mut order, mut line) = (Order::new(core, 5), Vec::new());
            order.write_mark(&boards, Some(0), &mut line);
            boards[usize::from(core)].settled.store(settled, SeqCst);
            order.cover(&boards, settled, &[]);
            Mark::parse(&line).unwrap()
        };
        write(0, 10);
        assert_eq!(write(1, 0), Mark::Steps(vec![(0, 10)]));
        assert_eq!(write(2, 20), Mark::Steps(vec![(0, 10)]));
        assert_eq!(write(3, 30), Mark::Steps(vec![(2, 20)]));
    }
}
