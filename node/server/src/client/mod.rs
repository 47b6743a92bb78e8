//! A core's client connections: state, permissions, input and output.
//!
//! - `client`, `clients`: one connection, and the table of all.
//! - `input`: received bytes of incomplete or waiting requests.
//! - `output`, `replies`, `pushes`: replies on their way to the socket, replies that wait for other cores, and messages
//!   that answer no request.
//! - `access`, `subscriber_rules`, `pause`, `held`: which commands a client may run, and when.
//! - `exec_context`: on whose behalf a data command runs.
//! - `slot_import`: a connection on which another node sends slots.

pub mod access;
pub mod buffers;
pub mod call;
pub mod connection;
pub mod details;
pub mod exec_context;
pub mod gather;
pub mod handlers;
pub mod held_replies;
pub mod info;
pub mod input;
pub mod limits;
pub mod log_clients;
pub mod output;
pub mod pause;
pub mod pending_report;
pub mod permissions;
pub mod postponed;
pub mod push;
pub mod replies;
pub mod reply_queue;
pub mod scheduling;
pub mod shims;
pub mod slot_import;
pub mod sockets;
pub mod subscriber_rules;
pub mod table;
#[cfg(test)]
mod tests;
pub mod transaction;

use crate::client::access::Access;
use crate::client::connection::{Client, Role};
use crate::client::push::{DeferredPushes, ResumedPushes};
use crate::client::reply_queue::SpareQueues;
use crate::client::table::ClientTable;
use crate::process::listen::addresses;
use crate::process::listeners::ListenerKind;
use crate::process::session::SessionId;
use crate::tls::session::TlsSession;
use acl::User;
use std::os::fd::OwnedFd;
use std::sync::Arc;

/// The connections of a core, and what they share.
pub struct Clients {
    /// All connections.
    #[deprecated = "client: use clients.get(index), get_mut(index), of(session), of_mut(session), take(session), take_at(index), put(client), remove(client), iter(), count(), is_current(session), close(index), add_master(..), resume_postponed()"]
    pub table: ClientTable,
    /// Empty reply buffers for reuse.
    #[deprecated = "client: use take_buffer(), give_buffer(buffer)"]
    pub spare_buffers: Vec<Vec<u8>>,
    /// Empty reply queues for reuse.
    #[deprecated = "client: use clients.reserve_reply(client, entry), reserve_reply_of(session, entry), release_ready(client), release_replies(client)"]
    pub spare_queues: SpareQueues,
    /// ClientTable, by index, for which the event loop must start to receive: the core made the connection itself,
    /// receiving was paused, or others came first because this client had used up the receive buffers.
    #[deprecated = "client: use start_receiving(index), resume_receiving(client), resume_receiving_at(index), has_work()"]
    pub recv_rearm: Vec<u32>,
    /// ClientTable, by index, that have replies to send or are closing.
    #[deprecated = "client: use queue_flush(index), visit_queued(at), has_work()"]
    pub flush_queue: Vec<u32>,
    /// ClientTable, by index, whose further requests run in the next event loop iteration.
    #[deprecated = "client: private"]
    pub yielded: Vec<u32>,
    /// Push messages for the client whose command is running.
    deferred_pushes: DeferredPushes,
    /// Push messages for a blocked client whose command runs again.
    resumed_pushes: ResumedPushes,
    /// Memory of all connections in bytes; counted only if `maxmemory-clients` limits it.
    #[deprecated = "client: clients.remove(client) subtracts it, and keeps the reply buffer too"]
    pub client_bytes: u64,
}

part!(pub trait HasClients { fn clients / clients_mut -> Clients });

impl Clients {
    /// No connections yet, on core `index` of `cores`.
    pub fn new(index: u16, cores: usize) -> Clients {
        Clients {
            table: ClientTable::new(index, cores),
            spare_buffers: Vec::new(),
            spare_queues: SpareQueues::default(),
            recv_rearm: Vec::new(),
            flush_queue: Vec::new(),
            yielded: Vec::new(),
            deferred_pushes: DeferredPushes::default(),
            resumed_pushes: ResumedPushes::default(),
            client_bytes: 0,
        }
    }

    /// The number of connections.
    pub fn count(&self) -> usize {
        self.table.len()
    }

    /// The client at `index`, unless it is taken out.
    #[inline]
    pub fn get(&self, index: u32) -> Option<&Client> {
        self.table.at(index)
    }

    /// See [`Clients::get`].
    #[inline]
    pub fn get_mut(&mut self, index: u32) -> Option<&mut Client> {
        self.table.get(index).map(|client| &mut **client)
    }

    /// The client of a session, unless it is gone, taken out or on another core.
    #[inline]
    pub fn of(&self, session: SessionId) -> Option<&Client> {
        self.get(session.index).filter(|client| client.session() == session)
    }

    /// See [`Clients::of`].
    #[inline]
    pub fn of_mut(&mut self, session: SessionId) -> Option<&mut Client> {
        self.table.of_mut(session)
    }

    /// The session of the client at `index`.
    #[inline]
    pub fn session_at(&self, index: u32) -> SessionId {
        self.table.session_at(index)
    }

    /// Whether the client of a session of this core is still connected. It may be taken out.
    #[inline]
    pub fn is_current(&self, session: SessionId) -> bool {
        self.table.generation(session.index) == session.generation
    }

    /// All connections, except one that is taken out.
    pub fn iter(&self) -> impl Iterator<Item = &Client> {
        self.table.iter()
    }

    /// Takes the client of a session of this core out while its requests run. [`Clients::put`] puts it back.
    #[inline]
    pub fn take(&mut self, session: SessionId) -> Option<Box<Client>> {
        self.table.take(session.index, session.generation)
    }

    /// Like [`Clients::take`], for whichever client is at `index`.
    #[inline]
    pub fn take_at(&mut self, index: u32) -> Option<Box<Client>> {
        self.take(self.session_at(index))
    }

    /// Puts a client back that was taken out.
    #[inline]
    pub fn put(&mut self, client: Box<Client>) {
        self.table.put(client);
    }

    /// Adds the connection to the master of this node. Nothing is received until [`Clients::start_receiving`].
    pub fn add_master(
        &mut self,
        socket: OwnedFd,
        tls: Option<Box<TlsSession>>,
        user: Arc<User>,
        now_ms: u64,
    ) -> SessionId {
        let (peer, local, _) = addresses(&socket, ListenerKind::Node);
        let mut client = Client::new(socket, ListenerKind::Node, peer.into(), local.into(), user, now_ms);
        client.role = Role::Master;
        client.secure = tls;
        client.authenticated = true;
        client.access = Access::Everything;
        let index = self.table.insert(Box::new(client));
        self.session_at(index)
    }

    /// Adds a client on `/dev/null`, logged in like a new connection, and returns its index.
    #[cfg(test)]
    pub fn add_for_test(
        &mut self,
        env: &crate::process::env::Env,
        access: &permissions::AccessControl,
        listener: ListenerKind,
    ) -> u32 {
        let nowhere = std::fs::File::open("/dev/null").expect("/dev/null exists").into();
        let user = access.users().default_user().clone();
        let mut client =
            Client::new(nowhere, listener, "127.0.0.1:1".into(), "127.0.0.1:2".into(), user, env.now_ms());
        access.set_default_user(&mut client);
        self.table.insert(Box::new(client))
    }

    /// Closes the client at `index` at once.
    pub fn close(&mut self, index: u32) {
        if let Some(client) = self.get_mut(index) {
            client.shut();
        }
        // The ring may never report on it again.
        self.queue_flush(index);
    }

    /// Frees a closed client that was taken out.
    pub fn remove(&mut self, mut client: Box<Client>) {
        self.client_bytes = self.client_bytes.saturating_sub(client.counted_bytes as u64);
        self.give_buffer(std::mem::take(&mut client.reply).into_buffer());
        self.table.remove(client);
    }
}

#[deprecated = "client: use client::limits"]
pub mod memory_limit {
    pub use super::limits::*;
}
