//! The heartbeat of a process *vouches* for a core if a ping to that core would bring no news.
//!
//! For each core that is not stuck, the heartbeat has a digest of its role, slots and names. While that agrees with this
//! node's row for it, the row is left alone: no tick visits it, and the time of its last pong is that of the heartbeat.
//! Otherwise it is pinged when its interval is over, as on the standard bus, and the node timeout counts from that ping.
//!
//! So the heartbeat has the weight of gossip about a pong. It only puts off a ping. It answers none, clears no failure, and
//! does not count as contact with a node. Whatever rests on those needs a packet from the core itself.

use base::probe::{self, Mark};

use super::outbox::GRACE_MS;
use super::{Heartbeat, Pulse, TrunkId};
use crate::census::Count;
use crate::node::{Flags, Node, NodeIndex};
use crate::state::Cluster;
use crate::tick::IDLE_TICK_MS;

impl Cluster {
    /// What the heartbeat of this process says about this core.
    pub(super) fn pulse(&self) -> Pulse {
        let answers = self.debug.drop_packet_type.is_none();
        Pulse { digest: if answers { self.digest(self.me) } else { 0 }, offset: self.replication.offset }
    }

    /// FNV-1a of what a node announces of itself. It is never 0.
    pub(super) fn digest(&self, index: NodeIndex) -> u64 {
        let (node, mut hash) = (&self.nodes[index], 0xcbf2_9ce4_8422_2325_u64);
        let mut add = |bytes: &[u8]| {
            for byte in bytes.iter().chain(b";") {
                hash = (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
            }
        };
        if let Some(master) = node.master {
            add(self.nodes[master].id.as_bytes());
        } else {
            add(node.shard_id.as_bytes());
            add(&node.config_epoch.to_be_bytes());
            let mut claims = node.slots.clone();
            self.slots.not_claimed.iter().for_each(|slot| _ = claims.remove(slot));
            let ends = claims.ranges().into_iter().flat_map(|(first, last)| [first, last]);
            ends.for_each(|slot| add(&slot.number().to_be_bytes()));
        }
        let (ports, flags) = (node.address.ports, node.flags.0 & Flags::MASTER.with(Flags::NOFAILOVER).0);
        for number in [flags, ports.tcp, ports.tls, ports.bus, node.client_tcp_port, node.client_tls_port] {
            add(&number.to_be_bytes());
        }
        for name in [&node.hostname, &node.human_name, &node.client_ipv4, &node.client_ipv6, &node.zone] {
            add(name.as_bytes());
        }
        hash | 1
    }

    /// The last heartbeat about `node`: a time at which that core was running, and its pulse.
    fn pulse_of(&self, node: &Node) -> Option<(u64, Pulse)> {
        let (trunk, core) = node.link?.seat()?;
        let heartbeat = &self.links.trunks.get(&trunk)?.heartbeat;
        Some((self.running_at(heartbeat), *heartbeat.pulses.get(usize::from(core))?))
    }

    fn running_at(&self, heartbeat: &Heartbeat) -> u64 {
        heartbeat.asked.saturating_sub((IDLE_TICK_MS + GRACE_MS).min(self.config.ping_interval_ms() / 4))
    }

    /// When `node` has last answered a ping, or was vouched for.
    pub(crate) fn last_pong(&self, node: &Node) -> u64 {
        let vouched = self.pulse_of(node).filter(|_| node.is_vouched).map_or(0, |(at, _)| at);
        node.pong_received.max(if node.ping_sent == 0 { vouched } else { vouched.min(node.ping_sent) })
    }

    /// The newest replication offset of a peer that is known.
    pub(crate) fn last_offset(&self, node: &Node) -> i64 {
        let newer = self.pulse_of(node).filter(|(at, _)| node.is_vouched && *at > node.offset_received);
        newer.map_or(node.offset, |(_, pulse)| pulse.offset)
    }

    pub(super) fn heartbeat_of_process(&mut self, id: TrunkId, heartbeat: &Heartbeat) {
        let Some(trunk) = self.links.trunks.get(&id) else { return };
        let pairs = trunk.heartbeat.pulses.iter().zip(&heartbeat.pulses).zip(0..);
        let changed = pairs.filter(|((old, new), _)| old.digest != new.digest);
        for node in Vec::from_iter(changed.filter_map(|(_, core)| trunk.node(core))) {
            self.stop_vouching_for(node);
        }
        let trunk = self.links.trunks.get_mut(&id).expect("it was found above");
        trunk.heartbeat.clone_from(heartbeat);
        trunk.link.backlog = if self.outbox.core() == Some(0) { heartbeat.backlog } else { 0 };
    }

    pub(crate) fn stop_vouching_for(&mut self, index: NodeIndex) {
        let node = &self.nodes[index];
        if node.is_vouched {
            let known = (self.last_pong(node), self.last_offset(node), false);
            let node = &mut self.nodes[index];
            (node.pong_received, node.offset, node.is_vouched) = known;
        }
    }

    /// Stops relying on the heartbeats that tell of a time before `time`.
    pub(crate) fn stop_vouching_before(&mut self, time: u64) {
        let old = self.links.trunks.iter().filter(|(_, t)| t.vouches && self.running_at(&t.heartbeat) < time);
        for id in Vec::from_iter(old.map(|(id, _)| *id)) {
            let trunk = self.links.trunks.get_mut(&id).expect("it was found above");
            trunk.vouches = false;
            Vec::from_iter(trunk.nodes()).into_iter().for_each(|(_, node)| self.stop_vouching_for(node));
        }
    }

    /// Called at every tick, before the pings.
    pub(crate) fn review_vouching(&mut self, now: u64) {
        if self.links.trunks.is_empty() || self.needs_all_answers() {
            return self.stop_vouching_before(u64::MAX);
        }
        let oldest = now.saturating_sub(self.config.ping_interval_ms());
        self.stop_vouching_before(oldest);
        // A digest is compared only when that can save a ping, and not after each of many changes.
        let is_due = |node: &Node| !node.is_vouched && node.pong_received <= oldest.midpoint(now);
        for index in self.nodes.select_watched(is_due) {
            let node = &self.nodes[index];
            if let Some((_, pulse)) = self.pulse_of(node).filter(|(at, _)| *at >= oldest)
                && !self.needs_answer(index)
                && pulse.digest == self.digest(index)
                && let Some(trunk) = node.link.and_then(|link| self.links.trunks.get_mut(&link.seat()?.0))
            {
                probe::mark(Mark::HeartbeatVouches);
                (trunk.vouches, self.nodes[index].is_vouched) = (true, true);
            }
        }
    }

    /// Whether this node waits for failure reports, or for a word from every node.
    fn needs_all_answers(&self) -> bool {
        self.nodes.count(Count::Suspects) > 0
            || self.awaits_contact_with_all()
            || self.debug.drop_packet_type.is_some()
    }

    /// Whether a pong of this node could change something, although it says nothing new.
    fn needs_answer(&self, index: NodeIndex) -> bool {
        let (node, myself) = (&self.nodes[index], self.myself());
        let is_in_question =
            node.ping_sent != 0 || node.is_unreachable() || node.probe.gone_since().is_some();
        is_in_question
            || self.same_shard(index, self.me)
            || (node.is_master() && myself.is_master() && node.config_epoch == myself.config_epoch)
            || (node.is_voter() && node.data_received <= self.promoted_at)
            || self.has_open_vote_for(node.id)
            || self.slots_left_with_replicas(index).next().is_some()
    }
}
