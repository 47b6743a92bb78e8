//! A replica watches its master, so that the node timeout starts when the master falls silent.
//!
//! The timeout counts from an unanswered ping, and a node is pinged every half timeout: a lost machine would be noticed
//! after up to one and a half. More pings between all nodes would cost the square of their number. So only replicas
//! ping more often, and only their master. If it is late, they tell the voters, which then ping it themselves. A master
//! still has the whole timeout to answer, and one answer to a voter clears it there.

use crate::node::NodeIndex;
use crate::state::Cluster;
use crate::wire::{HeartbeatKind, own_flag};

/// Time between the pings of a replica to its master, ms.
const WATCH_MS: u64 = 350;
/// When an answer is late, ms; a quarter of the node timeout if that is less.
const LATE_MS: u64 = 500;

impl Cluster {
    /// How long `node` may be quiet before it is pinged, ms. A failed node is watched too, to clear it soon.
    #[inline]
    pub(crate) fn ping_interval_of(&self, node: NodeIndex, usual: u64) -> u64 {
        let is_watched = self.myself().master == Some(node) || self.nodes[node].is_failed();
        if is_watched && self.config.fast_failure_detection { usual.min(WATCH_MS) } else { usual }
    }

    /// Whether a pong that another node has had from `node` saves this node a ping. A replica needs the answers of its
    /// master itself (`candidacy`).
    pub(crate) fn may_put_off_ping(&self, node: NodeIndex) -> bool {
        let row = &self.nodes[node];
        row.ping_sent == 0 && row.reports.is_empty() && self.myself().master != Some(node)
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
        if self.nodes[master].link.is_none() || !self.config.fast_failure_detection {
            return;
        }
        if self.nodes[master].ping_sent == 0 {
            self.send_heartbeat(master, HeartbeatKind::Ping, now);
        }
        // The replica has waited this long already.
        self.nodes[master].ping_sent = self.nodes[master].ping_sent.min(now.saturating_sub(self.late_ms()));
    }
}
