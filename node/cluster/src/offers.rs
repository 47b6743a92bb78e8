//! Slots that a replica's master is about to claim: they are *offered* to its shard.
//!
//! The target of a move may fail when some nodes have heard its claim and its replica has not. The source then deletes
//! its keys, so the replica must take the slots. It learns of them from the replication stream, after their keys and
//! before the claim:
//!
//! - SETSLOT NODE ends a move by MIGRATE. The keys are on no other shard, so the replica takes the slot when it is
//!   promoted. It gets the command before its master runs it, which may fail. So STABLE can still cancel the move, until
//!   the master says that it has taken the slot.
//! - An atomic migration says which slots it has been granted (`move_notes`). The source may get them back after all. So a
//!   promoted replica takes them only if it has heard from all nodes, and no other shard claims them. As long as it might,
//!   the offer is *open*. Its packets say so, and the source does not resume its writes (see `lapse`).
//!
//! Another replica of that master may have been promoted too. If this *rival* has taken the slot, it keeps it.
//!
//! The former master may return with its claim. It does not serve until its successor has had the time to take the slots,
//! nor while that has slots in doubt.
//!
//! An offer is kept apart from the owner of its slot, which heartbeats that were on their way can still change. Offers count
//! after a restart only if the files are certain to have the keys. So they are stored in `nodes.conf` by a promoted replica,
//! and by any replica with `appendfsync always`. One that restarts with the keys of a MIGRATE imports the slot again.

use std::collections::BTreeMap;

use base::probe::{self, Mark};
use base::{NodeId, Slot};

use crate::effects::Effect;
use crate::grants::CLAIM_WAIT_MS;
use crate::handover::slot_count_text;
use crate::imports::Import;
use crate::move_notes::MoveNote;
use crate::node::{Node, NodeIndex};
use crate::slot_commands::SetSlot;
use crate::slot_set::SlotSet;
use crate::state::Cluster;
use crate::wire::Heartbeat;

/// A slot whose keys this shard has received.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Offer {
    pub(crate) from: NodeIndex,
    /// The master that was about to take the slot.
    to: NodeId,
    since: u64,
    /// Whether the source has no keys of it left.
    is_final: bool,
    /// Whether it is from before the start of this process.
    is_stored: bool,
    /// Whether the master has said that it has taken the slot.
    pub(crate) is_taken: bool,
}

impl Offer {
    /// An offer that was read from `nodes.conf`.
    pub(crate) fn stored(from: NodeIndex, to: NodeId, is_final: bool, now: u64) -> Offer {
        Offer { from, to, since: now, is_final, is_stored: true, is_taken: false }
    }
}

impl Cluster {
    /// Whether this node keeps the keys of `slot` because it may yet take the slot.
    pub fn is_offered(&self, slot: Slot) -> bool {
        self.slots.offers.contains_key(&slot)
    }

    /// The slots that this node may yet take, by the nodes that they come from.
    pub fn offered_slots(&self) -> BTreeMap<NodeId, SlotSet> {
        let offers = self.slots.offers.iter().map(|(slot, offer)| (*slot, offer.from));
        self.by_source(offers)
    }

    /// Whether `nodes.conf` has the offers.
    pub(crate) fn stores_offers(&self) -> bool {
        self.myself().is_master() || self.config.syncs_set_slot
    }

    /// The slots among them whose keys are on no other shard.
    pub(crate) fn final_offers_to_store(&self) -> SlotSet {
        let offers = self.slots.offers.iter().filter(|(_, offer)| offer.is_final && self.stores_offers());
        offers.map(|(slot, _)| *slot).collect()
    }

    pub(crate) fn offers_changed(&mut self) {
        if self.stores_offers() {
            self.save_later(true);
        }
    }

    /// Groups slots by the nodes that they come from.
    pub(crate) fn by_source(
        &self,
        slots: impl Iterator<Item = (Slot, NodeIndex)>,
    ) -> BTreeMap<NodeId, SlotSet> {
        let mut groups: BTreeMap<NodeId, SlotSet> = BTreeMap::new();
        for (slot, source) in slots {
            groups.entry(self.nodes[source].id).or_default().insert(slot);
        }
        groups
    }

    /// Notes that the master of this replica has all keys of `slot`, which come from the node `from`.
    pub(crate) fn note_offer(&mut self, slot: Slot, from: NodeIndex, is_final: bool, now: u64) {
        // Other masters would not say when the slot leaves again.
        if self.myself().master.is_some_and(|master| self.nodes[master].is_ringmaster) {
            self.forget_grant(slot);
            let to = self.nodes[self.my_master()].id;
            let offer = Offer { from, to, since: now, is_final, is_stored: false, is_taken: false };
            self.slots.offers.insert(slot, offer);
            self.offers_changed();
        }
    }

    /// Called for a SETSLOT. If that cancels the move of `slot` or belongs to another one, the keys of the offer may become outdated.
    pub(crate) fn drop_offer_if_outdated(&mut self, slot: Slot, action: SetSlot) {
        let Some(offer) = self.slots.offers.get(&slot) else { return };
        let is_outdated = match action {
            SetSlot::Node(id) => id != self.nodes[self.my_master()].id,
            // It cancels only an import by MIGRATE that is still open on the master. After a restart that is unknown, but
            // then the offer takes no slot from the source: it only keeps the keys.
            SetSlot::Stable => offer.is_final && !offer.is_taken && !offer.is_stored,
            SetSlot::Migrating(_) | SetSlot::Importing(_) => true,
        };
        if !is_outdated {
            return;
        }
        self.slots.offers.remove(&slot);
        if self.myself().is_master() && !self.serves(slot) {
            self.save_later(true);
            // The replicas may know less about the offer, and keep it.
            self.tell_replicas(MoveNote::Dropped, [slot]);
            self.effects.push_back(Effect::DeleteKeys(vec![slot]));
        }
    }

    /// Called at a promotion: takes the offered slots that need no further proof.
    pub(crate) fn take_final_offers(&mut self, now: u64) {
        for (slot, offer) in self.slots.offers.clone() {
            let is_party = |owner| self.same_shard(owner, self.me) || self.same_shard(owner, offer.from);
            let is_due = offer.is_final && self.slots.owner(slot).is_none_or(is_party);
            if offer.is_stored && self.is_import_open(slot, offer) {
                // The slot may also have moved back while this node was down, so it must not simply take it.
                probe::mark(Mark::SuccessorImportsAgain);
                self.end_offer(slot, offer);
            } else if self.serves(slot) || is_due && !self.is_with_rival(slot, offer) {
                self.take_offer(slot, now);
            }
        }
    }

    /// Tells all nodes when this one begins or ceases to have open offers. Most end with the claim before that is due.
    pub(crate) fn announce_open_offers(&mut self, now: u64) {
        let is_open = |(slot, offer): (&Slot, &Offer)| {
            let is_ours = self.slots.owner(*slot).is_some_and(|owner| self.same_shard(owner, self.me));
            !offer.is_final && !is_ours && (offer.is_stored || now > offer.since + CLAIM_WAIT_MS)
        };
        let has_open_offers = self.slots.offers.iter().any(is_open);
        let before = std::mem::replace(&mut self.nodes[self.me].has_open_offers, has_open_offers);
        self.todo.announce |= before != has_open_offers;
    }

    /// Takes the offered slots that no other master contests, and forgets the offers that have lapsed.
    pub(crate) fn settle_offers(&mut self, now: u64) {
        if self.slots.offers.values().any(|offer| offer.is_stored) && self.in_sync.is_whole.is_none() {
            return; // The files are still being loaded.
        }
        if self.myself().is_master() && self.has_heard_all_for(0, 0) && !self.may_be_replaced() {
            let free = self.slots.offers.iter().filter(|(slot, offer)| !self.is_contested(**slot, **offer));
            let slots: Vec<Slot> = free.map(|(slot, _)| *slot).collect();
            if !slots.is_empty() {
                probe::mark(Mark::SuccessorTakesOffer);
                slots.iter().for_each(|slot| self.take_offer(*slot, now));
                self.announce_new_slots(format!(
                    "Took over {} that my old primary had imported",
                    slot_count_text(&slots)
                ));
            }
        }
        let is_over = |slot: Slot, offer: &Offer| {
            self.has_lapsed(offer.since) && (!self.may_be_replaced() || self.is_contested(slot, *offer))
        };
        let lapsed = self.slots.offers.iter().filter(|(slot, offer)| is_over(**slot, offer));
        for (slot, offer) in lapsed.map(|(slot, offer)| (*slot, *offer)).collect::<Vec<_>>() {
            self.end_offer(slot, offer);
        }
    }

    /// Whether the master has not run SETSLOT NODE after all, so that it still imports `slot`.
    fn is_import_open(&self, slot: Slot, offer: Offer) -> bool {
        let is_source = |owner| self.same_shard(owner, offer.from) && !self.same_shard(owner, self.me);
        offer.is_final && self.slots.owner(slot).is_some_and(is_source)
    }

    fn end_offer(&mut self, slot: Slot, offer: Offer) {
        self.slots.offers.remove(&slot);
        self.offers_changed();
        if self.is_import_open(slot, offer) {
            self.slots.importing.insert(slot, offer.from);
            self.save_later(false);
        }
    }

    /// Whether this master has been replaced, and its successor may yet take the slots that it has left.
    pub(crate) fn may_lose_slots_to_successor(&self) -> bool {
        self.slots.replaced_at.is_some() && self.myself().serves_slots()
    }

    /// Called when `claimer` takes `slot` from this master. If that has happened in its absence, it has probably been replaced,
    /// although its successor may have given all slots away since.
    pub(crate) fn note_missed_loss(&mut self, slot: Slot, claimer: NodeIndex) {
        let is_expected =
            self.is_granted(slot) || self.migrating_to(slot).is_some() || self.nodes[claimer].sibling;
        if self.is_unsure() && !is_expected {
            self.slots.outdated_until = self.clock + 2 * self.config.manual_failover_timeout;
        }
    }

    /// Begins that wait if `sender` has doubts, and is a later master or may have got slots from one. This one may have missed
    /// its promotion, and which slots are in doubt is not on the bus.
    pub(crate) fn await_doubts_of(&mut self, sender: NodeIndex, beat: &Heartbeat) {
        let is_serving = self.myself().serves_slots() && self.slots.replaced_at.is_none();
        if self.nodes[sender].has_doubts
            && is_serving
            && !self.myself().has_open_offers
            && (self.is_from_later_master(sender, beat) || self.clock < self.slots.outdated_until)
        {
            self.slots.replaced_at = Some(self.clock);
            self.todo.update_state = true;
        }
    }

    /// Ends that wait. It is twice as long as others, because the successor may have to rejoin the cluster first.
    pub(crate) fn settle_succession(&mut self) {
        let patience = 2 * self.config.manual_failover_timeout;
        let has_waited = self.slots.replaced_at.is_some_and(|since| self.has_heard_all_for(since, patience));
        // No doubt lapses while this node has open offers, and it takes those only after the wait.
        // The successor may have passed a slot on to another shard, which has it in doubt now.
        let has_doubts = |node: &Node| node.has_doubts && !node.is_failed();
        let is_open = self.has_successor_with_doubts() || self.nodes().any(has_doubts);
        if has_waited && (self.myself().has_open_offers || !is_open) {
            self.slots.replaced_at = None;
        }
    }

    /// Whether a later master of this shard may yet reclaim slots of this one, without the writes that this one would accept.
    pub(crate) fn has_successor_with_doubts(&self) -> bool {
        self.later_masters().any(|node| self.may_reclaim(node))
    }

    /// The masters of this shard that have a greater epoch than this one.
    pub(crate) fn later_masters(&self) -> impl Iterator<Item = &Node> {
        let myself = self.myself();
        let masters = self.nodes().filter(|node| node.is_master() && node.shard_id == myself.shard_id);
        masters.filter(|node| node.config_epoch > myself.config_epoch)
    }

    fn take_offer(&mut self, slot: Slot, now: u64) {
        let Some(offer) = self.slots.offers.remove(&slot) else { return };
        if !self.serves(slot) {
            self.slots.rebind(&mut self.nodes, slot, self.me);
        }
        self.slots.recent_imports.insert(slot, Import::new(offer.from, now));
    }

    /// Whether another master has a better right to `slot` than `offer` gives this one.
    fn is_contested(&self, slot: Slot, offer: Offer) -> bool {
        let is_foreign = self.slots.owner(slot).is_some_and(|owner| !self.same_shard(owner, self.me));
        is_foreign && self.is_claimed(slot) || self.is_with_rival(slot, offer)
    }

    /// Whether a rival has `slot`, and so its latest keys. If that is also the source, it must claim the slot: it may be
    /// waiting for this node to take it.
    fn is_with_rival(&self, slot: Slot, offer: Offer) -> bool {
        let has_it = |owner| self.is_rival_for(slot, owner) && (owner != offer.from || self.is_claimed(slot));
        self.slots.owner(slot).is_some_and(has_it)
    }

    /// Whether `slot` is offered, and `node` is another successor of the master that was about to take it.
    pub(crate) fn is_rival_for(&self, slot: Slot, node: NodeIndex) -> bool {
        let Some(offer) = self.slots.offers.get(&slot) else { return false };
        let target = self.nodes.find(offer.to).unwrap_or(self.my_master());
        self.nodes[node].is_master()
            && self.is_second_master(node)
            && self.nodes[node].config_epoch > self.nodes[target].config_epoch
    }

    /// Whether a working master claims `slot`.
    fn is_claimed(&self, slot: Slot) -> bool {
        let owner = self.slots.owner(slot).map(|owner| &self.nodes[owner]);
        owner.is_some_and(|owner| owner.is_master() && !owner.is_failed())
            && !self.slots.not_claimed.contains(slot)
    }
}
