//! How the threads of cores wait for one another: they spin for about as long as waking a thread takes, then sleep.

use std::os::fd::RawFd;
use std::sync::OnceLock;
use std::thread::Thread;
use std::time::{Duration, Instant};
use std::{hint, thread};

use super::Threads;
use super::locals::Locals;
use crate::clock::TscInstant;
use crate::executor;

/// How long a core with a CPU of its own spins before it sleeps, in nanoseconds.
const SPIN_NS: u64 = 30_000;

/// How long a released core waits for a further job, in nanoseconds. A busy coordinator sends one within this time, which
/// saves waking the core again. It is also the spin of cores that share CPUs.
const LINGER_NS: u64 = 4_000;

/// After this time a core serves its own clients before it is held again.
const LINGER_MAX: Duration = Duration::from_micros(100);

/// The same for a core that is spare between the transactions of a sibling. It trades the latency of that core's clients
/// against the wait for its thread before the next transaction.
const STAY_MAX: Duration = Duration::from_millis(1);

/// The threads of the cores of a process.
pub struct CoreThreads {
    /// By core: the descriptor that wakes its event loop, and its thread once that runs.
    cores: Vec<(RawFd, OnceLock<Thread>)>,
    spin_ns: u64,
}

impl CoreThreads {
    /// Cores that these descriptors wake. `are_pinned`: each has a CPU of its own.
    pub fn new(event_fds: impl Iterator<Item = RawFd>, are_pinned: bool) -> CoreThreads {
        let cores = event_fds.map(|fd| (fd, OnceLock::new())).collect();
        CoreThreads { cores, spin_ns: if are_pinned { SPIN_NS } else { LINGER_NS } }
    }

    /// Whether each has a CPU of its own.
    pub fn are_pinned(&self) -> bool {
        self.spin_ns == SPIN_NS
    }

    /// Names the calling thread as that of core `me`. Each core does this before it first waits.
    pub fn register(&self, me: u16) {
        self.cores[usize::from(me)].1.get_or_init(thread::current);
    }
}

/// Whether `is_over` became true within `limit_ns`.
fn spin(limit_ns: u64, is_over: impl Fn() -> bool) -> bool {
    let start = TscInstant::now();
    while !is_over() {
        if start.elapsed_ns() > limit_ns {
            return false;
        }
        hint::spin_loop();
    }
    true
}

// SAFETY: `wait` leaves its loop only when `is_over` is true. The methods panic only for a core that does not exist, and
// a panic ends the process.
unsafe impl Threads for CoreThreads {
    type Locals = Locals;

    fn lend_locals(&self, work: impl FnOnce(&mut Locals)) {
        Locals::lend(work);
    }

    fn with_locals(&self, locals: &mut Locals, work: impl FnOnce()) {
        locals.enter(work);
    }

    fn stay(&self, _me: u16, since: Instant, is_over: impl Fn() -> bool) {
        spin(self.spin_ns, &is_over);
        while !is_over() {
            let Some(rest) = STAY_MAX.checked_sub(since.elapsed()) else { return };
            thread::park_timeout(rest);
        }
    }

    fn wait(&self, _me: u16, is_over: impl Fn() -> bool) {
        spin(self.spin_ns, &is_over);
        while !is_over() {
            thread::park();
        }
    }

    fn unpark(&self, core: u16) {
        self.cores[usize::from(core)].1.get().inspect(|thread| thread.unpark());
    }

    fn wake(&self, core: u16) {
        executor::signal(self.cores[usize::from(core)].0);
    }

    fn lingers(&self, since: Instant, is_wanted: impl Fn() -> bool) -> bool {
        since.elapsed() < LINGER_MAX && spin(LINGER_NS, is_wanted)
    }
}
