//! Reads a value, in whichever form it is stored.

use std::borrow::Cow;

use crate::node::Container;
use crate::text::{self, Parts, unquote};
use crate::{Layout, Node, Number};

/// A value of a document.
#[derive(Clone, Copy)]
pub enum Value<'a> {
    /// Its compact text.
    Text(&'a str),
    /// Its children.
    Open(&'a Container),
}

/// The type of a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "each is its own name")]
pub enum Kind {
    Null,
    Boolean,
    Integer,
    Float,
    String,
    Array,
    Object,
}

impl Kind {
    /// Its name in JSON.TYPE.
    pub fn name(self) -> &'static str {
        match self {
            Kind::Null => "null",
            Kind::Boolean => "boolean",
            Kind::Integer => "integer",
            Kind::Float => "number",
            Kind::String => "string",
            Kind::Array => "array",
            Kind::Object => "object",
        }
    }
}

impl<'a> Value<'a> {
    /// Its type.
    pub fn kind(self) -> Kind {
        match self {
            Value::Open(Container { names: Some(_), .. }) => Kind::Object,
            Value::Open(_) => Kind::Array,
            Value::Text(text) => match text.as_bytes()[0] {
                b'{' => Kind::Object,
                b'[' => Kind::Array,
                b'"' => Kind::String,
                b'n' => Kind::Null,
                b't' | b'f' => Kind::Boolean,
                _ if text.contains(['.', 'e']) => Kind::Float,
                _ => Kind::Integer,
            },
        }
    }

    /// Whether it is an array or an object.
    pub fn is_container(self) -> bool {
        !matches!(self, Value::Text(text) if !text.starts_with(['[', '{']))
    }

    /// The length of its compact text, in bytes.
    pub fn text_len(self) -> usize {
        match self {
            Value::Text(text) => text.len(),
            Value::Open(container) => container.text_len(),
        }
    }

    pub(crate) fn parts(self) -> usize {
        1 + if let Value::Open(container) = self { container.parts() } else { 0 }
    }

    /// An estimate of the memory that it takes, in bytes.
    pub fn memory_bytes(self) -> usize {
        self.text_len() + self.parts() * size_of::<Node>()
    }

    /// Its compact text.
    pub fn text(self) -> Cow<'a, str> {
        match self {
            Value::Text(text) => Cow::Borrowed(text),
            Value::Open(container) => {
                let mut text = String::with_capacity(container.text_len());
                Layout::default().write(self, 0, &mut text);
                Cow::Owned(text)
            }
        }
    }

    /// The string, if it is one.
    pub fn as_str(self) -> Option<Cow<'a, str>> {
        if let Value::Text(text) = self { text.starts_with('"').then(|| unquote(text)) } else { None }
    }

    /// The number, if it is one.
    pub fn as_number(self) -> Option<Number> {
        if let Value::Text(text) = self { Number::parse(text) } else { None }
    }

    /// The boolean, if it is one.
    pub fn as_bool(self) -> Option<bool> {
        if let Value::Text(text) = self { text.parse().ok() } else { None }
    }

    /// The children with their quoted names, which are empty in an array.
    pub fn children(self) -> impl Iterator<Item = (&'a str, Value<'a>)> {
        let (mut parts, mut at) = (Parts::of(if let Value::Text(text) = self { text } else { "" }), 0);
        std::iter::from_fn(move || match self {
            Value::Text(_) => parts.next().map(|(name, text)| (name, Value::Text(text))),
            Value::Open(container) => {
                let child = container.values.get(at)?.value();
                at += 1;
                Some((container.name(at - 1), child))
            }
        })
    }

    /// The number of children.
    pub fn count(self) -> usize {
        match self {
            Value::Text(text) => Parts::of(text).count(),
            Value::Open(container) => container.count(),
        }
    }

    /// The child at this index.
    pub fn child(self, at: usize) -> Option<Value<'a>> {
        match self {
            Value::Text(text) => Parts::of(text).nth(at).map(|(_, text)| Value::Text(text)),
            Value::Open(container) => container.values.get(at).map(|child| child.value()),
        }
    }

    /// The child of an object with this quoted name, and its index.
    pub fn member(self, name: &str) -> Option<(usize, Value<'a>)> {
        match self {
            Value::Text(text) if !text.starts_with('{') => None,
            Value::Text(_) => self
                .children()
                .enumerate()
                .find_map(|(at, (own, child))| (own == name).then_some((at, child))),
            Value::Open(container) => container.index_of(name).map(|at| (at, container.values[at].value())),
        }
    }

    /// How many arrays and objects are nested in it, including itself.
    pub fn depth(self) -> usize {
        match self {
            Value::Text(text) => text::depth(text),
            Value::Open(_) => 1 + self.children().map(|(_, child)| child.depth()).max().unwrap_or(0),
        }
    }

    /// Whether both have the same type and content. The order in an object does not count.
    pub fn equals(self, other: Value<'_>) -> bool {
        self.equals_by(other, |one, other| one == other)
    }

    /// Likewise, with this rule for numbers.
    pub(crate) fn equals_by(self, other: Value<'_>, same: fn(Number, Number) -> bool) -> bool {
        match self.kind() {
            Kind::Integer | Kind::Float => {
                self.as_number().zip(other.as_number()).is_some_and(|(one, other)| same(one, other))
            }
            kind if kind != other.kind() => false,
            Kind::Array | Kind::Object if self.count() != other.count() => false,
            Kind::Array => {
                self.children().zip(other.children()).all(|(one, other)| one.1.equals_by(other.1, same))
            }
            Kind::Object => self
                .children()
                .all(|(name, one)| other.member(name).is_some_and(|(_, other)| one.equals_by(other, same))),
            _ => self.text() == other.text(),
        }
    }
}
