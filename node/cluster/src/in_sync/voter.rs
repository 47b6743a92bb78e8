//! How a node stores the sets of other masters, and when it accepts one as a voter.
//!
//! Storing a newer set is always safe, because a master lists only replicas that have everything. Accepting one lets its
//! master go on, so it must not cross an election. A voter that has voted for a replica therefore accepts nothing from
//! that replica's master while the vote is *open*: until the candidate says that it has given up, or until the failover is
//! over and the set of the winner rules out those of the old master.
//!
//! The voters themselves can be replaced. So each vote comes with all that the voter knows, and a new voter begins with
//! the knowledge of a majority. A replaced voter may still accept sets, but those who replaced it report their votes, and
//! then it is not counted.

use std::collections::BTreeSet;

use base::NodeId;
use base::probe::{self, Mark};

use super::set::{self, InSyncSet, OpenVote};
use super::{InSync, kind};
use crate::effects::Save;
use crate::node::{Node, NodeIndex};
use crate::state::Cluster;
use crate::wire::{Header, HeartbeatKind, own_flag};

impl Cluster {
    /// Stores `set`, unless this node has a newer one. Later packets wait until it is on disk.
    pub(super) fn store_set(&mut self, set: InSyncSet) {
        let known = self.in_sync.sets.get(&set.shard);
        if known.is_some_and(|known| known.version >= set.version) {
            return;
        }
        let (me, master, epoch) = (self.myself(), set.master, set.version.epoch);
        let was_mine =
            known.is_some_and(|known| known.master == me.id && known.is_on()) && me.shard_id == set.shard;
        let is_replaced = was_mine && me.is_master() && master != me.id;
        let save = if me.shard_id == set.shard { Save::Durable } else { Save::Promise };
        let has_new_voters = self.config.is_group && self.roster().voters != set.roster.voters;
        self.in_sync.sets.insert(set.shard, set);
        if has_new_voters {
            self.voters_changed();
        }
        self.todo.request_save(save);
        self.todo.failover = true;
        if is_replaced {
            self.give_way_to(master, epoch);
        }
    }

    /// The shard that a vote is about. The old master may have left it since the candidate has won.
    pub(super) fn shard_of_vote(&self, vote: &OpenVote, epoch: u64) -> Option<NodeId> {
        let winner = self.find_node(vote.candidate).filter(|candidate| candidate.config_epoch >= epoch);
        winner.or_else(|| self.find_node(vote.master)).map(|node| node.shard_id)
    }

    /// Whether this node has voted for a replica that may have won a later election than the master of `set`.
    pub(super) fn has_vote_against(&self, set: &InSyncSet) -> bool {
        self.in_sync.open_votes.iter().any(|(vote, epoch)| {
            let is_of_shard = self.shard_of_vote(vote, *epoch) == Some(set.shard);
            is_of_shard && vote.candidate != set.master && *epoch > set.version.epoch
        })
    }

    pub(crate) fn has_open_vote_for(&self, candidate: NodeId) -> bool {
        self.in_sync.open_votes.range(OpenVote::all_for(candidate)).next().is_some()
    }

    /// The masters that this node has voted to replace.
    pub(super) fn doubted_masters(&self) -> BTreeSet<NodeId> {
        // In a group they keep their votes.
        if self.config.is_group {
            return BTreeSet::new();
        }
        // With a newer epoch, the master has been elected again.
        let is_open = |(vote, epoch): &(&OpenVote, &u64)| {
            self.find_node(vote.master).is_some_and(|master| master.config_epoch <= **epoch)
        };
        let replaced = self.in_sync.replaced.iter().copied();
        let replaced = replaced.filter(|id| self.find_node(*id).is_some_and(Node::is_replica));
        self.in_sync.open_votes.iter().filter(is_open).map(|(vote, _)| vote.master).chain(replaced).collect()
    }

    pub(super) fn proposal_received(&mut self, sender: NodeIndex, header: &Header, text: &str) -> Option<()> {
        let set = InSyncSet::parse(text).filter(|set| set.master == header.sender)?;
        let (shard, version) = (set.shard, set.version);
        if self.nodes[sender].is_master() {
            self.set_shard(sender, shard);
        }
        self.store_set(set);
        let known = &self.in_sync.sets[&shard];
        if known.version != version {
            let news = set::news([known], []);
            self.send_in_sync(&[sender], kind::NEWS, &news);
            return None;
        }
        let (doubted, is_contested) = (self.doubted_masters(), self.has_vote_against(known));
        if is_contested {
            probe::mark(Mark::InSyncSetMeetsVote);
            self.tell_of_failed_candidates(sender);
        }
        let is_current = !is_contested && self.outdated_claim(sender, header).is_none();
        match self.myself().is_voter() && is_current {
            true => self.send_in_sync(
                &[sender],
                kind::ACCEPTED,
                &format!("{version} {}", set::join(doubted, ",")),
            ),
            false => self.send_in_sync(&[sender], kind::STORED, &format!("{version} ")),
        }
        Some(())
    }

    /// Takes what is new, and answers with the sets of which this node has newer versions.
    pub(super) fn news_received(&mut self, sender: NodeIndex, text: &str) -> Option<()> {
        let InSync { sets, open_votes, .. } = InSync::parse(text)?;
        let known = sets
            .values()
            .filter_map(|set| self.in_sync.sets.get(&set.shard).filter(|known| known.version > set.version));
        let newer = set::news(known, []);
        if !newer.is_empty() {
            self.send_in_sync(&[sender], kind::NEWS, &newer);
        }
        sets.into_values().for_each(|set| self.store_set(set));
        for (vote, epoch) in open_votes {
            // A candidate knows best whether it stands.
            if vote.candidate != self.my_id() && self.open_vote(vote, epoch) {
                self.ask_if_standing(vote.candidate);
            }
        }
        Some(())
    }

    /// The news of a vote may have crossed the packet in which its `candidate` gave up. If that fails before its next packet,
    /// the vote stays open for as long as it is away.
    fn ask_if_standing(&mut self, candidate: NodeId) {
        let has_given_up = |node: &NodeIndex| self.nodes[*node].is_replica() && !self.nodes[*node].stands;
        if let Some(candidate) = self.nodes.find(candidate).filter(has_given_up) {
            probe::mark(Mark::NewsOfVoteIsChecked);
            self.send_heartbeat(candidate, HeartbeatKind::Ping, self.clock);
        }
    }

    /// Returns whether the vote is new.
    pub(super) fn open_vote(&mut self, vote: OpenVote, epoch: u64) -> bool {
        let is_new = self.in_sync.open_votes.get(&vote).is_none_or(|known| *known < epoch);
        if is_new {
            self.in_sync.open_votes.insert(vote, epoch);
            self.todo.request_save(Save::Promise);
        }
        is_new
    }

    /// Called before the vote for `candidate` in `epoch` is sent. What it sends arrives first, on the same link.
    pub(crate) fn note_vote(&mut self, candidate: NodeIndex, master: NodeIndex, epoch: u64) {
        if !self.in_sync.sets.is_empty() {
            let news = set::news(self.in_sync.sets.values(), &self.in_sync.open_votes);
            self.send_in_sync(&[candidate], kind::NEWS, &news);
        }
        self.open_vote(
            OpenVote { master: self.nodes[master].id, candidate: self.nodes[candidate].id },
            epoch,
        );
    }

    /// Sends `candidate` the set of its shard, if that rules it out.
    pub(crate) fn tell_of_exclusion(&mut self, candidate: NodeIndex) {
        if let Some(master) =
            self.nodes[candidate].master.filter(|master| self.is_excluded(candidate, *master))
        {
            self.show_set(candidate, master);
        }
    }

    /// Closes the votes for the sender of a packet, if that shows that it can no longer win by them.
    pub(crate) fn close_votes(&mut self, header: &Header) {
        if header.master.is_none()
            || header.own_flags & own_flag::STANDS != 0
            || self.in_sync.open_votes.is_empty()
        {
            return;
        }
        // A packet with an older epoch is from before the election.
        let votes = self
            .in_sync
            .open_votes
            .extract_if(OpenVote::all_for(header.sender), |_, epoch| *epoch <= header.current_epoch);
        if votes.count() > 0 && !self.in_sync.sets.is_empty() {
            self.todo.request_save(Save::Soon);
        }
    }

    /// Called when a node joins another shard as a replica. The votes to replace it must not follow it there.
    pub(crate) fn close_votes_against(&mut self, node: NodeIndex) {
        self.close_votes_if(|cluster, vote, _| vote.master == cluster.nodes[node].id);
    }

    fn close_votes_if(&mut self, is_over: impl Fn(&Cluster, &OpenVote, u64) -> bool) {
        let over = self.in_sync.open_votes.iter().filter(|(vote, epoch)| is_over(self, vote, **epoch));
        for vote in Vec::from_iter(over.map(|(vote, _)| *vote)) {
            self.in_sync.open_votes.remove(&vote);
            self.in_sync.replaced.insert(vote.master);
            probe::mark(Mark::VoteIsClosed);
            if !self.in_sync.sets.is_empty() {
                self.todo.request_save(Save::Soon);
            }
        }
    }

    /// Whether the master of `vote` is no longer the one that was to be replaced, and its sets are outdated.
    fn is_failover_over(&self, vote: &OpenVote, epoch: u64) -> bool {
        // A removed member may have won, and a voter that has missed its removal would pass its set on.
        let may_have_won = self.find_node(vote.candidate).is_some() || self.is_removed(vote.candidate);
        let (Some(master), true, Some(shard)) =
            (self.find_node(vote.master), may_have_won, self.shard_of_vote(vote, epoch))
        else {
            return true;
        };
        (master.is_replica() || master.shard_id != shard || master.config_epoch > epoch)
            && self.in_sync.sets.get(&shard).is_none_or(|set| set.version.epoch >= epoch)
    }

    /// Once a second: removes the votes and the sets that can no longer matter.
    pub(crate) fn forget_old_sets(&mut self) {
        self.close_votes_if(Cluster::is_failover_over);
        let nodes = &self.nodes;
        let find = |id| nodes.find(id).map(|node| &nodes[node]);
        self.in_sync.replaced.retain(|id| find(*id).is_some_and(Node::is_replica));
        if self.in_sync.sets.values().any(|set| find(set.master).is_none()) {
            let shards: BTreeSet<NodeId> = nodes.iter().map(|(_, node)| node.shard_id).collect();
            self.in_sync.sets.retain(|shard, set| shards.contains(shard) || find(set.master).is_some());
        }
    }
}
