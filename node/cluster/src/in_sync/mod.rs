//! The in-sync sets of `synchronous-replication`: which replicas of a shard have every acknowledged write.
//!
//! A master replies only when all members of its set have the write, and voters elect only members. So the set is a
//! promise of the master to the voters. It may add a replica that has caught up at any time. It may go on without one
//! only after a majority of the voters has stored the smaller set, because any majority that elects a successor then
//! includes one of them. A new master has its first set accepted before its first reply. Until then the set of its
//! predecessor still holds.
//!
//! - `set`: a set and the open votes, with their text in `nodes.conf` and on the bus.
//! - `proposal`: the master's side. The server decides who belongs to the set.
//! - `voter`: the side of the other nodes, which store the sets of all shards.
//! - `succession`: the set also tells which node is the master of its shard.
//! - `witnesses`: the votes of a voter that is being replaced itself.
//! - `reelection`: how a master goes on when its replica has failed during an election.
//! - `roster`: in a group, the set also names the voters.
//! - `introductions`: how these voters come to know each other. `removal` keeps former members out.
//! - This file: the replica's side, and the messages.
//!
//! The messages are module messages, which only nodes with [`own_flag::KEEPS_SETS`] get. Kafka's in-sync replicas and
//! PacificA (Lin et al., 2008) keep such a set in a separate service. Here the voters are that service.

mod introductions;
mod proposal;
mod reelection;
mod removal;
mod roster;
mod set;
mod succession;
mod voter;
mod witnesses;

use std::collections::{BTreeMap, BTreeSet};

use base::NodeId;

use self::proposal::Proposal;
pub use self::proposal::Protection;
pub use self::roster::Roster;
use self::set::{InSyncSet, OpenVote};
use crate::node::{Node, NodeIndex};
use crate::state::Cluster;
#[cfg(doc)]
use crate::wire::own_flag;
use crate::wire::{Body, Header};

/// The module ID of the messages.
pub(crate) const MODULE: u64 = u64::from_be_bytes(*b"RMinsync");

/// Time between the questions of a replica that is not in the set that it knows, ms.
const ASK_MS: u64 = 1000;

/// The kinds of messages.
mod kind {
    /// A master's own set.
    pub const PROPOSAL: u8 = 0;
    /// The version of a proposal that the sender has stored, but does not vouch for.
    pub const STORED: u8 = 1;
    /// The version that a voter has accepted, and the masters that it has voted to replace.
    pub const ACCEPTED: u8 = 2;
    /// Sets and open votes that the sender knows, as in `nodes.conf`.
    pub const NEWS: u8 = 3;
    /// The epoch in which the sender has the votes of a majority.
    pub const CANDIDACY: u8 = 4;
    /// That epoch, once the sender has stored the candidacy.
    pub const WITNESSED: u8 = 5;
    /// The sender is a master, and asks for a vote to replace this node, which may have won an election against it.
    pub const REELECTION: u8 = 7;
}

/// What a node knows about in-sync sets.
#[derive(Debug, Default)]
pub(crate) struct InSync {
    /// The newest set of each shard, by shard ID.
    sets: BTreeMap<NodeId, InSyncSet>,
    /// The epochs of the votes that may have replaced a master.
    open_votes: BTreeMap<OpenVote, u64>,
    /// The masters of closed votes, while they are replicas. Another master may still count them as voters.
    replaced: BTreeSet<NodeId>,
    /// The set that this master has made since its start or its promotion.
    proposal: Option<Proposal>,
    /// Former members whose removal no majority has accepted yet.
    leaving: BTreeSet<NodeId>,
    /// Whether this node still has every write that it has ever acknowledged. `None` until it has loaded its files.
    pub(crate) is_whole: Option<bool>,
    /// It has restarted from a current append-only file, which lacks at most what a power failure has taken.
    pub(crate) has_loaded_aof: bool,
    /// The server cannot confirm its writes.
    pub(crate) is_cut_off: bool,
    next_question: u64,
    /// See [`Cluster::accepted_roster`].
    accepted_roster: Option<Roster>,
    /// The members for which this master has got GROUP REMOVE. Its roster may still have them as voters.
    dismissed: BTreeSet<NodeId>,
    /// Since when a majority answers this master of a group, and does not accept its set.
    stuck_since: Option<u64>,
}

impl Node {
    /// Whether it is known to understand in-sync sets.
    fn keeps_sets(&self) -> bool {
        self.is_ringmaster && !self.lacks_sets
    }
}

impl Cluster {
    /// Whether any shard is known to replicate synchronously.
    pub(crate) fn knows_sets(&self) -> bool {
        !self.in_sync.sets.is_empty()
    }

    /// The set of the shard of `master`, if the shard replicates synchronously.
    fn set_of(&self, master: NodeIndex) -> Option<&InSyncSet> {
        let master = &self.nodes[master];
        self.in_sync.sets.get(&master.shard_id).filter(|set| set.is_on() && !master.lacks_sets)
    }

    /// Whether the set of the shard of `node` is of that node.
    pub(crate) fn is_master_by_set(&self, node: NodeIndex) -> bool {
        self.set_of(node).is_some_and(|set| set.master == self.nodes[node].id)
    }

    /// Whether this node's shard replicates synchronously, as far as it knows.
    pub(crate) fn has_in_sync_set(&self) -> bool {
        self.set_of(self.my_master()).is_some()
    }

    /// Whether the set of `master` rules out `replica` as its successor.
    pub(crate) fn is_excluded(&self, replica: NodeIndex, master: NodeIndex) -> bool {
        self.set_of(master).is_some_and(|set| !set.has(self.nodes[replica].id))
    }

    /// Whether this replica may lack writes that its shard has acknowledged as synchronous.
    pub(crate) fn is_out_of_sync(&self) -> bool {
        self.has_in_sync_set()
            && (self.in_sync.is_whole != Some(true) || self.is_excluded(self.me, self.my_master()))
    }

    /// Whether this replica is known to have them all.
    pub(crate) fn is_in_sync(&self) -> bool {
        self.has_in_sync_set() && !self.is_out_of_sync()
    }

    /// Called when this replica has loaded a snapshot of its master, which has whatever it has acknowledged before.
    pub fn snapshot_received(&mut self) {
        self.in_sync.is_whole = Some(true);
    }

    /// Shows the voters the set of this node's shard, in case they have a newer one.
    pub(crate) fn ask_for_newer_set(&mut self, now: u64) {
        let Some(set) = self.set_of(self.my_master()).filter(|_| now >= self.in_sync.next_question) else {
            return;
        };
        let voters = self.nodes.select(|node| node.is_voter() && !node.is_unreachable());
        self.send_in_sync(&voters, kind::NEWS, &set::news([set], []));
        self.in_sync.next_question = now + ASK_MS;
    }

    /// Sends `node` the set of the shard of `master`, if it has one.
    pub(crate) fn show_set(&mut self, node: NodeIndex, master: NodeIndex) {
        if let Some(set) = self.set_of(master) {
            self.send_in_sync(&[node], kind::NEWS, &set::news([set], []));
        }
    }

    /// Sends a message to those of the nodes that understand it.
    fn send_in_sync(&mut self, to: &[NodeIndex], kind: u8, text: &str) {
        let bytes = self.packet(0, Body::Module { module: MODULE, kind, payload: text.as_bytes() });
        for &node in to {
            if node != self.me && self.nodes[node].keeps_sets() {
                self.send_to(node, bytes.clone());
            }
        }
    }

    /// Handles a message. One that cannot be read is ignored.
    pub(crate) fn in_sync_received(&mut self, sender: NodeIndex, header: &Header, kind: u8, payload: &[u8]) {
        let Ok(text) = str::from_utf8(payload) else { return };
        match kind {
            kind::PROPOSAL => self.proposal_received(sender, header, text),
            kind::STORED | kind::ACCEPTED => self.answer_received(sender, kind == kind::ACCEPTED, text),
            kind::REELECTION => self.reelection_requested(sender, header, text),
            kind::NEWS => self.news_received(sender, text),
            kind::CANDIDACY => self.candidacy_received(sender, header, text),
            kind::WITNESSED => text.parse().ok().map(|epoch| self.witness_received(header.sender, epoch)),
            _ => None,
        };
    }
}
