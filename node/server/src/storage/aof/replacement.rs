//! Gives all cores new AOFs as one change, when `appendonly` is turned on and after a full synchronization of the process.
//!
//! Each core completes its base file in its own time, and a start must not find new files beside old ones. So the first
//! core to begin notes [`Operation::NewAofs`], each puts its previous folder aside, and the last to finish removes the note.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

use commands::{CommandResult, Error};
use config::{durable, reason};
use recovery::{DataFiles, Operation, TEMPORARY, entries, name_of};
use runtime::log::warning;
use runtime::{allocator, executor};

use crate::core::Core;
use crate::process::env::Env;
use crate::process::folders::folder;
use crate::storage::folders::unread::set_aside;

/// How far the new AOF of a core is.
#[derive(Clone, Copy, PartialEq)]
enum Stage {
    Missing,
    Begun,
    Complete,
}

struct State {
    stages: Box<[Stage]>,
    /// Whatever is aside belongs to this replacement, and is no remnant of an earlier one.
    is_noted: bool,
    /// The files of all cores by the newest configuration that has joined, with its version. The last core to finish may
    /// not have heard of a new `dir` yet.
    newest: Option<(u64, Vec<DataFiles>)>,
}

impl State {
    fn is_unfinished(&self) -> bool {
        self.stages.iter().any(|stage| *stage != Stage::Complete)
    }
}

/// The last replacement.
pub(super) struct Replacement(Mutex<State>);

/// The files of each core.
pub(super) fn all_files(env: &Env) -> Vec<DataFiles> {
    env.process()
        .cores()
        .iter()
        .map(|core| DataFiles::of(env.config(), &folder(env.config(), core)))
        .collect()
}

impl Replacement {
    pub fn new(cores: usize) -> Replacement {
        let stages = vec![Stage::Complete; cores].into();
        Replacement(Mutex::new(State { stages, is_noted: false, newest: None }))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes that all cores need new AOFs. If they did before, a start still goes back to the same files.
    pub fn begin(&self) {
        self.state().stages.fill(Stage::Missing);
    }

    /// Whether a start would go back to the previous files.
    pub fn is_unfinished(&self) -> bool {
        self.state().is_unfinished()
    }

    /// Call this before `core` begins an AOF. After an error it must not, and the next call goes on from there. If the AOF
    /// `is_off`, no log ties the base file to those of the siblings, so they all need new ones. The paths of `all`
    /// cores are from this `version` of the configuration.
    pub fn join(&self, core: usize, is_off: bool, all: &[DataFiles], version: u64) -> io::Result<()> {
        let mut state = self.state();
        match (state.is_unfinished(), is_off) {
            (false, false) => return Ok(()),
            (false, true) => state.stages.fill(Stage::Missing),
            (true, _) => {}
        }
        if !state.is_noted {
            remove_previous(all)?;
        }
        match all[0].unfinished()? {
            Some(_) if state.is_noted => durable::sync_folder_of(&all[0].dump)?,
            _ => all[0].set_unfinished(Some(Operation::NewAofs))?,
        }
        (state.is_noted, state.stages[core]) = (true, Stage::Begun);
        if state.newest.as_ref().is_none_or(|(newest, _)| *newest < version) {
            allocator::uncounted(|| state.newest = Some((version, all.to_vec())));
        }
        drop(state);
        let (folder, previous) = (&all[core].aof_folder, all[core].previous_aof());
        durable::create_folder(folder)?;
        if previous.exists() { Ok(()) } else { durable::rename(folder, &previous) }
    }

    /// Notes that the AOF of `core` gets no more writes.
    pub fn leave(&self, core: usize) {
        let mut state = self.state();
        if state.is_unfinished() {
            state.stages[core] = Stage::Missing;
        }
    }

    /// Notes that `core` has a base file. After the last one, the new files are the valid ones.
    pub fn complete(&self, core: usize) -> io::Result<()> {
        let mut state = self.state();
        if state.stages[core] != Stage::Begun {
            return Ok(());
        }
        let is_last = state.stages.iter().filter(|stage| **stage != Stage::Complete).count() == 1;
        if let Some((_, all)) = state.newest.as_ref().filter(|_| is_last) {
            all[0].set_unfinished(None)?;
            match remove_previous(all) {
                Ok(files) => executor::spawn_local(executor::run_on_helper(move || drop(files))),
                Err(e) => warning!("Failed to remove the previous AOFs: {}", reason(&e)),
            }
            state.is_noted = false;
        }
        state.stages[core] = Stage::Complete;
        Ok(())
    }
}

/// Call this while all cores are held, when a replica becomes a master. A start would go back to the files from before its last
/// full synchronization, and its replicas would follow it there.
///
/// # Errors
/// The mark cannot be written, so it must stay a replica.
pub fn note_promotion(core: &mut Core) -> CommandResult {
    let is_exposed = |core: &mut Core| core.env.config().persistence.appendonly && !core.aof.is_in_force();
    if core.on_cores(&core.all_cores(), is_exposed).contains(&true)
        && let Err(e) = durable::write_atomically(&all_files(&core.env)[0].promotion_mark(), b"")
    {
        return Err(Error::text(format!(
            "MISCONF The AOF is incomplete, and its directory cannot be written: {}. Repair the disk, or turn appendonly off.",
            reason(&e)
        )));
    }
    Ok(())
}

/// Takes back [`note_promotion`], because all cores have their AOFs.
pub(super) fn forget_promotion(env: &Env) -> io::Result<()> {
    let mark = all_files(env)[0].promotion_mark();
    match fs::remove_file(&mark) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| durable::sync_folder_of(&mark)),
    }
}

fn remove_previous(all: &[DataFiles]) -> io::Result<Vec<Vec<File>>> {
    all.iter().map(|files| remove_aof(files, &files.previous_aof())).collect()
}

/// Deletes the AOF in `folder`, if there is one. Its space is freed when the returned files are closed.
pub(in crate::storage) fn remove_aof(files: &DataFiles, folder: &Path) -> io::Result<Vec<File>> {
    let is_own = |name: String| {
        let ends =
            [".aof", ".rdb", ".incr", ".manifest", ".tmp", ".outdated", ".disk-error", ".fsync-failed"];
        name.trim_start_matches(TEMPORARY).starts_with(&name_of(&files.old_aof))
            && ends.iter().any(|end| name.ends_with(end))
    };
    let mut open = Vec::new();
    for path in entries(folder).filter(|path| is_own(name_of(path))) {
        open.extend(File::open(&path));
        fs::remove_file(path)?;
    }
    if folder.exists() && fs::remove_dir(folder).is_err() {
        set_aside(folder, "it has files that are no part of the AOF").map_err(io::Error::other)?;
    }
    durable::sync_folder_of(folder).map(|()| open)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::testing::TestFolder;

    #[test]
    fn the_previous_files_outlast_errors_and_further_attempts() {
        let (home, replacement) = (TestFolder::new(), Replacement::new(1));
        let all = [DataFiles::of(&config::Config::default(), &home.0)];
        let fill =
            |text| fs::create_dir_all(&all[0].aof_folder).and(fs::write(all[0].aof_folder.join("x"), text));
        fill("old").and(fs::create_dir(home.0.join("unfinished"))).unwrap();
        replacement.begin();
        assert!(replacement.join(0, false, &all, 0).is_err(), "a core could begin a new AOF");
        fs::remove_dir(home.0.join("unfinished")).unwrap();
        for _ in 0..2 {
            replacement.join(0, false, &all, 0).and(fill("new")).unwrap();
            replacement.begin();
            replacement.complete(0).unwrap();
        }
        assert_eq!(all[0].unfinished().unwrap(), Some(Operation::NewAofs));
        assert_eq!(fs::read(all[0].previous_aof().join("x")).unwrap(), b"old");
    }

    #[test]
    fn a_core_that_has_not_heard_of_a_new_dir_ends_the_replacement_there() {
        executor::init(&executor::event_fd().unwrap()).unwrap();
        let (homes, replacement) = ([(); 2].map(|()| TestFolder::new()), Replacement::new(2));
        let [old, new] = homes.each_ref().map(|home| {
            ["0", "1"].map(|core| {
                fs::create_dir(home.0.join(core)).unwrap();
                DataFiles::of(&config::Config::default(), &home.0.join(core))
            })
        });
        replacement.join(0, true, &new, 2).and(replacement.join(1, true, &old, 1)).unwrap();
        replacement.complete(0).and(replacement.complete(1)).unwrap();
        assert_eq!([old, new].map(|all| all[0].unfinished().unwrap()), [Some(Operation::NewAofs), None]);
    }
}
