//! Merges runs of hits. A hit stays encoded until it is the best one left, so the losers cost almost nothing.

use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;

use super::wire::{put_with_len, take_bytes};
use super::{BATCH, Report, Task, Wire};
use crate::job::{Hit, Rank};
use crate::scalar::{Row, Scalar};
use crate::text::Bytes;
use crate::{Error, Result};

/// A hit, or a tag. In a heap, the best one is at the top.
pub(crate) struct Found<T = Content> {
    pub(crate) rank: Rank,
    pub(crate) key: Bytes,
    pub(crate) content: T,
}

/// [`Hit::later_rank`], the score and the row.
pub(crate) type Content = (Option<Rank>, f64, Row);

impl<T> Ord for Found<T> {
    fn cmp(&self, other: &Found<T>) -> Ordering {
        other.rank.0.order(&self.rank.0, self.rank.1).then_with(|| other.key.cmp(&self.key))
    }
}

impl<T> PartialOrd for Found<T> {
    fn partial_cmp(&self, other: &Found<T>) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<T> PartialEq for Found<T> {
    fn eq(&self, other: &Found<T>) -> bool {
        self.cmp(other).is_eq()
    }
}

impl<T> Eq for Found<T> {}

impl Found {
    pub(super) fn of_hit(hit: Hit) -> Found {
        Found { rank: hit.rank, key: hit.key, content: (hit.later_rank, hit.score, hit.row) }
    }

    pub(super) fn of_tag(tag: Vec<u8>) -> Found {
        Found { rank: Rank(Scalar::Null, false), key: tag.into(), content: Content::default() }
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        self.rank.put(out);
        self.key.put(out);
        put_with_len(out, |out| self.content.put(out));
    }
}

/// The bytes of a run, and where the content of its first hit begins.
type Run = Found<(Vec<u8>, usize)>;

fn malformed() -> Error {
    error!("ERR another node has sent malformed results")
}

/// The run that begins at `start`.
fn run_at(bytes: Vec<u8>, start: usize) -> Result<Run> {
    let rest = &mut &bytes[start..];
    let (rank, key) = Wire::take(rest).ok_or_else(malformed)?;
    let at = bytes.len() - rest.len();
    Ok(Found { rank, key, content: (bytes, at) })
}

/// The hits that parts have reported for [`super::Step::Find`].
pub struct Merge {
    runs: BinaryHeap<Run>,
    /// How many more are needed; `None` if their order does not matter.
    wanted: Option<usize>,
    /// The rest of the reports.
    pub(crate) sum: Report,
}

impl Merge {
    /// None yet.
    pub fn new(task: &Task) -> Merge {
        Merge {
            runs: BinaryHeap::new(),
            wanted: task.keeps(),
            sum: Report { has_more: true, ..Report::default() },
        }
    }

    /// Adds the sum of all reports of a round.
    ///
    /// # Errors
    /// Its hits are malformed.
    pub fn add(&mut self, mut report: Report) -> Result<()> {
        for bytes in report.runs.drain(..).filter(|bytes| !bytes.is_empty()) {
            self.runs.push(run_at(bytes, 0)?);
        }
        self.sum.has_more = false;
        self.sum.add(report);
        Ok(())
    }

    /// Frees a run with each step.
    pub fn take_remains(&mut self) -> impl Iterator<Item = ()> + use<> {
        std::mem::take(&mut self.runs).into_iter().map(drop)
    }

    /// Whether the next hit is not known before another round.
    pub fn needs_round(&self) -> bool {
        self.sum.has_more && (self.wanted.is_some() || self.runs.is_empty())
    }

    fn has_next(&self) -> bool {
        !self.needs_round() && !self.runs.is_empty() && self.wanted != Some(0)
    }

    /// Removes the next hit, and returns what `read` makes of it and its encoded content.
    fn pop<T>(&mut self, read: impl FnOnce(&Run, &[u8]) -> Option<T>) -> Result<Option<Found<T>>> {
        let Some(mut run) = self.has_next().then(|| self.runs.peek_mut()).flatten() else { return Ok(None) };
        self.wanted = self.wanted.map(|wanted| wanted - 1);
        let rest = &mut &run.content.0[run.content.1..];
        let content = take_bytes(rest).and_then(|content| read(&run, content)).ok_or_else(malformed)?;
        let Found { rank, key, .. } = if rest.is_empty() {
            PeekMut::pop(run)
        } else {
            let start = run.content.0.len() - rest.len();
            let next = run_at(std::mem::take(&mut run.content.0), start)?;
            std::mem::replace(&mut *run, next)
        };
        Ok(Some(Found { rank, key, content }))
    }

    /// Removes the next hit, if it is known.
    pub(crate) fn next(&mut self) -> Result<Option<Found>> {
        self.pop(|_, content| Wire::decode(content))
    }

    /// Removes the next hits, as the report of one part.
    ///
    /// # Errors
    /// They are malformed.
    pub fn report(&mut self) -> Result<Report> {
        let mut out = Vec::new();
        while self.has_next() && out.len() < base::probe::limit(BATCH.1, 100) {
            self.pop(|run, content| {
                run.rank.put(&mut out);
                run.key.put(&mut out);
                put_with_len(&mut out, |out| out.extend_from_slice(content));
                Some(())
            })?;
        }
        let has_more = self.sum.has_more;
        let sum = std::mem::replace(&mut self.sum, Report { has_more, ..Report::default() });
        Ok(Report { has_more: has_more || self.has_next(), runs: vec![out], ..sum })
    }
}
