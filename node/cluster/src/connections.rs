//! Cluster bus connections: opening and closing them, and receiving packets.

use bytes::Bytes;

use crate::access::Frame;
use crate::effects::Effect;
use crate::links::{ConnectFailure, Link, LinkId};
use crate::node::{Flags, NodeIndex};
use crate::receive::Source;
use crate::state::Cluster;
use crate::wire::{self, HeartbeatKind, Packet, WireError};

/// The most links at once: two for each node the table can hold.
const MAX_LINKS: usize = 2 * crate::nodes::MAX_NODES;

/// Minimum interval between warnings about invalid packets, in ms.
const MALFORMED_LOG_INTERVAL_MS: u64 = 10_000;

impl Cluster {
    /// Opens the link to a node that has none.
    pub(crate) fn open_link(&mut self, node: NodeIndex, now: u64) {
        self.start_node_timeout(node, now);
        if self.is_dialed_by_switch(&self.nodes[node]) {
            return self.want_trunk(node, now);
        }
        let address = self.nodes[node].address.clone();
        let is_introduced = self.nodes[node].is_introduced;
        let link = self.links.add(Link { is_introduced, ..Link::outbound(node, address.ip.clone(), now) });
        (self.nodes[node].link, self.nodes[node].is_wanted) = (Some(link), false);
        self.queued_sends.push(Effect::Connect { link, ip: address.ip, port: address.ports.bus });
    }

    /// Counts `node` as pinged from now on, unless an older ping is unanswered.
    pub(crate) fn start_node_timeout(&mut self, node: NodeIndex, now: u64) {
        if self.nodes[node].ping_sent == 0 {
            self.nodes[node].ping_sent = now;
        }
    }

    /// Handles an accepted connection on the bus port. Returns the ID of the new link, or `None` when there are too
    /// many links and the driver must close it. `local_ip` is the local address of the connection.
    pub fn link_accepted(&mut self, peer_ip: &str, local_ip: &str, now: u64) -> Option<LinkId> {
        if self.links.len() >= MAX_LINKS {
            return None;
        }
        Some(self.links.add(Link::inbound(peer_ip, local_ip, now)))
    }

    /// Handles a connection requested by [`Effect::Connect`] that is now open.
    pub fn link_connected(&mut self, id: LinkId, local_ip: &str, now: u64) {
        let Some(link) = self.links.get_mut(id) else { return };
        link.is_established = true;
        link.local_ip = local_ip.into();
        if let Some(node) = link.node {
            self.reset_refusals(node);
        }
        self.serve_guard(id, now);
        self.finish(now);
    }

    /// Sends the first packets on a link that this node has opened.
    pub(crate) fn begin_to_use(&mut self, id: LinkId, now: u64) {
        let Some(link) = self.links.get_mut(id) else { return };
        link.connected = true;
        link.held_bytes = 0;
        std::mem::take(&mut link.held).into_iter().for_each(|bytes| self.send_through_guard(id, bytes));
        self.greet(id, now);
    }

    /// Sends the PING or MEET with which a link begins.
    pub(crate) fn greet(&mut self, id: LinkId, now: u64) {
        if let Some(called) = self.links.called(id) {
            let ping = self.heartbeat(HeartbeatKind::Ping, self.nodes.find(called), now);
            self.send_on(id, ping);
        }
        if let Some(node) = self.links.node(id) {
            if !self.nodes[node].in_handshake() {
                self.learn_my_ip(id, false);
            }
            // Ping at once, so that a healthy node is not taken for a silent one. An older ping that is still
            // unanswered keeps its time, because a new connection does not prove that the process is alive.
            let meet = self.nodes[node].flags.has(Flags::MEET);
            let kind = if meet { HeartbeatKind::Meet } else { HeartbeatKind::Ping };
            self.send_heartbeat_on(id, kind, now);
            self.repeat_failover_request(node, now);
        }
    }

    /// Handles a connection requested by [`Effect::Connect`] that could not be opened.
    pub fn link_failed(&mut self, id: LinkId, failure: ConnectFailure, now: u64) {
        let Some(link) = self.links.remove(id) else { return };
        self.unlink(id, &link);
        if let (Some(node), ConnectFailure::Refused) = (link.node, failure) {
            self.connection_refused(node, now);
        }
        self.finish(now);
    }

    /// Handles an open connection that the other end closed or that broke.
    pub fn link_closed(&mut self, id: LinkId, now: u64) {
        let Some(link) = self.links.remove(id) else { return };
        self.unlink(id, &link);
        self.note_rejection(&link, now);
        if let Some(node) = link.node {
            self.connection_lost(node, link.inbound, now);
        }
        self.finish(now);
    }

    /// Sets how many bytes the driver has not sent yet on a link. The driver calls it when the number changes much. A
    /// link over `cluster-link-sendbuf-limit` is closed at the next tick.
    pub fn set_link_backlog(&mut self, id: LinkId, bytes: usize) {
        if let Some(link) = self.links.get_mut(id) {
            link.backlog = bytes;
        }
    }

    /// Handles bytes received on a link: processes the whole packets and buffers the rest.
    pub fn handle_data(&mut self, id: LinkId, data: &[u8], now: u64) {
        let Some(link) = self.links.get_mut(id) else { return };
        self.stats.bytes_received += data.len() as u64;
        let known = self.nodes.len();
        if link.input.is_empty() {
            let used = self.handle_packets(id, data, now);
            // A packet may have closed the link; the remaining bytes are dropped then.
            if let Some(link) = self.links.get_mut(id) {
                link.input.extend_from_slice(&data[used..]);
            }
        } else {
            link.input.extend_from_slice(data);
            let input = std::mem::take(&mut link.input);
            let used = self.handle_packets(id, &input, now);
            if let Some(link) = self.links.get_mut(id) {
                link.input = input;
                link.input.drain(..used);
            }
        }
        if self.nodes.len() > known {
            self.outbox.introduce_soon();
        }
        self.finish(now);
    }

    /// Processes the whole frames at the start of `input` and returns their total length.
    fn handle_packets(&mut self, id: LinkId, input: &[u8], now: u64) -> usize {
        let mut used = 0;
        while let Some(link) = self.links.get_mut(id) {
            let (rest, terms) = (&input[used..], self.access.terms(link));
            let (frame, len) = match link.guard.read(rest, &terms) {
                Ok(Some(read)) => read,
                Ok(None) => break,
                Err(refusal) => {
                    self.refuse_link(id, refusal, now);
                    break;
                }
            };
            match frame {
                Frame::Packet => self.handle_packet(id, &rest[..len], now),
                Frame::Challenge(invitation) => self.challenged(id, invitation, now),
                Frame::Other => {}
            }
            self.serve_guard(id, now);
            used += len;
        }
        used
    }

    pub(crate) fn handle_packet(&mut self, id: LinkId, bytes: &[u8], now: u64) {
        let kind = u16::from_be_bytes([bytes[12], bytes[13]]);
        self.stats.count_received(kind & !wire::LIGHT, bytes.len());
        if self.drops(kind & !wire::LIGHT) {
            self.log_warning("Dropping packet that matches debug drop filter".into());
            if self.debug.close_link_on_drop {
                self.log_warning(format!("Closing link for matching packet type {kind}"));
                self.close_link(id);
            }
            return;
        }
        match wire::decode(bytes) {
            Ok(packet) => {
                // If a packet makes this node save its configuration, the packet changed its view of the cluster, so
                // the siblings need it too. Votes and messages are only for this node and must never be forwarded.
                let is_news = matches!(&packet, Packet::Full(_, body) if body.is_about_topology());
                let saved_before = std::mem::take(&mut self.todo.save);
                self.process(Source::Link(id), packet, now);
                // News on a trunk is sent to all cores.
                if is_news && id.seat().is_none() && self.todo.save.is_some() && self.siblings.any() {
                    self.siblings.relays.push(Bytes::copy_from_slice(bytes));
                }
                saved_before.into_iter().for_each(|save| self.todo.request_save(save));
            }
            Err(error) => self.drop_packet(id, error, now),
        }
    }

    /// Drops an invalid packet whose length is known. The link stays open, as in Redis and Valkey: the next packets may
    /// be fine, and a newer server must not lose its place in the cluster for one odd field.
    fn drop_packet(&mut self, id: LinkId, error: WireError, now: u64) {
        self.stats.malformed += 1;
        if now.saturating_sub(self.malformed_logged) >= MALFORMED_LOG_INTERVAL_MS {
            self.malformed_logged = now;
            let peer = self.links.get(id).map(|link| link.peer_ip.clone()).unwrap_or_default();
            self.log_warning(format!("Dropped an invalid packet on the Cluster bus from {peer}: {error}"));
        }
    }

    /// Closes a link whose next packet cannot be found.
    pub(crate) fn refuse_packet(&mut self, id: LinkId, error: WireError) {
        self.stats.malformed += 1;
        let peer = self.links.get(id).map(|link| link.peer_ip.clone()).unwrap_or_default();
        self.log_warning(match error {
            WireError::Signature => {
                format!("Bad message length or signature received on the Cluster bus from {peer}")
            }
            _ => format!("Received invalid packet on the Cluster bus from {peer}: {error}"),
        });
        self.close_link(id);
    }
}
