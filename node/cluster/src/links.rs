//! Cluster bus connections, as the state machine sees them.
//!
//! Two nodes have two connections: each opens one to the other, sends its pings on it and receives the pongs on it.
//! Link IDs are never reused, so an event for a link that has been closed meanwhile is recognised and ignored.
//!
//! A link may also be a seat on a trunk (`trunk::seats`).

use std::collections::{BTreeMap, HashMap};

use base::NodeId;
use bytes::Bytes;
use foldhash::fast::FixedState;

use crate::access::Guard;
use crate::node::NodeIndex;
use crate::trunk::{Trunk, TrunkId};

/// The ID of a link. The driver maps it to a socket.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct LinkId(pub u64);

impl LinkId {
    const SEAT: u64 = 1 << 63;

    pub(crate) fn of_seat(trunk: TrunkId, core: u16) -> LinkId {
        LinkId(LinkId::SEAT | trunk.0 << 16 | u64::from(core))
    }

    /// The trunk and the core at its other end, if this is a seat.
    pub fn seat(self) -> Option<(TrunkId, u16)> {
        (self.0 & LinkId::SEAT != 0).then_some((TrunkId((self.0 & !LinkId::SEAT) >> 16), self.0 as u16))
    }
}

/// Why a link could not be opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConnectFailure {
    /// The host refused the connection, because no process listens on the port (ECONNREFUSED).
    Refused,
    /// Any other error: no route, no answer, no file descriptor left.
    Unreachable,
}

/// A connection.
#[derive(Debug, Default)]
pub(crate) struct Link {
    /// The node at the other end. An accepted link learns it from the first packet. For a seat, ask [`Links::node`].
    pub(crate) node: Option<NodeIndex>,
    /// Whether the other end opened it.
    pub(crate) inbound: bool,
    /// Whether this node opened it to a node that was introduced (see `access`).
    pub(crate) is_introduced: bool,
    /// Whether the connection exists.
    pub(crate) is_established: bool,
    pub(crate) guard: Guard,
    /// Whether it can carry packets yet.
    pub(crate) connected: bool,
    /// When it was created.
    pub(crate) created: u64,
    /// IP address of the other end.
    pub(crate) peer_ip: String,
    /// IP address of this end, empty when not known.
    pub(crate) local_ip: String,
    /// Received bytes that are not a complete packet yet.
    pub(crate) input: Vec<u8>,
    /// Bytes the driver has not sent yet, as last reported.
    pub(crate) backlog: usize,
    /// Packets to send when the link is open.
    pub(crate) held: Vec<Bytes>,
    /// The total length of `held`.
    pub(crate) held_bytes: usize,
}

impl Link {
    /// Creates a link that this node is about to open to `node`.
    pub(crate) fn outbound(node: NodeIndex, peer_ip: String, now: u64) -> Link {
        Link { node: Some(node), inbound: false, connected: false, created: now, peer_ip, ..Link::default() }
    }

    /// Creates a link that the other end opened.
    pub(crate) fn inbound(peer_ip: &str, local_ip: &str, now: u64) -> Link {
        let (peer_ip, local_ip) = (peer_ip.into(), local_ip.into());
        Link {
            inbound: true,
            is_established: true,
            connected: true,
            created: now,
            peer_ip,
            local_ip,
            ..Link::default()
        }
    }
}

/// All links of this node.
#[derive(Debug, Default)]
pub(crate) struct Links {
    table: HashMap<LinkId, Box<Link>, FixedState>,
    /// The links that call a node by its host name (see `addresses`). They belong to no node.
    calls: BTreeMap<LinkId, NodeId>,
    next: u64,
    pub(crate) trunks: BTreeMap<TrunkId, Trunk>,
}

impl Links {
    pub(crate) fn add(&mut self, link: Link) -> LinkId {
        self.next += 1;
        let id = LinkId(self.next);
        self.table.insert(id, Box::new(link));
        id
    }

    pub(crate) fn add_call(&mut self, called: NodeId, now: u64) -> LinkId {
        let id = self.add(Link { created: now, ..Link::default() });
        self.calls.insert(id, called);
        id
    }

    /// The node that this link calls.
    pub(crate) fn called(&self, id: LinkId) -> Option<NodeId> {
        self.calls.get(&id).copied()
    }

    pub(crate) fn calls(&self) -> impl Iterator<Item = (LinkId, NodeId)> {
        self.calls.iter().map(|(id, called)| (*id, *called))
    }

    pub(crate) fn get(&self, id: LinkId) -> Option<&Link> {
        match id.seat() {
            Some((trunk, _)) => Some(&self.trunks.get(&trunk)?.link),
            None => self.table.get(&id).map(Box::as_ref),
        }
    }

    /// The node at the other end.
    pub(crate) fn node(&self, id: LinkId) -> Option<NodeIndex> {
        match id.seat() {
            Some((trunk, core)) => self.trunks.get(&trunk)?.node(core),
            None => self.table.get(&id)?.node,
        }
    }

    pub(crate) fn set_node(&mut self, id: LinkId, node: Option<NodeIndex>, now: u64) {
        match id.seat() {
            Some((trunk, core)) => _ = self.trunks.entry(trunk).and_modify(|t| t.seat(core, node, now)),
            None => _ = self.table.entry(id).and_modify(|link| link.node = node),
        }
    }

    pub(crate) fn created(&self, id: LinkId) -> Option<u64> {
        match id.seat() {
            Some((trunk, core)) => Some(self.trunks.get(&trunk)?.taken_since(core)),
            None => Some(self.table.get(&id)?.created),
        }
    }

    /// Only a link with a connection of its own can be changed.
    pub(crate) fn get_mut(&mut self, id: LinkId) -> Option<&mut Link> {
        self.table.get_mut(&id).map(Box::as_mut)
    }

    pub(crate) fn remove(&mut self, id: LinkId) -> Option<Link> {
        if id.seat().is_some() {
            let link = Link { node: self.node(id), inbound: self.get(id)?.inbound, ..Link::default() };
            self.set_node(id, None, 0);
            return Some(link);
        }
        self.calls.remove(&id);
        self.table.remove(&id).map(|link| *link)
    }

    pub(crate) fn len(&self) -> usize {
        self.table.len()
    }

    /// Those with a connection of their own, in no particular order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (LinkId, &Link)> {
        self.table.iter().map(|(id, link)| (*id, &**link))
    }
}
