//! The format of a listpack entry: encoding, data, and the length for backward iteration.
//!
//! ```text
//! 0xxxxxxx                       unsigned integer of 7 bits
//! 110xxxxx x                     signed integer of 13 bits, high bits first
//! F1 xx | F2 xxx | F3 x4 | F4 x8 signed integer of 16, 24, 32, 64 bits, little-endian
//! 10nnnnnn ...                   string of up to 63 bytes
//! 1110nnnn n ...                 string of up to 4095 bytes, high bits of the length first
//! F0 n4 ...                      string of any length, little-endian
//! F5 x | ... | FC x              number of a shared name (`names`); only in memory, never in a dump
//! ```
//!
//! The back length follows: the size of the above, in 1 to 5 bytes of 7 bits each. It is read from its last
//! byte to its first. Every byte except the first has its top bit set.

use super::super::int::{self, IntText};
use super::names;

/// The terminator of a listpack. No entry starts with this byte.
pub(super) const END: u8 = 0xFF;

/// The first byte of a short string, without its length, and its maximum length.
pub(super) const SHORT: u8 = 0x80;
pub(super) const SHORT_MAX: usize = 63;

/// The first bytes of an entry that is a shared name.
const NAME: u8 = 0xF5;
const NAME_LAST: u8 = NAME + ((names::PLACES - 1) >> 8) as u8;

/// The value of an entry. Strings that are canonical integers are returned as integers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Item<'a> {
    /// An integer. It stands for its decimal text.
    Int(i64),
    /// Any other string.
    Str(&'a [u8]),
}

impl<'a> Item<'a> {
    /// The value as text. An integer is formatted into `buffer`.
    pub fn as_bytes<'b>(&self, buffer: &'b mut IntText) -> &'b [u8]
    where
        'a: 'b,
    {
        match *self {
            Item::Int(value) => int::to_text(value, buffer),
            Item::Str(text) => text,
        }
    }

    /// The value as text, in a new vector.
    pub fn to_vec(&self) -> Vec<u8> {
        self.as_bytes(&mut IntText::default()).to_vec()
    }

    /// Whether the value's text is `text`.
    pub fn eq_bytes(&self, text: &[u8]) -> bool {
        match *self {
            Item::Int(value) => int::from_text(text) == Some(value),
            Item::Str(own) => own == text,
        }
    }

    /// The value as an integer, if its text is a canonical integer.
    pub fn as_int(&self) -> Option<i64> {
        match *self {
            Item::Int(value) => Some(value),
            Item::Str(text) => int::from_text(text),
        }
    }

    /// Length of the value's text in bytes.
    pub fn text_len(&self) -> usize {
        match *self {
            Item::Int(value) => int::text_len(value),
            Item::Str(text) => text.len(),
        }
    }
}

impl<'a, const LEN: usize> From<&'a [u8; LEN]> for Item<'a> {
    fn from(text: &'a [u8; LEN]) -> Item<'a> {
        Item::Str(text)
    }
}

impl<'a> From<&'a Vec<u8>> for Item<'a> {
    fn from(text: &'a Vec<u8>) -> Item<'a> {
        Item::Str(text)
    }
}

impl From<i64> for Item<'_> {
    fn from(value: i64) -> Self {
        Item::Int(value)
    }
}

impl<'a> From<&'a [u8]> for Item<'a> {
    fn from(text: &'a [u8]) -> Item<'a> {
        Item::Str(text)
    }
}

/// Size in bytes of the entry at the start of `bytes`, without the back length. `None` if no entry starts
/// here or its length field is incomplete.
#[inline]
pub(super) fn size(bytes: &[u8]) -> Option<usize> {
    let first = *bytes.first()?;
    Some(match first {
        0x00..=0x7F => 1,
        0x80..=0xBF => 1 + usize::from(first & 0x3F),
        0xC0..=0xDF => 2,
        0xE0..=0xEF => 2 + (usize::from(first & 0x0F) << 8 | usize::from(*bytes.get(1)?)),
        0xF0 => 5 + u32::from_le_bytes(*bytes.get(1..)?.first_chunk()?) as usize,
        0xF1 => 3,
        0xF2 => 4,
        0xF3 => 5,
        0xF4 => 9,
        _ => return None,
    })
}

/// The value of the entry at the start of `bytes`, and its [`size`].
#[inline(always)]
pub(super) fn read(bytes: &[u8]) -> (Item<'_>, usize) {
    match bytes[0] {
        first @ 0x00..=0x7F => (Item::Int(i64::from(first)), 1),
        first @ 0x80..=0xBF => {
            let size = 1 + usize::from(first & 0x3F);
            (Item::Str(&bytes[1..size]), size)
        }
        first @ NAME..=NAME_LAST => {
            (Item::Str(names::name(usize::from(first - NAME) << 8 | usize::from(bytes[1]))), 2)
        }
        _ => {
            let size = size(bytes).expect("an entry of a checked listpack");
            (wide_value(&bytes[..size]), size)
        }
    }
}

/// The value of an entry with more than one byte before its text.
#[inline]
fn wide_value(entry: &[u8]) -> Item<'_> {
    // The bits of a number are shifted to the top and back, to extend the sign.
    match *entry {
        [a @ 0xC0..=0xDF, b] => Item::Int(i64::from(i16::from_be_bytes([a, b]) << 3 >> 3)),
        [0xF1, a, b] => Item::Int(i16::from_le_bytes([a, b]).into()),
        [0xF2, a, b, c] => Item::Int((i32::from_le_bytes([0, a, b, c]) >> 8).into()),
        [0xF3, a, b, c, d] => Item::Int(i32::from_le_bytes([a, b, c, d]).into()),
        [0xF4, a, b, c, d, e, f, g, h] => Item::Int(i64::from_le_bytes([a, b, c, d, e, f, g, h])),
        [0xF0, ..] => Item::Str(&entry[5..]),
        _ => Item::Str(&entry[2..]),
    }
}

/// A text to compare with many entries. It is parsed as an integer only once.
pub(crate) struct Probe<'a> {
    text: &'a [u8],
    number: Option<i64>,
}

impl<'a> Probe<'a> {
    pub(crate) fn of(text: &'a [u8]) -> Probe<'a> {
        Probe { text, number: int::from_text(text) }
    }

    /// Listpacks from other servers may store an integer as a string, so both forms are compared.
    #[inline]
    pub(crate) fn is(&self, item: Item<'_>) -> bool {
        match item {
            Item::Int(value) => self.number == Some(value),
            // Elements of one collection mostly differ at their ends, which saves the call of `memcmp`.
            Item::Str(text) => text.last_chunk::<2>() == self.text.last_chunk() && text == self.text,
        }
    }
}

/// Size in bytes of the back length of an entry of `size` bytes. As in Redis, the largest value of each width
/// except the first is not used.
#[inline]
pub(super) fn back_len(size: usize) -> usize {
    match size {
        0..=127 => 1,
        128..16_383 => 2,
        16_383..2_097_151 => 3,
        2_097_151..268_435_455 => 4,
        _ => 5,
    }
}

/// Reads the back length at the end of `bytes`. `None` if it does not end within 5 bytes.
#[inline]
pub(super) fn size_before(bytes: &[u8]) -> Option<usize> {
    let mut size = 0;
    for (i, &byte) in bytes.iter().rev().take(5).enumerate() {
        size |= usize::from(byte & 0x7F) << (7 * i);
        if byte & 0x80 == 0 {
            return Some(size);
        }
    }
    None
}

/// An encoded entry that is not written yet.
pub(super) struct Encoded<'a> {
    head: [u8; 9],
    head_len: usize,
    text: &'a [u8],
}

impl<'a> Encoded<'a> {
    /// Encodes `value`. Canonical integers are encoded as integers, with as few bytes as possible.
    #[inline]
    pub(super) fn of(value: Item<'a>) -> Encoded<'a> {
        match (value.as_int(), value) {
            (Some(number), _) | (None, Item::Int(number)) => Encoded::of_int(number),
            (None, Item::Str(text)) => Encoded::of_str(text),
        }
    }

    /// Encodes the name of a field.
    pub(super) fn of_name(name: Item<'a>) -> Encoded<'a> {
        let plain = Encoded::of(name);
        names::number_of(plain.text)
            .map_or(plain, |number| Encoded::with_head(&[NAME + (number >> 8) as u8, number as u8], &[]))
    }

    #[inline]
    pub(super) fn of_int(value: i64) -> Encoded<'a> {
        let low = value.to_le_bytes();
        let (first, width) = match value {
            0..=127 => return Encoded::with_head(&low[..1], &[]),
            -4096..=4095 => return Encoded::with_head(&[0xC0 | low[1] & 0x1F, low[0]], &[]),
            -0x8000..=0x7FFF => (0xF1, 2),
            -0x80_0000..=0x7F_FFFF => (0xF2, 3),
            -0x8000_0000..=0x7FFF_FFFF => (0xF3, 4),
            _ => (0xF4, 8),
        };
        let mut encoded = Encoded { head: [first; 9], head_len: 1 + width, text: &[] };
        encoded.head[1..].copy_from_slice(&low);
        encoded
    }

    fn of_str(text: &'a [u8]) -> Encoded<'a> {
        match text.len() {
            len @ 0..=SHORT_MAX => Encoded::with_head(&[SHORT | len as u8], text),
            len @ 64..=4095 => Encoded::with_head(&[0xE0 | (len >> 8) as u8, len as u8], text),
            len => {
                let len = u32::try_from(len).expect("a packed string stays below 4 GiB").to_le_bytes();
                Encoded::with_head(&[0xF0, len[0], len[1], len[2], len[3]], text)
            }
        }
    }

    #[inline]
    fn with_head(bytes: &[u8], text: &'a [u8]) -> Encoded<'a> {
        let mut head = [0; 9];
        head[..bytes.len()].copy_from_slice(bytes);
        Encoded { head, head_len: bytes.len(), text }
    }

    fn size(&self) -> usize {
        self.head_len + self.text.len()
    }

    /// Size in bytes of the whole entry, including the back length if `BACK` is set.
    pub(super) fn total<const BACK: bool>(&self) -> usize {
        self.size() + if BACK { back_len(self.size()) } else { 0 }
    }

    /// Appends the entry to `out`, with the back length if `BACK` is set.
    #[inline]
    pub(super) fn append_to<const BACK: bool>(&self, out: &mut Vec<u8>) {
        let at = out.len();
        if back_len(self.size()) > 1 {
            out.resize(at + self.total::<BACK>(), 0);
            return self.write(&mut out[at..]);
        }
        // A copy of a constant length needs no call.
        out.extend_from_slice(&self.head);
        out.truncate(at + self.head_len);
        if !self.text.is_empty() {
            out.extend_from_slice(self.text);
        }
        if BACK {
            out.push(self.size() as u8);
        }
    }

    /// Writes the entry to `out`. The length of `out`, a result of [`Self::total`], tells whether to write
    /// the back length.
    pub(super) fn write(&self, out: &mut [u8]) {
        let (head, rest) = out.split_at_mut(self.head_len);
        head.copy_from_slice(&self.head[..self.head_len]);
        let (text, back) = rest.split_at_mut(self.text.len());
        text.copy_from_slice(self.text);
        let mut size = self.size();
        for byte in back.iter_mut().rev() {
            *byte = 0x80 | (size & 0x7F) as u8;
            size >>= 7;
        }
        if let Some(first) = back.first_mut() {
            *first &= 0x7F;
        }
    }
}

/// Validates the entry at the start of `bytes`, which must end before the terminator. Returns the size of the
/// entry, including the back length.
#[inline]
pub(super) fn check(bytes: &[u8]) -> Option<usize> {
    match *bytes {
        [..SHORT, 1, ..] => return Some(2),
        [first @ SHORT..=0xBF, ..] => {
            let size = 1 + (first - SHORT);
            return (*bytes.get(usize::from(size))? == size).then_some(usize::from(size) + 1);
        }
        _ => {}
    }
    let size = size(bytes)?;
    let total = size.checked_add(back_len(size))?;
    let entry = bytes.get(..total)?;
    (size_before(&entry[size..]) == Some(size)).then_some(total)
}
