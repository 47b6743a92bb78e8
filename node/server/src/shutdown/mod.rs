//! The shutdown of the process, on request of a signal or of SHUTDOWN.
//!
//! The last save must contain every acknowledged write, and a command that one core has received may still be on its
//! way to another. So the cores shut down together:
//!
//! 1. No slot begins to move. Migrations are cancelled, and each core waits for those that are past that point.
//! 2. Each master with a replica in another process lets it take over, and redirects its clients for a moment. Then
//!    each core pauses its writes and reports that. No core goes further alone, because the elections need its vote.
//! 3. When all cores have paused, each waits until its replicas have caught up, for at most `shutdown-timeout`.
//! 4. Each core syncs its append-only file. Then one saves the keys of all, if save points or SAVE ask for it. Each
//!    reports whether that worked.
//! 5. If it worked everywhere, the main thread stops the cores. If a core cannot save its data, all continue to serve,
//!    unless FORCE was given. So they do after SAFE if a core is still a master with slots.
//!
//! ```text
//!  requested --> writes paused on all cores --> replicas caught up, or timeout --> data saved --> all ready: stopped
//!      ^                                                                              |
//!      +--------------------- cancelled: ABORT, or a core failed <--------------------+
//! ```
//!
//! - `state`: what the cores share about a shutdown, and each core's step.
//! - `steps`: when a core goes from one step to the next. It returns what other subjects must do for that.
//! - `signals`: the main thread, which turns signals into requests and ends the wait.
//!
//! This file has the other subjects act: it cancels imports, pauses writes and stores the data. It calls nothing higher.

mod signals;
mod state;
mod steps;

use base::NodeId;
use base::probe::{self, Mark};
use commands::Error;
use config::shutdown as flag;
use runtime::log::{notice, warning};
pub use signals::{block_signals, wait_for_shutdown};
pub use state::{CoreShutdown, Shutdown, abort};
use state::{HasShutdown, Plan, Step};
use steps::{Action, HasSteps};

use crate::client::HasClients;
use crate::client::pause::{HasPause, PauseReason, PauseScope, Resume};
use crate::mesh::HasMesh;
use crate::mesh::gates::RunPieces;
use crate::migration::{AbortHost, cancel_migration};
use crate::process::env::HasEnv;
use crate::scheduler::HasScheduler;
use crate::storage::{AofState, HasAof, HasRewriter, SaveHost, Scope, cancel_save, save_despite_running};

/// The reply to clients that requested a shutdown that failed or was cancelled.
const FAILED: Error = Error::new("ERR Errors trying to SHUTDOWN. Check logs.");

/// What it takes to pause writes for a shutdown, and to serve again if it is cancelled.
pub trait PauseHost:
    HasShutdown + HasSteps + HasAof + HasClients + HasPause + HasScheduler + Resume + RunPieces
{
}

impl<H: HasShutdown + HasSteps + HasAof + HasClients + HasPause + HasScheduler + Resume + RunPieces> PauseHost
    for H
{
}

/// What it takes to store the data for the last time.
pub trait StoreHost: HasSteps + HasAof + HasRewriter + SaveHost {}

impl<H: HasSteps + HasAof + HasRewriter + SaveHost> StoreHost for H {}

/// Takes the next step of a shutdown, or cancels it. Called in every event loop iteration.
#[inline]
pub fn advance(host: &mut (impl PauseHost + StoreHost + AbortHost + HasMesh)) {
    if host.shutdown().is_in_progress(host.env()) {
        take_step(host);
    }
}

fn take_step(host: &mut (impl PauseHost + StoreHost + AbortHost + HasMesh)) {
    let requested = host.env().process().shutdown().requested();
    if requested.is_some() {
        cancel_imports(host);
    }
    match host.steps().advance(requested) {
        None => {}
        Some(Action::Cancel) => cancel(host),
        Some(Action::PauseWrites(plan)) => pause_writes(host, plan),
        Some(Action::Store(plan)) => {
            let is_stored = host.steps().may_exit(plan) && store_aof(host, plan);
            let saves = is_stored && host.steps().saves_at_end(plan);
            if saves {
                host.saves_mut().schedule();
            }
            if is_stored || plan.has(flag::FORCE) {
                host.steps().report_stored(plan);
            }
            if !saves {
                host.steps().report_ready(plan, is_stored);
            }
        }
        Some(Action::Save(plan)) => {
            let is_due = host.saves().is_scheduled() || host.saves().is_running();
            if !is_due || host.busy_script_error().is_none() {
                let is_saved = !is_due || save_final_snapshot(host);
                host.steps().report_ready(plan, is_saved);
            }
        }
        Some(Action::SaveAgain(plan)) => {
            let has_snapshot = save_final_snapshot(host);
            host.shutdown_mut().enter(Step::Ready { plan, has_snapshot });
        }
    }
    // A shutdown can be cancelled before this core has taken any step.
    for session in host.shutdown_mut().take_cancelled_waiters(requested.map(|(attempt, _)| attempt)) {
        probe::mark(Mark::ShutdownGetsError);
        host.clients_mut().resume_waiter(session, |reply| reply.error(FAILED.as_str()));
    }
}

/// Cancels the imports, whose sources keep their slots then. A sibling ends its exports itself before it pauses.
fn cancel_imports(host: &mut (impl AbortHost + HasMesh + HasShutdown)) {
    let have_all_paused = host.shutdown().have_all_paused();
    let imports = host.migration().running_imports();
    let cancelled = imports.filter(|(_, source)| have_all_paused || host.mesh().core_of(*source).is_none());
    for name in cancelled.map(|(name, _)| name).collect::<Vec<NodeId>>() {
        probe::mark(Mark::ShutdownCancelsImport);
        cancel_migration(host, name);
    }
}

/// Pauses writes, and tells the other cores.
fn pause_writes(host: &mut (impl PauseHost + HasEnv), plan: Plan) {
    host.close_gate();
    host.steps().ask_lagging_replicas(plan);
    let now_ms = host.env().now_ms();
    host.pause_mut().start(PauseReason::Shutdown, u64::MAX, PauseScope::Writes, now_ms);
    host.update_expired_keys_mode();
    host.steps().report_paused(plan);
}

/// Cancels the shutdown: clients are served again.
fn cancel(host: &mut (impl PauseHost + HasEnv)) {
    probe::mark(Mark::ShutdownIsCancelled);
    host.steps().stay();
    let home = host.env().folder();
    host.aof_mut().schedule_missing_base(&home);
    host.pause_mut().stop(PauseReason::Shutdown);
    host.update_expired_keys_mode();
    host.resume_paused();
    host.scheduler_mut().keep_awake();
}

/// Syncs the AOF. Returns whether no write would be lost.
fn store_aof(host: &mut impl StoreHost, plan: Plan) -> bool {
    let is_moving = host.aof().is_moving_to(&host.env().folder());
    if (host.aof().state() == AofState::WaitingForBase || is_moving) && !plan.has(flag::FORCE) {
        warning!("Writing initial AOF, can't exit.");
        return false;
    }
    if host.aof().needs_rewrite() && !plan.has(flag::FORCE) {
        warning!("The AOF is not rewritten yet after a failed fsync, can't exit.");
        return false;
    }
    host.rewriter().cancel();
    // A save that is running is not needed any more.
    let _ = cancel_save(host, Scope::Core);
    host.aof_mut().finish();
    if host.aof().has_error() && !plan.has(flag::FORCE) {
        warning!("The AOF lacks writes that were acknowledged, can't exit.");
        return false;
    }
    true
}

fn save_final_snapshot(host: &mut impl SaveHost) -> bool {
    notice!("Saving the final RDB snapshot before exiting.");
    let saved = save_despite_running(host, Scope::Changed);
    if saved.is_err() && !host.env().process().is_stopping() {
        warning!("Error trying to save the DB, can't exit.");
    }
    saved.is_ok()
}
