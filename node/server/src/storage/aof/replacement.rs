//! Replaces the AOFs of all cores at once, after a full synchronization of the whole process.
//!
//! Each core completes its new base file in its own time, and a start must not find new files beside old ones. So the old
//! folders are put aside, and a mark says that they are still the valid ones. The last core removes the mark.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use base::probe::{self, Mark};
use config::{Config, durable, reason};
use runtime::executor;
use runtime::log::{notice, warning};

/// The AOF folders of all cores.
struct Folders(Vec<PathBuf>);

fn aside(folder: &Path) -> PathBuf {
    folder.with_added_extension("before-sync")
}

impl Folders {
    fn new(config: &Config, homes: &[PathBuf]) -> Folders {
        Folders(homes.iter().map(|home| home.join(&config.persistence.appenddirname)).collect())
    }

    fn mark(&self) -> PathBuf {
        self.0[0].with_added_extension("sync-unfinished")
    }

    /// Deletes the folders that were put aside. Their space is freed when the returned files are closed.
    fn remove_old(&self) -> io::Result<Vec<File>> {
        let mut open = Vec::new();
        for folder in self.0.iter().map(|folder| aside(folder)).filter(|folder| folder.exists()) {
            open.extend(fs::read_dir(&folder)?.flatten().filter_map(|file| File::open(file.path()).ok()));
            remove_folder(&folder)?;
        }
        Ok(open)
    }
}

fn remove_folder(folder: &Path) -> io::Result<()> {
    fs::read_dir(folder)?.try_for_each(|file| fs::remove_file(file?.path()))?;
    fs::remove_dir(folder)?;
    durable::sync_folder_of(folder)
}

/// How far the old AOFs have been put aside. A disk error can stop that at any step.
#[derive(PartialEq)]
enum Stage {
    Begun,
    Marked,
    Aside,
}

struct Unfinished {
    folders: Folders,
    stage: Stage,
    /// The cores whose base files are missing.
    missing: BTreeSet<u16>,
}

/// The replacement in progress.
#[derive(Default)]
pub struct Replacement(Mutex<Option<Unfinished>>);

impl Replacement {
    fn state(&self) -> MutexGuard<'_, Option<Unfinished>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Puts the AOFs in `homes` aside, unless older ones are. No core may be writing to its AOF.
    pub(super) fn begin(&self, config: &Config, homes: &[PathBuf]) -> io::Result<()> {
        let mut state = self.state();
        let is_marked = state.as_ref().is_some_and(|earlier| earlier.stage != Stage::Begun);
        *state = Some(Unfinished {
            folders: Folders::new(config, homes),
            stage: if is_marked { Stage::Marked } else { Stage::Begun },
            missing: (0..homes.len() as u16).collect(),
        });
        drop(state);
        self.put_aside()
    }

    /// Completes what [`Replacement::begin`] could not. Until then, no core may begin a new AOF among its old files.
    pub(super) fn put_aside(&self) -> io::Result<()> {
        let mut state = self.state();
        let Some(Unfinished { folders, stage, .. }) = state.as_mut() else { return Ok(()) };
        if *stage == Stage::Begun {
            folders.remove_old()?;
            durable::write_atomically(&folders.mark(), b"")?;
            *stage = Stage::Marked;
        }
        for folder in folders.0.iter().filter(|_| *stage == Stage::Marked) {
            if aside(folder).exists() {
                // The fsync after its rename may have failed.
                durable::sync_folder_of(folder)?;
            } else {
                durable::create_folder(folder)?;
                durable::rename(folder, &aside(folder))?;
            }
        }
        *stage = Stage::Aside;
        Ok(())
    }

    /// Whether a start would go back to the old AOFs.
    pub(super) fn is_unfinished(&self) -> bool {
        self.state().is_some()
    }

    /// Notes that `core` has begun another AOF.
    pub(super) fn await_base(&self, core: u16) {
        self.state().iter_mut().for_each(|unfinished| _ = unfinished.missing.insert(core));
    }

    /// Notes that `core` has a complete AOF. After the last one, the new files are the valid ones.
    pub(super) fn note_base(&self, core: u16) -> io::Result<()> {
        let mut state = self.state();
        let Some(Unfinished { folders, missing, .. }) = state.as_mut() else { return Ok(()) };
        missing.remove(&core);
        if missing.is_empty() {
            // After an error it may be gone, but not for good.
            durable::remove(&folders.mark()).or_else(|e| match e.kind() {
                io::ErrorKind::NotFound => durable::sync_folder_of(&folders.mark()),
                _ => Err(e),
            })?;
            match folders.remove_old() {
                Ok(files) => executor::spawn_local(executor::run_on_helper(move || drop(files))),
                Err(e) => {
                    warning!("Failed to remove the AOFs from before the synchronization: {}", reason(&e))
                }
            }
            *state = None;
        }
        Ok(())
    }
}

/// At a start: goes back to the old AOFs of the cores in `homes` if their replacement is unfinished.
///
/// # Errors
/// A message that names the folder.
pub fn recover(config: &Config, homes: &[PathBuf]) -> Result<(), String> {
    let folders = Folders::new(config, homes);
    let go_back = || {
        probe::mark(Mark::StartTakesBackFullSync);
        notice!(
            "The AOFs were not complete after the last full synchronization. Loading those from before it."
        );
        for folder in folders.0.iter().filter(|folder| aside(folder).exists()) {
            if folder.exists() {
                remove_folder(folder)?;
            }
            durable::rename(&aside(folder), folder)?;
        }
        durable::remove(&folders.mark())
    };
    let outcome = if folders.mark().exists() { go_back() } else { folders.remove_old().map(drop) };
    outcome.map_err(|e| {
        format!(
            "The folders like {} cannot be renamed or removed: {}",
            aside(&folders.0[0]).display(),
            reason(&e)
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_files_that_could_not_be_put_aside_at_first_are_still_what_a_start_goes_back_to() {
        let root = std::env::temp_dir().join(format!("ringmaster-replacement-{}", std::process::id()));
        let (config, homes) = (Config::default(), [root.join("a"), root.join("b")]);
        let folders = Folders::new(&config, &homes);
        let fill = |text: &str| {
            for folder in &folders.0 {
                fs::create_dir_all(folder).unwrap();
                fs::write(folder.join("file"), text).unwrap();
            }
        };
        fill("old");
        // A folder in its place keeps the mark from being written.
        fs::create_dir(folders.mark()).unwrap();
        let replacement = Replacement::default();
        assert!(replacement.begin(&config, &homes).is_err());
        assert!(replacement.put_aside().is_err(), "a core could begin a new AOF");
        fs::remove_dir(folders.mark()).unwrap();
        replacement.put_aside().unwrap();
        fill("new");
        recover(&config, &homes).unwrap();
        for folder in &folders.0 {
            assert_eq!(fs::read_to_string(folder.join("file")).unwrap(), "old");
        }
        fs::remove_dir_all(root).unwrap();
    }
}
