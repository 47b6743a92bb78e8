//! The table that a script builds for MSET: `local t = {}`, and then a loop over KEYS that appends each key and a value.
//!
//! Appending nil does nothing, which could bring a value to the place of a key. So the key must exist, and once a value is
//! missing, all later ones must be.

use super::tokens::Token::{self, Number, Symbol, Text, Word};
use super::{Reader, Table, Value};

/// Skips `start` if `rest` begins with that.
fn skip<'a>(rest: &mut &[Token<'a>], start: &[Token<'a>]) -> Option<()> {
    rest.strip_prefix(start).map(|after| *rest = after)
}

/// Skips a name, and returns it.
fn name<'a>(rest: &mut &[Token<'a>]) -> Option<&'a str> {
    if let Word(name) = *rest.split_off_first()? { Some(name) } else { None }
}

/// Skips a statement that appends to `table`. `item` must skip what is appended.
fn append<'a>(
    rest: &mut &[Token<'a>],
    table: &'a str,
    item: impl Fn(&mut &[Token<'a>]) -> Option<()>,
) -> Option<()> {
    let (table, [open, close]) = (Word(table), ["(", ")"].map(Symbol));
    if skip(rest, &[Word("table"), Symbol("."), Word("insert"), open, table, Symbol(",")]).is_some() {
        item(rest).and_then(|()| skip(rest, &[close]))?;
    } else {
        skip(
            rest,
            &[table, Symbol("["), Symbol("#"), table, Symbol("+"), Number("1"), Symbol("]"), Symbol("=")],
        )?;
        item(rest)?;
    }
    skip(rest, &[Symbol(";")]).or(Some(()))
}

impl<'a> Reader<'_, 'a> {
    /// If such a table and its loop follow `local`, skips both. Returns the name and the value of the table.
    pub(super) fn table_of_pairs(&mut self) -> Option<(&'a str, Value<'a>)> {
        let (mut tokens, site) = (self.rest, self.rest.as_ptr().addr());
        let rest = &mut tokens;
        let table = name(rest)?;
        skip(rest, &[Symbol("="), Symbol("{"), Symbol("}")])?;
        skip(rest, &[Symbol(";")]);
        skip(rest, &[Word("for")])?;
        let counter = name(rest)?;
        let (key, keys) = if skip(rest, &[Symbol("="), Number("1"), Symbol(","), Symbol("#")]).is_some() {
            (None, name(rest)?)
        } else {
            let key = skip(rest, &[Symbol(",")]).and_then(|()| name(rest))?;
            let keys = skip(rest, &[Word("in"), Word("ipairs"), Symbol("(")]).and_then(|()| name(rest))?;
            skip(rest, &[Symbol(")")]).map(|()| (Some(key), keys))?
        };
        // The variables of this pattern must not hide one another, or anything that it uses.
        let own = [table, counter, key.unwrap_or_default()];
        let outer = |name: &str| self.variable(name).filter(|_| !own.contains(&name));
        let is = |name, wanted| matches!(outer(name), Some(Value::Table(found, _)) if found == wanted);
        let is_plain = is(keys, Table::Keys)
            && outer("table") == Some(Value::TableLibrary)
            && self.local("ipairs").is_none()
            && !own.contains(&"ipairs")
            && (1..own.len()).all(|at| !own[..at].contains(&own[at]));
        let is_counted = |argv, index: &str| is(argv, Table::Argv) && index == counter;
        skip(rest, &[Word("do")])?;
        append(rest, table, |rest| {
            key.and_then(|key| skip(rest, &[Word(key)]))
                .or_else(|| skip(rest, &[Word(keys), Symbol("["), Word(counter), Symbol("]")]))
        })?;
        append(rest, table, |rest| {
            *rest = match *rest {
                [Number(_) | Text(_), after @ ..] => after,
                [Word(argv), Symbol("["), Number(_), Symbol("]"), after @ ..] if is(argv, Table::Argv) => {
                    after
                }
                [Word(argv), Symbol("["), Word(index), Symbol("]"), after @ ..]
                    if is_counted(argv, index) =>
                {
                    after
                }
                [
                    Word(argv),
                    Symbol("["),
                    Word(index),
                    Symbol("+"),
                    Number(offset),
                    Symbol("]"),
                    after @ ..,
                ] if is_counted(argv, index) && offset.parse::<u32>().is_ok() => after,
                _ => return None,
            };
            Some(())
        })?;
        skip(rest, &[Word("end")])?;
        // Otherwise the statements are read like any others.
        (is_plain && !self.outlives_call() && !self.widened.contains_key(&site)).then_some(())?;
        if self.is_in_loop {
            self.note_unbounded();
        }
        self.rest = tokens;
        Some((table, Value::Table(Table::Pairs, site)))
    }
}
