//! State of the current event loop iteration, shared by the event loop (`event_loop`) and the work that runs in it.
//!
//! - `coalesce`: how long a busy core waits for more requests (`coalesce-usec`)
//! - `idle_sleep`: the long sleep of the background task on an idle core
//! - `prefetch`: keys whose memory is loaded before their commands run

pub mod coalesce;
pub mod idle_sleep;
pub mod sleep;
pub mod tasks;
pub mod update_coalescing;

use std::time::Duration;

use runtime::clock::TscInstant;

use crate::scheduler::coalesce::Coalescer;
use crate::scheduler::idle_sleep::IdleSleep;

/// Length of a background slice that clients should not notice, and of the wait for clients after it.
pub const BACKGROUND_SLICE: Duration = Duration::from_micros(100);

/// The current iteration of the event loop.
pub struct Scheduler {
    /// Sliced work is pending: the event loop must not sleep.
    pub has_background_work: bool,
    /// A background slice ended: serve clients before the next one.
    pub serve_clients_next: bool,
    /// Start of the current iteration.
    pub started: TscInstant,
    /// The long sleep of the background task on an idle core.
    pub idle_sleep: IdleSleep,
    /// Decides how many requests to wait for.
    pub coalescer: Coalescer,
    /// Set by DEBUG PAUSE-CRON: the background task does nothing.
    pub cron_paused: bool,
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
}

/// Maximum length of one slice of background work.
pub const SLICE: Duration = Duration::from_micros(200);

/// Interval of the task: usually, and while a client waits for a deadline.
pub const INTERVAL: Duration = Duration::from_millis(100);
