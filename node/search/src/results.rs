//! Makes the results of a command from the hits of all its parts, and writes its reply. Both can pause after any hit.

use std::collections::{BinaryHeap, VecDeque};
use std::sync::Arc;

use resp::{Proto, Reply};

use crate::aggregate::{Paging, Pipeline};
use crate::parts::Found;
use crate::request::Output;
use crate::scalar::Row;
use crate::text::Bytes;
use crate::{Definition, Merge, Result, Summary, Task};

/// The number of hits between two looks at the clock.
const STEP: usize = 16;

/// Takes the hits of a command in their order.
pub struct Collector {
    /// Where the reports go.
    pub merge: Merge,
    /// With KNN: the nearest, by what the reply is ordered by.
    nearest: BinaryHeap<Found>,
    /// The number of hits that have come to the page.
    seen: usize,
    shown: VecDeque<Shown>,
    pipeline: Option<Pipeline>,
}

/// The key, the score and the content of a result.
type Shown = (Bytes, f64, Row);

/// How far [`Collector::work`] has come.
pub enum Collected {
    /// The parts must give more hits.
    NeedsRound,
    /// It must be called again.
    Paused,
    /// It has ended.
    All(Results),
}

impl Collector {
    /// No hits yet.
    pub fn new(task: &Task) -> Collector {
        Collector {
            merge: Merge::new(task),
            nearest: BinaryHeap::new(),
            seen: 0,
            shown: VecDeque::new(),
            pipeline: None,
        }
    }

    /// Does a step, and further ones as long as `goes_on` says so.
    ///
    /// # Errors
    /// A step of FT.AGGREGATE fails or needs too much memory, or hits are malformed.
    pub fn work(
        &mut self,
        task: &Task,
        definition: &Arc<Definition>,
        goes_on: &mut dyn FnMut() -> bool,
    ) -> Result<Collected> {
        loop {
            let (mut has_more, mut steps) = (true, 0..STEP);
            let is_behind = self.pipeline.as_ref().is_some_and(|pipeline| !pipeline.waiting.is_empty());
            while has_more && !is_behind && steps.next().is_some() {
                has_more = self.take_hit(task)?;
            }
            if let Task::Find(request) = task
                && let Output::Stages(stages) = &request.output
            {
                let pipeline = self.pipeline.get_or_insert_with(|| Pipeline::new(stages));
                let has_all = !has_more && !self.merge.needs_round();
                has_more |= !pipeline.work(request.maxmemory, stages, has_all, goes_on)? && has_all;
            }
            match has_more {
                false if self.merge.needs_round() => return Ok(Collected::NeedsRound),
                false => return Ok(Collected::All(self.finish(task, definition))),
                true if !goes_on() => return Ok(Collected::Paused),
                true => {}
            }
        }
    }

    /// Frees a hit or a row with each step.
    pub fn into_remains(mut self) -> impl Iterator<Item = ()> {
        let hits = self.nearest.into_iter().map(drop).chain(self.shown.into_iter().map(drop));
        hits.chain(self.merge.take_remains())
            .chain(self.pipeline.into_iter().flat_map(Pipeline::into_remains))
    }

    /// Returns false if there is none.
    fn take_hit(&mut self, task: &Task) -> Result<bool> {
        let Some(Found { key, content: (later_rank, score, row), .. }) =
            self.merge.next()?.or_else(|| self.nearest.pop())
        else {
            return Ok(false);
        };
        let Task::Find(request) = task else {
            // Several parts may have the same tag.
            if self.shown.back().is_none_or(|last| last.0 != key) {
                self.shown.push_back((key, score, row));
            }
            return Ok(true);
        };
        match (&request.output, later_rank) {
            (Output::Stages(stages), _) => {
                self.pipeline.get_or_insert_with(|| Pipeline::new(stages)).waiting.push_back(row)
            }
            (Output::Page(_), Some(rank)) => {
                self.nearest.push(Found { rank, key, content: (None, score, row) })
            }
            (Output::Page(page), None) => {
                self.seen += 1;
                if self.seen > page.offset && self.shown.len() < page.count {
                    self.shown.push_back((key, score, row));
                }
            }
        }
        Ok(true)
    }

    fn finish(&mut self, task: &Task, definition: &Arc<Definition>) -> Results {
        let (shown, mut total) = (std::mem::take(&mut self.shown), self.merge.sum.total);
        let mut paging = None;
        let body = match task {
            Task::Find(request) => match &request.output {
                Output::Page(page) => {
                    total = if request.query.nearest.is_some() { self.seen as u64 } else { total };
                    Body::Page { shown, shows_scores: page.shows_scores, has_content: page.has_content }
                }
                Output::Stages(_) => {
                    let (count, rows) = self.pipeline.take().map(Pipeline::finish).unwrap_or_default();
                    (total, paging) = (count, request.paging);
                    Body::Rows(rows.into())
                }
            },
            Task::Tags(_) | Task::Delete => Body::Tags(shown),
            Task::Describe => Body::Summary(Box::new(self.merge.sum.summary.take().unwrap_or_default())),
        };
        Results {
            definition: definition.clone(),
            paging,
            cursor_stats: [0; 4],
            total,
            body,
            has_begun: false,
        }
    }
}

/// What a command has found.
pub struct Results {
    /// That of the index.
    pub definition: Arc<Definition>,
    /// The client has asked for a cursor.
    pub paging: Option<Paging>,
    /// For FT.INFO, which needs them from the server.
    pub cursor_stats: [usize; 4],
    /// The number of results before LIMIT.
    pub(crate) total: u64,
    /// What is left to write.
    body: Body,
    has_begun: bool,
}

enum Body {
    Page { shown: VecDeque<Shown>, shows_scores: bool, has_content: bool },
    Rows(VecDeque<Row>),
    Tags(VecDeque<Shown>),
    Summary(Box<Summary>),
}

impl Results {
    /// Frees a result with each step.
    pub fn into_remains(mut self) -> impl Iterator<Item = ()> {
        std::iter::from_fn(move || match &mut self.body {
            Body::Page { shown, .. } | Body::Tags(shown) => shown.pop_front().map(drop),
            Body::Rows(rows) => rows.pop_front().map(drop),
            Body::Summary(_) => None,
        })
    }

    /// Takes the first result of FT.SEARCH.
    pub(crate) fn next_document(&mut self) -> Option<Shown> {
        if let Body::Page { shown, .. } = &mut self.body { shown.pop_front() } else { None }
    }

    /// Takes the first result of FT.AGGREGATE.
    pub(crate) fn next_row(&mut self) -> Option<Row> {
        if let Body::Rows(rows) = &mut self.body { rows.pop_front() } else { None }
    }

    /// Writes more of the reply, as long as `goes_on` says so. Returns whether it is complete.
    pub fn write(&mut self, reply: &mut Reply, goes_on: &mut dyn FnMut() -> bool) -> bool {
        if !std::mem::replace(&mut self.has_begun, true) {
            match &self.body {
                Body::Page { shown, shows_scores, has_content } => {
                    begin_results(reply, self.total, shown.len(), width(*shows_scores, *has_content))
                }
                Body::Rows(rows) => begin_results(reply, self.total, rows.len(), 1),
                Body::Tags(tags) => reply.set(tags.len()),
                Body::Summary(summary) => summary.write(&self.definition, self.cursor_stats, reply),
            }
        }
        while (0..STEP).all(|_| self.body.write_next(reply).is_some()) {
            if !goes_on() {
                return false;
            }
        }
        if matches!(self.body, Body::Page { .. } | Body::Rows(_)) {
            end_results(reply);
        }
        true
    }
}

fn width(shows_scores: bool, has_content: bool) -> usize {
    1 + usize::from(shows_scores) + usize::from(has_content)
}

impl Body {
    fn write_next(&mut self, reply: &mut Reply) -> Option<()> {
        match self {
            Body::Page { shown, shows_scores, has_content } => {
                let (key, score, row) = shown.pop_front()?;
                if reply.proto == Proto::Resp3 {
                    reply.map(width(*shows_scores, *has_content) + 1);
                }
                label("id", reply);
                reply.bulk(&key);
                if *shows_scores {
                    label("score", reply);
                    reply.double(score);
                }
                write_content(has_content.then_some(&row), reply);
            }
            Body::Rows(rows) => write_row(&rows.pop_front()?, reply),
            Body::Tags(tags) => reply.bulk(&tags.pop_front()?.0),
            Body::Summary(..) => return None,
        }
        Some(())
    }
}

/// The name of an entry of a map, which RESP2 leaves out.
fn label(name: &str, reply: &mut Reply) {
    if reply.proto == Proto::Resp3 {
        reply.simple(name);
    }
}

/// In RESP2 each of the `count` results is `width` elements of one array.
pub(crate) fn begin_results(reply: &mut Reply, total: u64, count: usize, width: usize) {
    if reply.proto != Proto::Resp3 {
        reply.array(1 + width * count);
        return reply.integer(total as i64);
    }
    reply.map(5);
    reply.simple("attributes");
    reply.array(0);
    reply.simple("total_results");
    reply.integer(total as i64);
    ["format", "STRING", "results"].into_iter().for_each(|word| reply.simple(word));
    reply.array(count);
}

pub(crate) fn end_results(reply: &mut Reply) {
    if reply.proto == Proto::Resp3 {
        reply.simple("warning");
        reply.array(0);
    }
}

/// A result of FT.AGGREGATE.
pub(crate) fn write_row(row: &Row, reply: &mut Reply) {
    if reply.proto == Proto::Resp3 {
        reply.map(2);
    }
    write_content(Some(row), reply);
}

pub(crate) fn write_fields(row: &Row, reply: &mut Reply) {
    reply.map(row.len());
    for (name, value) in row {
        reply.bulk(name);
        value.write(reply);
    }
}

fn write_content(row: Option<&Row>, reply: &mut Reply) {
    if let Some(row) = row {
        label("extra_attributes", reply);
        write_fields(row, reply);
    }
    if reply.proto == Proto::Resp3 {
        reply.simple("values");
        reply.array(0);
    }
}
