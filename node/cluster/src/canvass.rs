//! A ping to each voter, after which this node knows that most of them have exchanged their news with it.

use crate::node::Node;
use crate::state::Cluster;
use crate::wire::HeartbeatKind;

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Canvass {
    /// When it began, ms since 1970.
    pub(crate) asked: u64,
    /// Whether this node and its siblings count without an answer.
    counts_own: bool,
}

impl Cluster {
    /// Begins a canvass.
    pub(crate) fn canvass(&mut self, counts_own: bool, now: u64) -> Canvass {
        let is_asked = |node: &Node| node.is_voter() && !node.is_myself() && !(counts_own && node.sibling);
        for voter in self.nodes.select(is_asked) {
            self.send_heartbeat(voter, HeartbeatKind::Ping, now);
            if !self.nodes[voter].sibling {
                // One without a link has got no ping, and must not pass for one that has answered.
                self.start_node_timeout(voter, now);
            }
        }
        Canvass { asked: now, counts_own }
    }

    pub(crate) fn most_have_answered(&self, Canvass { asked, counts_own }: Canvass) -> bool {
        self.most_masters(|node| match () {
            () if node.is_myself() => counts_own,
            () if node.sibling && counts_own => true,
            () => node.data_received >= asked && (node.ping_sent == 0 || node.ping_sent > asked),
        })
    }
}
