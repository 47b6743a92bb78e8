//! SAVE, BGSAVE and automatic saves. Whichever core begins one, it is a save of the whole process.
//!
//! It begins as a cross-core transaction, so the snapshots of all cores are of one moment. A core that has not changed
//! keeps its file, unless the save is for that core. Each of the others writes a temporary file, and the last one
//! commits them all (`commit`).
//!
//! A background save is a snapshot that a task writes. There is no fork. The cost is the time slices in which keys are
//! written, and the copies of old values when commands change keys that are not written yet.

use std::cell::RefCell;
use std::fs;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::{Duration, Instant};

use base::probe::{self, Mark};
use cluster::Cluster;
use commands::Error;
use futures_lite::future;
use recovery::dumps::Holding;
use runtime::executor;
use runtime::log::notice;

use crate::core::Core;
use crate::keyspace::snapshots::{OnFlush, SnapshotId, SnapshotOptions};
use crate::mesh::sized_message::Parcel;
use crate::migration;
use crate::process::env::Env;
use crate::process::folders;
use crate::storage::load_options::{CONFIG_EPOCH, GROUP_POSITION};
use crate::storage::rdb::commit::{Commits, Part, Plan, SaveOutcome};
use crate::storage::rdb::files::{self, WriteError, temporary_name};
use crate::storage::rdb::ownership::{Claim, claim_of, has_keys_in, resolve_claims};
use crate::storage::rdb::save_state::{IN_PROGRESS, NOTHING_TO_CANCEL, Running};
use crate::storage::rdb::saver::{current_file, end_if_over, is_save_due, note_save, saved_functions};
use crate::storage::snapshots::is_snapshot_wanted;
use crate::storage::{slots_where, snapshots};

/// The time between two looks at how the other cores are getting on.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// As in Redis, it does not name the cause. The log does.
const FAILED: Error = Error::new("ERR");

const IN_TRANSACTION: Error = Error::new("ERR The data cannot be saved inside this transaction");

/// The cores that write a new file even if they have not changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// None.
    Changed,
    /// The one that begins the save.
    Core,
    /// All.
    Process,
}

/// What a core says when a save begins.
#[derive(Clone)]
struct Report {
    claim: Claim,
    /// What its file holds, and its path, if that is up to date.
    current: Option<(Holding, PathBuf)>,
    /// It had asked for a save that this one replaces.
    is_requested: bool,
    has_aof: bool,
}

/// SAVE: saves the keys, blocking all cores.
///
/// # Errors
/// A background save is in progress for a core in `scope`, a script is, or a file cannot be written.
pub fn save_now(core: &mut Core, scope: Scope) -> Result<(), Error> {
    with_all_cores(core, |core| check_may_begin(core, scope).and_then(|()| save_blocking(core, scope)))
}

/// The same, but it takes the place of any background save: for shutdown, imports and DEBUG RELOAD.
///
/// # Errors
/// A script is in progress, or a file cannot be written.
pub fn save_despite_running(core: &mut Core, scope: Scope) -> Result<(), Error> {
    with_all_cores(core, |core| {
        check_may_begin(core, Scope::Changed).and_then(|()| save_blocking(core, scope))
    })
}

/// BGSAVE: begins a background save. It replaces one that no core in `scope` has asked for.
///
/// # Errors
/// A background save is in progress for a core in `scope`, or a script is.
pub fn begin_requested_save(core: &mut Core, scope: Scope) -> Result<(), Error> {
    with_all_cores(core, |core| {
        check_may_begin(core, scope).map(|()| begin_background_save(core, scope, true))
    })
}

/// Begins a background save if this core has reached a save point, or has scheduled one.
pub fn save_if_due(core: &mut Core) {
    if core.shutdown.is_storing() || core.shared.commits.is_running() || !is_save_due(core) {
        return;
    }
    // If that is not possible now, the save is still due the next time.
    let _ = with_all_cores(core, |core| {
        check_may_begin(core, Scope::Changed)?;
        let is_ending = core.on_cores(&core.all_cores(), |core| core.shutdown.is_storing()).contains(&true);
        if !is_ending && !core.shared.commits.is_running() {
            let is_requested = !core.saves.is_scheduled();
            begin_background_save(core, Scope::Core, is_requested);
        }
        Ok(())
    });
}

/// BGSAVE CANCEL: cancels the background save in progress, and those that are scheduled in `scope`.
///
/// # Errors
/// There is neither.
pub fn cancel_save(core: &mut Core, scope: Scope) -> Result<&'static str, Error> {
    let was_scheduled = match scope {
        Scope::Process => with_all_cores(core, |core| {
            Ok(core.on_cores(&core.all_cores(), |core| core.saves.unschedule()).contains(&true))
        })?,
        _ => core.saves.unschedule(),
    };
    match core.shared.commits.cancel() {
        true => Ok("Background saving cancelled"),
        false if was_scheduled => Ok("Scheduled background saving cancelled"),
        false => Err(NOTHING_TO_CANCEL),
    }
}

/// Runs `work` in a cross-core transaction: the one that is open, or one of its own.
fn with_all_cores<T>(core: &mut Core, work: impl FnOnce(&mut Core) -> Result<T, Error>) -> Result<T, Error> {
    let coordinator = &core.coordinator;
    if coordinator.is_open() && (coordinator.has_all() || core.env.process().core_count() == 1) {
        return work(core);
    }
    if coordinator.in_transaction() {
        return Err(IN_TRANSACTION);
    }
    core.await_tagged_scripts()?;
    core.across_cores(false, work)?
}

fn is_in_scope(scope: Scope, coordinator: u16, core: u16) -> bool {
    scope == Scope::Process || scope == Scope::Core && core == coordinator
}

fn check_may_begin(core: &mut Core, scope: Scope) -> Result<(), Error> {
    let coordinator = core.env.index();
    let errors = core.on_cores(&core.all_cores(), |core| {
        end_if_over(core);
        let is_saving = core.saves.is_requested() && is_in_scope(scope, coordinator, core.env.index());
        // A suspended script is half a transaction. One that began after a shutdown has paused writes only reads.
        let busy = || core.busy_script_error().filter(|_| !core.shutdown.is_storing());
        Parcel::new(|| busy().or(is_saving.then_some(IN_PROGRESS)))
    });
    let errors: Vec<_> = errors.into_iter().map(Parcel::open).collect();
    errors.into_iter().flatten().next().map_or(Ok(()), Err)
}

/// Ends the save in progress, and decides what the next one writes. Returns it with the report of each core.
fn plan(core: &mut Core, scope: Scope) -> (Plan, Vec<Report>) {
    let (cores, coordinator, shared) = (core.all_cores(), core.env.index(), core.shared.clone());
    shared.commits.cancel_and_wait();
    migration::collect_moving_slots(core, &cores);
    let reports = core.on_cores(&cores, |core| {
        // The position in the snapshot of a group must include the writes of this iteration.
        core.publish_journal();
        let is_requested = end_if_over(core);
        let is_forced = is_requested || is_in_scope(scope, coordinator, core.env.index());
        let current = if is_forced { None } else { current_file(core) };
        let (claim, has_aof) = (claim_of(core), core.aof.is_in_force());
        Parcel::new(|| Report { claim: claim.clone(), current: current.clone(), is_requested, has_aof })
    });
    let mut reports: Vec<Report> = reports.into_iter().map(Parcel::open).collect();
    let mut claims: Vec<Claim> = reports.iter().map(|report| report.claim.clone()).collect();
    resolve_claims(&mut claims);
    reports.iter_mut().zip(claims).for_each(|(report, claim)| report.claim = claim);
    (plan_files(&core.env, &core.shared.commits, &core.cluster, &reports), reports)
}

/// The paths come from one configuration, although the siblings may not have heard of its last change.
fn plan_files(env: &Env, commits: &Commits, cluster: &Cluster, reports: &[Report]) -> Plan {
    let config = env.config();
    let id = commits.next_stamp();
    let part = |(Report { claim, current, .. }, location): (&Report, _)| {
        let folder = folders::folder(config, location);
        let path = folder.join(&config.persistence.dbfilename);
        let is_same = |file: &&(Holding, PathBuf)| {
            file.1 == path && file.0.slots == claim.slots && file.0.parts == claim.parts
        };
        let (holding, temporary) = match current.as_ref().filter(is_same) {
            Some((holding, _)) => (holding.clone(), None),
            None => {
                let stamp = commits.next_stamp();
                (claim.holding(stamp), Some(folder.join(temporary_name(cluster, "temp", stamp, "rdb"))))
            }
        };
        Part { holding, is_master: claim.is_master, path, temporary }
    };
    let mut parts: Vec<Part> = reports.iter().zip(env.process().cores()).map(part).collect();
    if parts.len() > 1 {
        let is_needed =
            |part: &Part| part.is_master && !(part.holding.slots.is_empty() && part.holding.parts.is_empty());
        let stamps: Vec<u64> =
            parts.iter().map(|part| if is_needed(part) { part.holding.stamp } else { 0 }).collect();
        parts.iter_mut().for_each(|part| part.holding.commit = stamps.clone());
    }
    let arriving = reports.iter().flat_map(|report| report.claim.arriving.iter()).collect();
    let has_aof = reports.iter().all(|report| report.has_aof);
    Plan { id, dir: config.general.dir.clone().into(), parts, arriving, has_aof }
}

/// Begins the snapshot of this core, and returns it with the file to write. `None` if the old file stays.
fn begin_snapshot<'a>(core: &mut Core, plan: &'a Plan, reports: &[Report]) -> Option<(SnapshotId, &'a Path)> {
    let index = usize::from(core.env.index());
    let (Part { holding, temporary, .. }, claim) = (&plan.parts[index], &reports[index].claim);
    let Some(temporary) = temporary else {
        probe::mark(Mark::SaveSkipsCore);
        return None;
    };
    core.saves.unschedule();
    let mut aux = core.replication.aux_fields(&core.cluster);
    aux.extend([("aof-base", b"0".to_vec()), (Holding::FIELD, holding.to_text().into_bytes())]);
    aux.push((CONFIG_EPOCH, core.cluster.epoch_of_data().to_string().into_bytes()));
    let position = core.shared.replication.with(|shared| shared.data_position());
    if core.env.config().is_replicated() || position.generation != 0 {
        aux.push((GROUP_POSITION, position.to_string().into_bytes()));
    }
    let omits_keys =
        claim.arriving.iter().chain(claim.taken.iter()).any(|slot| has_keys_in(&core.data, slot));
    // DEBUG RELOAD saves within a transaction, whose writes are not in the stream yet.
    if omits_keys || core.propagation.batch().has_commands() {
        aux.push((rdb::file::INEXACT, b"1".to_vec()));
    }
    let slots = Some(slots_where(|slot| !claim.arriving.contains(slot) && !claim.taken.contains(slot)));
    let functions = saved_functions(&core.scripting);
    Some((
        snapshots::begin_snapshot(core, SnapshotOptions { slots, aux, functions, on_flush: OnFlush::Cancel }),
        temporary,
    ))
}

fn save_blocking(core: &mut Core, scope: Scope) -> Result<(), Error> {
    let ((plan, reports), cores, shared) = (plan(core, scope), core.all_cores(), core.shared.clone());
    if plan.parts.iter().all(|part| part.temporary.is_none()) {
        return Ok(());
    }
    let commits = &shared.commits;
    commits.begin(&plan);
    let were_scheduled = core.on_cores(&cores, |core| {
        let was_scheduled = core.saves.is_scheduled();
        if let Some((id, temporary)) = begin_snapshot(core, &plan, &reports) {
            match files::write_blocking(core, id, temporary) {
                Ok(()) => _ = commits.note_written(plan.id),
                Err(_) => commits.abandon(plan.id, SaveOutcome::Failed),
            }
        }
        was_scheduled
    });
    commits.commit(plan.id);
    let is_saved = commits.outcome(plan.id) == Some(SaveOutcome::Saved);
    core.on_cores(&cores, |core| {
        let index = usize::from(core.env.index());
        let Part { holding, temporary: Some(temporary), .. } = &plan.parts[index] else { return };
        if is_saved {
            let dirty = core.data.dirty();
            return note_save(core, dirty, holding.stamp);
        }
        if !commits.is_named(temporary) {
            // It may not exist.
            let _ = fs::remove_file(temporary);
        }
        if were_scheduled[index] || reports[index].is_requested {
            core.saves.schedule();
        }
    });
    if is_saved { Ok(()) } else { Err(FAILED) }
}

/// Begins a background save. If it `is_requested`, the cores in `scope` refuse another until it has ended.
fn begin_background_save(core: &mut Core, scope: Scope, is_requested: bool) {
    let ((plan, reports), coordinator) = (plan(core, scope), core.env.index());
    core.shared.commits.begin(&plan);
    core.on_cores(&core.all_cores(), |core| {
        let Some((snapshot, temporary)) = begin_snapshot(core, &plan, &reports) else { return };
        let (index, commit, temporary) = (core.env.index(), plan.id, temporary.to_owned());
        let (dirty, stamp) = (core.data.dirty(), plan.parts[usize::from(index)].holding.stamp);
        let is_requested = is_requested && is_in_scope(scope, coordinator, index)
            || reports[usize::from(index)].is_requested;
        core.saves.begin(Running { snapshot, commit, stamp, started: Instant::now(), dirty, is_requested });
        notice!("Background saving started by pid {}", std::process::id());
        core.spawn(move |core| save_in_background(core, commit, snapshot, temporary));
    });
}

async fn save_in_background(core: Rc<RefCell<Core>>, commit: u64, snapshot: SnapshotId, temporary: PathBuf) {
    let shared = core.borrow().shared.clone();
    let (commits, incremental) =
        (&shared.commits, core.borrow().env.config().persistence.rdb_save_incremental_fsync);
    let end = async || {
        while commits.outcome(commit).is_none() {
            if !is_snapshot_wanted(&core.borrow_mut(), snapshot) {
                commits.abandon(commit, SaveOutcome::Flushed);
            }
            executor::sleep(POLL_INTERVAL).await;
        }
        Err(WriteError::Cancelled)
    };
    match future::or(end(), files::write_temporary(&core, snapshot, &temporary, incremental)).await {
        Ok(()) if commits.note_written(commit) => {
            if !is_snapshot_wanted(&core.borrow_mut(), snapshot) {
                commits.abandon(commit, SaveOutcome::Flushed);
            }
            let shared = shared.clone();
            executor::run_on_helper(move || shared.commits.commit(commit)).await;
        }
        Err(WriteError::Io(_)) => commits.abandon(commit, SaveOutcome::Failed),
        Ok(()) | Err(WriteError::Cancelled) => {}
    }
    let _: Result<(), WriteError> = end().await;
    if !commits.is_named(&temporary) {
        // It may not exist.
        let _ = executor::remove(&temporary).await;
    }
    end_if_over(&mut core.borrow_mut());
}
