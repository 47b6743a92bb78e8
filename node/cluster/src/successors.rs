//! What a master knows of the replicas that could replace it. A move of slots must not outrun them.

use base::probe::{self, Mark};

use crate::health::{DownReason, State};
use crate::node::{Flags, Node};
use crate::state::Cluster;

/// Stands in for a `cluster-replica-validity-factor` of 0, with which a lost replica would stop moves for ever.
const USUAL_VALIDITY_FACTOR: u64 = 10;

impl Cluster {
    /// Whether this master cannot rule out that a replica has taken its place. Its keys may be outdated then, and the new
    /// epoch of a migration would take slots from that replica, or lose the keys when the replica claims them.
    pub fn may_be_replaced(&self) -> bool {
        self.has_replicas() && (self.is_unsure() || self.may_be_stale()) || self.may_lose_slots_to_successor()
    }

    /// Whether this node has not been in touch with the cluster since its start or a partition.
    pub(crate) fn is_unsure(&self) -> bool {
        !matches!(self.state(), State::Ok | State::Fail(DownReason::SlotsUncovered))
    }

    /// Whether a new epoch of this master could outbid a successor, or a replica that is about to become one. It then puts
    /// off the epochs that no client is waiting for.
    pub(crate) fn may_outbid_successor(&self) -> bool {
        // Its predecessor may have become its replica, and replaced it, without being heard.
        let is_unaware = self.predecessor.is_some() && self.is_unsure();
        self.may_be_replaced() || is_unaware || self.clock_awake < self.challenged_until
    }

    /// The number of this master's replicas, without those that are unreachable and cannot be elected before they have
    /// reconnected to it: their process has ended, or they have been away for too long. The bus may not have noticed yet that
    /// one `is_replicating` again.
    pub fn electable_replicas(&self, is_replicating: impl Fn(&Node) -> bool) -> usize {
        let is_back = |node: &Node| is_replicating(node) && !node.flags.has(Flags::NOFAILOVER);
        let is_out =
            |node: &Node| node.is_unreachable() && !self.may_return_to_take_over(node) && !is_back(node);
        self.myself().replicas.iter().filter(|replica| !is_out(&self.nodes[**replica])).count()
    }

    /// Whether a replica that does not answer may still be running, and could take over with its data.
    pub(crate) fn may_return_to_take_over(&self, node: &Node) -> bool {
        // Its next process can synchronize and be elected before it has answered a ping.
        let is_gone = node.probe.has_refused_since(node.data_received);
        !is_gone && !node.flags.has(Flags::NOFAILOVER) && self.may_restart_to_take_over(node)
    }

    /// The same, but its process may have ended.
    pub(crate) fn may_restart_to_take_over(&self, node: &Node) -> bool {
        let factor = Some(self.config.replica_validity_factor).filter(|factor| *factor != 0);
        let validity = self.config.repl_ping_period_s * 1000
            + self.config.node_timeout * (factor.unwrap_or(USUAL_VALIDITY_FACTOR) + 1);
        let is_too_old = self.clock > node.data_received.max(node.created) + validity;
        // A member of a group also sets this flag when it shuts down.
        !is_too_old && (self.config.is_group || !node.flags.has(Flags::NOFAILOVER))
    }

    /// Whether `node` can be asked to wait for replicas, and may have some. Right after a failover, both the old and the new
    /// master seem to have none.
    pub fn is_ringmaster_with_replicas(&self, node: &Node) -> bool {
        let is_mate = |other: &&Node| other.shard_id == node.shard_id && other.id != node.id;
        let has_mate =
            || self.nodes().find(is_mate).inspect(|_| probe::mark(Mark::MigrateMeetsTwoMasters)).is_some();
        node.may_be_ringmaster() && (!node.replicas.is_empty() || has_mate())
    }
}
