//! Client-side caching across the cores of a process, for clients of the ingress port.
//!
//! An invalidation must not overtake the reply that it is about: the client would keep a value that it was told to
//! drop. So it travels in the same stream of frames as replies (`mesh::frame`), in order.

use bytes::Bytes;

use crate::core::Core;
use crate::core::message::Message;
use crate::mesh::frame;
use crate::mesh::frame::{Answer, InvalidationKind};
use crate::process::session::SessionId;
use crate::tracking::broadcast::Broadcast;
use crate::tracking::invalidate::{invalidate_reader, push_redirected, send_invalidation};
use crate::tracking::{Invalidation, TrackingMode};

/// Starts to notify a client of another core in broadcasting mode.
pub fn add_remote_broadcast(core: &mut Core, broadcast: &Broadcast) {
    let Broadcast { session, prefixes, notify_own } = broadcast;
    for prefix in prefixes {
        core.tracking.prefixes.add(&Bytes::copy_from_slice(prefix), *session, *notify_own);
    }
    core.update_event_recording();
}

/// Stops notifying a client of another core.
pub fn end_remote_broadcast(core: &mut Core, session: SessionId) {
    core.tracking.prefixes.forget(session);
    core.update_event_recording();
}

/// Notifies a client of another core that keys have changed, or one whose invalidations are held.
pub(super) fn invalidate_remote(core: &mut Core, session: SessionId, keys: &[Bytes], kind: InvalidationKind) {
    let held = core.tracking.held_invalidations.as_mut().filter(|(running, _)| *running == session);
    if let Some(out) = held.map(|(_, frames)| frames).or(core.mesh.replies(session.core)) {
        frame::write_invalidation_frame(out, session, kind, keys);
    }
}

/// Keeps the invalidations for a client until its running command has been answered. One of this core needs that too if
/// the command has come through the gate, because a push passes the replies that are still missing.
pub fn hold_invalidations(core: &mut Core, session: SessionId) {
    release_invalidations(core);
    core.tracking.held_invalidations = Some((session, Vec::new()));
}

/// Sends what [`hold_invalidations`] has kept.
pub fn release_invalidations(core: &mut Core) {
    let Some((session, frames)) = core.tracking.held_invalidations.take() else { return };
    if let Some(out) = core.mesh.replies(session.core) {
        return out.extend(frames);
    }
    let mut frames = &frames[..];
    while !frames.is_empty()
        && let (_, _, Answer::Invalidation(kind, keys)) = frame::read_reply(&mut frames)
    {
        on_invalidation(core, session, kind, &keys);
    }
}

/// Tells a client of any core to drop its whole cache.
pub fn invalidate_cache_of(core: &mut Core, session: SessionId) {
    match session.core == core.env.index() {
        true => on_invalidation(core, session, InvalidationKind::All, &[]),
        false => invalidate_remote(core, session, &[], InvalidationKind::All),
    }
}

/// Another core reports that keys have changed.
pub fn on_invalidation(core: &mut Core, session: SessionId, kind: InvalidationKind, keys: &[Bytes]) {
    let is_broadcasting = core.tracking.of(session.index).is_some_and(TrackingMode::is_broadcasting);
    match kind {
        // The clients were told at the flush, after their last reply. A replica takes no part in it.
        InvalidationKind::ProcessFlush
            if !core.tracking.flushed_before_replies && core.cluster.myself().is_master() => {}
        InvalidationKind::Flush | InvalidationKind::ProcessFlush => {
            for client in core.tracking.of_ingress() {
                send_invalidation(core, core.clients.session_at(client), &Invalidation::All);
            }
        }
        _ if !core.clients.is_current(session) => {}
        InvalidationKind::All => send_invalidation(core, session, &Invalidation::All),
        InvalidationKind::Broadcast if !is_broadcasting => {}
        InvalidationKind::Broadcast => send_invalidation(core, session, &Invalidation::Keys(keys)),
        _ => invalidate_reader(core, session, keys, kind == InvalidationKind::Own),
    }
}

/// Passes an invalidation on to the core that has the `target` of a client's REDIRECT.
pub(super) fn redirect_to_sibling(
    core: &mut Core,
    session: SessionId,
    target: SessionId,
    invalidation: &Invalidation<'_>,
) {
    let keys = || match invalidation {
        Invalidation::Keys(keys) => Some(keys.iter().map(|key| Bytes::copy_from_slice(key)).collect()),
        Invalidation::All => None,
    };
    core.mesh.send(target.core, || Message::Redirected { session, target, keys: keys() });
}

/// Another core has passed an invalidation on.
pub fn on_redirected(core: &mut Core, session: SessionId, target: SessionId, keys: Option<&[Bytes]>) {
    if !push_redirected(core, target, &keys.map_or(Invalidation::All, Invalidation::Keys)) {
        core.mesh.send(session.core, || Message::RedirectBroken(session, target));
    }
}

/// Asks the other cores to notify an ingress client in broadcasting mode of their keys too.
pub(super) fn request_broadcasts(core: &mut Core, session: SessionId, settings: &TrackingMode) {
    let broadcast = || {
        let prefixes = settings.prefixes.iter().map(|prefix| prefix[..].into()).collect();
        Broadcast { session, prefixes, notify_own: !settings.no_loop }
    };
    if core.coordinator.is_open() {
        // A write that follows the reply could overtake a message.
        core.on_cores(&core.sibling_cores(), |core| add_remote_broadcast(core, &broadcast()));
    }
    // The end of the client's last tracking may still be on its way.
    core.mesh.send_to_all(|| Message::Broadcast(Box::new(broadcast())));
}

/// Tells the other cores that all keys of this core were deleted, because their clients may have some of them.
pub(super) fn invalidate_all_remote(core: &mut Core) {
    if core.env.process().has_ingress() {
        let is_common = core.coordinator.in_transaction();
        let kind = if is_common { InvalidationKind::ProcessFlush } else { InvalidationKind::Flush };
        core.tracking.flushed_before_replies = core
            .clients
            .iter()
            .any(|client| client.has_reply_queue() && core.tracking.of(client.index()).is_some());
        core.mesh
            .siblings()
            .for_each(|sibling| invalidate_remote(core, frame::all_clients(sibling), &[], kind));
    }
}
