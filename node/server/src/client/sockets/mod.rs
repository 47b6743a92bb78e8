//! The clients' part of the event loop: what happens on their sockets.
//!
//! - `accept`: new connections.
//! - `receive`: received bytes. `handshakes`: those that wait for their turn.
//! - `send`: replies, and the end of closed connections.

mod accept;
mod handshakes;
mod receive;
mod send;

use cluster::Cluster;

pub use self::accept::Acceptor;
pub use self::handshakes::continue_handshakes;
pub use self::receive::received;
pub use self::send::{Flusher, end_sends};
use crate::client::Clients;
use crate::client::connection::Client;
use crate::client::held_replies::HeldReplies;
use crate::client::limits::count_client;
use crate::client::permissions::AccessControl;
use crate::core::Core;
use crate::mesh::Mesh;
use crate::process::env::Env;
use crate::scheduler::Scheduler;
use crate::telemetry::Telemetry;
use crate::tls;

view! {
    /// Moves bytes between the ring and the clients.
    pub struct Sockets<'a> {
        scheduler: &'a mut Scheduler,
        telemetry: &'a mut Telemetry,
        mesh: &'a mut Mesh,
        clients: &'a mut Clients,
        held_replies: &'a mut HeldReplies,
    }
    pub fn sockets(&mut self);
}

view! {
    /// Decides whether a new connection becomes a client.
    pub struct Admitter<'a> {
        env: &'a Env,
        tls: &'a tls::Settings,
        telemetry: &'a mut Telemetry,
        mesh: &'a mut Mesh,
        clients: &'a mut Clients,
        access: &'a AccessControl,
        cluster: &'a Cluster,
    }
    pub fn admitter(&mut self);
}

/// Returns a client to the table, and has the event loop look at it.
#[inline]
fn put_back(core: &mut Core, mut client: Box<Client>) {
    count_client(core, &mut client);
    let clients = core.sockets().clients;
    if !std::mem::replace(&mut client.queued, true) {
        clients.flush_queue.push(client.index());
    }
    clients.put(client);
}
