//! Starts, feeds and stops the tracking of hot keys.

use commands::Args;
use commands::table::CommandRef;
use runtime::clock::TscInstant;

use crate::process::env::Env;
use crate::telemetry::Telemetry;
use crate::telemetry::hotkeys::{Cost, TrackingOptions};

impl Telemetry {
    /// Starts tracking. The caller has claimed the core for it (`Process::claim_tracking`).
    pub fn start_hot_keys(&mut self, options: TrackingOptions) {
        self.hotkeys.start(options, self.stats.net_bytes());
    }

    /// Stops tracking and keeps the results.
    pub fn stop_hot_keys(&mut self, env: &Env) {
        self.hotkeys.stop(self.stats.net_bytes());
        env.location().release_tracking();
    }

    /// Stops tracking when its duration has passed.
    pub fn stop_hot_keys_if_due(&mut self, env: &Env) {
        if self.hotkeys.is_overdue(env.now_ms()) {
            self.stop_hot_keys(env);
        }
    }

    /// Records a command that started at `start` and replied with `bytes_out` bytes, if tracking is on. Commands called
    /// by a script (`in_script`) are not recorded: the script is.
    #[inline]
    pub fn record_hot_keys(
        &mut self,
        command: CommandRef,
        args: &Args<'_>,
        start: TscInstant,
        bytes_out: usize,
        in_script: bool,
    ) {
        if self.hotkeys.is_on() && !in_script {
            self.track_keys(command, args, start, bytes_out);
        }
    }

    #[cold]
    fn track_keys(&mut self, command: CommandRef, args: &Args<'_>, start: TscInstant, bytes_out: usize) {
        let cost = Cost { ns: start.elapsed_ns(), bytes: (args.request_len() + bytes_out) as u64 };
        self.hotkeys.record(command, args, cost);
    }

    /// Forgets the results.
    pub fn reset_hot_keys(&mut self) {
        self.hotkeys.reset();
    }
}
