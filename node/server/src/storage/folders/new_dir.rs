//! Prepares the directory that CONFIG SET dir names, so that a start there finds the same nodes.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::{fs, io};

use config::{Config, durable, reason};
use recovery::{DataFiles, quick};
use runtime::allocator;
use runtime::log::warning;

use crate::process::Process;
use crate::process::folders::{cluster_file, folder, group_file};
use crate::storage::Aof;
use crate::storage::folders::resize::idle_ports;
use crate::storage::folders::{is_locked, lock, lock_file, make};

/// Checks the directory of `new`, locks it, and copies the cluster state there.
///
/// # Errors
/// The reason, for CONFIG SET.
pub fn prepare(process: &Process, locks: &OwnLocks, old: &Config, new: &Config) -> Result<(), String> {
    let dir = Path::new(&new.general.dir);
    if old.persistence.appendonly && new.persistence.appendonly {
        check_not_renamed(&old.general.dir)?;
        Aof::check_destination(dir)?;
    }
    if new.general.dir != old.general.dir {
        check_no_other_cores(new, process.core_count())?;
    }
    make(dir, process.cores().iter().filter_map(|place| place.folder_name()))?;
    if new.general.dir == old.general.dir {
        return Ok(());
    }
    check_finished(new, process)?;
    // It may have joined a group since the start.
    locks.note(process, old);
    locks.take(process, new)?;
    copy_state(process, old, new)
}

/// The AOF moves by links to its files, which would name paths that are gone. A deleted directory has nothing left to lose.
fn check_not_renamed(dir: &str) -> Result<(), String> {
    match std::env::current_dir() {
        Ok(now) if !fs::canonicalize(dir).is_ok_and(|dir| dir == now) => {
            Err(format!("{dir} has been renamed to {}. Rename it back first", now.display()))
        }
        _ => Ok(()),
    }
}

/// Refuses a `dir` in which the next start would take the folders of a stopped server for further cores of this one.
fn check_no_other_cores(config: &Config, count: usize) -> Result<(), String> {
    let (first, idle) = (usize::from(config.main_port()), idle_ports(Path::new(&config.general.dir)));
    let has_folders = count > 1 || idle.contains(&first);
    match idle.iter().find(|port| has_folders && (**port + 1 == first || **port == first + count)) {
        Some(port) => Err(format!(
            "{}/{port} has the files of another server. Use an empty directory",
            config.general.dir
        )),
        None => Ok(()),
    }
}

/// Refuses a `dir` with the note of an interrupted operation. The next start would act on it, and undo all writes since.
fn check_finished(config: &Config, process: &Process) -> Result<(), String> {
    let home = folder(config, &process.cores()[0]);
    match DataFiles::of(config, &home).unfinished() {
        Ok(None) => Ok(()),
        Ok(Some(_)) => Err(format!(
            "{} has the files of an unfinished import or AOF. Use an empty directory",
            home.display()
        )),
        Err(e) => Err(format!("Can't read {}: {}", home.join("unfinished").display(), reason(&e))),
    }
}

/// The lock files that this process holds, by device and inode. It may return to a directory, even under another name, and
/// `flock` does not tell its own locks from those of other processes.
#[derive(Default)]
pub struct OwnLocks(Mutex<BTreeSet<(u64, u64)>>);

impl OwnLocks {
    /// Notes the locks in the directory that the process uses.
    pub fn note(&self, process: &Process, config: &Config) {
        locked_files(process, config).for_each(|state| self.add(&state));
    }

    /// Locks the directory of `config`, as a start does. The AOF and the cluster state would replace those of a server that
    /// runs there.
    fn take(&self, process: &Process, config: &Config) -> Result<(), String> {
        let missing = Vec::from_iter(locked_files(process, config).filter(|state| !self.has(state)));
        // Before any lock, which would stay after the refusal.
        if let Some(used) = missing.iter().find(|state| is_locked(state)) {
            return Err(format!("{} is used by another server", used.display()));
        }
        missing.iter().try_for_each(|state| lock(state).map(|()| self.add(state)))
    }

    fn add(&self, state: &Path) {
        let id = lock_id(state);
        allocator::uncounted(|| self.0.lock().unwrap_or_else(PoisonError::into_inner).extend(id));
    }

    fn has(&self, state: &Path) -> bool {
        lock_id(state).is_some_and(|id| self.0.lock().unwrap_or_else(PoisonError::into_inner).contains(&id))
    }
}

fn lock_id(state: &Path) -> Option<(u64, u64)> {
    fs::metadata(lock_file(state)).ok().map(|file| (file.dev(), file.ino()))
}

fn locked_files(process: &Process, config: &Config) -> impl Iterator<Item = PathBuf> {
    let states = process.cores().iter().map(|core| cluster_file(config, core));
    states.chain(config.is_replicated().then(|| group_file(config)))
}

/// Copies the files that say who the cores are. Without them, a start would form a new cluster.
fn copy_state(process: &Process, old: &Config, new: &Config) -> Result<(), String> {
    let paths = |config: &Config| -> Vec<PathBuf> {
        let first = DataFiles::of(config, &folder(config, &process.cores()[0]));
        [first.promotion_mark()].into_iter().chain(locked_files(process, config)).collect()
    };
    // An absolute `cluster-config-file` stays where it is.
    for (from, to) in paths(old).into_iter().zip(paths(new)).filter(|(from, to)| from != to) {
        match newest(&from) {
            Ok(content) => durable::write_atomically(&to, &content)
                .map_err(|e| format!("Can't write {}: {}", to.display(), reason(&e)))?,
            Err(e) if e.kind() == io::ErrorKind::NotFound => {}
            // The old disk may be broken, and the server must be able to leave it.
            Err(e) => warning!("Can't copy {} to the new directory: {}", from.display(), reason(&e)),
        }
    }
    Ok(())
}

fn newest(path: &Path) -> io::Result<Vec<u8>> {
    quick::newest(path).ok().flatten().map_or_else(|| fs::read(path), |(state, _)| Ok(state.into_bytes()))
}
