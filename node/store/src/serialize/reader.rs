//! Decodes numbers and strings from a buffer that may be incomplete.
//!
//! A wrong length in the input cannot cause a large allocation: strings are only read when all their bytes
//! are present, and the expansion of compressed strings is limited.

use std::borrow::Cow;

use crate::lzf;
use crate::types::int::{self, IntText};
use crate::types::listpack::Item;

use crate::serialize::format::{len, string};
use crate::serialize::modules::ForeignType;

/// Maximum length of a string in bytes. No server writes longer ones, so a larger length is corrupt.
const STRING_MAX: u64 = u32::MAX as u64;

/// The reason why a read failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadError {
    /// The buffer is incomplete. At least this many bytes are needed, counted from its start.
    Incomplete(usize),
    /// The data is malformed.
    Malformed(&'static str),
    /// The value has a type that this server does not have.
    Foreign(ForeignType),
}

/// Result of a read.
pub type Read<T> = Result<T, ReadError>;

/// A decoded string.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Text<'a> {
    /// The decimal text of this integer.
    Int(i64),
    /// Bytes.
    Bytes(Cow<'a, [u8]>),
}

impl Text<'_> {
    /// The bytes. An integer is formatted into `buffer`.
    pub fn as_bytes<'b>(&'b self, buffer: &'b mut IntText) -> &'b [u8] {
        match self {
            Text::Int(number) => int::to_text(*number, buffer),
            Text::Bytes(bytes) => bytes,
        }
    }

    /// The same as an element of a collection.
    pub fn as_item(&self) -> Item<'_> {
        match self {
            Text::Int(number) => Item::Int(*number),
            Text::Bytes(bytes) => Item::Str(bytes),
        }
    }

    /// The bytes, owned.
    pub fn into_vec(self) -> Vec<u8> {
        match self {
            Text::Int(number) => int::to_text(number, &mut IntText::default()).to_vec(),
            Text::Bytes(bytes) => bytes.into_owned(),
        }
    }
}

/// Reads a buffer sequentially.
pub struct Reader<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl<'a> Reader<'a> {
    /// Creates a reader at the start of `bytes`.
    pub fn new(bytes: &'a [u8]) -> Reader<'a> {
        Reader { bytes, at: 0 }
    }

    /// Number of bytes read.
    pub fn position(&self) -> usize {
        self.at
    }

    /// Returns to an earlier `position`.
    pub fn rewind(&mut self, position: usize) {
        self.at = position;
    }

    /// Number of bytes left.
    pub fn left(&self) -> usize {
        self.bytes.len() - self.at
    }

    /// Reads `count` bytes.
    pub fn take(&mut self, count: usize) -> Read<&'a [u8]> {
        let end = self.at.saturating_add(count);
        let bytes = self.bytes.get(self.at..end).ok_or(ReadError::Incomplete(end))?;
        self.at = end;
        Ok(bytes)
    }

    /// Reads `N` bytes.
    pub fn array<const N: usize>(&mut self) -> Read<[u8; N]> {
        let mut array = [0; N];
        array.copy_from_slice(self.take(N)?);
        Ok(array)
    }

    /// Reads one byte.
    pub fn byte(&mut self) -> Read<u8> {
        Ok(self.array::<1>()?[0])
    }

    /// Reads a length.
    pub fn length(&mut self) -> Read<u64> {
        match self.length_or_form()? {
            Ok(number) => Ok(number),
            Err(_) => Err(ReadError::Malformed("a string's form where a length should be")),
        }
    }

    /// Reads a length or, as `Err`, the encoding of a string without a plain length.
    #[inline]
    fn length_or_form(&mut self) -> Read<Result<u64, u8>> {
        let first = self.byte()?;
        Ok(match first & len::SPECIAL {
            len::SPECIAL => Err(first & !len::SPECIAL),
            len::BITS_14 => Ok(u64::from(first & !len::SPECIAL) << 8 | u64::from(self.byte()?)),
            0 => Ok(u64::from(first)),
            _ if first == len::BITS_32 => Ok(u64::from(u32::from_be_bytes(self.array()?))),
            _ if first == len::BITS_64 => Ok(u64::from_be_bytes(self.array()?)),
            _ => return Err(ReadError::Malformed("a length of an unknown form")),
        })
    }

    /// Reads a string.
    #[inline]
    pub fn text(&mut self) -> Read<Text<'a>> {
        match self.length_or_form()? {
            Ok(count) => Ok(Text::Bytes(Cow::Borrowed(self.take(string_len(count)?)?))),
            Err(string::INT_8) => Ok(Text::Int(i64::from(i8::from_le_bytes(self.array()?)))),
            Err(string::INT_16) => Ok(Text::Int(i64::from(i16::from_le_bytes(self.array()?)))),
            Err(string::INT_32) => Ok(Text::Int(i64::from(i32::from_le_bytes(self.array()?)))),
            Err(string::LZF) => {
                let (packed_len, count) = (self.length()?, self.length()?);
                let packed = self.take(string_len(packed_len)?)?;
                let text = lzf::decompress(packed, string_len(count)?);
                text.map(|text| Text::Bytes(Cow::Owned(text)))
                    .ok_or(ReadError::Malformed("a malformed LZF string"))
            }
            Err(_) => Err(ReadError::Malformed("a string of an unknown form")),
        }
    }

    /// Reads a string that must not be encoded as an integer.
    pub fn blob(&mut self) -> Read<Cow<'a, [u8]>> {
        match self.text()? {
            Text::Bytes(bytes) => Ok(bytes),
            Text::Int(_) => Err(ReadError::Malformed("a number where a packed value should be")),
        }
    }

    /// Reads a value that is stored as one packed string, and builds it with `build`. An error is reported at the
    /// start of the string.
    pub fn packed<T>(&mut self, build: impl FnOnce(&[u8]) -> Read<T>) -> Read<T> {
        let start = self.at;
        self.blob().and_then(|bytes| build(&bytes)).inspect_err(|_| self.at = start)
    }

    /// Reads a time (Unix time in ms).
    pub fn millis(&mut self) -> Read<i64> {
        Ok(i64::from_le_bytes(self.array()?))
    }

    /// Reads an 8-byte double.
    pub fn double(&mut self) -> Read<f64> {
        Ok(f64::from_le_bytes(self.array()?))
    }

    /// Reads a double stored as text, the format before RDB version 8.
    pub fn double_text(&mut self) -> Read<f64> {
        match self.byte()? {
            255 => Ok(f64::NEG_INFINITY),
            254 => Ok(f64::INFINITY),
            253 => Ok(f64::NAN),
            count => {
                let text = std::str::from_utf8(self.take(usize::from(count))?).ok();
                text.and_then(|text| text.trim().parse().ok())
                    .ok_or(ReadError::Malformed("a score that is no number"))
            }
        }
    }
}

fn string_len(count: u64) -> Read<usize> {
    if count > STRING_MAX {
        return Err(ReadError::Malformed("a string of more than 4 GiB"));
    }
    Ok(count as usize)
}
