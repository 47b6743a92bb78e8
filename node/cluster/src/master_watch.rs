//! A replica watches its master, so that the node timeout starts when the master falls silent.
//!
//! The timeout counts from an unanswered ping, and a node is pinged every half timeout: a lost machine would be noticed
//! after up to one and a half. More pings between all nodes would cost the square of their number. So only replicas
//! ping more often, and only their master. If it is late, they tell the voters, which then ping it themselves. A master
//! still has the whole timeout to answer, and one answer to a voter clears it there.
//!
//! A master that is cut off must then notice as early, or it would serve beside its successor. So when the pings of a
//! replica stop, the master *polls* the voters. Unless a majority answers, it is in the minority one node timeout after
//! that replica's last ping, which is before any voter can have flagged it. The poll makes it suspect nobody.

use crate::canvass::Canvass;
use crate::node::{Node, NodeIndex};
use crate::state::Cluster;
use crate::tick::TICK_MS;
use crate::wire::{HeartbeatKind, own_flag};

/// Time between the pings of a replica to its master, ms.
const WATCH_MS: u64 = 350;
/// When an answer is late, ms; a quarter of the node timeout if that is less.
const LATE_MS: u64 = 500;
/// The least time that the voters have to answer a poll, ms. It matters only with a node timeout below a second.
const MIN_POLL_MS: u64 = 250;

/// A master's check that it still reaches a majority of the voters. Times are in ms since 1970.
#[derive(Debug, Default)]
pub(crate) struct Poll {
    /// That of the last poll.
    canvass: Canvass,
    /// When the answers are due; `None` once a majority has answered.
    deadline: Option<u64>,
    /// Whether the deadline has passed without them.
    pub(crate) has_failed: bool,
}

impl Poll {
    /// Whether a majority has yet to answer.
    pub(crate) fn is_open(&self) -> bool {
        self.deadline.is_some()
    }
}

impl Cluster {
    /// How long `node` may be quiet before it is pinged, ms. A failed node is watched too, to clear it soon.
    #[inline]
    pub(crate) fn ping_interval_of(&self, node: NodeIndex, usual: u64) -> u64 {
        let is_watched = self.myself().master == Some(node) || self.nodes[node].is_failed();
        if is_watched && self.config.fast_failure_detection { usual.min(WATCH_MS) } else { usual }
    }

    /// Whether a pong that another node has had from `node` saves this node a ping. A replica needs the answers of its
    /// master itself (`candidacy`). On a trunk, `vouching` decides.
    pub(crate) fn may_put_off_ping(&self, node: NodeIndex) -> bool {
        let row = &self.nodes[node];
        !row.is_seated() && row.ping_sent == 0 && row.reports.is_empty() && self.myself().master != Some(node)
    }

    fn late_ms(&self) -> u64 {
        LATE_MS.min(self.config.node_timeout / 4)
    }

    /// Tells the voters, once for each ping, that this node's master has not answered it.
    pub(crate) fn report_late_master(&mut self, now: u64) {
        let Some(master) = self.myself().master.filter(|_| self.config.fast_failure_detection) else {
            return;
        };
        let (sent, heard) = (self.nodes[master].ping_sent, self.nodes[master].data_received);
        if sent == 0 || sent == self.suspicions.late_ping || now < sent.max(heard) + self.late_ms() {
            return;
        }
        self.suspicions.late_ping = sent;
        let voters = self.nodes.iter().filter(|(_, node)| node.is_voter() && node.is_ringmaster);
        let voters: Vec<NodeIndex> = voters.map(|(voter, _)| voter).collect();
        self.send_flagged_pong(&voters, own_flag::MASTER_LATE, &[], now);
    }

    /// Handles such a report of `replica`.
    pub(crate) fn master_reported_late(&mut self, replica: NodeIndex, now: u64) {
        let Some(master) = self.nodes[replica].master else { return };
        if master == self.me {
            return self.poll_voters(now); // Packets are lost in one direction only.
        }
        if self.nodes[master].link.is_none() || !self.config.fast_failure_detection {
            return;
        }
        if self.nodes[master].ping_sent == 0 {
            self.send_heartbeat(master, HeartbeatKind::Ping, now);
        }
        // The replica has waited this long already.
        self.nodes[master].ping_sent = self.nodes[master].ping_sent.min(now.saturating_sub(self.late_ms()));
    }

    /// After how much silence of a replica its ping is late, ms.
    fn replica_late_ms(&self) -> u64 {
        self.config.ping_interval_ms().min(WATCH_MS) + self.late_ms()
    }

    /// Polls the voters, once for each silence of a replica that watches this node. Returns when to look again.
    pub(crate) fn watch_replicas(&mut self, now: u64) -> u64 {
        // A replica that is unreachable already has been killed, or has had its poll.
        let watches = |node: &&Node| node.is_ringmaster && !node.sibling && !node.is_unreachable();
        let replicas = self.myself().replicas.iter().map(|replica| &self.nodes[*replica]).filter(watches);
        let late_at = replicas.map(|replica| replica.data_received + self.replica_late_ms());
        let next = late_at.filter(|at| *at > self.suspicions.poll.canvass.asked).min().unwrap_or(u64::MAX);
        if now >= next {
            self.poll_voters(now);
        }
        self.check_poll(now);
        next
    }

    fn poll_voters(&mut self, now: u64) {
        self.check_poll(now);
        if self.suspicions.poll.is_open() || !self.myself().is_voter() || !self.config.fast_failure_detection
        {
            return;
        }
        let canvass = self.canvass(true, now);
        // A silence that was longer than this does not count, because this node has stalled.
        let silence = self.replica_late_ms() + TICK_MS;
        let deadline = now + self.config.node_timeout.saturating_sub(silence).max(MIN_POLL_MS);
        self.suspicions.poll = Poll { canvass, deadline: Some(deadline), has_failed: false };
        self.next_tick = self.next_tick.min(now + TICK_MS);
    }

    /// Ends a poll that a majority has answered, and fails one whose time is over.
    fn check_poll(&mut self, now: u64) {
        let Poll { canvass, deadline: Some(deadline), has_failed } = self.suspicions.poll else { return };
        if !self.myself().is_voter() || self.most_have_answered(canvass) {
            self.suspicions.poll = Poll { canvass, ..Poll::default() };
        } else if now >= deadline && !has_failed && !self.has_missed_tick(now) {
            self.log_routine_warning(
                "No answer from a majority of the masters since a replica fell silent.".into(),
            );
            self.suspicions.poll.has_failed = true;
            self.todo.update_state = true;
        }
    }

    /// When the answers to a poll are due, unless that is past.
    pub(crate) fn poll_deadline(&self, now: u64) -> u64 {
        self.suspicions.poll.deadline.filter(|deadline| *deadline > now).unwrap_or(u64::MAX)
    }
}
