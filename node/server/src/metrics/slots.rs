//! One metric for every slot that a core serves, for the dashboard's heat map.

use base::Slot;

use crate::core::Core;
use crate::metrics::questions::{SlotMetric, SlotRun};

impl SlotMetric {
    /// All metrics, with their names in requests.
    const ALL: [(SlotMetric, &str); 3] =
        [(SlotMetric::Keys, "keys"), (SlotMetric::Requests, "requests"), (SlotMetric::Cpu, "cpu")];

    /// The metric with this name.
    pub fn named(name: &str) -> Option<SlotMetric> {
        SlotMetric::ALL.into_iter().find(|(_, known)| *known == name).map(|(metric, _)| metric)
    }
}

/// Reads `metric` for all slots that this core serves, by range of slots.
pub(super) fn slot_runs(core: &Core, metric: SlotMetric) -> Vec<SlotRun> {
    let value = |slot| match metric {
        SlotMetric::Keys => core.data.keys().total_in_slot(slot) as u64,
        SlotMetric::Requests => core.telemetry.slot_cost(slot).requests,
        SlotMetric::Cpu => core.telemetry.slot_cost(slot).cpu_us,
    };
    let run = |(first, last): (Slot, Slot)| {
        let slots = (first.number()..=last.number()).filter_map(Slot::new);
        SlotRun { first: first.number(), values: slots.map(value).collect() }
    };
    core.cluster.myself().slots.ranges().into_iter().map(run).collect()
}
