//! One figure for every slot that a core serves, for the dashboard's heat map.

use base::Slot;

use crate::core::Core;
use crate::metrics::questions::{SlotMetric, SlotRun};

impl SlotMetric {
    /// All figures, with their names in requests.
    const ALL: [(SlotMetric, &str); 3] =
        [(SlotMetric::Keys, "keys"), (SlotMetric::Requests, "requests"), (SlotMetric::Cpu, "cpu")];

    /// The figure with this name.
    pub fn named(name: &str) -> Option<SlotMetric> {
        SlotMetric::ALL.into_iter().find(|(_, known)| *known == name).map(|(figure, _)| figure)
    }

    fn of(self, core: &Core, slot: Slot) -> u64 {
        match self {
            SlotMetric::Keys => core.data.keys.total_in_slot(slot) as u64,
            SlotMetric::Requests => core.telemetry.slot_stats.of(slot).requests,
            SlotMetric::Cpu => core.telemetry.slot_stats.of(slot).cpu_us,
        }
    }
}

/// Reads `figure` for all slots that `core` serves, by range of slots.
pub fn runs(core: &Core, figure: SlotMetric) -> Vec<SlotRun> {
    let ranges = core.cluster.myself().slots.ranges();
    let run = |(first, last): (Slot, Slot)| {
        let slots = (first.number()..=last.number()).filter_map(Slot::new);
        SlotRun { first: first.number(), values: slots.map(|slot| figure.of(core, slot)).collect() }
    };
    ranges.into_iter().map(run).collect()
}
