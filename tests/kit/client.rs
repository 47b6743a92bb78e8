//! The client of the tools, for tests: a failure of the connection is a panic, and an error reply is a value.

use std::io::{self, BufRead, ErrorKind, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;

use client::{Admin, Limits, Login};
pub use client::{Value, encode_command as encode};

/// Tests ask for huge replies on purpose.
const NO_LIMITS: Limits =
    Limits { line: u64::MAX, string: usize::MAX, elements: usize::MAX, depth: u32::MAX };
/// Timeout of a reply, after which the test fails.
const REPLY_LIMIT: Duration = Duration::from_secs(30);

/// A connection.
pub struct Client(Admin);

impl Client {
    /// Connects to a local port.
    pub fn connect(port: u16) -> Client {
        Client(
            Admin::connect(([127, 0, 0, 1], port).into(), &Login::default(), REPLY_LIMIT)
                .expect("the server listens"),
        )
    }

    /// Sends bytes unchanged.
    pub fn send(&mut self, bytes: &[u8]) {
        self.0.send(bytes).expect("the server reads");
    }

    /// Sends bytes unchanged. `None` if the connection is closed.
    pub fn try_send(&mut self, bytes: &[u8]) -> Option<()> {
        self.0.send(bytes).ok()
    }

    /// Sends a command and reads its reply.
    pub fn call(&mut self, words: &[impl AsRef<[u8]>]) -> Value {
        self.send(&encode(words));
        self.read().expect("the server answers")
    }

    /// Sends a command given as one line and reads its reply.
    pub fn line(&mut self, line: &str) -> Value {
        self.call(&line.split_whitespace().collect::<Vec<_>>())
    }

    /// Reads one reply. `None` if the server has closed the connection.
    pub fn read(&mut self) -> Option<Value> {
        let mut line = Vec::new();
        if let Err(e) = self.input().read_until(b'\n', &mut line) {
            assert!(e.kind() == ErrorKind::ConnectionReset, "no reply: {e}");
        }
        let reply = line.ends_with(b"\n").then(|| Value::read(&mut line.chain(self.input()), NO_LIMITS))?;
        Some(reply.unwrap_or_else(|e| panic!("the reply that begins with {}: {e}", line.escape_ascii())))
    }

    /// The received bytes, for what is not a reply.
    pub fn input(&mut self) -> &mut impl BufRead {
        self.0.input()
    }

    /// Sends the commands in pipelines, like [`Client::line`]. Panics if one of them fails.
    pub fn lines(&mut self, lines: impl IntoIterator<Item = String>) {
        let mut lines = lines.into_iter().map(|line| encode(&Vec::from_iter(line.split(' ')))).peekable();
        while lines.peek().is_some() {
            let batch: Vec<Vec<u8>> = lines.by_ref().take(200).collect();
            self.send(&batch.concat());
            for _ in batch {
                let reply = self.read();
                assert!(!matches!(reply, None | Some(Value::Error(_))), "{reply:?}");
            }
        }
    }
}

/// Whether a server on `port` replies to PING. It has then closed this connection, which a test that counts clients would
/// otherwise find at times.
pub fn answers(port: u16) -> bool {
    let ping = || -> io::Result<bool> {
        let (mut stream, mut reply) = (TcpStream::connect(("127.0.0.1", port))?, [0; 7]);
        stream.set_read_timeout(Some(REPLY_LIMIT))?;
        stream.write_all(&encode(&["PING"]))?;
        stream.read_exact(&mut reply)?;
        stream.shutdown(Shutdown::Write)?;
        _ = stream.read_to_end(&mut Vec::new());
        Ok(&reply == b"+PONG\r\n")
    };
    ping().unwrap_or(false)
}
