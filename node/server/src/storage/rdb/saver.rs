//! One core's part in the saves of the process: whether it has anything to save, and what the end of a save means to it.

use std::path::PathBuf;

use base::probe::{self, Mark};
use bytes::Bytes;
use cluster::Cluster;
use runtime::log::{notice, warning};

use crate::keyspace::Data;
use crate::process::env::Env;
use crate::scripts::Scripting;
use crate::storage::aof::State;
use crate::storage::folders::unread;
use crate::storage::rdb::commit::SaveOutcome;
use crate::storage::rdb::dumps::Holding;
use crate::storage::{Aof, Saves, rdb_file};

view! {
    /// Keeps the books of the saves of a core.
    pub struct Saver<'a> {
        env: &'a Env,
        cluster: &'a Cluster,
        data: &'a mut Data,
        scripting: &'a Scripting,
        saves: &'a mut Saves,
        aof: &'a Aof,
    }
    pub fn saver(&mut self);
}

impl Saver<'_> {
    pub(super) fn env(&self) -> &Env {
        self.env
    }

    pub(super) fn cluster(&self) -> &Cluster {
        self.cluster
    }

    /// The source code of each function library.
    pub(super) fn functions(&self) -> Vec<Bytes> {
        self.scripting.library_codes().cloned().collect()
    }

    pub(super) fn is_due(&self) -> bool {
        self.saves.is_due(self.data.dirty(), &self.env.config().persistence.save)
    }

    /// What the RDB file holds, and its path, if this core has written it and has not changed since.
    pub(super) fn current_file(&self) -> Option<(Holding, PathBuf)> {
        let path = (self.data.dirty() == 0 && !self.saves.is_scheduled()).then(|| rdb_file(self.env))?;
        Holding::of_file(&path)
            .filter(|holding| holding.stamp == self.saves.saved_stamp)
            .map(|holding| (holding, path))
    }

    /// Ends this core's part of a background save, if the save has ended. Returns whether it was cancelled although this
    /// core had asked for it.
    pub(super) fn end_if_over(&mut self) -> bool {
        let Some(outcome) = self.saves.commit().and_then(|id| self.env.process().commits().outcome(id))
        else {
            return false;
        };
        let Some(running) = self.saves.finish() else { return false };
        let has_keys = self.data.snapshots().is_wanted(running.snapshot);
        self.data.end_snapshot(running.snapshot);
        match outcome {
            SaveOutcome::Saved => {
                self.note_save(running.dirty, running.stamp);
                notice!("Background saving terminated with success");
            }
            SaveOutcome::Failed => {
                probe::mark(Mark::BackgroundSaveFails);
                self.saves.note_failure();
                warning!("Background saving error");
            }
            // This is no error: the keys were deleted, or the save is no longer wanted.
            SaveOutcome::Cancelled | SaveOutcome::Flushed => notice!("Background saving cancelled"),
        }
        // The flush of a sibling is no reason to leave this core unsaved.
        if outcome == SaveOutcome::Flushed && has_keys {
            self.saves.schedule();
        }
        outcome == SaveOutcome::Cancelled && running.is_requested
    }

    /// Records a successful save that includes the first `dirty` changes, and has written the file with `stamp`.
    pub(super) fn note_save(&mut self, dirty: u64, stamp: u64) {
        self.data.note_saved(dirty);
        self.saves.saved_stamp = stamp;
        self.saves.note_success(runtime::clock::unix_ms() / 1000);
        if self.aof.state() == State::On {
            unread::note_replaceable(&rdb_file(self.env));
        }
        notice!("DB saved on disk");
    }
}
