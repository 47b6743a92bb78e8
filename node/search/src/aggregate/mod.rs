//! The steps of FT.AGGREGATE. The cores load the rows, and the client's core passes each through the steps as it comes.
//!
//! - This file: parses the steps. `pipeline` runs them.
//! - `expression`: APPLY and FILTER. `calendar`: their dates. `reduce`: REDUCE.
//! - `pages`: the rows of a cursor.

mod calendar;
mod expression;
mod pages;
mod pipeline;
mod reduce;

use std::collections::BTreeSet;

pub(crate) use expression::Expression;
use json::Budget;
pub use pages::{PackedRows, Paging};
pub(crate) use pipeline::Pipeline;
use reduce::Reducer;

use crate::document::Form;
use crate::request::{Loads, Names, Origin, Output, RESULTS_MAX, check_loads, limit};
use crate::scalar::{Row, Scalar};
use crate::text::Bytes;
use crate::words::Words;
use crate::{Result, shown};

/// The most steps, and the most reducers or keys of one.
const STAGES_MAX: usize = 1024;

pub(crate) enum Stage {
    Apply(Expression, Bytes),
    Filter(Expression),
    Group(Vec<Bytes>, Vec<Reducer>),
    /// SORTBY and LIMIT. Each key says whether it descends.
    Arrange {
        keys: Vec<(Bytes, bool)>,
        offset: usize,
        count: Option<usize>,
    },
}

impl Stage {
    /// The names that it reads.
    pub(crate) fn inputs(&self) -> Vec<&Bytes> {
        match self {
            Stage::Apply(expression, _) | Stage::Filter(expression) => expression.properties.iter().collect(),
            Stage::Group(keys, reducers) => {
                keys.iter().chain(reducers.iter().flat_map(Reducer::properties)).collect()
            }
            Stage::Arrange { keys, .. } => keys.iter().map(|(name, _)| name).collect(),
        }
    }
}

/// The value with this name; null if there is none.
fn value_of<'a>(row: &'a Row, name: &[u8]) -> &'a Scalar {
    row.iter().find(|(own, _)| **own == *name).map_or(&Scalar::Null, |(_, value)| value)
}

/// A name after `@`.
fn property(word: &[u8]) -> Bytes {
    word.strip_prefix(b"@").unwrap_or(word).into()
}

/// The options of FT.AGGREGATE that are read so far.
#[derive(Default)]
pub(crate) struct Plan<'a> {
    pub(crate) loads: Vec<(&'a [u8], &'a [u8])>,
    pub(crate) loads_everything: bool,
    adds_scores: bool,
    /// The names of values that FT.HYBRID adds to the rows.
    pub(crate) given: Vec<&'a [u8]>,
    pub(crate) stages: Vec<Stage>,
    pub(crate) paging: Option<Paging>,
}

impl<'a> Plan<'a> {
    /// Returns false if it is no option of FT.AGGREGATE.
    pub(crate) fn parse(&mut self, option: &str, words: &mut Words<'a>, budget: &Budget) -> Result<bool> {
        match option {
            "LOAD" if self.stages.iter().any(|stage| matches!(stage, Stage::Group(..))) => {
                return Err(error!("LOAD cannot be applied after projectors or reducers"));
            }
            "LOAD" if words.take("*") => self.loads_everything = true,
            "LOAD" => self.loads.extend(Names::list(words.counted(option)?)?),
            "WITHCURSOR" => self.paging = Some(Paging::parse(words)?),
            "ADDSCORES" => self.adds_scores = true,
            "FILTER" => self.stages.push(Stage::Filter(Expression::parse(words.next(option)?, budget)?)),
            "APPLY" => {
                let text = words.next(option)?;
                let name = if words.take("AS") { words.next("AS")? } else { text };
                self.stages.push(Stage::Apply(Expression::parse(text, budget)?, name.into()));
            }
            "GROUPBY" => {
                let keys = Vec::from_iter(words.counted(option)?.0.iter().map(|word| property(word)));
                let mut reducers = Vec::new();
                while words.take("REDUCE") {
                    reducers.push(Reducer::parse(words)?);
                }
                check_count(keys.len() + reducers.len())?;
                self.stages.push(Stage::Group(keys, reducers));
            }
            "SORTBY" | "LIMIT" => self.arrange(option, words)?,
            _ => return Ok(false),
        }
        check_loads(self.loads.len())?;
        check_count(self.stages.len()).map(|()| true)
    }

    /// The place of the step for SORTBY and LIMIT after the last GROUPBY. It is added if there is none.
    pub(crate) fn arrangement(&mut self) -> usize {
        let last =
            self.stages.iter().rposition(|stage| matches!(stage, Stage::Group(..) | Stage::Arrange { .. }));
        last.filter(|at| matches!(self.stages[*at], Stage::Arrange { .. })).unwrap_or_else(|| {
            self.stages.push(Stage::Arrange { keys: Vec::new(), offset: 0, count: None });
            self.stages.len() - 1
        })
    }

    /// As in Redis, all SORTBY and LIMIT between two GROUPBY are one step, at the place of the first.
    fn arrange(&mut self, option: &str, words: &mut Words<'a>) -> Result<()> {
        let at = self.arrangement();
        let Stage::Arrange { keys, offset, count } = &mut self.stages[at] else {
            unreachable!("it was just found")
        };
        if option == "LIMIT" {
            return limit(words).map(|(first, most)| (*offset, *count) = (first, Some(most)));
        }
        if !keys.is_empty() {
            return Err(error!(
                "Multiple SORTBY steps are not allowed. Sort multiple fields in a single step"
            ));
        }
        let list = &mut words.counted(option)?;
        while !list.is_empty() {
            keys.push((property(list.next(option)?), !list.take("ASC") && list.take("DESC")));
        }
        if words.take("MAX") {
            *count = Some(words.bounded("MAX", 0, RESULTS_MAX)?).filter(|most| *most > 0);
        }
        check_count(keys.len())
    }

    /// Checks the names that the steps use. A field of the schema is loaded even if LOAD does not name it.
    pub(crate) fn finish(self, names: &Names<'_>) -> Result<(Loads, Output)> {
        let mut loads = Loads {
            named: names.distances().collect(),
            everything: self.loads_everything.then(|| names.form(Form::Stored)),
        };
        loads.named.extend(self.adds_scores.then(|| (b"__score"[..].into(), Origin::Score)));
        let mut known = BTreeSet::from_iter(loads.named.iter().map(|(name, _)| name.clone()));
        known.extend(self.given.iter().copied().map(Bytes::from));
        for (identifier, name) in self.loads.into_iter().filter(|(_, name)| known.insert(Bytes::from(*name)))
        {
            loads.named.extend(names.origin(identifier, true)?.map(|origin| (name.into(), origin)));
        }
        let mut is_grouped = false;
        for stage in &self.stages {
            for name in stage.inputs().into_iter().filter(|name| known.insert((*name).clone())) {
                match names.implied(name)?.filter(|_| !is_grouped) {
                    Some(origin) => loads.named.push((name.clone(), origin)),
                    None if self.loads_everything && !is_grouped => {}
                    None => return Err(error!("Property `{}` not loaded nor in pipeline", shown(name))),
                }
            }
            match stage {
                Stage::Apply(_, name) => _ = known.insert(name.clone()),
                Stage::Group(keys, reducers) => {
                    known =
                        keys.iter().chain(reducers.iter().map(|reducer| &reducer.name)).cloned().collect();
                    is_grouped = true;
                }
                Stage::Filter(_) | Stage::Arrange { .. } => {}
            }
        }
        Ok((loads, Output::Stages(self.stages)))
    }
}

fn check_count(count: usize) -> Result<()> {
    if count <= STAGES_MAX {
        Ok(())
    } else {
        Err(error!("ERR at most {STAGES_MAX} steps, keys and reducers are possible"))
    }
}
