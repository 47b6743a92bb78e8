//! Replies that wait for an fsync, under `appendfsync always`. `storage::aof::commit` explains group commit and decides.

use crate::client::connection::Client;

/// What happens to the replies of this event loop iteration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplyGate {
    /// They are sent now.
    SendNow,
    /// They are sent when the fsync in progress completes: it covers everything appended so far.
    AfterThisSync,
    /// They wait for the next fsync: the one in progress does not cover everything appended.
    AfterNextSync,
}

/// Indexes of clients whose replies are held back. Such a client may have disconnected meanwhile.
#[derive(Default)]
pub struct HeldReplies {
    /// Parked replies: handed to the output, and sent when the fsync in progress completes.
    parked: Vec<u32>,
    /// Replies left in the client's buffer until the next fsync.
    waiting: Vec<u32>,
}

impl HeldReplies {
    /// Sends the replies of the client at `index` when the fsync in progress completes.
    pub fn park(&mut self, index: u32) {
        self.parked.push(index);
    }

    /// Looks at `client` again when the fsync in progress completes.
    pub fn wait(&mut self, client: &mut Client) {
        if !client.waits_for_fsync {
            client.waits_for_fsync = true;
            self.waiting.push(client.index);
        }
    }

    /// Removes the clients whose parked replies can be sent now.
    pub fn take_parked(&mut self) -> Vec<u32> {
        std::mem::take(&mut self.parked)
    }

    /// Removes the clients to look at again.
    pub fn take_waiting(&mut self) -> Vec<u32> {
        std::mem::take(&mut self.waiting)
    }
}
