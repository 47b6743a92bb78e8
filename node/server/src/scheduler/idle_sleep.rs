//! The long sleep of the background task (`core::cron`) on an idle core.
//!
//! Each wake-up of an idle core costs CPU time because its caches are cold. So the task sleeps until the cluster state
//! machine has something to do. Client activity and earlier deadlines of the state machine wake it up.

use std::task::{Context, Poll, Waker};

/// The sleeping background task.
#[derive(Default)]
pub struct IdleSleep {
    /// Wakes up the task; `None` while it does not sleep.
    sleeper: Option<Waker>,
    /// End of the sleep, on the clock of the cluster state machine, in ms.
    until_ms: u64,
}

impl IdleSleep {
    /// Sets the end of the sleep that begins now.
    pub fn set_end(&mut self, until_ms: u64) {
        self.until_ms = until_ms;
    }

    /// Sleeps until [`IdleSleep::wake`]. `is_asleep` is false at the first poll.
    pub fn poll(&mut self, is_asleep: &mut bool, context: &Context<'_>) -> Poll<()> {
        if *is_asleep && self.sleeper.is_none() {
            return Poll::Ready(());
        }
        *is_asleep = true;
        self.sleeper = Some(context.waker().clone());
        Poll::Pending
    }

    /// Whether the task sleeps.
    #[inline]
    pub fn is_asleep(&self) -> bool {
        self.sleeper.is_some()
    }

    /// Notes that the task is awake.
    pub fn finish(&mut self) {
        self.sleeper = None;
    }

    /// Ends the sleep if it would last beyond `deadline_ms`.
    pub fn wake_before(&mut self, deadline_ms: u64) {
        if deadline_ms < self.until_ms {
            self.wake();
        }
    }

    /// Ends the sleep, if there is one.
    #[inline]
    pub fn wake(&mut self) {
        if let Some(sleeper) = self.sleeper.take() {
            sleeper.wake();
        }
    }
}
