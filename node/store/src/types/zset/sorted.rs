//! Large sorted sets: a hash table from member to score, and a tree of the same members in order.
//!
//! Each member is a single allocation that both structures share ([`Member`]); the table owns it. The
//! overhead per member is one table cell and one leaf entry, about 18 bytes. In Redis, the skiplist node and
//! the dict entry take about 60 bytes.
//!
//! The safety of this sharing relies on one rule: a member is removed from the tree before it is dropped, and
//! pointers to members leave this type only as borrows of the whole set.

use std::cmp::Ordering;
use std::ops::Range;

use super::member::{Member, MemberRef};
use super::tree::{self, Tree};
use crate::slab::Mover;
use crate::table::{Cursor, Elements, Lookup, Table};
use crate::types::int::IntText;
use crate::types::listpack::Item;

/// A large sorted set.
#[derive(Default)]
pub(super) struct Sorted {
    tree: Tree<MemberRef>,
    table: Elements<Member>,
    /// Memory of all members in bytes.
    member_bytes: usize,
}

impl Clone for Sorted {
    fn clone(&self) -> Sorted {
        Sorted::of(self.range(0..self.len()).map(|(text, score)| (Item::Str(text), score)), self.len())
    }
}

impl Sorted {
    /// A set of different members that are in order, with room for `len`.
    pub(super) fn of<'a>(pairs: impl Iterator<Item = (Item<'a>, f64)>, len: usize) -> Sorted {
        let (mut table, mut member_bytes) = (Table::with_capacity(len), 0);
        let add = |(text, score): (Item<'_>, f64)| {
            let member = Member::new(text.as_bytes(&mut IntText::default()), score);
            member_bytes += member.allocated();
            // SAFETY: the pointer is removed from the tree before the member is freed.
            let shared = unsafe { member.share() };
            assert!(table.insert(member).is_ok(), "the members differ");
            shared
        };
        let tree = Tree::of(&pairs.map(add).collect::<Vec<_>>());
        Sorted { tree, table: table.into(), member_bytes }
    }

    /// The frozen table keeps the members to which the clone of the tree points.
    pub(super) fn freeze(&self) -> Sorted {
        Sorted { tree: self.tree.clone(), table: self.table.freeze(), ..*self }
    }

    pub(super) fn table(&self) -> &Elements<Member> {
        &self.table
    }

    pub(super) fn len(&self) -> usize {
        self.tree.len()
    }

    /// The score of a member.
    pub(super) fn score(&self, member: &[u8]) -> Option<f64> {
        Some(self.table.get(member)?.score())
    }

    /// The rank that a member with this score has or would have.
    pub(super) fn rank_of(&self, member: &[u8], score: f64) -> usize {
        rank_in(&self.tree, member, score)
    }

    /// The number of members at the start for which `before(text, score)` returns true.
    pub(super) fn partition_point(&self, mut before: impl FnMut(&[u8], f64) -> bool) -> usize {
        // SAFETY: the text is only used during the call, and members exist as long as `self` is borrowed.
        self.tree.partition_point(|m, score| before(unsafe { m.text() }, score))
    }

    /// Sets a member's score. `decide` gets the current score, or `None` if the member does not exist, and
    /// returns the new score, or `None` to change nothing.
    pub(super) fn update(&mut self, member: &[u8], decide: impl FnOnce(Option<f64>) -> Option<f64>) {
        // SAFETY: a member that the keeper needs is replaced, and given to it.
        let (found, keeper) = unsafe { self.table.lookup(member) };
        match found {
            Lookup::Found(mut own) => {
                let old = own.score();
                let Some(new) = decide(Some(old)).filter(|new| new.to_bits() != old.to_bits()) else {
                    return;
                };
                let replaced = keeper.needs(&own).then(|| own.replace(Member::new(member, old)));
                // SAFETY: the pointer is removed from the tree before the member is freed.
                let shared = unsafe { own.share() };
                self.rescore(shared, member, old, new);
                replaced.into_iter().for_each(|member| keeper.discard(member));
            }
            Lookup::Vacant(vacancy) => {
                let Some(score) = decide(None) else { return };
                let own = vacancy.insert(Member::new(member, score), false);
                self.member_bytes += own.allocated();
                // SAFETY: the pointer is removed from the tree before the member is freed.
                let shared = unsafe { own.share() };
                self.tree.insert(self.rank_of(member, score), shared);
            }
        }
    }

    /// Changes the score of a member and moves it to its new position in the tree.
    fn rescore(&mut self, shared: MemberRef, member: &[u8], old: f64, new: f64) {
        let rank = self.rank_of(member, old);
        self.tree.remove(rank);
        // SAFETY: `self` is borrowed exclusively, no frozen copy has the member, and it is not in the tree at this point.
        unsafe { shared.set_score(new) };
        self.tree.insert(self.rank_of(member, new), shared);
    }

    /// Removes a member and returns its score.
    pub(super) fn remove(&mut self, member: &[u8]) -> Option<f64> {
        self.table.remove(member, |own| {
            self.member_bytes -= own.allocated();
            // The member is dropped after this call, so the tree may still read it here.
            self.tree.remove(rank_in(&self.tree, member, own.score()));
            own.score()
        })
    }

    /// Removes the members with these ranks.
    pub(super) fn remove_range(&mut self, ranks: Range<usize>) {
        let (table, member_bytes) = (&mut self.table, &mut self.member_bytes);
        self.tree.remove_range(ranks, |shared| {
            // SAFETY: the member is in the table until it is removed below, and the text is not used afterwards. The
            // keeper gets the member.
            let (Lookup::Found(own), keeper) = (unsafe { table.lookup(shared.text()) }) else {
                unreachable!("the table has all members of the tree")
            };
            *member_bytes -= own.allocated();
            keeper.discard(own.remove());
        });
    }

    /// The members with these ranks, in both directions.
    pub(super) fn range(&self, ranks: Range<usize>) -> Members<'_> {
        Members(self.tree.range(ranks))
    }

    /// See [`Table::scan`].
    pub(super) fn scan(&self, cursor: Cursor, emit: &mut impl FnMut(&[u8], f64)) -> Cursor {
        self.table.scan(cursor, &mut |member| emit(member.text(), member.score()))
    }

    /// Frees about `count` members. Returns true if none is left. The tree is freed first, so the set must
    /// not be used otherwise afterwards.
    pub(super) fn drain(&mut self, count: usize) -> bool {
        let len = self.tree.len();
        self.tree.remove_range(len.saturating_sub(count)..len, |_| ());
        self.tree.len() == 0 && self.table.drain_some(count)
    }

    /// Bytes of allocated memory, without this value itself.
    pub(super) fn memory_bytes(&self) -> usize {
        self.tree.memory_bytes() + self.table.memory_bytes() + self.member_bytes
    }

    /// Moves a few members, or after the last of them a leaf of the tree. 0 is both the first and the last cursor.
    pub(super) fn defragment(&mut self, cursor: u128, mover: &mut Mover) -> u128 {
        const IN_TREE: u128 = 1 << 64;
        if cursor >= IN_TREE {
            return self.tree.defragment(cursor as usize, mover).map_or(0, |next| IN_TREE | next as u128);
        }
        let next = self.table.defragment(cursor as u64, mover, |member, mover| {
            let Some(moved) = member.moved(mover) else { return };
            let rank = rank_in(&self.tree, moved.text(), moved.score());
            // SAFETY: the table owns the copy from here on, and the old member has left the tree before it is freed.
            self.tree.replace(rank, unsafe { moved.share() });
            *member = moved;
        });
        if next == 0 { IN_TREE } else { next.into() }
    }
}

fn rank_in(tree: &Tree<MemberRef>, member: &[u8], score: f64) -> usize {
    tree.partition_point(|m, own_score| m.cmp(own_score, score, member) == Ordering::Less)
}

/// Iterator over members in order, from [`Sorted::range`].
pub(super) struct Members<'a>(tree::Items<'a, MemberRef>);

impl<'a> Members<'a> {
    pub(super) fn left(&self) -> usize {
        self.0.len()
    }

    fn pair(shared: MemberRef) -> (&'a [u8], f64) {
        // SAFETY: a member in the tree exists as long as the set is borrowed, which is `'a`.
        (unsafe { shared.text() }, shared.score())
    }
}

impl<'a> Iterator for Members<'a> {
    type Item = (&'a [u8], f64);

    fn next(&mut self) -> Option<Self::Item> {
        self.0.next().map(Self::pair)
    }
}

impl DoubleEndedIterator for Members<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        self.0.next_back().map(Self::pair)
    }
}
