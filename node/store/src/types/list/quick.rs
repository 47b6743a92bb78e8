//! Quicklists: long lists as a deque of nodes.
//!
//! Redis links the nodes in both directions and follows the links to find an index. Here, the nodes are
//! adjacent in a deque, together with their element counts. So finding an index reads 16 contiguous bytes per
//! skipped node, and nodes need no links. Operations at both ends are O(1). Inserting or removing a node in
//! the middle moves at most half of the deque's entries. With nodes of 8 KiB, that costs less than the work
//! on the node itself.
//!
//! A node is compressed when new nodes have moved it far from its end. Reading a compressed node takes 8 us
//! instead of 1 us, so lists of less than 256 KiB have none. A node is decompressed when removals bring it
//! near an end again. The two distances differ, so that alternating pushes and pops do not compress and
//! decompress the same node repeatedly.

use std::collections::VecDeque;
use std::ops::Range;

use super::super::listpack::Listpack;
use super::node::{Node, Rules};
use super::{Probe, Side};
use crate::slab::Mover;

/// A node is compressed when it has this many nodes between itself and the end.
const COMPRESS_DISTANCE: usize = 16;
/// A node is decompressed when it has fewer than this many nodes between itself and the end.
const DECOMPRESS_DISTANCE: usize = 8;

/// A sequence of nodes, none of them empty.
#[derive(Clone, Default)]
pub(super) struct Quicklist {
    nodes: VecDeque<Node>,
    len: usize,
}

impl Quicklist {
    pub(super) fn new() -> Quicklist {
        Quicklist { nodes: VecDeque::new(), len: 0 }
    }

    /// Number of elements.
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn nodes(&self) -> &VecDeque<Node> {
        &self.nodes
    }

    /// Appends a node, unless it is empty.
    pub(super) fn push_node(&mut self, node: Node) {
        if node.count() > 0 {
            self.len += node.count();
            self.nodes.push_back(node);
            self.compress_after_push(Side::Back);
        }
    }

    /// Called after a node was added at `side`: compresses the node that is now far enough from that end.
    fn compress_after_push(&mut self, side: Side) {
        if self.nodes.len() > 2 * COMPRESS_DISTANCE {
            let n = if side == Side::Front {
                COMPRESS_DISTANCE
            } else {
                self.nodes.len() - 1 - COMPRESS_DISTANCE
            };
            self.nodes[n].compress();
        }
    }

    /// Called after nodes were removed: decompresses the nodes that are now near an end.
    fn decompress_near_ends(&mut self) {
        let last = self.nodes.len();
        self.nodes.iter_mut().take(DECOMPRESS_DISTANCE).for_each(Node::decompress);
        self.nodes.range_mut(last.saturating_sub(DECOMPRESS_DISTANCE)..).for_each(Node::decompress);
    }

    /// Frees the last node. Returns false if there is none.
    pub(super) fn drop_node(&mut self) -> bool {
        let node = self.nodes.pop_back();
        self.len -= node.as_ref().map_or(0, Node::count);
        node.is_some()
    }

    /// Removes and returns the listpack of the only node, if it is within `max_bytes` and `max_count`.
    pub(super) fn take_single(&mut self, max_bytes: usize, max_count: usize) -> Option<Listpack> {
        let fits = self.nodes.front()?.listpack_bytes()? <= max_bytes && self.len <= max_count;
        if self.nodes.len() > 1 || !fits {
            return None;
        }
        self.len = 0;
        self.nodes.pop_back()?.into_listpack()
    }

    /// The index of the node that contains element `index` (below `len`), and the offset in that node.
    pub(super) fn locate(&self, index: usize) -> (usize, usize) {
        if index < self.len / 2 {
            let mut before = 0;
            for (n, node) in self.nodes.iter().enumerate() {
                if index < before + node.count() {
                    return (n, index - before);
                }
                before += node.count();
            }
        } else {
            let mut before = self.len;
            for (n, node) in self.nodes.iter().enumerate().rev() {
                before -= node.count();
                if index >= before {
                    return (n, index - before);
                }
            }
        }
        unreachable!("the counts of the nodes add up to len")
    }

    /// Adds an element at one end.
    pub(super) fn push(&mut self, side: Side, value: &[u8], rules: Rules) {
        let end = match side {
            Side::Front => self.nodes.front_mut(),
            Side::Back => self.nodes.back_mut(),
        };
        self.len += 1;
        if let Some(node) = end.filter(|node| node.accepts(value.len(), rules)) {
            return node.push(side, value);
        }
        let node = Node::of(value, rules);
        match side {
            Side::Front => self.nodes.push_front(node),
            Side::Back => self.nodes.push_back(node),
        }
        self.compress_after_push(side);
    }

    /// Inserts an element before or after the one at `offset` of node `n`.
    pub(super) fn insert(&mut self, n: usize, offset: usize, after: bool, value: &[u8], rules: Rules) {
        self.len += 1;
        let cut = offset + usize::from(after);
        let node = &mut self.nodes[n];
        if node.accepts(value.len(), rules) {
            return node.insert(cut, value);
        }
        if cut > 0 && cut < node.count() {
            return self.insert_in_cut(n, cut, after, value, rules);
        }
        // The position is at the edge of a full node. The next node on that side may have room.
        let neighbour = if after { n + 1 } else { n.wrapping_sub(1) };
        match self.nodes.get_mut(neighbour) {
            Some(next) if next.accepts(value.len(), rules) => {
                next.push(if after { Side::Front } else { Side::Back }, value)
            }
            _ => self.nodes.insert(n + usize::from(after), Node::of(value, rules)),
        }
    }

    /// Splits node `n` at `cut` and inserts the element between the parts.
    fn insert_in_cut(&mut self, n: usize, cut: usize, after: bool, value: &[u8], rules: Rules) {
        let left = &mut self.nodes[n];
        let mut right = left.split_off(cut);
        if rules.is_large(value.len()) {
            self.nodes.insert(n + 1, right);
            return self.nodes.insert(n + 1, Node::of(value, rules));
        }
        if after {
            right.push(Side::Front, value);
        } else {
            left.push(Side::Back, value);
        }
        self.nodes.insert(n + 1, right);
        self.merge_around(if after { n } else { n + 1 }, rules);
    }

    /// Merges neighbours around node `center` if they fit into one node: first the pairs beside it, then the
    /// node itself.
    fn merge_around(&mut self, center: usize, rules: Rules) {
        let mut center = center;
        if center >= 2 && self.merge(center - 2, rules) {
            center -= 1;
        }
        self.merge(center + 1, rules);
        if center >= 1 && self.merge(center - 1, rules) {
            center -= 1;
        }
        self.merge(center, rules);
    }

    /// Merges node `left` with the next one, if there is one and the rules allow it.
    fn merge(&mut self, left: usize, rules: Rules) -> bool {
        if left + 1 >= self.nodes.len() {
            return false;
        }
        let mut pair = self.nodes.range_mut(left..left + 2);
        let merged = pair.next().zip(pair.next()).is_some_and(|(a, b)| a.merge(b, rules));
        if merged {
            self.nodes.remove(left + 1);
        }
        merged
    }

    /// Replaces the element at `index`, which must be below `len`.
    pub(super) fn set(&mut self, index: usize, value: &[u8], rules: Rules) {
        let (n, offset) = self.locate(index);
        let node = &mut self.nodes[n];
        if node.replace(offset, value, rules) {
            return;
        }
        // The value needs another kind of node. Insert it after the old element, then remove that.
        let count = node.count();
        if node.as_plain().is_some() {
            self.insert(n, offset, true, value, rules);
            return self.remove_in_node(n, 0..1);
        }
        if offset + 1 < count {
            let right = node.split_off(offset + 1);
            self.nodes.insert(n + 1, right);
        }
        self.nodes.insert(n + 1, Node::of(value, rules));
        self.len += 1;
        let is_alone = self.nodes[n].count() == 1;
        self.remove_in_node(n, offset..offset + 1);
        if !is_alone {
            self.merge_around(n + 1, rules);
        }
    }

    /// Removes the elements of `range`, which must end within `len`.
    pub(super) fn remove_range(&mut self, range: Range<usize>) {
        let mut left = range.len();
        if left == 0 {
            return;
        }
        let before = self.nodes.len();
        let (mut n, offset) = self.locate(range.start);
        if offset > 0 {
            let end = self.nodes[n].count().min(offset + left);
            left -= end - offset;
            self.remove_in_node(n, offset..end);
            n += 1;
        }
        let mut whole = n;
        while left > 0 && self.nodes[whole].count() <= left {
            left -= self.nodes[whole].count();
            self.len -= self.nodes[whole].count();
            whole += 1;
        }
        self.nodes.drain(n..whole);
        if left > 0 {
            self.remove_in_node(n, 0..left);
        }
        if self.nodes.len() < before {
            self.decompress_near_ends();
        }
    }

    /// Removes up to `limit` elements that match the probe, starting at the end `from`. Returns their number.
    pub(super) fn remove_equal(&mut self, probe: &Probe<'_>, limit: usize, from: Side) -> usize {
        let mut removed = 0;
        let mut visit = |node: &mut Node| removed += node.remove_equal(probe, limit - removed, from);
        match from {
            Side::Front => self.nodes.iter_mut().for_each(&mut visit),
            Side::Back => self.nodes.iter_mut().rev().for_each(&mut visit),
        }
        // Remove all empty nodes in one pass. Removing them one by one would move the other nodes each time.
        self.nodes.retain(|node| node.count() > 0);
        self.len -= removed;
        self.decompress_near_ends();
        removed
    }

    /// Bytes of allocated memory, without this value itself.
    pub(super) fn memory_bytes(&self) -> usize {
        let nodes: usize = self.nodes.iter().map(Node::memory_bytes).sum();
        self.nodes.capacity() * size_of::<Node>() + nodes
    }

    fn remove_in_node(&mut self, n: usize, range: Range<usize>) {
        self.len -= range.len();
        self.nodes[n].remove(range);
        if self.nodes[n].count() == 0 {
            self.nodes.remove(n);
        }
    }

    /// Moves the node with this index if `mover` wants that. Returns the next index, or 0 after the last.
    pub(super) fn defragment(&mut self, index: usize, mover: &mut Mover) -> usize {
        if index == 0 && mover.wants_index(self.nodes.iter()) {
            #[expect(clippy::drain_collect, reason = "the new allocation is the purpose")]
            let moved = self.nodes.drain(..).collect();
            self.nodes = moved;
        }
        if let Some(node) = self.nodes.get_mut(index) {
            node.defragment(mover);
        }
        if index < self.nodes.len().saturating_sub(1) { index + 1 } else { 0 }
    }
}
