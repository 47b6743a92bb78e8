//! Decides when the requests of a client run.
//!
//! A client that sends a long pipeline must not make the others wait. After a while its further requests are left for
//! the next event loop iteration, and nothing more is received from it while it has enough to run. A client that had to
//! wait for something else continues when it may.
//!
//! A client may close its side of the connection after its last request, as `printf ... | nc -N` does. All its requests
//! are still run and answered, then the connection closes. But the client may as well have disconnected, which looks
//! the same. So it must not wait for something that it would take and lose: a command that is blocked on a key or on
//! replicas replies as if it had timed out, and a blocking pop that a pause holds back does not run.

use std::net::Shutdown;

use base::probe::{self, Mark};
use resp::Reply;
use socket2::SockRef;

use crate::client::Clients;
use crate::client::connection::{Client, Closing, Role};
use crate::client::wait::Wait;
use crate::process::session::SessionId;
use crate::scheduler::Scheduler;

/// The age of an event loop iteration, in nanoseconds, at which a client with more requests must yield.
const LONG_ITERATION_NS: u64 = 2_000_000;

impl Clients {
    /// Leaves the further requests of `client` for the next iteration if this one has lasted long. It has run some
    /// already.
    #[inline]
    pub fn yield_if_long(&mut self, client: &mut Client, scheduler: &Scheduler) {
        if scheduler.iteration_ns() >= LONG_ITERATION_NS {
            self.yield_client(client);
        }
    }

    /// Leaves the further requests of `client` for the next iteration.
    pub fn yield_client(&mut self, client: &mut Client) {
        if !client.yielded {
            probe::mark(Mark::ClientYields);
            client.yielded = true;
            self.yielded.push(client.index());
        }
    }

    /// Whether clients continue in the next iteration, so that the event loop must not sleep.
    #[inline]
    pub fn has_yielded(&self) -> bool {
        !self.yielded.is_empty()
    }

    /// Resumes the clients that have yielded.
    pub fn resume_yielded(&mut self) {
        let mut yielded = std::mem::take(&mut self.yielded);
        // The first client gets most of the iteration's time, so another one is first each time.
        if !yielded.is_empty() {
            yielded.rotate_left(1);
        }
        for index in yielded {
            let Some(client) = self.table.get(index) else { continue };
            client.yielded = false;
            self.queue_flush(index);
        }
    }

    /// Tells the event loop to look at this client: it has replies to send or requests to run.
    pub fn queue_flush(&mut self, index: u32) {
        if let Some(client) = self.table.get(index).filter(|client| !client.queued) {
            client.queued = true;
            self.flush_queue.push(index);
        }
    }

    /// The index of the client at position `at` among those that the event loop must look at. If something happens to it
    /// from now on, it is queued again.
    #[inline]
    pub fn visit_queued(&mut self, at: usize) -> Option<u32> {
        let index = *self.flush_queue.get(at)?;
        if let Some(client) = self.get_mut(index) {
            client.queued = false;
        }
        Some(index)
    }

    /// Whether the event loop has clients to look at, so that it must not sleep.
    #[inline]
    pub fn has_work(&self) -> bool {
        !self.flush_queue.is_empty()
            || !self.recv_rearm.is_empty()
            || !self.handshakes.is_empty()
            || self.has_leaving()
    }

    /// Unblocks a client of this core and writes the reply of the command that has waited.
    pub fn resume_waiter(&mut self, session: SessionId, write: impl FnOnce(&mut Reply)) {
        let Some(client) = self.of_mut(session) else { return };
        if client.end_wait() {
            write(&mut client.reply);
        }
        self.queue_flush(session.index);
    }

    /// Lets all postponed clients try their next request again.
    pub fn resume_postponed(&mut self) {
        let mut postponed = Vec::new();
        for client in self.table.iter_mut().filter(|client| client.is_postponed()) {
            client.wait = Wait::Nothing;
            postponed.push(client.index());
        }
        postponed.into_iter().for_each(|index| self.queue_flush(index));
    }

    /// The same for one client.
    pub fn resume_postponed_one(&mut self, session: SessionId) {
        if let Some(client) = self.of_mut(session).filter(|client| client.is_postponed()) {
            client.wait = Wait::Nothing;
            self.queue_flush(session.index);
        }
    }

    /// Has the event loop start to receive from the client at `index`.
    pub fn start_receiving(&mut self, index: u32) {
        self.recv_rearm.push(index);
    }

    /// Receives from a client again, if that was paused.
    pub fn resume_receiving(&mut self, client: &mut Client) {
        if client.end_receive_pause() {
            self.start_receiving(client.index());
        }
    }

    /// Like [`Clients::resume_receiving`], for a client in the table.
    pub fn resume_receiving_at(&mut self, index: u32) {
        if self.get_mut(index).is_some_and(Client::end_receive_pause) {
            self.start_receiving(index);
        }
    }
}

impl Client {
    /// The peer has closed its side of the connection.
    pub fn peer_closed(&mut self) {
        if self.is_application() { self.close(Closing::AfterRequests) } else { self.shut() }
    }

    /// A receive has failed with `errno`. A request that waits while the core `is_paused` is dropped, as in Redis.
    pub fn socket_failed(&mut self, errno: i32, is_paused: bool) {
        if self.outlasts(errno, is_paused) && self.has_input() { self.peer_closed() } else { self.shut() }
    }

    /// A send has failed. The kernel may have further requests, and the receive must end after them: on a unix socket,
    /// the peer may have closed only its reading side.
    pub(super) fn send_failed(&mut self, errno: i32) {
        if !(self.outlasts(errno, false) && self.is_open() && self.is_application()) {
            return self.socket_failed(errno, false);
        }
        // An error means that the connection has ended already.
        let _ = SockRef::from(&self.endpoint.descriptor).shutdown(Shutdown::Both);
    }

    /// Whether the requests that have arrived still run, because the peer has only closed without reading. They do as far as
    /// they wait only for the cores: a single server would have run them before its first reply.
    fn outlasts(&self, errno: i32, is_paused: bool) -> bool {
        let is_held = self.wait == Wait::Blocked || self.wait == Wait::Postponed && is_paused;
        let is_due = self.has_reply_queue() || !is_held;
        matches!(errno, libc::EPIPE | libc::ECONNRESET) && self.is_served() && is_due && !self.waits_to_take()
    }

    fn is_application(&self) -> bool {
        matches!(self.role, Role::Client) && !self.is_importing() && !self.is_link()
    }

    /// Returns whether a new receive must be started.
    fn end_receive_pause(&mut self) -> bool {
        std::mem::take(&mut self.endpoint.recv_paused) && !self.endpoint.receiving
    }
}
