//! The client ring: the queue of operations with which a core serves its clients.
//!
//! Each core has one ring and enters it once per batch: the replies of a batch are queued, and entering sends them and
//! waits for new events. Accepts and receives are submitted once and complete many times. Received data arrives in
//! buffers that all connections share. Tasks use the same ring for their operations (`operation`).
//!
//! - `uring`: the ring as an io_uring, where entering is a single system call.
//! - `epoll`: the same behavior with ordinary system calls, for hosts that do not allow io_uring.
//!
//! Order of calls: [`ClientRing::enter`], then [`ClientRing::next_completion`] until `None`, then
//! [`ClientRing::next_sent`] until `None`. Call [`ClientRing::release`] for each completion with data. New operations may
//! be queued at any point.

mod epoll;
pub mod operation;
mod request;
#[cfg(test)]
pub(crate) mod tests;
mod token;
mod uring;

use std::io;
use std::os::fd::RawFd;
use std::time::Duration;

use epoll::Epoll;
use request::{Request, Work};
pub use token::{Op, Token};
use uring::Uring;
pub use uring::{MEMLOCK_PER_CORE, explain, try_io_uring};

/// The interface of the kernel behind a ring. All rings of a process use the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Api {
    /// One system call for each batch.
    IoUring,
    /// One system call for each receive and each send, and threads for files.
    Epoll,
}

impl Api {
    /// Its name in INFO.
    pub fn name(self) -> &'static str {
        match self {
            Api::IoUring => "io_uring",
            Api::Epoll => "epoll",
        }
    }
}

/// A completion of an operation.
#[derive(Debug, Clone, Copy)]
pub struct Completion {
    /// The operation it belongs to.
    pub token: Token,
    /// The number of bytes, the new descriptor, or a negative `errno`.
    pub result: i32,
    /// Whether an accept or a receive continues. If not, it must be submitted again.
    pub more: bool,
    /// Where its data is: the ID of a buffer with io_uring, an offset with epoll.
    buffer: Option<u32>,
    buffer_more: bool,
}

/// How long [`ClientRing::enter`] waits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Wait {
    /// Does not wait: submits, runs deferred work and collects available completions.
    No,
    /// Waits for enough completions, or until a time limit.
    For {
        /// The number of completions to wait for; at least 1.
        wanted: usize,
        /// How long to wait for more than one completion, in microseconds. Only io_uring on Linux 6.12 or newer does.
        window: u32,
        /// The time limit.
        limit: Duration,
    },
}

enum Driver {
    Uring(Uring),
    Epoll(Epoll),
}

/// The ring and its receive buffers.
pub struct ClientRing {
    driver: Driver,
    /// Sends that finish when they are submitted.
    immediate_sends: Vec<Token>,
    /// Those of them that have been submitted. Any of them may still have a completion that was not taken.
    submitted_sends: Vec<Token>,
    /// Those for which all completions have been taken since.
    finished_sends: Vec<Token>,
}

impl ClientRing {
    /// Creates a ring that only the calling thread may use.
    ///
    /// # Errors
    /// A system error. [`explain`] describes those of io_uring.
    pub fn new(api: Api) -> io::Result<ClientRing> {
        let driver = match api {
            Api::IoUring => Driver::Uring(Uring::new()?),
            Api::Epoll => Driver::Epoll(Epoll::new()?),
        };
        let (immediate_sends, submitted_sends, finished_sends) = Default::default();
        Ok(ClientRing { driver, immediate_sends, submitted_sends, finished_sends })
    }

    /// Makes a wait poll the network card's queues for `microseconds` before it sleeps.
    ///
    /// # Errors
    /// The ring is no io_uring, or the kernel is older than 6.9 or built without busy polling.
    pub fn set_busy_poll(&mut self, microseconds: u32) -> io::Result<()> {
        match &self.driver {
            Driver::Uring(uring) => uring.set_busy_poll(microseconds),
            Driver::Epoll(_) => Err(io::ErrorKind::Unsupported.into()),
        }
    }

    /// The descriptor with which siblings wake this ring.
    pub fn fd(&self) -> RawFd {
        match &self.driver {
            Driver::Uring(uring) => uring.fd(),
            Driver::Epoll(epoll) => epoll.wake_fd(),
        }
    }

    #[inline(always)]
    fn push(&mut self, token: Token, fd: RawFd, work: Work) {
        match &mut self.driver {
            Driver::Uring(uring) => uring.push(Request { token, fd, work }),
            Driver::Epoll(epoll) => epoll.push(Request { token, fd, work }),
        }
    }

    /// Accepts connections on `listener` until it is shut down, which completes with `EINVAL`.
    pub fn accept(&mut self, token: Token, listener: RawFd) {
        self.push(token, listener, Work::Accept);
    }

    /// Receives data from `socket` until the connection ends. The socket must stay open until the last completion.
    pub fn recv(&mut self, token: Token, socket: RawFd) {
        self.push(token, socket, Work::Recv);
    }

    /// Cancels the receive operation of `token`, which then completes with `ECANCELED`.
    pub fn cancel_recv(&mut self, token: Token, socket: RawFd) {
        self.push(Token { op: Op::Cancel, ..token }, socket, Work::Cancel(token));
    }

    /// Sends `bytes`, at most 2 GiB in one operation. Normally it completes when the socket has taken some or all of
    /// them. With `at_once`, it finishes before the next enter returns, and [`ClientRing::next_sent`] reports it. It then
    /// has a completion only if bytes are left to send, so that a successful send does not end a wait.
    ///
    /// # Safety
    /// `bytes` must neither move nor change until the send has finished.
    pub unsafe fn send(&mut self, token: Token, socket: RawFd, bytes: &[u8], at_once: bool) {
        self.immediate_sends.extend(at_once.then_some(token));
        self.push(token, socket, Work::Send { bytes, at_once });
    }

    /// Like [`ClientRing::send`], for the buffers in `message`.
    ///
    /// # Safety
    /// `message`, its vector and the buffers must neither move nor change until the send has finished.
    pub unsafe fn send_pieces(&mut self, token: Token, socket: RawFd, message: &libc::msghdr, at_once: bool) {
        self.immediate_sends.extend(at_once.then_some(token));
        self.push(token, socket, Work::SendPieces { message, at_once });
    }

    /// The next finished send with `at_once`. It is reported only after [`ClientRing::next_completion`] has returned
    /// `None`. Process the completions first, because they show which of these sends were incomplete.
    pub fn next_sent(&mut self) -> Option<Token> {
        self.finished_sends.pop()
    }

    /// Syncs the data written to `file` so far (fdatasync). The descriptor must stay open until the completion: io_uring
    /// may look it up only when the fsync begins.
    pub fn sync(&mut self, token: Token, file: RawFd) {
        self.push(token, file, Work::Sync { with_metadata: false });
    }

    /// Syncs the data and all metadata of `file` (fsync); for directories.
    pub fn sync_all(&mut self, token: Token, file: RawFd) {
        self.push(token, file, Work::Sync { with_metadata: true });
    }

    /// Wakes up the core whose ring has the descriptor `peer`.
    pub fn wake(&mut self, peer: RawFd) {
        self.push(Token::of(Op::WakeSent, peer as u32), peer, Work::Wake);
    }

    /// Submits the queued operations and waits as requested.
    ///
    /// # Errors
    /// A system error. A timeout or a signal is not an error.
    pub fn enter(&mut self, wait: Wait) -> io::Result<()> {
        operation::take_queued()
            .into_iter()
            .for_each(|Request { token, fd, work }| self.push(token, fd, work));
        let (result, has_submitted_all) = match &mut self.driver {
            Driver::Uring(uring) => (uring.enter(wait), uring.has_submitted_all()),
            Driver::Epoll(epoll) => (epoll.enter(wait), true),
        };
        if has_submitted_all {
            self.submitted_sends.append(&mut self.immediate_sends);
        }
        result.or_else(|e| match e.raw_os_error() {
            Some(libc::ETIME | libc::EINTR | libc::EBUSY | libc::EAGAIN) => Ok(()),
            _ => Err(e),
        })
    }

    /// The next completion. Completions of task operations are passed to their tasks.
    pub fn next_completion(&mut self) -> Option<Completion> {
        loop {
            let next = match &mut self.driver {
                Driver::Uring(uring) => uring.next_completion(),
                Driver::Epoll(epoll) => epoll.next_completion(),
            };
            let Some(completion) = next else {
                self.finished_sends.append(&mut self.submitted_sends);
                return None;
            };
            match (completion.token.op, -completion.result) {
                (Op::Operation, _) => operation::complete(completion.token.index, completion.result),
                // The sibling counts as woken, so nobody else would try.
                (Op::WakeSent, libc::ENOMEM | libc::EOVERFLOW) => self.wake(completion.token.index as RawFd),
                _ => return Some(completion),
            }
        }
    }

    /// The data of a receive; empty for other operations.
    #[inline]
    pub fn bytes(&self, completion: &Completion) -> &[u8] {
        match (&self.driver, completion.buffer, completion.result) {
            (Driver::Uring(uring), Some(id), len @ 1..) => uring.buffers.bytes(id as u16, len as usize),
            (Driver::Epoll(epoll), Some(at), len @ 1..) => epoll.received.bytes(at as usize, len as usize),
            _ => &[],
        }
    }

    /// Releases the buffer space of a completion. Call it once for each completion, in order.
    #[inline]
    pub fn release(&mut self, completion: &Completion) {
        let Completion { buffer: Some(id), result, buffer_more, .. } = *completion else { return };
        match &mut self.driver {
            Driver::Uring(uring) => uring.buffers.release(id as u16, result.max(0) as usize, buffer_more),
            Driver::Epoll(epoll) => epoll.received.release(),
        }
    }
}
