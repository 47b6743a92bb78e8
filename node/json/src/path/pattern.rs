//! The regular expressions of `=~`, and what they cost.

use regex_lite::{Regex, RegexBuilder};

use crate::{Budget, Error};

/// The size of a state of `regex_lite`, and the most that it compiles by default, in bytes.
const STATE_BYTES: usize = 32;
const COMPILED_MAX: usize = 10 << 20;

#[derive(Clone)]
pub(super) struct Pattern {
    regex: Regex,
    /// At least the size of its states, in bytes.
    size: usize,
    /// The most states that can be active at one position of a text.
    width: usize,
}

/// Whether a pattern is anchored, with at most one repetition of one character, like `^.{0,280}$`. Only one copy of that
/// character is then active at a time.
fn is_narrow(text: &str) -> bool {
    text.starts_with('^') && !text.contains(['(', '|']) && text.matches(['{', '*', '+', '?']).count() <= 1
}

impl Pattern {
    /// The pattern fits into the memory of `budget`. A caller who keeps it takes [`Pattern::bytes`].
    pub(super) fn compile(text: &str, budget: &Budget) -> Result<Pattern, Error> {
        let must_fit = |bytes| if bytes > budget.bytes_left() { budget.take(bytes) } else { Ok(()) };
        // The crate does not tell the size, only whether a limit is exceeded.
        let mut size = STATE_BYTES * (text.len() + 8);
        loop {
            must_fit(4 * size).and_then(|()| budget.read(size))?;
            match RegexBuilder::new(text).size_limit(size.min(COMPILED_MAX)).build() {
                Ok(regex) => {
                    let width = if is_narrow(text) { text.len() } else { size / STATE_BYTES };
                    let pattern = Pattern { regex, size, width };
                    return must_fit(pattern.bytes()).map(|()| pattern);
                }
                Err(e) if size < COMPILED_MAX && e.to_string().contains("size limit") => size *= 2,
                Err(e) => return Err(Error(format!("ERR the path has a bad regular expression: {e}"))),
            }
        }
    }

    /// Its memory once it has run: each state has room for the bounds of each group.
    pub(super) fn bytes(&self) -> usize {
        self.size * (3 + self.regex.captures_len())
    }

    /// A match cannot be interrupted, so it is charged for the worst case.
    pub(super) fn matches(&self, text: &str, budget: &Budget) -> bool {
        budget.read((text.len() + 1) * self.width).is_ok() && self.regex.is_match(text)
    }
}
