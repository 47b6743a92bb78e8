//! The results of HOTKEYS for one core, or merged for all cores of the process.

use cluster::SlotSet;

use crate::telemetry::Telemetry;
use crate::telemetry::hotkeys::heavy_hitters::largest_sums;
use crate::telemetry::hotkeys::{Cost, ResourceUsage, TrackingOptions};

/// The results of a HOTKEYS session.
#[derive(Debug)]
pub struct Report {
    /// Its options.
    pub options: TrackingOptions,
    /// Whether tracking continues.
    pub is_on: bool,
    pub start_ms: u64,
    /// Duration so far.
    pub duration_ms: u64,
    /// The selected slots, or all slots of the shard if none were selected.
    pub slots: SlotSet,
    pub all: Cost,
    pub selected: Cost,
    /// Cost of the sampled commands.
    pub sampled: Cost,
    pub user_us: u64,
    pub system_us: u64,
    pub net_bytes: u64,
    /// Nanoseconds per key, in descending order.
    pub by_cpu: Vec<(Box<[u8]>, u64)>,
    /// Bytes per key, in descending order.
    pub by_net: Vec<(Box<[u8]>, u64)>,
}

impl Telemetry {
    /// The results of the current or the last session; `None` if there are none. `shard_slots` are all
    /// slots of the core's shard.
    pub fn hot_keys_report(&self, shard_slots: &SlotSet) -> Option<Report> {
        let session = self.hotkeys.session.as_ref()?;
        let now = ResourceUsage::now(self.stats.net_bytes());
        let (start, end) = (&session.start, session.end.as_ref().unwrap_or(&now));
        let options = session.options.clone();
        Some(Report {
            is_on: self.hotkeys.is_on,
            start_ms: start.at_ms,
            duration_ms: end.at_ms.saturating_sub(start.at_ms),
            slots: options.slots.clone().unwrap_or_else(|| shard_slots.clone()),
            all: session.all,
            selected: session.selected,
            sampled: session.sampled,
            user_us: end.cpu.user_us.saturating_sub(start.cpu.user_us),
            system_us: end.cpu.system_us.saturating_sub(start.cpu.system_us),
            net_bytes: end.net_bytes.saturating_sub(start.net_bytes),
            by_cpu: session.by_cpu.top(options.count),
            by_net: session.by_net.top(options.count),
            options,
        })
    }
}

impl Report {
    /// Adds the results of another core.
    pub fn merge(&mut self, other: Report) {
        self.options.cpu |= other.options.cpu;
        self.options.net |= other.options.net;
        self.is_on |= other.is_on;
        self.start_ms = self.start_ms.min(other.start_ms);
        self.duration_ms = self.duration_ms.max(other.duration_ms);
        other.slots.ranges().into_iter().for_each(|(first, last)| self.slots.extend(first, last));
        self.all += other.all;
        self.selected += other.selected;
        self.sampled += other.sampled;
        self.user_us += other.user_us;
        self.system_us += other.system_us;
        self.net_bytes += other.net_bytes;
        for (own, other) in [(&mut self.by_cpu, other.by_cpu), (&mut self.by_net, other.by_net)] {
            // Two cores report the same key only if its slot has moved meanwhile.
            for (key, sum) in other {
                match own.iter_mut().find(|(known, _)| *known == key) {
                    Some((_, known)) => *known += sum,
                    None => own.push((key, sum)),
                }
            }
            *own = largest_sums(std::mem::take(own), self.options.count);
        }
    }
}
