//! What the replicas get of slot migrations: the keys, the open slots and the notes of their master.

use base::{NodeId, Slot};
use cluster::{Cluster, MoveNote, Node, SlotSet};

use crate::moves::NOT_AWAITED;
use crate::world::World;

impl World {
    /// The replicas of node `i` that are in sync with it.
    pub(crate) fn attached_to(&self, i: usize) -> Vec<usize> {
        let (id, process) = (self.nodes[i].id, self.nodes[i].process);
        let attached = |j: &usize| {
            let node = &self.nodes[*j];
            let synced = node.following.is_some_and(|(master, at)| master == id && at <= self.now);
            synced && node.runs() && self.net.connected(process, node.process)
        };
        (0..self.nodes.len()).filter(attached).collect()
    }

    /// Copies the keys of node `i` to its replicas.
    pub(crate) fn share_keys(&mut self, i: usize) {
        for j in self.attached_to(i) {
            self.moves.keys[j] = self.moves.keys[i].clone();
        }
    }

    /// Updates replica `i`, which is in sync with its master `m` or has lost contact with it.
    pub(crate) fn follow_moves(&mut self, i: usize, m: usize, in_step: bool) {
        if self.moves.touched.is_empty() {
            return;
        }
        let following = self.nodes[i].following.filter(|_| in_step);
        if in_step {
            self.moves.keys[i] = self.moves.keys[m].clone();
            self.moves.missed[i] = SlotSet::default();
        }
        if self.moves.informed[i] != following {
            self.moves.informed[i] = following;
            let text = self.nodes[m].cluster.as_ref().filter(|_| in_step).map(Cluster::open_slots_text);
            if let Some(text) = text {
                self.with(i, |brain, now| {
                    brain.load_open_slots(&text, now).expect("a node reads what it wrote");
                });
                let notes =
                    Vec::from_iter(self.nodes[m].cluster.iter().flat_map(Cluster::notes_for_new_replica));
                for (note, slots) in notes {
                    self.tell_replicas(m, note, &Vec::from_iter(slots.iter()));
                }
            }
        }
    }

    /// Whether the replicas of node `i` that could be elected are in sync, so that `slots` may move. Other nodes miss
    /// that move.
    pub(crate) fn replicas_follow(&mut self, i: usize, slots: &[Slot]) -> bool {
        let attached = self.attached_to(i);
        let Some(brain) = &self.nodes[i].cluster else { return false };
        let is_replica = |j: &usize| {
            brain.find_node(self.nodes[*j].id).is_some_and(|node| {
                node.master.and_then(|master| brain.node(master)).is_some_and(|master| master.is_myself())
            })
        };
        let is_replicating = |node: &Node| attached.contains(&self.by_id[&node.id]);
        if attached.iter().filter(|j| is_replica(j)).count() < brain.electable_replicas(is_replicating) {
            return false;
        }
        for j in (0..self.nodes.len()).filter(|j| *j != i && !attached.contains(j)) {
            slots.iter().for_each(|slot| _ = self.moves.missed[j].insert(*slot));
        }
        true
    }

    /// Sends a note about `slots` to the replicas of node `i` that are in sync.
    pub(crate) fn tell_replicas(&mut self, i: usize, note: MoveNote, slots: &[Slot]) {
        let text = note.text(&slots.iter().copied().collect());
        for j in self.attached_to(i) {
            self.with(j, |brain, now| brain.apply_move_note(&text, now));
        }
    }

    /// Node `i` is no longer a replica of `master`. Keys that it lacks, compared with other masters of its shard, may be
    /// lost if no move had to wait for it.
    pub(crate) fn promoted_with_keys(&mut self, i: usize, master: NodeId) {
        if self.moves.touched.is_empty() {
            return;
        }
        let keys = &self.moves.keys;
        let mut differ: Vec<Slot> =
            keys[i].symmetric_difference(&keys[self.by_id[&master]]).map(|(slot, _)| *slot).collect();
        let brain = self.nodes[i].cluster.as_ref();
        let shard = |of: NodeId| brain?.find_node(of).map(|node| node.shard_id);
        for (j, node) in self.nodes.iter().enumerate() {
            if node.following.is_none() && shard(node.id) == shard(self.nodes[i].id) {
                differ.extend(keys[j].difference(&keys[i]).map(|(slot, _)| *slot));
            }
        }
        differ.retain(|slot| self.moves.missed[i].contains(*slot));
        differ.into_iter().for_each(|slot| self.moves.except(slot, NOT_AWAITED));
    }
}
