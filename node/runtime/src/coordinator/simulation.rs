//! Runs [`CoordinatorLock`] with cores that are coroutines, in an order that a seed decides.
//!
//! The cores work alone and as coordinators, pick further cores as they go, and pause in the middle as a slow script does.
//! A core sleeps until it is woken, so a lost wake-up or a deadlock leaves work undone.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Instant;

use base::Random;
use corosensei::{Coroutine, Yielder};

use super::*;

/// Why a core does not run.
#[derive(Clone, Copy, PartialEq, Default)]
enum Stop {
    #[default]
    Preempted,
    Parked,
    Asleep,
    Ended,
}

#[derive(Default)]
struct Thread {
    yielder: Cell<Option<*const Yielder<(), Stop>>>,
    stop: Cell<Stop>,
    unparked: Cell<bool>,
    woken: Cell<bool>,
}

struct World {
    threads: Vec<Thread>,
    running: Cell<usize>,
    random: RefCell<Random>,
    /// Numbers the transactions in the order in which they commit, each between its beginning and its reply.
    commits: RefCell<Vec<Transaction>>,
    working: Cell<usize>,
}

/// A core, and the how-manieth of its transactions.
type Transaction = (u16, u64);

#[derive(Default)]
struct State {
    /// The transactions that have written here, once for each write.
    writes: Vec<Transaction>,
    /// A coordinator has paused in the middle of a transaction.
    is_busy: bool,
}

impl World {
    fn below(&self, end: usize) -> usize {
        self.random.borrow_mut().below(end as u64) as usize
    }

    fn stop(&self, why: Stop) {
        // SAFETY: it is the yielder of the running coroutine, which lives as long as that does.
        unsafe { &*self.threads[self.running.get()].yielder.get().unwrap() }.suspend(why);
    }

    fn signal(&self, flag: &Cell<bool>) {
        self.stop(Stop::Preempted);
        flag.set(true);
        self.stop(Stop::Preempted);
    }
}

// SAFETY: `wait` leaves its loop only when `is_over` is true. After a panic no coroutine is resumed.
unsafe impl Threads for World {
    type Locals = ();

    fn lend_locals(&self, work: impl FnOnce(&mut ())) {
        work(&mut ());
    }

    fn with_locals(&self, (): &mut (), work: impl FnOnce()) {
        work();
    }

    fn stay(&self, _me: u16, _since: Instant, is_over: impl Fn() -> bool) {
        (0..self.below(30)).take_while(|_| !is_over()).for_each(|_| self.stop(Stop::Preempted));
    }

    fn wait(&self, me: u16, is_over: impl Fn() -> bool) {
        while !is_over() {
            self.stop(Stop::Parked);
            self.threads[usize::from(me)].unparked.set(false);
        }
        self.stop(Stop::Preempted);
    }

    fn unpark(&self, core: u16) {
        self.signal(&self.threads[usize::from(core)].unparked);
    }

    fn wake(&self, core: u16) {
        self.signal(&self.threads[usize::from(core)].woken);
    }

    fn lingers(&self, _since: Instant, is_wanted: impl Fn() -> bool) -> bool {
        let lingers = self.below(2) == 0 && is_wanted();
        self.stop(Stop::Preempted);
        lingers
    }
}

fn coordinate(
    lock: &CoordinatorLock<World>,
    state: &mut State,
    transaction: Transaction,
    mut claim: CoreSet,
) {
    let (world, me) = (&lock.threads, transaction.0);
    let further = CoreSet::from_iter([world.below(world.threads.len()) as u16]);
    if lock.widen(me, &further) {
        claim.add(&further);
    }
    let has_all = Cell::new(claim == CoreSet::ALL);
    let reach = |cores: &[u16]| {
        if has_all.get() {
            lock.reach(me, &cores.iter().copied().collect());
        }
    };
    let process = || 0..world.threads.len() as u16;
    let mut all: Vec<u16> = process().filter(|core| claim.contains(*core)).collect();
    // SAFETY: the claim has all these cores.
    let run = |state: &mut State, cores: &[u16], job: &(dyn Fn(&mut dyn Any) + Sync)| unsafe {
        lock.run(me, state, cores, job)
    };
    let release = |held: &[u16]| {
        process().filter(|c| *c != me && held.contains(c)).for_each(|c| lock.release(c, world.below(2) == 0))
    };
    let mut held = Vec::from_iter(all.iter().copied().filter(|core| *core != me && world.below(2) == 0));
    reach(&held);
    // SAFETY: the claim has all these cores.
    if unsafe { lock.gather(me, &held, 1) }.is_some() {
        held.clear();
    }
    for _ in 0..=world.below(3) {
        let cores: Vec<u16> = all.iter().copied().filter(|_| world.below(2) == 0).collect();
        reach(&cores);
        cores
            .iter()
            .filter(|core| !held.contains(*core) && world.below(4) == 0)
            .for_each(|core| lock.recall(*core));
        let write = &|state: &mut dyn Any| state.downcast_mut::<State>().unwrap().writes.push(transaction);
        match world.below(2) {
            0 => run(state, &cores, write),
            // SAFETY: all cores share one thread, and the claim has these.
            _ => unsafe { lock.visit(me, state, &cores, write) },
        }
        held.extend(cores);
        if !claim.is_brief() && world.below(10) == 0 {
            reach(&all);
            run(state, &all, &|state| state.downcast_mut::<State>().unwrap().is_busy = true);
            release(&all);
            run(state, &all, &|state| state.downcast_mut::<State>().unwrap().is_busy = false);
            held.extend(&all);
        }
        if !claim.is_brief() && !has_all.get() && world.below(2) == 0 {
            if !lock.widen_to_all(me, || false) {
                break;
            }
            has_all.set(true);
            all = process().collect();
        }
    }
    world.commits.borrow_mut().push(transaction);
    release(&held);
    lock.unlock(me);
    held.into_iter().for_each(|core| lock.dismiss(core, || lock.threads.wake(core)));
}

fn event_loop(lock: &CoordinatorLock<World>, me: u16) -> State {
    let (world, mut state) = (&lock.threads, State::default());
    let mut left = 1 + world.below(6) as u64;
    while world.working.get() > 0 {
        if lock.is_wanted(me) {
            lock.attend(me, &mut state, |_| true);
        }
        if left > 0 && !state.is_busy {
            let some: CoreSet =
                (0..world.threads.len() as u16).filter(|core| *core == me || world.below(2) == 0).collect();
            let claim = [some, some.lasting(), CoreSet::ALL][world.below(3)];
            if world.below(2) == 0 {
                state.writes.push((me, left));
                world.commits.borrow_mut().push((me, left));
            } else if lock.lock(
                me,
                &mut state,
                &claim,
                [None, None, Some(0), Some(2)][world.below(4)],
                |state| state.is_busy,
            ) {
                coordinate(lock, &mut state, (me, left), claim);
            } else {
                continue;
            }
            left -= 1;
            world.working.set(world.working.get() - usize::from(left == 0));
            world.stop(Stop::Preempted);
        } else if !lock.is_wanted(me) {
            lock.sleep(me, &mut state, || {
                world.stop(Stop::Asleep);
                world.threads[usize::from(me)].woken.set(false);
            });
        }
    }
    state
}

fn simulate(seed: u64) {
    let count = 2 + seed as usize % 5;
    let world = World {
        threads: (0..count).map(|_| Thread::default()).collect(),
        running: Cell::new(0),
        random: RefCell::new(Random::new(seed)),
        commits: RefCell::default(),
        working: Cell::new(count),
    };
    let lock = Rc::new(CoordinatorLock::new(count, world));
    let start = |me: usize| {
        let lock = lock.clone();
        Coroutine::new(move |yielder: &Yielder<(), Stop>, ()| {
            lock.threads.threads[me].yielder.set(Some(yielder));
            event_loop(&lock, me as u16)
        })
    };
    let (world, mut cores, mut states) =
        (&lock.threads, (0..count).map(start).collect::<Vec<_>>(), Vec::new());
    while states.len() < count {
        let can_run = |core: &usize| match (&world.threads[*core], world.threads[*core].stop.get()) {
            (thread, Stop::Parked) => thread.unparked.get(),
            (thread, Stop::Asleep) => thread.woken.get() || world.working.get() == 0,
            (_, stop) => stop == Stop::Preempted,
        };
        let ready: Vec<usize> = (0..count).filter(can_run).collect();
        assert!(!ready.is_empty(), "seed {seed}: all cores wait");
        let core = ready[world.below(ready.len())];
        world.running.set(core);
        world.threads[core].stop.set(match cores[core].resume(()) {
            corosensei::CoroutineResult::Yield(stop) => stop,
            corosensei::CoroutineResult::Return(state) => {
                states.push(state);
                Stop::Ended
            }
        });
    }
    // Strictly serializable: every core saw the writes as if the transactions had run one by one, at their commits.
    let commits = world.commits.borrow();
    let place = |write: &Transaction| commits.iter().position(|commit| commit == write).unwrap();
    assert!(
        states.iter().all(|state| state.writes.iter().map(place).is_sorted()),
        "seed {seed}: writes interleave"
    );
}

#[test]
fn transactions_are_strictly_serializable_and_all_end() {
    (0..10_000).for_each(simulate);
}
