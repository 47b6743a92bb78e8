//! The state of the cluster bus links: for each link, the bytes that still have to be sent.
//!
//! The I/O is in `cluster_node::bus`. The queues are bounded by the cluster state machine (`cluster`): it is told each link's
//! backlog and closes a link over `cluster-link-sendbuf-limit`. Nothing is queued for a closed link.

use std::cell::{Cell, RefCell};
use std::collections::{HashMap, VecDeque};
use std::future::poll_fn;
use std::io;
use std::rc::Rc;
use std::task::{Poll, Waker};

use bytes::Bytes;
use cluster::LinkId;

/// The cluster bus links of a core.
#[derive(Default)]
pub struct Bus {
    links: HashMap<LinkId, Rc<Outgoing>>,
}

/// The send queue of a link, read by the link's write task.
#[derive(Default)]
pub struct Outgoing {
    queue: RefCell<VecDeque<Bytes>>,
    /// The backlog, including the buffer that is being written.
    bytes: Cell<usize>,
    closed: Cell<bool>,
    waker: Cell<Option<Waker>>,
}

impl Outgoing {
    fn push(&self, bytes: Bytes) {
        self.bytes.set(self.bytes.get() + bytes.len());
        self.queue.borrow_mut().push_back(bytes);
        self.wake();
    }

    /// Notes that `len` bytes were sent. Returns the backlog that is left.
    pub fn sent(&self, len: usize) -> usize {
        self.bytes.set(self.bytes.get() - len);
        self.bytes.get()
    }

    fn close(&self) {
        self.closed.set(true);
        self.wake();
    }

    fn wake(&self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }

    /// Waits for the next bytes to send; `None` once the link is closed.
    pub async fn next(&self) -> Option<Bytes> {
        poll_fn(|context| {
            if self.closed.get() {
                return Poll::Ready(None);
            }
            let next = self.queue.borrow_mut().pop_front();
            if next.is_none() {
                self.waker.set(Some(context.waker().clone()));
            }
            next.map_or(Poll::Pending, |bytes| Poll::Ready(Some(bytes)))
        })
        .await
    }

    /// Waits until the link is closed, then fails with `ConnectionAborted`.
    pub async fn closing(&self) -> io::Result<()> {
        poll_fn(|context| {
            self.waker.set(Some(context.waker().clone()));
            if self.closed.get() {
                Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()))
            } else {
                Poll::Pending
            }
        })
        .await
    }
}

impl Bus {
    /// Adds a link, or an attempt to connect one. Returns its send queue.
    pub fn add(&mut self, link: LinkId) -> Rc<Outgoing> {
        let outgoing = Rc::new(Outgoing::default());
        self.links.insert(link, outgoing.clone());
        outgoing
    }

    /// Whether the link exists.
    pub fn has(&self, link: LinkId) -> bool {
        self.links.contains_key(&link)
    }

    /// Ends a connection attempt. Returns false if it was cancelled meanwhile.
    pub fn end_attempt(&mut self, link: LinkId) -> bool {
        self.links.remove(&link).is_some()
    }

    /// Queues bytes and returns the link's backlog in bytes; `None` if the link is closed.
    pub fn send(&mut self, link: LinkId, bytes: Bytes) -> Option<usize> {
        let outgoing = self.links.get(&link)?;
        outgoing.push(bytes);
        Some(outgoing.bytes.get())
    }

    /// Closes a link, or cancels its connection attempt.
    pub fn close(&mut self, link: LinkId) {
        if let Some(outgoing) = self.links.remove(&link) {
            outgoing.close();
        }
    }
}
