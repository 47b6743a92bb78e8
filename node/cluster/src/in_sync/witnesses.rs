//! Keeps an election from crossing the replacement of one of its voters.
//!
//! A voter can vote for its own successor first and for another candidate afterwards. That successor does not know of the
//! second vote, and could accept a set that lets the candidate's master go on without it. The candidate hears of the first
//! vote from a voter that both majorities share. So it counts such a voter only when each possible successor has *witnessed*
//! its candidacy: stored it like a vote of its own. A voter that has been elected again since is such a successor itself.

use std::collections::BTreeSet;

use base::NodeId;
use base::probe::{self, Mark};

use super::kind;
use super::set::{self, OpenVote};
use crate::node::NodeIndex;
use crate::state::Cluster;
use crate::wire::Header;

impl Cluster {
    /// The nodes that may have replaced `voter`, and must witness this replica's candidacy before its vote in `ballot` counts.
    pub(crate) fn witnesses_for(&self, voter: NodeId, ballot: u64) -> BTreeSet<NodeId> {
        // Even with FORCE, a replica that takes itself to be in sync must not lose writes without knowing it.
        let is_needed = self.is_in_sync();
        let Some(voter) =
            self.find_node(voter).filter(|node| is_needed && node.shard_id != self.myself().shard_id)
        else {
            return BTreeSet::new();
        };
        let set = self.in_sync.sets.get(&voter.shard_id);
        let is_later =
            |epoch: u64| epoch > voter.config_epoch || set.is_some_and(|set| epoch > set.version.epoch);
        let votes = self.in_sync.open_votes.iter().filter(|(vote, epoch)| {
            is_later(**epoch) && self.shard_of_vote(vote, **epoch) == Some(voter.shard_id)
        });
        let successors =
            votes.map(|(vote, _)| vote.candidate).chain(set.filter(|set| set.is_on()).map(|set| set.master));
        // Another master may have accepted sets in between.
        let is_back = set.is_some_and(|set| set.master == voter.id && set.version.epoch > ballot);
        successors
            .filter(|id| {
                (is_back || *id != voter.id) && self.find_node(*id).is_some_and(|node| node.keeps_sets())
            })
            .collect()
    }

    /// Asks `witnesses` to store that this replica stands in `epoch`.
    pub(crate) fn ask_witnesses(&mut self, witnesses: &BTreeSet<NodeId>, epoch: u64) {
        probe::mark(Mark::CandidateAsksWitness);
        let witnesses: Vec<NodeIndex> = witnesses.iter().filter_map(|id| self.nodes.find(*id)).collect();
        self.send_in_sync(&witnesses, kind::CANDIDACY, &epoch.to_string());
    }

    pub(super) fn candidacy_received(
        &mut self,
        candidate: NodeIndex,
        header: &Header,
        epoch: &str,
    ) -> Option<()> {
        self.open_vote(OpenVote { master: header.master?, candidate: header.sender }, epoch.parse().ok()?);
        // If this node has accepted a set without the candidate already, the candidate gives up.
        let news = set::news(self.in_sync.sets.values(), &self.in_sync.open_votes);
        self.send_in_sync(&[candidate], kind::NEWS, &news);
        self.send_in_sync(&[candidate], kind::WITNESSED, epoch);
        Some(())
    }
}
