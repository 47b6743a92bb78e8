//! A node that has not run for a while, for example in a stopped process or during a slow command, has missed the news.
//!
//! A master may have been replaced meanwhile. The requests in its sockets could run before the packets that say so, and
//! their writes would be lost. So it serves again only when these packets have had time to arrive. With synchronous
//! replication, its lease does that.

use base::probe::{self, Mark};

use crate::health::{DownReason, State};
use crate::state::Cluster;
use crate::tick::TICK_MS;

/// How long a master waits after a stall to hear whether it has been replaced, ms.
const NEWS_MS: u64 = 1000;
/// How much of a delay counts as time awake, ms. With less, slow commands would prolong each wait too much.
const BUSY_MS: u64 = 200;

impl Cluster {
    /// Whether packets may have been waiting to be read for a whole tick.
    pub(crate) fn has_missed_tick(&self, now: u64) -> bool {
        now > self.next_tick + TICK_MS
    }

    /// A clock that stands still during a stall. Waits for packets use it, because a stalled node reads none.
    pub(crate) fn time_awake(&self, now: u64) -> u64 {
        self.clock_awake + now.min(self.next_tick + BUSY_MS).saturating_sub(self.clock)
    }

    pub(crate) fn set_clock(&mut self, now: u64) {
        (self.clock_awake, self.clock) = (self.time_awake(now), now);
    }

    /// Notes if this node is cut off, or was stopped for the node timeout. Half of that can suffice for a failover.
    pub(crate) fn note_absence(&mut self, now: u64) {
        self.was_absent |= self.state() == State::Fail(DownReason::Minority)
            || now > self.next_tick.saturating_add(self.config.node_timeout);
        if now > self.next_tick.saturating_add(self.config.node_timeout / 2) {
            self.news_due = self.time_awake(now) + NEWS_MS;
        }
    }

    /// If this master handles no event until this time, a replica may replace it. After that time, call [`Cluster::tick`]
    /// before any command.
    #[inline]
    pub fn stall_deadline(&self) -> Option<u64> {
        self.health.stall_deadline
    }

    /// Whether this node has stalled as a master or won a manual failover, and [`Cluster::settle_role`] has not said yet what has come of that.
    #[inline]
    pub fn is_unsure_of_role(&self) -> bool {
        self.health.is_unsure_of_role
    }

    /// Whether it is still a master, and would have heard of a successor. `None` while that is open.
    pub fn settle_role(&mut self) -> Option<bool> {
        let has_kept_role = match self.state() {
            _ if self.myself().is_replica() || self.may_lose_slots_to_successor() => false,
            // The answers of the voters may be waiting to be read.
            _ if self.health.awaits_news_until.is_some() => return None,
            State::Fail(DownReason::Minority | DownReason::Unconfirmed) => false,
            _ if self.may_be_outbid() => return None,
            State::Ok | State::Fail(DownReason::SlotsUncovered) if !self.suspicions.poll.is_open() => true,
            _ => return None,
        };
        if !has_kept_role {
            probe::mark(Mark::StalledMasterHasLostRole);
        }
        self.health.is_unsure_of_role = false;
        Some(has_kept_role)
    }

    /// Called last in each event.
    pub(crate) fn renew_stall_deadline(&mut self, now: u64) {
        let (myself, timeout) = (self.myself(), self.config.node_timeout);
        // The master that has just made way may be a replica already, without having said so.
        let predecessor = self.unaware_predecessor();
        let has_successor = myself
            .replicas
            .iter()
            .chain(&predecessor)
            .any(|it| self.may_return_to_take_over(&self.nodes[*it]));
        let is_at_risk = has_successor && myself.serves_slots() && !self.config.synchronous;
        // A timeout can be as short as the time between two ticks.
        self.health.stall_deadline = is_at_risk.then(|| (now + timeout).max(self.next_tick + timeout / 2));
    }

    /// Called in each event, after the clock is set.
    pub(crate) fn check_stall(&mut self, now: u64) {
        if self.stall_deadline().is_some_and(|deadline| now > deadline) {
            probe::mark(Mark::StalledMasterAwaitsNews);
            self.log_warning(
                "This primary has not run for the node timeout, and waits to hear whether a replica has replaced it."
                    .into(),
            );
            self.health.awaits_news_until = Some(self.clock_awake + NEWS_MS.min(self.config.node_timeout));
            (self.health.is_unsure_of_role, self.todo.update_state) = (true, true);
        }
        self.todo.update_state |=
            self.health.awaits_news_until.take_if(|end| self.clock_awake >= *end).is_some();
    }
}
