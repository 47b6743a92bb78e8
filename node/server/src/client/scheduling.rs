//! Decides when the requests of a client run.
//!
//! A client that sends a long pipeline must not make the others wait. After a while its further requests are left for
//! the next event loop iteration, and nothing more is received from it while it has enough to run. A client that had to
//! wait for something else continues when it may.
//!
//! A client may close its side of the connection after its last request, as `printf ... | nc -N` does. All its requests
//! are still run and answered, then the connection closes. But the client may as well have disconnected, which looks
//! the same. So it must not wait for something that it would take and lose: a command that is blocked on a key or on
//! replicas replies as if it had timed out.

use crate::client::connection::{Client, Closing, Role};
use crate::core::Core;
use crate::process::session::SessionId;

/// The age of an event loop iteration, in nanoseconds, at which a client with more requests must yield.
const LONG_ITERATION_NS: u64 = 2_000_000;

impl Core {
    /// Leaves the further requests of `client` for the next iteration if this one has lasted long. It has run some
    /// already.
    #[inline]
    pub fn yield_if_long(&mut self, client: &mut Client) {
        if self.scheduler.started.elapsed_ns() >= LONG_ITERATION_NS {
            self.yield_client(client);
        }
    }

    /// Leaves the further requests of `client` for the next iteration.
    pub fn yield_client(&mut self, client: &mut Client) {
        if !client.yielded {
            client.yielded = true;
            self.clients.yielded.push(client.index);
        }
    }

    /// Resumes the clients that have yielded.
    pub fn resume_yielded(&mut self) {
        let mut rested = std::mem::take(&mut self.clients.yielded);
        // The first client gets most of the iteration's time, so another one is first each time.
        if !rested.is_empty() {
            rested.rotate_left(1);
        }
        for index in rested {
            let Some(client) = self.clients.table.get(index) else { continue };
            client.yielded = false;
            self.queue_flush(index);
        }
    }

    /// The peer of `client` has closed its side of the connection.
    pub fn peer_closed(&mut self, client: &mut Client) {
        match client.role {
            Role::Client if client.import.is_none() => {
                client.closing = client.closing.max(Closing::AfterRequests);
            }
            _ => client.shut(),
        }
    }
}

impl Core {
    /// The session ID of a client of this core.
    pub fn session(&self, client: &Client) -> SessionId {
        SessionId { core: self.env.index(), index: client.index, generation: client.generation }
    }
}

impl Core {
    /// Tells the event loop to look at this client: it has replies to send or requests to run.
    pub fn queue_flush(&mut self, index: u32) {
        if let Some(client) = self.clients.table.get(index).filter(|client| !client.queued) {
            client.queued = true;
            self.clients.flush_queue.push(index);
        }
    }
}
