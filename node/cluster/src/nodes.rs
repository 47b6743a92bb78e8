//! The table of all known nodes.
//!
//! Rows refer to each other (master, replicas, reports) and slots refer to rows, so each row has a small stable index.
//! IDs are looked up once per packet entry. Iteration is ordered by ID and therefore deterministic.

use std::collections::HashMap;
use std::ops::{Index, IndexMut};

use base::NodeId;
use foldhash::fast::FixedState;

use crate::census::{Census, Count};
use crate::node::{Node, NodeIndex};
use crate::random::Random;
use crate::slot_set::ones;

/// The most nodes the table holds, far above the 1000 the specification aims at. Gossip cannot grow it further.
pub const MAX_NODES: usize = 16_384;

/// All known nodes, by index and by ID.
#[derive(Debug, Default)]
pub(crate) struct Nodes {
    rows: Vec<Option<Box<Node>>>,
    free: Vec<NodeIndex>,
    /// In the order of the IDs.
    by_id: Vec<NodeIndex>,
    /// A short cut for the search in `by_id`. Of nodes with the same prefix it has at most one.
    by_prefix: HashMap<Prefix, NodeIndex, FixedState>,
    /// The row that was last borrowed for a change.
    changing: Option<NodeIndex>,
    /// The census of all other rows. They cannot have changed since they were counted.
    census: Census,
    /// A bit for each row that [`Node::is_watched`], or is changing.
    watched: Vec<u64>,
    /// How many nodes have replicas. Kept as a counter because counting takes long with a thousand nodes.
    pub(crate) replicated: usize,
}

impl Nodes {
    /// The node with this ID.
    pub(crate) fn find(&self, id: NodeId) -> Option<NodeIndex> {
        let likely = self.by_prefix.get(&prefix(id)).copied().filter(|index| self[*index].id == id);
        likely.or_else(|| self.position(id).ok().map(|at| self.by_id[at]))
    }

    /// Starts to load the row of `id` into the cache.
    pub(crate) fn prefetch_id(&self, id: NodeId) {
        if let Some(index) = self.by_prefix.get(&prefix(id)) {
            self.prefetch(*index);
        }
    }

    /// Starts to load what gossip reads of a row.
    pub(crate) fn prefetch(&self, index: NodeIndex) {
        let node = &self[index];
        base::prefetch::read(&node.flags);
        base::prefetch::read(&node.reports);
        base::prefetch::read(&node.address);
    }

    /// Where `id` is in `by_id`, or where it belongs.
    fn position(&self, id: NodeId) -> Result<usize, usize> {
        self.by_id.binary_search_by(|index| self[*index].id.cmp(&id))
    }

    fn list(&mut self, index: NodeIndex) {
        let id = self[index].id;
        let at = self.position(id).expect_err("a node is added once");
        self.by_id.insert(at, index);
        self.by_prefix.insert(prefix(id), index);
    }

    fn unlist(&mut self, index: NodeIndex) {
        let at = self.position(self[index].id).expect("every row is listed");
        self.by_id.remove(at);
        self.by_prefix.remove(&prefix(self[index].id));
    }

    /// A sum over all nodes, without a scan.
    #[inline]
    pub(crate) fn count(&self, count: Count) -> usize {
        self.census.get(count) + self.changing.map_or(0, |index| Census::of(&self[index]).get(count))
    }

    /// Takes a row out of the census, and puts the previous one back.
    fn begin_change(&mut self, index: NodeIndex) {
        let mut census = self.census;
        if let Some(changed) = self.changing.replace(index) {
            census.add(&self[changed]);
            self.set_watched(changed, self[changed].is_watched());
        }
        self.set_watched(index, true);
        census.subtract(&self[index]);
        self.census = census;
    }

    /// The indexes of the nodes that are `wanted`, ordered by ID.
    pub(crate) fn select(&self, wanted: impl Fn(&Node) -> bool) -> Vec<NodeIndex> {
        self.iter().filter(|(_, node)| wanted(node)).map(|(index, _)| index).collect()
    }

    fn set_watched(&mut self, index: NodeIndex, is_watched: bool) {
        let (word, bit) = (&mut self.watched[usize::from(index.0) / 64], index.0 % 64);
        *word = *word & !(1 << bit) | u64::from(is_watched) << bit;
    }

    /// The nodes for which [`Node::is_watched`] holds, without a visit to the others.
    pub(crate) fn watched(&self) -> impl Iterator<Item = (NodeIndex, &Node)> {
        let rows = ones(self.watched.iter().copied(), 0).map(|i| (NodeIndex(i), &self[NodeIndex(i)]));
        rows.filter(|(_, node)| node.is_watched())
    }

    /// Like [`Nodes::select`], among those.
    pub(crate) fn select_watched(&self, wanted: impl Fn(&Node) -> bool) -> Vec<NodeIndex> {
        let mut found =
            Vec::from_iter(self.watched().filter(|(_, node)| wanted(node)).map(|(index, _)| index));
        found.sort_unstable_by_key(|index| &self[*index].id);
        found
    }

    /// The row at `index`, or `None` if that node was removed.
    #[inline]
    pub(crate) fn get(&self, index: NodeIndex) -> Option<&Node> {
        self.rows.get(usize::from(index.0))?.as_deref()
    }

    /// The number of known nodes.
    pub(crate) fn len(&self) -> usize {
        self.by_id.len()
    }

    /// All nodes, ordered by ID.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (NodeIndex, &Node)> {
        self.by_id.iter().map(|&index| (index, &self[index]))
    }

    /// The indexes of all nodes, ordered by ID. This is a copy, so the caller may change rows while it iterates.
    pub(crate) fn indexes(&self) -> Vec<NodeIndex> {
        self.by_id.clone()
    }

    /// Adds a row; `None` when the table is full. The ID must be new.
    pub(crate) fn insert(&mut self, node: Node) -> Option<NodeIndex> {
        if self.len() >= MAX_NODES {
            return None;
        }
        self.census.add(&node);
        let index = match self.free.pop() {
            Some(index) => index,
            None => {
                self.rows.push(None);
                NodeIndex((self.rows.len() - 1) as u16)
            }
        };
        self.watched.resize(self.rows.len().div_ceil(64), 0);
        self.set_watched(index, node.is_watched());
        self.rows[usize::from(index.0)] = Some(Box::new(node));
        self.list(index);
        Some(index)
    }

    /// Removes a row. The caller must have cleared every reference to it.
    pub(crate) fn remove(&mut self, index: NodeIndex) -> Node {
        self.unlist(index);
        self.begin_change(index);
        self.changing = None;
        self.set_watched(index, false);
        let node = self.rows[usize::from(index.0)].take().expect("a node is removed once");
        self.replicated -= usize::from(!node.replicas.is_empty());
        self.free.push(index);
        *node
    }

    /// Changes the ID of a node, for example to its real one after a handshake. The ID must be new.
    pub(crate) fn rename(&mut self, index: NodeIndex, id: NodeId) {
        self.unlist(index);
        self[index].id = id;
        self.list(index);
    }

    /// A random node; all are equally likely.
    pub(crate) fn random(&self, random: &mut Random) -> NodeIndex {
        loop {
            let index = NodeIndex(random.below(self.rows.len() as u64) as u16);
            if self.free.is_empty() || self.get(index).is_some() {
                return index;
            }
        }
    }
}

type Prefix = [u8; 6];

fn prefix(id: NodeId) -> Prefix {
    *id.as_bytes().first_chunk().expect("an ID is longer")
}

impl Index<NodeIndex> for Nodes {
    type Output = Node;

    #[inline]
    fn index(&self, index: NodeIndex) -> &Node {
        self.get(index).expect("an index is not kept once its node is forgotten")
    }
}

impl IndexMut<NodeIndex> for Nodes {
    #[inline]
    fn index_mut(&mut self, index: NodeIndex) -> &mut Node {
        if self.changing != Some(index) {
            self.begin_change(index);
        }
        self.rows[usize::from(index.0)]
            .as_deref_mut()
            .expect("an index is not kept once its node is forgotten")
    }
}

const _: () = assert!(MAX_NODES < u16::MAX as usize, "indexes are u16 and one value means no node");
