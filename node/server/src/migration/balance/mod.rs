//! Measures the loads of cores and slots, for `slot-balance`. The procedure is described in `run`.
//!
//! All costs are averages over several measurements, taken once a second.

pub mod plan;
mod ranges;
mod run;

use std::collections::VecDeque;

use base::{SLOT_COUNT, Slot};

pub use self::plan::CoreLoad;
pub use self::run::balance_slots;
use crate::migration::balance::plan::Move;
use crate::telemetry::slot_stats::SlotCost;

/// Averages cover about this many measurements.
const AVERAGE_SAMPLES: u16 = 8;

/// Estimated cost of a request beyond its command's run time (parsing, routing, reply), in microseconds.
const REQUEST_US: f32 = 2.0;

/// Above this ratio of forwarding costs to slot costs, the thread's CPU time says little about the slots.
const FORWARDED_RATIO_MAX: f32 = 0.1;

const MINUTE_MS: u64 = 60_000;

/// The average cost between two measurements, in microseconds or requests.
#[derive(Clone, Copy, Default)]
pub struct Average {
    cost: f32,
    /// Number of measurements in the average, plus one; at most `AVERAGE_SAMPLES`. 0 before the first measurement.
    samples: u16,
}

impl Average {
    /// Adds what was spent since the last measurement. The first value covers only part of the interval and is ignored.
    fn take(&mut self, spent: f32) {
        if self.samples > 0 {
            self.cost += (spent - self.cost) / f32::from(self.samples);
        }
        self.samples = (self.samples + 1).min(AVERAGE_SAMPLES);
    }
}

/// The cost of a slot.
#[derive(Clone, Copy, Default)]
struct Cost {
    /// The counters at the last measurement: microseconds and requests.
    seen: (u64, u64),
    /// The run time of a request at the last measurement that had any, in microseconds.
    request_us: f32,
    /// The average since this core owns the slot.
    average: Average,
}

/// The cost of a core.
#[derive(Default)]
pub struct CoreCost {
    /// The counters at the last measurement: CPU time of the thread in microseconds, and requests forwarded to or
    /// received from siblings.
    seen: (u64, u64),
    /// CPU time, since the core's slots last changed.
    cpu: Average,
    /// Forwarded requests, likewise.
    forwarded: Average,
    /// Number of slots.
    slots: usize,
}

impl CoreCost {
    /// Takes a measurement. `spent` are the present counters, as in `seen`; `same` tells whether the core still has the
    /// same slots.
    pub fn measure(&mut self, spent: (u64, u64), slots: usize, same: bool) {
        if !same || self.slots != slots {
            (self.cpu.samples, self.forwarded.samples) = (0, 0);
        }
        self.cpu.take(increase(spent.0, self.seen.0));
        self.forwarded.take(increase(spent.1, self.seen.1));
        (self.seen, self.slots) = (spent, slots);
    }

    /// Whether the cost is known: the core has had the same slots for a full second.
    pub fn is_known(&self) -> bool {
        self.cpu.samples > 1
    }

    /// The cost of all slots of this core, in microseconds. `cost` is the sum of their measured costs. The thread's CPU
    /// time is more accurate, but not if many requests are forwarded: then it depends on which clients are connected to
    /// this core.
    pub fn slots_cost(&self, cost: f32) -> f32 {
        let many = self.forwarded.cost * REQUEST_US > cost * FORWARDED_RATIO_MAX;
        if many { cost } else { self.cpu.cost }
    }
}

/// The increase of a counter. A smaller value means that the counter was reset to 0.
fn increase(now: u64, then: u64) -> f32 {
    now.checked_sub(then).unwrap_or(now) as f32
}

/// The state of `slot-balance`.
#[derive(Default)]
pub struct Balance {
    /// By slot number.
    costs: Vec<Cost>,
    /// The load of this core.
    core_cost: CoreCost,
    /// The last known load of each core, by core number; `None` for cores that take no slots.
    loads: Vec<Option<CoreLoad>>,
    /// For how many measurements in a row slots should have been moved.
    imbalanced_for: u32,
    /// For how many more measurements nothing is moved.
    cooldown: u32,
    /// Whether this core finds too many ranges in the process.
    merges: bool,
    /// When slots were moved during the last minute, steady ms.
    moves: VecDeque<u64>,
}

impl Balance {
    /// Stores the load of `core`.
    pub fn on_load(&mut self, core: u16, load: Option<CoreLoad>) {
        let core = usize::from(core);
        if self.loads.len() <= core {
            self.loads.resize(core + 1, None);
        }
        self.loads[core] = load;
    }

    /// The last known load of each core, by core number; `None` for cores that take no slots.
    pub fn loads(&self) -> &[Option<CoreLoad>] {
        &self.loads
    }

    /// Moves nothing during the next `measurements` measurements.
    pub fn cool_down(&mut self, measurements: u32) {
        self.cooldown = measurements;
    }

    /// Counts a measurement. Returns whether nothing may be moved after it.
    pub fn count_cooldown(&mut self) -> bool {
        let cools = self.cooldown > 0;
        self.cooldown -= u32::from(cools);
        cools
    }

    /// Returns the plan of this measurement if there was one for long enough; see [`Move::samples`].
    pub fn confirm(&mut self, plan: Option<Move>) -> Option<Move> {
        self.imbalanced_for = if plan.is_some() { self.imbalanced_for + 1 } else { 0 };
        let plan = plan.filter(|plan| self.imbalanced_for >= plan.samples)?;
        self.imbalanced_for = 0;
        Some(plan)
    }

    /// Counts a move. Returns false if there were already `limit` during the last minute.
    pub fn count_move(&mut self, now_ms: u64, limit: u64) -> bool {
        self.moves.retain(|at_ms| now_ms.saturating_sub(*at_ms) < MINUTE_MS);
        if self.moves.len() as u64 >= limit {
            return false;
        }
        self.moves.push_back(now_ms);
        true
    }

    /// Takes a measurement of `slot`. Returns its average cost, which is 0 if this core does not own it.
    pub fn measure_slot(&mut self, slot: Slot, spent: SlotCost, is_mine: bool) -> Average {
        self.costs.resize(SLOT_COUNT, Cost::default());
        let cost = &mut self.costs[slot.index()];
        if !is_mine {
            *cost = Cost::default();
            return Average::default();
        }
        let (mut us, requests) = (increase(spent.cpu_us, cost.seen.0), increase(spent.requests, cost.seen.1));
        cost.seen = (spent.cpu_us, spent.requests);
        if requests > 0.0 {
            // Run times include any stall of the thread. So a slot must be slow twice in a row to count as slow.
            let before_us = std::mem::replace(&mut cost.request_us, us / requests);
            us = us.min(2.0 * (before_us + REQUEST_US) * requests);
        }
        cost.average.take(us + requests * REQUEST_US);
        cost.average
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slot_that_came_is_averaged_from_then_on() {
        let (mut balance, slot) = (Balance::default(), Slot::ZERO);
        let mut measure = |cpu_us, is_mine| {
            balance.measure_slot(slot, SlotCost { cpu_us, ..SlotCost::default() }, is_mine).cost
        };
        assert_eq!(measure(1000, false), 0.0);
        assert_eq!(measure(300, true), 0.0, "nobody knows for how long");
        assert_eq!(measure(1300, true), 1000.0);
        assert_eq!(measure(3300, true), 1500.0);
        for i in 0..100 {
            measure(3300 + i, true);
        }
        assert!(measure(3500, true) < 100.0, "what was long ago is forgotten");
        assert!(measure(10, true) < 100.0, "counters may be set back");
    }

    #[test]
    fn one_stall_does_not_make_a_slot_hot() {
        let (mut balance, mut spent) = (Balance::default(), SlotCost::default());
        let costs = [100, 100, 90_000, 90_000].map(|us| {
            (spent.cpu_us, spent.requests) = (spent.cpu_us + us, spent.requests + 100);
            balance.measure_slot(Slot::ZERO, spent, true).cost
        });
        assert!(costs[2] < 1000.0 && costs[3] > 30_000.0, "{costs:?}");
    }

    #[test]
    fn what_a_core_used_with_other_slots_is_forgotten() {
        let mut core = CoreCost::default();
        core.measure((500_000, 0), 10, true);
        core.measure((1_000_000, 0), 10, true);
        core.measure((1_300_000, 0), 10, true);
        assert_eq!(core.cpu.cost, 400_000.0);
        core.measure((1_900_000, 0), 9, true);
        assert_eq!(core.cpu.samples, 1, "it had more for a part of the time");
        core.measure((2_000_000, 0), 9, true);
        assert_eq!(core.cpu.cost, 100_000.0);
        core.measure((2_000_000, 0), 9, false);
        assert_eq!(core.cpu.samples, 1, "as many, but others");
    }

    #[test]
    fn time_for_requests_that_siblings_carry_is_nobodys() {
        let mut core = CoreCost::default();
        core.measure((0, 0), 10, true);
        core.measure((300_000, 0), 10, true);
        assert_eq!(core.slots_cost(50_000.0), 300_000.0);
        core.measure((900_000, 100_000), 10, true);
        assert_eq!(core.slots_cost(50_000.0), 50_000.0);
    }
}
