//! Incremental parsing of a file of commands.
//!
//! The file may be much larger than memory, and its end may be truncated if the process was killed while writing. So
//! the reader gets the data available so far and reports whether it starts with a command, with an annotation, or with
//! something incomplete. For incomplete data, only the caller knows whether the file continues or is truncated. Any
//! other content is an error and is never repaired.

use std::fmt;

use resp::{Limits, Parsed, Parser};

/// The longest annotation in bytes.
const NOTE_MAX: usize = 1024;
/// No limits are needed, because the server that wrote the values had accepted them.
const LIMITS: Limits = Limits { bulk_max: i64::MAX / 2, authenticated: true };

/// What the next bytes of the file contain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Found {
    /// A command of this many bytes; see [`Reader::words`].
    Command(usize),
    /// An annotation of this many bytes, which loading ignores.
    Annotation(usize),
    /// The data ends in the middle of a command or annotation.
    Incomplete,
}

/// The data is neither a command nor an annotation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BadFormat;

impl fmt::Display for BadFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Bad file format")
    }
}

impl std::error::Error for BadFormat {}

/// Reads commands one at a time.
#[derive(Debug, Default)]
pub struct Reader {
    parser: Parser,
}

impl Reader {
    /// Reports what `bytes` starts with. After [`Found::Incomplete`], call it again with the same bytes and more data.
    /// Otherwise call [`Reader::next`], and then this function with the bytes that follow.
    ///
    /// # Errors
    /// [`BadFormat`]; the file cannot be read any further.
    pub fn peek(&mut self, bytes: &[u8]) -> Result<Found, BadFormat> {
        match bytes.first() {
            None => Ok(Found::Incomplete),
            Some(b'#') => match bytes.iter().take(NOTE_MAX).position(|b| *b == b'\n') {
                Some(end) if is_overwritten(&bytes[..end]) => Err(BadFormat),
                Some(end) => Ok(Found::Annotation(end + 1)),
                None if bytes.len() < NOTE_MAX => Ok(Found::Incomplete),
                None => Err(BadFormat),
            },
            Some(b'*') => match self.parser.parse(bytes, &LIMITS) {
                Ok(Parsed::Request { consumed }) => Ok(Found::Command(consumed)),
                Ok(Parsed::Incomplete) => Ok(Found::Incomplete),
                // No server writes an empty command.
                Ok(Parsed::Empty { .. }) | Err(_) => Err(BadFormat),
            },
            Some(_) => Err(BadFormat),
        }
    }

    /// The arguments of the command that `bytes` starts with, including its name.
    pub fn words<'a>(&'a self, bytes: &'a [u8]) -> impl ExactSizeIterator<Item = &'a [u8]> {
        self.parser.args(bytes)
    }

    /// Prepares for the data after the last command or annotation.
    pub fn next(&mut self) {
        self.parser.reset();
    }
}

/// Damage that begins in an annotation makes the commands up to the next line end look like its text. Servers write only
/// ASCII there. A person's comment, with a space after the `#`, may be in any encoding.
fn is_overwritten(annotation: &[u8]) -> bool {
    annotation.contains(&0) || !annotation.starts_with(b"# ") && str::from_utf8(annotation).is_err()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::write_timestamp;
    use resp::write_command;

    type Command = Vec<Vec<u8>>;

    /// Reads `file` in pieces of `piece` bytes. Returns the commands and whether the end is truncated.
    fn read(file: &[u8], piece: usize) -> Result<(Vec<Command>, bool), BadFormat> {
        let (mut reader, mut commands) = (Reader::default(), Vec::new());
        let (mut start, mut there) = (0, 0);
        loop {
            match reader.peek(&file[start..there])? {
                Found::Incomplete if there == file.len() => return Ok((commands, start < there)),
                Found::Incomplete => there = (there + piece).min(file.len()),
                Found::Annotation(len) => {
                    reader.next();
                    start += len;
                }
                Found::Command(len) => {
                    commands.push(reader.words(&file[start..there]).map(<[u8]>::to_vec).collect());
                    reader.next();
                    start += len;
                }
            }
        }
    }

    fn sample() -> Vec<u8> {
        let mut file = Vec::new();
        write_timestamp(&mut file, 1_628_217_470);
        write_command(&mut file, ["SET", "a", "1"].iter());
        write_command(&mut file, [&b"SET"[..], b"", &[b'x'; 10_000]].iter());
        write_command(&mut file, ["INCR", "#*$\r\n"].iter());
        file
    }

    #[test]
    fn what_was_written_is_read_in_any_pieces() {
        let file = sample();
        for piece in [1, 3, 100, 9_999, file.len()] {
            let (commands, torn) = read(&file, piece).unwrap();
            assert!(!torn);
            assert_eq!(commands.len(), 3, "pieces of {piece}");
            assert_eq!(commands[0], [b"SET".to_vec(), b"a".to_vec(), b"1".to_vec()]);
            assert_eq!((commands[1][1].len(), commands[1][2].len()), (0, 10_000));
            assert_eq!(commands[2][1], b"#*$\r\n");
        }
    }

    #[test]
    fn every_cut_is_a_torn_end_or_a_whole_file() {
        let file = sample();
        let mut ends = 0;
        for cut in 0..file.len() {
            let (commands, torn) = read(&file[..cut], 64 * 1024).unwrap();
            ends += usize::from(!torn);
            assert!(commands.len() <= 3);
        }
        // The empty file, the end of the annotation, and the end of each command except the last.
        assert_eq!(ends, 4);
    }

    #[test]
    fn damage_that_begins_in_an_annotation_does_not_hide_commands() {
        let file = b"#TS:1\r\n*1\r\n$4\r\nPING\r\n";
        for (start, byte) in (1..7).flat_map(|start| [(start, 0), (start, 0xf0)]) {
            let mut damaged = *file;
            damaged[start..file.len() - 2].fill(byte);
            assert_eq!(read(&damaged, 100), Err(BadFormat), "{byte} from {start}");
        }
        assert_eq!(read(b"# caf\xe9\n#caf\xc3\xa9\n", 100), Ok((Vec::new(), false)));
    }

    #[test]
    fn what_no_server_writes() {
        for bad in
            ["!!!", "SET a 1\r\n", "*0\r\n", "*-1\r\n", "*x\r\n", "*1\r\n:1\r\n", "*1\r\n$-1\r\n", "\0\0"]
        {
            assert_eq!(read(bad.as_bytes(), 100), Err(BadFormat), "{bad:?}");
        }
        assert_eq!(read(&[b'#'; 2000], 5000), Err(BadFormat));
    }
}
