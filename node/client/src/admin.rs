//! A blocking connection, with one reply at a time.

use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::time::Duration;

use rustls::StreamOwned;

use crate::encode_command;
use crate::tls::Tls;
use crate::value::{Limits, Value};

/// A faulty server must not use up the memory or the stack of a tool.
const LIMITS: Limits = Limits { line: 1 << 20, string: 512 << 20, elements: 1 << 20, depth: 16 };

/// How a connection authenticates.
#[derive(Debug, Clone, Default)]
pub struct Login {
    /// ACL user; `None` is the default user.
    pub user: Option<String>,
    /// Password, if the server requires one.
    pub password: Option<String>,
    /// RESP version, 2 or 3.
    pub resp: u8,
    /// TLS settings; `None` for a plain connection.
    pub tls: Option<Tls>,
}

impl Login {
    /// The commands that a new connection sends first.
    pub fn commands(&self, readonly: bool) -> Vec<Vec<u8>> {
        let mut commands = Vec::new();
        let user = self.user.as_deref().unwrap_or("default");
        match (&self.password, self.resp) {
            (Some(password), 3) => commands.push(encode_command(&["HELLO", "3", "AUTH", user, password])),
            (None, 3) => commands.push(encode_command(&["HELLO", "3"])),
            (Some(_), _) => commands.push(encode_command(&self.auth_words())),
            (None, _) => {}
        }
        if readonly {
            commands.push(encode_command(&["READONLY"]));
        }
        commands
    }

    fn auth_words(&self) -> Vec<&str> {
        let words = [Some("AUTH"), self.user.as_deref(), self.password.as_deref()];
        words.into_iter().flatten().collect()
    }
}

/// A socket, or a TLS session on top of one.
trait Stream: Read + Write + Send + Sync {}

impl<T: Read + Write + Send + Sync> Stream for T {}

/// A connection. It begins in RESP2.
pub struct Admin {
    stream: BufReader<Box<dyn Stream>>,
    address: SocketAddr,
}

/// Resolves `host` and `port` to the first address.
pub fn resolve(host: &str, port: u16) -> Result<SocketAddr, String> {
    resolve_all(host, port).map(|found| found[0])
}

/// Resolves `host` and `port` to at least one address.
pub fn resolve_all(host: &str, port: u16) -> Result<Vec<SocketAddr>, String> {
    let found = (host, port).to_socket_addrs().map_err(|e| format!("cannot find host '{host}': {e}"))?;
    Some(Vec::from_iter(found))
        .filter(|found| !found.is_empty())
        .ok_or_else(|| format!("host '{host}' has no address"))
}

impl Admin {
    /// Connects and logs in. `limit` is the timeout of each step. The error is one line for the user.
    pub fn connect(address: SocketAddr, login: &Login, limit: Duration) -> Result<Admin, String> {
        let failed = |e: std::io::Error| format!("cannot connect to {address}: {e}");
        let stream = TcpStream::connect_timeout(&address, limit).map_err(failed)?;
        stream.set_nodelay(true).map_err(failed)?;
        stream.set_read_timeout(Some(limit)).map_err(failed)?;
        stream.set_write_timeout(Some(limit)).map_err(failed)?;
        let stream: Box<dyn Stream> = match &login.tls {
            None => Box::new(stream),
            Some(tls) => {
                let session = tls.connect(address).map_err(|e| format!("{address}: {e}"))?;
                let mut stream = StreamOwned::new(session, stream);
                stream.conn.complete_io(&mut stream.sock).map_err(failed)?;
                Box::new(stream)
            }
        };
        let mut admin = Admin { stream: BufReader::new(stream), address };
        if login.password.is_some() {
            admin.call(&login.auth_words())?;
        }
        Ok(admin)
    }

    /// The address of the server.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Sends a command and returns its reply. An error reply becomes an `Err`.
    pub fn call(&mut self, words: &[&str]) -> Result<Value, String> {
        match self.try_call(words)? {
            Value::Error(text) => Err(format!("{}: {} failed: {text}", self.address, words[0])),
            value => Ok(value),
        }
    }

    /// Sends a command and returns its reply. An error reply becomes a [`Value::Error`].
    pub fn try_call(&mut self, words: &[&str]) -> Result<Value, String> {
        self.send(&encode_command(words))?;
        self.receive()
    }

    /// Sends encoded commands without waiting for the replies.
    pub fn send(&mut self, bytes: &[u8]) -> Result<(), String> {
        let address = self.address;
        self.stream.get_mut().write_all(bytes).map_err(|e| format!("{address}: {e}"))
    }

    /// Sends a command whose arguments may be any bytes. An error reply becomes an `Err`.
    pub fn ask(&mut self, words: &[&[u8]]) -> Result<Value, String> {
        self.send(&encode_command(words))?;
        match self.receive()? {
            Value::Error(text) => Err(format!("{}: {text}", self.address)),
            value => Ok(value),
        }
    }

    /// Appends received bytes to `line`. Returns whether the line is complete. A timeout is not an error.
    pub fn read_line(&mut self, line: &mut Vec<u8>) -> Result<bool, String> {
        match self.stream.read_until(b'\n', line) {
            Ok(_) if line.ends_with(b"\n") => Ok(true),
            Ok(_) => Err(format!("{}: the connection was closed", self.address)),
            Err(e) if matches!(e.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => Ok(false),
            Err(e) => Err(format!("{}: {e}", self.address)),
        }
    }

    /// The received bytes, for what is not a reply.
    pub fn input(&mut self) -> &mut impl BufRead {
        &mut self.stream
    }

    /// Receives a reply.
    pub fn receive(&mut self) -> Result<Value, String> {
        Value::read(&mut self.stream, LIMITS).map_err(|e| match e.kind() {
            std::io::ErrorKind::WouldBlock => format!("{}: timed out waiting for a reply", self.address),
            // TLS errors have their own message.
            std::io::ErrorKind::InvalidData if e.get_ref().is_none() => {
                format!("{}: does not speak the Redis protocol (a TLS port needs --tls)", self.address)
            }
            _ => format!("{}: {e}", self.address),
        })
    }
}
