//! `cluster-layout replicated`: a cluster of one shard, whose nodes are whole processes. It is called a *group*.
//!
//! Failure detection, elections and in-sync sets are those of any cluster. Only the voters differ: they are the nodes in
//! the roster (`in_sync::roster`), whether masters or replicas.
//!
//! - `formation`: how a group begins, and whose packets a member refuses.
//! - `report`: the fields of INFO.
//! - `twins`: a second process with the ID of a member.
//! - This file: what differs because replicas vote, and what the server asks.

mod formation;
mod report;
mod twins;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use base::NodeId;

pub use self::formation::Contribution;
use crate::config::NoFailover;
use crate::node::{Flags, Node};
use crate::state::Cluster;
use crate::wire::Header;

/// What a node keeps about its group, apart from the roster. The ID of the group is the digest of its formation.
#[derive(Debug, Default)]
pub(crate) struct Group {
    /// `None` until the process has loaded its files.
    contribution: Option<Contribution>,
    /// Until the group is formed: a digest of the processes that this one would form it with.
    view: u32,
    /// Why a process was last refused, and when.
    problem: Option<(String, u64)>,
    next_warning: u64,
    /// By their ID, IP address and bus port.
    twins: BTreeMap<(NodeId, String, u16), twins::Twin>,
    /// How often the process has started from its file.
    pub(crate) restarts: u64,
    /// The present boot of the host, and the last one in which this member had every write that it had acknowledged; 0 if unknown.
    boot: u64,
    pub(crate) whole_in_boot: u64,
}

/// The shard of all members. With that, a new one follows the master as soon as it hears its claims.
pub(crate) fn shard() -> NodeId {
    NodeId::from_random([0x11; _])
}

impl Cluster {
    /// Brings the node table in line with the roster.
    pub(crate) fn seat_members(&mut self) {
        if !self.config.is_group {
            return;
        }
        for index in self.nodes.indexes() {
            let has_seat = Some(self.roster().voters.contains(&self.nodes[index].id));
            self.todo.update_state |=
                std::mem::replace(&mut self.nodes[index].has_seat, has_seat) != has_seat;
            self.nodes[index].shard_id = shard();
        }
        if self.in_sync.is_whole == Some(true) && self.group.whole_in_boot != self.group.boot {
            self.group.whole_in_boot = self.group.boot;
            self.save_later(true);
        }
        // By this flag, a member leaves the in-sync set before a reply has to wait for it.
        let stands = self.leaving.is_none() && self.config.replica_no_failover != NoFailover::Yes;
        self.todo.announce |= self.myself().flags.has(Flags::NOFAILOVER) == stands;
        self.nodes[self.me].flags.set(Flags::NOFAILOVER, !stands);
    }

    /// Whether this node stands for election itself, and is a better candidate than the sender of `request`.
    pub(crate) fn keeps_own_vote(&self, request: &Header) -> bool {
        self.election.has_ballots()
            && (self.replication.offset, Reverse(self.my_id()))
                > (request.offset as i64, Reverse(request.sender))
    }

    /// Tells which boot of its host this process runs in.
    pub fn set_boot(&mut self, boot: u64) {
        self.group.boot = boot;
    }

    /// Whether this member has what it has acknowledged: in memory, or from an AOF that has had no power failure.
    fn is_intact(&self) -> bool {
        self.in_sync.is_whole == Some(true)
            || self.in_sync.has_loaded_aof
                && self.group.boot != 0
                && self.group.whole_in_boot == self.group.boot
    }

    /// After both have restarted: whether this replica's AOF may have writes that `master` has lost.
    pub(crate) fn has_better_log(&self, master: &Node) -> bool {
        // Data whose offset is unknown have the offset 1.
        let is_longer = (2..self.replication.offset).contains(&master.offset) && self.in_sync.has_loaded_aof;
        // A master cannot tell that its files were cut or replaced by older ones.
        self.config.is_group
            && if self.is_intact() == master.is_intact() { is_longer } else { self.is_intact() }
    }

    /// The master of this replica.
    pub fn master(&self) -> Option<&Node> {
        self.myself().master.map(|master| &self.nodes[master])
    }

    /// Whether the process is ending, and the group no longer needs it or cannot do without it.
    pub fn has_left(&self) -> bool {
        let is_awaited =
            self.master().is_some_and(|master| master.link.is_some() && !master.is_unreachable())
                && self.in_sync_replicas().contains(&self.my_id());
        self.leaving.is_some() && !self.awaits_successor() && !(is_awaited && self.is_ok())
    }
}
