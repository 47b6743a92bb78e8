//! RESTORE of large values: a helper thread decodes the value while the core serves other clients.
//!
//! Checking and decoding hundreds of megabytes takes seconds. Meanwhile the command waits like one that is blocked on a
//! key (`blocking`), but without a key. When the value is decoded, the command runs again with all its checks
//! and stores the value. Until then nothing has changed: the client may be killed, the slot may move, and the key may
//! be written.
//!
//! Commands that must not block decode the value directly: those in transactions and scripts, and from the master's stream.

use std::time::Duration;

use bytes::Bytes;
use commands::table::CommandRef;
use commands::{Args, Decoded};
use runtime::executor;

use crate::blocking::moving::pass_wait;
use crate::blocking::serve::{as_sender_of, is_held_back};
use crate::blocking::unblock::cancel_blocked;
use crate::blocking::{Blocked, BlockedClients, rerun_blocked};
use crate::client::connection::Client;
use crate::core::Core;
use crate::keyspace::Data;
use crate::process::session::SessionId;
use crate::route::{self, Route, RouteFlags};

/// Interval between checks whether the value may be stored.
const CHECK_INTERVAL: Duration = Duration::from_millis(1);

/// A client that waits for its value is read until this many bytes of further commands are buffered. One iteration's
/// input is added to that, and the sum must stay below any query buffer limit.
const READ_AHEAD_MAX: usize = 1024 * 1024;

/// The same for a client that has yielded to others.
const YIELDED_READ_AHEAD_MAX: usize = 256 * 1024;

/// Whether a command may wait for its value to be decoded.
pub fn is_restore(command: CommandRef) -> bool {
    matches!(command.name, "restore" | "restore-asking")
}

/// Begins to decode the value for the blocked command of `session`, if that is a RESTORE.
pub fn offload_restore(core: &Core, session: SessionId) {
    let Some(payload) = core.blocked.get(session).and_then(Blocked::payload).cloned() else { return };
    let settings = core.data.settings().clone();
    core.spawn(move |core| async move {
        let bytes = payload.clone();
        let decoded = executor::run_on_helper(move || commands::decode(&bytes, &settings)).await;
        while must_delay_restore(&mut core.borrow_mut(), session) {
            executor::sleep(CHECK_INTERVAL).await;
        }
        finish_restore(&mut core.borrow_mut(), session, &payload, decoded);
        // This is the last reference, and freeing so much memory takes time.
        executor::run_on_helper(move || drop(payload)).await;
    });
}

impl BlockedClients {
    /// Whether to stop reading from `client` for now, because it is waiting for its value or has yielded and enough of
    /// its input is buffered. Otherwise another large value could arrive and exceed the limit of its query buffer.
    pub fn has_read_enough(&self, data: &Data, client: &Client) -> bool {
        let waits_for_value = || {
            self.get(client.session()).is_some_and(|wait| wait.payload().is_some())
                || data.has_long_reply_for(client.session())
        };
        let waits_at_sibling = || client.awaits_sibling() && client.last_command().is_some_and(is_restore);
        let input = client.input_len();
        (client.has_yielded() && input >= YIELDED_READ_AHEAD_MAX)
            || (input >= READ_AHEAD_MAX && (client.is_blocked() && waits_for_value() || waits_at_sibling()))
    }
}

/// Whether the value must not be stored yet.
fn must_delay_restore(core: &mut Core, session: SessionId) -> bool {
    as_sender_of(core, session, |core| core.blocked.get(session).is_some_and(|wait| is_held_back(core, wait)))
}

/// Runs the command of `session` again, if it still waits for the value in `payload`.
fn finish_restore(core: &mut Core, session: SessionId, payload: &Bytes, decoded: Decoded) {
    core.update_clock();
    core.data.offer_decoded(decoded);
    // The session may be running another command by now. Its payload has another address, as this one is still
    // allocated.
    let is_same = |wait: &Blocked| wait.payload().is_some_and(|own| own.as_ptr() == payload.as_ptr());
    if core.clients.of(session).is_some_and(Client::is_closed) {
        // The client may have stopped reading, so no other event would make the loop close it.
        core.clients.queue_flush(session.index);
    } else if core.blocked.get(session).is_some_and(is_same) {
        rerun_or_redirect(core, session);
        core.serve_blocked();
    }
    core.data.discard_decoded();
}

/// Runs a blocked command again, unless its slot is served elsewhere by now.
fn rerun_or_redirect(core: &mut Core, session: SessionId) {
    let transport = core.clients.of(session).map(Client::transport).unwrap_or_default();
    let Some(wait) = core.blocked.get(session) else { return };
    let slot = wait.slot;
    // The command would not be waiting without ASKING, if ASKING was needed.
    let route_flags = RouteFlags { asking: true, transport, ..RouteFlags::default() };
    let route = core.route(wait.command, &Args::new(&wait.words()), wait.context.db, slot, route_flags);
    match route {
        route if route == Route::Here || core.migration.is_importing(slot) => rerun_blocked(core, session),
        Route::Node(node) | Route::Ask(node) if pass_wait(core, session, node) => {}
        route => {
            let error = route::refusal(route, &core.cluster, slot, transport);
            cancel_blocked(core, session, Some(&error));
        }
    }
}
