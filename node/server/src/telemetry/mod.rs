//! Statistics and logs of a core: the data behind INFO, LATENCY, COMMANDLOG, HOTKEYS, CLUSTER SLOT-STATS and the
//! metrics.
//!
//! These types only record and summarize. `core` feeds them, and `server_commands` replies with their contents.

pub mod commandlog;
pub mod cpu;
pub mod hotkeys;
pub mod latency;
pub mod loop_stats;
pub mod record;
pub mod run_times;
pub mod sample;
pub mod secrets;
pub mod slot_stats;
pub mod stats;
pub mod value;

use runtime::clock::CommandTimer;

use crate::telemetry::commandlog::CommandLog;
use crate::telemetry::hotkeys::Hotkeys;
use crate::telemetry::latency::Latency;
use crate::telemetry::slot_stats::SlotStats;
use crate::telemetry::stats::Stats;

/// The statistics and logs of a core.
#[derive(Default)]
pub struct Telemetry {
    /// Counters for INFO.
    pub stats: Stats,
    /// Cost of each slot.
    pub slot_stats: SlotStats,
    /// Slow commands, and those with large requests or replies.
    pub commandlog: CommandLog,
    /// Hot keys tracked by HOTKEYS.
    pub hotkeys: Hotkeys,
    /// Samples of the latency monitor.
    pub latency: Latency,
    /// Measures the run times of a pipeline's commands.
    pub command_timer: CommandTimer,
    /// The last command wrote and counted its error reply itself, so it must be counted as failed.
    pub error_counted: bool,
}
