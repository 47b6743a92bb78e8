//! One connection: the state that a core keeps for a client.
//!
//! An idle connection must cost little memory, because most of ten thousand connections are idle. So whatever only a
//! busy or unusual client needs is allocated on demand: incomplete requests (`input`), replies, a transaction.

use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::sync::Arc;

use acl::User;
use bytes::Bytes;
use cluster::ClientTransport;
use commands::Origin;
use resp::{Proto, Reply};
use runtime::ring::{Op, Token};
use socket2::SockRef;
use store::DbIndex;

use crate::client::access::Access;
use crate::client::exec_context::ExecContext;
use crate::client::input::Input;
use crate::client::output::{HeldOutput, PendingSend};
use crate::client::permissions::AccessControl;
use crate::client::reply_queue::ReplyQueue;
use crate::client::slot_import::SlotImport;
use crate::client::transaction::Transaction;
use crate::process::env::Env;
use crate::process::listeners::ListenerKind;
use crate::process::session::SessionId;
use crate::tls::session::TlsSession;
use commands::table::CommandRef;
use std::fs::File;
use std::io;

/// Whether commands get replies (CLIENT REPLY).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ReplyMode {
    /// All commands do.
    #[default]
    On,
    /// No command does.
    Off,
    /// The next command gets no reply. CLIENT REPLY SKIP sets this.
    SkipNext,
    /// The running command gets no reply.
    Skip,
}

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
pub const NO_INDEX: u32 = u32::MAX;

/// One connection.
pub struct Client {
    /// The client ID: unique in the process and ascending on each core.
    #[deprecated = "client: use id()"]
    pub id: u64,
    /// Its index in the core's table. An index is reused, with another `generation`.
    #[deprecated = "client: use index(); to make a client use Client::internal(env, user) (scripts), Client::for_replay(env, user) (AOF), clients.add_master(..)"]
    pub index: u32,
    /// See `index`.
    #[deprecated = "client: use session(), or clients.of(session) / of_mut(session) / take(session)"]
    pub generation: u32,
    pub(super) core: u16,
    socket: OwnedFd,
    /// Its TLS session, if it has one.
    #[deprecated = "client: use clients.add_master(..); exec: receive_secure moves to client/, keep it as it is until then"]
    pub secure: Option<Box<TlsSession>>,
    /// Whether it uses TLS. `secure` does not tell that, because it is taken out while requests run.
    #[deprecated = "client: use transport()"]
    pub tls: bool,
    /// What it connected to.
    #[deprecated = "client: use is_ingress() or listener(); internal clients: act_as(user, context)"]
    pub listener: ListenerKind,
    /// What the peer is.
    #[deprecated = "client: use role(), is_master(), is_replica(), become_replica()"]
    pub role: Role,
    /// `ip:port` of the peer; for a unix socket, its path.
    #[deprecated = "client: use peer()"]
    pub peer: Box<str>,
    /// The same for this end.
    #[deprecated = "client: use transport()"]
    pub local: Box<str>,
    /// When it connected, unix ms.
    #[deprecated = "client: private"]
    pub created_ms: u64,
    /// When it last sent or received something, unix ms.
    #[deprecated = "client: use active_ms(), count_input(bytes, now_ms)"]
    pub active_ms: u64,
    /// CLIENT SETNAME.
    #[deprecated = "client: use name()"]
    pub name: Bytes,
    /// CLIENT SETINFO.
    #[deprecated = "client: private"]
    pub lib_name: Bytes,
    /// CLIENT SETINFO.
    #[deprecated = "client: private"]
    pub lib_version: Bytes,
    /// The user it is logged in as.
    #[deprecated = "client: use user(); internal clients: act_as(user, context)"]
    pub user: Arc<User>,
    /// It has logged in, or no login was required when it connected.
    #[deprecated = "client: see Client::internal, Client::for_replay, clients.add_master"]
    pub authenticated: bool,
    /// What to check before its commands run.
    #[deprecated = "client: use may_run_everything(), is_logged_in(); internal clients: act_as(user, context)"]
    pub access: Access,
    /// The database that it has selected.
    #[deprecated = "client: use db(), select(db)"]
    pub db: DbIndex,
    /// READONLY was sent.
    #[deprecated = "client: use is_readonly()"]
    pub readonly: bool,
    /// ASKING was sent: it applies to the next command.
    #[deprecated = "client: use is_asking(), set_asking(bool)"]
    pub asking: bool,
    /// CLIENT NO-EVICT.
    #[deprecated = "client: private"]
    pub no_evict: bool,
    /// CLIENT CAPA redirect. Nothing reads it: a cluster node always redirects with MOVED.
    #[deprecated = "client: private"]
    pub redirects: bool,
    /// CLIENT NO-TOUCH.
    #[deprecated = "client: use is_no_touch()"]
    pub no_touch: bool,
    /// CLIENT REPLY.
    #[deprecated = "client: use has_replies_on(), is_muted(), advance_reply_mode() at the end of a request"]
    pub reply_mode: ReplyMode,
    /// Whether and how the connection ends.
    #[deprecated = "client: use is_open() (No), is_closed() (Now), is_half_closed() (AfterRequests), closing(), close_after_reply(), reopen() -> Closing and close(Closing)"]
    pub closing: Closing,
    /// The ring has a multishot receive for it.
    #[deprecated = "client: use clients.resume_receiving(client) or resume_receiving_at(index)"]
    pub receiving: bool,
    /// Receiving is paused: the client has sent enough requests behind one that waits.
    #[deprecated = "client: use is_receiving_paused(), clients.resume_receiving(client) or resume_receiving_at(index)"]
    pub recv_paused: bool,
    /// Its further requests run in the next event loop iteration, because it has used its time in this one.
    #[deprecated = "client: use has_yielded()"]
    pub yielded: bool,
    /// It is in the core's `flush_queue`.
    #[deprecated = "client: use clients.visit_queued(at)"]
    pub queued: bool,
    /// The number of the save of `nodes.conf` that its replies wait for; see [`crate::cluster_node::nodes_file_state`].
    #[deprecated = "client: use await_save(number)"]
    pub awaited_save: u64,
    /// The row of its last command in the command table, for CLIENT LIST. `None` before the first command and after an
    /// unknown one.
    #[deprecated = "client: use last_command(), set_last_command(Option<CommandRef>)"]
    pub last_row: Option<u16>,
    /// Bytes received.
    #[deprecated = "client: use count_input(bytes, now_ms)"]
    pub bytes_in: u64,
    /// Bytes sent.
    #[deprecated = "client: private"]
    pub bytes_out: u64,
    /// Commands run.
    #[deprecated = "client: use count_commands(n)"]
    pub commands: u64,
    /// The replication offset after its last command. WAIT waits until replicas have reached it.
    #[deprecated = "client: use write_offset(), set_write_offset(offset)"]
    pub write_offset: u64,
    /// When its output buffer exceeded the soft limit, unix ms; 0 if it does not.
    #[deprecated = "client: private"]
    pub soft_limit_ms: u64,
    /// Its part of `Clients::client_bytes`.
    #[deprecated = "client: clients.remove(client) subtracts it"]
    pub counted_bytes: usize,
    /// Bytes of an incomplete request, or of requests that wait.
    #[deprecated = "client: use has_input(), input_len(), append_input(data), take_input(), keep_input(input)"]
    pub input: Option<Box<Input>>,
    /// Replies that were not handed to the ring yet. While `reply_queue` is set, these still wait for earlier replies,
    /// and the queue has those that may be sent.
    #[deprecated = "client: use reply_mut() or reply()"]
    pub reply: Reply,
    /// Its replies that wait or have waited for the disk.
    pub(super) held: Option<Box<HeldOutput>>,
    /// The replies that the ring is sending.
    #[deprecated = "client: use is_sending()"]
    pub sending: Option<Box<PendingSend>>,
    /// The state of MULTI and WATCH.
    #[deprecated = "client: use transaction(), transaction_mut(), open_transaction() (get or insert), take_transaction(), break_transaction()"]
    pub transaction: Option<Box<Transaction>>,
    /// Its command waits, for example for a key, for replicas, for a fsync or for a suspended script.
    #[deprecated = "client: use is_blocked(), block(), end_wait()"]
    pub blocked: bool,
    /// Its command runs on another core and may block there. Its further requests wait for the reply.
    #[deprecated = "client: use awaits_sibling(), await_sibling(); clients.release_replies(client) ends it"]
    pub awaits_sibling: bool,
    /// Set if CLIENT UNBLOCK has ended that wait: whether with an error.
    #[deprecated = "client: use unblocked_with_error()"]
    pub unblocked_with_error: Option<bool>,
    /// Its next request is held back by a pause, or because keys or slots are moving. The request is still in `input`.
    #[deprecated = "client: use is_postponed(), postpone(); clients.resume_postponed(); clients.release_replies(client)"]
    pub paused: bool,
    /// The replies of commands that other cores run for it, in the order of the requests; only for ingress clients.
    #[deprecated = "client: use has_reply_queue(), store_reply(seq, resp), store_long_reply(seq, reply), store_part(seq, &reply), expect_commits(seq, n), add_report_part(seq, part)"]
    pub reply_queue: Option<Box<ReplyQueue>>,
    /// It has subscriptions.
    #[deprecated = "client: use is_subscriber(), set_subscriber(bool)"]
    pub subscriber: bool,
    /// The keys that it reads are remembered (CLIENT TRACKING).
    #[deprecated = "client: use tracks_reads(), set_tracks_reads(bool)"]
    pub tracks_reads: bool,
    /// MONITOR was sent.
    #[deprecated = "client: use is_monitor(), set_monitor(bool)"]
    pub monitor: bool,
    /// The import of slots that the peer, another node, sends on this connection.
    #[deprecated = "client: use is_importing(), import_mut(), begin_import(), end_import()"]
    pub import: Option<Box<SlotImport>>,
}

impl Client {
    /// A client without a connection, which runs commands for a script or for another core. See [`Client::act_as`].
    ///
    /// # Errors
    /// No descriptor is left.
    pub fn internal(env: &Env, user: Arc<User>) -> io::Result<Client> {
        let client = Client::unconnected(env, ListenerKind::Node, user)?;
        Ok(Client { index: NO_INDEX, ..client })
    }

    /// A client without a connection, which runs a server command from the append-only file.
    ///
    /// # Errors
    /// No descriptor is left.
    pub fn for_replay(env: &Env, user: Arc<User>) -> io::Result<Client> {
        Client::unconnected(env, ListenerKind::Unix, user)
    }

    fn unconnected(env: &Env, listener: ListenerKind, user: Arc<User>) -> io::Result<Client> {
        let nowhere = File::open("/dev/null")?.into();
        let client = Client::new(nowhere, listener, "".into(), "".into(), user, env.now_ms());
        Ok(Client { core: env.index(), authenticated: true, access: Access::Everything, ..client })
    }

    /// Gives an internal client the permissions, the database and the port of the client for which it runs commands.
    pub fn act_as(&mut self, user: Arc<User>, context: ExecContext) {
        self.user = user;
        self.access = context.user.map_or(Access::Everything, |_| Access::Restricted);
        self.db = context.db;
        self.listener =
            if context.origin == Origin::Ingress { ListenerKind::Ingress } else { ListenerKind::Node };
    }

    /// A new connection.
    #[deprecated = "client: use Client::internal(env, user), Client::for_replay(env, user) or clients.add_master(..)"]
    pub fn new(
        socket: OwnedFd,
        listener: ListenerKind,
        peer: Box<str>,
        local: Box<str>,
        user: Arc<User>,
        now_ms: u64,
    ) -> Client {
        Client {
            id: 0,
            index: 0,
            generation: 0,
            core: 0,
            socket,
            secure: None,
            tls: false,
            listener,
            role: Role::Client,
            peer,
            local,
            created_ms: now_ms,
            active_ms: now_ms,
            name: Bytes::new(),
            lib_name: Bytes::new(),
            lib_version: Bytes::new(),
            user,
            authenticated: false,
            access: Access::NotLoggedIn,
            db: 0,
            readonly: false,
            asking: false,
            no_evict: false,
            redirects: false,
            no_touch: false,
            reply_mode: ReplyMode::On,
            closing: Closing::No,
            receiving: false,
            recv_paused: false,
            yielded: false,
            queued: false,
            awaited_save: 0,
            last_row: None,
            bytes_in: 0,
            bytes_out: 0,
            commands: 0,
            write_offset: 0,
            soft_limit_ms: 0,
            counted_bytes: 0,
            input: None,
            reply: Reply::default(),
            held: None,
            sending: None,
            transaction: None,
            blocked: false,
            awaits_sibling: false,
            unblocked_with_error: None,
            paused: false,
            reply_queue: None,
            subscriber: false,
            tracks_reads: false,
            monitor: false,
            import: None,
        }
    }

    /// RESET: its protocol, name, options and user become those of a new connection.
    pub fn reset(&mut self, access: &AccessControl) {
        self.reply.proto = Proto::Resp2;
        self.name = Bytes::new();
        (self.readonly, self.asking, self.no_evict, self.no_touch) = (false, false, false, false);
        self.db = 0;
        self.reply_mode = ReplyMode::On;
        access.set_default_user(self);
    }

    /// The descriptor, for the ring.
    pub fn fd(&self) -> RawFd {
        self.socket.as_raw_fd()
    }

    /// The token for an operation on its socket.
    pub fn token(&self, op: Op) -> Token {
        Token { op, index: self.index, generation: self.generation }
    }

    /// The kind of addresses that it can use, for redirections.
    pub fn transport(&self) -> ClientTransport {
        ClientTransport { tls: self.tls, ipv6: self.local.starts_with('[') }
    }

    /// Whether it is an internal client without a connection, which runs commands for another core or for a script.
    pub fn is_internal(&self) -> bool {
        self.index == NO_INDEX
    }

    /// Where its commands count as coming from.
    #[inline]
    pub fn origin(&self) -> Origin {
        match (self.listener, self.role) {
            (ListenerKind::Ingress, _) => Origin::Ingress,
            (_, Role::Master) => Origin::Replay,
            _ => Origin::Node,
        }
    }

    /// Whether it connected from this host.
    pub fn is_local(&self) -> bool {
        self.listener == ListenerKind::Unix || self.peer.starts_with("127.") || self.peer.starts_with("[::1]")
    }

    /// Whether its next request may run: it neither waits nor closes.
    pub fn may_run(&self) -> bool {
        !self.is_waiting() && !self.yielded && self.is_served()
    }

    /// Whether it is blocked, postponed, or waits for a sibling.
    #[inline]
    pub(super) fn is_waiting(&self) -> bool {
        self.blocked || self.awaits_sibling || self.paused
    }

    /// Whether its requests still run, now or after a wait.
    pub fn is_served(&self) -> bool {
        self.closing <= Closing::AfterRequests
    }

    /// Whether one of its earlier commands may still have to run on another core.
    pub fn awaits_commands(&self) -> bool {
        self.reply_queue.as_ref().is_some_and(|queue| queue.awaits_commands())
    }

    /// Whether it is between MULTI and EXEC.
    pub fn in_multi(&self) -> bool {
        self.transaction.as_ref().is_some_and(|t| t.queueing)
    }

    /// Starts to close it at once: nothing more is read or sent.
    pub fn shut(&mut self) {
        if self.closing == Closing::Now {
            return;
        }
        self.closing = Closing::Now;
        // In the middle of a send the stream is cut short, and the peer is right to see that.
        if let (Some(secure), None) = (&mut self.secure, &self.sending) {
            secure.close_now(&self.socket);
        }
        // SAFETY: takes no pointers. An error means that the peer is gone already.
        unsafe { libc::shutdown(self.fd(), libc::SHUT_RDWR) };
    }

    /// Sets TCP_NODELAY: whether small sends leave at once.
    pub fn set_nodelay(&self, nodelay: bool) {
        // Unix sockets do not have this option, so the error does not matter.
        let _ = SockRef::from(&self.socket).set_tcp_nodelay(nodelay);
    }

    /// Whether the ring has no operations on it, so that it can be freed.
    pub fn has_no_pending_io(&self) -> bool {
        !self.receiving && self.sending.is_none()
    }

    /// Its class for output buffer limits, an index of [`config::BUFFER_CLASSES`].
    #[inline]
    pub fn class(&self) -> usize {
        match self.role {
            Role::Replica => 1,
            _ if self.subscriber => 2,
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

    /// Whether the running command gets no reply (CLIENT REPLY).
    pub fn is_muted(&self) -> bool {
        matches!(self.reply_mode, ReplyMode::Off | ReplyMode::Skip)
    }

    /// Lets a blocked client go on. Returns whether it wants the reply of the command that has waited.
    pub fn end_wait(&mut self) -> bool {
        let wants_reply = !self.is_muted();
        self.blocked = false;
        if self.reply_mode == ReplyMode::Skip {
            self.reply_mode = ReplyMode::On;
        }
        wants_reply
    }

    /// Ends the TLS session, if there is one. Returns whether a `close_notify` must now be sent before the socket
    /// closes.
    pub fn end_tls(&mut self) -> bool {
        self.secure.as_mut().is_some_and(|secure| secure.send_close_notify()) && self.has_to_send()
    }

    /// Whether all its requests were answered and all replies sent.
    pub fn is_answered(&self) -> bool {
        self.unsent() == 0 && self.reply_queue.is_none()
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

    /// Whether `maxmemory-clients` may close it.
    pub fn is_evictable(&self) -> bool {
        !self.no_evict
    }

    /// Its approximate memory, in bytes.
    pub fn memory(&self) -> usize {
        size_of::<Client>()
            + self.peer.len()
            + self.local.len()
            + self.input.as_ref().map_or(0, |i| i.memory())
            + self.reply_memory()
            + self.unsent()
            + self.transaction.as_ref().map_or(0, |transaction| transaction.memory())
    }
}

impl Client {
    /// The client ID: unique in the process and ascending on each core.
    #[inline]
    pub fn id(&self) -> u64 {
        self.id
    }

    /// Its index in the core's table. An index is reused after its connection has closed.
    #[inline]
    pub fn index(&self) -> u32 {
        self.index
    }

    /// How all cores refer to it.
    #[inline]
    pub fn session(&self) -> SessionId {
        SessionId { core: self.core, index: self.index, generation: self.generation }
    }

    /// What it connected to.
    #[inline]
    pub fn listener(&self) -> ListenerKind {
        self.listener
    }

    /// Whether it connected to the ingress port.
    #[inline]
    pub fn is_ingress(&self) -> bool {
        self.listener == ListenerKind::Ingress
    }

    /// `ip:port` of the peer; for a unix socket, its path.
    #[inline]
    pub fn peer(&self) -> &str {
        &self.peer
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

    /// The name from CLIENT SETNAME; empty if it has none.
    #[inline]
    pub fn name(&self) -> &Bytes {
        &self.name
    }

    /// The user that it is logged in as.
    #[inline]
    pub fn user(&self) -> &Arc<User> {
        &self.user
    }

    /// Whether its commands need no permission check.
    #[inline]
    pub fn may_run_everything(&self) -> bool {
        self.access == Access::Everything
    }

    /// Whether it has logged in, or needs no login.
    #[inline]
    pub fn is_logged_in(&self) -> bool {
        self.access != Access::NotLoggedIn
    }

    /// The selected database.
    #[inline]
    pub fn db(&self) -> DbIndex {
        self.db
    }

    /// Selects a database.
    #[inline]
    pub fn select(&mut self, db: DbIndex) {
        self.db = db;
    }

    /// Whether it has sent READONLY.
    #[inline]
    pub fn is_readonly(&self) -> bool {
        self.readonly
    }

    /// Whether ASKING applies to its next command.
    #[inline]
    pub fn is_asking(&self) -> bool {
        self.asking
    }

    /// Sets whether ASKING applies to its next command.
    #[inline]
    pub fn set_asking(&mut self, asking: bool) {
        self.asking = asking;
    }

    /// Whether its commands leave the access times of keys unchanged (CLIENT NO-TOUCH).
    #[inline]
    pub fn is_no_touch(&self) -> bool {
        self.no_touch
    }

    /// Whether CLIENT REPLY suppresses neither this reply nor the next.
    #[inline]
    pub fn has_replies_on(&self) -> bool {
        self.reply_mode == ReplyMode::On
    }

    /// Ends a request for CLIENT REPLY SKIP. A blocked command ends with its wait.
    #[inline]
    pub fn advance_reply_mode(&mut self) {
        self.reply_mode = match self.reply_mode {
            ReplyMode::SkipNext => ReplyMode::Skip,
            ReplyMode::Skip if !self.is_blocked() => ReplyMode::On,
            mode => mode,
        };
    }

    /// Whether it has subscriptions.
    #[inline]
    pub fn is_subscriber(&self) -> bool {
        self.subscriber
    }

    /// Sets whether it has subscriptions.
    pub fn set_subscriber(&mut self, is_subscriber: bool) {
        self.subscriber = is_subscriber;
    }

    /// Whether it has sent MONITOR.
    #[inline]
    pub fn is_monitor(&self) -> bool {
        self.monitor
    }

    /// Sets whether it receives the commands of other clients.
    pub fn set_monitor(&mut self, is_monitor: bool) {
        self.monitor = is_monitor;
    }

    /// Whether the keys that it reads are remembered (CLIENT TRACKING).
    #[inline]
    pub fn tracks_reads(&self) -> bool {
        self.tracks_reads
    }

    /// Sets whether the keys that it reads are remembered.
    pub fn set_tracks_reads(&mut self, tracks_reads: bool) {
        self.tracks_reads = tracks_reads;
    }

    /// When it last sent something, unix ms.
    #[inline]
    pub fn active_ms(&self) -> u64 {
        self.active_ms
    }

    /// Counts received bytes.
    #[inline]
    pub fn count_input(&mut self, bytes: usize, now_ms: u64) {
        self.active_ms = now_ms;
        self.bytes_in += bytes as u64;
    }

    /// Counts commands that have run.
    #[inline]
    pub fn count_commands(&mut self, commands: u64) {
        self.commands += commands;
    }

    /// Its last command; `None` before the first and after an unknown one.
    pub fn last_command(&self) -> Option<CommandRef> {
        self.last_row.and_then(CommandRef::by_id)
    }

    /// Records its last command, for CLIENT LIST.
    #[inline]
    pub fn set_last_command(&mut self, command: Option<CommandRef>) {
        self.last_row = command.map(|command| command.id);
    }

    /// The replication offset after its last command. WAIT waits until replicas have reached it.
    #[inline]
    pub fn write_offset(&self) -> u64 {
        self.write_offset
    }

    /// Records the replication offset after a command.
    #[inline]
    pub fn set_write_offset(&mut self, offset: u64) {
        self.write_offset = offset;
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

    /// Whether its command waits on this core, for example for a key, for replicas or for a suspended script.
    #[inline]
    pub fn is_blocked(&self) -> bool {
        self.blocked
    }

    /// Its command waits on this core until [`Client::end_wait`].
    #[inline]
    pub fn block(&mut self) {
        self.blocked = true;
    }

    /// Whether its further requests wait for the reply of a command that may block on another core.
    #[inline]
    pub fn awaits_sibling(&self) -> bool {
        self.awaits_sibling
    }

    /// Its further requests wait until other cores have replied to all earlier ones.
    #[inline]
    pub fn await_sibling(&mut self) {
        self.awaits_sibling = true;
    }

    /// Records CLIENT UNBLOCK if it waits for a sibling, which must be told. Returns whether it does.
    pub(super) fn unblock_at_sibling(&mut self, with_error: bool) -> bool {
        self.unblocked_with_error = self.awaits_sibling.then_some(with_error);
        self.awaits_sibling
    }

    /// If CLIENT UNBLOCK has ended its wait for another core: whether with an error.
    pub fn unblocked_with_error(&self) -> Option<bool> {
        self.unblocked_with_error
    }

    /// Whether its next request must run later, because of a pause or because keys or slots are moving.
    #[inline]
    pub fn is_postponed(&self) -> bool {
        self.paused
    }

    /// The running request stays in its input and runs again later.
    pub fn postpone(&mut self) {
        self.paused = true;
    }

    /// Whether it has used its time in this iteration of the event loop.
    #[inline]
    pub fn has_yielded(&self) -> bool {
        self.yielded
    }

    /// Whether nothing is received from it, because it has sent enough requests behind one that waits.
    #[inline]
    pub fn is_receiving_paused(&self) -> bool {
        self.recv_paused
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
}
