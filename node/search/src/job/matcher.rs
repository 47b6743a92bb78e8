//! Which documents match a query, and how well.
//!
//! The sets and scores that are made over several steps are right for the documents that have not changed since the job
//! began. Each of the others is judged alone, so no work is repeated after a write.

use roaring::RoaringBitmap;

use super::Scope;
use super::expand::Expansions;
use super::pace::{Pace, Step};
use super::score::{Batch, Census, Formula, Statistics};
use super::select::{Frame, Plan, Selector};
use super::single::{Glossary, Single, has_value};
use crate::index::DocId;
use crate::request::Scorer;

/// Up to this number of forms, seeking a document in the postings of each is faster than reading its terms.
const FEW_FORMS: usize = 64;

pub(super) struct Matcher {
    /// The version of the index when the job began.
    version: u64,
    /// Documents may have different scores.
    is_scored: bool,
    expansions: Expansions,
    census: Census,
    root: Frame,
    /// What the selection has found, and from where on changed documents are still to be added.
    selected: Option<(RoaringBitmap, Option<DocId>)>,
    plan: Plan,
    glossary: Glossary,
    batch: Batch,
}

impl Matcher {
    pub(super) fn new(scope: Scope<'_>) -> Matcher {
        let request = scope.request;
        Matcher {
            version: scope.index.version,
            is_scored: request.scorer.is_some_and(|scorer| scorer != Scorer::Constant)
                && request.query.has_scores(),
            expansions: Expansions::new(scope),
            census: Census::default(),
            root: Frame::default(),
            selected: None,
            plan: Plan::default(),
            glossary: Glossary::default(),
            batch: Batch::default(),
        }
    }

    pub(super) fn statistics(&mut self, scope: Scope<'_>, pace: &mut Pace<'_>) -> Step<Statistics> {
        self.expansions.complete(scope, pace)?;
        self.census.take(scope, &self.expansions, pace)
    }

    /// Must come first after each pause, for all that follows here.
    pub(super) fn resume(&mut self, scope: Scope<'_>, pace: &mut Pace<'_>) -> Step {
        self.expansions.complete(scope, pace)?;
        if scope.index.version != self.version || self.is_scored && self.expansions.form_count > FEW_FORMS {
            self.glossary.complete(scope, pace)?;
        }
        Ok(())
    }

    /// All documents that match, and perhaps others.
    pub(super) fn candidates(&mut self, scope: Scope<'_>, pace: &mut Pace<'_>) -> Step<RoaringBitmap> {
        let (docs, next) = match &mut self.selected {
            Some(selected) => selected,
            none => {
                let mut selector =
                    Selector { scope, expansions: &self.expansions, plan: &mut self.plan, pace };
                // KNN scores only the nearest.
                let docs = selector
                    .select(&mut self.root, self.is_scored && scope.request.query.nearest.is_none())?;
                self.root = Frame::default();
                none.insert((docs, Some(0)))
            }
        };
        // Such a document may have matched all the time, but never by the part of the query that was being read.
        while let Some(from) = *next {
            *next = scope.index.add_changed(self.version, from, docs);
            pace.spend(300)?;
        }
        Ok(std::mem::take(docs))
    }

    /// Whether all candidates match.
    pub(super) fn is_exact(&self, scope: Scope<'_>) -> bool {
        scope.index.version == self.version && self.plan.deferred.is_empty()
    }

    /// Whether a document must be judged alone, which takes as long as many others.
    #[inline]
    pub(super) fn is_single(&self, scope: Scope<'_>, id: DocId) -> bool {
        // A new one may have been visited already, under its earlier number.
        self.has_changed(scope, id) && scope.index.find_doc(id).is_some_and(|doc| doc.added <= self.version)
    }

    #[inline]
    fn has_changed(&self, scope: Scope<'_>, id: DocId) -> bool {
        scope.index.has_changed(id, self.version)
    }

    /// Whether a candidate matches.
    #[inline]
    pub(super) fn matches(&self, scope: Scope<'_>, id: DocId) -> bool {
        if !self.has_changed(scope, id) {
            return self.plan.deferred.iter().all(|node| has_value(scope, node, id));
        }
        self.is_single(scope, id) && self.judge(scope, &Statistics::default(), id).is_some()
    }

    /// Scores some candidates from `from` on. Returns the last for which [`Matcher::score`] is fast now.
    pub(super) fn score_ahead(
        &mut self,
        formula: Formula<'_>,
        candidates: &RoaringBitmap,
        from: DocId,
        pace: &mut Pace<'_>,
    ) -> Step<DocId> {
        if !self.plan.addends.is_empty() && self.batch.last().is_none_or(|last| last < from) {
            self.batch = Batch::new(formula, candidates.range(from..), pace);
        }
        self.batch.complete(formula, &self.expansions, &mut self.plan.addends, pace)?;
        Ok(self.batch.last().unwrap_or(DocId::MAX))
    }

    /// The score of a document that matches.
    #[inline]
    pub(super) fn score(&self, scope: Scope<'_>, statistics: &Statistics, id: DocId) -> f64 {
        let factor = scope.request.scorer.map_or(0.0, |_| scope.request.definition.score);
        let known = match self.is_scored {
            false => return factor,
            true if self.has_changed(scope, id) || scope.request.query.nearest.is_some() => None,
            true if self.plan.addends.is_empty() => Some(0.0),
            true => self.batch.score(id),
        };
        factor * known.or_else(|| self.judge(scope, statistics, id)).unwrap_or(0.0)
    }

    fn judge(&self, scope: Scope<'_>, statistics: &Statistics, id: DocId) -> Option<f64> {
        let forms = if self.expansions.form_count > FEW_FORMS || self.has_changed(scope, id) {
            self.glossary.forms_in(scope, id)
        } else {
            let words = self.expansions.words.iter().enumerate();
            words.flat_map(|(at, word)| word.forms.iter().map(move |form| (at, *form))).collect()
        };
        Single::new(Formula { scope, statistics }, &self.expansions, id, forms)
            .score(&scope.request.query.root)
    }
}
