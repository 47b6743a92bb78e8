//! Keeps the indexes of a core up to date.
//!
//! Keys that have changed are read in the same iteration, so writers cannot outrun their indexes. Whole slots and the
//! graphs of vectors are left to a task.

use base::probe;
use runtime::clock::TscInstant;
use runtime::executor;

use crate::keyspace::HasData;
use crate::process::env::HasEnv;
use crate::scheduler::SLICE;
use crate::scheduler::tasks::Spawn;
use crate::storage::HasLoadState;

/// Called in each iteration of the event loop.
#[inline]
pub fn keep_up<H: HasEnv + HasData + HasLoadState + Spawn>(host: &mut H) {
    if host.data().indexes().is_unused() || host.loading().is_loading() {
        return;
    }
    let now_ms = host.env().now_ms();
    if host.data_mut().update_indexes(now_ms, |indexes, _| indexes.begin_work()) {
        host.spawn(|host| async move {
            while work(&mut *host.borrow_mut()) {
                executor::yield_now().await;
            }
        });
    }
}

/// Works for one slice. Returns whether there is more.
fn work(host: &mut (impl HasEnv + HasData)) -> bool {
    let (start, now_ms) = (TscInstant::now(), host.env().now_ms());
    host.data_mut().update_indexes(now_ms, |indexes, keys| {
        let steps = (0..probe::limit(usize::MAX, 4))
            .take_while(|step| *step == 0 || start.elapsed_ns() < SLICE.as_nanos() as u64);
        steps.into_iter().all(|_| indexes.work(keys, now_ms))
    })
}
