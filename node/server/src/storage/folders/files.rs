//! The data files in a folder, and their move between `dir` and the first core's folder.
//!
//! While files move, the cluster state file is in `dir`: it leaves last and arrives first. So after an interrupted move,
//! a start with any number of cores finds the state in `dir` and none in the folder, and gathers the files.

use std::path::{Path, PathBuf};

use config::{Config, durable};
use runtime::log::notice;

use crate::process::folders::OWN_FOLDER_CONFIG;
use crate::storage::folders::{is_locked, lock, unread};
use crate::storage::rdb::dumps::carry_over;
use crate::storage::rdb::manifest;

/// Where a core or a single server has its data.
pub struct DataFiles {
    pub dump: PathBuf,
    /// The folder of the append-only file, and the manifest in it.
    pub aof_folder: PathBuf,
    pub manifest: PathBuf,
    /// The append-only file of servers before version 7.
    pub old_aof: PathBuf,
}

impl DataFiles {
    /// The paths in `home`.
    pub fn of(config: &Config, home: &Path) -> DataFiles {
        let names = &config.persistence;
        let aof_folder = home.join(&names.appenddirname);
        DataFiles {
            dump: home.join(&names.dbfilename),
            manifest: aof_folder.join(format!("{}.manifest", names.appendfilename)),
            aof_folder,
            old_aof: home.join(&names.appendfilename),
        }
    }

    /// The append-only file that a start would load, if there is one.
    pub fn aof(&self) -> Option<&Path> {
        if self.manifest.exists() {
            return Some(&self.aof_folder);
        }
        self.old_aof.is_file().then_some(&self.old_aof)
    }

    /// Those that exist.
    pub fn present(&self) -> impl Iterator<Item = &PathBuf> {
        self.all().into_iter().filter(|path| path.exists())
    }

    fn all(&self) -> [&PathBuf; 3] {
        [&self.dump, &self.aof_folder, &self.old_aof]
    }

    /// Moves the files, except those whose place is taken.
    fn move_to(&self, target: &DataFiles) -> Result<(), String> {
        let notes = [self, target].map(|files| unread::note_of(&files.dump));
        let moves = self.all().into_iter().zip(target.all()).chain([(&notes[0], &notes[1])]);
        moves.filter(|(from, to)| from.exists() && !to.exists()).try_for_each(|(from, to)| rename(from, to))
    }
}

/// Moves the files of a former single core from `root` to its new `folder`.
pub fn move_to_folder(config: &Config, root: &Path, folder: &Path) -> Result<(), String> {
    let state = root.join(&config.cluster.config_file);
    if !state.is_file() || is_locked(&state) || folder.join(OWN_FOLDER_CONFIG).exists() {
        return Ok(());
    }
    let (from, to) = (DataFiles::of(config, root), DataFiles::of(config, folder));
    let mut clashes = from.all().into_iter().zip(to.all()).filter(|(from, to)| from.exists() && to.exists());
    clashes.try_for_each(|(_, to)| unread::set_aside(to))?;
    carry_over(&from.dump, folder)?;
    from.move_to(&to)?;
    rename(&state, &folder.join(OWN_FOLDER_CONFIG))?;
    notice!("Moved the files of the first core to {}", folder.display());
    Ok(())
}

/// Moves the files of the only core from its former `folder` to `root`, whose state file the caller has locked.
pub fn move_to_root(config: &Config, root: &Path, folder: &Path) -> Result<(), String> {
    let (old_state, state) = (folder.join(OWN_FOLDER_CONFIG), root.join(&config.cluster.config_file));
    let (from, to) = (DataFiles::of(config, folder), DataFiles::of(config, root));
    if old_state.exists() && !state.exists() {
        lock(&old_state)?;
        // All of them, or the core would load those for which it has none of its own.
        to.present().try_for_each(|path| unread::set_aside(path))?;
        carry_over(&from.dump, root)?;
        // A single core writes none, so it would be out of date if cores are added again.
        let manifest = manifest::path_beside(&from.dump);
        if manifest.exists() {
            durable::remove(&manifest)
                .map_err(|e| format!("{} cannot be removed: {e}", manifest.display()))?;
        }
        rename(&old_state, &state)?;
        notice!("Moved the files of the first core to {}", root.display());
    }
    if state.exists() && !old_state.exists() { from.move_to(&to) } else { Ok(()) }
}

/// Renames a file or a folder.
///
/// # Errors
/// A message with both names and the reason.
pub fn rename(from: &Path, to: &Path) -> Result<(), String> {
    durable::rename(from, to)
        .map_err(|e| format!("{} cannot be moved to {}: {e}", from.display(), to.display()))
}
