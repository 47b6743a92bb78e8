//! Sends published messages to other cores and other nodes.
//!
//! A message to a normal channel goes to the whole cluster: to the other cores of the process through the mesh, to
//! other nodes over the cluster bus. A message to a shard channel goes to the shard that owns the channel's slot.
//!
//! A client of the ingress port sees the process as one server, but its subscriptions are stored on the core that
//! accepted it. So each core also sends its messages to the ingress clients of all other cores.

use base::{Slot, key_slot};
use bytes::Bytes;
use cluster::Owner;

use crate::core::Core;
use crate::mesh::message::Message;
use crate::mesh::sized_message::SizedMessage;
use crate::pubsub::Kind;
use crate::pubsub::interests::{Audience, Interests, Published};

/// A message to another core.
fn published(kind: Kind, channel: &[u8], message: &[u8], audience: Audience) -> SizedMessage {
    SizedMessage::new(|| {
        let (channel, message) = (channel.into(), message.into());
        Message::Published(Box::new(Published { kind, channel, message, audience }))
    })
}

impl Core {
    /// PUBLISH and SPUBLISH: sends a message to subscribers here, on other cores and on other nodes. Returns the number
    /// of receivers here.
    pub fn publish(&mut self, kind: Kind, channel: &[u8], message: &Bytes) -> usize {
        let receivers = self.publish_here(kind, channel, message, Audience::All);
        self.publish_to_siblings(kind, channel, message);
        self.publish_to_peers(kind, channel, message);
        receivers
    }

    /// Sends a message to the nodes outside this process that must get it.
    pub fn publish_to_peers(&mut self, kind: Kind, channel: &[u8], message: &[u8]) {
        self.cluster.publish(channel, message, kind == Kind::Shard);
        self.apply_cluster_effects();
    }

    /// Sends a message to the other cores that must get it.
    pub fn publish_to_siblings(&mut self, kind: Kind, channel: &[u8], message: &Bytes) {
        if self.mesh.cores() == 1 {
            return;
        }
        for core in self.mesh.siblings() {
            let Some(audience) = self.audience_at(core, kind) else { continue };
            self.mesh.send(core, published(kind, channel, message, audience));
        }
    }

    /// Sends a keyspace notification of this core to the ingress clients of other cores. Only they have subscribed to
    /// the whole process.
    pub fn publish_to_ingress(&mut self, channel: &[u8], message: &Bytes) {
        for core in self.mesh.siblings().filter(|core| self.interests.of_siblings[usize::from(*core)].events)
        {
            self.mesh.send(core, published(Kind::Channel, channel, message, Audience::Ingress));
        }
    }

    /// Updates what this core records, and what it wants to receive from other cores, after the interests of its
    /// clients have changed.
    pub fn update_interests(&mut self) {
        self.update_event_recording();
        self.update_monitors();
        let wants = Interests {
            events: self.pubsub.has_ingress_listeners(),
            commands: self.monitors.any(false),
            all_commands: self.monitors.any(true),
        };
        if std::mem::replace(&mut self.interests.announced, wants) != wants {
            for core in self.mesh.siblings() {
                self.mesh.send(core, SizedMessage::new(|| Message::Interests(wants)));
            }
        }
    }

    /// Another core wants to receive something else now.
    pub fn on_interests(&mut self, core: u16, wants: Interests) {
        self.interests.of_siblings[usize::from(core)] = wants;
        self.update_event_recording();
        self.update_monitors();
    }

    /// Which subscribers on another core receive this core's messages: all if it is in the same cluster (for shard
    /// channels: in the same shard), otherwise only those at the ingress port.
    fn audience_at(&self, core: u16, kind: Kind) -> Option<Audience> {
        let node = self.cluster.find_node(self.mesh.node_ids[usize::from(core)]);
        let all = node.is_some_and(|node| kind != Kind::Shard || node.shard_id == self.cluster.my_shard_id());
        match all {
            true => Some(Audience::All),
            false => (self.env.process().ingress_port != 0).then_some(Audience::Ingress),
        }
    }

    /// One core's part of PUBLISH and SPUBLISH from an ingress client: sends the message to its own subscribers.
    /// Exactly one core also sends it to other nodes: for a shard channel the core that owns the slot, for a normal
    /// channel the core that received the command.
    pub fn publish_part(&mut self, kind: Kind, channel: &[u8], message: &Bytes) -> usize {
        let receivers = self.publish_here(kind, channel, message, Audience::All);
        if kind == Kind::Shard && self.cluster.owner(key_slot(channel)) == Owner::Me {
            self.publish_to_peers(kind, channel, message);
        }
        receivers
    }

    /// Another core sent a message for this core's subscribers.
    pub fn on_published(&mut self, published: Published) {
        let Published { kind, channel, message, audience } = published;
        self.publish_here(kind, &channel, &message.into(), audience);
    }

    /// This core may belong to another shard now. Ends subscriptions to shard channels whose slots its shard does not
    /// own.
    pub fn shard_changed(&mut self) {
        let slots = self.pubsub.shard_slots();
        let foreign: Vec<Slot> = slots.filter(|slot| !self.cluster.is_mine_or_my_masters(*slot)).collect();
        self.slots_released(&foreign);
    }

    /// Ends the subscriptions to the shard channels of slots that have left this core's shard. Those of ingress clients
    /// end on all cores, unless another core of the process owns the slot now.
    pub fn slots_released(&mut self, slots: &[Slot]) {
        self.end_shard_channels(slots, false);
        let ours = |slot: &Slot| match self.cluster.owner(*slot) {
            Owner::Me => true,
            Owner::Node(node) => self.core_of_node(node).is_some(),
            Owner::None => false,
        };
        let gone: Vec<Slot> = slots.iter().copied().filter(|slot| !ours(slot)).collect();
        if !gone.is_empty() && self.env.process().ingress_port != 0 {
            for core in self.mesh.siblings() {
                self.mesh.send(core, SizedMessage::new(|| Message::SlotsGone(gone.clone())));
            }
            self.end_shard_channels(&gone, true);
        }
    }
}
