//! What a word or a tag of a query matches.

use crate::text::Bytes;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Pattern {
    Exact(Bytes),
    /// A word and its stem.
    Stemmed(Bytes, Bytes),
    /// `text*`
    Prefix(Bytes),
    /// `*text`
    Suffix(Bytes),
    /// `*text*`
    Infix(Bytes),
    /// `w'te?t*'`
    Wildcard(Bytes),
    /// `%text%`, with the largest edit distance.
    Fuzzy(Bytes, usize),
}

impl Pattern {
    /// The pattern for a text with or without a star on each side.
    pub(super) fn with_stars(before: bool, text: Bytes, after: bool) -> Pattern {
        match (before, after) {
            (false, false) => Pattern::Exact(text),
            (false, true) => Pattern::Prefix(text),
            (true, false) => Pattern::Suffix(text),
            (true, true) => Pattern::Infix(text),
        }
    }

    /// What all matching terms begin with.
    pub(crate) fn prefix(&self) -> &[u8] {
        match self {
            Pattern::Prefix(text) => text,
            Pattern::Wildcard(pattern) => {
                pattern.split(|byte| b"*?\\".contains(byte)).next().unwrap_or_default()
            }
            _ => b"",
        }
    }

    /// Other forms of a stemmed word are not found this way.
    pub(crate) fn matches(&self, term: &[u8]) -> bool {
        match self {
            Pattern::Exact(text) | Pattern::Stemmed(text, _) => **text == *term,
            Pattern::Prefix(text) => term.starts_with(text),
            Pattern::Suffix(text) => term.ends_with(text),
            Pattern::Infix(text) => text.is_empty() || term.windows(text.len()).any(|part| *part == **text),
            Pattern::Wildcard(pattern) => matches_wildcard(pattern, term),
            // A character has at most 4 bytes.
            Pattern::Fuzzy(text, most) => {
                text.len().abs_diff(term.len()) <= 4 * most
                    && strsim::levenshtein(&String::from_utf8_lossy(text), &String::from_utf8_lossy(term))
                        <= *most
            }
        }
    }
}

fn matches_wildcard(mut pattern: &[u8], mut term: &[u8]) -> bool {
    // What follows the last star, and the text that the star has not taken yet.
    let mut retry: Option<(&[u8], &[u8])> = None;
    loop {
        (pattern, term) = match (pattern, term) {
            ([], []) => return true,
            ([b'*', rest @ ..], _) => *retry.insert((rest, term)),
            ([b'?', rest @ ..], [_, more @ ..]) => {
                (rest, &more[more.iter().take_while(|byte| **byte & 0xC0 == 0x80).count()..])
            }
            ([b'\\', wanted, rest @ ..], [byte, more @ ..]) if wanted == byte => (rest, more),
            ([wanted, rest @ ..], [byte, more @ ..]) if wanted == byte && *wanted != b'\\' => (rest, more),
            _ => match retry {
                Some((rest, [_, more @ ..])) => *retry.insert((rest, more)),
                _ => return false,
            },
        };
    }
}
