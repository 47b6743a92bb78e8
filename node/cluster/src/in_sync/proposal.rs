//! How a master has its in-sync set accepted. It sends the set to every node until that node has stored it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use base::NodeId;

use super::kind;
use super::set::{self, InSyncSet, Version};
use crate::effects::Effect;
use crate::in_sync::Roster;
use crate::node::{Flags, Node, NodeIndex};
use crate::state::Cluster;

/// Time until a set is sent again, ms: while the master waits for a majority, and afterwards.
const REPEAT_MS: (u64, u64) = (100, 1000);

/// The newest set of this master, and what the other nodes have said to it.
#[derive(Debug)]
pub(super) struct Proposal {
    version: Version,
    /// The nodes that have stored it. A voter that has accepted it has told which masters it has voted to replace.
    answers: BTreeMap<NodeId, Option<BTreeSet<NodeId>>>,
    is_accepted: bool,
    /// The members, and those that are leaving. `None` until the first set of this master was accepted.
    awaited: Option<BTreeSet<NodeId>>,
    next_send: u64,
}

/// Whether a failover would keep every acknowledged write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protection {
    /// The shard replicates asynchronously.
    Off,
    /// It would.
    Ok,
    /// The voters have not accepted the newest set yet.
    Pending,
    /// The set has no replica in another process.
    NoReplica,
    /// Too few voters keep in-sync sets, so the others can elect any replica.
    MixedVoters,
    /// This node is a replica that is not in the set.
    OutOfSync,
    /// A failover can keep part of a request that has written on several cores.
    CrossSlot,
}

impl Protection {
    /// As INFO shows it.
    pub fn name(self) -> &'static str {
        match self {
            Protection::Off => "off",
            Protection::Ok => "ok",
            Protection::Pending => "pending",
            Protection::NoReplica => "no-replica",
            Protection::MixedVoters => "mixed-voters",
            Protection::CrossSlot => "cross-slot",
            Protection::OutOfSync => "out-of-sync",
        }
    }
}

impl Cluster {
    /// The set that this node has made as the master.
    pub(super) fn own_set(&self) -> Option<&InSyncSet> {
        self.in_sync.sets.get(&self.myself().shard_id).filter(|set| set.master == self.my_id())
    }

    /// The other members of this shard's set. A new master begins with those of its predecessor.
    pub fn in_sync_replicas(&self) -> BTreeSet<NodeId> {
        let members = self.in_sync.sets.get(&self.myself().shard_id).into_iter().flat_map(InSyncSet::members);
        members.filter(|member| *member != self.nodes[self.my_master()].id).collect()
    }

    /// Whether this master has such members, or is still removing some.
    pub(crate) fn has_in_sync_replicas(&self) -> bool {
        let members = self.own_set().and_then(|set| set.replicas.as_ref());
        members.is_some_and(|members| !members.is_empty()) || !self.in_sync.leaving.is_empty()
    }

    /// The replicas that must have a write before its reply leaves. `None` while this master must not reply at all.
    #[inline]
    pub fn awaited_replicas(&self) -> Option<&BTreeSet<NodeId>> {
        self.in_sync.proposal.as_ref()?.awaited.as_ref()
    }

    /// The nodes that may have more than the files from which this master has restarted: first the members of its set,
    /// then those that it was removing.
    pub(crate) fn holders_of_own_writes(&self) -> [BTreeSet<NodeId>; 2] {
        [self.in_sync_replicas(), self.in_sync.leaving.clone()]
    }

    /// Whether a replica may be in this master's set, as far as the bus tells. It `is_connected` for replication.
    pub fn may_be_in_sync(&self, id: NodeId, is_connected: bool) -> bool {
        let Some(index) = self.nodes.find(id) else { return false };
        let node = &self.nodes[index];
        let is_gone = node.is_unreachable() || node.probe.gone_since().is_some();
        let may_stand = !node.flags.has(Flags::NOFAILOVER) || self.manual.replica == Some(index);
        may_stand && !node.lacks_sets && (is_connected || !is_gone)
    }

    /// Makes `replicas` the members of this master's set. Those that are new must have all acknowledged writes.
    pub fn keep_in_sync(&mut self, replicas: BTreeSet<NodeId>, now: u64) {
        if self.own_set().is_none() {
            self.leave_split_shard();
        }
        if self.propose(Some(replicas), now) {
            self.finish(now);
        }
    }

    /// Tells whether the server has given up waiting for its replicas. The cluster state is then fail.
    pub fn set_cut_off(&mut self, is_cut_off: bool, now: u64) {
        if std::mem::replace(&mut self.in_sync.is_cut_off, is_cut_off) != is_cut_off {
            self.todo.update_state = true;
            self.finish(now);
        }
    }

    /// Makes a new version of the set, unless it is as wanted or a successor has made one. Returns whether it did.
    pub(crate) fn propose(&mut self, replicas: Option<BTreeSet<NodeId>>, now: u64) -> bool {
        self.propose_with(replicas, self.roster().clone(), now)
    }

    pub(super) fn propose_with(
        &mut self,
        replicas: Option<BTreeSet<NodeId>>,
        roster: Roster,
        now: u64,
    ) -> bool {
        let (master, shard, epoch) = (self.my_id(), self.myself().shard_id, self.myself().config_epoch);
        let last = self.in_sync.sets.get(&shard);
        if last.is_some_and(|last| last.master != master && last.version.epoch >= epoch) {
            return false;
        }
        let earlier = self.in_sync.proposal.as_ref();
        let is_proposed = |last: &InSyncSet| earlier.is_some_and(|earlier| earlier.version == last.version);
        if last.is_some_and(|last| is_proposed(last) && last.replicas == replicas && last.roster == roster) {
            return false;
        }
        // The time keeps the versions apart even if `nodes.conf` was restored from an older state.
        let version = last.map_or(Version { epoch, serial: now }, |last| Version {
            epoch: if last.master == master { last.version.epoch } else { epoch },
            serial: now.max(last.version.serial.saturating_add(1)),
        });
        let (before, after) = (self.in_sync_replicas(), replicas.clone().unwrap_or_default());
        self.in_sync.leaving =
            if replicas.is_some() { &(&self.in_sync.leaving | &before) - &after } else { BTreeSet::new() };
        let awaited = earlier.and_then(|earlier| earlier.awaited.as_ref()).filter(|_| replicas.is_some());
        let awaited = awaited.map(|awaited| awaited | &after);
        self.in_sync.proposal =
            Some(Proposal { version, answers: BTreeMap::new(), is_accepted: false, awaited, next_send: now });
        self.store_set(InSyncSet { shard, version, master, replicas, roster });
        self.send_proposal(now);
        true
    }

    /// Called at the end of each event.
    pub(crate) fn follow_role_with_set(&mut self, now: u64) {
        if self.in_sync.sets.is_empty() {
            return;
        }
        if self.myself().is_replica() {
            (self.in_sync.proposal, self.in_sync.accepted_roster) = (None, None);
            self.in_sync.leaving.clear();
            self.in_sync.dismissed.clear();
        } else if !self.config.synchronous && self.in_sync.is_whole.is_some() && self.restart.is_none() {
            // Writes that were acknowledged as synchronous stay safe in a restart without the directive.
            let was_on = self.has_in_sync_set();
            let is_proposed = (was_on || self.own_set().is_some()) && self.propose(None, now);
            if is_proposed && was_on {
                self.log_warning(
                    "Synchronous replication is off. A failover can now lose acknowledged writes.".into(),
                );
            }
        }
    }

    /// Whether this master waits for the voters.
    pub(crate) fn awaits_acceptance(&self) -> bool {
        self.in_sync.proposal.as_ref().is_some_and(|proposal| !proposal.is_accepted)
    }

    /// Called at every tick: sends the set to the nodes whose answers are missing.
    pub(crate) fn send_proposal(&mut self, now: u64) {
        self.count_acceptances();
        let (Some(proposal), Some(set)) = (&self.in_sync.proposal, self.own_set()) else { return };
        if now < proposal.next_send {
            return;
        }
        // What a voter has said may have changed since.
        let is_due = |node: &Node| {
            (!proposal.answers.contains_key(&node.id) || !proposal.is_accepted && node.is_voter())
                && !self.is_removed(node.id)
        };
        let is_new = proposal.answers.is_empty();
        let (to, text) =
            (self.nodes.select(|node| is_due(node) && (is_new || !node.is_unreachable())), set.to_string());
        let next_send = now + if proposal.is_accepted { REPEAT_MS.1 } else { REPEAT_MS.0 };
        self.in_sync.proposal.iter_mut().for_each(|proposal| proposal.next_send = next_send);
        self.introduce_voters(&to, now);
        self.send_in_sync(&to, kind::PROPOSAL, &text);
    }

    pub(super) fn answer_received(&mut self, sender: NodeIndex, accepts: bool, text: &str) -> Option<()> {
        let (version, doubted) = text.split_once(' ')?;
        let proposal =
            self.in_sync.proposal.as_mut().filter(|proposal| proposal.version.to_string() == version)?;
        proposal.answers.insert(self.nodes[sender].id, accepts.then_some(set::parse_ids(doubted, ',')?));
        self.count_acceptances();
        Some(())
    }

    /// The number of voters that keep sets, or have not been heard yet.
    fn capable_voters(&self) -> usize {
        self.nodes().filter(|node| node.is_voter() && !node.lacks_sets).count()
    }

    /// Whether the voters that keep no sets are so many that the others are no majority.
    fn has_mixed_voters(&self) -> bool {
        let capable = self.capable_voters();
        capable < self.quorum() && capable < self.size()
    }

    /// A sibling does not count, because it fails with its master.
    fn has_outside_member(&self, replicas: &BTreeSet<NodeId>) -> bool {
        replicas.iter().any(|id| self.find_node(*id).is_some_and(|node| !node.sibling))
    }

    fn count_acceptances(&mut self) {
        let Some(proposal) = self.in_sync.proposal.as_ref().filter(|proposal| !proposal.is_accepted) else {
            return;
        };
        // Only these are asked again, so the doubts of others could last for ever.
        let is_asked =
            |id: &NodeId| self.find_node(*id).is_some_and(|node| node.is_voter() && !node.is_unreachable());
        let answers = proposal.answers.iter().filter(|(id, _)| is_asked(id));
        let accepted = answers.filter_map(|(id, doubted)| Some((*id, doubted.as_ref()?)));
        let mut doubted = self.doubted_masters();
        doubted.extend(self.own_set().filter(|set| self.has_vote_against(set)).map(|set| set.master));
        doubted.extend(accepted.clone().flat_map(|(_, doubted)| doubted));
        let voters = accepted.map(|(id, _)| id).chain(Some(self.my_id()).filter(is_asked));
        let votes = voters.filter(|id| !doubted.contains(id)).count();
        let needed = match self.capable_voters() {
            _ if self.config.is_group => self.quorum(),
            0 => 0,
            capable if self.has_mixed_voters() => capable / 2 + 1,
            _ => self.quorum(),
        };
        let Some(set) = self.own_set().filter(|set| set.version == proposal.version && votes >= needed)
        else {
            return;
        };
        let replicas = set.replicas.clone();
        self.in_sync.accepted_roster = Some(set.roster.clone());
        match &replicas {
            Some(replicas) if self.has_outside_member(replicas) => {
                self.log_notice(format!("The in-sync replicas are now {}.", set::join(replicas, ", ")));
            }
            Some(_) => self
                .log_warning("No replica is in sync. Acknowledged writes exist only in this process.".into()),
            None => {}
        }
        if let Some(proposal) = &mut self.in_sync.proposal {
            (proposal.is_accepted, proposal.awaited) = (true, replicas);
        }
        if !std::mem::take(&mut self.in_sync.leaving).is_empty() {
            // After a restart, this master would give way to them, although they lack what it acknowledges from here on.
            self.save_later(true);
            self.effects.push_back(Effect::HoldRepliesUntilSaved);
        }
        // What this master has lost in a restart is gone by now, and it has all that it acknowledges from here on.
        if self.restart.is_none() {
            self.in_sync.is_whole = Some(true);
        }
    }

    /// Whether a failover of this node's shard would keep every acknowledged write.
    pub fn protection(&self) -> Protection {
        let is_master = self.myself().is_master();
        match () {
            () if is_master && !self.config.synchronous || !is_master && !self.has_in_sync_set() => {
                Protection::Off
            }
            () if self.has_mixed_voters() => Protection::MixedVoters,
            () if !is_master && self.is_out_of_sync() => Protection::OutOfSync,
            () if is_master && (self.awaits_acceptance() || self.in_sync.is_cut_off) => Protection::Pending,
            () if is_master && !self.has_outside_member(&self.in_sync_replicas()) => Protection::NoReplica,
            () if is_master && self.awaited_replicas().is_none() => Protection::Pending,
            () if self.config.writes_across_cores && self.each_sibling().next().is_some() => {
                Protection::CrossSlot
            }
            () => Protection::Ok,
        }
    }

    /// Appends the lines of CLUSTER INFO.
    pub(crate) fn write_in_sync_info(&self, text: &mut String) {
        let state = self.protection().name();
        let replicas = self.in_sync_replicas().len();
        let _ = write!(
            text,
            "cluster_synchronous_replication:{state}\r\ncluster_in_sync_replicas:{replicas}\r\n"
        );
    }
}
