//! What a core sends through the switch. A packet for many nodes is one order, and crosses each trunk once.
//!
//! Cores on trunks seldom ping each other, so they do not leave news to the next ping. At its next tick, a core tells
//! all of them of a change of its own. If it has learned of new nodes, it *introduces* all nodes to its siblings, and to
//! one core of each other process, which does the same if that was news.

use std::mem;

use base::NodeId;
use bytes::Bytes;

use super::{Message, Order, Report, Target, Transport, TrunkId};
use crate::effects::Effect;
use crate::links::LinkId;
use crate::node::{Flags, NodeIndex};
use crate::publish::ProcessId;
use crate::state::Cluster;
use crate::wire::{Heartbeat, HeartbeatKind, kind};

/// How often a core repeats which nodes it misses, ms.
const REPEAT_MS: u64 = 1000;
/// By how much a core may miss its tick before the heartbeat leaves it out, ms.
pub(super) const GRACE_MS: u64 = 250;

#[derive(Debug, Default)]
pub(crate) struct Outbox {
    /// The number and the ID by which the switch knows this core; `None` without a switch.
    identity: Option<(u16, NodeId)>,
    /// The links that get a PING or a PONG in this event, and the suspects that their pings have named.
    pings: Vec<LinkId>,
    pongs: Vec<LinkId>,
    asked_about: Vec<NodeId>,
    packets: Vec<(Bytes, Vec<LinkId>)>,
    wanted: Vec<Target>,
    next_repeat: u64,
    /// The digest, the flags and the plan that were last sent to all.
    announced: Option<(u64, u8, u64)>,
    has_news: bool,
    introduces: bool,
}

impl Outbox {
    pub(super) fn begin(&mut self, core: u16, id: NodeId) {
        self.identity = Some((core, id));
    }

    pub(crate) fn core(&self) -> Option<u16> {
        self.identity.map(|(core, _)| core)
    }

    /// Has the next tick send a PONG to all nodes on trunks.
    pub(crate) fn announce_soon(&mut self) {
        self.has_news = self.identity.is_some();
    }

    pub(crate) fn introduce_soon(&mut self) {
        self.introduces = self.identity.is_some();
    }

    pub(crate) fn awaits_tick(&self) -> bool {
        self.has_news || self.introduces
    }

    /// Adds a link to those that share the next heartbeat of this kind. False if it needs a packet of its own.
    pub(crate) fn share_heartbeat(&mut self, link: LinkId, kind: HeartbeatKind) -> bool {
        match (link.seat(), kind) {
            (Some(_), HeartbeatKind::Ping) => self.pings.push(link),
            (Some(_), HeartbeatKind::Pong) => self.pongs.push(link),
            _ => return false,
        }
        true
    }

    /// Has the answer to `ping` tell of its suspects. A node that has missed a FAIL would wait long for random gossip.
    pub(crate) fn note_suspects(&mut self, ping: &Heartbeat) {
        let suspects = ping.gossip.iter().filter(|entry| entry.flags.has(Flags::PFAIL));
        self.asked_about.extend(suspects.map(|entry| entry.id));
    }
}

impl Cluster {
    /// Has the switch dial `node`.
    pub(crate) fn want_trunk(&mut self, node: NodeIndex, now: u64) {
        let row = &self.nodes[node];
        if !row.is_wanted || now >= self.outbox.next_repeat {
            let (ip, port) = (row.address.ip.clone(), row.address.ports.bus);
            self.outbox.wanted.push(Target { ip, id: row.id, port });
            self.nodes[node].is_wanted = true;
        }
    }

    pub(crate) fn send_on_seat(&mut self, link: LinkId, bytes: Bytes) {
        self.send_shared_heartbeats();
        match self.outbox.packets.last_mut() {
            Some((last, links)) if last.as_ptr() == bytes.as_ptr() => links.push(link),
            _ => self.outbox.packets.push((bytes, vec![link])),
        }
    }

    fn send_shared_heartbeats(&mut self) {
        let (pings, pongs) = (mem::take(&mut self.outbox.pings), mem::take(&mut self.outbox.pongs));
        for (kind, links) in [(HeartbeatKind::Pong, pongs), (HeartbeatKind::Ping, pings)] {
            if links.is_empty() {
                continue;
            }
            let asked_about = mem::take(&mut self.outbox.asked_about);
            let mut about = self.least_gossip();
            about.extend(
                asked_about.into_iter().filter_map(|id| self.nodes.find(id)).filter(|n| *n != self.me),
            );
            about.sort_unstable();
            about.dedup();
            let bytes = self.heartbeat_about(&about, kind, 0, self.clock);
            links.iter().for_each(|_| self.count_sent(&bytes));
            self.outbox.packets.push((bytes, links));
        }
    }

    /// Called at the end of each event.
    pub(crate) fn flush_outbox(&mut self) {
        let Some((core, id)) = self.outbox.identity else { return };
        if id != self.my_id() {
            self.outbox.begin(core, self.my_id());
            self.queued_sends.push(Effect::Switch(Order::Rename(self.my_id())));
        }
        if !self.outbox.wanted.is_empty() {
            self.queued_sends.push(Effect::Switch(Order::Dial(mem::take(&mut self.outbox.wanted))));
        }
        self.send_shared_heartbeats();
        for (bytes, links) in mem::take(&mut self.outbox.packets) {
            self.queued_sends.push(Effect::Switch(Order::Send(links, bytes.into())));
        }
    }

    /// Notes that all nodes are being sent this node's state. Returns whether it has changed since the last time.
    pub(crate) fn note_announcement(&mut self) -> bool {
        let state = (self.digest(self.me), self.own_flags(), self.formation.digest);
        self.outbox.announced.replace(state).is_some_and(|before| before != state)
    }

    /// Called after each tick, when the time of the next one is known.
    pub(crate) fn tend_trunks(&mut self, now: u64) {
        if self.outbox.identity.is_none() {
            return;
        }
        if now >= self.outbox.next_repeat {
            self.outbox.next_repeat = now + REPEAT_MS;
        }
        if self.note_announcement() | mem::take(&mut self.outbox.has_news) {
            self.send_same_pong(self.nodes.select(|node| node.is_seated() || node.sibling), now);
        }
        if mem::take(&mut self.outbox.introduces) {
            self.introduce_nodes(now);
        }
        if !self.links.trunks.is_empty() {
            let trunks = self.links.trunks.iter().filter(|(_, trunk)| trunk.is_in_use());
            let (trunks, valid_until) = (trunks.map(|(id, _)| *id).collect(), self.next_tick + GRACE_MS);
            self.queued_sends.push(Effect::Switch(Order::Report(Report {
                pulse: self.pulse(),
                valid_until,
                trunks,
            })));
        }
    }

    fn introduce_nodes(&mut self, now: u64) {
        let mut to = self.nodes.select(|n| n.sibling || (n.transport == Transport::Trunk && !n.is_seated()));
        for trunk in self.links.trunks.values().filter(|trunk| trunk.is_in_use()) {
            // The node that this one has known longest is the most likely to know it too.
            let nodes = trunk.nodes().map(|(_, node)| node);
            to.extend(
                nodes.min_by_key(|node| (self.nodes[*node].is_unreachable(), self.nodes[*node].created)),
            );
        }
        let about = self.nodes.select(|node| !node.is_myself() && node.is_worth_gossip());
        self.send_flagged_pong(&to, 0, &about, now);
    }

    /// Sends a message of PUBLISH to each process that has a trunk, and returns these.
    pub(crate) fn publish_to_processes(&mut self, channel: &[u8], text: &[u8]) -> Vec<ProcessId> {
        let (mut trunks, mut processes) = (Vec::new(), Vec::new());
        for (id, trunk) in &self.links.trunks {
            if trunk.is_in_use() && !processes.contains(&trunk.ends.process) {
                trunks.push(*id);
                processes.push(trunk.ends.process);
            }
        }
        self.publish_on_trunks(trunks, None, channel, text);
        processes
    }

    /// Sends a message to all cores behind `trunks`, or a shard message `to` one.
    pub(crate) fn publish_on_trunks(
        &mut self,
        trunks: Vec<TrunkId>,
        to: Option<u16>,
        channel: &[u8],
        text: &[u8],
    ) {
        let Some(core) = self.outbox.core().filter(|_| !trunks.is_empty()) else { return };
        let message = Message::new(core, to, channel, text);
        trunks.iter().for_each(|_| self.stats.count_sent(kind_of(&message), message.size()));
        self.queued_sends.push(Effect::Switch(Order::Publish(trunks, message)));
    }

    /// Whether the subscribers of this node get a message that has come from `sender` on a trunk.
    pub fn accept_message(&mut self, sender: NodeId, message: &Message) -> bool {
        self.stats.bytes_received += message.size() as u64;
        self.stats.count_received(kind_of(message), message.size());
        self.nodes.find(sender).is_some_and(|node| node != self.me && !self.nodes[node].sibling)
            && !self.drops(kind_of(message))
    }
}

fn kind_of(message: &Message) -> u16 {
    if message.shard_core().is_some() { kind::PUBLISH_SHARD } else { kind::PUBLISH }
}
