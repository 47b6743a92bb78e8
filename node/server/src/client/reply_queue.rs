//! Keeps the replies of an ingress client in the order of its requests.
//!
//! The commands of a pipeline run on several cores and finish in any order. Each forwarded command gets an entry in the
//! client's queue, identified by a sequence number (`reply_seq`). A reply may be sent only when all entries before it
//! are complete.
//!
//! Replies written by this core stay in the client's own buffer, and an entry only stores their length. Replies that
//! may be sent are moved to [`ReplyQueue::ready`].

use std::collections::VecDeque;

use base::Slot;
use resp::{Mark, Proto, Reply};

use crate::client::assembly::Assembly;
use crate::client::gather::{PartialReply, ReplyMerge, confirming_cores};
use crate::client::pending_report::{PendingReport, ReportPart};

/// An entry of the queue.
pub enum ReplyEntry {
    /// Another core will send the reply.
    Pending,
    /// Several cores will send parts of the reply.
    Gather(Box<PartialReply>),
    /// The cores of a transaction will send the replies of their pieces.
    Pieces(Box<Assembly>),
    /// Several cores will send parts of a report.
    Report(Box<PendingReport>),
    /// No reply. It precedes that of a cross-core transaction, until so many more cores have said that their append-only
    /// files and in-sync replicas have it.
    Commit(usize),
    /// A complete reply that waits for earlier ones.
    Done(Vec<u8>),
    /// The same for short replies, without an allocation. Nearly all replies are short.
    Short(Short),
    /// The same for large replies, without a copy.
    Long(Box<Reply>),
    /// A part of the client's own buffer: the number of plain bytes and of shared values.
    Local(Mark),
}

/// A short reply, stored in place. An allocation would cost more than the command.
pub struct Short {
    len: u8,
    bytes: [u8; Short::ROOM],
}

impl Short {
    /// As much as fits without making [`ReplyEntry`] larger.
    const ROOM: usize = 30;

    fn new(resp: &[u8]) -> Option<Short> {
        let mut bytes = [0; Short::ROOM];
        bytes.get_mut(..resp.len())?.copy_from_slice(resp);
        Some(Short { len: resp.len() as u8, bytes })
    }

    fn bytes(&self) -> &[u8] {
        &self.bytes[..usize::from(self.len)]
    }
}

impl ReplyEntry {
    fn done(resp: &[u8]) -> ReplyEntry {
        Short::new(resp).map_or_else(|| ReplyEntry::Done(resp.to_vec()), ReplyEntry::Short)
    }

    /// The size of the reply, if that has an allocation.
    #[inline]
    fn stored_len(&self) -> usize {
        match self {
            ReplyEntry::Done(resp) => resp.len(),
            ReplyEntry::Long(long) => long.len(),
            _ => 0,
        }
    }
}

/// Where the requests of a client are that have no reply yet.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Ahead {
    /// They have their places in the order of the gates, so no later request can overtake them.
    Ordered,
    /// Some were put into the outbox of this core when that had this number.
    InOutbox(u64),
    /// Some are messages to the owner of this slot.
    InSlot(Slot),
    /// Some are messages to any cores.
    Unordered,
}

/// The replies of a client that are not complete, or wait for earlier ones.
pub struct ReplyQueue {
    /// Replies that may be sent.
    pub(super) ready: Reply,
    pub(super) ahead: Ahead,
    /// The sequence number of the oldest entry.
    pub(super) first_seq: u32,
    /// The entries, oldest first.
    entries: VecDeque<ReplyEntry>,
    /// The client's buffer up to here was moved to `ready`.
    released_end: Mark,
    /// The client's buffer up to here has entries.
    recorded_end: Mark,
    /// Sequence numbers of replies to drop (CLIENT REPLY), ascending.
    muted: VecDeque<u32>,
    /// The bytes of the complete replies in `entries`.
    pub(super) stored: usize,
}

/// Initial capacity, enough for a typical pipeline.
const CAPACITY: usize = 16;

/// How much consumed data (bytes, shared values) may remain at the front of the client's buffer before it is removed.
const LEFTOVER: Mark = (16 * 1024, 16);

impl Default for ReplyQueue {
    fn default() -> ReplyQueue {
        let entries = VecDeque::with_capacity(CAPACITY);
        let (ready, muted) = (Reply::default(), VecDeque::new());
        ReplyQueue {
            ready,
            ahead: Ahead::Ordered,
            first_seq: 0,
            entries,
            released_end: (0, 0),
            recorded_end: (0, 0),
            muted,
            stored: 0,
        }
    }
}

impl ReplyQueue {
    /// Adds an entry after everything written to `own`, the client's buffer. Returns its sequence number.
    pub fn push(&mut self, entry: ReplyEntry, own: &Reply, muted: bool) -> u32 {
        self.record_own(own);
        self.stored += entry.stored_len();
        self.entries.push_back(entry);
        let reply_seq = self.end().wrapping_sub(1);
        if muted {
            self.muted.push_back(reply_seq);
        }
        reply_seq
    }

    /// Whether it has no entries.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// If one reply of other cores is all that is left behind `ready`: its position, and its pieces if it has any. `own` is the
    /// client's buffer.
    pub(super) fn only_entry(&self, own: &Reply) -> Option<(u32, Option<&Assembly>)> {
        let is_alone = self.entries.len() == 1 && self.muted.is_empty() && own.is_empty();
        match self.entries.front().filter(|_| is_alone)? {
            ReplyEntry::Pending => Some((self.first_seq, None)),
            ReplyEntry::Pieces(assembly) => Some((self.first_seq, Some(assembly))),
            _ => None,
        }
    }

    /// The end of the part of the client's buffer that has entries.
    #[inline]
    pub fn recorded_end(&self) -> Mark {
        self.recorded_end
    }

    /// Bytes of replies that were not taken yet, in `ready` and in `own`, the client's buffer.
    #[inline]
    pub fn unsent(&self, own: &Reply) -> usize {
        self.ready.len() + own.len() - own.len_at(self.released_end)
    }

    /// The sequence number of the next entry.
    fn end(&self) -> u32 {
        self.first_seq.wrapping_add(self.entries.len() as u32)
    }

    /// Adds an entry for what was written to the client's buffer since the last call.
    #[inline]
    fn record_own(&mut self, own: &Reply) {
        if own.mark() != self.recorded_end {
            self.record_more(own);
        }
    }

    fn record_more(&mut self, own: &Reply) {
        let end = own.mark();
        let (bytes, blobs) = (end.0 - self.recorded_end.0, end.1 - self.recorded_end.1);
        self.recorded_end = end;
        let last_muted = self.muted.back().is_some_and(|reply_seq| *reply_seq == self.end().wrapping_sub(1));
        match self.entries.back_mut() {
            Some(ReplyEntry::Local(part)) if !last_muted => *part = (part.0 + bytes, part.1 + blobs),
            _ => self.entries.push_back(ReplyEntry::Local((bytes, blobs))),
        }
    }

    /// Fast path for nearly all replies: if the reply is next in order, moves it to `ready`, together with this core's
    /// replies that follow it. Returns false if the caller must use [`ReplyQueue::fill`]: the reply is not next, or
    /// some replies must be dropped.
    #[inline]
    pub fn release_next(&mut self, reply_seq: u32, resp: &[u8], own: &Reply) -> bool {
        let is_next =
            reply_seq == self.first_seq && matches!(self.entries.front(), Some(ReplyEntry::Pending));
        if !is_next || !self.muted.is_empty() || confirming_cores(resp).is_some() {
            return false;
        }
        self.ready.raw(resp);
        self.pop();
        if let Some(ReplyEntry::Local(part)) = self.entries.front() {
            self.release_own(*part, own, true);
            self.pop();
        }
        true
    }

    /// Advances by `part` in the client's buffer, and copies that part to `ready` if `is_wanted`.
    #[inline]
    fn release_own(&mut self, part: Mark, own: &Reply, is_wanted: bool) {
        let end = (self.released_end.0 + part.0, self.released_end.1 + part.1);
        if is_wanted {
            self.ready.append_part(own, self.released_end, end);
        }
        self.released_end = end;
    }

    /// Stores a reply, or a part of one, in its entry.
    pub fn fill(&mut self, reply_seq: u32, resp: &[u8], proto: Proto) {
        let at = reply_seq.wrapping_sub(self.first_seq) as usize;
        if let (Some(cores), Some(entry @ ReplyEntry::Pending)) =
            (confirming_cores(resp), self.entries.get_mut(at))
        {
            let parts = usize::from(cores) + 1;
            *entry = ReplyEntry::Gather(Box::new(PartialReply::new(ReplyMerge::FirstSuccess, parts)));
        }
        match self.entries.get_mut(at) {
            Some(ReplyEntry::Pending | ReplyEntry::Report(_)) => self.complete(at, ReplyEntry::done(resp)),
            Some(&mut ReplyEntry::Commit(missing)) => self.expect_commits(reply_seq, missing - 1),
            Some(ReplyEntry::Pieces(_)) => {
                self.fill_long(reply_seq, Reply::from_encoded(resp.to_vec(), proto), proto)
            }
            Some(ReplyEntry::Gather(gather)) => {
                if let Some(whole) = gather.add(resp, proto) {
                    self.complete(at, ReplyEntry::Done(whole.into_buffer()));
                }
            }
            Some(ReplyEntry::Done(_) | ReplyEntry::Short(_) | ReplyEntry::Long(_) | ReplyEntry::Local(_))
            | None => {}
        }
    }

    fn complete(&mut self, at: usize, entry: ReplyEntry) {
        self.stored += entry.stored_len();
        self.entries[at] = entry;
    }

    /// Like [`ReplyQueue::fill`], for a large reply.
    pub fn fill_long(&mut self, reply_seq: u32, long: Reply, proto: Proto) {
        let at = reply_seq.wrapping_sub(self.first_seq) as usize;
        match self.entries.get_mut(at) {
            Some(ReplyEntry::Pieces(assembly)) => {
                if let Some(whole) = assembly.add(long) {
                    let entry = match whole.as_plain() {
                        Some(_) => ReplyEntry::Done(whole.into_buffer()),
                        None => ReplyEntry::Long(Box::new(whole)),
                    };
                    self.complete(at, entry);
                }
            }
            Some(ReplyEntry::Pending) if long.as_plain().and_then(confirming_cores).is_none() => {
                self.complete(at, ReplyEntry::Long(Box::new(long)))
            }
            _ => self.fill(reply_seq, &to_bytes(&long), proto),
        }
    }

    /// Sets the number of cores that a [`ReplyEntry::Commit`] waits for.
    pub fn expect_commits(&mut self, reply_seq: u32, missing: usize) {
        if let Some(entry) = self.entries.get_mut(reply_seq.wrapping_sub(self.first_seq) as usize) {
            *entry = if missing == 0 { ReplyEntry::done(&[]) } else { ReplyEntry::Commit(missing) };
        }
    }

    /// Adds a core's part of a report. After the last part, returns the report, and the entry waits for the reply.
    pub fn add_report_part(&mut self, reply_seq: u32, part: ReportPart) -> Option<PendingReport> {
        let entry = self.entries.get_mut(reply_seq.wrapping_sub(self.first_seq) as usize)?;
        let ReplyEntry::Report(pending_report) = entry else { return None };
        if !pending_report.add(part) {
            return None;
        }
        match std::mem::replace(entry, ReplyEntry::Pending) {
            ReplyEntry::Report(pending_report) => Some(*pending_report),
            _ => None,
        }
    }

    /// Adds a push message. It must not overtake replies that are complete but wait for earlier ones, because it may
    /// refer to them.
    pub fn push_message(&mut self, own: &mut Reply, write: impl FnOnce(&mut Reply)) {
        let answer = |entry: &ReplyEntry| {
            matches!(
                entry,
                ReplyEntry::Done(_)
                    | ReplyEntry::Short(_)
                    | ReplyEntry::Long(_)
                    | ReplyEntry::Local(_)
                    | ReplyEntry::Gather(_)
                    | ReplyEntry::Pieces(_)
                    | ReplyEntry::Report(_)
            )
        };
        self.record_own(own);
        if !self.entries.iter().any(answer) {
            self.ready.proto = own.proto;
            write(&mut self.ready);
        } else {
            write(own);
        }
    }

    /// Whether [`ReplyQueue::drain`] has something to do: the first entry is complete, or there are no entries.
    pub fn has_ready_entries(&self) -> bool {
        matches!(
            self.entries.front(),
            None | Some(
                ReplyEntry::Done(_) | ReplyEntry::Short(_) | ReplyEntry::Long(_) | ReplyEntry::Local(_)
            )
        )
    }

    /// Moves all replies before the first incomplete one to `ready`.
    pub fn drain(&mut self, own: &mut Reply) {
        self.record_own(own);
        loop {
            let is_muted = self.is_muted();
            match self.entries.front() {
                Some(ReplyEntry::Local(part)) => self.release_own(*part, own, !is_muted),
                Some(ReplyEntry::Done(_) | ReplyEntry::Short(_) | ReplyEntry::Long(_)) if is_muted => {}
                Some(ReplyEntry::Done(resp)) => self.ready.raw(resp),
                Some(ReplyEntry::Short(short)) => self.ready.raw(short.bytes()),
                Some(ReplyEntry::Long(long)) => self.ready.append(long),
                _ => break,
            }
            self.pop();
        }
        self.trim_buffer(own);
    }

    /// Removes consumed data from the front of the client's buffer, if that is everything or enough to be worth the
    /// copy.
    fn trim_buffer(&mut self, own: &mut Reply) {
        let left = (self.recorded_end.0 - self.released_end.0, self.recorded_end.1 - self.released_end.1);
        if left == (0, 0) {
            own.clear();
        } else if self.released_end.0 >= left.0.max(LEFTOVER.0)
            || self.released_end.1 >= left.1.max(LEFTOVER.1)
        {
            own.drop_front(self.released_end);
        } else {
            return;
        }
        (self.released_end, self.recorded_end) = ((0, 0), left);
    }

    /// Whether the reply of the oldest entry must be dropped.
    #[inline]
    fn is_muted(&self) -> bool {
        self.muted.front() == Some(&self.first_seq)
    }

    /// Removes the oldest entry.
    #[inline]
    fn pop(&mut self) {
        if self.is_muted() {
            self.muted.pop_front();
        }
        self.stored -= self.entries.pop_front().map_or(0, |entry| entry.stored_len());
        self.first_seq = self.first_seq.wrapping_add(1);
    }

    /// Allocated memory in bytes.
    pub fn memory(&self) -> usize {
        self.ready.capacity() + self.stored + self.entries.capacity() * size_of::<ReplyEntry>()
    }
}

/// Empty queues for reuse. That saves allocations, and their memory is likely in the CPU's cache.
#[derive(Default)]
#[expect(clippy::vec_box, reason = "clients have them boxed")]
pub struct SpareQueues(Vec<Box<ReplyQueue>>);

impl SpareQueues {
    const KEEP: usize = 32;
    const KEEP_BYTES: usize = 32 * 1024;

    /// Takes an empty queue, or allocates one.
    #[inline]
    pub fn take(&mut self) -> Box<ReplyQueue> {
        self.0.pop().unwrap_or_default()
    }

    /// Frees all but one.
    pub fn shrink(&mut self) {
        self.0.truncate(1);
    }

    /// Keeps a queue for reuse, unless it is too large or there are enough.
    pub fn give(&mut self, queue: Box<ReplyQueue>) {
        if self.0.len() < SpareQueues::KEEP && queue.memory() <= SpareQueues::KEEP_BYTES {
            self.0.push(queue);
        }
    }
}

/// A copy of a reply in one piece.
pub fn to_bytes(reply: &Reply) -> Vec<u8> {
    let mut out = Vec::with_capacity(reply.len());
    reply.copy_to(&mut out);
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A client's queue and its buffer.
    #[derive(Default)]
    struct Queue(ReplyQueue, Reply);

    impl Queue {
        fn push(&mut self, entry: ReplyEntry) -> u32 {
            self.0.push(entry, &self.1, false)
        }

        fn fill(&mut self, reply_seq: u32, resp: &[u8]) {
            self.0.fill(reply_seq, resp, Proto::Resp2);
            self.0.drain(&mut self.1);
        }

        fn ready(&self) -> String {
            let bytes = to_bytes(&self.0.ready);
            String::from_utf8(bytes).unwrap()
        }
    }

    #[test]
    fn a_confirmation_of_the_own_core_is_no_reply() {
        let (mut queue, confirmation) = (Queue::default(), || crate::client::gather::confirmation(2));
        let script = queue.push(ReplyEntry::Pending);
        queue.0.fill_long(script, confirmation(), Proto::Resp2);
        queue.fill(script, b":1\r\n");
        assert_eq!(queue.ready(), "");
        queue.fill(script, &to_bytes(&confirmation()));
        assert_eq!(queue.ready(), ":1\r\n");
    }

    #[test]
    fn replies_in_order_of_requests() {
        let mut queue = Queue::default();
        let a = queue.push(ReplyEntry::Pending);
        let b = queue.push(ReplyEntry::Pending);
        queue.1.raw(b"+here\r\n");
        let c = queue.push(ReplyEntry::Pending);
        queue.fill(c, b"+c\r\n");
        queue.fill(b, b"+b\r\n");
        assert_eq!(queue.ready(), "");
        queue.fill(a, b"+a\r\n");
        assert_eq!(queue.ready(), "+a\r\n+b\r\n+here\r\n+c\r\n");
        assert!(queue.0.entries.is_empty() && queue.1.is_empty());
        let d = queue.push(ReplyEntry::Pending);
        queue.fill(d, b"+d\r\n");
        assert!(queue.ready().ends_with("+d\r\n"));
    }

    #[test]
    fn replies_behind_a_pending_entry_of_any_size() {
        let (mut queue, mut all) = (Queue::default(), Vec::<u8>::new());
        let mut sequence_numbers = vec![queue.push(ReplyEntry::Pending)];
        for len in [5, Short::ROOM, 3 * LEFTOVER.0, Short::ROOM + 1, 10_000, 1, LEFTOVER.0] {
            // One reply from this core, shared if it is large, and one from a sibling.
            let resp = vec![b'a' + len as u8 % 26; len];
            queue.1.shared(resp.clone().into());
            all.extend(&resp);
            sequence_numbers.push(queue.push(ReplyEntry::Pending));
            queue.fill(*sequence_numbers.last().unwrap(), &resp);
            all.extend(&resp);
            sequence_numbers.push(queue.push(ReplyEntry::Pending));
        }
        assert_eq!(queue.ready(), "");
        for reply_seq in sequence_numbers {
            queue.fill(reply_seq, b"");
            let waits = queue.1.len() - queue.1.len_at(queue.0.released_end);
            let shorts = queue.0.entries.iter().map(|entry| match entry {
                ReplyEntry::Done(resp) => resp.len(),
                ReplyEntry::Short(short) => short.bytes().len(),
                _ => 0,
            });
            assert_eq!(queue.ready().len() + waits + shorts.sum::<usize>(), all.len());
        }
        assert_eq!(queue.ready().as_bytes(), all);
        assert!(queue.1.is_empty());
    }

    #[test]
    fn muted_replies_are_dropped() {
        let mut queue = Queue::default();
        let first = queue.push(ReplyEntry::Pending);
        let second = queue.0.push(ReplyEntry::Pending, &queue.1, true);
        queue.1.raw(b"+own\r\n");
        let third = queue.0.push(ReplyEntry::Pending, &queue.1, true);
        queue.fill(third, b"+third\r\n");
        queue.fill(first, b"+first\r\n");
        queue.fill(second, b"+second\r\n");
        assert_eq!(queue.ready(), "+first\r\n+own\r\n");
        assert!(queue.0.entries.is_empty() && queue.0.muted.is_empty());
    }

    #[test]
    fn messages_wait_for_answers_before_them() {
        let mut queue = Queue::default();
        let open = queue.push(ReplyEntry::Pending);
        queue.0.push_message(&mut queue.1, |reply| reply.raw(b">1\r\n"));
        assert_eq!(queue.ready(), ">1\r\n");
        queue.1.raw(b"+own\r\n");
        queue.0.push_message(&mut queue.1, |reply| reply.raw(b">2\r\n"));
        let commit = queue.push(ReplyEntry::Commit(1));
        queue.1.raw(b"*0\r\n");
        queue.0.push_message(&mut queue.1, |reply| reply.raw(b">3\r\n"));
        queue.fill(commit, b"");
        queue.fill(open, b"+open\r\n");
        assert_eq!(queue.ready(), ">1\r\n+open\r\n+own\r\n>2\r\n*0\r\n>3\r\n");
        assert!(queue.0.entries.is_empty());
    }
}
