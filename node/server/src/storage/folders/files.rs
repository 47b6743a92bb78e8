//! Moves the data files between `dir` and the first core's folder.
//!
//! While files move, the cluster state file is in `dir`: it leaves last and arrives first. So after an interrupted move,
//! a start with any number of cores finds the state in `dir` and none in the folder, and gathers the files.

use std::path::Path;

use config::{Config, durable};
use recovery::dumps::carry_over;
use recovery::{DataFiles, manifest};
use runtime::log::notice;

use crate::process::folders::OWN_FOLDER_CONFIG;
use crate::storage::folders::{is_locked, lock, unread};

const IN_THE_WAY: &str = "the files of the first core are being moved there";

/// Moves the files, except those whose place is taken.
fn move_files(from: &DataFiles, to: &DataFiles) -> Result<(), String> {
    let [notes, new_notes] = [from, to].map(|files| [files.note(), files.promotion_mark()]);
    let moves = from.all().into_iter().zip(to.all()).chain(notes.iter().zip(&new_notes));
    moves.filter(|(from, to)| from.exists() && !to.exists()).try_for_each(|(from, to)| rename(from, to))
}

/// Moves the files of a former single core from `root` to its new `folder`.
pub fn move_to_folder(config: &Config, root: &Path, folder: &Path) -> Result<(), String> {
    let state = root.join(&config.cluster.config_file);
    if !state.is_file() || is_locked(&state) || folder.join(OWN_FOLDER_CONFIG).exists() {
        return Ok(());
    }
    let (from, to) = (DataFiles::of(config, root), DataFiles::of(config, folder));
    let mut clashes = from.all().into_iter().zip(to.all()).filter(|(from, to)| from.exists() && to.exists());
    clashes.try_for_each(|(_, to)| unread::set_aside(to, IN_THE_WAY))?;
    carry_over(&from.dump, folder)?;
    move_files(&from, &to)?;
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
        to.present().try_for_each(|path| unread::set_aside(path, IN_THE_WAY))?;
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
    if state.exists() && !old_state.exists() { move_files(&from, &to) } else { Ok(()) }
}

/// Renames a file or a folder.
///
/// # Errors
/// A message with both names and the reason.
pub fn rename(from: &Path, to: &Path) -> Result<(), String> {
    durable::rename(from, to)
        .map_err(|e| format!("{} cannot be moved to {}: {e}", from.display(), to.display()))
}
