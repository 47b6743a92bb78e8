//! Request parser: finds the arguments of a request in the receive buffer.
//!
//! Copying each argument would cost an allocation per argument. Restarting after every partial read would
//! take quadratic time on a request with a million arguments. So [`Parser`] remembers its position, relative
//! to the first byte of the request, and returns ranges of the caller's buffer. The caller keeps the bytes of
//! an incomplete request and calls again when more have arrived.
//!
//! A large bulk string should not pass through that buffer, because it would be copied out again. If one is
//! incomplete, [`Parsed::Incomplete`] is returned and [`Parser::big_bulk`] describes it: the caller may then
//! collect the payload in a separate buffer and pass it to [`Parser::finish_big_bulk`].

use std::fmt;
use std::ops::Range;

use base::number::parse_integer;
use bytes::Bytes;

use crate::inline::split_line;

/// Maximum length in bytes of an inline request and of a header line (Redis: 64 KB).
const LINE_MAX: usize = 64 * 1024;
/// Maximum number of arguments of one request, as in Redis since 7.0.
const MULTIBULK_MAX: i64 = i32::MAX as i64;
/// Limits for clients that have not authenticated yet (Redis: 10 arguments of 16 KB).
const UNAUTHENTICATED_ARGS_MAX: i64 = 10;
const UNAUTHENTICATED_BULK_MAX: i64 = 16384;
/// Bulk strings of at least this many bytes may be collected outside the receive buffer.
const BIG_BULK: usize = 4 * 1024;

/// Limits on the requests of a connection.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Maximum length of a bulk string in bytes (`proto-max-bulk-len`).
    pub bulk_max: i64,
    /// Whether the client is authenticated or needs no password.
    pub authenticated: bool,
}

/// Result of [`Parser::parse`].
#[derive(Debug, PartialEq, Eq)]
pub enum Parsed {
    /// A complete request. Its arguments are available from the parser.
    Request {
        /// Length of the request in bytes.
        consumed: usize,
    },
    /// Bytes without a command (an empty line, `*0`). Skip them.
    Empty {
        /// Number of bytes to skip.
        consumed: usize,
    },
    /// More bytes are needed.
    Incomplete,
}

/// A protocol error. The server sends its text after `-ERR Protocol error: ` and closes the connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProtocolError {
    /// An inline request is longer than 64 KB.
    InlineTooBig,
    /// An inline request has unbalanced quotes.
    UnbalancedQuotes,
    /// The `*` line does not end within 64 KB.
    CountLineTooBig,
    /// The text after `*` is not a number or exceeds the maximum.
    InvalidCount,
    /// An unauthenticated client sent too many arguments.
    UnauthenticatedCount,
    /// The `$` line does not end within 64 KB.
    BulkLineTooBig,
    /// This byte was found instead of `$`.
    ExpectedDollar(u8),
    /// The text after `$` is not a number or exceeds `proto-max-bulk-len`.
    InvalidBulk,
    /// An unauthenticated client sent too long an argument.
    UnauthenticatedBulk,
}

impl fmt::Display for ProtocolError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ProtocolError::InlineTooBig => "too big inline request",
            ProtocolError::UnbalancedQuotes => "unbalanced quotes in request",
            ProtocolError::CountLineTooBig => "too big mbulk count string",
            ProtocolError::InvalidCount => "invalid multibulk length",
            ProtocolError::UnauthenticatedCount => "unauthenticated multibulk length",
            ProtocolError::BulkLineTooBig => "too big bulk count string",
            ProtocolError::ExpectedDollar(got) => return write!(f, "expected '$', got '{}'", *got as char),
            ProtocolError::InvalidBulk => "invalid bulk length",
            ProtocolError::UnauthenticatedBulk => "unauthenticated bulk length",
        })
    }
}

/// The location of one argument.
#[derive(Debug)]
enum Arg {
    /// A range of the receive buffer.
    Range(Range<usize>),
    /// A separate buffer: a large bulk string, or a word of an inline request.
    Owned(Bytes),
}

/// The state of the request being parsed. Call [`Parser::parse`] until the request is complete, read the
/// arguments, then call [`Parser::reset`].
#[derive(Debug, Default)]
pub struct Parser {
    args: Vec<Arg>,
    /// Number of arguments not parsed yet; 0 before the `*` line is parsed.
    args_left: usize,
    /// Length of the current bulk string, if its header is parsed.
    bulk: Option<usize>,
    /// Number of bytes parsed so far.
    position: usize,
    /// The sum of the separate buffers, which is asked for after every receive.
    owned_bytes: usize,
}

impl Parser {
    /// Prepares for the next request but keeps the memory.
    pub fn reset(&mut self) {
        self.args.clear();
        self.args_left = 0;
        self.bulk = None;
        self.position = 0;
        self.owned_bytes = 0;
    }

    /// Number of arguments parsed, including the command name.
    pub fn len(&self) -> usize {
        self.args.len()
    }

    /// Whether no argument is parsed yet.
    pub fn is_empty(&self) -> bool {
        self.args.is_empty()
    }

    /// Whether any part of a request is parsed.
    pub fn has_begun(&self) -> bool {
        self.position > 0 || !self.args.is_empty()
    }

    /// The arguments of a complete request, in order. `request` is the buffer last passed to `parse`.
    pub fn args<'a>(&'a self, request: &'a [u8]) -> impl ExactSizeIterator<Item = &'a [u8]> {
        self.args.iter().map(move |arg| match arg {
            Arg::Range(range) => &request[range.clone()],
            Arg::Owned(bytes) => &bytes[..],
        })
    }

    /// Argument `index`, if it has a separate buffer that can be kept without a copy.
    pub fn owned(&self, index: usize) -> Option<&Bytes> {
        match self.args.get(index) {
            Some(Arg::Owned(bytes)) => Some(bytes),
            _ => None,
        }
    }

    /// Number of bytes held outside the receive buffer.
    pub fn owned_bytes(&self) -> usize {
        self.owned_bytes
    }

    /// Memory held, in bytes.
    pub fn memory(&self) -> usize {
        self.owned_bytes + self.args.capacity() * size_of::<Arg>()
    }

    /// Continues parsing. `request` always starts at the first byte of the request, also on later calls with
    /// more bytes.
    #[inline]
    pub fn parse(&mut self, request: &[u8], limits: &Limits) -> Result<Parsed, ProtocolError> {
        // If the last argument was collected separately, nothing is left to parse here.
        if self.args_left == 0 && self.args.is_empty() {
            match request.first() {
                None => return Ok(Parsed::Incomplete),
                Some(b'*') => {
                    if let Some(early) = self.parse_count(request, limits)? {
                        return Ok(early);
                    }
                }
                Some(_) => return self.parse_inline(request),
            }
        }
        while self.args_left > 0 {
            if !self.parse_bulk(request, limits)? {
                return Ok(Parsed::Incomplete);
            }
        }
        Ok(Parsed::Request { consumed: self.position })
    }

    /// Parses the `*N` line. Returns `Some` if parsing stops here because the line is incomplete or N is not positive.
    fn parse_count(&mut self, request: &[u8], limits: &Limits) -> Result<Option<Parsed>, ProtocolError> {
        let Some((count, end)) = header_number(request, 1) else {
            let overlong = request.len() > LINE_MAX;
            return if overlong { Err(ProtocolError::CountLineTooBig) } else { Ok(Some(Parsed::Incomplete)) };
        };
        let count = count.filter(|n| *n <= MULTIBULK_MAX).ok_or(ProtocolError::InvalidCount)?;
        if count > UNAUTHENTICATED_ARGS_MAX && !limits.authenticated {
            return Err(ProtocolError::UnauthenticatedCount);
        }
        if count <= 0 {
            return Ok(Some(Parsed::Empty { consumed: end }));
        }
        self.args_left = count as usize;
        self.position = end;
        Ok(None)
    }

    /// Parses one bulk string. Returns false if it is incomplete.
    #[inline]
    fn parse_bulk(&mut self, request: &[u8], limits: &Limits) -> Result<bool, ProtocolError> {
        let length = match self.bulk {
            Some(length) => length,
            None => match self.parse_bulk_header(request, limits)? {
                Some(length) => length,
                None => return Ok(false),
            },
        };
        let end = self.position + length;
        // The two bytes after the payload are skipped without a check, as in Redis.
        if request.len() < end + 2 {
            self.bulk = Some(length);
            return Ok(false);
        }
        self.args.push(Arg::Range(self.position..end));
        self.bulk = None;
        self.position = end + 2;
        self.args_left -= 1;
        Ok(true)
    }

    #[inline]
    fn parse_bulk_header(&mut self, request: &[u8], limits: &Limits) -> Result<Option<usize>, ProtocolError> {
        let line = &request[self.position.min(request.len())..];
        let Some((length, end)) = header_number(line, 1) else {
            let overlong = line.len() > LINE_MAX;
            return if overlong { Err(ProtocolError::BulkLineTooBig) } else { Ok(None) };
        };
        if line[0] != b'$' {
            return Err(ProtocolError::ExpectedDollar(line[0]));
        }
        let length =
            length.filter(|n| (0..=limits.bulk_max).contains(n)).ok_or(ProtocolError::InvalidBulk)?;
        if length > UNAUTHENTICATED_BULK_MAX && !limits.authenticated {
            return Err(ProtocolError::UnauthenticatedBulk);
        }
        self.position += end;
        Ok(Some(length as usize))
    }

    /// If parsing stopped inside a large bulk string: the offset of its payload in the receive buffer, and
    /// its total length.
    pub fn big_bulk(&self) -> Option<(usize, usize)> {
        self.bulk.filter(|length| *length >= BIG_BULK).map(|length| (self.position, length))
    }

    /// Takes the payload of the bulk string described by [`Parser::big_bulk`]. The caller must have removed
    /// the payload and the line break after it from the receive buffer.
    pub fn finish_big_bulk(&mut self, payload: Bytes) {
        debug_assert_eq!(self.bulk, Some(payload.len()));
        self.owned_bytes += payload.len();
        self.args.push(Arg::Owned(payload));
        self.bulk = None;
        self.args_left -= 1;
    }

    fn parse_inline(&mut self, request: &[u8]) -> Result<Parsed, ProtocolError> {
        let Some(newline) = memchr::memchr(b'\n', &request[..request.len().min(LINE_MAX + 1)]) else {
            let overlong = request.len() > LINE_MAX;
            return if overlong { Err(ProtocolError::InlineTooBig) } else { Ok(Parsed::Incomplete) };
        };
        let line = request[..newline].strip_suffix(b"\r").unwrap_or(&request[..newline]);
        let words = split_line(line).ok_or(ProtocolError::UnbalancedQuotes)?;
        let consumed = newline + 1;
        if words.is_empty() {
            return Ok(Parsed::Empty { consumed });
        }
        self.owned_bytes = words.iter().map(Vec::len).sum();
        self.args.extend(words.into_iter().map(|word| Arg::Owned(Bytes::from(word))));
        // `parse` may be called again for a complete request that had to wait.
        self.position = consumed;
        Ok(Parsed::Request { consumed })
    }
}

/// Parses the request at the start of `bytes` if it is complete and written as an array, the usual case.
/// Passes the arguments to `word` and returns the length of the request. Returns `None` for other requests
/// and for unauthenticated clients: these need a [`Parser`], and arguments already passed to `word` must be ignored.
#[inline]
pub fn parse_complete<'a>(bytes: &'a [u8], limits: &Limits, mut word: impl FnMut(&'a [u8])) -> Option<usize> {
    if *bytes.first()? != b'*' || !limits.authenticated {
        return None;
    }
    let (count, mut at) = header_number(bytes, 1)?;
    for _ in 0..count.filter(|count| (1..=MULTIBULK_MAX).contains(count))? {
        let (bulk, next) = bulk_at(bytes, at)?;
        if bulk.len() as i64 > limits.bulk_max || next > bytes.len() {
            return None;
        }
        word(bulk);
        at = next;
    }
    Some(at)
}

/// The first argument after the command name of the request at the start of `bytes`. It is probably the key;
/// callers use it to prefetch data. `None` if the key is incomplete or the request is not written as an array.
pub fn peek_key(bytes: &[u8]) -> Option<&[u8]> {
    let (count, name) = header_number(bytes, 1).filter(|_| bytes[0] == b'*')?;
    count.filter(|count| *count > 1)?;
    let (_, key) = bulk_at(bytes, name)?;
    bulk_at(bytes, key).map(|(key, _)| key)
}

/// The bulk string whose header is at `at`, and the offset of the data after it. `None` if the payload is
/// incomplete. The line break after the payload is not checked and may be missing.
#[inline(always)]
fn bulk_at(bytes: &[u8], at: usize) -> Option<(&[u8], usize)> {
    let line = bytes.get(at..).filter(|line| line.first() == Some(&b'$'))?;
    let (length, header) = header_number(line, 1)?;
    let start = at + header;
    let end = start.checked_add(usize::try_from(length?).ok()?)?;
    Some((bytes.get(start..end)?, end + 2))
}

/// Parses the number of a header line, from byte `from` to its `\r\n`. Returns the number (`None` if invalid)
/// and the offset of the next line, or `None` if the line is incomplete.
#[inline(always)]
fn header_number(line: &[u8], from: usize) -> Option<(Option<i64>, usize)> {
    // Fast path for numbers of up to four digits: no search for the end of the line.
    let number = |digits: &[u8]| {
        let value = digits.iter().fold(0, |value, digit| value * 10 + i64::from(digit - b'0'));
        Some((Some(value), from + digits.len() + 2))
    };
    match *line.get(from..).filter(|_| line.first() != Some(&b'\r')).unwrap_or_default() {
        [a @ b'0'..=b'9', b'\r', _, ..] => number(&[a]),
        [a @ b'1'..=b'9', b @ b'0'..=b'9', b'\r', _, ..] => number(&[a, b]),
        [a @ b'1'..=b'9', b @ b'0'..=b'9', c @ b'0'..=b'9', b'\r', _, ..] => number(&[a, b, c]),
        [a @ b'1'..=b'9', b @ b'0'..=b'9', c @ b'0'..=b'9', d @ b'0'..=b'9', b'\r', _, ..] => {
            number(&[a, b, c, d])
        }
        _ => any_header_number(line, from),
    }
}

#[cold]
fn any_header_number(line: &[u8], from: usize) -> Option<(Option<i64>, usize)> {
    let end = memchr::memchr(b'\r', &line[..line.len().min(LINE_MAX + 1)])?;
    if line.len() < end + 2 {
        return None;
    }
    Some((parse_integer(line.get(from..end).unwrap_or_default()), end + 2))
}

#[cfg(test)]
mod tests {
    use super::*;

    const OPEN: Limits = Limits { bulk_max: 512 << 20, authenticated: true };

    #[test]
    fn what_is_read_whole_is_what_the_parser_reads() {
        let input: &[u8] =
            b"*2\r\n$3\r\nGET\r\n$1\r\nk\r\n*3\r\n$3\r\nSET\r\n$0\r\n\r\n$12\r\nhello world!\r\nGET k\r\n";
        let read = |bytes| {
            let mut words = Vec::new();
            let length =
                parse_complete(bytes, &OPEN, |word| words.push(String::from_utf8_lossy(word).into_owned()))?;
            Some((words, length))
        };
        let (first, second) = input.split_at(20);
        assert_eq!(read(input), Some((vec!["GET".to_owned(), "k".to_owned()], first.len())));
        let (words, length) = read(second).unwrap();
        assert_eq!(words, ["SET", "", "hello world!"]);
        assert_eq!(second[length..], b"GET k\r\n"[..]);
        assert_eq!(drip(&input[..first.len() + length], &OPEN).0[1], words);
        (0..length).for_each(|end| assert_eq!(read(&second[..end]), None, "{end}"));
        let other: [&[u8]; 7] = [
            b"",
            b"*0\r\n",
            b"*-1\r\n",
            b"*9999999\r\n$1\r\na\r\n",
            b"*1\r\n$-1\r\n",
            b"*1\r\n:1\r\n",
            b"*1\r\n$9223372036854775807\r\na\r\n",
        ];
        other.iter().for_each(|bytes| assert_eq!(read(bytes), None));
        for limits in [Limits { bulk_max: 2, ..OPEN }, Limits { authenticated: false, ..OPEN }] {
            assert_eq!(parse_complete(input, &limits, |_| ()), None);
        }
    }

    fn words(parser: &Parser, request: &[u8]) -> Vec<String> {
        parser.args(request).map(|a| String::from_utf8_lossy(a).into_owned()).collect()
    }

    /// Parses `input`, adding one byte per call. Returns all requests, and the error if there is one.
    fn drip(input: &[u8], limits: &Limits) -> (Vec<Vec<String>>, Option<ProtocolError>) {
        let (mut parser, mut found, mut start) = (Parser::default(), Vec::new(), 0);
        for end in 0..=input.len() {
            loop {
                match parser.parse(&input[start..end], limits) {
                    Ok(Parsed::Incomplete) => break,
                    Ok(Parsed::Empty { consumed }) => start += consumed,
                    Ok(Parsed::Request { consumed }) => {
                        found.push(words(&parser, &input[start..end]));
                        start += consumed;
                    }
                    Err(e) => return (found, Some(e)),
                }
                parser.reset();
            }
        }
        (found, None)
    }

    #[test]
    fn the_key_is_seen_ahead() {
        let request = b"*3\r\n$3\r\nSET\r\n$3\r\nkey\r\n$1\r\nv\r\n*1\r\n";
        assert_eq!(peek_key(request), Some(&b"key"[..]));
        // The key is incomplete before this offset.
        (0..20).for_each(|end| assert_eq!(peek_key(&request[..end]), None, "{end}"));
        assert_eq!(peek_key(&request[..20]), Some(&b"key"[..]));
        for none in [&b"*1\r\n$4\r\nPING\r\n"[..], b"GET key\r\n", b"*2\r\n$-1\r\n$1\r\nk", b"*2\r\n\r\n\r\n"]
        {
            assert_eq!(peek_key(none), None);
        }
        let huge = format!("*2\r\n${}\r\nGET\r\n$1\r\nk\r\n", i64::MAX);
        assert_eq!(peek_key(huge.as_bytes()), None);
    }

    #[test]
    fn any_split() {
        let input = b"*2\r\n$3\r\nGET\r\n$1\r\nk\r\n\r\nPING\r\n*0\r\n*-1\r\nset a \"b c\"\n*1\r\n$0\r\n\r\n";
        let (found, error) = drip(input, &OPEN);
        let expect: [&[&str]; 4] = [&["GET", "k"], &["PING"], &["set", "a", "b c"], &[""]];
        assert_eq!(found, expect);
        assert_eq!(error, None);
    }

    #[test]
    fn errors() {
        let cases: [(&[u8], ProtocolError); 9] = [
            (b"*x\r\n", ProtocolError::InvalidCount),
            (b"*3000000000\r\n", ProtocolError::InvalidCount),
            (b"*\r\n", ProtocolError::InvalidCount),
            (b"*1\r\nfoo\r\n", ProtocolError::ExpectedDollar(b'f')),
            (b"*1\r\n$-1\r\n", ProtocolError::InvalidBulk),
            (b"*1\r\n$x\r\n", ProtocolError::InvalidBulk),
            (b"*1\r\n$99999999999\r\n", ProtocolError::InvalidBulk),
            (b"a \"b\r\n", ProtocolError::UnbalancedQuotes),
            (b"*03\r\n", ProtocolError::InvalidCount),
        ];
        for (input, expect) in cases {
            assert_eq!(drip(input, &OPEN).1, Some(expect), "{}", input.escape_ascii());
        }
        let long = [b'a'; LINE_MAX + 2];
        assert_eq!(Parser::default().parse(&long, &OPEN), Err(ProtocolError::InlineTooBig));
        let long = [b"*1\r\n$", &[b'1'; LINE_MAX + 2][..]].concat();
        assert_eq!(Parser::default().parse(&long, &OPEN), Err(ProtocolError::BulkLineTooBig));
    }

    #[test]
    fn a_whole_request_may_be_asked_for_again() {
        for request in [&b"*2\r\n$3\r\nGET\r\n$1\r\nk\r\n"[..], b"get k\r\n"] {
            let mut parser = Parser::default();
            let whole = Ok(Parsed::Request { consumed: request.len() });
            assert_eq!(parser.parse(request, &OPEN), whole);
            assert_eq!(parser.parse(request, &OPEN), whole);
            assert_eq!(parser.len(), 2);
        }
    }

    #[test]
    fn unauthenticated() {
        let limits = Limits { authenticated: false, ..OPEN };
        assert_eq!(drip(b"*11\r\n", &limits).1, Some(ProtocolError::UnauthenticatedCount));
        assert_eq!(drip(b"*1\r\n$16385\r\n", &limits).1, Some(ProtocolError::UnauthenticatedBulk));
    }

    #[test]
    fn big_bulk_is_collected_apart() {
        let mut parser = Parser::default();
        let head = b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$40000\r\nabc";
        assert_eq!(parser.parse(head, &OPEN), Ok(Parsed::Incomplete));
        assert_eq!(parser.big_bulk(), Some((head.len() - 3, 40000)));
        parser.finish_big_bulk(Bytes::from(vec![7; 40000]));
        assert_eq!(
            parser.parse(&head[..head.len() - 3], &OPEN),
            Ok(Parsed::Request { consumed: head.len() - 3 })
        );
        assert_eq!(parser.args(head).map(<[u8]>::len).collect::<Vec<_>>(), [3, 1, 40000]);
        assert!(parser.owned(2).is_some() && parser.owned(1).is_none());
    }

    #[test]
    fn big_bulk_before_another_argument() {
        let mut parser = Parser::default();
        let head = b"*3\r\n$3\r\nSET\r\n$40000\r\n";
        assert_eq!(parser.parse(head, &OPEN), Ok(Parsed::Incomplete));
        parser.finish_big_bulk(Bytes::from(vec![7; 40000]));
        let whole = [&head[..], b"$1\r\nv\r\n"].concat();
        assert_eq!(parser.parse(&whole, &OPEN), Ok(Parsed::Request { consumed: whole.len() }));
        assert_eq!(parser.args(&whole).map(<[u8]>::len).collect::<Vec<_>>(), [3, 40000, 1]);
    }
}
