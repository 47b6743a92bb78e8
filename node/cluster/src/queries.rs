//! Read-only queries: routing, CLUSTER NODES, REPLICAS, INFO, MYID and LINKS.
//!
//! The results are plain text or plain structs; the server encodes them as RESP. CLUSTER SLOTS and SHARDS are in
//! `shards`.

use std::fmt::Write as _;

use base::{NodeId, SLOT_COUNT, Slot};

use crate::census::Count;
use crate::config::EndpointType;
use crate::links::{Link, LinkId};
use crate::node::{Node, NodeIndex};
use crate::slots::Owner;
use crate::state::Cluster;
use crate::stats::TYPE_NAMES;

/// How the requesting client is connected. It determines the addresses and ports in replies.
#[derive(Debug, Clone, Copy, Default)]
pub struct ClientTransport {
    /// Whether the client uses TLS.
    pub tls: bool,
    /// Whether the client uses IPv6.
    pub ipv6: bool,
}

/// An entry of CLUSTER LINKS.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LinkView {
    /// `from` for a link that the other node opened, `to` for one that this node opened.
    pub direction: &'static str,
    /// The node at the other end.
    pub node: NodeId,
    /// When it was created, ms since 1970.
    pub create_time: u64,
    /// `r`, `w` or `rw`: the events the link waits for.
    pub events: &'static str,
    /// Bytes not sent yet.
    pub send_buffer: usize,
}

impl Cluster {
    /// Whether this node owns `slot`. Routing calls this for every command: the 2 KB bitmap stays in the L1 cache,
    /// unlike the 32 KB table behind [`Cluster::owner`].
    #[inline]
    pub fn serves(&self, slot: Slot) -> bool {
        self.myself().slots.contains(slot)
    }

    /// The owner of `slot`.
    #[inline]
    pub fn owner(&self, slot: Slot) -> Owner {
        match self.slots.owner(slot) {
            Some(index) if index == self.me => Owner::Me,
            Some(index) => Owner::Node(index),
            None => Owner::None,
        }
    }

    /// The core of this process that owns `slot`, if it is another core and no further checks are needed: the cluster
    /// state is ok, and the slot is not migrating or importing.
    #[inline]
    pub fn serving_sibling(&self, slot: Slot) -> Option<u16> {
        let core = self.nodes[self.slots.owner(slot)?].core;
        let moves = self.migrating_to(slot).is_some() || self.importing_from(slot).is_some();
        core.filter(|_| self.is_ok() && !moves)
    }

    /// Prefetches the data for [`Cluster::owner`], because the table of all slots may not stay in the CPU cache.
    #[inline]
    pub fn prefetch_owner(&self, slot: Slot) {
        self.slots.prefetch_owner(slot);
    }

    /// The target if this node is migrating `slot`. Clients get an ASK redirection for keys that are no longer here.
    #[inline]
    pub fn migrating_to(&self, slot: Slot) -> Option<NodeIndex> {
        self.slots.migrating.get(&slot).copied()
    }

    /// The source if this node is importing `slot`. Commands after ASKING are served.
    #[inline]
    pub fn importing_from(&self, slot: Slot) -> Option<NodeIndex> {
        self.slots.importing.get(&slot).copied()
    }

    /// Whether any slot is migrating or importing (SETSLOT).
    pub fn has_open_slots(&self) -> bool {
        !self.slots.migrating.is_empty() || !self.slots.importing.is_empty()
    }

    /// Whether `slot` belongs to this node or to the master it replicates.
    pub fn is_mine_or_my_masters(&self, slot: Slot) -> bool {
        self.slots.owner(slot) == Some(self.my_master())
    }

    /// The slots of this node's shard.
    pub fn shard_slots(&self) -> &crate::SlotSet {
        &self.nodes[self.my_master()].slots
    }

    /// The config epoch with which those slots are claimed.
    pub fn shard_epoch(&self) -> u64 {
        self.node_epoch(self.me)
    }

    /// The host and port for MOVED and ASK, as set by `cluster-preferred-endpoint-type`.
    pub fn endpoint<'a>(&self, node: &'a Node, asker: ClientTransport) -> (&'a str, u16) {
        let host = match self.config.preferred_endpoint {
            EndpointType::Ip => client_ip(node, asker),
            EndpointType::Hostname if node.hostname.is_empty() => "?",
            EndpointType::Hostname => &node.hostname,
            EndpointType::Unknown => "",
        };
        (host, node.client_port(asker.tls))
    }

    /// CLUSTER MYID.
    pub fn my_id(&self) -> NodeId {
        self.myself().id
    }

    /// CLUSTER MYSHARDID.
    pub fn my_shard_id(&self) -> NodeId {
        self.myself().shard_id
    }

    /// CLUSTER NODES.
    pub fn nodes_text(&self, asker: ClientTransport) -> String {
        let mut text = String::with_capacity(128 * self.nodes.len());
        for (index, _) in self.nodes.iter() {
            self.write_node(&mut text, index, asker);
            text.push('\n');
        }
        text
    }

    /// CLUSTER REPLICAS: one line for each replica of the master with this ID.
    ///
    /// # Errors
    /// The node is unknown or is not a master.
    pub fn replicas_of(&self, id: &str, asker: ClientTransport) -> Result<Vec<String>, crate::CommandError> {
        let index = self.find_by_text(id).ok_or_else(|| crate::CommandError::UnknownNode(id.into()))?;
        if self.nodes[index].is_replica() {
            return Err(crate::CommandError::NotAMaster);
        }
        let line = |replica: &NodeIndex| {
            let mut text = String::new();
            self.write_node(&mut text, *replica, asker);
            text
        };
        Ok(self.nodes[index].replicas.iter().map(line).collect())
    }

    fn write_node(&self, text: &mut String, index: NodeIndex, asker: ClientTransport) {
        let node = &self.nodes[index];
        let (ip, port) = (client_ip(node, asker), node.client_port(asker.tls));
        let _ = write!(text, "{} {ip}:{port}@{}", node.id, node.address.ports.bus);
        if !node.hostname.is_empty() {
            let _ = write!(text, ",{}", node.hostname);
        }
        self.write_node_tail(text, index, &node.slots);
    }

    /// The node with this ID, in upper or lower case as in Redis.
    pub(crate) fn find_by_text(&self, id: &str) -> Option<NodeIndex> {
        self.nodes.find(id.parse().ok()?)
    }

    /// CLUSTER LINKS. Links whose other end is not known yet are left out.
    pub fn links_view(&self) -> Vec<LinkView> {
        let view = |(id, link): (LinkId, &Link)| {
            Some(LinkView {
                direction: if link.inbound { "from" } else { "to" },
                node: self.nodes[self.links.node(id)?].id,
                create_time: self.links.created(id)?,
                events: match (link.connected, link.backlog) {
                    (false, _) => "w",
                    (true, 0) => "r",
                    (true, _) => "rw",
                },
                // The seats of a trunk share one buffer.
                send_buffer: if id.seat().is_none_or(|(_, core)| core == 0) { link.backlog } else { 0 },
            })
        };
        let mut links: Vec<_> = self.links.iter().collect();
        links.sort_unstable_by_key(|(id, _)| *id);
        for (id, trunk) in &self.links.trunks {
            links.extend(trunk.nodes().map(|(core, _)| (LinkId::of_seat(*id, core), &trunk.link)));
        }
        links.into_iter().filter_map(view).collect()
    }

    /// The links with sockets of their own, and on the first core the two lanes of each trunk.
    pub fn connection_count(&self) -> usize {
        let lanes = if self.outbox.core() == Some(0) { 2 * self.links.trunks.len() } else { 0 };
        lanes + self.links.iter().filter(|(_, link)| link.node.is_some()).count()
    }

    /// The bytes that wait to be sent on these.
    pub fn backlog(&self) -> usize {
        let trunks = self.links.trunks.values().map(|trunk| &trunk.link);
        self.links.iter().map(|(_, link)| link).chain(trunks).map(|link| link.backlog).sum()
    }

    /// How many sockets the bus needs in a process of so many `cores`, if they all know the same nodes.
    pub fn sockets_needed(&self, cores: usize) -> usize {
        2 * (cores * self.nodes.count(Count::Standard) + self.links.trunks.len())
    }

    /// CLUSTER INFO.
    pub fn info_text(&self) -> String {
        let mut text = String::with_capacity(1024);
        let (mut assigned, mut failed, mut suspected) = (0, 0, 0);
        for node in self.nodes() {
            assigned += node.slots.len();
            if node.is_failed() {
                failed += node.slots.len();
            } else if node.is_unreachable() {
                suspected += node.slots.len();
            }
        }
        debug_assert!(assigned <= SLOT_COUNT);
        let state = if self.is_ok() { "ok" } else { "fail" };
        let rows: [(&str, &dyn std::fmt::Display); 9] = [
            ("cluster_state", &state),
            ("cluster_slots_assigned", &assigned),
            ("cluster_slots_ok", &(assigned - failed - suspected)),
            ("cluster_slots_pfail", &suspected),
            ("cluster_slots_fail", &failed),
            ("cluster_known_nodes", &self.nodes.len()),
            ("cluster_size", &self.size()),
            ("cluster_current_epoch", &self.current_epoch),
            ("cluster_my_epoch", &self.node_epoch(self.me)),
        ];
        for (name, value) in rows {
            let _ = write!(text, "{name}:{value}\r\n");
        }
        for (direction, counts) in [("sent", &self.stats.sent), ("received", &self.stats.received)] {
            for (name, count) in TYPE_NAMES.iter().zip(counts).filter(|(_, count)| **count > 0) {
                let _ = write!(text, "cluster_stats_messages_{name}_{direction}:{count}\r\n");
            }
            let _ = write!(text, "cluster_stats_messages_{direction}:{}\r\n", counts.iter().sum::<u64>());
        }
        for (name, count) in [
            ("cluster_stats_bytes_sent", self.stats.bytes_sent),
            ("cluster_stats_bytes_received", self.stats.bytes_received),
            ("cluster_stats_pubsub_bytes_sent", self.stats.pubsub_bytes_sent),
            ("cluster_stats_pubsub_bytes_received", self.stats.pubsub_bytes_received),
            ("total_cluster_links_buffer_limit_exceeded", self.stats.buffer_limit_exceeded),
        ] {
            let _ = write!(text, "{name}:{count}\r\n");
        }
        self.write_sibling_info(&mut text);
        self.write_in_sync_info(&mut text);
        text
    }
}

/// The IP address to show to the client.
pub(crate) fn client_ip(node: &Node, asker: ClientTransport) -> &str {
    let announced = if asker.ipv6 { &node.client_ipv6 } else { &node.client_ipv4 };
    if announced.is_empty() { &node.address.ip } else { announced }
}
