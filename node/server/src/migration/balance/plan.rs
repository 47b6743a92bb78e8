//! Decides which slots a core gives to which sibling. Pure: takes loads, returns a move.
//!
//! Cores only give slots away and never take any. Only the core with the highest load gives, or the one with the most
//! slots if a sibling has none. So two cores never act on the same imbalance.
//!
//! The hottest slots that fit into the load gap move first. That needs few moves and never reverses the gap. A slot
//! hotter than the gap stays, because it would only move the problem to the sibling.

use std::cmp::Reverse;

use base::Slot;
use base::probe;

/// Cores are balanced if their loads differ by at most 1/14 of the higher load.
const TOLERATED: u64 = 14;

/// A difference of more than 1/4 of the higher load is large.
const LARGE: u64 = 4;

/// Measurements in a row for which a large difference must last before slots move.
const SAMPLES_LARGE: u32 = 3;

/// The same for a small difference, which may be noise.
const SAMPLES_SMALL: u32 = 6;

/// A core below this load is idle. In microseconds per second: 1%.
const IDLE: u64 = 10_000;

/// A move must close at least 1/4 of the gap.
const MIN_GAIN: u64 = 4;

/// Maximum number of slots in one move that balances loads.
const SLOTS_MAX: usize = 512;

/// The load of a core.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CoreLoad {
    /// CPU time for its slots, in microseconds per second.
    pub(super) load: u64,
    /// Number of slots.
    pub(super) slots: usize,
}

/// A decision to give slots to a sibling.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Move {
    /// The sibling's core number.
    pub to: usize,
    pub slots: Vec<Slot>,
    /// The reason, for the log.
    pub reason: String,
    /// For how many measurements in a row the decision must stand before it is carried out.
    pub samples: u32,
}

/// Decides what core `me` should give away. `loads` are the loads of all cores, `None` for cores that take no slots.
/// `mine` are the slots of `me` with their costs. A core `is_near` if it is on the same NUMA node.
pub fn plan(
    me: usize,
    loads: &[Option<CoreLoad>],
    mine: &[(Slot, u64)],
    is_near: impl Fn(usize) -> bool,
) -> Option<Move> {
    let known: Vec<(usize, CoreLoad)> =
        loads.iter().enumerate().filter_map(|(core, load)| Some((core, (*load)?))).collect();
    fill_empty(me, &known, mine)
        .or_else(|| balance_load(me, &known, mine, &is_near))
        .or_else(|| balance_load(me, &known, mine, &|_| true))
}

/// Gives a sibling without slots an equal share of all slots, evenly chosen from cold to hot.
fn fill_empty(me: usize, known: &[(usize, CoreLoad)], mine: &[(Slot, u64)]) -> Option<Move> {
    let (to, _) = known.iter().find(|(core, load)| load.slots == 0 && *core != me)?;
    let most = known.iter().map(|(_, core)| core.slots).max()?;
    if known.iter().find(|(_, core)| core.slots == most)?.0 != me {
        return None;
    }
    let even = known.iter().map(|(_, core)| core.slots).sum::<usize>() / known.len();
    let count = even.min(mine.len().saturating_sub(even));
    let mut by_cost = mine.to_vec();
    by_cost.sort_by_key(|(slot, cost)| (*cost, *slot));
    let slots: Vec<Slot> = (0..count).map(|i| by_cost[i * mine.len() / count].0).collect();
    let reason = format!("it has none, this core has {}", mine.len());
    (count > 0).then_some(Move { to: *to, slots, reason, samples: SAMPLES_LARGE })
}

/// Gives slots from the busiest core to the least busy one. The room of a near core counts twice, because the keys need not
/// be copied for it.
fn balance_load(
    me: usize,
    known: &[(usize, CoreLoad)],
    mine: &[(Slot, u64)],
    is_near: &dyn Fn(usize) -> bool,
) -> Option<Move> {
    let most = known.iter().map(|(_, core)| core.load).max()?;
    let (busiest, _) = known.iter().find(|(_, core)| core.load == most)?;
    let total: u64 = known.iter().map(|(_, core)| core.load).sum();
    let mean = total / known.len() as u64;
    let room = |core: usize, load: u64| mean.saturating_sub(load) << u8::from(is_near(core));
    let (to, theirs) = known.iter().min_by_key(|(core, it)| (Reverse(room(*core, it.load)), it.load))?;
    if *busiest != me || most < probe::limit(IDLE, 1) || most - theirs.load <= most / TOLERATED {
        return None;
    }
    let gap = (most - mean).min(mean - theirs.load);
    let mut by_cost: Vec<_> = mine.iter().filter(|(_, cost)| *cost > 0).collect();
    by_cost.sort_by_key(|(slot, cost)| (Reverse(*cost), *slot));
    let (mut left, mut slots) = (gap, Vec::new());
    for (slot, cost) in by_cost {
        if *cost <= left && slots.len() < SLOTS_MAX {
            left -= cost;
            slots.push(*slot);
        }
    }
    let percent = |load: u64| load * 100 / total;
    let reason = format!("this core has {}% of the load, it has {}%", percent(most), percent(theirs.load));
    let (large, small) = probe::limit((SAMPLES_LARGE, SAMPLES_SMALL), (1, 2));
    let samples = if most - theirs.load > most / LARGE { large } else { small };
    (gap - left >= gap / MIN_GAIN && !slots.is_empty()).then_some(Move { to: *to, slots, reason, samples })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn slot(number: u16) -> Slot {
        Slot::new(number).unwrap()
    }

    fn costs(costs: &[u64]) -> Vec<(Slot, u64)> {
        costs.iter().enumerate().map(|(i, cost)| (slot(i as u16), *cost)).collect()
    }

    fn core_load(load: u64, slots: usize) -> Option<CoreLoad> {
        Some(CoreLoad { load, slots })
    }

    /// The move as text.
    fn given(me: usize, loads: &[Option<CoreLoad>], mine: &[u64]) -> String {
        plan(me, loads, &costs(mine), |_| true).map_or("nothing".into(), |Move { to, slots, .. }| {
            let numbers: Vec<u16> = slots.iter().map(|slot| slot.number()).collect();
            format!("{numbers:?} to {to}")
        })
    }

    #[test]
    fn the_busiest_gives_what_fits_into_the_gap() {
        let loads = [core_load(700_000, 5), core_load(300_000, 5)];
        assert_eq!(given(0, &loads, &[300_000, 150_000, 140_000, 60_000, 50_000]), "[1, 4] to 1");
        assert_eq!(given(1, &loads, &[300_000]), "nothing");
        // One slot causes all the load, so moving it would not help.
        assert_eq!(given(0, &[core_load(700_000, 1), core_load(0, 1)], &[700_000]), "nothing");
        // The only slot that fits would close too little of the gap.
        assert_eq!(given(0, &loads, &[690_000, 10_000]), "nothing");
    }

    #[test]
    fn a_small_difference_must_last_longer() {
        let plan_for =
            |loads: [u64; 2]| plan(0, &loads.map(|load| core_load(load, 9)), &costs(&[10_000; 50]), |_| true);
        assert_eq!(plan_for([600_000, 400_000]).map(|plan| plan.samples), Some(SAMPLES_LARGE));
        assert_eq!(plan_for([540_000, 460_000]).map(|plan| plan.samples), Some(SAMPLES_SMALL));
    }

    #[test]
    fn what_is_balanced_or_idle_stays() {
        assert_eq!(given(0, &[core_load(105_000, 2), core_load(95_000, 2)], &[55_000, 50_000]), "nothing");
        assert_eq!(given(0, &[core_load(8_000, 2), core_load(0, 2)], &[4_000, 4_000]), "nothing");
        assert_eq!(given(0, &[core_load(800_000, 2), None], &[400_000, 400_000]), "nothing");
    }

    #[test]
    fn of_three_the_least_busy_is_filled_up_to_the_mean() {
        let loads = [core_load(600_000, 6), core_load(200_000, 1), core_load(100_000, 1)];
        assert_eq!(given(0, &loads, &[100_000; 6]), "[0, 1] to 2");
    }

    #[test]
    fn a_core_on_the_same_node_is_preferred_unless_it_has_much_less_room() {
        let target = |near: u64, far: u64| {
            let loads = [900_000 - near - far, far, near].map(|load| core_load(load, 9));
            plan(0, &loads, &costs(&[10_000; 50]), |core| core != 1).map(|plan| plan.to)
        };
        assert_eq!([target(180_000, 100_000), target(220_000, 100_000)], [Some(2), Some(1)]);
    }

    #[test]
    fn a_core_without_slots_gets_its_share() {
        let loads = [core_load(0, 6), core_load(0, 3), core_load(0, 0)];
        assert_eq!(given(0, &loads, &[0; 6]), "[0, 2, 4] to 2");
        assert_eq!(given(1, &loads, &[0; 3]), "nothing");
        assert_eq!(given(0, &[core_load(0, 0), core_load(0, 0)], &[]), "nothing");
    }

    #[test]
    fn a_skewed_load_is_even_after_a_few_moves() {
        // Slot costs follow a Zipf distribution. The first core has the hottest slots.
        let cost = |i: u16| 400_000 / (u64::from(i) + 1);
        let mut homes: Vec<usize> = (0..2000).map(|i| usize::from(i >= 200)).collect();
        let mut moves = 0;
        loop {
            let of = |core: usize| -> Vec<(Slot, u64)> {
                let here = (0..2000u16).filter(|i| homes[usize::from(*i)] == core);
                here.map(|i| (slot(i), cost(i))).collect()
            };
            let loads: Vec<Option<CoreLoad>> = (0..2)
                .map(|core| core_load(of(core).iter().map(|(_, cost)| cost).sum(), of(core).len()))
                .collect();
            let Some(next) = (0..2).find_map(|core| plan(core, &loads, &of(core), |_| true)) else {
                let totals: Vec<u64> = loads.iter().map(|core| core.unwrap().load).collect();
                assert!(totals[0].abs_diff(totals[1]) <= totals[0].max(totals[1]) / 10, "{totals:?}");
                break;
            };
            next.slots.iter().for_each(|slot| homes[slot.index()] = next.to);
            moves += 1;
            assert!(moves < 5, "it does not come to rest");
        }
    }
}
