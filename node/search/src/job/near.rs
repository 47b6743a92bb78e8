//! The part of a job that compares vectors: KNN and ranges.

use std::mem;

use base::{SLOT_COUNT, probe};
use roaring::RoaringBitmap;

use super::pace::{Pace, Step};
use super::{Job, Rank, Scope, Statistics};
use crate::index::{DocId, Goal, Near, Vectors, Walk, exact_distance};
use crate::query::{Nearest, Target};
use crate::request::{Origin, Output, Page};
use crate::scalar::Scalar;

/// A walk for a range also follows this many of the nearest outside it, or it would end before it gets there.
const RANGE_BREADTH: usize = 8;

/// However few slots a core has, it must still find its own nearest document. See [`Scope::breadth`].
const SHARE_MIN: f64 = 1.0 / 8.0;
const BREADTH_MIN: usize = 10;

/// How many times as long as in a scan a comparison takes in a walk.
const WALK_COST: usize = 2;

impl<'a> Scope<'a> {
    fn target(self, at: usize) -> (&'a Target, &'a Vectors) {
        let target = &self.request.query.targets[at];
        (target, self.index.vectors(target.field))
    }

    /// This core's part of EF_RUNTIME. A core with an eighth of the slots has about an eighth of the nearest documents, and
    /// a third of EF_RUNTIME then gives the recall of a single graph. With hash tags it may have them all.
    fn breadth(self, nearest: &Nearest) -> Option<usize> {
        let share = if self.index.tagged == 0 { self.slots as f64 / SLOT_COUNT as f64 } else { 1.0 };
        let part = (nearest.ef? as f64 * share.max(SHARE_MIN).sqrt()).ceil() as usize;
        nearest.ef.min(Some(part.max(nearest.count).max(BREADTH_MIN)))
    }

    /// For how many documents a step can find the exact distances, at `most`.
    pub(super) fn distances_a_step(self, most: usize) -> usize {
        let count = self.request.query.targets.len();
        (0..count).map(|at| self.target(at).1.step().div_ceil(4 * count)).fold(most, usize::min)
    }

    /// The exact distance from a vector of the query, with the precision of Redis.
    pub(super) fn distance(self, at: usize, id: DocId) -> Option<f64> {
        let (definition, (target, vectors)) = (&self.request.definition, self.target(at));
        let vector = match definition.is_json {
            true => vectors.original(id)?,
            false => {
                self.document(id)?.binary_vector(&definition.fields[target.field].source, &target.options)?
            }
        };
        let distance = exact_distance(target.options.metric, &target.vector, &vector);
        Some(if target.options.element.bytes() == 8 { distance } else { (distance as f32).into() })
    }

    pub(super) fn is_near(self, at: usize, radius: f64, id: DocId) -> bool {
        let (target, vectors) = self.target(at);
        vectors.bounds(&target.probe, id).is_some_and(|[least, most]| {
            most <= radius
                || least <= radius && self.distance(at, id).is_some_and(|distance| distance <= radius)
        })
    }
}

/// Lists the documents of a set that may be near a vector. It compares them all, or only those that a walk finds.
#[derive(Default)]
pub(super) struct Sweep {
    has_begun: bool,
    /// With the number of comparisons after which a scan would have been better.
    walk: Option<(Walk, usize)>,
    /// What the walk has found.
    found: Vec<Near>,
    /// With a walk, only these are scanned.
    outside_graph: Option<RoaringBitmap>,
    unscanned: DocId,
    /// With the least that their distance can be, the nearest last.
    ready: Vec<Near>,
    listed: RoaringBitmap,
}

impl Sweep {
    /// Searches the graph, if there is one and that is faster than a scan. Each step makes `effort` comparisons.
    fn walk(
        &mut self,
        (target, vectors): (&Target, &Vectors),
        goal: Goal<'_>,
        among: &RoaringBitmap,
        effort: usize,
        pace: &mut Pace<'_>,
    ) -> Step {
        if let Some(graph) = target.options.graph.filter(|_| !mem::replace(&mut self.has_begun, true)) {
            let (count, for_all) = (among.len() as usize, goal.count.max(16).saturating_mul(graph.links));
            // A walk for KNN goes on until it has enough documents of the set. The size of a range is not known.
            let expected =
                goal.radius.map_or(for_all.saturating_mul(vectors.len()) / count.max(1), |_| for_all);
            if expected <= count / WALK_COST {
                let most = goal.radius.map_or(8 * expected, |_| (2 * expected).max(count / WALK_COST));
                self.walk = vectors.begin_walk().map(|walk| (walk, most));
                // One that is linked meanwhile may be behind the walk.
                self.outside_graph = Some(vectors.outside_graph() & among);
            }
        }
        while let Some((walk, most)) = &mut self.walk {
            if vectors.walk(walk, goal, probe::limit(effort, 16)) {
                (self.found, self.walk) = (walk.found().to_vec(), None);
                self.outside_graph.iter_mut().for_each(|docs| *docs |= vectors.outside_graph() & among);
            } else if walk.comparisons > *most {
                (self.walk, self.outside_graph) = (None, None);
            } else {
                pace.end_step()?;
            }
        }
        Ok(())
    }

    /// Another document that may be within `radius`, which must not grow from call to call. Near ones come early.
    fn next(
        &mut self,
        (target, vectors): (&Target, &Vectors),
        radius: f64,
        among: &RoaringBitmap,
        pace: &mut Pace<'_>,
    ) -> Step<Option<DocId>> {
        let (step, mut docs) = (probe::limit(vectors.step(), 2), Vec::new());
        loop {
            while let Some(near) = self.ready.pop().filter(|near| near.distance() <= radius) {
                if among.contains(near.doc) && self.listed.insert(near.doc) {
                    return Ok(Some(near.doc));
                }
            }
            self.ready.clear();
            docs.clear();
            docs.extend(self.found.drain(self.found.len().saturating_sub(step)..).map(|near| near.doc));
            if docs.is_empty() {
                // `extend` would ask for their number, which the bitmap counts each time.
                let left = self.outside_graph.as_ref().unwrap_or(among).range(self.unscanned..);
                left.take(step).for_each(|doc| docs.push(doc));
                let Some(last) = docs.last() else { return Ok(None) };
                self.unscanned = last + 1;
            }
            self.ready.extend(vectors.within(&target.probe, radius, &docs));
            self.ready.sort_unstable_by(|one, other| other.cmp(one));
            pace.spend(docs.len() * (20 + target.vector.len() / 8))?;
        }
    }

    /// The documents `among` a set that are within `radius` of a vector of the query. If it `may_miss` some, it can use a graph.
    pub(super) fn range(
        &mut self,
        scope: Scope<'_>,
        (at, radius): (usize, f64),
        among: &RoaringBitmap,
        may_miss: bool,
        pace: &mut Pace<'_>,
    ) -> Step<RoaringBitmap> {
        let both @ (target, vectors) = scope.target(at);
        if let Some(graph) = target.options.graph.filter(|_| may_miss) {
            let radius = Some(radius + radius.abs() * graph.epsilon);
            let goal = Goal { probe: &target.probe, count: RANGE_BREADTH, is_wanted: &|_| true, radius };
            self.walk(both, goal, among, vectors.step(), pace)?;
        }
        while let Some(doc) = self.next(both, radius, among, pace)? {
            if !scope.is_near(at, radius, doc) {
                self.listed.remove(doc);
            }
            pace.spend(100 + target.vector.len() / 2)?;
        }
        Ok(mem::take(&mut self.listed))
    }
}

impl Job {
    /// Whether the hits are ordered by a distance, and a document loses even without the exact one.
    #[inline]
    pub(super) fn is_too_far(&self, scope: Scope<'_>, id: DocId) -> bool {
        let Output::Page(Page { order: Some(Origin::Distance(at)), is_descending: false, .. }) =
            &scope.request.output
        else {
            return false;
        };
        let (target, vectors) = scope.target(*at);
        let worst = self.worst().and_then(|worst| worst.rank.0.number());
        worst.is_some_and(|worst| vectors.bounds(&target.probe, id).is_some_and(|[least, _]| least > worst))
    }

    /// Finds the hits of KNN among the candidates.
    pub(super) fn visit_nearest(
        &mut self,
        scope: Scope<'_>,
        statistics: &Statistics,
        nearest: &Nearest,
        pace: &mut Pace<'_>,
    ) -> Step {
        let (both @ (target, vectors), cost) = (scope.target(nearest.target), scope.request.query.cost);
        if let Some(count) = scope.breadth(nearest).filter(|_| nearest.count > 0) {
            let mut sweep = mem::take(&mut self.sweep);
            let is_wanted = &|id| self.candidates.contains(id) && self.accepts(scope, id);
            let goal = Goal { probe: &target.probe, count, is_wanted, radius: None };
            let effort = vectors.step().div_ceil(if self.is_exact { 1 } else { 4 * cost });
            let outcome = sweep.walk(both, goal, &self.candidates, effort, pace);
            self.sweep = sweep;
            outcome?;
        }
        self.is_done = nearest.count == 0;
        while !self.is_done {
            let worst = self.worst().and_then(|worst| worst.rank.0.number());
            let Some(id) = self.sweep.next(both, worst.unwrap_or(f64::MAX), &self.candidates, pace)? else {
                // If the walk has found too few, or some are gone by now, all the others are scanned.
                self.is_done = worst.is_some() || self.sweep.outside_graph.take().is_none();
                self.sweep.unscanned = 0;
                continue;
            };
            if self.accepts(scope, id)
                && let Some(distance) = scope.distance(nearest.target, id)
            {
                let score = self.matcher.score(scope, statistics, id);
                self.offer(scope, id, Rank(Scalar::Number(distance), false), score)?;
            }
            pace.spend(500 * cost + target.vector.len())?;
        }
        Ok(())
    }
}
