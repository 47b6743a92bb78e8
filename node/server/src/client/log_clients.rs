//! Names the client of a command log entry, when only its session is known.
//!
//! Only the core that holds the connection knows the client's address and name, so it may have to be asked.

use std::ops::Range;

use crate::client::Clients;
use crate::mesh::Mesh;
use crate::mesh::message::Message;
use crate::process::env::Env;
use crate::process::session::SessionId;
use crate::telemetry::Telemetry;

view! {
    /// Finds the clients of command log entries.
    pub struct LogClients<'a> {
        env: &'a Env,
        telemetry: &'a mut Telemetry,
        mesh: &'a mut Mesh,
        clients: &'a Clients,
    }
    pub fn log_clients(&mut self);
}

impl LogClients<'_> {
    /// Records `session` as the sender of the entries since `mark`.
    #[inline]
    pub fn set_log_client(&mut self, session: SessionId, mark: u64) {
        if self.telemetry.log_mark() != mark {
            self.set_or_request_log_client(session, mark..self.telemetry.log_mark());
        }
    }

    #[cold]
    fn set_or_request_log_client(&mut self, session: SessionId, serials: Range<u64>) {
        if session.core != self.env.index() {
            return self.mesh.send(session.core, || Message::AskSender(session, serials.clone()));
        }
        if let Some(client) = self.clients.of(session) {
            self.telemetry.set_log_client_of(serials, client.peer(), client.name());
        }
    }

    /// Tells `core` which client sent the entries that it logged for a session of this core.
    pub fn send_log_client(&mut self, core: u16, session: SessionId, serials: Range<u64>) {
        if let Some(client) = self.clients.of(session) {
            self.mesh.send(core, || {
                let (peer, name) = (client.peer().into(), client.name()[..].into());
                Message::SenderIs { serials: serials.clone(), peer, name }
            });
        }
    }
}
