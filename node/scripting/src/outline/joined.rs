//! Strings that are joined from literals and fixed elements of KEYS and ARGV, such as `KEYS[1] .. ':lock'`. The server can
//! compute them before the script runs.

use std::collections::BTreeMap;

use super::Argument::{self, Element, Joined, Key, Literal};
use super::{Reader, Value};

/// A string of more parts is unknown. This ends a recursion that makes a name longer with each call.
const PARTS_MAX: usize = 8;

/// So is one with a longer literal, which a variable could bring into any number of strings.
const LITERAL_MAX: usize = 256;

/// The joined strings of a script. Equal ones have one index, in all readings.
#[derive(Default)]
pub(super) struct Strings<'a> {
    pub(super) parts: Vec<Vec<Argument<'a>>>,
    indexes: BTreeMap<Vec<Argument<'a>>, usize>,
}

impl<'a> Strings<'a> {
    fn parts_of(&self, value: Value<'a>) -> Option<Vec<Argument<'a>>> {
        // To join nil or false is an error.
        match value.if_any() {
            Value::Plain(Literal(text)) if text.len() > LITERAL_MAX => None,
            Value::Plain(part @ (Literal(_) | Key(Some(_)) | Element(_))) => Some(vec![part]),
            Value::Plain(Joined(index)) => Some(self.parts[index].clone()),
            _ => None,
        }
    }

    fn add(&mut self, left: Value<'a>, right: Value<'a>) -> Option<usize> {
        let parts = [self.parts_of(left)?, self.parts_of(right)?].concat();
        (parts.len() <= PARTS_MAX).then(|| {
            *self.indexes.entry(parts).or_insert_with_key(|parts| {
                self.parts.push(parts.clone());
                self.parts.len() - 1
            })
        })
    }
}

impl<'a> Reader<'_, 'a> {
    /// `left .. right`
    pub(super) fn concatenate(&mut self, left: Value<'a>, right: Value<'a>) -> Option<Value<'a>> {
        match self.is_thorough.then(|| self.joined.add(left, right)).flatten() {
            Some(index) => Some(Value::Plain(Joined(index))),
            None => self.escape_all(&[left, right]),
        }
    }
}
