//! AOF rewrites: a new base file with the current keys replaces the old files.
//!
//! `storage::aof::rewrite_state` describes how the files change. A rewrite is a snapshot that a background task writes
//! to a temporary file. Commands that run meanwhile are appended to the next incremental file.

use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::{fs, io};

use ::aof::Format;
use base::probe::{self, Mark};
use commands::Error;
use config::{Config, reason};
use futures_lite::future::zip;
use recovery::dumps::BASE_CORE;
use runtime::executor;
use runtime::log::{notice, warning};

use crate::core::Core;
use crate::keyspace::Data;
use crate::keyspace::snapshots::{OnFlush, SnapshotId, SnapshotOptions};
use crate::storage::aof::State;
use crate::storage::aof::barrier::{Safe, await_safe, secure_siblings};
use crate::storage::aof::base::CommandFormat;
use crate::storage::aof::files::Folder;
use crate::storage::aof::links::Links;
use crate::storage::rdb::files::{write_and_rename, write_temporary};
use crate::storage::snapshots::{begin_snapshot, begin_snapshot_as};
use crate::storage::{Aof, temporary_path};

const STARTED: &str = "Background append only file rewriting started";

/// Answer to BGREWRITEAOF during a rewrite.
const IN_PROGRESS: Error = Error::new("ERR Background append only file rewriting already in progress");

/// The rewrite could not begin.
const NOT_BEGUN: Error = Error::new(
    "ERR Can't execute an AOF background rewriting. Please check the server logs for more information.",
);

/// The AOF could not be turned on.
const NOT_TURNED_ON: &str = "Unable to turn on AOF. Check server logs.";

/// BGREWRITEAOF: begins a rewrite, or schedules one during a save or a transaction. Returns the reply.
///
/// # Errors
/// A rewrite is in progress, or none can begin.
pub fn request_aof_rewrite(core: &mut Core) -> Result<&'static str, Error> {
    if core.aof.rewrites.is_running() {
        return Err(IN_PROGRESS);
    }
    // Only BGREWRITEAOF drops the failed write of a moving AOF: the error may pass, and the new disk may be too small for a base file.
    if core.aof.has_error() && !core.aof.needs_rewrite() && core.aof.writes_to_former_folder() {
        abandon_files(core);
        return Ok(STARTED);
    }
    if core.saves.is_running() || must_wait(core) {
        core.aof.rewrites.schedule_without_delay();
        return Ok("Background append only file rewriting scheduled");
    }
    begin_rewrite(core)?;
    Ok(STARTED)
}

/// Whether a snapshot would now have half of a transaction, or lack slots that are about to come back.
fn must_wait(core: &mut Core) -> bool {
    core.propagation.in_batch() || core.data.may_get_slots_back()
}

/// Begins a rewrite if one is scheduled, an fsync has failed, or the AOF has grown enough.
pub fn begin_due_aof_rewrite(core: &mut Core) {
    if is_rewrite_due(core) {
        // The error was logged, and repeated failures delay the next attempt.
        let _ = begin_rewrite(core);
    }
}

fn begin_rewrite(core: &mut Core) -> Result<(), Error> {
    let (id, temporary) = begin_rewrite_files(core)?;
    core.update_recording();
    notice!("Background append only file rewriting started by pid {}", std::process::id());
    let incremental = core.env.config().persistence.aof_rewrite_incremental_fsync;
    core.spawn(move |core| rewrite_in_background(core, id, temporary, incremental));
    Ok(())
}

async fn rewrite_in_background(
    core: Rc<RefCell<Core>>,
    id: SnapshotId,
    temporary: PathBuf,
    incremental_sync: bool,
) {
    // At the end, the disk may be too full for the later commands, and only the new base file can make room.
    let (written, safe) =
        zip(write_temporary(&core, id, &temporary, incremental_sync), await_appended(&core, id)).await;
    let is_installed = written.is_ok()
        && install_base(&core, id, &temporary, safe)
            .await
            .inspect_err(|e| {
                warning!("Error trying to install the rewritten AOF: {}", reason(e));
                // It may have been renamed already.
                let _ = fs::remove_file(&temporary);
            })
            .is_ok();
    let Some(history) = end_rewrite(&mut core.borrow_mut(), id, is_installed) else { return };
    core.borrow_mut().update_recording();
    executor::run_on_helper(move || drop(history)).await;
}

/// Waits until no start can cut off what the cores have appended so far. `None` if that may not happen before the
/// rewrite `id` has ended.
async fn await_appended(core: &RefCell<Core>, id: SnapshotId) -> Option<Safe> {
    let may_happen = |core: &Core| !core.aof.needs_rewrite() && !core.shared.aof_progress.lacks_space();
    await_safe(core, |core| core.aof.records_rewrite(id) && may_happen(core)).await
}

/// Replaces the old files with `temporary`, unless the rewrite is cancelled. The core goes on during the fsyncs. What came before
/// the snapshot may be known to be `safe`.
async fn install_base(
    core: &RefCell<Core>,
    id: SnapshotId,
    temporary: &Path,
    safe: Option<Safe>,
) -> io::Result<()> {
    let if_running = || Some(core.borrow_mut()).filter(|core| core.aof.rewrites.runs(id));
    let Some(drafts) = if_running().map(|mut core| core.aof.draft_manifests()) else { return Ok(()) };
    for draft in drafts? {
        executor::File::from_std(draft, 0).sync().await?;
    }
    let relies_on_later = core.borrow().data.snapshots().omits_keys(id);
    let safe = if safe.is_none() || relies_on_later { await_appended(core, id).await } else { safe };
    if safe.is_none() && core.borrow().aof.records_rewrite(id) {
        if !core.borrow().aof.needs_rewrite() {
            // The failed write may need the space of this file.
            return Err(io::Error::from_raw_os_error(libc::ENOSPC));
        }
        secure_siblings(core, |core| core.aof.records_rewrite(id)).await;
    }
    let (is_routine, folder) = {
        let Some(mut core) = if_running() else { return Ok(()) };
        safe.inspect(|safe| safe.rely_on(&core));
        // A power failure must not keep such a base file without the deletion of these keys.
        if relies_on_later {
            core.aof.flush()?;
        }
        (core.aof.is_in_force() && !core.aof.has_linked_files(), core.aof.put_base(temporary)?)
    };
    // A new or moving AOF must not be turned off or moved again between these steps.
    match is_routine {
        true => executor::File::from_std(folder, 0).sync().await?,
        false => folder.sync_all()?,
    }
    let Some(mut core) = if_running() else { return Ok(()) };
    let Core { aof, env, .. } = &mut *core;
    aof.finish_rewrite(env)
}

/// Turns the AOF on or off after a change of `appendonly`, and moves it after one of `dir`.
///
/// # Errors
/// Why the AOF cannot be turned on, for CONFIG SET.
pub fn set_aof_enabled(core: &mut Core, on: bool) -> Result<(), &'static str> {
    match (on, core.aof.state()) {
        // At startup the files decide.
        _ if core.loading.is_loading() => {}
        (true, State::Off) => start_aof(core)?,
        // This core has missed that the others were turned off in between.
        (true, _) if core.aof.links.as_ref().is_some_and(Links::is_of_old_run) => restart_aof(core),
        (true, _) if !core.aof.folder.is_in(&core.env.folder()) => move_aof(core),
        (false, State::On | State::WaitingForBase) => {
            core.aof.mark_turned_off();
            core.aof.carried_error = None;
            stop_aof(core);
        }
        _ => {}
    }
    Ok(())
}

/// Takes the AOF to the folder that `dir` names now.
fn move_aof(core: &mut Core) {
    // While a sibling has no AOF in the new directory, a start can use only the old one, which may get no more writes.
    core.aof.shares_errors = true;
    if !core.aof.is_in_force() || core.aof.has_error() {
        return abandon_files(core);
    }
    core.aof.cancel_rewrite(&mut core.data);
    let home = core.env.folder();
    if core.aof.move_to(&home).is_err() || must_wait(core) || begin_rewrite(core).is_err() {
        core.aof.rewrites.schedule_without_delay();
    }
}

/// Starts a moving AOF from scratch. The old files are incomplete, and their disk may never take the rest.
fn abandon_files(core: &mut Core) {
    core.aof.folders().for_each(Folder::mark_disk_error);
    core.aof.marks_error = false;
    // A crash would lose the writes that come before the new base file.
    core.aof.carried_error = core.aof.own_error();
    restart_aof(core);
}

/// Starts the AOF from scratch, because the old files hold other data.
pub fn restart_aof(core: &mut Core) {
    if core.aof.state() != State::Off {
        stop_aof(core);
        if start_aof(core).is_err() {
            retry_aof(core);
        }
    }
}

/// Within a cross-core transaction: runs `replace`, which gives all cores other keys, and begins new AOFs with them. A
/// crash leaves the AOFs of all cores from before that, or of all from after it.
pub fn replace_aofs<R>(core: &mut Core, replace: impl FnOnce(&mut Core) -> R) -> R {
    // A change of `appendonly` may not have reached all cores yet.
    let is_on = |core: &mut Core| core.env.config().persistence.appendonly;
    let cores = core.all_cores();
    let stopped = core.on_cores(&cores, |core| is_on(core).then(|| stop_aof(core)).is_some());
    if !stopped.contains(&true) {
        return replace(core);
    }
    if !is_on(core) {
        probe::mark(Mark::FullSyncOvertakesAppendonly);
    }
    let outcome = replace(core);
    core.shared.aof_progress.begin_run();
    core.on_cores(&cores, |core| {
        if is_on(core) && start_aof(core).is_err() {
            retry_aof(core);
        }
    });
    outcome
}

/// Keeps trying to turn the AOF on, where no client can be told that it has failed.
pub fn retry_aof(core: &mut Core) {
    warning!("Failed to start the AOF. A rewrite is scheduled to try again.");
    core.aof.wait_for_base();
    core.aof.rewrites.schedule();
}

/// Turns the AOF on. Unlike BGREWRITEAOF this does not wait for a save in progress: until the base file is complete,
/// new writes are not durable.
fn start_aof(core: &mut Core) -> Result<(), &'static str> {
    core.aof.cancel_rewrite(&mut core.data);
    core.aof.wait_for_base();
    if must_wait(core) {
        core.aof.rewrites.schedule();
        notice!(
            "AOF was enabled during a transaction or a slot migration. An AOF background was scheduled to start when possible."
        );
    } else if begin_rewrite(core).is_err() {
        core.aof.abandon_base();
        return Err(NOT_TURNED_ON);
    }
    Ok(())
}

fn stop_aof(core: &mut Core) {
    core.aof.cancel_rewrite(&mut core.data);
    core.aof.finish();
    core.aof.turn_off();
    core.update_recording();
}

/// The format for a new base file.
fn base_format(config: &Config) -> Format {
    if config.persistence.aof_use_rdb_preamble { Format::Rdb } else { Format::Commands }
}

/// The growth of the AOF in percent, if it is enough for an automatic rewrite.
fn due_growth(config: &Config, base_bytes: u64, current_bytes: u64) -> Option<u128> {
    let percent = u128::from(config.persistence.auto_aof_rewrite_percentage);
    let growth = (u128::from(current_bytes) * 100 / u128::from(base_bytes.max(1))).saturating_sub(100);
    let is_large = current_bytes > config.persistence.auto_aof_rewrite_min_size;
    (percent != 0 && is_large && growth >= percent).then_some(growth)
}

impl Aof {
    /// Whether the rewrite `id` is in progress, and commands are appended behind its snapshot.
    fn records_rewrite(&self, id: SnapshotId) -> bool {
        self.is_recording() && self.rewrites.runs(id)
    }

    /// Whether the last rewrite has succeeded; `None` while one is running or scheduled.
    pub fn rewrite_outcome(&self) -> Option<bool> {
        (!self.rewrites.is_running() && !self.rewrites.is_scheduled())
            .then_some(self.rewrites.results().last_ok)
    }

    /// Cancels the rewrite in progress, if any. The current files stay valid.
    pub fn cancel_rewrite(&mut self, data: &mut Data) {
        if let Some((id, temporary)) = self.rewrites.cancel() {
            probe::mark(Mark::RewriteIsCancelled);
            notice!("Killing AOF child");
            // The task that writes the snapshot notices that it ended, and stops.
            data.end_snapshot(id);
            // The file may not exist yet.
            let _ = fs::remove_file(temporary);
        }
    }
}

/// At startup: opens the AOF that was loaded, or creates one.
///
/// # Errors
/// The system's error; it was logged.
pub(in crate::storage) fn open_aof(core: &mut Core) -> io::Result<()> {
    core.aof.folder.create()?;
    let mut manifest = core.aof.manifest().clone();
    if manifest.is_empty() {
        // It may stand in for files that were lost, and the next start must not trust it more than this one can.
        let is_member = core.env.config().is_replicated() && !core.env.config().ringmaster.cluster_witness;
        if is_member || core.cluster.has_replicas() || core.cluster.myself().is_replica() {
            core.aof.folder.mark_next_outdated();
        }
        let format = base_format(core.env.config());
        let base = manifest.begin_base(core.aof.folder.prefix(), format).to_owned();
        write_first_base(core, format, &core.aof.folder.path(&base))?;
        notice!("Creating AOF base file {base} on server start");
    }
    core.aof.open(manifest, core.cluster.my_id())
}

/// Writes the base file of an AOF that is created at startup, blocking.
fn write_first_base(core: &mut Core, format: Format, path: &Path) -> io::Result<()> {
    let id = begin_base(core, format);
    let temporary = temporary_path(&core.env, &core.cluster, "temp-rewriteaof-bg", id.number(), "aof");
    write_and_rename(core, id, &temporary, path)?;
    core.aof.set_base_bytes(fs::metadata(path)?.len());
    Ok(())
}

/// Whether a rewrite must begin now. Logs the growth if that is the reason.
fn is_rewrite_due(core: &mut Core) -> bool {
    let aof = &mut core.aof;
    let awaited = aof.rewrites.awaited.take();
    let is_urgent = aof.is_rewrite_urgent();
    // A rewrite would wait in vain for the failed write of any core, and its failures would delay the one that can succeed.
    let has_space = || !core.shared.aof_progress.lacks_space();
    if !aof.rewrites.may_begin(is_urgent) || core.saves.is_running() || core.data.may_get_slots_back() {
        return false;
    }
    if aof.rewrites.is_scheduled() || aof.needs_rewrite() {
        return is_urgent || has_space();
    }
    let growth = due_growth(core.env.config(), aof.base_bytes(), aof.current_bytes());
    // Annotations alone are no reason: a rewrite would only add more. After a failure, the older files are still there.
    let has_failed = !aof.rewrites.results().last_ok;
    let writer =
        aof.writer().filter(|writer| aof.state() == State::On && (has_failed || !writer.is_unused()));
    let Some((growth, writer)) = growth.zip(writer).filter(|_| has_space()) else { return false };
    let position = awaited.unwrap_or(writer.written());
    if writer.synced() < position {
        aof.rewrites.awaited = Some(position);
        return false;
    }
    notice!("Starting automatic rewriting of AOF on {growth}% growth");
    true
}

/// Switches to the next incremental file and begins the snapshot. Returns it, and the file to write it to.
fn begin_rewrite_files(core: &mut Core) -> Result<(SnapshotId, PathBuf), Error> {
    core.aof.rewrites.unschedule();
    if let Err(e) = core.aof.begin_next_file(&core.env, core.cluster.my_id()) {
        warning!("Can't start the AOF rewrite: {}", reason(&e));
        core.aof.note_failed_rewrite();
        core.aof.schedule_missing_base(&core.env.folder());
        return Err(NOT_BEGUN);
    }
    let format = base_format(core.env.config());
    let id = begin_base(core, format);
    let temporary = temporary_path(&core.env, &core.cluster, "temp-rewriteaof-bg", id.number(), "aof");
    core.aof.rewrites.begin(id, format, temporary.clone());
    Ok((id, temporary))
}

pub(super) fn begin_base(core: &mut Core, format: Format) -> SnapshotId {
    let functions = core.scripting.library_codes().cloned().collect();
    // The snapshot may end early only if a FLUSHALL during the rewrite gets into an incremental file.
    let on_flush = if core.aof.state() == State::Off { OnFlush::Cancel } else { OnFlush::Truncate };
    let writer = core.aof.links.is_some().then(|| core.env.index());
    match format {
        Format::Rdb => {
            let mut aux = vec![("aof-base", b"1".to_vec())];
            aux.extend(writer.map(|core| (BASE_CORE, core.to_string().into())));
            begin_snapshot(core, SnapshotOptions { slots: None, aux, functions, on_flush })
        }
        Format::Commands => {
            let noted_s =
                core.env.config().persistence.aof_timestamp_enabled.then_some(core.env.now_ms() / 1000);
            let indexes = core.data.indexes().commands();
            begin_snapshot_as(
                core,
                CommandFormat { functions, indexes, timestamp_s: noted_s, core: writer },
                None,
                on_flush,
            )
        }
    }
}

/// Ends the rewrite whose snapshot is `id`. Returns the deleted files; `None` if the rewrite was cancelled. Another one may
/// be in progress then.
fn end_rewrite(core: &mut Core, id: SnapshotId, is_installed: bool) -> Option<Vec<fs::File>> {
    core.data.end_snapshot(id);
    let mut history = core.aof.rewrites.runs(id).then(Vec::new)?;
    if is_installed {
        core.aof.rewrites.note_success();
        notice!("Background AOF rewrite finished successfully");
        if !core.env.config().persistence.aof_disable_auto_gc {
            history = core.aof.clear_history();
        }
    } else {
        probe::mark(Mark::RewriteFails);
        warning!("Background AOF rewrite terminated with error");
        core.aof.note_failed_rewrite();
    }
    core.aof.rewrites.finish();
    core.aof.schedule_missing_base(&core.env.folder());
    Some(history)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_automatic_rewrite_needs_both_growth_and_size() {
        let mut config = Config::default();
        config.persistence.auto_aof_rewrite_min_size = 1000;
        assert_eq!(due_growth(&config, 600, 1200), Some(100));
        assert_eq!(due_growth(&config, 600, 1199), None);
        assert_eq!(due_growth(&config, 100, 1000), None);
        assert!(due_growth(&config, 0, u64::MAX).is_some(), "an empty base file is no reason to wait");
        config.persistence.auto_aof_rewrite_percentage = 0;
        assert_eq!(due_growth(&config, 600, 12_000), None);
    }
}
