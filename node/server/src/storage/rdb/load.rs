//! Loads a core's RDB file, at startup and for DEBUG RELOAD.
//!
//! All cores load their own files at the same time, in time slices, so clients can ask for the progress. A damaged file
//! ends the process with a log line that says where the damage is: the loader never guesses.

use std::cell::RefCell;
use std::fs::File;
use std::io;
use std::io::Read;
use std::path::Path;
use std::rc::Rc;
use std::time::{Duration, Instant};

use cluster::SlotSet;
use config::reason;
use runtime::executor;
use runtime::log::notice;

use crate::core::Core;
use crate::process::fatal;
use crate::storage::load_options::{ExistingKeys, ExpiredPolicy, KeyCounts, Progress};
use crate::storage::staged_load::StagedLoad;

/// Maximum length of a time slice.
const SLICE: Duration = Duration::from_millis(1);

/// Bytes per read.
const READ_BYTES: usize = 256 * 1024;

/// An RDB file being loaded.
struct FileLoad {
    file: File,
    /// The beginning of its error messages.
    name: String,
    staged: StagedLoad,
    buffer: Vec<u8>,
    started: Instant,
}

/// Loads the core's RDB file, if there is one. Ends the process if the file cannot be used.
pub async fn load_rdb_file(core: &Rc<RefCell<Core>>) {
    core.borrow_mut().saves.is_loaded = true;
    let path = core.borrow().rdb_file();
    let Some(reading) = read_file(core, &path, None).await else { return };
    let mut core = core.borrow_mut();
    let stream = reading.staged.replication_position();
    core.replication.master_db = reading.staged.stream_db();
    reading.install(&mut core, ExistingKeys::Replaced).unwrap_or_else(|why| fatal(&why));
    if let Some((id, offset)) = stream {
        core.restore_replication_position(id, offset);
    }
}

/// Reads the keys of `slots` from the file at `path`. Ends the process if the file cannot be used.
pub async fn read_slots(core: &RefCell<Core>, path: &Path, slots: SlotSet) -> StagedLoad {
    let reading = read_file(core, path, Some(slots)).await;
    reading.unwrap_or_else(|| fatal(&format!("{} is gone. Exiting.", path.display()))).staged
}

async fn read_file(core: &RefCell<Core>, path: &Path, slots: Option<SlotSet>) -> Option<FileLoad> {
    let mut reading = FileLoad::open(&mut core.borrow_mut(), path).unwrap_or_else(|why| fatal(&why))?;
    reading.staged.slots = slots;
    loop {
        let more = reading.step(&mut core.borrow_mut(), SLICE);
        if !more.unwrap_or_else(|why| fatal(&why)) {
            return Some(reading);
        }
        core.borrow_mut().scheduler.has_background_work = true;
        executor::yield_now().await;
    }
}

impl FileLoad {
    /// Opens the file at `path`; `None` if there is none.
    fn open(core: &mut Core, path: &Path) -> Result<Option<FileLoad>, String> {
        let name = format!("Fatal error loading the DB {}", path.display());
        let opened = File::open(path).and_then(|file| Ok((file.metadata()?.len(), file)));
        let (size, file) = match opened {
            Ok(opened) => opened,
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(e) => return Err(format!("{name}: {}. Exiting.", reason(&e))),
        };
        core.begin_loading(size);
        // A replica keeps expired keys until its master deletes them.
        let is_replica = core.cluster.myself().is_replica();
        let staged =
            StagedLoad::new(core, if is_replica { ExpiredPolicy::Keep } else { ExpiredPolicy::Drop });
        let (buffer, started) = (vec![0; READ_BYTES], Instant::now());
        Ok(Some(FileLoad { file, name, staged, buffer, started }))
    }

    /// Works for about `limit`. Returns whether there is more to do.
    fn step(&mut self, core: &mut Core, limit: Duration) -> Result<bool, String> {
        let start = Instant::now();
        while start.elapsed() < limit {
            let progress = self.staged.run(core, limit).map_err(|why| self.failure(&why))?;
            match progress {
                Progress::More => {}
                Progress::Complete => return Ok(false),
                Progress::NeedsInput => {
                    let got = self.file.read(&mut self.buffer).map_err(|e| self.failure(&reason(&e)))?;
                    if got == 0 {
                        return Err(self.failure(&self.staged.truncation_error()));
                    }
                    self.staged.feed(&self.buffer[..got]);
                    core.note_loaded(got as u64);
                }
            }
        }
        Ok(true)
    }

    fn failure(&self, why: &str) -> String {
        format!("{}: {why}. Exiting.", self.name)
    }

    /// Moves the keys of the complete file into the core.
    fn install(self, core: &mut Core, present: ExistingKeys) -> Result<(), String> {
        let name = self.name;
        let counts = self.staged.install(core, present).map_err(|why| format!("{name}: {why}. Exiting."))?;
        let KeyCounts { loaded, expired, empty } = counts;
        core.loading.last_load = counts;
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

impl Core {
    /// Loads the RDB file again, blocking the core (DEBUG RELOAD).
    ///
    /// # Errors
    /// One sentence for the log. The old keys are still there then.
    pub fn reload_rdb_file(&mut self, present: ExistingKeys) -> Result<(), String> {
        let loaded = self.read_file_now(present);
        self.end_loading();
        loaded
    }

    fn read_file_now(&mut self, present: ExistingKeys) -> Result<(), String> {
        let path = self.rdb_file();
        let mut reading =
            FileLoad::open(self, &path)?.ok_or(format!("There is no file {}", path.display()))?;
        while reading.step(self, Duration::MAX)? {}
        self.data.snapshots.write_all(&self.data.keys);
        reading.install(self, present)?;
        self.data.dirty = 0;
        Ok(())
    }
}
