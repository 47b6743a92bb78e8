//! The voter's side of an election. `election` has the candidate's, which counts the votes.
//!
//! A master votes once per epoch, for a replica whose master is FAIL and whose slot claims are not outdated. So no two
//! candidates win the same epoch.
//!
//! The specification remembers only the last vote, and therefore refuses all epochs but the newest: of requests that
//! cross each other, one survives. This voter remembers each epoch it has voted in, and takes requests in any order.
//! Only the votes about one master must ascend. `nodes.conf` has the greatest epoch, and after a restart everything up
//! to it counts as used.

use std::collections::BTreeSet;

use base::NodeId;
use base::probe::{self, Mark};

use crate::effects::Save;
use crate::node::NodeIndex;
use crate::state::Cluster;
use crate::wire::{Body, Header, message_flag, own_flag};

/// How long a voter does not vote for another replica of the same master, in node timeouts.
pub(crate) const VOTE_PAUSE: u64 = 2;
/// The most epochs that are remembered one by one.
const REMEMBERED: usize = 4096;

/// The epochs in which this node cannot vote any more.
#[derive(Debug, Default)]
pub(crate) struct UsedEpochs {
    all_up_to: u64,
    later: BTreeSet<u64>,
}

impl UsedEpochs {
    pub(crate) fn up_to(epoch: u64) -> UsedEpochs {
        UsedEpochs { all_up_to: epoch, later: BTreeSet::new() }
    }

    pub(crate) fn contains(&self, epoch: u64) -> bool {
        epoch <= self.all_up_to || self.later.contains(&epoch)
    }

    fn insert(&mut self, epoch: u64) {
        self.later.insert(epoch);
        if self.later.len() > REMEMBERED {
            self.all_up_to = self.later.pop_first().expect("it is not empty");
        }
    }
}

/// This node's last vote for a replica of some master.
#[derive(Debug)]
pub(crate) struct Vote {
    candidate: NodeId,
    epoch: u64,
    at: u64,
}

impl Cluster {
    /// Handles a vote request. The vote is on disk before the reply leaves.
    pub(crate) fn vote_requested(&mut self, candidate: NodeIndex, request: &Header, now: u64) {
        if self.nodes[candidate].master == Some(self.me) {
            self.challenged_until = self.time_awake(now) + self.election_timeout();
        }
        if !self.myself().is_voter() {
            return self.other_candidate_seen(candidate, request, now);
        }
        let label = self.nodes[candidate].label();
        if let Some(reason) = self.reason_to_deny(candidate, request, now) {
            self.tell_of_exclusion(candidate);
            return self.log_routine_warning(format!("Failover auth denied to {label} {reason}"));
        }
        let is_manual = request.message_flags & message_flag::FORCE_ACK != 0;
        if !is_manual && self.stands_instead_of(candidate, request.offset) {
            probe::mark(Mark::RestartedMemberDeniesVote);
            self.progress.has_denied_older = true;
            return self.log_routine_warning(format!("Failover auth denied to {label}: I have newer data"));
        }
        if let Some(master) = self.nodes[candidate].master {
            self.vote_unless_outdated(candidate, master, request, now);
        }
    }

    /// Votes for `candidate` to replace `master`, unless it asks for slots that have a newer owner.
    pub(crate) fn vote_unless_outdated(
        &mut self,
        candidate: NodeIndex,
        master: NodeIndex,
        request: &Header,
        now: u64,
    ) {
        let (epoch, label) = (request.current_epoch, self.nodes[candidate].label());
        if let Some((slot, owner)) = self.outdated_claim(candidate, request) {
            let (epoch, asked) = (self.nodes[owner].config_epoch, request.config_epoch);
            let reason = format!(": slot {slot} epoch ({epoch}) > reqEpoch ({asked})");
            self.log_routine_warning(format!("Failover auth denied to {label} {reason}"));
            // The owner may be the failed master itself, which cannot send the UPDATE any more, so the voter must.
            return self.send_update(candidate, owner);
        }
        // In a group, a candidate votes too.
        if self.config.is_group {
            self.todo.announce |= self.election.has_ballots();
            self.election.forget();
        }
        self.used_epochs.insert(epoch);
        self.last_vote_epoch = self.last_vote_epoch.max(epoch);
        self.nodes[master].vote = Some(Box::new(Vote { candidate: request.sender, epoch, at: now }));
        self.note_vote(candidate, master, epoch);
        self.todo.request_save(Save::Promise);
        // With a newer epoch in the header, the candidate could take this for a vote in a later ballot.
        self.send_to(candidate, self.packet_with(0, Body::AuthAck, |header| header.current_epoch = epoch));
        self.log_routine(format!("Failover auth granted to {label} for epoch {epoch}"));
    }

    fn reason_to_deny(&self, candidate: NodeIndex, request: &Header, now: u64) -> Option<String> {
        let (asked, current) = (request.current_epoch, self.current_epoch);
        let (node, standard) = (&self.nodes[candidate], self.config.standard_elections);
        let last = node.master.and_then(|master| self.nodes[master].vote.as_deref());
        if asked < current && (standard || last.is_some_and(|last| asked < last.epoch)) {
            return Some(format!(": reqEpoch ({asked}) < curEpoch({current})"));
        }
        if self.used_epochs.contains(asked) {
            return Some(format!(": already voted for epoch {asked}"));
        }
        let Some(master) = node.master.filter(|_| !node.is_master()) else {
            let why = if node.is_master() { "it is a primary node" } else { "I don't know its primary" };
            return Some(format!("for epoch {asked}: {why}"));
        };
        let manual = request.message_flags & message_flag::FORCE_ACK != 0;
        if !self.nodes[master].is_failed() && !manual {
            return Some(format!("for epoch {asked}: its primary is up"));
        }
        // `manual` does not tell of an operator's order: Valkey 9 also sets it when it believes that it has all writes.
        if self.is_excluded(candidate, master) && request.own_flags & own_flag::FORCED == 0 {
            probe::mark(Mark::VoterRefusesReplicaOutOfSync);
            return Some(format!("for epoch {asked}: it is not an in-sync replica of its primary"));
        }
        if !manual && !standard && self.is_too_early(candidate, master, now) {
            return Some(format!(
                "for epoch {asked}: it is missing writes from its primary, which may come back"
            ));
        }
        if self.keeps_own_vote(request) {
            return Some(format!("for epoch {asked}: I'm a better candidate"));
        }
        let end = self.vote_pause(master, node.id, request.config_epoch, manual)?;
        (now < end).then(|| format!(": can't vote about this primary before {} milliseconds", end - now))
    }

    /// Until when this node cannot vote for `candidate` to replace `master`, whose config epoch is `epoch`.
    pub(crate) fn vote_pause(
        &self,
        master: NodeIndex,
        candidate: NodeId,
        epoch: u64,
        manual: bool,
    ) -> Option<u64> {
        // The pause keeps a second winner from overruling the first. There is none if the same replica asks again, if
        // the master has a newer epoch than that vote, or if a member of a group has given up. To replace a master that was
        // elected again is a failover like any other.
        let last =
            self.nodes[master].vote.as_deref().filter(|last| last.candidate != self.nodes[master].id)?;
        let may_win = epoch < last.epoch && (!self.config.is_group || self.has_open_vote_for(last.candidate));
        let pause = self.config.node_timeout * VOTE_PAUSE;
        let end = last.at + if manual { pause.min(self.config.manual_failover_timeout) } else { pause };
        (self.config.standard_elections || last.candidate != candidate && may_win).then_some(end)
    }
}
