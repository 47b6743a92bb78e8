//! One pass over a file of commands, without running them.

use std::io::{self, Read};

use crate::marks::Mark;
use crate::reader::{Found, Reader};

/// What a file has.
#[derive(Debug)]
pub enum Item<'a> {
    /// An annotation.
    Annotation {
        /// Where it begins.
        offset: u64,
        /// Its line.
        line: &'a [u8],
        /// What it says.
        mark: Mark,
    },
    /// A command or a whole transaction, of this many bytes.
    Commands(u64),
}

/// Where the part of a file ends that can be loaded.
#[derive(Debug, Clone, Copy)]
pub struct End {
    /// The offset after its last command or annotation, outside of a transaction.
    pub valid: u64,
    /// What follows is not merely incomplete.
    pub is_corrupt: bool,
}

/// Passes all items of `file` to `visit`, reading `step` bytes at a time.
///
/// # Errors
/// That of a read.
pub fn scan(mut file: impl Read, step: usize, mut visit: impl FnMut(Item<'_>)) -> io::Result<End> {
    let (mut reader, mut buffer, mut start) = (Reader::default(), Vec::new(), 0);
    // An open transaction lies between `valid` and `offset`.
    let (mut valid, mut offset, mut in_multi) = (0, 0, false);
    let is_corrupt = loop {
        let rest = &buffer[start..];
        let len = match reader.peek(rest) {
            Err(_) => break true,
            Ok(Found::Incomplete) => {
                buffer.drain(..std::mem::take(&mut start));
                match (&mut file).take(step as u64).read_to_end(&mut buffer)? {
                    0 => break false,
                    _ => continue,
                }
            }
            Ok(Found::Annotation(len)) => {
                let Some(mark) = Mark::parse(&rest[..len]) else { break true };
                visit(Item::Annotation { offset, line: &rest[..len], mark });
                len
            }
            Ok(Found::Command(len)) => {
                let name = reader.words(rest).next().unwrap_or_default();
                in_multi = if in_multi {
                    !name.eq_ignore_ascii_case(b"exec")
                } else {
                    name.eq_ignore_ascii_case(b"multi")
                };
                if !in_multi {
                    visit(Item::Commands(offset + len as u64 - valid));
                }
                len
            }
        };
        reader.next();
        (start, offset) = (start + len, offset + len as u64);
        valid = if in_multi { valid } else { offset };
    };
    Ok(End { valid, is_corrupt })
}
