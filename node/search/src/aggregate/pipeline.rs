//! Passes rows through the steps of FT.AGGREGATE.

use std::cmp::Ordering;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};

use json::Budget;

use super::reduce::{Accumulator, Reducer};
use super::{Stage, value_of};
use crate::Result;
use crate::request::Request;
use crate::scalar::{Row, Scalar, row_bytes};
use crate::text::Bytes;

/// The number of rows that SORTBY gives without MAX or LIMIT, as in Redis.
const SORTED_BY_DEFAULT: usize = 10;

/// What a step has collected.
#[derive(Default)]
struct Held {
    groups: BTreeMap<Vec<Scalar>, Vec<Accumulator>>,
    rows: Vec<Row>,
    /// The number of rows that it has got.
    seen: u64,
    bytes: usize,
}

/// The steps may take long for each row, so rows wait here, and the work can pause after any of them.
pub(crate) struct Pipeline {
    /// The state of each step, and last the rows of the reply.
    held: Vec<Held>,
    /// The rows for the step at the index `first`. The steps before it have passed on all that they had.
    pub(crate) waiting: VecDeque<Row>,
    first: usize,
    /// The memory of all rows as they were loaded. What the steps have added earns no further budget.
    loaded_bytes: usize,
    budget: Budget,
    /// The number of rows before LIMIT, if that is not the number of those in the reply.
    total: Option<u64>,
}

/// Keeps the first `count` rows in the order of `keys`.
fn arrange(held: &mut Held, keys: &[(Bytes, bool)], count: usize) {
    held.rows.sort_by(|one, other| {
        let mut orders =
            keys.iter().map(|(name, descends)| value_of(one, name).order(value_of(other, name), *descends));
        orders.find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
    });
    held.rows.truncate(count);
    held.bytes = held.rows.iter().map(row_bytes).sum();
}

/// Adds a row to its group. A row with a list is in the group of each element.
fn group(held: &mut Held, keys: &[Bytes], reducers: &[Reducer], row: &Row, budget: &Budget) -> Result<()> {
    let lists = Vec::from_iter(keys.iter().map(|name| match value_of(row, name) {
        Scalar::List(list) => &list[..],
        value => std::slice::from_ref(value),
    }));
    let count = lists.iter().fold(1_usize, |count, list| count.saturating_mul(list.len()));
    if count > 1 {
        let inputs: usize = reducers
            .iter()
            .flat_map(Reducer::properties)
            .map(|name| row.len() + value_of(row, name).bytes())
            .sum();
        budget.spend(count.saturating_mul(keys.len() + reducers.len() + inputs / 64))?;
    }
    for mut rest in 0..count {
        let (mut group, mut bytes) = (Vec::with_capacity(keys.len()), 0);
        for list in &lists {
            let value = &list[rest % list.len()];
            (rest, bytes) = (rest / list.len(), bytes + value.bytes());
            if bytes > budget.bytes_left() {
                budget.take(bytes)?;
            }
            group.push(value.clone());
        }
        budget.read(bytes)?;
        let before = budget.bytes_left();
        let accumulators = match held.groups.entry(group) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                // Its row gets a copy of each name.
                let names: usize =
                    keys.iter().chain(reducers.iter().map(|reducer| &reducer.name)).map(Bytes::len).sum();
                budget.take(bytes + names + reducers.len() * size_of::<Accumulator>())?;
                new.insert(reducers.iter().map(|_| Accumulator::default()).collect())
            }
        };
        reducers
            .iter()
            .zip(accumulators)
            .try_for_each(|(reducer, state)| budget.take(reducer.add(state, row)))?;
        held.bytes += before - budget.bytes_left();
    }
    Ok(())
}

impl Pipeline {
    pub(crate) fn new(stages: &[Stage]) -> Pipeline {
        let held = (0..=stages.len()).map(|_| Held::default()).collect();
        let budget = Budget::for_running();
        Pipeline { held, waiting: VecDeque::new(), first: 0, loaded_bytes: 0, budget, total: None }
    }

    /// Passes on a waiting row, and further ones as long as `goes_on` says so. If it `has_all` rows, the steps then pass on
    /// what they have collected. Returns whether that is done.
    pub(crate) fn work(
        &mut self,
        request: &Request,
        stages: &[Stage],
        has_all: bool,
        goes_on: &mut dyn FnMut() -> bool,
    ) -> Result<bool> {
        loop {
            match self.waiting.pop_front() {
                Some(row) => self.push(request, stages, row)?,
                None if has_all && self.first < stages.len() => self.end_step(&stages[self.first]),
                None => return Ok(has_all),
            }
            if !self.waiting.is_empty() && !goes_on() {
                return Ok(false);
            }
        }
    }

    fn push(&mut self, request: &Request, stages: &[Stage], mut row: Row) -> Result<()> {
        self.budget.next_row();
        let (budget, bytes) = (&self.budget, row_bytes(&row));
        self.loaded_bytes += if self.first == 0 { bytes } else { 0 };
        budget.grant(bytes.min(self.loaded_bytes));
        for (stage, held) in stages.iter().map(Some).chain([None]).zip(&mut self.held).skip(self.first) {
            held.seen += 1;
            match stage {
                Some(Stage::Apply(expression, name)) => {
                    let value = expression.evaluate(&row, budget)?;
                    match row.iter_mut().find(|(own, _)| own == name) {
                        Some((_, old)) => *old = value,
                        None => row.push((name.clone(), value)),
                    }
                    continue;
                }
                Some(Stage::Filter(expression)) if expression.evaluate(&row, budget)?.is_true() => continue,
                Some(Stage::Filter(_)) => {}
                Some(Stage::Group(keys, reducers)) => group(held, keys, reducers, &row, budget)?,
                Some(Stage::Arrange { .. }) | None => {
                    held.bytes += size_of::<Row>() + row_bytes(&row);
                    held.rows.push(row);
                    if let Some(Stage::Arrange { keys, offset, count }) = stage
                        && let kept = offset + count.unwrap_or(SORTED_BY_DEFAULT)
                        && held.rows.len() >= 2 * kept.max(if held.bytes < 1 << 20 { 32 } else { 1 })
                    {
                        arrange(held, keys, kept);
                    }
                }
            }
            return request.check_bytes(held.bytes, held.bytes);
        }
        Ok(())
    }

    /// After the last row of the step at `first`: what it has collected waits for the next one.
    fn end_step(&mut self, stage: &Stage) {
        let mut held = std::mem::take(&mut self.held[self.first]);
        self.first += 1;
        match stage {
            Stage::Group(keys, reducers) => {
                self.total = None;
                self.waiting.extend(held.groups.into_iter().map(|(group, states)| {
                    let reduced = reducers
                        .iter()
                        .zip(states)
                        .map(|(reducer, state)| (reducer.name.clone(), reducer.finish(state)));
                    keys.iter().cloned().zip(group).chain(reduced).collect()
                }));
            }
            Stage::Arrange { keys, offset, count } => {
                self.total = Some(held.seen);
                arrange(&mut held, keys, offset + count.unwrap_or(SORTED_BY_DEFAULT));
                self.waiting.extend(held.rows.into_iter().skip(*offset));
            }
            Stage::Apply(..) | Stage::Filter(_) => {}
        }
    }

    /// When the work is done: the number of rows before LIMIT, and those of the reply.
    pub(crate) fn finish(mut self) -> (u64, Vec<Row>) {
        let last = self.held.pop().unwrap_or_default();
        (self.total.unwrap_or(last.seen), last.rows)
    }
}
