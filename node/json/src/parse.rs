//! Makes the compact text of a document: without spaces, with each name once, and with one spelling for each string.
//!
//! `serde_json` checks the syntax, and converts the strings and numbers that are not written plainly. All others are
//! copied, which is several times as fast as decoding and encoding them.

use std::ops::Range;

use foldhash::HashSet;
use foldhash::fast::RandomState;
use indexmap::IndexMap;
use memchr::memchr_iter;
use serde::de::IgnoredAny;

use crate::number::{self, Number};
use crate::text::{Parts, quote, string_end};
use crate::{DEPTH_MAX, Error, TEXT_MAX};

/// Up to this number, the names of an object are compared with each other without a table.
const FEW_NAMES: usize = 16;

/// A longer text with an error is not parsed again for the message of Redis.
const EXPLAINED_MAX: usize = 1 << 20;

/// The compact form of `input`.
pub(crate) fn compact(input: &[u8]) -> Result<String, Error> {
    let input = str::from_utf8(input).map_err(|e| Error(format!("ERR the JSON text is not UTF-8: {e}")))?;
    // Some editors begin a file with it.
    let input = input.strip_prefix('\u{feff}').unwrap_or(input);
    let compacted =
        serde_json::from_str::<IgnoredAny>(input).map_err(refusal).and_then(|_| Compactor::run(input));
    match compacted {
        Ok(text) if text.len() > TEXT_MAX => Err(Error::too_long()),
        Err(error) if input.len() <= EXPLAINED_MAX => {
            Err(serde_json::from_str::<serde_json::Value>(input).err().map_or(error, refusal))
        }
        other => other,
    }
}

fn refusal(error: serde_json::Error) -> Error {
    Error(error.to_string())
}

/// Copies a valid text, except for what must change.
struct Compactor<'a> {
    input: &'a str,
    /// `out` has all that comes before this index of `input`.
    copied: usize,
    out: String,
    /// The open arrays and objects: where each begins in `out`, and in `names`.
    open: Vec<(usize, usize)>,
    /// Where the names of the open objects are in `out`.
    names: Vec<Range<usize>>,
}

impl Compactor<'_> {
    fn run(input: &str) -> Result<String, Error> {
        let out = String::with_capacity(input.len());
        let mut this =
            Compactor { input, copied: 0, out, open: Vec::new(), names: Vec::with_capacity(FEW_NAMES) };
        let (bytes, mut at, mut last_string) = (input.as_bytes(), 0, 0..0);
        while let Some(byte) = bytes.get(at) {
            let mut end = at + 1;
            match byte {
                b' ' | b'\t' | b'\r' | b'\n' => this.replace(at..end, ""),
                b'"' => {
                    let start = this.place_of(at);
                    end = string_end(bytes, at);
                    if has_rare_escape(&bytes[at..end]) {
                        let string: String = serde_json::from_str(&input[at..end]).map_err(refusal)?;
                        this.replace(at..end, &quote(&string));
                    }
                    last_string = start..this.place_of(end);
                }
                b':' => this.names.push(last_string.clone()),
                b'-' | b'0'..=b'9' => {
                    let len = number::plain_len(&bytes[at..]);
                    end = at + len.unwrap_or_else(|| number::len(&bytes[at..]));
                    if len.is_none() {
                        let number =
                            Number::parse(&input[at..end]).ok_or(Error("number out of range".into()))?;
                        this.replace(at..end, &number.to_string());
                    }
                }
                b'[' | b'{' if this.open.len() == DEPTH_MAX => return Err(Error::too_deep()),
                b'[' | b'{' => this.open.push((this.place_of(at), this.names.len())),
                b']' | b'}' => this.close(end),
                _ => {}
            }
            at = end;
        }
        this.replace(at..at, "");
        Ok(this.out)
    }

    /// Where the byte at this index of the input will be in the output.
    fn place_of(&self, at: usize) -> usize {
        self.out.len() + at - self.copied
    }

    fn replace(&mut self, part: Range<usize>, new: &str) {
        self.out.push_str(&self.input[self.copied..part.start]);
        self.out.push_str(new);
        self.copied = part.end;
    }

    /// An array or an object ends before this index of the input. Of equal names, the last value stays.
    fn close(&mut self, end: usize) {
        let (start, first) = self.open.pop().expect("the text is valid");
        if self.names.len() > first + 1 {
            self.replace(end..end, "");
            if has_equal_names(self.out.as_bytes(), &self.names[first..]) {
                let members: IndexMap<_, _, RandomState> = Parts::of(&self.out[start..]).collect();
                let members = Vec::from_iter(members.iter().map(|(name, value)| format!("{name}:{value}")));
                self.out.replace_range(start + 1..self.out.len() - 1, &members.join(","));
            }
        }
        self.names.truncate(first);
    }
}

/// Whether a string may have an escape that its compact text lacks.
fn has_rare_escape(string: &[u8]) -> bool {
    memchr_iter(b'\\', string).any(|at| matches!(string[at + 1], b'u' | b'/'))
}

fn has_equal_names(text: &[u8], names: &[Range<usize>]) -> bool {
    let name = |place: &Range<usize>| &text[place.clone()];
    match names.len() {
        ..=FEW_NAMES => {
            (1..names.len()).any(|at| names[..at].iter().any(|other| name(other) == name(&names[at])))
        }
        count => names.iter().map(name).collect::<HashSet<_>>().len() < count,
    }
}
