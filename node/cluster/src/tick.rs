//! Periodic work: opening links, pinging nodes and detecting silent ones. Runs ten times a second; less often while
//! the cluster is healthy and nothing is due.

use crate::census::Count;
use crate::heartbeat::FULL_HEARTBEATS;
use crate::links::LinkId;
use crate::node::{Flags, Node, NodeIndex};
use crate::state::Cluster;
use crate::trunk::Transport;
use crate::wire::HeartbeatKind;

/// Time between ticks, ms.
pub(crate) const TICK_MS: u64 = 100;
/// The longest time between ticks, used when there is nothing to do, ms.
pub(crate) const IDLE_TICK_MS: u64 = 500;
/// Time between random pings, ms.
const RANDOM_PING_MS: u64 = 1000;
/// Additional delay per sibling before it pings a quiet node, ms.
const SIBLING_DELAY_MS: u64 = 250;
/// The node timeout must be at least this many [`IDLE_TICK_MS`] for ticks to become longer.
const MIN_IDLE_TICKS: u64 = 4;
/// How many random nodes are compared for a random ping.
const RANDOM_PING_CHOICE: usize = 5;
/// A node counts as absent after this time without a link in either direction, ms.
const ABSENT_MS: u64 = 1000;
/// How many absent nodes a tick tries to connect to, if there are many.
const CONNECTS_PER_TICK: usize = 16;
/// However many are absent, each is tried about this often within the node timeout.
const CONNECTS_PER_TIMEOUT: u64 = 10;

impl Cluster {
    /// When [`Cluster::tick`] should be called next, ms since 1970.
    pub fn next_deadline(&self) -> u64 {
        let election = self.election_deadline().unwrap_or(u64::MAX);
        self.next_tick.min(election).min(self.suspicions.due.unwrap_or(u64::MAX))
    }

    /// Runs the periodic work that is due. Extra calls do no harm.
    pub fn tick(&mut self, now: u64) {
        if now >= self.next_tick {
            self.note_absence(now);
            let next_ping = self.run_tick(now);
            self.set_clock(now);
            self.next_tick = self.poll_deadline(now).min(now + self.next_tick_delay(next_ping, now));
            self.tend_trunks(now);
        } else {
            self.todo.failover = true;
        }
        self.send_due_suspicions(now);
        self.finish(now);
    }

    /// Returns when the next ping is due, from this node or from one of its replicas.
    fn run_tick(&mut self, now: u64) -> u64 {
        self.full_heartbeats_left = FULL_HEARTBEATS;
        self.bans.expire(now);
        self.close_slow_links();
        let siblings = self.present_siblings();
        let place = siblings.partition_point(|node| self.nodes[*node].id < self.my_id());
        self.share_pongs(&siblings);
        self.watch_siblings(&siblings, place, now);
        self.send_pending_news(now);
        self.fill_seats(now);
        self.keep_links(now);
        self.review_vouching(now);
        if now >= self.next_random_ping {
            self.next_random_ping = now + RANDOM_PING_MS;
            self.random_pings += 1;
            if self.random_pings as usize % (siblings.len() + 1) == place {
                self.ping_random_node(now);
            }
            self.gossip_to_next_sibling(&siblings, self.random_pings, now);
            if self.config.warns_of_placement {
                self.check_placement();
            }
            self.review_overruled();
            self.call_lost_nodes(now);
            self.close_unproven_links(now);
            self.migrate_replica(now);
            self.forget_old_sets();
            self.show_roster();
        }
        let next_ping = self.check_peers(self.ping_interval(place as u64), now);
        let next_ping = next_ping.min(self.watch_replicas(now));
        self.report_late_master(now);
        self.share_successors(&siblings, now);
        self.check_successor(now);
        self.review_roster(now);
        self.send_proposal(now);
        self.follow_master();
        self.end_formation();
        self.finish_missed_imports(now);
        self.repeat_questions_for_keys();
        self.settle_moves(now);
        self.expire_recent_imports();
        self.expire_manual_failover(now);
        self.confirm_win(now);
        if self.myself().is_replica() {
            self.continue_manual_failover();
        }
        self.continue_failover(now);
        self.health.elections_expected = false;
        self.todo.update_state |=
            !self.is_ok() || self.nodes.count(Count::FailedOwners) > 0 || self.is_silenced(now);
        next_ping
    }

    /// Checks the peers that owe an answer or are due for a ping. Returns when the next ping is due.
    fn check_peers(&mut self, interval: u64, now: u64) -> u64 {
        let (mut next_ping, mut due) = (u64::MAX, Vec::new());
        if self.nodes.count(Count::Peers) == 0 {
            return next_ping;
        }
        for (index, node) in self
            .nodes
            .watched()
            .filter(|(_, n)| !n.is_written_off() && !n.is_myself() && !n.sibling && !n.in_handshake())
        {
            let interval = self.ping_interval_of(index, interval);
            if node.ping_sent != 0
                || now > node.pong_received + interval
                || self.manual.replica == Some(index)
            {
                due.push((index, interval));
            } else {
                next_ping = next_ping.min(node.pong_received + interval + 1);
            }
        }
        due.sort_unstable_by_key(|(index, _)| &self.nodes[*index].id);
        for (index, interval) in due {
            self.check_node(index, interval, now);
            next_ping = next_ping.min(self.nodes[index].ping_sent + interval + 1);
        }
        next_ping
    }

    /// How long a node may be quiet before this node pings it, ms. `place` is this node's position among its siblings.
    fn ping_interval(&self, place: u64) -> u64 {
        // Siblings share the pongs they receive, so the first one pings and the others need not.
        let interval = self.config.ping_interval_ms();
        interval + (place * SIBLING_DELAY_MS).min(interval / 4)
    }

    /// Time until the next tick has work to do, ms.
    fn next_tick_delay(&self, next_ping: u64, now: u64) -> u64 {
        let is_late = |(_, node): (_, &Node)| {
            node.ping_sent != 0 && now >= node.ping_sent + TICK_MS && !node.is_written_off()
        };
        if !self.is_idle() || (self.nodes.count(Count::Pinged) > 0 && self.nodes.watched().any(is_late)) {
            return TICK_MS;
        }
        next_ping.min(self.next_random_ping).saturating_sub(now).clamp(TICK_MS, IDLE_TICK_MS)
    }

    /// Whether all nodes that matter are reachable, and this node has no work in progress.
    fn is_idle(&self) -> bool {
        self.is_ok()
            && !self.manual.in_progress()
            && self.unheard_win.is_none()
            && self.awaited_saves.is_empty()
            && !self.awaits_acceptance()
            && (self.slots.in_contact_since.is_none() || self.myself().is_replica())
            && self.siblings.heard.is_empty()
            && !self.siblings.has_pending_news
            && self.config.node_timeout >= MIN_IDLE_TICKS * IDLE_TICK_MS
            && !self.outbox.awaits_tick()
            && self.nodes.count(Count::Unreachable).max(self.nodes.count(Count::Unlinked))
                == self.nodes.count(Count::WrittenOff)
    }

    /// Brings the next tick forward if the last event left work to do.
    pub(crate) fn hasten_tick(&mut self, now: u64) {
        if self.next_tick > now + TICK_MS && !self.is_idle() {
            self.next_tick = now + TICK_MS;
        }
    }

    /// Closes links whose unsent data exceeds `cluster-link-sendbuf-limit`.
    fn close_slow_links(&mut self) {
        let limit = self.config.link_sendbuf_limit;
        if limit == 0 {
            return;
        }
        let slow: Vec<(LinkId, String)> = self
            .links
            .iter()
            .filter(|(_, link)| link.backlog + link.held_bytes > limit && link.node.is_some())
            .map(|(id, link)| {
                let direction = if link.inbound { "from" } else { "to" };
                let node = link.node.map(|n| self.nodes[n].id.to_string()).unwrap_or_default();
                let used = link.backlog + link.held_bytes;
                (id, format!("{direction} node {node}, used memory: {used}"))
            })
            .collect();
        for (id, what) in slow {
            self.log_warning(format!(
                "Freeing cluster link({what}) due to exceeding send buffer memory limit."
            ));
            self.close_link(id);
            self.stats.buffer_limit_exceeded += 1;
        }
    }

    /// Opens missing links. Of many absent nodes only some are tried: one that comes back connects by itself.
    fn keep_links(&mut self, now: u64) {
        if self.nodes.count(Count::Unlinked) == 0 {
            return;
        }
        let unlinked = self.nodes.select_watched(Node::is_unlinked);
        let is_absent = |node: &Node| {
            let is_silent = node.ping_sent != 0 && now.saturating_sub(node.ping_sent) > ABSENT_MS;
            is_silent
                && node.link.is_none()
                && node.inbound.is_none()
                && !node.in_handshake()
                && !node.is_wanted
        };
        let absent = unlinked.iter().filter(|node| is_absent(&self.nodes[**node])).count();
        let one_in = ((absent / CONNECTS_PER_TICK) as u64)
            .min(self.config.node_timeout / TICK_MS / CONNECTS_PER_TIMEOUT);
        for node in unlinked {
            if one_in <= 1 || !is_absent(&self.nodes[node]) || self.random.below(one_in) == 0 {
                self.keep_link(node, now);
            }
        }
    }

    /// Opens the link to a node that has none, and removes a node whose handshake timed out.
    fn keep_link(&mut self, node: NodeIndex, now: u64) {
        let row = &self.nodes[node];
        if row.flags.has(Flags::MYSELF.with(Flags::NOADDR)) || row.sibling {
            return;
        }
        if row.in_handshake() && now.saturating_sub(row.created) > self.handshake_timeout() {
            self.remove_node(node);
        } else if row.link.is_none() && !row.address.ip.is_empty() {
            if row.transport == Transport::Standard && row.is_unreachable() && row.inbound.is_none() {
                self.nodes[node].transport = Transport::Unknown; // The switch waits for it on behalf of all cores.
            }
            self.open_link(node, now);
        } else if row.link.is_some() && !row.in_handshake() {
            self.want_trunk(node, now);
        }
    }

    /// Of a few random nodes, pings the one with the oldest pong.
    pub(crate) fn ping_random_node(&mut self, now: u64) {
        let mut longest: Option<NodeIndex> = None;
        for _ in 0..RANDOM_PING_CHOICE {
            let index = self.nodes.random(&mut self.random);
            let node = &self.nodes[index];
            let skip = node.link.is_none() || node.ping_sent != 0 || node.is_myself() || node.in_handshake();
            if !skip && longest.is_none_or(|old| node.pong_received < self.nodes[old].pong_received) {
                longest = Some(index);
            }
        }
        if let Some(node) = longest {
            self.send_heartbeat(node, HeartbeatKind::Ping, now);
        }
    }

    /// Pings a node that was quiet for long, reopens a link that seems stuck, and suspects a silent node.
    fn check_node(&mut self, node: NodeIndex, ping_interval: u64, now: u64) {
        let timeout = self.config.node_timeout;
        let row = &self.nodes[node];
        let since = |at: u64| now.saturating_sub(at);
        let (waiting, silent) = (since(row.ping_sent), since(row.data_received));
        if let Some(link) = row.link.filter(|_| row.ping_sent != 0 && waiting > timeout / 2) {
            let age = self.links.created(link).map_or(0, since);
            // Pings that keep coming on the other link do not prove that this one works.
            let unanswered = silent > timeout / 2 || waiting > 2 * timeout;
            let open = self.links.get(link).is_some_and(|link| link.connected);
            if age > timeout && (unanswered || !open) {
                self.close_link(link); // The connection may be dead while the node is not.
            }
        }
        let row = &self.nodes[node];
        let takes_over = self.myself().is_master() && self.manual.paused && self.manual.replica == Some(node);
        if row.ping_sent == 0 && (since(row.pong_received) > ping_interval || takes_over) {
            if row.link.is_some_and(|link| self.links.get(link).is_some_and(|link| link.connected)) {
                self.send_heartbeat(node, HeartbeatKind::Ping, now);
            }
            return;
        }
        // Any received data counts, because a pong may be late under load.
        if row.ping_sent != 0 && waiting.min(silent) > timeout {
            self.suspect(node, now);
        }
    }
}
