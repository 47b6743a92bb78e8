//! Published messages on the cluster bus: to every node outside this process, or to the nodes of this shard.
//!
//! A process that has a trunk gets each message once, and its switch hands it to the cores. The rest is about the standard bus.
//!
//! A process with several cores is several nodes, and would receive one copy of each message per node over the
//! network. So such a process announces its ID in a part of the packet header that Redis leaves unused. A message goes
//! to only one of its nodes, with a flag that tells the node to forward it to its siblings. Nodes without a process ID
//! (Redis, Valkey, a single core) each get their own packet without the flag.
//!
//! A message must not arrive twice. A node that has not sent a packet since its link was opened may belong to a
//! process that already gets the message. Until its first packet it is skipped, like a node that is not connected.

use bytes::Bytes;

use crate::census::Count;
use crate::node::{Flags, Node, NodeIndex};
use crate::state::Cluster;
use crate::wire::{self, Body, Packet};

/// The ID of a process, random at each start.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct ProcessId(pub [u8; 16]);

impl Cluster {
    /// Sets the ID of this node's process. Only for a process with several cores.
    pub fn set_process(&mut self, process: ProcessId) {
        self.process = Some(process);
    }

    /// Sends a published message to every node outside this process, or to those of this shard when `sharded`. The
    /// driver calls it for each PUBLISH and SPUBLISH, delivers the message to siblings itself, and then calls
    /// [`Cluster::poll_effect`] as after any event.
    pub fn publish(&mut self, channel: &[u8], message: &[u8], sharded: bool) {
        let body = |hand_on| Body::Publish { channel, message, sharded, forward: hand_on };
        let mut packets: [Option<Bytes>; 4] = Default::default();
        let served = if sharded { Vec::new() } else { self.publish_to_processes(channel, message) };
        for (node, hand_on) in self.receivers(sharded, &served) {
            if let Some((trunk, core)) = self.nodes[node].link.and_then(|link| link.seat()) {
                self.publish_on_trunks(vec![trunk], Some(core), channel, message);
                continue;
            }
            let light = self.nodes[node].flags.has(Flags::LIGHT_HEADER);
            let packet = &mut packets[usize::from(light) + 2 * usize::from(hand_on)];
            let bytes = match packet {
                Some(bytes) => bytes.clone(),
                None if light => wire::encode(&Packet::Light(body(hand_on))).into(),
                None => self.packet(0, body(hand_on)),
            };
            let bytes = packet.insert(bytes).clone();
            // Not `send_to`: if this node's link is closed, the message is lost, as in Redis.
            if let Some(link) = self.nodes[node].link {
                self.send_on(link, bytes);
            }
        }
        self.effects.extend(self.queued_sends.drain(..));
    }

    /// The nodes to send a message to, each with whether it must forward the message to its siblings.
    fn receivers(&self, sharded: bool, served: &[ProcessId]) -> Vec<(NodeIndex, bool)> {
        if !sharded && self.nodes.count(Count::Standard) == 0 {
            return Vec::new();
        }
        let hears = |node: &Node| match sharded {
            true => node.shard_id == self.myself().shard_id,
            false => !node.is_seated() && node.process.is_none_or(|process| !served.contains(&process)),
        };
        // No heartbeat vouches for a node of this shard.
        let nodes = self.nodes.select_watched(|node| !node.sibling && !node.in_handshake() && hears(node));
        if sharded || (served.is_empty() && nodes.iter().all(|node| self.nodes[*node].process.is_none())) {
            return nodes.into_iter().map(|node| (node, false)).collect();
        }
        let mut receivers: Vec<(NodeIndex, bool)> = Vec::new();
        for node in nodes {
            let process = self.nodes[node].process;
            let told = receivers.iter().position(|(other, _)| self.nodes[*other].process == process);
            match told.filter(|_| process.is_some()) {
                Some(told) if !self.is_connected(receivers[told].0) => receivers[told].0 = node,
                Some(_) => {}
                None if self.nodes[node].has_sent_packet => receivers.push((node, process.is_some())),
                None => {}
            }
        }
        receivers
    }

    fn is_connected(&self, node: NodeIndex) -> bool {
        let link = self.nodes[node].link.and_then(|link| self.links.get(link));
        link.is_some_and(|link| link.connected)
    }
}
