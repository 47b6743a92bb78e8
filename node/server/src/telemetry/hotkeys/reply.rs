//! The reply to HOTKEYS GET: the results of one or all cores.

use cluster::SlotSet;
use resp::Reply;

use crate::telemetry::hotkeys::TrackingOptions;
use crate::telemetry::hotkeys::report::Report;

const NS_PER_US: u64 = 1000;

const US_PER_MS: u64 = 1000;

/// A value in the reply. `Keys` holds sums and the unit to divide them by.
enum Field<'a> {
    Number(u64),
    Slots(&'a SlotSet),
    Keys(&'a [(Box<[u8]>, u64)], u64),
}

impl Report {
    /// Writes the reply: an array with one map, as in Redis 8.6.
    pub fn write(&self, reply: &mut Reply) {
        let fields = self.fields();
        reply.array(1);
        reply.map(fields.len());
        for (name, field) in fields {
            reply.bulk(name.as_bytes());
            match field {
                Field::Number(number) => reply.integer(number as i64),
                Field::Slots(slots) => write_slots(slots, reply),
                Field::Keys(keys, unit) => {
                    reply.array(2 * keys.len());
                    for (key, sum) in keys {
                        reply.bulk(key);
                        reply.integer((sum / unit) as i64);
                    }
                }
            }
        }
    }

    fn fields(&self) -> Vec<(&'static str, Field<'_>)> {
        let TrackingOptions { cpu, net, ratio, ref slots, .. } = self.options;
        let selects = slots.is_some();
        let rows = [
            (true, "tracking-active", Field::Number(self.is_on.into())),
            (true, "sample-ratio", Field::Number(ratio)),
            (true, "selected-slots", Field::Slots(&self.slots)),
            (
                selects && ratio > 1,
                "sampled-commands-selected-slots-us",
                Field::Number(self.sampled.ns / NS_PER_US),
            ),
            (selects, "all-commands-selected-slots-us", Field::Number(self.selected.ns / NS_PER_US)),
            (true, "all-commands-all-slots-us", Field::Number(self.all.ns / NS_PER_US)),
            (
                selects && ratio > 1,
                "net-bytes-sampled-commands-selected-slots",
                Field::Number(self.sampled.bytes),
            ),
            (selects, "net-bytes-all-commands-selected-slots", Field::Number(self.selected.bytes)),
            (true, "net-bytes-all-commands-all-slots", Field::Number(self.all.bytes)),
            (true, "collection-start-time-unix-ms", Field::Number(self.start_ms)),
            (true, "collection-duration-ms", Field::Number(self.duration_ms)),
            (cpu, "total-cpu-time-user-ms", Field::Number(self.user_us / US_PER_MS)),
            (cpu, "total-cpu-time-sys-ms", Field::Number(self.system_us / US_PER_MS)),
            (net, "total-net-bytes", Field::Number(self.net_bytes)),
            (cpu, "by-cpu-time-us", Field::Keys(&self.by_cpu, NS_PER_US)),
            (net, "by-net-bytes", Field::Keys(&self.by_net, 1)),
        ];
        rows.into_iter().filter(|(shown, ..)| *shown).map(|(_, name, field)| (name, field)).collect()
    }
}

/// Writes slot ranges. A range of one slot is written as a single number.
fn write_slots(slots: &SlotSet, reply: &mut Reply) {
    let ranges = slots.ranges();
    reply.array(ranges.len());
    for (first, last) in ranges {
        reply.array(if first == last { 1 } else { 2 });
        reply.integer(first.number().into());
        if first != last {
            reply.integer(last.number().into());
        }
    }
}
