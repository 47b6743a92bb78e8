//! The socket of a client: its addresses, its TLS session and the state of receiving.

use std::os::fd::{AsRawFd, OwnedFd, RawFd};

use cluster::ClientTransport;
use runtime::ring::{Op, Token};
use socket2::SockRef;
use tls::session::TlsSession;

use crate::client::connection::Client;
use crate::process::listeners::ListenerKind;

/// This core's end of a connection.
pub(super) struct Endpoint {
    pub(super) descriptor: OwnedFd,
    /// Its TLS session, if it has one.
    pub(super) secure: Option<Box<TlsSession>>,
    /// Whether a client uses TLS. `secure` does not tell that, because it is taken out while requests run.
    pub(super) tls: bool,
    /// What the peer connected to.
    pub(super) listener: ListenerKind,
    /// `ip:port` of the peer; for a unix socket, its path.
    pub(super) peer: Box<str>,
    /// The same for this end.
    pub(super) local: Box<str>,
    /// The ring has a multishot receive for it.
    pub(super) receiving: bool,
    /// Receiving is paused: the client has sent enough requests behind one that waits.
    pub(super) recv_paused: bool,
    /// Another thread has the connection, or is about to get it. No receive starts any more.
    pub(super) is_lent: bool,
}

impl Endpoint {
    /// A socket without TLS, from which nothing is received yet.
    pub(super) fn new(descriptor: OwnedFd, listener: ListenerKind, peer: &str, local: &str) -> Endpoint {
        let (peer, local) = (peer.into(), local.into());
        Endpoint {
            descriptor,
            secure: None,
            tls: false,
            listener,
            peer,
            local,
            receiving: false,
            recv_paused: false,
            is_lent: false,
        }
    }
}

impl Client {
    /// The descriptor, for the ring.
    pub fn fd(&self) -> RawFd {
        self.endpoint.descriptor.as_raw_fd()
    }

    /// The token for an operation on its socket.
    pub(super) fn token(&self, op: Op) -> Token {
        Token { op, index: self.session.index, generation: self.session.generation }
    }

    /// The kind of addresses that it can use, for redirections.
    pub fn transport(&self) -> ClientTransport {
        ClientTransport { tls: self.endpoint.tls, ipv6: self.endpoint.local.starts_with('[') }
    }

    /// What it connected to.
    #[inline]
    pub fn listener(&self) -> ListenerKind {
        self.endpoint.listener
    }

    /// Whether it connected to the ingress.
    #[inline]
    pub fn is_ingress(&self) -> bool {
        self.endpoint.listener.is_ingress()
    }

    /// Whether it connected from this host.
    pub fn is_local(&self) -> bool {
        let is_loopback = self.endpoint.peer.starts_with("127.") || self.endpoint.peer.starts_with("[::1]");
        (self.endpoint.listener.is_unix() || is_loopback) && self.guest().is_none_or(|guest| guest.is_local)
    }

    /// `ip:port` of the peer; for a unix socket, its path.
    #[inline]
    pub fn peer(&self) -> &str {
        &self.endpoint.peer
    }

    /// Sets TCP_NODELAY: whether small sends leave at once.
    pub fn set_nodelay(&self, nodelay: bool) {
        // Unix sockets do not have this option, so the error does not matter.
        let _ = SockRef::from(&self.endpoint.descriptor).set_tcp_nodelay(nodelay);
    }

    /// Whether nothing is received from it, because it has sent enough requests behind one that waits.
    #[inline]
    pub fn is_receiving_paused(&self) -> bool {
        self.endpoint.recv_paused
    }

    /// The same as [`Client::peer`] for this end.
    pub fn local(&self) -> &str {
        &self.endpoint.local
    }
}
