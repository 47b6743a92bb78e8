//! Putting the background task of an idle core to sleep, and waking it up for the cluster state machine. See
//! `scheduler::idle_sleep`.

use std::cell::RefCell;
use std::future::poll_fn;
use std::time::Duration;

use runtime::executor;

use crate::core::Core;

/// Sleeps for `time`, or until [`IdleSleep::wake`](crate::scheduler::idle_sleep::IdleSleep::wake).
pub async fn idle_sleep(core: &RefCell<Core>, time: Duration) {
    let until_ms = core.borrow().env.bus_now() + time.as_millis() as u64;
    core.borrow_mut().scheduler.idle_sleep.set_end(until_ms);
    let mut is_asleep = false;
    let woken = poll_fn(|context| core.borrow_mut().scheduler.idle_sleep.poll(&mut is_asleep, context));
    executor::with_timeout(time, woken).await;
    core.borrow_mut().scheduler.idle_sleep.finish();
}

impl Core {
    /// Ends the sleep if the cluster state machine has a deadline before its end.
    pub fn wake_for_cluster(&mut self) {
        self.scheduler.idle_sleep.wake_before(self.cluster.next_deadline());
    }
}
