//! The replication backlog: the last part of the replication stream, stored once for all replicas.
//!
//! Each replica is at its own position in the same stream. With a buffer for each replica, the master would copy every
//! write once per replica, and a slow replica would keep a second copy of data that is in the backlog anyway. So the
//! stream is stored once, in blocks, and a replica is only an offset into it. Full blocks are immutable, and sends
//! share them without copying. The last block still grows, so a send copies its data, which is little.
//!
//! ```text
//!  start                         a replica                             end
//!    | block 16 KiB | block 16 KiB | 64 KiB of a big command | block .. | growing
//! ```
//!
//! A block is freed when `repl-backlog-size` bytes follow it and no replica has to read it any more. The output buffer
//! limit bounds how much a slow replica can keep, because the replica is disconnected above it.
//!
//! A large value is not copied when it is appended: its blocks are *borrowed* slices of it. Any of them keeps the whole
//! value in memory, so they are replaced by copies afterwards, a few at a time, and are never shared with a send.

use std::collections::VecDeque;

use bytes::Bytes;

/// The size of a normal block in bytes.
const BLOCK_BYTES: usize = 16 * 1024;
/// The largest block, used for large commands so that there are fewer pieces to send. A very large command still takes
/// several blocks, because a single one would be kept whole until its last byte is unneeded.
const MAX_BLOCK_BYTES: usize = 64 * 1024;
/// Values of this size or more are borrowed.
const BORROWED_MIN: usize = 1 << 20;
/// The number of borrowed blocks that are copied at a time: as many bytes as a core receives at a time.
const COPIES: usize = 8;

/// The last part of the replication stream.
#[derive(Debug)]
pub struct Backlog {
    blocks: VecDeque<Block>,
    /// The block that still grows, and the offset of its first byte.
    tail: Vec<u8>,
    tail_start: u64,
    /// The borrowed blocks, in order: where each starts in the stream, and in its value.
    borrowed: VecDeque<(u64, usize)>,
}

#[derive(Debug)]
struct Block {
    start: u64,
    bytes: Bytes,
}

impl Backlog {
    /// Creates an empty backlog for a stream of which `offset` bytes have passed already.
    pub fn new(offset: u64) -> Backlog {
        Backlog { blocks: VecDeque::new(), tail: Vec::new(), tail_start: offset, borrowed: VecDeque::new() }
    }

    /// The offset of the oldest byte in the backlog.
    pub fn start(&self) -> u64 {
        self.blocks.front().map_or(self.tail_start, |block| block.start)
    }

    /// The offset after the newest byte, which is the length of the stream so far.
    pub fn end(&self) -> u64 {
        self.tail_start + self.tail.len() as u64
    }

    /// The number of bytes in the backlog.
    pub fn len(&self) -> usize {
        (self.end() - self.start()) as usize
    }

    /// Whether the backlog has no data.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether a replica at `offset` can continue from the backlog.
    pub fn holds(&self, offset: u64) -> bool {
        (self.start()..=self.end()).contains(&offset)
    }

    /// Appends `bytes` to the stream.
    pub fn append(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            if self.tail.len() == self.tail.capacity() {
                self.freeze();
                // The allocator would round other sizes up, and eviction would count the difference.
                self.tail.reserve_exact(if bytes.len() < MAX_BLOCK_BYTES {
                    BLOCK_BYTES
                } else {
                    MAX_BLOCK_BYTES
                });
            }
            let (now, later) = bytes.split_at(bytes.len().min(self.tail.capacity() - self.tail.len()));
            self.tail.extend_from_slice(now);
            bytes = later;
        }
    }

    /// Appends `value`, without a copy if it is large.
    pub fn append_shared(&mut self, value: &Bytes) {
        if value.len() < BORROWED_MIN {
            return self.append(value);
        }
        self.freeze();
        for (number, part) in value.chunks(MAX_BLOCK_BYTES).enumerate() {
            self.borrowed.push_back((self.tail_start, number * MAX_BLOCK_BYTES));
            self.push_block(value.slice_ref(part));
        }
    }

    /// Whether [`Backlog::copy_borrowed`] has more to do.
    pub fn has_borrowed(&self) -> bool {
        !self.borrowed.is_empty()
    }

    /// Replaces the first few borrowed blocks by copies.
    pub fn copy_borrowed(&mut self) {
        for (start, _) in self.borrowed.drain(..self.borrowed.len().min(COPIES)) {
            let at = self.blocks.partition_point(|block| block.start < start);
            self.blocks[at].bytes = Bytes::copy_from_slice(&self.blocks[at].bytes);
        }
    }

    /// The bytes that it keeps in memory: its own, and the start of a value whose rest is still borrowed.
    pub fn memory(&self) -> usize {
        self.len() + self.borrowed.front().map_or(0, |(_, at)| *at)
    }

    /// Makes the growing block immutable.
    fn freeze(&mut self) {
        if !self.tail.is_empty() {
            let bytes = Bytes::from(std::mem::take(&mut self.tail));
            self.push_block(bytes);
        }
    }

    fn push_block(&mut self, bytes: Bytes) {
        let start = self.tail_start;
        self.tail_start += bytes.len() as u64;
        self.blocks.push_back(Block { start, bytes });
    }

    /// Frees blocks that have at least `size` bytes after them, except those that a reader at `needed` or later still
    /// has to read.
    pub fn trim(&mut self, size: usize, needed: u64) {
        let keep_from = self.end().saturating_sub(size as u64).min(needed);
        while let Some(block) = self.blocks.pop_front_if(|it| it.start + it.bytes.len() as u64 <= keep_from) {
            self.borrowed.pop_front_if(|(start, _)| *start == block.start);
        }
    }

    /// The data from `offset` on, rounded up from `max` bytes to the end of a block. Each part comes with its block if a send
    /// may share that. The caller must have checked [`Backlog::holds`].
    pub fn read(&self, offset: u64, max: usize) -> impl Iterator<Item = (&[u8], Option<&Bytes>)> {
        let first = self.blocks.partition_point(|block| block.start + block.bytes.len() as u64 <= offset);
        let is_own = |block: &Block| self.borrowed.front().is_none_or(|(start, _)| block.start < *start);
        self.blocks
            .range(first..)
            .map(move |block| (block.start, &block.bytes[..], is_own(block).then_some(&block.bytes)))
            .chain([(self.tail_start, &self.tail[..], None)])
            .take_while(move |(start, ..)| *start < offset.saturating_add(max as u64))
            .map(move |(start, bytes, block)| (&bytes[offset.saturating_sub(start) as usize..], block))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all(backlog: &Backlog, offset: u64, max: usize) -> Vec<u8> {
        backlog.read(offset, max).flat_map(|(bytes, _)| bytes.to_vec()).collect()
    }

    #[test]
    fn reads_from_any_offset() {
        let mut backlog = Backlog::new(100);
        let mut stream = Vec::new();
        for i in 0..5000u32 {
            let command = format!("*1\r\n${i}\r\n");
            backlog.append(command.as_bytes());
            stream.extend_from_slice(command.as_bytes());
        }
        let big = vec![b'x'; 3 * BLOCK_BYTES];
        backlog.append(&big);
        stream.extend_from_slice(&big);
        assert_eq!((backlog.start(), backlog.end()), (100, 100 + stream.len() as u64));
        for from in (0..=stream.len()).step_by(997) {
            assert_eq!(all(&backlog, 100 + from as u64, usize::MAX), stream[from..]);
        }
        assert!(backlog.read(100, 1).count() == 1 && !backlog.holds(99));
        assert!(matches!(backlog.read(100, 1).next(), Some((_, Some(_)))));
    }

    #[test]
    fn forgets_what_nobody_needs() {
        let mut backlog = Backlog::new(0);
        (0..100).for_each(|_| backlog.append(&[b'x'; BLOCK_BYTES / 2]));
        let end = backlog.end();
        backlog.trim(end as usize, end);
        // A reader at the start keeps all blocks.
        backlog.trim(0, 0);
        assert_eq!(backlog.start(), 0);
        backlog.trim(3 * BLOCK_BYTES, end);
        assert_eq!(backlog.len(), 3 * BLOCK_BYTES);
        assert_eq!(all(&backlog, backlog.start(), usize::MAX).len(), 3 * BLOCK_BYTES);
        backlog.trim(0, end);
        assert!(backlog.len() == BLOCK_BYTES && backlog.holds(end) && backlog.end() == end);
    }

    #[test]
    fn borrows_a_large_value_and_lets_it_go() {
        for cursor in [0, 100, 3 * MAX_BLOCK_BYTES + 8, BORROWED_MIN + 11] {
            let value: Bytes = (0..BORROWED_MIN + 5).map(|at| (at % 251) as u8).collect();
            let (mut backlog, stream) = (Backlog::new(0), [b"head", &value[..], b"end"].concat());
            backlog.append(b"head");
            backlog.append_shared(&value);
            backlog.append(b"end");
            assert!(!value.is_unique());
            backlog.trim(0, cursor as u64);
            let sent: Vec<Bytes> =
                backlog.read(cursor as u64, usize::MAX).filter_map(|(_, block)| block.cloned()).collect();
            while backlog.has_borrowed() {
                assert!(backlog.memory() >= value.len());
                backlog.copy_borrowed();
                assert!(all(&backlog, cursor as u64, usize::MAX) == stream[cursor..]);
            }
            assert!(value.is_unique() && backlog.memory() == backlog.len(), "a replica stands at {cursor}");
            drop(sent);
        }
    }

    #[test]
    fn keeps_little_of_something_large() {
        let mut backlog = Backlog::new(0);
        backlog.append(&[&b"small"[..], &vec![b'x'; 10 * MAX_BLOCK_BYTES], b"end"].concat());
        let end = backlog.end();
        assert_eq!(all(&backlog, 0, usize::MAX).len(), end as usize);
        backlog.trim(100, end);
        assert!(backlog.len() <= 100 + MAX_BLOCK_BYTES);
        assert!(all(&backlog, end - 100, usize::MAX).ends_with(b"xxend"));
    }
}
