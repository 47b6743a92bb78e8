//! The part of a job that compares vectors.

use super::{Job, Rank, Scope, Statistics};
use crate::Result;
use crate::document::Cell;
use crate::index::{DocId, exact_distance};
use crate::query::Nearest;
use crate::scalar::Scalar;

/// How many vectors are on their way from memory while one is compared.
const VECTORS_AHEAD: usize = 5;

/// The most vectors that a search of a graph may be expected to compare. It cannot pause.
const GRAPH_VISITS_MAX: usize = 50_000;

impl Scope<'_> {
    /// The exact distance from a vector of the query, with the precision of Redis.
    pub(super) fn distance(self, target: usize, id: DocId) -> Option<f64> {
        let (definition, target) = (&self.request.definition, &self.request.query.targets[target]);
        let Ok(Cell::Vector(vector)) = self.document(id)?.cell(definition, &definition.fields[target.field])
        else {
            return None;
        };
        let distance = exact_distance(target.options.metric, &target.vector, &vector);
        Some(if target.options.element.bytes() == 8 { distance } else { (distance as f32).into() })
    }

    pub(super) fn is_near(self, at: usize, radius: f64, id: DocId) -> bool {
        let target = &self.request.query.targets[at];
        is_within(self.index.vectors(target.field).least_distance(&target.probe, id), radius)
            && self.distance(at, id).is_some_and(|distance| distance <= radius)
    }
}

impl Job {
    /// Leaves only the candidates that the graph finds or does not have, if that is faster than comparing all.
    pub(super) fn narrow_by_graph(&mut self, scope: Scope<'_>, nearest: &Nearest) {
        let target = &scope.request.query.targets[nearest.target];
        let (Some(ef), Some(graph)) = (nearest.ef, target.options.graph) else { return };
        let (vectors, count) = (scope.index.vectors(target.field), self.candidates.len() as usize);
        let expected =
            (ef.max(16) * graph.links).saturating_mul(scope.index.all.len() as usize) / count.max(1);
        let cost = if self.is_exact { 1 } else { scope.request.query.cost };
        if expected > (count / 2).min(GRAPH_VISITS_MAX / cost) {
            return;
        }
        let is_wanted = |id| self.candidates.contains(id) && self.accepts(scope, id);
        let found = vectors.nearest(&target.probe, ef, 8 * expected, &is_wanted);
        if let Some(found) = found.filter(|found| found.len() >= nearest.count) {
            self.first = found.into_iter().rev().collect();
            self.candidates &= vectors.outside_graph();
        }
    }

    pub(super) fn visit_near(
        &mut self,
        scope: Scope<'_>,
        statistics: &Statistics,
        nearest: &Nearest,
        ids: &[DocId],
    ) -> Result<()> {
        let target = &scope.request.query.targets[nearest.target];
        let vectors = scope.index.vectors(target.field);
        let most = |job: &Job| job.worst().and_then(|worst| worst.rank.0.number()).unwrap_or(f64::MAX);
        let (mut near, most_before) = (Vec::new(), most(self));
        ids.iter().take(VECTORS_AHEAD).for_each(|id| vectors.prefetch(*id));
        for (at, id) in ids.iter().enumerate().filter(|_| nearest.count > 0) {
            ids.get(at + VECTORS_AHEAD).into_iter().for_each(|later| vectors.prefetch(*later));
            let least = vectors.least_distance(&target.probe, *id);
            if is_within(least, most_before) {
                near.push((least, id));
            }
        }
        // An exact distance needs the key. After the nearest, few others can still be near enough.
        near.sort_unstable_by(|one, other| one.0.total_cmp(&other.0));
        for (least, id) in near {
            if is_within(least, most(self))
                && let Some(distance) = scope.distance(nearest.target, *id)
            {
                let score = self.matcher.score(scope, statistics, *id);
                self.offer(scope, *id, Rank(Scalar::Number(distance), false), score)?;
            }
        }
        Ok(())
    }
}

/// Whether a distance of at least `least` may be `most` or less after it is rounded to 32 bits.
#[inline]
fn is_within(least: f64, most: f64) -> bool {
    least - least.abs() * 1e-6 <= most
}
