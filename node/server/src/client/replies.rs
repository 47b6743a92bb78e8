//! The client's side of its reply queue: reserves entries, discards replies, and releases those that may be sent.
//!
//! A client has a [`ReplyQueue`](crate::client::reply_queue::ReplyQueue) only while other cores run commands for it.
//! Then the client's own buffer holds replies that must wait for earlier ones, and the queue's `ready` those that may
//! be sent. Without a queue, the client's own buffer may be sent.

use resp::{Mark, Reply};

use crate::client::connection::Client;
use crate::client::reply_queue::{ReplyEntry, SpareQueues};

impl Client {
    /// Reserves an entry for the reply of a command that other cores run. Returns its sequence number, which the reply
    /// brings back.
    pub fn reserve_reply(&mut self, place: ReplyEntry, spare: &mut SpareQueues) -> u32 {
        let is_muted = self.is_muted();
        let pending = self.reply_queue.get_or_insert_with(|| {
            let mut pending = spare.take();
            self.reply.swap_contents(&mut pending.ready);
            pending
        });
        pending.push(place, &self.reply, is_muted)
    }

    /// Discards what was written to the client's buffer since `mark`. `had_places` tells whether the client had a queue
    /// at that time. Replies that have an entry by now are left alone: the queue drops them itself if they are not
    /// wanted.
    pub fn discard_reply(&mut self, mark: Mark, had_places: bool) {
        let from = match &self.reply_queue {
            Some(pending) if had_places => {
                let recorded = pending.recorded_end();
                (mark.0.max(recorded.0), mark.1.max(recorded.1))
            }
            Some(pending) => pending.recorded_end(),
            None if had_places => return,
            None => mark,
        };
        self.reply.truncate(from);
    }

    /// Releases the replies that no longer wait for earlier ones.
    #[inline]
    pub fn release_ready(&mut self, spare: &mut SpareQueues) {
        let Some(pending) = self.reply_queue.as_mut().filter(|pending| pending.has_ready_places()) else {
            return;
        };
        pending.drain(&mut self.reply);
        if pending.is_empty()
            && let Some(mut pending) = self.reply_queue.take()
        {
            self.reply.swap_contents(&mut pending.ready);
            spare.give(pending);
        }
    }

    /// The replies that may be sent.
    pub fn ready(&self) -> &Reply {
        self.reply_queue.as_ref().map_or(&self.reply, |pending| &pending.ready)
    }

    /// See [`Client::ready`].
    pub fn ready_mut(&mut self) -> &mut Reply {
        self.reply_queue.as_mut().map_or(&mut self.reply, |pending| &mut pending.ready)
    }

    /// Bytes of replies that were not taken for a send yet.
    pub fn unsent_replies(&self) -> usize {
        match &self.reply_queue {
            Some(pending) => pending.unsent(&self.reply),
            None => self.reply.len(),
        }
    }

    /// Memory of the reply buffers and the queue, in bytes.
    pub fn reply_memory(&self) -> usize {
        self.reply.capacity() + self.reply_queue.as_ref().map_or(0, |pending| pending.memory())
    }
}
