//! The client ring as an io_uring.
//!
//! A single system call submits the operations of a batch, waits for new events and runs the kernel's deferred work.
//! Accepts and receives are multishot operations. The ring must be created on the thread that uses it, as required by
//! `SINGLE_ISSUER | DEFER_TASKRUN`.
//!
//! The core must wait in the ring itself. If the ring signals an event descriptor instead, Linux 6.18 does that from
//! an RCU callback, about 15 ms late.

mod buffers;
mod setup_errors;

use std::io;
use std::os::fd::{AsRawFd, RawFd};

use base::probe::{self, Mark};
use io_uring::types::{Fd, FsyncFlags, Napi, SubmitArgs, Timespec};
use io_uring::{EnterFlags, IoUring, cqueue, opcode, squeue};

use super::{Completion, Op, Request, Token, Wait, Work};
use crate::cpus;
use buffers::{Buffers, GROUP};
use setup_errors::retry_enomem;
pub use setup_errors::{MEMLOCK_PER_CORE, explain};

/// The size of the submission queue: how many operations can be queued without a system call.
const SUBMISSIONS: u32 = 512;
/// The size of the completion queue. Further completions wait in the kernel; see [`Uring::fetch_overflow`].
pub const COMPLETIONS: u32 = 4096;

/// Tries whether this process can have the rings of `cores` cores.
///
/// # Errors
/// `ENOMEM` if the memlock limit is too low; `EPERM`, `EACCES` or `ENOSYS` if io_uring is not allowed; `EINVAL` on kernels
/// before 6.1.
pub fn try_io_uring(cores: usize) -> io::Result<()> {
    let mut rings = (0..cores).map(|_| Uring::new()).collect::<io::Result<Vec<_>>>()?;
    // A filter may allow the setup and nothing else.
    rings.first_mut().map_or(Ok(()), |ring| ring.enter(Wait::No))
}

/// An io_uring and its receive buffers.
pub struct Uring {
    // Must be dropped before `buffers`, because the kernel may write to them until then.
    ring: IoUring,
    pub buffers: Buffers,
    /// Whether the kernel can wait for several completions for a while, and then for one (Linux 6.12).
    pub has_min_timeout: bool,
    /// The flags for every wait.
    wait_flags: u32,
}

impl Uring {
    pub fn new() -> io::Result<Uring> {
        retry_enomem(Uring::set_up)
    }

    fn set_up() -> io::Result<Uring> {
        let ring: IoUring = IoUring::builder()
            .setup_single_issuer()
            .setup_defer_taskrun()
            .setup_coop_taskrun()
            .setup_taskrun_flag()
            .setup_submit_all()
            .setup_cqsize(COMPLETIONS)
            .build(SUBMISSIONS)?;
        let buffers = Buffers::register(&ring)?;
        if let Some(aside) = cpus::aside() {
            // After an error, the kernel's workers for files may run on any CPU, which is safe.
            let _ = ring.submitter().register_iowq_aff(aside.as_raw());
        }
        let has_min_timeout = ring.params().is_feature_min_timeout();
        let mut wait_flags = EnterFlags::GETEVENTS | EnterFlags::EXT_ARG;
        // Do not count an idle core as waiting for I/O, because the CPU frequency would stay high (Linux 6.15).
        wait_flags.set(EnterFlags::NO_IOWAIT, ring.params().is_feature_no_iowait());
        Ok(Uring { ring, buffers, has_min_timeout, wait_flags: wait_flags.bits() })
    }

    pub fn set_busy_poll(&self, microseconds: u32) -> io::Result<()> {
        self.ring.submitter().register_napi(&mut Napi::new().set_busy_poll_timeout(microseconds))
    }

    pub fn fd(&self) -> RawFd {
        self.ring.as_raw_fd()
    }

    #[inline(always)]
    pub fn push(&mut self, request: Request) {
        self.push_entry(&entry(request.fd, request.work).user_data(request.token.pack()));
    }

    fn push_entry(&mut self, entry: &squeue::Entry) {
        // SAFETY: the memory of a `Request` lives until its completion.
        while unsafe { self.ring.submission().push(entry) }.is_err() {
            // The queue is full, so submit it. An error will show up in the next `enter`.
            let _ = self.ring.submit();
        }
    }

    /// From Linux 6.13 on, a call may leave deferred work undone (`IO_LOCAL_TW_DEFAULT_MAX` in `io_uring/tw.h`). The
    /// next one continues with it and does not sleep before that, as long as every call has `GETEVENTS`.
    pub fn enter(&mut self, wait: Wait) -> io::Result<()> {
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
        result.map(drop)
    }

    /// Whether the kernel has taken all entries.
    pub fn has_submitted_all(&mut self) -> bool {
        self.ring.submission().is_empty()
    }

    #[inline]
    pub fn next_completion(&mut self) -> Option<Completion> {
        loop {
            let Some(entry) = self.ring.completion().next() else {
                self.fetch_overflow().then_some(())?;
                continue;
            };
            if entry.result() == -libc::ENOBUFS {
                self.buffers.grow();
            }
            return Some(Completion {
                token: Token::unpack(entry.user_data()).expect("the kernel returns what was packed"),
                result: entry.result(),
                more: cqueue::more(entry.flags()),
                buffer: cqueue::buffer_select(entry.flags()).map(u32::from),
                buffer_more: cqueue::buffer_more(entry.flags()),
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
}

#[inline(always)]
fn entry(fd: RawFd, work: Work) -> squeue::Entry {
    // A normal send waits until all bytes are sent. With `at_once`, it sends only what the socket buffer can take.
    let send_flags =
        |at_once| libc::MSG_NOSIGNAL | libc::MSG_WAITALL | if at_once { libc::MSG_DONTWAIT } else { 0 };
    let quiet_if = |is_quiet| if is_quiet { squeue::Flags::SKIP_SUCCESS } else { squeue::Flags::empty() };
    let fd = Fd(fd);
    match work {
        // The peer's address is read from the connection later.
        Work::Accept => opcode::AcceptMulti::new(fd).flags(libc::SOCK_CLOEXEC).build(),
        Work::Recv => opcode::RecvMulti::new(fd, GROUP).build(),
        Work::Send { bytes, at_once } => {
            let send = opcode::Send::new(fd, bytes.cast(), bytes.len() as u32);
            send.flags(send_flags(at_once)).build().flags(quiet_if(at_once))
        }
        Work::SendPieces { message, at_once } => opcode::SendMsg::new(fd, message)
            .flags(send_flags(at_once) as u32)
            .build()
            .flags(quiet_if(at_once)),
        Work::Poll(events) => opcode::PollAdd::new(fd, events as u32).build(),
        Work::TakeSignal(buffer) => opcode::Read::new(fd, buffer.cast(), buffer.len() as u32).build(),
        Work::Read { buffer, at } => {
            opcode::Read::new(fd, buffer.cast(), buffer.len() as u32).offset(at).build()
        }
        Work::Write { bytes, at } => {
            opcode::Write::new(fd, bytes.cast(), bytes.len() as u32).offset(at).build()
        }
        Work::Sync { with_metadata: true } => opcode::Fsync::new(fd).build(),
        Work::Sync { with_metadata: false } => opcode::Fsync::new(fd).flags(FsyncFlags::DATASYNC).build(),
        Work::Cancel(token) => opcode::AsyncCancel::new(token.pack()).build(),
        Work::Wake => {
            opcode::MsgRingData::new(fd, 0, Token::of(Op::Wake, 0).pack(), None).build().flags(quiet_if(true))
        }
    }
}
