//! Lets a master go on whose replica has failed during its election.
//!
//! Nobody knows whether that replica has won, so the votes for it stay open, and no set of the master is accepted. The master
//! therefore assumes that it has won, and stands to replace it like an in-sync replica: without a vote of its own. A winner
//! replies only after a majority has stored its first set. So either one of the voters has that set and sends it instead of a
//! vote, or the winner has acknowledged nothing, and the new votes keep it from doing so.
//!
//! The master asks no `witnesses`, so a vote that needs one does not count.
//!
//! The master of a group keeps its vote, because the roster gives it. It names itself as the rival, because the real one may
//! have been removed.

use base::NodeId;

use super::kind;
use super::set::{self, InSyncSet, OpenVote, Version};
use crate::node::{Node, NodeIndex};
use crate::state::Cluster;
use crate::voting::UsedEpochs;
use crate::wire::Header;

impl Cluster {
    /// The failed replica whose open votes hold up the set of this master, if this master may stand against it.
    pub(crate) fn failed_candidate(&self) -> Option<NodeId> {
        let is_stuck = self.awaits_acceptance() && !self.manual.in_progress();
        if self.config.is_group {
            let is_due = self.clock > self.in_sync.stuck_since? + self.config.node_timeout;
            return self
                .own_set()
                .filter(|_| is_stuck && is_due && !self.may_be_stale())
                .map(|set| set.master);
        }
        let set = self.set_of(self.me).filter(|set| is_stuck && set.master == self.my_id())?;
        let (vote, _) = self.in_sync.open_votes.iter().find(|(vote, epoch)| {
            vote.master == set.master
                && **epoch > set.version.epoch
                && self.find_node(vote.candidate).is_some_and(Node::is_failed)
        })?;
        (self.myself().serves_slots() && self.is_in_sync() && !self.may_be_stale()).then_some(vote.candidate)
    }

    /// Called at every tick in a group.
    pub(super) fn note_deadlock(&mut self, now: u64) {
        let has_had_election = self.own_set().is_some_and(|set| set.version.epoch < self.current_epoch);
        let is_stuck = has_had_election && self.awaits_acceptance() && self.reaches_majority();
        self.in_sync.stuck_since = is_stuck.then(|| self.in_sync.stuck_since.unwrap_or(now));
    }

    /// Sends `master` the open votes for such replicas. It may have missed their election.
    pub(super) fn tell_of_failed_candidates(&mut self, master: NodeIndex) {
        let votes = self.in_sync.open_votes.iter().filter(|(vote, _)| {
            vote.master == self.nodes[master].id
                && self.find_node(vote.candidate).is_some_and(Node::is_failed)
        });
        let news = set::news([], votes);
        if !news.is_empty() && !self.config.is_group {
            self.send_in_sync(&[master], kind::NEWS, &news);
        }
    }

    /// Asks for votes in the current epoch.
    pub(crate) fn ask_for_reelection(&mut self, rival: NodeId) {
        self.send_in_sync(&self.nodes.select(Node::is_voter), kind::REELECTION, &rival.to_string());
    }

    pub(super) fn reelection_requested(
        &mut self,
        master: NodeIndex,
        request: &Header,
        rival: &str,
    ) -> Option<()> {
        let rival = self.find_by_text(rival).filter(|rival| self.same_shard(*rival, master))?;
        // The set of an asynchronous group is off, but its master must have it accepted all the same.
        let set = if self.config.is_group { self.in_sync.sets.values().next() } else { self.set_of(master) };
        if set.is_none_or(|set| set.master != request.sender) {
            self.send_in_sync(&[master], kind::NEWS, &set::news(set, []));
        } else if self.was_voter_before(rival) && !self.used_epochs.contains(request.current_epoch) {
            self.vote_unless_outdated(master, rival, request, self.clock);
        }
        Some(())
    }

    /// Whether this node has had its vote since before the election of `rival`. A later voter may owe it to the master in
    /// doubt, while its predecessor makes a majority with `rival`.
    fn was_voter_before(&self, rival: NodeIndex) -> bool {
        let since = self.own_set().map_or(self.myself().config_epoch, |set| set.version.epoch);
        let mut votes = self.in_sync.open_votes.range(OpenVote::all_for(self.nodes[rival].id));
        self.myself().is_voter() && (self.config.is_group || votes.all(|(_, epoch)| since < *epoch))
    }

    /// Makes a set that is newer than the open votes, and than any set of their winner.
    pub(crate) fn win_reelection(&mut self, epoch: u64, now: u64) {
        let Some(set) = self.own_set().cloned() else { return };
        self.log_notice(format!(
            "Elected again in epoch {epoch}, because my replica has failed during its election."
        ));
        self.in_sync.stuck_since = None;
        self.stop_claiming_granted_slots();
        self.nodes[self.me].config_epoch = epoch;
        // The replica may have cast this shard's vote in any epoch so far.
        self.used_epochs = UsedEpochs::up_to(self.current_epoch.max(self.last_vote_epoch));
        let replicas = set.replicas.clone();
        self.store_set(InSyncSet { version: Version { epoch, serial: 0 }, ..set });
        self.propose(replicas, now);
        self.broadcast_pong(now);
    }
}
