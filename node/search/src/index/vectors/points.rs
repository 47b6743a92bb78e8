//! The vectors of a column, and their distances.
//!
//! A search is limited by how fast memory is read. So it compares integers of 16 bits with a scale. Their error has a known
//! bound, and only the few vectors that may be near enough are then compared exactly.

use multiversion::multiversion;

use super::rows::{Place, Places, Rows};
use crate::index::DocId;
use crate::schema::{Metric, VectorOptions};

/// The length of the integer vectors. Their product then fits into 32 bits, also after rounding.
const LENGTH: f64 = 32_000.0;

/// How many elements a step compares. Finding a vector counts as [`ELEMENTS_A_LOOKUP`] more.
const ELEMENTS_A_STEP: usize = if cfg!(test) { 4 * 1024 } else { 192 * 1024 };
const ELEMENTS_A_LOOKUP: usize = 128;

/// How an integer vector stands for the real one.
#[derive(Clone, Copy, PartialEq)]
struct Scale {
    factor: f64,
    /// For L2: the squared length of the integer vector times `factor`.
    square: f64,
}

impl Scale {
    const COSINE: Scale = Scale { factor: 1.0 / LENGTH, square: 1.0 };
}

/// A vector in the form of the column.
pub(crate) struct Probe {
    elements: Vec<i16>,
    scale: Scale,
}

pub(super) struct Points {
    pub(super) places: Places,
    rows: Rows<i16>,
    /// `None` for COSINE.
    scales: Option<Rows<Scale>>,
    metric: Metric,
    /// The distance between a vector and its integer form, at most, for a vector of length 1.
    error: f64,
    /// How many vectors a step compares.
    pub(super) step: usize,
}

/// The crates with distance kernels have none for 16-bit integers. The compiler makes this one from a loop, once for each
/// set of vector instructions.
#[multiversion(targets("x86_64+avx512f+avx512bw", "x86_64+avx2"))]
fn integer_product(one: &[i16], other: &[i16]) -> i32 {
    one.iter().zip(other).fold(0, |sum, (one, other)| sum.wrapping_add(i32::from(*one) * i32::from(*other)))
}

/// A sum in several lanes, which need not wait for each other.
#[inline(always)]
fn sum_of(one: &[f64], other: &[f64], term: impl Fn(f64, f64) -> f64) -> f64 {
    let (mut lanes, (one, one_rest), (other, other_rest)) =
        ([0.0; 16], one.as_chunks::<16>(), other.as_chunks::<16>());
    for (one, other) in one.iter().zip(other) {
        // `for_each` could not inline a `term` that is compiled for other instructions.
        for lane in 0..16 {
            lanes[lane] += term(one[lane], other[lane]);
        }
    }
    lanes.iter().sum::<f64>()
        + one_rest.iter().zip(other_rest).map(|(one, other)| term(*one, *other)).sum::<f64>()
}

#[inline(always)]
fn length(vector: &[f64]) -> f64 {
    sum_of(vector, vector, |one, other| one * other).sqrt()
}

/// The distance as Redis defines it: L2 is squared, and the others are 1 minus the similarity.
#[multiversion(targets("x86_64+avx2"))]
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
        let factor = length / LENGTH;
        let square = f64::from(integer_product(&elements, &elements)) * factor * factor;
        Probe {
            elements,
            scale: if metric == Metric::Cosine { Scale::COSINE } else { Scale { factor, square } },
        }
    }
}

impl Points {
    pub(super) fn new(VectorOptions { dimensions, metric, .. }: VectorOptions) -> Points {
        Points {
            places: Places::default(),
            rows: Rows::new(dimensions),
            scales: (metric != Metric::Cosine).then(|| Rows::new(1)),
            metric,
            // Each element is off by a half at most. The rest is for the lengths, which are those of the integer forms.
            error: (dimensions as f64).sqrt() * 0.51 / LENGTH,
            step: ELEMENTS_A_STEP.div_ceil(dimensions + ELEMENTS_A_LOOKUP),
        }
    }

    pub(super) fn push(&mut self, doc: DocId, probe: &Probe) {
        self.places.push(doc);
        self.rows.push(&probe.elements);
        self.scales.iter_mut().for_each(|scales| scales.push(&[probe.scale]));
    }

    pub(super) fn swap_remove(&mut self, place: Place) {
        self.places.swap_remove(place);
        self.rows.swap_remove(place);
        self.scales.iter_mut().for_each(|scales| scales.swap_remove(place));
    }

    #[inline]
    fn scale(&self, place: Place) -> Scale {
        self.scales.as_ref().map_or(Scale::COSINE, |scales| scales.get(place)[0])
    }

    pub(super) fn probe(&self, place: Place) -> Probe {
        Probe { elements: self.rows.get(place).to_vec(), scale: self.scale(place) }
    }

    pub(super) fn equals(&self, probe: &Probe, place: Place) -> bool {
        probe.scale == self.scale(place) && probe.elements == self.rows.get(place)
    }

    #[inline]
    fn distance(&self, elements: &[i16], scale: Scale, place: Place) -> f64 {
        let own = self.scale(place);
        let product = f64::from(integer_product(elements, self.rows.get(place))) * scale.factor * own.factor;
        if self.metric == Metric::L2 { scale.square + own.square - 2.0 * product } else { 1.0 - product }
    }

    /// The distance between the integer forms.
    #[inline]
    pub(super) fn estimate(&self, probe: &Probe, place: Place) -> f64 {
        self.distance(&probe.elements, probe.scale, place)
    }

    /// Like [`Points::estimate`]. It is infinite if one of the documents has no vector any more.
    #[inline]
    pub(super) fn between(&self, one: DocId, other: DocId) -> f64 {
        let both = self.places.of(one).zip(self.places.of(other));
        both.map_or(f64::INFINITY, |(one, other)| self.distance(self.rows.get(one), self.scale(one), other))
    }

    /// The least and the most that the exact distance can be, also after it is rounded to 32 bits.
    #[inline]
    pub(super) fn bounds(&self, probe: &Probe, place: Place) -> [f64; 2] {
        let estimate = self.estimate(probe, place);
        let (one, other) = (probe.scale.factor * LENGTH, self.scale(place).factor * LENGTH);
        let bound = |sign: f64| {
            let bound = match self.metric {
                Metric::L2 => (estimate.max(0.0).sqrt() + sign * self.error * (one + other)).max(0.0).powi(2),
                Metric::InnerProduct | Metric::Cosine => {
                    estimate + sign * (2.0 + self.error) * self.error * one * other
                }
            };
            bound + sign * (bound.abs() * 1e-6 + f64::from(f32::MIN_POSITIVE))
        };
        [bound(-1.0), bound(1.0)]
    }

    /// Tells the CPU that the vector of a document will be read soon.
    #[inline]
    pub(super) fn prefetch(&self, doc: DocId) {
        if let Some(place) = self.places.of(doc) {
            let row = self.rows.get(place);
            base::prefetch::lines(row.as_ptr().cast(), row.len().div_ceil(32).min(16));
            self.scales.iter().for_each(|scales| base::prefetch::read(scales.get(place).as_ptr()));
        }
    }

    /// Frees a few allocations. Returns true if there were none.
    pub(super) fn drain(&mut self) -> bool {
        self.rows.drain() & self.scales.as_mut().is_none_or(Rows::drain)
    }
}
