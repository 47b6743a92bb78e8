//! Waits until no crash can take away what the AOFs of all cores have now.
//!
//! A start can cut off commands, but it cannot take keys out of a base file, or undo the claim of a slot. So these wait.

use std::cell::RefCell;
use std::time::Duration;

use ::aof::Relation;
use runtime::executor;

use crate::process::env::HasEnv;

/// The time between two looks at the progress of the siblings.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Waits until everything that the cores have appended is safe, but only as long as that `is_awaited`.
/// Returns whether it is.
pub async fn secure_aofs<H: HasEnv>(host: &RefCell<H>, is_awaited: impl Fn(&H) -> bool) -> bool {
    let process = host.borrow().env().process().clone();
    let progress = process.aof_progress();
    if process.core_count() == 1 {
        return true;
    }
    // This core publishes its position at the end of the iteration.
    executor::yield_now().await;
    let target: Vec<(u16, u64)> = progress.positions(Relation::With).collect();
    let is_safe = || target.iter().all(|(core, position)| progress.safe(*core) >= *position);
    while !is_safe() {
        if !is_awaited(&host.borrow()) {
            return false;
        }
        if progress.begin_round(process.clock().uptime_ms(), true) {
            process.wake_cores();
        }
        executor::sleep(POLL_INTERVAL).await;
    }
    progress.fix(&target);
    process.wake_cores();
    true
}
