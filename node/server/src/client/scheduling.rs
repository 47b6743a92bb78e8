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
use crate::mesh::message::Message;
use crate::mesh::sized_message::SizedMessage;

/// The age of an event loop iteration, in nanoseconds, at which a client with more requests must yield.
const LONG_ITERATION_NS: u64 = 2_000_000;

impl Core {
    /// Leaves the further requests of `client` for the next iteration if this one has lasted long. It has run some
    /// already.
    #[inline]
    pub fn yield_if_long(&mut self, client: &mut Client) {
        if self.turn.started.elapsed_ns() >= LONG_ITERATION_NS {
            self.yield_client(client);
        }
    }

    /// Leaves the further requests of `client` for the next iteration.
    pub fn yield_client(&mut self, client: &mut Client) {
        if !client.yielded {
            client.yielded = true;
            self.connections.yielded.push(client.index);
        }
    }

    /// Resumes the clients that have yielded.
    pub fn resume_yielded(&mut self) {
        let mut rested = std::mem::take(&mut self.connections.yielded);
        // The first client gets most of the iteration's time, so another one is first each time.
        if !rested.is_empty() {
            rested.rotate_left(1);
        }
        for index in rested {
            let Some(client) = self.connections.clients.get(index) else { continue };
            client.yielded = false;
            self.queue_flush(index);
        }
    }

    /// Runs requests that had to wait and may run now.
    pub fn resume_clients(&mut self) {
        let mut at = 0;
        // Running them may add further clients.
        while let Some(index) = self.connections.flush_queue.get(at).copied() {
            at += 1;
            // If a later client unblocks this one again, it comes up a second time.
            if let Some(client) = self.connections.clients.get(index) {
                client.queued = false;
            }
            self.resume_client(index);
            while self.close_half_closed(index) {
                self.resume_client(index);
            }
        }
    }

    fn resume_client(&mut self, index: u32) {
        let Some(client) = self.connections.clients.get(index) else { return };
        let runs = client.may_run() && client.input.is_some() && client.reply_queue.is_none();
        if !runs && !client.recv_paused {
            return;
        }
        let generation = client.generation;
        let Some(mut client) = self.connections.clients.take(index, generation) else { return };
        if runs {
            self.ensure_reply_buffer(&mut client);
            self.run_input(&mut client);
        }
        if client.recv_paused && client.closing != Closing::Now && !self.has_read_enough(&client) {
            client.recv_paused = false;
            if !client.receiving {
                self.connections.recv_rearm.push(index);
            }
        }
        self.count_client(&mut client);
        self.connections.clients.put(client);
        self.serve_blocked();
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

    /// Handles a client whose peer has closed its side: it closes after its replies once all its requests have run.
    /// Returns whether this has unblocked a command, so that the next requests may run.
    fn close_half_closed(&mut self, index: u32) -> bool {
        let session = self.session_at(index);
        let Some(client) = self.connections.clients.get(index) else { return false };
        if client.closing != Closing::AfterRequests {
            return false;
        }
        let (blocked, elsewhere) = (client.blocked, client.reply_queue.is_some());
        if client.may_run() && !elsewhere {
            // What is left of its input is an incomplete request.
            client.closing = Closing::AfterReply;
            return false;
        }
        if elsewhere {
            for core in self.siblings.mesh.siblings() {
                let unblock = SizedMessage::new(|| Message::Unblock { session, with_error: false });
                self.siblings.mesh.send_in_order(core, unblock);
            }
        }
        // SETSLOT is not interrupted: its wait ends by itself.
        if (blocked || elsewhere) && !self.propagation.replication.waits.sets_slot(session) {
            self.unblock(session, false);
        }
        blocked && self.connections.clients.get(index).is_some_and(|client| !client.blocked)
    }
}
