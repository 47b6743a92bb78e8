//! Processing of received packets: identifies the sender, updates its epochs and role, and dispatches the body.

use base::NodeId;

use crate::effects::{Effect, Save};
use crate::links::LinkId;
use crate::node::{Flags, NodeIndex};
use crate::state::Cluster;
use crate::stored::Stored;
use crate::wire::{Body, Header, Heartbeat, HeartbeatKind, Packet, message_flag, own_flag};
use crate::{in_sync, split_slots};

/// The way a packet arrived.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    /// Over a link.
    Link(LinkId),
    /// From a sibling, about itself, in memory.
    Sibling,
    /// From a peer to a sibling, which forwarded it because it contained news.
    Relay,
}

impl Source {
    pub(crate) fn link(self) -> Option<LinkId> {
        match self {
            Source::Link(id) => Some(id),
            Source::Sibling | Source::Relay => None,
        }
    }
}

impl Cluster {
    pub(crate) fn process(&mut self, via: Source, packet: Packet, now: u64) {
        let (header, body) = match packet {
            Packet::Full(header, body) => (header, body),
            Packet::Light(body) => return self.process_light(via, body, now),
        };
        if !self.admits_layout(via, &header, &body, now) {
            return;
        }
        if let Body::Heartbeat(beat) = &body
            && !self.check_link_sender(via, &header, beat, now)
        {
            return;
        }
        let sender = self.sender(via, header.sender);
        if let Some(sender) = sender {
            self.note_absence(now);
            if !matches!(body, Body::Heartbeat(_)) {
                self.limit_new_epoch_to_claims(sender, &header);
                self.prolong_contested_imports(sender, &header, now);
            }
            self.update_sender(sender, via, &header, now);
            self.outbid_predecessor(sender, &header);
        }
        if let (Body::AuthRequest | Body::MfStart, Some(sender)) = (&body, sender)
            && header.master.is_some()
            && self.nodes[sender].slots.is_empty()
        {
            // Right after a failover, an older heartbeat on the other link may have undone the sender's new role.
            self.update_role(sender, &header);
        }
        match (body, sender) {
            (Body::Heartbeat(beat), _) => self.heartbeat_received(via, sender, &header, &beat, now),
            (Body::Fail(about), Some(sender)) => self.fail_received(sender, about, now),
            (Body::Fail(about), None) => {
                self.log_routine(format!(
                    "Ignoring FAIL message from unknown node {} about {about}",
                    header.sender
                ));
            }
            (Body::Module { module: in_sync::MODULE, kind, payload }, None) => {
                self.introduction_received(via, &header, kind, payload, now);
            }
            (_, None) => {} // Other packets of unknown senders are ignored.
            (Body::Publish { channel, message, sharded, forward: hand_on }, _) => {
                let (channel, message) = (channel.to_vec(), message.to_vec());
                self.effects.push_back(Effect::Publish { channel, message, sharded, forward: hand_on });
            }
            (Body::AuthRequest, Some(sender)) => self.vote_requested(sender, &header, now),
            (Body::AuthAck, Some(sender)) => self.vote_received(sender, &header),
            (Body::MfStart, Some(sender)) => self.manual_failover_requested(sender, &header, now),
            (Body::Update { epoch, id, slots }, _) => self.update_received(id, epoch, slots),
            (Body::Module { module: in_sync::MODULE, kind, payload }, Some(sender)) => {
                self.in_sync_received(sender, &header, kind, payload);
            }
            (Body::Module { module: split_slots::MODULE, kind, payload }, Some(sender)) => {
                self.split_message_received(sender, kind, payload);
            }
            (Body::Module { module, kind, payload }, Some(sender)) => {
                let (from, payload) = (self.nodes[sender].id, payload.to_vec());
                self.effects.push_back(Effect::Module { from, module, kind, payload });
            }
            (Body::Unknown(kind), _) => self.log_warning(format!("Received unknown packet type: {kind}")),
        }
    }

    /// Handles a packet with a light header. It does not name its sender, so the link must be associated with a node
    /// already.
    fn process_light(&mut self, via: Source, body: Body, now: u64) {
        let Some(id) = via.link() else {
            return self.deliver_light(None, body);
        };
        let node = self.links.node(id);
        match node.filter(|node| !self.nodes[*node].in_handshake()) {
            Some(node) => {
                self.nodes[node].data_received = now;
                self.deliver_light(Some(self.nodes[node].id), body);
            }
            None => {
                let kind = body.kind();
                self.log_notice(format!(
                    "Closing link for node that sent a lightweight message of type {kind} as its first message \
                     on the link"
                ));
                self.close_link(id);
            }
        }
    }

    fn deliver_light(&mut self, from: Option<NodeId>, body: Body) {
        match (body, from) {
            (Body::Publish { channel, message, sharded, forward: hand_on }, _) => {
                let (channel, message) = (channel.to_vec(), message.to_vec());
                self.effects.push_back(Effect::Publish { channel, message, sharded, forward: hand_on });
            }
            (Body::Module { module, kind, payload }, Some(from)) => {
                let payload = payload.to_vec();
                self.effects.push_back(Effect::Module { from, module, kind, payload });
            }
            _ => {}
        }
    }

    /// The known node with this ID. An accepted link is associated with it from then on.
    fn sender(&mut self, via: Source, id: NodeId) -> Option<NodeIndex> {
        let sender = self.nodes.find(id).filter(|n| *n != self.me && !self.nodes[*n].in_handshake())?;
        if let Some(link_id) = via.link() {
            let link = self.links.get(link_id)?;
            match self.links.node(link_id) {
                // On a link that this node opened, the sender must be the node it was opened to.
                Some(node) if node != sender && !link.inbound => return None,
                Some(node) if node != sender => self.dissociate_inbound(link_id, node),
                _ => {}
            }
            if self.links.get(link_id).is_some_and(|link| link.inbound) && self.links.node(link_id).is_none()
            {
                self.associate_inbound(link_id, sender);
            }
        }
        Some(sender)
    }

    /// Associates an accepted link with its node and closes an older link from the same node.
    pub(crate) fn associate_inbound(&mut self, id: LinkId, node: NodeIndex) {
        if let Some(old) = self.nodes[node].inbound {
            self.close_link(old);
        }
        self.nodes[node].inbound = Some(id);
        self.links.set_node(id, Some(node), self.clock);
    }

    /// Removes the association of an accepted link, because the node at the other end has a new ID (RESET HARD).
    fn dissociate_inbound(&mut self, id: LinkId, node: NodeIndex) {
        self.nodes[node].inbound = None;
        self.links.set_node(id, None, self.clock);
    }

    /// Updates the sender from the packet header: last contact, capabilities, epochs and offset.
    fn update_sender(&mut self, sender: NodeIndex, via: Source, header: &Header, now: u64) {
        let (claims_master, transport) = (header.master.is_none(), self.transport_for(header));
        let is_light = header.flags.has(Flags::LIGHT_HEADER);
        let is_news = self.nodes[sender].replicates_setslot() != is_light && !self.config.is_group;
        if is_news && self.myself().master == Some(sender) {
            self.todo.request_save(Save::Soon);
        }
        let node = &mut self.nodes[sender];
        node.flags.set(Flags::LIGHT_HEADER, is_light);
        (node.has_sent_packet, node.process) = (true, header.process);
        if header.message_flags & message_flag::EXTENSIONS != 0 {
            node.flags.set(Flags::EXTENSIONS, true);
        }
        if via != Source::Relay {
            node.data_received = now;
            (node.offset, node.offset_received, node.plan) = (header.offset as i64, now, header.plan);
            node.is_unready = header.own_flags & own_flag::UNREADY != 0;
            node.hides_offset = header.message_flags & message_flag::HIDES_OFFSET != 0;
            node.has_unranked_data = header.message_flags & message_flag::UNRANKED_DATA != 0;
            node.stored = Stored::of_sender(header);
            node.has_open_offers = header.own_flags & own_flag::RINGMASTER != 0
                && header.message_flags & message_flag::OPEN_OFFERS != 0;
        }
        node.is_ringmaster = header.own_flags & own_flag::RINGMASTER != 0;
        node.lacks_sets = header.own_flags & own_flag::KEEPS_SETS == 0;
        (node.revision, node.transport) = (header.revision, transport);
        node.has_doubts = claims_master && header.own_flags & own_flag::DOUBTS != 0;
        node.stands = !claims_master && header.own_flags & own_flag::STANDS != 0;
        self.current_epoch = self.current_epoch.max(header.current_epoch);
        if claims_master && header.config_epoch > node.config_epoch {
            node.config_epoch = header.config_epoch;
            self.save_epoch_of(sender);
        }
        self.close_votes(header);
        // The offset of another replica of the shard may be all that an election waits for.
        self.todo.failover |=
            self.election.is_scheduled() && self.nodes[sender].master == self.myself().master;
        if via != Source::Relay {
            self.review_restored_pause(sender, header);
        }
        let paused = header.message_flags & message_flag::PAUSED != 0;
        if self.nodes[self.me].master == Some(sender) && via != Source::Relay {
            self.slots.copies.note_claim(header.offset as i64, header.slots);
            if paused {
                self.master_paused_at(header.offset as i64);
            }
        }
    }

    /// Handles a PING, PONG or MEET. The sender may be unknown.
    fn heartbeat_received(
        &mut self,
        via: Source,
        sender: Option<NodeIndex>,
        header: &Header,
        beat: &Heartbeat,
        now: u64,
    ) {
        let is_question = beat.kind != HeartbeatKind::Pong;
        if let (true, Source::Link(link)) = (is_question, via) {
            self.learn_my_ip(link, beat.kind == HeartbeatKind::Meet);
            if sender.is_none() && beat.kind == HeartbeatKind::Meet {
                self.handle_meet(link, header, now);
                self.gossip_received(None, true, beat, now);
            }
            if link.seat().is_some() {
                self.outbox.note_suspects(beat);
            }
            self.answer_ping(link, header, now);
        }
        let Some(sender) = sender else { return };
        self.handshake_done(sender);
        self.nodes[sender].flags.set(Flags::NOFAILOVER, header.flags.has(Flags::NOFAILOVER));
        match (beat.kind, via) {
            (HeartbeatKind::Ping, Source::Link(link)) => self.update_address(sender, link, header),
            (HeartbeatKind::Pong, Source::Link(link)) => self.pong_received(sender, link, header, now),
            (_, Source::Sibling) => self.update_sibling_address(sender, header),
            _ => {}
        }
        let was_replica = self.nodes[sender].is_replica();
        if was_replica && header.master.is_none() {
            if via == Source::Relay && header.config_epoch < self.node_epoch(sender) {
                return; // It is from before the failover, and newer packets have overtaken it.
            }
            // Once it has slots, a FAIL from its time as a replica would stay and take the cluster down.
            self.reachable_again(sender, now);
            if self.is_successor_without_claim(sender, beat) {
                self.leave_granted_slots();
            }
        }
        self.update_role(sender, header);
        let is_news = was_replica || self.has_new_claims(sender, header.slots);
        if header.master.is_none() && (is_news || self.is_overtaken(sender, header.config_epoch)) {
            self.apply_claims(sender, header.config_epoch, &self.without_late_claims(sender, header));
            if via != Source::Relay {
                self.correct_stale_claims(sender, header);
                self.note_keys_gone(sender, header.config_epoch);
            }
        }
        self.await_doubts_of(sender, beat);
        if self.nodes[sender].has_doubts || self.nodes[sender].has_open_offers {
            self.report_missing_owners(sender);
        }
        self.resolve_epoch_collision(sender, header, now);
        if header.own_flags & own_flag::VERDICTS == 0 {
            self.gossip_received(Some(sender), false, beat, now);
        }
        self.own_flags_received(via, sender, header.own_flags, beat, now);
        // A sender that has extensions and sends none does not know yet that this node reads them. Its names still hold.
        if !beat.extensions.is_empty() || header.message_flags & message_flag::EXTENSIONS == 0 {
            self.extensions_received(sender, beat, now);
        }
    }

    fn own_flags_received(&mut self, via: Source, sender: NodeIndex, flags: u8, beat: &Heartbeat, now: u64) {
        if flags & own_flag::VERDICTS != 0 {
            beat.gossip.iter().for_each(|entry| self.fail_received(sender, entry.id, now));
        }
        if flags & own_flag::MASTER_LATE != 0 && via != Source::Relay {
            self.master_reported_late(sender, now);
        }
        if flags & own_flag::STALE != 0 && via != Source::Relay {
            self.master_is_stale(sender, flags, beat, now);
        }
        if flags & own_flag::DECLINES != 0 && via != Source::Relay {
            self.takeover_declined(sender, flags, now);
        }
    }

    /// Handles a PONG. Only one on the link that this node opened answers a ping.
    fn pong_received(&mut self, sender: NodeIndex, link: LinkId, header: &Header, now: u64) {
        if self.nodes[sender].link != Some(link)
            || (link.seat().is_some() && !self.confirm_ports(sender, header))
        {
            return;
        }
        let node = &mut self.nodes[sender];
        node.pong_received = now;
        node.is_behind_guard = false;
        let ping_sent = std::mem::take(&mut node.ping_sent);
        node.reached_at = node.reached_at.max(ping_sent);
        self.pong_on_own_link(sender, now);
        if self.myself().master == Some(sender) && ping_sent != 0 {
            self.set_goal(sender, ping_sent);
        }
        // A replica pings its master too often to wake all siblings each time.
        if self.siblings.any() && link.seat().is_none() && self.myself().master != Some(sender) {
            self.siblings.heard.push((self.nodes[sender].id, now));
        }
        self.reachable_again(sender, now);
    }
}
