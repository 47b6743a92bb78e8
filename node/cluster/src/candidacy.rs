//! Whether a replica may replace its master without an operator's order, and from when on.
//!
//! Fast failure detection flags a killed master before a supervisor has had the time to bring it back with its files.
//! That is a gain only if the replica has what the master had. So a replica stands at once only if it was *in step* when
//! the master stopped answering. Any other waits until the master has been gone for the node timeout, as it would by
//! the specification.
//!
//! A replica pings its master several times a second (`master_watch`), and each answer has the master's offset. When
//! the replica has reached that offset, it has all writes from before the ping. So a replica that was stalled itself,
//! and cannot know what it has missed, is not in step either.

use crate::config::NoFailover;
use crate::node::{Node, NodeIndex};
use crate::state::{Cluster, Replication};

/// A replica is in step if it can lack only the writes of this time, ms. It covers two pings.
const LAG_MS: u64 = 1000;

/// How far a replica is known to have followed its master. Times are in ms since 1970.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// The master's offset at some time, until the replica has reached it.
    goal: Option<(i64, u64)>,
    /// The replica has all writes from before this time.
    complete_at: Option<u64>,
    /// The replica has denied its vote to a candidate with older data.
    pub(crate) has_denied_older: bool,
}

impl Cluster {
    /// Stores the reported replication state. Cheap; call it before ticks and packets.
    pub fn set_replication(&mut self, replication: Replication) {
        let was_up = std::mem::replace(&mut self.replication, replication).link_up;
        self.has_live_data |= self.myself().is_replica() && replication.master_last_seen != 0;
        if !replication.link_up {
            self.doubt_pause();
        } else if !was_up {
            self.forget_own_overruling();
        }
        if replication.left_behind {
            self.progress = Progress::default();
        } else if let Some(master) = self.myself().master.filter(|_| replication.link_up && !was_up)
            && !self.nodes[master].is_failed()
        {
            // The master may be lost before it has answered another ping. If it has been silent for long, its last offset says nothing.
            self.set_goal(master, replication.master_last_seen);
        }
        self.check_goal();
        self.slots.copies.note_offset(replication.offset);
    }

    /// Notes the offset that `master` has announced last, as that of the time `at`.
    pub(crate) fn set_goal(&mut self, master: NodeIndex, at: u64) {
        // A master that is back is about to lose its flag. Catching up with it is no reason to replace it.
        let is_back = self.nodes[master].is_failed() && self.nodes[master].probe.gone_since().is_some();
        if self.replication.link_up && !is_back {
            self.progress.goal = Some((self.nodes[master].offset, at));
            self.check_goal();
        }
    }

    fn check_goal(&mut self) {
        if let Some((_, at)) = self.progress.goal.take_if(|(offset, _)| *offset <= self.replication.offset) {
            self.progress.complete_at = Some(at);
            // That offset is from after this node's start, so it includes whatever a restart has lost.
            if self.nodes[self.my_master()].offset_received != 0 {
                self.in_sync.is_whole = Some(true);
            }
        }
    }

    /// Whether this replica takes over without an order, if it has the data.
    pub(crate) fn is_willing(&self) -> bool {
        self.leaving.is_none() && self.config.replica_no_failover != NoFailover::Yes
    }

    /// `cluster-replica-no-failover if-empty`. Only an election after a failure must ask: the other ways to take over
    /// need the master's stream, or an offset greater than the master's.
    pub(crate) fn is_held_as_empty(&self) -> bool {
        // A master that has loaded its keys and not written since has the offset 0 too.
        let is_empty = self.replication.offset == 0 && self.progress.complete_at.is_none();
        is_empty && self.config.replica_no_failover == NoFailover::IfEmpty
    }

    /// Whether FORCE would replace the data of a working `master` with what this replica has from an earlier run or shard.
    pub(crate) fn awaits_first_sync(&self, master: NodeIndex) -> bool {
        let node = &self.nodes[master];
        let may_be_ahead = node.offset_received == 0 || node.offset > self.replication.offset;
        !self.has_live_data && !node.is_unreachable() && may_be_ahead
    }

    /// Whether this member of a group has restarted with newer data than `candidate`, which asks for its vote with this
    /// `offset`. It must then stand itself, however old its files are, or that election would overwrite them.
    pub(crate) fn stands_instead_of(&self, candidate: NodeIndex, offset: u64) -> bool {
        let node = &self.nodes[candidate];
        // Candidates rank each other by their offsets, so these must agree with the positions.
        let is_newer = self.announced_position().zip(node.position).is_some_and(|(own, other)| own > other)
            && self.replication.offset > offset as i64;
        let may_stand = self.is_willing() && !self.has_in_sync_set() && node.master == self.myself().master;
        is_newer && may_stand && !self.has_live_data
    }

    /// Whether the master has gone on without this replica for longer than a handshake takes, since `had_data_at`.
    pub(crate) fn is_outlived_by_master(&self) -> bool {
        let was_brief = self.nodes[self.my_master()].data_received <= self.had_data_at + LAG_MS;
        // A member of a group is left behind only by a stream that it cannot apply.
        self.replication.left_behind && (self.config.is_group || !was_brief)
    }

    pub(crate) fn was_in_step_at(&self, time: u64) -> bool {
        self.progress.complete_at.is_some_and(|at| time <= at + LAG_MS)
    }

    /// Whether this replica was not in step with its failed `master`, which still has time to come back.
    pub(crate) fn awaits_return(&self, master: NodeIndex, now: u64) -> bool {
        let node = &self.nodes[master];
        let was_in_step = self.was_in_step_at(silent_since(node, now));
        let gone_since = node.probe.gone_since().unwrap_or(node.created).max(node.data_received);
        !was_in_step && !self.config.standard_elections && now <= gone_since + self.config.node_timeout
    }

    /// The same as a voter sees it, for a `candidate` that does not hold back by itself: Redis or Valkey. The voter's
    /// last offset of the master may be seconds old, so it notices only a candidate that is further behind.
    pub(crate) fn is_too_early(&self, candidate: NodeIndex, master: NodeIndex, now: u64) -> bool {
        let (candidate, master) = (&self.nodes[candidate], &self.nodes[master]);
        let may_return = master.probe.gone_since().is_some_and(|at| now <= at + self.config.node_timeout);
        may_return && !candidate.is_ringmaster && candidate.offset < master.offset
    }

    /// Whether this replica, which replaces `master` now, may lack more than the last second of its writes.
    pub(crate) fn may_be_far_behind(&self, master: NodeIndex, now: u64) -> bool {
        let is_chosen = self.manual.can_start(now) && !self.manual.is_forced;
        // If the failover comes late, the master may have been silent for this replica alone.
        let end = silent_since(&self.nodes[master], now).max(now.saturating_sub(self.election_timeout()));
        let unwatched = if self.config.fast_failure_detection { 0 } else { self.config.ping_interval_ms() };
        !is_chosen && !self.is_in_sync() && !self.was_in_step_at(end.saturating_sub(unwatched))
    }
}

fn silent_since(master: &Node, now: u64) -> u64 {
    if master.ping_sent == 0 { now } else { master.ping_sent }
}
