//! Sends published messages to other cores and other nodes.
//!
//! A message to a normal channel goes to the whole cluster: to the other cores of the process through the mesh, to
//! other nodes over the cluster bus. A message to a shard channel goes to the shard that owns the channel's slot.
//!
//! A client of the ingress port sees the process as one server, but its subscriptions are stored on the core that
//! accepted it. So each core also sends its messages to the ingress clients of all other cores.

use base::{Slot, key_slot, probe};
use bytes::Bytes;
use cluster::{Cluster, Owner};
use commands::Args;
use resp::Limits;

use crate::core::Core;
use crate::core::message::Message;
use crate::mesh::Mesh;
use crate::pubsub::Kind;
use crate::pubsub::deliver::{Audience, end_shard_channels, publish_here};
use crate::route::core_of_node;

/// Up to this size in bytes, published messages travel together. One by one, a burst would fill the queue to their core.
const BATCH_MAX: usize = 4096;

/// Published messages for the subscribers of another core.
pub struct Published {
    kind: Kind,
    /// Channels with their messages, each pair in the form of a request.
    frames: Vec<u8>,
    audience: Audience,
}

/// Sends a message to the subscribers on a sibling.
fn send(mesh: &mut Mesh<Message>, to: u16, kind: Kind, audience: Audience, words: [&[u8]; 2]) {
    let len = Args::new(&words).request_len();
    let is_added = mesh.extend_last(to, |last| {
        let Message::Published(last) = last else { return false };
        let fits = (last.kind, last.audience) == (kind, audience)
            && last.frames.len() + len <= probe::limit(BATCH_MAX, 128);
        fits.then(|| resp::write_command(&mut last.frames, words.iter())).is_some()
    });
    if !is_added {
        mesh.send(to, || {
            let mut frames = Vec::with_capacity(len);
            resp::write_command(&mut frames, words.iter());
            Message::Published(Box::new(Published { kind, frames, audience }))
        });
    }
}

/// The channels and messages in the frames from a sibling.
pub(super) fn each_message(mut frames: &[u8]) -> impl Iterator<Item = [&[u8]; 2]> {
    std::iter::from_fn(move || {
        let (limits, mut words) = (Limits { bulk_max: i64::MAX, authenticated: true }, [&[][..]; 2]);
        frames = &frames[resp::parse_complete(frames, &limits, |word| words = [words[1], word])?..];
        Some(words)
    })
}

/// PUBLISH and SPUBLISH: sends a message to subscribers here, on other cores and on other nodes. Returns the number of
/// receivers here.
pub(super) fn publish(core: &mut Core, kind: Kind, channel: &[u8], message: &Bytes) -> usize {
    let receivers = publish_here(core, kind, channel, message, Audience::All);
    publish_to_siblings(core, kind, channel, message, true);
    publish_to_peers(core, kind, channel, message);
    receivers
}

/// One core's part of SPUBLISH from an ingress client: sends the message to its own subscribers. The core that stands for its
/// shard also sends it to other nodes.
pub(super) fn publish_part(core: &mut Core, kind: Kind, channel: &[u8], message: &Bytes) -> usize {
    let receivers = publish_here(core, kind, channel, message, Audience::All);
    if kind == Kind::Shard && stands_for_shard(&core.cluster, channel) {
        publish_to_peers(core, kind, channel, message);
    }
    receivers
}

/// Whether this core passes the messages of a shard channel between the ingress and other processes.
fn stands_for_shard(cluster: &Cluster, channel: &[u8]) -> bool {
    cluster.is_mine_or_my_masters(key_slot(channel))
        && (cluster.myself().is_master() || cluster.stands_for_master())
}

/// A message has come over the cluster bus. It is `for_siblings` if they get no packet of their own.
pub fn on_bus_message(core: &mut Core, kind: Kind, channel: &[u8], message: &Bytes, for_siblings: bool) {
    publish_here(core, kind, channel, message, Audience::All);
    if for_siblings || kind == Kind::Shard && stands_for_shard(&core.cluster, channel) {
        publish_to_siblings(core, kind, channel, message, for_siblings);
    }
}

/// Sends a message to the nodes outside this process that must get it, and to the replicas of the ingress.
fn publish_to_peers(core: &mut Core, kind: Kind, channel: &[u8], message: &[u8]) {
    publish_on_bus(&mut core.cluster, kind, channel, message);
    core.apply_cluster_effects();
    core.propagate_to_process(
        None,
        &[if kind == Kind::Shard { b"SPUBLISH" } else { b"PUBLISH" }, channel, message],
    );
}

/// Has the cluster state machine send a message to other nodes, with its next effects.
pub fn publish_on_bus(cluster: &mut Cluster, kind: Kind, channel: &[u8], message: &[u8]) {
    cluster.publish(channel, message, kind == Kind::Shard);
}

/// Sends a message to the other cores that must get it. Unless it is `for_all`, those that the bus serves are left out.
fn publish_to_siblings(core: &mut Core, kind: Kind, channel: &[u8], message: &Bytes, for_all: bool) {
    if core.mesh.cores() == 1 {
        return;
    }
    for core_index in core.shared.subscribers(channel).filter(|core_index| *core_index != core.env.index()) {
        let audience = audience_at(core, core_index, kind).filter(|it| for_all || *it == Audience::Ingress);
        let Some(audience) = audience else { continue };
        send(&mut core.mesh, core_index, kind, audience, [channel, message]);
    }
}

/// Sends a keyspace notification of this core to the ingress clients of other cores. Only they have subscribed to
/// the whole process.
pub(super) fn publish_to_ingress(core: &mut Core, channel: &[u8], message: &Bytes) {
    let listens = |core_index: &u16| core.shared.directory.has_ingress_listeners(*core_index);
    for core_index in core.shared.subscribers(channel).filter(|it| *it != core.env.index()).filter(listens) {
        send(&mut core.mesh, core_index, Kind::Channel, Audience::Ingress, [channel, message]);
    }
}

/// Which subscribers on another core receive this core's messages: all if it is in the same cluster (for shard
/// channels: in the same shard), otherwise only those at the ingress port.
fn audience_at(core: &Core, core_index: u16, kind: Kind) -> Option<Audience> {
    let node = core.cluster.find_node(core.mesh.node_id(core_index));
    let all = node.is_some_and(|node| kind != Kind::Shard || node.shard_id == core.cluster.my_shard_id());
    match all {
        true => Some(Audience::All),
        false => (core.env.process().has_ingress()).then_some(Audience::Ingress),
    }
}

/// Another core sent messages for this core's subscribers.
pub fn on_published(core: &mut Core, published: Published) {
    let frames = Bytes::from(published.frames);
    for [channel, message] in each_message(&frames) {
        publish_here(core, published.kind, channel, &frames.slice_ref(message), published.audience);
    }
}

/// This core may belong to another shard now. Ends subscriptions to shard channels whose slots its shard does not
/// own.
pub fn shard_changed(core: &mut Core) {
    let slots = core.pubsub.shard_slots();
    let foreign: Vec<Slot> = slots.filter(|slot| !core.cluster.is_mine_or_my_masters(*slot)).collect();
    slots_released(core, &foreign);
}

/// Ends the subscriptions to the shard channels of slots that have left this core's shard. Those of ingress clients
/// end on all cores, unless another core of the process owns the slot now.
pub fn slots_released(core: &mut Core, slots: &[Slot]) {
    end_shard_channels(core, slots, false);
    let ours = |slot: &Slot| match core.cluster.owner(*slot) {
        Owner::Me => true,
        Owner::Node(node) => core_of_node(&core.cluster, node).is_some(),
        Owner::None => false,
    };
    let gone: Vec<Slot> = slots.iter().copied().filter(|slot| !ours(slot)).collect();
    if !gone.is_empty() && core.env.process().has_ingress() {
        core.mesh.send_to_all(|| Message::SlotsGone(gone.clone()));
        end_shard_channels(core, &gone, true);
    }
}
