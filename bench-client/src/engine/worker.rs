//! One thread of the load: the path of a request from the schedule to a connection.
//!
//! The schedule gives a request number, the workload creates the request, and the slot map determines the node. A lane
//! of that node with room takes the request; otherwise it waits in the node's queue. A closed loop creates requests
//! only when a lane has room. Those for other nodes go into their queues, so that the distribution of keys does not
//! depend on the speed of each node. Replies are handled in [`super::replies`].
//!
//! Periodic work (timeouts, connections, the slot map) is in [`super::periodic`].
//!
//! The loop does as much as possible between two system calls; each call submits a whole batch.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::time::Duration;

use super::clients::Clients;
use super::cpu_usage::{CpuMeter, sharpen_timers};
use super::lane::{InFlight, Lane, Node, Pending, State};
use super::retry::Retries;
use super::schedule::Schedule;
use super::{Load, Run};
use crate::encode::encode_command;
use crate::ledger::Ledger;
use crate::process::pin;
use crate::random::mix;
use crate::reply::Reply;
use crate::ring::{Event, Gather, Ring};
use crate::stats::Tick;
use crate::topology::{Map, NO_OWNER};

/// Interval between two ticks, in nanoseconds.
pub const TICK_NS: u64 = 1_000_000_000;
/// Interval of the periodic work, in nanoseconds.
pub(super) const CARE_NS: u64 = 5_000_000;
/// Delay before a lane reconnects, in nanoseconds.
const RECONNECT_NS: u64 = 50_000_000;
/// Number of operations submitted together. With more, the first would wait too long for the last.
const BATCH: usize = 32;
/// Maximum queue length of a node in a closed loop. When it is reached, the thread waits for the slow node.
const QUEUE_CLOSED: usize = 4096;
/// Capacity of a node's queue in an open loop, in seconds of the schedule. Further requests are dropped.
const QUEUE_OPEN_S: f64 = 10.0;
/// Upper limit of that capacity, at any rate.
const QUEUE_OPEN_MAX: usize = 2_000_000;
/// A closed loop wakes up when one in [`GATHER_SHARE`] of its connections has a reply, but waits for at most
/// [`GATHER_MAX`] replies.
const GATHER_SHARE: usize = 4;
const GATHER_MAX: usize = 32;
/// It waits for them at most for the measured latency divided by [`GATHER_LATENCY_SHARE`], and at most for
/// [`GATHER_NS_MAX`] nanoseconds.
const GATHER_LATENCY_SHARE: u64 = 8;
const GATHER_NS_MAX: u64 = 200_000;
/// Smoothing of the measured latency: each new value has a weight of one in this many.
const LATENCY_FOLLOWS: u64 = 16;
/// Maximum number of requests created before replies are processed again.
const OFFERS_MAX: usize = 4096;
/// How long a thread may create requests without a pause and still be behind its schedule.
const BEHIND_NS_MAX: u64 = 2_000_000_000;
/// Number of lanes reserved for nodes that join during the run.
const SPARE_LANES: usize = 1024;

pub struct Worker<'a> {
    pub(super) run: &'a Run,
    pub(super) ring: Ring,
    pub(super) lanes: Vec<Lane>,
    pub(super) nodes: Vec<Node>,
    pub(super) map: Arc<Map>,
    pub(super) version: u64,
    pub(super) tick: Tick,
    /// Requests of the warm-up that ended after it. They are in no figure.
    pub(super) left_over: Tick,
    next_tick: u64,
    pub(super) now: u64,
    /// Requests waiting for a retry.
    pub(super) retries: Retries,
    /// The clients of a replay.
    pub(super) clients: Clients,
    /// For each slot range: the time of the last success, and whether a request has failed since.
    pub(super) range_state: Vec<(u64, bool)>,
    /// The ledger of verify mode.
    pub(super) ledger: Option<Ledger>,
    pub(super) schedule: Schedule,
    pub(super) in_flight: usize,
    wake: Vec<u16>,
    replies: Vec<Reply>,
    scratch: Vec<u8>,
    pub(super) watch: CpuMeter,
    pub(super) ticks: Sender<Tick>,
    pub(super) thread: usize,
    pub(super) next_care: u64,
    /// When to stop waiting for replies after the last request was sent.
    pub(super) give_up: Option<u64>,
    /// Moving average of the latency, in nanoseconds.
    latency_ns: u64,
    /// Since when an open loop has been creating requests without a pause to catch up with its schedule.
    behind_since: Option<u64>,
    pub(super) queue_max: usize,
    /// Whether a closed loop must not create requests until the queues of the nodes are shorter.
    pub(super) blocked: bool,
}

impl<'a> Worker<'a> {
    pub fn new(run: &'a Run, thread: usize, ticks: Sender<Tick>) -> io::Result<Worker<'a>> {
        let map = run.topology.map();
        if let Some(&cpu) = run.load.cpus.get(thread % run.load.cpus.len().max(1))
            && !pin(&[cpu])
        {
            return Err(io::Error::other(format!("cannot run on CPU {cpu}")));
        }
        sharpen_timers();
        let queue_max = match run.load.rate {
            Some(rate) => {
                let due = rate / run.load.threads as f64 * QUEUE_OPEN_S;
                (due as usize).clamp(QUEUE_CLOSED, QUEUE_OPEN_MAX)
            }
            None => QUEUE_CLOSED,
        };
        let mut worker = Worker {
            ring: Ring::new(
                run.load.connections + usize::from(run.workload.subscribers.count) + SPARE_LANES,
            )?,
            version: run.topology.version(),
            tick: Tick::new(thread, run.now_ns(), run.workload.commands.len(), run.ranges.len()),
            left_over: Tick::new(thread, 0, run.workload.commands.len(), run.ranges.len()),
            next_tick: TICK_NS,
            now: run.now_ns(),
            range_state: vec![(run.now_ns(), false); run.ranges.len()],
            ledger: run
                .workload
                .verify_threads
                .map(|_| Ledger::new(thread, run.load.threads, run.workload.keys.count())),
            schedule: run.schedule(thread),
            watch: CpuMeter::start(),
            lanes: Vec::new(),
            nodes: Vec::new(),
            retries: Retries::default(),
            clients: Clients::new(
                run.workload.recording.as_ref().map_or(0, |r| r.clients.div_ceil(run.load.threads)),
            ),
            in_flight: 0,
            wake: Vec::new(),
            replies: Vec::new(),
            scratch: Vec::new(),
            next_care: 0,
            give_up: None,
            latency_ns: 0,
            behind_since: None,
            run,
            map,
            thread,
            ticks,
            queue_max,
            blocked: false,
        };
        worker.open_lanes();
        worker.open_subscribers();
        Ok(worker)
    }

    pub fn run(mut self) -> io::Result<()> {
        self.connect_all()?;
        loop {
            self.look_at_clock();
            if self.now >= self.next_care {
                self.run_periodic()?;
            }
            self.offer_due()?;
            self.wake_nodes();
            if self.is_done() {
                break;
            }
            let limit = self.idle_limit();
            self.ring.wait(limit, self.replies_to_wait_for())?;
            self.look_at_clock();
            while let Some(event) = self.ring.next_event() {
                self.handle(event);
                if self.ring.queued() >= BATCH {
                    self.ring.submit()?;
                    self.look_at_clock();
                }
            }
        }
        self.finish();
        Ok(())
    }

    /// Updates the clock. A new tick starts exactly at each full second, so that the warm-up can be separated exactly.
    fn look_at_clock(&mut self) {
        self.now = self.run.now_ns();
        if self.now >= self.next_tick {
            self.next_tick = (self.now / TICK_NS + 1) * TICK_NS;
            self.send_tick();
        }
    }

    pub(super) fn load(&self) -> &'a Load {
        &self.run.load
    }

    pub(super) fn open_loop(&self) -> bool {
        self.load().rate.is_some()
    }

    /// How many replies to wait for before waking up. A thread that wakes up for each reply spends most of its time on
    /// that, and in a closed loop with many connections the next replies arrive soon. The delay adds only a small part
    /// to the latency, and the server stays busy as long as it has other requests. An open loop wakes up at once,
    /// because a delay would distort its measurement.
    fn replies_to_wait_for(&self) -> Gather {
        let answers =
            if self.open_loop() { 1 } else { (self.lanes.len() / GATHER_SHARE).clamp(1, GATHER_MAX) };
        let limit_ns = (self.latency_ns / GATHER_LATENCY_SHARE).min(GATHER_NS_MAX);
        Gather { answers, limit: Duration::from_nanos(limit_ns) }
    }

    /// Updates the average latency.
    pub(super) fn follow_latency(&mut self, latency_ns: u64) {
        self.latency_ns = (self.latency_ns * (LATENCY_FOLLOWS - 1) + latency_ns) / LATENCY_FOLLOWS;
    }

    /// How long to wait if nothing completes.
    fn idle_limit(&self) -> Duration {
        let may_draw = !self.schedule.is_over(self.now) && self.clients.has_room();
        let due = self.schedule.due_ns().filter(|_| may_draw);
        let until = due.unwrap_or(u64::MAX).min(self.next_care);
        Duration::from_nanos(until.saturating_sub(self.now))
    }

    pub(super) fn handle(&mut self, event: Event) {
        match event {
            Event::Connected(lane) => self.connected(lane),
            Event::Received(lane, filled) => {
                let mut replies = std::mem::take(&mut self.replies);
                let state = &mut self.lanes[lane as usize];
                let bytes = self.ring.bytes(&filled);
                let (node, len) = (state.node, bytes.len() as u64);
                let understood = state.receive(bytes, &mut replies);
                self.ring.recycle(filled);
                self.tick.counts(node).bytes_in += len;
                for reply in replies.drain(..) {
                    self.answer(lane, reply);
                }
                self.replies = replies;
                match understood {
                    Ok(()) if self.is_secured(lane) => self.authenticate(lane),
                    Ok(()) => self.fill(lane),
                    Err(why) => self.break_lane(lane, why),
                }
            }
            Event::Sent(lane, buffer) => {
                let state = &mut self.lanes[lane as usize];
                state.spare = buffer;
                state.sending = false;
                self.flush(lane);
            }
            Event::Broken(lane) => self.break_lane(lane, ""),
            Event::Closed(lane) => self.lanes[lane as usize].state = State::Down(self.now + RECONNECT_NS),
        }
    }

    /// Fills the pipeline of `lane`.
    pub(super) fn fill(&mut self, lane: u32) {
        let state = &self.lanes[lane as usize];
        if let Some(client) = state.client {
            self.send_ready(client);
            return self.flush(lane);
        }
        let (node, pipeline) = (state.node, self.load().pipeline);
        // A closed loop sends its pipeline as a whole and waits for all replies. A sliding window would degrade into
        // ever smaller writes.
        let wait_for_rest = !self.open_loop() && !state.flights.is_empty() && !state.out_is_greeting();
        if state.state == State::Up && !wait_for_rest && !state.is_subscriber {
            while self.lanes[lane as usize].flights.len() < pipeline {
                let Some(pending) = self.next_for(node) else {
                    self.list_idle(lane);
                    break;
                };
                self.put(lane, pending);
            }
        }
        self.flush(lane);
    }

    pub(super) fn list_idle(&mut self, lane: u32) {
        let state = &mut self.lanes[lane as usize];
        if !state.listed {
            state.listed = true;
            self.nodes[usize::from(state.node)].idle.push(lane);
        }
    }

    /// The next request for `node`: a queued one, or in a closed loop a new one.
    fn next_for(&mut self, node: u16) -> Option<Pending> {
        let has_ended = !self.open_loop() && self.schedule.ended_by_time(self.now).is_some();
        let queue = &mut self.nodes[usize::from(node)].queue;
        if has_ended {
            // A closed loop has only created these ahead. Redirected requests were sent in time, and are finished.
            queue.retain(|pending| pending.attempts > 0);
        }
        if let Some(pending) = queue.pop_front() {
            return Some(pending);
        }
        while !self.open_loop() && !self.blocked {
            let pending = self.draw()?;
            let target = self.route(&pending);
            if target == node {
                return Some(pending);
            }
            self.enqueue(target, pending);
        }
        None
    }

    fn draw(&mut self) -> Option<Pending> {
        if !self.run.has_begun() {
            return None;
        }
        let (number, intended_ns) = self.schedule.take(self.now)?;
        let mut draw = self.run.workload.draw(self.load().seed, number);
        if self.map.cluster || self.ledger.is_some() {
            self.run.workload.place(&mut draw, &mut self.scratch);
        }
        Some(Pending::new(draw, intended_ns))
    }

    /// The node for a request according to the current map. [`NO_OWNER`] if its slot has no owner.
    pub(super) fn route(&self, pending: &Pending) -> u16 {
        if !self.map.cluster {
            return 0;
        }
        let draw = &pending.draw;
        let owner = match draw.slot {
            Some(slot) => self.map.owners[usize::from(slot)],
            None => self.map.owners[(mix(draw.number) % self.map.owners.len() as u64) as usize],
        };
        let share = self.run.workload.replica_share;
        if share == 0.0 || owner == NO_OWNER || pending.attempts > 0 {
            return owner;
        }
        let reads = self.run.workload.commands[usize::from(draw.command)].reads;
        let replicas = &self.map.replicas[usize::from(owner)];
        let dice = mix(draw.number ^ self.load().seed);
        if reads && !replicas.is_empty() && (dice >> 32) as f64 / ((1u64 << 32) as f64) < share {
            return replicas[dice as u32 as usize % replicas.len()];
        }
        owner
    }

    /// Queues a request for `node` and wakes up an idle lane for it. If the queue is full, an open loop drops the
    /// request, and a closed loop stops creating new ones.
    pub(super) fn enqueue(&mut self, node: u16, mut pending: Pending) {
        if let Some(client) = pending.draw.client {
            return self.queue_for(client, node, pending);
        }
        if node == NO_OWNER {
            self.range_failed(&mut pending);
            pending.why = "slot-without-owner";
            return self.retry_later(pending);
        }
        self.know_node(node);
        if self.nodes[usize::from(node)].lost {
            self.range_failed(&mut pending);
        }
        let queue = &mut self.nodes[usize::from(node)].queue;
        if queue.len() >= self.queue_max && self.run.load.rate.is_some() {
            return self.drop_unanswered(node, &mut pending);
        }
        queue.push_back(pending);
        self.blocked |= queue.len() >= self.queue_max;
        self.wake.push(node);
    }

    /// Routes a request again after a delay.
    pub(super) fn retry_later(&mut self, mut pending: Pending) {
        if self.retries.len() >= self.retries_max() && self.open_loop() {
            return self.drop_unanswered(0, &mut pending);
        }
        (pending.asking, pending.hops) = (false, 0);
        let deadline = pending.intended_ns + self.load().timeout.as_nanos() as u64;
        self.retries.push(self.now, deadline, pending);
        self.blocked |= self.retries.len() >= self.retries_max();
    }

    /// Maximum number of requests waiting for a retry. In a closed loop it is the number of requests that its
    /// connections can have in flight.
    pub(super) fn retries_max(&self) -> usize {
        if self.open_loop() { self.queue_max } else { self.lanes.len() * self.load().pipeline }
    }

    fn wake_nodes(&mut self) {
        while let Some(node) = self.wake.pop() {
            while !self.nodes[usize::from(node)].queue.is_empty() {
                let Some(lane) = self.nodes[usize::from(node)].idle.pop() else { break };
                self.lanes[lane as usize].listed = false;
                self.fill(lane);
            }
        }
    }

    /// Appends a request to the output of a lane.
    pub(super) fn put(&mut self, lane: u32, mut pending: Pending) {
        if !self.note_in_ledger(&mut pending) {
            return;
        }
        let node = self.write(lane, &mut pending);
        if pending.attempts == 0 {
            self.retries.note_fresh();
        } else {
            self.tick_of(&pending).counts(node).retried += 1;
        }
        let state = &mut self.lanes[lane as usize];
        let (key, number, writes) = (pending.draw.key, pending.draw.number, pending.draw.command == 0);
        state.flights.push_back(InFlight::Request(pending, self.now));
        self.in_flight += 1;
        if self.ledger.is_some() && writes && self.run.load.wait_replicas > 0 {
            state.out.extend(wait_command(&self.run.load));
            state.flights.push_back(InFlight::Wait(key, number));
            self.in_flight += 1;
        }
    }

    /// Encodes a request into the output of a lane. Returns the lane's node.
    #[inline]
    pub(super) fn write(&mut self, lane: u32, pending: &mut Pending) -> u16 {
        let state = &mut self.lanes[lane as usize];
        let before = state.out.len();
        if pending.asking {
            state.out.extend(encode_command(&["ASKING"]));
            state.flights.push_back(InFlight::Setup);
        }
        pending.draw.cursor = state.cursor;
        pending.leading = self.run.workload.template(&pending.draw).leading();
        self.run.workload.encode(&pending.draw, &mut self.scratch, &mut state.out);
        let (node, len) = (state.node, state.out.len() - before);
        self.tick.counts(node).bytes_out += len as u64;
        node
    }

    pub(super) fn flush(&mut self, lane: u32) {
        let state = &mut self.lanes[lane as usize];
        if state.sending || matches!(state.state, State::Down(_) | State::Closing) {
            return;
        }
        if let Some(session) = &mut state.secure {
            session.encrypt(&mut state.out);
        }
        if state.out.is_empty() {
            return;
        }
        state.sending = true;
        let bytes = std::mem::replace(&mut state.out, std::mem::take(&mut state.spare));
        self.ring.send(lane, bytes);
    }

    /// Removes the oldest request in flight from a lane.
    pub(super) fn pop_flight(&mut self, lane: u32) -> Option<InFlight> {
        let flight = self.lanes[lane as usize].flights.pop_front();
        self.in_flight -= usize::from(flight.as_ref().is_some_and(InFlight::is_work));
        flight
    }

    /// Sends the requests of an open loop that are due. This never waits for the server, so a thread that falls behind
    /// cannot sustain the rate itself.
    fn offer_due(&mut self) -> io::Result<()> {
        let is_replay = self.run.workload.recording.is_some();
        if !self.open_loop() && !is_replay {
            return Ok(());
        }
        for _ in 0..OFFERS_MAX {
            if !self.clients.has_room() {
                return Ok(());
            }
            let Some(pending) = self.draw() else {
                self.behind_since = None;
                return Ok(());
            };
            if self.open_loop() {
                let lag_ns = self.now - pending.intended_ns;
                self.tick_of(&pending).lag.saturating_record(lag_ns);
            }
            self.enqueue(self.route(&pending), pending);
        }
        if is_replay || self.now - *self.behind_since.get_or_insert(self.now) < BEHIND_NS_MAX {
            return Ok(());
        }
        let (rate, threads) = (self.load().rate.unwrap_or_default(), self.load().threads);
        let text = format!("--rate {rate} is more than --threads {threads} can generate on this machine");
        Err(io::Error::other(text))
    }
}

fn wait_command(load: &Load) -> Vec<u8> {
    let limit_ms = load.wait_limit.as_millis().max(1); // 0 would mean no timeout
    encode_command(&["WAIT", &load.wait_replicas.to_string(), &limit_ms.to_string()])
}

impl InFlight {
    /// Whether the run has to wait for its reply.
    pub(super) fn is_work(&self) -> bool {
        !matches!(self, InFlight::Setup)
    }
}

impl Lane {
    /// Whether only authentication commands are in flight.
    fn out_is_greeting(&self) -> bool {
        self.flights.iter().all(|flight| matches!(flight, InFlight::Setup))
    }
}
