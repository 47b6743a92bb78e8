//! CLUSTER SLOTS and CLUSTER SHARDS: the replies from which clients learn the slot map.

use std::collections::BTreeMap;

use base::{NodeId, Slot};

use crate::config::EndpointType;
use crate::node::{Node, NodeIndex};
use crate::queries::{ClientTransport, client_ip};
use crate::slot_set::SlotSet;
use crate::state::Cluster;

/// A shard as CLUSTER SLOTS shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShardSlots {
    /// Its slots.
    pub slots: SlotSet,
    /// The master, then its available replicas.
    pub nodes: Vec<SlotNode>,
}

/// A node as CLUSTER SLOTS shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SlotNode {
    /// Preferred endpoint; `None` (null) tells clients to keep the address they know.
    pub endpoint: Option<String>,
    /// Client port.
    pub port: u16,
    /// Node ID.
    pub id: NodeId,
    /// Other addresses, as name and value.
    pub metadata: Vec<(&'static str, String)>,
}

/// A shard in CLUSTER SHARDS.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shard {
    /// Shard ID.
    pub id: NodeId,
    /// Slot ranges as `(first, last)`, inclusive, in order.
    pub slots: Vec<(Slot, Slot)>,
    /// The nodes, master first.
    pub nodes: Vec<ShardNode>,
}

/// A node as CLUSTER SHARDS shows it; fields are in the order of the reply.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShardNode {
    /// `id`.
    pub id: NodeId,
    /// `port`, omitted when `None`.
    pub port: Option<u16>,
    /// `tls-port`, omitted when `None`.
    pub tls_port: Option<u16>,
    /// `ip`.
    pub ip: String,
    /// `endpoint`.
    pub endpoint: String,
    /// `hostname`, omitted when `None`.
    pub hostname: Option<String>,
    /// `availability-zone`, omitted when `None`.
    pub zone: Option<String>,
    /// `role`: `master` or `replica`.
    pub role: &'static str,
    /// `replication-offset`.
    pub replication_offset: i64,
    /// `health`: `online`, `loading` or `fail`.
    pub health: &'static str,
}

impl Cluster {
    /// CLUSTER SLOTS: the shards that have slots.
    pub fn slots_view(&self, asker: ClientTransport) -> Vec<ShardSlots> {
        let masters = self.nodes.iter().filter(|(_, node)| !node.slots.is_empty());
        let shards = masters.map(|(master, node)| {
            let replicas = node.replicas.iter().filter(|r| self.is_replica_available(**r));
            let nodes =
                std::iter::once(&master).chain(replicas).map(|n| self.slot_node(&self.nodes[*n], asker));
            ShardSlots { slots: node.slots.clone(), nodes: nodes.collect() }
        });
        shards.collect()
    }

    fn slot_node(&self, node: &Node, asker: ClientTransport) -> SlotNode {
        let preferred = self.config.preferred_endpoint;
        let (endpoint, port) = self.endpoint(node, asker);
        let mut metadata = Vec::new();
        if preferred != EndpointType::Ip {
            metadata.push(("ip", client_ip(node, asker).to_string()));
        }
        if preferred != EndpointType::Hostname && !node.hostname.is_empty() {
            metadata.push(("hostname", node.hostname.clone()));
        }
        if !node.zone.is_empty() {
            metadata.push(("availability-zone", node.zone.clone()));
        }
        let endpoint = (preferred != EndpointType::Unknown).then(|| endpoint.to_string());
        SlotNode { endpoint, port, id: node.id, metadata }
    }

    /// Clients see a replica only if it has data and is not flagged FAIL.
    fn is_replica_available(&self, replica: NodeIndex) -> bool {
        !self.nodes[replica].is_failed() && self.offset_of(replica) != 0
    }

    /// The last known replication offset of a node.
    pub(crate) fn offset_of(&self, index: NodeIndex) -> i64 {
        if index == self.me { self.replication.offset } else { self.last_offset(&self.nodes[index]) }
    }

    /// CLUSTER SHARDS, ordered by shard ID.
    pub fn shards_view(&self, asker: ClientTransport) -> Vec<Shard> {
        let mut shards: BTreeMap<NodeId, Vec<NodeIndex>> = BTreeMap::new();
        for (index, node) in self.nodes.iter().filter(|(_, node)| !node.in_handshake()) {
            shards.entry(node.shard_id).or_default().push(index);
        }
        let view = |(id, mut members): (NodeId, Vec<NodeIndex>)| {
            members.sort_by_key(|m| (self.nodes[*m].is_replica(), self.nodes[*m].id));
            let slots = members.iter().flat_map(|m| self.nodes[*m].slots.ranges()).collect();
            Shard { id, slots, nodes: members.into_iter().map(|m| self.shard_node(m, asker)).collect() }
        };
        shards.into_iter().map(view).collect()
    }

    fn shard_node(&self, index: NodeIndex, asker: ClientTransport) -> ShardNode {
        let node = &self.nodes[index];
        let offset = self.offset_of(index);
        let ports = node.address.ports;
        ShardNode {
            id: node.id,
            port: (ports.tcp != 0).then(|| node.client_port(false)),
            tls_port: (ports.tls != 0).then(|| node.client_port(true)),
            ip: client_ip(node, asker).into(),
            endpoint: self.endpoint(node, asker).0.into(),
            hostname: (!node.hostname.is_empty()).then(|| node.hostname.clone()),
            zone: (!node.zone.is_empty()).then(|| node.zone.clone()),
            role: if node.is_replica() { "replica" } else { "master" },
            replication_offset: offset,
            health: match (node.is_failed(), node.is_replica() && offset == 0) {
                (true, _) => "fail",
                (false, true) => "loading",
                (false, false) => "online",
            },
        }
    }
}
