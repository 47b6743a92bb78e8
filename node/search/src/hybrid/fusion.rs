//! Makes the reply of FT.HYBRID from the results of its two searches. It can pause after any document.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use json::Budget;
use resp::Reply;

use super::{DISTANCE, Hybrid, Method, SIDES, Score, vector_options};
use crate::aggregate::{Pipeline, Stage};
use crate::results::write_fields;
use crate::scalar::{Row, Scalar};
use crate::schema::Metric;
use crate::text::Bytes;
use crate::{Command, Result, Results};

/// A document that one of the searches has found, or both.
struct Candidate {
    row: Row,
    /// For each [`Score`].
    scores: [Option<f64>; 3],
}

/// The work of one FT.HYBRID on the core of its client. Documents move through its collections in their order here.
pub struct Fusion {
    field: Bytes,
    method: Method,
    names: Vec<(Bytes, Score)>,
    stages: Vec<Stage>,
    maxmemory: usize,
    /// The number of documents that it has taken from each search.
    taken: [u32; 2],
    by_key: BTreeMap<Bytes, Candidate>,
    by_score: BTreeMap<(Reverse<Scalar>, Bytes), Candidate>,
    /// `None` once the reply has begun.
    pipeline: Option<Pipeline>,
    unwritten: std::vec::IntoIter<Row>,
}

impl Fusion {
    /// Parses a whole FT.HYBRID. Also returns the two searches that it needs.
    ///
    /// # Errors
    /// It is malformed, or asks for something that is not supported.
    pub fn parse(command: &[&[u8]], maxmemory: usize) -> Result<(Fusion, Vec<Command>)> {
        let Hybrid { field, method, scores, plan, .. } = Hybrid::parse(command, &Budget::for_parsing())?;
        let fusion = Fusion {
            field: field.into(),
            method,
            names: scores.into_iter().map(|(name, score)| (name.into(), score)).collect(),
            pipeline: Some(Pipeline::new(&plan.stages)),
            stages: plan.stages,
            maxmemory,
            taken: [0; 2],
            by_key: BTreeMap::new(),
            by_score: BTreeMap::new(),
            unwritten: Vec::new().into_iter(),
        };
        let search = |side: &[u8]| [side].iter().chain(&command[1..]).map(|word| word.to_vec()).collect();
        Ok((fusion, SIDES.map(search).into()))
    }

    /// Works on the reply as long as `goes_on` says so. Returns whether it is complete.
    ///
    /// # Errors
    /// A step fails, or needs too much memory.
    pub fn write(
        &mut self,
        results: &mut [Results],
        elapsed_ms: f64,
        reply: &mut Reply,
        goes_on: &mut dyn FnMut() -> bool,
    ) -> Result<bool> {
        let metric = vector_options(&results[Score::Vector as usize].definition, &self.field)?.metric;
        while self.take_hit(results, metric) || self.step(reply)? {
            if !goes_on() {
                return Ok(false);
            }
        }
        reply.simple("warnings");
        reply.array(0);
        reply.simple("execution_time");
        reply.double(elapsed_ms);
        Ok(true)
    }

    /// Returns false if there is none left.
    fn take_hit(&mut self, results: &mut [Results], metric: Metric) -> bool {
        let next =
            results.iter_mut().enumerate().find_map(|(side, found)| Some((side, found.next_document()?)));
        let Some((side, (key, mut score, mut row))) = next else { return false };
        if side == Score::Vector as usize {
            let at = row.iter().position(|(name, _)| **name == *DISTANCE.as_bytes());
            score = at.and_then(|at| row.remove(at).1.number()).map_or(0.0, |distance| match metric {
                Metric::L2 => 1.0 / (1.0 + distance),
                Metric::InnerProduct | Metric::Cosine => 1.0 - distance / 2.0,
            });
        }
        self.taken[side] += 1;
        let scores = &mut self.by_key.entry(key).or_insert(Candidate { row, scores: [None; 3] }).scores;
        scores[side] = Some(score);
        *scores[Score::Combined as usize].get_or_insert(0.0) += match self.method {
            Method::Ranks(constant) => 1.0 / (constant + f64::from(self.taken[side])),
            Method::Linear(factors) => factors[side] * score,
        };
        true
    }

    /// Moves one document on. Returns false if all are written.
    fn step(&mut self, reply: &mut Reply) -> Result<bool> {
        let Some(pipeline) = &mut self.pipeline else {
            return Ok(self.unwritten.next().inspect(|row| write_fields(row, reply)).is_some());
        };
        if let Some((key, candidate)) = self.by_key.pop_first() {
            let score = candidate.scores[Score::Combined as usize].map_or(Scalar::Null, Scalar::Number);
            self.by_score.insert((Reverse(score), key), candidate);
            return Ok(true);
        }
        if let Some((_, Candidate { mut row, scores })) = self.by_score.pop_first() {
            row.retain(|(own, _)| self.names.iter().all(|(name, _)| name != own));
            row.extend(
                self.names.iter().filter_map(|(name, score)| {
                    Some((name.clone(), Scalar::Number(scores[*score as usize]?)))
                }),
            );
            pipeline.waiting.push_back(row);
        }
        if pipeline.work(self.maxmemory, &self.stages, self.by_score.is_empty(), &mut || false)? {
            let (total, rows) = self.pipeline.take().map(Pipeline::finish).unwrap_or_default();
            reply.map(4);
            reply.simple("total_results");
            reply.integer(total as i64);
            reply.simple("results");
            reply.array(rows.len());
            self.unwritten = rows.into_iter();
        }
        Ok(true)
    }
}
