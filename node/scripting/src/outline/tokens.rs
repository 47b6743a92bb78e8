//! Splits the text of a script into the tokens of Lua 5.1. The script has been compiled, so the text is well formed.
//!
//! Source: Lua 5.1 Reference Manual, "Lexical Conventions".

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Token<'a> {
    /// A name or a keyword.
    Word(&'a str),
    Number(&'a str),
    /// A string; `None` if it is not simply the bytes between its quotes.
    Text(Option<&'a [u8]>),
    Symbol(&'a str),
    End,
}

const LONG_SYMBOLS: [&str; 6] = ["...", "..", "==", "~=", "<=", ">="];

/// The longest name or number. Each is compared or parsed whenever its function is read.
const WORD_MAX: usize = 256;

/// The tokens of `code`, without comments; `None` if Lua may see others.
pub(super) fn tokens(mut code: &[u8]) -> Option<Vec<Token<'_>>> {
    let mut tokens = Vec::new();
    while let Some(&first) = code.first() {
        let span =
            |from: usize, is_in: fn(&u8) -> bool| from + code[from..].iter().take_while(|b| is_in(b)).count();
        let is_word = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'_';
        let word = |len: usize| str::from_utf8(&code[..len]).ok().filter(|_| len <= WORD_MAX);
        let (token, len) = match first {
            b' ' | b'\t'..=b'\r' => (None, 1),
            // Lua takes it for an `e` after a number, and for a dot after a dot.
            0 => return None,
            b'-' if code.starts_with(b"--") => match long_bracket(&code[2..]) {
                Some(len) => (None, 2 + len),
                None => (None, span(2, |byte| !b"\r\n".contains(byte))),
            },
            b'"' | b'\'' => {
                let len = quoted(code)?;
                (Some(Token::Text(Some(&code[1..len - 1]).filter(|text| !text.contains(&b'\\')))), len)
            }
            _ if code.strip_prefix(b".").unwrap_or(code).first().is_some_and(u8::is_ascii_digit) => {
                let digits = span(0, |byte| byte.is_ascii_digit() || *byte == b'.');
                let has_sign = matches!(code[digits..], [b'e' | b'E', b'+' | b'-', ..]);
                let len = span(digits + 2 * usize::from(has_sign), is_word);
                (Some(Token::Number(word(len)?)), len)
            }
            _ if is_word(&first) => (Some(Token::Word(word(span(0, is_word))?)), span(0, is_word)),
            _ => match long_bracket(code) {
                Some(len) => (Some(Token::Text(None)), len),
                None => {
                    let long = LONG_SYMBOLS.iter().find(|symbol| code.starts_with(symbol.as_bytes()));
                    let len = long.map_or(1, |symbol| symbol.len());
                    (Some(Token::Symbol(word(len)?)), len)
                }
            },
        };
        tokens.extend(token);
        code = &code[len..];
    }
    Some(tokens)
}

/// The length of the quoted string at the start of `code`.
fn quoted(code: &[u8]) -> Option<usize> {
    let mut at = 1;
    while *code.get(at)? != code[0] {
        at += if code[at] == b'\\' { 2 } else { 1 };
    }
    Some(at + 1)
}

/// The length of the `[==[ ... ]==]` at the start of `code`, if there is one.
fn long_bracket(code: &[u8]) -> Option<usize> {
    let level = code.strip_prefix(b"[")?.iter().take_while(|byte| **byte == b'=').count();
    let body = code[1 + level..].strip_prefix(b"[")?;
    let end = [&b"]"[..], &code[1..=level], b"]"].concat();
    Some(2 * end.len() + body.windows(end.len()).position(|window| window == end)?)
}
