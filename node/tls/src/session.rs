//! The TLS session of a connection.
//!
//! rustls does no I/O of its own, which suits io_uring: received bytes go in and plain requests come out; replies go in
//! and encrypted bytes come out. What the session itself must send (handshake, alerts) goes out with the replies, or
//! alone.

use std::io::{Read, Write};
use std::net::IpAddr;
use std::os::fd::AsFd;
use std::sync::Arc;

use resp::Reply;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, Connection, ServerConfig, ServerConnection};
use socket2::SockRef;

use crate::certificate::VERSION_1;

/// The size of the buffer for decrypted bytes. A TLS record holds at most 16 KiB.
const PORTION: usize = 64 * 1024;

/// The session of one connection.
pub struct TlsSession {
    session: Connection,
    /// Whether `close_notify` was sent.
    sent_close_notify: bool,
    /// Received bytes that were not fed yet.
    kept: Vec<u8>,
}

impl TlsSession {
    /// The server's end of a session.
    ///
    /// # Errors
    /// None is expected.
    pub fn accept(config: Arc<ServerConfig>) -> Result<TlsSession, rustls::Error> {
        Ok(TlsSession::new(ServerConnection::new(config)?.into()))
    }

    /// The client's end of a session with the server at `ip`.
    ///
    /// # Errors
    /// None is expected.
    pub fn connect(config: Arc<ClientConfig>, ip: IpAddr) -> Result<TlsSession, rustls::Error> {
        Ok(TlsSession::new(ClientConnection::new(config, ServerName::IpAddress(ip.into()))?.into()))
    }

    fn new(mut session: Connection) -> TlsSession {
        // No limit here: the limits on output buffers and links apply, as without TLS.
        session.set_buffer_limit(None);
        TlsSession { session, sent_close_notify: false, kept: Vec::new() }
    }

    /// Whether the handshake is still in progress.
    pub fn is_handshaking(&self) -> bool {
        self.session.is_handshaking()
    }

    /// Whether the peer's first message has been handled. Until it has the answer, it cannot send any data.
    pub fn has_begun(&self) -> bool {
        self.session.protocol_version().is_some()
    }

    /// The certificates that the peer has presented, its own first.
    pub fn peer_certificates(&self) -> Vec<Vec<u8>> {
        self.session.peer_certificates().unwrap_or_default().iter().map(|der| der.to_vec()).collect()
    }

    /// Keeps received bytes, to be fed later.
    pub fn keep(&mut self, received: &[u8]) {
        self.kept.extend_from_slice(received);
    }

    /// The number of bytes that are kept.
    pub fn kept_len(&self) -> usize {
        self.kept.len()
    }

    /// Takes the bytes that were kept.
    pub fn take_kept(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.kept)
    }

    /// Decrypts received bytes and calls `hear` with the result. Returns false at the end of the session.
    ///
    /// # Errors
    /// The peer violated the protocol or rejected the handshake. What the session still has to send then, an alert, is
    /// its last data.
    pub fn feed(&mut self, mut received: &[u8], hear: &mut impl FnMut(&[u8])) -> Result<bool, rustls::Error> {
        let mut plain = Vec::new();
        while !received.is_empty() {
            // Reading from memory cannot fail. 0 means that the peer has sent `close_notify`.
            if self.session.read_tls(&mut received).unwrap_or(0) == 0 {
                return Ok(false);
            }
            // The records before a bad one count.
            let state = self.session.process_new_packets().map_err(explain);
            plain.resize(
                state.as_ref().map_or(PORTION, |state| state.plaintext_bytes_to_read().min(PORTION)),
                0,
            );
            while let Ok(count @ 1..) = self.session.reader().read(&mut plain) {
                hear(&plain[..count]);
            }
            if state?.peer_has_closed() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Whether the session itself has something to send.
    pub fn wants_send(&self) -> bool {
        self.session.wants_write()
    }

    /// Queues `close_notify`, by which the peer can tell a regular end from a broken connection. Returns false if that
    /// was done before.
    pub fn send_close_notify(&mut self) -> bool {
        if !self.sent_close_notify {
            self.session.send_close_notify();
        }
        !std::mem::replace(&mut self.sent_close_notify, true)
    }

    /// Sends `close_notify` on a socket that is about to be closed, if it has room. All bytes that were taken from the
    /// session must have been sent.
    pub fn close_now(&mut self, socket: &impl AsFd) {
        if self.send_close_notify() {
            // A peer that does not read, or is gone, does not miss it.
            let _ =
                SockRef::from(socket).send_with_flags(&self.take(), libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL);
        }
    }

    /// Encrypts `reply`. The result starts with what the session itself has to send.
    pub fn encrypt(&mut self, reply: &Reply) -> Vec<u8> {
        reply.segments().for_each(|segment| self.put(segment.bytes()));
        self.take()
    }

    /// Encrypts `plain`; [`TlsSession::take`] returns it.
    pub fn put(&mut self, plain: &[u8]) {
        // Writing to memory cannot fail.
        let _ = self.session.writer().write_all(plain);
    }

    /// Takes all encrypted bytes that are to be sent.
    pub fn take(&mut self) -> Vec<u8> {
        let mut bytes = Vec::new();
        while self.session.wants_write() {
            if self.session.write_tls(&mut bytes).unwrap_or(0) == 0 {
                break;
            }
        }
        bytes
    }
}

/// Says what to do about a peer's certificate that OpenSSL accepts and rustls does not. rustls tells the cause only as
/// the text of an error of webpki.
fn explain(error: rustls::Error) -> rustls::Error {
    let why = match error.to_string() {
        text if text.contains("UnsupportedCertVersion") => VERSION_1,
        text if text.contains("CaUsedAsEndEntity") => {
            "it is that of an authority (CA:TRUE). Use one that it has signed"
        }
        _ => return error,
    };
    rustls::Error::General(format!("the peer's certificate is refused: {why}"))
}
