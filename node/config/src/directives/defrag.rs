//! Active defragmentation.

use crate::row::{LONG_MAX, group, memory, number, yes_no};

group! {
    /// Active defragmentation.
    Defrag in config.defrag;

    /// Move keys and values out of sparsely used memory in the background, so that it can be returned to the system.
    is_on: bool = yes_no("activedefrag", "yes");
    /// Minimum amount of wasted memory in the process to start defragmentation.
    ignore_bytes: u64 = memory("active-defrag-ignore-bytes", 1, LONG_MAX, "4mb");
    /// Minimum wasted memory to start defragmentation, as a percentage of the used memory.
    threshold_lower: u32 = number("active-defrag-threshold-lower", 0, 1000, "10");
    /// The percentage at which defragmentation uses the maximum effort.
    threshold_upper: u32 = number("active-defrag-threshold-upper", 0, 1000, "100");
    /// Percentage of each core's time for defragmentation at the lower threshold.
    cycle_min: u32 = number("active-defrag-cycle-min", 1, 99, "1");
    /// Percentage of each core's time for defragmentation at the upper threshold.
    cycle_max: u32 = number("active-defrag-cycle-max", 1, 99, "25");
    /// Microseconds for which defragmentation runs at a time, unless clients have kept it waiting.
    cycle_us: u32 = number("active-defrag-cycle-us", 0, 100000, "25");
}
