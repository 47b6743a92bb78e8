//! With asynchronous replication, a master that has stalled may have been replaced (`cluster::stalls`).
//!
//! It refuses new writes from then on, but commands that were running or had been admitted have used its keys. So its replies
//! wait until it knows its role, and their clients are closed if a successor may lack the writes. The same holds for the winner
//! of a manual failover, until it cannot be outbid (`cluster::unheard_win`).

use crate::client::held_replies::Source;
use crate::core::Core;
use crate::replication::synchronous::drop_replies;

impl Core {
    /// Stops serving if this core has not run for so long that it may have been replaced.
    #[inline]
    pub fn notice_stall(&mut self) {
        if self.cluster.stall_deadline().is_some_and(|deadline| self.env.bus_now() > deadline) {
            self.close_gate();
            self.update_cluster_facts();
            self.cluster.tick(self.env.bus_now());
            self.cluster_changed();
        }
    }
}

/// Called once per iteration, after its commands and [`Core::notice_stall`].
#[inline]
pub fn hold_replies_after_stall(core: &mut Core) {
    let Core { cluster, replication, held_replies, .. } = core;
    if !cluster.is_unsure_of_role() {
        return;
    }
    let has_kept_role = cluster.settle_role();
    // Synchronous replication was turned on meanwhile, and its rounds have taken over the mark.
    if replication.synchronous.is_some() {
        return;
    }
    held_replies.require(Source::Replicas, held_replies.passed(Source::Replicas) + 1);
    match has_kept_role {
        Some(true) => held_replies.pass_all(Source::Replicas),
        Some(false) => drop_replies(core),
        None => {}
    }
}
