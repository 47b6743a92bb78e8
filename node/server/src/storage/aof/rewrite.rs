//! AOF rewrites: a new base file with the current keys replaces the old files.
//!
//! `storage::aof::rewrite_state` describes how the files change. A rewrite is a snapshot that a background task writes
//! to a temporary file. Commands that run meanwhile are appended to the next incremental file.

use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::{fs, io};

use ::aof::Format;
use commands::Error;
use config::reason;
use runtime::executor;
use runtime::log::{notice, warning};

use crate::core::Core;
use crate::keyspace::snapshots::{OnFlush, SnapshotId, SnapshotOptions};
use crate::storage::HasSnapshotter;
use crate::storage::aof::State;
use crate::storage::aof::base::CommandFormat;
use crate::storage::rdb::files::{WriteError, write_snapshot_blocking, write_temporary};

/// Answer to BGREWRITEAOF during a rewrite.
const IN_PROGRESS: Error = Error::new("ERR Background append only file rewriting already in progress");

/// The rewrite could not begin.
const NOT_BEGUN: Error = Error::new(
    "ERR Can't execute an AOF background rewriting. Please check the server logs for more information.",
);

/// The AOF could not be turned on.
const NOT_TURNED_ON: &str = "Unable to turn on AOF. Check server logs.";

impl Core {
    /// BGREWRITEAOF: begins a rewrite, or schedules one during a save or a transaction. Returns the reply.
    ///
    /// # Errors
    /// A rewrite is in progress, or none can begin.
    pub fn request_aof_rewrite(&mut self) -> Result<&'static str, Error> {
        if self.aof.rewrites.running_s().is_some() {
            return Err(IN_PROGRESS);
        }
        if self.saves.running().is_some() || self.in_batch() {
            self.aof.rewrites.schedule_without_delay();
            return Ok("Background append only file rewriting scheduled");
        }
        self.begin_aof_rewrite()?;
        Ok("Background append only file rewriting started")
    }

    fn begin_aof_rewrite(&mut self) -> Result<(), Error> {
        self.aof.rewrites.unschedule();
        let home = self.env.folder();
        if let Err(e) = self.aof.begin_next_file(&home) {
            warning!("Can't begin to rewrite the AOF: {}", reason(&e));
            self.aof.note_failed_rewrite();
            return Err(NOT_BEGUN);
        }
        let format = self.base_format();
        let id = self.begin_base(format);
        let temporary = self.temporary_path("temp-rewriteaof-bg", id, "aof");
        self.aof.rewrites.begin(id, format, temporary.clone());
        self.update_recording();
        notice!("Background append only file rewriting started by pid {}", std::process::id());
        let incremental = self.env.config().persistence.aof_rewrite_incremental_fsync;
        self.spawn(move |core| rewrite_in_background(core, id, temporary, incremental));
        Ok(())
    }

    /// The format for a new base file.
    pub fn base_format(&self) -> Format {
        if self.env.config().persistence.aof_use_rdb_preamble { Format::Rdb } else { Format::Commands }
    }

    /// Writes the base file of an AOF that is created at startup, blocking.
    pub fn write_first_base(&mut self, format: Format, path: &Path) -> io::Result<()> {
        let id = self.begin_base(format);
        let temporary = path.with_extension("temp");
        let written = write_snapshot_blocking(self, id, &temporary, path);
        self.end_snapshot(id);
        written?;
        self.aof.set_base_bytes(fs::metadata(path)?.len());
        Ok(())
    }

    fn begin_base(&mut self, format: Format) -> SnapshotId {
        let functions = self.scripting.engine.libraries().map(|library| library.code.clone()).collect();
        // A FLUSHALL during the rewrite is in the incremental file, so the snapshot may end early.
        let on_flush = OnFlush::Truncate;
        match format {
            Format::Rdb => {
                let aux = vec![("aof-base", b"1".to_vec())];
                self.begin_snapshot(SnapshotOptions { slots: None, aux, functions, on_flush })
            }
            Format::Commands => {
                let noted_s =
                    self.env.config().persistence.aof_timestamp_enabled.then_some(self.env.now_ms() / 1000);
                self.snapshotter().begin_as(CommandFormat { functions, timestamp_s: noted_s }, None, on_flush)
            }
        }
    }

    /// Ends the rewrite whose snapshot is `id` and was written to `temporary`, or failed. Returns the files to delete.
    fn end_rewrite(
        &mut self,
        id: SnapshotId,
        outcome: Result<(), WriteError>,
        temporary: PathBuf,
    ) -> Vec<PathBuf> {
        self.end_snapshot(id);
        // The rewrite may have been cancelled, and another one may be in progress.
        let Some(format) = self.aof.rewrites.finish(id) else { return Vec::new() };
        let finished = outcome.is_ok() && self.install_base(format, &temporary);
        let mut gone = Vec::new();
        if finished {
            self.aof.rewrites.note_success();
            notice!("Background AOF rewrite finished successfully");
            if !self.env.config().persistence.aof_disable_auto_gc {
                gone = self.aof.clear_history();
            }
        } else {
            warning!("Background AOF rewrite terminated with error");
            self.aof.note_failed_rewrite();
        }
        // An AOF that was just turned on still needs its base file: try again.
        if self.aof.state() == State::WaitingForBase {
            self.aof.rewrites.schedule();
        }
        self.update_recording();
        gone
    }

    fn install_base(&mut self, format: Format, temporary: &Path) -> bool {
        let placed = self.aof.finish_rewrite(format, temporary);
        if let Err(e) = &placed {
            warning!("Error trying to put the rewritten AOF in its place: {}", reason(e));
            // It may have been renamed already.
            let _ = fs::remove_file(temporary);
        }
        placed.is_ok()
    }

    /// Begins a rewrite if one is scheduled, an fsync has failed, or the AOF has grown enough.
    #[deprecated = "storage: use storage::begin_due_aof_rewrite(host) (storage::RewriteHost)"]
    pub fn begin_due_aof_rewrite(&mut self) {
        let rewrites = &self.aof.rewrites;
        if !rewrites.may_begin() || self.saves.running().is_some() {
            return;
        }
        if !rewrites.is_scheduled() && !self.aof.needs_rewrite() {
            let (current, base) = (self.aof.current_bytes(), self.aof.base_bytes().max(1));
            let percent = u64::from(self.env.config().persistence.auto_aof_rewrite_percentage);
            let least = self.env.config().persistence.auto_aof_rewrite_min_size;
            let growth = (u128::from(current) * 100 / u128::from(base)).saturating_sub(100);
            if self.aof.state() != State::On
                || percent == 0
                || current <= least
                || growth < u128::from(percent)
            {
                return;
            }
            notice!("Starting automatic rewriting of AOF on {growth}% growth");
        }
        // The error was logged, and repeated failures delay the next attempt.
        let _ = self.begin_aof_rewrite();
    }

    /// Turns the AOF on or off after a change of `appendonly`, and moves it after one of `dir`.
    ///
    /// # Errors
    /// Why the AOF cannot be turned on, for CONFIG SET.
    #[deprecated = "storage: use storage::set_aof_enabled(host, on) (storage::RewriteHost)"]
    pub fn set_aof_enabled(&mut self, on: bool) -> Result<(), &'static str> {
        match (on, self.aof.state()) {
            // At startup the files decide.
            _ if self.loading.progress.is_some() => Ok(()),
            (true, State::Off) => self.start_aof(),
            // After CONFIG SET dir. The next start reads the new folder.
            (true, _) if !self.aof.folder.is_in(&self.env.folder()) => {
                self.restart_aof();
                Ok(())
            }
            (false, State::On | State::WaitingForBase) => {
                self.stop_aof();
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Starts the AOF from scratch, because the old files hold other data or are in another folder.
    #[deprecated = "storage: use storage::restart_aof(host) (storage::RewriteHost)"]
    pub fn restart_aof(&mut self) {
        if self.aof.state() != State::Off {
            self.stop_aof();
            if self.start_aof().is_err() {
                warning!("The AOF could not be begun anew: it is tried again");
                self.aof.wait_for_base();
                self.aof.rewrites.schedule();
            }
        }
    }

    /// Turns the AOF on. Unlike BGREWRITEAOF this does not wait for a save in progress: until the base file is
    /// complete, new writes are not durable.
    fn start_aof(&mut self) -> Result<(), &'static str> {
        self.cancel_aof_rewrite();
        self.aof.wait_for_base();
        if self.in_batch() {
            self.aof.rewrites.schedule();
            notice!(
                "AOF was enabled during a transaction. An AOF background was scheduled to start when possible."
            );
        } else if self.begin_aof_rewrite().is_err() {
            self.aof.abandon_base();
            return Err(NOT_TURNED_ON);
        }
        Ok(())
    }

    fn stop_aof(&mut self) {
        self.cancel_aof_rewrite();
        self.finish_aof();
        self.aof.turn_off();
        self.update_recording();
    }

    /// Cancels the rewrite in progress, if any. The current files stay valid.
    pub fn cancel_aof_rewrite(&mut self) {
        if let Some((id, temporary)) = self.aof.rewrites.cancel() {
            notice!("Killing AOF child");
            // The task that writes the snapshot notices that it ended, and stops.
            self.end_snapshot(id);
            // The file may not exist yet.
            let _ = fs::remove_file(temporary);
        }
    }
}

async fn rewrite_in_background(
    core: Rc<RefCell<Core>>,
    id: SnapshotId,
    temporary: PathBuf,
    incremental_sync: bool,
) {
    let outcome = write_temporary(&core, id, &temporary, incremental_sync).await;
    let gone = core.borrow_mut().end_rewrite(id, outcome, temporary);
    for path in gone {
        notice!("Removing {} in the background", path.display());
        if let Err(e) = executor::remove(&path).await {
            warning!("Fail to remove {}: {e}", path.display());
        }
    }
}
