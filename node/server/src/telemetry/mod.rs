//! The statistics and logs of a core: the data behind INFO, LATENCY, COMMANDLOG, HOTKEYS, CLUSTER SLOT-STATS and the
//! metrics.
//!
//! Other subjects report events by the methods of [`Telemetry`], which need at most the environment.
//!
//! - `record`, `counters`: the methods that count commands, and those that count other events.
//! - `stats`, `loop_stats`, `run_times`, `cpu`, `ways`: the counters.
//! - `commandlog`, `hotkeys`, `latency`, `slot_stats`: one feature each. The commands of the second and the last are in
//!   `admin`.
//! - `secrets`: hides passwords in commands that are shown to others.
//! - `fields`, `value`, `sample`: the forms in which all subjects state their INFO fields and metrics.
//! - `info`: the INFO fields and metrics of the counters.

pub mod commandlog;
mod counters;
pub mod cpu;
mod fields;
pub mod hotkeys;
pub mod info;
pub mod latency;
mod loop_stats;
mod record;
mod run_times;
pub mod sample;
pub mod secrets;
pub mod slot_stats;
pub mod stats;
#[cfg(test)]
mod tests;
pub mod value;
mod ways;

use config::{Config, SlotBalance};
use runtime::clock::CommandTimer;

use crate::telemetry::commandlog::CommandLog;
pub use crate::telemetry::counters::Traffic;
pub use crate::telemetry::fields::{Fields, shown_host, write_field};
use crate::telemetry::hotkeys::Hotkeys;
use crate::telemetry::latency::Latency;
pub use crate::telemetry::record::CommandRun;
pub use crate::telemetry::sample::{Sample, Samples};
use crate::telemetry::slot_stats::SlotStats;
use crate::telemetry::stats::Stats;
pub use crate::telemetry::value::Value;
pub use crate::telemetry::ways::{Way, Ways};

/// The statistics and logs of a core.
#[derive(Default)]
pub struct Telemetry {
    /// Counters for INFO.
    stats: Stats,
    /// Cost of each slot.
    slot_stats: SlotStats,
    /// Slow commands, and those with large requests or replies.
    commandlog: CommandLog,
    /// Hot keys tracked by HOTKEYS.
    hotkeys: Hotkeys,
    /// Samples of the latency monitor.
    latency: Latency,
    /// Measures the run times of a pipeline's commands.
    command_timer: CommandTimer,
    /// A script has written and counted its error reply itself, so its command must be counted as failed.
    script_failed: bool,
}

impl Telemetry {
    /// CONFIG RESETSTAT. The logs and the latency monitor have commands of their own for this.
    pub fn reset_statistics(&mut self) {
        self.stats = Stats::default();
        self.slot_stats.reset();
    }

    /// Applies the thresholds of the command log, and turns the slot statistics on or off.
    pub fn apply_config(&mut self, config: &Config) {
        self.commandlog.apply_config(&config.insight);
        let balances = config.ringmaster.slot_balance != SlotBalance::Off;
        self.slot_stats.switch(config.insight.cluster_slot_stats_enabled || balances);
    }
}
