//! Large replies go to the client's core without a copy.
//!
//! The pieces travel in a message of their own. An empty frame follows among the other replies and releases them, so they
//! keep their order and wait for the disk like any reply. Each core counts the memory that it frees, so the lender keeps
//! the pieces until the other core has let go of them.

use std::collections::VecDeque;
use std::sync::Arc;

use base::probe;
use bytes::Bytes;
use resp::{BLOB_MIN, Reply, Segment};

use crate::process::session::SessionId;

/// Replies of this many bytes or more are lent.
const LEND_MIN: usize = 256 * 1024;

/// The pieces of a reply.
#[derive(Clone)]
pub struct LentReply(Arc<[Bytes]>);

impl LentReply {
    /// The reply for the borrower.
    pub fn to_reply(&self) -> Reply {
        let mut reply = Reply::default();
        (0..self.0.len()).for_each(|piece| reply.shared(Bytes::from_owner(Piece(self.clone(), piece))));
        reply
    }
}

struct Piece(LentReply, usize);

impl AsRef<[u8]> for Piece {
    fn as_ref(&self) -> &[u8] {
        &self.0.0[self.1]
    }
}

/// The replies that a core has lent, and those that it has borrowed and whose frame has not come yet.
pub struct LentReplies {
    /// See [`LEND_MIN`].
    min_len: usize,
    lent: Vec<LentReply>,
    borrowed: VecDeque<(SessionId, u32, LentReply)>,
}

impl Default for LentReplies {
    fn default() -> LentReplies {
        LentReplies { min_len: probe::limit(LEND_MIN, 256), lent: Vec::new(), borrowed: VecDeque::new() }
    }
}

impl LentReplies {
    /// Whether `reply` is large enough to be lent, or shares a value with the keyspace: the copies for a pipeline of GETs
    /// could fill `maxmemory`.
    #[inline]
    pub fn is_large(&self, reply: &Reply) -> bool {
        reply.len() >= self.min_len
            || reply.len() >= BLOB_MIN && reply.segments().any(|segment| matches!(segment, Segment::Blob(_)))
    }

    pub fn lend(&mut self, reply: &Reply) -> LentReply {
        let pieces = reply.segments().map(|segment| match segment {
            Segment::Bytes(bytes) => Bytes::copy_from_slice(bytes),
            Segment::Blob(blob) => blob.clone(),
        });
        let lent = LentReply(pieces.collect());
        if self.lent.len() == self.lent.capacity() {
            self.free_returned();
        }
        self.lent.push(lent.clone());
        lent
    }

    /// Frees the replies that have been sent.
    pub fn free_returned(&mut self) {
        self.lent.retain(|lent| Arc::strong_count(&lent.0) > 1);
        self.lent.shrink_to(2 * self.lent.len());
        self.lent.reserve(self.lent.len());
    }

    pub fn has_lent(&self) -> bool {
        !self.lent.is_empty()
    }

    pub fn borrow(&mut self, session: SessionId, reply_seq: u32, lent: LentReply) {
        self.borrowed.push_back((session, reply_seq, lent));
    }

    /// The borrowed reply that an empty frame stands for, if it does.
    pub fn take(&mut self, session: SessionId, reply_seq: u32) -> Option<Reply> {
        let at = self.borrowed.iter().position(|(own, seq, _)| (*own, *seq) == (session, reply_seq))?;
        Some(self.borrowed.remove(at)?.2.to_reply())
    }
}
