//! Patterns for keys and channels.
//!
//! Nearly every pattern is a plain name or a prefix followed by `*`. These are compared directly, without the glob
//! matcher.

use commands::glob::{self, Case};

const SPECIAL: &[u8] = b"*?[\\";

/// A glob pattern, classified once so that most matches do not need the glob matcher.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pattern {
    text: Box<[u8]>,
    kind: Kind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// A plain name, which matches only itself.
    Name,
    /// A prefix followed by `*`.
    Prefix,
    Glob,
}

impl Pattern {
    /// Creates a pattern from its text.
    pub fn new(text: &[u8]) -> Pattern {
        let kind = match text.iter().position(|byte| SPECIAL.contains(byte)) {
            None => Kind::Name,
            Some(at) if text[at] == b'*' && at + 1 == text.len() => Kind::Prefix,
            Some(_) => Kind::Glob,
        };
        Pattern { text: text.into(), kind }
    }

    /// The text of the pattern.
    pub fn text(&self) -> &[u8] {
        &self.text
    }

    /// Whether it certainly matches all texts that begin with `prefix`.
    pub(crate) fn matches_all_with(&self, prefix: &[u8]) -> bool {
        // The star at its end takes the rest, unless it is escaped or in brackets.
        let (mut bytes, mut in_brackets, mut takes_rest) = (self.text.iter(), false, false);
        while let Some(byte) = bytes.next() {
            takes_rest = *byte == b'*' && !in_brackets;
            match byte {
                b'\\' => _ = bytes.next(),
                b'-' if in_brackets => _ = bytes.next(),
                b'[' | b']' => in_brackets = *byte == b'[',
                _ => {}
            }
        }
        takes_rest && self.matches(prefix)
    }

    /// Whether it may match a text that begins with `prefix`.
    pub(crate) fn may_match_some_with(&self, prefix: &[u8]) -> bool {
        let start = self.text.split(|byte| SPECIAL.contains(byte)).next().unwrap_or_default();
        start.starts_with(prefix) || self.kind != Kind::Name && prefix.starts_with(start)
    }

    /// Whether the pattern matches `text`.
    #[inline]
    pub fn matches(&self, text: &[u8]) -> bool {
        match self.kind {
            Kind::Name => *self.text == *text,
            Kind::Prefix => text.starts_with(&self.text[..self.text.len() - 1]),
            Kind::Glob => glob::matches(&self.text, text, Case::Sensitive),
        }
    }
}

/// The allowed access to matching keys; a combination of bits.
pub type Access = u8;
/// Reading the values.
pub const READ: Access = 1;
/// Writing.
pub const WRITE: Access = 2;

/// A key pattern with the allowed access.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyPattern {
    /// The pattern.
    pub pattern: Pattern,
    /// The allowed access.
    pub access: Access,
}

impl KeyPattern {
    /// Appends the rule for this pattern.
    pub fn describe(&self, out: &mut Vec<u8>) {
        let sign: &[u8] = match self.access {
            READ => b"%R~",
            WRITE => b"%W~",
            // `~*` would mean all keys, and a file could then not add further patterns.
            _ if self.pattern.text() == b"*" => b"%RW~",
            _ => b"~",
        };
        out.extend_from_slice(sign);
        out.extend_from_slice(self.pattern.text());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_star_at_the_end_covers_a_prefix() {
        let covers = |pattern: &str| Pattern::new(pattern.as_bytes()).matches_all_with(b"a*");
        assert_eq!(["*", "a*", "[a-c]?*", r"a\**"].map(covers), [true; 4]);
        assert_eq!(["a?", "ab*", r"a\*", "a[*", r"a[\]*"].map(covers), [false; 5]);
    }

    #[test]
    fn kinds_agree_with_the_matcher() {
        for pattern in ["", "*", "**", "a", "a*", "a*b", "a?", "[ab]", r"a\*", "a[*"] {
            for text in ["", "a", "ab", "a*", "b", "ba", "acb"] {
                let expect = glob::matches(pattern.as_bytes(), text.as_bytes(), Case::Sensitive);
                assert_eq!(
                    Pattern::new(pattern.as_bytes()).matches(text.as_bytes()),
                    expect,
                    "{pattern} {text}"
                );
            }
        }
    }
}
