//! Tells when it is certain that no other node will claim a slot whose move has an unknown end.
//!
//! A target may take granted slots, or hold back its claim to them, for as long as a pause lasts. Its successor takes
//! them as soon as it has heard from all nodes. So a grant, an offer or a doubt *lapses* only when all nodes have been in
//! contact for the length of a pause. That time starts again while a node is missing, and after each failover.
//!
//! Two nodes can differ on who is missing. So a grant or a doubt also lasts while any node announces an open offer, whose
//! keys would be outdated by the source's next write.
//!
//! Most failed nodes without slots are not waited for, but one may have taken some while this node was away. It cannot say so, and a
//! node with doubts or offers claims nothing that would be corrected. So the others tell it.

use base::probe::{self, Mark};

use crate::node::NodeIndex;
use crate::state::Cluster;
use crate::wire::HeartbeatKind;

/// A master that waits pings the nodes that have been silent for this long, ms.
const PING_MS: u64 = 250;
/// A node that has been silent for this long is missing, ms. Siblings are heard once a second.
const SILENCE_MS: u64 = 2500;

impl Cluster {
    /// Called at every tick: settles what is left of moves.
    pub(crate) fn settle_moves(&mut self, now: u64) {
        self.slots.contact = None;
        self.announce_open_offers(now);
        if self.slots.grants.is_empty()
            && self.slots.offers.is_empty()
            && self.slots.replaced_at.is_none()
            && self.slots_left_in_doubt().is_empty()
        {
            (self.slots.in_contact_since, self.slots.outranked) = (None, None);
            return;
        }
        self.watch_contact(now);
        self.settle_offers(now);
        self.settle_succession();
        self.settle_grants(now);
        self.settle_slots_in_doubt(now);
    }

    fn watch_contact(&mut self, now: u64) {
        // No client waits for a replica, so the usual pings are enough for it.
        let is_urgent = self.myself().is_master();
        let heard =
            self.oldest_contact().filter(|heard| !is_urgent || now <= heard.saturating_add(SILENCE_MS));
        let since = self.slots.in_contact_since.filter(|_| heard.is_some()).unwrap_or(now);
        self.slots.in_contact_since = Some(since);
        self.slots.contact = heard.map(|heard| since..heard.min(now));
        for index in self.others().into_iter().filter(|_| is_urgent) {
            let node = &self.nodes[index];
            if !node.sibling && node.ping_sent == 0 && now > node.data_received + PING_MS {
                self.send_heartbeat(index, HeartbeatKind::Ping, now);
            }
        }
    }

    /// Tells `doubter` of the failed masters with slots. One without a successor is enough to keep it from claiming any.
    pub(crate) fn report_missing_owners(&mut self, doubter: NodeIndex) {
        let failed = self.nodes.select(|node| node.is_failed() && node.serves_slots());
        for owner in failed.into_iter().filter(|owner| *owner != doubter) {
            let is_replaced = self.has_successor(&self.nodes[owner]);
            if !is_replaced || self.has_claims(&self.nodes[owner]) {
                probe::mark(Mark::DoubterHearsOfFailedOwner);
                self.send_update(doubter, owner);
            }
            if !is_replaced {
                break;
            }
        }
    }

    /// Whether all nodes have been in contact for more than `ms` after the time `since`.
    pub(crate) fn has_heard_all_for(&self, since: u64, ms: u64) -> bool {
        self.slots.contact.as_ref().is_some_and(|contact| contact.end > contact.start.max(since) + ms)
    }

    /// Whether what has been open `since` that time has lapsed.
    pub(crate) fn has_lapsed(&self, since: u64) -> bool {
        self.has_heard_all_for(since, self.config.manual_failover_timeout)
    }

    /// Whether this shard may write again to slots that it has granted at the time `since`.
    pub(crate) fn may_resume(&self, since: u64) -> bool {
        self.has_lapsed(since) && !self.nodes().any(|node| node.has_open_offers && !node.is_failed())
    }
}
