//! Parses one line of a recording: `1700000000.123456 [0 127.0.0.1:5000] "set" "a" "1"`, as written by MONITOR, or a
//! plain `SET a 1`.

/// A parsed line.
#[derive(Debug, PartialEq, Eq)]
pub struct Line {
    /// Unix time in microseconds, if the line has one (MONITOR).
    pub at_us: Option<u64>,
    /// The client's address. Empty for plain lines, which all belong to one client.
    pub client: Vec<u8>,
    /// The client's selected database.
    pub database: u32,
    /// The command and its arguments; never empty.
    pub words: Vec<Vec<u8>>,
}

/// Parses a line. `None` for lines without a client's command: empty lines, comments, MONITOR's OK, and calls from
/// scripts.
pub fn parse(text: &[u8]) -> Result<Option<Line>, String> {
    if text.is_empty() || text.starts_with(b"#") || text == b"OK" || text == b"+OK" {
        return Ok(None);
    }
    let (at_us, client, database, rest) = match head(text) {
        Some((_, client, _, _)) if client == b"lua" => return Ok(None),
        Some((at_us, client, database, rest)) => (Some(at_us), client.to_vec(), database, rest),
        None => (None, Vec::new(), 0, text),
    };
    let words = split(rest)?;
    if words.is_empty() { Ok(None) } else { Ok(Some(Line { at_us, client, database, words })) }
}

/// Parses time, client and database of a MONITOR line, and returns the rest. A leading `+` belongs to the protocol.
fn head(text: &[u8]) -> Option<(u64, &[u8], u32, &[u8])> {
    let text = text.strip_prefix(b"+").unwrap_or(text);
    let at = text.windows(2).position(|pair| pair == b" [")?;
    let (seconds, micros) = std::str::from_utf8(&text[..at]).ok()?.split_once('.')?;
    let at_us = seconds.parse::<u64>().ok()?.checked_mul(1_000_000)?.checked_add(micros.parse().ok()?)?;
    let end = text.windows(2).position(|pair| pair == b"] ")?;
    let inside = text.get(at + 2..end)?;
    let space = inside.iter().position(|&byte| byte == b' ')?;
    let database = std::str::from_utf8(&inside[..space]).ok()?.parse().ok()?;
    Some((at_us, &inside[space + 1..], database, &text[end + 2..]))
}

/// Splits a line into words like redis-cli: double quotes with escapes, single quotes with only `\'`. A closing quote
/// must end its word.
fn split(text: &[u8]) -> Result<Vec<Vec<u8>>, String> {
    let (mut words, mut word, mut quote) = (Vec::new(), None::<Vec<u8>>, None);
    let mut rest = text.iter().copied().peekable();
    while let Some(byte) = rest.next() {
        match (quote, byte) {
            (Some(b'"'), b'\\') => {
                let escaped = unescape(&mut rest).ok_or("incomplete escape sequence")?;
                word.get_or_insert_default().push(escaped);
            }
            (Some(b'\''), b'\\') => {
                word.get_or_insert_default().push(rest.next_if_eq(&b'\'').unwrap_or(byte))
            }
            (Some(end), _) if byte == end => {
                if rest.peek().is_some_and(|next| !next.is_ascii_whitespace()) {
                    return Err("a closing quote must be followed by a space".into());
                }
                quote = None;
            }
            (Some(_), _) => word.get_or_insert_default().push(byte),
            (None, b'"' | b'\'') => {
                quote = Some(byte);
                word.get_or_insert_default();
            }
            (None, _) if byte.is_ascii_whitespace() => words.extend(word.take()),
            (None, _) => word.get_or_insert_default().push(byte),
        }
    }
    words.extend(word.take());
    if quote.is_some() { Err("unbalanced quotes".into()) } else { Ok(words) }
}

/// Decodes an escape sequence of MONITOR's output after its backslash (Redis, `sdscatrepr`).
fn unescape(rest: &mut impl Iterator<Item = u8>) -> Option<u8> {
    Some(match rest.next()? {
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'a' => 7,
        b'b' => 8,
        b'x' => {
            let digits = [rest.next()?, rest.next()?];
            u8::from_str_radix(std::str::from_utf8(&digits).ok()?, 16).ok()?
        }
        other => other,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_bytes_come_back() {
        let line = parse(b"1.000002 [3 [::1]:7] \"set\" \"\\x00\\xff\\\"\\\\\" \"a\\r\\n\\t\\a\\bb\" \"\"")
            .unwrap()
            .unwrap();
        assert_eq!((line.at_us, &line.client[..], line.database), (Some(1_000_002), &b"[::1]:7"[..], 3));
        let words = [&b"set"[..], b"\x00\xff\"\\", b"a\r\n\t\x07\x08b", b""];
        assert_eq!(line.words, words.map(<[u8]>::to_vec));
    }

    #[test]
    fn people_write_less() {
        let line = parse(b"SET a 'b \\n c'").unwrap().unwrap();
        assert_eq!((line.at_us, line.words.len(), &line.words[2][..]), (None, 3, &b"b \\n c"[..]));
        for nothing in ["", "# a", "OK", "1.5 [0 lua] \"get\" \"a\""] {
            assert_eq!(parse(nothing.as_bytes()), Ok(None), "{nothing}");
        }
        for right in [r#"SET a "O'Brien's""#, r"SET a 'O\'Brien\'s'"] {
            assert_eq!(parse(right.as_bytes()).unwrap().unwrap().words[2], b"O'Brien's");
        }
        for wrong in ["SET a O'Brien's", "GET \"a\"b", "GET \"a", "GET \"\\x0\""] {
            assert!(parse(wrong.as_bytes()).is_err(), "{wrong}");
        }
    }
}
