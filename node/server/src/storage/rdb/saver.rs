//! One core's part in the saves of the process: whether it has anything to save, and what the end of a save means to it.

use std::path::PathBuf;

use base::probe::{self, Mark};
use bytes::Bytes;
use recovery::DataFiles;
use recovery::dumps::Holding;
use runtime::log::{notice, warning};

use crate::core::Core;
use crate::scripts::Scripting;
use crate::storage::rdb::commit::SaveOutcome;
use crate::storage::rdb_file;

/// The source code of each function library.
pub(in crate::storage) fn saved_functions(scripting: &Scripting) -> Vec<Bytes> {
    scripting.library_codes().cloned().collect()
}

pub(super) fn is_save_due(core: &Core) -> bool {
    // The ingress is one server. When its changes reach a save point, some core has at least its share of them.
    let process = core.env.process();
    let cores = if process.has_ingress() { process.core_count() as u64 } else { 1 };
    core.saves.is_due(core.data.dirty().saturating_mul(cores), &core.env.config().persistence.save)
}

/// What the RDB file holds, and its path, if this core has written it and has not changed since.
pub(super) fn current_file(core: &Core) -> Option<(Holding, PathBuf)> {
    let path = (core.data.dirty() == 0 && !core.saves.is_scheduled()).then(|| rdb_file(&core.env))?;
    Holding::of_file(&path)
        .filter(|holding| holding.stamp == core.saves.saved_stamp)
        .map(|holding| (holding, path))
}

/// Ends this core's part of a background save, if the save has ended. Returns whether it was cancelled although this
/// core had asked for it.
pub(super) fn end_if_over(core: &mut Core) -> bool {
    let Some(outcome) = core.saves.commit().and_then(|id| core.shared.commits.outcome(id)) else {
        return false;
    };
    let Some(running) = core.saves.finish() else { return false };
    let has_keys = core.data.snapshots().is_wanted(running.snapshot);
    core.data.end_snapshot(running.snapshot);
    match outcome {
        SaveOutcome::Saved => {
            note_save(core, running.dirty, running.stamp);
            notice!("Background saving terminated with success");
        }
        SaveOutcome::Failed => {
            probe::mark(Mark::BackgroundSaveFails);
            core.saves.note_failure();
            warning!("Background saving error");
        }
        // This is no error: the keys were deleted, or the save is no longer wanted.
        SaveOutcome::Cancelled | SaveOutcome::Flushed => notice!("Background saving cancelled"),
    }
    // The flush of a sibling is no reason to leave this core unsaved.
    if outcome == SaveOutcome::Flushed && has_keys {
        core.saves.schedule();
    }
    outcome == SaveOutcome::Cancelled && running.is_requested
}

/// Records a successful save that includes the first `dirty` changes, and has written the file with `stamp`.
pub(super) fn note_save(core: &mut Core, dirty: u64, stamp: u64) {
    core.data.note_saved(dirty);
    core.saves.saved_stamp = stamp;
    core.saves.note_success(runtime::clock::unix_ms() / 1000);
    if core.aof.is_in_force() {
        DataFiles::of(core.env.config(), &core.env.folder()).note_replaceable();
    }
    notice!("DB saved on disk");
}
