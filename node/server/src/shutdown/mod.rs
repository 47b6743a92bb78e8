//! The shutdown of the process, on request of a signal or of SHUTDOWN.
//!
//! The last save must contain every acknowledged write, and a command that one core has received may still be on its
//! way to another. So the cores shut down together:
//!
//! 1. No slot begins to move. Migrations are cancelled, and each core waits for those that are past that point.
//! 2. Each master with a replica in another process lets it take over, and redirects its clients for a moment. Then
//!    each core pauses its writes and reports that. No core goes further alone, because the elections need its vote.
//! 3. When all cores have paused, each waits until its replicas have caught up, for at most `shutdown-timeout`.
//! 4. Each core syncs its append-only file, saves its keys if save points or SAVE ask for it, and reports whether that
//!    worked.
//! 5. If it worked everywhere, the main thread stops the cores. If a core cannot save its data, all continue to serve,
//!    unless FORCE was given. So they do after SAFE if a core is still a master with slots.
//!
//! ```text
//!  requested --> writes paused on all cores --> replicas caught up, or timeout --> data saved --> all ready: stopped
//!      ^                                                                              |
//!      +--------------------- cancelled: ABORT, or a core failed <--------------------+
//! ```

pub mod signals;
pub mod state;

use base::NodeId;
use commands::Error;
use config::shutdown as flag;
use runtime::log::{notice, warning};

use crate::client::pause::{PauseReason, PauseScope};
use crate::core::Core;
use crate::migration::log::{Direction, Migration};
use crate::shutdown::state::{ShutdownRequest, Step};
use crate::storage::HasRewriter;
use crate::storage::HasSaver;
use crate::storage::aof::State as LogState;

/// The reply to clients that requested a shutdown that failed or was cancelled.
const FAILED: Error = Error::new("ERR Errors trying to SHUTDOWN. Check logs.");

/// How long a replaced master goes on answering with MOVED, ms. Busy clients then need no broken connection to learn.
const REDIRECT_MS: u64 = 200;

pub use state::{CoreShutdown, abort};

/// Takes the next step of a shutdown, or cancels it. Called in every event loop iteration.
#[inline]
pub fn advance(core: &mut Core) {
    core.advance_shutdown()
}

impl Core {
    /// Takes the next step of a shutdown, or cancels it. Called in every event loop iteration.
    #[inline]
    #[deprecated = "storage: use shutdown::advance(core)"]
    pub fn advance_shutdown(&mut self) {
        if self.is_shutting_down() {
            self.advance_shutdown_now();
        }
    }

    fn advance_shutdown_now(&mut self) {
        let asked = self.env.process().shutdown().asked();
        if asked.is_some() {
            self.cancel_imports();
        }
        match (self.shutdown.step(), asked) {
            (Step::None, None) => {}
            (Step::None, Some((round, request))) => self.begin_shutdown(round, request),
            (step, asked) if asked.map(|(round, _)| round) != step.round() => self.cancel_shutdown(),
            (Step::EndingMoves { round, flags, until_ms, step_end_ms }, _) => {
                let is_granted =
                    |job: &Migration| job.direction == Direction::Export && job.state == "failover-granted";
                if self.env.now_ms() >= step_end_ms || !self.migration.log.iter().any(is_granted) {
                    self.leave_cluster(round, flags, until_ms);
                }
            }
            (Step::FailingOver { round, flags, until_ms, step_end_ms }, _) => {
                if self.cluster.myself().is_replica() {
                    notice!("A replica has taken over.");
                    let step_end_ms = until_ms.min(self.env.now_ms() + REDIRECT_MS);
                    self.shutdown.enter(Step::Redirecting { round, flags, until_ms, step_end_ms });
                } else if self.env.now_ms() >= step_end_ms || !self.cluster.awaits_successor() {
                    warning!("No replica has taken over: shutting down as a master.");
                    self.pause_writes(round, flags, until_ms);
                }
            }
            (Step::Redirecting { round, flags, until_ms, step_end_ms }, _) => {
                if self.env.now_ms() >= step_end_ms {
                    self.pause_writes(round, flags, until_ms);
                }
            }
            (Step::Paused { round, flags, until_ms }, _) => {
                // What other cores sent before they paused is processed in the next iteration.
                if self.env.process().shutdown().all_paused(round) {
                    self.shutdown.enter(Step::AllPaused { round, flags, until_ms });
                    self.scheduler.keep_awake();
                }
            }
            (Step::AllPaused { round, flags, until_ms }, _) => {
                let waits = self.env.now_ms() < until_ms && self.lagging_replicas() > 0;
                // A suspended script may have made only some of its changes, and these must not be saved.
                let stands = self.scripting.is_busy() && self.saves_at_end(flags);
                if !waits && !stands {
                    self.prepare_shutdown(round, flags);
                }
            }
            // What no pause holds back, such as slots that come too late, must not be lost either.
            (Step::Ready { round, has_snapshot: true }, _)
                if self.data.dirty() > 0 && !self.scripting.is_busy() =>
            {
                let has_snapshot = self.save_final_snapshot();
                self.shutdown.enter(Step::Ready { round, has_snapshot });
            }
            (Step::Ready { .. }, _) => {}
        }
    }

    /// Cancels the imports, whose sources keep their slots then. A sibling ends its exports itself before it pauses.
    fn cancel_imports(&mut self) {
        let have_all_paused = matches!(self.shutdown.step(), Step::AllPaused { .. } | Step::Ready { .. });
        let imports = self.migration.log.iter().filter(|job| job.direction == Direction::Import);
        let names: Vec<NodeId> = imports
            .filter(|job| !job.has_ended() && (have_all_paused || !self.mesh.node_ids.contains(&job.source)))
            .map(|job| job.name)
            .collect();
        for name in names {
            self.cancel_migration(name);
        }
    }

    /// Cancels the exports.
    fn begin_shutdown(&mut self, round: u64, request: ShutdownRequest) {
        let mut flags = request.flags(self.env.config());
        if self.loading.progress.is_some() {
            flags = flags & !flag::SAVE | flag::NOSAVE | flag::NOW;
        }
        let timeout_ms = u64::from(self.env.config().general.shutdown_timeout) * 1000;
        let until_ms = if flags & flag::NOW != 0 { 0 } else { self.env.now_ms() + timeout_ms };
        let step_end_ms = self.env.now_ms() + self.env.config().cluster.manual_failover_timeout;
        self.migration.exports.cancel_all();
        self.shutdown.enter(Step::EndingMoves { round, flags, until_ms, step_end_ms });
        self.scheduler.keep_awake();
    }

    /// Asks a replica to take over, or else pauses writes at once.
    fn leave_cluster(&mut self, round: u64, flags: u32, until_ms: u64) {
        let is_ordered = flags & flag::FAILOVER != 0 && self.loading.progress.is_none();
        let fails_over =
            is_ordered || (self.env.config().ringmaster.shutdown_failover && self.env.now_ms() < until_ms);
        self.cluster.leave(fails_over, self.env.bus_now());
        self.scheduler.keep_awake();
        self.scheduler.idle_sleep.wake();
        if self.cluster.awaits_successor() {
            let timeout_at = self.env.now_ms() + self.env.config().cluster.manual_failover_timeout;
            let step_end_ms = if is_ordered { timeout_at } else { timeout_at.min(until_ms) };
            self.shutdown.enter(Step::FailingOver { round, flags, until_ms, step_end_ms });
        } else {
            self.pause_writes(round, flags, until_ms);
        }
    }

    /// Pauses writes, and asks replicas that lag behind for their offsets.
    fn pause_writes(&mut self, round: u64, flags: u32, until_ms: u64) {
        if self.env.now_ms() < until_ms && self.lagging_replicas() > 0 {
            notice!("Waiting for replicas before shutting down.");
            self.replication.ask_for_acks();
        }
        self.pause.start(PauseReason::Shutdown, u64::MAX, PauseScope::Writes, self.env.now_ms());
        self.update_expired_keys_mode();
        self.shutdown.enter(Step::Paused { round, flags, until_ms });
        let process = self.env.process().clone();
        process.shutdown().report_paused(round);
        process.wake_cores();
    }

    /// Cancels the shutdown: clients are served again.
    fn cancel_shutdown(&mut self) {
        self.shutdown.enter(Step::None);
        self.cluster.stay();
        let aof = &mut self.aof;
        if aof.state() == LogState::WaitingForBase && aof.rewrites.running_s().is_none() {
            aof.rewrites.schedule();
        }
        self.pause.stop(PauseReason::Shutdown);
        self.update_expired_keys_mode();
        self.resume_paused();
        for session in self.shutdown.take_waiters() {
            self.resume_waiter(session, |reply| reply.error(FAILED.as_str()));
        }
        self.scheduler.keep_awake();
    }

    fn saves_at_end(&self, flags: u32) -> bool {
        let points = !self.env.config().persistence.save.is_empty() && flags & flag::NOSAVE == 0;
        self.loading.progress.is_none() && (points || flags & flag::SAVE != 0)
    }

    /// Saves the data and reports whether that worked.
    fn prepare_shutdown(&mut self, round: u64, flags: u32) {
        self.log_lagging_replicas();
        let is_needed = flags & flag::SAFE != 0 && self.cluster.myself().is_voter();
        if is_needed {
            warning!("This master still has slots: it is not SAFE to exit.");
        }
        let kept = (!is_needed || flags & flag::FORCE != 0) && self.save_data(flags);
        if !kept && flags & flag::FORCE != 0 {
            warning!("Exiting nevertheless: FORCE was said.");
        }
        self.shutdown.enter(Step::Ready { round, has_snapshot: kept && self.saves_at_end(flags) });
        self.env.process().shutdown().report_ready(round, kept || flags & flag::FORCE != 0);
        self.env.process().wake_main_thread();
    }

    fn save_data(&mut self, flags: u32) -> bool {
        if self.aof.state() == LogState::WaitingForBase && flags & flag::FORCE == 0 {
            warning!("Writing initial AOF, can't exit.");
            return false;
        }
        if self.aof.needs_rewrite() && flags & flag::FORCE == 0 {
            warning!("The AOF is not rewritten yet after a failed fsync, can't exit.");
            return false;
        }
        self.rewriter().cancel();
        // A save that is running is not needed any more.
        let _ = self.saver().cancel();
        self.finish_aof();
        if self.aof_error().is_some() && flags & flag::FORCE == 0 {
            warning!("The AOF lacks writes that were acknowledged, can't exit.");
            return false;
        }
        !self.saves_at_end(flags) || self.save_final_snapshot()
    }

    fn save_final_snapshot(&mut self) -> bool {
        notice!("Saving the final RDB snapshot before exiting.");
        let saved = self.save_despite_running();
        if saved.is_err() {
            warning!("Error trying to save the DB, can't exit.");
        }
        saved.is_ok()
    }

    fn log_lagging_replicas(&self) {
        let (all, lagging) = (self.replication.replicas.len(), self.lagging_replicas());
        let offset = self.replication.offset();
        for replica in self.replication.replicas.iter().filter(|replica| !replica.has_acked(offset)) {
            let (name, behind) = (replica.name(), offset.saturating_sub(replica.acked()));
            let (lag, state) = (replica.lag_s(self.env.now_ms()), replica.state());
            warning!(
                "Lagging replica {name} reported offset {behind} behind master, lag={lag}, state={state}."
            );
        }
        if all > 0 {
            notice!("{} of {all} replicas are in sync when shutting down.", all - lagging);
        }
    }

    fn lagging_replicas(&self) -> usize {
        self.replication.replicas.len() - self.replication.replicas.acked(self.replication.offset())
    }
}
