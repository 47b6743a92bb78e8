//! What is known of values and variables.
//!
//! The reader assumes that a variable keeps its first value and that a table is never changed. Where the text shows
//! otherwise, it *widens* the assumption and starts again. Only a reading that widens nothing counts, so the order in which
//! statements run does not matter.

use super::Argument::{self, Key, Keys, Literal, Unknown, Unknowns};
use super::records::Record;
use super::{Reader, Role};

/// Identifies the place in the text that declares a variable or creates a table.
pub(super) type Site = usize;

/// What is known of the value of an expression. Each may also be nil or false, with which no command can be called,
/// except for a number, a plain literal, and a plain key whose number is within KEYS.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Value<'a> {
    Nil,
    Plain(Argument<'a>),
    /// One of those three, or nil or false.
    Optional(Argument<'a>),
    /// The values with this index in [`Reader::lists`].
    Several(usize),
    /// One of two strings.
    Either([&'a [u8]; 2]),
    /// A whole number from 1 on.
    Positive(u32),
    /// The length of KEYS or of ARGV.
    Length,
    Table(Table, Site),
    Record(Record),
    /// What `ipairs` or `pairs` returns for such a table.
    Loop(Table),
    Redis,
    RedisCall,
    RegisterFunction,
    /// The function with this index in [`Reader::closures`].
    Closure(usize),
    Pairs,
    Next,
    Unpack,
    Tostring,
    Assert,
    /// `cjson`, `cmsgpack`, `math` or `string`.
    Library,
    Pcall,
    Xpcall,
    TableLibrary,
    Getn,
    Insert,
    Remove,
    Sort,
    /// A function that neither changes nor keeps a table, and has one result, such as `type`.
    Inspect,
}

/// A table whose elements are known.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Table {
    Keys,
    Argv,
    /// The script has made it of elements of KEYS.
    SomeKeys,
    /// It begins empty in each call, and the script adds only such elements.
    Collected,
    /// It has such an element at each odd place; see [`pairs`](super::pairs).
    Pairs,
    /// It has the values with this index in [`Reader::lists`].
    List(usize),
}

/// Each use of a name searches the variables in scope. Lua allows 200 for each of the nested functions.
const LOCALS_MAX: usize = 1000;

const KEY: Value<'_> = Value::Plain(Key(None));
pub(super) const UNKNOWN: Value<'_> = Value::Plain(Unknown);
pub(super) const UNKNOWNS: Value<'_> = Value::Plain(Unknowns);

impl Table {
    pub(super) fn element(self, index: Value<'_>) -> Value<'static> {
        Value::Plain(match (self, index) {
            (Table::Keys, Value::Positive(at)) => Key(Some(at)),
            (Table::Argv, Value::Positive(at)) => Argument::Element(at),
            (Table::Argv | Table::Pairs | Table::List(_), _) => Unknown,
            _ => Key(None),
        })
    }
}

impl<'a> Value<'a> {
    /// The first of the values that it stands for.
    pub(super) fn first(self) -> Option<Value<'a>> {
        match self {
            Value::Plain(Keys) => Some(KEY),
            Value::Plain(Unknowns | Argument::Pairs) | Value::Several(_) => Some(UNKNOWN),
            Value::Loop(_) => None,
            value => Some(value),
        }
    }

    /// The same, or nil or false.
    pub(super) fn or_nil(self) -> Value<'a> {
        match self {
            Value::Plain(argument @ (Literal(_) | Argument::Integer(_) | Key(Some(_)))) => {
                Value::Optional(argument)
            }
            Value::Positive(number) => Value::Optional(Argument::Integer(number)),
            _ => self,
        }
    }

    /// What it is unless it is nil or false.
    pub(super) fn if_any(self) -> Value<'a> {
        if let Value::Optional(argument) = self { Value::Plain(argument) } else { self }
    }

    /// What the variable at `place` gets from a list of expressions.
    pub(super) fn at(values: &[Value<'a>], place: usize) -> Option<Value<'a>> {
        match (values.get(place), values.last()) {
            (Some(value), _)
            | (_, Some(value @ (Value::Plain(Keys | Argument::Pairs | Unknowns) | Value::Loop(_)))) => {
                value.first()
            }
            _ => Some(Value::Nil),
        }
    }
}

impl<'a> Reader<'_, 'a> {
    /// Lets a value go where the reader does not follow it; `None` if it could call commands from there unseen.
    pub(super) fn escape(&mut self, value: Value<'a>) -> Option<Argument<'a>> {
        match value {
            Value::Plain(argument) | Value::Optional(argument) => return Some(argument),
            Value::Several(_) => return Some(Unknowns),
            Value::Positive(number) => return Some(Argument::Integer(number)),
            Value::Redis | Value::RedisCall | Value::RegisterFunction | Value::Loop(_) => return None,
            Value::Table(_, site) | Value::Record(Record { site, .. }) => self.widen(site, UNKNOWN)?,
            Value::Closure(closure) => self.escaped.push(closure),
            _ => {}
        }
        Some(Unknown)
    }

    pub(super) fn escape_all(&mut self, values: &[Value<'a>]) -> Option<Value<'a>> {
        values.iter().try_for_each(|value| self.escape(*value).map(drop)).map(|()| UNKNOWN)
    }

    /// What is known of a value that is one of these two.
    pub(super) fn join(&mut self, one: Value<'a>, other: Value<'a>) -> Option<Value<'a>> {
        use Value::{Either, Nil, Plain};
        Some(match (one.if_any(), other.if_any()) {
            _ if one == other => one,
            (one, other) if one == other => one.or_nil(),
            (Nil, value @ (Plain(_) | Either(_))) | (value @ (Plain(_) | Either(_)), Nil) => value.or_nil(),
            (Plain(Key(_)), Plain(Key(_))) => KEY,
            (Plain(Literal(a)), Plain(Literal(b))) => Either([a.min(b), a.max(b)]),
            (Either(both), Plain(Literal(a))) | (Plain(Literal(a)), Either(both)) if both.contains(&a) => {
                Either(both)
            }
            _ => self.escape_all(&[one, other])?,
        })
    }

    pub(super) fn widened(&mut self, site: Site, value: Value<'a>) -> Option<Value<'a>> {
        self.join(value, self.widened.get(&site).copied().unwrap_or(value))
    }

    pub(super) fn widen(&mut self, site: Site, value: Value<'a>) -> Option<()> {
        let value = self.widened(site, value)?;
        self.widened.insert(site, value);
        self.has_widened = true;
        Some(())
    }

    pub(super) fn table_at(&self, table: Table, site: Site) -> Value<'a> {
        match self.widened.get(&site) {
            None => Value::Table(table, site),
            Some(elements) if *elements == KEY => Value::Table(Table::SomeKeys, site),
            Some(_) => UNKNOWN,
        }
    }

    /// `table.remove` or `table.sort` on a table of keys. They stay keys, but have other numbers.
    pub(super) fn remove(&mut self, table: Table, site: Site) -> Option<Value<'a>> {
        if table == Table::Keys {
            self.widen(site, KEY)?;
        }
        // An empty table gives no value at all.
        Some(Value::Plain(Keys))
    }

    /// Whether a variable or a table that is created now may still be there in a later call.
    pub(super) fn outlives_call(&self) -> bool {
        matches!(self.role, Role::Loading | Role::Stored)
    }

    /// Whether the script has made `table` of the keys of this call, and `value` is another one.
    pub(super) fn keeps_only_keys(&self, table: Value<'a>, value: Value<'a>) -> bool {
        matches!(table, Value::Table(Table::SomeKeys | Table::Collected, _))
            && matches!(value.if_any(), Value::Plain(Key(_)))
            && !self.outlives_call()
    }

    pub(super) fn insert(&mut self, table: Value<'a>, value: Value<'a>) -> Option<()> {
        if !self.keeps_only_keys(table, value) {
            self.escape_all(&[table, value])?;
        // The loop may be one over this table.
        } else if self.is_in_loop && matches!(table, Value::Table(Table::SomeKeys, _)) {
            self.note_unbounded();
        }
        Some(())
    }

    pub(super) fn declare(&mut self, name: &'a str, value: Value<'a>) -> Option<()> {
        // A variable that outlives a call must not become a key, because the next call declares other keys.
        let value = if self.outlives_call() && value == Value::Nil { UNKNOWN } else { value };
        let value = self.widened(name.as_ptr().addr(), value)?;
        (self.locals.len() < LOCALS_MAX).then(|| self.locals.push((name, value)))
    }

    pub(super) fn local(&self, name: &str) -> Option<(&'a str, Value<'a>)> {
        self.locals.iter().rfind(|(local, _)| *local == name).copied()
    }

    pub(super) fn assign(&mut self, name: &str, value: Value<'a>) -> Option<()> {
        // Globals are read-only, so the script fails here.
        self.local(name).map_or(Some(()), |variable| self.change(variable, value))
    }

    pub(super) fn change(&mut self, (declared, known): (&str, Value<'a>), value: Value<'a>) -> Option<()> {
        let joined = self.join(known, value)?;
        if joined == known { Some(()) } else { self.widen(declared.as_ptr().addr(), joined) }
    }
}
