//! SAVE, BGSAVE and automatic saves of this core's keys to its RDB file.
//!
//! A background save is a snapshot that a task writes to a temporary file. There is no fork. The cost is the time
//! slices in which keys are written, and the copies of old values when commands change keys that are not written yet.

use std::cell::RefCell;
use std::path::PathBuf;
use std::rc::Rc;

use base::Slot;
use commands::Error;
use runtime::executor;
use runtime::log::{notice, warning};

use crate::core::Core;
use crate::keyspace::snapshots::{OnFlush, SnapshotId, SnapshotOptions};
use crate::process::folders;
use crate::storage::aof::State;
use crate::storage::folders::unread;
use crate::storage::rdb::dumps::{self, Holding};
use crate::storage::rdb::files;
use crate::storage::rdb::files::WriteError;
use crate::storage::rdb::save_state::{IN_PROGRESS, NOTHING_TO_CANCEL};

impl Core {
    /// BGSAVE: begins a background save. It replaces a running one that was only scheduled, for example by
    /// FLUSHALL.
    ///
    /// # Errors
    /// Another background save is in progress.
    pub fn begin_requested_save(&mut self) -> Result<(), Error> {
        self.cancel_replaceable_save()?;
        self.begin_background_save();
        Ok(())
    }

    fn cancel_replaceable_save(&mut self) -> Result<(), Error> {
        if let Some(id) = self.saves.take_replaceable() {
            self.end_snapshot(id);
        }
        if self.saves.running().is_some() { Err(IN_PROGRESS) } else { Ok(()) }
    }

    fn begin_save(&mut self) -> SnapshotId {
        let mut aux = self.replication_aux_fields();
        let (holding, slots) = self.holding();
        aux.extend([("aof-base", b"0".to_vec()), (Holding::FIELD, holding.to_text().into_bytes())]);
        let functions = self.scripting.engine.libraries().map(|library| library.code.clone()).collect();
        self.begin_snapshot(SnapshotOptions { slots: Some(slots), aux, functions, on_flush: OnFlush::Cancel })
    }

    /// The job that follows a save: it deletes the files that were kept for slots which are now saved elsewhere.
    fn removal_of_superseded(&self) -> impl FnOnce() + use<> {
        let name = &self.env.config().persistence.dbfilename;
        let all: Vec<PathBuf> = self
            .env
            .process()
            .cores
            .iter()
            .map(|place| folders::folder(self.env.config(), place).join(name))
            .collect();
        let is_needed = |slot: &Slot| self.is_in_process(*slot) || self.migration.imports.contains(*slot);
        let (own, in_process) = (self.rdb_file(), Slot::all().filter(is_needed).collect());
        move || dumps::remove_superseded(&all, &own, &in_process)
    }

    /// Begins a background save. The caller makes sure that none is in progress.
    fn begin_background_save(&mut self) {
        let id = self.begin_save();
        self.saves.begin(id, self.data.dirty);
        notice!("Background saving started by pid {}", std::process::id());
        self.spawn(move |core| save_in_background(core, id));
    }

    fn end_background_save(&mut self, id: SnapshotId, outcome: Result<(), WriteError>) {
        self.end_snapshot(id);
        // Another save may have replaced this one.
        let Some(dirty) = self.saves.finish(id) else { return };
        match outcome {
            Ok(()) => {
                self.note_save(dirty);
                notice!("DB saved on disk");
                notice!("Background saving terminated with success");
            }
            Err(WriteError::Io(_)) => {
                self.saves.note_failure();
                warning!("Background saving error");
            }
            // This is no error: the keys were deleted, or the save is no longer wanted.
            Err(WriteError::Cancelled) => notice!("Background saving cancelled"),
        }
    }

    /// Records a successful save that includes the first `dirty` changes.
    fn note_save(&mut self, dirty: u64) {
        // The counter may have been reset meanwhile, when keys were loaded.
        self.data.dirty = self.data.dirty.saturating_sub(dirty);
        self.saves.note_success(runtime::clock::unix_ms() / 1000);
        if self.aof.state() == State::On {
            unread::note_replaceable(&self.rdb_file());
        }
    }

    /// SAVE: saves the keys, blocking the core. Cancels a running background save if that was only scheduled.
    ///
    /// # Errors
    /// As in Redis, the error reply does not name the cause. The log does.
    pub fn save_now(&mut self) -> Result<(), Error> {
        self.cancel_replaceable_save()?;
        self.save_despite_running()
    }

    /// Saves the keys, blocking the core, even during a background save, which ends: for shutdown and DEBUG RELOAD.
    ///
    /// # Errors
    /// The same as for [`Core::save_now`].
    #[deprecated = "storage: use storage::save_despite_running(host) (storage::SaveHost)"]
    pub fn save_despite_running(&mut self) -> Result<(), Error> {
        let id = self.begin_save();
        let to = self.rdb_file();
        let temporary = self.temporary_path("temp", id, "rdb");
        let written = files::write_snapshot_blocking(self, id, &temporary, &to);
        self.end_snapshot(id);
        match written {
            Ok(()) => {
                self.note_save(self.data.dirty);
                if let Some(older) = self.saves.note_all_saved() {
                    self.end_snapshot(older);
                }
                self.removal_of_superseded()();
                notice!("DB saved on disk");
                Ok(())
            }
            Err(_) => Err(Error::new("ERR")),
        }
    }

    /// Cancels the background save in progress and a scheduled one.
    ///
    /// # Errors
    /// There is neither.
    pub fn cancel_save(&mut self) -> Result<&'static str, Error> {
        let scheduled = self.saves.unschedule();
        match self.saves.running() {
            Some((id, _)) => {
                // The task that writes the snapshot notices that it ended, and stops.
                self.end_snapshot(id);
                Ok("Background saving cancelled")
            }
            None if scheduled => Ok("Scheduled background saving cancelled"),
            None => Err(NOTHING_TO_CANCEL),
        }
    }

    /// Begins a background save if a save point is reached or a save is scheduled. With an ingress the cores begin
    /// together, so that their files have all of a transaction or nothing.
    #[deprecated = "storage: use storage::save_if_due(host)"]
    pub fn save_if_due(&mut self) {
        let is_due = |core: &Core| core.saves.is_due(core.data.dirty, &core.env.config().persistence.save);
        let together = self.env.process().ingress_port != 0;
        if self.shutdown.is_ready() || !is_due(self) || self.begin_unit(together).is_err() {
            return;
        }
        let cores = if together { self.all_cores() } else { self.cores_of_unit() };
        self.collect_moving_slots(&cores);
        self.on_cores(&cores, |core| {
            let is_idle = core.loading.progress.is_none()
                && core.saves.running().is_none()
                && !core.scripting.is_busy()
                && !core.shutdown.is_ready();
            if is_idle && (core.data.dirty > 0 || is_due(core)) {
                core.begin_background_save();
            }
        });
        self.end_unit(false);
    }
}

async fn save_in_background(core: Rc<RefCell<Core>>, id: SnapshotId) {
    let (temporary, to, incremental) = {
        let core = core.borrow();
        let incremental = core.env.config().persistence.rdb_save_incremental_fsync;
        (core.temporary_path("temp", id, "rdb"), core.rdb_file(), incremental)
    };
    let outcome = files::write_snapshot(&core, id, &temporary, &to, incremental).await;
    if outcome.is_ok() {
        let removal = core.borrow().removal_of_superseded();
        executor::run_on_helper(removal).await;
    }
    core.borrow_mut().end_background_save(id, outcome);
}
