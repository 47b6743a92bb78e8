//! A streaming parser that finds the end of replies and keeps only what the run needs.
//!
//! The generator must use far less CPU than the server it measures, so it does not build a tree for each reply. It only
//! needs to know that a reply is complete and whether it is an error, and sometimes an integer or a value. So the
//! scanner only counts: `open` is the number of values still missing from the current reply (an array of n elements
//! adds n), and strings are skipped without copying them. It can stop after any byte and continue with the next read.

use resp::{NotResp, ReplyHeader, parse_header};

/// Maximum length of a line (header, simple string or error). Longer ones are not valid RESP.
const LINE_MAX: usize = 64 * 1024;
/// Maximum number of values that one reply may be missing.
const OPEN_MAX: usize = 1 << 32;
/// Maximum length of a bulk string (a server's `proto-max-bulk-len` can be set as high as this).
const BULK_MAX: usize = 1 << 40;

/// A complete reply.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    /// Any reply that is not one of the following.
    Done,
    /// A null bulk string, array or RESP3 null.
    Nil,
    /// An empty array, set or map.
    Empty,
    /// An integer.
    Integer(i64),
    /// The content of a string. Only if the scanner keeps values.
    Value(Vec<u8>),
    /// The cursor of a reply such as that of SCAN. Only if the scanner keeps cursors.
    Cursor(u64),
    /// An error, without the leading `-`.
    Error(Box<str>),
    /// A RESP3 push message, which is not the reply to a request.
    Push,
}

/// The parser state of one connection.
#[derive(Debug, Default)]
pub struct Scanner {
    /// Number of values missing from the current reply; 0 between replies.
    open: usize,
    /// Number of bytes missing from the current bulk string, including its CRLF.
    bulk_left: usize,
    /// The beginning of an incomplete line.
    line: Vec<u8>,
    /// The result to report when the current reply is complete.
    result: Option<Reply>,
    /// Whether top-level strings are copied.
    keep_values: bool,
    /// Whether an array of two values is taken to begin with a cursor.
    keep_cursors: bool,
    /// Whether the current value is that cursor.
    is_at_cursor: bool,
}

impl Scanner {
    /// Creates a scanner for a new connection. With `keep_values` it returns strings as [`Reply::Value`].
    pub fn new(keep_values: bool) -> Scanner {
        Scanner { keep_values, ..Scanner::default() }
    }

    /// Makes it return [`Reply::Cursor`].
    pub fn keep_cursors(&mut self) {
        self.keep_cursors = true;
    }

    /// Processes all of `bytes` and appends the replies that are now complete to `replies`.
    pub fn scan(&mut self, mut bytes: &[u8], replies: &mut Vec<Reply>) -> Result<(), NotResp> {
        while !bytes.is_empty() {
            if self.bulk_left > 0 {
                let here = self.bulk_left.min(bytes.len());
                self.take_bulk(&bytes[..here]);
                bytes = &bytes[here..];
                if self.bulk_left == 0 {
                    self.close_value(replies);
                }
                continue;
            }
            if self.line.is_empty()
                && let Some((header, len)) = parse_header(bytes)?
            {
                bytes = &bytes[len..];
                self.take_header(header, replies)?;
            } else {
                bytes = &bytes[self.take_part_of_line(bytes, replies)?..];
            }
        }
        Ok(())
    }

    /// Collects a line that arrives in several reads. Returns how many of `bytes` belong to it.
    #[cold]
    fn take_part_of_line(&mut self, bytes: &[u8], replies: &mut Vec<Reply>) -> Result<usize, NotResp> {
        let len = bytes.iter().position(|&b| b == b'\n').map_or(bytes.len(), |end| end + 1);
        let mut line = std::mem::take(&mut self.line);
        line.extend_from_slice(&bytes[..len]);
        match parse_header(&line)? {
            Some((header, _)) => self.take_header(header, replies)?,
            None if line.len() > LINE_MAX => return Err(NotResp),
            None => self.line = line,
        }
        Ok(len)
    }

    fn take_bulk(&mut self, bytes: &[u8]) {
        self.bulk_left -= bytes.len();
        if self.is_at_cursor
            && let Some(Reply::Cursor(cursor)) = &mut self.result
        {
            for digit in bytes.iter().filter(|byte| byte.is_ascii_digit()) {
                *cursor = cursor.wrapping_mul(10).wrapping_add(u64::from(digit - b'0'));
            }
        }
        if let Some(Reply::Value(value)) = &mut self.result
            && self.open == 1
        {
            value.extend_from_slice(bytes);
            if self.bulk_left == 0 {
                value.truncate(value.len() - 2);
            } // the CRLF
        }
    }

    /// Processes a scalar, or the header of a string or aggregate.
    #[inline]
    fn take_header(&mut self, header: ReplyHeader<'_>, replies: &mut Vec<Reply>) -> Result<(), NotResp> {
        if self.open == 0 {
            if self.keep_cursors && matches!(header, ReplyHeader::Array(2)) {
                (self.open, self.result, self.is_at_cursor) = (2, Some(Reply::Cursor(0)), true);
                return Ok(());
            }
            self.open = 1;
            self.result = Some(self.reply_of(header));
        }
        if let Some(len) = header.string_len() {
            self.bulk_left = len + 2;
            return if len > BULK_MAX { Err(NotResp) } else { Ok(()) };
        }
        self.open = self.open.saturating_add(header.value_count());
        if self.open > OPEN_MAX {
            return Err(NotResp);
        }
        self.close_value(replies);
        Ok(())
    }

    /// What is reported for a reply that begins with `header`.
    #[inline]
    fn reply_of(&self, header: ReplyHeader<'_>) -> Reply {
        match header {
            ReplyHeader::Error(text) => Reply::Error(String::from_utf8_lossy(text).into()),
            ReplyHeader::BulkError(_) => Reply::Error("blob error".into()),
            ReplyHeader::Integer(value) => Reply::Integer(value),
            ReplyHeader::Null | ReplyHeader::Resp2Null => Reply::Nil,
            ReplyHeader::Bulk(_) | ReplyHeader::Verbatim(_) if self.keep_values => Reply::Value(Vec::new()),
            ReplyHeader::Array(0) | ReplyHeader::Set(0) | ReplyHeader::Map(0) => Reply::Empty,
            ReplyHeader::Push(_) => Reply::Push,
            _ => Reply::Done,
        }
    }

    /// Marks one value as complete. The last one completes the reply.
    fn close_value(&mut self, replies: &mut Vec<Reply>) {
        self.is_at_cursor = false;
        self.open -= 1;
        if self.open == 0 {
            replies.push(self.result.take().unwrap_or(Reply::Done));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scan(bytes: &[u8], chunk: usize, keep: bool) -> Result<Vec<Reply>, NotResp> {
        let (mut scanner, mut replies) = (Scanner::new(keep), Vec::new());
        for part in bytes.chunks(chunk) {
            scanner.scan(part, &mut replies)?;
        }
        Ok(replies)
    }

    #[test]
    fn every_split_gives_the_same_replies() {
        let bytes = b"+OK\r\n-ERR no\r\n:42\r\n$-1\r\n$5\r\na\r\nbc\r\n*2\r\n$1\r\nx\r\n*2\r\n:1\r\n-E\r\n*0\r\n*-1\r\n_\r\n\
            %1\r\n+k\r\n,1.5\r\n>2\r\n+invalidate\r\n*0\r\n|1\r\n+ttl\r\n:9\r\n#t\r\n$0\r\n\r\n";
        let expected = [
            Reply::Done,
            Reply::Error("ERR no".into()),
            Reply::Integer(42),
            Reply::Nil,
            Reply::Value(b"a\r\nbc".to_vec()),
            Reply::Done,
            Reply::Empty,
            Reply::Nil,
            Reply::Nil,
            Reply::Done,
            Reply::Push,
            Reply::Done,
            Reply::Value(Vec::new()),
        ];
        for chunk in 1..=bytes.len() {
            assert_eq!(scan(bytes, chunk, true).unwrap(), expected, "in parts of {chunk}");
        }
    }

    #[test]
    fn values_are_kept_only_when_asked() {
        assert_eq!(scan(b"$1\r\nx\r\n", 100, false), Ok(vec![Reply::Done]));
        assert_eq!(scan(b"$1\r\nx\r\n", 100, true), Ok(vec![Reply::Value(b"x".to_vec())]));
    }

    #[test]
    fn a_cursor_is_read_from_every_split() {
        let bytes =
            b"*2\r\n$20\r\n18446744073709551615\r\n*2\r\n$1\r\n7\r\n$1\r\n8\r\n*2\r\n$1\r\n0\r\n*0\r\n";
        for chunk in 1..=bytes.len() {
            let (mut scanner, mut replies) = (Scanner::default(), Vec::new());
            scanner.keep_cursors();
            bytes.chunks(chunk).for_each(|part| scanner.scan(part, &mut replies).unwrap());
            assert_eq!(replies, [Reply::Cursor(u64::MAX), Reply::Cursor(0)], "in parts of {chunk}");
        }
    }

    #[test]
    fn what_is_not_resp() {
        let long = [b'+'; LINE_MAX + 2];
        for bytes in [&b"HTTP/1.1 400\r\n"[..], b"$x\r\n", b"+OK\n", b"*99999999999\r\n", b":\r\n", &long] {
            assert_eq!(scan(bytes, usize::MAX, false), Err(NotResp));
        }
    }
}
