//! Writes the `nodes.conf` of several cores as one change.
//!
//! At a first start, and at a start with more cores, the files name each other's nodes. If only some were written, the
//! next start would give the other cores new IDs, and slots would belong to nodes that do not exist. So all contents go
//! into one file in `dir` first. Until that file is there, nothing has happened; once it is there, any start finishes
//! the change.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

use config::durable::{self, write_atomically};
use config::reason;

use crate::process::folders::lock_briefly;

/// The file of an unfinished change: a JSON object of contents by their paths in `dir`.
const PENDING: &str = "nodes.conf.pending";

/// Writes all `files` in `dir` with their contents, or none.
///
/// # Errors
/// A message that names the file and the reason.
pub fn write_together(dir: &Path, files: impl Iterator<Item = (PathBuf, String)>) -> Result<(), String> {
    let _lock = lock_briefly(dir)?;
    apply_pending(dir)?;
    let relative = |path: PathBuf| path.strip_prefix(dir).unwrap_or(&path).display().to_string();
    let files: serde_json::Value = files.map(|(path, content)| (relative(path), content)).collect();
    write(&dir.join(PENDING), &files.to_string())?;
    apply_pending(dir)
}

/// Finishes a change that this start or an earlier one began. The caller has locked `dir`.
pub(super) fn apply_pending(dir: &Path) -> Result<(), String> {
    let pending = dir.join(PENDING);
    let failed = |e: io::Error| {
        format!("The start that left {} cannot be finished: {}", pending.display(), reason(&e))
    };
    let text = match fs::read(&pending) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(()),
        text => text.map_err(failed)?,
    };
    let files: BTreeMap<String, String> = serde_json::from_slice(&text).map_err(|e| failed(e.into()))?;
    for (path, content) in files {
        let path = dir.join(path);
        durable::create_folder(path.parent().unwrap_or(dir)).map_err(failed)?;
        write(&path, &content)?;
    }
    // If it came back after a power cut, it would undo what the cores save from now on.
    durable::remove(&pending).map_err(failed)
}

/// Replaces one file.
pub(super) fn write(path: &Path, content: &str) -> Result<(), String> {
    write_atomically(path, content.as_bytes())
        .map_err(|e| format!("{} cannot be written: {}", path.display(), reason(&e)))
}
