//! Lua functions. The body of one is read at each of its calls, with what is known of the arguments there.

use std::mem;

use super::tokens::Token::{self, End, Symbol, Text, Word};
use super::{ARGV, KEYS, Reader, UNKNOWN, Value};

/// A function, from its parameters to its `end`, and the variables that it sees.
#[derive(Clone)]
pub(super) struct Closure<'t, 'a> {
    tokens: &'t [Token<'a>],
    locals: Vec<(&'a str, Value<'a>)>,
}

impl<'a> Reader<'_, 'a> {
    /// Skips what follows `function`, and returns the index of the closure.
    pub(super) fn define(&mut self) -> Option<usize> {
        let (start, mut open) = (self.rest, 1);
        while open > 0 {
            match self.next() {
                Word("function" | "if" | "do") => open += 1,
                Word("end") => open -= 1,
                End => return None,
                _ => {}
            }
        }
        self.outline.ends_soon = false;
        self.fuel = self.fuel.checked_sub(self.locals.len())?;
        self.closures
            .push(Closure { tokens: &start[..start.len() - self.rest.len()], locals: self.locals.clone() });
        Some(self.closures.len() - 1)
    }

    pub(super) fn local_function(&mut self, name: &'a str, sees_itself: bool) -> Option<()> {
        let closure = self.define()?;
        let variable = (name, Value::Closure(closure));
        self.locals.push(variable);
        self.closures[closure].locals.extend(sees_itself.then_some(variable));
        Some(())
    }

    /// Reads a function as if it were called with `arguments`. Further parameters may be anything.
    pub(super) fn enter(&mut self, closure: usize, arguments: &[Value<'a>]) -> Option<()> {
        let Closure { tokens, locals } = self.closures[closure].clone();
        self.fuel = self.fuel.checked_sub(tokens.len() + locals.len())?;
        let caller = (mem::replace(&mut self.rest, tokens), mem::replace(&mut self.locals, locals));
        let mut arguments = arguments.iter().copied();
        self.expect(Symbol("("))?;
        while !self.skip(Symbol(")")) {
            let parameter = match (self.next(), arguments.next().unwrap_or(UNKNOWN)) {
                (_, Value::Loop(_)) => return None,
                (Word(name), value) => (name, value.in_variable()),
                // Lua 5.1 also has the further arguments in a variable.
                (Symbol("..."), first)
                    if arguments.by_ref().chain([first]).all(|it| it.escape().is_some()) =>
                {
                    ("arg", UNKNOWN)
                }
                _ => return None,
            };
            self.locals.push(parameter);
            self.skip(Symbol(","));
        }
        self.block()?;
        self.expect(Word("end"))?;
        (self.rest, self.locals) = caller;
        Some(())
    }

    /// The arguments of `redis.register_function`, in either form. Reads the callback if it is the wanted one.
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
                "function_name" => name = Some(self.next()),
                "callback" if self.skip(Word("function")) => callback = Some(Value::Closure(self.define()?)),
                "callback" => callback = Some(self.name().and_then(|name| self.variable(name))?),
                _ => _ = self.expression()?,
            }
            (self.skip(Symbol(",")) || matches!(self.peek(), Symbol("}" | ")"))).then_some(())?;
        }
        if in_parentheses && in_table {
            self.expect(Symbol(")"))?;
        }
        match (self.wanted.take_if(|wanted| name == Some(Text(Some(wanted.as_bytes())))), callback?) {
            (None, _) => Some(()),
            (Some(_), Value::Closure(closure)) => self.enter(closure, &[KEYS, ARGV]),
            (Some(_), _) => None,
        }
    }
}
