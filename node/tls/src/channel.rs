//! A connection to another node, with or without TLS: bus links, the link to a master, MIGRATE and slot migrations.
//!
//! Without TLS, bytes go straight to the socket. With TLS they pass through a [`TlsSession`] session, as for clients. A
//! connection can be duplicated, so that one task reads while another writes; the duplicates share the session. What
//! the session itself must send, such as alerts, goes out with the next data, or as soon as something was received.

use std::cell::{Cell, RefCell};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::OwnedFd;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use runtime::executor;
use runtime::executor::Stream;
use rustls::{ClientConfig, ServerConfig};

use crate::session::TlsSession;

/// The size of a read of encrypted bytes.
const WIRE_BYTES: usize = 32 * 1024;

/// This end of a connection.
pub struct Channel {
    stream: Stream,
    secure: Option<Rc<Shared>>,
    /// Decrypted bytes that were received but not read yet.
    plain: Vec<u8>,
    /// The session has ended; nothing more will be received.
    ended: bool,
}

/// The TLS session of a connection and its duplicates.
struct Shared {
    session: RefCell<TlsSession>,
    /// Whether one of the duplicates is sending. It then sends the data of the others too, so that TLS records stay
    /// whole and in order. If a send is cancelled, this stays set on purpose: half a record makes the connection
    /// useless.
    sending: Cell<bool>,
}

impl Channel {
    /// Connects to `address`, from the local address `source` if one is given. With `tls`, the handshake is complete
    /// when this returns.
    ///
    /// # Errors
    /// The error of the system; `TimedOut` after `limit`; `InvalidData` if one end does not trust the other.
    pub async fn connect(
        address: SocketAddr,
        source: Option<IpAddr>,
        limit: Duration,
        tls: Option<Arc<ClientConfig>>,
    ) -> io::Result<Channel> {
        let secure = tls.map(|tls| TlsSession::connect(tls, address.ip())).transpose().map_err(broken)?;
        let connecting = async {
            let stream = Stream::connect(address, source, limit).await?;
            let mut channel = Channel::new(stream, secure);
            channel.handshake().await?;
            Ok(channel)
        };
        executor::with_deadline(limit, connecting).await
    }

    /// Wraps a connection that the other node opened.
    ///
    /// # Errors
    /// The session cannot start.
    pub fn accepted(stream: Stream, tls: Option<Arc<ServerConfig>>) -> io::Result<Channel> {
        let secure = tls.map(TlsSession::accept).transpose().map_err(broken)?;
        Ok(Channel::new(stream, secure))
    }

    /// Wraps a connection, with its session if it has one.
    pub fn new(stream: Stream, secure: Option<TlsSession>) -> Channel {
        let share = |session| Rc::new(Shared { session: RefCell::new(session), sending: Cell::new(false) });
        Channel { stream, secure: secure.map(share), plain: Vec::new(), ended: false }
    }

    /// Duplicates the connection. Only one of the duplicates may read.
    pub fn duplicate(&self) -> Channel {
        let (stream, secure) = (self.stream.duplicate(), self.secure.clone());
        Channel { stream, secure, plain: Vec::new(), ended: false }
    }

    /// The socket, only for closing the connection. To read and write, use the channel.
    pub fn socket(&self) -> &Stream {
        &self.stream
    }

    /// Gives the connection up for use on the client ring: its socket, its session, and the bytes that were received
    /// but not read.
    ///
    /// # Errors
    /// The error of the system; `Other` if there is still a duplicate.
    pub fn hand_over(mut self) -> io::Result<(OwnedFd, Option<Box<TlsSession>>, Vec<u8>)> {
        let socket = self.stream.blocking_descriptor()?;
        let unshare = |shared| Rc::try_unwrap(shared).map_err(|_| io::Error::from(io::ErrorKind::Other));
        let shared = self.secure.take().map(unshare).transpose()?;
        Ok((
            socket,
            shared.map(|shared| Box::new(shared.session.into_inner())),
            std::mem::take(&mut self.plain),
        ))
    }

    /// Ends the connection, for its duplicates too.
    pub fn shut(&self) {
        self.end_session();
        self.stream.shut();
    }

    fn end_session(&self) {
        if let Some(shared) = self.secure.as_ref().filter(|shared| !shared.sending.get()) {
            shared.session.borrow_mut().close_now(&*self.stream.socket());
        }
    }

    /// Reads some bytes; 0 at the end of the stream.
    ///
    /// # Errors
    /// The error of the system; `InvalidData` if the peer violates the protocol.
    pub async fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.secure.is_none() {
            return self.stream.read(buffer).await;
        }
        while self.plain.is_empty() && !self.ended {
            // Redis ends a snapshot with a record that cannot be decrypted, because its child has used the session. What
            // came before is read first, and then the stream has ended.
            match self.receive().await {
                Err(error) if self.plain.is_empty() => return Err(error),
                Err(_) => self.ended = true,
                Ok(()) => {}
            }
        }
        let len = self.plain.len().min(buffer.len());
        buffer[..len].copy_from_slice(&self.plain[..len]);
        self.plain.drain(..len);
        Ok(len)
    }

    /// Writes all bytes.
    ///
    /// # Errors
    /// The error of the system.
    pub async fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        let Some(shared) = self.secure.clone() else { return self.stream.write_all(bytes).await };
        shared.session.borrow_mut().put(bytes);
        self.flush(&shared).await
    }

    async fn handshake(&mut self) -> io::Result<()> {
        let Some(shared) = self.secure.clone() else { return Ok(()) };
        self.flush(&shared).await?;
        while shared.session.borrow().is_handshaking() {
            if self.ended {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            self.receive().await?;
        }
        Ok(())
    }

    /// Receives and decrypts bytes, and sends what the session must reply.
    async fn receive(&mut self) -> io::Result<()> {
        let Some(shared) = self.secure.clone() else { return Ok(()) };
        let mut wire = vec![0; WIRE_BYTES];
        let len = self.stream.read(&mut wire).await?;
        let plain = &mut self.plain;
        let fed = shared.session.borrow_mut().feed(&wire[..len], &mut |bytes| plain.extend_from_slice(bytes));
        self.ended = len == 0 || matches!(fed, Ok(false));
        self.flush(&shared).await?;
        fed.map(drop).map_err(broken)
    }

    /// Sends all data of the session, unless a duplicate is sending already.
    async fn flush(&mut self, shared: &Shared) -> io::Result<()> {
        if shared.sending.replace(true) {
            return Ok(());
        }
        loop {
            let bytes = shared.session.borrow_mut().take();
            if bytes.is_empty() {
                break;
            }
            self.stream.write_all(&bytes).await?;
        }
        shared.sending.set(false);
        Ok(())
    }
}

impl Drop for Channel {
    fn drop(&mut self) {
        if self.secure.as_ref().is_some_and(|shared| Rc::strong_count(shared) == 1) {
            self.end_session();
        }
    }
}

fn broken(error: rustls::Error) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}
