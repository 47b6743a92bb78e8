//! HNSW: a graph in which each vector is linked with near ones, with sparser levels above that lead there quickly.
//!
//! The crates for it keep their own copy of the vectors, and either cannot remove one or use threads and locks.
//!
//! A removed document is replaced in the lists of its neighbours. Other links to it stay and are skipped. If its number is
//! used again, they lead to another document, until `linking` renews them.
//!
//! Source: Malkov and Yashunin, "Efficient and robust approximate nearest neighbor search using Hierarchical Navigable
//! Small World graphs", 2016.

use std::collections::BTreeMap;

use super::points::Points;
use super::rows::{Place, Rows, trim};
use super::walk::Near;
use crate::index::DocId;
use crate::schema::GraphOptions;

/// It has a row for each row of its [`Points`].
pub(super) struct Graph {
    pub(super) options: GraphOptions,
    /// The number of levels that a document is in; 0 if it is not in the graph.
    heights: Vec<u8>,
    /// The links at level 0, after their number.
    ground: Rows<DocId>,
    /// The links at the other levels.
    upper: BTreeMap<(u8, DocId), Box<[DocId]>>,
    /// A document of the highest level.
    pub(super) entry: Option<DocId>,
}

impl Graph {
    pub(super) fn new(options: GraphOptions) -> Graph {
        let ground = Rows::new(1 + 2 * options.links);
        Graph { options, heights: Vec::new(), ground, upper: BTreeMap::new(), entry: None }
    }

    #[inline]
    pub(super) fn height(&self, points: &Points, doc: DocId) -> u8 {
        points.places.of(doc).map_or(0, |place| self.heights[place])
    }

    /// Lets a document have links at the levels below `height`.
    pub(super) fn enter(&mut self, place: Place, doc: DocId, height: u8) {
        self.heights[place] = height;
        (1..height).for_each(|level| _ = self.upper.entry((level, doc)).or_default());
    }

    pub(super) fn links_max(&self, level: u8) -> usize {
        self.options.links * if level == 0 { 2 } else { 1 }
    }

    /// The links of a document, with those that lead nowhere any more.
    #[inline]
    pub(super) fn links(&self, points: &Points, doc: DocId, level: u8) -> &[DocId] {
        if level > 0 {
            return self.upper.get(&(level, doc)).map_or(&[], |links| links);
        }
        points.places.of(doc).map(|place| self.ground.get(place)).map_or(&[], |row| &row[1..=row[0] as usize])
    }

    pub(super) fn neighbours(&self, points: &Points, doc: DocId, level: u8) -> Vec<DocId> {
        let mut links = self.links(points, doc, level).to_vec();
        links.retain(|other| self.height(points, *other) > level);
        links
    }

    /// Does nothing if the document has left the level.
    pub(super) fn set_links(&mut self, points: &Points, doc: DocId, level: u8, links: &[DocId]) {
        let Some(place) = points.places.of(doc).filter(|place| self.heights[*place] > level) else { return };
        if level == 0 {
            let row = self.ground.get_mut(place);
            row[0] = links.len() as DocId;
            row[1..=links.len()].copy_from_slice(links);
        } else {
            self.upper.insert((level, doc), links.into());
        }
    }

    /// Tells the CPU that the links of a document may be read soon.
    #[inline]
    pub(super) fn prefetch(&self, points: &Points, doc: DocId) {
        if let Some(place) = points.places.of(doc) {
            base::prefetch::lines(self.ground.get(place).as_ptr().cast(), 2);
        }
    }

    /// Adds a row for a document that is not in the graph.
    pub(super) fn push(&mut self) {
        self.heights.push(0);
        self.ground.push(&vec![0; 1 + self.links_max(0)]);
    }

    /// Removes a row, just before `points` does.
    pub(super) fn swap_remove(&mut self, points: &Points, place: Place) {
        let docs = points.places.docs();
        for level in 0..std::mem::take(&mut self.heights[place]) {
            self.bypass(points, docs[place], level);
            self.upper.remove(&(level, docs[place]));
        }
        if self.entry == Some(docs[place]) {
            let any = || self.heights.iter().position(|height| *height > 0).map(|place| docs[place]);
            self.entry = self.upper.last_key_value().map(|((_, doc), _)| *doc).or_else(any);
        }
        self.heights.swap_remove(place);
        trim(&mut self.heights);
        self.ground.swap_remove(place);
    }

    /// Links the neighbours of a removed document with each other. This cannot pause, so with many or long vectors, each
    /// looks at only some of the others.
    fn bypass(&mut self, points: &Points, doc: DocId, level: u8) {
        let around = self.neighbours(points, doc, level);
        let choices = (2 * points.step).div_ceil(around.len().max(1));
        for (at, from) in around.iter().copied().enumerate().take(2 * points.step) {
            if self.links(points, from, level).contains(&doc) {
                let mut links = self.neighbours(points, from, level);
                let others = around[at + 1..]
                    .iter()
                    .chain(&around[..at])
                    .take(choices)
                    .filter(|to| !links.contains(to));
                links.extend(
                    others.map(|to| Near::new(points.between(from, *to), *to)).min().map(|near| near.doc),
                );
                self.set_links(points, from, level, &links);
            }
        }
    }

    /// Frees a few allocations. Returns true if there were none.
    pub(super) fn drain(&mut self) -> bool {
        self.ground.drain() & self.upper.pop_last().is_none()
    }
}
