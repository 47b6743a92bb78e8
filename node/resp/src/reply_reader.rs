//! Takes a reply buffer apart, value by value. Shared values stay shared.

use crate::{Reply, ReplyHeader, Segment, parse_header};

/// A position in a buffer of complete replies. Only the content of a string may span segments.
pub struct ReplyReader<'a> {
    reply: &'a Reply,
    /// The current segment, and what is left of it.
    index: usize,
    rest: &'a [u8],
}

impl<'a> ReplyReader<'a> {
    /// Begins after the first `skipped` bytes.
    #[inline]
    pub fn new(reply: &'a Reply, skipped: usize) -> ReplyReader<'a> {
        let mut reader = ReplyReader { reply, index: 0, rest: reply.segment(0).map_or(&[], Segment::bytes) };
        reader.advance(skipped, None);
        reader
    }

    /// Whether the next value is a simple error.
    #[inline]
    pub fn is_error(&self) -> bool {
        self.rest.starts_with(b"-")
    }

    /// Reads the first line of the next value.
    #[inline]
    pub fn header(&mut self) -> ReplyHeader<'a> {
        let (header, len) = self.header_at(0);
        self.advance(len, None);
        header
    }

    /// Reads the next value, and appends it to `out`.
    pub fn value(&mut self, mut out: Option<&mut Reply>) {
        let (mut missing, mut end) = (1, 0);
        while missing > 0 {
            let (header, len) = self.header_at(end);
            end += len + header.string_len().map_or(0, |len| len + 2);
            missing = missing - 1 + header.value_count();
            if missing == 0 || end >= self.rest.len() {
                self.advance(std::mem::take(&mut end), out.as_deref_mut());
            }
        }
    }

    #[inline]
    fn header_at(&self, at: usize) -> (ReplyHeader<'a>, usize) {
        parse_header(&self.rest[at..]).ok().flatten().expect("a value follows")
    }

    /// Reads `len` bytes, and stops in a segment that has more, if there is one.
    fn advance(&mut self, mut len: usize, mut out: Option<&mut Reply>) {
        loop {
            let (part, rest) = self.rest.split_at(len.min(self.rest.len()));
            (self.rest, len) = (rest, len - part.len());
            if let Some(out) = &mut out {
                match (part.len() >= crate::BLOB_MIN).then(|| self.reply.segment(self.index)).flatten() {
                    Some(Segment::Blob(blob)) => out.shared(blob.slice_ref(part)),
                    _ => out.raw(part),
                }
            }
            let Some(next) = rest.is_empty().then(|| self.reply.segment(self.index + 1)).flatten() else {
                return;
            };
            (self.index, self.rest) = (self.index + 1, next.bytes());
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::BLOB_MIN;

    #[test]
    fn values_come_out_as_they_went_in_and_stay_shared() {
        let large = Bytes::from(b"\r\n-".repeat(BLOB_MIN));
        let write = |kind: usize, reply: &mut Reply| match kind {
            0 => reply.null(),
            1 => reply.blob(&large),
            2 => reply.bulk_of_chunks(vec![large.to_vec(), large.to_vec(), b"x".to_vec()]),
            3 => reply.shared([format!("*{BLOB_MIN}\r\n"), ":1\r\n".repeat(BLOB_MIN)].concat().into()),
            _ => {
                reply.array(2);
                reply.blob(&large);
                reply.error("ERR");
            }
        };
        for kinds in (0..125).map(|n| [n % 5, n / 5 % 5, n / 25]) {
            let mut all = Reply::default();
            kinds.iter().for_each(|kind| write(*kind, &mut all));
            let mut reader = ReplyReader::new(&all, 0);
            for kind in kinds {
                let (mut read, mut written) = (Reply::default(), Reply::default());
                assert!(!reader.is_error());
                reader.value(Some(&mut read));
                write(kind, &mut written);
                assert!(read.segments().eq(written.segments()), "{kinds:?}");
            }
        }
    }
}
