//! Passes rows through the steps of FT.AGGREGATE.

use std::cmp::Ordering;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use json::Budget;
use smallvec::SmallVec;

use super::reduce::{Accumulator, Reducer};
use super::{Stage, value_of};
use crate::Result;
use crate::request::check_bytes;
use crate::scalar::{Row, Scalar, row_bytes};
use crate::text::Bytes;

/// The number of rows that SORTBY gives without MAX or LIMIT, as in Redis.
const SORTED_BY_DEFAULT: usize = 10;

/// What a step has collected.
#[derive(Default)]
struct Held {
    groups: BTreeMap<Vec<Scalar>, Vec<Accumulator>>,
    sorted: BTreeSet<Ranked>,
    /// How many of these LIMIT has skipped.
    skipped: usize,
    rows: Vec<Row>,
    /// The number of rows that it has got.
    seen: u64,
    bytes: usize,
}

/// The steps may take long for each row, so rows wait here, and the work can pause after any of them.
pub(crate) struct Pipeline {
    /// The state of each step, and last the rows of the reply.
    held: Vec<Held>,
    /// The rows for the first step.
    pub(crate) waiting: VecDeque<Row>,
    /// The number of steps that have passed on all that they had.
    ended: usize,
    /// The memory of all rows as they were loaded. What the steps have added earns no further budget.
    loaded_bytes: usize,
    budget: Budget,
    /// The number of rows before LIMIT, if that is not the number of those in the reply.
    total: Option<u64>,
}

/// A row in the order of SORTBY.
struct Ranked {
    row: Row,
    /// For each key, where the row has it, and whether it descends.
    keys: SmallVec<(u32, bool), 2>,
    /// Equal rows stay in the order in which they came.
    number: u64,
}

impl Ranked {
    fn value(&self, at: u32) -> &Scalar {
        self.row.get(at as usize).map_or(&Scalar::Null, |(_, value)| value)
    }

    fn bytes(&self) -> usize {
        size_of::<Ranked>() + size_of_val(&self.keys[..]) + row_bytes(&self.row)
    }
}

impl Ord for Ranked {
    fn cmp(&self, other: &Ranked) -> Ordering {
        let pairs = self.keys.iter().zip(&other.keys);
        let mut orders =
            pairs.map(|((own, descends), (at, _))| self.value(*own).order(other.value(*at), *descends));
        orders.find(|order| order.is_ne()).unwrap_or(self.number.cmp(&other.number))
    }
}

impl PartialOrd for Ranked {
    fn partial_cmp(&self, other: &Ranked) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Ranked {
    fn eq(&self, other: &Ranked) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Ranked {}

/// Keeps a row as long as it is among the first `count` in the order of `keys`.
fn arrange(held: &mut Held, keys: &[(Bytes, bool)], count: usize, row: Row) {
    let place = |name| row.iter().position(|(own, _)| own == name).unwrap_or(row.len()) as u32;
    let keys = keys.iter().map(|(name, descends)| (place(name), *descends)).collect();
    let new = Ranked { row, keys, number: held.seen };
    if held.sorted.len() == count {
        if held.sorted.last().is_none_or(|last| *last < new) {
            return;
        }
        held.bytes -= held.sorted.pop_last().map_or(0, |last| last.bytes());
    }
    held.bytes += new.bytes();
    held.sorted.insert(new);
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
        Pipeline { held, waiting: VecDeque::new(), ended: 0, loaded_bytes: 0, budget, total: None }
    }

    /// Passes on a waiting row, and further ones as long as `goes_on` says so. If it `has_all` rows, the steps then pass on
    /// what they have collected. Returns whether that is done.
    pub(crate) fn work(
        &mut self,
        maxmemory: usize,
        stages: &[Stage],
        has_all: bool,
        goes_on: &mut dyn FnMut() -> bool,
    ) -> Result<bool> {
        loop {
            if let Some(row) = self.waiting.pop_front() {
                self.push(maxmemory, stages, 0, row)?;
            } else if !has_all || self.ended == stages.len() {
                return Ok(has_all);
            } else if !self.pass_on(maxmemory, stages)? {
                self.ended += 1;
                continue;
            }
            if !goes_on() {
                return Ok(false);
            }
        }
    }

    /// Gives a row to the step at `first`.
    fn push(&mut self, maxmemory: usize, stages: &[Stage], first: usize, mut row: Row) -> Result<()> {
        self.budget.next_row();
        let (budget, bytes) = (&self.budget, row_bytes(&row));
        self.loaded_bytes += if first == 0 { bytes } else { 0 };
        budget.grant(bytes.min(self.loaded_bytes));
        for (stage, held) in stages.iter().map(Some).chain([None]).zip(&mut self.held).skip(first) {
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
                Some(Stage::Arrange { keys, offset, count }) => {
                    arrange(held, keys, offset + count.unwrap_or(SORTED_BY_DEFAULT), row)
                }
                None => {
                    held.bytes += size_of::<Row>() + row_bytes(&row);
                    held.rows.push(row);
                }
            }
            return check_bytes(maxmemory, held.bytes, held.bytes);
        }
        Ok(())
    }

    /// The first step that has not ended passes on one row of what it has collected. Returns false if it has none.
    fn pass_on(&mut self, maxmemory: usize, stages: &[Stage]) -> Result<bool> {
        let held = &mut self.held[self.ended];
        let row = match &stages[self.ended] {
            Stage::Group(keys, reducers) => {
                self.total = None;
                let states = held.groups.values_mut().next().into_iter().flatten();
                if reducers.iter().zip(states).any(|(reducer, state)| reducer.shed(state)) {
                    return Ok(true);
                }
                held.groups.pop_first().map(|(group, states)| {
                    let reduced = reducers
                        .iter()
                        .zip(states)
                        .map(|(reducer, state)| (reducer.name.clone(), reducer.finish(state)));
                    keys.iter().cloned().zip(group).chain(reduced).collect()
                })
            }
            Stage::Arrange { offset, .. } => {
                self.total = Some(held.seen);
                let row = held.sorted.pop_first().map(|first| first.row);
                if held.skipped < *offset {
                    held.skipped += 1;
                    return Ok(row.is_some());
                }
                row
            }
            Stage::Apply(..) | Stage::Filter(_) => None,
        };
        row.map_or(Ok(false), |row| self.push(maxmemory, stages, self.ended + 1, row).map(|()| true))
    }

    /// Frees a row or a value with each step.
    pub(crate) fn into_remains(self) -> impl Iterator<Item = ()> {
        self.held.into_iter().flat_map(|Held { groups, sorted, rows, .. }| {
            let group = |states: Vec<_>| states.into_iter().flat_map(Accumulator::into_remains).chain([()]);
            let rows = sorted.into_iter().map(|ranked| ranked.row).chain(rows);
            groups.into_values().flat_map(group).chain(rows.map(drop))
        })
    }

    /// When the work is done: the number of rows before LIMIT, and those of the reply.
    pub(crate) fn finish(mut self) -> (u64, Vec<Row>) {
        let last = self.held.pop().unwrap_or_default();
        (self.total.unwrap_or(last.seen), last.rows)
    }
}
