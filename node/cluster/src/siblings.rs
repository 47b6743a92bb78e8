//! The other cores of this process. Each is a full cluster node, but this node exchanges messages with it in memory.
//!
//! With N nodes in a process, separate links would mean N times the links and pings to every peer, and gossip between
//! the cores over loopback. Instead, siblings exchange these messages:
//!
//! - Bus packets for each other (votes, news), without a socket.
//! - *Relays*: when a packet on the standard bus changes one sibling's view of the cluster, it is forwarded to all siblings, so
//!   that the whole process learns of a topology change at once.
//! - *Heard*: the peers whose pongs arrived recently, so that the other siblings need not ping them.
//! - Signs of life (`sibling_watch`), and the processes that could take over from the sender (`leaving`).
//! - A heartbeat with gossip. It is sent at once when the sender itself has changed, and at the next tick when the
//!   sender has learned something about other nodes (joining a thousand nodes causes a thousand such changes). Once a
//!   second it also goes to one sibling in turn, for anything the other messages left out.
//!
//! All siblings fail together. A process with half of the votes cannot be replaced when it dies, and a replica in the
//! same process as its master gives no protection. Both cases are reported in the log and in CLUSTER INFO.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use base::NodeId;
use bytes::Bytes;

use crate::effects::{Effect, Save};
use crate::leaving::Successors;
use crate::node::{Address, Flags, Node, NodeIndex};
use crate::receive::Source;
use crate::sibling_watch::SiblingWatch;
use crate::slot_set::SlotSet;
use crate::state::Cluster;
use crate::wire::{self, Body, Header, HeartbeatKind, Packet};

/// A message between siblings. It is plain data and may be sent to other threads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SiblingMessage {
    /// A bus packet from the sibling itself.
    Packet(Vec<u8>),
    /// A bus packet that the sibling received from a peer and that changed its view of the cluster.
    Relayed(Vec<u8>),
    /// Peers whose pongs the sibling received, with the times (ms since 1970).
    Heard(Vec<(NodeId, u64)>),
    /// The IP address that the sibling has learned for itself.
    Address(String),
    /// A sign of life.
    Alive,
    /// A sign of life that asks for signs of life between all siblings.
    RollCall,
    /// Asks for a heartbeat, which has the receiver's claims.
    Ping,
    /// The processes that have a replica of the sibling, and whether that replica could take over (`leaving`).
    Successors(Successors),
    /// The sibling, which does not know the receiver, has become a replica of this master.
    Follows(NodeId),
}

/// What this node knows about its siblings.
#[derive(Debug, Default)]
pub(crate) struct Siblings {
    /// The IDs of all siblings with their core numbers, whether or not they are in this cluster.
    ids: BTreeMap<NodeId, u16>,
    /// Pongs received since the last tick.
    pub(crate) heard: Vec<(NodeId, u64)>,
    pub(crate) watch: SiblingWatch,
    /// The siblings that follow a master which this node does not know yet, with that master.
    pub(crate) unknown_masters: BTreeMap<NodeId, NodeId>,
    /// Packets to forward to the siblings at the end of the event.
    pub(crate) relays: Vec<Bytes>,
    /// The state of this node last sent to the siblings.
    last_announced: Option<AnnouncedState>,
    /// Whether a heartbeat with news about other nodes is due at the next tick.
    pub(crate) has_pending_news: bool,
    /// The last warnings: this process has half of the votes; this replica is in its master's process.
    warned: (bool, bool),
    /// See [`Cluster::is_process_of_replicas`].
    pub(crate) are_replicas: bool,
    /// What each master of this process has last told its siblings, this node included.
    pub(crate) successors: BTreeMap<NodeId, Successors>,
    /// How many siblings this node has told.
    pub(crate) told_of_successors: usize,
}

/// The state of a node that its siblings must learn at once.
#[derive(Debug, PartialEq, Eq)]
struct AnnouncedState {
    epoch: u64,
    slots: SlotSet,
    flags: Flags,
    master: Option<NodeIndex>,
    address: Address,
}

impl Siblings {
    /// The number of cores of this process.
    pub(crate) fn cores(&self) -> usize {
        self.ids.len() + 1
    }

    pub(crate) fn any(&self) -> bool {
        !self.ids.is_empty()
    }
}

impl Cluster {
    /// Sets the node IDs of the cores of this process, in order. Called again when a core gets a new ID (RESET HARD).
    pub fn set_siblings(&mut self, ids: impl IntoIterator<Item = NodeId>, now: u64) {
        let cores = ids.into_iter().zip(0..);
        let ids = cores.filter(|(id, _)| *id != self.my_id()).collect();
        let before = std::mem::replace(&mut self.siblings.ids, ids);
        let has_new_id = before != self.siblings.ids;
        for node in self.nodes.indexes() {
            let id = self.nodes[node].id;
            let is_sibling = self.siblings.ids.contains_key(&id);
            if has_new_id && is_sibling && before.contains_key(&id) {
                continue; // Another MEET would bring it back if it has been reset too.
            }
            if self.nodes[node].sibling && !is_sibling {
                self.lose_address(node, now); // It would count as a peer, and open the bus.
            }
            (self.nodes[node].sibling, self.nodes[node].core) = (false, None);
            self.recognise_sibling(node, now);
        }
        self.finish(now);
    }

    /// Marks a node as a sibling if it is one. From then on messages to it go through memory.
    pub(crate) fn recognise_sibling(&mut self, node: NodeIndex, now: u64) {
        let Some(core) = self.siblings.ids.get(&self.nodes[node].id).copied() else { return };
        for link in [self.nodes[node].link, self.nodes[node].inbound].into_iter().flatten() {
            self.close_link(link);
        }
        let row = &mut self.nodes[node];
        (row.sibling, row.core) = (true, Some(core));
        row.ping_sent = 0;
        (row.pong_received, row.data_received) = (now, now);
        row.flags.set(Flags::EXTENSIONS.with(Flags::LIGHT_HEADER), true);
        self.send_heartbeat(node, HeartbeatKind::Meet, now);
    }

    /// The siblings that are in this cluster, ordered by ID.
    pub(crate) fn present_siblings(&self) -> Vec<NodeIndex> {
        self.each_sibling().collect()
    }

    pub(crate) fn each_sibling(&self) -> impl Iterator<Item = NodeIndex> {
        self.siblings.ids.keys().filter_map(|id| self.nodes.find(*id))
    }

    /// Whether all siblings are in this cluster.
    pub(crate) fn knows_all_siblings(&self) -> bool {
        self.present_siblings().len() == self.siblings.ids.len()
    }

    /// Handles a message from a sibling.
    pub fn handle_sibling(&mut self, from: NodeId, message: SiblingMessage, now: u64) {
        if let Some(sender) = self.nodes.find(from) {
            self.nodes[sender].data_received = now;
        }
        match message {
            SiblingMessage::Packet(bytes) => self.sibling_packet(from, &bytes, now),
            SiblingMessage::Relayed(bytes) => {
                if let Ok(packet @ Packet::Full(..)) = wire::decode(&bytes) {
                    self.process(Source::Relay, packet, now);
                }
            }
            SiblingMessage::Alive => {}
            SiblingMessage::Successors(successors) => drop(self.siblings.successors.insert(from, successors)),
            SiblingMessage::Follows(master) => self.meet_sibling_through(from, master, now),
            SiblingMessage::RollCall => self.join_roll_call(now),
            SiblingMessage::Ping => self.send_same_pong(Vec::from_iter(self.nodes.find(from)), now),
            SiblingMessage::Address(ip) => self.core_learned_ip(from, &ip),
            SiblingMessage::Heard(pongs) => {
                for (id, at) in pongs {
                    self.heard_by_sibling(id, at, now);
                }
            }
        }
        self.finish_shared_event(now);
    }

    fn sibling_packet(&mut self, from: NodeId, bytes: &[u8], now: u64) {
        let packet = wire::decode(bytes).expect("siblings run the same code");
        if let Packet::Full(header, Body::Heartbeat(beat)) = &packet
            && beat.kind == HeartbeatKind::Meet
        {
            self.met_by_sibling(from, header, now);
        }
        if self.nodes.find(from).is_some_and(|node| self.nodes[node].sibling) {
            self.process(Source::Sibling, packet, now);
        }
    }

    /// Tells the siblings that are not known as nodes of this cluster about the new `master`. They may have joined too,
    /// and the ingress needs them before gossip brings them.
    pub(crate) fn tell_absent_siblings(&mut self, master: NodeId) {
        let absent = self.siblings.ids.keys().filter(|id| self.nodes.find(**id).is_none());
        self.queued_sends
            .extend(absent.map(|to| Effect::Sibling { to: *to, message: SiblingMessage::Follows(master) }));
    }

    /// Meets a sibling if its `master` is in this cluster. Its answer has its role and its ports.
    fn meet_sibling_through(&mut self, sibling: NodeId, master: NodeId, now: u64) {
        let is_elsewhere = self.nodes.find(master).is_some_and(|master| !self.is_in_process(master));
        if is_elsewhere {
            self.meet_sibling(sibling, now);
        }
    }

    /// Whether no sibling with a lower number is in this cluster and reachable.
    pub(crate) fn is_first_running_core(&self) -> bool {
        let lower = self.siblings.ids.iter().filter(|(_, core)| Some(**core) < self.outbox.core());
        lower.filter_map(|(id, _)| self.find_node(*id)).all(Node::is_unreachable)
    }

    /// Whether this core has to meet the seeds. One does that for all, so a core that knows no node joins the first.
    pub(crate) fn claim_seeds(&mut self, now: u64) -> bool {
        let first = self.siblings.ids.iter().find(|(_, core)| **core == 0);
        if let Some((first, _)) = first.filter(|_| self.nodes.len() == 1) {
            self.meet_sibling(*first, now);
            self.finish(now);
        }
        self.is_first_running_core()
    }

    fn meet_sibling(&mut self, sibling: NodeId, now: u64) {
        if self.nodes.find(sibling).is_none() {
            let mut node = Node::new(sibling, self.random.node_id(), Flags(0), now);
            node.address.ip = self.myself().address.ip.clone();
            self.nodes.insert(node).into_iter().for_each(|node| self.recognise_sibling(node, now));
        }
    }

    /// Handles a MEET from a sibling. No handshake is needed.
    fn met_by_sibling(&mut self, from: NodeId, header: &Header, now: u64) {
        if self.nodes.find(from).is_none() {
            let mut node = Node::new(from, self.random.node_id(), Flags(header.flags.0 & 3), now);
            (node.sibling, node.core) = (true, self.siblings.ids.get(&from).copied());
            (node.pong_received, node.data_received) = (now, now);
            if let Some(index) = self.nodes.insert(node) {
                self.set_ports(index, header);
                let ip = if header.ip.is_empty() { self.myself().address.ip.as_str() } else { header.ip };
                self.nodes[index].address.ip = ip.into();
                self.nodes[index].flags.set(Flags::EXTENSIONS, true);
                self.save_news_of(index);
            }
        }
        if let Some(node) = self.nodes.find(from) {
            self.send_heartbeat(node, HeartbeatKind::Pong, now);
            if self.outbox.core() == Some(0) && !self.myself().address.ip.is_empty() {
                self.send_to_sibling(node, SiblingMessage::Address(self.myself().address.ip.clone()));
                self.outbox.introduce_soon();
            }
        }
    }

    /// Updates a sibling's address, which changes when its port or its announced address is reconfigured.
    pub(crate) fn update_sibling_address(&mut self, node: NodeIndex, header: &Header) {
        let before = self.nodes[node].address.clone();
        if !header.ip.is_empty() {
            self.nodes[node].address.ip = header.ip.into();
        }
        self.set_ports(node, header);
        if self.nodes[node].address != before {
            self.todo.request_save(Save::Soon);
        }
    }

    /// Records a pong that a sibling received. Like gossip about pongs, but sooner and in milliseconds.
    fn heard_by_sibling(&mut self, id: NodeId, at: u64, now: u64) {
        let Some(node) = self.nodes.find(id) else { return };
        let row = &self.nodes[node];
        if self.may_put_off_ping(node) && !row.is_unreachable() && at <= now && at > row.pong_received {
            self.nodes[node].pong_received = at;
        }
    }

    /// Forwards relayed packets to all siblings, and sends them this node's own changes.
    pub(crate) fn notify_siblings(&mut self, now: u64) {
        if !self.siblings.any() {
            return;
        }
        let relays = std::mem::take(&mut self.siblings.relays);
        for node in if relays.is_empty() { Vec::new() } else { self.present_siblings() } {
            for bytes in &relays {
                self.send_to_sibling(node, SiblingMessage::Relayed(bytes.to_vec()));
            }
        }
        if self.todo.save.is_none() {
            return;
        }
        let me = self.myself();
        let (epoch, slots, flags, master) = (me.config_epoch, me.slots.clone(), me.flags, me.master);
        let of_me = Some(AnnouncedState { epoch, slots, flags, master, address: me.address.clone() });
        self.siblings.has_pending_news = of_me == self.siblings.last_announced;
        if !self.siblings.has_pending_news {
            self.siblings.last_announced = of_me;
            self.send_pong_to_siblings(now);
        }
    }

    /// Called at every tick: sends the siblings a heartbeat if this node has learned something about other nodes.
    pub(crate) fn send_pending_news(&mut self, now: u64) {
        if std::mem::take(&mut self.siblings.has_pending_news) {
            self.send_pong_to_siblings(now);
        }
    }

    fn send_pong_to_siblings(&mut self, now: u64) {
        self.send_same_pong(self.present_siblings(), now);
    }

    /// Once a second, sends a heartbeat to the next sibling in turn. It covers what the other messages left out, for
    /// example a node that could not be announced yet because it had no link.
    pub(crate) fn gossip_to_next_sibling(&mut self, present: &[NodeIndex], turn: u64, now: u64) {
        if !present.is_empty() {
            let next = present[turn as usize % present.len()];
            let pong = self.heartbeat(HeartbeatKind::Pong, Some(next), now);
            self.send_to(next, pong);
        }
    }

    pub(crate) fn send_to_sibling(&mut self, node: NodeIndex, message: SiblingMessage) {
        let to = self.nodes[node].id;
        self.queued_sends.push(Effect::Sibling { to, message });
    }

    /// Called at every tick: tells the siblings of the pongs received since the last one.
    pub(crate) fn share_pongs(&mut self, present: &[NodeIndex]) {
        let heard = std::mem::take(&mut self.siblings.heard);
        if !heard.is_empty() {
            present.iter().for_each(|node| self.send_to_sibling(*node, SiblingMessage::Heard(heard.clone())));
        }
    }

    /// The number of voting masters in this process.
    pub fn process_votes(&self) -> usize {
        let siblings =
            self.present_siblings().into_iter().filter(|node| self.nodes[*node].is_voter()).count();
        siblings + usize::from(self.myself().is_voter())
    }

    /// Whether this process has half of the votes or more, so that its masters could not be replaced.
    pub fn holds_half_of_votes(&self) -> bool {
        self.siblings.any() && self.size() > 0 && self.process_votes() * 2 >= self.size()
    }

    /// Whether this node is a replica of a sibling.
    pub fn is_beside_its_master(&self) -> bool {
        self.myself().master.is_some_and(|master| self.nodes[master].sibling)
    }

    pub(crate) fn check_placement(&mut self) {
        // While a cluster forms, its first masters have all votes.
        if !self.siblings.any() || self.formation.digest != 0 {
            return;
        }
        // A process on its own is not meant to fail over.
        let has_peers = || self.nodes().any(|node| !node.is_myself() && !node.sibling);
        let (half, beside) = (self.holds_half_of_votes() && has_peers(), self.is_beside_its_master());
        let (half_before, beside_before) = std::mem::replace(&mut self.siblings.warned, (half, beside));
        if half && !half_before {
            let (votes, all) = (self.process_votes(), self.size());
            self.log_routine_warning(format!(
                "This process holds {votes} of the cluster's {all} votes: if it fails, no majority is left to \
                 fail over its primaries. Run primaries in at least three processes."
            ));
        }
        if beside && !beside_before {
            self.log_warning(
                "This replica runs in the same process as its primary and will fail with it. Make it a replica of a \
                 primary in another process."
                    .into(),
            );
        }
    }

    /// Appends the lines of CLUSTER INFO about this process; none when it has one core.
    pub(crate) fn write_sibling_info(&self, text: &mut String) {
        if !self.siblings.any() {
            return;
        }
        let rows = [
            ("cluster_process_nodes", self.present_siblings().len() + 1),
            ("cluster_process_votes", self.process_votes()),
            ("cluster_process_holds_half_of_votes", usize::from(self.holds_half_of_votes())),
            ("cluster_replica_beside_its_master", usize::from(self.is_beside_its_master())),
        ];
        for (name, value) in rows {
            let _ = write!(text, "{name}:{value}\r\n");
        }
    }
}
