//! The annotation that ends each write to an incremental file, and a base file of commands.
//!
//! ```text
//! #=38 5c0f1a2b    the length and the CRC-32 of all bytes since the last checksum or #NOSUM, or the start of the file
//! #=38 5c0f1a2c07  the same for a later write, with its number, which is also XORed into the CRC
//! #NOSUM           the bytes since then, if any, have no checksum
//! #SUM             in a base file: one of the lines above follows, unless the file is truncated
//! ```
//!
//! The checksum follows its commands, so a file stays valid if it is cut between any two of them, or if another server
//! appends to it. Whoever opens such a file to append checksums again begins with `#NOSUM`.
//!
//! The numbers show if a write is missing or repeated together with its checksum. They run from 1 to 255 again and again.
//! A checksum without a number may stand anywhere, so files can be concatenated, and any number may follow `#NOSUM`.

use std::array;
use std::io::{self, BufRead, Read};

use resp::IntegerText;

pub(crate) const PREFIX: &[u8] = b"#=";

/// The line after bytes that have no checksum.
pub const NO_CHECKSUM: &str = "#NOSUM\r\n";

/// The line at the start of a file that is incomplete without a checksum.
pub const CHECKSUM_FOLLOWS: &[u8] = b"#SUM\r\n";

/// More than the longest line of either kind.
const LINE_MAX: u64 = 40;

/// The checksum of some bytes.
#[derive(Debug, Default)]
pub struct Checksum {
    crc: crc32fast::Hasher,
    len: u64,
    /// The number of the write; 0 for the first.
    number: u8,
    /// For a reader: the number is not known.
    follows_waiver: bool,
}

impl Checksum {
    /// The one after [`NO_CHECKSUM`].
    pub(crate) fn after_waiver() -> Checksum {
        Checksum { follows_waiver: true, ..Checksum::default() }
    }

    /// Becomes the checksum of the next write, unless it has no bytes.
    pub fn advance(&mut self) {
        if self.len > 0 {
            self.crc.reset();
            (self.len, self.number, self.follows_waiver) = (0, self.number % u8::MAX + 1, false);
        }
    }

    /// Adds the next bytes.
    pub fn add(&mut self, bytes: &[u8]) {
        self.crc.update(bytes);
        self.len += bytes.len() as u64;
    }

    /// Passes the pieces of its annotation to `out`. There is none for no bytes.
    pub fn write(&self, out: impl FnMut(&[u8])) {
        let (crc, len) = (self.crc.clone().finalize(), IntegerText::new(self.len as i64));
        let both = u64::from(crc ^ u32::from(self.number)) << 8 | u64::from(self.number);
        let digits: [u8; 10] = array::from_fn(|i| b"0123456789abcdef"[(both >> (36 - 4 * i)) as usize & 15]);
        let digits = &digits[..if self.number == 0 { 8 } else { 10 }];
        if self.len > 0 {
            [PREFIX, len.as_bytes(), b" ", digits, b"\r\n"].into_iter().for_each(out);
        }
    }

    /// Whether the annotation `line` is this checksum; `None` if it is no checksum, not even with a damaged prefix.
    /// Takes over its number if that may stand here.
    pub(crate) fn accept(&mut self, line: &[u8]) -> Option<bool> {
        let same =
            parse(line).filter(|(len, crc, _)| (*len, *crc) == (self.len, self.crc.clone().finalize()));
        let number = same
            .map(|(_, _, number)| number)
            .filter(|number| self.follows_waiver || [0, self.number].contains(number));
        let is_same = number.inspect(|number| self.number = *number).is_some();
        let has_prefix = line.starts_with(PREFIX);
        // Damage to a line end joins two annotations.
        let is_joined = line.windows(4).any(|four| four[0] == b'\r' && four.ends_with(PREFIX));
        (has_prefix || is_same || is_joined).then_some(has_prefix && is_same && line.ends_with(b"\r\n"))
    }
}

/// The length, the CRC and the number in a line, whatever its prefix and its line end are.
fn parse(line: &[u8]) -> Option<(u64, u32, u8)> {
    let text = line.get(PREFIX.len()..line.len().checked_sub(2)?)?;
    let (len, crc) = str::from_utf8(text).ok()?.split_once(' ')?;
    let is_crc = [8, 10].contains(&crc.len()) && !crc.contains(char::is_uppercase);
    let both = u64::from_str_radix(crc, 16).ok().filter(|_| is_crc)? << (4 * (10 - crc.len()));
    Some((len.parse().ok()?, (both >> 8 ^ both & 0xff) as u32, both as u8))
}

/// Whether `line` is [`NO_CHECKSUM`], with the line end of any editor.
pub(crate) fn is_waiver(line: &[u8]) -> bool {
    line.trim_ascii_end() == NO_CHECKSUM.trim_ascii_end().as_bytes()
}

/// The offset of a checksum in bytes that seem to have none. A damaged length makes it look like a part of a value, and the
/// file like a torn one. Values may contain anything, so it must cover just the bytes before it, unless it `is_corrupt`
/// anyway.
pub(crate) fn find_hidden(mut file: impl BufRead, is_corrupt: bool) -> io::Result<Option<u64>> {
    let (mut offset, mut line) = (0, Vec::new());
    loop {
        line.clear();
        let len = (&mut file).take(LINE_MAX).read_until(b'\n', &mut line)? as u64;
        if len == 0 || is_corrupt && is_waiver(&line) {
            return Ok(None);
        }
        // A power failure can leave zeros in the place of the line end. Nor must the number of a torn line pass for one.
        let is_torn = line.last().is_some_and(|byte| *byte == 0 || byte.is_ascii_hexdigit());
        let is_whole = line.starts_with(PREFIX) && !is_torn;
        if is_whole && parse(&line).is_some_and(|(covered, ..)| is_corrupt || covered == offset) {
            return Ok(Some(offset));
        }
        offset += len + if line.ends_with(b"\n") { 0 } else { file.skip_until(b'\n')? as u64 };
    }
}
