//! Sends replies through the ring.
//!
//! The bytes of a send must stay in place until it completes, while new replies are written. So a send takes the
//! client's reply buffer as a whole and keeps it here. Replies that have waited in [`HeldReplies`] are sent first.

use std::ops::Range;

use base::probe::{self, Mark};
use resp::{Reply, Segment};
use runtime::ring::{ClientRing, Op};

use crate::client::connection::{Client, Closing, Role};
use crate::client::held_replies::{HeldReplies, Marks, Recipient, Source};
use crate::client::relayed::RELAY_BUFFER;

/// The maximum number of pieces in a send. The kernel's limit is 1024.
const PIECES_MAX: usize = 512;

/// The maximum size of a send in bytes. While the core copies them, and encrypts them for TLS, other clients wait.
const SEND_MAX: usize = 1024 * 1024;

/// A send in progress.
pub struct PendingSend {
    reply: Reply,
    /// Bytes of `reply` that earlier sends have sent.
    done: usize,
    /// The pieces of this send, if `reply` contains shared values. The ring has pointers to them, so they must not
    /// move: `PendingSend` is boxed.
    pieces: Vec<libc::iovec>,
    message: libc::msghdr,
    /// The size of this send in bytes.
    send_len: usize,
    /// The ring reports this send only if it was incomplete. Otherwise it is complete once the ring was entered; see
    /// [`ClientRing::next_sent`].
    at_once: bool,
}

impl PendingSend {
    /// The number of bytes that were not sent yet.
    pub fn len(&self) -> usize {
        self.reply.len() - self.done
    }

    /// Returns the buffer for reuse.
    pub fn into_buffer(self) -> Vec<u8> {
        self.reply.into_buffer()
    }

    /// Sets the size of the next send, and lists its pieces if `reply` contains shared values.
    fn prepare(&mut self) {
        if self.reply.as_plain().is_some() {
            self.send_len = self.len().min(SEND_MAX);
            return;
        }
        self.pieces.clear();
        let (mut skip, mut room) = (self.done, SEND_MAX);
        for bytes in self.reply.segments().map(Segment::bytes) {
            let from = skip.min(bytes.len());
            skip -= from;
            if room == 0 || self.pieces.len() == PIECES_MAX {
                break;
            }
            if from < bytes.len() {
                let rest = &bytes[from..bytes.len().min(from + room)];
                room -= rest.len();
                self.pieces
                    .push(libc::iovec { iov_base: rest.as_ptr().cast_mut().cast(), iov_len: rest.len() });
            }
        }
        self.send_len = self.pieces.iter().map(|piece| piece.iov_len).sum();
        self.message.msg_iov = self.pieces.as_mut_ptr();
        self.message.msg_iovlen = self.pieces.len();
    }
}

/// The replies of a client that had to wait in [`HeldReplies`]. They come before those in its buffer.
#[derive(Default)]
pub(super) struct HeldOutput {
    /// The bytes that still wait.
    waiting: usize,
    /// The replies that have come back.
    released: Reply,
}

impl HeldOutput {
    /// The number of bytes that were not taken for a send yet.
    pub(super) fn len(&self) -> usize {
        self.waiting + self.released.len()
    }
}

impl Client {
    /// What the replies that this core has written for it must wait for. What `is_settled` need not wait for the logs of siblings.
    #[inline]
    fn needed_marks(&self, held: &HeldReplies, is_settled: bool) -> Marks {
        // The replication stream and relayed bytes acknowledge nothing of this process, so they need not wait for it.
        let needed =
            if self.is_replica() || self.partner().is_some() { Marks::default() } else { held.required() };
        let needed = needed.raised(Source::NodesConf, self.awaited_save());
        let needed = if self.has_used_keys() { needed } else { needed.without(Source::Replicas) };
        if is_settled { needed.without_siblings() } else { needed }
    }

    /// Whether these may not leave yet.
    #[inline]
    pub(super) fn must_hold(&self, held: &HeldReplies, is_settled: bool) -> bool {
        held.must_hold(Recipient::Client(self.index()), self.needed_marks(held, is_settled))
    }

    /// Moves the replies written so far to `held`, unless they may leave now.
    #[inline]
    pub(super) fn hold_replies(&mut self, held: &mut HeldReplies) {
        let is_settled = std::mem::take(&mut self.settled_len) == self.ready().len();
        let (needed, recipient) = (self.needed_marks(held, is_settled), Recipient::Client(self.index()));
        if held.must_hold(recipient, needed) && !self.ready().is_empty() && !self.is_closed() {
            self.held.get_or_insert_default().waiting += self.ready().len();
            held.hold(recipient, needed, self.ready_mut());
        }
    }

    /// Notes that these bytes of [`Client::ready`] depend on no write of this core that waits for a sibling.
    #[inline]
    pub fn note_settled(&mut self, bytes: Range<usize>) {
        if self.settled_len == bytes.start {
            self.settled_len = bytes.end;
        }
    }

    /// Takes back replies that were held.
    pub fn take_back(&mut self, replies: Reply) {
        let held = self.held.as_mut().expect("a client stays until its held replies are back");
        held.waiting -= replies.len();
        match held.released.is_empty() {
            true => held.released = replies,
            false => held.released.append(&replies),
        }
        // A client that does not read must not pile up one piece, which a send would take whole.
        held.released.split_long_output();
    }

    /// Whether replies wait in [`HeldReplies`].
    pub(super) fn has_held_replies(&self) -> bool {
        self.held.as_ref().is_some_and(|held| held.waiting > 0)
    }

    /// Whether replies have come back from [`HeldReplies`] that were not taken for a send yet.
    #[inline]
    pub(super) fn has_released_replies(&self) -> bool {
        self.held.as_ref().is_some_and(|held| !held.released.is_empty())
    }

    /// Whether there is something to send: replies, or data of the TLS session itself.
    #[inline]
    pub fn has_to_send(&self) -> bool {
        !self.ready().is_empty() && !self.is_delegated
            || self.has_released_replies()
            || self.endpoint.secure.as_ref().is_some_and(|secure| secure.wants_send())
    }

    /// Hands the first replies to the ring, unless an earlier send is in progress. The caller must have called
    /// [`Client::hold_replies`] since the last reply was written.
    pub fn start_send(&mut self, ring: &mut ClientRing, now_ms: u64) {
        if self.sending.is_some() || !self.has_to_send() || self.is_closed() {
            return;
        }
        self.activity.served_ms = now_ms;
        let mut plain = self.take_first_replies();
        if self.is_relayed() {
            if self.withholds(&plain) {
                return;
            }
            self.put_in_frame(&mut plain);
        }
        let reply = match &mut self.endpoint.secure {
            Some(secure) => Reply::from_encoded(secure.encrypt(&plain), plain.proto),
            None => plain,
        };
        // SAFETY: `msghdr` is plain data for which all zeros are valid.
        let message = unsafe { std::mem::zeroed() };
        self.sending = Some(Box::new(PendingSend {
            reply,
            done: 0,
            pieces: Vec::new(),
            message,
            send_len: 0,
            at_once: false,
        }));
        self.submit_send(ring, self.can_send_at_once());
    }

    /// Takes about as much as fits into one send.
    fn take_first_replies(&mut self) -> Reply {
        let Some(held) = &mut self.held else { return self.ready_mut().take_front(SEND_MAX) };
        let replies = held.released.take_front(SEND_MAX);
        self.held.take_if(|held| held.len() == 0);
        replies
    }

    /// Frees a part of the replies of a closed client, if there are so many that freeing all at once would take long.
    /// Returns whether there are more.
    pub fn free_some_replies(&mut self, held: &mut HeldReplies) -> bool {
        for replies in held.cancel(self.index()) {
            probe::mark(Mark::HeldRepliesAreDropped);
            self.take_back(replies);
        }
        let is_long = self.ready().len() + self.held.as_ref().map_or(0, |held| held.len()) > SEND_MAX;
        if is_long {
            drop(self.take_first_replies());
        }
        is_long
    }

    /// Whether nothing follows the next send, so that its completion is not needed.
    fn can_send_at_once(&self) -> bool {
        let holds_up_partner = self.is_relayed() && self.sending_len() >= RELAY_BUFFER;
        !holds_up_partner && self.role == Role::Client && self.closing == Closing::No && !self.has_to_send()
    }

    fn submit_send(&mut self, ring: &mut ClientRing, at_once: bool) {
        let (token, fd) = (self.token(Op::Send), self.fd());
        let Some(sending) = &mut self.sending else { return };
        sending.prepare();
        let at_once = at_once && sending.send_len == sending.len();
        sending.at_once = at_once;
        match sending.reply.as_plain() {
            Some(bytes) => {
                let bytes = &bytes[sending.done..sending.done + sending.send_len];
                // SAFETY: the bytes are in `sending.reply`, which is neither changed nor dropped until this send is
                // complete: only `finish_send` ends a send, and a client is freed only if the ring has no operations on
                // it (`Client::has_no_pending_io`).
                unsafe { ring.send(token, fd, bytes, at_once) }
            }
            // SAFETY: as above; `message` and `pieces` are in the same boxed `PendingSend`.
            None => unsafe { ring.send_pieces(token, fd, &sending.message, at_once) },
        }
    }

    /// The size of a send that the ring reports only if it was incomplete.
    pub fn sent_at_once(&self) -> Option<usize> {
        self.sending.as_ref().filter(|sending| sending.at_once).map(|sending| sending.send_len)
    }

    /// Handles the completion of a send. If some bytes are left, sends them. If all were sent, returns the buffer for
    /// reuse.
    pub fn finish_send(&mut self, result: i32, ring: &mut ClientRing, now_ms: u64) -> Option<Vec<u8>> {
        let sending = self.sending.as_mut()?;
        let had_no_room = sending.at_once && result == -libc::EAGAIN;
        if result <= 0 && !had_no_room {
            let sending = self.sending.take();
            self.send_failed(-result);
            return sending.map(|s| s.into_buffer());
        }
        let sent = result.max(0) as usize;
        sending.done += sent;
        self.activity.served_ms = now_ms;
        self.activity.bytes_out += sent as u64;
        if sending.len() > 0 && self.closing != Closing::Now {
            probe::mark(Mark::SendIsPartial);
            self.submit_send(ring, false);
            return None;
        }
        self.sending.take().map(|s| s.into_buffer())
    }

    /// The number of bytes that the ring is sending.
    pub fn sending_len(&self) -> usize {
        self.sending.as_ref().map_or(0, |sending| sending.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::Core;

    #[test]
    fn replies_that_were_released_one_by_one_are_sent_in_pieces() {
        let mut core = Core::for_test();
        let index = core.connect();
        let client = core.clients.get_mut(index).unwrap();
        for fsync in 1..=4096 {
            core.held_replies.require(Source::Aof, fsync);
            client.reply_mut().raw(&[0; 1024]);
            client.hold_replies(&mut core.held_replies);
            core.held_replies.pass(Source::Aof, fsync);
            core.held_replies.release(&mut core.mesh, |_, replies| client.take_back(replies));
        }
        assert_eq!(client.unsent(), 4 * SEND_MAX);
        assert!((SEND_MAX..2 * SEND_MAX).contains(&client.take_first_replies().len()));
    }
}
