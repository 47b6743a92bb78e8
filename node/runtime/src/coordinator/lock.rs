//! The lock itself, and the orders that the coordinator gives to other cores.
//!
//! `tests/interleavings` compiles this file with the types of loom, so everything that synchronizes must come from `super`.

use std::any::Any;
use std::collections::VecDeque;
use std::time::Instant;

use super::CoreThreads;
use super::sync::atomic::Ordering::{Relaxed, SeqCst};
use super::sync::atomic::{AtomicBool, AtomicPtr, AtomicU8};
use super::sync::{Mutex, MutexGuard, PoisonError};

/// How cores wait for one another. The simulation has its own.
///
/// # Safety
/// A job lives on the stack of the core that sent it, which waits until the others have run it. So [`Threads::wait`] must
/// return only after `is_over` has returned true, and no method may unwind while another core has a job. Otherwise that
/// core would run a job that no longer exists.
pub unsafe trait Threads {
    /// Waits until `is_over`. Whoever makes it true calls [`Threads::unpark`].
    fn wait(&self, me: u16, is_over: impl Fn() -> bool);

    /// Makes a core in [`Threads::wait`] look again.
    fn unpark(&self, core: u16);

    /// Makes the event loop of a core run another iteration.
    fn wake(&self, core: u16);

    /// Whether a released core, which has run jobs `since` then, goes on because it `is_wanted` again within a moment.
    /// One that `is_idle` has more time.
    fn lingers(&self, since: Instant, is_idle: bool, is_wanted: impl Fn() -> bool) -> bool;
}

/// The values of [`Seat::order`]: the core does its own work; it is asked for a first job; it is held and waits; it is
/// held and has a job.
const FREE: u8 = 0;
const WANTED: u8 = 1;
const HELD: u8 = 2;
const JOB: u8 = 3;

struct Job<'a> {
    coordinator: u16,
    run: &'a (dyn Fn(&mut dyn Any) + Sync),
}

/// Where a core gets its orders. Each has its own pair of cache lines, which CPUs fetch together.
#[derive(Default)]
#[repr(align(128))]
struct Seat {
    order: AtomicU8,
    job: AtomicPtr<()>,
    /// It is the first in the queue.
    has_lock: AtomicBool,
    /// It watches `order`, so its event loop need not be woken.
    attends: AtomicBool,
}

/// The coordinator lock of a process. In all methods `me` is the calling core, and `state` is what jobs get there.
pub struct CoordinatorLock<T = CoreThreads> {
    /// The coordinator, then the cores that wait for the lock.
    queue: Mutex<VecDeque<u16>>,
    seats: Box<[Seat]>,
    /// The threads of the cores.
    pub threads: T,
}

impl<T: Threads> CoordinatorLock<T> {
    /// A lock that no core has.
    pub fn new(cores: usize, threads: T) -> CoordinatorLock<T> {
        let seats = (0..cores).map(|_| Seat::default()).collect();
        CoordinatorLock { queue: Mutex::new(VecDeque::with_capacity(cores)), seats, threads }
    }

    fn seat(&self, core: u16) -> &Seat {
        &self.seats[usize::from(core)]
    }

    fn queue(&self) -> MutexGuard<'_, VecDeque<u16>> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the coordinator waits for this core. Then the core must not sleep, but call [`CoordinatorLock::attend`] soon.
    #[inline]
    pub fn is_wanted(&self, me: u16) -> bool {
        self.seat(me).order.load(SeqCst) == WANTED
    }

    /// Runs the coordinator's jobs until this core is released, and for a moment those that follow, if it `may_linger`.
    /// It `is_idle` if more jobs are to be expected, and it has nothing else to do.
    pub fn attend<S: Any>(
        &self,
        me: u16,
        state: &mut S,
        may_linger: impl Fn(&mut S) -> bool,
        mut is_idle: impl FnMut(&mut S) -> bool,
    ) {
        let since = Instant::now();
        self.seat(me).attends.store(true, SeqCst);
        self.run_jobs(me, state);
        while self.threads.lingers(since, is_idle(state), || self.is_wanted(me)) && may_linger(state) {
            self.run_jobs(me, state);
        }
        self.seat(me).attends.store(false, SeqCst);
    }

    fn run_jobs(&self, me: u16, state: &mut dyn Any) {
        let seat = self.seat(me);
        let mut has_job = self.is_wanted(me);
        while has_job {
            // SAFETY: the order says that `run` has stored a job and waits. By the contract of `Threads` it does so, and
            // the job lives, until HELD is stored.
            let job = unsafe { &*seat.job.load(Relaxed).cast::<Job<'_>>() };
            let coordinator = job.coordinator;
            (job.run)(state);
            seat.order.store(HELD, SeqCst);
            self.threads.unpark(coordinator);
            self.threads.wait(me, || seat.order.load(SeqCst) != HELD);
            has_job = seat.order.load(SeqCst) == JOB;
        }
    }

    /// Waits for the lock, and runs the jobs of earlier coordinators meanwhile. Returns false without the lock if
    /// one of these leaves a state in which the core `gives_up`.
    pub fn lock<S: Any>(&self, me: u16, state: &mut S, gives_up: impl Fn(&S) -> bool) -> bool {
        let seat = self.seat(me);
        {
            let mut queue = self.queue();
            queue.push_back(me);
            seat.has_lock.store(queue.len() == 1, SeqCst);
        }
        while !seat.has_lock.load(SeqCst) && !gives_up(state) {
            seat.attends.store(true, SeqCst);
            self.threads.wait(me, || seat.has_lock.load(SeqCst) || self.is_wanted(me));
            self.run_jobs(me, state);
            seat.attends.store(false, SeqCst);
        }
        let gives_up = gives_up(state);
        if gives_up {
            self.unlock(me);
        }
        !gives_up
    }

    /// Holds `cores` and runs `run` on all of them at once. They may include the coordinator.
    ///
    /// # Panics
    /// If `me` is not the coordinator.
    pub fn run(&self, me: u16, state: &mut dyn Any, cores: &[u16], run: &(dyn Fn(&mut dyn Any) + Sync)) {
        assert!(self.seat(me).has_lock.load(Relaxed), "only the coordinator sends jobs");
        let job = Job { coordinator: me, run };
        let others = || cores.iter().filter(|core| **core != me).map(|core| (*core, self.seat(*core)));
        for (core, seat) in others() {
            seat.job.store((&raw const job).cast_mut().cast(), Relaxed);
            seat.order.store(if seat.order.load(Relaxed) == FREE { WANTED } else { JOB }, SeqCst);
            // A core that stops attending looks at its order once more before it sleeps.
            if seat.attends.load(SeqCst) { self.threads.unpark(core) } else { self.threads.wake(core) }
        }
        // A panic ends the process, so nothing returns from here while another core has the job.
        if cores.contains(&me) {
            run(state);
        }
        others().for_each(|(_, seat)| self.threads.wait(me, || seat.order.load(SeqCst) == HELD));
    }

    /// Lets a held core go back to its own work.
    pub fn release(&self, core: u16) {
        self.seat(core).order.store(FREE, SeqCst);
        self.threads.unpark(core);
    }

    /// Gives up the lock, or the place in the queue. All held cores must have been released.
    pub fn unlock(&self, me: u16) {
        let mut queue = self.queue();
        queue.retain(|core| *core != me);
        let had_lock = self.seat(me).has_lock.swap(false, SeqCst);
        let Some(next) = queue.front().copied().filter(|_| had_lock) else { return };
        self.seat(next).has_lock.store(true, SeqCst);
        drop(queue);
        self.threads.unpark(next);
    }
}
