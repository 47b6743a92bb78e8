//! A short queue of buffers between a core and the thread that accesses a file for it.
//!
//! Full buffers go one way, and empty ones come back. Either thread may free them, so they count for no core.

use std::collections::VecDeque;
use std::future::{Future, poll_fn};
use std::io;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::Duration;

use crate::allocator::uncounted;

/// The most full buffers that wait.
const DEPTH: usize = 2;

/// Who uses a pipe.
#[derive(Clone, Copy)]
pub(super) enum End {
    Core,
    Disk,
}

#[derive(Default)]
pub(super) struct Pipe(Mutex<State>);

#[derive(Default)]
struct State {
    full: VecDeque<Vec<u8>>,
    empty: Vec<Vec<u8>>,
    /// No more buffers come.
    is_closed: bool,
    /// The other thread is done with the file.
    is_finished: bool,
    /// The `errno` that has ended the transfer.
    error: Option<i32>,
    /// Who waits at each [`End`].
    wakers: [Option<Waker>; 2],
}

impl State {
    fn check(&self) -> io::Result<()> {
        self.error.map_or(Ok(()), |errno| Err(io::Error::from_raw_os_error(errno)))
    }

    /// Wakes up the other end. Under the lock, so that no task is woken up after it has ended.
    fn notify(&mut self, from: End) {
        if let Some(waker) = self.wakers[1 - from as usize].take() {
            waker.wake();
        }
    }
}

impl Pipe {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes a change that the other end may be waiting for.
    fn change(&self, from: End, change: impl FnOnce(&mut State)) {
        uncounted(|| {
            let mut state = self.state();
            change(&mut state);
            state.notify(from);
        });
    }

    /// Waits until `test` has a result, or the transfer has failed.
    async fn until<T>(&self, end: End, mut test: impl FnMut(&mut State) -> Option<T>) -> io::Result<T> {
        poll_fn(|context| {
            let mut state = self.state();
            let result = state.check().map(|()| test(&mut state)).transpose();
            state.wakers[end as usize] = result.is_none().then(|| context.waker().clone());
            result.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    /// Waits until a buffer may be pushed. Returns an empty one.
    pub async fn room(&self, end: End) -> io::Result<Vec<u8>> {
        self.until(end, |state| (state.full.len() < DEPTH).then(|| state.empty.pop().unwrap_or_default()))
            .await
    }

    pub fn push(&self, end: End, buffer: Vec<u8>) {
        self.change(end, |state| state.full.push_back(buffer));
    }

    /// The next full buffer; `None` after the last.
    pub async fn pop(&self, end: End) -> io::Result<Option<Vec<u8>>> {
        let buffer = self
            .until(end, |state| (state.is_closed || !state.full.is_empty()).then(|| state.full.pop_front()));
        buffer.await.inspect(|_| self.change(end, |_| ()))
    }

    /// Returns a buffer whose content was used.
    pub fn recycle(&self, mut buffer: Vec<u8>) {
        buffer.clear();
        if buffer.capacity() > 0 {
            uncounted(|| self.state().empty.push(buffer));
        }
    }

    /// The core has pushed its last buffer, and waits until the file is complete.
    pub async fn close(&self) -> io::Result<()> {
        self.change(End::Core, |state| state.is_closed = true);
        self.until(End::Core, |state| state.is_finished.then_some(())).await
    }

    /// The core no longer wants the file.
    pub fn abandon(&self) {
        self.state().wakers[End::Core as usize] = None;
        self.change(End::Core, |state| state.error = Some(libc::ECANCELED));
    }

    /// The other thread is done with the file.
    pub fn finish(&self, result: io::Result<()>) {
        self.change(End::Disk, |state| {
            (state.is_closed, state.is_finished, state.wakers[End::Disk as usize]) = (true, true, None);
            state.error = result.err().map(|e| e.raw_os_error().unwrap_or(libc::EIO));
        });
    }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// Blocks the calling thread until `work` is done. That may wait for a [`Writer`](super::Writer) or a
/// [`Reader`](super::Reader), but not for the event loop. Its timers are late by up to a second.
pub fn block_on<T>(work: impl Future<Output = T>) -> T {
    let (waker, mut work) = (Waker::from(Arc::new(Unpark(thread::current()))), pin!(work));
    loop {
        if let Poll::Ready(result) = work.as_mut().poll(&mut Context::from_waker(&waker)) {
            return result;
        }
        thread::park_timeout(Duration::from_secs(1));
    }
}
