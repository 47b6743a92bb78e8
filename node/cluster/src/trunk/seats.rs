//! A core's links on the trunks of its process.
//!
//! A trunk has a *seat* for each core of the other process. A node that takes its seat has a link, which is used like any
//! other but has no socket, buffer or guard. To close it only frees the seat.
//!
//! A handshake uses the standard bus. So do two processes of one core each, for which that takes fewer connections.

use std::mem;

use super::{Ends, Heartbeat, Miss, Notice, Target, TrunkId};
use crate::access::Restriction;
use crate::links::{Link, LinkId};
use crate::node::{Node, NodeIndex};
use crate::state::Cluster;
use crate::wire::{Header, HeartbeatKind, revision};

/// How a peer is dialed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Transport {
    /// The switch finds out, once for all cores.
    Unknown,
    Standard,
    Trunk,
}

/// A trunk as a core sees it.
#[derive(Debug)]
pub(crate) struct Trunk {
    /// What its links have in common.
    pub(crate) link: Link,
    pub(super) ends: Ends,
    seats: Vec<Seat>,
    taken: usize,
    pub(super) heartbeat: Heartbeat,
    /// Whether the heartbeat may vouch for some node.
    pub(super) vouches: bool,
}

#[derive(Debug, Clone, Copy, Default)]
struct Seat {
    node: Option<NodeIndex>,
    since: u64,
    /// A packet has come while the bus was closed to its sender, which cannot know that.
    is_owed_answer: bool,
}

impl Trunk {
    pub(crate) fn node(&self, core: u16) -> Option<NodeIndex> {
        self.seats[usize::from(core)].node
    }

    pub(crate) fn taken_since(&self, core: u16) -> u64 {
        self.seats[usize::from(core)].since
    }

    pub(crate) fn seat(&mut self, core: u16, node: Option<NodeIndex>, now: u64) {
        let seat = &mut self.seats[usize::from(core)];
        self.taken = self.taken + usize::from(node.is_some()) - usize::from(seat.node.is_some());
        (seat.node, seat.since) = (node, now);
    }

    /// The seats that are taken.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = (u16, NodeIndex)> {
        self.seats.iter().zip(0..).filter_map(|(seat, core)| Some((core, seat.node?)))
    }

    /// Whether this core sends its own packets on it.
    pub(super) fn is_in_use(&self) -> bool {
        !self.link.inbound && self.taken > 0
    }
}

impl Node {
    /// Whether the link to it is a seat.
    pub(crate) fn is_seated(&self) -> bool {
        self.link.is_some_and(|link| link.seat().is_some())
    }

    /// Whether it needs a link, or has one that a seat should replace.
    pub(crate) fn is_unlinked(&self) -> bool {
        self.link.is_none()
            || self.in_handshake()
            || (self.transport == Transport::Trunk && !self.is_seated())
    }
}

impl Cluster {
    /// Lets this node use the trunks of a [`super::Switch`], for which it is `core`. Call it before the first tick.
    pub fn use_trunks(&mut self, core: u16) {
        self.outbox.begin(core, self.my_id());
    }

    /// Gives up an accepted link that has begun with the knock, for the switch to take over. False if the link stays,
    /// and must get the knock as its first data.
    pub fn release_link(&mut self, id: LinkId) -> bool {
        let is_welcome = self.links.get(id).is_some_and(|link| self.admits_trunk(link));
        is_welcome && self.outbox.core().is_some() && self.links.remove(id).is_some()
    }

    /// The switch checks only secrets. Passwords and invitations are for handshakes.
    fn admits_trunk(&self, link: &Link) -> bool {
        self.restriction() == Restriction::Secret || !self.access.terms(link).needs_proof
    }

    /// How to dial the sender of `header`.
    pub(crate) fn transport_for(&self, header: &Header) -> Transport {
        let is_shared = self.outbox.core().is_some() && (self.siblings.any() || header.process.is_some());
        if is_shared && header.revision >= revision::TRUNKS { Transport::Trunk } else { Transport::Standard }
    }

    /// Whether the switch dials `node` for this core.
    pub(crate) fn is_dialed_by_switch(&self, node: &Node) -> bool {
        let has_company = self.outbox.core().is_some() && self.siblings.any();
        !node.in_handshake()
            && (node.transport == Transport::Trunk || (node.transport == Transport::Unknown && has_company))
    }

    /// Handles notices of the switch as one event, so that they share a save and their answers.
    pub fn handle_notices<'a>(&mut self, notices: impl IntoIterator<Item = &'a Notice>, now: u64) {
        self.set_clock(now);
        for notice in notices {
            match notice {
                Notice::Opened(id, ends) => self.trunk_opened(*id, ends, now),
                Notice::Closed(id) => self.trunk_closed(*id, now),
                Notice::Packet { link, first, bytes } => self.trunk_packet(*link, *first, bytes, now),
                Notice::Heartbeat(id, heartbeat) => self.heartbeat_of_process(*id, heartbeat),
                Notice::Missed(targets, miss) => targets.iter().for_each(|to| self.missed(to, *miss, now)),
                Notice::Refused(ip, refusal) => self.note_refusal(ip, *refusal, now),
                Notice::Overflow => self.stats.buffer_limit_exceeded += 1,
            }
        }
        self.finish_shared_event(now);
    }

    fn trunk_opened(&mut self, id: TrunkId, ends: &Ends, now: u64) {
        let link = Link { inbound: ends.is_inbound, ..Link::inbound(&ends.peer_ip, &ends.local_ip, now) };
        let (seats, heartbeat) = (vec![Seat::default(); ends.members.len()], Heartbeat::default());
        self.links
            .trunks
            .insert(id, Trunk { link, ends: ends.clone(), seats, taken: 0, heartbeat, vouches: false });
        self.fill_seats(now);
    }

    fn trunk_closed(&mut self, id: TrunkId, now: u64) {
        let Some(trunk) = self.links.trunks.get(&id) else { return };
        let inbound = trunk.link.inbound;
        for (core, node) in Vec::from_iter(trunk.nodes()) {
            self.close_link(LinkId::of_seat(id, core));
            self.connection_lost(node, inbound, now);
        }
        self.links.trunks.remove(&id);
    }

    fn trunk_packet(&mut self, link: LinkId, first: u16, bytes: &[u8], now: u64) {
        let (Some((id, core)), Some(shared)) = (link.seat(), self.links.get(link)) else { return };
        if !self.admits_trunk(shared) {
            self.links.trunks.entry(id).and_modify(|t| t.seats[usize::from(core)].is_owed_answer = true);
        } else if shared.inbound || self.links.node(link).is_some() {
            self.stats.bytes_received += bytes.len() as u64;
            let known = self.nodes.len();
            self.handle_packet(link, bytes, now);
            // The siblings that have got the same packet leave this to one of them.
            if self.nodes.len() > known && self.outbox.core() == Some(first) {
                self.outbox.introduce_soon();
            }
        }
    }

    fn missed(&mut self, target: &Target, miss: Miss, now: u64) {
        let Some(node) = self.nodes.find(target.id) else { return };
        let row = &self.nodes[node];
        let is_there = row.address.ip == target.ip && row.address.ports.bus == target.port;
        if !is_there || node == self.me || row.sibling || row.is_seated() {
            return;
        }
        let has_link = row.link.is_some();
        if miss == Miss::Standard {
            self.nodes[node].transport = Transport::Standard;
        }
        match miss {
            _ if has_link => {}
            Miss::Standard => self.open_link(node, now),
            Miss::Refused => self.connection_refused(node, now),
            Miss::Replaced => {
                let label = self.nodes[node].label();
                self.log_routine(format!("Another node has taken the address of node {label}"));
                self.lose_address(node, now);
            }
            Miss::Guarded => {
                self.nodes[node].is_behind_guard = true;
                if self.outbox.core() == Some(0) {
                    self.warn_of_rejection(&target.ip, now);
                }
            }
        }
    }

    /// Gives the free seats to the nodes that need them.
    pub(crate) fn fill_seats(&mut self, now: u64) {
        let mut free = Vec::new();
        for (id, trunk) in &self.links.trunks {
            if trunk.taken < trunk.seats.len() && self.admits_trunk(&trunk.link) {
                let members =
                    trunk.ends.members.iter().zip(0..).filter(|(_, core)| trunk.node(*core).is_none());
                free.extend(
                    members.filter_map(|(member, core)| Some((*id, core, self.nodes.find(*member)?))),
                );
            }
        }
        // Of two trunks with the same node, the older one is probably dead.
        for (id, core, node) in free.into_iter().rev() {
            let (row, link) = (&self.nodes[node], LinkId::of_seat(id, core));
            let trunk = self.links.trunks.get_mut(&id).expect("only a notice removes a trunk");
            if node == self.me || row.sibling || row.in_handshake() {
                continue;
            }
            if !trunk.link.inbound {
                let ip = trunk.link.peer_ip.clone();
                self.offer_seat(link, ip, node, now);
            } else if mem::take(&mut trunk.seats[usize::from(core)].is_owed_answer) {
                self.associate_inbound(link, node);
                self.send_heartbeat_on(link, HeartbeatKind::Pong, now);
            } else if row.inbound.is_none() {
                self.associate_inbound(link, node);
            }
        }
    }

    fn offer_seat(&mut self, link: LinkId, ip: String, node: NodeIndex, now: u64) {
        let row = &self.nodes[node];
        if row.is_seated() && (row.link > Some(link) || row.ping_sent == 0) {
            return;
        }
        if row.address.ip != ip {
            if !self.is_lost(node, now) {
                return;
            }
            // It has moved with a sibling. Its answer has its ports.
            self.nodes[node].address.ip = ip;
            self.address_changed(node);
        }
        if let Some(old) = self.nodes[node].link {
            self.close_link(old);
        }
        self.links.set_node(link, Some(node), now);
        let row = &mut self.nodes[node];
        (row.link, row.transport, row.is_wanted) = (Some(link), Transport::Trunk, false);
        self.reset_refusals(node);
        self.greet(link, now);
    }

    /// Takes the ports of `node` from its answer on a trunk, which shows only that it is on that host. Returns whether
    /// they were right.
    pub(crate) fn confirm_ports(&mut self, node: NodeIndex, header: &Header) -> bool {
        let before = self.nodes[node].address.ports;
        self.set_ports(node, header);
        let were_right = self.nodes[node].address.ports == before;
        if !were_right {
            self.address_changed(node);
        }
        were_right
    }
}
