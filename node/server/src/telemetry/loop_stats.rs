//! Statistics of event loop iterations: number, duration and load. Shown as `eventloop_*` in INFO.
//!
//! Iterations in which nothing happened are not counted, so an idle core shows no activity. Each run of the background
//! task counts as an iteration, as in Redis, where the event loop runs it.

use crate::telemetry::stats::Rate;

/// Counters of event loop iterations.
#[derive(Default)]
pub struct LoopStats {
    /// Number of iterations.
    pub(super) count: u64,
    /// Total duration in nanoseconds.
    pub(super) nanoseconds: u64,
    /// The part of it spent in the background task, in nanoseconds.
    pub(super) cron_ns: u64,
    /// Longest iteration in nanoseconds.
    pub(super) longest_ns: u64,
    /// Most commands run in one iteration.
    pub(super) most_commands: u64,
    /// CPU time of the core's thread in microseconds, at the last sample.
    pub(super) cpu_us: u64,
    /// Iterations per second, microseconds in iterations per second, and CPU time per second.
    count_rate: Rate,
    us_rate: Rate,
    cpu_rate: Rate,
}

impl LoopStats {
    /// Counts an iteration.
    #[inline]
    pub fn count_iteration(&mut self, nanoseconds: u64, commands: u64) {
        self.count += 1;
        self.nanoseconds += nanoseconds;
        self.longest_ns = self.longest_ns.max(nanoseconds);
        self.most_commands = self.most_commands.max(commands);
    }

    /// Counts a run of the background task.
    pub fn count_cron_run(&mut self, nanoseconds: u64) {
        self.cron_ns += nanoseconds;
        self.count_iteration(nanoseconds, 0);
    }

    /// Takes a sample for the rates, `ms` milliseconds after the last one. `cpu_us` is the total CPU time of the
    /// thread.
    pub(super) fn sample(&mut self, ms: u64, cpu_us: u64) {
        if self.cpu_us == 0 {
            // The thread is older than these counters.
            self.cpu_rate.begin(cpu_us);
        }
        self.cpu_us = cpu_us;
        self.cpu_rate.sample(cpu_us, ms);
        self.count_rate.sample(self.count, ms);
        self.us_rate.sample(self.nanoseconds / 1000, ms);
    }

    /// The load of the core, 0 to 1: the recent share of time in which its thread used the CPU. The thread sleeps
    /// whenever there is nothing to do, so this covers all work and no waiting: commands, background work, and the
    /// kernel's part of receiving and sending.
    pub fn busy_share(&self) -> f64 {
        (self.cpu_rate.per_second() / 1e6).clamp(0.0, 1.0)
    }

    /// Iterations per second.
    pub fn per_second(&self) -> f64 {
        self.count_rate.per_second()
    }

    /// Average duration of an iteration in microseconds.
    pub fn average_us(&self) -> f64 {
        let count = self.count_rate.per_second();
        if count > 0.0 { self.us_rate.per_second() / count } else { 0.0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn iterations_are_counted_and_averaged() {
        let mut stats = LoopStats::default();
        for _ in 0..10 {
            stats.count_iteration(2_000, 3);
        }
        stats.count_cron_run(20_000);
        assert_eq!((stats.count, stats.nanoseconds, stats.cron_ns), (11, 40_000, 20_000));
        assert_eq!((stats.longest_ns, stats.most_commands), (20_000, 3));
        stats.sample(100, 0);
        assert!((stats.average_us() - 40.0 / 11.0).abs() < 1e-9);
    }

    #[test]
    fn the_load_is_the_cpu_share_of_the_thread() {
        let mut stats = LoopStats::default();
        stats.sample(100, 7_000_000);
        (1..=16).for_each(|i| stats.sample(100, 7_000_000 + i * 25_000));
        assert!((stats.busy_share() - 0.25).abs() < 1e-9);
        // A late sample must not show a load above 1.
        (1..=16).for_each(|i| stats.sample(100, 9_000_000 + i * 250_000));
        assert!((stats.busy_share() - 1.0).abs() < 1e-9);
    }
}
