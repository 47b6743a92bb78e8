//! Sending packets: the common header and the delivery to links and siblings.
//!
//! Packets are queued while an event is processed, and leave after the configuration they announce is saved (see
//! [`crate::Effect`]). A sibling gets the same bytes in memory instead of over a socket.

use bytes::Bytes;

use crate::effects::Effect;
use crate::links::LinkId;
use crate::node::NodeIndex;
use crate::siblings::SiblingMessage;
use crate::slot_set::SlotBits;
use crate::state::Cluster;
use crate::wire::{self, Body, Header, Packet, message_flag, own_flag};

/// The most bytes held for a link that is still being opened. More are dropped, as on a broken link.
const MAX_HELD_BYTES: usize = 1024 * 1024;

impl Cluster {
    /// The header of every packet this node sends. A replica announces the slots and the epoch of its master.
    fn header<'a>(&'a self, message_flags: u8, slots: &'a SlotBits) -> Header<'a> {
        let myself = self.myself();
        let master = &self.nodes[self.my_master()];
        let ports = self.config.announced_ports();
        let (port, second_port) =
            if self.config.tls_cluster { (ports.tls, ports.tcp) } else { (ports.tcp, ports.tls) };
        let is_paused = myself.is_master() && self.manual.paused && !self.manual.has_restarted;
        let paused = u8::from(is_paused) * message_flag::PAUSED;
        let hides_offset = u8::from(self.replication.hides_offset) * message_flag::HIDES_OFFSET;
        let unranked_data = u8::from(myself.has_unranked_data) * message_flag::UNRANKED_DATA;
        let open_offers = u8::from(myself.has_open_offers) * message_flag::OPEN_OFFERS;
        Header {
            port,
            current_epoch: self.current_epoch,
            config_epoch: master.config_epoch,
            offset: self.replication.offset as u64,
            sender: myself.id,
            slots,
            master: myself.master.map(|master| self.nodes[master].id),
            ip: self.config.announce_ip.as_deref().unwrap_or(""),
            second_port,
            bus_port: ports.bus,
            flags: myself.flags,
            state_fail: !self.is_ok(),
            message_flags: message_flags
                | paused
                | hides_offset
                | unranked_data
                | open_offers
                | self.stored_flag(),
            process: self.process,
            plan: self.announced_plan(),
            // A node that stands for Redis in the simulator has doubts all the same, so it must not hide them.
            own_flags: if self.config.standard_elections {
                self.own_flags() & own_flag::DOUBTS
            } else {
                self.own_flags()
            },
            revision: if self.outbox.core().is_some() {
                wire::revision::CALLS
            } else {
                wire::revision::PROOFS
            },
        }
    }

    pub(crate) fn own_flags(&self) -> u8 {
        let is_unready = self.myself().is_replica() && !self.can_take_over();
        own_flag::RINGMASTER
            | own_flag::KEEPS_SETS
            | (u8::from(is_unready) * own_flag::UNREADY)
            | (u8::from(self.stands_in(self.myself())) * own_flag::STANDS_IN)
            | (u8::from(self.election.has_ballots() && self.myself().is_replica()) * own_flag::STANDS)
            | (u8::from(self.has_doubts()) * own_flag::DOUBTS)
    }

    /// Encodes a packet with the full header.
    pub(crate) fn packet(&self, message_flags: u8, body: Body) -> Bytes {
        self.packet_with(message_flags, body, |_| {})
    }

    /// The same, after a `change` to the header.
    pub(crate) fn packet_with(
        &self,
        message_flags: u8,
        body: Body,
        change: impl FnOnce(&mut Header),
    ) -> Bytes {
        let slots = match self.myself().master {
            Some(master) => self.nodes[master].slots.bits(),
            None => self.claims_of(self.me),
        };
        let mut header = self.header(message_flags, &slots);
        change(&mut header);
        wire::encode(&Packet::Full(header, body)).into()
    }

    /// Sends a packet to a node over this node's link to it or, for a sibling, in memory. If there is no such link,
    /// the link opened by the other node is used: a node that has just joined may need a vote before this node's link
    /// is open. Without any link the packet is dropped. (Published messages do not use this function. They are lost
    /// when this node's link is closed.)
    pub(crate) fn send_to(&mut self, node: NodeIndex, bytes: Bytes) {
        if self.nodes[node].sibling {
            self.count_sent(&bytes);
            let to = self.nodes[node].id;
            self.queued_sends.push(Effect::Sibling { to, message: SiblingMessage::Packet(bytes.into()) });
        } else if let Some(link) = self.nodes[node].link.or(self.nodes[node].inbound) {
            self.send_on(link, bytes);
        }
    }

    /// Sends a packet on a link. If the link is not open yet, the packet is held until it is.
    pub(crate) fn send_on(&mut self, id: LinkId, bytes: Bytes) {
        if id.seat().is_some() {
            self.count_sent(&bytes);
            return self.send_on_seat(id, bytes);
        }
        let Some(link) = self.links.get_mut(id) else { return };
        if !link.connected {
            if link.held_bytes + bytes.len() > MAX_HELD_BYTES {
                return;
            }
            link.held_bytes += bytes.len();
            link.held.push(bytes.clone());
        } else {
            self.send_through_guard(id, bytes.clone());
        }
        self.count_sent(&bytes);
    }

    pub(crate) fn count_sent(&mut self, bytes: &Bytes) {
        let kind = u16::from_be_bytes([bytes[12], bytes[13]]) & !wire::LIGHT;
        self.stats.count_sent(kind, bytes.len());
    }

    /// All other nodes except those still in a handshake.
    pub(crate) fn others(&self) -> Vec<NodeIndex> {
        self.nodes.iter().filter(|(i, n)| *i != self.me && !n.in_handshake()).map(|(i, _)| i).collect()
    }

    /// Sends the same packet to all other nodes.
    pub(crate) fn broadcast(&mut self, bytes: &Bytes) {
        for node in self.others() {
            self.send_to(node, bytes.clone());
        }
    }

    /// Tells all nodes that `node` has failed.
    pub(crate) fn send_fail(&mut self, node: NodeIndex) {
        let bytes = self.packet(0, Body::Fail(self.nodes[node].id));
        self.broadcast(&bytes);
    }

    /// Sends `to` an UPDATE with the slots of `about`. Slots that `about` stopped claiming are left out.
    pub(crate) fn send_update(&mut self, to: NodeIndex, about: NodeIndex) {
        let node = &self.nodes[about];
        let slots = self.claims_of(about);
        let bytes = self.packet(0, Body::Update { epoch: node.config_epoch, id: node.id, slots: &slots });
        self.send_to(to, bytes);
    }
}
