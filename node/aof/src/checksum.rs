//! The annotation that ends each write to an incremental file, and a base file of commands.
//!
//! ```text
//! #=38 5c0f1a2b    the length and the CRC-32 of all bytes since the last of these two lines, or the start of the file
//! #NOSUM           the bytes since then, if any, have no checksum
//! ```
//!
//! The checksum follows its commands, so a file stays valid if it is cut between any two of them, or if another server
//! appends to it. Whoever opens such a file to append checksums again begins with `#NOSUM`.

use std::io::{self, BufRead, Read};

use resp::IntegerText;

pub(crate) const PREFIX: &[u8] = b"#=";

/// The line after bytes that have no checksum.
pub const NO_CHECKSUM: &str = "#NOSUM\r\n";

/// More than the longest line of either kind.
const LINE_MAX: u64 = 40;

/// The checksum of some bytes.
#[derive(Debug, Default)]
pub struct Checksum {
    crc: crc32fast::Hasher,
    len: u64,
}

impl Checksum {
    /// Adds the next bytes.
    pub fn add(&mut self, bytes: &[u8]) {
        self.crc.update(bytes);
        self.len += bytes.len() as u64;
    }

    /// Passes the pieces of its annotation to `out`. There is none for no bytes.
    pub fn write(&self, out: impl FnMut(&[u8])) {
        let (crc, len) = (self.crc.clone().finalize(), IntegerText::new(self.len as i64));
        let digits =
            [28, 24, 20, 16, 12, 8, 4, 0].map(|shift| b"0123456789abcdef"[(crc >> shift) as usize & 15]);
        if self.len > 0 {
            [PREFIX, len.as_bytes(), b" ", &digits, b"\r\n"].into_iter().for_each(out);
        }
    }

    /// Whether the annotation `line` is this checksum; `None` if it is no checksum, not even with a damaged prefix.
    pub(crate) fn matches(&self, line: &[u8]) -> Option<bool> {
        let is_same = parse(line).is_some_and(|found| found == (self.len, self.crc.clone().finalize()));
        let has_prefix = line.starts_with(PREFIX);
        // Damage to a line end joins two annotations.
        let is_joined = line.windows(4).any(|four| four[0] == b'\r' && four.ends_with(PREFIX));
        (has_prefix || is_same || is_joined).then_some(has_prefix && is_same && line.ends_with(b"\r\n"))
    }
}

/// The length and the CRC in a line, whatever its prefix and its line end are.
fn parse(line: &[u8]) -> Option<(u64, u32)> {
    let text = line.get(PREFIX.len()..line.len().checked_sub(2)?)?;
    let (len, crc) = str::from_utf8(text).ok()?.split_once(' ')?;
    let is_crc = crc.len() == 8 && !crc.contains(char::is_uppercase);
    Some((len.parse().ok()?, u32::from_str_radix(crc, 16).ok().filter(|_| is_crc)?))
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
        // A power failure can leave zeros in the place of the line end.
        let is_whole = line.starts_with(PREFIX) && !line.ends_with(&[0]);
        if is_whole && parse(&line).is_some_and(|(covered, _)| is_corrupt || covered == offset) {
            return Ok(Some(offset));
        }
        offset += len + if line.ends_with(b"\n") { 0 } else { file.skip_until(b'\n')? as u64 };
    }
}
