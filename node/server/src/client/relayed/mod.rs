//! The three sockets of a relayed connection. `relay` decides when a connection is relayed.
//!
//! ```text
//!  application ---- [ piped client | link ] ---- [ guest ]
//!                        other member              master
//! ```
//!
//! Each is a [`Client`], so that it uses the ring, the buffers and TLS like any other. This file passes the bytes between the
//! first two. `guest` is the third, `frame` what it sends, and `state` what a connection takes along.

mod frame;
pub(super) mod guest;
mod state;

use std::net::Shutdown;
use std::os::fd::OwnedFd;
use std::time::Duration;

use base::probe::{self, Mark};
use commands::Settings;
use resp::Reply;
use socket2::SockRef;
use tls::session::TlsSession;

use self::frame::Part;
use crate::client::Clients;
use crate::client::connection::{Client, Closing};
use crate::client::permissions::AccessControl;
use crate::client::wait::Wait;
use crate::process::env::Env;
use crate::process::listen::addresses;
use crate::process::listeners::ListenerKind;
use crate::process::session::SessionId;

/// Nothing more is received from one side while so many of its bytes wait. The limits of the master apply to the rest.
pub const RELAY_BUFFER: usize = 256 * 1024;

/// The part of a socket in a relayed connection.
pub(super) enum Relayed {
    /// With its link.
    Piped(SessionId),
    Link(Link),
    Guest(guest::Guest),
}

/// The connection to the master, for one client.
pub(super) struct Link {
    client: SessionId,
    /// The bytes of requests that the master may have got.
    sent: u64,
    frames: frame::Reader,
    returned: Vec<u8>,
    /// It takes no more requests, and closes as soon as it is settled.
    is_ending: bool,
}

impl Link {
    fn is_over(&self) -> bool {
        self.is_ending && self.frames.settled_state(self.sent).is_some()
    }
}

fn append(output: &mut Reply, bytes: &[u8]) {
    output.raw(bytes);
    output.split_long_output();
}

impl Client {
    /// Whether it is any of the three.
    #[inline]
    pub fn is_relayed(&self) -> bool {
        self.relayed.is_some()
    }

    pub fn is_link(&self) -> bool {
        matches!(self.relayed.as_deref(), Some(Relayed::Link(_)))
    }

    /// The link of a piped client, or the client of a link.
    #[inline]
    pub fn partner(&self) -> Option<SessionId> {
        match self.relayed.as_deref()? {
            Relayed::Piped(partner) | Relayed::Link(Link { client: partner, .. }) => Some(*partner),
            Relayed::Guest(_) => None,
        }
    }

    /// Whether its requests are for another process.
    #[inline]
    pub fn awaits_relay(&self) -> bool {
        self.wait == Wait::Relay
    }

    pub fn set_awaits_relay(&mut self, awaits: bool) {
        self.wait = if awaits { Wait::Relay } else { Wait::Nothing };
    }

    /// The certificates that it has presented; `None` without TLS.
    pub fn certificates(&self) -> Option<Vec<Vec<u8>>> {
        self.endpoint.secure.as_ref().map(|secure| secure.peer_certificates())
    }

    fn take_received(&mut self) -> Vec<u8> {
        self.take_input().map(|input| input.into_received()).unwrap_or_default()
    }

    /// Queues `requests` on a link, unless that takes no more.
    fn send_requests(&mut self, requests: &[u8]) -> bool {
        let (Closing::No, Some(Relayed::Link(link))) = (self.closing, self.relayed.as_deref_mut()) else {
            return false;
        };
        if !link.is_ending {
            link.sent += requests.len() as u64;
            append(&mut self.reply, requests);
        }
        !link.is_ending
    }
}

impl Clients {
    /// The number of links.
    pub fn links(&self) -> usize {
        self.links
    }

    /// Pipes a client to a master that has accepted it on `socket`, beginning with the requests that wait.
    pub fn add_link(
        &mut self,
        env: &Env,
        access: &AccessControl,
        session: SessionId,
        socket: OwnedFd,
        tls: Option<Box<TlsSession>>,
    ) {
        let Some(mut client) = self.take(session) else { return };
        let (peer, local, _) = addresses(&socket, ListenerKind::Node);
        let mut link = Client::accepted(socket, ListenerKind::Node, &peer, &local, access, env.steady_ms());
        let state = Link {
            client: session,
            sent: 0,
            frames: frame::Reader::default(),
            returned: Vec::new(),
            is_ending: false,
        };
        (link.relayed, link.wait, link.endpoint.secure) =
            (Some(Box::new(Relayed::Link(state))), Wait::Relay, tls);
        link.set_name("relay".into());
        link.send_requests(&client.take_received());
        let index = self.table.insert(Box::new(link));
        self.links += 1;
        // The master has its state now.
        client.reset(access);
        client.relayed = Some(Box::new(Relayed::Piped(self.session_at(index))));
        self.put_and_flush(client);
        self.start_receiving(index);
        self.queue_flush(index);
    }

    /// Passes on what was received `from` one of the three. Returns false if the bytes belong into its input instead.
    pub fn pass_on(&mut self, env: &Env, from: &mut Client, data: &[u8]) -> bool {
        if let Some(Relayed::Guest(guest)) = from.relayed.as_deref_mut() {
            // Its last reply was taken back, and nothing checks its requests any more.
            if guest.delivery == guest::Delivery::Undone {
                return true;
            }
            guest.received += data.len() as u64;
            guest.delivery.set_cut_off(false);
            return guest.replies_left.inspect(|_| append(&mut from.reply, data)).is_some();
        }
        let Some(mut to) = from.partner().and_then(|partner| self.take(partner)) else { return true };
        self.ensure_reply_buffer(&mut to);
        let is_passed = if let Some(Relayed::Link(link)) = from.relayed.as_deref_mut() {
            link.frames.read(data, |part, bytes| match part {
                Part::Replies => append(&mut to.reply, bytes),
                _ => link.returned.extend_from_slice(bytes),
            });
            link.is_ending |= !link.returned.is_empty();
            if link.is_over()
                || link.returned.len() + link.frames.memory() > env.config().limits.client_query_buffer_limit
            {
                from.shut();
            }
            true
        } else {
            to.send_requests(data)
        };
        self.put_and_flush(to);
        is_passed
    }

    /// Whether enough of the bytes of a client that awaits the relay have not gone on yet.
    pub fn is_backed_up(&self, client: &Client) -> bool {
        let unsent = client.partner().and_then(|partner| self.of(partner)).map_or(0, Client::unsent);
        client.input_len().max(unsent) >= RELAY_BUFFER
    }

    /// After a send to `client`: lets its partner receive again.
    #[inline]
    pub fn wake_partner(&mut self, client: &Client) {
        if let Some(partner) =
            client.partner().filter(|it| self.of(*it).is_some_and(Client::is_receiving_paused))
        {
            self.queue_flush(partner.index);
        }
    }

    /// Passes on that the half-closed client at `index`, which awaits the relay, sends nothing more.
    pub fn pass_end(&mut self, index: u32) {
        let Some(client) = self.get_mut(index) else { return };
        match client.relayed.as_deref() {
            Some(Relayed::Guest(_)) => client.close_after_reply(),
            Some(Relayed::Link(_)) if client.is_answered() => {
                // If the master is gone, the receive shows that.
                let _ = SockRef::from(&client.endpoint.descriptor).shutdown(Shutdown::Write);
            }
            Some(&Relayed::Piped(session)) => {
                if let Some(link) = self.of_mut(session).filter(|link| link.is_open()) {
                    link.close(Closing::AfterRequests);
                    self.queue_flush(session.index);
                }
            }
            _ => {}
        }
    }

    /// Sends no more requests on any link, and closes those that are settled. Returns the others.
    pub fn end_links(&mut self) -> Vec<SessionId> {
        let (mut settled, mut others) = (Vec::new(), Vec::new());
        for client in self.table.iter_mut() {
            if let Some(Relayed::Link(link)) = client.relayed.as_deref_mut() {
                link.is_ending = true;
                if link.is_over() { &mut settled } else { &mut others }.push(client.session);
            }
        }
        settled.into_iter().for_each(|link| self.close(link.index));
        others
    }

    /// Closes a link, unless it is gone. What the kernel has not delivered must not run when a partition ends.
    pub fn abort_link(&mut self, session: SessionId) {
        if let Some(link) = self.of(session) {
            // It fails only for a descriptor that is no socket.
            let _ = SockRef::from(&link.endpoint.descriptor).set_linger(Some(Duration::ZERO));
            self.close(session.index);
        }
    }

    /// Tells the partner of a socket that is `gone`. The client of a settled link goes on in this process, with the requests
    /// that have not run. Any other is closed, because nobody knows what has become of its requests or its state.
    pub fn end_pipe(&mut self, gone: &Client, access: &AccessControl, settings: &Settings) {
        self.links -= usize::from(gone.is_link());
        let Some(mut partner) = gone.partner().and_then(|partner| self.take(partner)) else { return };
        let mut goes_on = false;
        if let Some(Relayed::Link(link)) = gone.relayed.as_deref() {
            (partner.relayed, partner.wait) = (None, Wait::Nothing);
            let requests = [&link.returned[..], &partner.take_received()].concat();
            match link.frames.settled_state(link.sent).map(|state| partner.set_state(state, access, settings))
            {
                Some(Err(error)) if !requests.is_empty() => partner.reply.error(error.as_str()),
                outcome => goes_on = outcome.is_some_and(|outcome| outcome.is_ok()),
            }
            if goes_on && !requests.is_empty() {
                partner.append_input(&requests);
            }
            probe::mark(if goes_on { Mark::RelayedClientComesBack } else { Mark::RelayedClientIsClosed });
        }
        if !goes_on {
            partner.close_after_reply();
        }
        self.put_and_flush(partner);
    }
}
