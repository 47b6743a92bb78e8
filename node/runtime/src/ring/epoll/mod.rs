//! The client ring on epoll.
//!
//! Entering makes the system calls that an io_uring would make in the kernel: it sends what was queued, waits until
//! descriptors are ready, and receives from each of them once. Events are level-triggered, so a socket that has more
//! comes up again after the others. A descriptor is registered only while an operation waits for it, so it can be closed or
//! given to another core after its last completion.
//!
//! - `sockets`: the calls that do not wait, and the buffer for what they receive.
//! - `files`: the threads for calls that wait for the disk.

mod files;
mod sockets;

use std::collections::{HashMap, VecDeque};
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::time::Duration;
use std::{io, mem, ptr};

use foldhash::fast::FixedState;
use smallvec::SmallVec;

use super::{Completion, Request, Token, Wait, Work};
use crate::executor;
use files::FileWorkers;
use sockets::{Received, has_ended_after_attempt};

/// Descriptors that one wait reports at most. They share the receive buffer.
const EVENTS: usize = 64;

/// `epoll_wait` counts milliseconds. Shorter waits than this one must be exact.
const SHORT_WAIT: Duration = Duration::from_millis(2);

/// The operations that wait for one descriptor.
type Waiting = SmallVec<Request, 1>;

/// An epoll instance, with the operations in progress.
pub struct Epoll {
    epoll: OwnedFd,
    /// An event descriptor, which siblings and the workers signal.
    wake: OwnedFd,
    queued: Vec<Request>,
    waiting: HashMap<RawFd, Waiting, FixedState>,
    completions: VecDeque<Completion>,
    pub received: Received,
    workers: FileWorkers,
}

impl Completion {
    /// The completion with which an operation ends.
    fn last(token: Token, result: i32) -> Completion {
        Completion { token, result, more: false, buffer: None, buffer_more: false }
    }
}

/// The result of a system call in the form of a completion.
fn result_of(returned: isize) -> i32 {
    if returned < 0 {
        -io::Error::last_os_error().raw_os_error().unwrap_or(libc::EIO)
    } else {
        returned as i32
    }
}

fn checked(returned: i32) -> io::Result<i32> {
    if returned < 0 { Err(io::Error::last_os_error()) } else { Ok(returned) }
}

/// The events that `requests` wait for.
fn interest(requests: &[Request]) -> u32 {
    let events = |request: &Request| match request.work {
        Work::Send { .. } | Work::SendPieces { .. } | Work::Poll(libc::POLLOUT) => libc::EPOLLOUT,
        _ => libc::EPOLLIN,
    };
    requests.iter().fold(0, |all, request| all | events(request) as u32)
}

/// Changes the events that are reported for `fd`; 0 means that it is not registered.
fn register(epoll: &OwnedFd, fd: RawFd, before: u32, events: u32) -> io::Result<()> {
    let change = match (before, events) {
        _ if before == events => return Ok(()),
        (0, _) => libc::EPOLL_CTL_ADD,
        (_, 0) => libc::EPOLL_CTL_DEL,
        _ => libc::EPOLL_CTL_MOD,
    };
    let mut event = libc::epoll_event { events, u64: fd as u64 };
    // SAFETY: the event lives as long as the call.
    checked(unsafe { libc::epoll_ctl(epoll.as_raw_fd(), change, fd, &mut event) }).map(drop)
}

impl Epoll {
    pub fn new() -> io::Result<Epoll> {
        // SAFETY: takes no pointers. The result is a new descriptor that has no other owner.
        let epoll = unsafe { OwnedFd::from_raw_fd(checked(libc::epoll_create1(libc::EPOLL_CLOEXEC))?) };
        let wake = executor::event_fd()?;
        register(&epoll, wake.as_raw_fd(), 0, libc::EPOLLIN as u32)?;
        let (queued, waiting, completions, received) = Default::default();
        let workers = FileWorkers::new(wake.try_clone()?);
        Ok(Epoll { epoll, wake, queued, waiting, completions, received, workers })
    }

    pub fn wake_fd(&self) -> RawFd {
        self.wake.as_raw_fd()
    }

    pub fn push(&mut self, request: Request) {
        self.queued.push(request);
    }

    pub fn next_completion(&mut self) -> Option<Completion> {
        self.completions.pop_front()
    }

    pub fn enter(&mut self, wait: Wait) -> io::Result<()> {
        let mut queued = mem::take(&mut self.queued);
        queued.drain(..).for_each(|request| self.submit(request));
        self.queued = queued;
        let limit = match wait {
            Wait::For { limit, .. } if self.completions.is_empty() => limit,
            _ => Duration::ZERO,
        };
        let mut events = [libc::epoll_event { events: 0, u64: 0 }; EVENTS];
        let count = self.wait(&mut events, limit)?;
        for (done, event) in events[..count].iter().enumerate() {
            match event.u64 as RawFd {
                fd if fd == self.wake.as_raw_fd() => self.woken(),
                fd => {
                    self.received.share_among(count - done);
                    self.ready(fd, event.events);
                }
            }
        }
        Ok(())
    }

    /// Uses `ppoll` for short waits, because `epoll_pwait2` is missing in older kernels and seccomp profiles.
    fn wait(&self, events: &mut [libc::epoll_event; EVENTS], limit: Duration) -> io::Result<usize> {
        let fd = self.epoll.as_raw_fd();
        let mut milliseconds = i32::try_from(limit.as_nanos().div_ceil(1_000_000)).unwrap_or(i32::MAX);
        if !limit.is_zero() && limit < SHORT_WAIT {
            let mut readable = libc::pollfd { fd, events: libc::POLLIN, revents: 0 };
            let time = libc::timespec { tv_sec: 0, tv_nsec: limit.subsec_nanos().into() };
            // SAFETY: the pointers are to live values, and the signal mask may be null.
            if checked(unsafe { libc::ppoll(&mut readable, 1, &time, ptr::null()) })? == 0 {
                return Ok(0);
            }
            milliseconds = 0;
        }
        // SAFETY: the array has room for `EVENTS` events.
        Ok(checked(unsafe { libc::epoll_wait(fd, events.as_mut_ptr(), EVENTS as i32, milliseconds) })?
            as usize)
    }

    fn submit(&mut self, request: Request) {
        match request.work {
            Work::Wake => executor::signal(request.fd),
            Work::Read { .. } | Work::Write { .. } | Work::Sync { .. } => {
                self.completions.extend(self.workers.begin(request));
            }
            Work::Cancel(token) => self.end_some(request.fd, |waiting, _, completions| {
                let is_it = waiting.token == token;
                completions.extend(is_it.then(|| Completion::last(token, -libc::ECANCELED)));
                is_it
            }),
            Work::Send { .. } | Work::SendPieces { .. } => {
                if !has_ended_after_attempt(&request, false, &mut self.received, &mut self.completions) {
                    self.watch(request);
                }
            }
            Work::Accept => {
                sockets::prepare_listener(request.fd);
                self.watch(request);
            }
            Work::Recv | Work::Poll(_) | Work::TakeSignal(_) => self.watch(request),
        }
    }

    /// Lets `request` wait for its descriptor.
    fn watch(&mut self, request: Request) {
        let before = self.waiting.get(&request.fd).map_or(0, |waiting| interest(waiting));
        match register(&self.epoll, request.fd, before, before | interest(&[request])) {
            Ok(()) => self.waiting.entry(request.fd).or_default().push(request),
            Err(e) => {
                let result = -e.raw_os_error().unwrap_or(libc::EIO);
                self.completions.push_back(Completion::last(request.token, result));
            }
        }
    }

    fn woken(&mut self) {
        let mut count = [0u8; 8];
        // SAFETY: the buffer is as long as it is said to be. The call does not wait, since nobody else reads this
        // descriptor.
        unsafe { libc::read(self.wake.as_raw_fd(), count.as_mut_ptr().cast(), count.len()) };
        self.completions.extend(self.workers.finished());
    }

    /// Continues the operations that have waited for `events` of `fd`.
    fn ready(&mut self, fd: RawFd, events: u32) {
        let is_broken = events & (libc::EPOLLHUP | libc::EPOLLERR) as u32 != 0;
        self.end_some(fd, |request, received, completions| {
            (is_broken || events & interest(&[*request]) != 0)
                && has_ended_after_attempt(request, is_broken, received, completions)
        });
    }

    /// Removes the operations on `fd` that `ends` has ended.
    fn end_some(
        &mut self,
        fd: RawFd,
        mut ends: impl FnMut(&Request, &mut Received, &mut VecDeque<Completion>) -> bool,
    ) {
        let Some(waiting) = self.waiting.get_mut(&fd) else { return };
        let before = interest(waiting);
        waiting.retain(|request| !ends(request, &mut self.received, &mut self.completions));
        register(&self.epoll, fd, before, interest(waiting))
            .expect("a descriptor stays open while operations wait for it");
        if waiting.is_empty() {
            self.waiting.remove(&fd);
        }
    }
}
