//! What the core does for the subject `client`.

use acl::User;
use config::BufferLimit;

use crate::client::connection::Client;
use crate::client::handlers::describe;
use crate::client::handlers::describe::memory_of;
use crate::core::Core;
use crate::replication;

/// A client that waits for siblings is read until this many bytes of further requests are buffered.
const POSTPONED_READ_AHEAD_MAX: usize = 256 * 1024;

impl Core {
    /// Its line in CLIENT LIST.
    pub fn describe_client(&self, client: &Client) -> String {
        describe::describe(self, client)
    }

    /// Its approximate memory in bytes, with its watched keys, its subscriptions and its prefixes for tracking.
    pub fn client_memory(&self, client: &Client) -> usize {
        memory_of(self, client)
    }

    /// Whether `user` may read all channels to which it has subscribed.
    pub fn allows_subscriptions(&self, client: &Client, user: &User) -> bool {
        describe::allows_subscriptions(self, client, user)
    }

    /// The bytes of the stream that the replica at `index` has yet to get, and their limit.
    pub fn replica_backlog(&self, index: u32) -> (u64, BufferLimit) {
        (self.replication.unsent_to_replica(index), replication::replica_output_limit(self.env.config()))
    }

    /// Puts the next part of the stream into the output of that replica, once everything before it was sent.
    pub fn refill_replica(&mut self, index: u32) {
        replication::fill_replica(self, index);
    }

    /// A send to that replica has completed.
    pub fn sent_to_replica(&mut self, index: u32) {
        self.replication.replica_send_done(index, self.env.now_ms());
    }

    /// Runs the complete requests in received bytes, and keeps the rest in the client's input.
    #[inline(always)]
    pub fn run_received(&mut self, client: &mut Client, data: &[u8]) {
        self.receive(client, data);
    }

    /// Whether the client has sent enough requests behind one that waits.
    #[inline]
    pub fn has_received_enough(&self, client: &Client) -> bool {
        // These waits end even if the client reads no reply, so a pause in receiving cannot deadlock it.
        let waits_for_siblings =
            client.is_postponed() && (self.pause.is_throttled() || client.has_reply_queue());
        waits_for_siblings && client.input_len() >= POSTPONED_READ_AHEAD_MAX
            || client.is_moving()
            || self.blocked.has_read_enough(&self.data, client)
    }

    /// Removes a closed client and everything that refers to it.
    pub fn free_client(&mut self, index: u32) {
        if self.clients.get(index).is_some_and(Client::is_master) {
            replication::finish_kept_stream(self);
        }
        if let Some(client) = self.clients.take_at(index) {
            self.forget_client(client);
        }
    }
}
