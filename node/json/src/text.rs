//! Finds the parts of a text that is known to be valid JSON.

use std::borrow::Cow;

use memchr::{memchr, memchr2};

/// The index after the string that begins at `start`.
pub(crate) fn string_end(text: &[u8], start: usize) -> usize {
    let mut at = start + 1;
    loop {
        at += memchr2(b'"', b'\\', &text[at..]).expect("a valid string ends");
        if text[at] == b'"' {
            return at + 1;
        }
        at += 2;
    }
}

/// The length of the value with which a compact text begins.
fn value_len(text: &[u8]) -> usize {
    let (mut at, mut depth) = (0, 0);
    while let Some(byte) = text.get(at) {
        match byte {
            b'"' => at = string_end(text, at) - 1,
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth -= 1,
            b',' if depth == 0 => break,
            _ => {}
        }
        at += 1;
    }
    at
}

/// How many arrays and objects are nested in a compact text.
pub(crate) fn depth(text: &str) -> usize {
    let (text, mut at, mut depth, mut deepest) = (text.as_bytes(), 0, 0, 0);
    while let Some(byte) = text.get(at) {
        match byte {
            b'"' => at = string_end(text, at) - 1,
            b'[' | b'{' => (depth, deepest) = (depth + 1, deepest.max(depth + 1)),
            b']' | b'}' => depth -= 1,
            _ => {}
        }
        at += 1;
    }
    deepest
}

/// The children of a compact text: the quoted name, which is empty in an array, and the value.
pub(crate) struct Parts<'a> {
    rest: &'a str,
    has_names: bool,
}

impl<'a> Parts<'a> {
    pub(crate) fn of(text: &'a str) -> Parts<'a> {
        let rest = if text.starts_with(['[', '{']) { &text[1..text.len() - 1] } else { "" };
        Parts { rest, has_names: text.starts_with('{') }
    }
}

impl<'a> Iterator for Parts<'a> {
    type Item = (&'a str, &'a str);

    fn next(&mut self) -> Option<(&'a str, &'a str)> {
        if self.rest.is_empty() {
            return None;
        }
        let name = &self.rest[..if self.has_names { string_end(self.rest.as_bytes(), 0) } else { 0 }];
        let rest = &self.rest[name.len() + usize::from(self.has_names)..];
        let (value, rest) = rest.split_at(value_len(rest.as_bytes()));
        self.rest = rest.get(1..).unwrap_or_default();
        Some((name, value))
    }
}

/// The compact text of a string.
pub fn quote(string: &str) -> String {
    serde_json::to_string(string).expect("any string has a text")
}

/// The string that a compact text stands for.
pub fn unquote(quoted: &str) -> Cow<'_, str> {
    match memchr(b'\\', quoted.as_bytes()) {
        None => Cow::Borrowed(&quoted[1..quoted.len() - 1]),
        Some(_) => Cow::Owned(serde_json::from_str(quoted).expect("the text is that of a string")),
    }
}
