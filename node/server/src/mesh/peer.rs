//! One core's ends of the two queues to a sibling, and what waits for room in them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use base::probe::{self, Mark};
use runtime::allocator;

use crate::mesh::queue::{Receiver, Sender};
use crate::mesh::sized_message::SizedMessage;
use crate::mesh::waker::{CoreBits, CoreWaker};
use crate::mesh::{NOTICES_MAX, Payload};

/// The longest sleep of a core that waits for a sibling to take its messages.
pub(super) const RETRY_MAX: Duration = Duration::from_millis(2);

/// A message, with the number of pieces that were queued for its receiver before it.
type Stamped<M> = (SizedMessage<M>, u64);

pub(super) struct PeerQueue<M> {
    pub(super) sender: Sender<Stamped<M>>,
    pub(super) receiver: Receiver<Stamped<M>>,
    pub(super) waker: Arc<CoreWaker>,
    /// Request frames of this event loop iteration.
    pub(super) requests: Vec<u8>,
    pub(super) replies: Vec<u8>,
    /// Messages not yet in the queue, oldest first.
    pub(super) backlog: VecDeque<SizedMessage<M>>,
    /// The next [`Mesh::flush`](super::Mesh::flush) wakes the receiver.
    pub(super) must_wake: bool,
    /// How often the queue has been found full since it last took a message.
    refusals: u8,
    /// The bytes of the notices that it has taken since it was last found empty.
    notices: usize,
}

/// The memory of some kinds of messages in backlogs, in bytes.
#[derive(Default)]
pub(super) struct Unsent {
    /// See [`Payload::is_notice`].
    pub(super) notices: usize,
    pub(super) handovers: usize,
}

impl<M: Payload> PeerQueue<M> {
    pub(super) fn new(
        sender: Sender<Stamped<M>>,
        receiver: Receiver<Stamped<M>>,
        waker: Arc<CoreWaker>,
    ) -> PeerQueue<M> {
        let (requests, replies) = (Vec::new(), Vec::new());
        PeerQueue {
            sender,
            receiver,
            waker,
            requests,
            replies,
            backlog: VecDeque::new(),
            must_wake: false,
            refusals: 0,
            notices: 0,
        }
    }

    /// Moves collected messages into the queue, the replies only `with_replies`.
    pub(super) fn flush(&mut self, sender: CoreBits, pieces: u64, unsent: &mut Unsent, with_replies: bool) {
        if !self.requests.is_empty() {
            self.backlog.push_back(SizedMessage::requests(std::mem::take(&mut self.requests)));
        }
        if with_replies && !self.replies.is_empty() {
            self.backlog.push_back(SizedMessage::replies(std::mem::take(&mut self.replies)));
        }
        if self.backlog.is_empty() {
            return;
        }
        if self.notices > 0 && self.sender.is_empty() {
            self.notices = 0;
        }
        while let Some(message) = self.backlog.pop_front() {
            self.must_wake |= !message.peek().can_wait();
            let (bytes, of_notice, of_handover) =
                (message.bytes(), message.notice_bytes(), message.handover_bytes());
            let (stamped, is_full) = ((message, pieces), of_notice > 0 && self.notices > NOTICES_MAX);
            match if is_full { Err(stamped) } else { self.sender.push(stamped) } {
                Ok(()) => {
                    (self.refusals, self.notices) = (0, self.notices + of_notice);
                    allocator::add_held_bytes(-bytes);
                    unsent.notices -= of_notice;
                    unsent.handovers -= of_handover;
                }
                Err((message, _)) => {
                    probe::mark(Mark::MeshQueueIsFull);
                    self.backlog.push_front(message);
                    (self.must_wake, self.refusals) = (true, self.refusals.saturating_add(1));
                    break;
                }
            }
        }
        if self.must_wake { self.waker.report_mail(sender) } else { self.waker.report_lazy_mail(sender) }
    }

    /// How long until the next flush is due, if there is something to send. The receiver does not report that it has made room.
    pub(super) fn time_to_flush(&self) -> Option<Duration> {
        self.has_outgoing().then(|| match self.refusals {
            _ if self.must_wake => Duration::ZERO,
            0..3 => Duration::ZERO,
            refusals => Duration::from_micros(1 << refusals.min(16)).min(RETRY_MAX),
        })
    }

    /// Whether it gets nothing but replies, and sleeps. It has handled a message if it has taken that before it fell asleep.
    pub(super) fn sleeps_until_replies(&self) -> bool {
        let has_only_replies = !self.replies.is_empty() && !self.must_wake && self.backlog.is_empty();
        has_only_replies && self.sender.is_empty() && self.waker.is_waiting()
    }

    pub(super) fn has_outgoing(&self) -> bool {
        self.must_wake || !(self.backlog.is_empty() && self.requests.is_empty() && self.replies.is_empty())
    }
}
