//! Reply parser: reads what a server has answered, in RESP2 or RESP3.
//!
//! [`parse_header`] reads the first line of a value. That is enough for a caller that walks a reply or only counts.
//! [`parse_reply`] finds a whole value. Both borrow from the input, allocate nothing and do not recurse, so neither an
//! announced length nor deep nesting costs memory.
//!
//! The parser keeps no state and has no limits. A caller that reads from a socket calls it again when more has arrived,
//! and decides how large its buffer may grow.

#[cfg(test)]
mod tests;

use std::{fmt, io, iter};

use base::number::parse_integer;

/// The bytes are not a RESP reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NotResp;

impl fmt::Display for NotResp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the reply is not valid RESP")
    }
}

impl std::error::Error for NotResp {}

impl From<NotResp> for io::Error {
    fn from(_: NotResp) -> io::Error {
        io::ErrorKind::InvalidData.into()
    }
}

/// The first line of a value: a whole scalar, or the length of what follows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplyHeader<'a> {
    /// `+`: a simple string.
    Simple(&'a [u8]),
    /// `-`: an error, beginning with its code.
    Error(&'a [u8]),
    /// `:`: an integer.
    Integer(i64),
    /// `,`: the text of a double.
    Double(&'a [u8]),
    /// `(`: the digits of a big number.
    BigNumber(&'a [u8]),
    /// `#`: a boolean.
    Boolean(bool),
    /// `_`: the null of RESP3.
    Null,
    /// `$-1` or `*-1`: a null of RESP2.
    Resp2Null,
    /// `$`: a string of this many bytes.
    Bulk(usize),
    /// `=`: a verbatim string of this many bytes, including its format (`txt:`).
    Verbatim(usize),
    /// `!`: an error of this many bytes.
    BulkError(usize),
    /// `*`: an array of this many values.
    Array(usize),
    /// `~`: a set of this many values.
    Set(usize),
    /// `>`: a push message of this many values.
    Push(usize),
    /// `%`: a map of this many pairs.
    Map(usize),
    /// `|`: this many pairs of attributes, and then the value that they describe.
    Attribute(usize),
}

impl ReplyHeader<'_> {
    /// The length of the string that follows this line, without its CRLF. `None` if none follows.
    #[inline]
    pub fn string_len(self) -> Option<usize> {
        match self {
            Self::Bulk(len) | Self::Verbatim(len) | Self::BulkError(len) => Some(len),
            _ => None,
        }
    }

    /// The number of values that follow this line and belong to it.
    #[inline]
    pub fn value_count(self) -> usize {
        match self {
            Self::Array(len) | Self::Set(len) | Self::Push(len) => len,
            Self::Map(pairs) => pairs.saturating_mul(2),
            Self::Attribute(pairs) => pairs.saturating_mul(2).saturating_add(1),
            _ => 0,
        }
    }
}

/// Parses the line at the start of `bytes`. Returns it with its length in bytes, or `None` if it is incomplete.
///
/// # Errors
/// The line is complete, and no value begins with it.
#[inline]
pub fn parse_header(bytes: &[u8]) -> Result<Option<(ReplyHeader<'_>, usize)>, NotResp> {
    // Most lines are a few bytes long, too short for `memchr` to pay.
    let Some(end) = bytes.iter().position(|byte| *byte == b'\n') else { return Ok(None) };
    let [kind, text @ .., b'\r'] = &bytes[..end] else { return Err(NotResp) };
    let len = || parse_integer(text).and_then(|len| usize::try_from(len).ok()).ok_or(NotResp);
    let header = match kind {
        b'+' => ReplyHeader::Simple(text),
        b'-' => ReplyHeader::Error(text),
        b':' => ReplyHeader::Integer(parse_integer(text.strip_prefix(b"+").unwrap_or(text)).ok_or(NotResp)?),
        b',' => ReplyHeader::Double(text),
        b'(' => ReplyHeader::BigNumber(text),
        b'#' if matches!(text, b"t" | b"f") => ReplyHeader::Boolean(text == b"t"),
        b'_' if text.is_empty() => ReplyHeader::Null,
        b'$' | b'*' if text == b"-1" => ReplyHeader::Resp2Null,
        b'$' => ReplyHeader::Bulk(len()?),
        b'=' => ReplyHeader::Verbatim(len()?),
        b'!' => ReplyHeader::BulkError(len()?),
        b'*' => ReplyHeader::Array(len()?),
        b'~' => ReplyHeader::Set(len()?),
        b'>' => ReplyHeader::Push(len()?),
        b'%' => ReplyHeader::Map(len()?),
        b'|' => ReplyHeader::Attribute(len()?),
        _ => return Err(NotResp),
    };
    Ok(Some((header, end + 1)))
}

/// Parses the value at the start of `bytes`, with all that it contains. `None` if it is incomplete.
///
/// # Errors
/// No value begins with these bytes.
pub fn parse_reply(bytes: &[u8]) -> Result<Option<ParsedReply<'_>>, NotResp> {
    let Some((header, header_len)) = parse_header(bytes)? else { return Ok(None) };
    let (mut current, mut end, mut missing) = (header, header_len, 0usize);
    loop {
        if let Some(len) = current.string_len() {
            match bytes[end..].get(len..).and_then(<[u8]>::first_chunk) {
                Some(b"\r\n") => end += len + 2,
                Some(_) => return Err(NotResp),
                None => return Ok(None),
            }
        }
        missing = missing.saturating_add(current.value_count());
        if missing == 0 {
            return Ok(Some(ParsedReply { header, header_len, raw: &bytes[..end] }));
        }
        let Some((next, len)) = parse_header(&bytes[end..])? else { return Ok(None) };
        (current, end, missing) = (next, end + len, missing - 1);
    }
}

/// A complete, valid value in the buffer of the caller.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ParsedReply<'a> {
    header: ReplyHeader<'a>,
    header_len: usize,
    raw: &'a [u8],
}

impl<'a> ParsedReply<'a> {
    /// The value in `bytes` that must be complete already, such as the reply of another core. `None` if it is not.
    pub fn of(bytes: &'a [u8]) -> Option<ParsedReply<'a>> {
        parse_reply(bytes).ok().flatten()
    }

    /// The first line.
    pub fn header(self) -> ReplyHeader<'a> {
        self.header
    }

    /// The whole value as RESP. Its length is the number of bytes that were parsed.
    pub fn raw(self) -> &'a [u8] {
        self.raw
    }

    /// The RESP after the first line. For an aggregate, these are its elements.
    pub fn body(self) -> &'a [u8] {
        &self.raw[self.header_len..]
    }

    /// Whether this is a null of RESP2 or RESP3.
    pub fn is_null(self) -> bool {
        matches!(self.header, ReplyHeader::Null | ReplyHeader::Resp2Null)
    }

    /// The value of an integer.
    pub fn integer(self) -> Option<i64> {
        if let ReplyHeader::Integer(value) = self.header { Some(value) } else { None }
    }

    /// The content of a simple, bulk or verbatim string. That of a verbatim string begins with its format.
    pub fn string(self) -> Option<&'a [u8]> {
        match self.header {
            ReplyHeader::Simple(text) => Some(text),
            ReplyHeader::Bulk(len) | ReplyHeader::Verbatim(len) => Some(&self.body()[..len]),
            _ => None,
        }
    }

    /// The text of an error, beginning with its code.
    pub fn error(self) -> Option<&'a [u8]> {
        match self.header {
            ReplyHeader::Error(text) => Some(text),
            ReplyHeader::BulkError(len) => Some(&self.body()[..len]),
            _ => None,
        }
    }

    /// The values of an aggregate; keys and values alternate in a map. Other types have none.
    pub fn elements(self) -> impl Iterator<Item = ParsedReply<'a>> {
        let mut rest = if self.header.value_count() > 0 { self.body() } else { &[] };
        iter::from_fn(move || ParsedReply::of(rest).inspect(|element| rest = &rest[element.raw.len()..]))
    }
}
