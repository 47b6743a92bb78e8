//! Idle connections to other servers, kept for the next MIGRATE. Resharding sends many of them in a row.
//!
//! A connection in use belongs to the task that uses it and is not listed here.

use tls::channel::Channel;

/// Maximum number of idle connections.
const KEEP: usize = 64;

/// Maximum idle time, in milliseconds.
const KEEP_MS: u64 = 10_000;

/// A connection to another server.
pub struct Connection {
    pub(in crate::migration) stream: Channel,
    /// The selected database; `None` if unknown.
    pub(in crate::migration) db: Option<i64>,
    /// Whose payloads the server is taken to read.
    pub(in crate::migration) family: rdb::format::Family,
}

struct Idle {
    host: String,
    port: u16,
    since_ms: u64,
    target: Connection,
}

/// Idle connections, most recently used last.
#[derive(Default)]
pub struct IdleConnections(Vec<Idle>);

impl IdleConnections {
    /// The number of idle connections.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Takes an idle connection to this address.
    pub fn take(&mut self, host: &str, port: u16) -> Option<Connection> {
        let at = self.0.iter().rposition(|idle| idle.host == host && idle.port == port)?;
        Some(self.0.remove(at).target)
    }

    /// Keeps a connection for reuse. If there are too many, the oldest one is closed.
    pub fn give(&mut self, host: &str, port: u16, target: Connection, now_ms: u64) {
        if self.0.len() == KEEP {
            self.0.remove(0);
        }
        self.0.push(Idle { host: host.to_owned(), port, since_ms: now_ms, target });
    }

    /// Closes connections that were idle for too long.
    pub fn close_idle(&mut self, now_ms: u64) {
        self.0.retain(|idle| now_ms.saturating_sub(idle.since_ms) <= KEEP_MS);
    }
}
