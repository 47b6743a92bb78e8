//! A reply in RESP2 or RESP3, and reading one from a stream.

use std::fmt;
use std::io::{self, BufRead, ErrorKind, Read};

use resp::{NotResp, ReplyHeader, parse_header};

/// The largest reply that is accepted.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Bytes of a line.
    pub line: u64,
    /// Bytes of a string.
    pub string: usize,
    /// Elements of an aggregate.
    pub elements: usize,
    /// Levels of nested aggregates.
    pub depth: u32,
}

/// A reply.
#[derive(Debug, Clone, PartialEq)]
pub enum Value {
    /// `+`
    Simple(String),
    /// `-`
    Error(String),
    /// `:`
    Integer(i64),
    /// `$`, `=`
    Bulk(Vec<u8>),
    /// `$-1`, `*-1`, `_`
    Null,
    /// `*`
    Array(Vec<Value>),
    /// `~`, `>` and `%`, with the type character. A map has alternating keys and values.
    Typed(char, Vec<Value>),
    /// `,`, `#` and `(`, with the type character and the value as text.
    Scalar(char, String),
}

impl Value {
    /// Reads one reply.
    pub fn read(input: &mut dyn BufRead, limits: Limits) -> io::Result<Value> {
        let mut line = Vec::new();
        if input.take(limits.line).read_until(b'\n', &mut line)? == 0 {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        let (header, kind) = (parse_header(&line)?.ok_or(NotResp)?.0, char::from(line[0]));
        let text = || String::from_utf8_lossy(&line[1..]).trim_end().to_owned();
        Ok(match header {
            ReplyHeader::Simple(_) => Value::Simple(text()),
            ReplyHeader::Error(_) => Value::Error(text()),
            ReplyHeader::Integer(number) => Value::Integer(number),
            ReplyHeader::Null | ReplyHeader::Resp2Null => Value::Null,
            ReplyHeader::Double(_) | ReplyHeader::Boolean(_) | ReplyHeader::BigNumber(_) => {
                Value::Scalar(kind, text())
            }
            ReplyHeader::Bulk(len) | ReplyHeader::Verbatim(len) if len <= limits.string => {
                let mut bytes = vec![0; len + 2];
                input.read_exact(&mut bytes)?;
                bytes.truncate(len);
                Value::Bulk(bytes)
            }
            ReplyHeader::Array(len)
            | ReplyHeader::Set(len)
            | ReplyHeader::Push(len)
            | ReplyHeader::Map(len)
                if len <= limits.elements && limits.depth > 0 =>
            {
                let inner = Limits { depth: limits.depth - 1, ..limits };
                let items =
                    (0..header.value_count()).map(|_| Value::read(input, inner)).collect::<Result<_, _>>()?;
                if kind == '*' { Value::Array(items) } else { Value::Typed(kind, items) }
            }
            _ => return Err(NotResp.into()),
        })
    }

    /// `+OK`.
    pub fn ok() -> Value {
        Value::Simple("OK".into())
    }

    /// The elements of an array. Other values have none.
    pub fn items(&self) -> &[Value] {
        if let Value::Array(items) = self { items } else { &[] }
    }

    /// The value of an integer; 0 for other types.
    pub fn integer(&self) -> i64 {
        if let Value::Integer(value) = self { *value } else { 0 }
    }

    /// The text of a bulk string, simple string or error. For other types, a description.
    pub fn text(&self) -> String {
        match self {
            Value::Simple(text) | Value::Error(text) => text.clone(),
            Value::Bulk(bytes) => String::from_utf8_lossy(bytes).into_owned(),
            other => format!("{other:?}"),
        }
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Simple(text) => write!(f, "+{text}"),
            Value::Error(text) => write!(f, "-{text}"),
            Value::Integer(number) => write!(f, ":{number}"),
            Value::Bulk(bytes) => write!(f, "\"{}\"", bytes.escape_ascii()),
            Value::Null => write!(f, "null"),
            Value::Scalar(kind, text) => write!(f, "{kind}{text}"),
            Value::Array(items) => list(f, '*', items),
            Value::Typed(kind, items) => list(f, *kind, items),
        }
    }
}

fn list(f: &mut fmt::Formatter<'_>, kind: char, items: &[Value]) -> fmt::Result {
    write!(f, "{kind}[")?;
    for (i, item) in items.iter().enumerate() {
        write!(f, "{}{item}", if i == 0 { "" } else { ", " })?;
    }
    write!(f, "]")
}
