//! A TLS session between the ring and the protocol parser.
//!
//! rustls does no I/O itself, which suits io_uring: received bytes go in and plain ones come out, and requests go in
//! and TLS records come out. Messages of the session itself are sent together with requests, or alone.

use std::io::{BufRead, Write};
use std::net::SocketAddr;

use client::Tls;
use rustls::ClientConnection;

/// A TLS session without I/O.
#[derive(Debug)]
pub struct Session {
    inner: ClientConnection,
}

impl Session {
    /// Starts a session with the server at `address`.
    pub fn new(tls: &Tls, address: SocketAddr) -> Result<Session, rustls::Error> {
        let mut inner = tls.connect(address)?;
        // The size is limited by the pipeline, as for requests without TLS.
        inner.set_buffer_limit(None);
        Ok(Session { inner })
    }

    /// Whether the handshake is still in progress, so that requests must wait.
    pub fn is_handshaking(&self) -> bool {
        self.inner.is_handshaking()
    }

    /// Processes received bytes and passes the decrypted data to `plain`.
    ///
    /// # Errors
    /// The server violated the protocol or is not trusted.
    pub fn receive<E>(
        &mut self,
        mut received: &[u8],
        mut plain: impl FnMut(&[u8]) -> Result<(), E>,
    ) -> Result<Result<(), E>, rustls::Error> {
        // Reading from memory cannot fail. 0 means that the server has closed the session.
        while !received.is_empty() && self.inner.read_tls(&mut received).unwrap_or(0) > 0 {
            self.inner.process_new_packets()?;
            let mut reader = self.inner.reader();
            while let Ok(bytes) = reader.fill_buf()
                && !bytes.is_empty()
            {
                let (count, judged) = (bytes.len(), plain(bytes));
                reader.consume(count);
                if judged.is_err() {
                    return Ok(judged);
                }
            }
        }
        Ok(Ok(()))
    }

    /// Encrypts `out` in place. Pending messages of the session itself come first.
    pub fn encrypt(&mut self, out: &mut Vec<u8>) {
        // Writing to memory cannot fail.
        let _ = self.inner.writer().write_all(out);
        out.clear();
        while self.inner.wants_write() && self.inner.write_tls(out).unwrap_or(0) > 0 {}
    }
}
