//! Small sorted sets: a listpack of alternating members and scores, in order.
//!
//! Every search is linear over at most `zset-max-listpack-entries` pairs, which are contiguous in memory. For
//! so few members, a tree would be slower. As in dump files, whole scores are stored as integers and other
//! scores as text.

use std::ops::Range;

use base::number::{DoubleText, as_whole, stored_double};

use super::super::listpack::{self, Item, Listpack, Pos};
use super::{LexRange, ScoreRange, order, score};
use crate::types::distinct::all_differ;
use crate::types::listpack::{Builder, Probe};

/// Number of listpack entries per member.
const PAIR: usize = 2;

/// The score stored in an entry. [`check`] rejects texts that are not numbers; they would be read as 0.
#[inline]
fn score_of(item: Item<'_>) -> f64 {
    match item {
        Item::Int(score) => score as f64,
        Item::Str(text) => score::parse_stored(text).unwrap_or(0.0),
    }
}

pub(super) fn len(listpack: &Listpack) -> usize {
    listpack.len() / PAIR
}

/// The position of the member's entry, and its score.
pub(super) fn find(listpack: &Listpack, member: &[u8]) -> Option<(Pos, f64)> {
    let pos = listpack.find(member, PAIR - 1)?;
    let score = listpack.next(pos).expect("a score stands behind every member");
    Some((pos, score_of(listpack.get(score))))
}

/// The rank of a member, and its score.
pub(super) fn rank(listpack: &Listpack, member: &[u8]) -> Option<(usize, f64)> {
    let probe = Probe::of(member);
    let (rank, (_, _, score)) = stored_pairs(listpack).enumerate().find(|(_, (_, own, _))| probe.is(*own))?;
    Some((rank, score_of(score)))
}

/// Position, member and score of each pair. The scores are not parsed yet.
fn stored_pairs(listpack: &Listpack) -> impl Iterator<Item = (Pos, Item<'_>, Item<'_>)> {
    let mut entries = listpack.iter();
    std::iter::from_fn(move || {
        let (pos, member) = entries.next()?;
        Some((pos, member, entries.next()?.1))
    })
}

fn highest_score(listpack: &Listpack) -> Option<f64> {
    Some(score_of(listpack.get(listpack.last()?)))
}

pub(super) fn ranks_by_score(listpack: &Listpack, range: &ScoreRange) -> Range<usize> {
    if highest_score(listpack).is_none_or(|score| range.is_before(score)) {
        return 0..0;
    }
    let scores = stored_pairs(listpack).map(|(_, _, score)| score_of(score));
    ranks(scores, |score| range.is_before(score), |score| range.is_up_to(score))
}

pub(super) fn ranks_by_lex(listpack: &Listpack, range: &LexRange<'_>) -> Range<usize> {
    let members = stored_pairs(listpack).map(|(_, member, _)| member);
    ranks(members, |member| range.is_before(member), |member| range.is_up_to(member))
}

/// The positions from the first item that is not `before` to the first that is not `up_to`.
fn ranks<T: Copy>(
    items: impl Iterator<Item = T>,
    before: impl Fn(T) -> bool,
    up_to: impl Fn(T) -> bool,
) -> Range<usize> {
    items.take_while(|item| up_to(*item)).fold(0..0, |so_far: Range<usize>, item| {
        so_far.start + usize::from(so_far.is_empty() && before(item))..so_far.end + 1
    })
}

/// A listpack of pairs that are in order.
pub(super) fn of_sorted<'a>(pairs: impl Iterator<Item = (Item<'a>, f64)>, bytes: usize) -> Listpack {
    let mut listpack = Builder::with_capacity(bytes);
    for (member, score) in pairs {
        listpack.push(member);
        listpack.push(stored(score, &mut DoubleText::default()));
    }
    listpack.finish()
}

fn stored(score: f64, buffer: &mut DoubleText) -> Item<'_> {
    as_whole(score).map_or_else(|| Item::Str(stored_double(score, buffer)), Item::Int)
}

/// Adds a member. It must not exist yet.
pub(super) fn insert(listpack: &mut Listpack, member: &[u8], score: f64) {
    let is_behind = |own, own_score| order(&(own, score_of(own_score)), &(Item::Str(member), score)).is_gt();
    // Scores are often times, so a new member is often the last.
    let behind = match highest_score(listpack) < Some(score) {
        true => None,
        false => stored_pairs(listpack).find_map(|(pos, own, score)| is_behind(own, score).then_some(pos)),
    };
    let mut buffer = DoubleText::default();
    let score = stored(score, &mut buffer);
    if let Some(pos) = behind {
        let own = listpack.insert_before(pos, member);
        listpack.insert_after(own, score);
    } else {
        listpack.push_back(member);
        listpack.push_back(score);
    }
}

/// Removes the pair whose member is at `pos`.
pub(super) fn remove(listpack: &mut Listpack, pos: Pos) {
    listpack.remove_run(pos, PAIR);
}

/// Removes the pairs with these ranks.
pub(super) fn remove_range(listpack: &mut Listpack, ranks: Range<usize>) {
    listpack.remove_range((PAIR * ranks.start) as isize, PAIR * ranks.len());
}

/// Whether an untrusted listpack is a valid sorted set: complete pairs, scores that are numbers, and no
/// duplicate members. The order is not checked; see [`is_ordered`].
pub(super) fn check(listpack: &Listpack) -> bool {
    if !listpack.len().is_multiple_of(PAIR) {
        return false;
    }
    let is_number = |score| !matches!(score, Item::Str(text) if score::parse_stored(text).is_none());
    stored_pairs(listpack).all(|(_, _, score)| is_number(score))
        && all_differ(stored_pairs(listpack).map(|(_, member, _)| member), len(listpack))
}

/// Whether the pairs are in order. Listpacks from other servers may not be.
pub(super) fn is_ordered(listpack: &Listpack) -> bool {
    Pairs::new(listpack, 0..len(listpack)).is_sorted_by(|a, b| order(a, b).is_lt())
}

/// Iterator over the pairs of a range of ranks, in both directions.
pub(super) struct Pairs<'a> {
    entries: listpack::Iter<'a>,
    left: usize,
    /// Number of pairs after the range. Only iteration from the back has to skip them.
    behind: usize,
}

impl<'a> Pairs<'a> {
    /// The pairs of `ranks`, which must end within the set.
    pub(super) fn new(listpack: &'a Listpack, ranks: Range<usize>) -> Pairs<'a> {
        let entries = match ranks.clone().next().and_then(|first| listpack.seek((PAIR * first) as isize)) {
            Some(pos) => listpack.iter_from(pos),
            None => listpack.iter(),
        };
        let behind = if ranks.is_empty() { 0 } else { len(listpack) - ranks.end };
        Pairs { entries, left: ranks.len(), behind }
    }

    pub(super) fn left(&self) -> usize {
        self.left
    }
}

impl<'a> Iterator for Pairs<'a> {
    type Item = (Item<'a>, f64);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        self.left = self.left.checked_sub(1)?;
        let (_, member) = self.entries.next()?;
        let (_, score) = self.entries.next()?;
        Some((member, score_of(score)))
    }
}

impl DoubleEndedIterator for Pairs<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        self.left = self.left.checked_sub(1)?;
        for _ in 0..PAIR * std::mem::take(&mut self.behind) {
            self.entries.next_back();
        }
        let (_, score) = self.entries.next_back()?;
        let (_, member) = self.entries.next_back()?;
        Some((member, score_of(score)))
    }
}
