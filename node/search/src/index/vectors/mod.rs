//! The column of a field of vectors.
//!
//! - `points`: the vectors in the form that searches compare. `rows`: the tables that hold them.
//! - `graph`: HNSW. `walk`: a search of it. `linking`: how documents get into it.

mod graph;
mod linking;
mod points;
mod rows;
mod walk;

use graph::Graph;
use linking::Linker;
use points::Points;
pub(crate) use points::{Probe, exact_distance};
use roaring::RoaringBitmap;
use rows::Rows;
pub(crate) use walk::{Goal, Near, Walk};

use super::DocId;
use crate::schema::VectorOptions;

/// How many vectors are on their way from memory while one is compared.
const VECTORS_AHEAD: usize = 4;

pub(crate) struct Vectors {
    options: VectorOptions,
    points: Points,
    /// The exact vectors of JSON documents, which would be slow to parse again. A hash has them in this form.
    originals: Option<Rows<u8>>,
    /// `None` for FLAT.
    linker: Option<Linker>,
}

impl Vectors {
    pub(super) fn new(options: VectorOptions, is_json: bool) -> Vectors {
        Vectors {
            options,
            points: Points::new(options),
            originals: is_json.then(|| Rows::new(options.bytes())),
            linker: options.graph.map(Graph::new).map(Linker::new),
        }
    }

    pub(super) fn set(&mut self, doc: DocId, vector: Option<&[f64]>) {
        let Vectors { options, points, originals, linker } = self;
        let new = vector.map(|vector| (vector, Probe::new(options.metric, vector)));
        if let Some(place) = points.places.of(doc) {
            if let Some((vector, _)) = new.as_ref().filter(|(_, probe)| points.equals(probe, place)) {
                originals
                    .iter_mut()
                    .for_each(|rows| rows.get_mut(place).copy_from_slice(&options.element.encode(vector)));
                return;
            }
            linker.iter_mut().for_each(|linker| linker.swap_remove(points, place));
            originals.iter_mut().for_each(|rows| rows.swap_remove(place));
            points.swap_remove(place);
        }
        if let Some((vector, probe)) = new {
            linker.iter_mut().for_each(|linker| linker.push(doc));
            originals.iter_mut().for_each(|rows| rows.push(&options.element.encode(vector)));
            points.push(doc, &probe);
        }
    }

    /// The number of documents that are not in the graph yet.
    pub(super) fn unlinked(&self) -> u64 {
        self.linker.as_ref().map_or(0, |linker| linker.unlinked.len())
    }

    /// Whether [`Vectors::link_next`] has something to do.
    pub(super) fn has_work(&self) -> bool {
        self.linker.as_ref().is_some_and(Linker::has_work)
    }

    /// Does a step of the work on the graph.
    pub(super) fn link_next(&mut self) {
        self.linker.iter_mut().for_each(|linker| linker.work(&self.points));
    }

    pub(crate) fn len(&self) -> usize {
        self.points.places.docs().len()
    }

    /// How many vectors a step should compare.
    pub(crate) fn step(&self) -> usize {
        self.points.step
    }

    /// The exact vector of a JSON document.
    pub(crate) fn original(&self, doc: DocId) -> Option<Vec<f64>> {
        let bytes = self.originals.as_ref()?.get(self.points.places.of(doc)?);
        base::prefetch::lines(bytes.as_ptr().cast(), bytes.len().div_ceil(64));
        self.options.decode(bytes)
    }

    /// The least and the most that the exact distance of a document can be; `None` if it has no vector.
    #[inline]
    pub(crate) fn bounds(&self, probe: &Probe, doc: DocId) -> Option<[f64; 2]> {
        Some(self.points.bounds(probe, self.points.places.of(doc)?))
    }

    /// Those of `docs` that may be within `radius`, each with the least that its distance can be.
    pub(crate) fn within(&self, probe: &Probe, radius: f64, docs: &[DocId]) -> impl Iterator<Item = Near> {
        docs.iter().take(VECTORS_AHEAD).for_each(|doc| self.points.prefetch(*doc));
        docs.iter().enumerate().filter_map(move |(at, doc)| {
            docs.get(at + VECTORS_AHEAD).into_iter().for_each(|later| self.points.prefetch(*later));
            let [least, _] = self.bounds(probe, *doc)?;
            (least <= radius).then(|| Near::new(least, *doc))
        })
    }

    /// The documents that a walk cannot find.
    pub(crate) fn outside_graph(&self) -> RoaringBitmap {
        self.linker.as_ref().map(|linker| &linker.unlinked | &linker.copies).unwrap_or_default()
    }

    /// `None` for FLAT.
    pub(crate) fn begin_walk(&self) -> Option<Walk> {
        self.linker.as_ref().map(|linker| Walk::new(&linker.graph, &self.points))
    }

    /// Makes up to `effort` comparisons. Returns whether the walk has ended.
    pub(crate) fn walk(&self, walk: &mut Walk, goal: Goal<'_>, mut effort: usize) -> bool {
        let Some(Linker { graph, .. }) = &self.linker else { return true };
        while walk.explore(
            graph,
            &self.points,
            if walk.level > 0 { goal.passing() } else { goal },
            &mut effort,
        ) {
            if !walk.descend() {
                return true;
            }
        }
        false
    }

    /// Frees a few allocations. Returns true if there were none.
    pub(super) fn drain(&mut self) -> bool {
        self.points.drain()
            & self.originals.as_mut().is_none_or(Rows::drain)
            & self.linker.as_mut().is_none_or(|linker| linker.graph.drain())
    }
}
