//! Reply buffers: values encoded in the client's protocol version.
//!
//! All replies of a batch go into one buffer, so that one send carries them. Large values would be copied
//! twice, into the buffer and by the kernel. So reference-counted values of at least [`BLOB_MIN`] bytes are
//! not copied but become segments of their own.
//!
//! The replies of a client that does not read can grow without limit. One growing buffer would be copied
//! again at every reallocation and freed in one long step. So long output is split into pieces
//! ([`Reply::split_long_output`]).

use std::collections::VecDeque;

use base::number::{IntegerText, append_integer, format_double};
use bytes::Bytes;

use crate::short::{SHORT_MAX, append_short, append_short_bulk};

/// Shared values of at least this many bytes are sent without a copy. For smaller values, a copy is cheaper
/// than one more segment in the send.
pub const BLOB_MIN: usize = 8 * 1024;

/// Approximate size in bytes of the pieces that long output is split into. The buffer has room for one more
/// reply without a shared value.
const PIECE: usize = 248 * 1024;
const PIECE_BUFFER: usize = PIECE + BLOB_MIN;

/// The protocol version that the client selected with HELLO.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Proto {
    /// The version every connection starts with.
    #[default]
    Resp2,
    /// Typed replies and push messages.
    Resp3,
}

/// A position between two replies of a buffer: the number of plain bytes and of shared values before it.
pub type Mark = (usize, usize);

/// A buffer of replies that are not sent yet.
#[derive(Debug, Default)]
pub struct Reply {
    bytes: Vec<u8>,
    /// Shared values, each with the position in `bytes` where it is inserted; ascending.
    blobs: VecDeque<(usize, Bytes)>,
    blob_bytes: usize,
    /// The version replies are written in.
    pub proto: Proto,
}

/// One piece of the output, in order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Segment<'a> {
    /// Bytes of the reply buffer.
    Bytes(&'a [u8]),
    /// A shared value.
    Blob(&'a Bytes),
}

impl<'a> Segment<'a> {
    /// Its content.
    #[inline]
    pub fn bytes(self) -> &'a [u8] {
        match self {
            Segment::Bytes(bytes) => bytes,
            Segment::Blob(blob) => blob,
        }
    }
}

/// The position of a collection header that is written once the length is known; see [`Reply::defer`].
#[derive(Debug)]
#[must_use = "a deferred length must be set"]
pub struct Deferred {
    position: usize,
    blobs: usize,
}

impl Reply {
    /// An empty buffer for a client that speaks `proto`.
    pub fn new(proto: Proto) -> Reply {
        Reply { proto, ..Reply::default() }
    }

    /// An empty reply buffer that reuses the memory of `bytes`.
    pub fn with_buffer(mut bytes: Vec<u8>, proto: Proto) -> Reply {
        bytes.clear();
        Reply { bytes, proto, ..Reply::default() }
    }

    /// A reply buffer with `bytes`, which are already encoded.
    pub fn from_encoded(bytes: Vec<u8>, proto: Proto) -> Reply {
        Reply { bytes, proto, ..Reply::default() }
    }

    /// Uses the memory of `bytes`, an empty buffer. Only for a reply buffer that has no memory yet.
    pub fn adopt_buffer(&mut self, bytes: Vec<u8>) {
        debug_assert!(self.bytes.capacity() == 0 && bytes.is_empty());
        self.bytes = bytes;
    }

    /// Swaps the contents of two reply buffers. Both then have the protocol version of `self`.
    pub fn swap_contents(&mut self, other: &mut Reply) {
        other.proto = self.proto;
        std::mem::swap(self, other);
    }

    /// Total bytes to send.
    pub fn len(&self) -> usize {
        self.bytes.len() + self.blob_bytes
    }

    /// Whether there is nothing to send.
    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty() && self.blobs.is_empty()
    }

    /// The bytes, if the buffer holds no shared values.
    pub fn as_plain(&self) -> Option<&[u8]> {
        self.blobs.is_empty().then_some(&self.bytes[..])
    }

    /// Capacity in bytes of the plain buffer, without shared values.
    pub fn capacity(&self) -> usize {
        self.bytes.capacity()
    }

    /// Returns the plain buffer, for reuse.
    pub fn into_buffer(self) -> Vec<u8> {
        self.bytes
    }

    /// All pieces in order.
    pub fn segments(&self) -> impl Iterator<Item = Segment<'_>> {
        (0..).map_while(|index| self.segment(index)).filter(|segment| !matches!(segment, Segment::Bytes([])))
    }

    /// Plain bytes, which may be none, alternate with shared values.
    #[inline]
    pub(crate) fn segment(&self, index: usize) -> Option<Segment<'_>> {
        let blob = self.blobs.get(index / 2);
        if index % 2 == 1 {
            return blob.map(|(_, blob)| Segment::Blob(blob));
        }
        let start = if index == 0 { 0 } else { self.blobs.get(index / 2 - 1)?.0 };
        Some(Segment::Bytes(&self.bytes[start..blob.map_or(self.bytes.len(), |(at, _)| *at)]))
    }

    /// Appends everything to `out`, with copies of the shared values.
    #[inline]
    pub fn copy_to(&self, out: &mut Vec<u8>) {
        if let Some(plain) = self.as_plain() {
            return append_short(out, plain);
        }
        for segment in self.segments() {
            out.extend_from_slice(segment.bytes());
        }
    }

    /// Removes all content but keeps the memory.
    pub fn clear(&mut self) {
        self.truncate((0, 0));
    }

    /// Removes all content, and keeps at most `capacity` bytes of memory.
    #[inline]
    pub fn clear_and_shrink(&mut self, capacity: usize) {
        self.clear();
        self.bytes.shrink_to(capacity);
    }

    /// Removes everything written after `mark`, a result of [`Reply::mark`].
    pub fn truncate(&mut self, mark: Mark) {
        self.bytes.truncate(mark.0);
        while self.blobs.len() > mark.1
            && let Some((_, blob)) = self.blobs.pop_back()
        {
            self.blob_bytes -= blob.len();
        }
    }

    /// The current end of the buffer, for [`Reply::truncate`].
    pub fn mark(&self) -> Mark {
        (self.bytes.len(), self.blobs.len())
    }

    /// Total bytes before `mark`.
    pub fn len_at(&self, mark: Mark) -> usize {
        mark.0 + self.blobs.range(..mark.1).map(|(_, blob)| blob.len()).sum::<usize>()
    }

    /// The plain bytes written since `mark`, without shared values.
    pub fn since(&self, mark: Mark) -> &[u8] {
        &self.bytes[mark.0..]
    }

    /// Appends bytes that are already encoded as RESP.
    #[inline]
    pub fn raw(&mut self, resp: &[u8]) {
        append_short(&mut self.bytes, resp);
    }

    /// Appends bytes that are already encoded as RESP, without a copy if they are large.
    pub fn shared(&mut self, resp: Bytes) {
        if resp.len() < BLOB_MIN { self.raw(&resp) } else { self.push_blob(resp) }
    }

    /// Appends a piece of another buffer.
    pub fn append_segment(&mut self, segment: Segment<'_>) {
        match segment {
            Segment::Bytes(bytes) => self.raw(bytes),
            Segment::Blob(blob) => self.shared(blob.clone()),
        }
    }

    /// Appends the replies of another buffer. Large values are shared, not copied.
    pub fn append(&mut self, other: &Reply) {
        self.append_part(other, (0, 0), other.mark());
    }

    /// Appends the part of another buffer between two marks. Large values are shared, not copied.
    pub fn append_part(&mut self, other: &Reply, from: Mark, to: Mark) {
        let mut start = from.0;
        for (at, blob) in other.blobs.range(from.1..to.1) {
            self.raw(&other.bytes[start..*at]);
            self.push_blob(blob.clone());
            start = *at;
        }
        self.raw(&other.bytes[start..to.0]);
    }

    /// Inserts bytes at `mark`. This invalidates later marks.
    pub fn insert(&mut self, mark: Mark, bytes: &[u8]) {
        let end = self.bytes.len();
        self.bytes.extend_from_slice(bytes);
        self.bytes.copy_within(mark.0..end, mark.0 + bytes.len());
        self.bytes[mark.0..][..bytes.len()].copy_from_slice(bytes);
        self.blobs.range_mut(mark.1..).for_each(|(at, _)| *at += bytes.len());
    }

    /// Removes everything written before `mark`.
    pub fn drop_front(&mut self, mark: Mark) {
        self.bytes.drain(..mark.0);
        for (_, blob) in self.blobs.drain(..mark.1) {
            self.blob_bytes -= blob.len();
        }
        self.blobs.iter_mut().for_each(|(at, _)| *at -= mark.0);
    }

    /// Moves the plain bytes into shared pieces if there are many. This invalidates earlier marks.
    #[inline]
    pub fn split_long_output(&mut self) {
        if self.bytes.len() >= PIECE {
            self.split_into_segments();
            self.bytes.reserve(PIECE_BUFFER);
        }
    }

    /// Turns the plain bytes into shared pieces, without a copy.
    fn split_into_segments(&mut self) {
        let bytes = Bytes::from(std::mem::take(&mut self.bytes));
        let aside = self.blobs.partition_point(|(at, _)| *at == 0);
        let mut start = 0;
        for (at, blob) in self.blobs.split_off(aside) {
            self.push_piece(bytes.slice(start..at));
            self.blobs.push_back((0, blob));
            start = at;
        }
        self.push_piece(bytes.slice(start..));
    }

    fn push_piece(&mut self, piece: Bytes) {
        if !piece.is_empty() {
            self.push_blob(piece);
        }
    }

    /// Removes and returns the first `max` bytes or more, because pieces are not split.
    pub fn take_front(&mut self, max: usize) -> Reply {
        if self.len() <= max {
            return std::mem::replace(self, Reply::new(self.proto));
        }
        self.split_into_segments();
        let mut front = Reply::new(self.proto);
        while front.len() < max
            && let Some((_, blob)) = self.blobs.pop_front()
        {
            self.blob_bytes -= blob.len();
            front.push_blob(blob);
        }
        front
    }

    fn push_blob(&mut self, blob: Bytes) {
        self.blob_bytes += blob.len();
        self.blobs.push_back((self.bytes.len(), blob));
    }

    fn is_resp3(&self) -> bool {
        self.proto == Proto::Resp3
    }

    #[inline]
    fn header(&mut self, kind: u8, number: i64) {
        // Most counts and lengths are one or two digits.
        let digit = |number: i64| b'0' + number as u8;
        match number {
            0..=9 => self.bytes.extend_from_slice(&[kind, digit(number), b'\r', b'\n']),
            10..=99 => {
                self.bytes.extend_from_slice(&[kind, digit(number / 10), digit(number % 10), b'\r', b'\n'])
            }
            _ => self.long_header(kind, number),
        }
    }

    #[inline(never)]
    fn long_header(&mut self, kind: u8, number: i64) {
        self.bytes.push(kind);
        append_integer(&mut self.bytes, number);
        self.bytes.extend_from_slice(b"\r\n");
    }

    fn line(&mut self, kind: u8, text: &str) {
        self.bytes.push(kind);
        // A line break in the text would end the reply early.
        self.bytes.extend(text.bytes().map(|b| if b == b'\r' || b == b'\n' { b' ' } else { b }));
        self.bytes.extend_from_slice(b"\r\n");
    }

    /// `+OK`.
    pub fn ok(&mut self) {
        self.bytes.extend_from_slice(b"+OK\r\n");
    }

    /// A simple string.
    pub fn simple(&mut self, text: &str) {
        self.line(b'+', text);
    }

    /// An error; `text` starts with the error code (`ERR`, `WRONGTYPE`, ...).
    pub fn error(&mut self, text: &str) {
        self.line(b'-', text);
    }

    /// An integer.
    pub fn integer(&mut self, value: i64) {
        self.header(b':', value);
    }

    /// A bulk string.
    #[inline]
    pub fn bulk(&mut self, bytes: &[u8]) {
        if bytes.len() <= SHORT_MAX {
            append_short_bulk(&mut self.bytes, bytes)
        } else {
            self.long_bulk(bytes)
        }
    }

    #[inline(never)]
    fn long_bulk(&mut self, bytes: &[u8]) {
        self.bytes.reserve(bytes.len() + 24);
        self.header(b'$', bytes.len() as i64);
        self.bytes.extend_from_slice(bytes);
        self.bytes.extend_from_slice(b"\r\n");
    }

    /// A bulk string that is sent without a copy if it is large.
    pub fn blob(&mut self, bytes: &Bytes) {
        if bytes.len() < BLOB_MIN {
            return self.bulk(bytes);
        }
        self.header(b'$', bytes.len() as i64);
        self.push_blob(bytes.clone());
        self.bytes.extend_from_slice(b"\r\n");
    }

    /// A bulk string that consists of `chunks`. Large ones are sent without a copy.
    pub fn bulk_of_chunks(&mut self, chunks: Vec<Vec<u8>>) {
        self.header(b'$', chunks.iter().map(Vec::len).sum::<usize>() as i64);
        chunks.into_iter().for_each(|chunk| self.shared(chunk.into()));
        self.bytes.extend_from_slice(b"\r\n");
    }

    /// An integer as a bulk string.
    pub fn bulk_integer(&mut self, value: i64) {
        self.bulk(IntegerText::new(value).as_bytes());
    }

    /// Null: `$-1` in RESP2, `_` in RESP3.
    pub fn null(&mut self) {
        self.bytes.extend_from_slice(if self.is_resp3() { b"_\r\n" } else { b"$-1\r\n" });
    }

    /// Null in place of an array: `*-1` in RESP2, `_` in RESP3.
    pub fn null_array(&mut self) {
        self.bytes.extend_from_slice(if self.is_resp3() { b"_\r\n" } else { b"*-1\r\n" });
    }

    /// The header of an array of `len` values.
    pub fn array(&mut self, len: usize) {
        self.header(b'*', len as i64);
    }

    /// The header of a map of `len` pairs; in RESP2 an array of `2 * len` values.
    pub fn map(&mut self, len: usize) {
        if self.is_resp3() { self.header(b'%', len as i64) } else { self.header(b'*', 2 * len as i64) }
    }

    /// The header of a set of `len` values; in RESP2 an array.
    pub fn set(&mut self, len: usize) {
        self.header(if self.is_resp3() { b'~' } else { b'*' }, len as i64);
    }

    /// The header of a push message of `len` values; in RESP2 an array.
    pub fn push(&mut self, len: usize) {
        self.header(if self.is_resp3() { b'>' } else { b'*' }, len as i64);
    }

    /// A double; in RESP2 a bulk string.
    pub fn double(&mut self, value: f64) {
        if self.is_resp3() {
            self.bytes.push(b',');
            format_double(value, &mut self.bytes);
        } else {
            // The length is filled in afterwards.
            self.bytes.extend_from_slice(b"$0\r\n");
            let start = self.bytes.len();
            format_double(value, &mut self.bytes);
            let len = (self.bytes.len() - start) as u8;
            self.bytes[start - 3] += len % 10;
            if len >= 10 {
                self.bytes.insert(start - 3, b'0' + len / 10);
            }
        }
        self.bytes.extend_from_slice(b"\r\n");
    }

    /// A boolean; in RESP2 the integer 0 or 1.
    pub fn boolean(&mut self, value: bool) {
        if self.is_resp3() {
            self.bytes.extend_from_slice(if value { b"#t\r\n" } else { b"#f\r\n" });
        } else {
            self.integer(i64::from(value));
        }
    }

    /// A number of any size, given as its digits; in RESP2 a bulk string.
    pub fn big_number(&mut self, digits: &str) {
        if self.is_resp3() { self.line(b'(', digits) } else { self.bulk(digits.as_bytes()) }
    }

    /// Text with its three-letter format (`txt`, `mkd`); in RESP2 a bulk string.
    pub fn verbatim(&mut self, format: &str, text: &str) {
        self.verbatim_bytes(format.as_bytes(), text.as_bytes());
    }

    /// Like [`Reply::verbatim`], for any bytes. The format is truncated or padded with spaces to three bytes.
    pub fn verbatim_bytes(&mut self, format: &[u8], text: &[u8]) {
        if !self.is_resp3() {
            return self.bulk(text);
        }
        self.header(b'=', text.len() as i64 + 4);
        let letter = |i: usize| format.get(i).copied().unwrap_or(b' ');
        self.bytes.extend_from_slice(&[letter(0), letter(1), letter(2), b':']);
        self.bytes.extend_from_slice(text);
        self.bytes.extend_from_slice(b"\r\n");
    }

    /// The header of an attribute map of `len` pairs. The caller checks that the client uses RESP3.
    pub fn attribute(&mut self, len: usize) {
        self.header(b'|', len as i64);
    }

    /// Remembers the position of a collection header whose length is not known yet.
    pub fn defer(&mut self) -> Deferred {
        Deferred { position: self.bytes.len(), blobs: self.blobs.len() }
    }

    /// Inserts an array header at the deferred position.
    pub fn set_array(&mut self, at: Deferred, len: usize) {
        self.insert_header(at, |reply| reply.array(len));
    }

    /// Inserts a map header at the deferred position.
    pub fn set_map(&mut self, at: Deferred, len: usize) {
        self.insert_header(at, |reply| reply.map(len));
    }

    /// Inserts a set header at the deferred position.
    pub fn set_set(&mut self, at: Deferred, len: usize) {
        self.insert_header(at, |reply| reply.set(len));
    }

    fn insert_header(&mut self, at: Deferred, write: impl FnOnce(&mut Reply)) {
        let mut header = Reply::new(self.proto);
        write(&mut header);
        self.insert((at.position, at.blobs), &header.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(proto: Proto, write: impl FnOnce(&mut Reply)) -> String {
        let mut reply = Reply::new(proto);
        write(&mut reply);
        String::from_utf8(reply.as_plain().unwrap().to_vec()).unwrap()
    }

    #[test]
    fn both_versions() {
        type Case = (fn(&mut Reply), &'static str, &'static str);
        let cases: [Case; 10] = [
            (|r| r.null(), "$-1\r\n", "_\r\n"),
            (|r| r.null_array(), "*-1\r\n", "_\r\n"),
            (|r| r.map(2), "*4\r\n", "%2\r\n"),
            (|r| r.set(100), "*100\r\n", "~100\r\n"),
            (|r| r.push(3), "*3\r\n", ">3\r\n"),
            (|r| r.double(1.5), "$3\r\n1.5\r\n", ",1.5\r\n"),
            (|r| r.boolean(true), ":1\r\n", "#t\r\n"),
            (|r| r.big_number("123"), "$3\r\n123\r\n", "(123\r\n"),
            (|r| r.verbatim("txt", "hi"), "$2\r\nhi\r\n", "=6\r\ntxt:hi\r\n"),
            (|r| r.error("ERR a\nb"), "-ERR a b\r\n", "-ERR a b\r\n"),
        ];
        for (write, two, three) in cases {
            assert_eq!(written(Proto::Resp2, write), two);
            assert_eq!(written(Proto::Resp3, write), three);
        }
    }

    #[test]
    fn deferred_lengths() {
        let text = written(Proto::Resp2, |r| {
            r.integer(-12);
            let at = r.defer();
            r.bulk(b"a");
            r.bulk(b"b");
            r.set_array(at, 2);
        });
        assert_eq!(text, ":-12\r\n*2\r\n$1\r\na\r\n$1\r\nb\r\n");
    }

    #[test]
    fn long_replies_are_put_aside_and_taken_in_parts() {
        let big = Bytes::from(vec![b'x'; BLOB_MIN]);
        let (mut reply, mut whole) = (Reply::default(), Vec::new());
        for i in 0..20_000 {
            let mut one = Reply::default();
            if i % 100 == 0 {
                one.blob(&big)
            } else {
                one.integer(i)
            }
            one.copy_to(&mut whole);
            reply.append(&one);
            reply.split_long_output();
            assert!(reply.capacity() <= 2 * PIECE_BUFFER);
        }
        assert_eq!(reply.len(), whole.len());
        let mut taken = Vec::new();
        while !reply.is_empty() {
            let left = reply.len();
            let front = reply.take_front(100_000);
            assert!(front.len() <= 100_000 + PIECE_BUFFER && reply.len() == left - front.len());
            front.copy_to(&mut taken);
        }
        assert!(taken == whole);
    }

    #[test]
    fn blobs_ride_along() {
        let big = Bytes::from(vec![b'x'; BLOB_MIN]);
        let mut reply = Reply::default();
        let at = reply.defer();
        reply.blob(&big);
        reply.blob(&big);
        reply.set_array(at, 2);
        let header: &[u8] = b"*2\r\n$8192\r\n";
        let expect = [
            Segment::Bytes(header),
            Segment::Blob(&big),
            Segment::Bytes(b"\r\n$8192\r\n"),
            Segment::Blob(&big),
            Segment::Bytes(b"\r\n"),
        ];
        assert_eq!(reply.segments().collect::<Vec<_>>(), expect);
        assert_eq!(reply.len(), header.len() + 2 * big.len() + 2 + 9);
        assert_eq!(reply.as_plain(), None);
        let mark = reply.mark();
        reply.blob(&big);
        reply.truncate(mark);
        assert_eq!(reply.len(), header.len() + 2 * big.len() + 2 + 9);
        let mut copy = Reply::default();
        copy.append(&reply);
        assert_eq!(copy.segments().collect::<Vec<_>>(), expect);
    }
}
