//! Converts the reply of a command to a Lua value.
//!
//! Source: "Redis to Lua type conversion" of the scripting manual, RESP2 and RESP3.

use std::ffi::c_int;

use resp::{ReplyHeader, parse_double, parse_header};

use crate::lua::Stack;

/// Pushes the first value of `reply`, which is complete and well-formed RESP from a command of this server.
pub(crate) fn push_reply(stack: &mut Stack<'_>, reply: &[u8]) {
    Reader { stack, rest: reply }.value();
}

/// The text of an error reply, without its dash. A code is added if there is none.
pub(crate) fn error_text(line: &[u8]) -> Vec<u8> {
    if line.contains(&b' ') { line.to_vec() } else { [b"ERR ", line].concat() }
}

struct Reader<'r, 's, 'a> {
    stack: &'s mut Stack<'a>,
    rest: &'r [u8],
}

impl<'r> Reader<'r, '_, '_> {
    /// Pushes the next value.
    fn value(&mut self) {
        let Ok(Some((header, len))) = parse_header(self.rest) else { return self.stack.push_nil() };
        self.rest = &self.rest[len..];
        match header {
            ReplyHeader::Simple(text) => self.single("ok", |stack| stack.push_bytes(text)),
            ReplyHeader::Error(text) => self.error(text),
            ReplyHeader::BulkError(len) => {
                let text = self.string(len);
                self.error(text);
            }
            ReplyHeader::Integer(value) => self.stack.push_number(value as f64),
            ReplyHeader::Bulk(len) => {
                let bytes = self.string(len);
                self.stack.push_bytes(bytes);
            }
            ReplyHeader::Resp2Null => self.stack.push_boolean(false),
            ReplyHeader::Null => self.stack.push_nil(),
            ReplyHeader::Array(len) | ReplyHeader::Push(len) => self.array(len),
            ReplyHeader::Map(len) => self.map(len),
            ReplyHeader::Set(len) => self.set(len),
            ReplyHeader::Boolean(value) => self.stack.push_boolean(value),
            ReplyHeader::Double(text) => {
                self.single("double", |stack| stack.push_number(parse_double(text).unwrap_or(f64::NAN)));
            }
            ReplyHeader::BigNumber(digits) => self.single("big_number", |stack| stack.push_bytes(digits)),
            ReplyHeader::Verbatim(len) => self.verbatim(len),
            ReplyHeader::Attribute(pairs) => {
                // Scripts do not see attributes. The value they belong to follows.
                for _ in 0..2 * pairs {
                    self.value();
                    self.stack.pop();
                }
                self.value();
            }
        }
    }

    /// Reads the string that follows a header.
    fn string(&mut self, len: usize) -> &'r [u8] {
        let (bytes, rest) = self.rest.split_at_checked(len).unwrap_or_default();
        self.rest = rest.get(2..).unwrap_or_default();
        bytes
    }

    fn error(&mut self, text: &[u8]) {
        self.stack.push_error_table(&error_text(text));
        // The command has already counted this error in the statistics.
        let table = self.stack.top();
        self.stack.push_boolean(true);
        self.stack.set_field(table, "ignore_error_stats_update");
    }

    /// Pushes a table with one named field.
    fn single(&mut self, name: &str, push: impl FnOnce(&mut Stack<'_>)) {
        self.stack.push_table(0, 1);
        let table = self.stack.top();
        push(self.stack);
        self.stack.set_field(table, name);
    }

    fn array(&mut self, len: usize) {
        self.stack.push_table(len, 0);
        let table = self.stack.top();
        for i in 1..=len {
            self.value();
            self.stack.set_item(table, i);
        }
    }

    /// Pushes a table whose field `name` is a table of `len` elements, each added by `add`.
    fn collection(&mut self, name: &str, len: usize, mut add: impl FnMut(&mut Self, c_int)) {
        self.stack.push_table(0, 1);
        let outer = self.stack.top();
        self.stack.push_table(0, len);
        let inner = self.stack.top();
        for _ in 0..len {
            add(self, inner);
        }
        self.stack.set_field(outer, name);
    }

    fn map(&mut self, len: usize) {
        self.collection("map", len, |reader, map| {
            reader.value();
            reader.value();
            reader.stack.set(map);
        });
    }

    fn set(&mut self, len: usize) {
        self.collection("set", len, |reader, set| {
            reader.value();
            reader.stack.push_boolean(true);
            reader.stack.set(set);
        });
    }

    fn verbatim(&mut self, len: usize) {
        // Three characters for the format, a colon, then the text.
        let bytes = self.string(len);
        let (format, text) = (bytes.get(..3).unwrap_or_default(), bytes.get(4..).unwrap_or_default());
        self.single("verbatim_string", |stack| {
            stack.push_table(0, 2);
            let table = stack.top();
            stack.push_bytes(text);
            stack.set_field(table, "string");
            stack.push_bytes(format);
            stack.set_field(table, "format");
        });
    }
}
