//! The shared state of a shutdown, with which the cores take its steps together.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use base::probe::{self, Mark};
use commands::Error;
use config::Config;
use config::shutdown::{NOSAVE, NOW};
use runtime::log::notice;

use crate::process::Process;
use crate::process::env::Env;
use crate::process::session::SessionId;

/// The reply to SHUTDOWN ABORT if no shutdown is in progress.
const NOT_IN_PROGRESS: Error = Error::new("ERR No shutdown in progress.");

/// What requested the shutdown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ShutdownRequest {
    /// SIGTERM, with the flags in `shutdown-on-sigterm`.
    Terminate,
    /// SIGINT, with the flags in `shutdown-on-sigint`.
    Interrupt,
    /// The SHUTDOWN command, with these flags.
    Command(u32),
}

impl ShutdownRequest {
    pub(super) fn flags(self, config: &Config) -> u32 {
        match self {
            ShutdownRequest::Terminate => config.general.shutdown_on_sigterm,
            ShutdownRequest::Interrupt => config.general.shutdown_on_sigint,
            ShutdownRequest::Command(flags) => flags,
        }
    }
}

/// The state of a shutdown that all cores share. Each event loop iteration reads only the atomic; the lock is taken
/// while a shutdown is in progress.
pub struct Shutdown {
    is_requested: AtomicBool,
    state: Mutex<State>,
}

struct State {
    /// The number of this shutdown. Reports for an earlier one are ignored.
    attempt: u64,
    request: Option<ShutdownRequest>,
    cores: usize,
    paused: usize,
    stored: usize,
    ready: usize,
    failed: bool,
}

/// The progress of a shutdown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// Not all cores are ready, or no shutdown was requested.
    Pending,
    /// All cores are ready: the process can stop.
    Ready,
    /// A core cannot save its data.
    Failed,
}

impl Shutdown {
    /// The state of a process with `cores` cores, without a shutdown.
    pub fn new(cores: usize) -> Shutdown {
        let state = State { attempt: 0, request: None, cores, paused: 0, stored: 0, ready: 0, failed: false };
        Shutdown { is_requested: AtomicBool::new(false), state: Mutex::new(state) }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(|e| e.into_inner())
    }

    /// Whether a shutdown was requested.
    #[inline]
    pub fn is_requested(&self) -> bool {
        self.is_requested.load(Ordering::Relaxed)
    }

    /// How long the requested shutdown lets a script wait for another; `None` if there is none.
    pub fn patience(&self, config: &Config) -> Option<Duration> {
        let is_urgent = self.requested()?.1.flags(config) & (NOSAVE | NOW) != 0;
        Some(Duration::from_secs(if is_urgent { 0 } else { config.general.shutdown_timeout.into() }))
    }

    /// Requests a shutdown. If one is in progress, it continues unchanged, unless SHUTDOWN NOSAVE replaces it: that is the
    /// way out if it waits for an endless script. Returns its number.
    pub fn request(&self, request: ShutdownRequest) -> u64 {
        let mut state = self.state();
        let replaces = matches!(request, ShutdownRequest::Command(flags) if flags & NOSAVE != 0)
            && state.request != Some(request)
            && state.ready < state.cores;
        if state.request.is_none() || replaces {
            let (attempt, cores) = (state.attempt + 1, state.cores);
            *state = State {
                attempt,
                request: Some(request),
                cores,
                paused: 0,
                stored: 0,
                ready: 0,
                failed: false,
            };
            self.is_requested.store(true, Ordering::Relaxed);
        }
        state.attempt
    }

    /// Cancels the shutdown; returns false if there was none, or if the process is stopping already.
    pub fn abort(&self) -> bool {
        let mut state = self.state();
        if state.ready == state.cores && !state.failed {
            return false;
        }
        // Under the lock: a request that comes next must stay noted.
        self.is_requested.store(false, Ordering::Relaxed);
        state.request.take().is_some()
    }

    pub(super) fn requested(&self) -> Option<(u64, ShutdownRequest)> {
        let state = self.state();
        Some((state.attempt, state.request?))
    }

    /// Notes that a core has paused its writes.
    pub(super) fn report_paused(&self, attempt: u64) {
        let mut state = self.state();
        state.paused += usize::from(state.attempt == attempt);
    }

    pub(super) fn all_paused(&self, attempt: u64) -> bool {
        let state = self.state();
        state.attempt == attempt && state.paused == state.cores
    }

    /// Notes that a core has stored its AOF, and may take part in the final save.
    pub(super) fn report_stored(&self, attempt: u64) {
        let mut state = self.state();
        state.stored += usize::from(state.attempt == attempt);
    }

    pub(super) fn all_stored(&self, attempt: u64) -> bool {
        let state = self.state();
        state.attempt == attempt && state.stored == state.cores
    }

    /// Whether the final save may have begun. A replica must then not acknowledge further writes. It must not stop
    /// earlier: two processes that replicate each other and shut down together would wait for each other.
    #[inline]
    pub fn delays_stream(&self) -> bool {
        let delays =
            self.is_requested() && self.requested().is_some_and(|(attempt, _)| self.all_stored(attempt));
        if delays {
            probe::mark(Mark::ShutdownDelaysStream);
        }
        delays
    }

    /// Notes that a core is ready to stop, or that it cannot save its data.
    pub(super) fn report_ready(&self, attempt: u64, can_exit: bool) {
        let mut state = self.state();
        if state.attempt == attempt {
            state.ready += 1;
            state.failed |= !can_exit;
        }
    }

    /// The progress of the shutdown.
    pub(super) fn outcome(&self) -> Outcome {
        let state = self.state();
        match state.request {
            Some(_) if state.failed => Outcome::Failed,
            Some(_) if state.ready == state.cores => Outcome::Ready,
            _ => Outcome::Pending,
        }
    }
}

/// One core's part of a shutdown.
#[derive(Default)]
pub struct CoreShutdown {
    step: Step,
    /// Clients that sent SHUTDOWN, with the number of that shutdown. They get a reply only if it fails or is cancelled.
    waiting: Vec<(SessionId, u64)>,
}

/// SHUTDOWN ABORT: cancels the shutdown.
///
/// # Errors
/// There is none, or the process is stopping already.
pub fn abort(process: &Process, shutdown: &Shutdown) -> Result<(), Error> {
    if !shutdown.abort() {
        return Err(NOT_IN_PROGRESS);
    }
    notice!("Shutdown manually aborted.");
    process.wake_cores();
    Ok(())
}

impl CoreShutdown {
    /// Requests a shutdown for the client of `session`. It gets a reply only if the shutdown does not happen.
    pub fn request(&mut self, env: &Env, shutdown: &Shutdown, session: SessionId, flags: u32) {
        let attempt = shutdown.request(ShutdownRequest::Command(flags));
        self.waiting.push((session, attempt));
        env.process().wake_cores();
    }

    /// Whether a shutdown was requested, or this core has yet to undo the steps or answer the clients of a cancelled one.
    #[inline]
    pub fn is_in_progress(&self, shutdown: &Shutdown) -> bool {
        shutdown.is_requested() || self.step != Step::None || !self.waiting.is_empty()
    }

    /// The last step that this core has taken.
    #[inline]
    pub(super) fn step(&self) -> Step {
        self.step
    }

    /// Whether this core has stored its data for the last time.
    pub fn is_ready(&self) -> bool {
        matches!(self.step, Step::Ready { .. })
    }

    /// Whether this core has begun to store its data for the last time.
    pub fn is_storing(&self) -> bool {
        matches!(self.step, Step::Stored(_) | Step::Ready { .. })
    }

    /// Whether this core has seen that all cores have paused their writes.
    pub(super) fn have_all_paused(&self) -> bool {
        matches!(self.step, Step::AllPaused(_)) || self.is_storing()
    }

    /// Notes that this core has taken `step`.
    pub(super) fn enter(&mut self, step: Step) {
        self.step = step;
    }

    /// How long this core will still wait for its replicas at most, in milliseconds; `None` if it does not wait.
    pub fn remaining_ms(&self, now_ms: u64) -> Option<u64> {
        self.step.plan().filter(|_| !self.is_storing()).map(|plan| plan.until_ms.saturating_sub(now_ms))
    }

    /// The number of clients that wait.
    pub fn waiters(&self) -> usize {
        self.waiting.len()
    }

    /// Removes and returns the clients that wait for another shutdown than the `current` one.
    pub(super) fn take_cancelled_waiters(&mut self, current: Option<u64>) -> Vec<SessionId> {
        self.waiting
            .extract_if(.., |(_, attempt)| Some(*attempt) != current)
            .map(|(session, _)| session)
            .collect()
    }

    /// Removes a client that has disconnected.
    pub fn forget(&mut self, session: SessionId) {
        self.waiting.retain(|(waiting, _)| *waiting != session);
    }
}

/// What a core knows about a shutdown from its first step on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Plan {
    /// The number of this shutdown.
    pub(super) attempt: u64,
    pub(super) flags: u32,
    /// The core waits for its replicas until then, by the clock of the bus.
    pub(super) until_ms: u64,
}

impl Plan {
    pub(super) fn has(self, flag: u32) -> bool {
        self.flags & flag != 0
    }
}

/// The last step that a core has taken.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// No shutdown is in progress.
    #[default]
    None,
    /// This core waits until `step_end_ms` at most for the new owners of slots that it has given away.
    EndingMigrations { plan: Plan, step_end_ms: u64 },
    /// This master waits until `step_end_ms` at most for a replica to take over.
    FailingOver { plan: Plan, step_end_ms: u64 },
    /// A replica has taken over. This core sends its clients there until `step_end_ms`.
    Redirecting { plan: Plan, step_end_ms: u64 },
    /// This core has paused its writes.
    Paused(Plan),
    /// All cores have paused their writes. This one waits for its replicas.
    AllPaused(Plan),
    /// This core has stored its AOF, and waits until the others have. Then one of them saves for all.
    Stored(Plan),
    /// This core has saved its data and reported the result.
    Ready { plan: Plan, has_snapshot: bool },
}

impl Step {
    pub(super) fn plan(self) -> Option<Plan> {
        match self {
            Step::None => None,
            Step::EndingMigrations { plan, .. }
            | Step::FailingOver { plan, .. }
            | Step::Redirecting { plan, .. }
            | Step::Paused(plan)
            | Step::AllPaused(plan)
            | Step::Stored(plan)
            | Step::Ready { plan, .. } => Some(plan),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(shutdown: &Shutdown) -> u64 {
        shutdown.request(ShutdownRequest::Terminate)
    }

    #[test]
    fn the_process_stops_when_all_cores_are_ready_and_cannot_be_held_back_then() {
        let shutdown = Shutdown::new(2);
        let attempt = request(&shutdown);
        shutdown.report_ready(attempt, true);
        assert_eq!(shutdown.outcome(), Outcome::Pending);
        shutdown.report_ready(attempt, true);
        assert!(!shutdown.abort());
        assert_eq!(shutdown.outcome(), Outcome::Ready);
    }

    #[test]
    fn one_core_that_cannot_save_fails_the_shutdown() {
        let shutdown = Shutdown::new(2);
        shutdown.report_ready(request(&shutdown), false);
        assert_eq!(shutdown.outcome(), Outcome::Failed);
        assert!(shutdown.abort() && !shutdown.is_requested());
    }

    #[test]
    fn reports_for_a_cancelled_attempt_do_not_count_for_the_next() {
        let shutdown = Shutdown::new(1);
        let first = request(&shutdown);
        assert!(shutdown.abort());
        let second = request(&shutdown);
        shutdown.report_paused(first);
        shutdown.report_ready(first, true);
        assert!(!shutdown.all_paused(second));
        assert_eq!(shutdown.outcome(), Outcome::Pending);
    }

    #[test]
    fn only_nosave_replaces_an_earlier_request() {
        let (shutdown, nosave) = (Shutdown::new(1), ShutdownRequest::Command(NOSAVE));
        let attempt = request(&shutdown);
        shutdown.request(ShutdownRequest::Command(NOW));
        assert_eq!(shutdown.requested(), Some((attempt, ShutdownRequest::Terminate)));
        assert_eq!([nosave; 2].map(|request| shutdown.request(request)), [attempt + 1; 2]);
        shutdown.report_ready(attempt + 1, true);
        shutdown.request(ShutdownRequest::Command(NOSAVE | NOW));
        assert_eq!(shutdown.outcome(), Outcome::Ready);
    }
}
