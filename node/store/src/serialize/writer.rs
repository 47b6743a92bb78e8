//! Encodes numbers and strings to a queue of buffers.
//!
//! A value of hundreds of megabytes must not be copied, nor compressed in one step. So long strings that are
//! reference counted are frozen and queued without a copy, and strings of more than [`COMPRESS_MAX`] bytes are compressed in
//! slices when they reach the front of the queue.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::ops::Range;

use crate::StrRef;
use crate::frozen::string::FrozenString;
use crate::lzf::Compressor;
use crate::types::int::{self, IntText};
use crate::types::listpack::Item;
use bytes::{Buf, Bytes};

use crate::serialize::format::{len, string};
use crate::serialize::long_string::LongString;

/// Minimum length in bytes of strings to compress (the limit of Redis).
const COMPRESS_MIN: usize = 21;
/// Maximum length in bytes of strings to compress at once. Longer ones would delay the commands of clients for too long.
const COMPRESS_MAX: usize = 64 * 1024;
/// Minimum number of bytes that compression must save.
const COMPRESS_GAIN: usize = 4;
/// Maximum length of the decimal text of a 32-bit integer.
const NUMBER_MAX: usize = 11;
/// Shared strings of at least this many bytes are queued without a copy.
const SHARE_MIN: usize = 16 * 1024;
/// The length from which on [`Writer::limit_slack`] closes the buffer.
const TAIL_MAX: usize = 256 * 1024;

enum Part {
    Ready(Bytes),
    Piece(FrozenString, Range<usize>),
    /// A string that counts with its uncompressed length until it is compressed.
    Long(LongString),
}

/// A byte queue: written at the end and taken from the front.
pub struct Writer {
    /// Complete buffers, oldest first.
    parts: VecDeque<Part>,
    /// The buffer that is being written.
    tail: Vec<u8>,
    /// Total size of `parts` in bytes.
    parts_len: usize,
    compress: bool,
}

thread_local! {
    /// Clearing its table costs more than the DUMP of a small value, so the writers of a thread share one.
    static COMPRESSOR: RefCell<Compressor> = RefCell::default();
}

impl Writer {
    /// Creates a writer. If `compress` is set, strings are compressed (`rdbcompression`).
    pub fn new(compress: bool) -> Writer {
        Writer { parts: VecDeque::new(), tail: Vec::new(), parts_len: 0, compress }
    }

    /// Number of bytes written but not taken.
    pub fn len(&self) -> usize {
        self.parts_len + self.tail.len()
    }

    /// Whether the queue is empty.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Writes bytes without encoding.
    pub fn raw(&mut self, bytes: &[u8]) {
        self.tail.extend_from_slice(bytes);
    }

    /// Closes a long buffer, so that bytes which wait take little more memory than [`Writer::len`] says.
    pub fn limit_slack(&mut self) {
        if self.tail.len() >= TAIL_MAX {
            // The allocator would round any other size up, and does not shrink a buffer by less than half.
            let rest = self.tail.split_off(self.tail.len() / TAIL_MAX * TAIL_MAX);
            self.tail = self.tail.to_vec();
            self.close_tail();
            self.tail = rest;
        }
    }

    /// Writes one byte.
    pub fn byte(&mut self, byte: u8) {
        self.tail.push(byte);
    }

    /// Writes a piece of a string without encoding, and without a copy.
    pub(crate) fn piece(&mut self, text: FrozenString, range: Range<usize>) {
        self.close_tail();
        self.parts_len += range.len();
        self.parts.push_back(Part::Piece(text, range));
    }

    /// Writes a length.
    #[inline]
    pub fn length(&mut self, number: u64) {
        match number {
            0..0x40 => self.byte(number as u8),
            0x40..0x4000 => self.raw(&[len::BITS_14 | (number >> 8) as u8, number as u8]),
            0x4000..=0xFFFF_FFFF => {
                self.byte(len::BITS_32);
                self.raw(&(number as u32).to_be_bytes());
            }
            _ => {
                self.byte(len::BITS_64);
                self.raw(&number.to_be_bytes());
            }
        }
    }

    /// Writes a time (Unix time in ms).
    pub fn millis(&mut self, ms: i64) {
        self.raw(&ms.to_le_bytes());
    }

    /// Writes a score as an 8-byte double.
    pub fn double(&mut self, score: f64) {
        self.raw(&score.to_le_bytes());
    }

    /// Writes a string: as an integer if it is the canonical text of a 32-bit integer, otherwise compressed
    /// if that saves enough.
    #[inline]
    pub fn string(&mut self, text: &[u8]) {
        if text.len() <= NUMBER_MAX
            && let Some(number) = int::from_text(text)
            && i32::try_from(number).is_ok()
        {
            return self.integer(number);
        }
        self.blob(text);
    }

    /// Writes a string without encoding it as an integer.
    #[inline]
    pub fn blob(&mut self, bytes: &[u8]) {
        if bytes.len() > COMPRESS_MAX && self.compress {
            self.long(&Bytes::copy_from_slice(bytes));
        } else if !self.compress || bytes.len() < COMPRESS_MIN || !self.compressed(bytes) {
            self.length(bytes.len() as u64);
            self.raw(bytes);
        }
    }

    /// Writes the decimal text of an integer.
    pub fn integer(&mut self, number: i64) {
        let bytes = number.to_le_bytes();
        let (form, width) = match number {
            -0x80..=0x7F => (string::INT_8, 1),
            -0x8000..=0x7FFF => (string::INT_16, 2),
            -0x8000_0000..=0x7FFF_FFFF => (string::INT_32, 4),
            _ => {
                let mut digits = IntText::default();
                let text = int::to_text(number, &mut digits);
                self.length(text.len() as u64);
                return self.raw(text);
            }
        };
        self.byte(len::SPECIAL | form);
        self.raw(&bytes[..width]);
    }

    /// Writes an element of a collection.
    #[inline]
    pub fn item(&mut self, item: Item<'_>) {
        match item {
            Item::Int(number) => self.integer(number),
            Item::Str(text) => self.string(text),
        }
    }

    /// Writes a string value.
    pub fn value(&mut self, value: StrRef<'_>) {
        match value {
            StrRef::Int(number) => self.integer(number),
            StrRef::Bytes(bytes) => self.string(bytes),
            StrRef::Blob(blob) if !self.compress && blob.len() >= SHARE_MIN => {
                self.length(blob.len() as u64);
                self.piece(FrozenString::of(blob), 0..blob.len());
            }
            StrRef::Blob(blob) if blob.len() > COMPRESS_MAX => self.long(blob),
            StrRef::Blob(blob) => self.blob(blob),
        }
    }

    fn long(&mut self, text: &Bytes) {
        self.close_tail();
        self.parts_len += text.len();
        self.parts.push_back(Part::Long(LongString::new(FrozenString::of(text))));
    }

    /// Replaces the long string at the front by its encoded form: compressed if that is finished and saves enough.
    fn settle_long(&mut self) {
        let Some(Part::Long(long)) = self.parts.pop_front() else { unreachable!("the caller has seen it") };
        let (mut head, len) = (Writer::new(false), long.text.len());
        if long.is_packed() {
            head.lzf_head(long.packed_len, len);
            self.parts_len -= len - long.packed_len;
            long.packed.into_iter().rev().for_each(|part| self.parts.push_front(Part::Ready(part)));
        } else {
            head.length(len as u64);
            self.parts.push_front(Part::Piece(long.text, 0..len));
        }
        self.parts_len += head.len();
        self.parts.push_front(Part::Ready(head.tail.into()));
    }

    fn compressed(&mut self, text: &[u8]) -> bool {
        // The lengths precede the data but are only known after compression. So reserve the maximum space and
        // move the data afterwards.
        const ROOM: usize = 1 + 5 + 5;
        let start = self.tail.len();
        self.tail.resize(start + ROOM, 0);
        if !COMPRESSOR.with_borrow_mut(|lzf| lzf.compress(text, text.len() - COMPRESS_GAIN, &mut self.tail)) {
            self.tail.truncate(start);
            return false;
        }
        let packed_len = self.tail.len() - start - ROOM;
        let end = self.tail.len();
        self.lzf_head(packed_len, text.len());
        let head_len = self.tail.len() - end;
        self.tail.copy_within(end.., start);
        self.tail.copy_within(start + ROOM..end, start + head_len);
        self.tail.truncate(start + head_len + packed_len);
        true
    }

    /// Writes a string that is already compressed. `packed` is the LZF data and `len` the uncompressed
    /// length. If this writer does not compress, it writes nothing and returns false.
    pub fn lzf(&mut self, packed: &[u8], len: usize) -> bool {
        if self.compress {
            self.lzf_head(packed.len(), len);
            self.raw(packed);
        }
        self.compress
    }

    fn lzf_head(&mut self, packed_len: usize, len: usize) {
        self.byte(len::SPECIAL | string::LZF);
        self.length(packed_len as u64);
        self.length(len as u64);
    }

    /// Moves the content of `other` to the end of this queue.
    pub fn append(&mut self, other: &mut Writer) {
        if other.parts.is_empty() {
            self.tail.append(&mut other.tail);
        } else {
            self.close_tail();
            other.close_tail();
            self.parts_len += std::mem::take(&mut other.parts_len);
            self.parts.append(&mut other.parts);
        }
    }

    /// Moves up to `max` bytes from the front of the queue to `out`; none while a long string is being compressed.
    /// A caller that takes everything (`usize::MAX`) cannot pause, so it gets long strings uncompressed.
    pub fn take(&mut self, max: usize, out: &mut Vec<u8>) {
        let mut left = max;
        while left > 0 {
            let (count, is_last) = match self.parts.front_mut() {
                None => break,
                Some(Part::Ready(part)) => {
                    let count = part.len().min(left);
                    out.extend_from_slice(&part[..count]);
                    part.advance(count);
                    (count, part.is_empty())
                }
                Some(Part::Piece(text, range)) => {
                    let count = range.len().min(left);
                    text.read(range.start..range.start + count, out);
                    range.start += count;
                    (count, range.start == range.end)
                }
                Some(Part::Long(long)) => {
                    if max < usize::MAX && self.compress && COMPRESSOR.with_borrow_mut(|lzf| long.step(lzf)) {
                        return;
                    }
                    self.settle_long();
                    continue;
                }
            };
            self.parts_len -= count;
            left -= count;
            if is_last {
                self.parts.pop_front();
            }
        }
        if left >= self.tail.len() {
            out.append(&mut self.tail);
        } else if left > 0 {
            self.close_tail();
            self.take(left, out);
        }
    }

    /// Returns all bytes as one vector.
    pub fn into_vec(mut self) -> Vec<u8> {
        if self.parts.is_empty() {
            return self.tail;
        }
        let mut all = Vec::with_capacity(self.len());
        self.take(usize::MAX, &mut all);
        all
    }

    fn close_tail(&mut self) {
        if !self.tail.is_empty() {
            self.parts_len += self.tail.len();
            self.parts.push_back(Part::Ready(std::mem::take(&mut self.tail).into()));
        }
    }
}
