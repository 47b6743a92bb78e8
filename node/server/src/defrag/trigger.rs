//! When a round of defragmentation begins, and how much time it may take.
//!
//! Some waste cannot be removed, such as socket buffers. So a round that has gained little is not repeated until the
//! waste has grown, or until the data has changed and a pause has passed. An idle process has no rounds.

use base::probe;

use crate::eviction::shared::SharedMemory;
use crate::eviction::used_memory;
use crate::process::env::Env;
use crate::process::resident::Resident;

/// Free pages are returned from this waste on, in bytes and in percent, whatever the directives say.
const PURGE_FROM: (u64, u32) = (4 << 20, 10);

/// A round is worth repeating if it has removed one part in so many of the waste, and more than the buffers that a busy
/// process frees and allocates again anyway.
const USEFUL_PART: u64 = 16;
const USEFUL_BYTES: usize = 1 << 20;

/// The pause after a useless round, in ms, and how often further ones double it.
const PAUSE_MS: usize = 1000;
const DOUBLINGS_MAX: u32 = 6;

/// The memory of the process, in bytes.
#[derive(Clone, Copy)]
pub(super) struct Waste {
    pub(super) used: u64,
    /// What is resident beyond that.
    pub(super) bytes: u64,
}

impl Waste {
    pub(super) fn measure(env: &Env, memory: &SharedMemory) -> Option<Waste> {
        let used = used_memory(env) + memory.used_by_siblings(env.index());
        Some(Waste { used, bytes: Resident::read()?.anonymous.saturating_sub(used) })
    }

    fn percent(self) -> u64 {
        self.bytes.saturating_mul(100) / self.used.max(1)
    }

    fn reaches(self, bytes: u64, percent: u32) -> bool {
        self.bytes >= bytes && self.percent() >= u64::from(percent)
    }

    /// Whether keys must be moved.
    pub(super) fn needs_walk(self, config: &config::Defrag) -> bool {
        config.is_on && self.reaches(config.ignore_bytes, config.threshold_lower)
    }

    fn needs_round(self, config: &config::Defrag) -> bool {
        self.needs_walk(config) || self.reaches(PURGE_FROM.0, PURGE_FROM.1)
    }

    /// The percentage of a core's time that moving keys may take.
    pub(super) fn effort(self, config: &config::Defrag) -> u32 {
        let span = config.threshold_upper.saturating_sub(config.threshold_lower).max(1);
        let above = self.percent().saturating_sub(config.threshold_lower.into()).min(span.into()) as u32;
        config.cycle_min + config.cycle_max.saturating_sub(config.cycle_min) * above / span
    }
}

/// What is known from earlier rounds.
#[derive(Default)]
pub(super) struct Trigger {
    /// The waste that the last round could not remove.
    floor: u64,
    /// The version of the data and the configuration with which it began.
    version: (u64, u64),
    /// The number of useless rounds in a row, and when the pause after the last ends.
    useless: u32,
    pause_until_ms: u64,
}

impl Trigger {
    /// Whether a round must begin. `version` has numbers that change with the data and with the configuration.
    pub(super) fn fires(
        &mut self,
        waste: Waste,
        config: &config::Defrag,
        version: (u64, u64),
        now_ms: u64,
    ) -> bool {
        self.floor = self.floor.min(waste.bytes);
        let has_grown = Waste { bytes: waste.bytes - self.floor, ..waste }.needs_round(config);
        let has_changed =
            version.0 != self.version.0 && now_ms >= self.pause_until_ms || version.1 != self.version.1;
        if has_grown && self.floor > 0 {
            self.useless = 0;
        }
        let fires = has_grown || has_changed && waste.needs_round(config);
        if fires {
            self.version = version;
        }
        fires
    }

    /// A round has ended that began with the waste `before`.
    pub(super) fn round_ended(&mut self, before: Waste, after: Waste, now_ms: u64) {
        let useful = (before.bytes / USEFUL_PART).max(probe::limit(USEFUL_BYTES, 0) as u64);
        if after.bytes + useful < before.bytes {
            (self.floor, self.useless, self.pause_until_ms) = (0, 0, 0);
        } else {
            self.floor = after.bytes;
            self.pause_until_ms = now_ms + ((probe::limit(PAUSE_MS, 10) as u64) << self.useless);
            self.useless = DOUBLINGS_MAX.min(self.useless + 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use config::Config;

    use super::*;

    fn waste(megabytes: u64) -> Waste {
        Waste { used: 100 << 20, bytes: megabytes << 20 }
    }

    #[test]
    fn the_effort_grows_between_the_thresholds() {
        let config = Config::default().defrag;
        assert_eq!([5, 10, 55, 100, 900].map(|percent| waste(percent).effort(&config)), [1, 1, 13, 25, 25]);
        assert_eq!([9, 10].map(|percent| waste(percent).needs_walk(&config)), [false, true]);
    }

    #[test]
    fn a_few_free_buffers_do_not_repeat_a_round() {
        let (config, mut trigger) = (Config::default().defrag, Trigger::default());
        let [before, after] = [7000, 6300].map(|kilobytes| Waste { used: 10 << 20, bytes: kilobytes << 10 });
        trigger.round_ended(before, after, 0);
        assert!(!trigger.fires(before, &config, (1, 0), 100));
    }

    #[test]
    fn a_useless_round_is_repeated_only_after_a_change() {
        let (config, mut trigger) = (Config::default().defrag, Trigger::default());
        assert!(!trigger.fires(waste(9), &config, (1, 0), 0) && trigger.fires(waste(80), &config, (1, 0), 0));
        trigger.round_ended(waste(80), waste(40), 0);
        assert!(trigger.fires(waste(40), &config, (1, 0), 0), "it was useful");
        trigger.round_ended(waste(40), waste(39), 0);
        assert!(!trigger.fires(waste(39), &config, (1, 0), 1 << 40), "the process is idle");
        assert!(
            !trigger.fires(waste(39), &config, (2, 0), 999)
                && trigger.fires(waste(39), &config, (2, 0), 1000)
        );
        trigger.round_ended(waste(39), waste(39), 1000);
        assert!(!trigger.fires(waste(48), &config, (3, 0), 2999), "the pause has doubled");
        assert!(trigger.fires(waste(49), &config, (3, 0), 2999), "the waste has grown");
        trigger.round_ended(waste(49), waste(49), 3000);
        assert!(trigger.fires(waste(49), &config, (3, 1), 3000), "a directive has changed");
    }
}
