//! The stored form of a value, and changes to it.

use std::ops::{AddAssign, Range, SubAssign};

use base::shared::{Shared, SharedVec, samples};
use compact_str::{CompactString, ToCompactString};
use smallvec::SmallVec;

use crate::names::Names;
use crate::text::Parts;
use crate::{Error, Kind, Number, Value, parse};

/// An array or an object is stored as text up to this length in bytes. Each path into it reads that much.
const PACKED_MAX: usize = if cfg!(test) { 24 } else { 4096 };

/// Where a value is in a document: its index among its siblings, after those of its ancestors.
pub type Place = SmallVec<u32, 6>;

/// A JSON value. A clone shares its large parts until they change.
#[derive(Clone)]
pub struct Node(pub(crate) Form);

#[derive(Clone)]
pub(crate) enum Form {
    Text(CompactString),
    /// A string of more than [`PACKED_MAX`] bytes.
    Long(Shared<String>),
    Open(Shared<Container>),
}

/// An array or an object, as a list of its children.
#[derive(Clone)]
pub struct Container {
    /// The quoted names of the children of an object.
    pub(crate) names: Option<Names>,
    pub(crate) values: SharedVec<Node>,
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
        Node(match text.len() {
            ..=PACKED_MAX => Form::Text(text.into()),
            _ if text.starts_with(['[', '{']) => Form::Open(Shared::new(Container::of_compact(text))),
            _ => Form::Long(Shared::new(text.into())),
        })
    }

    /// For reading.
    pub fn value(&self) -> Value<'_> {
        match &self.0 {
            Form::Text(text) => Value::Text(text),
            Form::Long(text) => Value::Text(text),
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
        let mut order: SmallVec<(&[u32], usize), 4> = places.iter().map(AsRef::as_ref).zip(0..).collect();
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
            self.0 = Form::Open(Shared::new(Container::of_compact(text)));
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
        let Value::Text(more) = string else { return };
        match &mut self.0 {
            Form::Text(text) => *self = Node::of_compact(&[&text[..text.len() - 1], &more[1..]].concat()),
            Form::Long(text) => {
                text.pop();
                text.push_str(&more[1..]);
            }
            Form::Open(_) => {}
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
            let Some(at) = container.count().checked_sub(1).filter(|_| !container.is_shared()) else {
                return true;
            };
            let last = &mut container.values[at];
            if last.parts() > count && !last.drain(count) {
                return false;
            }
            freed += container.values.pop().map_or(0, |last| last.parts());
            container.names.iter_mut().for_each(|names| names.swap_remove(at));
        }
        false
    }

    /// The fraction of the value that no clone shares, estimated from about `count` samples.
    pub fn unshared_fraction(&self, count: usize) -> f64 {
        let values = match &self.0 {
            Form::Long(text) if text.is_shared() => return 0.0,
            Form::Open(container) if container.is_shared() => return 0.0,
            Form::Open(container) if container.count() > 0 => &container.values,
            _ => return 1.0,
        };
        let weights = || samples(values.len(), count).map(|at| (at, values[at].value().text_len()));
        let total: usize = weights().map(|(_, len)| len).sum();
        let own = weights().filter(|(at, _)| !values.is_shared(*at));
        own.map(|(at, len)| len as f64 * values[at].unshared_fraction((count * len / total).max(1)))
            .sum::<f64>()
            / total as f64
    }

    /// Gives new memory to the texts that `wants` asks for, in some children from the index `from` on. Returns the next
    /// index, or 0 at the end. A child with very many parts is left alone.
    pub fn relocate(&mut self, from: usize, wants: &mut dyn FnMut(&[u8]) -> bool) -> usize {
        const PARTS_AT_ONCE: usize = 1024;
        match &mut self.0 {
            Form::Text(text) if text.is_heap_allocated() && wants(text.as_bytes()) => {
                *text = text.as_str().into()
            }
            Form::Long(text) if !text.is_shared() && wants(text.as_bytes()) => {
                *text = Shared::new(text.as_str().into())
            }
            Form::Open(container) if !container.is_shared() => {
                let mut parts = 0;
                for at in from..container.count() {
                    if parts >= PARTS_AT_ONCE {
                        return at;
                    }
                    let own = container.values[at].parts();
                    parts += own;
                    if own <= PARTS_AT_ONCE && !container.values.is_shared(at) {
                        container.values[at].relocate(0, wants);
                    }
                }
            }
            _ => {}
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
    Node(Form::Open(Shared::new(container)))
}

impl Container {
    fn of_compact(text: &str) -> Container {
        let names = text.starts_with('{').then(Names::new);
        let mut container = Container { names, values: SharedVec::default(), size: Size::default() };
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
        self.names.as_ref().map_or("", |names| names.get(at))
    }

    pub(crate) fn index_of(&self, name: &str) -> Option<usize> {
        self.names.as_ref()?.index_of(name)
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
        let at = self.count();
        self.names.iter_mut().for_each(|names| names.push(name));
        self.values.push(value);
        self.size += self.size_of(at);
        at
    }

    /// Inserts elements into an array, before the index `at`.
    pub fn insert(&mut self, at: usize, elements: &[Node]) {
        for (at, element) in (at..).zip(elements) {
            self.values.insert(at, element.clone());
            self.size += self.size_of(at);
        }
    }

    /// Removes a child. In an object the last one takes its place, as in Redis.
    pub fn remove(&mut self, at: usize) -> Node {
        self.size -= self.size_of(at);
        let Some(names) = &mut self.names else { return self.values.remove(at) };
        names.swap_remove(at);
        self.values.swap_remove(at)
    }

    /// Removes the children at these indexes, which ascend.
    pub fn remove_all(&mut self, indexes: &[usize]) {
        if self.names.is_some() || indexes.len() == 1 {
            return indexes.iter().rev().for_each(|at| drop(self.remove(*at)));
        }
        indexes.iter().for_each(|at| self.size -= self.size_of(*at));
        self.values.retain(|at| indexes.binary_search(&at).is_err());
    }

    /// Removes the elements of an array that are outside `kept`.
    pub fn trim(&mut self, kept: Range<usize>) {
        (kept.end..self.count()).rev().for_each(|at| drop(self.remove(at)));
        (0..kept.start).for_each(|_| drop(self.remove(0)));
    }
}
