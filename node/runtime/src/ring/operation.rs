//! Asynchronous operations for the tasks of a core: on files, and waiting until a socket is ready.
//!
//! Any code on the core's thread can start an operation. It is submitted when the core enters its client ring. An
//! operation owns its buffer and its file until the kernel has finished with them, even if the task stops waiting for
//! it.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::future::Future;
use std::io;
use std::mem::ManuallyDrop;
use std::os::fd::{AsRawFd, OwnedFd};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use super::{Op, Request, Token, Work};

thread_local! {
    /// Never dropped, because the kernel may use the buffers after the thread has ended.
    static OPERATIONS: ManuallyDrop<Operations> = ManuallyDrop::default();
}

/// The operations of this thread.
#[derive(Default)]
struct Operations {
    /// Not submitted yet.
    queued: RefCell<Vec<Request>>,
    pending: RefCell<HashMap<u32, PendingOperation>>,
    last_id: Cell<u32>,
}

/// Resources that the kernel may still use.
struct PendingOperation {
    buffer: Vec<u8>,
    /// Keeps the descriptor open, so that its number is not reused before the kernel has taken the operation.
    file: Rc<OwnedFd>,
    state: State,
}

enum State {
    Waited(Option<Waker>),
    Done(i32),
    /// No task waits for it any more.
    Abandoned,
}

/// An operation in progress. Its output is the kernel's result and the buffer. Dropping it early cancels it.
#[must_use]
struct Operation {
    id: u32,
}

/// Waits until `file` is readable or closed by the peer.
///
/// # Errors
/// A system error.
pub async fn readable(file: &Rc<OwnedFd>) -> io::Result<()> {
    poll(file, libc::POLLIN).await
}

/// Waits until `file` is writable or closed by the peer.
///
/// # Errors
/// A system error.
pub async fn writable(file: &Rc<OwnedFd>) -> io::Result<()> {
    poll(file, libc::POLLOUT).await
}

async fn poll(file: &Rc<OwnedFd>, events: libc::c_short) -> io::Result<()> {
    Operation::begin(file, Vec::new(), |_| Work::Poll(events)).await.0.map(drop)
}

/// Waits until an event descriptor was signalled, and resets it. Only one task may do that.
///
/// # Errors
/// A system error.
pub async fn signalled(event_fd: &Rc<OwnedFd>) -> io::Result<()> {
    Operation::begin(event_fd, vec![0; size_of::<u64>()], |count| Work::TakeSignal(count)).await.0.map(drop)
}

/// Reads at most `len` bytes at offset `at`.
///
/// # Errors
/// An I/O error.
pub async fn read(file: &Rc<OwnedFd>, len: usize, at: u64) -> io::Result<Vec<u8>> {
    let (read, mut buffer) = Operation::begin(file, vec![0; len], |buffer| Work::Read { buffer, at }).await;
    buffer.truncate(read?);
    Ok(buffer)
}

/// Writes `bytes` at offset `at`. Returns the number of bytes written, and the whole buffer.
///
/// # Errors
/// An I/O error.
pub async fn write(file: &Rc<OwnedFd>, bytes: Vec<u8>, at: u64) -> (io::Result<usize>, Vec<u8>) {
    let len = bytes.len().min(i32::MAX as usize);
    Operation::begin(file, bytes, |bytes| Work::Write { bytes: &bytes[..len], at }).await
}

/// Waits until the data written to `file` is on disk (fdatasync).
///
/// # Errors
/// An I/O error.
pub async fn sync(file: &Rc<OwnedFd>) -> io::Result<()> {
    Operation::begin(file, Vec::new(), |_| Work::Sync { with_metadata: false }).await.0.map(drop)
}

impl Operation {
    /// Queues an operation. `work` describes it from the buffer, whose data does not move afterwards.
    fn begin(file: &Rc<OwnedFd>, mut buffer: Vec<u8>, work: impl FnOnce(&mut [u8]) -> Work) -> Operation {
        let work = work(&mut buffer);
        OPERATIONS.with(|operations| {
            let mut under_way = operations.pending.borrow_mut();
            let mut id = operations.last_id.get().wrapping_add(1);
            while under_way.contains_key(&id) {
                id = id.wrapping_add(1);
            }
            operations.last_id.set(id);
            under_way.insert(id, PendingOperation { buffer, file: file.clone(), state: State::Waited(None) });
            let token = Token::of(Op::Operation, id);
            operations.queued.borrow_mut().push(Request { token, fd: file.as_raw_fd(), work });
            Operation { id }
        })
    }
}

impl Future for Operation {
    type Output = (io::Result<usize>, Vec<u8>);

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        OPERATIONS.with(|operations| {
            let mut under_way = operations.pending.borrow_mut();
            let own =
                under_way.get_mut(&self.id).expect("it is polled until it is done, and kept until then");
            let State::Done(result) = own.state else {
                own.state = State::Waited(Some(context.waker().clone()));
                return Poll::Pending;
            };
            let buffer = under_way.remove(&self.id).map(|done| done.buffer).unwrap_or_default();
            Poll::Ready((usize::try_from(result).map_err(|_| io::Error::from_raw_os_error(-result)), buffer))
        })
    }
}

impl Drop for Operation {
    fn drop(&mut self) {
        OPERATIONS.with(|operations| {
            let mut under_way = operations.pending.borrow_mut();
            match under_way.get_mut(&self.id) {
                Some(own) if matches!(own.state, State::Waited(_)) => {
                    own.state = State::Abandoned;
                    let (fd, work) = (own.file.as_raw_fd(), Work::Cancel(Token::of(Op::Operation, self.id)));
                    operations.queued.borrow_mut().push(Request {
                        token: Token::of(Op::Cancel, self.id),
                        fd,
                        work,
                    });
                }
                _ => drop(under_way.remove(&self.id)),
            }
        });
    }
}

/// Takes the operations that tasks of this thread have queued since the last call.
pub(super) fn take_queued() -> Vec<Request> {
    OPERATIONS.with(|operations| operations.queued.take())
}

/// Handles the completion of operation `id` and wakes up the waiting task.
pub(super) fn complete(id: u32, result: i32) {
    let waker = OPERATIONS.with(|operations| {
        let mut under_way = operations.pending.borrow_mut();
        let own = under_way.get_mut(&id)?;
        match std::mem::replace(&mut own.state, State::Done(result)) {
            State::Waited(waker) => waker,
            _ => {
                under_way.remove(&id);
                None
            }
        }
    });
    if let Some(waker) = waker {
        waker.wake();
    }
}
