//! The background task of a core: active expiry, eviction, lazy freeing, timeouts, the end of pauses, and the
//! timers of the cluster.
//!
//! It wakes up several times a second. Long work is split into time slices, between which the event loop serves
//! clients.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::{Duration, Instant};

use runtime::clock::TscInstant;
use runtime::{clock, executor};
use store::Keyspace;

use crate::client::connection::Role;
use crate::core::Core;
use crate::eviction::EvictionResult;
use crate::scheduler::sleep::idle_sleep;
use crate::telemetry::cpu::Cpu;

/// Maximum length of one slice of background work.
const SLICE: Duration = Duration::from_micros(200);

/// Interval of the task: usually, and while a client waits for a deadline.
const INTERVAL: Duration = Duration::from_millis(100);

const SHORT_INTERVAL: Duration = Duration::from_millis(10);

/// Share of the interval that active expiry may take at `active-expire-effort` 1. Each further level adds 2%.
const EXPIRE_SHARE_PERCENT: u32 = 25;

/// Runs the background work of a core until the process shuts down.
pub async fn run(core: Rc<RefCell<Core>>) {
    let (mut last, mut commands) = (Instant::now(), 0);
    let process = core.borrow().process.clone();
    while !process.is_stopping() {
        let round = Instant::now();
        if !core.borrow().turn.cron_paused {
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

/// Deletes expired keys, as long as there are many and the time share allows.
async fn expire(core: &Rc<RefCell<Core>>, round: Instant) {
    let mut spent = Duration::ZERO;
    loop {
        let budget = core.borrow_mut().expire_some(&mut spent);
        let Some(budget) = budget else { break };
        if round.elapsed() > budget {
            core.borrow_mut().telemetry.stats.expire_cycles_cut += 1;
            break;
        }
        executor::yield_now().await;
    }
    core.borrow_mut().note_event("expire-cycle", spent);
}

/// Evicts keys in slices until memory is below the limit.
async fn evict(core: &Rc<RefCell<Core>>) {
    // The keyspace must not change while a script is suspended.
    while !core.borrow().scripting.is_busy() && core.borrow_mut().evict(SLICE) == EvictionResult::MoreToEvict
    {
        executor::yield_now().await;
    }
}

async fn free(core: &Rc<RefCell<Core>>) {
    while !core.borrow_mut().free_slice(SLICE) {
        executor::yield_now().await;
    }
}

impl Core {
    /// Runs one slice of expiry and adds its duration to `spent`. Returns the time limit of all slices if another slice
    /// is worthwhile.
    fn expire_some(&mut self, spent: &mut Duration) -> Option<Duration> {
        // A replica leaves deleting expired keys to its master.
        if self.data.loading.is_some()
            || self.scripting.is_busy()
            || !self.data.active_expire
            || !self.deletes_expired_keys()
            || !self.data.keys.any(Keyspace::may_expire)
            || self.node.cluster.myself().is_replica()
        {
            return None;
        }
        let effort = self.config.keyspace.active_expire_effort;
        let share = EXPIRE_SHARE_PERCENT + 2 * effort.saturating_sub(1);
        let start = Instant::now();
        let worth = self.expire_slice(SLICE);
        *spent += start.elapsed();
        worth.then_some(INTERVAL * share / 100)
    }

    /// Reports an event to the latency monitor.
    fn note_event(&mut self, event: &'static str, elapsed: Duration) {
        self.telemetry.latency.observe(
            event,
            elapsed,
            self.config.insight.latency_monitor_threshold,
            self.now_ms,
        );
    }

    /// Whether this task has nothing to do until the next command or cluster event, except for the timers of the
    /// cluster state machine.
    fn is_quiet(&self) -> bool {
        let may_expire = self.data.keys.any(Keyspace::may_expire) && !self.node.cluster.myself().is_replica();
        !self.has_client_deadline()
            && self.data.loading.is_none()
            && !may_expire
            && !self.siblings.lent_replies.has_lent()
            && !self.process.shutdown.is_asked()
    }

    /// Time until the next deadline of the cluster state machine.
    fn time_to_cluster_tick(&self) -> Duration {
        Duration::from_millis(self.node.cluster.next_deadline().saturating_sub(self.bus_now()))
    }

    /// Whether a client waits for a deadline: a pause, a blocking command or WAIT.
    fn has_client_deadline(&self) -> bool {
        self.connections.pause.until_ms(self.now_ms).is_some()
            || self.observers.blocked.next_deadline_ms().is_some()
            || self.observers.blocked.claimers().next().is_some()
            || !self.propagation.replication.waits.is_empty()
    }

    /// The short work of each run. `since` is the time since the last run.
    fn run_short_tasks(&mut self, since: Duration) {
        let start = TscInstant::now();
        self.now_ms = clock::unix_ms();
        self.time_out_blocked();
        self.answer_waits();
        self.end_pause();
        self.end_hotkeys();
        self.run_cluster_timers();
        self.abort_lost_full_sync();
        self.reload_tls_if_due();
        // A suspended script is half a transaction, which nothing may save or move.
        let is_whole = !self.scripting.is_busy();
        if self.data.loading.is_none() && is_whole {
            self.save_if_due();
            self.begin_due_aof_rewrite();
        }
        self.limit_tracking();
        let ms = since.as_millis() as u64;
        self.telemetry.stats.sample_rates(ms, Cpu::of_thread().all_us());
        self.siblings.lent_replies.free_returned();
        self.publish_memory();
        self.telemetry.stats.note_memory(self.used_memory());
        if self.now_ms / 1000 != (self.now_ms - ms.min(self.now_ms)) / 1000 {
            // A safety net: clients are resumed when what they wait for ends. Should that ever be missed, a client
            // waits for a second and not forever.
            if self.connections.pause.until_ms(self.now_ms).is_none() {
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

    /// Closes clients that were idle for `timeout` seconds, and those that exceeded a soft output buffer limit for too
    /// long.
    fn close_idle_clients(&mut self) {
        let timeout_ms = u64::from(self.config.network.timeout) * 1000;
        let now_ms = self.now_ms;
        let (mut over, mut gone) = (Vec::new(), Vec::new());
        for client in self.connections.clients.iter_mut() {
            let idle = client.role == Role::Client
                && timeout_ms > 0
                && !client.blocked
                && now_ms.saturating_sub(client.active_ms) >= timeout_ms;
            if idle && client.is_served() {
                client.shut();
                gone.push(client.index);
            }
            if client.soft_limit_ms > 0 {
                over.push(client.index);
            }
        }
        over.into_iter().for_each(|index| self.check_output(index));
        // These clients may never send anything again, so the event loop has to be told to close them.
        gone.into_iter().for_each(|index| self.queue_flush(index));
    }

    /// Resumes clients when a pause has expired (`client::pause`).
    fn end_pause(&mut self) {
        if self.connections.pause.take_expired(self.now_ms) {
            self.update_expired_keys_mode();
            self.resume_paused();
        }
    }

    /// Resumes all clients that were held back, by a pause or because their slot or key was moving, and the
    /// requests that siblings forwarded meanwhile. Those that must still wait are held back again.
    pub fn resume_paused(&mut self) {
        let mut held = Vec::new();
        for client in self.connections.clients.iter_mut().filter(|client| client.paused) {
            client.paused = false;
            held.push(client.index);
        }
        held.into_iter().for_each(|index| self.queue_flush(index));
        self.retry_postponed_units();
        self.connections.held.retry();
    }
}
