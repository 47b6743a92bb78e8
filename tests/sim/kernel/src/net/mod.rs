//! TCP over IPv4. Within one direction of a connection, segments arrive in order or not at all.
//!
//! `stream` is the socket of a task.

mod stream;

use std::collections::VecDeque;
use std::io::Read;
use std::mem::take;
use std::net::{Ipv4Addr, SocketAddrV4};

use libc::{EAGAIN, ECONNREFUSED, ECONNRESET, EINVAL, ENOTCONN, EPIPE, c_int};

pub use self::stream::Stream;
use crate::Result;
use crate::baton::Waiters;
use crate::host::Link;
use crate::state::{Kernel, Time};

/// The first of the ports that connections come from.
const EPHEMERAL_PORTS: u16 = 32_768;

enum Segment {
    Connect,
    Accept,
    Data(Vec<u8>),
    End,
    Reset,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum State {
    #[default]
    New,
    Listening,
    Connecting,
    Connected,
    /// It was reset, or it listens no more.
    Broken,
    Closed,
}

/// A socket.
#[derive(Default)]
pub struct Socket {
    host: usize,
    /// Only sockets of the same process share a port.
    process: Option<usize>,
    state: State,
    pub local: Option<SocketAddrV4>,
    pub remote: Option<SocketAddrV4>,
    remote_host: usize,
    peer: Option<usize>,
    /// The connections that wait for `accept`.
    backlog: VecDeque<usize>,
    /// What has arrived and was not read.
    received: VecDeque<u8>,
    /// What was sent and has not arrived, with the earliest time of its arrival.
    on_the_way: VecDeque<(Time, Segment)>,
    /// The bytes that were sent and that the peer has not read.
    unread_bytes: usize,
    has_received_all: bool,
    has_sent_all: bool,
    /// The error that the next call reports.
    pub error: Option<c_int>,
    pub waiters: Waiters,
}

impl Socket {
    /// Whether `recv` or `accept` would not have to wait.
    pub fn can_receive(&self) -> bool {
        !self.received.is_empty()
            || !self.backlog.is_empty()
            || self.has_received_all
            || self.state == State::Broken
    }

    /// Whether a connection is being made.
    pub fn is_connecting(&self) -> bool {
        self.state == State::Connecting
    }
}

impl Kernel {
    /// Adds a socket.
    pub fn add_socket(&mut self, host: usize, process: Option<usize>) -> usize {
        self.sockets.push(Socket { host, process, ..Socket::default() });
        self.sockets.len() - 1
    }

    fn notify(&mut self, id: usize) {
        let waiters = take(&mut self.sockets[id].waiters);
        self.wake_all(waiters);
    }

    /// The sockets that listen at `address` of `host`.
    fn listeners(&self, host: usize, address: SocketAddrV4) -> Vec<usize> {
        let covers = |local: SocketAddrV4| {
            local.port() == address.port()
                && (local.ip() == address.ip()
                    || local.ip().is_unspecified()
                    || address.ip().is_unspecified())
        };
        let listens = |socket: &Socket| socket.state == State::Listening && socket.host == host;
        (0..self.sockets.len())
            .filter(|id| listens(&self.sockets[*id]) && self.sockets[*id].local.is_some_and(covers))
            .collect()
    }

    /// Gives a socket its local address.
    pub fn bind(&mut self, id: usize, address: SocketAddrV4) -> Result<()> {
        let (Socket { host, process, .. }, ip) = (&self.sockets[id], address.ip());
        if !ip.is_unspecified() && !ip.is_loopback() && *ip != self.hosts[*host].ip {
            return Err(libc::EADDRNOTAVAIL);
        }
        if self.listeners(*host, address).iter().any(|other| self.sockets[*other].process != *process) {
            return Err(libc::EADDRINUSE);
        }
        self.sockets[id].local = Some(address);
        Ok(())
    }

    /// Makes a bound socket listen.
    pub fn listen(&mut self, id: usize) -> Result<()> {
        self.bind(id, self.sockets[id].local.ok_or(EINVAL)?)?;
        self.sockets[id].state = State::Listening;
        Ok(())
    }

    /// Takes a connection from a listener.
    pub fn accept(&mut self, id: usize) -> Result<usize> {
        let socket = &mut self.sockets[id];
        socket.backlog.pop_front().ok_or(if socket.state == State::Listening { EAGAIN } else { EINVAL })
    }

    /// Begins to connect.
    pub fn connect(&mut self, id: usize, to: SocketAddrV4) -> Result<()> {
        let socket = &mut self.sockets[id];
        let (source, remote_host) = match to.ip() {
            ip if ip.is_loopback() => (Ipv4Addr::LOCALHOST, Some(socket.host)),
            ip => (self.hosts[socket.host].ip, self.hosts.iter().position(|host| host.ip == *ip)),
        };
        socket.remote_host = remote_host.ok_or(libc::EHOSTUNREACH)?;
        socket.local = Some(SocketAddrV4::new(source, EPHEMERAL_PORTS + id as u16 % EPHEMERAL_PORTS));
        (socket.remote, socket.state) = (Some(to), State::Connecting);
        self.transmit(id, Segment::Connect);
        Ok(())
    }

    /// Whether `send` would not have to wait. Linux waits until a third of the buffer is free.
    pub fn can_send(&self, id: usize) -> bool {
        let socket = &self.sockets[id];
        let has_room = socket.unread_bytes <= self.hardware.socket_buffer / 3 * 2;
        !socket.is_connecting() && (has_room || socket.state != State::Connected || socket.has_sent_all)
    }

    /// Sends as much as the connection holds.
    pub fn send(&mut self, id: usize, bytes: &[u8]) -> Result<usize> {
        let room = self.hardware.socket_buffer.saturating_sub(self.sockets[id].unread_bytes);
        match self.send_all(id, &bytes[..bytes.len().min(room)])? {
            0 if !bytes.is_empty() => Err(EAGAIN),
            len => Ok(len),
        }
    }

    /// Sends without a limit.
    fn send_all(&mut self, id: usize, bytes: &[u8]) -> Result<usize> {
        let socket = &mut self.sockets[id];
        match socket.state {
            State::Connected if !socket.has_sent_all => socket.unread_bytes += bytes.len(),
            State::Connecting => return Err(EAGAIN),
            _ => return Err(socket.error.take().unwrap_or(EPIPE)),
        }
        self.journal.digest(bytes);
        let (first, second) = bytes.split_at(self.split(bytes.len()));
        for piece in [first, second].into_iter().filter(|piece| !piece.is_empty()) {
            self.transmit(id, Segment::Data(piece.to_vec()));
        }
        Ok(bytes.len())
    }

    /// Copies what has arrived. Returns 0 at the end.
    pub fn peek(&mut self, id: usize, buffer: &mut [u8]) -> Result<usize> {
        let socket = &mut self.sockets[id];
        if socket.received.is_empty() || buffer.is_empty() {
            return if socket.can_receive() { socket.error.take().map_or(Ok(0), Err) } else { Err(EAGAIN) };
        }
        let (front, back) = socket.received.as_slices();
        let len = socket.received.len().min(buffer.len());
        front.chain(back).read_exact(&mut buffer[..len]).expect("it has so many bytes");
        Ok(len)
    }

    /// The same, and takes it.
    pub fn receive(&mut self, id: usize, buffer: &mut [u8]) -> Result<usize> {
        let len = self.peek(id, buffer)?;
        let socket = &mut self.sockets[id];
        socket.received.drain(..len);
        if let Some(peer) = socket.peer {
            let could_send = self.can_send(peer);
            self.sockets[peer].unread_bytes -= len;
            if !could_send && self.can_send(peer) {
                self.notify(peer);
            }
        }
        Ok(len)
    }

    /// Ends one direction or both, as `shutdown` does.
    pub fn shut_down(&mut self, id: usize, how: c_int) -> Result<()> {
        match self.sockets[id].state {
            State::Listening | State::Connecting => self.break_socket(id, None),
            State::Connected => {
                self.sockets[id].has_received_all |= how != libc::SHUT_WR;
                if how != libc::SHUT_RD && !std::mem::replace(&mut self.sockets[id].has_sent_all, true) {
                    self.transmit(id, Segment::End);
                }
                self.notify(id);
            }
            State::New | State::Broken | State::Closed => return Err(ENOTCONN),
        }
        Ok(())
    }

    /// Closes a socket. If data was not read, the peer gets a reset instead of the end.
    pub fn close_socket(&mut self, id: usize) {
        if self.sockets[id].received.is_empty() {
            _ = self.shut_down(id, libc::SHUT_RDWR);
        } else {
            self.abort(id);
        }
        let socket = &mut self.sockets[id];
        (socket.state, socket.received) = (State::Closed, VecDeque::new());
    }

    /// Resets a connection. Of what was sent before, a part may not have left the machine, and is lost.
    fn abort(&mut self, id: usize) {
        if self.sockets[id].state == State::Connected {
            let left = self.random.below(self.sockets[id].on_the_way.len() as u64 + 1);
            self.sockets[id].on_the_way.truncate(left as usize);
            self.transmit(id, Segment::Reset);
            self.sockets[id].state = State::Broken;
        }
    }

    /// Ends a connection on this side, or stops listening.
    fn break_socket(&mut self, id: usize, error: Option<c_int>) {
        self.lose_segments(id);
        let socket = &mut self.sockets[id];
        (socket.state, socket.error) = (State::Broken, error);
        take(&mut socket.backlog).into_iter().for_each(|waiting| self.abort(waiting));
        self.notify(id);
    }

    /// Resets the connections between two machines, as a firewall does.
    pub fn reset_connections(&mut self, one: usize, other: usize) {
        for id in 0..self.sockets.len() {
            let Socket { host, remote_host, state, .. } = self.sockets[id];
            if state == State::Connected && [(one, other), (other, one)].contains(&(host, remote_host)) {
                self.break_socket(id, Some(ECONNRESET));
            }
        }
    }

    /// Makes the sockets of a machine vanish.
    pub fn forget_sockets(&mut self, host: usize) {
        for id in 0..self.sockets.len() {
            if self.sockets[id].host == host {
                self.sockets[id].state = State::Closed;
                self.sockets[id].backlog.clear();
                self.lose_segments(id);
                // TCP had acknowledged what was not read, so the peer can send again, and get a reset.
                let unread = take(&mut self.sockets[id].received).len();
                if let Some(peer) = self.sockets[id].peer.filter(|_| unread > 0) {
                    self.sockets[peer].unread_bytes -= unread;
                    self.notify(peer);
                }
            }
        }
    }

    /// Drops what a socket has sent and what has not arrived. A peer whose handshake is lost with it tries again, and so
    /// does one whose data was answered by a reset.
    fn lose_segments(&mut self, id: usize) {
        let lost = take(&mut self.sockets[id].on_the_way);
        let (Some((_, first)), Some(peer)) = (lost.front(), self.sockets[id].peer) else { return };
        let has_reset = lost.iter().any(|(_, segment)| matches!(segment, Segment::Reset));
        match (first, self.sockets[peer].state) {
            (Segment::Accept | Segment::Reset, State::Connecting) => {
                self.sockets[peer].peer = None;
                self.transmit(peer, Segment::Connect);
            }
            (_, State::Connected) if has_reset && self.sockets[peer].unread_bytes > 0 => {
                self.transmit(peer, Segment::Data(Vec::new()));
            }
            _ => {}
        }
    }

    fn link(&self, from: usize, to: usize) -> Link {
        let link = self.hosts[from].links.get(&to).copied().unwrap_or(Link::Up);
        if self.hosts[to].has_power { link } else { Link::Cut }
    }

    fn transmit(&mut self, id: usize, segment: Segment) {
        let Socket { host, remote_host, .. } = self.sockets[id];
        let delay =
            if let Link::Slow(delay) = self.link(host, remote_host) { delay.as_nanos() as Time } else { 0 };
        let arrival = self.now + self.up_to(self.hardware.latency + delay);
        self.sockets[id].on_the_way.push_back((arrival, segment));
        self.at(arrival, move |k| k.deliver(id));
    }

    /// Tries again to deliver what a cut link or a machine without power has held back.
    pub fn retransmit(&mut self) {
        for id in 0..self.sockets.len() {
            if !self.sockets[id].on_the_way.is_empty() {
                let time = self.now + self.up_to(20 * self.hardware.latency);
                self.at(time, move |k| k.deliver(id));
            }
        }
    }

    /// Delivers the segments of socket `id` that are due.
    fn deliver(&mut self, id: usize) {
        let Socket { host, remote_host, local, remote, .. } = self.sockets[id];
        let cuts = |link| match link {
            Link::CutPorts(first) => {
                local.into_iter().chain(remote).any(|end| (first..first + 16).contains(&end.port()))
            }
            link => link == Link::Cut,
        };
        // A handshake needs both directions.
        let is_cut = cuts(self.link(host, remote_host))
            || self.sockets[id].is_connecting() && cuts(self.link(remote_host, host));
        while !is_cut && self.sockets[id].on_the_way.front().is_some_and(|(arrival, _)| *arrival <= self.now)
        {
            let (_, segment) = self.sockets[id].on_the_way.pop_front().expect("it has a front");
            match self.sockets[id].peer {
                Some(peer) => self.arrive(peer, segment),
                None => self.answer_connect(id),
            }
        }
    }

    fn answer_connect(&mut self, id: usize) {
        let Socket { host, remote_host, local, remote, .. } = self.sockets[id];
        let listeners = self.listeners(remote_host, remote.expect("it connects to an address"));
        let peer = self.sockets.len();
        self.sockets[id].peer = Some(peer);
        let state = if listeners.is_empty() { State::Closed } else { State::Connected };
        let (host, remote_host, local, remote) = (remote_host, host, remote, local);
        self.sockets.push(Socket {
            host,
            remote_host,
            local,
            remote,
            state,
            peer: Some(id),
            ..Socket::default()
        });
        if listeners.is_empty() {
            return self.transmit(peer, Segment::Reset);
        }
        self.transmit(peer, Segment::Accept);
        let listener = listeners[self.random.below(listeners.len() as u64) as usize];
        self.sockets[listener].backlog.push_back(peer);
        self.notify(listener);
    }

    fn arrive(&mut self, id: usize, segment: Segment) {
        let socket = &mut self.sockets[id];
        match (socket.state, segment) {
            (State::Connecting, Segment::Accept) => socket.state = State::Connected,
            (State::Connecting, _) => return self.break_socket(id, Some(ECONNREFUSED)),
            (State::Connected, Segment::Data(bytes)) => socket.received.extend(&bytes),
            (State::Connected, Segment::End) => socket.has_received_all = true,
            (State::Connected, _) => return self.break_socket(id, Some(ECONNRESET)),
            (_, Segment::Data(_) | Segment::Accept) => return self.transmit(id, Segment::Reset),
            _ => return,
        }
        self.notify(id);
    }
}
