//! The shutdown of the process, on request of a signal or of SHUTDOWN.
//!
//! The last save must contain every acknowledged write, and a command that one core has received may still be on its
//! way to another. So the cores shut down together:
//!
//! 1. No slot begins to move. Migrations are cancelled, and each core waits for those that are past that point.
//! 2. Each master with a replica in another process lets it take over, and redirects its clients for a moment. Then
//!    each core pauses its writes and reports that. No core goes further alone, because the elections need its vote.
//! 3. When all cores have paused, each waits until its replicas have caught up and a FAILOVER has ended, for at most `shutdown-timeout`.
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
use state::{Plan, Step};
use steps::Action;

use crate::client::pause::{PauseReason, PauseScope};
use crate::core::Core;
use crate::migration::cancel_migration;
use crate::replication::apply_kept_stream;
use crate::shutdown::steps::{
    advance_steps, ask_lagging_replicas, may_exit, report_paused, report_ready, report_stored, saves_at_end,
};
use crate::storage::{AofState, Scope, cancel_save, save_despite_running};

/// The reply to clients that requested a shutdown that failed or was cancelled.
const FAILED: Error = Error::new("ERR Errors trying to SHUTDOWN. Check logs.");

/// Takes the next step of a shutdown, or cancels it. Called in every event loop iteration.
#[inline]
pub fn advance(core: &mut Core) {
    if core.shutdown.is_in_progress(&core.shared.shutdown) {
        take_step(core);
    }
}

fn take_step(core: &mut Core) {
    let requested = core.shared.shutdown.requested();
    if requested.is_some() {
        cancel_imports(core);
    }
    match advance_steps(core, requested) {
        None => {}
        Some(Action::Cancel) => cancel(core),
        Some(Action::PauseWrites(plan)) => pause_writes(core, plan),
        Some(Action::Store(plan)) => {
            let is_stored = may_exit(core, plan) && store_aof(core, plan);
            let saves = is_stored && saves_at_end(core, plan);
            if saves {
                core.saves.schedule();
            }
            if is_stored {
                report_stored(core, plan);
            }
            if !saves {
                report_ready(core, plan, is_stored);
            }
        }
        Some(Action::Save(plan)) => {
            let is_due = core.saves.is_scheduled() || core.saves.is_running();
            if let Some(is_saved) = if is_due { save_final_snapshot(core) } else { Some(true) } {
                report_ready(core, plan, is_saved);
            }
        }
        Some(Action::SaveAgain(plan)) => {
            if let Some(has_snapshot) = save_final_snapshot(core) {
                core.shutdown.enter(Step::Ready { plan, has_snapshot });
            }
        }
    }
    // A shutdown can be cancelled before this core has taken any step.
    for session in core.shutdown.take_cancelled_waiters(requested.map(|(attempt, _)| attempt)) {
        probe::mark(Mark::ShutdownGetsError);
        core.clients.resume_waiter(session, |reply| reply.error(FAILED.as_str()));
    }
}

/// Cancels the imports, whose sources keep their slots then. A sibling ends its exports itself before it pauses.
fn cancel_imports(core: &mut Core) {
    let have_all_paused = core.shutdown.have_all_paused();
    let imports = core.migration.running_imports();
    let cancelled = imports.filter(|(_, source)| have_all_paused || core.mesh.core_of(*source).is_none());
    for name in cancelled.map(|(name, _)| name).collect::<Vec<NodeId>>() {
        probe::mark(Mark::ShutdownCancelsImport);
        cancel_migration(core, name);
    }
}

/// Pauses writes, and tells the other cores.
fn pause_writes(core: &mut Core, plan: Plan) {
    core.close_gate();
    ask_lagging_replicas(core, plan);
    core.pause.start(PauseReason::Shutdown, u64::MAX, PauseScope::Writes);
    core.update_expired_keys_mode();
    report_paused(core, plan);
}

/// Cancels the shutdown: clients are served again.
fn cancel(core: &mut Core) {
    probe::mark(Mark::ShutdownIsCancelled);
    steps::stay(core);
    let home = core.env.folder();
    core.aof.schedule_missing_base(&home);
    core.pause.stop(PauseReason::Shutdown);
    core.update_expired_keys_mode();
    apply_kept_stream(core);
    core.resume_paused();
    core.scheduler.keep_awake();
}

/// Syncs the AOF. Returns whether no write would be lost.
fn store_aof(core: &mut Core, plan: Plan) -> bool {
    let is_moving = core.aof.is_moving_to(&core.env.folder());
    if (core.aof.state() == AofState::WaitingForBase || is_moving) && !plan.has(flag::FORCE) {
        warning!("Writing initial AOF, can't exit.");
        return false;
    }
    if core.aof.needs_rewrite() && !plan.has(flag::FORCE) {
        warning!("The AOF is not rewritten yet after a failed fsync, can't exit.");
        return false;
    }
    core.aof.cancel_rewrite(&mut core.data);
    // A save that is running is not needed any more.
    let _ = cancel_save(core, Scope::Core);
    core.aof.finish();
    if core.aof.has_error() && !plan.has(flag::FORCE) {
        warning!("The AOF lacks writes that were acknowledged, can't exit.");
        return false;
    }
    true
}

/// Returns whether that has worked; `None` while a script is in the way, which may have begun during the wait for the lock.
fn save_final_snapshot(core: &mut Core) -> Option<bool> {
    if core.busy_script_error().is_some() {
        return None;
    }
    notice!("Saving the final RDB snapshot before exiting.");
    match save_despite_running(core, Scope::Changed) {
        Ok(()) => Some(true),
        Err(error) if error.code() == "BUSY" => None,
        Err(_) => {
            if !core.env.process().is_stopping() {
                warning!("Error trying to save the DB, can't exit.");
            }
            Some(false)
        }
    }
}
