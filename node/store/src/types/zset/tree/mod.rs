//! A counted B+-tree: a sequence of small `Copy` items with access by position.
//!
//! A sorted set needs "the n-th member", "the position of this member" and "all members from here on" in
//! O(log n), for millions of members. Redis uses a skiplist, which needs about 37 bytes per member for links
//! and spans, and one cache miss per search step. A plain balanced tree needs a count in every node and is no
//! smaller. `BTreeMap` has no counts.
//!
//! This tree has wide leaves of items. Its inner nodes store the number of items and the first item of each
//! child. Access by position adds up counts. An ordered search is a `partition_point` that compares first
//! items on the way down. The tree does not know the order: the caller searches a position and inserts there.
//! So every kind of bound (by score, by member, exclusive, infinite) is a closure and needs no key type. An
//! iterator reads the slice of a leaf and then finds the next leaf by position. This takes one descent per
//! leaf, but needs neither links between leaves nor `unsafe` code.
//!
//! Items are pointers, and following one is a cache miss, which dominates the cost of a search. So inner
//! nodes store a copy of the score, which usually decides the comparison (see [`Item::key`]). A leaf search
//! prefetches eight items at once before it compares the first. This reduces six consecutive cache misses to two.
//!
//! Memory: the buffer of a node grows and shrinks by [`STEP`] entries, so a half full leaf takes half the
//! memory. An insertion at either end of the sequence into a full leaf starts a new leaf instead of splitting
//! the old one. So sets that are filled in order have full leaves.
//!
//! Invariants (see `check` in the tests): all leaves have the same depth. No node is empty unless the tree
//! is. A node has at most [`LEAF_MAX`] or [`INNER_MAX`] entries. After a removal, the affected node has at
//! least a third of that, except at the two edges of the tree.

mod items;
#[cfg(test)]
mod tests;

use std::ops::Range;

use base::shared::Shared;

pub(crate) use self::items::Items;
use crate::slab::Mover;

/// Maximum number of items in a leaf: 512 bytes of pointers. Moving half of them costs less than a cache miss.
const LEAF_MAX: usize = 64;
/// Maximum number of children of an inner node.
const INNER_MAX: usize = 32;
/// Number of entries by which the buffer of a node grows.
const STEP: usize = 8;

/// A sequence of items with O(log n) access by position. See the module documentation.
#[derive(Clone)]
pub(crate) struct Tree<T> {
    root: Node<T>,
    len: usize,
}

/// An item of a tree: a small value that refers to a larger one.
pub(crate) trait Item: Copy {
    /// The first criterion of the order. It may change only while the item is in no tree.
    fn key(self) -> f64;

    /// Prefetches the data that [`Self::key`] reads.
    fn prefetch(self);
}

#[derive(Clone)]
enum Node<T> {
    Leaf(Vec<T>),
    /// Clones of a tree share these. Leaves are copied with their parent, which saves a pointer on the way to each.
    Inner(Shared<Vec<Child<T>>>),
}

#[derive(Clone)]
struct Child<T> {
    node: Node<T>,
    /// The first item of the subtree and its key, so that a search does not have to visit the child.
    first: T,
    key: f64,
    /// Number of items in the subtree.
    count: usize,
}

/// The position of an insertion within the whole sequence. It determines how a full node is split.
#[derive(Clone, Copy, PartialEq)]
enum Place {
    First,
    Middle,
    Last,
}

impl<T> Default for Tree<T> {
    /// An empty tree; allocates nothing.
    fn default() -> Self {
        Tree { root: Node::Leaf(Vec::new()), len: 0 }
    }
}

impl<T: Item> Tree<T> {
    /// A tree of `items`, with full nodes.
    pub(crate) fn of(items: &[T]) -> Tree<T> {
        let mut nodes: Vec<_> = items.chunks(LEAF_MAX).map(|leaf| Node::Leaf(leaf.to_vec())).collect();
        while nodes.len() > 1 {
            let mut children = nodes.into_iter().map(Child::of);
            let parents = 0..children.len().div_ceil(INNER_MAX);
            nodes = parents
                .map(|_| Node::Inner(Shared::new(children.by_ref().take(INNER_MAX).collect())))
                .collect();
        }
        nodes.pop().map_or_else(Tree::default, |root| Tree { root, len: items.len() })
    }

    /// Number of items.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// The number of items at the start for which `before(item, its key)` returns true. As with
    /// [`slice::partition_point`], these must come before all others. Calls `before` O(log n) times.
    pub(crate) fn partition_point(&self, mut before: impl FnMut(T, f64) -> bool) -> usize {
        let (mut node, mut skipped) = (&self.root, 0);
        loop {
            match node {
                Node::Leaf(items) => return skipped + search_leaf(items, |item| before(item, item.key())),
                Node::Inner(children) => {
                    let after = children.partition_point(|c| before(c.first, c.key));
                    let Some(index) = after.checked_sub(1) else { return skipped };
                    skipped += children[..index].iter().map(|c| c.count).sum::<usize>();
                    node = &children[index].node;
                }
            }
        }
    }

    /// Inserts `item` at `position` (at most `len`). Later items move up by one. O(log n).
    pub(crate) fn insert(&mut self, position: usize, item: T) {
        assert!(position <= self.len);
        let place = match position {
            p if p == self.len => Place::Last,
            0 => Place::First,
            _ => Place::Middle,
        };
        self.len += 1;
        if let Some(right) = self.root.insert(position, item, place) {
            let left = std::mem::replace(&mut self.root, Node::Inner(Shared::new(Vec::with_capacity(2))));
            if let Node::Inner(children) = &mut self.root {
                children.extend([Child::of(left), Child::of(right)]);
            }
        }
    }

    /// Removes and returns the item at `position`, which must be below `len`. O(log n).
    pub(crate) fn remove(&mut self, position: usize) -> T {
        let mut removed = None;
        self.remove_range(position..position + 1, |item| removed = Some(item));
        removed.expect("the position is below len")
    }

    /// Removes the items of `range` in order and passes each to `each`. O(log n + items).
    pub(crate) fn remove_range(&mut self, range: Range<usize>, mut each: impl FnMut(T)) {
        assert!(range.end <= self.len);
        let mut left = range.len();
        while left > 0 {
            let removed = self.root.remove(range.start, left, &mut each);
            left -= removed;
            self.len -= removed;
            self.root.collapse_root();
        }
    }

    /// The items at the positions of `range`, clipped to `len`. The iterator works in both directions.
    pub(crate) fn range(&self, range: Range<usize>) -> Items<'_, T> {
        let end = range.end.min(self.len);
        Items::new(self, range.start.min(end)..end)
    }

    /// Memory of all nodes in bytes, without the data that the items refer to.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.root.memory_bytes()
    }

    /// The leaf that contains `position` (below `len`), and the offset in it.
    fn leaf_at(&self, mut position: usize) -> (&[T], usize) {
        let mut node = &self.root;
        loop {
            match node {
                Node::Leaf(items) => return (items, position),
                Node::Inner(children) => {
                    let (index, inside) = find_child(children, position, |at, count| at < count);
                    position = inside;
                    node = &children[index].node;
                }
            }
        }
    }

    /// Replaces the item at `position`, which must be below `len`, by one with the same key.
    pub(crate) fn replace(&mut self, mut position: usize, item: T) {
        let mut node = &mut self.root;
        loop {
            match node {
                Node::Leaf(items) => return items[position] = item,
                Node::Inner(children) => {
                    let (index, inside) = find_child(children, position, |at, count| at < count);
                    if inside == 0 {
                        children[index].first = item;
                    }
                    (node, position) = (&mut children[index].node, inside);
                }
            }
        }
    }

    /// Moves the nodes that begin at `position` if `mover` wants that. Returns where the next leaf begins, if there is one.
    pub(crate) fn defragment(&mut self, position: usize, mover: &mut Mover) -> Option<usize> {
        let (mut node, mut inside) = ((position < self.len).then_some(&mut self.root)?, position);
        loop {
            match node {
                Node::Leaf(items) => {
                    mover.vector(items);
                    return Some(position - inside + items.len()).filter(|next| *next < self.len);
                }
                Node::Inner(children) => {
                    if children.is_shared() {
                        return None;
                    }
                    if inside == 0 {
                        mover.shared(children);
                        mover.vector(children);
                    }
                    let (index, at) = find_child(children, inside, |at, count| at < count);
                    (node, inside) = (&mut children[index].node, at);
                }
            }
        }
    }
}

/// Like [`slice::partition_point`], in two steps. Each step prefetches all items that it may read.
fn search_leaf<T: Item>(items: &[T], mut before: impl FnMut(T) -> bool) -> usize {
    let firsts = || items.chunks(STEP).skip(1).map(|chunk| chunk[0]);
    firsts().for_each(Item::prefetch);
    let skipped = STEP * firsts().take_while(|&first| before(first)).count();
    let chunk = &items[skipped..items.len().min(skipped + STEP)];
    chunk.iter().for_each(|item| item.prefetch());
    skipped + chunk.partition_point(|&item| before(item))
}

/// The first child for which `holds(position in the child, its count)` returns true, and that position.
fn find_child<T>(
    children: &[Child<T>],
    mut position: usize,
    holds: impl Fn(usize, usize) -> bool,
) -> (usize, usize) {
    for (index, child) in children.iter().enumerate() {
        if holds(position, child.count) {
            return (index, position);
        }
        position -= child.count;
    }
    unreachable!("the counts of the children add up to more than the position")
}

impl<T: Item> Child<T> {
    fn of(node: Node<T>) -> Self {
        let (first, count) = match &node {
            Node::Leaf(items) => (items[0], items.len()),
            Node::Inner(children) => (children[0].first, children.iter().map(|c| c.count).sum()),
        };
        Child { node, first, key: first.key(), count }
    }
}

impl<T: Item> Child<T> {
    fn set_first(&mut self, first: T) {
        (self.first, self.key) = (first, first.key());
    }
}

impl<T: Item> Node<T> {
    /// Inserts an item into this subtree. If the node was full and had to be split, returns its new right neighbour.
    fn insert(&mut self, position: usize, item: T, place: Place) -> Option<Node<T>> {
        match self {
            Node::Leaf(items) => insert_or_cut(items, position, item, LEAF_MAX, place).map(Node::Leaf),
            Node::Inner(children) => {
                let (index, inside) = find_child(children, position, |at, count| at <= count);
                let child = &mut children[index];
                child.count += 1;
                if inside == 0 {
                    child.set_first(item);
                }
                let right = Child::of(child.node.insert(inside, item, place)?);
                child.count -= right.count;
                insert_or_cut(children, index + 1, right, INNER_MAX, place).map(Shared::new).map(Node::Inner)
            }
        }
    }

    /// Removes up to `limit` (at least 1) items from `position` on, all from the same leaf. Returns their number.
    fn remove(&mut self, position: usize, limit: usize, each: &mut impl FnMut(T)) -> usize {
        match self {
            Node::Leaf(items) => {
                let end = items.len().min(position.saturating_add(limit));
                items.drain(position..end).for_each(each);
                trim(items);
                end - position
            }
            Node::Inner(children) => {
                let (index, inside) = find_child(children, position, |at, count| at < count);
                let child = &mut children[index];
                let removed = child.node.remove(inside, limit, each);
                child.count -= removed;
                if child.count == 0 && children.len() == 1 {
                    children.clear();
                } else if children[index].node.is_underfull() {
                    rebalance(children, index);
                } else if inside == 0 {
                    let first = children[index].node.first();
                    children[index].set_first(first);
                }
                removed
            }
        }
    }

    /// Replaces a root with a single child by that child, and a root without children by an empty leaf.
    fn collapse_root(&mut self) {
        while let Node::Inner(children) = self
            && children.len() < 2
        {
            *self = children.pop().map_or(Node::Leaf(Vec::new()), |child| child.node);
        }
    }

    fn first(&self) -> T {
        match self {
            Node::Leaf(items) => items[0],
            Node::Inner(children) => children[0].first,
        }
    }

    /// Whether the node has so few entries that it must be merged or balanced with a neighbour.
    fn is_underfull(&self) -> bool {
        match self {
            Node::Leaf(items) => items.len() < LEAF_MAX / 3,
            Node::Inner(children) => children.len() < INNER_MAX / 3,
        }
    }

    fn is_empty(&self) -> bool {
        match self {
            Node::Leaf(items) => items.is_empty(),
            Node::Inner(children) => children.is_empty(),
        }
    }

    fn memory_bytes(&self) -> usize {
        match self {
            Node::Leaf(items) => items.capacity() * size_of::<T>(),
            Node::Inner(children) => {
                let below: usize = children.iter().map(|c| c.node.memory_bytes()).sum();
                children.capacity() * size_of::<Child<T>>() + below
            }
        }
    }
}

/// Inserts into `entries`. If there are already `max` entries, splits them and returns the right part.
fn insert_or_cut<E>(
    entries: &mut Vec<E>,
    position: usize,
    entry: E,
    max: usize,
    place: Place,
) -> Option<Vec<E>> {
    if entries.len() < max {
        insert_grown(entries, position, entry);
        return None;
    }
    let cut = match place {
        Place::First => position,
        Place::Middle => max / 2,
        Place::Last => entries.len(),
    };
    let mut right = Vec::new();
    make_room(&mut right, (max - cut).max(1));
    right.extend(entries.drain(cut..));
    trim(entries);
    if position < cut || (position == cut && place != Place::Last) {
        insert_grown(entries, position, entry);
    } else {
        insert_grown(&mut right, position - cut, entry);
    }
    Some(right)
}

/// `Vec::insert` that grows by [`STEP`] entries instead of doubling.
fn insert_grown<E>(entries: &mut Vec<E>, position: usize, entry: E) {
    make_room(entries, 1);
    entries.insert(position, entry);
}

/// Reserves capacity for `more` entries, rounded up to a multiple of [`STEP`].
fn make_room<E>(entries: &mut Vec<E>, more: usize) {
    let wanted = entries.len() + more;
    if wanted > entries.capacity() {
        entries.reserve_exact(wanted.next_multiple_of(STEP) - entries.len());
    }
}

/// Releases unused capacity if it is at least two steps.
fn trim<E>(entries: &mut Vec<E>) {
    if entries.capacity() - entries.len() >= 2 * STEP {
        entries.shrink_to((entries.len() + 1).next_multiple_of(STEP));
    }
}

/// Merges the child at `index`, which has too few entries, with a neighbour, or moves entries between them.
fn rebalance<T: Item>(children: &mut Vec<Child<T>>, index: usize) {
    if children.len() == 1 {
        let first = children[0].node.first();
        return children[0].set_first(first);
    }
    let left_index = index.saturating_sub(1);
    let mut right = children.remove(left_index + 1).node;
    let left = &mut children[left_index];
    match (&mut left.node, &mut right) {
        (Node::Leaf(a), Node::Leaf(b)) => balance(a, b, LEAF_MAX),
        (Node::Inner(a), Node::Inner(b)) => balance(a, b, INNER_MAX),
        _ => unreachable!("all leaves have one depth"),
    }
    let node = std::mem::replace(&mut left.node, Node::Leaf(Vec::new()));
    *left = Child::of(node);
    if !right.is_empty() {
        insert_grown(children, left_index + 1, Child::of(right));
    }
    trim(children);
}

/// Moves all entries of `right` to `left` if they fit into `max`. Otherwise balances the two.
fn balance<E>(left: &mut Vec<E>, right: &mut Vec<E>, max: usize) {
    let total = left.len() + right.len();
    let keep = if total <= max { total } else { total / 2 };
    if left.len() < keep {
        let moved = keep - left.len();
        make_room(left, moved);
        left.extend(right.drain(..moved));
    } else {
        make_room(right, left.len() - keep);
        right.splice(..0, left.drain(keep..));
    }
    trim(left);
    trim(right);
}
