//! The folder of each core's files, and what happens if the process starts with another number of cores.
//!
//! A process with one core keeps its files in `dir`, as Redis does. With more, each core has `dir/<port>/`, and the
//! first such start moves the first core's files there. For fewer cores and another port, see `resize`.
//!
//! - `files`: moves the data files of the first core.
//! - `resize`: a start with another port or fewer cores.
//! - `cluster_state`, `first_start`: the `nodes.conf` of all cores. Those of new cores are written all or none.
//! - `new_dir`: the locks and files that follow CONFIG SET dir at once.
//! - `unread`: the files that a start does not load.

pub mod cluster_state;
mod files;
mod first_start;
pub mod new_dir;
pub mod resize;
pub mod unread;

use std::fs;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

use config::{Config, durable};
pub(super) use files::rename;
use recovery::{DataFiles, Operation, entries, name_of};
use runtime::executor;

use crate::process::folders::OWN_FOLDER_CONFIG;

/// Creates and locks the folders of `count` cores and returns their names. Each folder is named after the core's port at this
/// start, counted from `port`, and keeps that name while the process runs. A single core has no folder of its own.
///
/// # Errors
/// A message: a folder is in use, or cannot be created.
pub fn prepare(config: &Config, port: u16, count: usize) -> Result<Vec<Option<String>>, String> {
    let root = Path::new(&config.general.dir);
    let first = root.join(port.to_string());
    if count == 1 {
        lock(&root.join(&config.cluster.config_file))?;
        files::move_to_root(config, root, &first)?;
        return Ok(vec![None]);
    }
    let names: Vec<Option<String>> = (0..count).map(|i| Some((port + i as u16).to_string())).collect();
    make(root, names.iter().flatten())?;
    let homes: Vec<PathBuf> = names.iter().flatten().map(|name| root.join(name)).collect();
    homes.iter().try_for_each(|home| lock(&home.join(OWN_FOLDER_CONFIG)))?;
    plan_import(config, root, &homes)?;
    files::move_to_folder(config, root, &first)?;
    Ok(names)
}

/// Like [`durable::write_atomically`], but the core goes on during the fsyncs.
pub async fn replace_file(path: &Path, content: &[u8]) -> std::io::Result<()> {
    let new = durable::Replacement::write(path, content)?;
    executor::File::from_std(new.file().try_clone()?, 0).sync().await?;
    executor::File::from_std(new.put()?, 0).sync().await
}

/// Locks the cluster state file `state` until the process ends: two processes with the same files would write over each
/// other's data. The lock is on a file beside it, because each save replaces the state file.
///
/// # Errors
/// Another process has it, or the lock file cannot be opened. The message says which.
pub fn lock(state: &Path) -> Result<(), String> {
    let name = state.file_name().unwrap_or_default().to_string_lossy();
    let path = lock_file(state);
    let file = fs::File::options().create(true).truncate(false).write(true).open(&path);
    let file = file.map_err(|e| format!("The file {} cannot be opened: {e}", path.display()))?;
    // SAFETY: the descriptor is open, and the call takes no pointers.
    if unsafe { libc::flock(file.as_raw_fd(), libc::LOCK_EX | libc::LOCK_NB) } != 0 {
        return Err(format!(
            "Sorry, the cluster configuration file {} is already used by a different Redis Cluster node. Please make sure \
             that different nodes use different cluster configuration files.",
            state.display()
        ));
    }
    // The lock lasts as long as the descriptor is open.
    std::mem::forget(file);
    remove_unfinished(state, &name);
    // The last process may have ended between a rename and its fsync, and this one goes on from that file.
    durable::sync_folder_of(state)
        .map_err(|e| format!("The folder of {} cannot be synced: {e}", state.display()))
}

/// Removes what a process left that ended while it replaced the state file.
fn remove_unfinished(state: &Path, name: &str) {
    let is_unfinished = |file: &str| {
        let id = file.strip_prefix(name).and_then(|rest| rest.strip_prefix('.')?.strip_suffix(".tmp"));
        id.is_some_and(|id| id.trim_start_matches("quick.").parse::<u32>().is_ok())
    };
    for path in entries(&state.with_file_name("")).filter(|path| is_unfinished(&name_of(path))) {
        let _ = fs::remove_file(path);
    }
}

/// Creates folders with these names in `dir`, unless they exist.
///
/// # Errors
/// A message that names the folder and the reason.
pub fn make<'a>(dir: &Path, names: impl Iterator<Item = &'a String>) -> Result<(), String> {
    for folder in names.map(|name| dir.join(name)) {
        durable::create_folder(&folder)
            .map_err(|e| format!("The folder {} cannot be made: {e}", folder.display()))?;
    }
    Ok(())
}

fn lock_file(state: &Path) -> PathBuf {
    state.with_file_name(format!("{}.lock", state.file_name().unwrap_or_default().to_string_lossy()))
}

/// Whether a running process has locked the cluster state file `state`.
fn is_locked(state: &Path) -> bool {
    let Ok(file) = fs::File::open(lock_file(state)) else { return false };
    // SAFETY: the descriptor is open, and the call takes no pointers.
    unsafe { libc::flock(file.as_raw_fd(), libc::LOCK_SH | libc::LOCK_NB) != 0 }
}

/// At a first start beside the files of a single server: has them imported if the process takes that server's place.
/// An import replaces all data, so a start is the first only if none of the cores' `homes` has anything.
fn plan_import(config: &Config, root: &Path, homes: &[PathBuf]) -> Result<(), String> {
    let has_state = |home: &PathBuf| home.join(OWN_FOLDER_CONFIG).is_file();
    let has_data = |home: &Path| DataFiles::of(config, home).present().next().is_some();
    if has_state(&homes[0]) {
        return Ok(());
    }
    let is_first = !root.join(&config.cluster.config_file).is_file()
        && !homes.iter().any(|home| has_state(home) || has_data(home));
    let imports = is_first && has_data(root) && config.has_ingress() && config.bootstraps();
    let first = DataFiles::of(config, &homes[0]);
    // A start that was refused before its cores came to be may have noted one.
    if imports != first.unfinished().is_ok_and(|noted| noted == Some(Operation::Import)) {
        first
            .set_unfinished(imports.then_some(Operation::Import))
            .map_err(|e| format!("The file {}/unfinished cannot be written: {e}", homes[0].display()))?;
    }
    Ok(())
}
