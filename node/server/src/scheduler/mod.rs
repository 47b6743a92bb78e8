//! How a core divides its time between clients and background work.
//!
//! The event loop asks the [`Scheduler`] whether it may sleep. Work that runs in slices tells it that more is to come.
//!
//! - `coalesce`: how long a busy core waits for more requests (`coalesce-usec`).
//! - `idle_sleep`: the long sleep of the background task on an idle core.

pub mod coalesce;
pub mod idle_sleep;

use std::mem;
use std::time::Duration;

use runtime::clock::TscInstant;

use crate::process::env::Env;
use crate::scheduler::coalesce::Coalescer;
use crate::scheduler::idle_sleep::IdleSleep;

/// Length of a background slice that clients should not notice, and of the wait for clients after it.
pub const BACKGROUND_SLICE: Duration = Duration::from_micros(100);

/// Maximum length of one slice of expiry, eviction or lazy freeing.
pub const SLICE: Duration = Duration::from_micros(200);

/// The usual interval of the background task.
pub const INTERVAL: Duration = Duration::from_millis(100);

/// The state of the current iteration of the event loop.
pub struct Scheduler {
    /// Work is pending, so the event loop must not sleep.
    has_background_work: bool,
    /// A background slice has ended, so clients are served before the next one.
    serve_clients_next: bool,
    started: TscInstant,
    idle_sleep: IdleSleep,
    coalescer: Coalescer,
    cron_paused: bool,
}

/// What the work of an iteration has asked of the event loop.
#[derive(Debug, PartialEq, Eq)]
pub struct Wishes {
    /// It must not sleep.
    pub keep_awake: bool,
    /// It should give clients some time before the next background slice.
    pub clients_first: bool,
}

impl Scheduler {
    /// The first iteration begins now.
    pub fn new() -> Scheduler {
        Scheduler {
            has_background_work: false,
            serve_clients_next: false,
            started: TscInstant::now(),
            idle_sleep: IdleSleep::default(),
            coalescer: Coalescer::default(),
            cron_paused: false,
        }
    }

    /// Begins an iteration at `now`. `commands` is the number of commands that the core has run so far.
    #[inline]
    pub fn begin_iteration(&mut self, now: TscInstant, env: &Env, commands: u64) {
        self.started = now;
        self.coalescer.begin_iteration(env.steady_ms(), env.config().network.coalesce_usec, commands);
    }

    /// The age of the current iteration, in nanoseconds.
    #[inline]
    pub fn iteration_ns(&self) -> u64 {
        self.started.elapsed_ns()
    }

    /// Keeps the event loop from sleeping after this iteration, because work is pending.
    #[inline]
    pub fn keep_awake(&mut self) {
        self.has_background_work = true;
    }

    /// Has clients served before the next background slice.
    pub fn serve_clients_first(&mut self) {
        self.serve_clients_next = true;
    }

    /// Whether [`Scheduler::serve_clients_first`] was called in this iteration.
    #[inline]
    pub fn serves_clients_first(&self) -> bool {
        self.serve_clients_next
    }

    /// Ends the iteration, and returns what its work has asked for.
    #[inline]
    pub fn take_wishes(&mut self) -> Wishes {
        Wishes {
            keep_awake: mem::take(&mut self.has_background_work),
            clients_first: mem::take(&mut self.serve_clients_next),
        }
    }

    /// Counts a read from a client. `first`: it is the client's first one in this millisecond.
    #[inline]
    pub fn received(&mut self, first: bool) {
        self.coalescer.received(first);
    }

    /// Counts an iteration in which a sibling has sent something.
    #[inline]
    pub fn sibling_message(&mut self) {
        self.coalescer.sibling_message();
    }

    /// The number of completions that the core waits for, and for how many microseconds.
    #[inline]
    pub fn coalescing(&self, env: &Env) -> (usize, u32) {
        (self.coalescer.expected(), self.coalescer.window_us(env.config().network.coalesce_usec))
    }

    /// Wakes up the background task, if it sleeps because the core was idle.
    #[inline]
    pub fn wake_cron(&mut self) {
        self.idle_sleep.wake();
    }

    /// The same, but only if its sleep would last beyond `deadline_ms` on the clock of the bus.
    pub fn wake_cron_before(&mut self, deadline_ms: u64) {
        self.idle_sleep.wake_before(deadline_ms);
    }

    /// DEBUG PAUSE-CRON: stops or continues the background task.
    pub fn pause_cron(&mut self, is_paused: bool) {
        self.cron_paused = is_paused;
    }

    /// Whether the background task must do nothing.
    pub fn is_cron_paused(&self) -> bool {
        self.cron_paused
    }

    /// The sleep of the background task.
    pub fn idle_sleep(&mut self) -> &mut IdleSleep {
        &mut self.idle_sleep
    }
}
