//! Finds the documents that match a query, with operations on whole sets. On the way it lists what their scores consist of.

use std::borrow::Cow;
use std::ops::RangeInclusive;

use roaring::RoaringBitmap;
use smallvec::SmallVec;

use super::Scope;
use super::expand::Expansions;
use super::near::Sweep;
use super::pace::{Pace, Step};
use super::phrase::{Phrase, has_phrase};
use super::score::{Addend, Source};
use super::single::has_value;
use crate::View;
use crate::index::{DocId, NumberEntry, Union};
use crate::query::Node;
use crate::request::Scorer;

/// A search of a graph visits few documents. It is faster to check those than to collect a range with more values than this.
const RANGE_BEFORE_GRAPH: u64 = 32_768;

/// The most conditions that are left for the visit of each document.
const DEFERRED_MAX: usize = 4;

/// The children of an AND are evaluated in rounds, so that those that cost the most for each document get the fewest.
pub(super) const ROUNDS: usize = 3;

pub(super) fn round_of(node: &Node) -> usize {
    match node {
        Node::Word(_) | Node::Keys => 0,
        Node::And(_) | Node::Or(_) | Node::Weighted(..) | Node::Missing(_) => 1,
        _ => 2,
    }
}

/// How far one node is.
#[derive(Default)]
pub(super) struct Frame {
    /// The number of addends when it began.
    addends: Option<usize>,
    /// The number of children, words or values that it has read.
    read: usize,
    child: Option<Box<Frame>>,
    /// The documents that may still match, and the first that is not checked yet.
    left: Option<RoaringBitmap>,
    unchecked: DocId,
    found: Union,
    last_value: Option<NumberEntry>,
    phrase: Phrase,
    sweep: Option<Box<Sweep>>,
}

/// Where a node stands in the query.
#[derive(Clone, Copy)]
struct Role {
    depth: usize,
    is_scored: bool,
    /// Its parent scores with its best child, and not with their sum.
    competes: bool,
    /// Its parent may match without it.
    is_optional: bool,
    /// All results match it.
    is_required: bool,
    /// It is below a NOT, so a document that it misses would become a wrong result.
    is_excluded: bool,
}

/// What a selection gives apart from the documents.
#[derive(Default)]
pub(super) struct Plan {
    pub(super) addends: Vec<Addend>,
    /// The documents must also pass these, with [`has_value`].
    pub(super) deferred: Vec<Node>,
}

pub(super) struct Selector<'a, 'p> {
    pub(super) scope: Scope<'a>,
    pub(super) expansions: &'a Expansions,
    pub(super) plan: &'a mut Plan,
    pub(super) pace: &'a mut Pace<'p>,
}

/// The documents that both have, at the cost of the smaller set.
fn common(one: &RoaringBitmap, other: &RoaringBitmap) -> RoaringBitmap {
    let (few, many) = if one.len() < other.len() { (one, other) } else { (other, one) };
    match few.len() {
        // The rarest word of an AND or a phrase meets itself.
        count if count == many.len() && few == many => few.clone(),
        ..64 => few.iter().filter(|doc| many.contains(*doc)).collect(),
        _ => few & many,
    }
}

impl<'a> Selector<'a, '_> {
    pub(super) fn select(&mut self, frame: &mut Frame, is_scored: bool) -> Step<RoaringBitmap> {
        let Scope { request, view: View { index, .. } } = self.scope;
        let role = Role {
            depth: 0,
            is_scored,
            competes: false,
            is_optional: false,
            is_required: true,
            is_excluded: false,
        };
        Ok(self.docs(&request.query.root, role, &index.all, frame)?.into_owned())
    }

    /// The documents that match. The answer is right only for those `within`.
    fn docs<'w>(
        &mut self,
        node: &Node,
        role: Role,
        within: &'w RoaringBitmap,
        frame: &mut Frame,
    ) -> Step<Cow<'w, RoaringBitmap>>
    where
        'a: 'w,
    {
        let addends = *frame.addends.get_or_insert(self.plan.addends.len());
        let inner = Role { depth: role.depth + 1, competes: false, is_optional: false, ..role };
        let optional = Role { is_optional: true, is_required: false, ..inner };
        let docs = match node {
            Node::Word(at) => return Ok(Cow::Borrowed(self.word(*at, role))),
            Node::Keys => Cow::Borrowed(&self.expansions.keys),
            Node::And(children) => Cow::Owned(self.all_of(children, inner, within, frame)?),
            Node::Or(children) => {
                let role = Role { competes: self.scope.request.scorer == Some(Scorer::DisMax), ..optional };
                while let Some(child) = children.get(frame.read) {
                    let docs = self.child(child, role, within, &mut frame.child)?;
                    frame.read += 1;
                    self.pace.spend(frame.found.add_all(&docs))?;
                }
                Cow::Owned(frame.found.take())
            }
            Node::Not(child) => Cow::Owned(within - self.excluded(child, role, within, &mut frame.child)?),
            Node::Optional(child) => {
                if role.is_scored {
                    self.child(child, optional, within, &mut frame.child)?;
                }
                Cow::Borrowed(within)
            }
            Node::Weighted(_, child) => {
                self.child(child, Role { is_optional: role.is_optional, ..inner }, within, &mut frame.child)?
            }
            Node::Phrase { words, slop, in_order } => {
                Cow::Owned(self.phrase(words, (*slop, *in_order), inner, within, frame)?)
            }
            Node::Missing(field) => Cow::Owned(within - &self.scope.index.columns[*field].present),
            Node::Range(field, range) => {
                Cow::Owned(self.range(node, (*field, range), role, within, frame)?)
            }
            Node::Circle(field, circle) => {
                Cow::Owned(self.range(node, (*field, &circle.latitudes()), role, within, frame)?)
            }
            Node::Near(target, radius) => {
                let sweep = frame.sweep.get_or_insert_default();
                Cow::Owned(sweep.range(
                    self.scope,
                    (*target, *radius),
                    within,
                    !role.is_excluded,
                    self.pace,
                )?)
            }
        };
        if self.plan.addends.len() > addends {
            // A document may have some of the words of these without matching.
            let is_partial = role.is_optional && matches!(node, Node::And(_) | Node::Phrase { .. });
            let only = is_partial.then(|| docs.as_ref().clone());
            self.expansions.budget.take(only.as_ref().map_or(0, RoaringBitmap::serialized_size))?;
            let weight = if let Node::Weighted(weight, _) = node { *weight } else { 1.0 };
            self.add(Source::Children { weight, only }, role);
        }
        Ok(docs)
    }

    fn child<'w>(
        &mut self,
        node: &Node,
        role: Role,
        within: &'w RoaringBitmap,
        frame: &mut Option<Box<Frame>>,
    ) -> Step<Cow<'w, RoaringBitmap>>
    where
        'a: 'w,
    {
        let frame = &mut **frame.get_or_insert_default();
        self.docs(node, role, within, frame).inspect(|_| *frame = Frame::default())
    }

    /// The documents of the child of a NOT.
    fn excluded(
        &mut self,
        node: &Node,
        role: Role,
        within: &RoaringBitmap,
        frame: &mut Option<Box<Frame>>,
    ) -> Step<RoaringBitmap> {
        let role = Role { is_scored: false, is_required: false, is_excluded: true, ..role };
        Ok(common(within, &*self.child(node, role, within, frame)?))
    }

    fn add(&mut self, source: Source, role: Role) {
        self.plan.addends.push(Addend { source, depth: role.depth, competes: role.competes });
    }

    fn word(&mut self, at: usize, role: Role) -> &'a RoaringBitmap {
        let docs = &self.expansions.words[at].docs;
        if role.is_scored && self.scope.request.query.words[at].is_text && !docs.is_empty() {
            self.add(Source::Word(at, SmallVec::new()), role);
        }
        docs
    }

    /// The documents with the rarest of the first few `words`.
    fn rarest(&self, words: impl Iterator<Item = usize>, within: &RoaringBitmap) -> RoaringBitmap {
        let rarest = words.take(64).map(|at| &self.expansions.words[at].docs).min_by_key(|docs| docs.len());
        rarest.map_or_else(|| within.clone(), |docs| common(docs, within))
    }

    fn all_of(
        &mut self,
        children: &[Node],
        role: Role,
        within: &RoaringBitmap,
        frame: &mut Frame,
    ) -> Step<RoaringBitmap> {
        let words =
            children.iter().filter_map(|child| if let Node::Word(at) = child { Some(*at) } else { None });
        let left = frame.left.get_or_insert_with(|| self.rarest(words, within));
        while frame.read < ROUNDS * children.len() && !left.is_empty() {
            let child = &children[frame.read % children.len()];
            if round_of(child) == frame.read / children.len() {
                // These two cost only as much as their own documents.
                match child {
                    Node::Not(child) => *left -= self.excluded(child, role, left, &mut frame.child)?,
                    Node::Optional(_) => drop(self.child(child, role, left, &mut frame.child)?),
                    _ => *left = common(left, &*self.child(child, role, left, &mut frame.child)?),
                }
                self.pace.note(100 + left.serialized_size());
            }
            frame.read += 1;
            self.pace.spend(10)?;
        }
        Ok(std::mem::take(left))
    }

    fn phrase(
        &mut self,
        words: &[usize],
        (slop, in_order): (usize, bool),
        role: Role,
        within: &RoaringBitmap,
        frame: &mut Frame,
    ) -> Step<RoaringBitmap> {
        let left = frame.left.get_or_insert_with(|| self.rarest(words.iter().copied(), within));
        while let Some(at) = words.get(frame.read) {
            (*left, frame.read) = (common(left, self.word(*at, role)), frame.read + 1);
            self.pace.spend(100 + left.serialized_size())?;
        }
        for doc in left.range(frame.unchecked..) {
            let places = frame.phrase.read(self.scope.index, self.expansions, words, doc, self.pace)?;
            if has_phrase(places, slop, in_order) {
                frame.found.add(doc);
            }
            frame.unchecked = doc + 1;
            self.pace.spend(10 * words.len())?;
        }
        Ok(frame.found.take())
    }

    fn range(
        &mut self,
        node: &Node,
        (field, range): (usize, &RangeInclusive<f64>),
        role: Role,
        within: &RoaringBitmap,
        frame: &mut Frame,
    ) -> Step<RoaringBitmap> {
        let is_circle = matches!(node, Node::Circle(..));
        if frame.left.is_none() {
            let nearest = self.scope.request.query.nearest.as_ref();
            let defers = self.may_defer(role) && nearest.is_some_and(|nearest| nearest.ef.is_some());
            // Checking a document costs about as much as collecting two.
            let most = (2 * within.len()).min(if defers { RANGE_BEFORE_GRAPH } else { u64::MAX }) as usize;
            let mut values = self.scope.index.numbers(field).within(range, frame.last_value);
            self.pace.note(300);
            for value in values.by_ref().take(most.saturating_sub(frame.read)) {
                frame.found.add(value.1);
                (frame.last_value, frame.read) = (Some(value), frame.read + 1);
                self.pace.spend(10)?;
            }
            frame.left = Some(match (frame.found.take(), values.next()) {
                (docs, None) if is_circle => common(&docs, within),
                (docs, None) => return Ok(docs),
                _ if defers && within.len() > RANGE_BEFORE_GRAPH / 2 => return Ok(self.defer(node, within)),
                _ => within.clone(),
            });
        }
        self.check_each(node, if is_circle { 100 } else { 20 }, frame)
    }

    fn may_defer(&self, role: Role) -> bool {
        role.is_required && self.plan.deferred.len() < DEFERRED_MAX
    }

    fn defer(&mut self, node: &Node, within: &RoaringBitmap) -> RoaringBitmap {
        self.plan.deferred.push(node.clone());
        within.clone()
    }

    fn check_each(&mut self, node: &Node, cost: usize, frame: &mut Frame) -> Step<RoaringBitmap> {
        for doc in frame.left.get_or_insert_default().range(frame.unchecked..) {
            if has_value(self.scope, node, doc) {
                frame.found.add(doc);
            }
            frame.unchecked = doc + 1;
            self.pace.spend(cost)?;
        }
        Ok(frame.found.take())
    }
}
