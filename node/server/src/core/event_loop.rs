//! The event loop of a core: receives completions, runs requests and sends replies. With io_uring, that takes one system
//! call per iteration.
//!
//! Each iteration:
//!
//! - runs the tasks that are ready
//! - takes all completions, runs the pieces at its gate, and then the requests in the completions
//! - handles the messages of sibling cores, and the jobs of their cross-core transactions
//! - writes the commands of this iteration to the append-only file
//! - queues the replies, or holds them until the disk and the replicas have what they tell of
//! - enters the ring, which sends the replies and waits for more
//!
//! Every event that a core can wait for arrives in this ring, so an idle core sleeps there until something happens.

use std::cell::RefCell;
use std::iter;
use std::rc::Rc;
use std::time::Duration;

use runtime::clock::TscInstant;
use runtime::executor;
use runtime::log::warning;
use runtime::ring::{ClientRing, Completion, Op, Wait};

use crate::cluster_node::nodes_file::{finish_nodes_conf, synced_nodes_conf};
use crate::connections::sockets::{self, Acceptor, Flusher};
use crate::connections::{moves, permissions};
use crate::core::Core;
use crate::group;
use crate::process::Process;
use crate::scheduler::BACKGROUND_SLICE;
use crate::storage::aof::commit::{close_aof, commit_aof, finish_commit_sync};
use crate::{coordinator, ingress, prefetch, replication, search, shutdown, tracking};

/// Long work continues after this time at the latest, however busy the clients keep the core.
const SLICE_INTERVAL_NS: u64 = 500_000;

/// While something arrived within this time, background slices leave a gap for clients.
const RECENT_ACTIVITY_NS: u64 = 2_000_000;

/// Maximum sleep of a core without timers.
const LONGEST_SLEEP: Duration = Duration::from_secs(3600);

/// The event loop of one core, with its ring and listeners.
pub struct EventLoop {
    core: Rc<RefCell<Core>>,
    ring: ClientRing,
    acceptor: Acceptor,
    flusher: Flusher,
    /// Completions since the last iteration. Kept to reuse the allocation.
    completions: Vec<Completion>,
    /// When anything but a wake-up of a sibling last arrived.
    last_event_at: TscInstant,
    /// When long work last continued.
    slices_at: TscInstant,
}

/// Shows the siblings that this core is not stuck, and may now sleep for this long.
#[inline]
fn beat(core: &mut Core, sleep: Duration) {
    let (now_ms, serves) = (core.env.steady_ms(), !core.scripting.is_busy());
    core.mesh.pulses().beat(now_ms, sleep, serves);
}

impl EventLoop {
    /// The event loop of `core` on `ring`.
    pub fn new(core: Rc<RefCell<Core>>, ring: ClientRing) -> EventLoop {
        let (acceptor, flusher, completions) = Default::default();
        let now = TscInstant::now();
        EventLoop { core, ring, acceptor, flusher, completions, last_event_at: now, slices_at: now }
    }

    /// Serves until the process shuts down.
    pub fn run(mut self) {
        let (mut was_active, mut clients_first) = (false, false);
        let (process, index) = (self.core.borrow().env.process().clone(), self.core.borrow().env.index());
        process.coordinator_lock().threads.register(index);
        while !process.is_stopping() {
            let slices = !was_active || clients_first || self.slices_at.elapsed_ns() >= SLICE_INTERVAL_NS;
            if slices && executor::has_yielded() {
                self.slices_at = TscInstant::now();
            }
            executor::run_ready(slices);
            was_active = self.run_iteration();
            clients_first = self.core.borrow().scheduler.serves_clients_first();
            self.enter(&process);
        }
        let core = &mut *self.core.borrow_mut();
        core.leave_transactions();
        // The other cores of these pieces may have logged their shares.
        core.close_gate();
        self.acceptor.shut();
        finish_nodes_conf(core);
        close_aof(core);
        let completions: Vec<Completion> = iter::from_fn(|| self.ring.next_completion()).collect();
        sockets::end_sends(core, &mut self.ring, &completions);
        core.clients.end_tls_sessions();
    }

    /// Handles completions and messages and queues replies. Returns whether anything arrived.
    fn run_iteration(&mut self) -> bool {
        let core = self.core.clone();
        let core = &mut *core.borrow_mut();
        let (start, commands) = (TscInstant::now(), core.telemetry.commands_processed());
        core.update_clock();
        // The siblings trust the gate of a core that is not late.
        core.notice_stall();
        beat(core, Duration::ZERO);
        core.scheduler.begin_iteration(start, &core.env, commands);
        ingress::note_sent_replies(core);
        core.clients.resume_yielded();
        core.end_pause();
        permissions::update_users(core);
        if core.cluster.has_effects() {
            // No command may run between a decision of the cluster state machine and its consequences.
            core.cluster_changed();
        }
        group::keep_up(core);
        core.run_postponed();
        self.acceptor.update_listeners(core.env.process().listeners(), core.env.index(), &mut self.ring);
        let (has_events, had_messages) = self.handle_completions(core);
        sockets::continue_handshakes(core);
        let has_messages = core.handle_messages() || had_messages;
        if has_messages {
            core.scheduler.sibling_message();
        }
        replication::take_news(core);
        if core.clients.has_leaving() {
            moves::send_leaving(core, &mut self.ring);
        }
        core.attend_to_coordinator(Core::handle_messages);
        core.resume_script();
        core.run_postponed();
        search::advance(core);
        core.serve_blocked();
        core.resume_clients();
        coordinator::end_turn(core);
        search::keep_up(core);
        core.limit_memory();
        core.mesh.gates_mut().end_closure();
        if core.update_gate() | ingress::submit_pipelines(core) {
            core.run_queued_pieces();
            core.serve_blocked();
        }
        if core.tracking.has_pending_broadcasts() {
            tracking::broadcast(core);
        }
        core.clients.start_receives(&mut self.ring);
        self.commit(core);
        if !core.held_replies.waits_for_shares() {
            core.propagation.unsettled_mut().end();
        }
        core.replication.note_stored(&core.held_replies);
        search::end_iteration(core);
        // Before the replies: a client that knows of a change must find it on every core.
        core.publish_obstacles();
        ingress::resume_settled(core);
        ingress::send_deferred(core);
        self.flusher.flush(core, &mut self.ring, start, !has_events && !has_messages);
        core.stop_awaiting_shares();
        shutdown::advance(core);
        if core.clients.has_yielded() && !core.scheduler.serves_clients_first() {
            core.scheduler.keep_awake();
        }
        let commands = core.telemetry.commands_processed().saturating_sub(commands);
        if has_events || commands > 0 {
            core.scheduler.wake_cron();
        } else if has_messages {
            core.review_idle_sleep();
        }
        if has_events || has_messages || commands > 0 {
            core.telemetry.count_iteration(start.elapsed_ns(), commands);
        }
        if has_events {
            self.last_event_at = start;
        }
        has_events || has_messages
    }

    /// Passes the writes of this iteration on, and tells its replies what they must wait for.
    #[inline]
    fn commit(&mut self, core: &mut Core) {
        loop {
            group::keep_up(core);
            let pieces = core.mesh.gates().begun();
            replication::confirm_writes(core);
            replication::push_stream(core);
            core.propagation.journal_mut().hold_replies(
                &core.env,
                &core.shared.journals,
                &mut core.held_replies,
            );
            core.node.commit_nodes_conf(&mut self.ring, &mut core.held_replies);
            let offset = core.replication.offset();
            if commit_aof(core, &mut self.ring, offset) {
                replication::answer_waits(core);
                replication::report_progress(core);
            }
            // One of these steps may have been slow, or have closed the gate and so have run further commands.
            core.notice_stall();
            if !group::must_stop_serving(core) && core.mesh.gates().begun() == pieces {
                return replication::hold_replies_after_stall(core);
            }
        }
    }

    /// Handles what the ring has completed. Returns whether that was more than wake-ups, and whether messages came first.
    fn handle_completions(&mut self, core: &mut Core) -> (bool, bool) {
        let (ring, completions) = (&mut self.ring, &mut self.completions);
        completions.clear();
        completions.extend(iter::from_fn(|| ring.next_completion()));
        sockets::end_sends(core, ring, completions);
        // These requests may have been sent by clients that know of a transaction from its other cores, or of a write
        // whose notification is due to them.
        let is_behind = core.mesh.gates().has_pieces() || core.pubsub.clients() > 0;
        let has_messages = is_behind && core.handle_messages();
        core.serve_blocked();
        for batch in completions.chunks(prefetch::REQUESTS) {
            core.attend_to_coordinator(Core::handle_messages);
            // The keys of relayed requests are not read here.
            if batch.len() > 1 && core.clients.links() == 0 {
                prefetch::prefetch_received(
                    &core.cluster,
                    &core.data,
                    batch.iter().map(|completion| ring.bytes(completion)),
                );
            }
            for completion in batch {
                match completion.token.op {
                    Op::Recv => sockets::received(core, ring, completion),
                    Op::Accept => self.acceptor.accepted(core, ring, completion),
                    Op::Sync => finish_commit_sync(core, completion.token.index, completion.result),
                    Op::SyncNodes => {
                        synced_nodes_conf(core, completion.result);
                        replication::apply_kept_stream(core);
                    }
                    Op::Send | Op::Wake | Op::WakeSent | Op::Cancel | Op::Operation => {}
                }
            }
        }
        (
            completions.iter().any(|completion| !matches!(completion.token.op, Op::Wake | Op::WakeSent)),
            has_messages,
        )
    }

    /// Submits all operations and waits until there is something to do.
    fn enter(&mut self, process: &Process) {
        let mut core = self.core.borrow_mut();
        let wait = match self.time_to_wait(&mut core) {
            Duration::ZERO => Wait::No,
            limit => {
                beat(&mut core, limit);
                let (wanted, window) = core.scheduler.coalescing(&core.env);
                Wait::For { wanted, window, limit }
            }
        };
        let mut entered = Ok(());
        let mut enter = || entered = self.ring.enter(wait);
        // No command may run between a decision of the cluster state machine and its consequences.
        match wait != Wait::No
            && process.has_ingress()
            && process.core_count() > 1
            && !core.cluster.has_effects()
        {
            true => core.sleep_as_spare(process, enter),
            false => enter(),
        }
        if let Err(e) = entered {
            warning!("Entering the client ring failed: {e}");
        }
        core.mesh.end_wait();
    }

    /// How long the core may sleep if nothing arrives.
    fn time_to_wait(&self, core: &mut Core) -> Duration {
        let wishes = core.scheduler.take_wishes();
        let longest = core.mesh.longest_sleep().unwrap_or(LONGEST_SLEEP);
        if wishes.keep_awake
            || longest.is_zero()
            || core.has_work_for_clients()
            || executor::has_ready()
            || !core.mesh.announce_wait()
        {
            return Duration::ZERO;
        }
        let until_timer =
            || executor::time_to_next().unwrap_or(longest).min(longest).min(self.flusher.longest_sleep());
        match wishes.clients_first || executor::has_yielded() {
            false => until_timer(),
            // Sliced work continues at once, unless clients were active recently.
            true if wishes.clients_first && self.last_event_at.elapsed_ns() < RECENT_ACTIVITY_NS => {
                BACKGROUND_SLICE.min(until_timer())
            }
            true => Duration::ZERO,
        }
    }
}
