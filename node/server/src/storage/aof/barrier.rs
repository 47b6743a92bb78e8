//! Waits until no crash can take away what the AOFs of all cores have now.
//!
//! A start can cut off commands, but it cannot take keys out of a base file, or undo the claim of a slot. So these wait.

use std::cell::RefCell;
use std::time::Duration;

use ::aof::Relation;
use runtime::executor;
use runtime::log::notice;

use crate::core::Core;
use crate::storage::aof::writer::Writer;

/// The time between two looks at the progress of the siblings.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Positions that are safe, each with its core.
pub(super) struct Safe(Vec<(u16, u64)>);

impl Safe {
    /// Keeps a start from going back beyond them even on request.
    pub(super) fn rely_on(&self, core: &Core) {
        if !self.0.is_empty() {
            core.shared.aof_progress.fix(&self.0);
            core.env.process().wake_cores();
        }
    }
}

/// [`await_safe`] and [`Safe::rely_on`]. Returns whether the wait has succeeded.
pub async fn secure_aofs(core: &RefCell<Core>, is_awaited: impl Fn(&Core) -> bool) -> bool {
    await_safe(core, is_awaited).await.inspect(|safe| safe.rely_on(&core.borrow())).is_some()
}

/// Waits until everything that the cores have appended is safe, but only as long as that `is_awaited`.
pub(super) async fn await_safe(core: &RefCell<Core>, is_awaited: impl Fn(&Core) -> bool) -> Option<Safe> {
    let process = core.borrow().env.process().clone();
    let shared = core.borrow().shared.clone();
    let progress = &shared.aof_progress;
    if process.core_count() == 1 {
        return Some(Safe(Vec::new()));
    }
    // This core publishes its position at the end of the iteration.
    executor::yield_now().await;
    let mut target = Vec::new();
    // The second target includes the shares that siblings had not yet run at the time of the first.
    for goal in [Relation::After, Relation::Safe] {
        target = progress.positions(Relation::With).collect();
        let reaches =
            |relation| progress.positions(relation).zip(&target).all(|(now, wanted)| now >= *wanted);
        while !reaches(goal) {
            if !is_awaited(&core.borrow()) {
                return None;
            }
            // Fsyncs are of no use before the target is settled. A core whose AOF is off notices that only when it wakes.
            if !reaches(Relation::After) || progress.begin_round(process.clock().uptime_ms(), true) {
                process.wake_cores();
            }
            executor::sleep(POLL_INTERVAL).await;
        }
    }
    Some(Safe(target))
}

/// The same for a core whose fsync has failed. Nothing becomes safe before its new base file is in its place, so it waits
/// only until the siblings have written their shares of its transactions, and those with a working AOF have synced them.
pub(super) async fn secure_siblings(core: &RefCell<Core>, is_awaited: impl Fn(&Core) -> bool) {
    let (process, shared) = (core.borrow().env.process().clone(), core.borrow().shared.clone());
    let (progress, mut target) = (&shared.aof_progress, None);
    let written = core.borrow().aof.writer().map_or(0, Writer::written);
    notice!("The rewrite after the fsync error waits for the other cores");
    while is_awaited(&core.borrow()) {
        if core.borrow().aof.links.as_ref().is_none_or(|links| links.has_all_shares_before(written)) {
            progress.begin_round(process.clock().uptime_ms(), true);
            let target = target.get_or_insert_with(|| progress.want_all_synced());
            if progress.has_synced(target) {
                return;
            }
        }
        process.wake_cores();
        executor::sleep(POLL_INTERVAL).await;
    }
}
