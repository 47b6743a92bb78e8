//! The background task of a core: active expiry, eviction, lazy freeing, timeouts, the end of pauses, and the
//! timers of the cluster.
//!
//! It wakes up several times a second. Long work is split into time slices, between which the event loop serves
//! clients.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::{Duration, Instant};

use runtime::clock::TscInstant;
use runtime::executor;
use store::Keyspace;

use crate::core::Core;
use crate::eviction::evict::evict;
use crate::keyspace::expiry::{expire, free};
use crate::scheduler::INTERVAL;
use crate::scheduler::idle_sleep::idle_sleep;
use crate::telemetry::cpu::Cpu;

const SHORT_INTERVAL: Duration = Duration::from_millis(10);

/// Runs the background work of a core until the process shuts down.
pub async fn run(core: Rc<RefCell<Core>>) {
    let (mut last, mut commands) = (Instant::now(), 0);
    let process = core.borrow().env.process().clone();
    while !process.is_stopping() {
        let round = Instant::now();
        if !core.borrow().scheduler.cron_paused {
            core.borrow_mut().run_short_tasks(last.elapsed());
            expire(&core, round).await;
            evict(&core).await;
            free(&core).await;
        }
        last = round;
        let (interval, is_quiet) = {
            let core = core.borrow();
            let before = std::mem::replace(&mut commands, core.telemetry.stats.commands);
            let interval = if core.has_client_deadline() { SHORT_INTERVAL } else { INTERVAL };
            (interval.saturating_sub(round.elapsed()), commands == before && core.is_quiet())
        };
        let to_tick = core.borrow().time_to_cluster_tick().max(SHORT_INTERVAL);
        let time = if is_quiet { to_tick } else { interval.min(to_tick) };
        match is_quiet {
            true => idle_sleep(&core, time).await,
            false => executor::sleep(time).await,
        }
    }
}

impl Core {
    /// Whether this task has nothing to do until the next command or cluster event, except for the timers of the
    /// cluster state machine.
    fn is_quiet(&self) -> bool {
        let may_expire = self.data.keys.any(Keyspace::may_expire) && !self.cluster.myself().is_replica();
        !self.has_client_deadline()
            && self.loading.progress.is_none()
            && !may_expire
            && !self.ingress.lent_replies.has_lent()
            && !self.env.process().shutdown.is_asked()
    }

    /// Time until the next deadline of the cluster state machine.
    fn time_to_cluster_tick(&self) -> Duration {
        Duration::from_millis(self.cluster.next_deadline().saturating_sub(self.env.bus_now()))
    }

    /// Whether a client waits for a deadline: a pause, a blocking command or WAIT.
    fn has_client_deadline(&self) -> bool {
        self.pause.until_ms(self.env.now_ms()).is_some()
            || self.blocked.next_deadline_ms().is_some()
            || self.blocked.claimers().next().is_some()
            || !self.replication.waits.is_empty()
    }

    /// The short work of each run. `since` is the time since the last run.
    fn run_short_tasks(&mut self, since: Duration) {
        let start = TscInstant::now();
        self.env.update_clock();
        self.time_out_blocked();
        self.answer_waits();
        self.end_pause();
        self.end_hotkeys();
        self.run_cluster_timers();
        self.abort_lost_full_sync();
        self.reload_tls_if_due();
        // A suspended script is half a transaction, which nothing may save or move.
        let is_whole = !self.scripting.is_busy();
        if self.loading.progress.is_none() && is_whole {
            self.save_if_due();
            self.begin_due_aof_rewrite();
        }
        self.limit_tracking();
        let ms = since.as_millis() as u64;
        self.telemetry.stats.sample_rates(ms, Cpu::of_thread().all_us());
        self.ingress.lent_replies.free_returned();
        self.publish_memory();
        self.telemetry.stats.note_memory(self.used_memory());
        if self.env.now_ms() / 1000 != (self.env.now_ms() - ms.min(self.env.now_ms())) / 1000 {
            // A safety net: clients are resumed when what they wait for ends. Should that ever be missed, a client
            // waits for a second and not forever.
            if self.pause.until_ms(self.env.now_ms()).is_none() {
                self.resume_paused();
            }
            self.close_idle_clients();
            self.close_idle_targets();
            if is_whole {
                self.delete_unowned_keys();
                self.balance_slots();
            }
            self.replication_cron();
        }
        self.telemetry.stats.loop_stats.count_cron_run(start.elapsed_ns());
    }

    /// Resumes clients when a pause has expired (`client::pause`).
    fn end_pause(&mut self) {
        if self.pause.take_expired(self.env.now_ms()) {
            self.update_expired_keys_mode();
            self.resume_paused();
        }
    }

    /// Resumes all clients that were held back, by a pause or because their slot or key was moving, and the
    /// requests that siblings forwarded meanwhile. Those that must still wait are held back again.
    pub fn resume_paused(&mut self) {
        let mut held = Vec::new();
        for client in self.clients.table.iter_mut().filter(|client| client.paused) {
            client.paused = false;
            held.push(client.index);
        }
        held.into_iter().for_each(|index| self.queue_flush(index));
        self.retry_postponed_units();
        self.postponed.retry();
    }
}
