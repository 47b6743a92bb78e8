//! The ring as an io_uring.
//!
//! The kernel accesses memory after a call has returned, which Rust's borrows cannot express. So the ring owns all
//! memory that the kernel uses. A buffer passed to [`Uring::send`] is returned with [`Event::Sent`], received bytes are
//! in the ring's own [`buffers`], and a lane can be reused only after [`Event::Closed`], when the kernel no longer uses
//! any of its memory. So callers need no unsafe code.
//!
//! For speed, one system call submits a whole batch and collects the completions (`SINGLE_ISSUER` and `DEFER_TASKRUN`:
//! completions are processed only when this thread asks for them). Receives are multishot, and sockets are registered,
//! so that the kernel need not look them up.

use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, RawFd};
use std::time::Duration;

use io_uring::types::{Fixed, SubmitArgs, Timespec};
use io_uring::{IoUring, cqueue, opcode, squeue};
use socket2::{SockAddr, Socket};

use super::buffers::{self, Buffers};
use super::{Event, Filled, Gather, new_socket};

/// Number of submission entries. A larger batch is submitted in parts.
const ENTRIES: u32 = 512;
/// Number of completion entries. The kernel keeps further completions until there is room.
const COMPLETIONS: u32 = 4096;
/// How long to wait for a send that does not complete at once, in microseconds.
const SEND_WAIT_US: u32 = 100;

#[derive(Clone, Copy)]
enum Op {
    Connect = 0,
    Receive = 1,
    Send = 2,
}

#[derive(Default)]
struct Lane {
    socket: Option<Socket>,
    /// The address to connect to, which the kernel reads from here.
    address: Option<Box<SockAddr>>,
    /// The buffer being sent, and the number of bytes already sent.
    sending: Option<(Vec<u8>, usize)>,
    /// Number of operations that the kernel has not completed.
    open_ops: u32,
    closing: bool,
}

/// The io_uring of a thread. Fields are dropped in order, so the io_uring must come before the memory that it may still
/// write to.
pub struct Uring {
    uring: IoUring,
    buffers: Buffers,
    lanes: Vec<Lane>,
    freed: Vec<u32>,
    /// Number of sends waiting to be submitted.
    sends_queued: usize,
    can_gather: bool,
}

impl Uring {
    pub fn new(lanes: usize) -> io::Result<Uring> {
        let uring = IoUring::builder()
            .setup_single_issuer()
            .setup_defer_taskrun()
            .setup_taskrun_flag()
            .setup_cqsize(COMPLETIONS)
            .build(ENTRIES)?;
        uring.submitter().register_files_sparse(lanes as u32)?;
        let buffers = Buffers::register(&uring)?;
        let lanes = (0..lanes).map(|_| Lane::default()).collect();
        let can_gather = uring.params().is_feature_min_timeout();
        Ok(Uring { uring, buffers, lanes, freed: Vec::new(), sends_queued: 0, can_gather })
    }

    pub fn connect(&mut self, lane: u32, to: SocketAddr) -> io::Result<()> {
        let socket = new_socket(to)?;
        self.register(lane, socket.as_raw_fd())?;
        let address = Box::new(SockAddr::from(to));
        let entry = opcode::Connect::new(Fixed(lane), address.as_ptr().cast(), address.len()).build();
        let slot = &mut self.lanes[lane as usize];
        assert!(slot.open_ops == 0 && slot.socket.is_none(), "the lane is in use");
        slot.socket = Some(socket);
        slot.address = Some(address);
        self.push(lane, Op::Connect, entry);
        Ok(())
    }

    pub fn send(&mut self, lane: u32, bytes: Vec<u8>) {
        let slot = &mut self.lanes[lane as usize];
        assert!(slot.sending.is_none(), "the lane sends already");
        slot.sending = Some((bytes, 0));
        self.push_send(lane);
    }

    /// [`Event::Closed`] follows when the kernel no longer uses its memory.
    pub fn close(&mut self, lane: u32) {
        let slot = &mut self.lanes[lane as usize];
        if slot.closing {
            return;
        }
        slot.closing = true;
        if let Some(socket) = &slot.socket {
            // This ends the operations in flight. An error only means that the peer closed the connection first.
            let _ = socket.shutdown(std::net::Shutdown::Both);
        }
        self.release_if_idle(lane);
    }

    pub fn bytes(&self, filled: &Filled) -> &[u8] {
        self.buffers.bytes(filled)
    }

    pub fn recycle(&mut self, filled: Filled) {
        self.buffers.recycle(filled);
    }

    /// The kernel counts completions of any kind. A send is usually complete as soon as it is submitted, and waking up
    /// for it would cost an extra system call per batch. So the number of queued sends is added to the number of
    /// completions to wait for.
    pub fn wait(&mut self, limit: Duration, gather: Gather) -> io::Result<()> {
        let ready = !self.freed.is_empty() || !self.uring.completion().is_empty();
        let time = Timespec::from(limit);
        let args = SubmitArgs::new().timespec(&time);
        let gather_us = if gather.answers > 1 { gather.limit.as_micros() as u32 } else { SEND_WAIT_US };
        // Linux 6.12 would spin for ever on a full queue if it had to wait for more than that holds.
        match (gather.answers + self.sends_queued).min(COMPLETIONS as usize) {
            _ if ready => self.enter(0, &args),
            want @ 2.. if self.can_gather => self.enter(want, &args.min_wait_usec(gather_us)),
            _ => self.enter(1, &args),
        }
    }

    pub fn submit(&mut self) -> io::Result<()> {
        self.enter(0, &SubmitArgs::new())
    }

    pub fn queued(&mut self) -> usize {
        self.uring.submission().len()
    }

    pub fn next_event(&mut self) -> Option<Event> {
        loop {
            if let Some(lane) = self.freed.pop() {
                return Some(Event::Closed(lane));
            }
            let entry = self.uring.completion().next()?;
            if let Some(event) = self.complete(&entry) {
                return Some(event);
            }
        }
    }

    fn enter(&mut self, want: usize, args: &SubmitArgs<'_, '_>) -> io::Result<()> {
        self.sends_queued = 0;
        match self.uring.submitter().submit_with_args(want, args) {
            Ok(_) => Ok(()),
            Err(e) => match e.raw_os_error() {
                // A timeout, a signal, or a full completion queue. In all cases the caller simply continues.
                Some(libc::ETIME | libc::EINTR | libc::EBUSY | libc::EAGAIN) => Ok(()),
                _ => Err(e),
            },
        }
    }

    fn complete(&mut self, entry: &cqueue::Entry) -> Option<Event> {
        let lane = (entry.user_data() >> 8) as u32;
        let more = cqueue::more(entry.flags());
        let slot = &mut self.lanes[lane as usize];
        if !more {
            slot.open_ops -= 1;
        }
        let result = entry.result();
        let event = match entry.user_data() as u8 {
            op if op == Op::Connect as u8 => self.connected(lane, result),
            op if op == Op::Receive as u8 => self.received(lane, entry, more),
            _ => self.sent(lane, result),
        };
        self.release_if_idle(lane);
        event
    }

    fn connected(&mut self, lane: u32, result: i32) -> Option<Event> {
        if result < 0 {
            return self.broken(lane);
        }
        self.push_receive(lane);
        Some(Event::Connected(lane))
    }

    fn received(&mut self, lane: u32, entry: &cqueue::Entry, more: bool) -> Option<Event> {
        let filled =
            cqueue::buffer_select(entry.flags()).map(|id| self.buffers.filled(id, entry.result() as u32));
        match (entry.result(), filled) {
            (1.., Some(filled)) if self.lanes[lane as usize].closing => {
                self.recycle(filled);
                None
            }
            (1.., Some(filled)) => {
                if !more {
                    self.push_receive(lane);
                }
                Some(Event::Received(lane, filled))
            }
            // All receive buffers were in use. They will have been returned when this is submitted.
            (e, _) if e == -libc::ENOBUFS && !self.lanes[lane as usize].closing => {
                self.push_receive(lane);
                None
            }
            _ => self.broken(lane),
        }
    }

    fn sent(&mut self, lane: u32, result: i32) -> Option<Event> {
        let slot = &mut self.lanes[lane as usize];
        let (buffer, gone) = slot.sending.as_mut()?;
        if result >= 0 {
            *gone += result as usize;
        }
        if result > 0 && *gone < buffer.len() && !slot.closing {
            self.push_send(lane);
            return None;
        }
        let (mut buffer, _) = slot.sending.take()?;
        if result < 0 {
            return self.broken(lane);
        }
        buffer.clear();
        Some(Event::Sent(lane, buffer))
    }

    fn broken(&mut self, lane: u32) -> Option<Event> {
        let closing = self.lanes[lane as usize].closing;
        (!closing).then_some(Event::Broken(lane))
    }

    fn release_if_idle(&mut self, lane: u32) {
        let slot = &mut self.lanes[lane as usize];
        if !slot.closing || slot.open_ops > 0 {
            return;
        }
        *slot = Lane::default();
        // The table of registered files also keeps the socket open. If this fails, it is only closed later.
        let _ = self.register(lane, -1);
        self.freed.push(lane);
    }

    fn register(&mut self, lane: u32, fd: RawFd) -> io::Result<()> {
        self.uring.submitter().register_files_update(lane, &[fd]).map(|_| ())
    }

    fn push_send(&mut self, lane: u32) {
        let Some((buffer, gone)) = &self.lanes[lane as usize].sending else { return };
        let rest = &buffer[*gone..];
        let len = u32::try_from(rest.len()).unwrap_or(u32::MAX);
        let flags = libc::MSG_NOSIGNAL | libc::MSG_WAITALL;
        let entry = opcode::Send::new(Fixed(lane), rest.as_ptr(), len).flags(flags).build();
        self.push(lane, Op::Send, entry);
        self.sends_queued += 1;
    }

    fn push_receive(&mut self, lane: u32) {
        let entry = opcode::RecvMulti::new(Fixed(lane), buffers::GROUP).build();
        self.push(lane, Op::Receive, entry);
    }

    fn push(&mut self, lane: u32, op: Op, entry: squeue::Entry) {
        let entry = entry.user_data((u64::from(lane) << 8) | op as u64);
        self.lanes[lane as usize].open_ops += 1;
        // SAFETY: the memory that the entry points to is owned by the lane and stays valid until the operation
        // completes: `address` and `sending` are dropped only when `open_ops` is zero, or never (see `Drop`).
        while unsafe { self.uring.submission().push(&entry) }.is_err() {
            // The queue is full, so submit it. An error here will occur again at the next wait.
            let _ = self.submit();
        }
    }
}

impl Drop for Uring {
    fn drop(&mut self) {
        // The kernel cancels operations in flight only some time after the ring is closed. Buffers that it may still
        // read are leaked instead of freed.
        for lane in &mut self.lanes {
            if lane.open_ops > 0 {
                std::mem::forget(lane.sending.take());
                std::mem::forget(lane.address.take());
                self.buffers.abandon();
            }
        }
    }
}
