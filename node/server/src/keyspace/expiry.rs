//! Active expiry and lazy freeing, in time slices.

use crate::core::Core;
use crate::scheduler::{INTERVAL, SLICE};
use runtime::executor;
use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;
use std::time::Instant;
use store::Keyspace;

/// Share of the interval that active expiry may take at `active-expire-effort` 1. Each further level adds 2%.
const EXPIRE_SHARE_PERCENT: u32 = 25;

/// Deletes expired keys, as long as there are many and the time share allows.
pub async fn expire(core: &Rc<RefCell<Core>>, round: Instant) {
    let mut spent = Duration::ZERO;
    loop {
        let budget = core.borrow_mut().expire_some(&mut spent);
        let Some(budget) = budget else { break };
        if round.elapsed() > budget {
            core.borrow_mut().telemetry.stats.expire_cycles_cut += 1;
            break;
        }
        executor::yield_now().await;
    }
    core.borrow_mut().note_event("expire-cycle", spent);
}

pub async fn free(core: &Rc<RefCell<Core>>) {
    while !core.borrow_mut().free_slice(SLICE) {
        executor::yield_now().await;
    }
}

impl Core {
    /// Runs one slice of expiry and adds its duration to `spent`. Returns the time limit of all slices if another slice
    /// is worthwhile.
    pub fn expire_some(&mut self, spent: &mut Duration) -> Option<Duration> {
        // A replica leaves deleting expired keys to its master.
        if self.loading.progress.is_some()
            || self.scripting.is_busy()
            || !self.data.active_expire
            || !self.deletes_expired_keys()
            || !self.data.keys.any(Keyspace::may_expire)
            || self.cluster.myself().is_replica()
        {
            return None;
        }
        let effort = self.env.config().keyspace.active_expire_effort;
        let share = EXPIRE_SHARE_PERCENT + 2 * effort.saturating_sub(1);
        let start = Instant::now();
        let worth = self.expire_slice(SLICE);
        *spent += start.elapsed();
        worth.then_some(INTERVAL * share / 100)
    }
}
