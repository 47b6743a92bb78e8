//! Puts documents into a graph in the background, in steps between which the graph may change.
//!
//! Removals wear a graph out: links lead nowhere, and some documents are left with none that leads to them. So they also
//! cause the remaining documents to be linked again, in turn.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use base::Random;
use roaring::RoaringBitmap;

use super::graph::Graph;
use super::points::{Points, Probe};
use super::rows::Place;
use super::walk::{Goal, Near, Walk};
use crate::index::DocId;

const LEVELS_MAX: u8 = 16;

/// The most documents with the same vector. More would link only with each other, and no search would get out again.
const COPIES_MAX: usize = 3;

/// One document is linked again for this many that are removed.
const REMOVALS_A_RENEWAL: usize = 3;

/// A graph, and the work that it awaits.
pub(super) struct Linker {
    pub(super) graph: Graph,
    /// The documents that are not in the graph yet.
    pub(super) unlinked: RoaringBitmap,
    /// The documents that stay outside, because many others have the same vector.
    pub(super) copies: RoaringBitmap,
    /// The removals that no renewal has followed yet.
    removals: usize,
    renewed: Place,
    current: Option<Linking>,
    random: Random,
}

/// The work for one document: it finds near ones, chooses its links among them, and has those link back.
struct Linking {
    doc: DocId,
    probe: Probe,
    height: u8,
    walk: Option<Walk>,
    choices: Vec<Choice>,
    /// The documents that are still to link back, with the level.
    back: Vec<(DocId, u8)>,
}

/// Chooses the links of a document. A candidate is left out if a chosen one is nearer to it, since a search gets there
/// through that one. But a few always remain: a vector near all others, such as zero, cannot have links to all.
#[derive(Default)]
struct Choice {
    from: DocId,
    level: u8,
    most: usize,
    /// The candidates come from a walk, and not from a list that has become too long.
    is_first: bool,
    unmeasured: Vec<DocId>,
    candidates: BinaryHeap<Reverse<Near>>,
    chosen: Vec<DocId>,
    spare: Vec<DocId>,
}

impl Linker {
    pub(super) fn new(graph: Graph) -> Linker {
        let (unlinked, copies) = Default::default();
        Linker { graph, unlinked, copies, removals: 0, renewed: 0, current: None, random: Random::new(1) }
    }

    pub(super) fn push(&mut self, doc: DocId) {
        self.graph.push();
        self.unlinked.insert(doc);
    }

    /// Removes a row, just before `points` does.
    pub(super) fn swap_remove(&mut self, points: &Points, place: Place) {
        let (doc, others) = (points.places.docs()[place], points.places.docs().len() - 1);
        let was_linked = !self.unlinked.remove(doc) && !self.copies.remove(doc);
        self.removals = (self.removals + usize::from(was_linked)).min(others * REMOVALS_A_RENEWAL);
        self.current.take_if(|current| current.doc == doc);
        self.graph.swap_remove(points, place);
    }

    pub(super) fn has_work(&self) -> bool {
        self.current.is_some() || !self.unlinked.is_empty() || self.removals >= REMOVALS_A_RENEWAL
    }

    /// Does a step.
    pub(super) fn work(&mut self, points: &Points) {
        let Some(mut linking) = self.current.take().or_else(|| self.begin(points)) else { return };
        let (graph, doc) = (&mut self.graph, linking.doc);
        if !linking.work(graph, points, &mut { points.step }) {
            self.current = Some(linking);
            return;
        }
        let height = graph.height(points, doc);
        _ = if height == 0 { self.copies.insert(doc) } else { self.copies.remove(doc) };
        // All that it has chosen may have been removed meanwhile.
        if height > 0
            && graph.neighbours(points, doc, 0).is_empty()
            && graph.entry.is_some_and(|entry| entry != doc)
        {
            self.unlinked.insert(doc);
            return;
        }
        self.unlinked.remove(doc);
        if height > graph.entry.map_or(0, |entry| graph.height(points, entry)) {
            graph.entry = Some(doc);
        }
    }

    fn begin(&mut self, points: &Points) -> Option<Linking> {
        let doc = self.unlinked.min().or_else(|| {
            self.removals = self.removals.checked_sub(REMOVALS_A_RENEWAL)?;
            self.renewed = (self.renewed + 1) % points.places.docs().len();
            Some(points.places.docs()[self.renewed])
        })?;
        let links = self.graph.options.links as u64;
        let height = match self.graph.height(points, doc) {
            0 => 1 + (1..LEVELS_MAX).take_while(|_| self.random.below(links) == 0).count() as u8,
            height => height,
        };
        let (probe, walk) = (points.probe(points.places.of(doc)?), Some(Walk::new(&self.graph, points)));
        Some(Linking { doc, probe, height, walk, choices: Vec::new(), back: Vec::new() })
    }
}

impl Linking {
    /// Returns whether it is done.
    fn work(&mut self, graph: &mut Graph, points: &Points, effort: &mut usize) -> bool {
        while *effort > 0 {
            if self.walk.is_some() {
                self.search(graph, points, effort);
            } else if let Some(choice) = self.choices.pop_if(|choice| choice.work(points, effort)) {
                self.apply(graph, points, choice);
            } else if self.choices.is_empty() {
                let Some((from, level)) = self.back.pop() else { return true };
                self.link_back(graph, points, from, level);
                *effort = effort.saturating_sub(1 + graph.links_max(level) / 16);
            }
        }
        false
    }

    /// Searches one level. After the last, the document enters the graph, unless that has enough copies of its vector.
    fn search(&mut self, graph: &mut Graph, points: &Points, effort: &mut usize) {
        let Some(walk) = &mut self.walk else { return };
        let (from, level, most) = (self.doc, walk.level, graph.options.links);
        let count = if level < self.height { graph.options.ef_construction.max(most) } else { 1 };
        let goal = Goal { probe: &self.probe, count, is_wanted: &|other| other != from, radius: None };
        if !walk.explore(graph, points, goal, effort) {
            return;
        }
        if level < self.height {
            let candidates = walk.found().iter().copied().map(Reverse).collect();
            self.choices.push(Choice { from, level, most, is_first: true, candidates, ..Choice::default() });
        }
        if walk.descend() {
            return;
        }
        let own_distance = points.between(from, from);
        let alike = walk.found().iter().filter(|near| near.distance() == own_distance);
        let mut copies = alike
            .filter_map(|near| points.places.of(near.doc))
            .filter(|place| points.equals(&self.probe, *place));
        match points
            .places
            .of(from)
            .filter(|_| copies.nth(COPIES_MAX - 1).is_none() || graph.height(points, from) > 0)
        {
            Some(place) => graph.enter(place, from, self.height),
            None => self.choices.clear(),
        }
        self.walk = None;
    }

    fn apply(&mut self, graph: &mut Graph, points: &Points, choice: Choice) {
        let Choice { from, level, is_first, mut chosen, .. } = choice;
        if is_first {
            self.back.extend(chosen.iter().map(|other| (*other, level)));
            // Of its earlier links, these may be the only way to the other document.
            let mut mutual = graph.neighbours(points, from, level);
            mutual.retain(|other| {
                !chosen.contains(other) && graph.links(points, *other, level).contains(&from)
            });
            chosen.extend(mutual);
        }
        self.store(graph, points, from, level, chosen);
    }

    fn link_back(&mut self, graph: &mut Graph, points: &Points, from: DocId, level: u8) {
        let mut links = graph.neighbours(points, from, level);
        if !links.contains(&self.doc) {
            links.push(self.doc);
            self.store(graph, points, from, level, links);
        }
    }

    /// Sets the links of a document, or begins to choose among them if they are too many.
    fn store(&mut self, graph: &mut Graph, points: &Points, from: DocId, level: u8, links: Vec<DocId>) {
        match graph.links_max(level) {
            most if links.len() > most => {
                self.choices.push(Choice { from, level, most, unmeasured: links, ..Choice::default() })
            }
            _ => graph.set_links(points, from, level, &links),
        }
    }
}

impl Choice {
    /// Returns whether it is done.
    fn work(&mut self, points: &Points, effort: &mut usize) -> bool {
        while *effort > 0 {
            let mut between = |one, other| {
                *effort = effort.saturating_sub(1);
                points.between(one, other)
            };
            if let Some(doc) = self.unmeasured.pop() {
                self.candidates.push(Reverse(Near::new(between(self.from, doc), doc)));
            } else if let Some(Reverse(near)) =
                self.candidates.pop().filter(|_| self.chosen.len() < self.most)
            {
                let is_new_way = self.chosen.iter().all(|other| between(near.doc, *other) >= near.distance());
                if is_new_way { &mut self.chosen } else { &mut self.spare }.push(near.doc);
            } else {
                self.spare.truncate((self.most / 2).saturating_sub(self.chosen.len()));
                self.chosen.append(&mut self.spare);
                return true;
            }
        }
        false
    }
}
