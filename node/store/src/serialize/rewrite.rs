//! Writes the commands that recreate a key, for a rewrite of the append-only file (`aof-use-rdb-preamble no`) and for
//! atomic slot migration.
//!
//! A large value is written in several commands of limited size, so that writing and running them can be split into
//! small steps. If the value may change between them, they must get a [`Frozen`](crate::Frozen) copy.

use base::probe;
use resp::{write_header, write_words};

use super::writer::Writer;
use crate::types::int::IntText;
use crate::types::listpack::Item;
use crate::types::{self, ValueType, stream, string, with_collections};
use crate::{EntryRef, ValueRef};

/// A step with a limit also ends after this many parts without a command. A stream has many if many entries are pending.
const EMPTY_PARTS_MAX: usize = 8;

/// The number of elements per command.
pub fn items_max() -> usize {
    probe::limit(64, 2)
}

/// The size in bytes from which a command gets no more elements, and the size of the pieces of a string.
pub fn bytes_max() -> usize {
    probe::limit(64 * 1024, 32)
}

/// The progress of writing the commands of a key.
#[derive(Default)]
pub struct Rewriter {
    position: Position,
    omits_producers: bool,
}

impl Rewriter {
    /// Leaves out the idempotent producers of streams, for which Valkey has no commands.
    pub fn for_valkey() -> Rewriter {
        Rewriter { omits_producers: true, ..Rewriter::default() }
    }

    /// Writes up to about `limit` bytes of commands. Returns true when the key is complete, including its expiry time.
    pub fn step(&mut self, entry: EntryRef<'_>, limit: usize, out: &mut Writer) -> bool {
        let end = out.len().saturating_add(limit.max(1));
        let mut empty_parts = 0;
        while !matches!(self.position, Position::End) {
            let before = out.len();
            if before >= end || empty_parts == EMPTY_PARTS_MAX && end < usize::MAX {
                return false;
            }
            self.position = std::mem::take(&mut self.position).rewrite_part(entry.key(), entry.value(), out);
            empty_parts += usize::from(out.len() == before);
        }
        if let Some(stream) = entry.get().filter(|_| !self.omits_producers) {
            stream::rewrite_producers(entry.key(), stream, out);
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
pub struct CommandBuilder {
    count: usize,
    /// The words, as RESP.
    words: Vec<u8>,
}

impl CommandBuilder {
    /// Begins the command with this name.
    pub fn of(name: &str) -> CommandBuilder {
        CommandBuilder { count: 0, words: Vec::with_capacity(128) }.text(name)
    }

    /// Adds an argument.
    pub fn bytes(mut self, word: &[u8]) -> CommandBuilder {
        self.count += 1;
        write_words(&mut self.words, [word].iter());
        self
    }

    /// Adds a text as an argument.
    pub fn text(self, word: &str) -> CommandBuilder {
        self.bytes(word.as_bytes())
    }

    /// Adds an element of a collection as an argument.
    pub fn item(self, item: Item<'_>) -> CommandBuilder {
        self.bytes(item.as_bytes(&mut IntText::default()))
    }

    /// Adds a number as an argument.
    pub fn number(self, number: u64) -> CommandBuilder {
        self.text(&number.to_string())
    }

    /// Writes the command up to a last argument of `len` bytes. The caller writes these, and the end of the line.
    pub(crate) fn write_head(mut self, len: usize, out: &mut Writer) {
        self.count += 1;
        write_header(&mut self.words, b'$', len);
        self.write(out);
    }

    /// Writes the command as a client would send it.
    pub fn write(self, out: &mut Writer) {
        let mut header = Vec::new();
        write_header(&mut header, b'*', self.count);
        out.raw(&header);
        out.raw(&self.words);
    }
}

/// Writes elements of a collection in commands of the form `name key element...`, as many as their size requires.
pub struct ElementWriter<'a> {
    name: &'static str,
    key: &'a [u8],
    out: &'a mut Writer,
    open: Option<CommandBuilder>,
    count: usize,
}

impl<'a> ElementWriter<'a> {
    /// Begins with no elements.
    pub fn new(name: &'static str, key: &'a [u8], out: &'a mut Writer) -> ElementWriter<'a> {
        ElementWriter { name, key, out, open: None, count: 0 }
    }

    /// Adds an element that consists of these arguments.
    pub fn add(&mut self, words: &[Item<'_>]) {
        let command = self.open.take().unwrap_or_else(|| CommandBuilder::of(self.name).bytes(self.key));
        let command = words.iter().fold(command, |command, word| command.item(*word));
        self.count += 1;
        if self.count.is_multiple_of(items_max()) || command.words.len() >= bytes_max() {
            command.write(self.out);
        } else {
            self.open = Some(command);
        }
    }

    /// The number of elements so far.
    pub fn count(&self) -> usize {
        self.count
    }

    /// Writes the last command, and returns the number of all elements.
    pub fn finish(self) -> usize {
        if let Some(command) = self.open {
            command.write(self.out);
        }
        self.count
    }
}
