//! The sockets of a thread, with an interface of numbered connections (lanes): connect, send, receive, close.
//!
//! `uring` does that with io_uring, and `epoll` where that is not available. A buffer passed to [`Ring::send`] is returned
//! with [`Event::Sent`], and a lane can be reused only after [`Event::Closed`].

mod buffers;
mod epoll;
mod uring;

use std::io;
use std::net::SocketAddr;
use std::sync::OnceLock;
use std::time::Duration;

use clap::ValueEnum;
use socket2::{Domain, Protocol, Socket, Type};

use crate::console;
use epoll::Epoll;
use uring::Uring;

/// Maximum number of lanes.
pub const LANES_MAX: usize = 16 * 1024;

/// The interface of the kernel that all rings use.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Api {
    Auto,
    #[value(name = "io_uring")]
    IoUring,
    Epoll,
}

static API: OnceLock<Api> = OnceLock::new();

/// Insists on an interface, before the first ring is made.
pub fn insist_on(api: Api) {
    if api != Api::Auto {
        API.get_or_init(|| api);
    }
}

fn api() -> Api {
    *API.get_or_init(|| match Uring::new(1).and_then(|mut ring| ring.submit()) {
        Ok(()) => Api::IoUring,
        Err(e) => {
            console::note(&format!("note: using epoll, which takes more CPU time for the same load, because io_uring is not available: {e}; \
                 'ringmaster-tune check' shows how to allow it\n"));
            Api::Epoll
        }
    })
}

/// When a wait ends: after this many replies, or after `limit` with any.
#[derive(Debug, Clone, Copy)]
pub struct Gather {
    /// Number of replies; at least 1.
    pub answers: usize,
    /// How long to wait for that number.
    pub limit: Duration,
}

/// An event of a lane.
#[derive(Debug)]
pub enum Event {
    /// The lane is connected and receiving.
    Connected(u32),
    /// Bytes were received. Return the buffer with [`Ring::recycle`].
    Received(u32, Filled),
    /// A buffer was sent completely and is returned empty.
    Sent(u32, Vec<u8>),
    /// The connection was closed by the peer or failed. The caller must close the lane.
    Broken(u32),
    /// A lane closed with [`Ring::close`] can be reused.
    Closed(u32),
}

/// A buffer with received bytes. It is not `Clone`, so that it can be returned only once.
#[derive(Debug)]
pub struct Filled {
    id: u16,
    len: u32,
}

/// The sockets of a thread. It must be created and used on the same thread.
pub enum Ring {
    Uring(Box<Uring>),
    Epoll(Epoll),
}

/// Evaluates an expression for either kind of ring.
macro_rules! either {
    ($ring:expr, $it:ident => $call:expr) => {
        match $ring {
            Ring::Uring($it) => $call,
            Ring::Epoll($it) => $call,
        }
    };
}

impl Ring {
    /// Creates a ring for `lanes` sockets.
    pub fn new(lanes: usize) -> io::Result<Ring> {
        match (api(), lanes.min(LANES_MAX)) {
            (Api::Epoll, lanes) => Epoll::new(lanes).map(Ring::Epoll),
            (_, lanes) => Uring::new(lanes).map(Box::new).map(Ring::Uring),
        }
    }

    /// Starts to connect an unused lane. [`Event::Connected`] or [`Event::Broken`] follows.
    pub fn connect(&mut self, lane: u32, to: SocketAddr) -> io::Result<()> {
        either!(self, ring => ring.connect(lane, to))
    }

    /// Sends all of `bytes`. Only one buffer per lane can be sent at a time. [`Event::Sent`] returns it.
    pub fn send(&mut self, lane: u32, bytes: Vec<u8>) {
        either!(self, ring => ring.send(lane, bytes))
    }

    /// Closes the connection of a lane. [`Event::Closed`] follows.
    pub fn close(&mut self, lane: u32) {
        either!(self, ring => ring.close(lane))
    }

    /// The bytes of an [`Event::Received`].
    pub fn bytes(&self, filled: &Filled) -> &[u8] {
        either!(self, ring => ring.bytes(filled))
    }

    /// Returns a receive buffer.
    pub fn recycle(&mut self, filled: Filled) {
        either!(self, ring => ring.recycle(filled))
    }

    /// Submits the queued operations, and waits until `gather` is satisfied or `limit` is over. With epoll, one event is
    /// always enough.
    pub fn wait(&mut self, limit: Duration, gather: Gather) -> io::Result<()> {
        match self {
            Ring::Uring(ring) => ring.wait(limit, gather),
            Ring::Epoll(ring) => ring.wait(limit),
        }
    }

    /// Submits the queued operations without waiting for the batch to fill.
    pub fn submit(&mut self) -> io::Result<()> {
        either!(self, ring => ring.submit())
    }

    /// Number of operations waiting to be submitted.
    pub fn queued(&mut self) -> usize {
        either!(self, ring => ring.queued())
    }

    /// The next event, if any.
    pub fn next_event(&mut self) -> Option<Event> {
        either!(self, ring => ring.next_event())
    }
}

fn new_socket(to: SocketAddr) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(to), Type::STREAM, Some(Protocol::TCP))?;
    socket.set_nonblocking(true)?;
    socket.set_tcp_nodelay(true)?;
    // Congestion control with packet pacing (bbr) uses timers, which cost time for small requests. This is only an
    // optimization, so a failure is ignored.
    let _ = socket.set_tcp_congestion(b"reno");
    Ok(socket)
}
