//! The state of SAVE, BGSAVE and automatic saves. `storage::rdb::saves` carries them out.

use std::time::Instant;

use commands::Error;
use config::{Config, SavePoint};
use runtime::log::notice;

use crate::keyspace::snapshots::SnapshotId;

/// Answer to SAVE and BGSAVE while a background save is in progress.
pub const IN_PROGRESS: Error = Error::new("ERR Background save already in progress");

/// Answer to BGSAVE CANCEL if there is nothing to cancel.
pub const NOTHING_TO_CANCEL: Error =
    Error::new("ERR Background saving is currently not in progress or scheduled");

/// Seconds before an automatic save is tried again after a failure.
const RETRY_S: u64 = 5;

/// The results of a core's saves so far.
pub struct SaveResults {
    /// When the keys were last saved, or the process started; Unix time in seconds.
    pub last_s: u64,
    /// False after a failed background save, until a save succeeds.
    pub last_ok: bool,
    /// Duration of the last background save, in seconds.
    pub last_took_s: Option<u64>,
    /// Number of successful saves.
    pub count: u64,
}

/// The state of a core's saves.
pub struct Saves {
    results: SaveResults,
    /// A background save is to begin as soon as possible.
    scheduled: bool,
    /// When the last background save began, and when the last save succeeded. Steps of the wall clock change neither.
    last_begun: Instant,
    last_saved: Instant,
    /// The background save in progress.
    running: Option<Running>,
    /// The start has read the RDB file, if there was one, and not an append-only file.
    pub(in crate::storage) is_loaded: bool,
    /// The stamp of the file that the last successful save has written.
    pub(super) saved_stamp: u64,
}

/// This core's part of a background save in progress.
pub(super) struct Running {
    pub(super) snapshot: SnapshotId,
    /// The ID of the save, and the stamp of this core's file.
    pub(super) commit: u64,
    pub(super) stamp: u64,
    pub(super) started: Instant,
    /// Number of changes that the save includes, to be subtracted from the counter when it succeeds.
    pub(super) dirty: u64,
    /// A client or a save point of this core has asked for it. Otherwise SAVE and BGSAVE replace it.
    pub(super) is_requested: bool,
}

impl Saves {
    /// The state at startup. Like Redis, it counts the start as the last save.
    pub fn new(now_s: u64) -> Saves {
        Saves {
            results: SaveResults { last_s: now_s, last_ok: true, last_took_s: None, count: 0 },
            scheduled: false,
            last_begun: Instant::now(),
            last_saved: Instant::now(),
            running: None,
            is_loaded: false,
            saved_stamp: 0,
        }
    }

    /// The results of the saves so far.
    #[inline]
    pub(in crate::storage) fn results(&self) -> &SaveResults {
        &self.results
    }

    /// The background save in progress, and its duration so far in seconds.
    pub fn running(&self) -> Option<(SnapshotId, u64)> {
        self.running.as_ref().map(|running| (running.snapshot, running.started.elapsed().as_secs()))
    }

    /// Schedules a background save, which begins as soon as possible.
    pub fn schedule(&mut self) {
        self.scheduled = true;
    }

    /// Schedules one if there are save points, so that the RDB file does not bring flushed keys back.
    pub fn schedule_after_flush(&mut self, config: &Config) {
        self.scheduled |= !config.persistence.save.is_empty();
    }

    /// Whether a background save is scheduled.
    pub fn is_scheduled(&self) -> bool {
        self.scheduled
    }

    /// Whether a background save is in progress that a client or a save point of this core has asked for.
    pub(in crate::storage) fn is_requested(&self) -> bool {
        self.running.as_ref().is_some_and(|running| running.is_requested)
    }

    /// Whether a background save is in progress.
    pub fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Whether writes are refused because saving fails.
    #[inline]
    pub fn blocks_writes(&self, config: &Config) -> bool {
        let config = &config.persistence;
        !self.results.last_ok && config.stop_writes_on_bgsave_error && !config.save.is_empty()
    }

    /// Cancels a scheduled save. Returns whether there was one.
    pub(in crate::storage) fn unschedule(&mut self) -> bool {
        std::mem::take(&mut self.scheduled)
    }

    /// Whether a background save must begin: one is scheduled, or `dirty` changes reach one of `points`. Logs the save
    /// point.
    pub(in crate::storage) fn is_due(&self, dirty: u64, points: &[SavePoint]) -> bool {
        let may_try = self.results.last_ok || self.last_begun.elapsed().as_secs() >= RETRY_S;
        if self.running.is_some() || !may_try {
            return false;
        }
        let since = self.last_saved.elapsed().as_secs();
        let reached = points.iter().find(|point| {
            dirty >= point.changes.unsigned_abs() && since >= point.seconds.unsigned_abs().max(1)
        });
        if let Some(point) = reached {
            notice!("{} changes in {} seconds. Saving...", point.changes, point.seconds);
        }
        reached.is_some() || self.scheduled
    }

    /// Notes that a background save begins.
    pub(super) fn begin(&mut self, running: Running) {
        self.last_begun = running.started;
        self.running = Some(running);
    }

    /// The ID of the background save in progress.
    pub(super) fn commit(&self) -> Option<u64> {
        self.running.as_ref().map(|running| running.commit)
    }

    /// Ends the background save in progress.
    pub(super) fn finish(&mut self) -> Option<Running> {
        self.running
            .take()
            .inspect(|running| self.results.last_took_s = Some(running.started.elapsed().as_secs()))
    }

    /// Notes a successful save.
    pub(in crate::storage) fn note_success(&mut self, now_s: u64) {
        self.results.last_s = now_s;
        self.last_saved = Instant::now();
        self.results.last_ok = true;
        self.results.count += 1;
    }

    /// Notes that the AOF was loaded again, so that the keys may differ from the last save although no change is counted.
    pub(in crate::storage) fn note_reload(&mut self) {
        self.saved_stamp = 0;
    }

    /// Notes a failed background save.
    pub(in crate::storage) fn note_failure(&mut self) {
        // The next save must not skip this core: only that ends its refusal of writes.
        self.saved_stamp = 0;
        self.results.last_ok = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_save_blocks_writes_only_with_save_points_and_until_one_succeeds() {
        let (mut saves, mut config) = (Saves::new(0), Config::default());
        config.persistence.save = vec![SavePoint { seconds: 60, changes: 1 }];
        saves.note_failure();
        assert!(saves.blocks_writes(&config));
        let mut without_points = config.clone();
        without_points.persistence.save.clear();
        assert!(!saves.blocks_writes(&without_points));
        saves.note_success(1);
        assert!(!saves.blocks_writes(&config));
    }

    #[test]
    fn a_scheduled_save_is_due_at_once_but_not_right_after_a_failure() {
        let mut saves = Saves::new(0);
        assert!(!saves.is_due(100, &[SavePoint { seconds: 60, changes: 1 }]));
        saves.schedule();
        assert!(saves.is_due(0, &[]));
        saves.note_failure();
        assert!(!saves.is_due(0, &[]));
    }
}
