//! Slot claims: which node announces which slots with which config epoch, and which claim is accepted.
//!
//! The greater epoch wins (cluster specification, "Hash slots configuration propagation"). A claim that takes slots
//! from this node or its master may make this node a replica of the claimer. An outdated claim is answered with an
//! UPDATE. Migrating and importing slots are handled as in Valkey 8: a migration continues after a failover at either
//! end.

use base::Slot;

use crate::effects::Effect;
use crate::move_notes::MoveNote;
use crate::node::{Node, NodeIndex};
use crate::slot_commands::SetSlot;
use crate::slot_set::{SlotBits, slots_of, without};
use crate::state::Cluster;
use crate::wire::{Header, HeartbeatKind};

/// What an accepted set of claims changed for this node.
#[derive(Default)]
struct Taken {
    /// Slots taken from this node, or whose keys it kept while they were in doubt.
    from_me: Vec<Slot>,
    /// How many slots were taken from this shard's master.
    from_my_master: usize,
    /// Whether the claimer claims slots that this node has imported from it.
    contested: bool,
    /// Whether it has taken a slot of this node that was not on its way within the shard.
    is_unasked: bool,
}

impl Cluster {
    /// Whether the claims of `sender` must be processed: they differ from its known slots, or include a slot in
    /// `not_claimed`.
    pub(crate) fn has_new_claims(&self, sender: NodeIndex, claimed: &SlotBits) -> bool {
        let doubted = &self.slots.not_claimed;
        self.nodes[sender].slots.bits() != *claimed
            || !doubted.is_empty() && slots_of(claimed).any(|slot| doubted.contains(slot))
            || self.slots_left_with_replicas(sender).next().is_some()
    }

    /// The slots that still count as claimed by a former master which now follows `master`, in another shard than this.
    pub(crate) fn slots_left_with_replicas(&self, master: NodeIndex) -> impl Iterator<Item = Slot> {
        let replicas =
            self.nodes[master].replicas.iter().filter(|replica| !self.same_shard(**replica, self.me));
        let slots = replicas.flat_map(|replica| self.nodes[*replica].slots.iter());
        slots.filter(|slot| !self.slots.not_claimed.contains(*slot))
    }

    /// The slots of `node`, without those that it has stopped claiming.
    pub(crate) fn claims_of(&self, node: NodeIndex) -> SlotBits {
        let (owned, given_up) = (self.nodes[node].slots.bits(), &self.slots.not_claimed);
        if given_up.is_empty() { owned } else { without(&owned, &given_up.bits()) }
    }

    /// Any packet raises the epoch of its sender, but only a heartbeat assigns slots. The new epoch must not cover slots that
    /// the sender has lost meanwhile: an UPDATE of this node would take them from their owner, which deletes their keys.
    pub(crate) fn limit_new_epoch_to_claims(&mut self, sender: NodeIndex, header: &Header) {
        if header.master.is_none() && header.config_epoch > self.nodes[sender].config_epoch {
            for slot in slots_of(&without(&self.claims_of(sender), header.slots)) {
                self.handle_missing_claim(sender, header.config_epoch, slot);
            }
        }
    }

    /// Accepts the claims of `claimer` that are newer than the known owners.
    pub(crate) fn apply_claims(&mut self, claimer: NodeIndex, epoch: u64, claimed: &SlotBits) {
        if claimer == self.me {
            return self.log_notice("Discarding UPDATE message about myself.".into());
        }
        let my_master = self.my_master();
        let mut taken = Taken::default();
        // While slots move, each claim differs from the last in one slot of thousands.
        let new = without(claimed, &self.claims_of(claimer));
        // A second master of the shard, which can take slots too, has some already.
        let may_be_successor = self.same_shard(claimer, self.me) && new == *claimed;
        // If it has been replaced, its other claims are outdated too.
        let owners =
            slots_of(&new).filter_map(|slot| self.slots.owner(slot)).filter(|owner| *owner != claimer);
        if self.loses_to_set(claimer, owners) {
            return self.claim_lost_to_set(claimer);
        }
        // A slot in doubt goes to any claimer, but one that has been replaced may remember it from long ago. That
        // matters only where its keys are. Other nodes would never learn the slots of a shard's second master.
        let row = &self.nodes[claimer];
        let is_shard_known = row.is_ringmaster || self.same_shard(claimer, self.me);
        // A new epoch of this node does not outdate the claim that it has been waiting for.
        let is_awaited = self.slots.outranked.is_some_and(|(id, _)| id == row.id);
        let is_replaced =
            !self.slots.not_claimed.is_empty() && is_shard_known && !is_awaited && self.has_successor(row);
        // The keys of an import are with its source, or with a master that has replaced it.
        let stands_for = |source: NodeIndex| {
            source == claimer || self.same_shard(source, claimer) && epoch > self.nodes[source].config_epoch
        };
        let is_from_other = |slot| {
            self.is_arriving(slot)
                && claimer != my_master
                && !self.importing_from(slot).is_some_and(stands_for)
                && !self.is_rival_for(slot, claimer)
        };
        let is_outdated = |slot: Slot| {
            is_replaced
                && self.slots.not_claimed.contains(slot)
                && (self.is_still_in_doubt(slot) && !self.follows_grant(slot, claimer, epoch)
                    || is_from_other(slot))
                && self.slots.owner(slot) != Some(claimer)
                || self.precedes_request(slot, claimer, epoch)
                || claimer == my_master && self.precedes_doubt(slot, epoch)
        };
        for slot in slots_of(&new).filter(|slot| !is_outdated(*slot)).collect::<Vec<_>>() {
            self.apply_claim(claimer, epoch, slot, my_master, &mut taken);
        }
        let expected = self.slots.owned_or_moving(&self.nodes[claimer].slots);
        for slot in slots_of(&without(&expected.bits(), claimed)) {
            self.handle_missing_claim(claimer, epoch, slot);
        }
        // A replica claims nothing, so it would keep them for ever, with the epoch of its master.
        let left: Vec<Slot> = self.slots_left_with_replicas(claimer).collect();
        left.into_iter().for_each(|slot| _ = self.slots.not_claimed.insert(slot));
        if may_be_successor && taken.is_unasked {
            self.leave_granted_slots();
        }
        if taken.contested && self.may_defend_imports() {
            self.bump_epoch();
            self.broadcast_pong(self.clock);
        }
        self.handle_lost_slots(claimer, epoch, claimed, my_master, taken);
    }

    fn apply_claim(
        &mut self,
        claimer: NodeIndex,
        epoch: u64,
        slot: Slot,
        my_master: NodeIndex,
        taken: &mut Taken,
    ) {
        let owner = self.slots.owner(slot);
        if owner == Some(claimer) {
            // A master that this node or its master has replaced does not know how its move has ended either.
            if !(self.is_still_in_doubt(slot) && epoch < self.node_epoch(self.me)) {
                self.slots.not_claimed.remove(slot);
                self.slots.without_keys.remove(slot);
            }
            return;
        }
        let wins = match owner {
            Some(owner) if self.wins_by_set(claimer, owner) => true,
            Some(owner) if owner == self.me => self.yields(slot, claimer, epoch),
            Some(owner) => self.slots.not_claimed.contains(slot) || epoch > self.nodes[owner].config_epoch,
            None => true,
        };
        if owner == Some(self.me) && self.is_unaware_of_import(claimer, slot) {
            self.prolong_import(slot, claimer);
            taken.contested |= wins;
            return;
        }
        if !wins {
            return;
        }
        let kept_keys = self.myself().is_master() && self.is_in_doubt(slot) && !self.is_arriving(slot);
        if owner == Some(self.me) && self.is_claimed_to_collect(slot, claimer) {
            self.keep_open(slot, claimer);
        } else if owner == Some(self.me) && self.may_be_claimed_unasked(slot, claimer) {
            self.count_keys_for(slot, claimer);
        } else if owner == Some(self.me) || kept_keys {
            taken.from_me.push(slot);
            taken.is_unasked |= owner == Some(self.me) && !self.is_granted_within_shard(slot);
            if owner == Some(self.me) {
                self.note_missed_loss(slot, claimer);
            }
        }
        if owner == Some(my_master) {
            taken.from_my_master += 1;
        }
        if !self.same_shard(claimer, self.me) && self.slots.migrating.remove(&slot).is_some() {
            // A claim from another shard is an operator's decision and ends the migration. Within the shard it is a
            // failover.
            self.log_notice(format!("Slot {slot} is no longer being migrated."));
        }
        // Changes between other nodes need no fsync, because they are announced again after a crash. Otherwise each
        // node of a big cluster that joins would cost an fsync.
        let is_ours =
            owner == Some(self.me) || owner == Some(my_master) || self.importing_from(slot).is_some();
        // A start decides by the files of all cores where the keys of a moved slot belong. A failover moves no keys.
        let is_move =
            kept_keys || self.is_offered(slot) || owner.is_some_and(|owner| !self.same_shard(owner, claimer));
        self.importing_source_changed(claimer, slot);
        self.slots.rebind(&mut self.nodes, slot, claimer);
        self.todo.update_state = true;
        if is_ours || is_move { self.save_later(is_ours) } else { self.save_news_of(claimer) }
    }

    /// Whether a claim of this replica's master, with this `epoch`, may be from before `slot` went to the shard that now has
    /// it in doubt. After a promotion, this node would take the doubt for its own, and claim the slot without its keys.
    fn precedes_doubt(&self, slot: Slot, epoch: u64) -> bool {
        let Some(owner) = self.slots.owner(slot).filter(|owner| !self.same_shard(*owner, self.me)) else {
            return false;
        };
        let owner = &self.nodes[owner];
        owner.has_doubts
            && epoch < owner.config_epoch
            && !self.is_arriving(slot)
            && !self.has_successor(owner)
    }

    fn is_arriving(&self, slot: Slot) -> bool {
        self.importing_from(slot).is_some() || self.is_offered(slot)
    }

    /// Updates or ends the import of a slot whose owner changed.
    fn importing_source_changed(&mut self, claimer: NodeIndex, slot: Slot) {
        let Some(source) = self.importing_from(slot).filter(|source| *source != claimer) else { return };
        let label = self.nodes[claimer].label();
        if self.same_shard(claimer, source) {
            self.log_notice(format!(
                "Failover occurred in migration source. Update importing source for slot {slot} to node {label}."
            ));
            self.slots.importing.insert(slot, claimer);
        } else {
            self.log_notice(format!(
                "Slot {slot} is no longer being imported from {}",
                self.nodes[source].label()
            ));
            self.slots.importing.remove(&slot);
        }
    }

    /// Handles a slot that `claimer` does not claim: it may have given the slot up, or the slot may be migrating or
    /// importing.
    fn handle_missing_claim(&mut self, claimer: NodeIndex, epoch: u64, slot: Slot) {
        if self.slots.owner(slot) == Some(claimer)
            && !self.has_doubted_import_of(claimer, slot)
            && self.slots.not_claimed.insert(slot)
        {
            // A replica that was told of the grant has followed `claimer`, and has the keys.
            if claimer != self.my_master() && !self.is_granted(slot) {
                self.slots.without_keys.insert(slot);
            }
            self.save_later(false);
        }
        if let Some(target) = self.migrating_to(slot).filter(|target| *target != claimer) {
            let replaced = self.nodes[target].config_epoch < epoch || self.nodes[target].is_replica();
            if replaced && self.same_shard(target, claimer) {
                let label = self.nodes[claimer].label();
                self.log_notice(format!(
                    "Failover occurred in migration target. Slot {slot} is now being migrated to node {label}."
                ));
                self.slots.migrating.insert(slot, claimer);
                self.save_later(true);
            }
        }
        if self.importing_from(slot) == Some(claimer)
            && let Some(owner) = self.slots.owner(slot).filter(|owner| *owner != claimer)
        {
            // The owner either replaced the source in a failover or took the slot from it.
            self.importing_source_changed(owner, slot);
        }
    }

    /// Finishes imports that are complete on the source side, but for which this node, or the master it replaced,
    /// missed the end. This node takes the slots.
    ///
    /// Valkey does this as soon as the source does not claim the slot. But the source may have learned earlier than
    /// this node that another node claims the slot, for example its own successor. This node would then take a slot
    /// without its keys. So it first waits until it has heard from all nodes. Nor has a source finished that only doubts
    /// how an atomic migration of the slot has ended.
    pub(crate) fn finish_missed_imports(&mut self, now: u64) {
        if self.slots.importing.is_empty() {
            return self.slots.abandoned_imports.clear();
        }
        let doubts = |source: NodeIndex| {
            let shard = self.nodes[source].shard_id;
            self.nodes().any(|node| node.has_doubts && node.shard_id == shard && !node.is_failed())
        };
        let given_up = |slot: Slot, source| {
            self.slots.owner(slot) == Some(source) && self.slots.not_claimed.contains(slot) && !doubts(source)
        };
        let waiting = self.slots.importing.iter().filter(|(slot, source)| given_up(**slot, **source));
        let waiting: Vec<Slot> = waiting.map(|(slot, _)| *slot).collect();
        self.slots.abandoned_imports.retain(|slot, _| waiting.contains(slot));
        let before = self.slots.abandoned_imports.len();
        for slot in waiting {
            self.slots.abandoned_imports.entry(slot).or_insert(now);
        }
        if self.slots.abandoned_imports.len() > before {
            for node in self.others() {
                if self.nodes[node].ping_sent == 0 {
                    self.send_heartbeat(node, HeartbeatKind::Ping, now);
                }
            }
        }
        // The source may have lost the slot to a master that had none, or to its own replica, which has failed since.
        let is_source = |node| self.slots.importing.values().any(|source| *source == node);
        let may_have_it =
            |node: &Node| self.is_missing(node) || node.is_failed() && node.master.is_some_and(is_source);
        let may_take = || self.is_ok() && self.myself().is_master() && !self.nodes().any(may_have_it);
        let Some(heard) = self.oldest_contact().filter(|_| may_take()) else { return };
        for (slot, since) in self.slots.abandoned_imports.clone() {
            if heard > since {
                self.end_missed_import(slot);
            }
        }
    }

    fn end_missed_import(&mut self, slot: Slot) {
        let Some(source) = self.slots.importing.remove(&slot) else { return };
        self.log_notice(format!(
            "Slot {slot} is no longer being imported from node {}; Clear my importing source for the slot.",
            self.nodes[source].label()
        ));
        self.slots.rebind(&mut self.nodes, slot, self.me);
        // The replicas still import the slot. After a STABLE, only the claim would tell them that its keys count.
        self.effects.push_back(Effect::ReplicateSetSlot(slot, SetSlot::Node(self.my_id())));
        self.tell_replicas(MoveNote::Taken, [slot]);
        self.bump_epoch();
        self.todo.update_state = true;
        self.save_later(true);
    }

    /// Whether an import or a slot in doubt waits until all nodes have been heard.
    pub(crate) fn awaits_contact_with_all(&self) -> bool {
        !self.slots.recent_imports.is_empty()
            || !self.slots.abandoned_imports.is_empty()
            || self.slots.in_contact_since.is_some()
    }

    /// The oldest last-heard time of all other nodes, without failed replicas. `None` while a failed master has not
    /// been replaced.
    pub(crate) fn oldest_contact(&self) -> Option<u64> {
        let others = self.nodes.iter().filter(|(i, node)| *i != self.me && !node.in_handshake());
        let (gone, here): (Vec<_>, Vec<_>) = others.map(|(_, node)| node).partition(|node| node.is_failed());
        // A master that was replaced keeps the slots that it had stopped claiming. It also keeps the others until this node
        // has heard the claims of its successor.
        let has_slots = |node: &Node| {
            node.serves_slots() || node.replicas.iter().any(|replica| !self.nodes[*replica].slots.is_empty())
        };
        let replaced = gone.iter().all(|node| !has_slots(node) || self.has_successor(node));
        // A packet from before a promotion says nothing of the slots that the node has in doubt now.
        let heard = |node: &&Node| if node.is_hearsay { 0 } else { node.data_received };
        replaced.then(|| here.iter().map(heard).min().unwrap_or(u64::MAX))
    }

    /// Whether `node` is a failed master that nobody has replaced. It may return with slots that this node has not heard of.
    pub(crate) fn is_missing(&self, node: &Node) -> bool {
        node.is_failed() && node.is_master() && !self.is_fully_replaced(node)
    }

    /// Whether a successor has all slots of `old`, or may have the rest in doubt. Otherwise it is only a second master.
    pub(crate) fn is_fully_replaced(&self, old: &Node) -> bool {
        let has_doubts = |mate: &Node| mate.shard_id == old.shard_id && mate.has_doubts && !mate.is_failed();
        self.has_successor(old) && (!self.has_claims(old) || self.nodes().any(has_doubts))
    }

    /// Whether `node` has slots that it has not stopped claiming.
    pub(crate) fn has_claims(&self, node: &Node) -> bool {
        node.slots.iter().any(|slot| !self.slots.not_claimed.contains(slot))
    }

    /// Whether a working master has replaced `old`.
    pub(crate) fn has_successor(&self, old: &Node) -> bool {
        let mut masters = self.nodes().filter(|node| node.is_master() && !node.is_failed());
        masters.any(|node| node.shard_id == old.shard_id && node.config_epoch > old.config_epoch)
    }

    /// Handles lost slots: this node may have to follow the claimer if its shard has no slots left, or delete keys of
    /// slots it no longer owns.
    fn handle_lost_slots(
        &mut self,
        claimer: NodeIndex,
        epoch: u64,
        claimed: &SlotBits,
        my_master: NodeIndex,
        taken: Taken,
    ) {
        let claimed_count = slots_of(claimed).count();
        let emptied = taken.from_my_master > 0 && self.nodes[my_master].slots.is_empty()
            || self.is_overtaken(claimer, epoch);
        if emptied && (self.slots.uncounted.is_empty() || self.same_shard(claimer, self.me)) {
            self.follow_last_slot(claimer, claimed_count >= taken.from_my_master);
        }
        // Only its master changes the keys of a replica, whatever an old file has said about its slots.
        if !taken.from_me.is_empty() && self.myself().is_master() {
            if self.same_shard(claimer, self.me) {
                self.slots.has_dropped_shard_keys = true;
                self.tell_replicas(MoveNote::Lost, taken.from_me.iter().copied());
            } else {
                taken.from_me.iter().for_each(|slot| _ = self.slots.gone.insert(*slot));
                self.tell_replicas(MoveNote::Gone, taken.from_me.iter().copied());
            }
            self.effects.push_back(Effect::DeleteKeys(taken.from_me));
        }
    }

    /// Called when this shard's master has no slots left: follows `claimer` if that is allowed.
    pub(crate) fn follow_last_slot(&mut self, claimer: NodeIndex, has_migrated: bool) {
        // A replaced master would be overtaken later, and lose what it has imported as an empty master meanwhile.
        let has_overtaken = |node: &NodeIndex| self.is_overtaken(*node, self.nodes[*node].config_epoch);
        let successor = self.newer_master().filter(|_| !self.same_shard(claimer, self.me));
        let claimer = successor.filter(has_overtaken).unwrap_or(claimer);
        let same_shard = self.same_shard(claimer, self.me);
        let label = self.nodes[claimer].label();
        let shard = self.nodes[claimer].shard_id;
        if same_shard || self.may_follow_slots(claimer) {
            self.log_notice(format!(
                "Configuration change detected. Reconfiguring myself as a replica of node {label} in shard {shard}"
            ));
            // Within the shard, the replication history is shared, so migrations continue and a partial
            // synchronisation is enough.
            self.become_replica_of(claimer, !same_shard);
        } else if self.myself().is_master() && has_migrated {
            self.log_notice(format!(
                "My last slot was migrated to node {label} in shard {shard}. I am now an empty primary."
            ));
        }
    }

    /// The newest master of this shard that has slots, if it is newer than this node or its master.
    pub(crate) fn newer_master(&self) -> Option<NodeIndex> {
        let masters =
            self.nodes.iter().filter(|(index, node)| node.serves_slots() && self.same_shard(*index, self.me));
        let (newest, node) = masters.max_by_key(|(_, node)| node.config_epoch)?;
        (node.config_epoch > self.node_epoch(self.me)).then_some(newest)
    }

    /// Whether `claimer` is a newer master of this node's shard than the current one, which has no slots left. This
    /// happens if a failover took most slots and the last one moved to another shard.
    pub(crate) fn is_overtaken(&self, claimer: NodeIndex, epoch: u64) -> bool {
        self.nodes[self.me].master != Some(claimer)
            && self.nodes[self.my_master()].slots.is_empty()
            && self.node_epoch(self.me) < epoch
            && self.same_shard(claimer, self.me)
            && !self.has_keys_apart_from(claimer)
    }

    /// Whether this node may join the shard of `taker`, which took its last slot. A master that imports slots by hand
    /// or has slots in doubt must not, because their keys may be on no other node. A replica of a sibling would protect
    /// nothing, and the process would have each key twice.
    pub(crate) fn may_follow_slots(&self, taker: NodeIndex) -> bool {
        self.config.allow_replica_migration
            && self.slots.importing.is_empty()
            && self.slots_left_in_doubt().is_empty()
            && !self.nodes[self.my_master()].has_doubts
            && !self.nodes[taker].sibling
    }

    /// A slot that `sender` claims although another node owns it with a newer epoch, and that owner. Its own successor comes
    /// first: until `sender` knows of that, it may refuse the claims of the others (see `imports`).
    pub(crate) fn outdated_claim(&self, sender: NodeIndex, header: &Header) -> Option<(Slot, NodeIndex)> {
        let outdated = slots_of(header.slots).filter_map(|slot| {
            let owner = self.slots.owner(slot).filter(|owner| *owner != sender)?;
            let newer =
                self.nodes[owner].config_epoch > header.config_epoch && !self.wins_by_set(sender, owner);
            (newer && !self.slots.not_claimed.contains(slot)).then_some((slot, owner))
        });
        outdated.min_by_key(|(_, owner)| !self.same_shard(*owner, sender))
    }

    /// If a claim of `sender` is outdated, sends it an UPDATE about the new owner.
    pub(crate) fn correct_stale_claims(&mut self, sender: NodeIndex, header: &Header) {
        // Within its shard, a sibling speaks for itself: only its own packet shows whether its successor must outbid it.
        let speaks_for = |owner: NodeIndex| !(self.nodes[owner].sibling && self.same_shard(owner, sender));
        if let Some((_, owner)) = self.outdated_claim(sender, header).filter(|(_, owner)| speaks_for(*owner))
        {
            self.log_verbose(format!(
                "Node {} has old slots configuration, sending an UPDATE message about {}",
                self.nodes[sender].id, self.nodes[owner].id
            ));
            self.send_update(sender, owner);
        }
    }

    /// Handles an UPDATE: the sender knows a newer owner of slots.
    pub(crate) fn update_received(&mut self, about: base::NodeId, epoch: u64, slots: &SlotBits) {
        let Some(node) = self.nodes.find(about).filter(|node| *node != self.me) else { return };
        let known = &self.nodes[node];
        // Its new replicas tell its epoch, but not its slots.
        let lacks_slots = known.config_epoch == epoch && known.is_hearsay && known.slots.is_empty();
        if known.config_epoch >= epoch && !lacks_slots || known.in_handshake() {
            return;
        }
        self.promotion_reported(node);
        self.nodes[node].config_epoch = epoch;
        self.current_epoch = self.current_epoch.max(epoch);
        self.save_epoch_of(node);
        self.apply_claims(node, epoch, slots);
        self.todo.update_state = true;
    }
}
