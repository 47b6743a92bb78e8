//! With asynchronous replication, a master that has stalled may have been replaced (`cluster::stalls`).
//!
//! It refuses new writes from then on. Commands that were running, or had been admitted, have used its keys all the same. Their
//! replies wait until it knows its role, and their clients are closed if a successor may lack the writes.

use std::mem;

use base::probe::{self, Mark};

use crate::client::held_replies::Source;
use crate::core::Core;
use crate::replication::synchronous::{activity_of, drop_replies};

#[derive(Default)]
pub struct Stalls {
    /// [`activity_of`] the core at the end of the last iteration, if it was a master.
    activity: Option<(u64, u64)>,
    holds_replies: bool,
}

impl Core {
    /// Whether this core has not run for so long that it may have been replaced, and has yet to notice that.
    #[inline]
    pub fn has_stalled(&self) -> bool {
        self.cluster.stall_deadline().is_some_and(|deadline| self.env.bus_now() > deadline)
    }

    /// Stops serving if so. Returns whether it has.
    #[inline]
    pub fn notice_stall(&mut self) -> bool {
        let has_stalled = self.has_stalled();
        if has_stalled {
            self.update_cluster_facts();
            self.cluster.tick(self.env.bus_now());
            self.cluster_changed();
        }
        has_stalled
    }
}

/// Called once per iteration, after its commands and [`Core::notice_stall`].
#[inline]
pub fn hold_replies_after_stall(core: &mut Core) {
    let (activity, is_master) = (activity_of(core), core.cluster.myself().is_master());
    let Core { cluster, replication, held_replies, .. } = core;
    let before = mem::replace(&mut replication.stalls.activity, is_master.then_some(activity));
    // Synchronous replication was turned on, and takes over the marks.
    if replication.synchronous.is_some() {
        replication.stalls.holds_replies = false;
    } else if cluster.awaits_news() && before.is_some_and(|before| before != activity) {
        probe::mark(Mark::StalledMasterHoldsReplies);
        replication.stalls.holds_replies = true;
        held_replies.require(Source::Replicas, held_replies.passed(Source::Replicas) + 1);
    } else if replication.stalls.holds_replies {
        held_replies.require(Source::Replicas, 0);
    }
    if replication.stalls.holds_replies
        && let Some(has_kept_role) = cluster.has_kept_role()
    {
        replication.stalls.holds_replies = false;
        if has_kept_role { held_replies.pass_all(Source::Replicas) } else { drop_replies(core) }
    }
}
