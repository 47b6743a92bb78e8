//! The messages that a script or a cross-core transaction of the ingress publishes.
//!
//! They stay in its batch, and are *posted* when that ends: queued at the gates of all cores with subscribers, at one moment. So
//! they have one order with all other messages of the ingress, and no core has to be held to get them.

use bytes::Bytes;
use commands::Args;

use crate::coordinator::Cores;
use crate::core::Core;
use crate::mesh::gates::Pieces;
use crate::pubsub::cross_core::each_message;
use crate::pubsub::{Audience, Kind, publish_here, publish_on_bus};

/// PUBLISH in such a request. Returns the number of receivers on the cores that it may hold, if anybody needs that.
pub fn publish_in_batch(core: &mut Core, args: &Args<'_>) -> usize {
    let (channel, mut cores) = (args[1], core.claimed_cores());
    let is_counted = !core.scripting.ignores_receivers();
    let subscribers = Cores::from_iter(core.shared.subscribers(channel));
    cores.retain(|one| is_counted && subscribers.contains(one));
    let receivers = core.visit_cores(&cores, |core| core.pubsub.receivers(channel)).into_iter().sum();
    core.begin_batch();
    core.propagation.messages_mut().push((args.to_bytes(1), args.to_bytes(2)));
    publish_on_bus(&mut core.cluster, Kind::Channel, channel, args[2]);
    core.propagate_to_process(None, &[b"PUBLISH", channel, args[2]]);
    core.end_batch();
    receivers
}

/// Posts the messages of the open batch. Its keys must still be out of reach of other requests: whoever has subscribed and
/// then found a key unchanged must get them.
#[inline]
pub fn post(core: &mut Core) {
    let messages = core.propagation.messages_mut();
    if messages.is_empty() {
        return;
    }
    let mut pieces = Pieces::default();
    for (channel, message) in std::mem::take(messages) {
        for core_index in core.shared.subscribers(&channel) {
            resp::write_command(&mut pieces.of(core_index, 0).frames, [&channel, &message].into_iter());
        }
    }
    core.mesh.post(&mut pieces);
}

/// Sends the messages of a posted piece to the subscribers on this core.
pub fn deliver_posted(core: &mut Core, frames: &[u8]) {
    for [channel, message] in each_message(frames) {
        publish_here(core, Kind::Channel, channel, &Bytes::copy_from_slice(message), Audience::All);
    }
}

/// Call this before subscriptions change. Within a transaction, its earlier messages are for the subscribers until now.
pub(super) fn deliver_earlier(core: &mut Core) {
    if core.coordinator.is_open() && core.coordinator.has_lock() {
        post(core);
        // The gate is held, so there are no other pieces.
        core.run_queued_pieces();
    }
}
