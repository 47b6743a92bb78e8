//! A replica may win a manual failover, and fall silent before anybody has heard of that. When it returns, its epoch would
//! replace the master and undo all writes since. So a master whose replica is silent at the timeout *outbids* it before it resumes.
//!
//! That would undo the writes of the winner, so it is unsure of its role (`stalls`) until its predecessor follows it or has
//! failed. It is enough if most masters have heard of it before the timeout, because the predecessor asks them first.

use base::probe::{self, Mark};

use crate::canvass::Canvass;
use crate::health::{DownReason, State};
use crate::manual_failover::ManualFailover;
use crate::node::NodeIndex;
use crate::state::Cluster;
use crate::wire::HeartbeatKind;

/// How often the voters must answer. The first answer may be old, and an UPDATE about a winner follows it.
const ROUNDS: u8 = 2;

/// The canvasses so far, and the last of them.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Inquiry {
    rounds: u8,
    last: Canvass,
    /// On the master: whether they have led to a newer epoch.
    has_outbid: bool,
}

/// A win that the predecessor may not have heard of.
#[derive(Debug, Clone, Copy)]
pub(crate) struct UnheardWin {
    /// The end of the failover, after which the predecessor may outbid it.
    timeout: u64,
    inquiry: Inquiry,
}

impl Cluster {
    /// Takes the next step of `inquiry`. Returns what it has become, or `None` if it is complete.
    fn inquire(&mut self, inquiry: Inquiry, counts_own: bool, now: u64) -> Option<Inquiry> {
        if inquiry.rounds > 0 && !self.most_have_answered(inquiry.last) {
            return Some(inquiry);
        }
        (inquiry.rounds < ROUNDS).then(|| Inquiry {
            rounds: inquiry.rounds + 1,
            last: self.canvass(counts_own, now),
            ..inquiry
        })
    }

    /// Takes the next step towards an epoch above any that the replica can have won. Returns whether the pause may end.
    pub(crate) fn outbid_silent_replica(&mut self, now: u64) -> bool {
        let ManualFailover { end, replica: Some(replica), paused: true, inquiry, .. } = self.manual else {
            return true;
        };
        if inquiry.has_outbid {
            // After a restart without that epoch, the winner would replace it.
            return self.awaited_saves.is_empty();
        }
        let has_given_up = self.nodes[replica].data_received > end.max(self.manual.reads_old_until);
        // With an in-sync set, this master confirms nothing while the votes are open.
        if has_given_up || self.has_in_sync_set() {
            return true;
        }
        probe::mark(Mark::PauseOutlastsTimeout);
        if matches!(self.state(), State::Fail(DownReason::Minority | DownReason::Rejoining)) {
            // It may not take an epoch now, and the answers so far will be outdated when it may.
            self.manual.inquiry = Inquiry::default();
            return false;
        }
        if let Some(inquiry) = self.inquire(inquiry, true, now) {
            self.manual.inquiry = inquiry;
            return false;
        }
        if self.accepted_roster().is_some_and(|roster| self.config.is_group && roster == self.roster()) {
            self.decree(self.roster().clone(), now);
        } else if !self.config.is_group && !self.may_be_replaced() && self.bump_epoch() {
            self.manual.inquiry.has_outbid = true;
            self.broadcast_pong(now);
        }
        !self.manual.inquiry.has_outbid
    }

    /// Called after the claim of a replica whose master has paused for a failover with this `timeout`.
    pub(crate) fn doubt_win(&mut self, timeout: u64, now: u64) {
        // With synchronous replication, the predecessor does not outbid, and needs this node to confirm a write.
        let is_at_risk = !self.config.synchronous;
        let Some(predecessor) = self.unaware_predecessor().filter(|_| is_at_risk) else { return };
        self.unheard_win = Some(UnheardWin { timeout, inquiry: Inquiry::default() });
        // The winner of a group does not lead yet, so it has no replies to hold.
        self.health.is_unsure_of_role |= !self.config.is_group;
        // Redis 7.0 does not announce that it has become a replica.
        self.send_heartbeat(predecessor, HeartbeatKind::Ping, now);
    }

    /// Called at every tick.
    pub(crate) fn confirm_win(&mut self, now: u64) {
        if !self.may_be_outbid() {
            self.unheard_win = None;
        } else if let Some(win) = self.unheard_win.filter(|win| now <= win.timeout) {
            // Outside a group, the predecessor counts itself for this shard.
            let inquiry = self.inquire(win.inquiry, self.config.is_group, now);
            self.unheard_win = inquiry.map(|inquiry| UnheardWin { inquiry, ..win });
        }
    }

    /// Whether this master must acknowledge no write yet.
    pub fn may_be_outbid(&self) -> bool {
        self.unheard_win.is_some() && self.unaware_predecessor().is_some()
    }

    /// The master that has made way for this one, until it says that it is a replica, or fails.
    pub(crate) fn unaware_predecessor(&self) -> Option<NodeIndex> {
        self.predecessor.and_then(|(id, _)| self.nodes.find(id)).filter(|it| {
            self.nodes[*it].is_master() && !self.nodes[*it].is_failed() && self.same_shard(*it, self.me)
        })
    }
}
