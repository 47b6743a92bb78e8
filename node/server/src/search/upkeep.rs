//! Keeps the indexes of a core up to date.
//!
//! Keys that have changed are read in the same iteration, so writers cannot outrun their indexes. Whole slots and the
//! graphs of vectors are left to a task, which waits while memory is far over `maxmemory`.

use base::probe;
use runtime::clock::TscInstant;
use runtime::executor;

use crate::core::Core;
use crate::eviction::is_far_over_limit;
use crate::scheduler::SLICE;

/// Called in each iteration of the event loop.
#[inline]
pub fn keep_up(core: &mut Core) {
    if core.data.indexes().is_unused() || core.loading.is_loading() {
        return;
    }
    let (now_ms, may_grow) = (core.env.now_ms(), !is_far_over_limit(core));
    if core.data.update_indexes(now_ms, |indexes, _| indexes.begin_work(may_grow)) {
        core.spawn(|core| async move {
            while work(&mut core.borrow_mut()) {
                executor::yield_now().await;
            }
        });
    }
}

/// Works for one slice. Returns whether there is more.
fn work(core: &mut Core) -> bool {
    let (start, now_ms, may_grow) = (TscInstant::now(), core.env.now_ms(), !is_far_over_limit(core));
    core.data.update_indexes(now_ms, |indexes, keys| {
        let steps = (0..probe::limit(usize::MAX, 4))
            .take_while(|step| *step == 0 || start.elapsed_ns() < SLICE.as_nanos() as u64);
        steps.into_iter().all(|_| indexes.work(keys, now_ms, may_grow))
    })
}

/// How far [`complete`] has come.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Progress {
    Complete,
    Paused,
    OutOfMemory,
}

/// Makes an index agree with the keys of this core, as long as `goes_on` says so.
pub(super) fn complete(
    core: &mut Core,
    name: &[u8],
    now_ms: u64,
    mut goes_on: impl FnMut() -> bool,
) -> Progress {
    loop {
        let is_full = is_far_over_limit(core);
        let progress = core.data.update_indexes(now_ms, |indexes, keys| {
            if is_full && !indexes.is_complete(name) {
                Progress::OutOfMemory
            } else if indexes.scan(name, keys, now_ms) {
                Progress::Paused
            } else {
                Progress::Complete
            }
        });
        if progress != Progress::Paused || !goes_on() {
            return progress;
        }
    }
}
