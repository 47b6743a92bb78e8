//! HNSW: a graph in which each vector is linked with near ones, with sparser levels above that lead there quickly.
//!
//! The crates for it keep their own copy of the vectors, and either cannot remove one or use threads and locks.
//!
//! A removed document is replaced in the lists of its neighbours. Other links to it stay and are skipped. If its number is
//! used again, they lead to another document, which does no harm.
//!
//! Source: Malkov and Yashunin, "Efficient and robust approximate nearest neighbor search using Hierarchical Navigable
//! Small World graphs", 2016.

use std::cmp::{Ordering, Reverse};
use std::collections::{BTreeMap, BinaryHeap};

use base::Random;

use super::rows::{Rows, slot_of};
use crate::index::DocId;
use crate::schema::GraphOptions;

const LEVELS_MAX: u8 = 16;

/// The most documents with the same vector. More would link only with each other, and no search would get out again.
const COPIES_MAX: usize = 3;

/// The vectors that a graph is about.
pub(super) trait Space {
    fn between(&self, one: DocId, other: DocId) -> f64;
    fn are_equal(&self, one: DocId, other: DocId) -> bool;
    /// Tells the CPU that a vector will be read soon.
    fn prefetch(&self, doc: DocId);
}

/// A document with its distance.
#[derive(Clone, Copy, PartialEq)]
struct Near(f64, DocId);

impl Eq for Near {}

impl Ord for Near {
    fn cmp(&self, other: &Near) -> Ordering {
        self.0.total_cmp(&other.0).then(self.1.cmp(&other.1))
    }
}

impl PartialOrd for Near {
    fn partial_cmp(&self, other: &Near) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

pub(super) struct Graph {
    options: GraphOptions,
    /// For each document the number of levels that it is in; 0 if it is not in the graph.
    heights: Vec<u8>,
    /// The links at level 0, after their number.
    ground: Rows<DocId>,
    /// The links at the other levels.
    upper: BTreeMap<(u8, DocId), Vec<DocId>>,
    /// A document of the highest level.
    entry: Option<DocId>,
    random: Random,
}

/// One search.
struct Walk<'a, S> {
    space: &'a S,
    distance: &'a dyn Fn(DocId) -> f64,
    /// How many more comparisons it may make.
    left: usize,
}

impl Graph {
    pub(super) fn new(options: GraphOptions) -> Graph {
        let ground = Rows::new(1 + 2 * options.links);
        Graph {
            options,
            heights: Vec::new(),
            ground,
            upper: BTreeMap::new(),
            entry: None,
            random: Random::new(1),
        }
    }

    #[inline]
    fn height(&self, doc: DocId) -> u8 {
        self.heights.get(doc as usize).copied().unwrap_or(0)
    }

    /// The neighbours of a document of this level.
    fn links(&self, doc: DocId, level: u8) -> impl Iterator<Item = DocId> {
        let all = if level == 0 {
            &self.ground.get(doc)[1..=self.ground.get(doc)[0] as usize]
        } else {
            &self.upper[&(level, doc)][..]
        };
        all.iter().copied().filter(move |other| self.height(*other) > level)
    }

    fn set_links(&mut self, doc: DocId, level: u8, links: Vec<DocId>) {
        if level == 0 {
            let row = self.ground.get_mut(doc);
            row[0] = links.len() as DocId;
            row[1..=links.len()].copy_from_slice(&links);
        } else {
            self.upper.insert((level, doc), links);
        }
    }

    /// The nearest document that the levels from the top down to `lowest` lead to.
    fn descend(&self, walk: &Walk<'_, impl Space>, lowest: u8) -> Option<Near> {
        let near = |doc| Near((walk.distance)(doc), doc);
        let mut best = near(self.entry?);
        for level in (lowest..self.height(best.1)).rev() {
            while let Some(better) = self.links(best.1, level).map(near).min().filter(|other| *other < best) {
                best = better;
            }
        }
        Some(best)
    }

    /// About the `count` nearest wanted documents of a level, the nearest first.
    fn explore(
        &self,
        walk: &mut Walk<'_, impl Space>,
        start: Near,
        level: u8,
        count: usize,
        is_wanted: &dyn Fn(DocId) -> bool,
    ) -> Vec<Near> {
        let mut seen = vec![0u64; self.heights.len().div_ceil(64)];
        let mut is_new = |doc: DocId| {
            let (word, bit) = (&mut seen[doc as usize / 64], 1 << (doc % 64));
            std::mem::replace(word, *word | bit) & bit == 0
        };
        is_new(start.1);
        let (mut open, mut new) = (BinaryHeap::from([Reverse(start)]), Vec::new());
        let mut best = BinaryHeap::from_iter(is_wanted(start.1).then_some(start));
        let beats = |best: &BinaryHeap<Near>, near: Near| {
            best.len() < count || best.peek().is_some_and(|worst| near <= *worst)
        };
        while let Some(Reverse(next)) =
            open.pop().filter(|Reverse(next)| beats(&best, *next) && walk.left > 0)
        {
            new.extend(
                self.links(next.1, level).filter(|doc| is_new(*doc)).inspect(|doc| walk.space.prefetch(*doc)),
            );
            walk.left = walk.left.saturating_sub(new.len());
            for near in new.drain(..).map(|doc| Near((walk.distance)(doc), doc)) {
                if beats(&best, near) {
                    open.push(Reverse(near));
                    best.extend(is_wanted(near.1).then_some(near));
                    if best.len() > count {
                        best.pop();
                    }
                }
            }
        }
        best.into_sorted_vec()
    }

    /// See [`super::Vectors::nearest`].
    pub(super) fn nearest(
        &self,
        space: &impl Space,
        distance: &dyn Fn(DocId) -> f64,
        count: usize,
        most: usize,
        is_wanted: &dyn Fn(DocId) -> bool,
    ) -> Option<Vec<DocId>> {
        let walk = &mut Walk { space, distance, left: most };
        let found = self.explore(walk, self.descend(walk, 1)?, 0, count, is_wanted);
        (walk.left > 0).then(|| found.into_iter().map(|near| near.1).collect())
    }

    /// Returns false, and leaves the document out, if the graph has enough copies of its vector.
    pub(super) fn insert(&mut self, doc: DocId, space: &impl Space) -> bool {
        let GraphOptions { links, ef_construction, .. } = self.options;
        let height = 1 + (1..LEVELS_MAX).take_while(|_| self.random.below(links as u64) == 0).count() as u8;
        let walk = &mut Walk { space, distance: &|other| space.between(doc, other), left: usize::MAX };
        let (mut start, top) = (self.descend(walk, height), self.entry.map_or(0, |entry| self.height(entry)));
        let mut chosen = vec![Vec::new(); usize::from(height)];
        for level in (0..height.min(top)).rev() {
            let found =
                start.map(|start| self.explore(walk, start, level, ef_construction.max(links), &|_| true));
            if found.iter().flatten().nth(COPIES_MAX - 1).is_some_and(|near| space.are_equal(doc, near.1)) {
                return false;
            }
            start = found.iter().flatten().next().copied();
            chosen[usize::from(level)] = diverse(space, found.unwrap_or_default(), links);
        }
        *slot_of(&mut self.heights, doc) = height;
        for (level, neighbours) in (0..).zip(chosen) {
            neighbours.iter().for_each(|neighbour| self.add_link(*neighbour, doc, level, space));
            self.set_links(doc, level, neighbours);
        }
        if height > top {
            self.entry = Some(doc);
        }
        true
    }

    fn add_link(&mut self, from: DocId, to: DocId, level: u8, space: &impl Space) {
        let most = self.options.links * if level == 0 { 2 } else { 1 };
        let mut links = Vec::from_iter(self.links(from, level).filter(|other| *other != to).chain([to]));
        if links.len() > most {
            let mut all = Vec::from_iter(links.iter().map(|other| Near(space.between(from, *other), *other)));
            all.sort_unstable();
            links = diverse(space, all, most);
        }
        self.set_links(from, level, links);
    }

    /// Removes a document, if it is in the graph.
    pub(super) fn remove(&mut self, doc: DocId, space: &impl Space) {
        for level in 0..self.height(doc) {
            let neighbours = Vec::from_iter(self.links(doc, level));
            for neighbour in &neighbours {
                let mut links = Vec::from_iter(self.links(*neighbour, level));
                let Some(at) = links.iter().position(|other| *other == doc) else { continue };
                let others = neighbours.iter().filter(|other| *other != neighbour && !links.contains(other));
                match others.map(|other| Near(space.between(*neighbour, *other), *other)).min() {
                    Some(nearest) => links[at] = nearest.1,
                    None => _ = links.swap_remove(at),
                }
                self.set_links(*neighbour, level, links);
            }
            self.upper.remove(&(level, doc));
        }
        *slot_of(&mut self.heights, doc) = 0;
        if self.entry == Some(doc) {
            let any = || self.heights.iter().rposition(|height| *height > 0).map(|doc| doc as DocId);
            self.entry = self.upper.last_key_value().map(|((_, doc), _)| *doc).or_else(any);
        }
    }

    /// Frees a few allocations. Returns true if there were none.
    pub(super) fn drain(&mut self) -> bool {
        self.ground.drain() & self.upper.pop_last().is_none()
    }
}

/// Up to `most` of the `sorted` documents. One is left out if a chosen one is nearer to it, since a search gets there
/// through that one. But a few always remain: a vector near all others, such as zero, cannot have links to all.
fn diverse(space: &impl Space, sorted: Vec<Near>, most: usize) -> Vec<DocId> {
    let (mut chosen, mut spare) = (Vec::with_capacity(most), Vec::new());
    for Near(distance, doc) in sorted {
        if chosen.len() < most && chosen.iter().all(|other| space.between(doc, *other) >= distance) {
            chosen.push(doc);
        } else if spare.len() < most {
            spare.push(doc);
        }
    }
    chosen.extend(spare.into_iter().take((most / 2).saturating_sub(chosen.len())));
    chosen
}
