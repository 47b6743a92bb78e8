//! A master that restarts with older data than its replica has lets that replica take over.
//!
//! A supervisor can bring a killed process back before it is replaced. Without a log it then has an old snapshot or
//! nothing, and its replicas would copy that. So it serves neither clients nor replicas until it has heard their offsets.
//! If one is ahead, it asks that one to stand for election as with CLUSTER FAILOVER FORCE.

use std::collections::BTreeSet;

use base::NodeId;

use crate::health::WRITABLE_DELAY_MS;
use crate::node::NodeIndex;
use crate::state::Cluster;
use crate::wire::own_flag;

/// Time between requests to take over, ms.
const ASK_MS: u64 = 200;

/// The state of a master whose data may be stale.
#[derive(Debug)]
pub(crate) struct Restart {
    /// The replication offset of the loaded data.
    offset: i64,
    /// Since when an election could be won.
    since: u64,
    next_request: u64,
    pub(crate) declined: BTreeSet<NodeId>,
}

impl Cluster {
    /// Called at a start, when data were loaded that may lack the last writes. `offset` is their replication offset.
    pub fn snapshot_loaded(&mut self, offset: i64, now: u64) {
        self.restart = Some(Restart { offset, since: now, next_request: now, declined: BTreeSet::new() });
        self.todo.update_state = true;
        self.finish(now);
    }

    /// Whether a replica may have newer data than this master, and must not synchronize with it yet.
    pub fn may_be_stale(&self) -> bool {
        self.restart.is_some()
    }

    /// Whether other nodes are known as replicas of this one.
    pub fn has_replicas(&self) -> bool {
        !self.myself().replicas.is_empty()
    }

    /// Called at the end of each event.
    pub(crate) fn continue_restart(&mut self, now: u64) {
        let Some(mut restart) = self.restart.take() else { return };
        if self.myself().is_voter() && self.awaits_replica(&mut restart, now) {
            self.restart = Some(restart);
        } else {
            self.todo.update_state = true;
        }
    }

    fn awaits_replica(&mut self, restart: &mut Restart, now: u64) -> bool {
        let replicas = || self.myself().replicas.iter().map(|replica| (*replica, &self.nodes[*replica]));
        let is_early = now < self.myself().created + WRITABLE_DELAY_MS;
        if is_early && replicas().any(|(_, node)| !node.sibling && node.offset_received == 0) {
            return true;
        }
        let best = replicas()
            .filter(|(_, node)| node.offset > restart.offset && !restart.declined.contains(&node.id))
            .filter(|(_, node)| {
                node.is_ringmaster && !node.sibling && now <= node.data_received + self.config.node_timeout
            })
            .max_by_key(|(_, node)| node.offset);
        let Some((best, _)) = best else { return false };
        if !self.reaches_majority() {
            restart.since = now;
        }
        // A vote that went to another replica binds its voter for two node timeouts.
        if now > restart.since + 2 * self.config.node_timeout + self.config.manual_failover_timeout {
            self.log_warning("No replica has taken over. Continuing as a primary with older data.".into());
            return false;
        }
        if now >= restart.next_request {
            restart.next_request = now + ASK_MS;
            self.send_flagged_pong(&[best], own_flag::STALE, &[], now);
        }
        true
    }

    /// Handles the request of `master`, which has restarted with older data.
    pub(crate) fn master_is_stale(&mut self, master: NodeIndex, now: u64) {
        // With the link up, either the request is outdated, or the loss of the link will be noticed before the next.
        if self.myself().master != Some(master) || self.replication.link_up || self.election.is_scheduled() {
            return;
        }
        // The offset of a replica that has restarted too may belong to another history.
        let has_data = self.replication.master_last_seen != 0
            && self.replication.offset > 0
            && !self.is_data_too_old(now);
        if has_data && self.is_willing() {
            self.log_notice("Starting a failover because my primary has restarted with older data.".into());
            self.start_forced_failover(now);
        } else {
            self.decline(master, now);
        }
    }
}
