//! The client ring: the io_uring with which a core serves its clients.
//!
//! Each core has one ring and enters it once per batch: the replies of a batch are queued, and a single system call
//! sends them, waits for new events and runs the kernel's deferred work. Accepts and receives are multishot
//! operations, which are submitted only once. Received data arrives in shared buffers (`buffers`). The ring must be
//! created on the thread that uses it, as required by `SINGLE_ISSUER | DEFER_TASKRUN`. Tasks use the same ring for
//! their operations (`operation`).
//!
//! The core must wait in the ring itself. If the ring signals an event descriptor instead, Linux 6.18 does that from
//! an RCU callback, about 15 ms late.
//!
//! Order of calls: [`ClientRing::enter`], then [`ClientRing::next_completion`] until `None`, then
//! [`ClientRing::next_sent`] until `None`. Call [`ClientRing::release`] for each completion with data. New operations may
//! be queued at any point.

mod buffers;
pub mod operation;
mod setup_errors;
mod token;

use std::io;
use std::os::fd::{AsRawFd, RawFd};
use std::time::Duration;

use base::probe::{self, Mark};
use io_uring::types::{Fd, FsyncFlags, SubmitArgs, Timespec};
use io_uring::{EnterFlags, IoUring, cqueue, opcode, squeue};

use buffers::{Buffers, GROUP};
pub use setup_errors::{MEMLOCK_PER_CORE, explain, retry_enomem};
pub use token::{Op, Token};

/// The size of the submission queue: how many operations can be queued without a system call.
const SUBMISSIONS: u32 = 512;
/// The size of the completion queue. Further completions wait in the kernel; see [`ClientRing::fetch_overflow`].
const COMPLETIONS: u32 = 4096;

/// A normal send waits until all bytes are sent. With `at_once`, it sends only what the socket buffer can take.
fn send_flags(at_once: bool) -> libc::c_int {
    libc::MSG_NOSIGNAL | libc::MSG_WAITALL | if at_once { libc::MSG_DONTWAIT } else { 0 }
}

/// A completion of an operation.
#[derive(Debug, Clone, Copy)]
pub struct Completion {
    /// The operation it belongs to.
    pub token: Token,
    /// The number of bytes, the new descriptor, or a negative `errno`.
    pub result: i32,
    /// Whether a multishot operation continues. If not, it must be submitted again.
    pub more: bool,
    buffer: Option<u16>,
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
        /// How long to wait for more than one completion, in microseconds.
        window: u32,
        /// The time limit.
        limit: Duration,
    },
}

/// The ring and its receive buffers.
pub struct ClientRing {
    // Must be dropped before `buffers`, because the kernel may write to them until then.
    ring: IoUring,
    buffers: Buffers,
    /// Sends that finish when they are submitted.
    immediate_sends: Vec<Token>,
    /// Those of them that have been submitted. Any of them may still have a completion that was not taken.
    submitted_sends: Vec<Token>,
    /// Those for which all completions have been taken since.
    finished_sends: Vec<Token>,
    /// Whether the kernel can wait for several completions for a while, and then for one (Linux 6.12).
    has_min_timeout: bool,
    /// The flags for every wait.
    wait_flags: u32,
}

impl ClientRing {
    /// Creates a ring for the calling thread.
    ///
    /// # Errors
    /// An error of `io_uring_setup` or of a registration: `ENOMEM` if the memlock limit is too low, `EPERM` or
    /// `ENOSYS` if io_uring is not allowed, `EINVAL` on kernels before 6.1.
    pub fn new() -> io::Result<ClientRing> {
        let ring: IoUring = IoUring::builder()
            .setup_single_issuer()
            .setup_defer_taskrun()
            .setup_coop_taskrun()
            .setup_taskrun_flag()
            .setup_submit_all()
            .setup_cqsize(COMPLETIONS)
            .build(SUBMISSIONS)?;
        let buffers = Buffers::register(&ring)?;
        let gathers = ring.params().is_feature_min_timeout();
        let mut wait_flags = EnterFlags::GETEVENTS | EnterFlags::EXT_ARG;
        // Do not count an idle core as waiting for I/O, because the CPU frequency would stay high (Linux 6.15).
        wait_flags.set(EnterFlags::NO_IOWAIT, ring.params().is_feature_no_iowait());
        Ok(ClientRing {
            ring,
            buffers,
            immediate_sends: Vec::new(),
            submitted_sends: Vec::new(),
            finished_sends: Vec::new(),
            has_min_timeout: gathers,
            wait_flags: wait_flags.bits(),
        })
    }

    /// The ring's descriptor, to which siblings send wake-up messages.
    pub fn fd(&self) -> RawFd {
        self.ring.as_raw_fd()
    }

    fn push(&mut self, entry: &squeue::Entry) {
        // SAFETY: the memory of each entry lives until its completion; each caller explains why.
        while unsafe { self.ring.submission().push(entry) }.is_err() {
            // The queue is full, so submit it. An error will show up in the next `enter`.
            let _ = self.ring.submit();
        }
    }

    /// Accepts connections on `listener` until cancelled.
    pub fn accept(&mut self, token: Token, listener: RawFd) {
        // No memory is passed: the peer's address is read from the connection later.
        let entry = opcode::AcceptMulti::new(Fd(listener)).flags(libc::SOCK_CLOEXEC).build();
        self.push(&entry.user_data(token.pack()));
    }

    /// Receives data from `socket` until the connection ends.
    pub fn recv(&mut self, token: Token, socket: RawFd) {
        // No memory is passed: the kernel writes to the ring's own buffers.
        self.push(&opcode::RecvMulti::new(Fd(socket), GROUP).build().user_data(token.pack()));
    }

    /// Cancels the receive operation of `token`, which then completes with `ECANCELED`.
    pub fn cancel_recv(&mut self, token: Token) {
        let own = Token { op: Op::Cancel, ..token };
        self.push(&opcode::AsyncCancel::new(token.pack()).build().user_data(own.pack()));
    }

    /// Sends `bytes`, at most 2 GiB in one operation. For `at_once` see [`ClientRing::push_send`].
    ///
    /// # Safety
    /// `bytes` must neither move nor change until the send has finished.
    pub unsafe fn send(&mut self, token: Token, socket: RawFd, bytes: &[u8], at_once: bool) {
        let send = opcode::Send::new(Fd(socket), bytes.as_ptr(), bytes.len() as u32);
        self.push_send(token, send.flags(send_flags(at_once)).build(), at_once);
    }

    /// Sends the buffers in `message`. For `at_once` see [`ClientRing::push_send`].
    ///
    /// # Safety
    /// `message`, its vector and the buffers must neither move nor change until the send has finished.
    pub unsafe fn send_pieces(&mut self, token: Token, socket: RawFd, message: &libc::msghdr, at_once: bool) {
        let send = opcode::SendMsg::new(Fd(socket), message);
        self.push_send(token, send.flags(send_flags(at_once) as u32).build(), at_once);
    }

    /// Queues a send. Normally it completes when the socket has taken all bytes. With `at_once`, it finishes before
    /// the next enter returns, and [`ClientRing::next_sent`] reports it. It then has a completion only if bytes are
    /// left to send, so that a successful send does not end a wait.
    fn push_send(&mut self, token: Token, entry: squeue::Entry, at_once: bool) {
        let entry = entry.user_data(token.pack());
        if at_once {
            self.immediate_sends.push(token);
            self.push(&entry.flags(squeue::Flags::SKIP_SUCCESS));
        } else {
            self.push(&entry);
        }
    }

    /// The next finished send with `at_once`. It is reported only after [`ClientRing::next_completion`] has returned
    /// `None`. Process the completions first, because they show which of these sends were incomplete.
    pub fn next_sent(&mut self) -> Option<Token> {
        self.finished_sends.pop()
    }

    /// Syncs the data written to `file` so far (fdatasync). The descriptor must stay open until the next enter.
    pub fn sync(&mut self, token: Token, file: RawFd) {
        self.push_sync(token, file, FsyncFlags::DATASYNC);
    }

    /// Syncs the data and all metadata of `file` (fsync); for directories.
    pub fn sync_all(&mut self, token: Token, file: RawFd) {
        self.push_sync(token, file, FsyncFlags::empty());
    }

    fn push_sync(&mut self, token: Token, file: RawFd, flags: FsyncFlags) {
        // No memory is passed. The kernel holds its own reference to the file after submission.
        let entry = opcode::Fsync::new(Fd(file)).flags(flags).build();
        self.push(&entry.user_data(token.pack()));
    }

    /// Wakes up the core with the ring `peer`.
    pub fn wake(&mut self, peer: RawFd) {
        let there = Token::of(Op::Wake, 0).pack();
        let here = Token::of(Op::WakeSent, peer as u32).pack();
        let entry = opcode::MsgRingData::new(Fd(peer), 0, there, None).build();
        self.push(&entry.flags(squeue::Flags::SKIP_SUCCESS).user_data(here));
    }

    /// Submits the queued operations, runs deferred work and waits as requested.
    ///
    /// From Linux 6.13 on, a call may leave deferred work undone (`IO_LOCAL_TW_DEFAULT_MAX` in `io_uring/tw.h`). The
    /// next one continues with it and does not sleep before that, as long as every call has `GETEVENTS`.
    ///
    /// # Errors
    /// An error of `io_uring_enter`. A timeout or a signal is not an error.
    pub fn enter(&mut self, wait: Wait) -> io::Result<()> {
        operation::take_queued().iter().for_each(|entry| self.push(entry));
        let queued = self.ring.submission().len() as u32;
        let result = match wait {
            // SAFETY: no argument is passed, and `queued` entries are in the queue.
            Wait::No => unsafe {
                self.ring.submitter().enter::<libc::sigset_t>(queued, 0, EnterFlags::GETEVENTS.bits(), None)
            },
            Wait::For { wanted, window, limit } => {
                let (limit, args) = (Timespec::from(limit), SubmitArgs::new());
                let mut args = args.timespec(&limit);
                let mut least = 1;
                if wanted > 1 && self.has_min_timeout {
                    // Linux 6.12 would spin for ever on a full queue if it had to wait for more than that holds.
                    (args, least) = (args.min_wait_usec(window), wanted.min(COMPLETIONS as usize) as u32);
                }
                // SAFETY: `args` is what EXT_ARG announces, and lives as long as the call; `queued` is as above.
                unsafe { self.ring.submitter().enter(queued, least, self.wait_flags, Some(&args)) }
            }
        };
        // Entries that the kernel has not taken yet are not sent.
        if self.ring.submission().is_empty() {
            self.submitted_sends.append(&mut self.immediate_sends);
        }
        match result {
            Ok(_) => Ok(()),
            Err(e) => match e.raw_os_error() {
                Some(libc::ETIME | libc::EINTR | libc::EBUSY | libc::EAGAIN) => Ok(()),
                _ => Err(e),
            },
        }
    }

    /// The next completion. Completions of task operations are passed to their tasks.
    pub fn next_completion(&mut self) -> Option<Completion> {
        loop {
            let Some(entry) = self.ring.completion().next() else {
                if self.fetch_overflow() {
                    continue;
                }
                self.finished_sends.append(&mut self.submitted_sends);
                return None;
            };
            let flags = entry.flags();
            let token = Token::unpack(entry.user_data()).expect("the kernel returns what was packed");
            if token.op == Op::Operation {
                operation::complete(token.index, entry.result());
                continue;
            }
            if token.op == Op::WakeSent && matches!(-entry.result(), libc::ENOMEM | libc::EOVERFLOW) {
                // The sibling counts as woken, so nobody else would try.
                self.wake(token.index as RawFd);
            }
            return Some(Completion {
                token,
                result: entry.result(),
                more: cqueue::more(flags),
                buffer: cqueue::buffer_select(flags),
                buffer_more: cqueue::buffer_more(flags),
            });
        }
    }

    /// Moves completions that had no room in the queue into it. Returns false if there are none. Only then does a
    /// missing completion mean that a send was complete.
    fn fetch_overflow(&mut self) -> bool {
        // It may have been a part of a request or the rest of a reply, of any client.
        assert!(
            self.ring.completion().overflow() == 0,
            "the kernel is out of memory and has dropped a completion"
        );
        let has_overflow = self.ring.submission().cq_overflow();
        if has_overflow {
            probe::mark(Mark::CompletionQueueOverflows);
            // SAFETY: no argument is passed, and nothing is submitted. After a failure the flag is still set.
            let _ = unsafe {
                self.ring.submitter().enter::<libc::sigset_t>(0, 0, EnterFlags::GETEVENTS.bits(), None)
            };
        }
        has_overflow
    }

    /// The data of a receive; empty for other operations.
    pub fn bytes(&self, completion: &Completion) -> &[u8] {
        match completion.buffer {
            Some(id) if completion.result > 0 => self.buffers.bytes(id, completion.result as usize),
            _ => &[],
        }
    }

    /// Releases the buffer space of a completion. Call it once for each completion, in order.
    pub fn release(&mut self, completion: &Completion) {
        if let Some(id) = completion.buffer {
            self.buffers.release(id, completion.result.max(0) as usize, completion.buffer_more);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::os::unix::net::UnixStream;
    use std::thread;

    use super::*;

    /// A ring that receives from two sockets, with both ends of each.
    fn receiving() -> (ClientRing, [UnixStream; 2], [UnixStream; 2]) {
        let mut ring = ClientRing::new().unwrap();
        let (a, b) = (UnixStream::pair().unwrap(), UnixStream::pair().unwrap());
        for (index, socket) in [&a.0, &b.0].into_iter().enumerate() {
            ring.recv(Token::of(Op::Recv, index as u32), socket.as_raw_fd());
        }
        ring.enter(Wait::No).unwrap();
        (ring, [a.0, b.0], [a.1, b.1])
    }

    fn wait(wanted: usize, window: u32) -> Wait {
        Wait::For { wanted, window, limit: Duration::from_secs(600) }
    }

    fn completions(ring: &mut ClientRing) -> usize {
        std::iter::from_fn(|| ring.next_completion()).count()
    }

    #[test]
    fn several_receives_are_waited_for_within_the_window() {
        let (mut ring, _ours, mut theirs) = receiving();
        let wanted = if ring.has_min_timeout { 2 } else { 1 };
        let sender = thread::spawn(move || {
            theirs.iter_mut().for_each(|socket| socket.write_all(b"x").unwrap());
            theirs
        });
        ring.enter(wait(2, 600_000_000)).unwrap();
        assert!(completions(&mut ring) >= wanted);
        sender.join().unwrap();
    }

    #[test]
    fn no_wait_sleeps_on_deferred_work() {
        let mut ring = ClientRing::new().unwrap();
        let mut pairs: Vec<_> = (0..200).map(|_| UnixStream::pair().unwrap()).collect();
        pairs.iter().for_each(|(ours, _)| ring.recv(Token::of(Op::Recv, 0), ours.as_raw_fd()));
        ring.enter(Wait::No).unwrap();
        let limit = Duration::from_secs(30);
        for wait in
            [Wait::No, Wait::For { wanted: 1, window: 0, limit }, Wait::For { wanted: 8, window: 50, limit }]
        {
            pairs.iter_mut().for_each(|(_, theirs)| theirs.write_all(b"x").unwrap());
            let (start, mut received) = (std::time::Instant::now(), 0);
            while received < pairs.len() {
                ring.enter(wait).unwrap();
                while let Some(completion) = ring.next_completion() {
                    received += ring.bytes(&completion).len();
                    ring.release(&completion);
                }
                assert!(start.elapsed() < limit, "{wait:?} after {received} receives");
            }
        }
    }

    /// A long reply queues its next send in every iteration. That must not keep the other clients waiting.
    #[test]
    fn a_finished_send_is_reported_while_the_next_is_queued() {
        let (mut ring, ours, _theirs) = receiving();
        // SAFETY: the bytes are a constant.
        let send = |ring: &mut ClientRing, at: usize| unsafe {
            ring.send(Token::of(Op::Send, at as u32), ours[at].as_raw_fd(), b"x", true)
        };
        send(&mut ring, 0);
        ring.enter(Wait::No).unwrap();
        assert_eq!(completions(&mut ring), 0);
        send(&mut ring, 1);
        assert_eq!([(); 2].map(|()| ring.next_sent().map(|token| token.index)), [Some(0), None]);
    }

    #[test]
    fn all_incomplete_sends_are_known_before_any_counts_as_finished() {
        let (mut ring, (mut full, _unread)) = (ClientRing::new().unwrap(), UnixStream::pair().unwrap());
        full.set_nonblocking(true).unwrap();
        while full.write(b"x").is_ok() {}
        let count = 3 * COMPLETIONS as usize + 1;
        for index in 0..count {
            // SAFETY: the bytes are a constant.
            unsafe { ring.send(Token::of(Op::Send, index as u32), full.as_raw_fd(), b"x", true) };
        }
        ring.enter(Wait::No).unwrap();
        assert_eq!(ring.next_sent(), None);
        let results: Vec<i32> =
            std::iter::from_fn(|| ring.next_completion()).map(|done| done.result).collect();
        assert_eq!(results.iter().filter(|result| **result == -libc::EAGAIN).count(), count);
        assert_eq!(std::iter::from_fn(|| ring.next_sent()).count(), count);
    }

    #[test]
    fn one_is_enough_when_the_window_is_over() {
        let (mut ring, _ours, mut theirs) = receiving();
        theirs[0].write_all(b"x").unwrap();
        ring.enter(wait(2, 1)).unwrap();
        assert_eq!(completions(&mut ring), 1);
    }
}
