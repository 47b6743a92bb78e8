//! Lists: a single listpack while small, a quicklist of several nodes when large.
//!
//! Lists are pushed and popped at both ends, indexed, trimmed and searched. An array of strings would cost a
//! pointer and a header per element, and a push at the front would move all of them. A linked list of strings
//! costs even more. Redis packs neighbouring elements into listpacks and links these. `OBJECT ENCODING` and
//! dump files show this structure.
//!
//! Here, a short list is a single listpack. When the next change would exceed `list-max-listpack-size`, it is
//! converted to [`quick::Quicklist`], a deque of such nodes. When removals leave a single node of at most half
//! that size, it is converted back, as in Redis 7.2. Using half the size avoids a conversion at every command
//! when a list stays near the limit. Nodes far from both ends are [`compressed`]. `list-compress-depth` has
//! no effect on that.
//!
//! As in Redis, the decision to convert a growing list is made once per command, before any change, from the
//! total length of all arguments; see [`List::extend`], [`List::set`] and [`List::insert`].

mod compressed;
mod node;
mod quick;
#[cfg(test)]
mod tests;
mod value_type;
mod walk;

use std::ops::{ControlFlow, Range};

pub use self::compressed::CompressedNode;
use self::node::{Node, Rules};
use self::quick::Quicklist;
use super::Limits;
use super::listpack::{Item, Listpack, Probe};
use super::packed_or::{Form, PackedOr};

/// An end of a list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    /// The head: LPUSH, LPOP, `LEFT`.
    Front,
    /// The tail: RPUSH, RPOP, `RIGHT`.
    Back,
}

/// A node of a list as stored in RDB files; see [`List::nodes`].
#[derive(Clone, Copy)]
pub enum NodeRef<'a> {
    /// Several elements (RDB `QUICKLIST_NODE_CONTAINER_PACKED`).
    Packed(&'a Listpack),
    /// Several elements in a compressed listpack.
    Compressed(&'a CompressedNode),
    /// One large element (RDB `QUICKLIST_NODE_CONTAINER_PLAIN`).
    Plain(&'a [u8]),
}

/// A list. It takes one word.
#[derive(Clone)]
pub struct List(PackedOr<Quicklist>);

impl Default for List {
    fn default() -> List {
        List::new()
    }
}

impl List {
    /// An empty list.
    pub fn new() -> List {
        List(PackedOr::packed(Listpack::new()))
    }

    /// Number of elements. O(1).
    pub fn len(&self) -> usize {
        match self.0.get() {
            Form::Packed(listpack) => listpack.len(),
            Form::Large(quick) => quick.len(),
        }
    }

    /// Whether there are no elements. The keyspace then deletes the key.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Adds an element at one end.
    pub fn push(&mut self, side: Side, value: &[u8], limits: &Limits) {
        self.extend(side, std::iter::once(value), limits);
    }

    /// Adds several elements at one end, one after the other (LPUSH, RPUSH).
    pub fn extend<'a>(
        &mut self,
        side: Side,
        values: impl Iterator<Item = &'a [u8]> + Clone,
        limits: &Limits,
    ) {
        let rules = Rules::of(limits);
        let (count, bytes) = values.clone().fold((0, 0), |(count, bytes), v| (count + 1, bytes + v.len()));
        self.grow(bytes, count, rules);
        match self.0.get_mut() {
            Form::Packed(listpack) if side == Side::Front => values.for_each(|v| listpack.push_front(v)),
            Form::Packed(listpack) => values.for_each(|v| listpack.push_back(v)),
            Form::Large(quick) => values.for_each(|v| quick.push(side, v, rules)),
        }
    }

    /// Removes the element at one end and returns the result of `take` for it (LPOP, RPOP, LMOVE).
    pub fn pop<R>(&mut self, side: Side, limits: &Limits, take: impl FnOnce(Item<'_>) -> R) -> Option<R> {
        let index = self.end(side)?;
        let taken = self.with_element(index, take)?;
        self.remove_range(index..index + 1, limits);
        Some(taken)
    }

    /// Moves an element from one end to the same or the other end and returns it (LMOVE within one list). The
    /// encoding does not change between removal and insertion.
    pub fn rotate(&mut self, from: Side, to: Side, limits: &Limits) -> Option<Vec<u8>> {
        let index = self.end(from)?;
        let value = self.with_element(index, |item| item.to_vec())?;
        self.cut(index..index + 1);
        self.push(to, &value, limits);
        self.shrink(Rules::of(limits), 2);
        Some(value)
    }

    /// The index of the element at one end.
    fn end(&self, side: Side) -> Option<usize> {
        match side {
            Side::Front => Some(0),
            Side::Back => self.len().checked_sub(1),
        }
    }

    /// Returns the result of `look` for the element at `index`, or `None` if there is none. Takes O(nodes)
    /// time for elements in the middle.
    pub fn with_element<R>(&self, index: usize, look: impl FnOnce(Item<'_>) -> R) -> Option<R> {
        let (mut look, mut seen) = (Some(look), None);
        self.walk(Side::Front, index, &mut |item| {
            seen = look.take().map(|look| look(item));
            ControlFlow::Break(())
        });
        seen
    }

    /// Calls `each` for up to `count` elements, starting at the end `from` and skipping the first `skip`.
    pub fn for_each(&self, from: Side, skip: usize, count: usize, mut each: impl FnMut(Item<'_>)) {
        let mut left = count;
        if left == 0 {
            return;
        }
        self.walk(from, skip, &mut |item| {
            each(item);
            left -= 1;
            if left == 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
    }

    /// Calls `visit` for the elements from `index` on, until it returns false.
    pub fn visit(&self, index: usize, mut visit: impl FnMut(Item<'_>) -> bool) {
        self.walk(Side::Front, index, &mut |item| {
            if visit(item) { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        });
    }

    /// Replaces the element at `index`. Returns false if there is none (LSET).
    pub fn set(&mut self, index: usize, value: &[u8], limits: &Limits) -> bool {
        let rules = Rules::of(limits);
        self.grow(value.len(), 1, rules);
        if index >= self.len() {
            return false;
        }
        match self.0.get_mut() {
            Form::Packed(listpack) => {
                let pos = listpack.seek(index as isize).expect("the index is below len");
                listpack.replace(pos, value);
            }
            Form::Large(quick) => quick.set(index, value, rules),
        }
        self.shrink(rules, 2);
        true
    }

    /// Inserts `value` before or after the first element that equals `pivot`. Returns false if there is none (LINSERT).
    pub fn insert(&mut self, pivot: &[u8], after: bool, value: &[u8], limits: &Limits) -> bool {
        let rules = Rules::of(limits);
        self.grow(value.len(), 1, rules);
        let Some(&index) = self.positions(pivot, Side::Front, 0, 1, usize::MAX).first() else { return false };
        match self.0.get_mut() {
            Form::Packed(listpack) => {
                let pos = listpack.seek(index as isize).expect("the index is below len");
                match after {
                    true => listpack.insert_after(pos, value),
                    false => listpack.insert_before(pos, value),
                };
            }
            Form::Large(quick) => {
                let (n, offset) = quick.locate(index);
                quick.insert(n, offset, after, value, rules);
            }
        }
        true
    }

    /// Removes up to `limit` elements that equal `value`, starting at the end `from`. Returns their number (LREM).
    pub fn remove(&mut self, value: &[u8], limit: usize, from: Side, limits: &Limits) -> usize {
        let probe = Probe::of(value);
        let removed = match self.0.get_mut() {
            Form::Packed(listpack) => node::remove_equal(listpack, &probe, limit, from),
            Form::Large(quick) => quick.remove_equal(&probe, limit, from),
        };
        if removed > 0 {
            self.shrink(Rules::of(limits), 2);
        }
        removed
    }

    /// Removes the elements of `range`, clipped to the list (LPOP with a count, LTRIM).
    pub fn remove_range(&mut self, range: Range<usize>, limits: &Limits) {
        let end = range.end.min(self.len());
        self.cut(range.start.min(end)..end);
        self.shrink(Rules::of(limits), 2);
    }

    /// Removes the elements of `range`, which must end within the list. Does not change the encoding.
    fn cut(&mut self, range: Range<usize>) {
        match self.0.get_mut() {
            Form::Packed(listpack) => listpack.remove_range(range.start as isize, range.len()),
            Form::Large(quick) => quick.remove_range(range),
        }
    }

    /// The positions of elements that equal `value`, starting at the end `from`. Compares at most
    /// `max_compared` elements, skips the first `skip` matches and returns at most `limit` positions (LPOS).
    pub fn positions(
        &self,
        value: &[u8],
        from: Side,
        skip: usize,
        limit: usize,
        max_compared: usize,
    ) -> Vec<usize> {
        let (probe, len) = (Probe::of(value), self.len());
        let (mut found, mut skip, mut index) = (Vec::new(), skip, 0);
        self.walk(from, 0, &mut |item| {
            if index == max_compared || found.len() == limit {
                return ControlFlow::Break(());
            }
            match probe.is(item) {
                true if skip > 0 => skip -= 1,
                true => found.push(if from == Side::Front { index } else { len - 1 - index }),
                false => {}
            }
            index += 1;
            ControlFlow::Continue(())
        });
        found
    }

    /// The nodes as stored in RDB files (`RDB_TYPE_LIST_QUICKLIST_2`). A small list is a single node.
    pub fn nodes(&self) -> impl ExactSizeIterator<Item = NodeRef<'_>> {
        let (single, many) = match self.0.get() {
            Form::Packed(listpack) => (Some(listpack), None),
            Form::Large(quick) => (None, Some(quick.nodes())),
        };
        let count = many.map_or(1, |nodes| nodes.len());
        (0..count).map(move |n| match (single, many.and_then(|nodes| nodes.get(n))) {
            (_, Some(node)) => node.as_ref(),
            (Some(listpack), None) => NodeRef::Packed(listpack),
            (None, None) => unreachable!("n is below the number of nodes"),
        })
    }

    /// Appends a node from an RDB file, unless it is empty. Call [`Self::choose_encoding`] after the last node.
    pub fn push_packed(&mut self, listpack: Listpack) {
        self.make_quick().push_node(Node::packed(listpack));
    }

    /// Appends a large element from an RDB file. Call [`Self::choose_encoding`] after the last node.
    pub fn push_plain(&mut self, value: Box<[u8]>) {
        self.make_quick().push_node(Node::plain(value));
    }

    /// Selects the encoding of a newly built list: a single node within the limits becomes a listpack (SORT
    /// STORE, RESTORE).
    pub fn choose_encoding(&mut self, limits: &Limits) {
        let rules = Rules::of(limits);
        self.grow(0, 0, rules);
        self.shrink(rules, 1);
    }

    /// Called before elements are added: converts a listpack that would exceed the limits to a quicklist.
    fn grow(&mut self, bytes: usize, count: usize, rules: Rules) {
        if let Form::Packed(listpack) = self.0.get()
            && !rules.allow(listpack.byte_len() + bytes, listpack.len() + count)
        {
            self.make_quick();
        }
    }

    /// Called after elements may have been removed: converts a quicklist to a listpack if it has a single
    /// node within the limits divided by `divisor`.
    fn shrink(&mut self, rules: Rules, divisor: usize) {
        if let Form::Large(quick) = self.0.get_mut()
            && let Some(listpack) = quick.take_single(rules.max_bytes / divisor, rules.max_count / divisor)
        {
            self.0 = PackedOr::packed(listpack);
        }
    }

    fn make_quick(&mut self) -> &mut Quicklist {
        if let Form::Packed(listpack) = self.0.get_mut() {
            let mut quick = Box::new(Quicklist::new());
            quick.push_node(Node::packed(std::mem::take(listpack)));
            self.0 = PackedOr::large(quick);
        }
        match self.0.get_mut() {
            Form::Large(quick) => quick,
            Form::Packed(_) => unreachable!("it was made a quicklist above"),
        }
    }
}
