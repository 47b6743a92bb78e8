//! A sorted map from texts to numbers. Neighbours are packed into leaves, so a text has no allocation of its own, and a
//! pattern is compared with contiguous memory.

use std::collections::BTreeMap;
use std::ops::Bound;

use super::table::trim;
use crate::query::{Sieve, Verdict};
use crate::text::Bytes;

/// The largest [`Leaf::size`], unless a leaf has only one text.
const LEAF_MAX: usize = if cfg!(test) { 128 } else { 1024 };

/// The most leaves that one call of [`Dictionary::search`] reads.
const LEAVES_PER_STEP: usize = if cfg!(test) { 2 } else { 8 };

/// The first bytes of a text, as a number that has their order. It decides most comparisons.
#[inline]
pub(crate) fn head(text: &[u8]) -> u64 {
    match text.first_chunk() {
        Some(first) => u64::from_be_bytes(*first),
        None => text.iter().enumerate().fold(0, |head, (at, byte)| head | u64::from(*byte) << (56 - 8 * at)),
    }
}

type Key = (u64, Bytes);

fn key(text: &[u8]) -> Key {
    (head(text), Bytes::from(text))
}

#[derive(Clone, Copy)]
struct Entry {
    start: u32,
    end: u32,
    number: u32,
}

#[derive(Default)]
struct Leaf {
    texts: Vec<u8>,
    entries: Vec<Entry>,
}

impl Leaf {
    fn size(&self) -> usize {
        self.texts.len() + size_of_val(&self.entries[..])
    }

    #[inline]
    fn text(&self, entry: &Entry) -> &[u8] {
        &self.texts[entry.start as usize..entry.end as usize]
    }

    /// The number of texts before this one.
    fn place(&self, text: &[u8]) -> usize {
        self.texts.iter().step_by(64).take(8).for_each(|byte| base::prefetch::read(byte));
        self.entries.iter().step_by(5).for_each(|entry| base::prefetch::read(entry));
        self.entries.partition_point(|entry| self.text(entry) < text)
    }

    /// Moves the entries from `at` on by a distance in two's complement.
    fn shift(&mut self, at: usize, distance: u32) {
        for entry in &mut self.entries[at..] {
            (entry.start, entry.end) = (entry.start.wrapping_add(distance), entry.end.wrapping_add(distance));
        }
    }

    fn insert(&mut self, text: &[u8], number: u32) {
        let at = self.place(text);
        let start = self.entries.get(at).map_or(self.texts.len(), |next| next.start as usize);
        self.shift(at, text.len() as u32);
        self.texts.reserve_exact((self.texts.len() + text.len()).next_multiple_of(64) - self.texts.len());
        self.texts.splice(start..start, text.iter().copied());
        self.entries.reserve_exact(8 - self.entries.len() % 8);
        self.entries.insert(at, Entry { start: start as u32, end: (start + text.len()) as u32, number });
    }

    fn split(&mut self) -> Leaf {
        let entries = self.entries.split_off(self.entries.len() / 2);
        let start = entries[0].start;
        let mut later = Leaf { texts: self.texts.split_off(start as usize), entries };
        later.shift(0, start.wrapping_neg());
        self.trim();
        later
    }

    fn trim(&mut self) {
        trim(&mut self.texts);
        trim(&mut self.entries);
    }

    /// The first entry from `at` on that may have the literal part of a pattern.
    #[inline]
    fn next_for(&self, sieve: &Sieve, at: usize) -> Option<usize> {
        let start = self.entries.get(at)?.start as usize;
        Some(match sieve.find_literal(&self.texts[start..])? {
            0 => at,
            offset => self.entries.partition_point(|entry| entry.end as usize <= start + offset),
        })
    }
}

#[derive(Default)]
pub(crate) struct Dictionary {
    /// A leaf has the texts from its key up to the next key. None is empty.
    leaves: BTreeMap<Key, Leaf>,
}

impl Dictionary {
    pub(crate) fn get(&self, text: &[u8]) -> Option<u32> {
        let (_, leaf) = self.leaves.range(..=key(text)).next_back()?;
        leaf.entries.get(leaf.place(text)).filter(|entry| leaf.text(entry) == text).map(|entry| entry.number)
    }

    /// Adds a text that it does not have.
    pub(super) fn insert(&mut self, text: &[u8], number: u32) {
        let leaf = match self.leaves.range_mut(..=key(text)).next_back() {
            Some((_, leaf)) => leaf,
            None => self.leaves.entry(Key::default()).or_default(),
        };
        leaf.insert(text, number);
        if leaf.size() > LEAF_MAX && leaf.entries.len() > 1 {
            let later = leaf.split();
            self.leaves.insert(key(later.text(&later.entries[0])), later);
        }
    }

    /// Removes a text that it has.
    pub(super) fn remove(&mut self, text: &[u8]) {
        let (key, leaf) = self.leaves.range_mut(..=key(text)).next_back().expect("it has the text");
        let at = leaf.place(text);
        let Entry { start, end, .. } = leaf.entries.remove(at);
        leaf.texts.drain(start as usize..end as usize);
        leaf.shift(at, start.wrapping_sub(end));
        leaf.trim();
        // The rest goes to the leaf before it.
        if leaf.entries.is_empty() || leaf.size() < LEAF_MAX / 4 && !key.1.is_empty() {
            let (key, leaf) = (key.clone(), std::mem::take(leaf));
            self.leaves.remove(&key);
            leaf.entries.iter().for_each(|entry| self.insert(leaf.text(entry), entry.number));
        }
    }

    /// The leaves with the texts from `start` on, each with the place of the first of those.
    fn leaves_from(&self, start: &[u8]) -> impl Iterator<Item = (&Leaf, usize)> + use<'_> {
        let key = key(start);
        let first = self.leaves.range(..=&key).next_back().map(|(_, leaf)| (leaf, leaf.place(start)));
        let later = std::iter::once_with(move || self.leaves.range((Bound::Excluded(key), Bound::Unbounded)));
        first.into_iter().chain(later.flatten().map(|(_, leaf)| (leaf, 0)))
    }

    /// The numbers of the texts that begin with `prefix`, in the order of the texts.
    pub(super) fn beginning_with(&self, prefix: Bytes) -> impl Iterator<Item = u32> {
        self.leaves_from(&prefix)
            .flat_map(|(leaf, at)| {
                leaf.entries[at..].iter().map(move |entry| (leaf.text(entry), entry.number))
            })
            .map_while(move |(text, number)| text.starts_with(&prefix).then_some(number))
    }

    /// Compares a pattern with some texts from `start` on. Returns where to go on, and adds roughly the nanoseconds that it
    /// has taken to `cost`.
    pub(crate) fn search(
        &self,
        sieve: &Sieve,
        start: &[u8],
        cost: &mut usize,
        mut found: impl FnMut(u32),
    ) -> Option<Bytes> {
        for (count, (leaf, mut at)) in self.leaves_from(start).enumerate() {
            if count == LEAVES_PER_STEP {
                let next = leaf.text(&leaf.entries[0]);
                return next.starts_with(sieve.prefix()).then(|| next.into());
            }
            *cost += 200 + leaf.texts.len() / 8;
            while let Some(next) = leaf.next_for(sieve, at) {
                let entry = &leaf.entries[next];
                (at, *cost) = (next + 1, *cost + 50);
                match sieve.judge(leaf.text(entry)) {
                    Verdict::Matches => found(entry.number),
                    Verdict::Differs => {}
                    Verdict::NoneBefore(text) if *leaf.text(leaf.entries.last()?) < *text => {
                        return Some(text);
                    }
                    Verdict::NoneBefore(text) => {
                        at += leaf.entries[at..].partition_point(|entry| *leaf.text(entry) < *text)
                    }
                    Verdict::NoMore => return None,
                }
            }
        }
        None
    }

    /// Frees a leaf. Returns true if there was none.
    pub(super) fn drain(&mut self) -> bool {
        self.leaves.pop_last().is_none()
    }
}
