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
use cluster::ClientTransport;
use commands::table::CommandRef;
use commands::{Args, Decoded, free_entry};
use runtime::executor;
use store::Entry;

use crate::blocking::Blocked;
use crate::client::connection::{Client, Closing};
use crate::cluster_node::route;
use crate::cluster_node::route::{Route, RouteFlags};
use crate::core::Core;
use crate::process::session::SessionId;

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

impl Core {
    /// Begins to decode the value for the blocked command of `session`.
    pub fn offload_restore(&self, session: SessionId) {
        let Some(payload) = self.blocked.get(session).and_then(Blocked::payload).cloned() else {
            return;
        };
        let settings = self.data.settings.clone();
        self.spawn(move |core| async move {
            let bytes = payload.clone();
            let decoded = executor::run_on_helper(move || commands::decode(&bytes, &settings)).await;
            while core.borrow().must_delay_restore(session) {
                executor::sleep(CHECK_INTERVAL).await;
            }
            core.borrow_mut().finish_restore(session, &payload, decoded);
            // This is the last reference, and freeing so much memory takes time.
            executor::run_on_helper(move || drop(payload)).await;
        });
    }

    /// Whether to stop reading from `client` for now, because it is waiting for its value or has yielded and enough of
    /// its input is buffered. Otherwise another large value could arrive and exceed the limit of its query buffer.
    pub fn has_read_enough(&self, client: &Client) -> bool {
        let waits_for_value = || {
            self.blocked.get(self.session(client)).is_some_and(|blocked| blocked.payload().is_some())
                || self.data.snapshots.replies.blocks(self.session(client))
        };
        let waits_at_sibling =
            || client.awaits_sibling && client.last_row.and_then(CommandRef::by_id).is_some_and(is_restore);
        let input = client.input.as_ref().map_or(0, |input| input.len());
        (client.yielded && input >= YIELDED_READ_AHEAD_MAX)
            || (input >= READ_AHEAD_MAX && (client.blocked && waits_for_value() || waits_at_sibling()))
    }

    /// Whether the value must not be stored yet.
    fn must_delay_restore(&self, session: SessionId) -> bool {
        self.blocked.get(session).is_some_and(|blocked| self.holds_back(blocked))
    }

    /// Runs the command of `session` again, if it still waits for the value in `payload`.
    fn finish_restore(&mut self, session: SessionId, payload: &Bytes, decoded: Decoded) {
        self.env.update_clock();
        self.data.decoded = Some(decoded);
        // The session may be running another command by now. Its payload has another address, as this one is still
        // allocated.
        let same = |blocked: &Blocked| blocked.payload().is_some_and(|own| own.as_ptr() == payload.as_ptr());
        let going = self.client_of(session).is_some_and(|client| client.closing == Closing::Now);
        if self.blocked.get(session).is_some_and(same) && !going {
            self.rerun_or_redirect(session);
            self.serve_blocked();
        }
        if going {
            // The client may have stopped reading, so no other event would make the loop close it.
            self.queue_flush(session.index);
        }
        if let Some(Ok(value)) = self.data.decoded.take() {
            free_entry(&mut self.data.garbage, Entry::new(b"", value, None));
        }
    }

    /// Runs a blocked command again, unless its slot is served elsewhere by now.
    fn rerun_or_redirect(&mut self, session: SessionId) {
        let Some(blocked) = self.blocked.get(session) else { return };
        let (slot, transport) = (
            blocked.slot,
            self.client_of(session).map_or(ClientTransport::default(), |client| client.transport()),
        );
        let words: Vec<&[u8]> = blocked.args.iter().map(|arg| &arg[..]).collect();
        // The command would not be waiting without ASKING, if ASKING was needed.
        let route_flags = RouteFlags { asking: true, readonly: false, transport };
        match self.route(blocked.command, &Args::new(&words), blocked.context.db, slot, route_flags) {
            route if route == Route::Here || self.migration.imports.contains(slot) => {
                self.rerun_blocked(session)
            }
            Route::Node(node) | Route::Ask(node) if self.pass_wait(session, node) => {}
            route => {
                self.cancel_blocked(session, Some(&route::refusal(route, &self.cluster, slot, transport)))
            }
        }
    }
}
