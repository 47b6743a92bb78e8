//! Establishing, closing and re-establishing connections.

use std::io;
use std::time::{Duration, Instant};

use super::lane::{InFlight, Lane, State};
use super::worker::Worker;
use crate::ring::{Gather, LANES_MAX};
use crate::tls::Session;

/// How long a run waits for its connections before it begins, and the interval at which a thread checks whether the
/// others are ready.
const CONNECT_MAX: Duration = Duration::from_secs(1);
const CONNECT_PAUSE: Duration = Duration::from_millis(1);

impl Worker<'_> {
    /// Distributes the connections over the nodes that receive requests.
    pub(super) fn open_lanes(&mut self) {
        if self.run.workload.recording.is_some() {
            return self.connect_clients();
        }
        let mut asked = self.map.masters();
        if self.run.workload.replica_share > 0.0 {
            asked.extend(self.map.replicas.iter().flatten());
        }
        let (threads, count) = (self.load().threads, asked.len());
        for (position, node) in asked.into_iter().enumerate() {
            self.know_node(node);
            let mine = (0..self.load().connections)
                .filter(|c| c % threads == self.thread && (c / threads) % count == position)
                .count();
            while self.nodes[usize::from(node)].lanes.len() < mine.max(1) && self.lanes.len() < LANES_MAX {
                self.nodes[usize::from(node)].lanes.push(self.lanes.len() as u32);
                self.lanes.push(Lane::new(node));
            }
        }
    }

    /// Establishes the connections, as far as possible within the time limit, and waits for the other threads.
    pub(super) fn connect_all(&mut self) -> io::Result<()> {
        let (until, mut is_ready) = (Instant::now() + CONNECT_MAX, false);
        self.run_periodic()?;
        while !self.run.has_begun() {
            let is_settled = |lane: &Lane| match lane.state {
                // The first message must reach all subscribers.
                State::Up => !lane.is_subscriber || lane.flights.is_empty(),
                state => matches!(state, State::Down(_)),
            };
            if !is_ready && self.lanes.iter().all(is_settled) {
                is_ready = true;
                self.run.note_ready();
            }
            if Instant::now() >= until {
                self.run.begin();
            }
            if !self.run.has_begun() {
                self.ring.wait(CONNECT_PAUSE, Gather { answers: 1, limit: CONNECT_PAUSE })?;
                while let Some(event) = self.ring.next_event() {
                    self.handle(event);
                }
            }
        }
        self.watch.lap();
        self.next_care = 0;
        Ok(())
    }

    /// Handles a new connection. With TLS, the handshake comes first.
    pub(super) fn connected(&mut self, lane: u32) {
        let keep_values = self.ledger.is_some();
        let state = &mut self.lanes[lane as usize];
        state.reset(keep_values);
        if self.run.workload.has_cursor() {
            state.scanner.keep_cursors();
        }
        let Some(tls) = &self.run.load.login.tls else { return self.authenticate(lane) };
        match Session::new(tls, self.map.nodes[usize::from(state.node)]) {
            Ok(session) => {
                state.secure = Some(Box::new(session));
                self.flush(lane);
            }
            Err(_) => self.break_lane(lane, "not-TLS"),
        }
    }

    /// Whether a TLS handshake has just been completed.
    pub(super) fn is_secured(&self, lane: u32) -> bool {
        let state = &self.lanes[lane as usize];
        let secure = state.secure.as_ref().is_some_and(|session| !session.is_handshaking());
        secure && matches!(state.state, State::Connecting(_))
    }

    /// Authenticates a new connection. Requests follow at once, without waiting for the replies.
    pub(super) fn authenticate(&mut self, lane: u32) {
        let node = self.lanes[lane as usize].node;
        let is_replica = self.map.replicas.iter().any(|replicas| replicas.contains(&node));
        self.nodes[usize::from(node)].lost = false;
        let state = &mut self.lanes[lane as usize];
        state.state = State::Up;
        for command in self.run.load.login.commands(is_replica) {
            state.out.extend(command);
            state.flights.push_back(InFlight::Setup);
        }
        if state.is_subscriber { self.subscribe(lane) } else { self.fill(lane) }
    }

    /// Closes a connection. Its requests count as lost if `why` is empty, otherwise as failed for that reason.
    pub(super) fn break_lane(&mut self, lane: u32, why: &str) {
        let state = &mut self.lanes[lane as usize];
        let node = state.node;
        if matches!(state.state, State::Connecting(_)) {
            self.tick.counts(node).refused += 1;
        }
        state.state = State::Closing;
        let flights = std::mem::take(&mut state.flights);
        state.reset(false);
        if state.is_subscriber {
            self.lose_subscriber(node);
        }
        if !matches!(why, "" | "timeout") {
            self.tick.count_error(why);
        }
        for flight in flights {
            self.in_flight -= usize::from(flight.is_work());
            if let InFlight::Request(mut pending, _) = flight {
                self.fail_unanswered(node, &mut pending, why);
            }
        }
        self.ring.close(lane);
        self.note_if_lost(node);
        self.run.topology.request();
    }

    /// If a node has no connection left, its queued requests have to wait, so their slots count as unavailable.
    fn note_if_lost(&mut self, node: u16) {
        let mine = &mut self.nodes[usize::from(node)];
        if mine.lost || mine.lanes.iter().any(|&lane| self.lanes[lane as usize].state == State::Up) {
            return;
        }
        mine.lost = true;
        let mut waiting = std::mem::take(&mut mine.queue);
        waiting.iter_mut().for_each(|pending| self.range_failed(pending));
        self.nodes[usize::from(node)].queue = waiting;
    }

    pub(super) fn care_for_lanes(&mut self) -> io::Result<()> {
        let timeout = self.load().timeout.as_nanos() as u64;
        for lane in 0..self.lanes.len() as u32 {
            let state = &self.lanes[lane as usize];
            let node = &self.nodes[usize::from(state.node)];
            // Only the first lane of a lost node tries to reconnect. The others follow when it succeeds.
            let may_connect = !node.lost || node.lanes.first() == Some(&lane);
            match state.state {
                State::Down(at) if at <= self.now && may_connect => {
                    let address = self.map.nodes[usize::from(state.node)];
                    self.lanes[lane as usize].state = State::Connecting(self.now);
                    self.ring.connect(lane, address)?;
                }
                State::Connecting(since) if since + timeout < self.now => self.break_lane(lane, ""),
                State::Up if state.oldest_ns().is_some_and(|sent| sent + timeout < self.now) => {
                    self.break_lane(lane, "timeout");
                }
                _ => {}
            }
        }
        Ok(())
    }
}
