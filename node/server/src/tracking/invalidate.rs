//! Client-side caching: notifies clients of changes to keys that they may have in their own cache.
//!
//! Messages are RESP3 pushes, or go to another connection (REDIRECT). In RESP2, that connection must be subscribed to
//! `__redis__:invalidate`. `tracking` has the state, and `remote` handles clients of other cores.
//!
//! Source: the page "Client-side caching reference" and the command pages of CLIENT TRACKING and CLIENT CACHING.

use base::Slot;
use bytes::Bytes;
use cluster::SlotSet;
use commands::Args;
use commands::table::CommandRef;
use resp::{Proto, Reply};
use store::EntryRef;

use crate::client::connection::Client;
use crate::core::Core;
use crate::core::message::Message;
use crate::mesh::frame::InvalidationKind;
use crate::process::session::SessionId;
use crate::tracking::remote::{
    invalidate_all_remote, invalidate_remote, redirect_to_sibling, request_broadcasts,
};
use crate::tracking::{Invalidation, Mode, TrackingMode};

/// The channel for invalidations in RESP2.
const CHANNEL: &[u8] = b"__redis__:invalidate";

/// The maximum number of keys that are removed at once if the table is full.
const EVICTIONS: usize = 100;

/// Starts tracking for a client of this core.
pub(super) fn start_tracking(core: &mut Core, session: SessionId, settings: TrackingMode) {
    if settings.is_broadcasting() {
        settings
            .prefixes
            .iter()
            .for_each(|prefix| core.tracking.prefixes.add(prefix, session, !settings.no_loop));
        if settings.ingress {
            request_broadcasts(core, session, &settings);
        }
    }
    core.tracking.add(session.index, settings);
    core.update_event_recording();
}

/// Ends tracking for a client of this core. The keys that it has read stay in the table until they change.
pub fn stop_tracking(core: &mut Core, client: &mut Client) {
    client.set_tracks_reads(false);
    let (Core { mesh, tracking, .. }, session) = (&mut *core, client.session());
    let Some(settings) = tracking.remove(session.index) else { return };
    if settings.is_broadcasting() {
        tracking.prefixes.forget(session);
        if settings.ingress {
            mesh.send_to_all(|| Message::EndBroadcast(session));
        }
    }
    core.update_event_recording();
}

fn push_to_client(core: &mut Core, session: SessionId, write: impl FnOnce(&mut Reply)) {
    core.clients.push_to_client(&core.env, &mut core.telemetry, session, write);
}

/// Remembers that a client has read the keys of this command.
pub fn remember_read(core: &mut Core, command: CommandRef, args: &Args<'_>, session: SessionId) {
    let table = &mut core.tracking.table;
    let _ = command.each_key(args, &mut |i| table.remember(args[i], session));
    core.data.effects_mut().listening = true;
    limit_tracking(core);
}

/// Removes random keys from the table while there are more than `tracking-table-max-keys`, and notifies their
/// readers. One call removes a limited number.
pub fn limit_tracking(core: &mut Core) {
    let max_keys = core.env.config().limits.tracking_table_max_keys as usize;
    for _ in 0..EVICTIONS {
        let keys = core.tracking.table.len();
        if max_keys == 0 || keys <= max_keys {
            return;
        }
        let place = core.random.below(keys as u64) as usize;
        if let Some(key) = core.tracking.table.key_at(place) {
            invalidate_readers(core, &key, None);
        }
    }
}

/// Notifies clients that `key` has changed. `writer` is the client that changed it. `is_implicit`: the key has
/// expired or moves away, so in broadcasting mode the writer is notified too, even with NOLOOP.
pub fn invalidate(core: &mut Core, key: &Bytes, writer: Option<SessionId>, is_implicit: bool) {
    if !core.tracking.prefixes.is_empty() {
        core.tracking.prefixes.written(key, writer.filter(|_| !is_implicit));
    }
    if !core.tracking.table.is_empty() {
        invalidate_readers(core, key, writer);
    }
}

/// Removes `key` from the table and notifies all clients that have read it.
fn invalidate_readers(core: &mut Core, key: &Bytes, writer: Option<SessionId>) {
    let Some(readers) = core.tracking.table.take(key) else { return };
    for session in readers.iter() {
        let (own, keys) = (writer == Some(session), std::slice::from_ref(key));
        let is_held = core.tracking.held_invalidations.as_ref().is_some_and(|(held, _)| *held == session);
        if session.core != core.env.index() || is_held {
            invalidate_remote(
                core,
                session,
                keys,
                if own { InvalidationKind::Own } else { InvalidationKind::Read },
            );
        } else if core.clients.is_current(session) {
            invalidate_reader(core, session, keys, own);
        }
    }
}

/// Notifies a client of this core that keys it has read have changed. `own`: it changed them itself.
pub(super) fn invalidate_reader(core: &mut Core, session: SessionId, keys: &[Bytes], own: bool) {
    let settings = core.tracking.of(session.index);
    // If it has switched to broadcasting mode, what it read before does not matter.
    if settings.is_some_and(|w| w.mode != Mode::Broadcast && !(own && w.no_loop)) {
        send_invalidation(core, session, &Invalidation::Keys(keys));
    }
}

/// Sends the collected changes to clients in broadcasting mode, at the end of an event loop iteration.
pub fn broadcast(core: &mut Core) {
    for (sessions, keys) in core.tracking.prefixes.take() {
        for session in sessions {
            if session.core == core.env.index() {
                send_invalidation(core, session, &Invalidation::Keys(&keys));
            } else {
                invalidate_remote(core, session, &keys, InvalidationKind::Broadcast);
            }
        }
    }
}

/// Notifies all tracking clients that all keys were deleted.
pub fn invalidate_all(core: &mut Core) {
    let gone = core.tracking.table.clear();
    for client in core.tracking.all() {
        send_invalidation(core, core.clients.session_at(client), &Invalidation::All);
    }
    invalidate_all_remote(core);
    drop(gone);
}

/// Notifies the clients that have read keys of `slot`. Those that are missing are now created on another core.
pub fn invalidate_reads_in(core: &mut Core, slot: Slot) {
    let read = Vec::from_iter(core.tracking.table.keys_in(slot));
    read.iter().for_each(|key| invalidate(core, key, None, true));
}

/// Notifies clients of all keys in these slots, which are about to leave this core.
pub fn invalidate_slots(core: &mut Core, slots: &SlotSet) {
    let mut gone = Vec::from_iter(slots.iter().flat_map(|slot| core.tracking.table.keys_in(slot)));
    if !core.tracking.prefixes.is_empty() {
        let mut add = |entry: EntryRef<'_>| gone.push(Bytes::copy_from_slice(entry.key()));
        for (_, keys) in core.data.keys().each() {
            slots.iter().for_each(|slot| keys.keys_in_slot(slot, usize::MAX, &mut add));
        }
    }
    gone.iter().for_each(|key| invalidate(core, key, None, true));
}

/// Sends an invalidation to a tracking client of this core, or to the connection it has named with REDIRECT.
pub(super) fn send_invalidation(core: &mut Core, session: SessionId, invalidation: &Invalidation<'_>) {
    let Some(settings) = core.tracking.of_mut(session.index) else { return };
    let Some((_, target)) = settings.redirect else {
        return push_to_client(core, session, |reply| write_invalidation(reply, invalidation, false));
    };
    if target.core != core.env.index() {
        redirect_to_sibling(core, session, target, invalidation);
    } else if !push_redirected(core, target, invalidation) {
        break_redirect(core, session, target);
    }
}

/// Sends an invalidation to the target of a REDIRECT. Returns false if that connection is gone.
pub(super) fn push_redirected(core: &mut Core, target: SessionId, invalidation: &Invalidation<'_>) -> bool {
    // After QUIT a connection receives no more messages, although it may stay open a moment longer.
    if core.clients.is_current(target) && core.clients.get(target.index).is_none_or(Client::is_open) {
        let subscribed = core.pubsub.of(target.index).is_some();
        push_to_client(core, target, |reply| write_invalidation(reply, invalidation, subscribed));
        return true;
    }
    false
}

/// Tells a client that the `target` of its REDIRECT is gone.
pub fn break_redirect(core: &mut Core, session: SessionId, target: SessionId) {
    let Some(settings) = core.tracking.of_mut(session.index) else { return };
    let Some((id, _)) = settings.redirect.filter(|(_, own)| *own == target) else { return };
    settings.broken = true;
    push_to_client(core, session, |reply| {
        if reply.proto == Proto::Resp3 {
            reply.push(2);
            reply.bulk(b"tracking-redir-broken");
            reply.integer(id as i64);
        }
    });
}

/// Writes an invalidation. In RESP2 nothing is written unless the client is `subscribed`.
fn write_invalidation(reply: &mut Reply, invalidation: &Invalidation<'_>, subscribed: bool) {
    if reply.proto == Proto::Resp3 {
        reply.push(2);
        reply.bulk(b"invalidate");
    } else if subscribed {
        reply.push(3);
        reply.bulk(b"message");
        reply.bulk(CHANNEL);
    } else {
        return;
    }
    invalidation.write(reply);
}
