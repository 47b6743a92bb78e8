//! The folder of each core's files, and what happens if the process starts with another number of cores.
//!
//! A process with one core keeps its files in `dir`, as Redis does. With more, each core has `dir/<port>/`, and the
//! first such start moves the first core's files there. For fewer cores and another port, see `resize`.

use std::fs;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

use config::{Config, reason};
use runtime::log::{notice, warning};

use crate::process::{CoreLocation, import};

/// Name of the cluster state file of a core that has its own folder.
pub const OWN_FOLDER_CONFIG: &str = "nodes.conf";

/// The folder of the core at `place`.
pub fn folder(config: &Config, place: &CoreLocation) -> PathBuf {
    let dir = PathBuf::from(&config.general.dir);
    place.folder.as_ref().map_or(dir.clone(), |name| dir.join(name))
}

/// The cluster state file of the core at `place`.
pub fn cluster_file(config: &Config, place: &CoreLocation) -> PathBuf {
    let name = if place.folder.is_none() { config.cluster.config_file.as_str() } else { OWN_FOLDER_CONFIG };
    folder(config, place).join(name)
}

/// Creates and locks the folders of `count` cores and returns their names. Each folder is named after the core's port at this
/// start, counted from `port`, and keeps that name while the process runs. A single core has no folder of its own.
///
/// # Errors
/// A message: a folder is in use, or cannot be created.
pub fn prepare(config: &Config, port: u16, count: usize) -> Result<Vec<Option<String>>, String> {
    let root = Path::new(&config.general.dir);
    if count == 1 {
        lock(&root.join(&config.cluster.config_file))?;
        return Ok(vec![None]);
    }
    let names: Vec<Option<String>> = (0..count).map(|i| Some((port + i as u16).to_string())).collect();
    make(root, names.iter().flatten())?;
    plan_import(config, root, port)?;
    move_only_core(config, root, &root.join(port.to_string()))?;
    names.iter().flatten().try_for_each(|name| lock(&root.join(name).join(OWN_FOLDER_CONFIG)))?;
    Ok(names)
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
    Ok(())
}

/// Opens the folder `dir` and locks it until it is closed: several processes may share it, and start together.
///
/// # Errors
/// A message: it cannot be opened.
pub fn lock_briefly(dir: &Path) -> Result<fs::File, String> {
    let folder =
        fs::File::open(dir).map_err(|e| format!("{} cannot be opened: {}", dir.display(), reason(&e)))?;
    // SAFETY: the descriptor is open, and the call takes no pointers. A file system that cannot lock folders is no
    // reason not to start.
    unsafe { libc::flock(folder.as_raw_fd(), libc::LOCK_EX) };
    Ok(folder)
}

/// Removes what a process left that ended while it replaced the state file.
fn remove_unfinished(state: &Path, name: &str) {
    let is_unfinished = |file: &str| {
        let id = file.strip_prefix(name).and_then(|rest| rest.strip_prefix('.')?.strip_suffix(".tmp"));
        id.is_some_and(|id| id.parse::<u32>().is_ok())
    };
    let entries = state.parent().and_then(|folder| fs::read_dir(folder).ok()).into_iter().flatten().flatten();
    for entry in entries.filter(|entry| entry.file_name().to_str().is_some_and(is_unfinished)) {
        let _ = fs::remove_file(entry.path());
    }
}

/// Creates folders with these names in `dir`, unless they exist.
///
/// # Errors
/// A message that names the folder and the reason.
pub fn make<'a>(dir: &Path, names: impl Iterator<Item = &'a String>) -> Result<(), String> {
    for folder in names.map(|name| dir.join(name)) {
        fs::create_dir_all(&folder)
            .map_err(|e| format!("The folder {} cannot be made: {e}", folder.display()))?;
    }
    Ok(())
}

fn lock_file(state: &Path) -> PathBuf {
    state.with_file_name(format!("{}.lock", state.file_name().unwrap_or_default().to_string_lossy()))
}

/// Whether a running process has locked the cluster state file `state`.
pub fn is_locked(state: &Path) -> bool {
    let Ok(file) = fs::File::open(lock_file(state)) else { return false };
    // SAFETY: the descriptor is open, and the call takes no pointers.
    unsafe { libc::flock(file.as_raw_fd(), libc::LOCK_SH | libc::LOCK_NB) != 0 }
}

/// At a first start beside the files of a single server: has them imported if the process takes that server's place,
/// and warns otherwise. Another process may use the same `dir` with other ports, so they are no error.
fn plan_import(config: &Config, root: &Path, port: u16) -> Result<(), String> {
    let first = root.join(port.to_string());
    let is_new =
        !first.join(OWN_FOLDER_CONFIG).is_file() && !root.join(&config.cluster.config_file).is_file();
    let Some(file) = import::files_of_single_server(config).next().filter(|_| is_new) else { return Ok(()) };
    if config.ingress_port() == 0 || !config.ringmaster.bootstrap {
        warning!(
            "{} is not read: with several cores, each reads its own folder. To bring it in, start once with cores 1, \
             or let the first start have an ingress-port and bootstrap yes",
            file.display()
        );
        return Ok(());
    }
    let mark = first.join(import::UNFINISHED);
    fs::write(&mark, "").map_err(|e| format!("The file {} cannot be written: {e}", mark.display()))
}

/// Moves the files of a former single core from `root` to its new `folder`. The cluster state file moves last, because
/// its place decides whether there is something to move: an interrupted move continues at the next start.
fn move_only_core(config: &Config, root: &Path, folder: &Path) -> Result<(), String> {
    let state = root.join(&config.cluster.config_file);
    if !state.is_file() || is_locked(&state) || folder.join(OWN_FOLDER_CONFIG).exists() {
        return Ok(());
    }
    let (dump, log) = (&config.persistence.dbfilename, &config.persistence.appenddirname);
    for (from, to) in
        [(dump.as_str(), dump.as_str()), (log, log), (&config.cluster.config_file, OWN_FOLDER_CONFIG)]
    {
        let from = root.join(from);
        if from.exists() {
            fs::rename(&from, folder.join(to)).map_err(|e| {
                format!(
                    "{} cannot be moved to {}, where it belongs now: {e}",
                    from.display(),
                    folder.display()
                )
            })?;
        }
    }
    notice!("The files of the first core are in {} from now on", folder.display());
    Ok(())
}
