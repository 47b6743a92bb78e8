//! Received gossip about other nodes, and ping extensions in which a node describes itself.

use base::NodeId;
use base::probe::{self, Mark};

use crate::access::Restriction;
use crate::node::{Flags, Node, NodeIndex};
use crate::state::Cluster;
use crate::wire::{Extension, GossipEntry, Heartbeat};

/// How far ahead another node's clock may be before its pong times are ignored, ms.
const CLOCK_TOLERANCE_MS: u64 = 500;

/// The user name with which Redis nodes log in to each other. No ACL user can have it, because of the space.
pub const REDIS_NODE: &str = "internal connection";

impl Cluster {
    /// Processes the gossip of `sender`. Gossip of an unknown sender counts only when `trusted`, that is, in a MEET.
    pub(crate) fn gossip_received(
        &mut self,
        sender: Option<NodeIndex>,
        trusted: bool,
        beat: &Heartbeat,
        now: u64,
    ) {
        if sender.is_none() && !trusted {
            return;
        }
        let voter = sender.filter(|sender| self.nodes[*sender].is_voter());
        let mut suspects = Vec::new();
        beat.gossip.iter().for_each(|entry| self.nodes.prefetch_id(entry.id));
        for entry in &beat.gossip {
            match self.nodes.find(entry.id) {
                Some(node) if node == self.me => {}
                Some(node) => {
                    self.gossip_about_known(voter, node, entry, now);
                    if self.nodes[node].flags.has(Flags::PFAIL) {
                        suspects.push(node);
                    }
                }
                // Only a known node can introduce an unknown one; an IP address alone is no proof.
                None if sender.is_some() => self.gossip_about_unknown(entry, now),
                None => {}
            }
        }
        self.fail_if_agreed(&suspects, now);
    }

    fn gossip_about_known(
        &mut self,
        voter: Option<NodeIndex>,
        node: NodeIndex,
        entry: &GossipEntry,
        now: u64,
    ) {
        let fails = entry.flags.has(Flags::FAIL.with(Flags::PFAIL));
        if let Some(voter) = voter {
            if fails {
                self.failure_reported(node, voter, now);
            } else {
                self.failure_withdrawn(node, voter, now);
            }
        }
        let row = &self.nodes[node];
        if !fails && self.may_put_off_ping(node) {
            let pong = u64::from(entry.pong_received_s) * 1000;
            if pong <= now + CLOCK_TOLERANCE_MS && pong > row.pong_received {
                self.nodes[node].pong_received = pong;
            }
        }
        // A sender that waits for a pong may have an old address itself.
        let is_reached = !fails && entry.ping_sent_s == 0 && !entry.flags.has(Flags::NOADDR);
        if is_reached && !entry.ip.is_empty() && self.is_lost(node, now) {
            let before = self.nodes[node].address.clone();
            self.set_gossiped_address(node, entry);
            if self.nodes[node].address != before {
                self.address_changed(node);
            }
        }
    }

    fn set_gossiped_address(&mut self, node: NodeIndex, entry: &GossipEntry) {
        let tls = self.config.tls_cluster;
        let address = &mut self.nodes[node].address;
        address.ip = entry.ip.into();
        address.ports.bus = entry.bus_port;
        (address.ports.tcp, address.ports.tls) =
            if tls { (entry.second_port, entry.port) } else { (entry.port, entry.second_port) };
    }

    /// Adds an unknown node to the table under its real ID, unless it is banned.
    fn gossip_about_unknown(&mut self, entry: &GossipEntry, now: u64) {
        let has_lost_address = entry.flags.has(Flags::NOADDR);
        let unusable = entry.flags.has(Flags::HANDSHAKE)
            || entry.ip.is_empty()
            || has_lost_address && !self.is_master_of_group(entry.id);
        if unusable || entry.bus_port == 0 || self.is_banned(entry.id, now) {
            return;
        }
        // The node announces its role and slots itself. Suspicions of others count only through their reports.
        let told = Flags::MASTER.0 | Flags::REPLICA.0 | Flags::FAIL.0 | Flags::PFAIL.0 | Flags::NOFAILOVER.0;
        let mut node = Node::new(entry.id, self.random.node_id(), Flags(entry.flags.0 & told), now);
        if node.is_failed() {
            node.fail_time = now;
        }
        node.data_received = now;
        if let Some(index) = self.nodes.insert(node) {
            self.set_gossiped_address(index, entry);
            if has_lost_address {
                probe::mark(Mark::LostMasterIsIntroduced);
                self.lose_address(index, now);
            }
            self.recognise_sibling(index, now);
            self.save_news_of(index);
        }
    }

    /// The passwords for [`REDIS_NODE`] that Redis nodes have announced. In time, they all adopt the least one.
    pub fn redis_secrets(&self) -> impl Iterator<Item = &NodeId> {
        // A Redis node that is still in the table cannot be on a closed bus.
        let is_closed = matches!(self.restriction(), Restriction::Secret | Restriction::Strangers);
        self.nodes().filter_map(move |node| node.secret.as_deref().filter(|_| !is_closed))
    }

    /// Updates `sender` from its ping extensions. A value that it no longer sends is cleared.
    pub(crate) fn extensions_received(&mut self, sender: NodeIndex, beat: &Heartbeat, now: u64) {
        let (mut hostname, mut human_name, mut ipv4, mut ipv6, mut zone) = ("", "", "", "", "");
        let (mut tcp_port, mut tls_port, mut shard, mut secret) = (0, 0, None, None);
        for extension in &beat.extensions {
            match extension {
                Extension::Hostname(text) => hostname = text,
                Extension::HumanName(text) => human_name = text,
                Extension::ClientIpv4(text) => ipv4 = text,
                Extension::ClientIpv6(text) => ipv6 = text,
                Extension::Zone(text) => zone = text,
                Extension::ClientPort(port) => tcp_port = *port,
                Extension::ClientTlsPort(port) => tls_port = *port,
                Extension::ShardId(id) => shard = Some(*id),
                Extension::Secret(text) => secret = Some(Box::new(*text)),
                Extension::Forgotten(id, ttl_s) => self.forget_by_gossip(*id, *ttl_s, now),
                Extension::Position(_) | Extension::Overruled(..) => {} // See `position` and `overruled`.
                Extension::Unknown(..) => {} // Newer servers may send more extensions; they are not worth a log line.
            }
        }
        if self.myself().master == Some(sender) && self.nodes[sender].is_master() {
            self.overruled_received(beat);
        }
        let Some(node) = self.nodes.get(sender) else { return };
        // A replica belongs to the shard of its master, whatever it announces: for a master without a shard ID (Redis
        // 7.0), each replica makes up another one.
        let shard = node.master.map(|master| self.nodes[master].shard_id).or(shard).unwrap_or(node.shard_id);
        let node = &mut self.nodes[sender];
        (node.secret, node.position) = (secret, beat.position());
        let mut changed = false;
        for (field, value) in [
            (&mut node.hostname, hostname),
            (&mut node.human_name, human_name),
            (&mut node.client_ipv4, ipv4),
            (&mut node.client_ipv6, ipv6),
            (&mut node.zone, zone),
        ] {
            if field != value {
                value.clone_into(field);
                changed = true;
            }
        }
        if (node.client_tcp_port, node.client_tls_port) != (tcp_port, tls_port) {
            (node.client_tcp_port, node.client_tls_port) = (tcp_port, tls_port);
            changed = true;
        }
        if changed {
            self.save_news_of(sender);
        }
        self.set_shard(sender, shard);
    }

    /// Sets the shard of a node and of its replicas.
    pub(crate) fn set_shard(&mut self, node: NodeIndex, shard: NodeId) {
        if self.nodes[node].shard_id != shard {
            // A former master keeps the slots that its successor has in doubt. Their keys stay in the old shard.
            if self.nodes[node].is_replica() {
                self.todo.update_state |= self.release_slots_of(node) > 0;
            }
            self.nodes[node].shard_id = shard;
            self.save_news_of(node);
        }
        for replica in self.nodes[node].replicas.clone() {
            if std::mem::replace(&mut self.nodes[replica].shard_id, shard) != shard {
                if replica == self.me { self.save_later(true) } else { self.save_news_of(replica) }
            }
        }
    }

    /// Handles a ban from another node's gossip: removes the node and bans it here too.
    fn forget_by_gossip(&mut self, id: NodeId, ttl_s: u64, now: u64) {
        let Some(node) = self.nodes.find(id) else { return };
        let is_needed =
            self.nodes[self.me].master == Some(node) || self.awaits_replicas_of(&self.nodes[node]);
        if node == self.me || is_needed || self.bans.contains(id, now) {
            return;
        }
        let ttl_ms = ttl_s.saturating_mul(1000).min(MAX_BAN_MS);
        self.bans.add(id, now + ttl_ms, now);
        self.remove_node(node);
    }
}

/// The longest ban accepted from other nodes, ms (one day), so that a wrong number cannot ban a node for ever.
const MAX_BAN_MS: u64 = 24 * 3600 * 1000;
