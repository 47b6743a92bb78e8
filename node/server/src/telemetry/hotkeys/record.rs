//! Tracking hot keys for HOTKEYS. See `telemetry::hotkeys`.

use commands::Args;
use commands::table::CommandRef;
use runtime::clock::TscInstant;

use crate::core::Core;
use crate::telemetry::hotkeys::{Cost, TrackingOptions};

impl Core {
    /// Starts tracking. The caller has claimed the core for it (`Process::claim_tracking`).
    pub fn start_hotkeys(&mut self, plan: TrackingOptions) {
        self.telemetry.hotkeys.start(plan, self.telemetry.stats.net_bytes());
    }

    /// Stops tracking and keeps the results.
    pub fn stop_hotkeys(&mut self) {
        self.telemetry.hotkeys.stop(self.telemetry.stats.net_bytes());
        self.env.location().release_tracking();
    }

    /// Stops tracking when its duration has passed.
    pub fn end_hotkeys(&mut self) {
        if self.telemetry.hotkeys.is_overdue(self.env.now_ms()) {
            self.stop_hotkeys();
        }
    }

    /// Records a command that started at `start` and replied with `bytes_out` bytes, if tracking is on. Commands called
    /// by a script are not recorded: the script is.
    #[inline]
    pub fn note_hot_keys(
        &mut self,
        command: CommandRef,
        args: &Args<'_>,
        start: TscInstant,
        bytes_out: usize,
    ) {
        if self.telemetry.hotkeys.is_on() && !self.scripting.is_running() {
            self.track_keys(command, args, start, bytes_out);
        }
    }

    #[cold]
    fn track_keys(&mut self, command: CommandRef, args: &Args<'_>, start: TscInstant, bytes_out: usize) {
        let cost = Cost { ns: start.elapsed_ns(), bytes: (args.request_len() + bytes_out) as u64 };
        self.telemetry.hotkeys.record(command, args, cost, &mut self.random);
    }
}
