//! The encoding of numbers and texts in stream nodes.
//!
//! ```text
//! number   7 bits per byte, lowest first; the top bit is set if another byte follows
//! signed   the number 2n for n >= 0, -2n-1 for n < 0
//! text     the number 2*length, then the bytes; or, for a canonical integer n, the number 2*signed(n)+1
//! back     a number with its bytes in reverse order, to be read from its last byte to its first
//! ```

use super::super::int::{self, IntText};
use super::super::listpack::Item;

/// Writes encoded data to a slice that has room for it.
pub struct Writer<'a>(pub &'a mut [u8]);

impl Writer<'_> {
    /// Writes one byte.
    pub fn byte(&mut self, byte: u8) {
        self.bytes(&[byte]);
    }

    fn bytes(&mut self, bytes: &[u8]) {
        let (here, rest) = std::mem::take(&mut self.0).split_at_mut(bytes.len());
        here.copy_from_slice(bytes);
        self.0 = rest;
    }

    /// Writes a number.
    pub fn number(&mut self, mut number: u64) {
        while number > 0x7f {
            self.byte(number as u8 | 0x80);
            number >>= 7;
        }
        self.byte(number as u8);
    }

    /// Writes a signed number.
    pub fn signed(&mut self, number: i64) {
        self.number(zigzag_encode(number));
    }

    /// Writes a text.
    #[inline(always)]
    pub fn text(&mut self, text: Text<'_>) {
        match text.0 {
            Item::Int(value) => self.number(zigzag_encode(value) << 1 | 1),
            Item::Str(text) => {
                self.number((text.len() as u64) << 1);
                self.bytes(text);
            }
        }
    }

    /// Writes a number that can be read backwards.
    pub fn back(&mut self, number: u64) {
        for at in (0..number_len(number)).rev() {
            let more = if at + 1 < number_len(number) { 0x80 } else { 0 };
            self.byte((number >> (7 * at)) as u8 & 0x7f | more);
        }
    }
}

/// Reads data written by a [`Writer`].
#[derive(Clone, Copy)]
pub struct Reader<'a> {
    bytes: &'a [u8],
    /// Offset of the next byte to read.
    pub at: usize,
}

impl<'a> Reader<'a> {
    /// Creates a reader for `bytes` that starts at offset `at`.
    pub fn new(bytes: &'a [u8], at: usize) -> Reader<'a> {
        Reader { bytes, at }
    }

    /// Reads one byte.
    pub fn byte(&mut self) -> u8 {
        let byte = self.bytes[self.at];
        self.at += 1;
        byte
    }

    /// Reads a number.
    pub fn number(&mut self) -> u64 {
        let (mut number, mut shift) = (0, 0);
        loop {
            let byte = self.byte();
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return number;
            }
            shift += 7;
        }
    }

    /// Reads a signed number.
    pub fn signed(&mut self) -> i64 {
        zigzag_decode(self.number())
    }

    /// Reads a text.
    #[inline(always)]
    pub fn text(&mut self) -> Item<'a> {
        let head = self.number();
        if head & 1 != 0 {
            return Item::Int(zigzag_decode(head >> 1));
        }
        let from = self.at;
        self.at += (head >> 1) as usize;
        Item::Str(&self.bytes[from..self.at])
    }

    /// Skips a text.
    pub fn skip_text(&mut self) {
        let head = self.number();
        self.at += if head & 1 == 0 { (head >> 1) as usize } else { 0 };
    }

    /// Reads a number written by [`Writer::back`] that ends at the current position. The position moves to its start.
    pub fn back(&mut self) -> u64 {
        let (mut number, mut shift) = (0, 0);
        loop {
            self.at -= 1;
            let byte = self.bytes[self.at];
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return number;
            }
            shift += 7;
        }
    }
}

/// A text in the form in which it will be encoded.
#[derive(Clone, Copy)]
pub struct Text<'a>(Item<'a>);

impl<'a> Text<'a> {
    /// Canonical integers are encoded as numbers, except for the few that need all 64 bits and leave no room
    /// for the type bit.
    pub fn new(text: &'a [u8]) -> Text<'a> {
        match int::from_text(text).filter(|&value| zigzag_encode(value) < 1 << 63) {
            Some(value) => Text(Item::Int(value)),
            None => Text(Item::Str(text)),
        }
    }

    /// The same for an element of a listpack. `digits` is for those few.
    #[inline(always)]
    pub fn of_item(item: Item<'a>, digits: &'a mut IntText) -> Text<'a> {
        match item {
            Item::Int(value) if zigzag_encode(value) < 1 << 63 => Text(item),
            _ => Text::new(item.as_bytes(digits)),
        }
    }

    /// Size in bytes of the encoded text.
    pub fn len(self) -> usize {
        match self.0 {
            Item::Int(value) => number_len(zigzag_encode(value) << 1 | 1),
            Item::Str(text) => number_len((text.len() as u64) << 1) + text.len(),
        }
    }

    /// Size in bytes of the same text in a listpack.
    #[inline(always)]
    pub fn listpack_len(self) -> usize {
        match self.0 {
            Item::Int(value) => listpack_int_len(value),
            // An integer that `new` keeps as text because it is too large. A listpack stores it as an integer.
            Item::Str(text) if int::from_text(text).is_some() => listpack_int_len(i64::MAX),
            Item::Str(text) => {
                let head = match text.len() {
                    0..=63 => 1,
                    64..=4095 => 2,
                    _ => 5,
                };
                head + text.len() + listpack_back_len(head + text.len())
            }
        }
    }
}

/// Size in bytes of an integer in a listpack, including the back length.
pub fn listpack_int_len(value: i64) -> usize {
    let size = match value {
        0..=0x7f => 1,
        -0x1000..=0xfff => 2,
        -0x8000..=0x7fff => 3,
        -0x80_0000..=0x7f_ffff => 4,
        -0x8000_0000..=0x7fff_ffff => 5,
        _ => 9,
    };
    size + 1
}

/// Size in bytes of the back length of a listpack entry of `size` bytes.
fn listpack_back_len(size: usize) -> usize {
    match size {
        0..=127 => 1,
        128..16_383 => 2,
        16_383..2_097_151 => 3,
        2_097_151..268_435_455 => 4,
        _ => 5,
    }
}

/// Size in bytes of an encoded number.
pub fn number_len(number: u64) -> usize {
    (64 - (number | 1).leading_zeros() as usize).div_ceil(7)
}

/// Size in bytes of an encoded signed number.
pub fn signed_len(number: i64) -> usize {
    number_len(zigzag_encode(number))
}

/// Maps signed to unsigned numbers (zigzag encoding), so that small magnitudes give small numbers.
fn zigzag_encode(number: i64) -> u64 {
    (number << 1 ^ number >> 63) as u64
}

fn zigzag_decode(number: u64) -> i64 {
    (number >> 1) as i64 ^ -((number & 1) as i64)
}

#[cfg(test)]
mod tests {
    use super::super::super::listpack::Listpack;
    use super::*;

    #[test]
    fn numbers_come_back_from_either_side() {
        let edges = [0, 1, 127, 128, 16_383, 16_384, u64::MAX >> 1, u64::MAX];
        for number in edges {
            let mut bytes = [0; 24];
            let len = number_len(number);
            let mut writer = Writer(&mut bytes[..2 * len]);
            writer.number(number);
            writer.back(number);
            assert!(writer.0.is_empty());
            assert_eq!(Reader::new(&bytes, 0).number(), number);
            let mut back = Reader::new(&bytes, 2 * len);
            assert_eq!((back.back(), back.at), (number, len));
        }
        for number in [0, -1, 1, -64, 64, i64::MIN, i64::MAX] {
            let mut bytes = [0; 10];
            Writer(&mut bytes[..signed_len(number)]).signed(number);
            assert_eq!(Reader::new(&bytes, 0).signed(), number);
        }
    }

    #[test]
    fn texts_come_back_and_listpack_lengths_are_right() {
        let long = "x".repeat(100);
        let longer = "y".repeat(20_000);
        let texts = ["", "a", "0", "-1", "007", "4095", "4096", "-4097", "32768", "8388608", "-8388609"];
        let wide = ["2147483648", "4611686018427387903", "4611686018427387904", "-9223372036854775808"];
        for text in texts.into_iter().chain(wide).chain([long.as_str(), longer.as_str()]) {
            let packed = Text::new(text.as_bytes());
            let mut bytes = vec![0; packed.len()];
            Writer(&mut bytes).text(packed);
            let mut reader = Reader::new(&bytes, 0);
            assert_eq!((reader.text().to_vec(), reader.at), (text.as_bytes().to_vec(), bytes.len()));
            let mut skipper = Reader::new(&bytes, 0);
            skipper.skip_text();
            assert_eq!(skipper.at, bytes.len());
            let mut listpack = Listpack::new();
            listpack.push_back(text.as_bytes());
            assert_eq!(listpack.byte_len(), Listpack::new().byte_len() + packed.listpack_len(), "{text}");
        }
    }
}
