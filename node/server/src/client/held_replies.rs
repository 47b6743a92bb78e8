//! The queue of held replies: a reply leaves when everything that it waits for has passed it.
//!
//! A reply may tell of something that a crash could still undo, such as a write that is not in the append-only file yet.
//! Each [`Source`] of such delays counts its progress with a number that only grows, its *mark*. At the end of an
//! iteration of the event loop, each source says which mark it has passed, and which mark the replies of this iteration
//! need. Replies that need more than was passed are moved here, tagged with their marks, and no later write can delay
//! them further. So a client that writes without pause still gets replies after every fsync.
//!
//! Replies for the clients of a sibling wait here too. So does the answer by which this core tells the coordinator of a
//! cross-core transaction that it has stored its part.

use std::collections::{BTreeMap, VecDeque};

use resp::{Proto, Reply};

use crate::client::reply_queue::to_bytes;
use crate::mesh::sized_message::SizedMessage;
use crate::mesh::{Mesh, Payload};

/// Something that replies may wait for.
#[derive(Debug, Clone, Copy)]
pub enum Source {
    /// The fsyncs of the append-only file; see `storage::aof::commit`.
    Aof,
    /// The cross-core transactions that the append-only files of all their cores have; see `storage::aof::links`.
    SiblingAofs,
    /// The saves of `nodes.conf`; see `cluster_node::nodes_file`.
    NodesConf,
    /// The rounds that the in-sync replicas have confirmed; see `replication::synchronous` and `stalls`.
    Replicas,
    /// The records of this core that are in the replication stream of the process; see `propagation::journal`.
    Stream,
}

/// A mark for each [`Source`]. Mark 0 is passed from the start.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Marks([u64; 5]);

impl Marks {
    /// These marks, with that of `source` at least at `mark`.
    #[inline]
    pub(super) fn raised(mut self, source: Source, mark: u64) -> Marks {
        self.0[source as usize] = self.0[source as usize].max(mark);
        self
    }

    /// These marks, with that of `source` passed.
    #[inline]
    pub(super) fn without(mut self, source: Source) -> Marks {
        self.0[source as usize] = 0;
        self
    }

    /// These marks, for replies that depend on no write which waits for a sibling.
    pub(super) fn without_siblings(self) -> Marks {
        self.without(Source::SiblingAofs).without(Source::Stream)
    }

    #[inline]
    fn covers(&self, needed: &Marks) -> bool {
        self.0.iter().zip(needed.0).all(|(passed, needed)| *passed >= needed)
    }
}

/// To whom replies go.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Recipient {
    /// The client of this core with this index.
    Client(u32),
    /// This sibling. The replies are frames of the mesh.
    Sibling(u16),
    /// The same for [`HeldReplies::send_reads`].
    Readers(u16),
    /// Whoever has a [`Receipt`]. The batches are empty, and make the sources wake this core.
    Receipts,
}

/// What the replies of some iteration wait for.
#[derive(Clone, Copy)]
pub struct Receipt(Marks);

/// The replies of a core that must not leave yet.
#[derive(Default)]
pub struct HeldReplies {
    /// What the replies of this iteration need.
    required: Marks,
    /// The most that was ever required.
    highest: Marks,
    passed: Marks,
    /// A mark has grown since the last release.
    has_advanced: bool,
    /// The batches of each recipient with the marks that they need, oldest first. Recipients do not wait for each other.
    batches: BTreeMap<Recipient, VecDeque<(Marks, Reply)>>,
}

impl HeldReplies {
    /// The replies of this iteration and of later ones wait until `source` has passed `mark`; 0 if they need not wait.
    #[inline]
    pub fn require(&mut self, source: Source, mark: u64) {
        self.required.0[source as usize] = mark;
        self.highest = self.highest.raised(source, mark);
    }

    /// `source` has passed `mark`.
    #[inline]
    pub fn pass(&mut self, source: Source, mark: u64) {
        self.has_advanced |= mark > self.passed(source);
        self.passed = self.passed.raised(source, mark);
    }

    /// `source` has passed every mark that it has required.
    #[inline]
    pub fn pass_all(&mut self, source: Source) {
        self.pass(source, self.highest.0[source as usize]);
    }

    /// The mark that `source` has passed.
    #[inline]
    pub fn passed(&self, source: Source) -> u64 {
        self.passed.0[source as usize]
    }

    /// Whether `source` has yet to pass what the replies of this iteration need.
    #[inline]
    pub fn waits_for(&self, source: Source) -> bool {
        self.required.0[source as usize] > self.passed(source)
    }

    /// Whether they wait until siblings have logged their shares of a transaction.
    #[inline]
    pub fn waits_for_shares(&self) -> bool {
        self.waits_for(Source::Stream) || self.waits_for(Source::SiblingAofs)
    }

    pub fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    /// What the replies of this iteration need.
    #[inline]
    pub(super) fn required(&self) -> Marks {
        self.required
    }

    /// Whether replies must be held, because of their own marks or because earlier ones are.
    #[inline]
    pub(super) fn must_hold(&self, recipient: Recipient, needed: Marks) -> bool {
        !self.passed.covers(&needed) || self.batches.contains_key(&recipient)
    }

    /// Whether replies for a sibling must be held, even if they need not wait for the `ignored` sources.
    pub fn holds_for_sibling(&self, core: u16, ignored: impl Iterator<Item = Source>) -> bool {
        self.must_hold(Recipient::Sibling(core), ignored.fold(self.required, Marks::without))
    }

    /// Adds replies behind all others of their recipient, and leaves `replies` empty.
    pub(super) fn hold(&mut self, recipient: Recipient, needed: Marks, replies: &mut Reply) {
        let batches = self.batches.entry(recipient).or_default();
        match batches.back_mut() {
            // They can leave as soon as the last batch can, and not before it.
            Some((marks, last)) if marks.covers(&needed) => {
                last.append(replies);
                replies.clear();
                // A client's batch is sent piece by piece. That of a sibling is one message.
                if let Recipient::Client(_) = recipient {
                    last.split_long_output();
                }
            }
            _ => batches.push_back((needed, replies.take_front(usize::MAX))),
        }
    }

    /// Holds the replies that this iteration has written for siblings, if they must wait.
    #[inline]
    pub fn hold_for_siblings(&mut self, mesh: &mut Mesh<impl Payload>) {
        if self.passed.covers(&self.required) && self.batches.is_empty() {
            return;
        }
        mesh.for_each_replies(|core, frames| {
            if self.must_hold(Recipient::Sibling(core), self.required) {
                let mut replies = Reply::from_encoded(std::mem::take(frames), Proto::Resp2);
                self.hold(Recipient::Sibling(core), self.required, &mut replies);
                *frames = replies.into_buffer();
            }
        });
    }

    /// Sends or holds reply `frames` for a sibling that depend on no write which waits for other cores.
    pub fn send_reads(&mut self, mesh: &mut Mesh<impl Payload>, core: u16, frames: Vec<u8>) {
        let (readers, needed) = (Recipient::Readers(core), self.required.without_siblings());
        match self.must_hold(readers, needed) {
            true => self.hold(readers, needed, &mut Reply::from_encoded(frames, Proto::Resp2)),
            false => mesh.send(core, SizedMessage::replies(frames)),
        }
    }

    /// For an answer that is kept elsewhere, and must wait like the replies of this iteration.
    pub fn receipt(&mut self) -> Receipt {
        if !self.passed.covers(&self.required) {
            self.hold(Recipient::Receipts, self.required, &mut Reply::default());
        }
        Receipt(self.required)
    }

    /// Whether that answer may leave.
    pub fn has_passed(&self, receipt: Receipt) -> bool {
        self.passed.covers(&receipt.0)
    }

    /// Removes the batches that may leave now. Those of siblings go to `mesh`, and those of clients to `release`.
    #[inline]
    pub fn release(&mut self, mesh: &mut Mesh<impl Payload>, mut release: impl FnMut(u32, Reply)) {
        if !std::mem::take(&mut self.has_advanced) {
            return;
        }
        self.batches.retain(|recipient, batches| {
            let ready = batches.iter().take_while(|(needed, _)| self.passed.covers(needed)).count();
            for (_, replies) in batches.drain(..ready) {
                match *recipient {
                    Recipient::Receipts => {}
                    Recipient::Client(index) => release(index, replies),
                    Recipient::Sibling(core) | Recipient::Readers(core) => {
                        mesh.send(core, SizedMessage::replies(replies.into_buffer()))
                    }
                }
            }
            !batches.is_empty()
        });
    }

    /// Calls `each` with the frames of each sibling that wait for `source`.
    pub fn each_of_siblings(&self, source: Source, mut each: impl FnMut(u16, &[u8])) {
        for (recipient, batches) in &self.batches {
            let (Recipient::Sibling(core) | Recipient::Readers(core)) = *recipient else { continue };
            let waiting =
                batches.iter().filter(|(needed, _)| needed.0[source as usize] > self.passed(source));
            waiting.for_each(|(_, replies)| each(core, &to_bytes(replies)));
        }
    }

    /// Removes all batches of a client that is closed.
    pub(super) fn cancel(&mut self, index: u32) -> impl Iterator<Item = Reply> + use<> {
        self.batches.remove(&Recipient::Client(index)).into_iter().flatten().map(|(_, replies)| replies)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::message::Message;
    use crate::mesh::connect_cores;

    /// Writes a reply to a client. Returns whether it was held.
    fn write(held: &mut HeldReplies, index: u32, needed: Marks, text: &str) -> bool {
        let must_hold = held.must_hold(Recipient::Client(index), needed);
        if must_hold {
            held.hold(Recipient::Client(index), needed, &mut Reply::from_encoded(text.into(), Proto::Resp2));
        }
        must_hold
    }

    /// The batches that leave after `source` has passed `mark`, as `index:text`.
    fn pass(held: &mut HeldReplies, source: Source, mark: u64) -> Vec<String> {
        let mut released = Vec::new();
        held.pass(source, mark);
        held.release(&mut connect_cores::<Message>(1)[0], |index, replies| {
            released.push(format!("{index}:{}", String::from_utf8(replies.into_buffer()).unwrap()));
        });
        released
    }

    fn aof(mark: u64) -> Marks {
        Marks::default().raised(Source::Aof, mark)
    }

    #[test]
    fn a_client_that_always_writes_gets_replies_after_every_fsync() {
        let mut held = HeldReplies::default();
        assert!(write(&mut held, 0, aof(1), "1"));
        for fsync in 1..5 {
            assert!(write(&mut held, 0, aof(fsync + 1), &(fsync + 1).to_string()));
            assert_eq!(pass(&mut held, Source::Aof, fsync), [format!("0:{fsync}")]);
        }
    }

    #[test]
    fn a_reply_waits_for_all_its_sources_and_for_no_other_client() {
        let mut held = HeldReplies::default();
        write(&mut held, 0, aof(1).raised(Source::NodesConf, 1), "both");
        write(&mut held, 1, aof(1), "one");
        assert!(!write(&mut held, 2, Marks::default(), "none"));
        assert_eq!(pass(&mut held, Source::Aof, 1), ["1:one"]);
        assert_eq!(pass(&mut held, Source::NodesConf, 1), ["0:both"]);
        assert!(!write(&mut held, 0, aof(1), "passed"));
    }

    #[test]
    fn a_reply_that_needs_less_does_not_overtake() {
        let mut held = HeldReplies::default();
        write(&mut held, 0, aof(1), "a");
        assert!(write(&mut held, 0, Marks::default(), "b"));
        write(&mut held, 0, Marks::default().raised(Source::NodesConf, 1), "c");
        assert!(pass(&mut held, Source::NodesConf, 1).is_empty());
        assert_eq!(pass(&mut held, Source::Aof, 1), ["0:ab", "0:c"]);
    }

    #[test]
    fn a_long_batch_of_a_client_can_be_sent_in_pieces() {
        let mut held = HeldReplies::default();
        (0..4096).for_each(|_| assert!(write(&mut held, 0, aof(1), &"x".repeat(1024))));
        let mut batch = held.cancel(0).next().unwrap();
        assert_eq!(batch.len(), 4 << 20);
        assert!(batch.take_front(1 << 20).len() < 2 << 20);
    }

    #[test]
    fn marks_only_grow() {
        let mut held = HeldReplies::default();
        held.require(Source::Aof, 2);
        held.require(Source::Aof, 0);
        held.pass_all(Source::Aof);
        held.pass(Source::Aof, 1);
        assert_eq!((held.passed(Source::Aof), held.passed(Source::NodesConf)), (2, 0));
    }

    #[test]
    fn the_next_client_of_an_index_gets_nothing_of_a_closed_one() {
        let mut held = HeldReplies::default();
        write(&mut held, 0, aof(1), "a");
        assert_eq!(held.cancel(0).count(), 1);
        assert!(pass(&mut held, Source::Aof, 1).is_empty());
    }

    #[test]
    fn replies_for_a_sibling_wait_like_those_for_a_client() {
        let mut held = HeldReplies::default();
        let [mut own, mut sibling] = connect_cores(2).try_into().ok().unwrap();
        held.require(Source::Aof, 1);
        own.replies(1).unwrap().extend(b"frames");
        held.hold_for_siblings(&mut own);
        own.flush(drop);
        assert!(sibling.next().is_none() && own.longest_sleep().is_none());
        held.pass(Source::Aof, 1);
        held.release(&mut own, |_, _| unreachable!("no client waits"));
        own.flush(drop);
        assert!(matches!(sibling.next(), Some((0, Message::Replies(frames))) if frames == b"frames"));
    }
}
