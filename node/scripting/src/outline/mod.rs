//! Reads from the text of a script which commands it can call, and which of their arguments are elements of KEYS.
//!
//! The server uses this to prove that a script touches only the keys that it declares. So the reader gives up at anything
//! that it cannot follow: `KEYS`, `ARGV` and `redis.call` must not be changed or passed on, and a variable that holds a key
//! must always hold one.
//!
//! It also notes whatever could make a script run without end: `while`, `repeat`, functions, and all loops but a single
//! level of them over KEYS or ARGV.

mod functions;
#[cfg(test)]
mod tests;
mod tokens;

use tokens::Token::{self, End, Number, Symbol, Text, Word};

/// An argument of `redis.call`, the name of the command included.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Argument<'a> {
    /// This string.
    Literal(&'a [u8]),
    /// An element of KEYS, or nil; with its number, from 1, if that is known.
    Key(Option<u32>),
    /// Any number of elements of KEYS. Only the last argument can be that.
    Keys,
    /// The element of ARGV with this number, from 1.
    Element(u32),
    /// Any one value.
    Unknown,
    /// Any number of any values. Only the last argument can be that.
    Unknowns,
}

/// What the text of a script shows.
pub struct Outline<'a> {
    /// The arguments of each call of `redis.call` and `redis.pcall`.
    pub calls: Vec<Vec<Argument<'a>>>,
    /// It runs no longer than a transaction of as many commands.
    pub ends_soon: bool,
}

/// How deeply blocks, expressions and the calls of functions may be nested. It is Lua's own limit for the first two.
const DEPTH_MAX: usize = 200;

/// How many times the length of a script may be read, because a function is read again for each call.
const READINGS_MAX: usize = 32;

/// The outline of a script, or of one `function` of a library; `None` if it cannot be told for certain.
pub(crate) fn read<'a>(code: &'a [u8], function: Option<&'a str>) -> Option<Outline<'a>> {
    let tokens = tokens::tokens(code)?;
    let mut reader = Reader {
        rest: &tokens,
        locals: Vec::new(),
        closures: Vec::new(),
        wanted: function,
        is_in_loop: false,
        depth: 0,
        fuel: (tokens.len() + 1) * READINGS_MAX,
        outline: Outline { calls: Vec::new(), ends_soon: true },
    };
    reader.block()?;
    (reader.rest.is_empty() && reader.wanted.is_none()).then_some(reader.outline)
}

/// What is known of the value of an expression.
#[derive(Clone, Copy, PartialEq)]
enum Value<'a> {
    Plain(Argument<'a>),
    /// A whole number from 1 on.
    Positive(u32),
    /// The length of KEYS or of ARGV.
    Length,
    /// KEYS or ARGV, with what its elements are.
    Table(Argument<'a>),
    /// What `ipairs` or `pairs` returns for such a table.
    Loop(Argument<'a>),
    Redis,
    RedisCall,
    RegisterFunction,
    /// The function with this index in [`Reader::closures`].
    Closure(usize),
    Pairs,
    Unpack,
}

const KEY: Value<'_> = Value::Plain(Argument::Key(None));
const KEYS: Value<'_> = Value::Table(Argument::Key(None));
const ARGV: Value<'_> = Value::Table(Argument::Unknown);
const UNKNOWN: Value<'_> = Value::Plain(Argument::Unknown);
const UNKNOWNS: Value<'_> = Value::Plain(Argument::Unknowns);

/// The keywords that end a block, and the globals that lead to other globals.
const NO_VALUES: [&str; 10] =
    ["end", "else", "elseif", "until", "_G", "getfenv", "setfenv", "load", "loadstring", "coroutine"];

const OPERATORS: [&str; 13] = ["+", "-", "*", "/", "%", "^", "..", "==", "~=", "<", "<=", ">", ">="];

impl<'a> Value<'a> {
    /// The value as one that may go anywhere; `None` if the reader would lose track of something that matters.
    fn escape(self) -> Option<Argument<'a>> {
        match self {
            Value::Plain(argument) => Some(argument),
            Value::Positive(_) | Value::Length | Value::Pairs | Value::Unpack => Some(Argument::Unknown),
            _ => None,
        }
    }

    /// The first of the values that it stands for.
    fn first(self) -> Value<'a> {
        match self {
            Value::Plain(Argument::Keys) => KEY,
            Value::Plain(Argument::Unknowns) | Value::Loop(_) => UNKNOWN,
            value => value,
        }
    }

    /// What a variable with this value is known to hold from then on.
    fn in_variable(self) -> Value<'a> {
        match self {
            Value::Plain(Argument::Literal(_) | Argument::Element(_)) | Value::Positive(_) => UNKNOWN,
            value => value.first(),
        }
    }
}

/// Each method reads one part of the grammar, and returns `None` to give up.
struct Reader<'t, 'a> {
    rest: &'t [Token<'a>],
    /// The variables in scope, innermost last. Lua allows 200.
    locals: Vec<(&'a str, Value<'a>)>,
    closures: Vec<functions::Closure<'t, 'a>>,
    /// The function of a library to read, until it is found.
    wanted: Option<&'a str>,
    is_in_loop: bool,
    depth: usize,
    /// How many more tokens of functions may be read.
    fuel: usize,
    outline: Outline<'a>,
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
            if let [Word("function"), Word(name), rest @ ..]
            | [Word(name), Symbol("="), Word("function"), rest @ ..] = self.rest
            {
                let sees_itself = self.peek() == Word("function");
                self.rest = rest;
                return self.local_function(name, sees_itself);
            }
            let names = self.list(Self::name)?;
            let values = if self.skip(Symbol("=")) { self.values(names.len())? } else { Vec::new() };
            self.locals.extend(names.into_iter().zip(values.into_iter().chain(std::iter::repeat(UNKNOWN))));
            Some(())
        } else if self.skip(Word("return")) {
            let is_bare = self.is_at_end_of_block() || self.peek() == Symbol(";");
            let values = if is_bare { Vec::new() } else { self.list(Self::expression)? };
            // What a function returns may go anywhere.
            (self.outline.ends_soon || values.iter().all(|value| value.escape().is_some())).then_some(())
        } else if self.skip(Word("while")) {
            self.outline.ends_soon = false;
            self.expression().map(drop)
        } else if self.skip(Word("repeat")) {
            self.outline.ends_soon = false;
            self.block()
        } else if self.peek() == Word("function") {
            None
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

    /// The values that `count` variables get from a list of expressions.
    fn values(&mut self, count: usize) -> Option<Vec<Value<'a>>> {
        let mut values = self.list(Self::expression)?;
        if values.iter().any(|value| matches!(value, Value::Loop(_))) {
            return None;
        }
        let are_keys = values.last() == Some(&Value::Plain(Argument::Keys));
        values.resize(count, if are_keys { KEY } else { UNKNOWN });
        Some(values.into_iter().map(Value::in_variable).collect())
    }

    fn call_or_assignment(&mut self) -> Option<()> {
        let targets = self.list(Self::suffixed)?;
        if !self.skip(Symbol("=")) {
            return Some(());
        }
        let values = self.values(targets.len())?;
        let stays = |((known, is_element), value): ((Value<'a>, bool), Value<'a>)| {
            !is_element && (known == value || known == UNKNOWN && value.escape().is_some())
        };
        targets.into_iter().zip(values).all(stays).then_some(())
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
        let element = match (self.next(), &self.list(Self::expression)?[..]) {
            (
                Symbol("="),
                [Value::Positive(_), Value::Length] | [Value::Positive(_), Value::Length, Value::Positive(_)],
            ) => Argument::Unknown,
            (Word("in"), [Value::Loop(element)]) => *element,
            (_, values) => {
                self.outline.ends_soon = false;
                values.iter().all(|value| value.escape().is_some()).then_some(Argument::Unknown)?
            }
        };
        let value_at = |place| if place == 1 { Value::Plain(element) } else { UNKNOWN };
        self.locals.extend(names.into_iter().enumerate().map(|(place, name)| (name, value_at(place))));
        self.outline.ends_soon &= !std::mem::replace(&mut self.is_in_loop, true);
        self.expect(Word("do"))?;
        self.block()?;
        self.is_in_loop = false;
        self.locals.truncate(outer);
        self.expect(Word("end"))
    }

    /// The precedence of operators does not matter: their result is unknown.
    fn expression(&mut self) -> Option<Value<'a>> {
        let mut value = self.operand()?;
        while matches!(self.peek(), Word("and" | "or")) || OPERATORS.map(Symbol).contains(&self.peek()) {
            self.next();
            value.escape().and(self.operand()?.escape())?;
            value = UNKNOWN;
        }
        Some(value)
    }

    fn operand(&mut self) -> Option<Value<'a>> {
        self.nested(Self::unary)
    }

    fn unary(&mut self) -> Option<Value<'a>> {
        let value = match self.peek() {
            Symbol("#" | "-") | Word("not") => {
                let is_length = self.next() == Symbol("#");
                return match self.operand()? {
                    Value::Table(_) if is_length => Some(Value::Length),
                    value => value.escape().map(|_| UNKNOWN),
                };
            }
            Symbol("{") => return self.table(),
            Word("function") => {
                self.next();
                let closure = self.define()?;
                return self.enter(closure, &[]).map(|()| UNKNOWN);
            }
            Number(digits) => {
                digits.parse().ok().filter(|number| *number > 0).map_or(UNKNOWN, Value::Positive)
            }
            Text(Some(text)) => Value::Plain(Argument::Literal(text)),
            Text(None) | Word("nil" | "true" | "false") => UNKNOWN,
            Symbol("...") => UNKNOWNS,
            _ => return self.suffixed().map(|(value, _)| value),
        };
        self.next();
        Some(value)
    }

    fn table(&mut self) -> Option<Value<'a>> {
        self.expect(Symbol("{"))?;
        while !self.skip(Symbol("}")) {
            if self.skip(Symbol("[")) {
                self.index()?;
                self.expect(Symbol("="))?;
            } else if let [Word(_), Symbol("="), rest @ ..] = self.rest {
                self.rest = rest;
            }
            self.expression()?.escape()?;
            let _ = self.skip(Symbol(",")) || self.skip(Symbol(";"));
        }
        Some(UNKNOWN)
    }

    /// What follows `[`.
    fn index(&mut self) -> Option<Value<'a>> {
        let index = self.expression()?;
        index.escape().and(self.expect(Symbol("]"))).map(|()| index)
    }

    /// A variable or parentheses, with indexes and calls. Also returns whether that must not be assigned to.
    fn suffixed(&mut self) -> Option<(Value<'a>, bool)> {
        let mut value = match self.next() {
            Symbol("(") => {
                let inner = self.expression()?;
                self.expect(Symbol(")"))?;
                if let Value::Loop(_) = inner { return None } else { inner.first() }
            }
            Word(name) => self.variable(name)?,
            _ => return None,
        };
        let mut is_element = false;
        loop {
            let before = value;
            value = if self.skip(Symbol(".")) {
                match (value, self.name()?) {
                    (Value::Redis, "call" | "pcall") => Value::RedisCall,
                    (Value::Redis, "register_function") => Value::RegisterFunction,
                    (Value::Redis, _) => UNKNOWN,
                    _ => value.escape().map(|_| UNKNOWN)?,
                }
            } else if self.skip(Symbol("[")) {
                match (value, self.index()?) {
                    (KEYS, Value::Positive(at)) => Value::Plain(Argument::Key(Some(at))),
                    (ARGV, Value::Positive(at)) => Value::Plain(Argument::Element(at)),
                    (Value::Table(element), _) => Value::Plain(element),
                    _ => value.escape().map(|_| UNKNOWN)?,
                }
            } else if self.skip(Symbol(":")) {
                value.escape().and(self.name())?;
                self.call(UNKNOWN)?
            } else if matches!(self.peek(), Symbol("(" | "{") | Text(_)) {
                self.call(value)?
            } else if let Value::Closure(closure) = value {
                // It is passed on, so it may be called with anything.
                return self.enter(closure, &[]).map(|()| (UNKNOWN, true));
            } else {
                return Some((value, is_element));
            };
            is_element = matches!(before, Value::Table(_) | Value::Redis);
        }
    }

    fn variable(&self, name: &str) -> Option<Value<'a>> {
        if let Some((_, value)) = self.locals.iter().rfind(|(local, _)| *local == name) {
            return Some(*value);
        }
        Some(match name {
            "KEYS" => KEYS,
            "ARGV" => ARGV,
            "redis" | "server" => Value::Redis,
            "ipairs" | "pairs" => Value::Pairs,
            "unpack" => Value::Unpack,
            _ if NO_VALUES.contains(&name) => return None,
            _ => UNKNOWN,
        })
    }

    /// The arguments of a call of `function`. Returns its results.
    fn call(&mut self, function: Value<'a>) -> Option<Value<'a>> {
        if function == Value::RegisterFunction {
            return self.registration().map(|()| UNKNOWNS);
        }
        let values = match self.rest {
            [Symbol("("), Symbol(")"), rest @ ..] => {
                self.rest = rest;
                Vec::new()
            }
            [Symbol("("), rest @ ..] => {
                self.rest = rest;
                let values = self.list(Self::expression)?;
                self.expect(Symbol(")"))?;
                values
            }
            _ => vec![self.operand()?],
        };
        let (result, others) = match (function, &values[..]) {
            (Value::Closure(closure), _) => return self.enter(closure, &values).map(|()| UNKNOWNS),
            (Value::Pairs, [Value::Table(element)]) => return Some(Value::Loop(*element)),
            (Value::Unpack, [KEYS, range @ ..]) => (Value::Plain(Argument::Keys), range),
            (Value::Unpack, [Value::Table(_), range @ ..]) => (UNKNOWNS, range),
            (_, all) => (UNKNOWNS, all),
        };
        let mut arguments: Vec<Argument<'a>> =
            others.iter().map(|value| value.escape()).collect::<Option<_>>()?;
        if function != Value::RedisCall {
            return function.escape().map(|_| result);
        }
        // Only the last expression of a list can have several values.
        for argument in arguments.iter_mut().rev().skip(1) {
            *argument = Value::Plain(*argument).first().escape()?;
        }
        self.outline.calls.push(arguments);
        Some(UNKNOWN)
    }
}
