//! Names the client of a command log entry, when only its session is known.
//!
//! Only the core that holds the connection knows the client's address and name, so it may have to be asked.

use std::ops::Range;

use crate::core::Core;
use crate::core::message::Message;
use crate::process::session::SessionId;

/// Records `session` as the sender of the entries since `mark`.
#[inline]
pub fn set_log_client(core: &mut Core, session: SessionId, mark: u64) {
    if core.telemetry.log_mark() != mark {
        set_or_request_log_client(core, session, mark..core.telemetry.log_mark());
    }
}

#[cold]
fn set_or_request_log_client(core: &mut Core, session: SessionId, serials: Range<u64>) {
    if session.core != core.env.index() {
        return core.mesh.send(session.core, || Message::AskSender(session, serials.clone()));
    }
    if let Some(client) = core.clients.of(session) {
        core.telemetry.set_log_client_of(serials, client.peer(), client.name());
    }
}

/// Tells `core_index` which client sent the entries that it logged for a session of this core.
pub fn send_log_client(core: &mut Core, core_index: u16, session: SessionId, serials: Range<u64>) {
    if let Some(client) = core.clients.of(session) {
        core.mesh.send(core_index, || {
            let (peer, name) = (client.peer().into(), client.name()[..].into());
            Message::SenderIs { serials: serials.clone(), peer, name }
        });
    }
}
