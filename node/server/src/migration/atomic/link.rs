//! The source's connection to the target of an atomic slot migration. Both sides send commands.

use std::io;
use std::time::{Duration, Instant};

use resp::{Limits, Parsed, Parser};
use runtime::executor;

use crate::tls::channel::Channel;

/// The output buffer is sent when it reaches this size, and in writes of at most this size, in bytes.
const SEND: usize = 64 * 1024;

/// Minimum interval between keepalives.
const KEEPALIVE: Duration = Duration::from_secs(1);

const READ: usize = 4 * 1024;

const LIMITS: Limits = Limits { bulk_max: 1024 * 1024, authenticated: true };

pub struct Link {
    stream: Channel,
    limit: Duration,
    out: Vec<u8>,
    unread: Vec<u8>,
    /// When the last keepalive was sent.
    last_keepalive: Instant,
}

impl Link {
    /// Wraps a connection. `limit` is the longest wait for any single read or write.
    pub fn new(stream: Channel, limit: Duration) -> Link {
        Link { stream, limit, out: Vec::new(), unread: Vec::new(), last_keepalive: Instant::now() }
    }

    /// Queues a command. The queue is sent when it is large enough.
    pub async fn send(&mut self, words: &[&[u8]]) -> io::Result<()> {
        resp::write_command(&mut self.out, words.iter());
        self.send_keepalive().await
    }

    /// Like [`Link::send`], for a command that consists of several buffers.
    pub async fn send_parts(&mut self, parts: impl Iterator<Item = Vec<u8>>) -> io::Result<()> {
        for part in parts {
            self.out.extend_from_slice(&part);
            if self.out.len() >= SEND {
                self.flush().await?;
                executor::yield_now().await;
            }
        }
        self.send_keepalive().await
    }

    /// Queues a keepalive if one is due, and sends the queue if it is large enough.
    async fn send_keepalive(&mut self) -> io::Result<()> {
        if self.last_keepalive.elapsed() >= KEEPALIVE {
            self.last_keepalive = Instant::now();
            resp::write_command(&mut self.out, [&b"CLUSTER"[..], b"SYNCSLOTS", b"ACK"].iter());
        }
        if self.out.len() >= SEND { self.flush().await } else { Ok(()) }
    }

    /// Sends the queue.
    pub async fn flush(&mut self) -> io::Result<()> {
        for part in self.out.chunks(SEND) {
            executor::with_deadline(self.limit, self.stream.write_all(part)).await?;
        }
        self.out.clear();
        Ok(())
    }

    /// Sends the queue and `CLUSTER SYNCSLOTS word`.
    pub async fn send_word(&mut self, word: &str) -> io::Result<()> {
        self.send(&[b"CLUSTER", b"SYNCSLOTS", word.as_bytes()]).await?;
        self.flush().await
    }

    /// Waits for `CLUSTER SYNCSLOTS word`, ignoring keepalives.
    pub async fn expect_word(&mut self, word: &str) -> io::Result<()> {
        loop {
            let words = self.read().await?;
            match words.get(2).map(String::as_str) {
                Some(heard) if heard.eq_ignore_ascii_case(word) => return Ok(()),
                Some(heard) if heard.eq_ignore_ascii_case("ack") => {}
                _ => return Err(io::Error::other(words.join(" "))),
            }
        }
    }

    /// Sends the queue and waits for `+OK`.
    pub async fn expect_ok(&mut self) -> io::Result<()> {
        self.flush().await?;
        let words = self.read().await?;
        if words == ["+OK"] { Ok(()) } else { Err(io::Error::other(words.join(" "))) }
    }

    /// The words of the next command or single-line reply. The parser accepts such a reply as an inline command.
    async fn read(&mut self) -> io::Result<Vec<String>> {
        loop {
            let mut parser = Parser::default();
            match parser.parse(&self.unread, &LIMITS) {
                Ok(Parsed::Request { consumed }) => {
                    let words = parser.args(&self.unread[..consumed]);
                    let words = words.map(|word| String::from_utf8_lossy(word).into_owned()).collect();
                    self.unread.drain(..consumed);
                    return Ok(words);
                }
                Ok(Parsed::Empty { consumed }) => drop(self.unread.drain(..consumed)),
                Ok(Parsed::Incomplete) => {
                    let mut buffer = [0; READ];
                    match executor::with_deadline(self.limit, self.stream.read(&mut buffer)).await? {
                        0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                        count => self.unread.extend_from_slice(&buffer[..count]),
                    }
                }
                Err(_) => return Err(io::ErrorKind::InvalidData.into()),
            }
        }
    }
}
