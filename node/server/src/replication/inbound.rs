//! Bytes received from the master and not applied yet. `replication::apply` runs them.

use resp::Reply;

use crate::client::input::Input;
use crate::client::transaction::Queued;

/// The part of the master's stream that is not applied yet.
#[derive(Default)]
pub struct Inbound {
    /// What is not parsed yet.
    pub input: Input,
    /// The commands of a transaction whose EXEC has not arrived.
    pub queue: Option<Vec<Queued>>,
    /// That transaction as it was sent.
    pub queued_bytes: Reply,
    /// The master asked for an acknowledgement.
    pub ack_asked: bool,
}

impl Inbound {
    /// The number of bytes received and not applied.
    pub fn len(&self) -> usize {
        self.queued_bytes.len() + self.input.len()
    }
}
