//! Moves slots between cores of one process.
//!
//! To other nodes this looks like any migration: the new owner claims the slots with a greater epoch than the old
//! owner's, and the nodes accept it. Between two cores no message can get lost, and neither can fail alone. So there
//! is no importing or migrating state: the old owner assigns the slots to the new one when it hands over the keys, and
//! the new owner claims them when it receives the keys.
//!
//! The order of the writes to disk matters if the process dies in between. The new owner saves its claim at once. The
//! old owner saves only after it is told that the new one has saved ([`Cluster::slots_were_taken`]). If both files
//! claim a slot, the epochs decide at the next start. If neither did, the slot would have no owner.

use std::collections::BTreeMap;
use std::iter::successors;

use base::{NodeId, Slot};

use crate::command_error::CommandError;
use crate::effects::{Effect, Save};
use crate::node::NodeIndex;
use crate::slot_set::{SlotBits, SlotSet, slots_of, without};
use crate::slots::Owner;
use crate::state::Cluster;
use crate::wire::Header;

impl Cluster {
    /// Checks whether this node can hand over `slots` to its sibling `to` now.
    ///
    /// # Errors
    /// This node does not own one of the slots or is already moving it, or `to` is not a sibling that can take slots.
    pub fn check_handover(&self, slots: &[Slot], to: NodeId) -> Result<(), CommandError> {
        let taker = self.nodes.find(to).ok_or_else(|| CommandError::UnknownNode(to.to_string()))?;
        let row = &self.nodes[taker];
        if !row.sibling || !row.is_master() || row.is_unreachable() {
            return Err(CommandError::TargetNotAMaster);
        }
        if self.myself().is_replica() {
            return Err(CommandError::SetSlotOnReplica);
        }
        for &slot in slots {
            if self.owner(slot) != Owner::Me {
                return Err(CommandError::NotTheOwner(slot));
            }
            if self.migrating_to(slot).is_some() || self.importing_from(slot).is_some() {
                return Err(CommandError::SlotMoving(slot));
            }
        }
        Ok(())
    }

    /// Assigns `slots` to the sibling `to`. Their keys are on the way.
    ///
    /// # Errors
    /// Those of [`Cluster::check_handover`]. Nothing is changed then.
    pub fn give_slots(&mut self, slots: &[Slot], to: NodeId, now: u64) -> Result<(), CommandError> {
        self.check_handover(slots, to)?;
        let taker = self.nodes.find(to).expect("checked above");
        for &slot in slots {
            self.slots.rebind(&mut self.nodes, slot, taker);
        }
        self.slots.handed_over.retain(|_, earlier| {
            slots.iter().for_each(|slot| _ = earlier.remove(*slot));
            !earlier.is_empty()
        });
        let of_epoch = self.slots.handed_over.entry(self.nodes[self.me].config_epoch).or_default();
        slots.iter().for_each(|slot| _ = of_epoch.insert(*slot));
        self.log_notice(format!(
            "Moved {} to node {} of this process",
            slot_count_text(slots),
            self.nodes[taker].label()
        ));
        self.todo.update_state = true;
        self.finish(now);
        Ok(())
    }

    /// The claims of a packet, except on slots that have passed through this node since it was written. A sibling's packet
    /// can wait for an fsync that long. Its sender redirects to this node, so requests would go in a circle.
    pub(crate) fn without_late_claims(&self, sender: NodeIndex, header: &Header) -> SlotBits {
        if !self.nodes[sender].sibling || self.slots.handed_over.is_empty() {
            return *header.slots;
        }
        let is_late = |slot: &Slot| {
            self.slots.handed_over.range(header.current_epoch..).any(|(_, slots)| slots.contains(*slot))
        };
        let new = without(header.slots, &self.nodes[sender].slots.bits());
        without(header.slots, &SlotSet::from_iter(slots_of(&new).filter(is_late)).bits())
    }

    /// Raises the current epoch to at least `epoch`, which another node has. That node's packet with the epoch may
    /// arrive later than the effects of its claim; every claim this node makes from now on must be newer.
    pub fn raise_current_epoch(&mut self, epoch: u64) {
        self.current_epoch = self.current_epoch.max(epoch);
    }

    /// Takes ownership of `slots`. Their keys came from `from`, a sibling or a node that has paused its clients for
    /// this.
    pub fn take_slots(&mut self, slots: &[Slot], from: NodeId, now: u64) {
        for &slot in slots {
            self.slots.importing.remove(&slot);
            self.slots.migrating.remove(&slot);
            self.slots.rebind(&mut self.nodes, slot, self.me);
        }
        self.bump_epoch();
        self.log_notice(format!("Took over {} from node {from}", slot_count_text(slots)));
        self.todo.update_state = true;
        // Between siblings there is no need to wait for fsync. If the process crashes, written data is not lost. If
        // the machine crashes, the siblings agree on an owner at the next start, whichever of their files is older.
        // That may be the one without the keys, so the claim must not stay unsynced for long.
        let is_sibling = self.nodes.find(from).is_some_and(|giver| self.nodes[giver].sibling);
        self.todo.request_save(if is_sibling { Save::Soon } else { Save::Durable });
        self.broadcast_pong(now);
        self.finish(now);
    }

    /// Called when the sibling that took slots has claimed them and saved its file.
    pub fn slots_were_taken(&mut self, now: u64) {
        self.save_later(false);
        self.finish(now);
    }

    /// Assigns `slot` to the sibling `to`, whose claim is newer.
    fn drop_claim(&mut self, slot: Slot, to: NodeId) {
        if let Some(keeper) = self.nodes.find(to) {
            self.slots.rebind(&mut self.nodes, slot, keeper);
            self.save_later(false);
        }
    }

    /// Called at a start if a sibling with this `epoch` names this node as the owner of `slot`, and this node names none of the process.
    /// It may have missed both that the sibling got the slot and that it has handed it over. Or it has passed the slot on.
    fn doubt_handover(&mut self, slot: Slot, epoch: u64) {
        if self.myself().is_master()
            && self.slots.owner(slot).is_none_or(|owner| self.nodes[owner].config_epoch < epoch)
        {
            self.slots.unbind(&mut self.nodes, slot);
            self.slots.given_up.remove(slot);
            self.slots.not_claimed.insert(slot);
            self.slots.without_keys.insert(slot);
        }
    }

    /// Reports slots that moved between siblings, so that the cores send commands to the new owner. `released` lists
    /// the slots and their previous owners.
    pub(crate) fn report_moves_between_siblings(&mut self, released: &[(Slot, NodeIndex)]) {
        if !self.siblings.any() {
            return;
        }
        let mut moves: Vec<(NodeId, NodeId, Vec<Slot>)> = Vec::new();
        for &(slot, before) in released {
            let Some(after) = self.slots.owner(slot).filter(|after| *after != before) else { continue };
            let here = |node: NodeIndex| self.nodes[node].sibling || node == self.me;
            if self.nodes.get(before).is_none() || !here(before) || !here(after) {
                continue;
            }
            let (from, to) = (self.nodes[before].id, self.nodes[after].id);
            match moves.iter_mut().find(|(f, t, _)| (*f, *t) == (from, to)) {
                Some((_, _, slots)) => slots.push(slot),
                None => moves.push((from, to, vec![slot])),
            }
        }
        let effects = moves.into_iter().map(|(from, to, slots)| Effect::SlotsMoved { from, to, slots });
        self.effects.extend(effects);
    }
}

/// Gives each slot one owner among the siblings, if the process died in the middle of handovers. Of several that claim
/// it, the one with the greatest epoch keeps it. If none does and they name each other in a circle, the master of that
/// circle with the greatest epoch takes it. Without a circle, it can be in doubt for the last one that is named.
pub fn resolve_handovers(siblings: &mut [Cluster], now: u64) {
    let ids: Vec<NodeId> = siblings.iter().map(Cluster::my_id).collect();
    let mut orphans: BTreeMap<(usize, usize), Vec<Slot>> = BTreeMap::new();
    for slot in Slot::all() {
        let owner = |node: &Cluster| node.slots.owner(slot).map(|owner| node.nodes[owner].id);
        if siblings.windows(2).all(|pair| owner(&pair[0]) == owner(&pair[1])) {
            continue;
        }
        let named = |node: &Cluster| owner(node).and_then(|owner| ids.iter().position(|id| *id == owner));
        let named: Vec<Option<usize>> = siblings.iter().map(named).collect();
        let epoch = |i: &usize| siblings[*i].myself().config_epoch;
        let claimers: Vec<usize> = (0..ids.len()).filter(|i| named[*i] == Some(*i)).collect();
        if let Some(keeper) = claimers.iter().copied().max_by_key(epoch) {
            let losers: Vec<usize> = claimers.into_iter().filter(|i| epoch(i) < epoch(&keeper)).collect();
            for i in losers {
                siblings[i].drop_claim(slot, ids[keeper]);
                siblings[i].slots.migrating.remove(&slot);
            }
            continue;
        }
        let is_in_circle = |i: &usize| successors(named[*i], |j| named[*j]).take(ids.len()).any(|j| j == *i);
        let masters = (0..ids.len()).filter(is_in_circle).filter(|i| siblings[*i].myself().is_master());
        if let Some((taker, Some(giver))) = masters.max_by_key(epoch).map(|i| (i, named[i])) {
            orphans.entry((taker, giver)).or_default().push(slot);
            continue;
        }
        for (giver, taker) in named.iter().enumerate() {
            if let Some(taker) = taker.filter(|taker| named[*taker].is_none()) {
                let epoch = siblings[giver].myself().config_epoch;
                siblings[taker].doubt_handover(slot, epoch);
            }
        }
    }
    for ((taker, giver), slots) in orphans {
        siblings[taker].take_slots(&slots, ids[giver], now);
    }
}

pub(crate) fn slot_count_text(slots: &[Slot]) -> String {
    match slots {
        [slot] => format!("Slot {slot}"),
        _ => format!("{} slots", slots.len()),
    }
}
