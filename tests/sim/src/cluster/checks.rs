//! The invariants, checked after every event, and the conditions for convergence.

use std::collections::{BTreeMap, BTreeSet};

use base::{NodeId, Slot};
use cluster::wire::{Body, HEADER_LEN, Packet, decode};
use cluster::{Cluster, Flags, Node, SLOT_BYTES, SlotBits, SlotSet, slots_of};

use crate::node::SimNode;
use crate::world::World;

/// The packet type of a vote.
const AUTH_ACK: u8 = 6;

/// Observations that later ones must not contradict.
#[derive(Debug)]
pub struct Checks {
    /// Which node voted in which epoch.
    votes: BTreeSet<(NodeId, u64)>,
    /// Which node claimed which slots, by epoch.
    claims: BTreeMap<u64, Vec<(NodeId, Box<SlotBits>)>>,
    /// The last claim of each node.
    last: BTreeMap<NodeId, (u64, Box<SlotBits>)>,
    /// The same with its moved slots. Most events leave it as it is.
    checked: BTreeMap<NodeId, (u64, SlotSet)>,
    broken: Option<String>,
    /// Slots that were migrated. Their owners are only checked at the end. The target of a migration chooses a new
    /// epoch without asking others. Another node may do the same, even its own replica in an election, so epochs can be
    /// equal until the nodes notice.
    pub(crate) moved: SlotBits,
    /// Longest time that a master continued to serve after it lost the majority, ms.
    pub longest_in_minority: u64,
    /// Number of packets sent by all nodes.
    pub packets: u64,
}

impl Default for Checks {
    fn default() -> Checks {
        Checks {
            votes: BTreeSet::new(),
            claims: BTreeMap::new(),
            last: BTreeMap::new(),
            checked: BTreeMap::new(),
            broken: None,
            moved: [0; SLOT_BYTES],
            longest_in_minority: 0,
            packets: 0,
        }
    }
}

impl Checks {
    /// Checks a packet that is being sent.
    pub fn sent(&mut self, bytes: &[u8]) {
        self.packets += 1;
        if bytes[13] != AUTH_ACK || bytes.len() != HEADER_LEN {
            return;
        }
        let Ok(Packet::Full(header, Body::AuthAck)) = decode(bytes) else { return };
        // The header was created together with the vote, so its current epoch is that of the vote.
        let (voter, epoch) = (header.sender, header.current_epoch);
        if !self.votes.insert((voter, epoch)) {
            self.broken = Some(format!("{voter} voted twice in epoch {epoch}"));
        }
    }

    /// Checks the claim of a node.
    pub(crate) fn claims(&mut self, Claim { id, epoch, slots }: Claim) {
        if self.checked.get(&id).is_some_and(|checked| checked.0 == epoch && checked.1 == slots) {
            return;
        }
        self.checked.insert(id, (epoch, slots.clone()));
        let slots = slots.bits();
        let serves: &SlotBits = &std::array::from_fn(|i| slots[i] & !self.moved[i]);
        if let Some((before_epoch, before)) = self.last.get(&id) {
            if *before_epoch == epoch && **before == *serves {
                return;
            }
            let (before_epoch, given_up) =
                (*before_epoch, std::array::from_fn(|i| before[i] & !serves[i] & !self.moved[i]));
            self.check_given_up(id, before_epoch, &given_up);
        }
        self.last.insert(id, (epoch, Box::new(*serves)));
        let claims = self.claims.entry(epoch).or_default();
        let alone = self.moved != [0; SLOT_BYTES];
        for (other, slots) in claims.iter().filter(|(other, _)| !alone && *other != id) {
            if slots.iter().zip(serves).any(|(a, b)| a & b != 0) {
                self.broken = Some(format!("{other} and {id} serve the same slot by epoch {epoch}"));
            }
        }
        claims.push((id, Box::new(*serves)));
    }

    /// No slot may be lost: a master gives one up only to a node that claims it with a greater epoch.
    fn check_given_up(&mut self, id: NodeId, epoch: u64, given_up: &SlotBits) {
        let mut left = *given_up;
        for slots in self.claims.range(epoch + 1..).flat_map(|(_, claims)| claims).map(|(_, slots)| slots) {
            left.iter_mut().zip(slots.iter()).for_each(|(left, taken)| *left &= !taken);
        }
        if left.iter().any(|byte| *byte != 0) {
            let lost = slots_of(&left).count();
            self.broken = Some(format!("{id} gave up {lost} slots that nobody claims"));
        }
    }
}

/// The configuration that a node claims: its epoch and slots.
#[derive(Debug)]
pub struct Claim {
    id: NodeId,
    epoch: u64,
    slots: SlotSet,
}

impl Claim {
    pub(crate) fn of(brain: &Cluster) -> Claim {
        let me = brain.myself();
        let slots = if me.is_master() { me.slots.clone() } else { SlotSet::default() };
        Claim { id: me.id, epoch: me.config_epoch, slots }
    }
}

impl World {
    /// Checks the claim of node `i`. Skipped while that waits for fsync, because no other node learns of it before.
    pub(crate) fn note_claims(&mut self, i: usize) {
        let brain = self.nodes[i].cluster.as_ref().filter(|_| !self.nodes[i].disk.has_unsaved_commitments());
        if let Some(claim) = brain.map(Claim::of) {
            self.checks.claims(claim);
        }
    }

    /// Checks the invariants that node `i` could have violated.
    pub(crate) fn check(&mut self, i: usize) -> Result<(), String> {
        self.note_claims(i);
        self.check_minority(i)?;
        match self.checks.broken.take() {
            Some(why) => Err(why),
            None => Ok(()),
        }
    }

    /// The config epoch of node `i`, and the slots whose keys it keeps in case it has to take them back.
    pub(crate) fn slots_to_reclaim(&self, i: usize) -> (u64, Vec<Slot>) {
        let Some(brain) = &self.nodes[i].cluster else { return (0, Vec::new()) };
        let doubted = brain.slots_in_doubt().into_iter().filter(|slot| !brain.serves(*slot));
        (brain.myself().config_epoch, doubted.collect())
    }

    /// Node `i` must not have taken any of these back from a master that accepts writes to it, or from a later one that did until it
    /// crashed and has not been replaced. The keys of node `i` lack these writes.
    pub(crate) fn check_reclaimed(&mut self, i: usize, (epoch, doubted): (u64, Vec<Slot>)) {
        let Some(brain) = &self.nodes[i].cluster else { return };
        let others = || self.nodes.iter().enumerate().filter(|(j, _)| *j != i);
        let may_return = |crashed: &&Cluster| {
            let old = crashed.myself();
            let replaces = |new: &Node| {
                new.is_master() && new.shard_id == old.shard_id && new.config_epoch > old.config_epoch
            };
            let mut states = others().filter_map(|(_, node)| node.cluster.as_ref().or(node.crashed.as_ref()));
            old.config_epoch > epoch && !states.any(|other| replaces(other.myself()))
        };
        for slot in doubted.into_iter().filter(|slot| brain.serves(*slot)) {
            let writes = |other: &Cluster| other.is_ok() && other.serves(slot) && !other.is_granted(slot);
            let is_writer = |(_, node): &(usize, &SimNode)| {
                let running = node.cluster.as_ref().filter(|_| node.runs());
                running.or(node.crashed.as_ref().filter(may_return)).is_some_and(writes)
            };
            if let Some((j, _)) = others().find(is_writer) {
                self.checks.broken =
                    Some(format!("node {i} reclaims slot {slot}, which node {j} has served"));
            }
        }
    }

    fn silence_limit(&self) -> u64 {
        3 * self.options.node_timeout + 1000
    }

    /// A master that loses contact with the majority must stop serving. A voter counts as lost if the master could not
    /// communicate with it and got no reply for [`World::silence_limit`]. If only one direction is cut, the reply to an
    /// earlier ping may arrive late: seed 803466, from a process that had been stopped.
    fn check_minority(&mut self, i: usize) -> Result<(), String> {
        let Some(brain) = &self.nodes[i].cluster else { return Ok(()) };
        let (process, now, limit) = (self.nodes[i].process, self.now, self.silence_limit());
        let talks_to = |id: &NodeId| {
            let other = &self.nodes[self.by_id[id]];
            other.runs() && (other.process == process || self.net.connected(process, other.process))
        };
        // A shard whose old master has named its successor counts before the successor's claim arrives.
        let owners = brain.nodes().filter(|node| !node.slots.is_empty());
        let voters: Vec<NodeId> =
            owners.map(|node| node.master.and_then(|master| brain.node(master)).unwrap_or(node).id).collect();
        let serves = brain.is_ok() && brain.myself().is_master();
        let (here, away): (Vec<NodeId>, Vec<NodeId>) = voters.iter().partition(|id| talks_to(id));
        if away.is_empty() && self.nodes[i].unreachable_voters.is_empty() {
            return Ok(());
        }
        let answered = |id: &NodeId| {
            let at = brain.find_node(*id).map_or(0, |node| node.pong_received.min(node.data_received));
            self.nodes[i].world_time(at)
        };
        let answers: Vec<u64> = away.iter().map(answered).collect();
        // A former voter may become one again. Its silence counts only since its shard was last reached (seed 9851).
        let shard = |id: &NodeId| brain.find_node(*id).map(|node| node.shard_id);
        let is_stood_in_for =
            |id: &&NodeId| !away.contains(id) && here.iter().any(|voter| shard(voter) == shard(id));
        let former: Vec<NodeId> =
            self.nodes[i].unreachable_voters.keys().filter(is_stood_in_for).copied().collect();
        let out_of_touch = &mut self.nodes[i].unreachable_voters;
        out_of_touch.extend(former.into_iter().map(|id| (id, now)));
        out_of_touch.retain(|id, _| !here.contains(id));
        let silent = |(id, answered): (&NodeId, u64)| {
            let since = *out_of_touch.entry(*id).or_insert(now);
            now.saturating_sub(since.max(answered))
        };
        let mut silence: Vec<u64> = away.iter().zip(answers).map(silent).collect();
        // Sorted by time, the voter at which the majority is lost determines how long it has been lost.
        silence.sort_unstable_by(|a, b| b.cmp(a));
        let Some(decisive) = silence.get(voters.len().saturating_sub(1) / 2).copied().filter(|_| serves)
        else {
            return Ok(());
        };
        self.checks.longest_in_minority = self.checks.longest_in_minority.max(decisive);
        if decisive > limit {
            return Err(format!(
                "node {i} serves {decisive} ms after it lost a majority of {}",
                voters.len()
            ));
        }
        Ok(())
    }

    /// Why the cluster has not converged yet. `None` if it has.
    pub fn not_converged(&self) -> Option<String> {
        let mut view: Option<(usize, Vec<String>)> = None;
        for (i, node) in self.nodes.iter().enumerate() {
            let Some(brain) = &node.cluster else { return Some(format!("node {i} is down")) };
            let bound: usize = brain.nodes().map(|node| node.slots.len()).sum();
            if bound != base::SLOT_COUNT {
                return Some(format!("node {i} knows owners of {bound} slots only"));
            }
            if !brain.is_ok() {
                return Some(format!("node {i} is not ok: {:?}", brain.state()));
            }
            if brain.nodes().count() != self.nodes.len() {
                return Some(format!("node {i} knows {} nodes", brain.nodes().count()));
            }
            let bad = Flags::FAIL.with(Flags::PFAIL).with(Flags::HANDSHAKE).with(Flags::NOADDR);
            if let Some(other) = brain.nodes().find(|other| other.flags.has(bad)) {
                let j = self.by_id[&other.id];
                return Some(format!(
                    "node {i} sees node {j} as {} (ping {} pong {} addr {:?} sib {} link {:?} {:?})",
                    other.flags,
                    other.ping_sent,
                    other.pong_received,
                    other.address,
                    other.sibling,
                    other.link,
                    brain.links_view().into_iter().filter(|l| l.node == other.id).collect::<Vec<_>>()
                ));
            }
            let lines = topology(brain);
            match &view {
                None => view = Some((i, lines)),
                Some((first, known)) if *known != lines => {
                    let (a, b) = known.iter().zip(&lines).find(|(a, b)| a != b)?;
                    return Some(format!("node {first} sees {a}, node {i} sees {b}"));
                }
                Some(_) => {}
            }
        }
        None
    }
}

/// Roles and slots as CLUSTER NODES shows them on every node.
fn topology(brain: &Cluster) -> Vec<String> {
    let line = |node: &cluster::Node| {
        let master = node.master.and_then(|master| brain.node(master)).map(|master| master.id);
        let epoch = if node.is_master() { node.config_epoch } else { 0 };
        let role = if node.is_master() { "master" } else { "replica" };
        format!("{} {role} of {master:?} epoch {epoch} slots {:?}", node.id, node.slots.ranges())
    };
    brain.nodes().map(line).collect()
}
