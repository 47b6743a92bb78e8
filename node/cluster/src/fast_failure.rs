//! Fast failure detection: a killed process is detected by its closed connections instead of a timeout.
//!
//! When a process dies, the kernel of its host closes its connections and refuses new ones. This is stronger evidence
//! than silence and is available at once; the node timeout of several seconds is for the unclear cases. So when the
//! other end closes a link on which it had answered, this node reopens the link at once. A node that refuses the
//! connection is probed at every tick, and suspected when all of these hold:
//!
//! 1. It has sent a pong on a link that this process opened. A node that was never reached gets the whole timeout,
//!    because refusals mean nothing while a cluster starts.
//! 2. Its port refused [`REFUSALS`] connections in a row, over at least [`SPAN_MS`].
//! 3. It has no connection open to this node.
//! 4. No byte has come from it since the first of these refusals.
//!
//! A slow or paused process fails condition 2, because its kernel still accepts connections. A process whose listener
//! alone is blocked by a firewall fails condition 3. A lost or partitioned host fails condition 2, because nothing
//! refuses connections. All of these keep the whole node timeout. A process that restarts within the span is not
//! suspected.
//!
//! The safety rules do not change. A suspicion is the opinion of one node (PFAIL) and counts as one failure report.
//! FAIL still needs a majority of the voting masters within the report window. A promotion still needs the votes of a
//! majority, one vote per master and epoch, for a replica whose master is FAIL. Redis and Valkey nodes report only
//! after their timeouts, so in a cluster of them nothing happens before the timeouts of a majority. The first pong
//! clears a wrong suspicion, like any other. A wrong FAIL costs the same as after a timeout: one failover to a replica
//! that was in step (`candidacy`), and the old master demoted by epoch. If no replica has taken over when the master is
//! back and about to serve, its FAIL ends there, and not after two node timeouts.
//!
//! Each new suspicion, including one by timeout, is sent at once to a few collectors instead of waiting for the next
//! ping. Collectors are the replicas of the suspect, which need to know, and the [`COLLECTORS`] voters that follow it
//! in ID order, which are the same for every sender. This costs a few packets per node, while a broadcast by every
//! node would cost the square of the cluster size. A packet lists all suspects. So when many nodes fail at once (a
//! rack is gone), only the first few determine whom to tell, and suspicions within [`BATCH_MS`] are sent
//! together.

use std::collections::BTreeSet;

use crate::health::WRITABLE_DELAY_MS;
use crate::node::{Flags, NodeIndex};
use crate::state::Cluster;
use crate::wire::HeartbeatKind;

/// Consecutive refusals needed for a suspicion.
const REFUSALS: u8 = 3;
/// The shortest time over which the refusals must extend, ms.
const SPAN_MS: u64 = 150;
/// How long suspicions are collected after a previous send, ms.
const BATCH_MS: u64 = 20;
/// How many suspects, the first by ID, determine who is told.
const LEADING_SUSPECTS: usize = 4;
/// Voters told of a new suspicion, in addition to the suspect's replicas.
const COLLECTORS: usize = 8;

/// What fast failure detection has observed of one node.
#[derive(Debug, Default)]
pub(crate) struct Probe {
    /// Condition 1 of the module documentation.
    reached: bool,
    /// Whether a pong came on the last link that was opened.
    answered: bool,
    refusals: u8,
    first_refusal: u64,
    absence: Option<Absence>,
}

/// The time from the end of a node's process until the next one serves, in ms since 1970.
#[derive(Debug, Clone, Copy)]
struct Absence {
    /// The first refused connection.
    since: u64,
    /// The latest one.
    last_refusal: u64,
    /// The first pong after that.
    answered: Option<u64>,
}

impl Probe {
    /// Since when the node's process is known to be gone, unless the next one serves by now.
    pub(crate) fn gone_since(&self) -> Option<u64> {
        self.absence.map(|absence| absence.since)
    }

    /// Whether the node's port has refused a connection after this `time`.
    pub(crate) fn has_refused_since(&self, time: u64) -> bool {
        self.absence.is_some_and(|absence| absence.last_refusal > time)
    }
}

/// When suspicions are sent to the collectors.
#[derive(Debug, Default)]
pub(crate) struct Suspicions {
    /// When suspicions were last sent.
    last_sent: u64,
    /// When the collected suspicions are due to be sent.
    pub(crate) due: Option<u64>,
    /// The nodes that this node has flagged FAIL in the current event.
    pub(crate) verdicts: Vec<base::NodeId>,
    /// The time of the last ping to this node's master that was reported as late (module `master_watch`).
    pub(crate) late_ping: u64,
    pub(crate) poll: crate::master_watch::Poll,
}

impl Cluster {
    /// Handles a link closed by the other end: checks at once whether the node is still alive.
    pub(crate) fn connection_lost(&mut self, node: NodeIndex, inbound: bool, now: u64) {
        if self.nodes[node].in_handshake() || !self.config.fast_failure_detection {
            return;
        }
        let answered = self.nodes[node].probe.answered;
        match self.nodes[node].link {
            None if answered => self.open_link(node, now),
            // The host of a dead process answers this with a reset, which closes the link too.
            Some(link) if inbound && self.nodes[node].ping_sent == 0 => {
                self.send_heartbeat_on(link, HeartbeatKind::Ping, now);
            }
            _ => {}
        }
    }

    /// Handles a refused connection: no process listens on the port of `node`.
    pub(crate) fn connection_refused(&mut self, node: NodeIndex, now: u64) {
        let (heard_at, probe) = (self.nodes[node].data_received, &mut self.nodes[node].probe);
        let since =
            probe.absence.filter(|absence| absence.answered.is_none()).map_or(now, |absence| absence.since);
        probe.absence = Some(Absence { since, last_refusal: now, answered: None });
        if !probe.reached || !self.config.fast_failure_detection {
            return;
        }
        // The last bytes of a dead process can be read after the first refusal.
        if probe.refusals == 0 || heard_at > probe.first_refusal {
            (probe.refusals, probe.first_refusal) = (0, now);
        }
        probe.refusals = probe.refusals.saturating_add(1);
        let (refusals, since) = (probe.refusals, probe.first_refusal);
        let row = &self.nodes[node];
        let gone = refusals >= REFUSALS && now.saturating_sub(since) >= SPAN_MS;
        if gone && row.inbound.is_none() && !row.is_unreachable() {
            self.suspect(node, now);
            self.send_due_suspicions(now);
        }
    }

    /// Handles an accepted connection: earlier refusals no longer count. Until a pong comes on the new link, the link
    /// is not reopened at once when it closes; otherwise two nodes that cannot agree would reconnect without end. New
    /// refusals count again, because the port of a process that is exiting accepts connections until the end.
    pub(crate) fn reset_refusals(&mut self, node: NodeIndex) {
        let probe = &mut self.nodes[node].probe;
        *probe = Probe { reached: probe.reached, absence: probe.absence, ..Probe::default() };
    }

    /// Records a pong from `node` on a link that this node opened.
    pub(crate) fn pong_on_own_link(&mut self, node: NodeIndex, now: u64) {
        let probe = &mut self.nodes[node].probe;
        (probe.reached, probe.answered) = (true, true);
        // Until then a replica that was in step may still replace a master that has lost its data.
        let serves = |absence: &mut Absence| now >= *absence.answered.get_or_insert(now) + WRITABLE_DELAY_MS;
        if probe.absence.take_if(serves).is_some()
            && self.nodes[node].is_failed()
            && !self.config.standard_elections
        {
            self.clear_failure(node, "it has restarted and nobody has taken over its slots.");
        }
    }

    /// Sends a new suspicion to the collectors, now or after at most [`BATCH_MS`].
    pub(crate) fn notify_collectors(&mut self, now: u64) {
        if !self.myself().is_voter() || !self.config.fast_failure_detection {
            return; // This node's report does not count, or the next ping is soon enough.
        }
        // A tick sends what is due at its end, so that all its suspicions share a packet.
        self.suspicions.due = Some(now.max(self.suspicions.last_sent + BATCH_MS));
    }

    /// Sends the collected suspicions when they are due.
    pub(crate) fn send_due_suspicions(&mut self, now: u64) {
        if self.suspicions.due.is_some_and(|due| now >= due) {
            self.send_suspicions(now);
        }
    }

    fn send_suspicions(&mut self, now: u64) {
        (self.suspicions.last_sent, self.suspicions.due) = (now, None);
        let suspects = self.nodes.iter().filter(|(_, node)| node.flags.has(Flags::PFAIL));
        let suspects: Vec<NodeIndex> = suspects.map(|(i, _)| i).collect();
        let voters: Vec<NodeIndex> =
            self.nodes.iter().filter(|(_, n)| n.is_voter() && !n.is_unreachable()).map(|(i, _)| i).collect();
        let mut told: BTreeSet<NodeIndex> = suspects
            .iter()
            .take(LEADING_SUSPECTS)
            .flat_map(|suspect| self.nodes[*suspect].replicas.clone())
            .collect();
        for suspect in suspects.iter().take(LEADING_SUSPECTS) {
            let id = self.nodes[*suspect].id;
            let first = voters.partition_point(|voter| self.nodes[*voter].id < id);
            told.extend(voters[first..].iter().chain(&voters[..first]).take(COLLECTORS));
        }
        told.remove(&self.me);
        self.send_same_pong(told.into_iter().collect(), now);
    }
}
