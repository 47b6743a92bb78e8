//! The client's side of its reply queue: reserves entries, discards replies, and releases those that may be sent.
//!
//! A client has a [`ReplyQueue`](crate::client::reply_queue::ReplyQueue) only while other cores run commands for it.
//! Then the client's own buffer holds replies that must wait for earlier ones, and the queue's `ready` those that may
//! be sent. Without a queue, the client's own buffer may be sent.

use base::probe;
use commands::Args;
use resp::{Mark, Reply};

use crate::client::Clients;
use crate::client::connection::Client;
use crate::client::pending_report::{PendingReport, ReportPart};
use crate::client::reply_queue::{Ahead, ReplyEntry, SpareQueues, to_bytes};
use crate::process::session::SessionId;

/// How many bytes of requests a client may run while a reply of a sibling is missing, and what each counts in addition.
const SENT_AHEAD_MAX: usize = 1 << 20;
const REQUEST_OVERHEAD: usize = 64;

impl Clients {
    /// Reserves an entry for the reply of a command that other cores run. Returns its sequence number, which the reply
    /// brings back.
    #[inline]
    pub fn reserve_reply(&mut self, client: &mut Client, entry: ReplyEntry) -> u32 {
        client.reserve_reply(entry, &mut self.spare_queues)
    }

    /// Like [`Clients::reserve_reply`], for a client in the table. `None` if it is gone.
    pub fn reserve_reply_of(&mut self, session: SessionId, entry: ReplyEntry) -> Option<u32> {
        Some(self.table.of_mut(session)?.reserve_reply(entry, &mut self.spare_queues))
    }

    /// Releases the replies that no longer wait for earlier ones.
    #[inline]
    pub fn release_ready(&mut self, client: &mut Client) {
        client.release_ready(&mut self.spare_queues);
    }

    /// Releases replies that siblings have sent. If none is missing any more, the client may run its next command.
    #[inline]
    pub fn release_replies(&mut self, client: &mut Client) {
        self.release_ready(client);
        client.ready_mut().split_long_output();
        if client.reply_queue.is_none() {
            client.end_wait_for_siblings();
        }
    }
}

impl Client {
    /// Counts a request. Returns false if it must wait until the siblings have answered the earlier ones: a long pipeline
    /// would otherwise pile up at the slowest core.
    #[inline]
    pub fn may_send_ahead(&mut self, args: &Args<'_>) -> bool {
        if !self.has_reply_queue() {
            self.sent_ahead = 0;
            return true;
        }
        self.sent_ahead += args.request_len() + REQUEST_OVERHEAD;
        self.sent_ahead <= probe::limit(SENT_AHEAD_MAX, 1000)
    }

    /// Whether some of its replies have yet to come from other cores.
    #[inline]
    pub fn has_reply_queue(&self) -> bool {
        self.reply_queue.is_some()
    }

    /// Whether all replies before the position `reply_seq` have come.
    pub fn has_replies_before(&self, reply_seq: u32) -> bool {
        self.reply_queue.as_ref().is_none_or(|queue| queue.first_seq == reply_seq)
    }

    /// Where the requests of the missing replies are.
    #[inline]
    pub fn ahead(&self) -> Ahead {
        self.reply_queue.as_ref().map_or(Ahead::Ordered, |queue| queue.ahead)
    }

    /// Call this after reserving a reply, if more is known of its request.
    #[inline]
    pub fn set_ahead(&mut self, ahead: Ahead) {
        self.reply_queue.iter_mut().for_each(|queue| queue.ahead = ahead);
    }

    /// Whether a transaction could overtake one of its earlier commands.
    pub fn awaits_commands(&self) -> bool {
        matches!(self.ahead(), Ahead::InSlot(_) | Ahead::Unordered)
    }

    /// Whether the request that runs is not its only one.
    #[inline]
    pub fn is_pipelining(&self) -> bool {
        self.has_more_requests || self.has_reply_queue()
    }

    /// Notes whether further requests are likely to follow the one that runs next.
    #[inline]
    pub fn expect_requests(&mut self, has_more: bool) {
        self.has_more_requests = has_more;
    }

    /// Whether some of its replies are not cleared to leave yet.
    pub fn has_unconfirmed_replies(&self) -> bool {
        self.unsent_replies() > 0 || self.has_held_replies()
    }

    /// Stores a reply, or a part of one. One that a sibling has sent `is_settled`, because it has waited there.
    #[inline]
    pub fn store_reply(&mut self, reply_seq: u32, resp: &[u8], is_settled: bool) {
        let Some(queue) = &mut self.reply_queue else { return };
        let start = queue.ready.len();
        if !queue.release_next(reply_seq, resp, &self.reply) {
            queue.fill(reply_seq, resp, self.reply.proto);
        } else if is_settled {
            self.note_settled(start..start + resp.len());
        }
    }

    /// Like [`Client::store_reply`], for a large reply.
    pub fn store_long_reply(&mut self, reply_seq: u32, long: Reply) {
        if let Some(queue) = &mut self.reply_queue {
            queue.fill_long(reply_seq, long, self.reply.proto);
        }
    }

    /// Stores this core's own part of a reply. An empty part is ignored: its command has blocked.
    pub fn store_part(&mut self, reply_seq: u32, part: &Reply) {
        if let Some(queue) = self.reply_queue.as_mut().filter(|_| !part.is_empty()) {
            queue.fill(reply_seq, &to_bytes(part), part.proto);
        }
    }

    /// Sets the number of cores that a [`ReplyEntry::Commit`] waits for.
    pub fn expect_commits(&mut self, reply_seq: u32, missing: usize) {
        if let Some(queue) = &mut self.reply_queue {
            queue.expect_commits(reply_seq, missing);
        }
    }

    /// Adds a core's part of a report. After the last part, returns the report, and the entry waits for the reply.
    pub fn add_report_part(&mut self, reply_seq: u32, part: ReportPart) -> Option<PendingReport> {
        self.reply_queue.as_mut()?.add_report_part(reply_seq, part)
    }

    /// Reserves an entry for the reply of a command that other cores run. Returns its sequence number, which the reply
    /// brings back.
    fn reserve_reply(&mut self, entry: ReplyEntry, spare: &mut SpareQueues) -> u32 {
        let is_muted = self.is_muted();
        let queue = self.reply_queue.get_or_insert_with(|| {
            let mut queue = spare.take();
            queue.ahead = Ahead::Ordered;
            self.reply.swap_contents(&mut queue.ready);
            queue
        });
        if !matches!(entry, ReplyEntry::Commit(0) | ReplyEntry::Pieces(_)) {
            queue.ahead = Ahead::Unordered;
        }
        queue.push(entry, &self.reply, is_muted)
    }

    /// Discards what was written to the client's buffer since `mark`. `had_queue` tells whether the client had a queue
    /// at that time. Replies that have an entry by now are left alone: the queue drops them itself if they are not
    /// wanted.
    pub fn discard_reply(&mut self, mark: Mark, had_queue: bool) {
        let from = match &self.reply_queue {
            Some(queue) if had_queue => {
                let recorded = queue.recorded_end();
                (mark.0.max(recorded.0), mark.1.max(recorded.1))
            }
            Some(queue) => queue.recorded_end(),
            None if had_queue => return,
            None => mark,
        };
        self.reply.truncate(from);
    }

    /// Releases the replies that no longer wait for earlier ones.
    #[inline]
    fn release_ready(&mut self, spare: &mut SpareQueues) {
        let Some(queue) = self.reply_queue.as_mut().filter(|queue| queue.has_ready_entries()) else {
            return;
        };
        queue.drain(&mut self.reply);
        if queue.is_empty()
            && let Some(mut queue) = self.reply_queue.take()
        {
            self.reply.swap_contents(&mut queue.ready);
            spare.give(queue);
        }
    }

    /// The replies that may be sent.
    pub fn ready(&self) -> &Reply {
        self.reply_queue.as_ref().map_or(&self.reply, |queue| &queue.ready)
    }

    /// See [`Client::ready`].
    pub fn ready_mut(&mut self) -> &mut Reply {
        self.reply_queue.as_mut().map_or(&mut self.reply, |queue| &mut queue.ready)
    }

    /// Bytes of replies that were not taken for a send yet.
    pub fn unsent_replies(&self) -> usize {
        match &self.reply_queue {
            Some(queue) => queue.unsent(&self.reply),
            None => self.reply.len(),
        }
    }

    /// Bytes of the replies of siblings that wait for earlier ones.
    #[inline]
    pub fn stored_replies(&self) -> usize {
        self.reply_queue.as_ref().map_or(0, |queue| queue.stored)
    }

    /// Memory of the reply buffers and the queue, in bytes.
    pub fn reply_memory(&self) -> usize {
        self.reply.capacity() + self.reply_queue.as_ref().map_or(0, |queue| queue.memory())
    }
}
