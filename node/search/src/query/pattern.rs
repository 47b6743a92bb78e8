//! What a word or a tag of a query matches.

use memchr::memmem::Finder;

use crate::index::head;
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

    /// Without the marks around it.
    pub(crate) fn text(&self) -> &[u8] {
        use Pattern::*;
        let (Exact(text)
        | Stemmed(text, _)
        | Prefix(text)
        | Suffix(text)
        | Infix(text)
        | Wildcard(text)
        | Fuzzy(text, _)) = self;
        text
    }
}

/// How a term compares with a pattern, and what that says about the terms after it.
#[derive(PartialEq)]
pub(crate) enum Verdict {
    Matches,
    Differs,
    /// No term matches from this one up to that text.
    NoneBefore(Bytes),
    NoMore,
}

/// A pattern that is prepared for searching sorted terms.
pub(crate) struct Sieve {
    pattern: Pattern,
    prefix_len: usize,
    /// What all matching terms contain.
    literal: Option<Box<Finder<'static>>>,
    /// For a fuzzy word: its characters, after [`EDITS_MAX`] zeros.
    characters: Vec<Character>,
}

/// The largest edit distance.
const EDITS_MAX: usize = 3;

/// The bytes of a character at the top, and their number at the bottom. So it has the order of its bytes, and is not zero.
type Character = u64;

/// The first byte alone decides on the length, so texts with the same beginning are split alike, even if they are no UTF-8.
fn characters(mut text: &[u8]) -> impl Iterator<Item = Character> {
    std::iter::from_fn(move || {
        let len = (text.first()?.leading_ones() as usize).clamp(1, 4).min(text.len());
        Some(head(text.split_off(..len)?) | len as u64)
    })
}

impl Sieve {
    /// `None` for a word that can be looked up.
    pub(crate) fn of(pattern: &Pattern) -> Option<Sieve> {
        let (prefix_len, literal, characters) = match pattern {
            Pattern::Exact(_) | Pattern::Stemmed(..) => return None,
            Pattern::Prefix(text) => (text.len(), None, Vec::new()),
            Pattern::Suffix(text) | Pattern::Infix(text) => (0, Some(&text[..]), Vec::new()),
            Pattern::Wildcard(text) => {
                let mut parts = text.split(|byte| b"*?\\".contains(byte));
                (parts.next().map_or(0, <[u8]>::len), parts.max_by_key(|part| part.len()), Vec::new())
            }
            Pattern::Fuzzy(text, _) => {
                (0, None, [0; EDITS_MAX].into_iter().chain(characters(text)).collect())
            }
        };
        let literal = literal.map(|literal| Box::new(Finder::new(literal).into_owned()));
        Some(Sieve { pattern: pattern.clone(), prefix_len, literal, characters })
    }

    /// What all matching terms begin with.
    pub(crate) fn prefix(&self) -> &[u8] {
        &self.pattern.text()[..self.prefix_len]
    }

    /// No term that ends before this place in `texts` matches.
    #[inline]
    pub(crate) fn find_literal(&self, texts: &[u8]) -> Option<usize> {
        self.literal.as_ref().map_or(Some(0), |literal| literal.find(texts))
    }

    /// What it says about later terms holds only from [`Sieve::prefix`] on.
    pub(crate) fn judge(&self, term: &[u8]) -> Verdict {
        let matches = match &self.pattern {
            Pattern::Fuzzy(_, most) => return self.judge_distance(term, *most),
            _ if !term.starts_with(self.prefix()) => return Verdict::NoMore,
            Pattern::Suffix(text) => term.ends_with(text),
            Pattern::Wildcard(pattern) => matches_wildcard(pattern, term),
            _ => self.find_literal(term).is_some(),
        };
        if matches { Verdict::Matches } else { Verdict::Differs }
    }

    /// Runs a Levenshtein automaton. After `read` characters of the term, bit `i` of `states[edits]` says that they
    /// differ by at most `edits` from the first `read + i - EDITS_MAX` characters of the word.
    fn judge_distance(&self, term: &[u8], most: usize) -> Verdict {
        let mut states: [u8; EDITS_MAX + 1] = std::array::from_fn(|edits| ((2 << edits) - 1) << EDITS_MAX);
        let (mut rest, mut bytes_read) = (&self.characters[..], 0);
        for character in characters(term) {
            let near = &rest[..rest.len().min(2 * EDITS_MAX + 1)];
            let equal = near.iter().rev().fold(0, |bits, own| bits << 1 | u8::from(*own == character));
            let (old, mut edited) = (states, 0);
            for (new, old) in states.iter_mut().zip(old) {
                *new = (old & equal | edited) & ((1 << near.len()) - 1);
                // One more edit replaces this character, drops it, or inserts another.
                edited = old | old >> 1 | *new << 1;
            }
            if states[most] == 0 {
                // All edits are used up, so only a character of the word can follow what was read.
                let possible =
                    near.iter().enumerate().filter(|(at, own)| old[most] >> at & 1 == 1 && **own > character);
                return next_text(&term[..bytes_read], possible.map(|(_, own)| *own).min());
            }
            (rest, bytes_read) = (&rest[1..], bytes_read + usize::from(character as u8));
        }
        if rest.len() <= 2 * EDITS_MAX && states[most] >> rest.len() & 1 == 1 {
            Verdict::Matches
        } else {
            Verdict::Differs
        }
    }
}

/// Skips to `start` with a character after it, or else past all texts that begin with `start`.
fn next_text(start: &[u8], character: Option<Character>) -> Verdict {
    let mut text = Bytes::from(start);
    match (character, start.iter().rposition(|byte| *byte != 0xFF)) {
        (Some(character), _) => {
            text.extend_from_slice_copy(&character.to_be_bytes()[..usize::from(character as u8)])
        }
        (None, Some(last)) => {
            text.truncate(last + 1);
            text[last] += 1;
        }
        (None, None) => return Verdict::NoMore,
    }
    Verdict::NoneBefore(text)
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
