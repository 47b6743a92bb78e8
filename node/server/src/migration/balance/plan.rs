//! Decides which slots a core gives to which sibling. Pure: takes loads, returns a move.
//!
//! Cores only give slots away and never take any. Only the core with the highest load gives, the one with the most
//! slots if a sibling has none, or the one with the most ranges if there are too many. So two cores never act on the same
//! imbalance.
//!
//! Only slots that fit into the load gap move, so it is never reversed. A slot hotter than the gap stays, because it would
//! only move the problem to the sibling. `ranges` chooses among the others.

use std::cmp::Reverse;

use base::Slot;
use base::probe;

use super::ranges::{Map, Run, slots_of};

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

/// The slots that fit into the gap must be able to close at least 1/4 of it.
const MIN_GAIN: u64 = 4;

/// The load of a core.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CoreLoad {
    /// CPU time for its slots, in microseconds per second.
    pub(super) load: u64,
    /// Number of slots.
    pub(super) slots: usize,
    /// Whether it finds too many ranges. All cores merge while any does, because one may miss a state of the map.
    pub(super) merges: bool,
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
/// `mine` are the slots of `me` in order, with their costs. A core `is_near` if it is on the same NUMA node.
pub fn plan(
    me: usize,
    loads: &[Option<CoreLoad>],
    mine: &[(Slot, u64)],
    map: &Map,
    is_near: impl Fn(usize) -> bool,
) -> Option<Move> {
    let known: Vec<(usize, CoreLoad)> =
        loads.iter().enumerate().filter_map(|(core, load)| Some((core, (*load)?))).collect();
    fill_empty(me, &known, mine)
        .or_else(|| merge_ranges(me, &known, mine, map))
        .or_else(|| balance_load(me, &known, mine, map, &is_near))
        .or_else(|| balance_load(me, &known, mine, map, &|_| true))
}

fn is_merging(known: &[(usize, CoreLoad)]) -> bool {
    known.iter().any(|(_, core)| core.merges)
}

/// Gives small and cold ranges to a sibling that owns the slots next to them, and has little load.
fn merge_ranges(me: usize, known: &[(usize, CoreLoad)], mine: &[(Slot, u64)], map: &Map) -> Option<Move> {
    if !is_merging(known) {
        return None;
    }
    let position = |core: usize| known.binary_search_by_key(&core, |(it, _)| *it).ok();
    let mut borders = vec![0; known.len()];
    map.borders().flatten().filter_map(position).for_each(|at| borders[at] += 1);
    let ((_, own), count) =
        known.iter().zip(borders).max_by_key(|(_, count)| *count).filter(|((core, _), _)| *core == me)?;
    let mean = (known.iter().map(|(_, core)| core.load).sum::<u64>() / known.len() as u64).max(IDLE);
    let harm = |to: usize, run: &Run| {
        let theirs = known[position(to)?].1;
        // The slots count too, so that an idle process does not gather them on one core.
        let slots = (run.slots.len() + theirs.slots / 8) as u64 * mean / own.slots as u64;
        Some(theirs.load + 2 * run.cost + slots)
    };
    let (to, runs) = map.merge(mine, mean / TOLERATED, harm)?;
    let reason = format!("they join its ranges, this core has {count} borders with siblings");
    Some(Move { to, slots: slots_of(&runs), reason, samples: probe::limit(SAMPLES_LARGE, 1) })
}

/// Gives a sibling without slots an equal share of all slots.
fn fill_empty(me: usize, known: &[(usize, CoreLoad)], mine: &[(Slot, u64)]) -> Option<Move> {
    let (to, _) = known.iter().find(|(core, load)| load.slots == 0 && *core != me)?;
    let most = known.iter().map(|(_, core)| core.slots).max()?;
    if known.iter().find(|(_, core)| core.slots == most)?.0 != me {
        return None;
    }
    let even = known.iter().map(|(_, core)| core.slots).sum::<usize>() / known.len();
    let count = even.min(mine.len().saturating_sub(even));
    let slots = mine[mine.len() - count..].iter().map(|(slot, _)| *slot).collect();
    let reason = format!("it has none, this core has {}", mine.len());
    (count > 0).then_some(Move { to: *to, slots, reason, samples: SAMPLES_LARGE })
}

/// Gives slots from the busiest core to the least busy one. The room of a near core counts twice, because the keys need not
/// be copied for it.
fn balance_load(
    me: usize,
    known: &[(usize, CoreLoad)],
    mine: &[(Slot, u64)],
    map: &Map,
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
    if mine.iter().map(|(_, cost)| *cost).filter(|cost| *cost <= gap).sum::<u64>() < gap / MIN_GAIN {
        return None;
    }
    let slots = slots_of(&map.clone().fill(mine, *to, gap, !is_merging(known)));
    let percent = |load: u64| load * 100 / total;
    let reason = format!("this core has {}% of the load, it has {}%", percent(most), percent(theirs.load));
    let (large, small) = probe::limit((SAMPLES_LARGE, SAMPLES_SMALL), (1, 2));
    let samples = if most - theirs.load > most / LARGE { large } else { small };
    (!slots.is_empty()).then_some(Move { to: *to, slots, reason, samples })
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
        Some(CoreLoad { load, slots, merges: false })
    }

    /// The plan of a core whose slots adjoin no others.
    fn plan(
        me: usize,
        loads: &[Option<CoreLoad>],
        mine: &[(Slot, u64)],
        is_near: fn(usize) -> bool,
    ) -> Option<Move> {
        super::plan(me, loads, mine, &Map(vec![Some(me as u16); mine.len()]), is_near)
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
        assert_eq!(given(0, &loads, &[300_000, 150_000, 140_000, 60_000, 50_000]), "[2, 3] to 1");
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
        assert_eq!(given(0, &loads, &[100_000; 6]), "[4, 5] to 2");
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
        assert_eq!(given(0, &loads, &[0; 6]), "[3, 4, 5] to 2");
        assert_eq!(given(1, &loads, &[0; 3]), "nothing");
        assert_eq!(given(0, &[core_load(0, 0), core_load(0, 0)], &[]), "nothing");
    }

    /// Carries out moves until there is none. Returns their number, the most borders on the way, and the final loads.
    fn settle(map: &mut Map, cores: usize, costs: &[u64]) -> (usize, usize, Vec<u64>) {
        let (mut merges, mut borders) = (false, 0);
        for moves in 0..2000 {
            (merges, borders) = (map.needs_merging(merges), borders.max(map.borders().count()));
            let mut owned = vec![Vec::new(); cores];
            for ((slot, owner), cost) in Slot::all().zip(&map.0).zip(costs) {
                owner.iter().for_each(|core| owned[usize::from(*core)].push((slot, *cost)));
            }
            let sum = |mine: &Vec<(Slot, u64)>| mine.iter().map(|(_, cost)| cost).sum();
            let loads: Vec<_> = owned
                .iter()
                .map(|mine| Some(CoreLoad { load: sum(mine), slots: mine.len(), merges }))
                .collect();
            let mut turns = (0..cores).map(|core| (core + moves) % cores);
            match turns.find_map(|core| super::plan(core, &loads, &owned[core], map, |_| true)) {
                Some(next) => next.slots.iter().for_each(|slot| map.0[slot.index()] = Some(next.to as u16)),
                None => return (moves, borders, owned.iter().map(sum).collect()),
            }
        }
        panic!("it does not come to rest");
    }

    fn is_even(loads: &[u64]) -> bool {
        loads.iter().all(|one| loads.iter().all(|other| one * 9 <= other * 10))
    }

    #[test]
    fn a_skewed_load_is_even_after_a_few_moves() {
        // Slot costs follow a Zipf distribution. The first core has the hottest slots.
        let costs: Vec<u64> = (1..=2000).map(|rank| 400_000 / rank).collect();
        let (moves, _, loads) =
            settle(&mut Map((0..2000).map(|i| Some(u16::from(i >= 200))).collect()), 2, &costs);
        assert!(moves < 5 && is_even(&loads), "{moves} moves, {loads:?}");
    }

    #[test]
    fn the_ranges_stay_few_while_the_hot_slots_keep_changing() {
        let mut map = Map((0..2000).map(|i| Some(i / 250)).collect());
        for round in 1..30 {
            let costs: Vec<u64> =
                (0..2000).map(|i| 2_000_000 / ((i + 71 * round as u64).pow(3) % 2003 + 3)).collect();
            let (_, borders, loads) = settle(&mut map, 8, &costs);
            assert!(borders <= 56 && is_even(&loads), "round {round}: {borders} borders, {loads:?}");
        }
    }

    #[test]
    fn a_fragmented_map_is_merged_with_and_without_load() {
        for cost in [0, 1000] {
            let mut map = Map((0..1000).map(|i| Some(i % 4)).collect());
            let (.., loads) = settle(&mut map, 4, &[cost; 1000]);
            assert!(map.borders().count() <= 48 && is_even(&loads), "{loads:?}");
            let slots = [0, 1, 2, 3].map(|core| map.0.iter().filter(|it| **it == Some(core)).count());
            assert!(slots.iter().all(|count| (125..375).contains(count)), "{slots:?}");
        }
    }

    #[test]
    fn ranges_between_those_of_other_processes_stay() {
        let mut map = Map((0..1000).map(|i| (i % 2 == 0).then_some(i / 2 % 2)).collect());
        assert_eq!(settle(&mut map, 2, &[1000; 1000]).0, 0);
    }
}
