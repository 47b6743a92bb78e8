//! Elections: a replica asks the masters for votes to replace its master. `voting` has the voter's side.
//!
//! A candidate takes a new epoch and asks all nodes. With the votes of a majority it becomes the master, with that
//! epoch (cluster specification, "Replica election and promotion"). The specification keeps candidates apart by
//! delays. Here each delay is replaced by what it stands for:
//!
//! - The voters must know of the failure: the candidate sends FAIL on the same links just before its request.
//! - The replica with the newest data should win: it asks the other replicas of its shard for their offsets, and
//!   starts as soon as the answers show that it is the best. The others wait by rank.
//! - Candidates of different shards must not take the same epoch: of S shards, the i-th takes only epochs that leave
//!   the remainder i when divided by S. So all masters of a lost machine are replaced at the same time.
//!
//! Redis and Valkey vote only in the newest epoch they know. Where they are voters, failed shards take turns.

use std::collections::{BTreeMap, BTreeSet};

use base::NodeId;
use base::probe::{self, Mark};

use crate::census::Count;
use crate::node::{Flags, Node, NodeIndex};
use crate::state::Cluster;
use crate::voting::VOTE_PAUSE;
use crate::wire::{Body, Header, HeartbeatKind, message_flag, own_flag};

/// The delay of a replica that does not know that it is the best, ms. Up to the same again is added at random, and
/// twice as much for each rank.
const DELAY_MS: u64 = 250;
/// `DELAY_MS` in the specification.
const STANDARD_DELAY_MS: u64 = 500;
/// The length of a shard's turn where voters take one epoch at a time, ms.
const TURN_MS: u64 = 200;
/// How long a replica holds back after another one of its shard has asked for votes, ms.
const GIVE_WAY_MS: u64 = 1000;
/// The shortest election timeout, ms.
const MIN_ELECTION_MS: u64 = 2000;
/// The least and the most time before a candidate asks again, ms. In between it doubles.
const RETRY_MS: (u64, u64) = (100, 1000);
/// The least time where candidates do not cancel each other, ms. There, asking again mostly slows down slow voters.
const PARALLEL_RETRY_MS: u64 = 500;
/// Added for each shard, ms: a voter may have that many requests to answer.
const RETRY_PER_SHARD_MS: u64 = 2;
/// The shortest time between log lines about the same obstacle, ms.
const RELOG_MS: u64 = 1000;

/// Why a replica cannot take over yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Obstacle {
    DataAge,
    Empty,
    FirstSync,
    OutOfStep,
    OutOfSync,
    StreamStuck,
    WaitingDelay,
    Expired,
    WaitingVotes,
}

/// The votes for one epoch. The voters are fixed when the candidate asks, so a shard that changes its master meanwhile
/// counts once, and a vote of its old master still counts.
#[derive(Debug)]
struct Ballot {
    epoch: u64,
    /// The voters that have not voted yet.
    awaited: BTreeSet<NodeId>,
    votes: BTreeSet<NodeId>,
    quorum: usize,
    /// The nodes that were asked to witness the candidacy, and whether they have (see `in_sync::witnesses`).
    witnesses: BTreeMap<NodeId, bool>,
    /// Whether another candidate has asked in the same epoch.
    contested: bool,
}

/// The current election of this node.
#[derive(Debug, Default)]
pub(crate) struct Election {
    /// When it was scheduled; 0 when there is none.
    scheduled: u64,
    /// This node's offset at that time. If the master still writes, each replica would otherwise find its own offset
    /// newer than those it has heard.
    offset: i64,
    rank: usize,
    /// The random part of the delay, ms.
    jitter: u64,
    /// When another replica of the shard first asked for votes. That may have been while this node was standing back.
    rival_asked: Option<u64>,
    /// When this node first asked for votes.
    started: Option<u64>,
    /// When it asks next.
    due: u64,
    /// Earlier ballots stay open, because their votes may only be slow.
    ballots: Vec<Ballot>,
    obstacle: Option<(Obstacle, u64)>,
}

impl Election {
    /// Cancels the election.
    pub(crate) fn forget(&mut self) {
        *self = Election::default();
    }

    pub(crate) fn is_scheduled(&self) -> bool {
        self.scheduled != 0
    }

    /// Whether votes that were given may still count.
    pub(crate) fn has_ballots(&self) -> bool {
        !self.ballots.is_empty()
    }
}

impl Cluster {
    /// How long a candidate waits for votes, ms.
    pub(crate) fn election_timeout(&self) -> u64 {
        (self.config.node_timeout * 2).max(MIN_ELECTION_MS)
    }

    /// When this node asks for votes next.
    pub(crate) fn election_deadline(&self) -> Option<u64> {
        (self.election.due > self.clock).then_some(self.election.due)
    }

    /// Runs the next step of a failover if the master has failed or a manual failover is ready.
    pub(crate) fn continue_failover(&mut self, now: u64) {
        if let Some(rival) = self.failed_candidate() {
            return self.continue_reelection(rival, now);
        }
        let manual = self.manual.can_start(now);
        let is_due = |master: &NodeIndex| manual || (self.is_willing() && self.nodes[*master].is_failed());
        let Some(master) = self.myself().master.filter(is_due) else { return self.election.forget() };
        // A member of the in-sync set has every acknowledged write, however long ago it heard its master.
        let may_lag = !manual && !self.is_in_sync();
        if self.is_out_of_sync() && !self.manual.is_forced {
            probe::mark(Mark::ReplicaIsOutOfSync);
            self.ask_for_newer_set(now);
            return self.stand_back(Obstacle::OutOfSync, now);
        }
        if self.replication.is_stuck {
            return self.stand_back(Obstacle::StreamStuck, now);
        }
        if self.manual.is_unasked && self.awaits_first_sync(master) {
            probe::mark(Mark::ForceAwaitsFirstSync);
            return self.stand_back(Obstacle::FirstSync, now);
        }
        let must_stand = self.progress.has_denied_older && !self.has_live_data;
        if may_lag && self.is_data_too_old(now) && !must_stand {
            return self.log_obstacle(Obstacle::DataAge, now);
        }
        if may_lag && (self.is_held_as_empty() || self.awaits_return(master, now)) {
            probe::mark(Mark::ReplicaAwaitsMaster);
            let obstacle = if self.is_held_as_empty() { Obstacle::Empty } else { Obstacle::OutOfStep };
            return self.stand_back(obstacle, now);
        }
        let timeout = self.election_timeout();
        if let Some(started) = self.election.started.filter(|started| now > started + timeout) {
            // Voters that are bound to different candidates, or by different epochs, must all become free first.
            let must_rest = self.rivals().next().is_some() || !self.votes_in_parallel();
            if must_rest && now <= started + 2 * timeout {
                return self.log_obstacle(Obstacle::Expired, now);
            }
            self.election.forget();
        }
        if self
            .vote_pause(master, self.my_id(), self.nodes[master].config_epoch, manual)
            .is_some_and(|end| now < end)
            && self.config.is_group
        {
            return self.stand_back(Obstacle::WaitingDelay, now);
        }
        if !self.election.is_scheduled() {
            self.schedule_election(master, manual, now);
        }
        if self.election.started.is_none() && !manual {
            self.update_rank();
            if now < self.election.due {
                return self.log_obstacle(Obstacle::WaitingDelay, now);
            }
        }
        self.ask_missing_witnesses();
        let is_won = |b: &&Ballot| self.has_majority(b) && b.epoch > self.nodes[master].config_epoch;
        if let Some(epoch) = self.election.ballots.iter().rfind(is_won).map(|ballot| ballot.epoch) {
            if !manual {
                probe::mark(Mark::FailedMasterIsReplaced);
            }
            self.win(epoch, now);
        } else if (now >= self.election.due || self.needs_other_voters()) && !self.gives_way(manual) {
            self.ask_for_votes(master, manual, now);
        } else {
            self.log_obstacle(Obstacle::WaitingVotes, now);
        }
    }

    /// See `in_sync::reelection`.
    fn continue_reelection(&mut self, rival: NodeId, now: u64) {
        let is_won = |b: &&Ballot| self.has_majority(b) && b.epoch > self.myself().config_epoch;
        if let Some(epoch) = self.election.ballots.last().filter(is_won).map(|ballot| ballot.epoch) {
            self.election.forget();
            self.win_reelection(epoch, now);
        } else if now >= self.election.due
            && (self.config.is_group || self.nodes.count(Count::ReachableVoters) > self.quorum())
        {
            let due = now + self.config.node_timeout.max(MIN_ELECTION_MS);
            self.election = Election { due, ..Election::default() };
            self.open_ballot(self.me);
            self.ask_for_reelection(rival);
        }
    }

    fn has_majority(&self, ballot: &Ballot) -> bool {
        let is_witnessed = |voter: &&NodeId| {
            self.witnesses_for(**voter, ballot.epoch)
                .iter()
                .all(|witness| ballot.witnesses.get(witness) == Some(&true))
        };
        ballot.votes.len() >= ballot.quorum
            && ballot.votes.iter().filter(is_witnessed).count() >= ballot.quorum
    }

    fn ask_missing_witnesses(&mut self) {
        let has_votes = |ballot: &Ballot| ballot.votes.len() >= ballot.quorum;
        let Some(at) = self.election.ballots.iter().rposition(has_votes) else { return };
        let ballot = &self.election.ballots[at];
        let mut missing: BTreeSet<NodeId> =
            ballot.votes.iter().flat_map(|voter| self.witnesses_for(*voter, ballot.epoch)).collect();
        missing.retain(|witness| !ballot.witnesses.contains_key(witness));
        if !missing.is_empty() && !self.has_majority(ballot) {
            self.ask_witnesses(&missing, ballot.epoch);
            self.election.ballots[at].witnesses.extend(missing.into_iter().map(|witness| (witness, false)));
        }
    }

    /// Notes that `witness` has stored this node's candidacy in `epoch`.
    pub(crate) fn witness_received(&mut self, witness: NodeId, epoch: u64) {
        if let Some(ballot) = self.election.ballots.iter_mut().find(|ballot| ballot.epoch == epoch) {
            ballot.witnesses.insert(witness, true);
            self.todo.failover = true;
        }
    }

    fn stand_back(&mut self, obstacle: Obstacle, now: u64) {
        let Election { obstacle: last, rival_asked, .. } = self.election;
        self.election = Election { obstacle: last, rival_asked, ..Election::default() };
        self.log_obstacle(obstacle, now);
    }

    /// Checks `cluster-replica-validity-factor`: a replica that was disconnected from its master for too long must not
    /// replace it.
    pub(crate) fn is_data_too_old(&self, now: u64) -> bool {
        let factor = self.config.replica_validity_factor;
        // A master that has made way had all data then, also if its successor fails before it has connected.
        let is_intact = self.replication.offset > 0 && !self.is_outlived_by_master();
        let had_data_at = if is_intact { self.had_data_at } else { 0 };
        let age = now.saturating_sub(self.replication.master_last_seen.max(had_data_at));
        // Do not count the time it took to detect the failure.
        let age = if age > self.config.node_timeout { age - self.config.node_timeout } else { age };
        factor != 0 && age > self.config.repl_ping_period_s * 1000 + self.config.node_timeout * factor
    }

    fn schedule_election(&mut self, master: NodeIndex, manual: bool, now: u64) {
        let (offset, jitter) = (self.replication.offset, self.random.below(self.base_delay()));
        let rival_asked = self.election.rival_asked;
        self.election =
            Election { scheduled: now, due: now, offset, jitter, rival_asked, ..Election::default() };
        if !manual {
            self.election.rank = self.rank();
            self.election.due = self.start_time();
            for rival in self.rivals().collect::<Vec<_>>() {
                if self.is_still_lost(master) {
                    self.send_to(rival, self.packet(0, Body::Fail(self.nodes[master].id)));
                }
                self.send_heartbeat(rival, HeartbeatKind::Ping, now);
            }
        }
        let (wait, rank) = (self.election.due - now, self.election.rank);
        self.log_notice(format!(
            "Start of election delayed for {wait} milliseconds (rank #{rank}, offset {offset})."
        ));
    }

    /// Whether a candidate may repeat that `master` has failed. If it did so for one that is back, two candidates with
    /// half of the votes each would keep it failed for ever.
    fn is_still_lost(&self, master: NodeIndex) -> bool {
        let node = &self.nodes[master];
        node.is_failed() && (node.ping_sent != 0 || node.pong_received <= node.fail_time)
    }

    /// Whether a better replica stands too. Asking again would keep voters bound to this one.
    fn gives_way(&self, manual: bool) -> bool {
        match manual {
            true => self.rivals().any(|rival| Some(self.nodes[rival].id) == self.manual.rival),
            false => {
                self.election.started.is_some() && self.election.rival_asked.is_some() && self.rank() > 0
            }
        }
    }

    fn base_delay(&self) -> u64 {
        if self.config.standard_elections { STANDARD_DELAY_MS } else { DELAY_MS }
    }

    /// The replicas of `master` that can stand for election.
    pub(crate) fn candidates(&self, master: NodeIndex) -> impl Iterator<Item = NodeIndex> {
        let stands = |node: &Node| !node.is_unreachable() && !node.flags.has(Flags::NOFAILOVER);
        self.nodes[master]
            .replicas
            .iter()
            .copied()
            .filter(move |replica| stands(&self.nodes[*replica]) && !self.is_excluded(*replica, master))
    }

    /// The other candidates of this shard.
    fn rivals(&self) -> impl Iterator<Item = NodeIndex> {
        self.candidates(self.my_master()).filter(|replica| *replica != self.me)
    }

    /// The number of rivals that have newer data, or the same offset and a lesser ID.
    fn rank(&self) -> usize {
        let (offset, id) = (self.election.offset, self.my_id());
        let rivals = self.rivals().map(|rival| &self.nodes[rival]);
        rivals.filter(|node| node.offset > offset || (node.offset == offset && node.id < id)).count()
    }

    /// Moves the start by what the rivals have announced since the election was scheduled.
    fn update_rank(&mut self) {
        let (rank, old) = (self.rank(), self.election.rank);
        if rank > old {
            let added = (rank - old) as u64 * 2 * self.base_delay();
            self.log_routine(format!(
                "Replica rank updated to #{rank}, added {added} milliseconds of delay."
            ));
        }
        self.election.rank = rank;
        self.election.due = self.start_time();
    }

    fn start_time(&self) -> u64 {
        let Election { scheduled, rank, jitter, rival_asked, .. } = self.election;
        let by_rank = scheduled + jitter + self.base_delay() * (1 + 2 * rank as u64);
        if self.config.standard_elections {
            return by_rank;
        }
        let is_best = rank == 0 && self.rivals().all(|rival| self.nodes[rival].offset_received >= scheduled);
        let mut start = if is_best { scheduled } else { by_rank };
        if !self.votes_in_parallel() {
            let before = self.nodes.iter().take_while(|(node, _)| *node != self.my_master());
            // Masters that were replaced meanwhile still count, or the turns would shrink as they pass.
            let is_lost =
                |n: &Node| n.is_unreachable() && (n.is_voter() || n.fail_time + GIVE_WAY_MS > scheduled);
            start += before.filter(|(_, node)| node.is_master() && is_lost(node)).count() as u64 * TURN_MS;
        }
        let Some(asked) = rival_asked else { return start };
        match self.voters_bound_until().filter(|end| rank > 0 && *end > asked) {
            // To ask would bind them again. The better replica needs them, and one more request.
            Some(end) => {
                probe::mark(Mark::CandidateLetsVotesLapse);
                start.max(end + 2 * RETRY_MS.1)
            }
            None => start.max(asked + GIVE_WAY_MS),
        }
    }

    /// Until when those who have voted for this node in an earlier election refuse its rivals.
    fn voters_bound_until(&self) -> Option<u64> {
        let (epoch, at) = self.last_vote_received?;
        let may_win = epoch > self.nodes[self.my_master()].config_epoch;
        may_win.then_some(at + self.config.node_timeout * VOTE_PAUSE)
    }

    /// Whether all voters that can answer vote in several epochs at a time.
    fn votes_in_parallel(&self) -> bool {
        !self.config.standard_elections
            && self.nodes().filter(|node| can_vote(node)).all(|node| node.is_ringmaster)
    }

    /// Whether so many voters were replaced that the last ballot cannot be won, although a new one can.
    fn needs_other_voters(&self) -> bool {
        let Some(ballot) = self.election.ballots.last() else { return true };
        let missing = ballot.quorum.saturating_sub(ballot.votes.len());
        let left = ballot.awaited.iter().filter(|id| self.find_node(**id).is_some_and(can_vote));
        !self.config.standard_elections
            && left.take(missing).count() < missing
            && self.nodes.count(Count::ReachableVoters) >= self.quorum()
    }

    fn ask_for_votes(&mut self, master: NodeIndex, manual: bool, now: u64) {
        // Redis votes about a master once in two node timeouts, so its votes are collected in one epoch if possible.
        let is_current = |ballot: &Ballot| ballot.epoch == self.current_epoch && !ballot.contested;
        let goes_on = self.election.ballots.last().is_some_and(|ballot| {
            self.config.standard_elections
                || (is_current(ballot) && !self.votes_in_parallel() && !self.needs_other_voters())
        });
        if !goes_on {
            self.open_ballot(master);
        }
        let waited = now - *self.election.started.get_or_insert(now);
        let least = if self.votes_in_parallel() { PARALLEL_RETRY_MS } else { RETRY_MS.0 };
        let wait = waited.clamp(least, RETRY_MS.1) + self.size() as u64 * RETRY_PER_SHARD_MS;
        self.election.due = now + wait + self.random.below(wait / 2);
        if self.election.ballots.last().is_some_and(|ballot| ballot.epoch == self.current_epoch) {
            if self.is_still_lost(master) {
                self.send_fail(master);
            }
            // A replica that believes itself in sync lets the voters check that, so that it knows what it risks.
            let forced = if self.manual.is_forced && self.is_out_of_sync() { own_flag::FORCED } else { 0 };
            let flags = if manual { message_flag::FORCE_ACK } else { 0 };
            let bytes = self.packet_with(flags, Body::AuthRequest, |header| header.own_flags |= forced);
            self.broadcast(&bytes);
        }
    }

    fn open_ballot(&mut self, master: NodeIndex) {
        // Shards are counted by their first slots, which a failover does not change.
        let firsts: Vec<_> = self
            .nodes()
            .filter(|node| !node.slots.is_empty())
            .filter_map(|node| node.slots.iter().next())
            .collect();
        let mine = self.nodes[master].slots.iter().next();
        let place = firsts.iter().filter(|first| Some(**first) < mine).count();
        let epoch = self.take_epoch(place, if self.config.standard_elections { 1 } else { firsts.len() });
        let awaited =
            self.nodes().filter(|node| node.is_voter() && !node.is_myself()).map(|node| node.id).collect();
        // The vote of a master may have passed to the node that it stands against.
        let has_vote = self.myself().is_voter() && (master != self.me || self.config.is_group);
        self.election.ballots.push(Ballot {
            epoch,
            awaited,
            // It takes this vote back by giving up the ballot.
            votes: has_vote.then(|| self.my_id()).into_iter().collect(),
            witnesses: BTreeMap::new(),
            quorum: self.quorum(),
            contested: false,
        });
        self.log_routine(format!("Starting a failover election for epoch {epoch}."));
    }

    fn win(&mut self, epoch: u64, now: u64) {
        self.log_notice("Failover election won: I'm the new primary.".into());
        if self.myself().config_epoch < epoch {
            self.nodes[self.me].config_epoch = epoch;
            self.log_routine(format!("configEpoch set to {epoch} after successful failover"));
        }
        self.take_over_from_master(now);
    }

    fn log_obstacle(&mut self, obstacle: Obstacle, now: u64) {
        if self.election.obstacle.is_some_and(|(last, at)| last == obstacle && now < at + RELOG_MS) {
            return;
        }
        self.election.obstacle = Some((obstacle, now));
        let text = match obstacle {
            Obstacle::DataAge => {
                "Disconnected from primary for longer than allowed. Please check the \
                 'cluster-replica-validity-factor' configuration option."
            }
            Obstacle::Empty => {
                "I have no data from my primary, and 'cluster-replica-no-failover' is if-empty."
            }
            Obstacle::FirstSync => {
                "My primary is not flagged as failing, and I have not synchronized with it yet."
            }
            Obstacle::OutOfStep => {
                "I may be missing writes from my primary. Waiting up to the node timeout for it to come back."
            }
            Obstacle::OutOfSync => &format!(
                "I'm not an in-sync replica, so I may be missing acknowledged writes. {} FAILOVER FORCE accepts that.",
                if self.config.is_group { "GROUP" } else { "CLUSTER" }
            ),
            Obstacle::StreamStuck => {
                "The last writes of my primary are waiting for a script that cannot be killed."
            }
            Obstacle::WaitingDelay => "Waiting the delay before I can start a new failover.",
            Obstacle::Expired => "Failover attempt expired.",
            Obstacle::WaitingVotes => "Waiting for votes, but majority still not reached.",
        };
        self.log_routine(format!("Currently unable to failover: {text}"));
        if let Some(Ballot { quorum, votes, .. }) = self.election.ballots.last() {
            let votes = votes.len();
            self.log_routine(format!("Needed quorum: {quorum}. Number of votes received so far: {votes}"));
        }
    }

    /// Counts a vote for this node. The current epoch in its header is the epoch it was given in.
    pub(crate) fn vote_received(&mut self, sender: NodeIndex, header: &Header) {
        // It binds its voter even if this node has given up meanwhile.
        let earlier = self.last_vote_received.map_or(0, |(epoch, _)| epoch);
        self.last_vote_received = Some((header.current_epoch.max(earlier), self.clock));
        if let Some(ballot) = self.election.ballots.iter_mut().find(|b| b.epoch == header.current_epoch)
            && ballot.awaited.remove(&self.nodes[sender].id)
        {
            ballot.votes.insert(header.sender);
            self.todo.failover |= ballot.votes.len() >= ballot.quorum;
        }
    }

    /// Notes that another replica asks for votes.
    pub(crate) fn other_candidate_seen(&mut self, candidate: NodeIndex, request: &Header, now: u64) {
        if let Some(ballot) = self.election.ballots.last_mut() {
            ballot.contested |= ballot.epoch == request.current_epoch;
        }
        if self.myself().is_replica() && self.nodes[candidate].master == self.myself().master {
            self.election.rival_asked.get_or_insert(now);
            let are_manual =
                request.message_flags & message_flag::FORCE_ACK != 0 && self.manual.can_start(now);
            if are_manual && request.sender < self.my_id() {
                probe::mark(Mark::ManualCandidateGivesWay);
                self.manual.rival = Some(request.sender);
            }
        }
    }
}

fn can_vote(node: &Node) -> bool {
    node.is_voter() && !node.is_unreachable()
}
