//! Reads from the text of a script which commands it can call, and which of their arguments are elements of KEYS.
//!
//! The server uses this to prove that a script touches only the keys that it declares. So whatever the reader cannot
//! follow is unknown ([`values`]), and it gives up if that could be `redis.call` itself.
//!
//! It also notes whatever could make a script run without end: `while`, `repeat`, recursion, functions that it cannot
//! follow, and all loops but a single level of them over KEYS or ARGV.

mod functions;
mod joined;
mod lists;
mod pairs;
mod records;
#[cfg(test)]
mod tests;
mod tokens;
mod values;

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use tokens::Token::{self, End, Number, Symbol, Text, Word};
use values::{Site, Table, UNKNOWN, UNKNOWNS, Value};

/// An argument of `redis.call`, the name of the command included.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Argument<'a> {
    /// This string.
    Literal(&'a [u8]),
    /// This whole number, from 1 on.
    Integer(u32),
    /// An element of KEYS, or nil; with its number, from 1, if that is known.
    Key(Option<u32>),
    /// The element of KEYS with this number, or any one value if there is none.
    KeyOrUnknown(u32),
    /// Any number of elements of KEYS. Only the last argument can be that.
    Keys,
    /// Any number of values, of which the first, the third and so on are elements of KEYS. Only the last argument can be that.
    Pairs,
    /// The element of ARGV with this number, from 1.
    Element(u32),
    /// The string with this index in [`Outline::joined`].
    Joined(usize),
    /// Any one value.
    Unknown,
    /// Any number of any values. Only the last argument can be that.
    Unknowns,
}

/// What the text of a script shows.
#[derive(Default)]
pub struct Outline<'a> {
    /// The arguments of each call of `redis.call` and `redis.pcall`.
    pub calls: Vec<Vec<Argument<'a>>>,
    /// The indexes of those whose reply is thrown away.
    pub discarded: Vec<usize>,
    /// The parts of joined strings: literals, and numbered elements of KEYS and ARGV.
    pub joined: Vec<Vec<Argument<'a>>>,
    /// It runs no longer than a transaction of as many commands.
    pub ends_soon: bool,
}

/// How deeply blocks, expressions and the calls of functions may be nested. Without optimization, a level takes 10 KiB of stack.
const DEPTH_MAX: usize = 128;

/// A longer string is unknown. A variable could bring it to any number of places, and each would compare or copy it.
const TEXT_MAX: usize = 4096;

/// How many times the length of a script may be read: it is read again after widening, and a function for each call.
const READINGS_MAX: usize = 64;

/// The outline of a script, or of one `function` of a library; `None` if it cannot be told for certain.
pub(crate) fn read<'a>(code: &'a [u8], function: Option<&'a str>) -> Option<Outline<'a>> {
    let tokens = tokens::tokens(code)?;
    // A function in a record or a result is read at each call, which can take too long.
    read_tokens(&tokens, function, true).or_else(|| read_tokens(&tokens, function, false))
}

fn read_tokens<'a>(
    tokens: &[Token<'a>],
    function: Option<&'a str>,
    is_thorough: bool,
) -> Option<Outline<'a>> {
    let (mut widened, mut fuel) = (BTreeMap::new(), (tokens.len() + 1) * READINGS_MAX);
    let (mut records, mut joined) = (BTreeSet::new(), joined::Strings::default());
    loop {
        let mut reader = Reader {
            rest: tokens,
            is_thorough,
            wanted: function,
            role: if function.is_some() { Role::Loading } else { Role::Called },
            fuel: fuel.checked_sub(tokens.len())?,
            widened,
            joined,
            records: records.clone(),
            ..Reader::default()
        };
        reader.shifted_arguments()?;
        reader.block()?;
        reader.expect(End)?;
        reader.enter_escaped()?;
        if reader.records != records {
            // It took the new records for unknown tables, and so has widened too much.
            reader.widened.clear();
        } else if !reader.has_widened {
            let Reader { calls, discarded, joined, may_last, .. } = reader;
            return Some(Outline { calls, discarded, joined: joined.parts, ends_soon: !may_last });
        }
        (widened, records, joined, fuel) = (reader.widened, reader.records, reader.joined, reader.fuel);
    }
}

/// When the code that is being read runs.
#[derive(Clone, Copy, PartialEq, Default)]
enum Role {
    /// In the script, or in the wanted function.
    #[default]
    Called,
    /// While the library is loaded.
    Loading,
    /// In another function of the library. It matters for what it does to the variables that they share.
    Sibling,
    /// At any time: it is a function that the library may keep from one call to the next.
    Stored,
}

/// What an assignment changes.
enum Target<'a> {
    Variable(&'a str),
    FieldOf(Value<'a>, &'a str),
    ElementOf(Value<'a>),
    /// The place behind the last element.
    EndOf(Value<'a>),
}

/// The keywords that end a block, and the globals that lead to other globals.
const NO_VALUES: [&str; 10] =
    ["end", "else", "elseif", "until", "_G", "getfenv", "setfenv", "load", "loadstring", "coroutine"];

const OPERATORS: [&str; 10] = ["+", "-", "*", "/", "%", "^", "<", "<=", ">", ">="];

/// Each method reads one part of the grammar, and returns `None` to give up.
#[derive(Default)]
struct Reader<'t, 'a> {
    rest: &'t [Token<'a>],
    /// The variables in scope, innermost last.
    locals: Vec<(&'a str, Value<'a>)>,
    closures: Vec<functions::Closure<'t, 'a>>,
    /// The closures that are being read.
    entered: Vec<functions::Frame<'a>>,
    /// The closures that may be called from anywhere, and are still to be read.
    escaped: Vec<usize>,
    lists: Vec<Vec<Value<'a>>>,
    joined: joined::Strings<'a>,
    /// It follows records, joined strings and the results of functions.
    is_thorough: bool,
    /// The tables that begin empty and have turned out to be records.
    records: BTreeSet<Site>,
    fields: BTreeMap<(records::Record, &'a str), Value<'a>>,
    widened: BTreeMap<Site, Value<'a>>,
    has_widened: bool,
    /// The function to read, if the code is a library.
    wanted: Option<&'a str>,
    role: Role,
    is_in_loop: bool,
    depth: usize,
    /// How many more tokens may be read.
    fuel: usize,
    calls: Vec<Vec<Argument<'a>>>,
    discarded: Vec<usize>,
    /// The place in the text at which the last of `calls` ends, and the first of those that it stands for.
    last_call: (Site, usize),
    may_last: bool,
}

impl<'a> Reader<'_, 'a> {
    fn peek(&self) -> Token<'a> {
        self.rest.first().copied().unwrap_or(End)
    }

    fn next(&mut self) -> Token<'a> {
        self.rest.split_off_first().copied().unwrap_or(End)
    }

    fn skip(&mut self, token: Token<'_>) -> bool {
        self.peek() == token && self.next() == token
    }

    fn expect(&mut self, token: Token<'_>) -> Option<()> {
        self.skip(token).then_some(())
    }

    fn name(&mut self) -> Option<&'a str> {
        if let Word(name) = self.next() { Some(name) } else { None }
    }

    fn list<T>(&mut self, item: fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.skip(Symbol(",")) {
            items.push(item(self)?);
        }
        Some(items)
    }

    fn is_at_end_of_block(&self) -> bool {
        matches!(self.peek(), End | Word("end" | "else" | "elseif" | "until"))
    }

    fn nested<T>(&mut self, read: fn(&mut Self) -> Option<T>) -> Option<T> {
        self.depth = Some(self.depth + 1).filter(|depth| *depth <= DEPTH_MAX)?;
        read(self).inspect(|_| self.depth -= 1)
    }

    fn note_unbounded(&mut self) {
        self.may_last |= self.role == Role::Called;
    }

    fn block(&mut self) -> Option<()> {
        let outer = self.locals.len();
        while !self.is_at_end_of_block() {
            self.nested(Self::statement)?;
        }
        // The condition of `repeat` sees the variables of its block.
        if self.skip(Word("until")) {
            self.expression()?;
        }
        self.locals.truncate(outer);
        Some(())
    }

    fn statement(&mut self) -> Option<()> {
        if self.skip(Symbol(";")) || self.skip(Word("break")) {
            Some(())
        } else if self.skip(Word("local")) {
            if self.skip(Word("function")) {
                // It sees itself.
                let name = self.name()?;
                self.declare(name, Value::Closure(self.closures.len()))?;
                return self.define(false).map(drop);
            }
            if let Some((name, table)) = self.table_of_pairs() {
                return self.declare(name, table);
            }
            let names = self.list(Self::name)?;
            let values = if self.skip(Symbol("=")) { self.expressions()? } else { Vec::new() };
            names
                .iter()
                .enumerate()
                .try_for_each(|(place, name)| self.declare(name, Value::at(&values, place)?))
        } else if self.skip(Word("return")) {
            let is_bare = self.is_at_end_of_block() || self.peek() == Symbol(";");
            let values = if is_bare { Vec::new() } else { self.expressions()? };
            self.note_return(values);
            Some(())
        } else if self.skip(Word("while")) {
            self.note_unbounded();
            self.expression().map(drop)
        } else if self.skip(Word("repeat")) {
            self.note_unbounded();
            self.block()
        } else if self.skip(Word("function")) {
            self.named_function()
        } else if self.skip(Word("if")) {
            self.branches()
        } else if self.skip(Word("for")) {
            self.for_loop()
        } else if self.skip(Word("do")) {
            self.block()?;
            self.expect(Word("end"))
        } else {
            self.call_or_assignment()
        }
    }

    fn call_or_assignment(&mut self) -> Option<()> {
        let targets = self.list(Self::suffixed)?;
        if !self.skip(Symbol("=")) {
            if self.last_call.0 == self.rest.as_ptr().addr() {
                self.discarded.extend(mem::take(&mut self.last_call).1..self.calls.len());
            }
            return Some(());
        }
        let values = self.expressions()?;
        targets
            .into_iter()
            .enumerate()
            .try_for_each(|(place, (_, target))| self.store(target, Value::at(&values, place)?))
    }

    fn store(&mut self, target: Target<'a>, value: Value<'a>) -> Option<()> {
        match target {
            Target::Variable(name) => self.assign(name, value),
            Target::FieldOf(table, name) => self.set_field(table, name, value),
            Target::ElementOf(table) => self.insert(table, value),
            Target::EndOf(table) => self.append(table, value),
        }
    }

    fn branches(&mut self) -> Option<()> {
        loop {
            self.expression()?;
            self.expect(Word("then"))?;
            self.block()?;
            if !self.skip(Word("elseif")) {
                break;
            }
        }
        if self.skip(Word("else")) {
            self.block()?;
        }
        self.expect(Word("end"))
    }

    fn for_loop(&mut self) -> Option<()> {
        let (outer, names) = (self.locals.len(), self.list(Self::name)?);
        let element = match (self.next(), &self.expressions()?[..]) {
            (
                Symbol("="),
                [Value::Positive(_), Value::Length] | [Value::Positive(_), Value::Length, Value::Positive(_)],
            ) => UNKNOWN,
            (Word("in"), [Value::Loop(table)] | [Value::Next, Value::Table(table, _)]) => {
                // It may grow meanwhile.
                if matches!(table, Table::Collected | Table::Pairs | Table::List(_)) {
                    self.note_unbounded();
                }
                table.element(UNKNOWN)
            }
            (_, values) => {
                self.note_unbounded();
                self.escape_all(values)?
            }
        };
        for (place, name) in names.into_iter().enumerate() {
            self.declare(name, if place == 1 { element } else { UNKNOWN })?;
        }
        let is_nested = mem::replace(&mut self.is_in_loop, true);
        if is_nested {
            self.note_unbounded();
        }
        self.expect(Word("do"))?;
        self.block()?;
        self.is_in_loop = is_nested;
        self.locals.truncate(outer);
        self.expect(Word("end"))
    }

    fn expression(&mut self) -> Option<Value<'a>> {
        let mut value = self.conjunction()?;
        while self.skip(Word("or")) {
            let other = self.conjunction()?;
            value = match (value, self.join(value.first()?, other.first()?)?) {
                (Value::Plain(Argument::Key(Some(number))), UNKNOWN) => {
                    Value::Plain(Argument::KeyOrUnknown(number))
                }
                (_, joined) => joined,
            };
        }
        Some(value)
    }

    /// The result of `and` is its second operand, or else nil or false. The other operators bind more tightly. Their precedence can be
    /// ignored: a result is known only if all of them are `..`.
    fn conjunction(&mut self) -> Option<Value<'a>> {
        let mut value = self.operand()?;
        loop {
            value = if self.skip(Word("and")) {
                self.operand()?.first()?.or_nil()
            } else if self.skip(Symbol("==")) || self.skip(Symbol("~=")) {
                // A metamethod for this must be in the metatables of both.
                let other = self.operand()?;
                self.apply(Value::Inspect, &[value, other])?
            } else if self.skip(Symbol("..")) {
                let other = self.operand()?;
                self.concatenate(value, other)?
            } else if OPERATORS.iter().any(|operator| self.skip(Symbol(operator))) {
                let other = self.operand()?;
                self.escape_all(&[value, other])?
            } else {
                return Some(value);
            };
        }
    }

    fn operand(&mut self) -> Option<Value<'a>> {
        self.nested(Self::unary)
    }

    fn unary(&mut self) -> Option<Value<'a>> {
        let value = match self.peek() {
            Symbol("#" | "-") | Word("not") => {
                let (operator, operand) = (self.next(), self.operand()?);
                let function = match (operator, self.peek()) {
                    // `^` takes the operand first, and can pass it to a metamethod.
                    (_, Symbol("^")) | (Symbol("-"), _) => UNKNOWN,
                    (Symbol("#"), _) => Value::Getn,
                    _ => Value::Inspect,
                };
                return self.apply(function, &[operand])?.first();
            }
            Symbol("{") => return self.table(),
            Word("function") => {
                self.next();
                return self.define(false);
            }
            Number(digits) => {
                digits.parse().ok().filter(|number| *number > 0).map_or(UNKNOWN, Value::Positive)
            }
            Text(Some(text)) if text.len() <= TEXT_MAX => Value::Plain(Argument::Literal(text)),
            Text(_) | Word("true") => UNKNOWN,
            Word("nil" | "false") => Value::Nil,
            Symbol("...") => self.local("...").map_or(UNKNOWNS, |(_, values)| values),
            _ => return self.suffixed().map(|(value, _)| value),
        };
        self.next();
        Some(value)
    }

    /// What follows `[`.
    fn index(&mut self) -> Option<Value<'a>> {
        let index = self.expression()?;
        self.escape(index).and(self.expect(Symbol("]"))).map(|()| index)
    }

    /// A variable or parentheses, with indexes and calls.
    fn suffixed(&mut self) -> Option<(Value<'a>, Target<'a>)> {
        let (mut value, mut target) = match self.next() {
            Symbol("(") => {
                let inner = self.expression()?;
                self.expect(Symbol(")"))?;
                (inner.first()?, Target::ElementOf(UNKNOWN))
            }
            Word(name) if self.skip_end_of(name) => {
                return Some((UNKNOWN, Target::EndOf(self.variable(name)?)));
            }
            Word(name) => (self.variable(name)?, Target::Variable(name)),
            _ => return None,
        };
        loop {
            let before = value;
            if self.skip(Symbol(".")) {
                let name = self.name()?;
                // To read it would declare it as nil.
                value = if self.peek() == Symbol("=") { UNKNOWN } else { self.field(before, name)? };
                target = Target::FieldOf(before, name);
                continue;
            }
            value = if self.skip(Symbol("[")) {
                match (value, self.index()?) {
                    (Value::Table(table, _), index) => table.element(index),
                    (Value::Redis | Value::Record(_), Value::Plain(Argument::Literal(name))) => {
                        self.field(value, str::from_utf8(name).ok()?)?
                    }
                    _ => self.escape_all(&[value])?,
                }
            } else if self.skip(Symbol(":")) {
                let name = self.name()?;
                let method = self.field(value, name)?;
                self.call(method, &[value.first()?])?
            } else if matches!(self.peek(), Symbol("(" | "{") | Text(_)) {
                self.call(value, &[])?
            } else {
                return Some((value, target));
            };
            target = Target::ElementOf(before);
        }
    }

    fn variable(&self, name: &str) -> Option<Value<'a>> {
        if let Some((_, value)) = self.local(name) {
            return Some(value);
        }
        Some(match name {
            "KEYS" if self.wanted.is_none() => self.table_at(Table::Keys, 0),
            "ARGV" if self.wanted.is_none() => self.table_at(Table::Argv, 1),
            "redis" | "server" => Value::Redis,
            "ipairs" | "pairs" => Value::Pairs,
            "unpack" => Value::Unpack,
            "pcall" => Value::Pcall,
            "xpcall" => Value::Xpcall,
            "next" => Value::Next,
            "type" | "tonumber" => Value::Inspect,
            "tostring" => Value::Tostring,
            "assert" => Value::Assert,
            "cjson" | "cmsgpack" | "math" | "string" => Value::Library,
            "table" => Value::TableLibrary,
            _ if NO_VALUES.contains(&name) => return None,
            _ => UNKNOWN,
        })
    }

    /// The arguments of a call of `function`, which follow the `object` of a method. Returns its results.
    fn call(&mut self, function: Value<'a>, object: &[Value<'a>]) -> Option<Value<'a>> {
        if function == Value::RegisterFunction && object.is_empty() {
            return self.registration().map(|()| UNKNOWNS);
        }
        let values = match self.rest {
            [Symbol("("), Symbol(")"), rest @ ..] => {
                self.rest = rest;
                Vec::new()
            }
            [Symbol("("), rest @ ..] => {
                self.rest = rest;
                let values = self.expressions()?;
                self.expect(Symbol(")"))?;
                values
            }
            _ => vec![self.operand()?],
        };
        self.apply(function, &[object, &values].concat())
    }
}
