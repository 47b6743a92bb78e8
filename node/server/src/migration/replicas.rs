//! Lets the task of a move wait for the replicas of this master.

use std::cell::RefCell;
use std::time::Duration;

use runtime::executor;

use crate::core::Core;

/// The first and the longest time between two looks at the acknowledgements.
const POLL: (Duration, Duration) = (Duration::from_micros(50), Duration::from_millis(10));

/// Waits until each replica that could be elected has the stream up to `offset`. Returns false if this node becomes a
/// replica first, or if that no longer `is_awaited`.
pub async fn replicas_reach(core: &RefCell<Core>, offset: u64, is_awaited: impl Fn(&Core) -> bool) -> bool {
    let mut interval = POLL.0;
    loop {
        {
            let core = &*core.borrow();
            if core.cluster.myself().is_replica() || !is_awaited(core) {
                return false;
            }
            if core.replication.electable_replicas_have(&core.env, &core.cluster, offset) {
                return true;
            }
        }
        executor::sleep(interval).await;
        interval = POLL.1.min(interval + interval / 4);
    }
}
