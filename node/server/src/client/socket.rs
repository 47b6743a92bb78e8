//! The steps that the event loop takes on the socket of a client. `connections::sockets` calls them.

use std::io;
use std::os::fd::OwnedFd;

use runtime::ring::{ClientRing, Completion, Op, Token};
use socket2::Socket;
use tls::session::TlsSession;

use crate::client::Clients;
use crate::client::connection::Client;
use crate::client::endpoint::Endpoint;
use crate::client::held_replies::HeldReplies;
use crate::client::permissions::AccessControl;
use crate::process::listeners::ListenerKind;
use crate::process::session::SessionId;

/// Replies of more bytes are not delayed.
const DELAY_BYTES: usize = 16 * 1024;

/// A connection on which another thread sends and receives.
pub struct LentConnection {
    pub socket: Socket,
    pub secure: Option<Box<TlsSession>>,
    /// What was received and has not run.
    pub input: Vec<u8>,
    pub peer: String,
}

impl Client {
    /// Takes a step towards lending its connection, and returns that once all is sent and the ring has let go of it. The client
    /// must get no output from then on.
    pub fn try_to_lend(&mut self, ring: &mut ClientRing) -> Option<io::Result<LentConnection>> {
        if !self.is_open() || !self.is_answered() || self.has_to_send() {
            return None;
        }
        self.endpoint.is_lent = true;
        self.stop_receiving(ring);
        self.has_no_pending_io().then(|| {
            let input = self.take_input().map_or(Some(Vec::new()), |it| it.as_received().map(Vec::from));
            let input = input.ok_or(io::ErrorKind::InvalidData)?;
            let socket = self.endpoint.descriptor.try_clone()?.into();
            Ok(LentConnection { socket, secure: self.take_tls(), input, peer: self.peer().to_owned() })
        })
    }

    /// Has the ring receive from it.
    pub fn start_receive(&mut self, ring: &mut ClientRing) {
        if !self.endpoint.is_lent {
            self.endpoint.receiving = true;
            ring.recv(self.token(Op::Recv), self.fd());
        }
    }

    /// Sends the replies that may leave, and holds the others.
    #[inline]
    pub fn send_or_hold(&mut self, held: &mut HeldReplies, ring: &mut ClientRing, now_ms: u64) {
        self.hold_replies(held);
        self.start_send(ring, now_ms);
    }

    /// Whether its replies are better delayed, because siblings run further commands of its pipeline. Their replies usually
    /// arrive soon, and one send costs less than two.
    #[inline]
    pub fn expects_more_replies(&self) -> bool {
        self.has_reply_queue()
            && !self.awaits_sibling()
            && self.is_open()
            && self.ready().len() <= DELAY_BYTES
            && !self.has_released_replies()
    }

    /// A new connection, logged in as the default user.
    pub fn accepted(
        socket: OwnedFd,
        kind: ListenerKind,
        peer: &str,
        local: &str,
        access: &AccessControl,
        now_ms: u64,
    ) -> Client {
        Client::new(Endpoint::new(socket, kind, peer, local), access.default_login(), now_ms)
    }

    /// Makes a new connection use TLS.
    pub fn begin_tls(&mut self, secure: TlsSession) {
        self.put_tls(Box::new(secure));
        self.endpoint.tls = true;
    }

    /// Takes its TLS session out while the requests run that it decrypts.
    #[inline]
    pub fn take_tls(&mut self) -> Option<Box<TlsSession>> {
        self.endpoint.secure.take()
    }

    /// The same, only if received bytes wait in the session.
    pub fn take_tls_with_kept_bytes(&mut self) -> Option<Box<TlsSession>> {
        self.endpoint.secure.take_if(|secure| secure.kept_len() > 0)
    }

    /// Puts its TLS session back.
    pub fn put_tls(&mut self, secure: Box<TlsSession>) {
        self.endpoint.secure = Some(secure);
    }

    /// Notes whether the ring goes on receiving after `completion`.
    #[inline]
    pub fn note_received(&mut self, completion: &Completion) {
        self.endpoint.receiving = completion.more;
    }

    /// Receives nothing more after `completion`, until its requests go on.
    pub fn pause_receiving(&mut self, ring: &mut ClientRing, completion: &Completion) {
        self.endpoint.recv_paused = true;
        if completion.more {
            ring.cancel_recv(completion.token, self.fd());
        }
    }

    /// Returns whether it was in the flush queue.
    #[inline]
    pub fn leave_flush_queue(&mut self) -> bool {
        std::mem::take(&mut self.queued)
    }
}

impl Clients {
    /// Starts to receive from connections that the core opened itself, that were paused, or that were put behind others.
    #[inline]
    pub fn start_receives(&mut self, ring: &mut ClientRing) {
        while let Some(index) = self.recv_rearm.pop() {
            if let Some(client) = self.get_mut(index) {
                client.start_receive(ring);
            }
        }
    }

    /// Tells TLS clients that the end of their connections is intended, at the end of the process.
    pub fn end_tls_sessions(&mut self) {
        // A guest goes on at the next master.
        self.table
            .iter_mut()
            .filter(|client| client.endpoint.secure.is_some() && !client.is_guest())
            .for_each(Client::shut);
    }

    /// Adds a new connection, and begins to receive from it.
    pub fn add(&mut self, client: Client) {
        let index = self.table.insert(Box::new(client));
        self.start_receiving(index);
    }

    /// Like [`Clients::take`], for the client of an operation of the ring.
    #[inline]
    pub fn take_by_token(&mut self, token: Token) -> Option<Box<Client>> {
        self.table.take(token.index, token.generation)
    }

    /// See [`Client::sent_at_once`].
    #[inline]
    pub fn sent_at_once(&self, token: Token) -> Option<usize> {
        self.table.peek(token.index, token.generation)?.sent_at_once()
    }

    /// Puts a client back, and has the event loop look at it.
    #[inline]
    pub fn put_and_flush(&mut self, mut client: Box<Client>) {
        if !std::mem::replace(&mut client.queued, true) {
            self.flush_queue.push(client.index());
        }
        self.put(client);
    }

    /// The clients that have replies to send or are closing.
    #[inline]
    pub fn take_flush_queue(&mut self) -> Vec<u32> {
        std::mem::take(&mut self.flush_queue)
    }

    /// Keeps the memory of the emptied `queue`. Clients may have been queued meanwhile.
    #[inline]
    pub fn reuse_flush_queue(&mut self, mut queue: Vec<u32>) {
        queue.append(&mut self.flush_queue);
        self.flush_queue = queue;
    }

    /// Lets a TLS handshake wait for its turn.
    pub fn queue_handshake(&mut self, session: SessionId) {
        self.handshakes.push_back(session);
    }

    /// The handshake that has waited longest.
    #[inline]
    pub fn next_handshake(&mut self) -> Option<SessionId> {
        self.handshakes.pop_front()
    }
}
