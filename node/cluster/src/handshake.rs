//! Adding nodes to the table: MEET, handshakes and address changes.
//!
//! A node accepts another one only if an operator or a known node introduces it: CLUSTER MEET starts a handshake on
//! both sides, and gossip adds nodes directly. During the handshake a node has a temporary random ID and the flag
//! `handshake`. It is removed if it does not answer in time.

use std::net::IpAddr;

use base::probe::{self, Mark};

use crate::command_error::CommandError;
use crate::effects::Save;
use crate::links::LinkId;
use crate::node::{Flags, Node, NodeIndex};
use crate::receive::Source;
use crate::state::Cluster;
use crate::wire::{Header, Heartbeat, message_flag};

/// The shortest handshake timeout, ms.
const MIN_HANDSHAKE_TIMEOUT_MS: u64 = 1000;

impl Cluster {
    /// CLUSTER MEET: starts a handshake with an address, unless one is already in progress.
    ///
    /// # Errors
    /// The IP address or a port is invalid.
    pub fn meet(&mut self, ip: &str, port: i64, bus_port: i64, now: u64) -> Result<(), CommandError> {
        let bad = || CommandError::BadAddress(ip.into(), port.to_string());
        let address: IpAddr = ip.parse().map_err(|_| bad())?;
        let in_range = |port: i64| u16::try_from(port).ok().filter(|port| *port != 0).ok_or_else(bad);
        let (port, bus_port) = (in_range(port)?, in_range(bus_port)?);
        let ip = address.to_string();
        let tls = self.config.tls_cluster;
        let under_way = self.nodes().any(|node| {
            let there = node.address.ip == ip && node.address.ports.bus == bus_port;
            node.in_handshake() && there && node.main_port(tls) == port
        });
        if !under_way && let Some(node) = self.add_handshake(Flags::HANDSHAKE.with(Flags::MEET), now) {
            self.nodes[node].is_introduced = true;
            let address = &mut self.nodes[node].address;
            address.ip = ip;
            address.ports.bus = bus_port;
            *(if tls { &mut address.ports.tls } else { &mut address.ports.tcp }) = port;
            self.open_link(node, now);
        }
        self.finish(now);
        Ok(())
    }

    fn add_handshake(&mut self, flags: Flags, now: u64) -> Option<NodeIndex> {
        let (id, shard) = (self.random.node_id(), self.random.node_id());
        self.nodes.insert(Node::new(id, shard, flags, now))
    }

    /// Handles a MEET from an unknown node: starts a handshake with its address.
    pub(crate) fn handle_meet(&mut self, link: LinkId, header: &Header, now: u64) {
        let Some(known) = self.links.get(link) else { return };
        if self.links.node(link).is_some() {
            return; // An earlier MEET on this link has started the handshake.
        }
        let ip = announced_or_seen_ip(header, &known.peer_ip);
        let is_proven = known.guard.is_proven();
        let Some(node) = self.add_handshake(Flags::HANDSHAKE, now) else { return };
        self.nodes[node].is_introduced = is_proven;
        self.nodes[node].address.ip = ip;
        self.set_ports(node, header);
        let reads = header.message_flags & message_flag::EXTENSIONS != 0;
        self.nodes[node].flags.set(Flags::EXTENSIONS, reads);
        self.associate_inbound(link, node);
        self.open_link(node, now);
        self.save_news_of(node);
    }

    pub(crate) fn set_ports(&mut self, node: NodeIndex, header: &Header) {
        let ports = &mut self.nodes[node].address.ports;
        ports.bus = header.bus_port;
        (ports.tcp, ports.tls) = if self.config.tls_cluster {
            (header.second_port, header.port)
        } else {
            (header.port, header.second_port)
        };
    }

    /// Checks a heartbeat against the link it arrived on. False when the caller must not process it further.
    pub(crate) fn check_link_sender(
        &mut self,
        via: Source,
        header: &Header,
        beat: &Heartbeat,
        now: u64,
    ) -> bool {
        let Some(id) = via.link() else { return true };
        if self.links.called(id).is_some() {
            self.close_link(id); // The call has arrived.
            return false;
        }
        let Some((Some(node), false)) = self.links.get(id).map(|link| (self.links.node(id), link.inbound))
        else {
            return true;
        };
        if self.nodes[node].in_handshake() && !self.complete_handshake(node, id, header, now) {
            return false;
        }
        if self.nodes[node].id == header.sender {
            // A member is met at the port of its first core, which would feed a replica only the keys of that core.
            if self.config.is_group && self.nodes[node].main_port(self.config.tls_cluster) != header.port {
                probe::mark(Mark::MemberAnswersWithItsIngress);
                self.set_ports(node, header);
                self.todo.request_save(Save::Soon);
            }
            return true;
        }
        // Another node uses this address now.
        let label = self.nodes[node].label();
        let age = now.saturating_sub(self.nodes[node].created);
        self.log_notice(format!(
            "{:?} contains mismatching sender ID. About node {label} added {age} ms ago",
            beat.kind
        ));
        self.lose_address(node, now);
        self.close_link(id);
        false
    }

    /// Notes that another node has the address of `node` now.
    pub(crate) fn lose_address(&mut self, node: NodeIndex, now: u64) {
        self.nodes[node].flags.set(Flags::NOADDR, true);
        // By the address, a group finds the member that has come back without its files.
        if self.config.is_group {
            return self.start_node_timeout(node, now);
        }
        // A call by its host name needs the bus port.
        let bus = if self.nodes[node].hostname.is_empty() { 0 } else { self.nodes[node].address.ports.bus };
        self.nodes[node].address = Default::default();
        self.nodes[node].address.ports.bus = bus;
        self.start_node_timeout(node, now);
        self.todo.request_save(Save::Soon);
    }

    /// Completes a handshake: the first answer of a node contains its real ID.
    fn complete_handshake(&mut self, node: NodeIndex, link: LinkId, header: &Header, now: u64) -> bool {
        if header.sender == self.my_id() {
            self.remove_node(node); // CLUSTER MEET was called with this node's own address.
            return false;
        }
        if let Some(known) = self.nodes.find(header.sender) {
            self.log_verbose(format!(
                "Handshake: we already know node {}, updating the address if needed.",
                self.nodes[known].label()
            ));
            self.update_address(known, link, header);
            self.remove_node(node);
            return false;
        }
        self.nodes.rename(node, header.sender);
        self.outbox.introduce_soon();
        let roles = Flags::MASTER.with(Flags::REPLICA);
        let row = &mut self.nodes[node];
        row.flags.set(Flags::HANDSHAKE, false);
        row.is_introduced = false;
        row.flags.set(Flags(header.flags.0 & roles.0), true);
        self.todo.request_save(Save::Soon);
        self.todo.update_state = true;
        self.recognise_sibling(node, now);
        true
    }

    /// Clears the flag `MEET` of a node that has answered and knows this node.
    pub(crate) fn handshake_done(&mut self, node: NodeIndex) {
        if self.nodes[node].flags.has(Flags::MEET) {
            self.nodes[node].flags.set(Flags::MEET, false);
            let label = self.nodes[node].label();
            self.log_routine(format!("Successfully completed handshake with {label}"));
        }
    }

    /// How long a handshake may take without an answer, ms.
    pub(crate) fn handshake_timeout(&self) -> u64 {
        self.config.node_timeout.max(MIN_HANDSHAKE_TIMEOUT_MS)
    }

    /// Updates the address of a known node from the link on which its packet arrived.
    pub(crate) fn update_address(&mut self, node: NodeIndex, link: LinkId, header: &Header) {
        let Some(known) = self.links.get(link) else { return };
        if self.nodes[node].link == Some(link) || self.nodes[node].sibling {
            return;
        }
        let before = self.nodes[node].address.clone();
        let ip = announced_or_seen_ip(header, &known.peer_ip);
        if ip.is_empty() {
            return;
        }
        self.nodes[node].address.ip = ip;
        self.set_ports(node, header);
        if self.nodes[node].address != before || self.nodes[node].flags.has(Flags::NOADDR) {
            self.address_changed(node);
        }
    }

    /// Closes the link to the old address. The next tick opens one to the new address.
    pub(crate) fn address_changed(&mut self, node: NodeIndex) {
        self.nodes[node].flags.set(Flags::NOADDR, false);
        self.nodes[node].is_wanted = false;
        if let Some(link) = self.nodes[node].link {
            self.close_link(link);
        }
        let (label, address) = (self.nodes[node].label(), &self.nodes[node].address);
        let port = if self.config.tls_cluster { address.ports.tls } else { address.ports.tcp };
        let text = format!("Address updated for node {label}, now {}:{port}", address.ip);
        self.log_routine(text);
        self.todo.request_save(Save::Soon);
        self.todo.update_state = true;
    }
}

pub(crate) fn announced_or_seen_ip(header: &Header, seen: &str) -> String {
    if header.ip.is_empty() { seen.into() } else { header.ip.into() }
}
