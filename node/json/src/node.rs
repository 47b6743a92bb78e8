//! The stored form of a value, and changes to it.

use std::collections::VecDeque;
use std::ops::{AddAssign, Range, SubAssign};

use compact_str::{CompactString, ToCompactString};
use foldhash::fast::RandomState;
use indexmap::IndexSet;
use smallvec::SmallVec;

use crate::text::Parts;
use crate::{Error, Kind, Number, Value, parse};

/// An array or an object is stored as text up to this length in bytes. Each path into it reads that much.
const PACKED_MAX: usize = if cfg!(test) { 24 } else { 4096 };

/// Where a value is in a document: its index among its siblings, after those of its ancestors.
pub type Place = SmallVec<[u32; 6]>;

/// A JSON value.
#[derive(Clone)]
pub struct Node(pub(crate) Form);

#[derive(Clone)]
pub(crate) enum Form {
    Text(CompactString),
    Open(Box<Container>),
}

/// An array or an object, as a list of its children.
#[derive(Clone)]
pub struct Container {
    /// The quoted names of the children of an object.
    pub(crate) names: Option<IndexSet<CompactString, RandomState>>,
    pub(crate) values: VecDeque<Node>,
    /// Of all children, each with its name and a comma.
    size: Size,
}

#[derive(Clone, Copy, Default)]
struct Size {
    text: usize,
    nodes: usize,
}

impl AddAssign for Size {
    fn add_assign(&mut self, other: Size) {
        *self = Size { text: self.text + other.text, nodes: self.nodes + other.nodes };
    }
}

impl SubAssign for Size {
    fn sub_assign(&mut self, other: Size) {
        *self = Size { text: self.text - other.text, nodes: self.nodes - other.nodes };
    }
}

impl Default for Node {
    fn default() -> Node {
        Node::of_compact("null")
    }
}

impl From<Number> for Node {
    fn from(number: Number) -> Node {
        Node(Form::Text(number.to_compact_string()))
    }
}

impl From<bool> for Node {
    fn from(is_true: bool) -> Node {
        Node::of_compact(if is_true { "true" } else { "false" })
    }
}

impl From<Value<'_>> for Node {
    fn from(value: Value<'_>) -> Node {
        Node::of_compact(&value.text())
    }
}

impl Node {
    /// Parses a JSON text.
    ///
    /// # Errors
    /// It is malformed, too long or too deep.
    pub fn parse(text: &[u8]) -> Result<Node, Error> {
        let text = parse::compact(text)?;
        let keeps_buffer = text.len() <= PACKED_MAX && text.len() == text.capacity();
        Ok(if keeps_buffer { Node(Form::Text(text.into())) } else { Node::of_compact(&text) })
    }

    pub(crate) fn of_compact(text: &str) -> Node {
        match text.len() > PACKED_MAX && text.starts_with(['[', '{']) {
            true => Node(Form::Open(Box::new(Container::of_compact(text)))),
            false => Node(Form::Text(text.into())),
        }
    }

    /// For reading.
    pub fn value(&self) -> Value<'_> {
        match &self.0 {
            Form::Text(text) => Value::Text(text),
            Form::Open(container) => Value::Open(container),
        }
    }

    fn size(&self) -> Size {
        Size { text: self.value().text_len(), nodes: self.parts() }
    }

    /// The number of separately stored values, including this one.
    pub fn parts(&self) -> usize {
        self.value().parts()
    }

    /// Calls `change` with the value at each of `places`, and with the index of that place. Values inside others come
    /// first, and later siblings before earlier ones, so that a change does not move the places that follow.
    pub fn edit(&mut self, places: &[impl AsRef<[u32]>], mut change: impl FnMut(usize, &mut Node)) {
        let mut order: SmallVec<[(&[u32], usize); 4]> = places.iter().map(AsRef::as_ref).zip(0..).collect();
        order.sort_by(|one, other| other.0.cmp(one.0));
        self.edit_below(&order, 0, &mut change);
    }

    fn edit_below(
        &mut self,
        places: &[(&[u32], usize)],
        depth: usize,
        change: &mut dyn FnMut(usize, &mut Node),
    ) {
        for group in places.chunk_by(|one, other| one.0.get(depth) == other.0.get(depth)) {
            let Some(at) = group[0].0.get(depth).map(|at| *at as usize) else {
                group.iter().for_each(|(_, index)| change(*index, self));
                continue;
            };
            let edit_child = |child: &mut Node| child.edit_below(group, depth + 1, change);
            match &self.0 {
                // For one child it costs less to cut the text than to open it.
                Form::Text(text) if group.len() == places.len() => *self = with_child(text, at, edit_child),
                _ => self.open().change(at, edit_child),
            }
        }
        self.pack_if_small();
    }

    /// The children of an array or an object, for a change within [`Node::edit`].
    pub fn open(&mut self) -> &mut Container {
        if let Form::Text(text) = &self.0 {
            assert!(text.starts_with(['[', '{']), "only arrays and objects have children");
            self.0 = Form::Open(Box::new(Container::of_compact(text)));
        }
        let Form::Open(container) = &mut self.0 else { unreachable!("it was just opened") };
        container
    }

    fn pack_if_small(&mut self) {
        if matches!(&self.0, Form::Open(container) if container.text_len() <= PACKED_MAX) {
            self.0 = Form::Text(self.value().text().into_owned().into());
        }
    }

    /// Appends a string to this one.
    pub fn append_string(&mut self, string: Value<'_>) {
        if let (Form::Text(text), Value::Text(more)) = (&mut self.0, string) {
            text.pop();
            text.push_str(&more[1..]);
        }
    }

    /// Empties an array or an object, and makes a number 0.
    pub fn clear(&mut self) {
        match self.value().kind() {
            Kind::Array => *self = Node::of_compact("[]"),
            Kind::Object => *self = Node::of_compact("{}"),
            Kind::Integer | Kind::Float => *self = Node::of_compact("0"),
            Kind::Null | Kind::Boolean | Kind::String => {}
        }
    }

    /// Applies a merge patch (RFC 7396).
    pub fn merge(&mut self, patch: Value<'_>) {
        if patch.kind() != Kind::Object {
            return *self = patch.into();
        }
        if self.value().kind() != Kind::Object {
            *self = Node::of_compact("{}");
        }
        let object = self.open();
        for (name, value) in patch.children() {
            match (object.index_of(name), value.kind()) {
                (Some(at), Kind::Null) => drop(object.remove(at)),
                (None, Kind::Null) => {}
                (at, _) => {
                    let at = at.unwrap_or_else(|| object.add_member(name, Node::default()));
                    object.change(at, |member| member.merge(value));
                }
            }
        }
        self.pack_if_small();
    }

    /// Frees about `count` parts of a deleted value. Returns true if the rest can be dropped quickly.
    pub fn drain(&mut self, count: usize) -> bool {
        let Form::Open(container) = &mut self.0 else { return true };
        let mut freed = 0;
        while freed < count {
            let Some(last) = container.values.back_mut() else { return true };
            if last.parts() > count && !last.drain(count) {
                return false;
            }
            freed += container.values.pop_back().map_or(0, |last| last.parts());
            container.names.as_mut().map(IndexSet::pop);
        }
        false
    }

    /// Gives new memory to the texts that `wants` asks for, in some children from the index `from` on. Returns the next
    /// index, or 0 at the end. A child with very many parts is left alone.
    pub fn relocate(&mut self, from: usize, wants: &mut dyn FnMut(&[u8]) -> bool) -> usize {
        const PARTS_AT_ONCE: usize = 1024;
        match &mut self.0 {
            Form::Text(text) if text.is_heap_allocated() && wants(text.as_bytes()) => {
                *text = text.as_str().into()
            }
            Form::Text(_) => {}
            Form::Open(container) => {
                let mut parts = 0;
                for (at, child) in container.values.iter_mut().enumerate().skip(from) {
                    if parts >= PARTS_AT_ONCE {
                        return at;
                    }
                    parts += child.parts();
                    if child.parts() <= PARTS_AT_ONCE {
                        child.relocate(0, wants);
                    }
                }
            }
        }
        0
    }
}

/// The array or object `text`, with its child at the index `at` changed.
fn with_child(text: &str, at: usize, change: impl FnOnce(&mut Node)) -> Node {
    let (_, old) = Parts::of(text).nth(at).expect("a path has found it");
    let (start, mut child) = (old.as_ptr().addr() - text.as_ptr().addr(), Node::of_compact(old));
    change(&mut child);
    if text.len() - old.len() + child.value().text_len() <= PACKED_MAX {
        return Node(Form::Text(
            [&text[..start], &child.value().text(), &text[start + old.len()..]].concat().into(),
        ));
    }
    let mut container = Container::of_compact(text);
    container.change(at, |old| *old = child);
    Node(Form::Open(Box::new(container)))
}

impl Container {
    fn of_compact(text: &str) -> Container {
        let names = text.starts_with('{').then(IndexSet::default);
        let mut container = Container { names, values: VecDeque::new(), size: Size::default() };
        Parts::of(text).for_each(|(name, value)| _ = container.add_member(name, Node::of_compact(value)));
        if text.len() > PACKED_MAX {
            container.values.shrink_to_fit();
        }
        container
    }

    pub(crate) fn text_len(&self) -> usize {
        self.size.text.max(1) + 1
    }

    /// The number of separately stored values below it.
    pub(crate) fn parts(&self) -> usize {
        self.size.nodes
    }

    /// The quoted name of a child; empty in an array.
    pub(crate) fn name(&self, at: usize) -> &str {
        self.names.as_ref().map_or("", |names| &names[at])
    }

    pub(crate) fn index_of(&self, name: &str) -> Option<usize> {
        self.names.as_ref()?.get_index_of(name)
    }

    fn size_of(&self, at: usize) -> Size {
        let (name, size) = (self.name(at), self.values[at].size());
        Size { text: size.text + 1 + name.len() + usize::from(!name.is_empty()), ..size }
    }

    /// The number of children.
    pub fn count(&self) -> usize {
        self.values.len()
    }

    fn change(&mut self, at: usize, change: impl FnOnce(&mut Node)) {
        self.size -= self.values[at].size();
        change(&mut self.values[at]);
        self.size += self.values[at].size();
    }

    /// Adds a child whose quoted name is new, and returns its index.
    pub fn add_member(&mut self, name: &str, value: Node) -> usize {
        let (at, is_new) = (self.count(), self.names.as_mut().is_none_or(|names| names.insert(name.into())));
        assert!(is_new, "an object has each name once");
        self.values.push_back(value);
        self.size += self.size_of(at);
        at
    }

    /// Inserts elements into an array, before the index `at`.
    pub fn insert(&mut self, at: usize, elements: &[Node]) {
        let later = self.count() - at;
        self.values.rotate_right(later);
        self.values.extend(elements.iter().cloned());
        self.values.rotate_left(later);
        (at..at + elements.len()).for_each(|at| self.size += self.size_of(at));
    }

    /// Removes a child. In an object the last one takes its place, as in Redis.
    pub fn remove(&mut self, at: usize) -> Node {
        self.size -= self.size_of(at);
        let removed = match &mut self.names {
            Some(names) => names.swap_remove_index(at).and(self.values.swap_remove_back(at)),
            None => self.values.remove(at),
        };
        removed.expect("its size was just read")
    }

    /// Removes the children at these indexes, which ascend.
    pub fn remove_all(&mut self, indexes: &[usize]) {
        if self.names.is_some() || indexes.len() == 1 {
            return indexes.iter().rev().for_each(|at| drop(self.remove(*at)));
        }
        indexes.iter().for_each(|at| self.size -= self.size_of(*at));
        let mut next = 0..;
        self.values.retain(|_| next.next().is_some_and(|at| indexes.binary_search(&at).is_err()));
    }

    /// Removes the elements of an array that are outside `kept`.
    pub fn trim(&mut self, kept: Range<usize>) {
        (0..kept.start).chain(kept.end..self.count()).for_each(|at| self.size -= self.size_of(at));
        self.values.truncate(kept.end);
        self.values.drain(..kept.start);
        self.values.shrink_to(2 * kept.len());
    }
}
