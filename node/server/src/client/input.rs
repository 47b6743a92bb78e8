//! Received bytes that cannot run yet: an incomplete request, or requests that wait.
//!
//! Most requests arrive complete and are parsed in the ring's receive buffer, without a copy. If a receive ends inside
//! a request, or if the client must wait, the rest is copied here.

use bytes::Bytes;
use resp::{Limits, Parsed, Parser, ProtocolError, Segment};
use runtime::mapped;

use crate::client::connection::Client;

/// The payload of a large bulk string. It is received into its final buffer, so that it is not copied again.
struct BigBulk {
    payload: Vec<u8>,
    len: usize,
}

/// The capacity for a large payload is this many times what has arrived, or twice that. So memory follows what the client has
/// sent, not the length it has announced.
const GROWTH: usize = 4;

/// The first capacity for a large payload, in bytes.
const FIRST_RESERVE: usize = 256 * 1024;

/// The bytes kept for a client. They start with the request that is being read.
#[derive(Default)]
pub struct Input {
    bytes: Vec<u8>,
    /// Where that request starts in `bytes`.
    start: usize,
    /// Length in `bytes` of the request that [`Input::next`] found.
    consumed: usize,
    /// The parser, with what it knows of that request so far.
    parser: Parser,
    /// The large payload that is being received.
    big: Option<Box<BigBulk>>,
    /// The large payloads of that request: where in it each was cut out, and its index among the arguments.
    cuts: Vec<(usize, usize)>,
    /// How many bytes of the line end after a large payload must still be skipped.
    skip: usize,
}

/// The result of [`Input::next`].
pub enum Next {
    /// A complete request; see [`Input::request`].
    Request,
    /// Bytes without a command, such as an empty line. They are skipped like a request.
    Empty,
    /// The request is incomplete.
    Incomplete,
}

impl Input {
    /// Keeps `rest`, the bytes after the last request that ran.
    pub fn with_rest(rest: &[u8]) -> Input {
        Input { bytes: rest.to_vec(), ..Input::default() }
    }

    /// Adds received bytes.
    pub fn append(&mut self, mut data: &[u8]) {
        if let Some(big) = &mut self.big {
            let take = data.len().min(big.len - big.payload.len());
            if big.payload.capacity() - big.payload.len() < take {
                let wanted = (big.payload.len() + take) * GROWTH;
                // A mapping grows without a copy. The earlier it begins, the shorter is the last copy.
                let wanted = if wanted >= mapped::MIN / 2 { wanted.max(mapped::MIN) } else { wanted };
                big.payload.reserve_exact(wanted.min(big.len) - big.payload.len());
            }
            big.payload.extend_from_slice(&data[..take]);
            data = &data[take..];
            if big.payload.len() == big.len {
                let payload = self.big.take().map(|big| big.payload).unwrap_or_default();
                self.parser.finish_big_bulk(Bytes::from(payload));
                self.skip = 2;
            }
        }
        if self.start > self.bytes.len() / 2 {
            // If a client always sends more than the core runs at once, the buffer is never empty. So it must be
            // compacted here.
            self.compact();
        }
        let skipped = data.len().min(self.skip);
        self.skip -= skipped;
        self.bytes.extend_from_slice(&data[skipped..]);
    }

    /// The bytes, unless there are none or [`Input::next`] has begun a request in them.
    pub fn unparsed(&self) -> Option<&[u8]> {
        Some(&self.bytes[self.start..]).filter(|bytes| !bytes.is_empty() && !self.parser.has_begun())
    }

    /// The bytes that have not run, unless a large argument has been taken out of them.
    pub fn as_received(&self) -> Option<&[u8]> {
        (self.big.is_none() && self.skip == 0 && self.cuts.is_empty()).then_some(&self.bytes[self.start..])
    }

    /// The bytes that have not run, as they were sent. They must begin with a complete request, or be unparsed.
    pub fn into_received(self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.len() + 2 * self.cuts.len());
        self.each_part(|part| bytes.extend_from_slice(part.bytes()));
        bytes.extend_from_slice(&self.bytes[self.start + self.consumed..]);
        bytes
    }

    /// Skips whole requests at the start of [`Input::unparsed`].
    pub fn skip_unparsed(&mut self, len: usize) {
        self.start += len;
    }

    /// Parses the next request.
    pub fn next(&mut self, limits: &Limits) -> Result<Next, ProtocolError> {
        if self.big.is_some() || self.skip > 0 {
            return Ok(Next::Incomplete);
        }
        let (next, consumed) = match self.parser.parse(&self.bytes[self.start..], limits)? {
            Parsed::Request { consumed } => (Next::Request, consumed),
            Parsed::Empty { consumed } => (Next::Empty, consumed),
            Parsed::Incomplete => {
                self.compact();
                self.collect_big_bulk();
                (Next::Incomplete, 0)
            }
        };
        self.consumed = consumed;
        Ok(next)
    }

    /// The request that [`Input::next`] found: its bytes, and the parser with its arguments.
    pub fn request(&self) -> (&[u8], &Parser) {
        (&self.bytes[self.start..], &self.parser)
    }

    /// Calls `each` with the parts of that request as it was sent.
    pub fn each_part(&self, mut each: impl FnMut(Segment<'_>)) {
        let (bytes, mut from) = (&self.bytes[self.start..][..self.consumed], 0);
        for &(at, index) in &self.cuts {
            each(Segment::Bytes(&bytes[from..at]));
            each(Segment::Blob(self.parser.owned(index).expect("a large payload has a buffer")));
            each(Segment::Bytes(b"\r\n"));
            from = at;
        }
        each(Segment::Bytes(&bytes[from..]));
    }

    /// Length of that request as it was sent, in bytes.
    pub fn request_len(&self) -> usize {
        let mut len = 0;
        self.each_part(|part| len += part.bytes().len());
        len
    }

    /// Skips that request.
    pub fn advance(&mut self) {
        self.start += std::mem::take(&mut self.consumed);
        self.cuts.clear();
        self.parser.reset();
    }

    /// Whether it holds no bytes.
    pub fn is_empty(&self) -> bool {
        self.start == self.bytes.len() && self.parser.is_empty() && self.big.is_none() && self.skip == 0
    }

    /// The number of bytes held.
    pub fn len(&self) -> usize {
        self.bytes.len() - self.start
            + self.parser.owned_bytes()
            + self.big.as_ref().map_or(0, |big| big.payload.len())
    }

    /// Memory held, in bytes.
    pub fn memory(&self) -> usize {
        size_of::<Input>()
            + self.bytes.capacity()
            + self.parser.memory()
            + self.big.as_ref().map_or(0, |big| big.payload.capacity())
    }

    /// Removes the bytes of requests that have run.
    fn compact(&mut self) {
        self.bytes.drain(..self.start);
        self.start = 0;
        if self.bytes.capacity() > GROWTH * (self.bytes.len() + FIRST_RESERVE) {
            self.bytes.shrink_to_fit();
        }
    }

    /// If the parser stopped inside a large bulk string, moves its payload to a buffer of its own.
    fn collect_big_bulk(&mut self) {
        let Some((at, len)) = self.parser.big_bulk() else { return };
        let have = (self.bytes.len() - at).min(len);
        let mut payload = Vec::with_capacity(len.min(FIRST_RESERVE.max(have)));
        payload.extend_from_slice(&self.bytes[at..at + have]);
        // At most the first byte of the line end can follow: with both, the string would have been complete.
        let followed = self.bytes.len() - at - have;
        self.bytes.truncate(at);
        self.cuts.push((at, self.parser.len()));
        if have == len {
            self.parser.finish_big_bulk(Bytes::from(payload));
            self.skip = 2 - followed;
        } else {
            self.big = Some(Box::new(BigBulk { payload, len }));
        }
    }
}

impl Client {
    /// Whether it has received bytes that have not run yet.
    #[inline]
    pub fn has_input(&self) -> bool {
        self.input.is_some()
    }

    /// The number of those bytes.
    #[inline]
    pub fn input_len(&self) -> usize {
        self.input.as_ref().map_or(0, |input| input.len())
    }

    /// Keeps received bytes for later.
    #[inline]
    pub fn append_input(&mut self, data: &[u8]) {
        self.input.get_or_insert_default().append(data);
    }

    /// Takes its input out, to run the requests in it.
    #[inline]
    pub fn take_input(&mut self) -> Option<Box<Input>> {
        self.input.take()
    }

    /// Keeps input that cannot run yet. The client must have no other.
    #[inline]
    pub fn keep_input(&mut self, input: Box<Input>) {
        self.input = Some(input);
    }

    /// The memory of its input buffer, in bytes.
    pub fn input_memory(&self) -> usize {
        self.input.as_ref().map_or(0, |input| input.memory())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OPEN: Limits = Limits { bulk_max: 512 << 20, authenticated: true };

    /// All requests that come out when `data` arrives in pieces of `piece` bytes.
    fn requests(data: &[u8], piece: usize) -> Vec<Vec<Vec<u8>>> {
        let (mut input, mut found, mut parts) = (Input::default(), Vec::new(), Vec::new());
        for piece in data.chunks(piece) {
            input.append(piece);
            while let Next::Request | Next::Empty = input.next(&OPEN).unwrap() {
                let (bytes, parser) = input.request();
                found.extend((!parser.is_empty()).then(|| parser.args(bytes).map(<[u8]>::to_vec).collect()));
                input.each_part(|part| parts.extend_from_slice(part.bytes()));
                input.advance();
            }
        }
        assert!(input.is_empty() && parts == data, "all bytes were used");
        found
    }

    #[test]
    fn big_values_in_any_pieces() {
        let big = vec![b'x'; 70_000];
        let one = [b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$70000\r\n", &big[..], b"\r\n"].concat();
        let two = [b"*5", &one[2..], b"$70000\r\n", &big, b"\r\n$1\r\nz\r\n"].concat();
        let data = [&one[..], b"PING\r\n\n*0\r\n", &two, &one].concat();
        for piece in [1, 7, 1000, 33_000, 69_999, 70_000, 70_030, 1 << 20] {
            let found = requests(&data, piece);
            assert_eq!(found.len(), 4, "pieces of {piece}");
            for i in [0, 2, 3] {
                assert_eq!(found[i][2], big);
            }
            assert_eq!(found[1], [b"PING".to_vec()]);
        }
    }

    #[test]
    fn memory_follows_what_arrived() {
        let mut input = Input::default();
        input.append(b"*2\r\n$3\r\nGET\r\n$500000000\r\nabc");
        assert!(matches!(input.next(&OPEN), Ok(Next::Incomplete)));
        assert!(input.memory() < 1 << 20);
    }
}
