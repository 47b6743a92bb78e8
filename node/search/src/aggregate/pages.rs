//! WITHCURSOR: the rows of a finished aggregation, and the replies that show some of them.

use std::ops::Range;

use resp::Reply;

use crate::results::{begin_results, end_results, write_row};
use crate::scalar::Row;
use crate::words::Words;
use crate::{Result, Results, Wire};

/// The number of rows in a block.
const BLOCK: usize = 16;

/// The longest that a cursor waits for its next read, as in Redis.
const IDLE_MAX_MS: u64 = 300_000;

/// The options of WITHCURSOR.
#[derive(Clone, Copy)]
pub struct Paging {
    /// The number of rows in a reply.
    pub count: usize,
    /// MAXIDLE
    pub idle_ms: u64,
}

impl Paging {
    pub(super) fn parse(words: &mut Words<'_>) -> Result<Paging> {
        let mut paging = Paging { count: 1000, idle_ms: IDLE_MAX_MS };
        loop {
            if words.take("COUNT") {
                paging.count = words.bounded("COUNT", 1, u32::MAX as usize)?;
            } else if words.take("MAXIDLE") {
                paging.idle_ms = IDLE_MAX_MS.min(words.bounded("MAXIDLE", 1, u32::MAX as usize)? as u64);
            } else {
                return Ok(paging);
            }
        }
    }
}

/// Encoded rows. They take less memory than a [`Row`] each, and are soon freed.
#[derive(Default)]
pub struct PackedRows {
    /// All their memory.
    pub blocks: Vec<Vec<u8>>,
    /// Their number.
    pub count: usize,
    /// That before LIMIT.
    total: u64,
}

impl PackedRows {
    /// Takes the next rows of an aggregation. Returns their block, or `None` if there were none.
    pub fn pack(&mut self, results: &mut Results) -> Option<&Vec<u8>> {
        let mut block = Vec::new();
        self.total = results.total;
        for row in (0..BLOCK).map_while(|_| results.next_row()) {
            row.put(&mut block);
            self.count += 1;
        }
        if block.is_empty() {
            return None;
        }
        // The copy has no spare capacity.
        self.blocks.push(block[..].to_vec());
        self.blocks.last()
    }

    /// Writes `rows` and the ID of a cursor into an empty reply, as long as `goes_on` says so. Returns whether it is complete.
    pub fn write(
        &self,
        rows: &mut Range<usize>,
        id: u64,
        reply: &mut Reply,
        goes_on: &mut dyn FnMut() -> bool,
    ) -> bool {
        if reply.is_empty() {
            reply.array(2);
            begin_results(reply, self.total, rows.len(), 1);
        }
        while rows.start < rows.end {
            let mut block = &self.blocks[rows.start / BLOCK][..];
            for row in std::iter::from_fn(|| Row::take(&mut block)).skip(rows.start % BLOCK).take(rows.len())
            {
                write_row(&row, reply);
                rows.start += 1;
            }
            if !goes_on() {
                return false;
            }
        }
        end_results(reply);
        reply.integer(id as i64);
        true
    }
}
