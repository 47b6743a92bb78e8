//! Gives the new RDB files of all cores their names, as one change.
//!
//! Each core writes a temporary file. The last one to finish replaces the manifest, and that one rename commits the
//! save. It then renames the files. If the process ends in between, the next start does that (`recovery`). A single core
//! needs no manifest.
//!
//! The names change under a `flock` of `dir`, so that a backup which takes that lock sees the files of one save.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::{fs, io};

use base::probe::{self, Mark};
use cluster::SlotSet;
use config::durable::{Replacement, sync_folder_of};
use config::reason;
use recovery::dumps::{Dump, Holding};
use recovery::manifest::{self, Entry};
use runtime::allocator::uncounted;
use runtime::clock;
use runtime::log::warning;

use crate::process::folders::lock_briefly;

/// The file of one core in a save.
#[derive(Debug, Clone)]
pub struct Part {
    pub(super) holding: Holding,
    /// The core is a master.
    pub(super) is_master: bool,
    pub(super) path: PathBuf,
    /// Where the new file is written; `None` if the one at `path` stays, because nothing has changed.
    pub(super) temporary: Option<PathBuf>,
}

/// A save of all cores.
#[derive(Debug, Clone)]
pub struct Plan {
    /// A stamp from the moment of the snapshots.
    pub(super) id: u64,
    pub(super) dir: PathBuf,
    pub(super) parts: Vec<Part>,
    /// The slots that were being copied to a core.
    pub(super) arriving: SlotSet,
    /// The AOFs of all cores were in force.
    pub(super) has_aof: bool,
}

/// How a save has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SaveOutcome {
    Saved,
    /// A file could not be written. The log says why.
    Failed,
    /// It is no longer wanted, or a newer save takes its place.
    Cancelled,
    /// The keys of a core were flushed, so that its snapshot is of no use.
    Flushed,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// This many cores are writing their files.
    Writing(usize),
    Renaming,
    Ended(SaveOutcome),
}

/// The saves of a process. One runs at a time.
#[derive(Default)]
pub struct Commits {
    last_stamp: AtomicU64,
    /// The latest save. Any core may replace it, so its memory counts for none.
    latest: Mutex<Option<(Plan, Stage)>>,
    /// It is held during [`Stage::Renaming`]. It has the temporary files that the manifest names, and that could not be renamed.
    renaming: Mutex<Vec<PathBuf>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Commits {
    /// The stamp of a snapshot that begins now. It follows the clock, unless that has stepped back.
    pub fn next_stamp(&self) -> u64 {
        self.note_stamp(clock::unix_us());
        self.last_stamp.fetch_add(1, Ordering::SeqCst) + 1
    }

    /// Makes all further stamps greater than `stamp`.
    pub(super) fn note_stamp(&self, stamp: u64) {
        self.last_stamp.fetch_max(stamp, Ordering::SeqCst);
    }

    /// Notes that the cores begin to write the files of `plan`. The save before it has ended.
    pub(super) fn begin(&self, plan: &Plan) {
        let writers = plan.parts.iter().filter(|part| part.temporary.is_some()).count();
        uncounted(|| *lock(&self.latest) = Some((plan.clone(), Stage::Writing(writers))));
    }

    /// Whether a save is in progress.
    pub fn is_running(&self) -> bool {
        lock(&self.latest).as_ref().is_some_and(|(_, stage)| !matches!(stage, Stage::Ended(_)))
    }

    /// Changes the stage of the save `id`, if `change` has a new one. Returns whether it had.
    fn advance(&self, id: u64, change: impl FnOnce(Stage) -> Option<Stage>) -> bool {
        let mut latest = lock(&self.latest);
        let Some((_, stage)) = latest.as_mut().filter(|(plan, _)| plan.id == id) else { return false };
        change(*stage).map(|next| *stage = next).is_some()
    }

    /// Ends the save `id` without its files, unless it is too late for that.
    pub(super) fn abandon(&self, id: u64, outcome: SaveOutcome) {
        self.advance(id, |stage| matches!(stage, Stage::Writing(_)).then_some(Stage::Ended(outcome)));
    }

    /// Cancels the save in progress, unless it is too late for that. Returns whether there is one.
    pub(super) fn cancel(&self) -> bool {
        let (is_running, id) =
            (self.is_running(), lock(&self.latest).as_ref().map_or(0, |(plan, _)| plan.id));
        self.abandon(id, SaveOutcome::Cancelled);
        is_running
    }

    /// Like [`Commits::cancel`], but blocks until it has ended. So an older file never replaces a newer one.
    pub(super) fn cancel_and_wait(&self) {
        self.cancel();
        drop(lock(&self.renaming));
    }

    /// How the save `id` has ended; `None` while it runs.
    pub(super) fn outcome(&self, id: u64) -> Option<SaveOutcome> {
        match &*lock(&self.latest) {
            Some((plan, Stage::Ended(outcome))) if plan.id == id => Some(*outcome),
            Some((plan, _)) if plan.id == id => None,
            _ => Some(SaveOutcome::Cancelled),
        }
    }

    /// Whether a start needs this temporary file of a save that has ended. Further saves may have failed since.
    pub(super) fn is_named(&self, temporary: &Path) -> bool {
        let is_named = lock(&self.renaming).iter().any(|named| named == temporary);
        let is_of_later = |plan: &Plan| plan.new_files().all(|(new, _)| new != temporary);
        if is_named && matches!(&*lock(&self.latest), Some((plan, Stage::Ended(_))) if is_of_later(plan)) {
            probe::mark(Mark::NamedFileOutlastsLaterSave);
        }
        is_named
    }

    /// Notes that a core has its file of the save `id` on disk. Returns whether it is the last one, which must
    /// [commit](Commits::commit).
    pub(super) fn note_written(&self, id: u64) -> bool {
        let mut is_last = false;
        self.advance(id, |stage| {
            let Stage::Writing(writers) = stage else { return None };
            is_last = writers == 1;
            Some(Stage::Writing(writers - 1))
        });
        is_last
    }

    /// Commits the save `id` unless it has ended. Blocks on the disk.
    pub(super) fn commit(&self, id: u64) {
        let Some(plan) =
            lock(&self.latest).as_ref().map(|(plan, _)| plan).filter(|plan| plan.id == id).cloned()
        else {
            return;
        };
        // The blocks of a replaced file are freed when it is closed. That takes long, and nobody has to wait for it.
        let replaced =
            plan.new_files().filter(|(_, path)| path.is_file()).map(|(_, path)| fs::File::open(path));
        let _replaced: Vec<_> = replaced.collect();
        let _backups = (plan.parts.len() > 1).then(|| lock_briefly(&plan.dir));
        let mut unrenamed = lock(&self.renaming);
        if !self.advance(id, |stage| (stage == Stage::Writing(0)).then_some(Stage::Renaming)) {
            return probe::mark(Mark::CompleteSaveIsUnwanted);
        }
        let outcome = match plan.commit(&mut unrenamed) {
            Ok(()) => SaveOutcome::Saved,
            Err(sentence) => {
                warning!("{sentence}");
                SaveOutcome::Failed
            }
        };
        self.advance(id, |_| Some(Stage::Ended(outcome)));
    }
}

impl Plan {
    /// The files that are written, each with the name that it gets.
    fn new_files(&self) -> impl Iterator<Item = (&PathBuf, &PathBuf)> {
        self.parts.iter().filter_map(|part| Some((part.temporary.as_ref()?, &part.path)))
    }

    fn commit(&self, unrenamed: &mut Vec<PathBuf>) -> Result<(), String> {
        let manifest = manifest::path_beside(&self.parts[0].path);
        let failed =
            |e: io::Error| format!("Error writing the manifest {}: {}", manifest.display(), reason(&e));
        if self.parts.len() > 1 {
            let folder =
                self.replace_manifest(&manifest).map_err(failed).inspect_err(|_| self.remove_temporary())?;
            uncounted(|| unrenamed.extend(self.new_files().map(|(temporary, _)| temporary.clone())));
            folder.sync_all().map_err(failed)?;
            self.rename()?;
            // Those of this save are gone, and no manifest names the others any more.
            uncounted(|| unrenamed.drain(..).for_each(|path| drop(fs::remove_file(path))));
        } else {
            self.rename().inspect_err(|_| self.remove_temporary())?;
        }
        self.remove_kept();
        Ok(())
    }

    /// Returns the folder of the manifest, which must be synced.
    fn replace_manifest(&self, path: &Path) -> io::Result<fs::File> {
        for (temporary, path) in self.new_files() {
            if path.is_dir() {
                return Err(io::Error::other(format!("{} is a directory", path.display())));
            }
            sync_folder_of(temporary)?;
        }
        let entry = |part: &Part| Entry {
            stamp: part.holding.stamp,
            slots: if part.is_master { part.holding.all_slots() } else { SlotSet::default() },
            has_aof: self.has_aof,
        };
        let entries: Vec<Entry> = self.parts.iter().map(entry).collect();
        // Before the rename, because an error after it would pass for one that has changed nothing.
        let folder = fs::File::open(path.with_file_name("."))?;
        let new = Replacement::write(path, manifest::to_text(&entries).as_bytes())?;
        new.file().sync_all()?;
        new.rename()?;
        Ok(folder)
    }

    fn rename(&self) -> Result<(), String> {
        let failed = |from: &Path, to: &Path, e: io::Error| {
            format!(
                "Error moving temp DB file {} on the final destination {}: {e}",
                from.display(),
                to.display()
            )
        };
        // All names first, so that whoever copies the files without the lock seldom finds those of two saves.
        self.new_files().try_for_each(|(from, to)| fs::rename(from, to).map_err(|e| failed(from, to, e)))?;
        self.new_files().try_for_each(|(from, to)| sync_folder_of(to).map_err(|e| failed(from, to, e)))
    }

    fn remove_temporary(&self) {
        self.new_files().for_each(|(temporary, _)| drop(fs::remove_file(temporary)));
    }

    /// Deletes the files that were kept for slots which this save has, or which have left the process.
    fn remove_kept(&self) {
        for Dump { path, holding } in self.parts.iter().flat_map(|part| Dump::kept_beside(&part.path)) {
            if holding.stamp < self.id && !self.arriving.iter().any(|slot| holding.slots.contains(slot)) {
                probe::mark(Mark::KeptDumpIsRemoved);
                // Otherwise the next save tries again.
                let _ = fs::remove_file(path);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::testing::TestFolder;

    #[test]
    fn a_file_that_the_manifest_names_outlasts_saves_that_fail_later() {
        let (folder, commits) = (TestFolder::new(), Commits::default());
        let temporary = |id: u64, core: u16| folder.0.join(format!("temp-{id}-{core}.rdb"));
        let save = |id, written: u16| {
            let part = |core| Part {
                holding: Holding::default(),
                is_master: true,
                path: folder.0.join(format!("{core}.rdb")),
                temporary: Some(temporary(id, core)),
            };
            (0..written).for_each(|core| fs::write(temporary(id, core), "").unwrap());
            let (dir, parts) = (folder.0.clone(), vec![part(0), part(1)]);
            commits.begin(&Plan { id, dir, parts, arriving: SlotSet::default(), has_aof: false });
            assert!(!commits.note_written(id) && commits.note_written(id));
            commits.commit(id);
            commits.outcome(id)
        };
        // The first fails after it has replaced the manifest, and the second before that.
        assert_eq!(save(1, 0), Some(SaveOutcome::Failed));
        fs::create_dir(folder.0.join("0.rdb")).unwrap();
        assert_eq!(save(2, 2), Some(SaveOutcome::Failed));
        assert_eq!([1, 2].map(|id| commits.is_named(&temporary(id, 0))), [true, false]);
        fs::remove_dir(folder.0.join("0.rdb")).unwrap();
        assert_eq!(save(3, 2), Some(SaveOutcome::Saved));
        assert!(!commits.is_named(&temporary(1, 0)));
    }

    #[test]
    fn stamps_grow_when_the_clock_is_behind_the_files() {
        let commits = Commits::default();
        let future = commits.next_stamp() * 2;
        commits.note_stamp(future);
        assert_eq!([commits.next_stamp(), commits.next_stamp()], [future + 1, future + 2]);
    }
}
