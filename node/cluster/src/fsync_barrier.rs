//! Ordering of packets after saves of `nodes.conf`, for a driver that serves clients while the disk is busy. This
//! implements the rule of [`crate::Effect::SaveConfig`].
//!
//! One save runs at a time, and each save has a number. An item sent after an awaited request is held until
//! that save or a later one is on disk; held items leave in their original order. Nothing waits for a
//! [`Save::Soon`] request: its change is written at once, and a later save puts it on disk.

use std::collections::VecDeque;

use crate::effects::Save;

/// What the driver must do with the file now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Write {
    /// Nothing; a later save includes the change.
    Nothing,
    /// Write the current state without fsync, and leave the synced file as it is.
    Soon,
    /// Replace the file by the current state with fsync, then call [`FsyncBarrier::saved`].
    Synced,
}

/// Tracks the saves of a file and holds items that may leave only after a save is on disk.
#[derive(Debug)]
pub struct FsyncBarrier<T> {
    requested: u64,
    saved: u64,
    /// The number of the save in progress.
    saving: Option<u64>,
    /// A change must still be synced to disk, but nothing waits for it.
    needs_sync: bool,
    has_newer_write: bool,
    /// The save in progress has failed and must be retried.
    failed: bool,
    held: VecDeque<(u64, T)>,
}

impl<T> Default for FsyncBarrier<T> {
    fn default() -> FsyncBarrier<T> {
        FsyncBarrier {
            requested: 0,
            saved: 0,
            saving: None,
            needs_sync: false,
            has_newer_write: false,
            failed: false,
            held: VecDeque::new(),
        }
    }
}

impl<T> FsyncBarrier<T> {
    /// Requests that the current state be saved as durably as `save` says.
    pub fn save(&mut self, save: Save) -> Write {
        if !save.is_awaited() {
            self.needs_sync = true;
            self.has_newer_write |= save.is_immediate();
            return if save.is_immediate() { Write::Soon } else { Write::Nothing };
        }
        self.requested += 1;
        if self.saving.is_some() { Write::Nothing } else { self.begin() }
    }

    /// Called periodically: syncs changes that nothing waits for, so that thousands of changes need only a few saves,
    /// and retries a failed save.
    pub fn sync(&mut self) -> Write {
        let is_due = std::mem::take(&mut self.failed) || self.needs_sync && self.saving.is_none();
        if is_due { self.begin() } else { Write::Nothing }
    }

    fn begin(&mut self) -> Write {
        (self.saving, self.needs_sync, self.has_newer_write) = (Some(self.requested), false, false);
        Write::Synced
    }

    /// Called when the save in progress has failed. Items that wait for it stay held until a retry succeeds.
    pub fn failed(&mut self) {
        self.failed = self.saving.is_some();
    }

    /// Called when the save in progress is on disk. Returns what to write for changes made meanwhile.
    pub fn saved(&mut self) -> Write {
        self.saved = self.saving.take().unwrap_or(self.saved);
        if self.requested > self.saved { self.begin() } else { Write::Nothing }
    }

    /// Whether a state has been written without fsync since the last save began.
    pub fn has_newer_write(&self) -> bool {
        self.has_newer_write
    }

    /// The number of the save that an item sent now must wait for.
    pub fn asked(&self) -> u64 {
        self.requested
    }

    /// Whether save `number` is on disk.
    #[inline]
    pub fn has_saved(&self, number: u64) -> bool {
        self.saved >= number
    }

    /// The number of the save in progress.
    pub fn saving(&self) -> Option<u64> {
        self.saving
    }

    /// Whether a change still has to reach the disk.
    pub fn has_unsynced(&self) -> bool {
        self.needs_sync || self.saving.is_some()
    }

    /// Returns `thing` if it may leave now; otherwise holds it.
    pub fn pass_or_hold(&mut self, thing: T) -> Option<T> {
        if self.has_saved(self.requested) {
            return Some(thing);
        }
        self.held.push_back((self.requested, thing));
        None
    }

    /// The next held item that may leave now.
    pub fn take(&mut self) -> Option<T> {
        if self.held.is_empty() {
            self.held.shrink_to(0); // A broadcast leaves room for an item for each node.
        }
        let may_leave = self.held.front().is_some_and(|(number, _)| self.has_saved(*number));
        if may_leave { self.held.pop_front().map(|(_, thing)| thing) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_said_leaves_in_order_and_not_before_its_save() {
        let mut promises = FsyncBarrier::default();
        assert_eq!(promises.pass_or_hold("at once"), Some("at once"));
        assert_eq!(promises.save(Save::Durable), Write::Synced);
        assert_eq!(promises.pass_or_hold("first"), None);
        assert_eq!(promises.save(Save::Durable), Write::Nothing, "one at a time");
        assert_eq!(promises.pass_or_hold("second"), None);
        assert_eq!(promises.take(), None);
        assert_eq!(promises.saved(), Write::Synced, "the second follows");
        assert_eq!((promises.take(), promises.take()), (Some("first"), None));
        assert_eq!(promises.pass_or_hold("third"), None, "the second save is still awaited");
        assert_eq!(promises.saved(), Write::Nothing);
        let left = [promises.take(), promises.take(), promises.take()];
        assert_eq!(left, [Some("second"), Some("third"), None]);
        assert_eq!(promises.pass_or_hold("at once"), Some("at once"));
    }

    #[test]
    fn what_failed_is_tried_again_and_nothing_leaves_before() {
        let mut promises = FsyncBarrier::default();
        assert_eq!(promises.save(Save::Durable), Write::Synced);
        assert_eq!(promises.pass_or_hold("promised"), None);
        for _ in 0..2 {
            promises.failed();
            assert_eq!(promises.take(), None);
            assert_eq!((promises.sync(), promises.sync()), (Write::Synced, Write::Nothing));
        }
        assert_eq!(promises.saved(), Write::Nothing);
        assert_eq!(promises.take(), Some("promised"));
    }

    #[test]
    fn what_nobody_waits_for_is_written_at_once_and_synced_later() {
        let mut promises = FsyncBarrier::<()>::default();
        assert_eq!(promises.save(Save::Soon), Write::Soon);
        assert_eq!((promises.sync(), promises.sync()), (Write::Synced, Write::Nothing));
        assert!(!promises.has_newer_write());
        assert_eq!(promises.save(Save::Soon), Write::Soon, "also during a save");
        assert_eq!((promises.pass_or_hold(()), promises.sync()), (Some(()), Write::Nothing));
        assert_eq!((promises.saved(), promises.has_newer_write()), (Write::Nothing, true));
        assert_eq!((promises.sync(), promises.saved()), (Write::Synced, Write::Nothing));
        assert!(!promises.has_unsynced());
    }
}
