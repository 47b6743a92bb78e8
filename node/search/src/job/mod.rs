//! The part of a search that one core does.
//!
//! A job first finds candidates in the columns, and then visits them in steps. Keys may change between steps. Each
//! document is then judged as it is when its turn comes, and one that is added meanwhile is not seen.
//!
//! - `matcher`: which documents match, and how well. It leads through the next four.
//! - `expand`: looks up the words. `select`, `phrase`: find the candidates. `score`: scores them.
//! - `single`: judges one document. `near`: KNN and ranges of vectors.
//! - `pace`: cuts work into steps.

mod expand;
mod matcher;
mod near;
mod pace;
mod phrase;
mod score;
mod select;
mod single;
#[cfg(test)]
mod tests;

use std::cell::LazyCell;
use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::ops::Deref;
use std::sync::atomic::Ordering::Relaxed;

use roaring::RoaringBitmap;
pub use score::Statistics;

use crate::document::Document;
use crate::index::DocId;
use crate::job::matcher::Matcher;
use crate::job::near::Sweep;
use crate::job::pace::{Pace, Step, Stop};
use crate::job::score::Formula;
use crate::request::{Origin, Output, Page, Request};
use crate::scalar::{Row, Scalar, row_bytes};
use crate::text::Bytes;
use crate::{Result, View};

/// The number of documents that a step visits.
const STEP: usize = 64;

/// Up to this number of results, they are loaded only when the job pauses. Most are displaced before that.
pub(crate) const LOADED_LATE_MAX: usize = 128;

/// A job that hands its rows over pauses when it has this many bytes. A job also reports its memory in such steps.
const BATCH_BYTES: usize = 256 << 10;

/// What a job works on. The index must agree with the keys.
#[derive(Clone, Copy)]
pub struct Scope<'a> {
    /// The search.
    pub request: &'a Request,
    /// What this core searches.
    pub view: View<'a>,
}

impl<'a> Deref for Scope<'a> {
    type Target = View<'a>;

    fn deref(&self) -> &View<'a> {
        &self.view
    }
}

/// Whether the user may read a key.
pub type KeyFilter<'a> = &'a dyn Fn(&[u8]) -> bool;

impl<'a> Scope<'a> {
    fn document(self, id: DocId) -> Option<Document<'a>> {
        let doc = self.index.doc(id);
        Document::find(self.keys, self.request.definition.is_json, doc.slot(), doc.key(), self.now_ms)
    }

    fn value(self, origin: &Origin, id: DocId, score: f64) -> Option<Scalar> {
        match origin {
            Origin::Stored(source, form) => self.document(id)?.load(source, *form).ok()?,
            Origin::Column(field) => self.index.numbers(*field).of(id).first().copied().map(Scalar::Number),
            Origin::Distance(target) => self.distance(*target, id).map(Scalar::Number),
            Origin::Key => Some(Scalar::of_text(self.index.doc(id).key())),
            Origin::Score => Some(Scalar::Number(score)),
        }
    }

    /// What the results are ordered by in the end.
    fn rank(self, id: DocId, score: f64) -> Rank {
        let Output::Page(page) = &self.request.output else { return Rank(Scalar::Null, false) };
        let value =
            page.order.as_ref().map_or(Some(Scalar::Number(score)), |origin| self.value(origin, id, score));
        Rank(value.unwrap_or(Scalar::Null), page.is_descending)
    }

    /// Returns the memory that this has taken, in bytes.
    fn load(self, hit: &mut Hit) -> Result<usize> {
        let (Some(id), loads) = (hit.unloaded.take(), &self.request.loads) else { return Ok(0) };
        let nearest = self.request.query.nearest.as_ref();
        // The rank of a hit may be a distance, which is slow to compute.
        let ranked = match (nearest, &self.request.output) {
            (Some(nearest), _) => Some(nearest.target),
            (None, Output::Page(Page { order: Some(Origin::Distance(target)), .. })) => {
                hit.rank.0.number().and(Some(*target))
            }
            _ => None,
        };
        let is_known =
            |origin: &Origin| matches!(origin, Origin::Distance(target) if ranked == Some(*target));
        let document = LazyCell::new(|| self.document(id));
        hit.row.reserve_exact(loads.named.len().min(16));
        for (name, origin) in &loads.named {
            let value = match origin {
                Origin::Stored(source, form) => {
                    document.as_ref().map_or(Ok(None), |document| document.load(source, *form))?
                }
                _ if is_known(origin) => Some(hit.rank.0.clone()),
                _ => self.value(origin, id, hit.score),
            };
            hit.row.extend(value.map(|value| (name.clone(), value)));
        }
        if let Some(form) = loads.everything
            && let Some(document) = &*document
        {
            document.load_all(form, &mut hit.row);
        }
        hit.later_rank = nearest.map(|_| match &self.request.output {
            Output::Page(page) if page.order.as_ref().is_some_and(is_known) => {
                Rank(hit.rank.0.clone(), page.is_descending)
            }
            _ => self.rank(id, hit.score),
        });
        Ok(row_bytes(&hit.row))
    }
}

/// A value to order by, and whether the largest comes first.
pub(crate) struct Rank(pub(crate) Scalar, pub(crate) bool);

/// A document that was found.
pub(crate) struct Hit {
    pub(crate) rank: Rank,
    /// With KNN the rank is the distance. The nearest of all cores are then ordered by this.
    pub(crate) later_rank: Option<Rank>,
    pub(crate) key: Bytes,
    pub(crate) score: f64,
    pub(crate) row: Row,
    unloaded: Option<DocId>,
}

/// The better one is less. Keys decide between equal ranks, so that the order does not depend on the cores.
impl Ord for Hit {
    fn cmp(&self, other: &Hit) -> Ordering {
        self.rank.0.order(&other.rank.0, self.rank.1).then_with(|| self.key.cmp(&other.key))
    }
}

impl PartialOrd for Hit {
    fn partial_cmp(&self, other: &Hit) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Hit {
    fn eq(&self, other: &Hit) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Hit {}

/// The state of a search on one core. It shares no memory with the index.
pub struct Job {
    matcher: Matcher,
    has_candidates: bool,
    /// How far KNN is. Another search visits the candidates from `next` on.
    sweep: Sweep,
    candidates: RoaringBitmap,
    next: DocId,
    /// All candidates match.
    is_exact: bool,
    /// How many of the best documents it keeps; `None` if it hands all over as it finds them.
    keeps: Option<usize>,
    hits: BinaryHeap<Hit>,
    bytes: usize,
    /// Its part of [`Request::kept_bytes`].
    reported_bytes: usize,
    is_done: bool,
    /// The number of documents that match, without KNN.
    pub(crate) total: u64,
}

impl Job {
    /// A job that sees the documents which the index has now.
    pub fn new(scope: Scope<'_>) -> Job {
        let keeps = match (&scope.request.query.nearest, &scope.request.output) {
            (Some(nearest), _) => Some(nearest.count),
            (None, Output::Page(page)) => Some(if page.count == 0 { 0 } else { page.offset + page.count }),
            (None, Output::Stages(_)) => None,
        };
        Job {
            matcher: Matcher::new(scope),
            has_candidates: false,
            sweep: Sweep::default(),
            candidates: RoaringBitmap::new(),
            next: 0,
            is_exact: false,
            keeps,
            hits: BinaryHeap::new(),
            bytes: 0,
            reported_bytes: 0,
            is_done: false,
            total: 0,
        }
    }

    /// Looks up the words of the query for a step, and further ones as long as `goes_on` says so. In the end it returns
    /// what scores need to know of this core.
    ///
    /// # Errors
    /// The words stand for too many terms.
    pub fn prepare(
        &mut self,
        scope: Scope<'_>,
        goes_on: &mut dyn FnMut() -> bool,
    ) -> Result<Option<Statistics>> {
        Pace::run(goes_on, |pace| self.matcher.statistics(scope, pace))
    }

    /// Whether a candidate is a result.
    #[inline]
    fn accepts(&self, scope: Scope<'_>, id: DocId) -> bool {
        self.is_exact
            || self.matcher.matches(scope, id)
                && scope.filter.is_none_or(|may_read| may_read(scope.index.doc(id).key()))
    }

    /// Whether it has visited all candidates.
    pub fn is_done(&self) -> bool {
        self.is_done
    }

    /// Does a step, and further ones as long as `goes_on` says so. `statistics` are those of all cores.
    ///
    /// # Errors
    /// The results take too much memory.
    pub fn run(
        &mut self,
        scope: Scope<'_>,
        statistics: &Statistics,
        goes_on: &mut dyn FnMut() -> bool,
    ) -> Result<()> {
        if !self.is_done {
            Pace::run(goes_on, |pace| {
                self.find_candidates(scope, pace)?;
                match &scope.request.query.nearest {
                    Some(nearest) => self.visit_nearest(scope, statistics, nearest, pace),
                    None => self.visit_candidates(scope, statistics, pace),
                }
            })?;
        }
        if let Some(keeps @ 1..=LOADED_LATE_MAX) = self.keeps {
            let mut hits = std::mem::take(&mut self.hits).into_vec();
            if self.is_done {
                scope.request.leaders.sift(&mut hits, keeps);
            }
            hits.iter_mut().try_for_each(|hit| self.load(scope, hit))?;
            self.hits = hits.into();
        }
        Ok(())
    }

    fn find_candidates(&mut self, scope: Scope<'_>, pace: &mut Pace<'_>) -> Step {
        self.matcher.resume(scope, pace)?;
        let are_new = !self.has_candidates;
        if are_new {
            (self.candidates, self.has_candidates) = (self.matcher.candidates(scope, pace)?, true);
        }
        self.is_exact = self.matcher.is_exact(scope) && scope.filter.is_none();
        if are_new && self.keeps == Some(0) && self.is_exact && scope.request.query.nearest.is_none() {
            self.total = std::mem::take(&mut self.candidates).len();
        }
        Ok(())
    }

    fn visit_candidates(&mut self, scope: Scope<'_>, statistics: &Statistics, pace: &mut Pace<'_>) -> Step {
        let (mut ids, end) = (Vec::with_capacity(STEP), self.candidates.max());
        loop {
            ids.clear();
            let last =
                self.matcher.score_ahead(Formula { scope, statistics }, &self.candidates, self.next, pace)?;
            for id in
                self.candidates.range(self.next..).take(base::probe::limit(scope.distances_a_step(STEP), 2))
            {
                ids.push(id);
                self.next = id + 1;
                if id >= last || self.matcher.is_single(scope, id) {
                    break;
                }
            }
            self.is_done = end.is_none_or(|end| end < self.next);
            ids.retain(|id| self.accepts(scope, *id));
            self.visit(scope, statistics, &ids)?;
            if self.is_done {
                return Ok(());
            } else if self.keeps.is_none() && self.bytes > BATCH_BYTES {
                return Err(Stop::Paused);
            }
            pace.end_step()?;
        }
    }

    fn load(&mut self, scope: Scope<'_>, hit: &mut Hit) -> Result<()> {
        self.bytes += scope.load(hit)?;
        let (more, mut everywhere) = (self.bytes.saturating_sub(self.reported_bytes), self.bytes);
        if more > BATCH_BYTES {
            everywhere = scope.request.kept_bytes.fetch_add(more, Relaxed) + more;
            self.reported_bytes = self.bytes;
        }
        scope.request.check_bytes(self.bytes, everywhere)
    }

    /// The hit that a new one must beat, if it has as many as it keeps.
    #[inline]
    fn worst(&self) -> Option<&Hit> {
        self.hits.peek().filter(|_| Some(self.hits.len()) == self.keeps)
    }

    fn visit(&mut self, scope: Scope<'_>, statistics: &Statistics, ids: &[DocId]) -> Result<()> {
        self.total += ids.len() as u64;
        if self.keeps == Some(0) {
            return Ok(());
        }
        // Most documents lose by their score alone, and their keys need not be read.
        let is_by_score =
            matches!(&scope.request.output, Output::Page(page) if page.order.is_none() && page.is_descending);
        let least = self.worst().filter(|_| is_by_score).map_or(f64::NEG_INFINITY, |worst| worst.score);
        let mut good = Vec::new();
        for id in ids {
            let score = self.matcher.score(scope, statistics, *id);
            if score.partial_cmp(&least) != Some(Ordering::Less) {
                let key = scope.index.doc(*id).key();
                base::prefetch::read(key.as_ptr());
                good.reserve(ids.len() - good.len());
                good.push((*id, score, key));
            }
        }
        for (id, score, key) in good {
            let is_better = |worst: &Hit| worst.score > score || worst.score == score && *worst.key < *key;
            if !(is_by_score && self.worst().is_some_and(is_better) || self.is_too_far(scope, id)) {
                self.offer(scope, id, scope.rank(id, score), score)?;
            }
        }
        Ok(())
    }

    #[inline]
    fn offer(&mut self, scope: Scope<'_>, id: DocId, rank: Rank, score: f64) -> Result<()> {
        if let Some(worst) = self.worst() {
            let by_key = || scope.index.doc(id).key().cmp(&worst.key);
            if rank.0.order(&worst.rank.0, rank.1).then_with(by_key).is_ge() {
                return Ok(());
            }
            self.bytes = self.bytes.saturating_sub(row_bytes(&worst.row));
            self.hits.pop();
        }
        let key = scope.index.doc(id).key().into();
        let mut hit = Hit { rank, later_rank: None, key, score, row: Row::new(), unloaded: Some(id) };
        if self.keeps.is_none_or(|keeps| keeps > LOADED_LATE_MAX) {
            self.load(scope, &mut hit)?;
        }
        self.hits.push(hit);
        Ok(())
    }

    /// Frees a hit with each step.
    pub(crate) fn into_remains(self) -> impl Iterator<Item = ()> {
        self.hits.into_iter().map(drop)
    }

    /// The hits that cannot be displaced any more on this core.
    pub(crate) fn take_hits(&mut self) -> Vec<Hit> {
        if self.keeps.is_some() && !self.is_done {
            return Vec::new();
        }
        self.bytes = 0;
        std::mem::take(&mut self.hits).into_vec()
    }
}
