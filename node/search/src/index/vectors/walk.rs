//! A search of a graph. It can pause after any comparison, and the graph may change then.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::mem;

use super::VECTORS_AHEAD;
use super::graph::Graph;
use super::points::{Points, Probe};
use crate::index::DocId;

/// A document with its distance. The nearer one is less.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Near {
    /// The bits of the distance, changed so that they have its order.
    order: i64,
    pub(crate) doc: DocId,
}

impl Near {
    fn flip(bits: i64) -> i64 {
        if bits < 0 { bits ^ i64::MAX } else { bits }
    }

    #[inline]
    pub(crate) fn new(distance: f64, doc: DocId) -> Near {
        Near { order: Near::flip(distance.to_bits() as i64), doc }
    }

    #[inline]
    pub(crate) fn distance(self) -> f64 {
        f64::from_bits(Near::flip(self.order) as u64)
    }
}

/// What a walk looks for at one level.
#[derive(Clone, Copy)]
pub(crate) struct Goal<'a> {
    pub(crate) probe: &'a Probe,
    /// This many of the nearest documents that `is_wanted` accepts.
    pub(crate) count: usize,
    pub(crate) is_wanted: &'a dyn Fn(DocId) -> bool,
    /// And all that may be within this distance.
    pub(crate) radius: Option<f64>,
}

impl Goal<'_> {
    /// For a level that only leads to the next.
    pub(super) fn passing(self) -> Self {
        Goal { count: 1, is_wanted: &|_| true, ..self }
    }
}

/// How far a search has come. It shares no memory with the graph.
pub(crate) struct Walk {
    pub(super) level: u8,
    /// A bit for each document. Those that are beyond it have come later, and are left out.
    seen: Vec<u64>,
    /// Seen, and still to compare.
    fresh: Vec<DocId>,
    /// Compared at a higher level, and still to consider at this one.
    above: Vec<Near>,
    /// What `above` will be at the next level.
    met: Vec<Near>,
    /// Those whose links are still to follow.
    open: BinaryHeap<Reverse<Near>>,
    best: BinaryHeap<Near>,
    pub(crate) comparisons: usize,
}

impl Walk {
    pub(super) fn new(graph: &Graph, points: &Points) -> Walk {
        let mut walk = Walk {
            level: graph.entry.map_or(0, |entry| graph.height(points, entry) - 1),
            seen: vec![0; points.places.end().div_ceil(64)],
            fresh: Vec::with_capacity(graph.links_max(0)),
            above: Vec::with_capacity(128),
            met: Vec::with_capacity(128),
            open: BinaryHeap::with_capacity(128),
            best: BinaryHeap::with_capacity(32),
            comparisons: 0,
        };
        walk.see(graph, points, graph.entry.as_slice());
        walk
    }

    fn see(&mut self, graph: &Graph, points: &Points, docs: &[DocId]) {
        for doc in docs {
            if let Some(word) = self.seen.get_mut(*doc as usize / 64)
                && *word & (1 << (doc % 64)) == 0
                && graph.height(points, *doc) > self.level
            {
                *word |= 1 << (doc % 64);
                self.fresh.push(*doc);
            }
        }
        self.fresh.iter().rev().take(VECTORS_AHEAD).for_each(|doc| points.prefetch(*doc));
    }

    /// Searches its level, and takes each comparison from `effort`. Returns whether it has finished the level.
    pub(super) fn explore(
        &mut self,
        graph: &Graph,
        points: &Points,
        goal: Goal<'_>,
        effort: &mut usize,
    ) -> bool {
        let is_inside = |near: &Near| goal.radius.is_some_and(|radius| near.distance() <= radius);
        let counts = |best: &BinaryHeap<Near>, near: &Near| {
            best.len() < goal.count || best.peek().is_some_and(|worst| near <= worst) || is_inside(near)
        };
        while *effort > 0 {
            *effort -= 1;
            let near = if let Some(near) = self.above.pop() {
                Some(near)
            } else if let Some(doc) = self.fresh.pop() {
                self.fresh
                    .iter()
                    .nth_back(VECTORS_AHEAD - 1)
                    .into_iter()
                    .for_each(|later| points.prefetch(*later));
                self.compare(points, goal, doc)
            } else if let Some(Reverse(next)) = self.open.pop().filter(|next| counts(&self.best, &next.0)) {
                self.see(graph, points, graph.links(points, next.doc, self.level));
                None
            } else {
                return true;
            };
            self.met.extend(near.filter(|_| self.level > 0));
            if let Some(near) = near.filter(|near| counts(&self.best, near)) {
                graph.prefetch(points, near.doc);
                self.open.push(Reverse(near));
                if (goal.is_wanted)(near.doc) {
                    self.best.push(near);
                }
                if self.best.len() > goal.count && !self.best.peek().is_some_and(is_inside) {
                    self.best.pop();
                }
            }
        }
        false
    }

    #[inline]
    fn compare(&mut self, points: &Points, goal: Goal<'_>, doc: DocId) -> Option<Near> {
        let place = points.places.of(doc)?;
        self.comparisons += 1;
        let distance = match goal.radius {
            Some(_) => points.bounds(goal.probe, place)[0],
            None => points.estimate(goal.probe, place),
        };
        Some(Near::new(distance, doc))
    }

    /// What it has found at its level, in any order.
    pub(crate) fn found(&self) -> &[Near] {
        self.best.as_slice()
    }

    /// Goes on to the next level. Returns false if there is none.
    pub(super) fn descend(&mut self) -> bool {
        let Some(level) = self.level.checked_sub(1) else { return false };
        self.level = level;
        mem::swap(&mut self.above, &mut self.met);
        self.open.clear();
        self.best.clear();
        true
    }
}
