//! Loads a core's RDB file, at startup and for DEBUG RELOAD.
//!
//! All cores load their own files at the same time, in time slices, so clients can ask for the progress. A damaged file
//! ends the process with a log line that says where the damage is: the loader never guesses.

use std::cell::RefCell;
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

use base::Slot;
use cluster::SlotSet;
use config::reason;
use runtime::executor;
use runtime::log::notice;
use runtime::storage::{Reader, block_on};

use crate::core::Core;
use crate::process::fatal;
use crate::storage::load_options::{ExistingKeys, ExpiredPolicy, KeyCounts, Progress};
use crate::storage::staged_load::StagedLoad;
use crate::storage::{rdb_file, read_whole};

/// Maximum length of a time slice.
const SLICE: Duration = Duration::from_millis(1);

/// An RDB file being loaded.
pub struct FileLoad {
    file: Reader,
    /// The beginning of its error messages.
    name: String,
    /// It is loaded by a process with several cores.
    has_siblings: bool,
    staged: StagedLoad,
    buffer: Vec<u8>,
    started: Instant,
}

/// Reads the keys of `slots` from the file at `path`. Ends the process if the file cannot be used.
pub async fn read_slots(core: &RefCell<Core>, path: &Path, slots: SlotSet) -> StagedLoad {
    let reading = read_file(core, path, Some(slots)).await;
    reading
        .unwrap_or_else(|| fatal(&format!("The file {} no longer exists. Exiting.", path.display())))
        .staged
}

/// Reads the keys of `slots`, or all, from the file at `path` if there is one. Ends the process if it cannot be used.
pub async fn read_file(core: &RefCell<Core>, path: &Path, slots: Option<SlotSet>) -> Option<FileLoad> {
    let mut reading = FileLoad::open(&mut core.borrow_mut(), path).unwrap_or_else(|why| fatal(&why))?;
    if let Some(slots) = slots {
        reading.staged.restrict_to(slots);
    }
    loop {
        let progress = reading.step(&mut core.borrow_mut(), SLICE);
        match progress.unwrap_or_else(|why| fatal(&why)) {
            Progress::Complete => return Some(reading),
            Progress::NeedsInput => {
                let bytes = reading.read().await.unwrap_or_else(|why| fatal(&why));
                core.borrow_mut().loading.advance(bytes);
            }
            Progress::More => core.borrow_mut().scheduler.keep_awake(),
        }
        executor::yield_now().await;
    }
}

impl FileLoad {
    /// Opens the file at `path`; `None` if there is none.
    fn open(core: &mut Core, path: &Path) -> Result<Option<FileLoad>, String> {
        let name = format!("Fatal error loading the DB {}", path.display());
        let (file, size) = match read_whole(&core.env, path) {
            Ok(opened) => opened,
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(e) => return Err(format!("{name}: {}. Exiting.", reason(&e))),
        };
        core.loading.begin(core.env.now_ms(), size);
        // A replica waits for its master's deletions. So do the replicas of the process and the AOF after DEBUG RELOAD.
        let keeps = core.cluster.myself().is_replica()
            || core.shared.replication.is_used()
            || core.aof.is_recording();
        let staged = StagedLoad::begin(
            &core.env,
            &core.data,
            if keeps { ExpiredPolicy::Keep } else { ExpiredPolicy::Drop },
        );
        let has_siblings = core.env.process().core_count() > 1;
        Ok(Some(FileLoad { file, name, has_siblings, staged, buffer: Vec::new(), started: Instant::now() }))
    }

    /// Works for about `limit`, or until [`FileLoad::read`] is needed.
    fn step(&mut self, core: &mut Core, limit: Duration) -> Result<Progress, String> {
        self.staged.load_slice(&core.env, &core.data, limit).map_err(|why| self.failure(&why))
    }

    /// Reads the next part of the file. Returns its length.
    async fn read(&mut self) -> Result<u64, String> {
        self.file.read(&mut self.buffer).await.map_err(|e| self.failure(&reason(&e)))?;
        if self.buffer.is_empty() {
            return Err(self.failure(&self.staged.truncation_error()));
        }
        self.staged.feed(&self.buffer);
        Ok(self.buffer.len() as u64)
    }

    /// What was read.
    pub fn staged(&self) -> &StagedLoad {
        &self.staged
    }

    fn failure(&self, why: &str) -> String {
        let (name, offset) = (&self.name, self.staged.position());
        let also = if self.has_siblings { " and set load-mismatched-files to as-is" } else { "" };
        format!(
            "{name}: {why}. Stopped at offset {offset}. Restore the file from a backup. To start without its keys, move it \
             away{also}. Exiting."
        )
    }

    /// Moves the keys of the complete file into the core.
    pub fn install(mut self, core: &mut Core, present: ExistingKeys) -> Result<(), String> {
        let name = self.name;
        let counts = self.staged.install(core, present).map_err(|why| format!("{name}: {why}. Exiting."))?;
        let KeyCounts { loaded, expired, empty } = counts;
        match empty {
            0 => notice!("Done loading RDB, keys loaded: {loaded}, keys expired: {expired}."),
            _ => notice!(
                "Done loading RDB, keys loaded: {loaded}, keys expired: {expired}, empty keys skipped: {empty}."
            ),
        }
        notice!("DB loaded from disk: {:.3} seconds", self.started.elapsed().as_secs_f64());
        Ok(())
    }
}

/// Loads the RDB file again, blocking the core (DEBUG RELOAD).
///
/// # Errors
/// One sentence for the log. The old keys are still there then.
pub fn reload_rdb_file(core: &mut Core, present: ExistingKeys) -> Result<(), String> {
    let loaded = load_blocking(core, present);
    core.loading.end();
    loaded
}

/// Reads an RDB file without installing its keys, blocking the core. The caller must end the loading.
pub(in crate::storage) fn read_blocking(core: &mut Core, path: &Path) -> Result<FileLoad, String> {
    let mut reading = FileLoad::open(core, path)?.ok_or(format!("There is no file {}", path.display()))?;
    while reading.step(core, Duration::MAX)? == Progress::NeedsInput {
        block_on(reading.read())?;
    }
    Ok(reading)
}

fn load_blocking(core: &mut Core, present: ExistingKeys) -> Result<(), String> {
    let path = rdb_file(&core.env);
    let reading = read_blocking(core, &path)?;
    // A save leaves out a slot that a sibling has just taken. If its keys went now, the AOF would never get their deletion.
    let is_leaving = |slot| core.migration.is_exporting(slot) || core.cluster.migrating_to(slot).is_some();
    let is_missing = |slot: &Slot| is_leaving(*slot) && !reading.staged.has_keys_in(*slot);
    if let Some(slot) = core.data.keys().all_slots_with_keys().find(is_missing) {
        return Err(format!(
            "The file {} lacks slot {slot}, which is being migrated. Try again.",
            path.display()
        ));
    }
    core.data.before_reload();
    reading.install(core, present)?;
    // Keys that it has kept may be in no file.
    if present == ExistingKeys::Replaced {
        core.data.clear_dirty()
    } else {
        core.data.add_dirty(1)
    }
    Ok(())
}
