//! The background task of a core: active expiry, lazy freeing, checks of memory, timeouts, the end of pauses, and the
//! timers of the cluster.
//!
//! It wakes up several times a second. Long work is split into time slices, between which the event loop serves
//! clients.

use std::cell::RefCell;
use std::future::poll_fn;
use std::rc::Rc;
use std::time::{Duration, Instant};

use runtime::clock::TscInstant;
use runtime::executor;
use store::Keyspace;

use crate::connections::limits;
use crate::core::{Core, tls_reload};
use crate::scheduler::INTERVAL;
use crate::writes::expiry::{expire, free};
use crate::{blocking, defrag, eviction, migration, replication, storage, tracking, writes};

const SHORT_INTERVAL: Duration = Duration::from_millis(10);

/// A longer time between two runs is a stall of this core.
const STALL: Duration = Duration::from_secs(1);

/// Runs the background work of a core until the process shuts down.
pub async fn run(core: Rc<RefCell<Core>>) {
    let (mut last, mut commands) = (Instant::now(), 0);
    let process = core.borrow().env.process().clone();
    while !process.is_stopping() {
        let start = Instant::now();
        if !core.borrow().scheduler.is_cron_paused() {
            core.borrow_mut().run_short_tasks(last.elapsed());
            expire(&core, start).await;
            free(&core).await;
            if !core.borrow().loading.is_loading() {
                defrag::start_if_due(&mut core.borrow_mut());
            }
        }
        last = start;
        let (interval, is_quiet) = {
            let core = core.borrow();
            let before = std::mem::replace(&mut commands, core.telemetry.commands_processed());
            let interval = if core.has_client_deadline() { SHORT_INTERVAL } else { INTERVAL };
            (interval.saturating_sub(start.elapsed()), commands == before && core.is_quiet())
        };
        let to_tick = core.borrow().time_to_cluster_tick().max(SHORT_INTERVAL);
        let to_timeout = core.borrow().blocked.time_to_timeout(core.borrow().env.now_ms());
        let time = if is_quiet { to_tick.min(to_timeout) } else { interval.min(to_tick) };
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
        let may_expire = self.data.keys().any(Keyspace::may_expire) && !self.cluster.myself().is_replica();
        !self.has_client_deadline()
            && !self.loading.is_loading()
            && !may_expire
            && !self.pause.is_throttled()
            && self.replication.waits().is_empty()
            && !self.replication.awaits_confirmation()
            && !self.ingress.has_lent_replies()
            && !self.coordinator.has_waiting_clients()
            && !self.shared.shutdown.is_requested()
    }

    /// Wakes this task if the messages of siblings have given it work. A request that blocks does not count as a command yet.
    #[inline]
    pub(super) fn review_idle_sleep(&mut self) {
        if self.scheduler.idle_sleep().is_asleep() {
            let left = if self.is_quiet() {
                self.blocked.time_to_timeout(self.env.now_ms())
            } else {
                Duration::ZERO
            };
            let left_ms = u64::try_from(left.as_millis()).unwrap_or(u64::MAX);
            self.scheduler.wake_cron_before(self.env.bus_now().saturating_add(left_ms));
        }
    }

    /// Time until the next deadline of the cluster state machine.
    fn time_to_cluster_tick(&self) -> Duration {
        Duration::from_millis(self.cluster.next_deadline().saturating_sub(self.env.bus_now()))
    }

    /// Whether a client waits for the end of a pause, a step of a slot move, or a timeout that is near.
    fn has_client_deadline(&self) -> bool {
        self.pause.is_on()
            || self.blocked.time_to_timeout(self.env.now_ms()) <= INTERVAL
            || self.blocked.claimers().next().is_some()
            || self.replication.waits().iter().any(|wait| wait.is_urgent(self.env.steady_ms()))
    }

    /// The short work of each run. `since` is the time since the last run.
    pub fn run_short_tasks(&mut self, since: Duration) {
        let start = TscInstant::now();
        self.update_clock();
        blocking::time_out_blocked(self);
        replication::answer_waits(self);
        self.end_pause();
        // The cores of a suspended script count as late, and paused clients would get BUSY.
        let may_retry = !self.scripting.is_busy() || self.coordinator.has_waiting_clients();
        if self.coordinator.take_timeout()
            | (may_retry && self.mesh.pulses().is_any_late(self.env.steady_ms()))
        {
            self.do_without_messages();
        }
        storage::sync_for_stalled_cores(self);
        self.telemetry.stop_hot_keys_if_due(&self.env);
        self.run_cluster_timers();
        replication::abort_lost_full_sync(self);
        let is_loading = self.loading.is_loading();
        tls_reload::reload_if_due(self, is_loading);
        // A suspended script is half a transaction, which nothing may save or move.
        if !is_loading && !self.scripting.is_busy() {
            storage::save_if_due(self);
        }
        // While the save waited for the other cores, a script of theirs may have been suspended.
        let is_whole = !self.scripting.is_busy();
        if !self.loading.is_loading() && is_whole {
            storage::begin_due_aof_rewrite(self);
        }
        if self.env.index() == 0 {
            storage::renew_offset(self, self.env.config().replication.repl_backlog_size / 16);
        }
        crate::definitions::review(self);
        crate::definitions::indexes::tend(self);
        tracking::limit_tracking(self);
        let ms = since.as_millis() as u64;
        self.telemetry.sample_rates(ms);
        self.clients.judge_load(&self.env, self.telemetry.busy_share());
        self.ingress.free_returned_replies();
        eviction::check_memory(self);
        self.telemetry.note_memory(eviction::used_memory(&self.env));
        if self.env.steady_ms() / 1000 != (self.env.steady_ms() - ms.min(self.env.steady_ms())) / 1000 {
            // A safety net: clients are resumed when what they wait for ends. Should that ever be missed, a client
            // waits for a second and not forever.
            if !self.pause.is_on() {
                self.resume_paused();
            }
            // After a stall, the requests that clients have sent meanwhile are still unread.
            if since < STALL {
                limits::close_idle_clients(self);
            }
            self.clients.count_shared_pushes();
            self.clients.free_spare_buffers();
            self.mesh.shrink();
            self.data.keys_mut().shrink_all();
            self.migration.close_idle_connections(self.env.steady_ms());
            if is_whole {
                if let Some(since) = self.node.promoted_at().filter(|_| !self.pause.is_on()) {
                    let importing = self.migration.importing_slots().collect();
                    if writes::delete_unowned_keys(self, since, &importing) {
                        self.node.forget_promotion();
                    }
                }
                migration::fail_silent_imports(self);
                migration::balance_slots(self);
            }
            replication::cron(self);
        }
        self.telemetry.count_cron_run(start.elapsed_ns());
    }

    /// A core sends its messages and wake-ups at the end of its iteration. If it stalls before that, they must not keep
    /// requests waiting that need nothing else of it.
    fn do_without_messages(&mut self) {
        crate::coordinator::accept_turn(self);
        self.mesh.wake_for_pieces();
        self.resume_paused();
    }

    /// Resumes clients when a pause has expired (`client::pause`).
    #[inline]
    pub(super) fn end_pause(&mut self) {
        if self.pause.is_on() && self.pause.take_expired(self.env.bus_now()) {
            self.update_expired_keys_mode();
            self.resume_paused();
        }
    }
}

/// Sleeps for `time`, or until [`Scheduler::wake_cron`](crate::scheduler::Scheduler::wake_cron).
async fn idle_sleep(core: &RefCell<Core>, time: Duration) {
    let until_ms = core.borrow().env.bus_now() + time.as_millis() as u64;
    core.borrow_mut().scheduler.idle_sleep().set_end(until_ms);
    let mut is_asleep = false;
    let woken = poll_fn(|context| core.borrow_mut().scheduler.idle_sleep().poll(&mut is_asleep, context));
    executor::with_timeout(time, woken).await;
    core.borrow_mut().scheduler.idle_sleep().finish();
}
