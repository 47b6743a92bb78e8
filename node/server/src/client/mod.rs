//! The connections of a core: their state, their permissions, and the way of their bytes from and to the ring.
//!
//! One connection is a [`Client`]:
//!
//! - `connection`: the client itself, its role and how it closes.
//! - `endpoint`, `options`, `activity`, `wait`, `transaction`, `last_write`: the parts of its state.
//! - `input`: received bytes of incomplete or waiting requests.
//! - `reply_queue`, `replies`, `gather`, `assembly`, `pending_report`: replies that other cores have yet to send.
//! - `output`: replies on their way to the socket. `delegations`: those that a sibling sends.
//!
//! All of them are in [`Clients`]:
//!
//! - `table`, `buffers`, `scheduling`: the connections by index, spare buffers, and when requests run.
//! - `socket`: the steps of the event loop. `affinity`: which of them move to other cores.
//! - `relayed`: those that another process serves, or has accepted.
//! - `held_replies`: replies that wait for the disk or for replicas.
//! - `push`: messages that answer no request.
//! - `permissions`, `subscriber_rules`: which commands a client may run.
//! - `pause`, `postponed`: pauses, and the work that waits for their end.
//! - `limits`: closing clients that are idle, slow or large.
//! - `call`, `exec_context`: on whose behalf a command runs.
//! - `handlers`: the commands that concern only their own connection.
//!
//! Work that needs higher subjects is in `connections`.

mod activity;
pub mod affinity;
pub mod assembly;
mod buffers;
pub mod call;
pub mod connection;
pub mod delegations;
mod endpoint;
pub mod exec_context;
pub mod gather;
pub mod handlers;
pub mod held_replies;
pub mod input;
mod last_write;
pub mod limits;
mod options;
mod output;
pub mod pause;
pub mod pending_report;
pub mod permissions;
pub mod postponed;
pub mod push;
pub mod relayed;
mod replies;
pub mod reply_queue;
mod scheduling;
pub mod socket;
pub mod subscriber_rules;
mod table;
pub mod task_channels;
#[cfg(test)]
mod tests;
pub mod transaction;
mod wait;

use std::collections::VecDeque;
use std::os::fd::OwnedFd;
use std::sync::Arc;

use acl::User;
use resp::Reply;
use tls::session::TlsSession;

use crate::client::affinity::Moves;
use crate::client::connection::{Client, Role};
use crate::client::endpoint::Endpoint;
use crate::client::permissions::Login;
use crate::client::push::{DeferredPushes, Pushed, ResumedPushes};
use crate::client::reply_queue::SpareQueues;
use crate::client::table::ClientTable;
use crate::process::listen::addresses;
use crate::process::listeners::ListenerKind;
use crate::process::session::SessionId;

/// The connections of a core, and what they share.
pub struct Clients {
    /// All connections.
    table: ClientTable,
    /// Empty reply buffers for reuse.
    spare_buffers: Vec<Vec<u8>>,
    /// Empty reply queues for reuse.
    spare_queues: SpareQueues,
    /// Clients, by index, for which the event loop must start to receive: the core made the connection itself,
    /// receiving was paused, or others came first because this client had used up the receive buffers.
    recv_rearm: Vec<u32>,
    /// Clients, by index, that have replies to send or are closing.
    flush_queue: Vec<u32>,
    /// Clients, by index, whose further requests run in the next event loop iteration.
    yielded: Vec<u32>,
    /// Clients whose TLS handshake waits for its turn.
    handshakes: VecDeque<SessionId>,
    /// Push messages for the client whose command is running.
    deferred_pushes: DeferredPushes,
    /// Push messages for a blocked client whose command runs again.
    resumed_pushes: ResumedPushes,
    /// The arguments of each CLIENT KILL that could not see the client whose command is running.
    missed_kills: Vec<Vec<Vec<u8>>>,
    /// Memory of all connections in bytes; counted only if `maxmemory-clients` limits it.
    client_bytes: u64,
    /// As much of it as the siblings know of.
    published_bytes: u64,
    pushed: Pushed,
    moves: Moves,
    /// How many of the connections lead to the master, each for a relayed client.
    links: usize,
}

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
            handshakes: VecDeque::new(),
            deferred_pushes: DeferredPushes::default(),
            resumed_pushes: ResumedPushes::default(),
            missed_kills: Vec::new(),
            client_bytes: 0,
            published_bytes: 0,
            pushed: Pushed::default(),
            moves: Moves::default(),
            links: 0,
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
        self.table.get(index)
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
        let endpoint = Endpoint::new(socket, ListenerKind::Node, &peer, &local);
        let mut client = Client::new(endpoint, Login::trusted(user), now_ms);
        client.role = Role::Master;
        client.endpoint.secure = tls;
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
        let endpoint = Endpoint::new(nowhere, listener, "127.0.0.1:1", "127.0.0.1:2");
        self.table.insert(Box::new(Client::new(endpoint, access.default_login(), env.steady_ms())))
    }

    /// Closes the client at `index` at once.
    pub fn close(&mut self, index: u32) {
        if let Some(client) = self.get_mut(index) {
            client.shut();
        }
        // The ring may never report on it again.
        self.queue_flush(index);
    }

    /// Frees the place of a client that was taken out.
    pub fn remove(&mut self, client: &mut Client) {
        self.client_bytes = self.client_bytes.saturating_sub(client.counted_bytes as u64);
        self.pushed.own -= client.pushed.own;
        let empty = Reply::new(client.proto());
        self.give_buffer(std::mem::replace(&mut client.reply, empty).into_buffer());
        self.table.remove(client);
    }

    /// Keeps the arguments of a CLIENT KILL that could not see the client whose command is running.
    pub fn note_missed_kill(&mut self, args: &[&[u8]]) {
        self.missed_kills.push(args.iter().map(|word| word.to_vec()).collect());
    }

    /// Takes what [`Clients::note_missed_kill`] has kept.
    #[inline]
    pub fn next_missed_kill(&mut self) -> Option<Vec<Vec<u8>>> {
        self.missed_kills.pop()
    }
}
