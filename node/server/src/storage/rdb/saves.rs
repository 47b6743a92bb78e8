//! SAVE, BGSAVE and automatic saves of this core's keys to its RDB file.
//!
//! A background save is a snapshot that a task writes to a temporary file. There is no fork. The cost is the time
//! slices in which keys are written, and the copies of old values when commands change keys that are not written yet.

use std::cell::RefCell;
use std::fs;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use base::Slot;
use base::probe::{self, Mark};
use cluster::Cluster;
use commands::Error;
use config::durable;
use runtime::executor;
use runtime::log::{notice, warning};

use crate::coordinator::Coordinate;
use crate::keyspace::Data;
use crate::keyspace::snapshots::{OnFlush, SnapshotId, SnapshotOptions};
use crate::process::env::{Env, HasEnv};
use crate::process::folders;
use crate::scheduler::Scheduler;
use crate::scheduler::tasks::Spawn;
use crate::scripts::Scripting;
use crate::storage::aof::State;
use crate::storage::folders::unread;
use crate::storage::rdb::dumps::{self, Holding};
use crate::storage::rdb::files;
use crate::storage::rdb::files::{WriteError, rdb_file, temporary_path};
use crate::storage::rdb::ownership::HasOwnership;
use crate::storage::rdb::save_state::{IN_PROGRESS, NOTHING_TO_CANCEL};
use crate::storage::{Aof, HasLoadState, HasSnapshotter, Saves, Snapshotter};

view! {
    /// Begins and ends the snapshots that become the RDB file.
    pub struct Saver<'a> {
        env: &'a Env,
        scheduler: &'a mut Scheduler,
        cluster: &'a Cluster,
        data: &'a mut Data,
        scripting: &'a Scripting,
        saves: &'a mut Saves,
        aof: &'a Aof,
    }
    pub trait HasSaver { fn saver(&mut self); }
}

/// What it takes to save. The file also says what replication and migration know about its keys.
pub trait SaveHost: HasEnv + HasOwnership + HasSaver + HasSnapshotter + Spawn {
    /// The auxiliary fields with the position in the replication stream.
    fn saved_replication_fields(&self) -> Vec<(&'static str, Vec<u8>)>;

    /// Whether an atomic migration is copying the keys of `slot` to this core.
    fn is_slot_copied_in(&self, slot: Slot) -> bool;

    /// Whether an atomic migration has sent the keys of `slot` away, and holds back writes to it.
    fn is_slot_copied_out(&self, slot: Slot) -> bool;
}

/// What it takes to begin the automatic saves of all cores at the same moment.
pub trait AutoSaveHost: SaveHost + HasLoadState + Coordinate {
    /// Whether a shutdown has stored the data of this core for the last time.
    fn has_saved_for_shutdown(&self) -> bool;

    /// Has `cores` take the slots that are on their way to them, so that each slot is on one core.
    fn settle_slots_for_save(&mut self, cores: &[u16]);
}

/// SAVE: saves the keys, blocking the core. Cancels a running background save if that was only scheduled.
///
/// # Errors
/// As in Redis, the error reply does not name the cause. The log does.
pub fn save_now(host: &mut impl SaveHost) -> Result<(), Error> {
    host.saver().cancel_replaceable_save()?;
    save_despite_running(host)
}

/// Saves the keys, blocking the core, even during a background save, which ends: for shutdown and DEBUG RELOAD.
///
/// # Errors
/// The same as for SAVE.
pub fn save_despite_running(host: &mut impl SaveHost) -> Result<(), Error> {
    let id = begin_snapshot(host);
    host.saver().write_blocking(id)?;
    removal_of_superseded(host)();
    notice!("DB saved on disk");
    Ok(())
}

/// BGSAVE: begins a background save. It replaces a running one that was only scheduled, for example by FLUSHALL.
///
/// # Errors
/// Another background save is in progress.
pub fn begin_requested_save(host: &mut impl SaveHost) -> Result<(), Error> {
    host.saver().cancel_replaceable_save()?;
    begin_background_save(host);
    Ok(())
}

/// Begins a background save if a save point is reached or a save is scheduled. With an ingress the cores begin
/// together, so that their files have all of a transaction or nothing.
pub fn save_if_due(host: &mut impl AutoSaveHost) {
    let together = host.env().process().has_ingress();
    if host.has_saved_for_shutdown() || !host.saver().is_due() || host.begin_cross_core(together).is_err() {
        return;
    }
    let cores = if together { host.all_cores() } else { host.cores_of_transaction() };
    host.settle_slots_for_save(&cores);
    host.on_cores(&cores, |host| {
        if !host.loading().is_loading() && !host.has_saved_for_shutdown() && host.saver().joins_save() {
            begin_background_save(host);
        }
    });
    host.end_cross_core(false);
}

fn begin_snapshot(host: &mut impl SaveHost) -> SnapshotId {
    let mut aux = host.saved_replication_fields();
    let (holding, slots) =
        host.ownership().holding(|slot| host.is_slot_copied_in(slot), |slot| host.is_slot_copied_out(slot));
    aux.extend([("aof-base", b"0".to_vec()), (Holding::FIELD, holding.to_text().into_bytes())]);
    let functions = host.saver().scripting.library_codes().cloned().collect();
    host.snapshotter().begin(SnapshotOptions {
        slots: Some(slots),
        aux,
        functions,
        on_flush: OnFlush::Cancel,
    })
}

/// The job that follows a save: it deletes the files that were kept for slots which are now saved elsewhere.
fn removal_of_superseded<H: SaveHost>(host: &H) -> impl FnOnce() + use<H> {
    let (env, ownership) = (host.env(), host.ownership());
    let name = &env.config().persistence.dbfilename;
    let folders = env.process().cores().iter().map(|core| folders::folder(env.config(), core));
    let all: Vec<PathBuf> = folders.map(|folder| folder.join(name)).collect();
    let is_needed = |slot: &Slot| ownership.is_in_process(*slot) || host.is_slot_copied_in(*slot);
    let (own, in_process) = (rdb_file(env), Slot::all().filter(is_needed).collect());
    move || dumps::remove_superseded(&all, &own, &in_process)
}

/// Begins a background save. The caller makes sure that none is in progress.
fn begin_background_save(host: &mut impl SaveHost) {
    let id = begin_snapshot(host);
    let Saver { saves, data, .. } = host.saver();
    saves.begin(id, data.dirty());
    notice!("Background saving started by pid {}", std::process::id());
    host.spawn(move |host| save_in_background(host, id));
}

async fn save_in_background(host: Rc<RefCell<impl SaveHost>>, id: SnapshotId) {
    let outcome = write_in_background(&host, id).await;
    if outcome.is_ok() {
        let removal = removal_of_superseded(&*host.borrow());
        executor::run_on_helper(removal).await;
    }
    host.borrow_mut().saver().end_background_save(id, outcome);
}

/// Writes the snapshot `id` to a temporary file, which then becomes the RDB file.
async fn write_in_background(host: &RefCell<impl SaveHost>, id: SnapshotId) -> Result<(), WriteError> {
    let (temporary, to) = host.borrow_mut().saver().paths(id);
    let incremental = host.borrow().env().config().persistence.rdb_save_incremental_fsync;
    files::write_temporary(host, id, &temporary, incremental).await?;
    let renamed = host.borrow_mut().saver().replace_if_wanted(id, &temporary, &to);
    if renamed.is_err() {
        // A file with this name is of no use.
        let _ = executor::remove(&temporary).await;
    }
    let old = renamed?;
    let finish = move || {
        drop(old);
        durable::sync_folder_of(&to)
    };
    Ok(executor::run_on_helper(finish).await?)
}

impl Saver<'_> {
    fn is_due(&self) -> bool {
        self.saves.is_due(self.data.dirty(), &self.env.config().persistence.save)
    }

    /// Whether this core saves, now that the save of any core is due.
    fn joins_save(&self) -> bool {
        !self.saves.is_running() && !self.scripting.is_busy() && (self.data.dirty() > 0 || self.is_due())
    }

    /// The path of the file of snapshot `id` while it is written, and when it is complete.
    fn paths(&self, id: SnapshotId) -> (PathBuf, PathBuf) {
        (temporary_path(self.env, self.cluster, "temp", id, "rdb"), rdb_file(self.env))
    }

    /// Writes the snapshot `id` to the RDB file. No other save is needed then.
    fn write_blocking(&mut self, id: SnapshotId) -> Result<(), Error> {
        let (temporary, to) = self.paths(id);
        let mut snapshots = Snapshotter::new(self.env, self.data, self.scheduler);
        files::write_blocking(&mut snapshots, id, &temporary, &to, &self.saves.slots_at_start)
            .map_err(|_| Error::new("ERR"))?;
        self.note_save(self.data.dirty());
        if let Some(older) = self.saves.note_all_saved() {
            self.data.end_snapshot(older);
        }
        Ok(())
    }

    /// Gives the complete file of snapshot `id` its name, and returns the file that had it.
    fn replace_if_wanted(
        &self,
        id: SnapshotId,
        from: &Path,
        to: &Path,
    ) -> Result<Option<fs::File>, WriteError> {
        if !self.data.snapshots().is_wanted(id) {
            probe::mark(Mark::CompleteSaveIsUnwanted);
            return Err(WriteError::Cancelled);
        }
        Ok(dumps::replace(from, to, &self.saves.slots_at_start).inspect_err(|e| {
            warning!(
                "Error moving temp DB file {} on the final destination {}: {e}",
                from.display(),
                to.display()
            );
        })?)
    }

    fn cancel_replaceable_save(&mut self) -> Result<(), Error> {
        if let Some(id) = self.saves.take_replaceable() {
            self.data.end_snapshot(id);
        }
        if self.saves.is_running() { Err(IN_PROGRESS) } else { Ok(()) }
    }

    fn end_background_save(&mut self, id: SnapshotId, outcome: Result<(), WriteError>) {
        self.data.end_snapshot(id);
        // Another save may have replaced this one.
        let Some(dirty) = self.saves.finish(id) else { return };
        match outcome {
            Ok(()) => {
                self.note_save(dirty);
                notice!("DB saved on disk");
                notice!("Background saving terminated with success");
            }
            Err(WriteError::Io(_)) => {
                probe::mark(Mark::BackgroundSaveFails);
                self.saves.note_failure();
                warning!("Background saving error");
            }
            // This is no error: the keys were deleted, or the save is no longer wanted.
            Err(WriteError::Cancelled) => notice!("Background saving cancelled"),
        }
    }

    /// Records a successful save that includes the first `dirty` changes.
    fn note_save(&mut self, dirty: u64) {
        self.data.note_saved(dirty);
        self.saves.note_success(runtime::clock::unix_ms() / 1000);
        if self.aof.state() == State::On {
            unread::note_replaceable(&rdb_file(self.env));
        }
    }

    /// Cancels the background save in progress and a scheduled one.
    ///
    /// # Errors
    /// There is neither.
    pub fn cancel(&mut self) -> Result<&'static str, Error> {
        let scheduled = self.saves.unschedule();
        match self.saves.running() {
            Some((id, _)) => {
                // The task that writes the snapshot notices that it ended, and stops.
                self.data.end_snapshot(id);
                Ok("Background saving cancelled")
            }
            None if scheduled => Ok("Scheduled background saving cancelled"),
            None => Err(NOTHING_TO_CANCEL),
        }
    }
}
