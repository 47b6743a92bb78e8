//! Values whose places are known: the `...` of a function, and tables such as `{'sadd', KEYS[1]}`, in which scripts collect
//! the arguments of a command.

use super::Argument::{Element, Integer, Key, KeyOrUnknown, Keys, Literal, Pairs};
use super::tokens::Token::{Number, Symbol, Word};
use super::tokens::tokens;
use super::{Reader, Site, Table, UNKNOWN, UNKNOWNS, Value};

impl<'a> Reader<'_, 'a> {
    /// Expressions with commas between them.
    pub(super) fn expressions(&mut self) -> Option<Vec<Value<'a>>> {
        let mut values = self.list(Self::expression)?;
        for value in values.iter_mut().rev().skip(1) {
            if let Value::Several(list) = *value {
                *value = Value::at(&self.lists[list], 0)?;
            }
        }
        if let Some(&Value::Several(list)) = values.last() {
            self.fuel = self.fuel.checked_sub(self.lists[list].len())?;
            values.pop();
            // The expression before has one value, also if no other follows now.
            if let Some(before) = values.last_mut() {
                *before = before.first()?;
            }
            values.extend(&self.lists[list]);
        }
        Some(values)
    }

    /// What is known of `values` if tables and functions among them are not followed any further.
    pub(super) fn flatten(&mut self, values: &[Value<'a>]) -> Option<Vec<Value<'a>>> {
        let flat = |(place, value): (usize, &Value<'a>)| match *value {
            Value::Optional(_) => Some(*value),
            // Only the last expression of a list can have several values.
            _ if place + 1 < values.len() => self.escape(value.first()?).map(Value::Plain),
            _ => self.escape(*value).map(Value::Plain),
        };
        values.iter().enumerate().map(flat).collect()
    }

    fn add_list(&mut self, values: Vec<Value<'a>>) -> usize {
        self.lists.push(values);
        self.lists.len() - 1
    }

    /// The `...` of a function that has `named` parameters before it.
    pub(super) fn further_arguments(&mut self, arguments: &[Value<'a>], named: usize) -> Option<Value<'a>> {
        let is_open = arguments.last().is_some_and(|last| last.first() != Some(*last));
        let mut values = self.flatten(&arguments[named.min(arguments.len() - usize::from(is_open))..])?;
        // The named parameters may have taken half a pair.
        values.iter_mut().filter(|value| **value == Value::Plain(Pairs)).for_each(|value| *value = UNKNOWNS);
        Some(Value::Several(self.add_list(values)))
    }

    pub(super) fn table(&mut self) -> Option<Value<'a>> {
        let (site, mut elements, mut is_list) = (self.rest.as_ptr().addr(), Vec::new(), true);
        let mut names = Vec::new();
        self.expect(Symbol("{"))?;
        while !self.skip(Symbol("}")) {
            if self.skip(Symbol("[")) {
                self.index()?;
                self.expect(Symbol("="))?;
                is_list = false;
            } else if let [Word(name), Symbol("="), rest @ ..] = self.rest {
                names.push(*name);
                (self.rest, is_list) = (rest, false);
            }
            elements.push(self.expression()?);
            let _ = self.skip(Symbol(",")) || self.skip(Symbol(";"));
        }
        let is_key = |element: &Value<'_>| matches!(element.if_any(), Value::Plain(Key(_) | Keys));
        let may_be_record =
            self.is_thorough && names.len() == elements.len() && !self.widened.contains_key(&site);
        if may_be_record
            && (self.outlives_call() || self.records.contains(&site) || !elements.iter().all(is_key))
        {
            return self.record(site, &names, &elements);
        }
        let elements = self.flatten(&elements)?;
        let is_followed = is_list && elements.iter().any(is_key);
        Some(match self.widened.get(&site) {
            None if elements.is_empty() && !self.outlives_call() => Value::Table(Table::Collected, site),
            None if !elements.is_empty() && elements.iter().all(is_key) => {
                Value::Table(Table::SomeKeys, site)
            }
            None if is_followed => self.list_table(elements, site),
            Some(&UNKNOWNS) if is_followed => self.growing_list(&elements, site),
            _ => UNKNOWN,
        })
    }

    /// What is appended goes to a place that has nil, which may be one of those of the `elements`.
    fn growing_list(&mut self, elements: &[Value<'a>], site: Site) -> Value<'a> {
        let kept = elements.iter().map(|element| match *element {
            Value::Plain(Literal(_)) => *element,
            Value::Plain(Key(Some(number))) => Value::Plain(KeyOrUnknown(number)),
            _ => UNKNOWN,
        });
        self.list_table(kept.chain([UNKNOWNS]).collect(), site)
    }

    /// `unpack` can end at any nil, so all that follows an element which may be nil can be missing.
    fn list_table(&mut self, mut elements: Vec<Value<'a>>, site: Site) -> Value<'a> {
        let later =
            elements.iter_mut().skip_while(|it| matches!(it, Value::Plain(Literal(_) | Integer(_)))).skip(1);
        later.for_each(|element| *element = element.or_nil());
        Value::Table(Table::List(self.add_list(elements)), site)
    }

    /// Reads each `local name = table.remove(ARGV, 1)` at the start of a script, as some of Redisson's have.
    pub(super) fn shifted_arguments(&mut self) -> Option<()> {
        let removals = [tokens(b"= table.remove(ARGV, 1)")?, tokens(b"= tonumber(table.remove(ARGV, 1))")?];
        for number in 1.. {
            let [Word("local"), Word(name), rest @ ..] = self.rest else { break };
            let mut forms = removals.iter().zip([Value::Plain(Element(number)), UNKNOWN]);
            let found = forms.find_map(|(removal, value)| Some((rest.strip_prefix(&removal[..])?, value)));
            let Some((rest @ [Symbol(";") | Word(_), ..], value)) = found else { break };
            let is_shadowing = matches!(*name, "table" | "tonumber" | "ARGV");
            if self.wanted.is_some() || is_shadowing || matches!(rest[0], Word("and" | "or")) {
                break;
            }
            self.rest = rest;
            self.skip(Symbol(";"));
            self.locals.push(("ARGV", UNKNOWN));
            self.declare(name, value)?;
        }
        Some(())
    }

    /// Skips `[#name + 1] =` up to the last symbol, after the variable `name`.
    pub(super) fn skip_end_of(&mut self, name: &str) -> bool {
        let end = [Symbol("["), Symbol("#"), Word(name), Symbol("+"), Number("1"), Symbol("]"), Symbol("=")];
        self.rest.starts_with(&end) && self.rest.split_off(..end.len() - 1).is_some()
    }

    pub(super) fn append(&mut self, table: Value<'a>, value: Value<'a>) -> Option<()> {
        match table {
            _ if self.keeps_only_keys(table, value) => self.insert(table, value),
            // With several values, `table.insert` takes the first for a place.
            Value::Table(Table::SomeKeys | Table::List(_), site) if value.first() == Some(value) => {
                self.escape(value)?;
                if self.widened.get(&site) == Some(&UNKNOWNS) { Some(()) } else { self.widen(site, UNKNOWNS) }
            }
            _ => self.insert(table, value),
        }
    }
}
