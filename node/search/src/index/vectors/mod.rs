//! The column of a field of vectors.
//!
//! A search is limited by how fast memory is read. So the column keeps only integers of 16 bits and a scale. Their
//! error has a known bound, and the few documents that may be near enough are compared with the vectors in their keys.
//! The results are exact, and the column takes half the memory of 32-bit floats.

mod graph;
mod rows;

use multiversion::multiversion;
use roaring::RoaringBitmap;

use super::DocId;
use crate::schema::{Metric, VectorOptions};
use graph::{Graph, Space};
use rows::{Rows, slot_of};

/// The length of the integer vectors. Their product then fits into 32 bits, also after rounding.
const LENGTH: f64 = 32_000.0;

/// How an integer vector stands for the real one.
#[derive(Clone, Copy, Default, PartialEq)]
struct Scale {
    factor: f64,
    /// The squared length of the integer vector times `factor`.
    square: f64,
}

/// A vector in the form of the column.
pub(crate) struct Probe {
    elements: Vec<i16>,
    scale: Scale,
}

struct Points {
    rows: Rows<i16>,
    scales: Vec<Option<Scale>>,
    metric: Metric,
}

pub(crate) struct Vectors {
    points: Points,
    /// The distance between a vector and its integer form, at most, for a vector of length 1.
    error: f64,
    graph: Option<Graph>,
    unlinked: RoaringBitmap,
    /// The documents that the graph has refused, because many others have the same vector.
    copies: RoaringBitmap,
}

/// The crates with distance kernels have none for 16-bit integers. The compiler makes this one from a loop, once for each
/// set of vector instructions.
#[multiversion(targets("x86_64+avx512f+avx512bw", "x86_64+avx2"))]
fn integer_product(one: &[i16], other: &[i16]) -> i32 {
    one.iter().zip(other).fold(0, |sum, (one, other)| sum.wrapping_add(i32::from(*one) * i32::from(*other)))
}

/// A sum in several lanes, which need not wait for each other.
fn sum_of(one: &[f64], other: &[f64], term: impl Fn(f64, f64) -> f64) -> f64 {
    let (mut lanes, (one, one_rest), (other, other_rest)) =
        ([0.0; 8], one.as_chunks::<8>(), other.as_chunks::<8>());
    for (one, other) in one.iter().zip(other) {
        (0..8).for_each(|lane| lanes[lane] += term(one[lane], other[lane]));
    }
    lanes.iter().sum::<f64>()
        + one_rest.iter().zip(other_rest).map(|(one, other)| term(*one, *other)).sum::<f64>()
}

fn length(vector: &[f64]) -> f64 {
    sum_of(vector, vector, |one, other| one * other).sqrt()
}

/// The distance as Redis defines it: L2 is squared, and the others are 1 minus the similarity.
pub(crate) fn exact_distance(metric: Metric, one: &[f64], other: &[f64]) -> f64 {
    let product = || sum_of(one, other, |one, other| one * other);
    match metric {
        Metric::L2 => sum_of(one, other, |one, other| (one - other) * (one - other)),
        Metric::InnerProduct => 1.0 - product(),
        Metric::Cosine => {
            let cosine = Some(product() / length(one) / length(other)).filter(|cosine| cosine.is_finite());
            // Rounding must not leave a distance between equal vectors.
            Some(1.0 - cosine.unwrap_or(0.0)).filter(|distance| *distance > 1e-14).unwrap_or(0.0)
        }
    }
}

impl Probe {
    pub(crate) fn new(metric: Metric, vector: &[f64]) -> Probe {
        let length = length(vector);
        let stretch = Some(LENGTH / length).filter(|stretch| stretch.is_finite()).unwrap_or(0.0);
        let elements = Vec::from_iter(
            vector.iter().map(|element| (element * stretch + 0.5f64.copysign(*element)) as i16),
        );
        let factor = if metric == Metric::Cosine { 1.0 } else { length } / LENGTH;
        let square = f64::from(integer_product(&elements, &elements)) * factor * factor;
        Probe { elements, scale: Scale { factor, square } }
    }
}

impl Points {
    /// The distance between the integer forms.
    #[inline]
    fn estimate(&self, elements: &[i16], scale: Scale, doc: DocId) -> (f64, Scale) {
        let own = self.scales[doc as usize].unwrap_or_default();
        let product = f64::from(integer_product(elements, self.rows.get(doc))) * scale.factor * own.factor;
        (
            if self.metric == Metric::L2 { scale.square + own.square - 2.0 * product } else { 1.0 - product },
            own,
        )
    }
}

impl Space for Points {
    fn between(&self, one: DocId, other: DocId) -> f64 {
        self.estimate(self.rows.get(one), self.scales[one as usize].unwrap_or_default(), other).0
    }

    fn are_equal(&self, one: DocId, other: DocId) -> bool {
        self.scales[one as usize] == self.scales[other as usize] && self.rows.get(one) == self.rows.get(other)
    }

    fn prefetch(&self, doc: DocId) {
        self.rows.get(doc).iter().step_by(32).take(16).for_each(|element| base::prefetch::read(element));
        base::prefetch::read(&self.scales[doc as usize]);
    }
}

impl Vectors {
    pub(super) fn new(options: VectorOptions) -> Vectors {
        Vectors {
            points: Points {
                rows: Rows::new(options.dimensions),
                scales: Vec::new(),
                metric: options.metric,
            },
            // Each element is off by a half at most. The rest is for the lengths, which are those of the integer forms.
            error: (options.dimensions as f64).sqrt() * 0.51 / LENGTH,
            graph: options.graph.map(Graph::new),
            unlinked: RoaringBitmap::new(),
            copies: RoaringBitmap::new(),
        }
    }

    pub(super) fn set(&mut self, doc: DocId, vector: Option<&[f64]>) {
        let new = vector.map(|vector| Probe::new(self.points.metric, vector));
        let is_same = *slot_of(&mut self.points.scales, doc) == new.as_ref().map(|new| new.scale)
            && new.as_ref().is_none_or(|new| new.elements == self.points.rows.get(doc));
        if is_same {
            return;
        }
        if let Some(graph) = &mut self.graph {
            graph.remove(doc, &self.points);
            self.copies.remove(doc);
            _ = if new.is_some() { self.unlinked.insert(doc) } else { self.unlinked.remove(doc) };
        }
        self.points.scales[doc as usize] = new.as_ref().map(|new| new.scale);
        if let Some(new) = new {
            self.points.rows.get_mut(doc).copy_from_slice(&new.elements);
        }
    }

    /// The documents that are not in the graph yet.
    pub(super) fn unlinked(&self) -> &RoaringBitmap {
        &self.unlinked
    }

    /// The documents that a search of the graph cannot find.
    pub(crate) fn outside_graph(&self) -> RoaringBitmap {
        &self.unlinked | &self.copies
    }

    pub(super) fn link_next(&mut self) {
        if let (Some(graph), Some(doc)) = (&mut self.graph, self.unlinked.min()) {
            self.unlinked.remove(doc);
            if !graph.insert(doc, &self.points) {
                self.copies.insert(doc);
            }
        }
    }

    /// A number that the exact distance of a document is not below. It is infinite if the document has no vector.
    #[inline]
    pub(crate) fn least_distance(&self, probe: &Probe, doc: DocId) -> f64 {
        if self.points.scales.get(doc as usize).is_none_or(Option::is_none) {
            return f64::INFINITY;
        }
        let (estimate, own) = self.points.estimate(&probe.elements, probe.scale, doc);
        let (one, other) = (probe.scale.factor * LENGTH, own.factor * LENGTH);
        match self.points.metric {
            Metric::L2 => (estimate.max(0.0).sqrt() - self.error * (one + other)).max(0.0).powi(2),
            Metric::InnerProduct | Metric::Cosine => estimate - (2.0 + self.error) * self.error * one * other,
        }
    }

    /// Tells the CPU that the vector of a document will be read soon.
    #[inline]
    pub(crate) fn prefetch(&self, doc: DocId) {
        if self.points.scales.get(doc as usize).is_some_and(Option::is_some) {
            self.points.prefetch(doc);
        }
    }

    /// About the `count` nearest documents of the graph that `is_wanted` accepts, the nearest first. `None` if there is no
    /// graph, or if that takes more than `most` comparisons.
    pub(crate) fn nearest(
        &self,
        probe: &Probe,
        count: usize,
        most: usize,
        is_wanted: &dyn Fn(DocId) -> bool,
    ) -> Option<Vec<DocId>> {
        let distance = |doc| self.points.estimate(&probe.elements, probe.scale, doc).0;
        self.graph.as_ref()?.nearest(&self.points, &distance, count, most, is_wanted)
    }

    /// Frees a few allocations. Returns true if there were none.
    pub(super) fn drain(&mut self) -> bool {
        self.points.rows.drain() & self.graph.as_mut().is_none_or(Graph::drain)
    }
}
