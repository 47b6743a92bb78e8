//! Chooses the slots of a move so that the slot map stays short.
//!
//! Every client reads the whole map at each refresh, and CLUSTER SLOTS repeats the nodes of a shard for each range. So slots
//! move in runs, and a process that has reached its limit of ranges merges them until half are left. The distance between
//! the two lets the loads become even without the next merge, which could undo that.

use std::ops::Range;

use base::{SLOT_COUNT, Slot, probe};

/// The limit of borders between siblings, for each core that has slots.
const BORDERS_PER_CORE: usize = 6;

/// A process with fewer cores has the limit of this many, because its hot slots are further apart.
const CORES_MIN: usize = 8;

/// Maximum number of slots in one move, unless they are a whole range that is merged.
const SLOTS_MAX: usize = 1024;

/// Maximum number of runs in one move that balances loads.
const RUNS_MAX: usize = 4;

/// One more range is as bad as moving this many more slots.
const SLOTS_PER_RANGE: usize = 64;

/// For each slot, the core of this process that owns it.
#[derive(Clone)]
pub struct Map(pub Vec<Option<u16>>);

/// Consecutive slots and the sum of their costs.
#[derive(Clone)]
pub struct Run {
    pub slots: Range<usize>,
    pub cost: u64,
}

/// The slots of `runs`.
pub fn slots_of(runs: &[Run]) -> Vec<Slot> {
    runs.iter().flat_map(|run| run.slots.clone()).filter_map(|index| Slot::new(index as u16)).collect()
}

/// The ranges of `mine`, which is in order.
fn ranges(mine: &[(Slot, u64)]) -> impl Iterator<Item = &[(Slot, u64)]> {
    mine.chunk_by(|(one, _), (next, _)| one.index() + 1 == next.index())
}

impl Map {
    /// The owners of the slot before `slots` and of the one after them.
    fn neighbors(&self, slots: &Range<usize>) -> impl Iterator<Item = usize> {
        let sides = [slots.start.wrapping_sub(1), slots.end];
        sides.into_iter().filter_map(|index| self.0.get(index)?.map(usize::from))
    }

    /// The two cores at each border between siblings. No move can remove a border with another process.
    pub fn borders(&self) -> impl Iterator<Item = [usize; 2]> {
        let changes = self.0.windows(2).filter(|pair| pair[0] != pair[1]);
        changes.filter_map(|pair| Some([pair[0]?, pair[1]?].map(usize::from)))
    }

    /// Whether ranges are to be merged now, given whether they were before.
    pub fn needs_merging(&self, merges: bool) -> bool {
        let mut cores: Vec<usize> = self.borders().flatten().collect();
        let borders = cores.len() / 2;
        cores.sort_unstable();
        cores.dedup();
        let limit = probe::limit(BORDERS_PER_CORE * cores.len().max(CORES_MIN), 2 * cores.len());
        borders > if merges { limit / 2 } else { limit }
    }

    /// Runs of `mine` for the core `to` that together cost up to `gap`. Without `may_split` they add no range.
    pub fn fill(mut self, mine: &[(Slot, u64)], to: usize, gap: u64, may_split: bool) -> Vec<Run> {
        let (mut mine, mut runs) = (mine.to_vec(), Vec::<Run>::new());
        let (mut left, mut room) = (gap, SLOTS_MAX);
        while runs.len() < RUNS_MAX
            && let Some(run) = self.best_run(&mine, to, (left, room), may_split)
            // The last bit of the gap is not worth a range.
            && run.cost >= (gap - left) / 8
        {
            (left, room) = (left - run.cost, room - run.slots.len());
            mine.retain(|(slot, _)| !run.slots.contains(&slot.index()));
            self.0[run.slots.clone()].fill(Some(to as u16));
            runs.push(run);
        }
        runs
    }

    /// The run that moves the most load for the slots that it takes and the ranges that it adds.
    fn best_run(&self, mine: &[(Slot, u64)], to: usize, most: (u64, usize), may_split: bool) -> Option<Run> {
        let me = usize::from(self.0[mine.first()?.0.index()]?);
        let rated = ranges(mine).flat_map(|range| candidates(range, most)).filter_map(|run| {
            let beside = |core: usize| self.neighbors(&run.slots).filter(|it| *it == core).count();
            let (splits, joins) = (beside(me), beside(to));
            let price = (3 + splits - joins) * SLOTS_PER_RANGE + run.slots.len();
            (may_split || splits <= joins).then(|| (run.cost * SLOT_COUNT as u64 / price as u64, run))
        });
        rated.max_by_key(|(worth, _)| *worth).map(|(_, run)| run)
    }

    /// Whole ranges of `mine` that all adjoin one sibling, and that sibling. The first is the one with the least `harm`,
    /// which is `None` for a core that takes no slots. More follow while all together cost up to `most`.
    pub fn merge(
        &self,
        mine: &[(Slot, u64)],
        most: u64,
        harm: impl Fn(usize, &Run) -> Option<u64>,
    ) -> Option<(usize, Vec<Run>)> {
        let mut offers = Vec::new();
        for range in ranges(mine) {
            let first = range[0].0.index();
            let run =
                Run { slots: first..first + range.len(), cost: range.iter().map(|(_, cost)| cost).sum() };
            offers
                .extend(self.neighbors(&run.slots).filter_map(|to| Some((harm(to, &run)?, to, run.clone()))));
        }
        offers.sort_by_key(|(harm, ..)| *harm);
        offers.dedup_by_key(|(_, to, run)| (*to, run.slots.start));
        let (to, mut cost, mut slots, mut runs) = (offers.first()?.1, 0, 0, Vec::new());
        for (.., run) in offers.into_iter().filter(|(_, core, _)| *core == to) {
            (cost, slots) = (cost + run.cost, slots + run.slots.len());
            if !runs.is_empty() && (cost > most || slots > SLOTS_MAX.min(mine.len() / 8)) {
                break;
            }
            runs.push(run);
        }
        (slots_of(&runs).len() < mine.len()).then_some((to, runs))
    }
}

/// The runs in `range` that are worth a look, up to a cost and a length. From each slot: that slot alone, the longest run,
/// and that run without the idle slots at its end.
fn candidates(range: &[(Slot, u64)], (cost_max, len_max): (u64, usize)) -> impl Iterator<Item = Run> {
    let first = range[0].0.index();
    let (mut end, mut busy_end, mut cost) = (0, 0, 0);
    let runs = range.iter().enumerate().filter_map(move |(start, (_, own))| {
        end = end.max(start);
        while let Some((_, next)) = range.get(end)
            && cost + next <= cost_max
            && end - start < len_max
        {
            (end, cost) = (end + 1, cost + next);
            busy_end = if *next > 0 { end } else { busy_end };
        }
        (end > start).then(|| {
            let ends = [(start + 1, *own), (end, cost), (busy_end, cost)];
            cost -= own;
            ends.map(|(end, cost)| Run { slots: first + start..first + end, cost })
        })
    });
    runs.flatten().filter(|run| run.cost > 0)
}
