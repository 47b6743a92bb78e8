//! The arguments of one command, borrowed from the receive buffer.

use std::ops::Deref;

use bytes::Bytes;
use resp::{Parser, Segment, parse_double, parse_integer};

use crate::error::{Error, NOT_FLOAT, NOT_INTEGER};

/// The arguments of one command. Indices are as in Redis: 0 is the command's name, 1 the name of a subcommand.
#[derive(Clone, Copy)]
pub struct Args<'a> {
    items: &'a [&'a [u8]],
    buffers: Buffers<'a>,
}

/// Where to find the arguments that have a buffer of their own.
#[derive(Clone, Copy)]
enum Buffers<'a> {
    None,
    Parser(&'a Parser),
    All(&'a Vec<Bytes>),
}

impl<'a> Args<'a> {
    /// Wraps arguments that are not owned by a parser.
    pub fn new(items: &'a [&'a [u8]]) -> Args<'a> {
        Args { items, buffers: Buffers::None }
    }

    /// Wraps the arguments that `parser` read. Those it received in a buffer of their own can be kept without a copy.
    pub fn from_parser(items: &'a [&'a [u8]], parser: &'a Parser) -> Args<'a> {
        Args { items, buffers: Buffers::Parser(parser) }
    }

    /// Wraps arguments that are the contents of `buffers`. All can be kept without a copy.
    pub fn from_buffers(items: &'a [&'a [u8]], buffers: &'a Vec<Bytes>) -> Args<'a> {
        Args { items, buffers: Buffers::All(buffers) }
    }

    /// Argument `index` as an owned buffer. It is shared if it was received in a buffer of its own, otherwise copied.
    pub fn to_bytes(&self, index: usize) -> Bytes {
        self.shared(index).cloned().unwrap_or_else(|| Bytes::copy_from_slice(self.items[index]))
    }

    /// Argument `index` as an owned buffer if that needs no copy, otherwise `None`.
    pub fn shared(&self, index: usize) -> Option<&'a Bytes> {
        match self.buffers {
            Buffers::None => None,
            Buffers::Parser(parser) => parser.owned(index),
            Buffers::All(buffers) => buffers.get(index),
        }
    }

    /// All arguments, with their buffers if they have their own.
    #[inline]
    pub fn segments(&self) -> impl ExactSizeIterator<Item = Segment<'a>> + Clone {
        (0..self.len())
            .map(|index| self.shared(index).map_or(Segment::Bytes(self.items[index]), Segment::Blob))
    }

    /// Whether each argument has a buffer of its own, as in a queued command or a large request from another core.
    pub fn are_all_shared(&self) -> bool {
        matches!(self.buffers, Buffers::All(_))
    }

    /// Whether a parser holds `bytes` or more of these arguments in buffers of their own.
    #[inline]
    pub fn was_received_apart(&self, bytes: usize) -> bool {
        matches!(self.buffers, Buffers::Parser(parser) if parser.owned_bytes() >= bytes)
    }

    /// Argument `index` as an integer.
    pub fn integer(&self, index: usize) -> Result<i64, Error> {
        parse_integer(self.items[index]).ok_or(NOT_INTEGER)
    }

    /// Argument `index` as a double, infinities included.
    pub fn double(&self, index: usize) -> Result<f64, Error> {
        parse_double(self.items[index]).ok_or(NOT_FLOAT)
    }

    /// Length of these arguments as a request, in bytes.
    pub fn request_len(&self) -> usize {
        let line = |number: usize| 1 + number.checked_ilog10().unwrap_or(0) as usize + 1 + 2;
        line(self.len()) + self.iter().map(|arg| line(arg.len()) + arg.len() + 2).sum::<usize>()
    }

    /// Whether argument `index` exists and equals `word`, ignoring case.
    pub fn is(&self, index: usize, word: &str) -> bool {
        self.items.get(index).is_some_and(|arg| arg.eq_ignore_ascii_case(word.as_bytes()))
    }
}

impl<'a> Deref for Args<'a> {
    type Target = [&'a [u8]];

    fn deref(&self) -> &[&'a [u8]] {
        self.items
    }
}
