//! How the voters of a group come to know each other. Gossip is too slow for that, and ends with the master: voters that
//! are strangers then ignore each other's packets, and are no majority.

use base::NodeId;

use super::{InSync, kind, set};
use crate::node::NodeIndex;
use crate::receive::Source;
use crate::state::Cluster;
use crate::wire::Header;

impl Cluster {
    /// Called before a roster is sent, so that those who store it have the addresses of its voters.
    pub(super) fn introduce_voters(&mut self, to: &[NodeIndex], now: u64) {
        if self.config.is_group {
            let to = Vec::from_iter(
                to.iter().copied().filter(|node| *node != self.me && self.nodes[*node].keeps_sets()),
            );
            let voters = self.nodes.select(|node| node.is_voter() && !node.is_myself());
            self.send_flagged_pong(&to, 0, &voters, now);
        }
    }

    /// Once a second: shows the roster to the voters that do not call back. They may have been away when this node joined.
    /// After an election whose winner it does not hear, it shows it to all, and they answer with a newer one.
    pub(crate) fn show_roster(&mut self) {
        if self.config.is_group {
            let may_be_outdated =
                self.in_sync.sets.values().any(|set| set.version.epoch < self.current_epoch);
            let to = self.nodes.select(|node| {
                node.is_voter() && !node.is_unreachable() && (node.inbound.is_none() || may_be_outdated)
            });
            self.send_in_sync(&to, kind::NEWS, &set::news(self.in_sync.sets.values(), []));
        }
    }

    /// Whether the newest set of this group is of the node `id`. A voter must know that node even if it is gone for good, to
    /// report its failure and to vote for its successor. It may have been away, or have removed it during its election.
    pub(crate) fn is_master_of_group(&self, id: NodeId) -> bool {
        self.config.is_group && self.in_sync.sets.values().any(|set| set.master == id)
    }

    /// Takes the message of an unknown node for a MEET, if its roster has that node and is not outdated.
    pub(crate) fn introduction_received(
        &mut self,
        via: Source,
        header: &Header,
        kind: u8,
        payload: &[u8],
        now: u64,
    ) -> Option<()> {
        let text = str::from_utf8(payload).ok().filter(|_| self.config.is_group && kind == kind::NEWS)?;
        let shown = InSync::parse(text)?.sets.into_values().next()?;
        let is_current = self.in_sync.sets.get(&shown.shard).is_some_and(|own| own.version <= shown.version);
        if is_current && shown.roster.voters.contains(&header.sender) && !self.is_banned(header.sender, now) {
            self.handle_meet(via.link()?, header, now);
        }
        Some(())
    }
}
