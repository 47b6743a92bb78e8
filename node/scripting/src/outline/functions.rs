//! Lua functions. The body of one is read at each of its calls, with what is known of the arguments there.

use std::collections::BTreeSet;
use std::mem;

use super::tokens::Token::{self, End, Symbol, Word};
use super::{Argument, Reader, Role, Table, Target, UNKNOWN, UNKNOWNS, Value};

/// More results of one function are not followed.
const RESULTS_MAX: usize = 16;

/// A function, from its parameters to its `end`, and the variables that it sees.
#[derive(Clone)]
pub(super) struct Closure<'t, 'a> {
    tokens: &'t [Token<'a>],
    locals: Vec<(&'a str, Value<'a>)>,
    is_method: bool,
}

/// A call that is being read.
pub(super) struct Frame<'a> {
    /// The closure, the role and the arguments.
    entry: (usize, Role, Vec<Value<'a>>),
    /// The values of each `return`.
    returns: Vec<Vec<Value<'a>>>,
}

impl<'a> Reader<'_, 'a> {
    /// Skips what follows `function`.
    pub(super) fn define(&mut self, is_method: bool) -> Option<Value<'a>> {
        let (start, mut open) = (self.rest, 1);
        while open > 0 {
            match self.next() {
                Word("function" | "if" | "do") => open += 1,
                Word("end") => open -= 1,
                End => return None,
                _ => {}
            }
        }
        self.fuel = self.fuel.checked_sub(self.locals.len())?;
        let locals = self.locals.clone();
        self.closures.push(Closure { tokens: &start[..start.len() - self.rest.len()], locals, is_method });
        Some(Value::Closure(self.closures.len() - 1))
    }

    /// What follows `function` in a statement such as `function a.b:c() end`.
    pub(super) fn named_function(&mut self) -> Option<()> {
        let name = self.name()?;
        let (mut target, mut is_method) = (Target::Variable(name), false);
        while self.peek() != Symbol("(") {
            let table = match target {
                Target::FieldOf(table, name) => self.field(table, name)?,
                _ => self.variable(name)?,
            };
            is_method = self.next() == Symbol(":");
            target = Target::FieldOf(table, self.name()?);
        }
        let function = self.define(is_method)?;
        self.store(target, function)
    }

    /// Follows a call. Returns its results.
    pub(super) fn apply(&mut self, function: Value<'a>, values: &[Value<'a>]) -> Option<Value<'a>> {
        match (function, values) {
            (Value::RedisCall, _) => return self.note_call(values).map(|()| UNKNOWN),
            (Value::Pairs, [Value::Table(table, _)]) => return Some(Value::Loop(*table)),
            (Value::Getn, [Value::Table(Table::Keys | Table::Argv, _)]) => return Some(Value::Length),
            (Value::Unpack, [Value::Table(Table::List(list), _)]) => return Some(Value::Several(*list)),
            (Value::Unpack, [Value::Table(Table::Pairs, _)]) => return Some(Value::Plain(Argument::Pairs)),
            (Value::Getn | Value::Next, [Value::Table(..)])
            | (Value::Unpack, [Value::Table(Table::Argv | Table::Pairs | Table::List(_), _), ..]) => {}
            (Value::Unpack, [Value::Table(..), ..]) => return Some(Value::Plain(Argument::Keys)),
            (Value::Tostring, [Value::Plain(Argument::Key(Some(number)))]) => {
                return Some(Value::Plain(Argument::KeyOrUnknown(*number)));
            }
            (
                Value::Inspect | Value::Tostring,
                [Value::Table(..) | Value::Record(_), others @ ..] | others,
            ) => {
                return self.escape_all(others);
            }
            (Value::Assert, [value @ Value::Plain(_)]) => return Some(*value),
            (Value::Assert, _) => return self.further_arguments(values, 0),
            (Value::Insert, [table, value]) => self.append(*table, *value)?,
            (Value::Remove, [Value::Table(table, site), ..]) | (Value::Sort, [Value::Table(table, site)])
                if !matches!(table, Table::Argv | Table::Pairs | Table::List(_)) =>
            {
                return self.remove(*table, *site);
            }
            (Value::Closure(closure), _) => return self.enter(closure, values),
            (Value::Pcall, [function, values @ ..]) if *function != Value::Pcall => {
                let results = self.apply(*function, values)?;
                self.escape(results)?;
            }
            (Value::Xpcall, [function, handler]) => {
                self.call_back(*function, &[]).and(self.call_back(*handler, &[UNKNOWN]))?
            }
            (Value::Sort, [table, order]) => {
                self.escape(*table).and(self.call_back(*order, &[UNKNOWN, UNKNOWN]))?
            }
            _ => _ = self.escape(function).and(self.escape_all(values))?,
        }
        Some(UNKNOWNS)
    }

    /// A standard function calls `function` any number of times, but does not keep it for a later call of the library.
    fn call_back(&mut self, function: Value<'a>, values: &[Value<'a>]) -> Option<()> {
        self.note_unbounded();
        let results = self.apply(function, values)?;
        self.escape(results).map(drop)
    }

    fn note_call(&mut self, values: &[Value<'a>]) -> Option<()> {
        let mut call = Vec::new();
        for value in self.flatten(values)? {
            call.push(match (self.role, self.escape(value)?) {
                (Role::Stored, argument @ (Argument::Literal(_) | Argument::Integer(_))) => argument,
                // They may be those of an earlier call.
                (Role::Stored, Argument::Keys | Argument::Pairs | Argument::Unknowns) => Argument::Unknowns,
                (Role::Stored, _) => Argument::Unknown,
                (_, argument) => argument,
            });
        }
        self.last_call = (self.rest.as_ptr().addr(), self.calls.len());
        match (self.role, values) {
            (Role::Loading | Role::Sibling, _) => {}
            (_, [Value::Either(names), ..]) => {
                self.calls.extend(names.map(|name| [&[Argument::Literal(name)], &call[1..]].concat()));
            }
            _ => self.calls.push(call),
        }
        Some(())
    }

    /// Reads a function as if it were called with `arguments`. Returns its results.
    fn enter(&mut self, closure: usize, arguments: &[Value<'a>]) -> Option<Value<'a>> {
        let entry = (closure, self.role, arguments.to_vec());
        if let Some(frame) = self.entered.iter_mut().find(|frame| frame.entry == entry) {
            // This call gets the same results, and cannot follow them.
            frame.returns.push(vec![UNKNOWNS]);
            self.note_unbounded();
            return Some(UNKNOWNS);
        }
        self.entered.push(Frame { entry, returns: Vec::new() });
        let Closure { tokens, locals, is_method } = self.closures[closure].clone();
        self.fuel = self.fuel.checked_sub(tokens.len() + locals.len())?;
        let caller = (mem::replace(&mut self.rest, tokens), mem::replace(&mut self.locals, locals));
        self.expect(Symbol("("))?;
        if is_method {
            self.declare("self", Value::at(arguments, 0)?)?;
        }
        for place in usize::from(is_method).. {
            match self.next() {
                Symbol(")") => break,
                Word(name) => self.declare(name, Value::at(arguments, place)?)?,
                Symbol("...") => {
                    let further = self.further_arguments(arguments, place)?;
                    // Lua 5.1 also has the further arguments in a variable.
                    self.locals.extend([("...", further), ("arg", UNKNOWN)]);
                }
                _ => return None,
            }
            self.skip(Symbol(","));
        }
        self.block()?;
        self.expect(Word("end"))?;
        (self.rest, self.locals) = caller;
        let Frame { returns, .. } = self.entered.pop()?;
        self.results(&returns)
    }

    pub(super) fn note_return(&mut self, values: Vec<Value<'a>>) {
        if let Some(frame) = self.entered.last_mut() {
            frame.returns.push(values);
        }
    }

    fn results(&mut self, returns: &[Vec<Value<'a>>]) -> Option<Value<'a>> {
        let count = returns.iter().map(Vec::len).max().unwrap_or(0);
        if !self.is_thorough
            || count > RESULTS_MAX
            || returns.iter().flatten().any(|value| value.first() != Some(*value))
        {
            return self.escape_all(&returns.concat()).map(|_| UNKNOWNS);
        }
        let mut results = Vec::new();
        for place in 0..count {
            let mut values =
                returns.iter().filter_map(|values| values.get(place)).filter(|it| **it != Value::Nil);
            let first = values.next().copied().unwrap_or(Value::Nil);
            // It may also end without `return`.
            results.push(values.try_fold(first, |known, value| self.join(known, *value))?.or_nil());
        }
        if let [result] = results[..] { Some(result) } else { self.further_arguments(&results, 0) }
    }

    /// Reads the functions that may be called with anything, any number of times.
    pub(super) fn enter_escaped(&mut self) -> Option<()> {
        self.role = if self.wanted.is_some() { Role::Stored } else { Role::Called };
        let mut read = BTreeSet::new();
        while let Some(closure) = self.escaped.pop() {
            self.may_last = true;
            if read.insert(closure) {
                let results = self.enter(closure, &[UNKNOWNS])?;
                self.escape(results)?;
            }
        }
        Some(())
    }

    /// The arguments of `redis.register_function`, in either form. Reads the callback.
    pub(super) fn registration(&mut self) -> Option<()> {
        let (in_parentheses, in_table) = (self.skip(Symbol("(")), self.skip(Symbol("{")));
        let (mut name, mut callback) = (None, None);
        while !self.skip(Symbol(if in_table { "}" } else { ")" })) {
            let field = match in_table {
                true => self.name().filter(|_| self.skip(Symbol("=")))?,
                false if name.is_none() => "function_name",
                false => "callback",
            };
            match field {
                "function_name" => name = Some(self.expression()?),
                "callback" => callback = Some(self.expression()?),
                "flags" | "description" => _ = self.expression()?,
                _ => return None,
            }
            (self.skip(Symbol(",")) || matches!(self.peek(), Symbol("}" | ")"))).then_some(())?;
        }
        if in_parentheses && in_table {
            self.expect(Symbol(")"))?;
        }
        let role = match name? {
            Value::Plain(Argument::Literal(name)) if name != self.wanted?.as_bytes() => Role::Sibling,
            _ => Role::Called,
        };
        let (outer, site) = (mem::replace(&mut self.role, role), self.rest.as_ptr().addr());
        self.apply(callback?, &[self.table_at(Table::Keys, site), self.table_at(Table::Argv, site + 1)])?;
        self.role = outer;
        Some(())
    }
}
