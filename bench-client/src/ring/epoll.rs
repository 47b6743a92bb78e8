//! The ring on epoll. As with io_uring, sends are queued and a wait receives, so the caller's clock means the same.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read};
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::ptr;
use std::time::Duration;

use socket2::Socket;

use super::{Event, Filled, new_socket};

/// Lanes that one wait reports at most.
const EVENTS: usize = 256;
/// Size of a receive buffer, in bytes.
const BUFFER: usize = 64 * 1024;
/// `epoll_wait` counts milliseconds, so shorter waits than this one use `ppoll`.
const SHORT_WAIT: Duration = Duration::from_millis(1);

const IN: u32 = libc::EPOLLIN as u32;
const OUT: u32 = libc::EPOLLOUT as u32;

struct Lane {
    socket: Socket,
    is_connected: bool,
    /// The buffer being sent, and the number of bytes already sent.
    sending: Option<(Vec<u8>, usize)>,
    /// The events that it is registered for.
    interest: u32,
}

/// An epoll instance with its lanes.
pub struct Epoll {
    epoll: OwnedFd,
    /// A broken lane has no socket any more.
    lanes: Vec<Option<Lane>>,
    /// The lanes that were closed and not reported yet.
    freed: Vec<u32>,
    events: VecDeque<Event>,
    /// The lanes with a new buffer to send.
    queued: Vec<u32>,
    buffers: Vec<Box<[u8]>>,
    unused_buffers: Vec<u16>,
}

fn checked(returned: i32) -> io::Result<i32> {
    if returned < 0 { Err(io::Error::last_os_error()) } else { Ok(returned) }
}

impl Epoll {
    pub fn new(lanes: usize) -> io::Result<Epoll> {
        // SAFETY: takes no pointers. The result is a new descriptor that has no other owner.
        let epoll = unsafe { OwnedFd::from_raw_fd(checked(libc::epoll_create1(libc::EPOLL_CLOEXEC))?) };
        let (freed, events, queued, buffers, unused_buffers) = Default::default();
        Ok(Epoll {
            epoll,
            lanes: (0..lanes).map(|_| None).collect(),
            freed,
            events,
            queued,
            buffers,
            unused_buffers,
        })
    }

    pub fn connect(&mut self, lane: u32, to: SocketAddr) -> io::Result<()> {
        let socket = new_socket(to)?;
        if socket.connect(&to.into()).is_err_and(|e| e.raw_os_error() != Some(libc::EINPROGRESS)) {
            self.events.push_back(Event::Broken(lane));
            return Ok(());
        }
        self.lanes[lane as usize] = Some(Lane { socket, is_connected: false, sending: None, interest: 0 });
        self.watch(lane, OUT)
    }

    pub fn send(&mut self, lane: u32, bytes: Vec<u8>) {
        let Some(slot) = &mut self.lanes[lane as usize] else { return };
        assert!(slot.sending.replace((bytes, 0)).is_none(), "the lane sends already");
        self.queued.push(lane);
    }

    pub fn queued(&self) -> usize {
        self.queued.len()
    }

    pub fn submit(&mut self) -> io::Result<()> {
        for lane in std::mem::take(&mut self.queued) {
            let sent = self.send_more(lane);
            self.break_unless(lane, sent);
        }
        Ok(())
    }

    pub fn close(&mut self, lane: u32) {
        self.lanes[lane as usize] = None;
        self.events.retain(|event| match event {
            Event::Received(of, filled) if *of == lane => {
                self.unused_buffers.push(filled.id);
                false
            }
            Event::Connected(of) | Event::Broken(of) => *of != lane,
            _ => true,
        });
        if !self.freed.contains(&lane) {
            self.freed.push(lane);
        }
    }

    pub fn bytes(&self, filled: &Filled) -> &[u8] {
        &self.buffers[usize::from(filled.id)][..filled.len as usize]
    }

    pub fn recycle(&mut self, filled: Filled) {
        self.unused_buffers.push(filled.id);
    }

    pub fn wait(&mut self, limit: Duration) -> io::Result<()> {
        self.submit()?;
        let limit = if self.events.is_empty() && self.freed.is_empty() { limit } else { Duration::ZERO };
        let (fd, mut events) = (self.epoll.as_raw_fd(), [libc::epoll_event { events: 0, u64: 0 }; EVENTS]);
        if !limit.is_zero() && limit < SHORT_WAIT {
            let mut readable = libc::pollfd { fd, events: libc::POLLIN, revents: 0 };
            let time = libc::timespec { tv_sec: 0, tv_nsec: limit.subsec_nanos().into() };
            // SAFETY: the pointers are to live values, and the signal mask may be null. An error only ends the wait early.
            unsafe { libc::ppoll(&mut readable, 1, &time, ptr::null()) };
        }
        // Rounded down, so that no request is sent late. The caller then waits for the rest.
        let milliseconds = i32::try_from(limit.as_millis()).unwrap_or(i32::MAX);
        // SAFETY: the array has room for `EVENTS` events.
        let count = match checked(unsafe {
            libc::epoll_wait(fd, events.as_mut_ptr(), EVENTS as i32, milliseconds)
        }) {
            Err(e) if e.kind() == ErrorKind::Interrupted => 0,
            count => count? as usize,
        };
        for event in &events[..count] {
            let served = self.serve(event.u64 as u32, event.events);
            self.break_unless(event.u64 as u32, served);
        }
        Ok(())
    }

    pub fn next_event(&mut self) -> Option<Event> {
        self.events.pop_front().or_else(|| self.freed.pop().map(Event::Closed))
    }

    fn serve(&mut self, lane: u32, events: u32) -> io::Result<()> {
        let Some(slot) = &mut self.lanes[lane as usize] else { return Ok(()) };
        if !std::mem::replace(&mut slot.is_connected, true) {
            slot.socket.take_error()?.map_or(Ok(()), Err)?;
            self.events.push_back(Event::Connected(lane));
            return self.send_more(lane);
        }
        if events != OUT {
            self.receive(lane)?;
        }
        if events & OUT != 0 { self.send_more(lane) } else { Ok(()) }
    }

    fn receive(&mut self, lane: u32) -> io::Result<()> {
        let Some(slot) = &self.lanes[lane as usize] else { return Ok(()) };
        if self.unused_buffers.is_empty() {
            self.unused_buffers.push(self.buffers.len() as u16);
            self.buffers.push(vec![0; BUFFER].into());
        }
        let id = self.unused_buffers[self.unused_buffers.len() - 1];
        match (&slot.socket).read(&mut self.buffers[usize::from(id)]) {
            Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
            Ok(len) => {
                self.unused_buffers.pop();
                self.events.push_back(Event::Received(lane, Filled { id, len: len as u32 }));
            }
            Err(e) if e.kind() == ErrorKind::WouldBlock => {}
            Err(e) => return Err(e),
        }
        Ok(())
    }

    fn send_more(&mut self, lane: u32) -> io::Result<()> {
        let Some(slot) = self.lanes[lane as usize].as_mut().filter(|slot| slot.is_connected) else {
            return Ok(());
        };
        if let Some((bytes, gone)) = &mut slot.sending {
            match slot.socket.send_with_flags(&bytes[*gone..], libc::MSG_NOSIGNAL) {
                Err(e) if e.kind() == ErrorKind::WouldBlock => {}
                sent => *gone += sent?,
            }
        }
        if let Some((mut bytes, _)) = slot.sending.take_if(|(bytes, gone)| *gone == bytes.len()) {
            bytes.clear();
            self.events.push_back(Event::Sent(lane, bytes));
        }
        let interest = if slot.sending.is_some() { IN | OUT } else { IN };
        self.watch(lane, interest)
    }

    /// Closing a socket ends its registration.
    fn watch(&mut self, lane: u32, events: u32) -> io::Result<()> {
        let Some(slot) = self.lanes[lane as usize].as_mut().filter(|slot| slot.interest != events) else {
            return Ok(());
        };
        let change = if slot.interest == 0 { libc::EPOLL_CTL_ADD } else { libc::EPOLL_CTL_MOD };
        let mut event = libc::epoll_event { events, u64: lane.into() };
        slot.interest = events;
        // SAFETY: the event lives as long as the call.
        checked(unsafe {
            libc::epoll_ctl(self.epoll.as_raw_fd(), change, slot.socket.as_raw_fd(), &mut event)
        })
        .map(drop)
    }

    fn break_unless(&mut self, lane: u32, result: io::Result<()>) {
        if result.is_err() {
            self.lanes[lane as usize] = None;
            self.events.push_back(Event::Broken(lane));
        }
    }
}
