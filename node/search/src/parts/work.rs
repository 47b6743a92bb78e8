//! What one core does with its index for a [`Task`], in steps between which its keys may change.

use base::Slot;
use store::Keyspace;

use super::{BATCH, Found, Order, Report, Step, Task};
use crate::index::{Doc, DocId, TagCursor};
use crate::job::Hit;
use crate::{Index, Indexes, Job, KeyFilter, Result, Scope, Statistics, Summary};

/// The number of documents in a step of FT.INFO or of a deletion.
const STEP: usize = 16;

/// What a core searches. Except for [`Task::Describe`], the index must agree with the keys.
#[derive(Clone, Copy)]
pub struct View<'a> {
    /// All its indexes.
    pub indexes: &'a Indexes,
    /// That of the task.
    pub index: &'a Index,
    /// Its keys.
    pub keys: &'a Keyspace,
    /// The number of slots of the core.
    pub slots: usize,
    /// Unix time in ms.
    pub now_ms: u64,
    /// Whether a key counts; `None` if all do.
    pub filter: Option<KeyFilter<'a>>,
    /// The user may read only some keys, so nothing may tell of the others.
    pub is_restricted: bool,
}

/// How far a core is with its part.
#[derive(Default)]
pub struct Work {
    job: Option<Job>,
    statistics: Statistics,
    /// Those that are not reported yet.
    hits: Vec<Hit>,
    tags: TagCursor,
    summary: Option<Summary>,
    next_document: DocId,
}

impl Work {
    /// Does a step of [`Step::Count`] or [`Step::Find`], and further ones as long as `goes_on` says so. Returns the report
    /// when it is ready.
    ///
    /// # Errors
    /// The task does not fit the index, or needs too much memory.
    pub fn run(
        &mut self,
        task: &Task,
        order: &mut Order,
        view: View<'_>,
        goes_on: &mut dyn FnMut() -> bool,
    ) -> Result<Option<Report>> {
        match task {
            Task::Find(request) => self.find(order, Scope { request, view }, goes_on),
            Task::Tags(field) => {
                let (mut tags, mut run) = (Vec::new(), Vec::new());
                let has_more = !view.index.next_tags(field, &mut self.tags, view.filter, &mut tags)?;
                tags.sort_unstable();
                tags.into_iter().for_each(|tag| Found::of_tag(tag).put(&mut run));
                Ok(Some(Report { has_more, runs: vec![run], ..Report::default() }))
            }
            Task::Describe => Ok(self.describe(view, goes_on)),
            Task::Delete => Ok(Some(Report::default())),
        }
    }

    /// Frees a hit with each step.
    pub fn take_remains(&mut self) -> impl Iterator<Item = ()> + use<> {
        let kept = self.job.take().map(Job::into_remains);
        std::mem::take(&mut self.hits).into_iter().map(drop).chain(kept.into_iter().flatten())
    }

    fn find(
        &mut self,
        order: &mut Order,
        scope: Scope<'_>,
        goes_on: &mut dyn FnMut() -> bool,
    ) -> Result<Option<Report>> {
        let job = self.job.get_or_insert_with(|| Job::new(scope));
        if order.step == Step::Count {
            return Ok(job
                .prepare(scope, goes_on)?
                .map(|own| Report { statistics: Some(own), ..Report::default() }));
        }
        order.statistics.take().into_iter().for_each(|statistics| self.statistics = statistics);
        if scope.request.scorer.is_some() {
            // They may come from another process.
            self.statistics.having.resize(scope.request.query.words.len(), 0);
        }
        if self.hits.is_empty() {
            job.run(scope, &self.statistics, goes_on)?;
            self.hits = job.take_hits();
            if self.hits.is_empty() && !job.is_done() {
                return Ok(None);
            }
        }
        // Each batch is sorted by itself, so no sort takes long.
        let (start, mut run) = (self.hits.len().saturating_sub(base::probe::limit(BATCH.0, 2)), Vec::new());
        self.hits[start..].sort_unstable_by(|one, other| other.cmp(one));
        run.reserve((self.hits.len() - start) * 64);
        while self.hits.len() > start && run.len() < BATCH.1 {
            self.hits.pop().into_iter().for_each(|hit| Found::of_hit(hit).put(&mut run));
        }
        let (has_more, total) = (!job.is_done() || !self.hits.is_empty(), std::mem::take(&mut job.total));
        Ok(Some(Report { has_more, total, runs: vec![run], ..Report::default() }))
    }

    fn describe(&mut self, view: View<'_>, goes_on: &mut dyn FnMut() -> bool) -> Option<Report> {
        let mut summary = self.summary.take().unwrap_or_else(|| Summary::of(view));
        while view.filter.is_some() && self.visit_documents(view, |doc| summary.count(doc)) {
            if !goes_on() {
                self.summary = Some(summary);
                return None;
            }
        }
        Some(Report { summary: Some(summary), ..Report::default() })
    }

    /// For [`Task::Delete`]: the next few keys; `None` at the end.
    pub fn next_keys(&mut self, view: View<'_>) -> Option<Vec<(Slot, Vec<u8>)>> {
        let mut keys = Vec::new();
        self.visit_documents(view, |doc| keys.push((doc.slot(), doc.key().to_vec()))).then_some(keys)
    }

    /// Returns false if none are left.
    fn visit_documents(&mut self, view: View<'_>, mut visit: impl FnMut(&Doc)) -> bool {
        let first = self.next_document;
        for id in view.index.all.range(first..).take(base::probe::limit(STEP, 2)) {
            self.next_document = id + 1;
            let doc = view.index.doc(id);
            if !view.index.gone.contains(id) && view.filter.is_none_or(|counts| counts(doc.key())) {
                visit(doc);
            }
        }
        self.next_document > first
    }
}
