//! The nodes of this shard that may have newer data than its master went on with, until they have synchronized.
//!
//! The master tells each of them in its FULLRESYNC reply, so that it keeps a copy. Such a node can be down for long, and the
//! master may restart or be replaced meanwhile. So the list is in `nodes.conf`, and replicas get it with each heartbeat.
//!
//! A node is in its own list only if its new master cannot know that it overwrites newer data, as when that master was overruled.

use std::collections::BTreeMap;

use base::NodeId;

use crate::effects::Effect;
use crate::group::Contribution;
use crate::node::Node;
use crate::position::Position;
use crate::state::Cluster;
use crate::wire::{Extension, Heartbeat};

/// For each such node, the position from which the shard went on without it.
pub type Overruled = BTreeMap<NodeId, Position>;

impl Cluster {
    /// Goes on as the master: from data at the position `files` if other nodes may have much more, or else with `None`.
    pub(crate) fn overrule(&mut self, files: Option<Position>) {
        if let Some(files) = files {
            for id in Vec::from_iter(self.nodes().filter(|node| self.can_keep_copy(node)).map(|node| node.id))
            {
                self.overruled.entry(id).or_insert(files);
                self.save_later(true);
            }
        }
        self.review_overruled();
        self.effects.push_back(Effect::Overrule(files));
    }

    fn can_keep_copy(&self, node: &Node) -> bool {
        let is_mate = !node.is_myself() && node.shard_id == self.myself().shard_id;
        is_mate && node.may_be_ringmaster() && self.contribution_of(node) != Some(Contribution::Vote)
    }

    /// The nodes that have not synchronized since they were overruled.
    pub fn overruled(&self) -> &Overruled {
        &self.overruled
    }

    /// Notes that the overruled node `id` has the data of this master.
    pub fn overruled_node_synchronized(&mut self, id: NodeId, now: u64) {
        self.overruled.remove(&id);
        self.save_later(true);
        self.todo.announce = true;
        self.finish(now);
    }

    /// Whether the new master `id` may lack all writes since the shard went on without some nodes. After TAKEOVER, the lost
    /// members of a group can have added others, which are in no list.
    pub(crate) fn may_be_overruled(&self, id: NodeId) -> bool {
        self.overruled.contains_key(&id) || self.config.is_group && !self.overruled.is_empty()
    }

    /// Notes that the new master of this node lacks its writes.
    pub(crate) fn overrule_myself(&mut self) {
        self.overruled.insert(self.my_id(), Position::default());
        self.effects.push_back(Effect::KeepCopy);
    }

    /// Called when this replica has begun to receive the stream of its master.
    pub(crate) fn forget_own_overruling(&mut self) {
        if self.overruled.remove(&self.my_id()).is_some() {
            self.save_later(false);
        }
    }

    /// Takes the list in `nodes.conf`.
    pub(crate) fn restore_overruled(&mut self, overruled: Overruled) {
        self.overruled = overruled;
        if self.overruled.contains_key(&self.my_id()) {
            self.overrule_myself();
        }
    }

    /// Forgets those that have left the shard. Called once a second. An entry stays until its node has been heard: a master
    /// that joined after the node failed knows it at most from gossip, which does not include the shard.
    pub(crate) fn review_overruled(&mut self) {
        if self.myself().is_master() {
            let mut left = self.overruled.clone();
            let has_left =
                |node: &Node| (node.is_myself() || node.has_sent_packet) && !self.can_keep_copy(node);
            left.retain(|id, _| !self.is_removed(*id) && !self.find_node(*id).is_some_and(has_left));
            self.set_overruled(left);
        }
    }

    /// Saves at once, because an outdated entry in the file would cause a needless copy after a restart.
    fn set_overruled(&mut self, overruled: Overruled) {
        if overruled != self.overruled {
            self.overruled = overruled;
            self.save_later(true);
        }
    }

    /// The list for a heartbeat. It is empty in a cluster with Redis or Valkey, which warn of unknown extensions.
    pub(crate) fn overruled_extensions(&self) -> impl Iterator<Item = Extension<'_>> {
        let is_sent = !self.overruled.is_empty()
            && self.myself().is_master()
            && self.nodes().all(Node::may_be_ringmaster);
        self.overruled.iter().filter(move |_| is_sent).map(|(id, files)| Extension::Overruled(*id, *files))
    }

    /// Takes the list in a heartbeat of this replica's master.
    pub(crate) fn overruled_received(&mut self, beat: &Heartbeat) {
        let me = self.my_id();
        let others = beat.extensions.iter().filter_map(|extension| match extension {
            Extension::Overruled(id, files) if *id != me => Some((*id, *files)),
            _ => None,
        });
        self.set_overruled(others.chain(self.overruled.get(&me).map(|files| (me, *files))).collect());
    }
}
