//! Common parts of SCAN, HSCAN, SSCAN and ZSCAN: cursor, COUNT and MATCH.

use resp::{Proto, Reply};

use crate::args::Args;
use crate::error::{Error, SYNTAX};
use crate::glob::{Case, matches};

const BAD_CURSOR: Error = Error::new("ERR invalid cursor");
const NO_NOVALUES: Error = Error::new("ERR NOVALUES option can only be used in HSCAN");
const NO_NOSCORES: Error = Error::new("ERR NOSCORES option can only be used in ZSCAN");

/// Default of COUNT.
const COUNT: usize = 10;

/// The options of a scan.
#[derive(Debug)]
pub(crate) struct ScanOptions<'a> {
    /// Approximate number of elements to visit; at least 1.
    pub(crate) count: usize,
    /// The MATCH pattern; `None` to match everything.
    pub(crate) pattern: Option<&'a [u8]>,
}

/// Parses a cursor. Like `strtoul`, this accepts any 64-bit number, an optional sign, and an empty text for 0.
///
/// # Errors
/// It is no such number.
pub fn parse_cursor(text: &[u8]) -> Result<u64, Error> {
    let (negative, digits) = match text {
        b"" => return Ok(0),
        [b'-', digits @ ..] => (true, digits),
        [b'+', digits @ ..] => (false, digits),
        digits => (false, digits),
    };
    // `parse` would accept a second sign.
    let number =
        digits.first().filter(|first| first.is_ascii_digit()).and_then(|_| str::from_utf8(digits).ok());
    let cursor: u64 = number.and_then(|number| number.parse().ok()).ok_or(BAD_CURSOR)?;
    Ok(if negative { cursor.wrapping_neg() } else { cursor })
}

impl<'a> ScanOptions<'a> {
    /// Parses the options from argument `from` on. `other` is called with the index of each option other than COUNT and
    /// MATCH. It returns the number of arguments it used, or 0 if it does not know the option.
    pub(crate) fn parse(
        args: &Args<'a>,
        from: usize,
        mut other: impl FnMut(usize) -> Result<usize, Error>,
    ) -> Result<ScanOptions<'a>, Error> {
        let mut options = ScanOptions { count: COUNT, pattern: None };
        let mut at = from;
        while at < args.len() {
            let has_value = at + 1 < args.len();
            if args.is(at, "count") && has_value {
                let count = args.integer(at + 1)?;
                options.count = usize::try_from(count).ok().filter(|count| *count > 0).ok_or(SYNTAX)?;
                at += 2;
            } else if args.is(at, "match") && has_value {
                options.pattern = Some(args[at + 1]).filter(|pattern| *pattern != b"*");
                at += 2;
            } else {
                match other(at)? {
                    0 => return Err(unknown_option_error(args, at)),
                    taken => at += taken,
                }
            }
        }
        Ok(options)
    }

    /// A buffer for the elements of one reply, which seldom has to grow.
    pub(crate) fn page_buffer(&self, proto: Proto) -> Reply {
        Reply::with_buffer(Vec::with_capacity(64 * self.count.clamp(16, 1024)), proto)
    }

    /// Whether the element matches the pattern.
    #[inline]
    pub(crate) fn matches_pattern(&self, element: &[u8]) -> bool {
        self.pattern.is_none_or(|pattern| matches(pattern, element, Case::Sensitive))
    }
}

/// The error for an option that the command does not support.
fn unknown_option_error(args: &Args<'_>, at: usize) -> Error {
    if args.is(at, "novalues") {
        NO_NOVALUES
    } else if args.is(at, "noscores") {
        NO_NOSCORES
    } else {
        SYNTAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursors() {
        let cursor = |text: &str| parse_cursor(text.as_bytes()).ok();
        assert_eq!(
            (cursor("17"), cursor(""), cursor("-0"), cursor("+3")),
            (Some(17), Some(0), Some(0), Some(3))
        );
        assert_eq!((cursor("-1"), cursor("18446744073709551615")), (Some(u64::MAX), Some(u64::MAX)));
        for text in ["+", "-", "+-1", " 1", "1 ", "1a", "18446744073709551616"] {
            assert_eq!(cursor(text), None, "{text}");
        }
    }
}
