//! Prepares the directory that CONFIG SET dir names, so that a start there finds the same nodes.

use std::path::{Path, PathBuf};
use std::{fs, io};

use config::{Config, durable, reason};
use recovery::{DataFiles, quick};

use crate::process::Process;
use crate::process::folders::{cluster_file, folder, group_file};

/// Copies the files that say who the cores are. Without them, a start would form a new cluster.
///
/// # Errors
/// A message that names the file and the reason.
pub fn copy_state(process: &Process, old: &Config, new: &Config) -> Result<(), String> {
    let paths = |config: &Config| -> Vec<PathBuf> {
        let first = DataFiles::of(config, &folder(config, &process.cores()[0]));
        let states = process.cores().iter().map(|core| cluster_file(config, core));
        states.chain([group_file(config), first.promotion_mark()]).collect()
    };
    for (from, to) in paths(old).iter().zip(paths(new)) {
        // The old disk may be broken, and the server must be able to leave it.
        if let Ok(content) = newest(from) {
            durable::write_atomically(&to, &content)
                .map_err(|e| format!("Can't write {}: {}", to.display(), reason(&e)))?;
        }
    }
    Ok(())
}

fn newest(path: &Path) -> io::Result<Vec<u8>> {
    quick::newest(path).ok().flatten().map_or_else(|| fs::read(path), |(state, _)| Ok(state.into_bytes()))
}
