//! The clients' part of the event loop: what happens on their sockets.
//!
//! - `accept`: new connections.
//! - `receive`: received bytes. `handshakes`: those that wait for their turn.
//! - `send`: replies, and the end of closed connections.

mod accept;
mod handshakes;
mod receive;
mod send;

pub use self::accept::{Acceptor, admit};
pub use self::handshakes::continue_handshakes;
pub use self::receive::received;
pub use self::send::{Flusher, drop_unconfirmed_replies, end_sends};
use crate::client::connection::Client;
use crate::connections::limits::count_client;
use crate::core::Core;

/// Returns a client to the table, and has the event loop look at it.
#[inline]
fn put_back(core: &mut Core, mut client: Box<Client>) {
    count_client(core, &mut client);
    core.clients.put_and_flush(client);
}
