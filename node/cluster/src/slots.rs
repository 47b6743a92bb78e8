//! Slot owners, and slots that are being migrated or imported.
//!
//! For every command, routing asks whether this node owns the slot; this node's own [`SlotSet`] answers that. The
//! owners of all slots are in one flat array of 32 KB, so a lookup is a load and a compare, without hashing. Few slots
//! move at a time, usually none, so moves are in two ordered maps; a lookup in an empty map costs nothing. Only this
//! file changes the [`SlotSet`] of a node.

use std::collections::BTreeMap;
use std::ops::Range;

use base::{NodeId, SLOT_COUNT, Slot};

use crate::copies::Copies;
use crate::grants::Grant;
use crate::imports::Import;
use crate::node::{Flags, NodeIndex};
use crate::nodes::Nodes;
use crate::offers::Offer;
use crate::slot_set::SlotSet;
use crate::split_slots::Split;

const NO_OWNER: NodeIndex = NodeIndex(u16::MAX);

/// The owner of a slot, as routing sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Owner {
    /// This node.
    Me,
    /// Another node.
    Node(NodeIndex),
    /// The slot has no owner.
    None,
}

/// The owners and moves of all slots.
#[derive(Debug)]
pub(crate) struct Slots {
    owners: Box<[NodeIndex; SLOT_COUNT]>,
    /// Slots being migrated from this node, with their targets.
    pub(crate) migrating: BTreeMap<Slot, NodeIndex>,
    /// Those of them whose target may have copies of keys that are still here, and imported slots whose keys are leaving.
    pub(crate) interrupted: SlotSet,
    /// Slots whose move was cancelled here, and of which another node may have keys (see `split_slots`).
    pub(crate) splits: BTreeMap<Slot, Split>,
    /// Slots for which this is that other node, with the nodes that have asked.
    pub(crate) collectors: BTreeMap<Slot, NodeIndex>,
    /// Those of them that are importing only for as long as they have keys.
    pub(crate) kept_open: SlotSet,
    /// Slots that a Redis or Valkey target has taken from this node, which has yet to count its keys of them.
    pub(crate) uncounted: SlotSet,
    /// Slots being imported by this node, with their sources.
    pub(crate) importing: BTreeMap<Slot, NodeIndex>,
    /// Slots whose owner stopped claiming them before any other node claimed them. They stay assigned, so that clients
    /// get redirections instead of errors, but an UPDATE must not announce them. Those of this node's shard are
    /// also kept when they become unassigned (see `grants`).
    pub(crate) not_claimed: SlotSet,
    /// Those among them whose keys this node lacks even in the same shard: it was not following their owner, or that has none.
    pub(crate) without_keys: SlotSet,
    /// Slots that another shard has taken from this node or its master since the start. Some may have come back.
    pub(crate) gone: SlotSet,
    /// Slots that are unassigned since the start only because another shard had stopped claiming them.
    pub(crate) given_up: SlotSet,
    /// Since when no node has been missing, while the end of a move is unknown (see `lapse`).
    pub(crate) in_contact_since: Option<u64>,
    /// From then until the oldest time at which a node was last heard, as of this tick.
    pub(crate) contact: Option<Range<u64>>,
    /// The master of this shard that this one last had to let reclaim slots first, and when.
    pub(crate) outranked: Option<(NodeId, u64)>,
    /// Slots this node imports that their sources stopped claiming, with the time it learned that.
    pub(crate) abandoned_imports: BTreeMap<Slot, u64>,
    /// Slots that this node or its master imported and that some nodes may not know about yet.
    pub(crate) recent_imports: BTreeMap<Slot, Import>,
    /// Slots that this node has handed over to a sibling, by its config epoch at that time.
    pub(crate) handed_over: BTreeMap<u64, SlotSet>,
    /// Which keys of this replica are only copies.
    pub(crate) copies: Copies,
    /// Slots that this node's master was about to claim.
    pub(crate) offers: BTreeMap<Slot, Offer>,
    /// When this master has learned that it was replaced, until its successor can have no offers left.
    pub(crate) replaced_at: Option<u64>,
    /// Until when it takes the doubts of any master as a reason for that wait.
    pub(crate) outdated_until: u64,
    /// This node or its master has deleted keys that another master of its shard has, so it is no copy of the shard any more.
    pub(crate) has_dropped_shard_keys: bool,
    /// Slots of this node or its master that the target of a migration may claim at any moment.
    pub(crate) grants: Vec<Grant>,
    /// Slots of this shard that the target of a migration has asked for, with the epoch that its claim will exceed.
    pub(crate) requests: BTreeMap<Slot, (NodeId, u64)>,
    /// Slots of this node whose grant its replicas may have heard of. They may have missed that it kept them.
    pub(crate) once_granted: SlotSet,
    /// Slots unassigned since the last report, with their previous owners.
    pub(crate) released: Vec<(Slot, NodeIndex)>,
}

impl Slots {
    pub(crate) fn new() -> Slots {
        Slots {
            owners: Box::new([NO_OWNER; SLOT_COUNT]),
            migrating: BTreeMap::new(),
            interrupted: SlotSet::default(),
            splits: BTreeMap::new(),
            kept_open: SlotSet::default(),
            uncounted: SlotSet::default(),
            collectors: BTreeMap::new(),
            importing: BTreeMap::new(),
            not_claimed: SlotSet::default(),
            without_keys: SlotSet::default(),
            gone: SlotSet::default(),
            given_up: SlotSet::default(),
            in_contact_since: None,
            contact: None,
            outranked: None,
            copies: Copies::default(),
            offers: BTreeMap::new(),
            replaced_at: None,
            outdated_until: 0,
            has_dropped_shard_keys: false,
            abandoned_imports: BTreeMap::new(),
            recent_imports: BTreeMap::new(),
            handed_over: BTreeMap::new(),
            grants: Vec::new(),
            requests: BTreeMap::new(),
            once_granted: SlotSet::default(),
            released: Vec::new(),
        }
    }

    /// The owner of `slot`.
    pub(crate) fn owner(&self, slot: Slot) -> Option<NodeIndex> {
        let owner = self.owners[slot.index()];
        (owner != NO_OWNER).then_some(owner)
    }

    /// Prefetches the owner of `slot` into the cache.
    #[inline]
    pub(crate) fn prefetch_owner(&self, slot: Slot) {
        base::prefetch::read(&self.owners[slot.index()]);
    }

    /// Assigns an unassigned slot; false when it has an owner.
    pub(crate) fn bind(&mut self, nodes: &mut Nodes, slot: Slot, to: NodeIndex) -> bool {
        if self.owner(slot).is_some() {
            return false;
        }
        nodes[to].slots.insert(slot);
        if nodes[to].slots.len() == 1 && nodes.replicated > 0 {
            // A master that gets its first slot may attract replicas, unless the cluster has no replicas.
            nodes[to].flags.set(Flags::MIGRATE_TO, true);
        }
        self.owners[slot.index()] = to;
        self.given_up.remove(slot);
        self.requests.remove(&slot);
        self.not_claimed.remove(slot);
        true
    }

    /// Unassigns a slot and returns its previous owner.
    pub(crate) fn unbind(&mut self, nodes: &mut Nodes, slot: Slot) -> Option<NodeIndex> {
        let owner = self.owner(slot)?;
        nodes[owner].slots.remove(slot);
        self.owners[slot.index()] = NO_OWNER;
        self.not_claimed.remove(slot);
        self.without_keys.remove(slot);
        self.once_granted.remove(slot);
        self.recent_imports.remove(&slot);
        self.released.push((slot, owner));
        Some(owner)
    }

    /// Assigns a slot, whether or not it had an owner.
    pub(crate) fn rebind(&mut self, nodes: &mut Nodes, slot: Slot, to: NodeIndex) {
        self.unbind(nodes, slot);
        self.bind(nodes, slot, to);
    }

    /// Unassigns all slots of `node` and returns their number.
    pub(crate) fn unbind_all(&mut self, nodes: &mut Nodes, node: NodeIndex) -> usize {
        let owned: Vec<Slot> = nodes[node].slots.iter().collect();
        for &slot in &owned {
            self.unbind(nodes, slot);
        }
        owned.len()
    }

    /// Called at a start and at a promotion: a MIGRATE may have been running in any migrating slot.
    pub(crate) fn interrupt_migrations(&mut self) {
        self.interrupted = self.migrating.keys().copied().collect();
    }

    /// Cancels all migrations and imports.
    pub(crate) fn close_all(&mut self) {
        self.migrating.clear();
        self.importing.clear();
        self.offers.clear();
    }

    /// The slots of a node plus all migrating and importing slots. For these it matters if the node does not claim
    /// them.
    pub(crate) fn owned_or_moving(&self, of_node: &SlotSet) -> SlotSet {
        let moving = [&self.migrating, &self.importing].into_iter().flat_map(BTreeMap::keys).copied();
        let mut slots = of_node.clone();
        for slot in moving {
            slots.insert(slot);
        }
        slots
    }

    /// Removes `node` from all moves.
    pub(crate) fn forget(&mut self, node: NodeIndex) {
        self.migrating.retain(|_, to| *to != node);
        self.splits.retain(|_, split| split.other != node);
        self.collectors.retain(|_, collector| *collector != node);
        self.importing.retain(|_, from| *from != node);
        self.offers.retain(|_, offer| offer.from != node);
        self.recent_imports.retain(|_, import| import.from != node);
    }
}
