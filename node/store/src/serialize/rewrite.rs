//! Writes the commands that recreate a key, for a rewrite of the append-only file (`aof-use-rdb-preamble no`).
//!
//! A collection is written in several commands of about [`ITEMS_MAX`] elements each, so that writing and loading a
//! large one can be split into small steps. The value must not change until it is written completely.

use resp::write_command;

use super::writer::Writer;
use crate::types::listpack::Item;
use crate::types::{self, ValueType, string, with_collections};
use crate::{EntryRef, ValueRef};

/// The number of elements per command.
pub const ITEMS_MAX: usize = 64;

/// The progress of writing the commands of a key.
#[derive(Default)]
pub struct Rewriter(Position);

impl Rewriter {
    /// Writes about `limit` bytes of commands. Returns true when the key is complete, including its expiry time.
    pub fn step(&mut self, entry: EntryRef<'_>, limit: usize, out: &mut Writer) -> bool {
        let end = out.len().saturating_add(limit.max(1));
        while !matches!(self.0, Position::End) {
            if out.len() >= end {
                return false;
            }
            self.0 = std::mem::take(&mut self.0).rewrite_part(entry.key(), entry.value(), out);
        }
        if let Some(at_ms) = entry.expire_at() {
            CommandBuilder::of("PEXPIREAT").bytes(entry.key()).number(at_ms).write(out);
        }
        true
    }
}

macro_rules! define_position {
    ($($name:ident),*) => {
        /// Where the commands of a value continue.
        #[derive(Default)]
        enum Position {
            #[default]
            Start,
            $($name(<types::$name as ValueType>::RewritePosition),)*
            End,
        }

        impl Position {
            /// Writes the commands of `value` at this position, and returns the next position.
            fn rewrite_part(self, key: &[u8], value: ValueRef<'_>, out: &mut Writer) -> Position {
                match value {
                    ValueRef::String(value) => {
                        string::rewrite(value, key, out);
                        Position::End
                    }
                    $(ValueRef::$name(value) => {
                        let from = if let Position::$name(from) = self { Some(from) } else { None };
                        value.rewrite_part(key, from, out).map_or(Position::End, Position::$name)
                    })*
                }
            }
        }
    };
}

with_collections!(define_position);

/// A command that is built argument by argument.
#[must_use]
pub struct CommandBuilder(Vec<Vec<u8>>);

impl CommandBuilder {
    /// Begins the command with this name.
    pub fn of(name: &str) -> CommandBuilder {
        CommandBuilder(vec![name.as_bytes().to_vec()])
    }

    /// Adds an argument.
    pub fn bytes(mut self, word: &[u8]) -> CommandBuilder {
        self.0.push(word.to_vec());
        self
    }

    /// Adds a text as an argument.
    pub fn text(self, word: &str) -> CommandBuilder {
        self.bytes(word.as_bytes())
    }

    /// Adds an element of a collection as an argument.
    pub fn item(mut self, item: Item<'_>) -> CommandBuilder {
        self.0.push(item.to_vec());
        self
    }

    /// Adds several arguments.
    pub fn all(mut self, words: impl IntoIterator<Item = Vec<u8>>) -> CommandBuilder {
        self.0.extend(words);
        self
    }

    /// Adds a number as an argument.
    pub fn number(self, number: u64) -> CommandBuilder {
        self.text(&number.to_string())
    }

    /// Writes the command as a client would send it.
    pub fn write(self, out: &mut Writer) {
        let mut command = Vec::new();
        write_command(&mut command, self.0.iter());
        out.raw(&command);
    }
}
