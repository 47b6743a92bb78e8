//! Slots that this node has just imported, and defends against a late claim of the source (see `grants`).
//!
//! The slots may have returned to the source since, by way of a successor of this node. Their defence would then bring back
//! outdated keys. So a master that may have been replaced first waits for the news of that.

use base::Slot;
use base::probe::{self, Mark};

use crate::node::{Node, NodeIndex};
use crate::siblings::SiblingMessage;
use crate::slot_set::{SlotSet, slots_of, without};
use crate::state::Cluster;
use crate::wire::{Header, HeartbeatKind};

/// A slot of which some nodes may not know yet that it is here.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Import {
    pub(crate) from: NodeIndex,
    /// All nodes must be heard after this time: that of the import, or of the last claim by the shard of the source.
    pub(crate) since: u64,
    /// Whether the source is another Ringmaster process that has granted the slot. Such a source does not claim it with a new
    /// epoch unless the grant has lapsed, or the slot has moved back.
    pub(crate) trusts_source: bool,
}

impl Import {
    pub(crate) fn new(from: NodeIndex, since: u64) -> Import {
        Import { from, since, trusts_source: false }
    }
}

impl Cluster {
    /// Whether `claimer` may not know yet that this node imported `slot` from its shard: it may have taken a new epoch
    /// for another reason before it learned that. The keys are on this node, so this node takes a newer epoch.
    pub(crate) fn is_unaware_of_import(&self, claimer: NodeIndex, slot: Slot) -> bool {
        // Redis and Valkey can report the slot with the source's next epoch. That is likelier than a move back, unless a
        // replica has had the time to take over.
        let is_old = |import: &Import| self.clock > import.since + self.config.node_timeout / 2;
        let is_trusted = |import: &Import| {
            import.trusts_source
                && import.from == claimer
                && (is_old(import) && !self.is_alone_in_shard() || self.nodes().all(Node::may_be_ringmaster))
        };
        let import = self.slots.recent_imports.get(&slot).filter(|import| !is_trusted(import));
        import.is_some_and(|import| self.same_shard(claimer, import.from))
            && !self.same_shard(claimer, self.me)
    }

    /// Whether this master may take a new epoch for its imports. If it has been replaced, that would take all slots from its successor.
    pub(crate) fn may_defend_imports(&self) -> bool {
        // A successor no longer counts as a replica, and may have the same epoch.
        !self.may_outbid_successor() && (self.clock_awake >= self.news_due || self.is_alone_in_shard())
    }

    fn is_alone_in_shard(&self) -> bool {
        self.nodes().filter(|node| node.shard_id == self.myself().shard_id).count() == 1
    }

    /// Notes a claim of `claimer` that [is unaware](Cluster::is_unaware_of_import) of the import of `slot`.
    pub(crate) fn prolong_import(&mut self, slot: Slot, claimer: NodeIndex) {
        // If the defence must wait, the import must outlast the claimer's next heartbeat. Other packets could end it before.
        let wait = if self.may_defend_imports() { 0 } else { self.config.node_timeout };
        let since = self.nodes[claimer].data_received + wait;
        self.slots.recent_imports.entry(slot).and_modify(|import| import.since = since.max(import.since));
    }

    /// The imports to store in `nodes.conf`. The file has no field for [`Import::trusts_source`], so those are left out.
    pub(crate) fn imports_to_remember(&self) -> impl Iterator<Item = (Slot, NodeIndex)> {
        let imports = self.slots.recent_imports.iter().filter(|(_, import)| !import.trusts_source);
        imports.map(|(slot, import)| (*slot, import.from))
    }

    /// The imports that this master claims after a restart only if it finds their keys. The source may have resumed its writes,
    /// and Redis and Valkey do not outbid a claim that they have not heard.
    pub(crate) fn imports_to_doubt(&self) -> SlotSet {
        let imports = self.imports_to_remember().filter(|_| self.config.starts_empty && self.has_replicas());
        let imports =
            imports.filter(|(slot, from)| self.serves(*slot) && !self.nodes[*from].may_be_ringmaster());
        let slots: SlotSet = imports.map(|(slot, _)| slot).collect();
        // No replica takes over from a master without slots.
        if slots.len() < self.myself().slots.len() { slots } else { SlotSet::default() }
    }

    /// Whether `slot` may be such an import of `owner`, and this node, its replica, has the keys.
    pub(crate) fn has_doubted_import_of(&self, owner: NodeIndex, slot: Slot) -> bool {
        self.myself().master == Some(owner)
            && self.nodes[owner].has_doubts
            && self.slots.offers.get(&slot).is_some_and(|offer| !self.nodes[offer.from].may_be_ringmaster())
    }

    /// Any packet counts as contact, but one that still claims an imported slot does not show that its sender knows better.
    pub(crate) fn prolong_contested_imports(&mut self, sender: NodeIndex, header: &Header, now: u64) {
        if self.slots.recent_imports.is_empty() || header.master.is_some() {
            return;
        }
        for slot in slots_of(&without(header.slots, &self.claims_of(sender))) {
            if self.serves(slot) && self.is_unaware_of_import(sender, slot) {
                self.slots
                    .recent_imports
                    .entry(slot)
                    .and_modify(|import| import.since = now.max(import.since));
            }
        }
    }

    /// The time before which all nodes know of the imports, if they were all `heard` since. A packet does not prove that, because
    /// it may be late, or its sender may not hear this node. So this pings those that have not answered since.
    fn confirm_contact(&mut self, heard: u64) -> u64 {
        let due =
            self.slots.recent_imports.values().map(|import| import.since).filter(|since| *since < heard);
        let Some(latest) = due.max() else { return heard };
        let mut confirmed = heard;
        for index in self.others() {
            let node = &self.nodes[index];
            if !node.sibling && !node.is_failed() && !node.in_handshake() && node.reached_at <= latest {
                confirmed = confirmed.min(node.reached_at);
                if node.ping_sent == 0 {
                    self.send_heartbeat(index, HeartbeatKind::Ping, self.clock);
                }
            }
        }
        confirmed
    }

    /// Takes a new epoch if a claim of a source could still arrive, and beat the imports from before the time `heard`.
    fn outbid_late_claims(&mut self, heard: u64) {
        let ending = || self.slots.recent_imports.values().filter(|import| import.since < heard);
        // A source that was replaced has not been heard. Its claim may still come, with an epoch that nobody has seen,
        // but that its successor is likely to have passed.
        let is_unheard = ending().any(|import| self.nodes[import.from].is_failed());
        // A source with a greater epoch may have claimed the slot with it, in a packet that later ones have overtaken.
        let is_outranked = ending().any(|import| {
            !import.trusts_source
                && !self.nodes[import.from].sibling
                && self.node_epoch(import.from) > self.myself().config_epoch
        });
        if (is_unheard || is_outranked) && self.myself().is_master() && self.bump_epoch() {
            if is_unheard {
                probe::mark(Mark::ImportOutbidsUnheardSource);
            }
            self.broadcast_pong(self.clock);
        }
    }

    /// Removes the entries of `recent_imports` that all nodes know about by now. After that, a claim with a greater
    /// epoch is accepted as usual.
    pub(crate) fn expire_recent_imports(&mut self) {
        if !self.slots.recent_imports.is_empty()
            && self.may_defend_imports()
            && let Some(heard) = self.oldest_contact()
        {
            let heard = self.confirm_contact(heard);
            self.outbid_late_claims(heard);
            let before = self.slots.recent_imports.len();
            // A sibling's sign of life has no claims, so it does not show that the source knows of the import.
            let mut to_ask = Vec::new();
            self.slots.recent_imports.retain(|_, Import { from: giver, since, .. }| {
                let source = &self.nodes[*giver];
                let may_claim = source.sibling && !source.is_failed() && source.offset_received <= *since;
                if may_claim && *since < heard && !to_ask.contains(giver) {
                    to_ask.push(*giver);
                }
                may_claim || *since >= heard
            });
            to_ask.into_iter().for_each(|giver| self.send_to_sibling(giver, SiblingMessage::Ping));
            if self.slots.recent_imports.len() < before {
                self.save_later(false);
            }
        }
    }
}
