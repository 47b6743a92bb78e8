//! GROUP REMOVE. The roster that takes the vote from a member also lists it as removed, for good.
//!
//! The ban of CLUSTER FORGET would not do. It can arrive before that roster, so that a member ignores a voter which it still
//! counts. And it ends, so that a member which was away brings the removed one back, with whatever epoch that has by then.

use base::NodeId;

use crate::node::Node;
use crate::state::Cluster;

impl Cluster {
    /// GROUP REMOVE. This master goes on listening to the member until its roster has changed, because it may need that vote
    /// for an earlier change.
    pub(crate) fn dismiss(&mut self, id: NodeId, now: u64) {
        self.in_sync.dismissed.insert(id);
        self.restart.iter_mut().for_each(|restart| _ = restart.declined.insert(id));
        self.review_roster(now);
    }

    /// The members that were removed, or are about to be.
    pub fn removed_members(&self) -> impl Iterator<Item = NodeId> {
        self.roster().removed.union(&self.in_sync.dismissed).copied()
    }

    pub(crate) fn is_removed(&self, id: NodeId) -> bool {
        self.config.is_group && self.roster().removed.contains(&id)
    }

    /// Takes such members out of the node table. A replica keeps its master until it has heard the next.
    pub(super) fn forget_removed(&mut self) {
        // Until the roster is accepted, a removed member can win an election, and this master must be able to give way to it.
        if self.myself().serves_slots() && self.accepted_roster() != Some(self.roster()) {
            return;
        }
        let master = self.nodes[self.my_master()].id;
        let is_due = |node: &Node| self.is_removed(node.id) && !node.is_myself() && node.id != master;
        self.nodes.select(is_due).into_iter().for_each(|node| self.remove_node(node));
    }
}
