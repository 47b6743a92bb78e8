//! Handles replies: records latencies, counts errors and follows redirections.

use std::net::{IpAddr, SocketAddr};

use super::lane::{InFlight, Pending};
use super::worker::Worker;
use crate::reply::Reply;
use crate::stats::{Counts, Tick};

impl Worker<'_> {
    /// Handles the next reply of `lane`.
    pub(super) fn answer(&mut self, lane: u32, reply: Reply) {
        let state = &mut self.lanes[lane as usize];
        match reply {
            _ if state.is_subscriber => return self.hear(lane, &reply),
            Reply::Push => return,
            Reply::Cursor(cursor) => state.cursor = cursor,
            _ => {}
        }
        let Some(reply) = state.last_reply(reply) else { return };
        let node = state.node;
        match self.pop_flight(lane) {
            Some(InFlight::Request(pending, sent_ns)) => match reply {
                Reply::Error(text) => self.error(node, pending, &text),
                _ if self.has_then(&pending) => self.send_then(lane, pending, sent_ns),
                reply => self.success(node, &pending, sent_ns, &reply),
            },
            Some(InFlight::Wait(key, number)) => self.waited(key, number, &reply),
            Some(InFlight::Setup) => {
                if let Reply::Error(text) = reply {
                    self.tick.count_error(&text);
                }
            }
            None => self.break_lane(lane, "unasked-reply"),
        }
    }

    fn has_then(&self, Pending { draw, .. }: &Pending) -> bool {
        (draw.trips as usize) < self.run.workload.commands[usize::from(draw.command)].then.len()
    }

    /// Continues a request, even after the end of the run: other connections may be blocked until it does.
    fn send_then(&mut self, lane: u32, mut pending: Pending, sent_ns: u64) {
        pending.draw.trips += 1;
        self.write(lane, &mut pending);
        self.lanes[lane as usize].flights.push_back(InFlight::Request(pending, sent_ns));
        self.in_flight += 1;
    }

    /// The tick in which a request is counted.
    pub(super) fn tick_of(&mut self, pending: &Pending) -> &mut Tick {
        let measured_from = self.run.measured_from_ns();
        let is_left_over = pending.intended_ns < measured_from && self.now >= measured_from;
        if is_left_over { &mut self.left_over } else { &mut self.tick }
    }

    /// The counters of a request whose outcome is now known. This counts it as offered.
    fn settle(&mut self, node: u16, pending: &Pending, was_sent: bool) -> &mut Counts {
        if let Some(client) = pending.draw.client {
            self.client_is_served(client);
        }
        let counts = self.tick_of(pending).counts(node);
        counts.offered += 1;
        counts.sent += u64::from(was_sent);
        counts
    }

    fn success(&mut self, node: u16, pending: &Pending, sent_ns: u64, reply: &Reply) {
        let open_loop = self.run.load.rate.is_some();
        let (now, command) = (self.now, pending.draw.command);
        self.follow_latency(now - sent_ns);
        if pending.waits > 0 {
            self.retries.note_recovered();
        }
        let is_after_end = self.schedule.ended_by_time(now).is_some();
        let is_miss = matches!(reply, Reply::Nil | Reply::Empty);
        let cell = self.tick_of(pending).cell(node, command, open_loop);
        cell.misses += u64::from(is_miss);
        cell.after_end += u64::from(is_after_end);
        cell.service.saturating_record(now - sent_ns);
        if let Some(response) = &mut cell.response {
            response.saturating_record(now - pending.intended_ns);
        }
        let counts = self.settle(node, pending, true);
        counts.answered += 1;
        counts.after_end += u64::from(is_after_end);
        counts.misses += u64::from(is_miss);
        self.range_answered(pending);
        let Some(ledger) = &mut self.ledger else { return };
        match pending.draw.command {
            0 => ledger.acknowledge(pending.draw.key, pending.draw.number),
            _ => ledger.check_read(pending.draw.key, pending.floor, reply),
        }
    }

    /// Records a request in the ledger of verify mode. Returns `false` if it must not be sent.
    pub(super) fn note_in_ledger(&mut self, pending: &mut Pending) -> bool {
        let Some(ledger) = &mut self.ledger else { return true };
        match pending.draw.command {
            0 if pending.attempts == 0 => ledger.begin_write(pending.draw.key, pending.draw.number),
            0 => true,
            _ => {
                pending.floor = ledger.newest_acknowledged(pending.draw.key);
                true
            }
        }
    }

    /// Handles the reply to the WAIT after a write.
    fn waited(&mut self, key: u64, number: u64, reply: &Reply) {
        let enough = i64::from(self.run.load.wait_replicas);
        let Some(ledger) = &mut self.ledger else { return };
        if matches!(reply, Reply::Integer(replicas) if *replicas >= enough) {
            ledger.confirm(key, number);
        }
    }

    /// Handles an error reply. Redirections and temporary errors are retried, others are final.
    fn error(&mut self, node: u16, mut pending: Pending, text: &str) {
        let mut words = text.split(' ');
        let kind = words.next().unwrap_or("");
        let counts = self.tick_of(&pending).counts(node);
        let (counter, kind) = match kind {
            "MOVED" => (&mut counts.moved, "MOVED"),
            "ASK" => (&mut counts.ask, "ASK"),
            "TRYAGAIN" => (&mut counts.tryagain, "TRYAGAIN"),
            "CLUSTERDOWN" => (&mut counts.clusterdown, "CLUSTERDOWN"),
            "LOADING" => (&mut counts.clusterdown, "LOADING"),
            "MASTERDOWN" => (&mut counts.clusterdown, "MASTERDOWN"),
            _ => return self.final_error(node, &mut pending, text),
        };
        *counter += 1;
        pending.attempts = pending.attempts.saturating_add(1);
        pending.asking = kind == "ASK";
        pending.why = kind;
        if self.is_too_old(&pending) {
            return self.final_error(node, &mut pending, text);
        }
        // Nodes that disagree about a slot would redirect a request in circles. So only one MOVED and one ASK are
        // followed at once.
        let asked = self.map.nodes[usize::from(node)];
        let target = match kind {
            "MOVED" if pending.hops == 0 => words.nth(1).and_then(|to| parse_address(to, asked.ip())),
            "ASK" if pending.hops < 2 => words.nth(1).and_then(|to| parse_address(to, asked.ip())),
            _ => None,
        };
        let target = target.filter(|to| kind == "ASK" || *to != asked);
        self.redirect(kind, pending, target);
    }

    /// Sends a request to `target`. If that is unknown, routes it again later.
    fn redirect(&mut self, kind: &str, mut pending: Pending, target: Option<SocketAddr>) {
        if kind != "ASK" {
            self.run.topology.request();
        }
        let index = target.and_then(|address| self.run.topology.index_of(address));
        let known = index.filter(|&i| self.nodes.get(usize::from(i)).is_some_and(|n| !n.lanes.is_empty()));
        match known {
            Some(index) => {
                pending.hops += 1;
                self.enqueue(index, pending);
            }
            // Wait for a new slot map, and for a connection to a new node.
            None => {
                self.range_failed(&mut pending);
                self.retry_later(pending);
            }
        }
    }

    /// Whether the timeout of a request has expired, counted from its intended time.
    pub(super) fn is_too_old(&self, pending: &Pending) -> bool {
        self.now >= pending.intended_ns + self.run.load.timeout.as_nanos() as u64
    }

    pub(super) fn final_error(&mut self, node: u16, pending: &mut Pending, text: &str) {
        self.tick_of(pending).count_error(text);
        let counts = self.settle(node, pending, true);
        counts.answered += 1;
        counts.errors += 1;
        self.range_failed(pending);
        self.fail_in_ledger(pending, false);
    }

    /// Counts a request whose connection broke or whose reply did not arrive in time.
    pub(super) fn fail_unanswered(&mut self, node: u16, pending: &mut Pending, why: &str) {
        let counts = self.settle(node, pending, true);
        match why {
            "timeout" => counts.timeouts += 1,
            _ => counts.lost += 1,
        }
        self.range_failed(pending);
        self.fail_in_ledger(pending, true);
    }

    /// Counts a request that is abandoned while it waits to be sent or retried.
    pub(super) fn drop_unanswered(&mut self, node: u16, pending: &mut Pending) {
        if pending.attempts > 0 {
            return self.final_error(node, pending, pending.why);
        }
        self.settle(node, pending, false).dropped += 1;
        self.range_failed(pending);
    }

    /// Counts a request that had no reply yet when the run ended, but had not timed out.
    pub(super) fn leave_unfinished(&mut self, node: u16, pending: &Pending) {
        self.tick_of(pending).counts(node).unfinished += 1;
    }

    pub(super) fn fail_in_ledger(&mut self, pending: &Pending, unknown: bool) {
        if let Some(ledger) = &mut self.ledger
            && pending.draw.command == 0
        {
            ledger.fail(pending.draw.key, unknown);
        }
    }

    fn range_answered(&mut self, pending: &Pending) {
        let Some(slot) = pending.draw.slot else { return };
        let index = usize::from(self.run.range_of[usize::from(slot)]);
        let (last_success, failed) = std::mem::replace(&mut self.range_state[index], (self.now, false));
        let gap_ns = self.now - last_success.max(self.run.measured_from_ns().min(self.now));
        let range = &mut self.tick_of(pending).ranges[index];
        if failed {
            range.longest_gap_ns = range.longest_gap_ns.max(gap_ns);
        }
        range.answered += 1;
    }

    /// Records a failed or delayed request. Its slot range counts as unavailable until the next success.
    pub(super) fn range_failed(&mut self, pending: &mut Pending) {
        let Some(slot) = pending.draw.slot else { return };
        let index = usize::from(self.run.range_of[usize::from(slot)]);
        self.range_state[index].1 = true;
        if !std::mem::replace(&mut pending.told_range, true) {
            self.tick_of(pending).ranges[index].failed += 1;
        }
    }

    /// For ranges that are still unavailable when the run ends, extends the gap to the end.
    pub(super) fn close_ranges(&mut self) {
        for (range, (last_success, failed)) in self.tick.ranges.iter_mut().zip(&self.range_state) {
            if *failed {
                let since = (*last_success).max(self.run.measured_from_ns().min(self.now));
                range.longest_gap_ns = range.longest_gap_ns.max(self.now - since);
            }
        }
    }
}

/// Parses the `host:port` of a redirection. An empty host means the node that replied (cluster specification).
fn parse_address(text: &str, answering: IpAddr) -> Option<SocketAddr> {
    let (host, port) = text.rsplit_once(':')?;
    let port = port.parse().ok()?;
    let ip = if host.is_empty() { answering } else { host.trim_matches(['[', ']']).parse().ok()? };
    Some(SocketAddr::new(ip, port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_of_redirections() {
        let local: IpAddr = "127.0.0.1".parse().unwrap();
        let parse = |text| parse_address(text, local).map(|a| a.to_string());
        assert_eq!(parse("10.1.2.3:7000"), Some("10.1.2.3:7000".into()));
        assert_eq!(parse(":7001"), Some("127.0.0.1:7001".into()));
        assert_eq!(parse("::1:7002"), Some("[::1]:7002".into()));
        assert_eq!(parse("7002"), None);
        assert_eq!(parse("host.name:7002"), None, "left to the slot map");
    }
}
