//! The last step of an atomic slot migration: the source *grants* the slots, and the target claims them.
//!
//! A config epoch covers all slots of a node. Until the target's claim arrives, the source still owns the granted
//! slots, and it may take a new epoch for any other reason: an import of its own, a collision, BUMPEPOCH. That would
//! renew its claim to slots in which the target has already acknowledged writes. So:
//!
//! - The source stops claiming granted slots when it takes a new epoch, and yields them whatever that epoch is.
//! - The target answers a newer claim of the source with a newer one of its own (see `imports`). The claim
//!   may be older than the grant, or come from a Valkey node, or from a replica that has replaced the source.
//!
//! A node that has had the slots before may still have a claim from that time on its way. So two Ringmaster nodes tell each
//! other their config epochs, and the target claims with a greater one than both. The source's shard ignores claims up to these.
//!
//! If the claim does not come, the source cannot know whether the target's shard serves the slots. It stops claiming
//! them, which lets a successor of the target take them (see `offers`), and holds their commands until the grant lapses
//! (see `lapse`). The server ends the grant itself only with a Valkey node, and with a sibling without replicas, which
//! answers or hangs up.
//!
//! The replicas of the source and its `nodes.conf` learn of a grant before the target does. For a successor, and for the
//! source after a restart, the slots are *in doubt*: it keeps their keys, and claims them when the doubt lapses.

use std::collections::BTreeMap;

use base::probe::{self, Mark};
use base::{NodeId, Slot};

use crate::handover::slot_count_text;
use crate::imports::Import;
use crate::node::{Node, NodeIndex};
use crate::slot_set::SlotSet;
use crate::slots::Owner;
use crate::state::Cluster;
use crate::wire::{Extension, Heartbeat};

/// How long a source waits for the target's claim before it stops claiming the slots itself, ms.
pub(crate) const CLAIM_WAIT_MS: u64 = 500;

/// Slots that another node may claim at any moment.
#[derive(Debug)]
pub(crate) struct Grant {
    slots: SlotSet,
    to: NodeId,
    /// This node's config epoch when it granted them.
    epoch: u64,
    since: u64,
    /// Whether it lasts until it lapses, instead of until the server ends it.
    must_lapse: bool,
}

impl Grant {
    /// Whether it covers any of `slots`.
    pub(crate) fn is_of(&self, slots: &SlotSet) -> bool {
        slots.iter().any(|slot| self.slots.contains(slot))
    }
}

impl Cluster {
    /// Grants `slots` to the node `to`, which has their keys. Writes must be paused until [`Cluster::end_grant`]. Returns
    /// whether that must wait for the target's claim, or until the slots are no longer [granted](Cluster::is_granted).
    pub fn grant_slots(&mut self, slots: &[Slot], to: NodeId, now: u64) -> bool {
        let must_lapse = self
            .find_node(to)
            .is_some_and(|node| node.is_ringmaster && !node.sibling || node.secret.is_some());
        self.add_grant(slots.iter().copied().collect(), to, must_lapse, now);
        self.save_later(must_lapse);
        self.finish(now);
        must_lapse
    }

    /// Notes that the node `by` has asked this shard for `slots`, and will claim them with an epoch above `floor`.
    pub fn note_request(&mut self, slots: &SlotSet, by: NodeId, floor: u64) {
        self.slots.requests.extend(slots.iter().map(|slot| (slot, (by, floor))));
    }

    /// The slots of the open requests, by the node that has asked and the epoch that its claim will exceed.
    pub fn requested_slots(&self) -> BTreeMap<(NodeId, u64), SlotSet> {
        let mut groups: BTreeMap<_, SlotSet> = BTreeMap::new();
        for (slot, request) in &self.slots.requests {
            groups.entry(*request).or_default().insert(*slot);
        }
        groups
    }

    /// Whether a claim with this `epoch` is older than the request for `slot`. This shard would delete keys for it that nobody
    /// else has. The successors of both ends have not promised any epoch.
    pub(crate) fn precedes_request(&self, slot: Slot, claimer: NodeIndex, epoch: u64) -> bool {
        let Some((by, floor)) = self.slots.requests.get(&slot) else { return false };
        let is_successor = self.same_shard(claimer, self.me)
            || self.nodes.find(*by).is_some_and(|by| by != claimer && self.same_shard(by, claimer));
        let precedes =
            epoch <= *floor && !is_successor && (self.is_granted(slot) || self.is_still_in_doubt(slot));
        if precedes {
            probe::mark(Mark::ClaimPrecedesRequest);
        }
        precedes
    }

    /// Whether `claimer` has taken `slot` since it came into doubt. It may seem to have been replaced, because its shard has
    /// two masters. The source or the predecessor of this node may only have kept the slot, and then lost the keys.
    pub(crate) fn follows_grant(&self, slot: Slot, claimer: NodeIndex, epoch: u64) -> bool {
        let request = self.slots.requests.get(&slot).filter(|_| !self.same_shard(claimer, self.me));
        let is_newer = request.is_some_and(|(_, floor)| epoch > *floor)
            || self.slots.owner(slot).is_some_and(|owner| epoch > self.nodes[owner].config_epoch);
        is_newer && self.predecessor.is_none_or(|(id, _)| id != self.nodes[claimer].id)
    }

    /// Notes that the replicas will be told of a grant of `slots`. That must wait until `nodes.conf` is saved.
    pub fn prepare_grant(&mut self, slots: &SlotSet, now: u64) {
        slots.iter().for_each(|slot| _ = self.slots.once_granted.insert(slot));
        self.save_later(self.has_replicas());
        self.finish(now);
    }

    /// Whether the first heartbeat of `sender` as a master shows that it has replaced this node, although it may take no
    /// slot: all are in doubt, or there are none.
    pub(crate) fn is_successor_without_claim(&self, sender: NodeIndex, beat: &Heartbeat) -> bool {
        let (node, myself) = (&self.nodes[sender], self.myself());
        node.master == Some(self.me)
            && (node.has_doubts || myself.slots.is_empty())
            && self.is_from_later_master(sender, beat)
    }

    /// Whether this master and `sender` are in one shard, by its own word, and `sender` has the greater epoch. Where there is an
    /// in-sync set, that alone tells which is the later one.
    pub(crate) fn is_from_later_master(&self, sender: NodeIndex, beat: &Heartbeat) -> bool {
        let myself = self.myself();
        myself.is_master()
            && self.nodes[sender].config_epoch > myself.config_epoch
            && !self.has_in_sync_set()
            && beat
                .extensions
                .iter()
                .any(|one| matches!(one, Extension::ShardId(id) if *id == myself.shard_id))
    }

    /// Called when a replica has replaced this master. It does not claim the slots that are in doubt for it, and this node
    /// must not go on serving them. Nor may this node defend its imports, which the successor may have given back.
    pub(crate) fn leave_granted_slots(&mut self) {
        self.slots.recent_imports.clear();
        self.slots.replaced_at = Some(self.clock);
        self.save_later(true);
        self.todo.update_state = true;
        for slot in std::mem::take(&mut self.slots.once_granted).iter() {
            self.slots.unbind(&mut self.nodes, slot);
            self.slots.not_claimed.insert(slot);
        }
    }

    /// Records a grant of this node or of its master.
    pub(crate) fn add_grant(&mut self, slots: SlotSet, to: NodeId, must_lapse: bool, now: u64) {
        self.slots.recent_imports.retain(|slot, _| !slots.contains(*slot));
        self.forget_offers(&slots);
        slots.iter().for_each(|slot| _ = self.slots.without_keys.remove(slot));
        let epoch = self.myself().config_epoch;
        self.slots.grants.push(Grant { slots, to, epoch, since: now, must_lapse });
    }

    /// Called on a replica when `slot` has left its master, or comes back. The move that took it away is over, although a
    /// replica that was down has not seen the target's claim.
    pub(crate) fn forget_grant(&mut self, slot: Slot) {
        self.slots.grants.iter_mut().for_each(|grant| _ = grant.slots.remove(slot));
    }

    /// Whether another node may still take `slot`.
    pub fn is_granted(&self, slot: Slot) -> bool {
        self.slots.grants.iter().any(|grant| grant.slots.contains(slot))
    }

    /// Whether `slot` is granted to a second master of this shard.
    pub(crate) fn is_granted_within_shard(&self, slot: Slot) -> bool {
        let grants = self.slots.grants.iter().filter(|grant| grant.slots.contains(slot));
        grants.filter_map(|grant| self.nodes.find(grant.to)).any(|to| self.same_shard(to, self.me))
    }

    /// Whether `slot` is granted until the grant lapses.
    pub fn is_granted_until_lapse(&self, slot: Slot) -> bool {
        self.slots.grants.iter().any(|grant| grant.must_lapse && grant.slots.contains(slot))
    }

    /// The slots that this node still claims, but must not serve after a restart: the target may have taken them, and be
    /// down before it could say so. Siblings settle that when they start, unless a replica has taken over meanwhile.
    /// Some [imports](Cluster::imports_to_doubt) count too.
    pub(crate) fn slots_to_doubt_after_restart(&self) -> SlotSet {
        let is_settled = |grant: &&Grant| {
            self.find_node(grant.to).is_some_and(|node| node.sibling && node.replicas.is_empty())
                && !self.has_replicas()
                && !grant.must_lapse
        };
        let grants = self.slots.grants.iter().filter(|grant| !is_settled(grant));
        grants
            .flat_map(|grant| grant.slots.iter())
            .filter(|slot| self.myself().slots.contains(*slot))
            .chain(self.imports_to_doubt().iter())
            .collect()
    }

    /// Called at a promotion: the slots that `old_master` has granted are in doubt.
    pub(crate) fn doubt_grants_of(&mut self, old_master: NodeIndex) {
        for grant in std::mem::take(&mut self.slots.grants) {
            for slot in grant.slots.iter().filter(|slot| self.nodes[old_master].slots.contains(*slot)) {
                probe::mark(Mark::SuccessorDoubtsGrant);
                self.slots.not_claimed.insert(slot);
            }
        }
    }

    /// Stops claiming the slots whose target is late, and ends the grants that have lapsed.
    pub(crate) fn settle_grants(&mut self, now: u64) {
        let mut must_outbid = false;
        for mut grant in std::mem::take(&mut self.slots.grants) {
            // A sibling that was replaced will not announce its claim, and its successor may or may not take the slots.
            if !grant.must_lapse && self.find_node(grant.to).is_some_and(|to| to.sibling && to.is_replica()) {
                probe::mark(Mark::GrantOutlivesSibling);
                (grant.must_lapse, grant.since) = (true, now);
                self.save_later(true);
            }
            let is_ours = |slot| self.slots.owner(slot).is_some_and(|owner| self.same_shard(owner, self.me));
            // A target without slots is no voter, so `lapse` does not wait for it.
            let has_lapsed = self.may_resume(grant.since)
                && !self.find_node(grant.to).is_some_and(|to| self.is_missing(to))
                // This node may have missed the promotion of a replica that has the same slots in doubt.
                && !(self.myself().is_master() && self.has_successor_with_doubts());
            if grant.must_lapse
                && (has_lapsed || self.myself().is_replica() && !grant.slots.iter().any(is_ours))
            {
                // A target that was replaced can return with a claim that nobody has heard.
                must_outbid |= grant.slots.iter().any(|slot| self.serves(slot))
                    && self.find_node(grant.to).is_some_and(Node::is_failed);
                self.claim_again(grant.slots.iter());
                continue;
            }
            if grant.must_lapse && now > grant.since + CLAIM_WAIT_MS {
                for slot in grant.slots.iter().filter(|slot| self.nodes[self.me].slots.contains(*slot)) {
                    self.todo.announce |= self.slots.not_claimed.insert(slot);
                }
            }
            self.slots.grants.push(grant);
        }
        if must_outbid && !self.may_be_replaced() {
            self.take_greatest_epoch();
        }
    }

    /// Called when the target has not claimed `slot` in time. Returns whether the grant must still lapse: the replicas of a
    /// sibling may have an offer.
    pub fn grant_declined(&mut self, slot: Slot, now: u64) -> bool {
        let has_offered = |to| {
            self.nodes
                .find(to)
                .is_some_and(|to| self.nodes[to].sibling && !self.nodes[to].replicas.is_empty())
        };
        let mut grants = self.slots.grants.iter_mut();
        let Some(grant) = grants.find(|grant| grant.slots.contains(slot) && has_offered(grant.to)) else {
            return false;
        };
        grant.must_lapse = true;
        self.save_later(true);
        self.finish(now);
        true
    }

    /// Ends the grant of `slots`, if there is one. This node keeps those that nobody has claimed.
    pub fn end_grant(&mut self, slots: &[Slot], now: u64) {
        self.slots.grants.retain(|grant| !slots.iter().any(|slot| grant.slots.contains(*slot)));
        self.save_later(false);
        self.claim_again(slots.iter().copied());
        self.finish(now);
    }

    fn claim_again(&mut self, slots: impl Iterator<Item = Slot>) {
        for slot in slots {
            self.slots.requests.remove(&slot);
            if self.owner(slot) == Owner::Me && self.slots.not_claimed.remove(slot) {
                self.save_later(true);
                self.todo.announce = true;
            }
        }
    }

    /// Whether a sibling may already serve slots whose keys this node still has.
    pub fn has_granted_to_sibling(&self) -> bool {
        let is_to_sibling = |grant: &Grant| self.find_node(grant.to).is_some_and(|node| node.sibling);
        self.myself().is_master() && self.slots.grants.iter().any(is_to_sibling)
    }

    /// Takes ownership of `slots`, which the node `from` has granted. If that has told its `epoch`, it expects a new one.
    pub fn take_granted_slots(&mut self, slots: &[Slot], from: NodeId, epoch: Option<u64>, now: u64) {
        if let Some(epoch) = epoch {
            self.raise_current_epoch(epoch);
            self.take_greatest_epoch();
        }
        // Also for a sibling: it deletes its copy, in its files too, as soon as it hears of the claim.
        self.save_later(true);
        self.take_slots(slots, from, now);
        if let Some(giver) = self.nodes.find(from) {
            let trusts_source = epoch.is_some() && !self.nodes[giver].sibling;
            let import = Import { trusts_source, ..Import::new(giver, now) };
            self.slots.recent_imports.extend(slots.iter().map(|slot| (*slot, import)));
        }
    }

    /// Keeps a new epoch of this node from covering the granted slots.
    pub(crate) fn stop_claiming_granted_slots(&mut self) {
        let granted = self.slots.grants.iter().flat_map(|grant| grant.slots.iter());
        for slot in granted.filter(|slot| self.nodes[self.me].slots.contains(*slot)) {
            probe::mark(Mark::EpochSparesGrantedSlot);
            self.slots.not_claimed.insert(slot);
        }
    }

    /// Whether this shard has stopped claiming `slot`, and no claim of another node is known. Such a slot has no owner
    /// after a restart, or when its owner has left.
    pub(crate) fn is_in_doubt(&self, slot: Slot) -> bool {
        let is_ours = |owner| {
            self.same_shard(owner, self.me)
                && !(self.slots.without_keys.contains(slot) && self.is_second_master(owner))
        };
        self.slots.not_claimed.contains(slot) && self.slots.owner(slot).is_none_or(is_ours)
    }

    /// The same, but the doubts of a replica end with those of its master. They last if it has not heard that since the start.
    pub(crate) fn is_still_in_doubt(&self, slot: Slot) -> bool {
        let master = &self.nodes[self.my_master()];
        (master.is_myself() || master.has_doubts || master.offset_received == 0) && self.is_in_doubt(slot)
    }

    /// Called after the claims of a heartbeat. A master without doubts has deleted the keys of the slots that it has stopped
    /// claiming, so its replica lacks them too. Their new owner may be unknown here, because it is granting them already.
    pub(crate) fn note_keys_gone(&mut self, sender: NodeIndex, epoch: u64) {
        let node = &self.nodes[sender];
        if self.myself().master == Some(sender) && !node.has_doubts && epoch >= node.config_epoch {
            let is_gone = |slot: &Slot| node.slots.contains(*slot) && !self.is_granted(*slot);
            let gone = Vec::from_iter(self.slots.not_claimed.iter().filter(is_gone));
            gone.into_iter().for_each(|slot| _ = self.slots.without_keys.insert(slot));
        }
    }

    /// Whether `node` is, or follows, another master of this shard than this node does. An asynchronous failover can
    /// leave two, each with its own slots and keys.
    pub(crate) fn is_second_master(&self, node: NodeIndex) -> bool {
        let mine = self.my_master();
        let is_apart = node != mine && self.nodes[node].master != Some(mine);
        is_apart && self.same_shard(node, self.me) && !self.has_in_sync_set()
    }

    /// Whether this master, which has no slots, would lose the keys of an import or of slots in doubt by following `other`. A
    /// successor of this node, which has them too, would have no slots either, or is known as such.
    pub(crate) fn has_keys_apart_from(&self, other: NodeIndex) -> bool {
        let is_unreplaced = self.myself().is_master() && self.slots.replaced_at.is_none();
        let is_apart = |slot: &Slot| is_unreplaced || self.slots.owner(*slot).is_some();
        self.is_second_master(other)
            && !self.nodes[other].slots.is_empty()
            && (is_unreplaced && !self.slots.importing.is_empty()
                || self.slots_left_in_doubt().iter().any(is_apart))
    }

    /// Whether this master has slots in doubt.
    pub(crate) fn has_doubts(&self) -> bool {
        let doubted = &self.slots.not_claimed;
        self.myself().is_master() && !doubted.is_empty() && doubted.iter().any(|slot| self.is_in_doubt(slot))
    }

    /// Called when this node joins another shard, which does not have the keys of the slots in doubt, and has not granted any.
    pub(crate) fn forget_doubts(&mut self) {
        self.slots.grants.clear();
        self.slots.requests.clear();
        let is_owned = |slot: &Slot| self.slots.owner(*slot).is_some();
        self.slots.not_claimed = self.slots.not_claimed.iter().filter(is_owned).collect();
    }

    /// Unassigns the slots of a node that leaves its shard, and returns their number. Those in doubt stay in doubt.
    pub(crate) fn release_slots_of(&mut self, node: NodeIndex) -> usize {
        let in_doubt: Vec<Slot> =
            self.nodes[node].slots.iter().filter(|slot| self.is_in_doubt(*slot)).collect();
        let count = self.slots.unbind_all(&mut self.nodes, node);
        for slot in in_doubt {
            self.slots.not_claimed.insert(slot);
        }
        count
    }

    /// The slots whose keys this master keeps without claiming them. A new replica cannot learn of them on the bus.
    pub fn slots_in_doubt(&self) -> Vec<Slot> {
        if self.slots.not_claimed.is_empty() || !self.myself().is_master() {
            return Vec::new();
        }
        self.slots.not_claimed.iter().filter(|slot| self.is_in_doubt(*slot)).collect()
    }

    /// The slots of this node, and those that it may claim again. It needs the keys of both.
    pub fn slots_with_doubts(&self) -> SlotSet {
        self.myself().slots.iter().chain(self.slots_in_doubt()).collect()
    }

    /// Those in doubt that a predecessor or an earlier run of this master has left in doubt.
    pub(crate) fn slots_left_in_doubt(&self) -> Vec<Slot> {
        self.slots_in_doubt().into_iter().filter(|slot| self.owner(*slot) != Owner::Me).collect()
    }

    /// Whether `node` may have slots in doubt, or may have reclaimed them just before it failed.
    pub(crate) fn may_reclaim(&self, node: &Node) -> bool {
        match node.is_failed() {
            true => self.is_missing(node) && (node.has_doubts || !node.has_sent_packet),
            false => node.has_doubts,
        }
    }

    /// Whether this node would reclaim slots if it forgot `node`, although a replica of that may have newer keys of them.
    pub(crate) fn awaits_replicas_of(&self, node: &Node) -> bool {
        let is_open = |slot: Slot| self.is_granted(slot) || self.is_in_doubt(slot);
        let is_target = self.slots.requests.iter().any(|(slot, (by, _))| *by == node.id && is_open(*slot));
        let is_rival = self.has_doubts() && self.later_masters().any(|later| later.id == node.id);
        (is_target || is_rival && self.may_reclaim(node))
            && !node.replicas.is_empty()
            && !self.is_fully_replaced(node)
    }

    /// Claims these slots if no other node wants them.
    pub(crate) fn settle_slots_in_doubt(&mut self, now: u64) {
        // If two masters of a shard reclaimed the same slot, both would accept writes. So the one with the greater config epoch
        // goes first, and the other sees its claim in the packet that reports no more slots in doubt. A master that overtakes
        // the other with a new epoch waits until that epoch must have reached it.
        let rank = |node: &Node| (node.config_epoch, node.id);
        let mates = self.nodes().filter(|node| node.shard_id == self.myself().shard_id);
        let rival = mates.filter(|node| self.may_reclaim(node)).map(rank).max();
        let later = rival.filter(|rival| *rival > rank(self.myself())).map(|(_, id)| (id, now));
        let slots = self.slots_left_in_doubt();
        self.slots.outranked = later.or(self.slots.outranked).filter(|_| !slots.is_empty());
        let since = rival.and(self.slots.outranked).map_or(0, |(_, at)| at);
        let mut targets = slots.iter().filter_map(|slot| self.find_node(self.slots.requests.get(slot)?.0));
        if slots.is_empty() || !self.may_resume(since) || targets.any(|target| self.is_missing(target)) {
            return;
        }
        // A second master of the shard or its successor has the keys of what it has granted, and gets the time to claim them.
        let mut owners = slots.iter().filter_map(|slot| Some(&self.nodes[self.slots.owner(*slot)?]));
        let lacks_keys = slots.iter().any(|slot| self.slots.without_keys.contains(*slot));
        let is_last_resort = lacks_keys || owners.any(|owner| owner.is_master() && !owner.is_failed());
        // So does any master with doubts, whose own wait may have begun later. It may lack the keys too, so there is a limit.
        let pauses = if lacks_keys && self.nodes().any(|node| self.may_reclaim(node)) { 6 } else { 2 };
        if is_last_resort && !self.has_heard_all_for(0, pauses * self.config.manual_failover_timeout) {
            return;
        }
        for &slot in &slots {
            self.slots.rebind(&mut self.nodes, slot, self.me);
        }
        self.announce_new_slots(format!(
            "Reclaimed {} that no other node has claimed",
            slot_count_text(&slots)
        ));
    }

    /// Claims the slots that this node has just assigned to itself with a new epoch, and logs `text`.
    pub(crate) fn announce_new_slots(&mut self, text: String) {
        self.log_notice(text);
        self.bump_epoch();
        self.todo.update_state = true;
        self.todo.announce = true;
        self.save_later(true);
    }

    /// Whether this node gives up its own `slot` for a claim with this `epoch`.
    pub(crate) fn yields(&self, slot: Slot, claimer: NodeIndex, epoch: u64) -> bool {
        match self.slots.grants.iter().find(|grant| grant.slots.contains(slot)) {
            // The target may have passed the slot on already.
            Some(grant) => grant.to == self.nodes[claimer].id || epoch > grant.epoch,
            None => epoch > self.myself().config_epoch,
        }
    }
}
