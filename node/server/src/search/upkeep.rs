//! Keeps the indexes of a core up to date.
//!
//! Keys that have changed are read in the same iteration, so writers cannot outrun their indexes. Whole slots and the
//! graphs of vectors are left to a task, which waits while memory is far over `maxmemory`.

use base::probe;
use runtime::clock::TscInstant;
use runtime::executor;

use crate::eviction::{EvictionHost, is_far_over_limit};
use crate::scheduler::SLICE;
use crate::scheduler::tasks::Spawn;
use crate::storage::HasLoadState;

/// Called in each iteration of the event loop.
#[inline]
pub fn keep_up<H: EvictionHost + HasLoadState + Spawn>(host: &mut H) {
    if host.data().indexes().is_unused() || host.loading().is_loading() {
        return;
    }
    let (now_ms, may_grow) = (host.env().now_ms(), !is_far_over_limit(host));
    if host.data_mut().update_indexes(now_ms, |indexes, _| indexes.begin_work(may_grow)) {
        host.spawn(|host| async move {
            while work(&mut *host.borrow_mut()) {
                executor::yield_now().await;
            }
        });
    }
}

/// Works for one slice. Returns whether there is more.
fn work(host: &mut impl EvictionHost) -> bool {
    let (start, now_ms, may_grow) = (TscInstant::now(), host.env().now_ms(), !is_far_over_limit(host));
    host.data_mut().update_indexes(now_ms, |indexes, keys| {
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
    core: &mut impl EvictionHost,
    name: &[u8],
    now_ms: u64,
    mut goes_on: impl FnMut() -> bool,
) -> Progress {
    loop {
        let is_full = is_far_over_limit(core);
        let progress = core.data_mut().update_indexes(now_ms, |indexes, keys| {
            let Some(index) = indexes.get_mut(name) else { return Progress::Complete };
            if is_full && !index.is_complete() {
                Progress::OutOfMemory
            } else if index.scan(keys, now_ms) {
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
