//! One connection: the state that a core keeps for a client.
//!
//! An idle connection must cost little memory, because most of ten thousand connections are idle. So whatever only a
//! busy or unusual client needs is allocated on demand: incomplete requests (`input`), replies, a transaction.

use std::fs::File;
use std::io;
use std::sync::Arc;

use acl::User;
use commands::Origin;
use resp::{Proto, Reply};

use crate::client::activity::Activity;
use crate::client::affinity::Affinity;
use crate::client::endpoint::Endpoint;
use crate::client::exec_context::ExecContext;
use crate::client::input::Input;
use crate::client::last_write::LastWrite;
use crate::client::options::Options;
use crate::client::output::{HeldOutput, PendingSend};
use crate::client::permissions::Login;
use crate::client::push::Pushed;
use crate::client::relayed::Relayed;
use crate::client::reply_queue::ReplyQueue;
use crate::client::transaction::Transaction;
use crate::client::wait::Wait;
use crate::process::env::Env;
use crate::process::listeners::ListenerKind;
use crate::process::session::SessionId;

/// What the peer is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Role {
    /// A client.
    #[default]
    Client,
    /// A replica of this node.
    Replica,
    /// The master of this node.
    Master,
}

/// Whether and when a connection closes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum Closing {
    /// It stays open.
    #[default]
    No,
    /// After all received requests were run and answered. The peer has closed its side and sends nothing more.
    AfterRequests,
    /// After its replies were sent.
    AfterReply,
    /// Now. The socket is shut down, and the client is removed as soon as the ring has no more operations on it.
    Now,
}

/// The index of an internal client, which is not in the core's table; see [`Client::is_internal`].
const NO_INDEX: u32 = u32::MAX;

/// One connection.
pub struct Client {
    /// See [`Client::id`]. 0 until it enters a table.
    pub(super) id: u64,
    pub(super) session: SessionId,
    pub(super) role: Role,
    pub(super) endpoint: Endpoint,
    pub(super) login: Login,
    pub(super) options: Options,
    pub(super) activity: Activity,
    pub(super) affinity: Affinity,
    pub(super) closing: Closing,
    pub(super) wait: Wait,
    /// It has used its time in this iteration of the event loop. That can happen during a wait, and outlast it.
    pub(super) yielded: bool,
    /// It is in the flush queue of [`Clients`](crate::client::Clients).
    pub(super) queued: bool,
    /// A sibling may write to its socket; see `delegations`.
    pub(super) is_delegated: bool,
    /// The peer is a node that sends slots.
    is_importing: bool,
    /// The number of the save of `nodes.conf` that its replies wait for.
    awaited_save: u64,
    pub(super) pushed: Pushed,
    /// The size of its requests since it last had all replies of the siblings.
    pub(super) sent_ahead: usize,
    /// See [`Client::note_settled`].
    pub(super) settled_len: usize,
    pub(super) has_more_requests: bool,
    pub(super) last_write: LastWrite,
    /// A request has got no reply (CLIENT REPLY), so its replies do not tell how far its writes are settled.
    pub(super) was_muted: bool,
    /// When its output buffer exceeded the soft limit, steady ms; 0 if it does not.
    pub(super) soft_limit_ms: u64,
    /// Its part of the memory that `maxmemory-clients` limits.
    pub(super) counted_bytes: usize,
    /// Bytes of an incomplete request, or of requests that wait.
    pub(super) input: Option<Box<Input>>,
    /// The state of MULTI and WATCH.
    pub(super) transaction: Option<Box<Transaction>>,
    /// Replies that were not handed to the ring yet. While `reply_queue` is set, these still wait for earlier replies,
    /// and the queue has those that may be sent.
    pub(super) reply: Reply,
    /// The replies of commands that other cores run for it, in the order of the requests; only for ingress clients.
    pub(super) reply_queue: Option<Box<ReplyQueue>>,
    /// Its replies that wait or have waited for the disk.
    pub(super) held: Option<Box<HeldOutput>>,
    /// The replies that the ring is sending.
    pub(super) sending: Option<Box<PendingSend>>,
    pub(super) relayed: Option<Box<Relayed>>,
}

impl Client {
    /// A new connection. It gets its ID and its session when it enters the table.
    pub(super) fn new(endpoint: Endpoint, login: Login, now_ms: u64) -> Client {
        Client {
            id: 0,
            session: SessionId { core: 0, index: 0, generation: 0 },
            role: Role::Client,
            endpoint,
            login,
            options: Options::default(),
            activity: Activity::new(now_ms),
            affinity: Affinity::default(),
            closing: Closing::No,
            wait: Wait::Nothing,
            yielded: false,
            queued: false,
            is_delegated: false,
            is_importing: false,
            awaited_save: 0,
            pushed: Pushed::default(),
            sent_ahead: 0,
            settled_len: 0,
            has_more_requests: false,
            last_write: LastWrite::Settled,
            was_muted: false,
            soft_limit_ms: 0,
            counted_bytes: 0,
            input: None,
            transaction: None,
            reply: Reply::default(),
            reply_queue: None,
            held: None,
            sending: None,
            relayed: None,
        }
    }

    /// A client without a connection, which runs commands for a script or for another core. See [`Client::act_as`].
    ///
    /// # Errors
    /// No descriptor is left.
    pub fn internal(env: &Env, user: Arc<User>) -> io::Result<Client> {
        let mut client = Client::unconnected(env, ListenerKind::Node, user)?;
        client.session.index = NO_INDEX;
        Ok(client)
    }

    /// A client without a connection, which runs a server command from the append-only file.
    ///
    /// # Errors
    /// No descriptor is left.
    pub fn for_replay(env: &Env, user: Arc<User>) -> io::Result<Client> {
        Client::unconnected(env, ListenerKind::Unix, user)
    }

    fn unconnected(env: &Env, listener: ListenerKind, user: Arc<User>) -> io::Result<Client> {
        let nowhere = Endpoint::new(File::open("/dev/null")?.into(), listener, "", "");
        let mut client = Client::new(nowhere, Login::trusted(user), env.steady_ms());
        client.session.core = env.index();
        Ok(client)
    }

    /// Gives an internal client the permissions, the database and the port of the client for which it runs commands.
    pub fn act_as(&mut self, user: Arc<User>, context: ExecContext) {
        self.login.act_as(user, context.user.is_some());
        self.options.db = context.db;
        self.endpoint.listener =
            if context.origin == Origin::Ingress { ListenerKind::Ingress } else { ListenerKind::Node };
    }

    /// Whether it is an internal client without a connection, which runs commands for another core or for a script.
    pub fn is_internal(&self) -> bool {
        self.session.index == NO_INDEX
    }

    /// Where its commands count as coming from.
    #[inline]
    pub fn origin(&self) -> Origin {
        match (self.is_ingress(), self.role) {
            (true, _) => Origin::Ingress,
            (_, Role::Master) => Origin::Replay,
            _ => Origin::Node,
        }
    }

    /// Whether its requests still run, now or after a wait.
    pub fn is_served(&self) -> bool {
        self.closing <= Closing::AfterRequests
    }

    /// Starts to close it at once: nothing more is read or sent.
    pub fn shut(&mut self) {
        if self.closing == Closing::Now {
            return;
        }
        self.closing = Closing::Now;
        self.say_farewell();
        // In the middle of a send the stream is cut short, and the peer is right to see that.
        if let (Some(secure), None) = (&mut self.endpoint.secure, &self.sending) {
            secure.close_now(&self.endpoint.descriptor);
        }
        // SAFETY: takes no pointers. An error means that the peer is gone already.
        unsafe { libc::shutdown(self.fd(), libc::SHUT_RDWR) };
    }

    /// Whether the ring has no operations on it, so that it can be freed.
    pub fn has_no_pending_io(&self) -> bool {
        !self.endpoint.receiving && self.sending.is_none()
    }

    /// Its class for output buffer limits, an index of [`config::BUFFER_CLASSES`].
    #[inline]
    pub fn class(&self) -> usize {
        match self.role {
            Role::Replica => 1,
            _ if self.options.subscriber => 2,
            _ => 0,
        }
    }

    /// Adds a push message, which answers no request.
    pub fn push(&mut self, write: impl FnOnce(&mut Reply)) {
        match &mut self.reply_queue {
            Some(pending) => pending.push_message(&mut self.reply, write),
            None => write(&mut self.reply),
        }
    }

    /// Ends the TLS session, if there is one. Returns whether a `close_notify` must now be sent before the socket
    /// closes.
    pub fn end_tls(&mut self) -> bool {
        // Its farewell must come first.
        !self.is_guest()
            && self.endpoint.secure.as_mut().is_some_and(|secure| secure.send_close_notify())
            && self.has_to_send()
    }

    /// Whether all its requests were answered and all replies sent.
    pub fn is_answered(&self) -> bool {
        self.unsent() == 0 && self.reply_queue.is_none() && !self.is_delegated
    }

    /// Whether a request has begun to run, and its reply is not on its way yet.
    pub fn has_open_requests(&self) -> bool {
        self.unsent() > self.sending_len()
            || self.has_reply_queue()
            || self.is_blocked()
            || self.awaits_sibling()
    }

    /// Bytes of replies that were not sent yet.
    pub fn unsent(&self) -> usize {
        self.unsent_replies()
            + self.held.as_ref().map_or(0, |held| held.len())
            + self.sending.as_ref().map_or(0, |s| s.len())
    }

    /// Its protocol version.
    pub fn proto(&self) -> Proto {
        self.reply.proto
    }

    /// Its approximate memory, in bytes.
    pub fn memory(&self) -> usize {
        size_of::<Client>()
            + self.endpoint.peer.len()
            + self.endpoint.local.len()
            + self.input.as_ref().map_or(0, |i| i.memory())
            + self.reply_memory()
            + self.unsent()
            + self.transaction.as_ref().map_or(0, |transaction| transaction.memory())
    }

    /// The client ID: unique in the process, and ascending among the connections that one core has accepted.
    #[inline]
    pub fn id(&self) -> u64 {
        self.id
    }

    /// Its index in the core's table. An index is reused after its connection has closed.
    #[inline]
    pub fn index(&self) -> u32 {
        self.session.index
    }

    /// How all cores refer to it.
    #[inline]
    pub fn session(&self) -> SessionId {
        self.session
    }

    /// What the peer is.
    #[inline]
    pub fn role(&self) -> Role {
        self.role
    }

    /// Whether the peer is the master of this node.
    #[inline]
    pub fn is_master(&self) -> bool {
        self.role == Role::Master
    }

    /// Whether the peer is a replica of this node.
    #[inline]
    pub fn is_replica(&self) -> bool {
        self.role == Role::Replica
    }

    /// The peer has asked for the replication stream.
    pub fn become_replica(&mut self) {
        self.role = Role::Replica;
    }

    /// Holds back its replies until the save of `nodes.conf` with this number is on disk.
    pub fn await_save(&mut self, number: u64) {
        self.awaited_save = number;
    }

    /// The number of the save of `nodes.conf` that its replies wait for.
    pub fn awaited_save(&self) -> u64 {
        self.awaited_save
    }

    /// Whether and when it closes.
    #[inline]
    pub fn closing(&self) -> Closing {
        self.closing
    }

    /// Whether it is not about to close in any way.
    #[inline]
    pub fn is_open(&self) -> bool {
        self.closing == Closing::No
    }

    /// Whether the peer has closed its side, and requests may be left to run.
    #[inline]
    pub fn is_half_closed(&self) -> bool {
        self.closing == Closing::AfterRequests
    }

    /// Whether its socket is shut down.
    #[inline]
    pub fn is_closed(&self) -> bool {
        self.closing == Closing::Now
    }

    /// Runs no more requests, and closes it when its replies are sent.
    pub fn close_after_reply(&mut self) {
        self.close(Closing::AfterReply);
    }

    /// Lets requests run that it sent before it closed. Pass the result to [`Client::close`] afterwards.
    pub fn reopen(&mut self) -> Closing {
        std::mem::take(&mut self.closing)
    }

    /// Marks it as closing, unless it closes sooner already.
    pub fn close(&mut self, closing: Closing) {
        self.closing = self.closing.max(closing);
    }

    /// Whether a send is in progress or waits for the disk.
    #[inline]
    pub fn is_sending(&self) -> bool {
        self.sending.is_some() || self.held.is_some()
    }

    /// The buffer to which its commands write their replies.
    #[inline]
    pub fn reply(&self) -> &Reply {
        &self.reply
    }

    /// See [`Client::reply`].
    #[inline]
    pub fn reply_mut(&mut self) -> &mut Reply {
        &mut self.reply
    }

    /// Whether the peer is a node that sends slots.
    #[inline]
    pub fn is_importing(&self) -> bool {
        self.is_importing
    }

    /// The peer begins to send slots.
    pub fn begin_import(&mut self) {
        self.is_importing = true;
    }

    /// The import has succeeded or failed.
    pub fn end_import(&mut self) {
        self.is_importing = false;
    }
}
