//! Sends connections to siblings, and takes theirs. `client::affinity` decides which ones move.

use runtime::ring::ClientRing;

use crate::client::affinity::{Departure, MovingClient};
use crate::core::Core;
use crate::core::message::Message;
use crate::mesh::sized_message::SizedMessage;

/// Stops receiving from the connections that leave, and sends those that the ring has let go of. The messages of the
/// siblings must just have been handled, so that a CLIENT LIST or CLIENT KILL among them has seen these connections.
pub fn send_leaving(core: &mut Core, ring: &mut ClientRing) {
    core.clients.keep_promises(ring);
    for (session, to) in core.clients.take_leaving() {
        // Its next request may not need a stalled core at all. And a postponed CLIENT KILL has not seen it.
        let must_stay = core.mesh.pulses().is_late(to, core.env.steady_ms()) || core.postponed.sessions() > 0;
        match core.clients.try_to_leave(&core.env, ring, (session, to), must_stay) {
            Departure::None => {}
            Departure::CalledOff => end_move(core),
            Departure::Left(client, bytes) => {
                core.telemetry.count_moved_client();
                core.mesh.send(to, SizedMessage::with_size(Message::Client(client), bytes));
            }
        }
    }
}

/// Takes a connection from a sibling. It is closed if its user has been deleted meanwhile.
pub fn adopt_client(core: &mut Core, moving: MovingClient) {
    // Its input may have been sent after this iteration began.
    core.update_clock();
    core.clients.adopt(&core.env, &core.access, moving);
    end_move(core);
}

fn end_move(core: &mut Core) {
    let Core { env, mesh, .. } = core;
    if env.process().client_moves().end() {
        mesh.send_to_all(|| Message::RetryTransactions);
        core.resume_paused();
    }
}
