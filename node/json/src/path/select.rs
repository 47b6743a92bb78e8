//! Follows the steps of a path through a document.

use std::cmp::Ordering;

use super::{Comparison, Filter, Match, Matches, Operand, Path, Pattern, Selector, Step};
use crate::{Budget, Error, Kind, Number, Place, Value};

/// A path may visit this many values, and further ones for each byte of the document. `$..*..*..*` would never end.
/// Unlike a budget this also holds for stored paths, because JSON.MSET is logged with the paths that it has given up.
const VISITS_BASE: usize = 1 << 16;
const VISITS_PER_BYTE: usize = 8;

/// What a match knows of its place: all, or nothing.
pub(super) trait Trail: Clone + Default {
    /// The matches may take [`Budget::BASE`], and this many bytes for each value of the document.
    const BYTES_PER_VALUE: usize;

    fn child(&self, at: usize) -> Self;

    fn heap_bytes(&self) -> usize;
}

impl Trail for () {
    const BYTES_PER_VALUE: usize = 32;

    fn child(&self, _: usize) {}

    fn heap_bytes(&self) -> usize {
        0
    }
}

impl Trail for Place {
    const BYTES_PER_VALUE: usize = 128;

    fn child(&self, at: usize) -> Place {
        let mut place = Place::with_capacity(self.len() + 1);
        place.extend_from_slice_copy(self);
        place.push(at as u32);
        place
    }

    fn heap_bytes(&self) -> usize {
        if self.spilled() { size_of_val(&self[..]) } else { 0 }
    }
}

/// At least the number of values in `value`.
fn count_values(value: Value<'_>) -> usize {
    1 + match value {
        Value::Open(_) => value.children().map(|(_, child)| count_values(child)).sum(),
        Value::Text(text) if value.is_container() => {
            memchr::memchr3_iter(b',', b'[', b'{', text.as_bytes()).count()
        }
        Value::Text(_) => 0,
    }
}

/// The steps for finding a child. A packed text is read for that, but seldom to its end.
fn lookup_steps(value: Value<'_>) -> usize {
    match value {
        Value::Text(text) if value.is_container() => 1 + text.len() / 32,
        _ => 1,
    }
}

pub(super) fn all<'a, P: Trail>(
    path: &Path,
    root: Value<'a>,
    budget: &Budget,
) -> Result<(Matches<'a, P>, bool), Error> {
    let mut walk = Walk {
        budget,
        held: 0,
        values: None,
        bytes_per_value: P::BYTES_PER_VALUE,
        root,
        visits_left: VISITS_BASE + VISITS_PER_BYTE * root.text_len(),
        is_stored: path.is_stored,
        differs: path.differs,
    };
    let found = walk.select(&path.steps, root);
    budget.check()?;
    if walk.visits_left == 0 {
        Err(Error("ERR the path is too complex for this document".into()))
    } else {
        Ok((found, walk.differs && !path.is_stored))
    }
}

struct Walk<'a, 'r> {
    budget: &'r Budget,
    /// The memory of the matches that exist now, in bytes.
    held: usize,
    /// Those of the document. They are counted only if there are very many matches.
    values: Option<usize>,
    bytes_per_value: usize,
    root: Value<'a>,
    visits_left: usize,
    is_stored: bool,
    /// The result may depend on `is_stored`.
    differs: bool,
}

impl<'a> Walk<'a, '_> {
    fn select<P: Trail>(&mut self, steps: &[Step], from: Value<'a>) -> Matches<'a, P> {
        let (mut found, outer) = (Matches::from([Match { value: from, place: P::default() }]), self.held);
        for step in steps {
            let earlier = self.held - outer;
            for Match { value, place } in std::mem::take(&mut found) {
                self.step(step, value, &place, &mut found);
            }
            self.held -= earlier;
            if found.is_empty() {
                break;
            }
        }
        self.held = outer;
        found
    }

    fn add<P: Trail>(&mut self, new: Match<'a, P>, found: &mut Matches<'a, P>) {
        self.held += size_of_val(&new) + new.place.heap_bytes();
        found.push(new);
        if self.held > Budget::BASE && self.budget.is_limited() {
            let values = *self.values.get_or_insert_with(|| count_values(self.root));
            if self.held > Budget::BASE + self.bytes_per_value * values {
                // That fails, and ends the walk.
                let _ = self.budget.take(usize::MAX);
            }
        }
    }

    fn may_spend(&mut self, steps: usize) -> bool {
        if self.visits_left > 0 && self.budget.spend(steps).is_err() {
            self.visits_left = 0;
        }
        self.visits_left > 0
    }

    /// Called where RFC 9535 and a stored path have different results. Returns whether that of the RFC counts.
    fn follows_rfc(&mut self) -> bool {
        self.differs = true;
        !self.is_stored
    }

    fn exists(&mut self, steps: &[Step], from: Value<'a>) -> bool {
        let count = self.select::<()>(steps, from).len();
        count == 1 || count > 1 && self.follows_rfc()
    }

    fn may_visit(&mut self) -> bool {
        self.visits_left = self.visits_left.saturating_sub(1);
        self.may_spend(1)
    }

    /// Adds what `step` finds at `value`, which is at `place`.
    fn step<P: Trail>(&mut self, step: &Step, value: Value<'a>, place: &P, found: &mut Matches<'a, P>) {
        let lookups = match &step.selector {
            Selector::Names(names) => names.iter().map(|name| 1 + name.len() / 256).sum(),
            Selector::Indexes(indexes) => indexes.len(),
            _ => 1,
        };
        let passed = if step.is_recursive && matches!(value, Value::Open(_)) { value.count() } else { 0 };
        if !self.may_visit() || !self.may_spend(lookups * lookup_steps(value) + passed) {
            return;
        }
        if let Selector::Filter { filter, tests_scalar } = &step.selector
            && !value.is_container()
            && (*tests_scalar || !self.follows_rfc())
            && self.passes(filter, value)
        {
            self.add(Match { value, place: place.clone() }, found);
        }
        self.choose(&step.selector, value, &mut |walk, at, child| {
            if walk.may_visit() {
                walk.add(Match { value: child, place: place.child(at) }, found);
            }
        });
        if step.is_recursive {
            for (at, (_, child)) in
                value.children().enumerate().filter(|(_, (_, child))| child.is_container())
            {
                self.step(step, child, &place.child(at), found);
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
                    Some(compiled) => compiled.matches(&text, self.budget),
                    None => {
                        self.budget.read(text.len()).is_ok()
                            && (self.value_of(pattern, current).and_then(Value::as_str)).is_some_and(
                                |pattern| {
                                    Pattern::compile(&pattern, self.budget)
                                        .is_ok_and(|compiled| compiled.matches(&text, self.budget))
                                },
                            )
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
            Operand::Current(steps) => self.select::<()>(steps, current),
            Operand::Root(steps) => self.select::<()>(steps, self.root),
        };
        if let [only] = &found[..] { Some(only.value) } else { None }
    }

    /// `None` if the values have no order and differ.
    fn compare(&mut self, one: Value<'_>, comparison: Comparison, other: Value<'_>) -> Option<Ordering> {
        // Texts are read to their end, and two lists of children as far as the shorter one.
        let packed = |value| if let Value::Text(text) = value { text.len() } else { 0 };
        let common = if one.is_container() { one.text_len().min(other.text_len()) } else { 0 };
        self.budget.spend((packed(one) + packed(other)) / 64 + common).ok()?;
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
