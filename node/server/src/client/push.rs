//! Sends messages that answer no request: published messages, invalidations, MONITOR lines.
//!
//! While a client's command runs, the client is not in the table, and its reply may be half written. Messages for it are
//! deferred and follow the reply, as in Redis. Inside EXEC or a script they follow the whole reply. The same holds for a
//! blocked client whose command runs again at the end of another client's command.
//!
//! A client that does not read is closed as soon as its unsent messages exceed its output buffer limit. If the limit were
//! checked only between commands, one command could fill the memory.

use config::BufferLimit;
use resp::{BLOB_MIN, Reply};
use runtime::allocator;

use crate::client::Clients;
use crate::client::connection::Client;
use crate::client::limits::close_slow_reader;
use crate::process::env::Env;
use crate::process::session::SessionId;
use crate::telemetry::Telemetry;

/// The memory of unsent messages, in bytes. Only that which an output buffer limit bounds is counted.
#[derive(Default, Clone, Copy)]
pub(super) struct Pushed {
    /// In the buffers of the client.
    pub(super) own: usize,
    /// In long messages, which all their receivers share. So the figure for a core is the maximum, and not the sum.
    shared: usize,
}

impl Clients {
    /// See [`Pushed`].
    #[inline]
    pub fn pushed_bytes(&self) -> u64 {
        (self.pushed.own + self.pushed.shared) as u64
    }

    /// Corrects that figure after a send to `client`. A buffer is at least half full when it has grown.
    #[inline]
    pub fn count_sent_pushes(&mut self, client: &mut Client) {
        let Pushed { own, shared } = client.pushed;
        if own + shared > 0 {
            client.pushed = Pushed { own: own.min(2 * client.unsent()), shared: shared.min(client.unsent()) };
            self.pushed.own -= own - client.pushed.own;
        }
    }

    /// Lowers the maximum of the shared messages to what it is now.
    pub fn count_shared_pushes(&mut self) {
        if self.pushed.shared > 0 {
            self.pushed.shared = self.iter().map(|client| client.pushed.shared).max().unwrap_or(0);
        }
    }

    /// A command of `client` is about to run: messages for it are deferred until its reply is complete.
    #[inline]
    pub fn begin_command(&mut self, client: &Client) {
        self.deferred_pushes.begin(client);
    }

    /// Whether there are messages for the client whose command is running.
    #[inline]
    pub fn has_deferred_pushes(&self) -> bool {
        !self.deferred_pushes.is_empty()
    }

    /// The command of a blocked client is about to run again, until [`Clients::end_resumed`].
    pub fn begin_resumed(&mut self, session: SessionId) {
        if session.core == self.session_at(session.index).core
            && let Some(client) = self.table.at(session.index)
        {
            self.resumed_pushes.begin(client);
        }
    }

    /// Sends the message that `write` writes to a client of this core. Does nothing if the client is gone.
    pub fn push_to_client(
        &mut self,
        env: &Env,
        telemetry: &mut Telemetry,
        session: SessionId,
        write: impl FnOnce(&mut Reply),
    ) {
        debug_assert_eq!(session.core, env.index());
        let limits = &env.config().limits.client_output_buffer_limit;
        if let Some(pushes) = self.resumed_pushes.of(session.index) {
            return pushes.write(limits, write);
        }
        if self.table.is_taken(session.index, session.generation) {
            return self.deferred_pushes.write(limits, write);
        }
        let Some(client) = self.table.get(session.index) else { return };
        if client.session.generation != session.generation || !client.is_served() {
            return;
        }
        if client.ready().capacity() == 0 {
            client.ready_mut().adopt_buffer(self.spare_buffers.pop().unwrap_or_default());
        }
        let unsent = client.unsent();
        let ((), allocated) = allocator::measure_allocation(|| {
            client.push(write);
            client.ready_mut().split_long_output();
        });
        if limits[client.class()].hard_bytes != 0 {
            let len = client.unsent() - unsent;
            let added =
                Pushed { own: allocated.max(0) as usize, shared: if len >= BLOB_MIN { len } else { 0 } };
            client.pushed =
                Pushed { own: client.pushed.own + added.own, shared: client.pushed.shared + added.shared };
            self.pushed.own += added.own;
            self.pushed.shared = self.pushed.shared.max(client.pushed.shared);
        }
        if limits[client.class()].is_over_hard(client.unsent()) {
            close_slow_reader(client);
            telemetry.count_output_buffer_disconnection();
        }
        self.queue_flush(session.index);
    }

    /// Writes the messages that arrived during a client's command, after the reply of the command. One of them may have
    /// ended its last subscription to a shard channel, so the caller tells whether it `has_subscriptions` now.
    pub fn write_deferred_pushes(
        &mut self,
        telemetry: &mut Telemetry,
        client: &mut Client,
        has_subscriptions: bool,
    ) {
        let pushes = std::mem::take(&mut self.deferred_pushes);
        // Unlike other messages, they do not overtake replies that siblings have yet to send. With CLIENT REPLY OFF,
        // the confirmations of SUBSCRIBE are among them.
        pushes.append_to(client.reply_mut());
        if pushes.exceed_limit() {
            close_slow_reader(client);
            telemetry.count_output_buffer_disconnection();
        }
        self.give_buffer(pushes.into_buffer());
        self.deferred_pushes.begin(client);
        client.options.subscriber = has_subscriptions;
    }

    /// Writes the messages that arrived for that client meanwhile, after its reply if it got one.
    pub fn end_resumed(&mut self, env: &Env, telemetry: &mut Telemetry) {
        let Some((index, pushes)) = self.resumed_pushes.end() else { return };
        self.push_to_client(env, telemetry, self.session_at(index), |reply| pushes.append_to(reply));
    }
}

/// Push messages for a client whose command is running.
#[derive(Default)]
pub(super) struct DeferredPushes {
    reply: Reply,
    /// The client's class for output buffer limits.
    class: usize,
    /// The messages exceed the hard limit: the client will be closed.
    overflow: bool,
}

/// Push messages for a blocked client whose command runs again.
#[derive(Default)]
pub(super) struct ResumedPushes {
    client: Option<u32>,
    pushes: DeferredPushes,
}

impl DeferredPushes {
    /// Prepares for a command of `client`.
    #[inline]
    fn begin(&mut self, client: &Client) {
        self.reply.proto = client.proto();
        self.class = client.class();
    }

    /// Whether there are no messages.
    #[inline]
    fn is_empty(&self) -> bool {
        self.reply.is_empty()
    }

    /// Adds a message, unless the limit is exceeded.
    fn write(&mut self, limits: &[BufferLimit], write: impl FnOnce(&mut Reply)) {
        if !self.overflow {
            write(&mut self.reply);
            self.overflow = limits[self.class].is_over_hard(self.reply.len());
        }
    }

    /// Appends the messages to `reply`.
    fn append_to(&self, reply: &mut Reply) {
        reply.append(&self.reply);
    }

    /// Whether the messages exceed the hard limit, so that the client must be closed.
    fn exceed_limit(&self) -> bool {
        self.overflow
    }

    /// Returns the buffer for reuse.
    fn into_buffer(self) -> Vec<u8> {
        self.reply.into_buffer()
    }
}

impl ResumedPushes {
    /// The command of `client` is about to run again.
    fn begin(&mut self, client: &Client) {
        self.client = Some(client.index());
        self.pushes.begin(client);
    }

    /// The messages for the client with this index, if its command runs again.
    fn of(&mut self, client: u32) -> Option<&mut DeferredPushes> {
        (self.client == Some(client)).then_some(&mut self.pushes)
    }

    /// The command has run. Returns the client's index and its messages, if there are any.
    fn end(&mut self) -> Option<(u32, DeferredPushes)> {
        let ResumedPushes { client, pushes } = std::mem::take(self);
        client.filter(|_| !pushes.is_empty()).map(|client| (client, pushes))
    }
}
