//! TCP connections of a core other than client connections. They are few and usually have little traffic.
//!
//! A task waits in the client ring until its socket is ready, and then reads or writes itself. So the kernel never
//! holds a buffer of the task, and cancelling a read loses no data. Every read waits first, so a peer that sends
//! without end cannot keep the core busy: other work runs between two reads.

use std::io::{self, Read, Write};
use std::net::{IpAddr, Shutdown, SocketAddr};
use std::os::fd::{AsFd, OwnedFd};
use std::rc::Rc;
use std::time::Duration;

use socket2::{Domain, Protocol, SockAddr, SockRef, Socket, Type};

use super::timers::with_deadline;
use crate::log::verbose;
use crate::ring::operation::{readable, writable};

/// Makes a socket non-blocking, for use in tasks.
fn prepare(socket: OwnedFd) -> Rc<OwnedFd> {
    SockRef::from(&socket).set_nonblocking(true).expect("an open descriptor takes flags");
    Rc::new(socket)
}

/// A listening socket of this core for infrequent connections.
pub struct Listener(Rc<OwnedFd>);

impl Listener {
    /// Wraps a socket that is already listening.
    pub fn new(listener: OwnedFd) -> Listener {
        Listener(prepare(listener))
    }

    /// Waits for the next connection.
    ///
    /// # Errors
    /// A system error, such as too many open descriptors.
    pub async fn accept(&self) -> io::Result<Stream> {
        loop {
            readable(&self.0).await?;
            match SockRef::from(&*self.0).accept() {
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => {}
                accepted => return Ok(Stream(prepare(accepted?.0.into()))),
            }
        }
    }
}

/// A TCP connection of this core that is not a client connection.
pub struct Stream(Rc<OwnedFd>);

impl Stream {
    /// Connects to `address`. The local address is `source` (`bind-source-addr`) if this host has it.
    ///
    /// # Errors
    /// A system error; `TimedOut` after `limit`.
    pub async fn connect(address: SocketAddr, source: Option<IpAddr>, limit: Duration) -> io::Result<Stream> {
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
        if let Some(source) = source
            && let Err(e) = socket.bind(&SocketAddr::new(source, 0).into())
        {
            verbose!("Unable to bind to bind-source-addr {source}, connecting without it: {e}");
        }
        socket.set_tcp_nodelay(true)?;
        let stream = Stream(prepare(socket.into()));
        match stream.socket().connect(&address.into()) {
            Err(e) if e.raw_os_error() == Some(libc::EINPROGRESS) => {
                with_deadline(limit, writable(&stream.0)).await?
            }
            connected => connected?,
        }
        match stream.socket().take_error()? {
            Some(e) => Err(e),
            None => Ok(stream),
        }
    }

    /// Takes over a socket that is connected.
    pub fn new(socket: OwnedFd) -> Stream {
        Stream(prepare(socket))
    }

    /// A second handle of the same connection, so that one task can read while another writes.
    pub fn duplicate(&self) -> Stream {
        Stream(self.0.clone())
    }

    /// The IP addresses of the peer and of this end, as text; empty if unknown.
    pub fn ips(&self) -> (String, String) {
        let text = |address: io::Result<SockAddr>| {
            let ip = address.ok().and_then(|address| address.as_socket()).map(|a| a.ip().to_canonical());
            ip.as_ref().map_or(String::new(), IpAddr::to_string)
        };
        (text(self.socket().peer_addr()), text(self.socket().local_addr()))
    }

    /// The connection as a blocking descriptor for the client ring.
    ///
    /// # Errors
    /// A system error.
    pub fn blocking_descriptor(&self) -> io::Result<OwnedFd> {
        let copy = self.0.as_fd().try_clone_to_owned()?;
        SockRef::from(&copy).set_nonblocking(false)?;
        Ok(copy)
    }

    /// Reads some bytes; 0 means the end of the stream.
    ///
    /// # Errors
    /// A system error.
    pub async fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            readable(&self.0).await?;
            match (&*self.socket()).read(buffer) {
                Err(e) if matches!(e.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) => {}
                result => return result,
            }
        }
    }

    /// Writes all bytes.
    ///
    /// # Errors
    /// A system error.
    pub async fn write_all(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            match (&*self.socket()).write(bytes) {
                Ok(written) => bytes = &bytes[written..],
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => writable(&self.0).await?,
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
        Ok(())
    }

    /// Closes the sending direction. The peer may continue to send.
    pub fn shutdown_write(&self) {
        // An error means that it is already closed.
        let _ = self.socket().shutdown(Shutdown::Write);
    }

    /// Whether the peer is on another machine.
    pub fn is_remote(&self) -> bool {
        let peer = self.socket().peer_addr().ok().and_then(|address| address.as_socket());
        peer.is_none_or(|peer| !peer.ip().to_canonical().is_loopback())
    }

    /// Closes both directions. Pending reads and writes end at once, also on duplicates.
    pub fn shut(&self) {
        // An error means that it is already closed.
        let _ = self.socket().shutdown(Shutdown::Both);
    }

    /// The socket, for calls that do not wait.
    pub fn socket(&self) -> SockRef<'_> {
        SockRef::from(&*self.0)
    }
}
