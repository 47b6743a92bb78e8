//! The event loop of a core: receives completions, runs requests and sends replies, with one system call per iteration.
//!
//! Each iteration:
//!
//! - runs the tasks that are ready
//! - takes all completions and runs the requests in them
//! - handles the messages of sibling cores, and the jobs of their units
//! - writes the commands of this iteration to the append-only file
//! - queues the replies
//! - enters the ring, which sends the replies and waits for more
//!
//! Every event that a core can wait for arrives in this ring, so an idle core sleeps there until something happens.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::iter;
use std::rc::Rc;
use std::time::Duration;

use runtime::clock::TscInstant;
use runtime::executor;
use runtime::log::warning;
use runtime::ring::{ClientRing, Completion, Op, Token, Wait};

use crate::client::accept::Acceptor;
use crate::client::connection::{Client, Closing, Role};
use crate::client::held_replies::ReplyGate;
use crate::client::memory_limit::HasLimiter;
use crate::cluster_node::nodes_file::HasNodesWriter;
use crate::core::Core;
use crate::exec::prefetch_batch;
use crate::scheduler::BACKGROUND_SLICE;

/// Long work continues after this time at the latest, however busy the clients keep the core.
const SLICE_INTERVAL_NS: u64 = 500_000;

/// While something arrived within this time, background slices leave a gap for clients.
const RECENT_ACTIVITY_NS: u64 = 2_000_000;

/// Maximum sleep of a core without timers.
const LONGEST_SLEEP: Duration = Duration::from_secs(3600);

/// Maximum time that a reply waits for replies of siblings to the same pipeline, in nanoseconds.
const HOLD_NS: u64 = 1_000_000;

/// The same while nothing else happens.
const HOLD_QUIET: Duration = Duration::from_micros(500);

/// Replies of more bytes are sent at once.
const HOLD_BYTES: usize = 16 * 1024;

/// The event loop of one core, with its ring and listeners.
pub struct EventLoop {
    core: Rc<RefCell<Core>>,
    ring: ClientRing,
    listeners: Acceptor,
    /// Completions since the last iteration. Kept to reuse the allocation.
    completions: Vec<Completion>,
    /// When anything but a wake-up of a sibling last arrived.
    last_event_at: TscInstant,
    /// When long work last continued.
    slices_at: TscInstant,
    /// Clients whose replies wait for siblings' replies to the same pipeline, and since when.
    held: VecDeque<(u32, TscInstant)>,
}

impl EventLoop {
    /// The event loop of `core` on `ring`.
    pub fn new(core: Rc<RefCell<Core>>, ring: ClientRing) -> EventLoop {
        let (listeners, completions, held) = Default::default();
        let now = TscInstant::now();
        EventLoop { core, ring, listeners, completions, last_event_at: now, slices_at: now, held }
    }

    /// Serves until the process shuts down.
    pub fn run(mut self) {
        let (mut has_news, mut paced) = (false, false);
        let (process, index) = (self.core.borrow().env.process().clone(), self.core.borrow().env.index());
        process.lead.threads.register(index);
        while !process.is_stopping() {
            let slices = !has_news || paced || self.slices_at.elapsed_ns() >= SLICE_INTERVAL_NS;
            if slices && executor::has_yielded() {
                self.slices_at = TscInstant::now();
            }
            executor::run_ready(slices);
            has_news = self.run_iteration();
            paced = self.core.borrow().scheduler.serve_clients_next;
            self.enter();
        }
        self.core.borrow_mut().leave_units();
        self.listeners.shut();
        self.core.borrow_mut().nodes_writer().finish_nodes_conf();
        self.core.borrow_mut().finish_aof();
        self.end_tls_sessions();
    }

    /// Tells TLS clients that the end of their connections is meant.
    fn end_tls_sessions(&mut self) {
        let core = self.core.clone();
        let mut core = core.borrow_mut();
        let completions: Vec<Completion> = iter::from_fn(|| self.ring.next_completion()).collect();
        self.end_sends(&mut core, &completions);
        core.clients.table.iter_mut().filter(|client| client.secure.is_some()).for_each(Client::shut);
    }

    /// Handles completions and messages and queues replies. Returns whether anything arrived.
    fn run_iteration(&mut self) -> bool {
        let core = self.core.clone();
        let mut core = core.borrow_mut();
        let (start, commands) = (TscInstant::now(), core.telemetry.stats.commands);
        core.env.update_clock();
        core.scheduler.started = start;
        core.update_coalescing();
        core.clients.resume_yielded();
        core.update_users();
        if core.cluster.has_effects() {
            // No command may run between a decision of the cluster state machine and its consequences.
            core.cluster_changed();
        }
        core.run_held();
        self.listeners.update_listeners(&core.env.process().listeners, core.env.index(), &mut self.ring);
        let mut completions = std::mem::take(&mut self.completions);
        completions.extend(iter::from_fn(|| self.ring.next_completion()));
        let events = completions.iter().filter(|c| !matches!(c.token.op, Op::Wake | Op::WakeSent)).count();
        self.end_sends(&mut core, &completions);
        for batch in completions.chunks(prefetch_batch::REQUESTS) {
            core.attend_to_leader();
            if batch.len() > 1 {
                core.prefetch_received(batch.iter().map(|completion| self.ring.bytes(completion)));
            }
            batch.iter().for_each(|completion| self.handle(&mut core, completion));
        }
        completions.clear();
        self.completions = completions;
        let messages = core.handle_messages();
        if messages {
            core.scheduler.coalescer.sibling_message();
        }
        core.attend_to_leader();
        core.resume_script();
        core.run_held();
        core.serve_blocked();
        core.resume_clients();
        if core.tracking.has_news() {
            core.broadcast();
        }
        self.start_receiving(&mut core);
        core.push_stream();
        core.nodes_writer().fsync_nodes_conf(&mut self.ring);
        let gate = core.commit(&mut self.ring);
        let gate = core.node.nodes_file.restrict_replies(gate);
        // Before the replies: a client that knows of a change must find it on every core.
        core.publish_obstacles();
        self.flush(&mut core, gate, start);
        self.release_delayed_replies(&mut core, gate, events == 0 && !messages);
        core.send_messages(&mut self.ring, gate);
        core.advance_shutdown();
        // Clients that yielded continue in the next iteration, so the loop must not sleep.
        core.scheduler.has_background_work |=
            !core.clients.yielded.is_empty() && !core.scheduler.serve_clients_next;
        let commands = core.telemetry.stats.commands.saturating_sub(commands);
        if events > 0 || messages || commands > 0 {
            if events > 0 || commands > 0 {
                core.scheduler.idle_sleep.wake();
            }
            core.telemetry.stats.loop_stats.count_iteration(start.elapsed_ns(), commands);
        }
        if events > 0 {
            self.last_event_at = start;
        }
        events > 0 || messages
    }

    fn handle(&mut self, core: &mut Core, completion: &Completion) {
        match completion.token.op {
            Op::Recv => self.received(core, completion),
            Op::Send => {} // Handled in `end_sends`.
            Op::Accept => self.listeners.accepted(core, &mut self.ring, completion),
            Op::Sync => core.finish_aof_sync(completion.token.index, completion.result, &mut self.ring),
            Op::SyncNodes => {
                core.nodes_writer().synced_nodes_conf(completion.result);
                core.release_waiting();
            }
            Op::Wake | Op::WakeSent | Op::Cancel | Op::Operation => {}
        }
    }

    fn received(&mut self, core: &mut Core, completion: &Completion) {
        let token = completion.token;
        let Some(mut client) = core.clients.table.take(token.index, token.generation) else {
            return self.ring.release(completion);
        };
        client.receiving = completion.more;
        if completion.result > 0 {
            core.telemetry.stats.reads += 1;
            core.ensure_reply_buffer(&mut client);
            match client.secure.take() {
                None => core.receive(&mut client, self.ring.bytes(completion)),
                Some(secure) => core.receive_secure(&mut client, secure, self.ring.bytes(completion)),
            }
            self.ring.release(completion);
            if !client.recv_paused && core.has_read_enough(&client) {
                client.recv_paused = true;
                if completion.more {
                    self.ring.cancel_recv(token);
                }
            }
            if !completion.more && client.closing != Closing::Now && !client.recv_paused {
                self.arm_recv(&mut client);
            }
        } else if matches!(-completion.result, libc::ENOBUFS | libc::ECANCELED)
            && client.closing != Closing::Now
        {
            // Either the receive was cancelled to pause the client, or all receive buffers were in use. They are free
            // again by now. The master, or a client in the middle of a long request, may have used them all and would do
            // so again, so it comes after the others.
            match client.recv_paused {
                true => {}
                false if client.input.is_some() || client.role == Role::Master => {
                    core.clients.recv_rearm.push(client.index)
                }
                false => self.arm_recv(&mut client),
            }
        } else if completion.result == 0 {
            core.peer_closed(&mut client);
        } else {
            client.shut();
        }
        put_back(core, client);
    }

    /// Starts to receive from connections that the core opened itself, or that were put behind others.
    fn start_receiving(&mut self, core: &mut Core) {
        while let Some(index) = core.clients.recv_rearm.pop() {
            if let Some(client) = core.clients.table.get(index) {
                self.arm_recv(client);
            }
        }
    }

    fn arm_recv(&mut self, client: &mut Client) {
        client.receiving = true;
        self.ring.recv(client.token(Op::Recv), client.fd());
    }

    /// Handles completed sends before anything else looks at the clients' pending output.
    fn end_sends(&mut self, core: &mut Core, completions: &[Completion]) {
        for completion in completions.iter().filter(|completion| completion.token.op == Op::Send) {
            self.sent(core, completion.token, completion.result);
        }
        while let Some(token) = self.ring.next_sent() {
            let sent =
                core.clients.table.get(token.index).filter(|client| client.generation == token.generation);
            if let Some(bytes) = sent.and_then(|client| client.sent_at_once()) {
                self.sent(core, token, bytes as i32);
            }
        }
    }

    fn sent(&mut self, core: &mut Core, token: Token, result: i32) {
        let Some(mut client) = core.clients.table.take(token.index, token.generation) else { return };
        core.telemetry.stats.writes += 1;
        let bytes = result.max(0) as u64;
        core.telemetry.stats.net_output_bytes += bytes;
        if client.role == Role::Replica {
            core.telemetry.stats.net_repl_output_bytes += bytes;
        }
        if let Some(buffer) = client.finish_send(result, &mut self.ring) {
            core.give_buffer(buffer);
        }
        core.count_client(&mut client);
        if client.role == Role::Replica {
            core.replica_send_done(&client);
            return put_back(core, client);
        }
        // There is more to do: replies written meanwhile, or closing the connection after the last byte.
        if client.has_to_send() || client.closing != Closing::No {
            put_back(core, client);
        } else {
            core.clients.table.put(client);
        }
    }

    /// Holds back the replies of `client` while siblings run further commands of its pipeline. Their replies usually
    /// arrive soon, and one send costs less than two.
    fn hold_replies(&mut self, client: &Client, now: TscInstant) -> bool {
        let waits = client.reply_queue.is_some() && !client.awaits_sibling && client.closing == Closing::No;
        if !waits || client.ready().len() > HOLD_BYTES {
            return false;
        }
        if client.has_to_send() {
            self.held.push_back((client.index, now));
        }
        true
    }

    /// Sends replies that were held back for too long; all of them if `all`, because nothing arrived.
    fn release_delayed_replies(&mut self, core: &mut Core, gate: ReplyGate, all: bool) {
        while let Some((index, since)) = self.held.front() {
            if !all && since.elapsed_ns() < HOLD_NS {
                return;
            }
            let index = *index;
            self.held.pop_front();
            self.start_send(core, index, gate);
        }
    }

    /// Sends the replies of a client, or lets them wait for fsync, as `gate` demands.
    fn start_send(&mut self, core: &mut Core, index: u32, gate: ReplyGate) {
        let Some(client) = core.clients.table.get(index) else { return };
        let gate =
            if core.node.nodes_file.has_saved(client.awaited_save) { gate } else { ReplyGate::AfterNextSync };
        match gate {
            ReplyGate::SendNow => client.start_send(&mut self.ring),
            ReplyGate::AfterThisSync if client.park_reply() => core.held_replies.park(index),
            ReplyGate::AfterThisSync | ReplyGate::AfterNextSync => core.held_replies.wait(client),
        }
    }

    /// Sends the replies of all clients in the flush queue, as `gate` allows, and frees closed clients.
    fn flush(&mut self, core: &mut Core, gate: ReplyGate, now: TscInstant) {
        let mut outbox = std::mem::take(&mut core.clients.flush_queue);
        for index in outbox.drain(..) {
            let Some(client) = core.clients.table.get(index) else { continue };
            // It was queued after `resume_clients`, and its requests may have been waiting for that.
            if std::mem::take(&mut client.queued) && client.input.is_some() {
                core.queue_flush(index);
            }
            core.check_output(index);
            let Some(client) = core.clients.table.get(index) else { continue };
            // The replication stream acknowledges nothing, so it need not wait for fsync.
            let is_replica = client.role == Role::Replica;
            if is_replica {
                core.fill_replica(index);
            }
            let gate = if is_replica { ReplyGate::SendNow } else { gate };
            let Some(client) = core.clients.table.get(index) else { continue };
            if self.hold_replies(client, now) {
                continue;
            }
            self.start_send(core, index, gate);
            let Some(client) = core.clients.table.get(index) else { continue };
            if client.closing == Closing::AfterReply && client.is_answered() {
                match client.end_tls() {
                    true => self.start_send(core, index, ReplyGate::SendNow),
                    false => client.shut(),
                }
            }
            let Some(client) = core.clients.table.get(index) else { continue };
            if client.closing == Closing::Now && client.has_no_pending_io() {
                if client.free_some_replies() {
                    core.queue_flush(index);
                    core.scheduler.has_background_work = true;
                    continue;
                }
                let generation = client.generation;
                if client.role == Role::Master {
                    core.finish_kept_stream();
                }
                if let Some(client) = core.clients.table.take(index, generation) {
                    core.forget_client(client);
                }
            }
        }
        core.limiter().evict_clients();
        // Eviction may have queued other clients meanwhile.
        outbox.append(&mut core.clients.flush_queue);
        core.clients.flush_queue = outbox;
    }

    /// Submits all operations and waits until there is something to do.
    fn enter(&mut self) {
        let mut core = self.core.borrow_mut();
        let wait = match self.time_to_wait(&mut core) {
            Duration::ZERO => Wait::No,
            limit => Wait::For {
                wanted: core.scheduler.coalescer.expected(),
                window: core.scheduler.coalescer.window_us(core.env.config().network.coalesce_usec),
                limit,
            },
        };
        if let Err(e) = self.ring.enter(wait) {
            warning!("Entering the client ring failed: {e}");
        }
        core.mesh.end_wait();
    }

    /// How long the core may sleep if nothing arrives.
    fn time_to_wait(&self, core: &mut Core) -> Duration {
        let (busy, paced) = (
            std::mem::take(&mut core.scheduler.has_background_work),
            std::mem::take(&mut core.scheduler.serve_clients_next),
        );
        if busy || core.has_work_for_clients() || executor::has_ready() || !core.mesh.announce_wait() {
            return Duration::ZERO;
        }
        let until_timer = || {
            let next = executor::time_to_next().unwrap_or(LONGEST_SLEEP);
            // Held replies are sent after an iteration in which nothing arrived.
            if self.held.is_empty() { next } else { next.min(HOLD_QUIET) }
        };
        match paced || executor::has_yielded() {
            false => until_timer(),
            // Sliced work continues at once, unless clients were active recently.
            true if paced && self.last_event_at.elapsed_ns() < RECENT_ACTIVITY_NS => {
                BACKGROUND_SLICE.min(until_timer())
            }
            true => Duration::ZERO,
        }
    }
}

/// Returns a client to the table and queues it for flushing.
fn put_back(core: &mut Core, mut client: Box<Client>) {
    let index = client.index;
    core.count_client(&mut client);
    if !client.queued {
        client.queued = true;
        core.clients.flush_queue.push(index);
    }
    core.clients.table.put(client);
}
