//! Merges what the jobs of all cores find, and writes the reply of FT.SEARCH or FT.AGGREGATE.

use resp::{Proto, Reply};

use crate::Result;
use crate::aggregate::Pipeline;
use crate::job::{Hit, Job};
use crate::request::{Output, Page, Request};
use crate::scalar::Row;

/// The results of one search so far.
pub struct Results {
    hits: Vec<Hit>,
    total: u64,
    pipeline: Pipeline,
}

impl Results {
    /// None yet.
    pub fn new(request: &Request) -> Results {
        let stages = if let Output::Stages(stages) = &request.output { &stages[..] } else { &[] };
        Results { hits: Vec::new(), total: 0, pipeline: Pipeline::new(stages) }
    }

    /// Takes what a job has found since the last call.
    pub fn take_from(&mut self, job: &mut Job) {
        self.total += std::mem::take(&mut job.total);
        self.hits.append(&mut job.take_hits());
    }

    /// Whether [`Results::work`] has paused. The jobs should wait then, so that their rows do not pile up.
    pub fn is_behind(&self) -> bool {
        !self.pipeline.waiting.is_empty()
    }

    /// Works on what it has taken, as long as `goes_on` says so. It `has_all` if all jobs are done. Returns whether the reply
    /// can be written.
    ///
    /// # Errors
    /// A step of FT.AGGREGATE fails, or needs too much memory.
    pub fn work(
        &mut self,
        request: &Request,
        has_all: bool,
        goes_on: &mut dyn FnMut() -> bool,
    ) -> Result<bool> {
        if !has_all && (request.query.nearest.is_some() || matches!(request.output, Output::Page(_))) {
            return Ok(false);
        }
        self.hits.sort_unstable();
        if let Some(nearest) = &request.query.nearest {
            self.hits.truncate(nearest.count);
            self.total = self.hits.len() as u64;
        }
        let Output::Stages(stages) = &request.output else { return Ok(true) };
        self.pipeline.waiting.extend(self.hits.drain(..).map(|hit| hit.row));
        self.pipeline.work(request, stages, has_all, goes_on)
    }

    /// Writes the reply, when the work is done.
    pub fn write(self, request: &Request, reply: &mut Reply) {
        if let Output::Page(page) = &request.output {
            return self.write_page(page, reply);
        }
        let (total, rows) = self.pipeline.finish();
        write_all(reply, total, &rows, 1, |row, reply| {
            if reply.proto == Proto::Resp3 {
                reply.map(2);
            }
            write_content(Some(row), reply);
        });
    }

    fn write_page(mut self, page: &Page, reply: &mut Reply) {
        if self.hits.first().is_some_and(|hit| hit.later_rank.is_some()) {
            for hit in &mut self.hits {
                hit.later_rank.take().into_iter().for_each(|rank| hit.rank = rank);
            }
            self.hits.sort_unstable();
        }
        let shown = Vec::from_iter(self.hits.iter().skip(page.offset).take(page.count));
        let width = 1 + usize::from(page.shows_scores) + usize::from(page.has_content);
        write_all(reply, self.total, &shown, width, |hit, reply| {
            if reply.proto == Proto::Resp3 {
                reply.map(width + 1);
            }
            label("id", reply);
            reply.bulk(&hit.key);
            if page.shows_scores {
                label("score", reply);
                reply.double(hit.score);
            }
            write_content(page.has_content.then_some(&hit.row), reply);
        });
    }
}

/// The name of an entry of a map, which RESP2 leaves out.
fn label(name: &str, reply: &mut Reply) {
    if reply.proto == Proto::Resp3 {
        reply.simple(name);
    }
}

/// In RESP2 each result is `width` elements of one array.
fn write_all<T>(reply: &mut Reply, total: u64, results: &[T], width: usize, write: impl Fn(&T, &mut Reply)) {
    if reply.proto != Proto::Resp3 {
        reply.array(1 + width * results.len());
        reply.integer(total as i64);
        return results.iter().for_each(|result| write(result, reply));
    }
    reply.map(5);
    reply.simple("attributes");
    reply.array(0);
    reply.simple("total_results");
    reply.integer(total as i64);
    ["format", "STRING", "results"].into_iter().for_each(|word| reply.simple(word));
    reply.array(results.len());
    results.iter().for_each(|result| write(result, reply));
    reply.simple("warning");
    reply.array(0);
}

fn write_content(row: Option<&Row>, reply: &mut Reply) {
    if let Some(row) = row {
        label("extra_attributes", reply);
        reply.map(row.len());
        for (name, value) in row {
            reply.bulk(name);
            value.write(reply);
        }
    }
    if reply.proto == Proto::Resp3 {
        reply.simple("values");
        reply.array(0);
    }
}
