//! The system calls of the epoll ring that do not wait, and the buffer for what they receive.

use std::collections::VecDeque;
use std::os::fd::{BorrowedFd, RawFd};
use std::{ptr, slice};

use base::probe;
use socket2::SockRef;

use super::result_of;
use crate::ring::{Completion, Request, Work};

/// The size of the receive buffer, and the most that one socket gets of it. Both are as with io_uring.
const BUFFER: (usize, usize) = (512 * 1024, 128 * 1024);

/// Connections that a listener gives before other descriptors have their turn.
const ACCEPTS: usize = 64;

/// The buffer that the receives of one wait fill, one behind the other.
pub struct Received {
    buffer: Box<[u8]>,
    most: usize,
    used: usize,
    /// Completions whose data is still needed.
    unreleased: usize,
    /// The most that the next receive may take.
    share: usize,
}

impl Default for Received {
    fn default() -> Received {
        let (size, most) = probe::limit(BUFFER, (4096, 2048));
        Received { buffer: vec![0; size].into(), most, used: 0, unreleased: 0, share: 0 }
    }
}

impl Received {
    /// Leaves room for each of `sockets`, so that those that send much cannot keep the others waiting.
    pub(super) fn share_among(&mut self, sockets: usize) {
        self.share = self.most.min((self.buffer.len() - self.used) / sockets);
    }

    pub fn bytes(&self, at: usize, len: usize) -> &[u8] {
        &self.buffer[at..at + len]
    }

    pub fn release(&mut self) {
        self.unreleased -= 1;
        if self.unreleased == 0 {
            self.used = 0;
        }
    }

    fn receive(&mut self, request: &Request) -> Completion {
        let (at, len) = (self.used, self.share.min(self.buffer.len() - self.used));
        let room = &mut self.buffer[at..at + len];
        let result = match len {
            // Receiving nothing would look like the end of the connection.
            0 => -libc::EAGAIN,
            // SAFETY: the pointer and the length are those of a live slice.
            _ => result_of(unsafe {
                libc::recv(request.fd, room.as_mut_ptr().cast(), len, libc::MSG_DONTWAIT)
            }),
        };
        if result <= 0 {
            return Completion::last(request.token, result);
        }
        self.used += result as usize;
        self.unreleased += 1;
        Completion { more: true, buffer: Some(at as u32), ..Completion::last(request.token, result) }
    }
}

/// Unlike the other calls, `accept` has no flag that keeps it from waiting.
pub fn prepare_listener(listener: RawFd) {
    // SAFETY: the descriptor of an operation is open until its last completion.
    let listener = unsafe { BorrowedFd::borrow_raw(listener) };
    SockRef::from(&listener).set_nonblocking(true).expect("an open descriptor takes flags");
}

/// Does what `request` can do without waiting. `is_broken`: epoll has reported an error or a hang-up of its descriptor.
pub fn has_ended_after_attempt(
    request: &Request,
    is_broken: bool,
    received: &mut Received,
    completions: &mut VecDeque<Completion>,
) -> bool {
    let Request { token, fd, work } = *request;
    let completion = match work {
        Work::Accept => return accept(request, is_broken, completions),
        Work::Recv => received.receive(request),
        Work::Send { at_once, .. } | Work::SendPieces { at_once, .. } => {
            let (result, len) = send(request);
            if at_once {
                completions.extend((result != len as i32).then(|| Completion::last(token, result)));
                return true;
            }
            Completion::last(token, result)
        }
        Work::TakeSignal(to) => {
            // SAFETY: the memory of a `Request` lives until its completion. Nobody else reads this descriptor.
            let read = unsafe { libc::read(fd, to.cast(), to.len()) };
            Completion::last(token, result_of(read))
        }
        Work::Poll(events) => Completion::last(token, events.into()),
        _ => unreachable!("other work does not wait for a descriptor"),
    };
    if completion.result == -libc::EAGAIN {
        return false;
    }
    completions.push_back(completion);
    !completion.more
}

/// Returns the result, and the length of what was to be sent.
fn send(request: &Request) -> (i32, usize) {
    let (fd, flags) = (request.fd, libc::MSG_NOSIGNAL | libc::MSG_DONTWAIT);
    // SAFETY: the memory of a `Request` lives until its completion.
    unsafe {
        match request.work {
            Work::Send { bytes, .. } => {
                (result_of(libc::send(fd, bytes.cast(), bytes.len(), flags)), bytes.len())
            }
            Work::SendPieces { message, .. } => {
                let pieces = slice::from_raw_parts((*message).msg_iov, (*message).msg_iovlen as _);
                (result_of(libc::sendmsg(fd, message, flags)), pieces.iter().map(|piece| piece.iov_len).sum())
            }
            _ => unreachable!("it is a send"),
        }
    }
}

fn accept(request: &Request, is_broken: bool, completions: &mut VecDeque<Completion>) -> bool {
    for _ in 0..ACCEPTS {
        // SAFETY: the pointers for the peer's address may be null.
        let socket =
            unsafe { libc::accept4(request.fd, ptr::null_mut(), ptr::null_mut(), libc::SOCK_CLOEXEC) };
        let result = match result_of(socket as isize) {
            // A Unix socket that was shut down tells that only to a call that would wait.
            error if error == -libc::EAGAIN && is_broken => -libc::EINVAL,
            error if error == -libc::EAGAIN => break,
            result => result,
        };
        completions.push_back(Completion { more: result >= 0, ..Completion::last(request.token, result) });
        if result < 0 {
            return true;
        }
    }
    false
}
