//! The queues between the cores and the bus thread. Published messages and calls have their own in both directions, so a
//! flood of them is never ahead of a vote.
//!
//! Whatever is in a queue counts as memory that all cores share.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::os::fd::OwnedFd;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};

use base::NodeId;
use bytes::Bytes;
use cluster::trunk::{Caller, Failure, Message, Notice, Order, Settings, Target};
use runtime::allocator;
use tls::session::TlsSession;

use super::calls::OpenCalls;
use crate::cluster_node::bus::Dialing;

/// The most entries that are taken at a time.
const BATCH: usize = 1024;

/// A published message and its sender.
pub(super) type Delivery = (NodeId, Message);

/// What a core wants of the bus thread.
pub(super) enum Request {
    Order(u16, Order),
    /// What follows from this version of the configuration.
    Configure(u64, Box<(Settings, Dialing)>),
    Adopt(OwnedFd, Option<Box<TlsSession>>),
    Ask(u64, Target, Bytes),
    Reply(Caller, Result<Bytes, Failure>),
}

/// All queues.
pub struct Mail {
    pub(super) requests: Queue<Request>,
    pub(super) published: Queue<Request>,
    pub(super) calls: Queue<Request>,
    pub(super) open_calls: OpenCalls,
    inboxes: Vec<Inbox>,
}

/// The queues to one core.
pub(super) struct Inbox {
    pub(super) notices: Queue<Arc<Notice>>,
    pub(super) messages: Queue<Arc<Delivery>>,
    pub(super) calls: Queue<(Caller, Bytes)>,
}

impl Mail {
    /// The queues of a process with so many cores.
    pub fn new(cores: usize) -> Mail {
        let inboxes = (0..cores)
            .map(|_| Inbox { notices: Queue::new(), messages: Queue::new(), calls: Queue::new() })
            .collect();
        Mail {
            requests: Queue::new(),
            published: Queue::new(),
            calls: Queue::new(),
            open_calls: OpenCalls::default(),
            inboxes,
        }
    }

    pub(super) fn inbox(&self, core: u16) -> &Inbox {
        &self.inboxes[usize::from(core)]
    }

    pub(super) fn request(&self, make: impl FnOnce() -> Request) {
        allocator::shared(|| self.requests.push(make(), 0));
        self.requests.wake();
    }

    pub(super) fn call(&self, make: impl FnOnce() -> Request) {
        allocator::shared(|| self.calls.push(make(), 0));
        self.calls.wake();
    }

    /// Passes an order of `core` to the switch.
    pub fn order(&self, core: u16, order: &Order) {
        let queue = if matches!(order, Order::Publish(..)) { &self.published } else { &self.requests };
        allocator::shared(|| queue.push(Request::Order(core, order.clone()), 0));
        if !matches!(order, Order::Report(_)) {
            queue.wake();
        }
    }
}

/// A queue to one task.
pub(super) struct Queue<T>(Mutex<Entries<T>>);

struct Entries<T> {
    /// Each with its size.
    waiting: VecDeque<(T, usize)>,
    bytes: usize,
    waker: Option<Waker>,
}

impl<T> Queue<T> {
    fn new() -> Queue<T> {
        Queue(Mutex::new(Entries { waiting: VecDeque::new(), bytes: 0, waker: None }))
    }

    fn lock(&self) -> MutexGuard<'_, Entries<T>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn push(&self, entry: T, size: usize) {
        let mut entries = self.lock();
        entries.waiting.push_back((entry, size));
        entries.bytes += size;
    }

    pub(super) fn bytes(&self) -> usize {
        self.lock().bytes
    }

    pub(super) fn wake(&self) {
        let waker = self.lock().waker.take();
        waker.into_iter().for_each(Waker::wake);
    }

    /// Waits until there are entries.
    pub(super) async fn filled(&self) {
        poll_fn(|context| {
            let mut entries = self.lock();
            entries.waker = entries.waiting.is_empty().then(|| context.waker().clone());
            if entries.waiting.is_empty() { Poll::Pending } else { Poll::Ready(()) }
        })
        .await;
    }

    /// Removes the oldest entries, for the bus thread.
    pub(super) fn pop(&self) -> Vec<T> {
        let Entries { waiting, bytes, .. } = &mut *self.lock();
        let batch = waiting.drain(..waiting.len().min(BATCH)).inspect(|(_, size)| *bytes -= size);
        let batch = batch.map(|(entry, _)| entry).collect();
        if waiting.is_empty() {
            waiting.shrink_to(BATCH / 16);
        }
        batch
    }

    /// The same for a core, which may only `read` them.
    pub(super) fn take(&self, read: impl FnOnce(&[T])) {
        let batch = allocator::shared(|| self.pop());
        if !batch.is_empty() {
            read(&batch);
            allocator::shared(|| drop(batch));
        }
    }
}
