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
use crate::client::input::Input;
use crate::client::output::PendingSend;
use crate::client::reply_queue::ReplyQueue;
use crate::client::slot_import::SlotImport;
use crate::client::transaction::Transaction;
use crate::process::listeners::ListenerKind;
use crate::tls::session::TlsSession;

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
    pub id: u64,
    /// Its index in the core's table. An index is reused, with another `generation`.
    pub index: u32,
    /// See `index`.
    pub generation: u32,
    socket: OwnedFd,
    /// Its TLS session, if it has one.
    pub secure: Option<Box<TlsSession>>,
    /// Whether it uses TLS. `secure` does not tell that, because it is taken out while requests run.
    pub tls: bool,
    /// What it connected to.
    pub listener: ListenerKind,
    /// What the peer is.
    pub role: Role,
    /// `ip:port` of the peer; for a unix socket, its path.
    pub peer: Box<str>,
    /// The same for this end.
    pub local: Box<str>,
    /// When it connected, unix ms.
    pub created_ms: u64,
    /// When it last sent or received something, unix ms.
    pub active_ms: u64,
    /// CLIENT SETNAME.
    pub name: Bytes,
    /// CLIENT SETINFO.
    pub lib_name: Bytes,
    /// CLIENT SETINFO.
    pub lib_version: Bytes,
    /// The user it is logged in as.
    pub user: Arc<User>,
    /// It has logged in, or no login was required when it connected.
    pub authenticated: bool,
    /// What to check before its commands run.
    pub access: Access,
    /// The database that it has selected.
    pub db: DbIndex,
    /// READONLY was sent.
    pub readonly: bool,
    /// ASKING was sent: it applies to the next command.
    pub asking: bool,
    /// CLIENT NO-EVICT.
    pub no_evict: bool,
    /// CLIENT CAPA redirect. Nothing reads it: a cluster node always redirects with MOVED.
    pub redirects: bool,
    /// CLIENT NO-TOUCH.
    pub no_touch: bool,
    /// CLIENT REPLY.
    pub reply_mode: ReplyMode,
    /// Whether and how the connection ends.
    pub closing: Closing,
    /// The ring has a multishot receive for it.
    pub receiving: bool,
    /// Receiving is paused: the client has sent enough requests behind one that waits.
    pub recv_paused: bool,
    /// Its further requests run in the next event loop iteration, because it has used its time in this one.
    pub yielded: bool,
    /// It is in the core's `flush_queue`.
    pub queued: bool,
    /// It is in the list of clients whose replies wait for the next fsync of the append-only file.
    pub waits_for_fsync: bool,
    /// The number of the save of `nodes.conf` that its replies wait for; see [`crate::cluster_node::nodes_file_state`].
    pub awaited_save: u64,
    /// The row of its last command in the command table, for CLIENT LIST. `None` before the first command and after an
    /// unknown one.
    pub last_row: Option<u16>,
    /// Bytes received.
    pub bytes_in: u64,
    /// Bytes sent.
    pub bytes_out: u64,
    /// Commands run.
    pub commands: u64,
    /// The replication offset after its last command. WAIT waits until replicas have reached it.
    pub write_offset: u64,
    /// When its output buffer exceeded the soft limit, unix ms; 0 if it does not.
    pub soft_limit_ms: u64,
    /// Its part of `Clients::client_bytes`.
    pub counted_bytes: usize,
    /// Bytes of an incomplete request, or of requests that wait.
    pub input: Option<Box<Input>>,
    /// Replies that were not handed to the ring yet. While `reply_queue` is set, these still wait for earlier replies,
    /// and the queue has those that may be sent.
    pub reply: Reply,
    /// The replies that the ring is sending.
    pub sending: Option<Box<PendingSend>>,
    /// The state of MULTI and WATCH.
    pub transaction: Option<Box<Transaction>>,
    /// Its command waits, for example for a key, for replicas, for a fsync or for a suspended script.
    pub blocked: bool,
    /// Its command runs on another core and may block there. Its further requests wait for the reply.
    pub awaits_sibling: bool,
    /// Set if CLIENT UNBLOCK has ended that wait: whether with an error.
    pub unblocked_with_error: Option<bool>,
    /// Its next request is held back by a pause, or because keys or slots are moving. The request is still in `input`.
    pub paused: bool,
    /// The replies of commands that other cores run for it, in the order of the requests; only for ingress clients.
    pub reply_queue: Option<Box<ReplyQueue>>,
    /// It has subscriptions.
    pub subscriber: bool,
    /// The keys that it reads are remembered (CLIENT TRACKING).
    pub tracks_reads: bool,
    /// MONITOR was sent.
    pub monitor: bool,
    /// The import of slots that the peer, another node, sends on this connection.
    pub import: Option<Box<SlotImport>>,
}

impl Client {
    /// A new connection.
    pub fn new(
        socket: OwnedFd,
        door: ListenerKind,
        peer: Box<str>,
        local: Box<str>,
        user: Arc<User>,
        now_ms: u64,
    ) -> Client {
        Client {
            id: 0,
            index: 0,
            generation: 0,
            socket,
            secure: None,
            tls: false,
            listener: door,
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
            waits_for_fsync: false,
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
        let waits = self.blocked || self.awaits_sibling || self.paused || self.yielded;
        !waits && self.is_served()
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
        !self.receiving && self.sending.as_ref().is_none_or(|sending| !sending.is_under_way())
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
        self.unsent_replies() + self.sending.as_ref().map_or(0, |s| s.len())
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
