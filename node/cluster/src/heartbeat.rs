//! PING, PONG and MEET: their gossip, extensions and recipients.
//!
//! Each heartbeat carries gossip about a random tenth of the nodes, at least three, so that a failure reaches a
//! majority within two node timeouts (cluster specification, "Fault tolerance"). Nodes flagged PFAIL are always
//! included. Broadcasts, and most heartbeats of a burst to many nodes, have only three random entries: a tenth in each
//! would cost a node the square of the cluster's size.

use bytes::Bytes;

use crate::census::Count;
use crate::links::LinkId;
use crate::node::{Flags, Node, NodeIndex};
use crate::state::Cluster;
use crate::wire::{Body, Extension, GossipEntry, Header, Heartbeat, HeartbeatKind, message_flag, own_flag};

/// The fewest gossip entries in a heartbeat.
const MIN_GOSSIP: usize = 3;
/// How many heartbeats between two ticks have gossip about a tenth of the nodes.
pub(crate) const FULL_HEARTBEATS: u32 = 8;

impl Cluster {
    /// Sends a heartbeat on a link.
    pub(crate) fn send_heartbeat_on(&mut self, link: LinkId, kind: HeartbeatKind, now: u64) {
        let Some((node, inbound)) = self.links.get(link).map(|l| (self.links.node(link), l.inbound)) else {
            return;
        };
        if let (Some(node), false, HeartbeatKind::Ping) = (node, inbound, kind)
            && self.nodes[node].ping_sent == 0
        {
            self.nodes[node].ping_sent = now;
        }
        if !self.outbox.share_heartbeat(link, kind) {
            let bytes = self.heartbeat(kind, node, now);
            self.send_on(link, bytes);
        }
    }

    /// Answers a PING with `header` on a link. The sender may be unknown here and still know this node, which has been reset.
    /// It must then learn the new shard ID.
    pub(crate) fn answer_ping(&mut self, link: LinkId, header: &Header, now: u64) {
        let is_stranger = link.seat().is_none() && self.links.node(link).is_none();
        if !is_stranger || header.message_flags & message_flag::EXTENSIONS == 0 {
            return self.send_heartbeat_on(link, HeartbeatKind::Pong, now);
        }
        let about = self.least_gossip();
        self.send_on(link, self.heartbeat_about(&about, HeartbeatKind::Pong, 0, now));
    }

    /// Sends a heartbeat to a node, over its link or, for a sibling, in memory.
    pub(crate) fn send_heartbeat(&mut self, node: NodeIndex, kind: HeartbeatKind, now: u64) {
        if self.nodes[node].sibling {
            let bytes = self.heartbeat_with(MIN_GOSSIP, kind, Some(node), now);
            self.send_to(node, bytes);
        } else if let Some(link) = self.nodes[node].link {
            self.send_heartbeat_on(link, kind, now);
        }
    }

    /// Sends a PONG to every other node, for news that must not wait for the next ping. The packet is encoded at most
    /// twice, because encoding it per node would take too long in a big cluster.
    pub(crate) fn broadcast_pong(&mut self, now: u64) {
        self.note_announcement();
        self.send_same_pong(self.others(), now);
    }

    /// Called when the driver has dropped packets of this node. A ping is not repeated by itself while its link lasts.
    pub fn resume_after_loss(&mut self, now: u64) {
        self.close_links_with_proofs();
        self.broadcast_pong(now);
        for node in self.nodes.select(|node| node.ping_sent != 0 && !node.in_handshake()) {
            self.send_heartbeat(node, HeartbeatKind::Ping, now);
        }
        self.finish(now);
    }

    /// Sends the same PONG to all nodes in `to`.
    pub(crate) fn send_same_pong(&mut self, to: Vec<NodeIndex>, now: u64) {
        let (reading, others): (Vec<_>, Vec<_>) =
            to.into_iter().partition(|node| self.nodes[*node].flags.has(Flags::EXTENSIONS));
        for nodes in [reading, others] {
            let Some(first) = nodes.first() else { continue };
            let bytes = self.heartbeat_with(MIN_GOSSIP, HeartbeatKind::Pong, Some(*first), now);
            nodes.into_iter().for_each(|node| self.send_to(node, bytes.clone()));
        }
    }

    /// Sends Ringmaster nodes a PONG with one of [`crate::wire::own_flag`], and with gossip about exactly the nodes `about`.
    pub(crate) fn send_flagged_pong(&mut self, to: &[NodeIndex], flag: u8, about: &[NodeIndex], now: u64) {
        let bytes = self.heartbeat_about(about, HeartbeatKind::Pong, flag, now);
        to.iter().for_each(|node| self.send_to(*node, bytes.clone()));
    }

    pub(crate) fn heartbeat_about(
        &self,
        about: &[NodeIndex],
        kind: HeartbeatKind,
        flag: u8,
        now: u64,
    ) -> Bytes {
        let gossip = about.iter().map(|node| self.gossip_entry(&self.nodes[*node], now)).collect();
        let mut beat = Heartbeat { kind, gossip, extensions: self.extensions(now) };
        if flag & (own_flag::STALE | own_flag::DECLINES) == own_flag::STALE {
            beat.extensions.push(Extension::Position(self.loaded_position));
        }
        self.packet_with(message_flag::EXTENSIONS, Body::Heartbeat(beat), |header| header.own_flags |= flag)
    }

    pub(crate) fn least_gossip(&mut self) -> Vec<NodeIndex> {
        self.nodes_for_gossip(MIN_GOSSIP, None)
    }

    pub(crate) fn heartbeat(&mut self, kind: HeartbeatKind, receiver: Option<NodeIndex>, now: u64) -> Bytes {
        let share = if self.full_heartbeats_left > 0 { self.nodes.len() / 10 } else { 0 };
        self.full_heartbeats_left = self.full_heartbeats_left.saturating_sub(1);
        self.heartbeat_with(share.max(MIN_GOSSIP), kind, receiver, now)
    }

    /// A heartbeat with gossip about [`Cluster::nodes_for_gossip`].
    fn heartbeat_with(
        &mut self,
        wanted: usize,
        kind: HeartbeatKind,
        receiver: Option<NodeIndex>,
        now: u64,
    ) -> Bytes {
        let chosen = self.nodes_for_gossip(wanted, receiver);
        let gossip = chosen.into_iter().map(|node| self.gossip_entry(&self.nodes[node], now)).collect();
        let understood = self.config.is_group
            || receiver.is_some_and(|node| self.nodes[node].flags.has(Flags::EXTENSIONS));
        let extensions = if understood { self.extensions(now) } else { Vec::new() };
        self.packet(message_flag::EXTENSIONS, Body::Heartbeat(Heartbeat { kind, gossip, extensions }))
    }

    /// `wanted` random nodes and all suspects.
    fn nodes_for_gossip(&mut self, wanted: usize, receiver: Option<NodeIndex>) -> Vec<NodeIndex> {
        let mut chosen = self.choose_gossip(wanted, receiver);
        if self.nodes.count(Count::Suspects) > 0 {
            chosen.extend(
                self.nodes.select_watched(|node| node.flags.has(Flags::PFAIL) && !node.in_handshake()),
            );
        }
        chosen
    }

    /// Chooses the gossip for `receiver`: random nodes that are reachable or own slots.
    fn choose_gossip(&mut self, wanted: usize, receiver: Option<NodeIndex>) -> Vec<NodeIndex> {
        let mut fresh = self.nodes.len().saturating_sub(2);
        let wanted = wanted.min(fresh);
        let mut chosen = Vec::with_capacity(wanted);
        let first: Vec<NodeIndex> = (0..wanted).map(|_| self.nodes.random(&mut self.random)).collect();
        first.iter().for_each(|index| self.nodes.prefetch(*index));
        for draw in 0..wanted * 3 {
            if fresh == 0 || chosen.len() == wanted {
                break;
            }
            let index = first.get(draw).copied().unwrap_or_else(|| self.nodes.random(&mut self.random));
            let node = &self.nodes[index];
            if index == self.me || Some(index) == receiver || node.flags.has(Flags::PFAIL) {
                continue;
            }
            if !node.is_worth_gossip() {
                fresh -= 1;
                continue;
            }
            if !chosen.contains(&index.0) {
                base::prefetch::read(node.address.ip.as_ptr());
                chosen.push(index.0);
                fresh -= 1;
            }
        }
        chosen.into_iter().map(NodeIndex).collect()
    }

    fn gossip_entry<'a>(&self, node: &'a Node, now: u64) -> GossipEntry<'a> {
        let ports = node.address.ports;
        let (port, second_port) =
            if self.config.tls_cluster { (ports.tls, ports.tcp) } else { (ports.tcp, ports.tls) };
        let pong_received = if node.sibling && !node.is_unreachable() { now } else { self.last_pong(node) };
        GossipEntry {
            id: node.id,
            ping_sent_s: (node.ping_sent / 1000) as u32,
            pong_received_s: (pong_received / 1000) as u32,
            ip: &node.address.ip,
            port,
            bus_port: ports.bus,
            flags: node.flags,
            second_port,
        }
    }

    /// This node's ping extensions, in the order in which Valkey 9 writes them.
    fn extensions(&self, now: u64) -> Vec<Extension<'_>> {
        let node = self.myself();
        let texts = [
            (&node.hostname, Extension::Hostname(&node.hostname)),
            (&node.human_name, Extension::HumanName(&node.human_name)),
            (&node.client_ipv4, Extension::ClientIpv4(&node.client_ipv4)),
            (&node.client_ipv6, Extension::ClientIpv6(&node.client_ipv6)),
        ];
        let mut extensions: Vec<Extension> =
            texts.into_iter().filter(|(text, _)| !text.is_empty()).map(|(_, extension)| extension).collect();
        if node.client_tcp_port != 0 {
            extensions.push(Extension::ClientPort(node.client_tcp_port));
        }
        if node.client_tls_port != 0 {
            extensions.push(Extension::ClientTlsPort(node.client_tls_port));
        }
        if !node.zone.is_empty() {
            extensions.push(Extension::Zone(&node.zone));
        }
        extensions.extend(self.bans.remaining_s(now).map(|(id, ttl_s)| Extension::Forgotten(id, ttl_s)));
        extensions.extend(self.announced_position().map(Extension::Position));
        extensions.extend(self.overruled_extensions());
        extensions.push(Extension::ShardId(node.shard_id));
        extensions
    }
}
