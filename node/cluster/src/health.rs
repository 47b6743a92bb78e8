//! The cluster state (`cluster_state`): whether this node may serve commands.
//!
//! A master in the minority of a partition must stop accepting writes. It must also not start again too early, because
//! the majority may have elected another master. So three rules determine the state (cluster specification,
//! "Availability"): all slots must be covered if the configuration requires it; a majority of the voting masters must
//! be reachable; and a master waits before it changes from fail to ok, long enough to learn a new configuration.
//!
//! The slots of a failed master count as covered while a replica has its chance to take over, so that the other shards
//! do not stop. This risks no write: only the rule of the majority keeps a replaced master from serving.

use base::Slot;

use crate::census::Count;
use crate::node::{Node, NodeIndex};
use crate::state::Cluster;

/// The longest delay before a master that was in a minority serves again, ms.
const MAX_REJOIN_DELAY_MS: u64 = 5000;
/// The shortest such delay, ms.
const MIN_REJOIN_DELAY_MS: u64 = 500;
/// How long a master waits after a start before it serves, ms, because it may have been replaced while it was down.
/// There is no delay if all nodes of the cluster are in this process.
pub(crate) const WRITABLE_DELAY_MS: u64 = 2000;
/// How long the slots of a failed master count as covered if it has a replica that can take over, ms.
const ELECTION_GRACE_MS: u64 = 2000;

/// Why a node does not serve commands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DownReason {
    /// It has just started, and its configuration or its data may be outdated.
    Starting,
    /// A slot has no owner or a failed one, and full coverage is required.
    SlotsUncovered,
    /// It cannot reach a majority of the voting masters.
    Minority,
    /// It can reach a majority again, has stalled, or has been replaced, and waits for configuration changes before it serves.
    Rejoining,
    /// With `synchronous-replication`: it can neither reach an in-sync replica nor have that replica removed from the set.
    Unconfirmed,
}

/// The value of `cluster_state`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    /// The node serves commands.
    Ok,
    /// The node does not serve commands, for this reason.
    Fail(DownReason),
}

#[derive(Debug)]
pub(crate) struct Health {
    state: State,
    /// These two and `awaits_news_until` are times awake.
    first_update: Option<u64>,
    last_in_minority: Option<u64>,
    /// See `stalls`.
    pub(crate) stall_deadline: Option<u64>,
    pub(crate) awaits_news_until: Option<u64>,
    pub(crate) is_unsure_of_role: bool,
    /// All failed masters were found to await an election. Cleared by each failure and each tick.
    pub(crate) elections_expected: bool,
}

impl Default for Health {
    fn default() -> Health {
        Health {
            state: State::Fail(DownReason::Starting),
            first_update: None,
            last_in_minority: None,
            stall_deadline: None,
            awaits_news_until: None,
            is_unsure_of_role: false,
            elections_expected: false,
        }
    }
}

impl Cluster {
    /// The cluster state, with the reason if it is fail.
    pub fn state(&self) -> State {
        self.health.state
    }

    /// Whether the cluster state is ok.
    pub fn is_ok(&self) -> bool {
        self.health.state == State::Ok
    }

    /// The number of voters, that is, masters with at least one slot (`cluster_size`).
    pub fn size(&self) -> usize {
        self.nodes.count(Count::Voters)
    }

    /// The number of votes that make a majority. A node that owns slots counts even if it is now a replica, as long as
    /// no other owner of the slots is known: its successor can vote, although this node has not heard of it yet.
    /// (Redis counts `cluster_size` instead. By that rule, a replica cut off while two shards changed masters needed
    /// only two votes of five, and got them.)
    pub fn quorum(&self) -> usize {
        let voters =
            if self.config.is_group { self.roster().voters.len() } else { self.nodes.count(Count::Owners) };
        voters / 2 + 1
    }

    /// Sets the state to ok without a delay, for siblings that bootstrap together and know their configuration is
    /// current.
    pub(crate) fn start_ok(&mut self) {
        self.health.state = State::Ok;
    }

    /// Updates the cluster state by the rules above, and logs a change.
    pub(crate) fn update_state(&mut self, now: u64) {
        let (master, awake) = (self.myself().is_master(), self.time_awake(now));
        let first = *self.health.first_update.get_or_insert(awake);
        // The master of a group waits until a majority has accepted its roster instead.
        let delay = if self.knows_others() && !self.config.is_group { WRITABLE_DELAY_MS } else { 0 };
        if master && !self.is_ok() && awake.saturating_sub(first) < delay {
            // That reason dates from its time as a replica, and would pass for certainty about its role.
            if self.health.state == State::Fail(DownReason::SlotsUncovered) {
                self.health.state = State::Fail(DownReason::Starting);
            }
            return;
        }
        let is_starting = master && (self.may_be_stale() || self.awaits_first_answers());
        let mut state = if is_starting { State::Fail(DownReason::Starting) } else { State::Ok };
        if self.config.require_full_coverage && !self.all_slots_covered(now) {
            state = State::Fail(DownReason::SlotsUncovered);
        }
        if self.may_lose_slots_to_successor() || master && self.health.awaits_news_until.is_some() {
            state = State::Fail(DownReason::Rejoining);
        }
        if self.in_sync.is_cut_off {
            state = State::Fail(DownReason::Unconfirmed);
        }
        // Only answers end a minority. The late news of a promotion clears a node's flags, though it may be dead by now.
        let was_in_minority = self.health.state == State::Fail(DownReason::Minority);
        let answers = |node: &Node| node.ping_sent == 0 || now <= node.ping_sent + self.config.node_timeout;
        let is_cut_off = !self.reaches_majority() || self.suspicions.poll.has_failed || self.is_silenced(now);
        if is_cut_off || (was_in_minority && !self.most_masters(answers)) {
            state = State::Fail(DownReason::Minority);
            self.health.last_in_minority = Some(awake);
        }
        let rejoin_delay = self.config.node_timeout.clamp(MIN_REJOIN_DELAY_MS, MAX_REJOIN_DELAY_MS);
        let since_minority = self.health.last_in_minority.map_or(u64::MAX, |at| awake.saturating_sub(at));
        let has_lease = self.config.is_group && self.config.synchronous;
        if state == State::Ok && !self.is_ok() && master && !has_lease && since_minority < rejoin_delay {
            state = State::Fail(DownReason::Rejoining);
        }
        let was_ok = self.is_ok();
        self.health.state = state;
        self.has_live_data |= master && self.is_ok();
        match (was_ok, state) {
            (false, State::Ok) => self.log_notice("Cluster state changed: ok".into()),
            (true, State::Fail(_)) => self.log_warning("Cluster state changed: fail".into()),
            _ => {}
        }
    }

    /// Whether this master may have been replaced while it was down, and most masters have had no chance to tell it. They count
    /// as reachable for the node timeout.
    fn awaits_first_answers(&self) -> bool {
        !self.is_ok()
            && self.has_replicas()
            && self.myself().serves_slots()
            && !self.config.is_group
            && !self.most_masters(|node| node.is_myself() || node.sibling || node.data_received > 0)
    }

    /// Whether the cluster has nodes outside this process.
    fn knows_others(&self) -> bool {
        self.nodes.count(Count::Peers) > 0
    }

    /// Whether this node reaches the masters of most shards. If an owner of slots says that it is a replica before the
    /// claim of its successor has arrived, the successor counts.
    pub(crate) fn reaches_majority(&self) -> bool {
        let reaches_voters = self.nodes.count(Count::ReachableVoters) >= self.quorum();
        if reaches_voters || self.config.is_group || self.size() == self.nodes.count(Count::Owners) {
            return reaches_voters;
        }
        self.most_masters(|_| true)
    }

    /// Whether the masters of most shards are reachable and pass `test`.
    pub fn most_masters(&self, test: impl Fn(&Node) -> bool) -> bool {
        if self.config.is_group {
            let reached = self.nodes().filter(|node| node.is_voter() && !node.is_unreachable() && test(node));
            return reached.count() >= self.quorum();
        }
        let (mut shards, mut reached) = (0, 0);
        for owner in self.nodes().filter(|node| !node.slots.is_empty()) {
            let master: &Node = owner.master.map_or(owner, |master| &self.nodes[master]);
            shards += 1;
            reached += usize::from(master.is_master() && !master.is_unreachable() && test(master));
        }
        reached > shards / 2
    }

    fn awaits_election(&self, master: NodeIndex, now: u64) -> bool {
        let is_recent = now < self.nodes[master].fail_time + ELECTION_GRACE_MS;
        is_recent && self.candidates(master).next().is_some()
    }

    fn all_slots_covered(&mut self, now: u64) -> bool {
        if self.nodes.count(Count::Slots) < Slot::all().len() {
            return false;
        }
        if self.nodes.count(Count::FailedOwners) == 0 {
            return true;
        }
        if !self.is_ok() || self.config.standard_elections {
            return false;
        }
        if !self.health.elections_expected {
            let failed = self.nodes.select(|node| node.is_failed() && !node.slots.is_empty());
            self.health.elections_expected = failed.iter().all(|master| self.awaits_election(*master, now));
        }
        self.health.elections_expected
    }
}
