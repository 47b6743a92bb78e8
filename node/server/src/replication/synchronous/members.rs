//! Decides which replicas belong to the in-sync set. The cluster state machine has the voters accept it.
//!
//! A replica joins in two steps. Once it is close behind, replies wait for it too. Once it has what was written before
//! that, it is a member.

use std::collections::{BTreeMap, BTreeSet};

use base::NodeId;
use cluster::Cluster;

use crate::replication::replicas::{Replica, ReplicaState, Replicas};

/// What the master has of its replicas at one moment.
pub(super) struct Review<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) replicas: &'a Replicas,
    /// The offset of the stream.
    pub(super) offset: u64,
    /// A replica that has not acknowledged this offset is too late.
    pub(super) overdue: Option<u64>,
    /// Members must have an append-only file.
    pub(super) needs_aof: bool,
}

/// The replicas that are about to join.
#[derive(Default)]
pub struct Joining {
    /// Those that replies wait for, with the offsets that they must reach.
    goals: BTreeMap<NodeId, u64>,
    /// A replica with this offset is close behind.
    recent: u64,
    next_sample_ms: u64,
}

impl Review<'_> {
    fn has_acked(&self, id: NodeId, offset: u64) -> bool {
        self.replicas.of_node(id).is_some_and(|replica| replica.has_acked(offset))
    }

    /// Whether a member may stay. Without a connection it may, as long as nobody has waited too long: it may be resuming.
    fn may_stay(&self, id: NodeId) -> bool {
        let replica = self.replicas.of_node(id);
        let is_fit = |replica: &Replica| {
            replica.acked() == 0 || replica.is_synchronous() && (replica.has_aof || !self.needs_aof)
        };
        replica.is_none_or(|replica| replica.stage == ReplicaState::Online && is_fit(replica))
            && self.overdue.is_none_or(|offset| self.has_acked(id, offset))
            && self.cluster.may_be_in_sync(id, replica.is_some())
    }

    fn is_own_replica(&self, id: NodeId) -> bool {
        let master = self.cluster.find_node(id).and_then(|node| self.cluster.node(node.master?));
        master.is_some_and(|master| master.is_myself())
    }
}

impl Joining {
    pub(super) fn replicas(&self) -> impl Iterator<Item = &NodeId> {
        self.goals.keys()
    }

    /// The members as they should be now. A replica is close behind if it has the offset of at most `lag_ms` ago.
    pub(super) fn review(&mut self, review: &Review<'_>, lag_ms: u64, now: u64) -> BTreeSet<NodeId> {
        let mut members = review.cluster.in_sync_replicas();
        members.retain(|id| review.may_stay(*id));
        self.goals.retain(|id, _| review.may_stay(*id) && review.replicas.of_node(*id).is_some());
        if now >= self.next_sample_ms {
            (self.recent, self.next_sample_ms) = (review.offset, now + lag_ms);
        }
        for id in review.replicas.iter().filter_map(|replica| replica.node) {
            let is_close = review.has_acked(id, self.recent.max(1)) && review.may_stay(id);
            if is_close && !members.contains(&id) && review.is_own_replica(id) {
                self.goals.entry(id).or_insert(review.offset);
            }
        }
        members.extend(self.goals.extract_if(.., |id, goal| review.has_acked(*id, *goal)).map(|(id, _)| id));
        members
    }
}
