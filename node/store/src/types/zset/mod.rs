//! Sorted sets: a listpack while small, a tree and a hash table with shared members when large.
//!
//! Members must be found by text, rank and score in O(log n), without an overhead of several times their own
//! size. Redis uses a skiplist and a dict.
//!
//! Here, a small set is a single listpack ([`packed`]), and a large set is a counted B+-tree and a hash table
//! ([`sorted`]). A set is converted at the same point as in Redis (`zset-max-listpack-entries`, `-value`) and
//! only [`Zset::choose_encoding`] converts it back. Every range, by score or by member, is first converted to a range
//! of ranks ([`Zset::ranks_by_score`], [`Zset::ranks_by_lex`]). So counting is a subtraction, and iteration,
//! LIMIT and removal need only one implementation each.
//!
//! Scores are doubles but never NaN. Negative zero equals zero. As in Redis, a packed set loses the sign of
//! negative zero and a large set keeps it.

mod member;
mod packed;
mod range;
mod score;
mod sorted;
#[cfg(test)]
mod tests;
mod tree;
mod value_type;

use std::cmp::Ordering;
use std::ops::Range;

use self::packed::Pairs;
pub use self::range::{LexBound, LexRange, ScoreBound, ScoreRange};
use self::sorted::{Members, Sorted};
use super::Limits;
use super::int::IntText;
use super::listpack::{Corrupt, Item, Listpack};
use super::packed_or::{Form, PackedOr};
use crate::table::Cursor;

/// Maximum size in bytes of a member's entries in a listpack, without the member's text.
const PAIR_OVERHEAD: usize = 64;

/// A sorted set. It takes one word.
#[derive(Clone)]
pub struct Zset(PackedOr<Sorted>);

/// The order of a sorted set: by score, then by text.
#[inline]
pub fn order(a: &(Item<'_>, f64), b: &(Item<'_>, f64)) -> Ordering {
    let by_score = a.1.partial_cmp(&b.1).expect("scores are not NaN");
    by_score.then_with(|| a.0.as_bytes(&mut IntText::default()).cmp(b.0.as_bytes(&mut IntText::default())))
}

impl Default for Zset {
    fn default() -> Zset {
        Zset::new()
    }
}

impl Zset {
    /// An empty sorted set.
    pub fn new() -> Zset {
        Zset(PackedOr::packed(Listpack::new()))
    }

    /// An empty set with encoding `skiplist` and room for `len` members.
    pub fn large(len: usize) -> Zset {
        Zset(PackedOr::large(Box::new(Sorted::of(std::iter::empty(), len))))
    }

    /// A set of different members that are in [`order`], in the smallest encoding that `limits` allow.
    pub fn of_sorted(pairs: &[(Item<'_>, f64)], limits: &Limits) -> Zset {
        let lengths = || pairs.iter().map(|(member, _)| member.text_len());
        let bytes = || lengths().map(|len| len + PAIR_OVERHEAD).sum();
        let fits = pairs.len() <= limits.zset_max_listpack_entries
            && lengths().all(|len| len <= limits.zset_max_listpack_value)
            && Listpack::new().would_fit(bytes());
        Zset(match fits {
            true => PackedOr::packed(packed::of_sorted(pairs.iter().copied(), bytes())),
            false => PackedOr::large(Box::new(Sorted::of(pairs.iter().copied(), pairs.len()))),
        })
    }

    /// Creates a sorted set from an untrusted listpack (RDB `ZSET_LISTPACK`), in the encoding that `limits`
    /// require. Fails for an odd number of entries, scores that are not numbers, and duplicate members.
    pub fn from_listpack(listpack: Listpack, limits: &Limits) -> Result<Zset, Corrupt> {
        if !packed::check(&listpack) {
            return Err(Corrupt);
        }
        let pairs = || Pairs::new(&listpack, 0..packed::len(&listpack));
        let longest = pairs().map(|(member, _)| member.text_len()).max().unwrap_or(0);
        let mut zset = Zset::new();
        if packed::is_ordered(&listpack) {
            zset.0 = PackedOr::packed(listpack);
        } else {
            pairs().for_each(|(member, score)| {
                zset.insert(member.as_bytes(&mut IntText::default()), score, limits);
            });
        }
        zset.convert_for_len(zset.len(), longest, limits);
        Ok(zset)
    }

    /// The listpack of a small set, as stored in RDB files.
    pub fn as_listpack(&self) -> Option<&Listpack> {
        match self.0.get() {
            Form::Packed(listpack) => Some(listpack),
            Form::Large(_) => None,
        }
    }

    /// Number of members. O(1).
    pub fn len(&self) -> usize {
        match self.0.get() {
            Form::Packed(listpack) => packed::len(listpack),
            Form::Large(sorted) => sorted.len(),
        }
    }

    /// Whether there are no members. The keyspace then deletes the key.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Converts a small set before members are added, if it will exceed the limits with `len` members of up
    /// to `longest` bytes (`zsetTypeMaybeConvert` in t_zset.c, ZADD).
    pub fn convert_for_len(&mut self, len: usize, longest: usize, limits: &Limits) {
        if len > limits.zset_max_listpack_entries || longest > limits.zset_max_listpack_value {
            self.make_large();
        }
    }

    /// Converts a newly loaded set to a listpack if the limits allow it.
    pub fn choose_encoding(&mut self, limits: &Limits) {
        if self.as_listpack().is_none()
            && self.len() <= limits.zset_max_listpack_entries
            && self.iter().all(|(member, _)| member.text_len() <= limits.zset_max_listpack_value)
        {
            *self = Zset::of_sorted(&self.iter().collect::<Vec<_>>(), limits);
        }
    }

    /// The score of a member (ZSCORE).
    pub fn score(&self, member: &[u8]) -> Option<f64> {
        match self.0.get() {
            Form::Packed(listpack) => packed::find(listpack, member).map(|(_, score)| score),
            Form::Large(sorted) => sorted.score(member),
        }
    }

    /// The rank of a member, from 0, and its score (ZRANK).
    pub fn rank(&self, member: &[u8]) -> Option<(usize, f64)> {
        match self.0.get() {
            Form::Packed(listpack) => packed::rank(listpack, member),
            Form::Large(sorted) => sorted.score(member).map(|score| (sorted.rank_of(member, score), score)),
        }
    }

    /// Sets the score of a member. Returns true if the member is new.
    pub fn insert(&mut self, member: &[u8], score: f64, limits: &Limits) -> bool {
        let mut is_new = false;
        self.update(member, limits, |old| {
            is_new = old.is_none();
            Some(score)
        });
        is_new
    }

    /// Sets a member's score with a single search. `decide` gets the current score, or `None` if the member
    /// does not exist, and returns the new score, or `None` to change nothing. The new score must not be NaN.
    pub fn update(
        &mut self,
        member: &[u8],
        limits: &Limits,
        decide: impl FnOnce(Option<f64>) -> Option<f64>,
    ) {
        let decide = |old| {
            let new = decide(old);
            assert!(new.is_none_or(|score| !score.is_nan()), "NaN never gets into a sorted set");
            new
        };
        let listpack = match self.0.get_mut() {
            Form::Large(sorted) => return sorted.update(member, decide),
            Form::Packed(listpack) => listpack,
        };
        if let Some((pos, old)) = packed::find(listpack, member) {
            if let Some(new) = decide(Some(old))
                && new != old
            {
                packed::remove(listpack, pos);
                packed::insert(listpack, member, new);
            }
            return;
        }
        let Some(new) = decide(None) else { return };
        let fits = packed::len(listpack) < limits.zset_max_listpack_entries
            && member.len() <= limits.zset_max_listpack_value
            && listpack.would_fit(member.len() + PAIR_OVERHEAD);
        if fits {
            packed::insert(listpack, member, new);
        } else {
            self.make_large().update(member, |_| Some(new));
        }
    }

    /// Removes a member and returns its score (ZREM).
    pub fn remove(&mut self, member: &[u8]) -> Option<f64> {
        match self.0.get_mut() {
            Form::Packed(listpack) => {
                let (pos, score) = packed::find(listpack, member)?;
                packed::remove(listpack, pos);
                Some(score)
            }
            Form::Large(sorted) => sorted.remove(member),
        }
    }

    /// The ranks of the members whose scores are in the range. ZCOUNT returns their number.
    pub fn ranks_by_score(&self, range: &ScoreRange) -> Range<usize> {
        let sorted = match self.0.get() {
            Form::Packed(listpack) => return packed::ranks_by_score(listpack, range),
            Form::Large(sorted) => sorted,
        };
        let start = sorted.partition_point(|_, score| range.is_before(score));
        let end = sorted.partition_point(|_, score| range.is_up_to(score));
        start..end.max(start)
    }

    /// The ranks of the members in the range. ZLEXCOUNT returns their number. The result is only meaningful
    /// if all scores are equal, as in Redis.
    pub fn ranks_by_lex(&self, range: &LexRange<'_>) -> Range<usize> {
        let sorted = match self.0.get() {
            Form::Packed(listpack) => return packed::ranks_by_lex(listpack, range),
            Form::Large(sorted) => sorted,
        };
        let start = sorted.partition_point(|member, _| range.is_before(member.into()));
        let end = sorted.partition_point(|member, _| range.is_up_to(member.into()));
        start..end.max(start)
    }

    /// The members with these ranks, clipped to the set, and their scores. The iterator works in both directions.
    pub fn range(&self, ranks: Range<usize>) -> Items<'_> {
        let end = ranks.end.min(self.len());
        let ranks = ranks.start.min(end)..end;
        Items(match self.0.get() {
            Form::Packed(listpack) => Walk::Packed(Pairs::new(listpack, ranks)),
            Form::Large(sorted) => Walk::Large(sorted.range(ranks)),
        })
    }

    /// All members and their scores. The iterator works in both directions.
    pub fn iter(&self) -> Items<'_> {
        self.range(0..usize::MAX)
    }

    /// The member with this rank, and its score. O(log n).
    pub fn get(&self, rank: usize) -> Option<(Item<'_>, f64)> {
        self.range(rank..rank.saturating_add(1)).next()
    }

    /// Removes the members with these ranks, clipped to the set, and returns their number (ZREMRANGEBYRANK, ZPOPMIN).
    pub fn remove_range(&mut self, ranks: Range<usize>) -> usize {
        let end = ranks.end.min(self.len());
        let ranks = ranks.start.min(end)..end;
        let removed = ranks.len();
        match self.0.get_mut() {
            Form::Packed(listpack) => packed::remove_range(listpack, ranks),
            Form::Large(sorted) => sorted.remove_range(ranks),
        }
        removed
    }

    /// One step of ZSCAN: calls `emit` with some members (all of them if the set is small) and returns the
    /// next cursor. 0 is both the first and the last cursor. Members that exist during the whole scan are
    /// returned at least once.
    pub fn scan(&self, cursor: Cursor, mut emit: impl FnMut(Item<'_>, f64)) -> Cursor {
        match self.0.get() {
            Form::Packed(_) => {
                self.iter().for_each(|(member, score)| emit(member, score));
                0
            }
            Form::Large(sorted) => sorted.scan(cursor, &mut |text, score| emit(Item::Str(text), score)),
        }
    }

    fn make_large(&mut self) -> &mut Sorted {
        if self.as_listpack().is_some() {
            self.0 = PackedOr::large(Box::new(Sorted::of(self.iter(), self.len())));
        }
        match self.0.get_mut() {
            Form::Large(sorted) => sorted,
            Form::Packed(_) => unreachable!("it was made large above"),
        }
    }
}

/// Members and their scores in order, from [`Zset::range`].
pub struct Items<'a>(Walk<'a>);

enum Walk<'a> {
    Packed(Pairs<'a>),
    Large(Members<'a>),
}

impl<'a> Iterator for Items<'a> {
    type Item = (Item<'a>, f64);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        match &mut self.0 {
            Walk::Packed(pairs) => pairs.next(),
            Walk::Large(members) => members.next().map(|(text, score)| (Item::Str(text), score)),
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        let left = match &self.0 {
            Walk::Packed(pairs) => pairs.left(),
            Walk::Large(members) => members.left(),
        };
        (left, Some(left))
    }
}

impl DoubleEndedIterator for Items<'_> {
    #[inline]
    fn next_back(&mut self) -> Option<Self::Item> {
        match &mut self.0 {
            Walk::Packed(pairs) => pairs.next_back(),
            Walk::Large(members) => members.next_back().map(|(text, score)| (Item::Str(text), score)),
        }
    }
}

impl ExactSizeIterator for Items<'_> {}
