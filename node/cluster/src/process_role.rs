//! The role of the process as a whole, which is what its ingress shows.
//!
//! A process that owns slots stands for those slots. A *process of replicas* owns none, and stands for the slots that
//! its cores replicate. If several cores replicate one master, the one with the least ID stands for it.

use crate::node::NodeIndex;
use crate::state::Cluster;

impl Cluster {
    /// Whether some core of this process is a replica, and none owns slots.
    #[inline]
    pub fn is_process_of_replicas(&self) -> bool {
        self.siblings.are_replicas
    }

    /// Called at the end of each event, because routing asks for every command of the ingress.
    pub(crate) fn update_process_role(&mut self) {
        let cores = || [self.me].into_iter().chain(self.each_sibling()).map(|core| &self.nodes[core]);
        self.siblings.are_replicas =
            !cores().any(|core| core.is_voter()) && cores().any(|core| core.is_replica());
    }

    /// The core of this process that stands for `master` as its replica.
    pub fn replica_in_process(&self, master: NodeIndex) -> Option<NodeIndex> {
        let mut replicas = self.nodes[master].replicas.iter().copied();
        replicas.find(|replica| self.is_in_process(*replica))
    }

    /// Whether the keys of the master `node` are in this process, or in its replica here.
    pub fn is_answered_in_process(&self, node: NodeIndex) -> bool {
        self.is_in_process(node) || self.is_process_of_replicas() && self.replica_in_process(node).is_some()
    }

    /// Whether this node is the replica that stands for a master in another process.
    pub fn stands_for_master(&self) -> bool {
        let is_mine = |master| self.replica_in_process(master) == Some(self.me);
        !self.is_beside_its_master() && self.myself().master.is_some_and(is_mine)
    }

    /// Whether the keys of this node count as keys of the process.
    pub fn has_keys_of_process(&self) -> bool {
        self.myself().is_master() || self.is_process_of_replicas() && self.stands_for_master()
    }

    /// Whether some core of this process replicates a master in another process.
    pub fn replicates_other_process(&self) -> bool {
        let cores = [self.me].into_iter().chain(self.each_sibling());
        cores.filter_map(|core| self.nodes[core].master).any(|master| !self.is_in_process(master))
    }

    /// Called when a request has written on several cores, although the configuration rules that out. It counts until the
    /// configuration is set again.
    pub fn note_write_across_cores(&mut self) {
        self.config.writes_across_cores = true;
    }

    /// Whether `node` is this node or a sibling.
    pub(crate) fn is_in_process(&self, node: NodeIndex) -> bool {
        node == self.me || self.nodes[node].sibling
    }
}
