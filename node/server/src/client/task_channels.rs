//! Connections between clients and tasks, for the slot migrations of Redis.
//!
//! A task can take over the connection of a client, and it can be a client of its own core.

use std::cell::Cell;
use std::io;
use std::os::unix::net::UnixStream;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use acl::User;
use runtime::executor::{self, Stream};
use runtime::ring::{ClientRing, Op};
use tls::channel::Channel;

use crate::client::Clients;
use crate::client::connection::Client;
use crate::client::endpoint::Endpoint;
use crate::client::permissions::Login;
use crate::client::wait::Wait;
use crate::process::listeners::ListenerKind;
use crate::process::session::SessionId;

/// How often a task looks for a connection that it has been promised.
const POLL: Duration = Duration::from_millis(1);

/// The connection of a client, which a task gets as soon as the ring has let go of it.
#[derive(Default)]
pub struct PromisedChannel(Rc<Cell<Option<Channel>>>);

impl PromisedChannel {
    /// Waits for the connection.
    ///
    /// # Errors
    /// The client was closed first.
    pub async fn take(self) -> io::Result<Channel> {
        while Rc::strong_count(&self.0) > 1 {
            executor::sleep(POLL).await;
        }
        self.0.take().ok_or(io::ErrorKind::UnexpectedEof.into())
    }
}

impl Clients {
    /// Stops serving `client`, whose command is running and must not reply. What it has sent after that command is lost.
    pub fn promise_to_task(&mut self, client: &mut Client) -> PromisedChannel {
        let promise = PromisedChannel::default();
        client.wait = Wait::Moving;
        self.moves.promised.push((client.session(), PromisedChannel(promise.0.clone())));
        promise
    }

    /// Stops receiving from the promised connections, and hands over those that the ring has let go of.
    pub fn keep_promises(&mut self, ring: &mut ClientRing) {
        for (session, promise) in std::mem::take(&mut self.moves.promised) {
            let Some(mut client) = self.take(session) else { continue };
            if !client.is_open() {
                client.shut();
                self.put(client);
                self.queue_flush(session.index);
            } else if client.has_no_pending_io() && client.is_answered() {
                self.recv_rearm.retain(|index| *index != session.index);
                self.remove(&mut client);
                let Endpoint { descriptor, secure, .. } = client.endpoint;
                promise.0.set(Some(Channel::new(Stream::new(descriptor), secure.map(|secure| *secure))));
            } else {
                client.stop_receiving(ring);
                self.moves.promised.push((session, promise));
                self.put(client);
            }
        }
    }

    /// Adds a client whose commands are not checked, and returns the other end of its connection. CLIENT LIST shows `peer`
    /// as its address.
    ///
    /// # Errors
    /// No descriptors are left.
    pub fn connect_task(
        &mut self,
        peer: &str,
        user: Arc<User>,
        now_ms: u64,
    ) -> io::Result<(SessionId, Channel)> {
        let (own, other) = UnixStream::pair()?;
        let endpoint = Endpoint::new(own.into(), ListenerKind::Unix, peer, "");
        let index = self.table.insert(Box::new(Client::new(endpoint, Login::trusted(user), now_ms)));
        self.start_receiving(index);
        Ok((self.session_at(index), Channel::new(Stream::new(other.into()), None)))
    }
}

impl Client {
    /// Has the ring cancel its receive, if that was not done yet.
    pub(super) fn stop_receiving(&mut self, ring: &mut ClientRing) {
        if self.endpoint.receiving && !std::mem::replace(&mut self.endpoint.recv_paused, true) {
            ring.cancel_recv(self.token(Op::Recv), self.fd());
        }
    }
}
