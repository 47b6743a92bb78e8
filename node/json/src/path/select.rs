//! Follows the steps of a path through a document.

use std::cmp::Ordering;

use regex_lite::Regex;

use super::{Comparison, Filter, Match, Matches, Operand, Path, Selector, Step};
use crate::{Error, Kind, Number, Place, Value};

/// A path may visit this many values, and further ones for each byte of the document. `$..*..*..*` would never end.
const VISITS_BASE: usize = 1 << 16;
const VISITS_PER_BYTE: usize = 8;

pub(super) fn all<'a>(path: &Path, root: Value<'a>) -> Result<(Matches<'a>, bool), Error> {
    let mut walk = Walk {
        root,
        visits_left: VISITS_BASE + VISITS_PER_BYTE * root.text_len(),
        is_ambiguous: false,
        is_stored: path.is_stored,
        differs: path.differs,
    };
    let found = walk.select(&path.steps, root);
    if walk.visits_left == 0 {
        Err(Error("ERR the path is too complex for this document".into()))
    } else if walk.is_ambiguous && !path.is_lenient {
        Err(Error("ERR an operand of a comparison in the path matches several values".into()))
    } else {
        Ok((found, walk.differs && !path.is_stored))
    }
}

struct Walk<'a> {
    root: Value<'a>,
    visits_left: usize,
    /// An operand of a comparison has found several values.
    is_ambiguous: bool,
    is_stored: bool,
    /// The result may depend on `is_stored`.
    differs: bool,
}

impl<'a> Walk<'a> {
    fn select(&mut self, steps: &[Step], from: Value<'a>) -> Matches<'a> {
        let mut found = Matches::from_buf([Match { value: from, place: Place::new() }]);
        for step in steps {
            for Match { value, mut place } in std::mem::take(&mut found) {
                self.step(step, value, &mut place, &mut found);
            }
        }
        found
    }

    /// Called where RFC 9535 and a stored path have different results. Returns whether that of the RFC counts.
    fn follows_rfc(&mut self) -> bool {
        self.differs = true;
        !self.is_stored
    }

    fn exists(&mut self, steps: &[Step], from: Value<'a>) -> bool {
        let count = self.select(steps, from).len();
        count == 1 || count > 1 && self.follows_rfc()
    }

    fn may_visit(&mut self) -> bool {
        self.visits_left = self.visits_left.saturating_sub(1);
        self.visits_left > 0
    }

    /// Adds what `step` finds at `value`, which is at `place`.
    fn step(&mut self, step: &Step, value: Value<'a>, place: &mut Place, found: &mut Matches<'a>) {
        if !self.may_visit() {
            return;
        }
        if let Selector::Filter { filter, tests_scalar } = &step.selector
            && !value.is_container()
            && (*tests_scalar || !self.follows_rfc())
            && self.passes(filter, value)
        {
            found.push(Match { value, place: place.clone() });
        }
        self.choose(&step.selector, value, &mut |walk, at, child| {
            if walk.may_visit() {
                found.push(Match { value: child, place: place.iter().copied().chain([at as u32]).collect() });
            }
        });
        if step.is_recursive {
            for (at, (_, child)) in
                value.children().enumerate().filter(|(_, (_, child))| child.is_container())
            {
                place.push(at as u32);
                self.step(step, child, place, found);
                place.pop();
            }
        }
    }

    /// Calls `emit` with each child that `selector` chooses, and its index.
    fn choose(
        &mut self,
        selector: &Selector,
        value: Value<'a>,
        emit: &mut dyn FnMut(&mut Self, usize, Value<'a>),
    ) {
        let children = || value.children().map(|(_, child)| child).enumerate();
        let from_start =
            |index: i64| if index < 0 { index.saturating_add(value.count() as i64) } else { index };
        match selector {
            Selector::All => children().for_each(|(at, child)| emit(self, at, child)),
            Selector::Filter { filter, .. } => {
                for (at, child) in children() {
                    if self.may_visit() && self.passes(filter, child) {
                        emit(self, at, child);
                    }
                }
            }
            Selector::Names(names) => {
                self.visits_left = self.visits_left.saturating_sub(names.len() - 1);
                names
                    .iter()
                    .filter_map(|name| value.member(name))
                    .for_each(|(at, child)| emit(self, at, child))
            }
            _ if value.kind() != Kind::Array => {}
            Selector::Indexes(indexes) => {
                self.visits_left = self.visits_left.saturating_sub(indexes.len() - 1);
                for at in indexes.iter().filter_map(|index| usize::try_from(from_start(*index)).ok()) {
                    value.child(at).into_iter().for_each(|child| emit(self, at, child));
                }
            }
            Selector::Slice { start, end, step } => {
                let bound = |index: i64| from_start(index).max(0) as usize;
                let (start, end) = (start.map_or(0, bound), end.map_or(usize::MAX, bound));
                if let Value::Open(_) = value {
                    let chosen = (start..end).step_by(*step).map_while(|at| Some((at, value.child(at)?)));
                    chosen.for_each(|(at, child)| emit(self, at, child));
                } else {
                    children()
                        .take(end)
                        .skip(start)
                        .step_by(*step)
                        .for_each(|(at, child)| emit(self, at, child));
                }
            }
        }
    }

    fn passes(&mut self, filter: &Filter, current: Value<'a>) -> bool {
        match filter {
            Filter::Any(filters) => filters.iter().any(|filter| self.passes(filter, current)),
            Filter::All(filters) => {
                filters.iter().all(|filter| self.may_visit() && self.passes(filter, current))
            }
            Filter::Not(filter) => !self.passes(filter, current),
            Filter::Exists(Operand::Constant(_)) => true,
            Filter::Exists(Operand::Current(steps)) => self.exists(steps, current),
            Filter::Exists(Operand::Root(steps)) => self.exists(steps, self.root),
            Filter::Compare(left, comparison, right) => {
                let order = match (self.value_of(left, current), self.value_of(right, current)) {
                    (Some(left), Some(right)) => self.compare(left, *comparison, right),
                    (None, None) if self.follows_rfc() => Some(Ordering::Equal),
                    _ => None,
                };
                match comparison {
                    Comparison::Equal => order == Some(Ordering::Equal),
                    Comparison::NotEqual => order != Some(Ordering::Equal),
                    Comparison::Less => order == Some(Ordering::Less),
                    Comparison::LessOrEqual => order.is_some_and(Ordering::is_le),
                    Comparison::Greater => order == Some(Ordering::Greater),
                    Comparison::GreaterOrEqual => order.is_some_and(Ordering::is_ge),
                }
            }
            Filter::Matches(text, pattern, compiled) => {
                let Some(text) = self.value_of(text, current).and_then(Value::as_str) else { return false };
                match compiled {
                    Some(compiled) => compiled.is_match(&text),
                    None => {
                        (self.value_of(pattern, current).and_then(Value::as_str)).is_some_and(|pattern| {
                            Regex::new(&pattern).is_ok_and(|compiled| compiled.is_match(&text))
                        })
                    }
                }
            }
        }
    }

    /// `None` for a path that does not find exactly one value.
    fn value_of<'b>(&mut self, operand: &'b Operand, current: Value<'a>) -> Option<Value<'b>>
    where
        'a: 'b,
    {
        let found = match operand {
            Operand::Constant(node) => return Some(node.value()),
            Operand::Current(steps) => self.select(steps, current),
            Operand::Root(steps) => self.select(steps, self.root),
        };
        self.is_ambiguous |= found.len() > 1;
        if let [only] = &found[..] { Some(only.value) } else { None }
    }

    /// `None` if the values have no order and differ.
    fn compare(&mut self, one: Value<'_>, comparison: Comparison, other: Value<'_>) -> Option<Ordering> {
        if let Some((one, other)) = one.as_number().zip(other.as_number()) {
            return one.compare(other);
        }
        if let Some((one, other)) = one.as_str().zip(other.as_str()) {
            return Some(one.cmp(&other));
        }
        if let Some((one, other)) = one.as_bool().zip(other.as_bool())
            && !matches!(comparison, Comparison::Equal | Comparison::NotEqual)
            && !self.follows_rfc()
        {
            return Some(one.cmp(&other));
        }
        let same = |one: Number, other| one.compare(other) == Some(Ordering::Equal);
        (one.equals_by(other, same) && (one.equals(other) || self.follows_rfc())).then_some(Ordering::Equal)
    }
}
