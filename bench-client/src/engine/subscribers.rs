//! Connections that subscribe to a channel and discard its messages, so that a PUBLISH has somebody to reach.
//!
//! They are lanes of the threads that publish. A thread that cannot keep up with the messages then also publishes less.

use super::lane::{InFlight, Lane};
use super::worker::Worker;
use crate::encode::encode_command;
use crate::reply::Reply;
use crate::ring::LANES_MAX;

impl Worker<'_> {
    /// Adds this thread's share of the subscribers, spread over the masters.
    pub(super) fn open_subscribers(&mut self) {
        let (count, masters) = (usize::from(self.run.workload.subscribers.count), self.map.masters());
        let mine = (self.thread..count).step_by(self.load().threads);
        for number in mine.take(LANES_MAX.saturating_sub(self.lanes.len())) {
            self.lanes.push(Lane { is_subscriber: true, ..Lane::new(masters[number % masters.len()]) });
        }
    }

    pub(super) fn subscribe(&mut self, lane: u32) {
        let state = &mut self.lanes[lane as usize];
        state.out.extend(encode_command(&["SUBSCRIBE", &self.run.workload.subscribers.channel]));
        state.flights.push_back(InFlight::Setup);
        self.flush(lane);
    }

    /// Handles a message, or a reply to the commands that a subscriber begins with.
    pub(super) fn hear(&mut self, lane: u32, reply: &Reply) {
        if self.pop_flight(lane).is_some()
            && let Reply::Error(text) = reply
        {
            self.break_lane(lane, text);
        }
    }

    /// Counts a subscription that has ended as a lost request. Otherwise a server would look faster for dropping it.
    pub(super) fn lose_subscriber(&mut self, node: u16) {
        let counts = self.tick.counts(node);
        counts.offered += 1;
        counts.sent += 1;
        counts.lost += 1;
    }
}
