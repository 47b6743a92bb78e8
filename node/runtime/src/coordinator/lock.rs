//! The lock itself, and the orders that the coordinator gives to other cores.
//!
//! `tests/interleavings` compiles this file with the types of loom, so everything that synchronizes must come from `super`.

use std::any::Any;
use std::time::Instant;

use super::sync::atomic::Ordering::{Relaxed, SeqCst};
use super::sync::atomic::{AtomicBool, AtomicPtr, AtomicU8};
use super::sync::{Mutex, MutexGuard, PoisonError};
use super::{Claims, CoreSet, CoreThreads};

/// How cores wait for one another. The simulation has its own.
///
/// # Safety
/// A job lives on the stack of the core that sent it, which waits until the others have run it. So [`Threads::wait`] must
/// return only after `is_over` has returned true, and no method may unwind while another core has a job. Otherwise that
/// core would run a job that no longer exists. The same holds for the state that a waiting core has lent.
pub unsafe trait Threads {
    /// What belongs to a core, but is kept by its thread.
    type Locals;

    /// Lends what the calling thread keeps for its core while `work` runs, which may only use the global allocator.
    fn lend_locals(&self, work: impl FnOnce(&mut Self::Locals));

    /// Runs `work` with what another thread has lent.
    fn with_locals(&self, locals: &mut Self::Locals, work: impl FnOnce());

    /// Waits until `is_over`. Whoever makes it true calls [`Threads::unpark`].
    fn wait(&self, me: u16, is_over: impl Fn() -> bool);

    /// The same for a core that has been held `since` then, but only until it must look after its own work.
    fn stay(&self, me: u16, since: Instant, is_over: impl Fn() -> bool);

    /// Makes a core in [`Threads::wait`] look again.
    fn unpark(&self, core: u16);

    /// Makes the event loop of a core run another iteration.
    fn wake(&self, core: u16);

    /// Whether a released core, which has run jobs `since` then, goes on because it `is_wanted` again within a moment.
    fn lingers(&self, since: Instant, is_wanted: impl Fn() -> bool) -> bool;
}

/// The values of [`Seat::order`]: the core does its own work; it is asked for a first job; it is held and waits; it is
/// held and has a job; it is released, but can be held again without its help.
const FREE: u8 = 0;
const WANTED: u8 = 1;
const HELD: u8 = 2;
const JOB: u8 = 3;
const SPARE: u8 = 4;

struct Job<'a> {
    coordinator: u16,
    run: &'a (dyn Fn(&mut dyn Any) + Sync),
}

/// What a core lends while it is held or spare.
struct Loan<'a, L> {
    state: &'a mut dyn Any,
    locals: &'a mut L,
}

/// Where a core gets its orders. Each has its own pair of cache lines, which CPUs fetch together.
#[derive(Default)]
#[repr(align(128))]
struct Seat {
    order: AtomicU8,
    job: AtomicPtr<()>,
    loan: AtomicPtr<()>,
    /// It has stayed long enough, and must not become spare again.
    is_overdue: AtomicBool,
    /// Its claim is granted.
    has_lock: AtomicBool,
    /// It watches `order`, so its event loop need not be woken.
    attends: AtomicBool,
}

impl Seat {
    fn change(&self, from: u8, to: u8) -> bool {
        self.order.compare_exchange(from, to, SeqCst, SeqCst).is_ok()
    }

    /// Whether the core is neither held nor spare. Only the core itself makes this false.
    fn is_back(&self) -> bool {
        !matches!(self.order.load(SeqCst), HELD | SPARE)
    }

    /// Holds the core if that needs no help from it. Only the coordinator calls this.
    fn try_hold(&self) -> bool {
        self.change(SPARE, HELD) || self.order.load(SeqCst) == HELD
    }
}

/// The coordinator lock of a process. In all methods `me` is the calling core, and `state` is what jobs get there.
pub struct CoordinatorLock<T = CoreThreads> {
    claims: Mutex<Claims>,
    seats: Box<[Seat]>,
    /// The threads of the cores.
    pub threads: T,
}

impl<T: Threads> CoordinatorLock<T> {
    /// A lock that no core has.
    pub fn new(cores: usize, threads: T) -> CoordinatorLock<T> {
        let seats = (0..cores).map(|_| Seat::default()).collect();
        CoordinatorLock { claims: Mutex::new(Claims::new(cores)), seats, threads }
    }

    fn seat(&self, core: u16) -> &Seat {
        &self.seats[usize::from(core)]
    }

    fn claims(&self) -> MutexGuard<'_, Claims> {
        self.claims.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the coordinator waits for this core. Then the core must not sleep, but call [`CoordinatorLock::attend`] soon.
    #[inline]
    pub fn is_wanted(&self, me: u16) -> bool {
        self.seat(me).order.load(SeqCst) == WANTED
    }

    /// Wakes `coordinator`, and waits up to `patience` times [`Threads::stay`] until this core is wanted.
    /// Ask [`CoordinatorLock::is_wanted`] afterwards.
    pub fn await_coordinator(&self, me: u16, coordinator: u16, patience: u32) {
        self.seat(me).attends.store(true, SeqCst);
        self.threads.wake(coordinator);
        (0..patience).for_each(|_| self.threads.stay(me, Instant::now(), || self.is_wanted(me)));
        self.seat(me).attends.store(false, SeqCst);
    }

    /// Runs the coordinator's jobs until this core is released, and for a moment those that follow, if it `may_linger`.
    pub fn attend<S: Any>(&self, me: u16, state: &mut S, may_linger: impl Fn(&mut S) -> bool) {
        let since = Instant::now();
        self.seat(me).attends.store(true, SeqCst);
        self.run_jobs(me, state, WANTED);
        while self.threads.lingers(since, || self.is_wanted(me)) && may_linger(state) {
            self.run_jobs(me, state, WANTED);
        }
        self.seat(me).attends.store(false, SeqCst);
    }

    /// Calls `sleep`, which must return when this core is woken. The core is spare meanwhile, so that a coordinator need not
    /// wait for its thread.
    pub fn sleep<S: Any>(&self, me: u16, state: &mut S, sleep: impl FnOnce()) {
        let seat = self.seat(me);
        seat.is_overdue.store(false, SeqCst);
        self.lend(me, state, || {
            seat.change(FREE, SPARE);
            sleep();
            if !seat.change(SPARE, FREE) {
                seat.attends.store(true, SeqCst);
                seat.is_overdue.store(true, SeqCst);
                self.wait_for_return(me);
            }
        });
        if seat.attends.load(Relaxed) {
            self.run_jobs(me, state, JOB);
            seat.attends.store(false, SeqCst);
        }
    }

    /// Runs jobs until this core is released, if its order is `first`.
    fn run_jobs(&self, me: u16, state: &mut dyn Any, first: u8) {
        let seat = self.seat(me);
        // From here on the coordinator cannot take the job back.
        if !seat.change(first, JOB) {
            return;
        }
        let (since, mut has_job) = (Instant::now(), true);
        seat.is_overdue.store(first == JOB, SeqCst);
        while has_job {
            // SAFETY: the order says that `run` has stored a job and waits. By the contract of `Threads` it does so, and
            // the job lives, until HELD is stored.
            let job = unsafe { &*seat.job.load(Relaxed).cast::<Job<'_>>() };
            let coordinator = job.coordinator;
            (job.run)(state);
            self.lend(me, state, || {
                seat.order.store(HELD, SeqCst);
                self.threads.unpark(coordinator);
                self.threads.stay(me, since, || {
                    seat.is_back() || seat.is_overdue.load(SeqCst) || seat.has_lock.load(SeqCst)
                });
                if !seat.is_back() {
                    seat.is_overdue.store(true, SeqCst);
                }
                self.wait_for_return(me);
            });
            has_job = seat.order.load(SeqCst) == JOB;
        }
    }

    /// Lends the state of this core while `wait` runs, which must end with [`CoordinatorLock::wait_for_return`] unless the
    /// core [is back](Seat::is_back).
    fn lend(&self, me: u16, state: &mut dyn Any, wait: impl FnOnce()) {
        self.threads.lend_locals(|locals| {
            let mut loan = Loan { state, locals };
            self.seat(me).loan.store((&raw mut loan).cast(), Relaxed);
            wait();
        });
    }

    fn wait_for_return(&self, me: u16) {
        let seat = self.seat(me);
        self.threads.wait(me, || seat.change(SPARE, FREE) || seat.is_back());
    }

    /// Makes a core look at its order. One that stops attending does so once more before it sleeps.
    fn rouse(&self, core: u16) {
        if self.seat(core).attends.load(SeqCst) { self.threads.unpark(core) } else { self.threads.wake(core) }
    }

    /// Tells the owners of the claims that are `granted` now, and of those that can pass.
    fn grant(&self, me: u16, mut claims: MutexGuard<'_, Claims>, mut granted: Vec<u16>) {
        claims.let_pass(|next| granted.push(next));
        granted.iter().for_each(|next| self.seat(*next).has_lock.store(true, SeqCst));
        drop(claims);
        granted.into_iter().filter(|next| *next != me).for_each(|next| self.threads.unpark(next));
    }

    /// Waits for the lock on `cores`, and runs the jobs of earlier coordinators meanwhile. Returns false without the lock
    /// if the core `gives_up`, which it considers after each job and whenever it is unparked. It also does after `patience`
    /// times [`Threads::stay`] without a job.
    pub fn lock<S: Any>(
        &self,
        me: u16,
        state: &mut S,
        cores: &CoreSet,
        mut patience: Option<u32>,
        gives_up: impl Fn(&S) -> bool,
    ) -> bool {
        let (seat, mut claims) = (self.seat(me), self.claims());
        seat.has_lock.store(claims.ask(me, cores), SeqCst);
        self.grant(me, claims, Vec::new());
        while patience != Some(0) && !seat.has_lock.load(SeqCst) && !gives_up(state) {
            seat.attends.store(true, SeqCst);
            let is_over = || seat.has_lock.load(SeqCst) || self.is_wanted(me) || gives_up(state);
            match patience {
                None => self.threads.wait(me, is_over),
                Some(_) => self.threads.stay(me, Instant::now(), is_over),
            }
            patience = patience.map(|left| left - u32::from(!self.is_wanted(me)));
            self.run_jobs(me, state, WANTED);
            seat.attends.store(false, SeqCst);
        }
        let gives_up = !seat.has_lock.load(SeqCst) || gives_up(state);
        if gives_up {
            self.unlock(me);
        }
        !gives_up
    }

    /// See [`Claims::is_behind`].
    pub fn is_behind(&self, cores: &CoreSet, is_stalled: impl Fn(u16) -> bool) -> bool {
        self.claims().is_behind(cores, is_stalled)
    }

    /// See [`Claims::widen`].
    pub fn widen(&self, me: u16, cores: &CoreSet) -> bool {
        self.claims().widen(me, cores)
    }

    /// Waits for the lock on all cores without running a job, or letting go of the cores that it has. Returns false if another
    /// coordinator needs one of these first, or if it `gives_up`. [`CoordinatorLock::unlock`] must follow in any case.
    pub fn widen_to_all(&self, me: u16, gives_up: impl Fn() -> bool) -> bool {
        let (seat, mut claims, mut granted) = (self.seat(me), self.claims(), Vec::new());
        seat.has_lock.store(false, SeqCst);
        claims.widen_to_all(me, |next| granted.push(next));
        self.grant(me, claims, granted);
        let is_needed = || self.is_wanted(me) || self.claims().in_the_way().any(|core| core == me);
        seat.attends.store(true, SeqCst);
        self.threads.wait(me, || seat.has_lock.load(SeqCst) || is_needed() || gives_up());
        seat.attends.store(false, SeqCst);
        seat.has_lock.load(SeqCst)
    }

    /// With the lock on all cores: waits until no other transaction uses `cores`. Only then does `me` have the lock on them.
    /// Returns whether it has waited.
    pub fn reach(&self, me: u16, cores: &CoreSet) -> bool {
        let must_wait = !self.claims().reach(me, cores);
        if must_wait {
            let in_the_way = Vec::from_iter(self.claims().in_the_way());
            in_the_way.into_iter().for_each(|core| self.threads.unpark(core));
            self.threads.wait(me, || self.claims().reach(me, cores));
        }
        must_wait
    }

    /// Holds the siblings `cores` if all of them answer within `patience` times [`Threads::stay`]. Otherwise it holds none
    /// of them, and returns one that is late.
    ///
    /// # Safety
    /// `me` has the lock on `cores`, so that no other thread gives them orders.
    pub unsafe fn gather(&self, me: u16, cores: &[u16], patience: u32) -> Option<u16> {
        let job = Job { coordinator: me, run: &|_| () };
        let is_held = |core: &u16| self.seat(*core).order.load(SeqCst) == HELD;
        for core in cores.iter().filter(|core| !self.seat(**core).try_hold()) {
            self.seat(*core).job.store((&raw const job).cast_mut().cast(), Relaxed);
            self.seat(*core).order.store(WANTED, SeqCst);
            self.rouse(*core);
        }
        for _ in (0..patience).take_while(|_| !cores.iter().all(is_held)) {
            self.threads.stay(me, Instant::now(), || cores.iter().all(is_held));
        }
        let mut late = None;
        for core in cores {
            match self.seat(*core).change(WANTED, FREE) {
                true => late = Some(*core),
                false => self.threads.wait(me, || is_held(core)),
            }
        }
        cores
            .iter()
            .filter(|core| late.is_some() && is_held(core))
            .for_each(|core| self.release(*core, false));
        late
    }

    /// Holds `cores` and runs `run` on all of them at once. They may include the coordinator.
    ///
    /// # Safety
    /// As for [`CoordinatorLock::gather`].
    pub unsafe fn run(
        &self,
        me: u16,
        state: &mut dyn Any,
        cores: &[u16],
        run: &(dyn Fn(&mut dyn Any) + Sync),
    ) {
        let job = Job { coordinator: me, run };
        let others = || cores.iter().filter(|core| **core != me).map(|core| (*core, self.seat(*core)));
        for (core, seat) in others() {
            seat.job.store((&raw const job).cast_mut().cast(), Relaxed);
            seat.order.store(if seat.try_hold() { JOB } else { WANTED }, SeqCst);
            self.rouse(core);
        }
        // A panic ends the process, so nothing returns from here while another core has the job.
        if cores.contains(&me) {
            run(state);
        }
        others().for_each(|(_, seat)| self.threads.wait(me, || seat.order.load(SeqCst) == HELD));
    }

    /// Like [`CoordinatorLock::run`], but if the cores are held or spare already, the calling thread runs `run` on their
    /// states, one after the other. That saves two thread switches for each.
    ///
    /// # Safety
    /// What `run` does must be sound on any thread that has the [`Threads::Locals`] of the core, although the state is not
    /// `Send`. The thread of the core does nothing meanwhile. And `me` has the lock on `cores`.
    pub unsafe fn visit(
        &self,
        me: u16,
        state: &mut dyn Any,
        cores: &[u16],
        run: &(dyn Fn(&mut dyn Any) + Sync),
    ) {
        if !cores.iter().all(|core| *core == me || self.seat(*core).try_hold()) {
            // SAFETY: the caller has the lock on these cores.
            return unsafe { self.run(me, state, cores, run) };
        }
        for core in cores {
            if *core == me {
                run(state);
                continue;
            }
            // SAFETY: the core has stored its loan before HELD or SPARE. By the contract of `Threads` it waits, and so
            // keeps the loan alive and unused, until the order is neither. Only this thread can change it from HELD.
            let loan = unsafe { &mut *self.seat(*core).loan.load(Relaxed).cast::<Loan<'_, T::Locals>>() };
            self.threads.with_locals(loan.locals, || run(loan.state));
        }
    }

    /// Lets a held core go back to its own work. If it `may_stay`, it is spare for a while, and [`CoordinatorLock::dismiss`]
    /// must follow.
    pub fn release(&self, core: u16, may_stay: bool) {
        let seat = self.seat(core);
        let stays = may_stay && !seat.is_overdue.load(SeqCst);
        seat.order.store(if stays { SPARE } else { FREE }, SeqCst);
        if !stays || seat.is_overdue.load(SeqCst) {
            self.rouse(core);
        }
    }

    /// Sends a core back to its own work if it is spare. It can still be held until its thread gets to that.
    /// For one that sleeps, `wake` is called in place of [`Threads::wake`], so that one system call can wake many.
    pub fn dismiss(&self, core: u16, wake: impl FnOnce()) {
        let seat = self.seat(core);
        if seat.order.load(SeqCst) != SPARE {
            return;
        }
        if seat.attends.load(SeqCst) {
            seat.is_overdue.store(true, SeqCst);
            self.rouse(core);
        } else {
            wake();
        }
    }

    /// The same, but it does some of its own work before its next job.
    pub fn recall(&self, core: u16) {
        if self.seat(core).change(SPARE, FREE) {
            self.rouse(core);
        }
    }

    /// Gives up the lock, or the place in the queue. All held cores must have been released.
    pub fn unlock(&self, me: u16) {
        let (mut claims, mut granted) = (self.claims(), Vec::new());
        self.seat(me).has_lock.store(false, SeqCst);
        // It may be waiting in `reach`.
        let passed = claims.owner_of_all().filter(|owner| *owner != me);
        claims.end(me, |next| granted.push(next));
        self.grant(me, claims, granted);
        passed.into_iter().for_each(|owner| self.threads.unpark(owner));
    }
}
