//! Push messages that must wait until the reply of a running command is complete.
//!
//! While a client's command runs, the client is not in the table, and its reply may be half written. Messages for it
//! are collected here and follow the reply, as in Redis. Inside EXEC or a script they follow the whole reply. The same
//! holds for a blocked client whose command runs again at the end of another client's command.

use config::BufferLimit;
use resp::Reply;
use runtime::log::warning;

use crate::client::connection::Client;

/// Push messages for a client whose command is running.
#[derive(Default)]
pub struct DeferredPushes {
    reply: Reply,
    /// The client's class for output buffer limits.
    class: usize,
    /// The messages exceed the hard limit: the client will be closed.
    overflow: bool,
}

/// Push messages for a blocked client whose command runs again.
#[derive(Default)]
pub struct ResumedPushes {
    client: Option<u32>,
    pushes: DeferredPushes,
}

impl DeferredPushes {
    /// Prepares for a command of `client`.
    #[inline]
    pub fn begin(&mut self, client: &Client) {
        self.reply.proto = client.proto();
        self.class = client.class();
    }

    /// Whether there are no messages.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.reply.is_empty()
    }

    /// Adds a message, unless the limit is exceeded.
    pub fn write(&mut self, limits: &[BufferLimit], write: impl FnOnce(&mut Reply)) {
        if !self.overflow {
            write(&mut self.reply);
            self.overflow = limits[self.class].is_over_hard(self.reply.len());
        }
    }
}

impl DeferredPushes {
    /// Appends the messages to `reply`.
    pub fn append_to(&self, reply: &mut Reply) {
        reply.append(&self.reply);
    }

    /// Whether the messages exceed the hard limit, so that the client must be closed.
    pub fn exceed_limit(&self) -> bool {
        self.overflow
    }

    /// Returns the buffer for reuse.
    pub fn into_buffer(self) -> Vec<u8> {
        self.reply.into_buffer()
    }
}

impl ResumedPushes {
    /// The command of `client` is about to run again.
    pub fn begin(&mut self, client: &Client) {
        self.client = Some(client.index);
        self.pushes.begin(client);
    }

    /// The messages for the client with this index, if its command runs again.
    pub fn of(&mut self, client: u32) -> Option<&mut DeferredPushes> {
        (self.client == Some(client)).then_some(&mut self.pushes)
    }

    /// The command has run. Returns the client's index and its messages, if there are any.
    pub fn end(&mut self) -> Option<(u32, DeferredPushes)> {
        let ResumedPushes { client, pushes } = std::mem::take(self);
        client.filter(|_| !pushes.is_empty()).map(|client| (client, pushes))
    }
}

/// Closes a client that exceeds its output buffer limit, because it does not read fast enough.
pub fn close_slow_reader(client: &mut Client) {
    warning!("Client {} closed for overcoming of output buffer limits.", client.peer);
    client.shut();
}
