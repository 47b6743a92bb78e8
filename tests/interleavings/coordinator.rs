//! The coordinator lock: jobs see what the coordinator wrote and the reverse, and no core sleeps while it is needed.

#[path = "../../node/runtime/src/coordinator/lock.rs"]
mod lock;

use std::any::Any;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use Step::{Await, Brief, Gather, Job, Suspend, Visit, Widen};
use lock::{CoordinatorLock, Threads};
use loom::cell::UnsafeCell;
use loom::sync::Notify;
use loom::thread;
use runtime::coordinator::{Claims, CoreSet};

use crate::{explore, sync};

/// By core: what ends `thread::park`, and what ends the sleep of the event loop.
pub struct CoreThreads {
    unparked: Vec<Notify>,
    woken: Vec<Notify>,
}

// SAFETY: `wait` leaves its loop only when `is_over` is true. After a panic, loom resumes no other thread.
unsafe impl Threads for CoreThreads {
    type Locals = ();

    fn lend_locals(&self, work: impl FnOnce(&mut ())) {
        work(&mut ());
    }

    fn with_locals(&self, (): &mut (), work: impl FnOnce()) {
        work();
    }

    fn stay(&self, _me: u16, _since: Instant, _is_over: impl Fn() -> bool) {}

    fn wait(&self, me: u16, is_over: impl Fn() -> bool) {
        while !is_over() {
            self.unparked[usize::from(me)].wait();
        }
    }

    fn unpark(&self, core: u16) {
        self.unparked[usize::from(core)].notify();
    }

    fn wake(&self, core: u16) {
        self.woken[usize::from(core)].notify();
    }

    fn lingers(&self, _since: Instant, is_wanted: impl Fn() -> bool) -> bool {
        is_wanted()
    }
}

/// A number in plain memory. Loom reports two accesses that are not ordered.
#[derive(Default)]
struct Counter(UnsafeCell<usize>);

// SAFETY: loom runs one thread at a time.
unsafe impl Sync for Counter {}

impl Counter {
    /// Adds 1 and returns the sum.
    fn increment(&self) -> usize {
        // SAFETY: loom runs one thread at a time, and the pointer is valid during the call.
        self.0.with_mut(|count| unsafe {
            *count += 1;
            *count
        })
    }
}

/// The state of a core.
#[derive(Default)]
struct Core {
    index: usize,
    jobs: usize,
}

enum Step {
    /// As the only step: the core takes no lock, but waits a moment for this coordinator.
    Await(u16),
    /// As the first step: the lock is on this sibling only.
    Brief(u16),
    /// As the first step: the lock is on the own core only, and then grows to all. If that fails, the transaction ends.
    Widen,
    /// These siblings are held, unless one is late.
    Gather(&'static [u16]),
    /// These cores run a job.
    Job(&'static [u16]),
    /// The same, but the coordinator runs it on their states if it can, and leaves them spare.
    Visit(&'static [u16]),
    /// The coordinator releases the other cores and keeps the lock, as for a suspended script.
    Suspend,
}

type Transaction = &'static [Step];

struct Process {
    lock: CoordinatorLock,
    /// Only a coordinator with the lock on all cores uses it.
    commits: Counter,
    /// By core. The coordinator uses them too while it holds that core, as it does with lent values.
    keys: Vec<Counter>,
    /// The cores that have transactions left. It is hidden from loom, so that it orders nothing.
    working: std::sync::atomic::AtomicUsize,
}

impl Process {
    fn cores(&self) -> std::ops::Range<u16> {
        0..self.lock.threads.woken.len() as u16
    }

    fn run_job(&self, core: &mut Core, cores: &[u16], visits: bool) {
        self.lock.reach(core.index as u16, &cores.iter().copied().collect());
        let data: Vec<Counter> = self.cores().map(|_| Counter::default()).collect();
        let job = &|state: &mut dyn Any| {
            let core = state.downcast_mut::<Core>().unwrap();
            core.jobs += 1;
            self.keys[core.index].increment();
            data[core.index].increment();
        };
        match visits {
            // SAFETY: the job uses nothing of a thread, and the lock is on these cores.
            true => unsafe { self.lock.visit(core.index as u16, core, cores, job) },
            false => {
                cores.iter().for_each(|other| self.lock.recall(*other));
                // SAFETY: the lock is on these cores.
                unsafe { self.lock.run(core.index as u16, core, cores, job) };
            }
        }
        for (other, counter) in self.cores().zip(&data) {
            assert_eq!(counter.increment(), 1 + usize::from(cores.contains(&other)), "core {other}");
        }
        for other in cores {
            self.keys[usize::from(*other)].increment();
        }
    }

    fn coordinate(&self, core: &mut Core, transaction: Transaction) {
        let (me, mut held, mut may_stay) = (core.index as u16, BTreeSet::new(), false);
        for step in transaction.iter().chain([&Suspend]) {
            match step {
                Await(_) | Brief(_) => {}
                Widen if self.lock.widen_to_all(me, || false) => {}
                Widen => return self.lock.unlock(me),
                Gather(cores) => {
                    assert!(self.lock.widen(me, &cores.iter().copied().collect()));
                    // SAFETY: the lock is on all cores.
                    if unsafe { self.lock.gather(me, cores, 1) }.is_none() {
                        cores.iter().for_each(|other| _ = self.keys[usize::from(*other)].increment());
                        held.extend(*cores);
                    }
                }
                Job(cores) | Visit(cores) => {
                    may_stay = matches!(step, Visit(_));
                    self.run_job(core, cores, may_stay);
                    held.extend(cores.iter().filter(|other| **other != me));
                }
                Suspend => {
                    std::mem::take(&mut held).into_iter().for_each(|other| self.lock.release(other, may_stay))
                }
            }
        }
        if !matches!(transaction[0], Brief(_)) {
            self.commits.increment();
        }
        self.lock.unlock(me);
    }

    /// Runs the transactions of a core, and then its event loop until all cores have run theirs.
    fn run_core(&self, me: u16, transactions: &[Transaction], gives_up: fn(&Core) -> bool) {
        let mut core = Core { index: me.into(), jobs: 0 };
        for transaction in transactions {
            let claim = match transaction[0] {
                Await(other) => {
                    self.lock.await_coordinator(me, other, 1);
                    continue;
                }
                Brief(other) => CoreSet::from_iter([me, other]),
                Widen => CoreSet::from_iter([me]).lasting(),
                _ => CoreSet::ALL,
            };
            if self.lock.lock(me, &mut core, &claim, None, gives_up) {
                self.coordinate(&mut core, transaction);
            }
        }
        self.cores().for_each(|other| self.lock.dismiss(other, || self.lock.threads.wake(other)));
        if self.working.fetch_sub(1, Relaxed) == 1 {
            assert!(!self.lock.is_behind(&CoreSet::ALL, |_| true), "a claim is left");
            return self.cores().filter(|other| *other != me).for_each(|other| self.lock.threads.wake(other));
        }
        while self.working.load(Relaxed) > 0 {
            self.keys[core.index].increment();
            match self.lock.is_wanted(me) {
                true => self.lock.attend(me, &mut core, |_| true),
                false => self.lock.sleep(me, &mut core, || self.lock.threads.woken[usize::from(me)].wait()),
            }
        }
    }
}

/// Explores a process in which each core has these transactions.
fn check(cores: &'static [&'static [Transaction]], gives_up: fn(&Core) -> bool) {
    explore(if cores.len() > 2 { 1 } else { 2 }, move || {
        let signals = || cores.iter().map(|_| Notify::new()).collect();
        let process = Arc::new(Process {
            lock: CoordinatorLock::new(cores.len(), CoreThreads { unparked: signals(), woken: signals() }),
            commits: Counter::default(),
            keys: cores.iter().map(|_| Counter::default()).collect(),
            working: cores.len().into(),
        });
        let start = |me: u16| {
            let process = process.clone();
            thread::spawn(move || process.run_core(me, cores[usize::from(me)], gives_up))
        };
        let others: Vec<_> = process.cores().skip(1).map(start).collect();
        process.run_core(0, cores[0], gives_up);
        others.into_iter().for_each(|other| other.join().unwrap());
    });
}

#[test]
fn a_held_core_runs_one_job_after_another() {
    check(&[&[&[Job(&[1]), Job(&[0, 1])]], &[]], |_| false);
}

#[test]
fn a_released_core_is_held_again() {
    check(&[&[&[Job(&[1])], &[Job(&[1])]], &[]], |_| false);
}

#[test]
fn two_coordinators_need_each_other() {
    check(&[&[&[Job(&[1])]], &[&[Job(&[0])]]], |_| false);
}

#[test]
fn a_core_gives_up_its_place_in_the_queue_and_is_held_again() {
    check(&[&[&[Job(&[1]), Suspend, Job(&[1])]], &[&[Job(&[0])]]], |core| core.jobs > 0);
}

#[test]
fn two_coordinators_need_a_third_core() {
    check(&[&[&[Job(&[2])]], &[&[Job(&[2])]], &[]], |_| false);
}

#[test]
fn a_spare_core_is_visited_or_has_left() {
    check(&[&[&[Visit(&[1]), Visit(&[1])], &[Visit(&[1])]], &[]], |_| false);
}

#[test]
fn a_spare_core_becomes_the_coordinator() {
    check(&[&[&[Visit(&[1])], &[Job(&[1])]], &[&[Visit(&[0])]]], |_| false);
}

#[test]
fn a_late_core_is_not_held_and_can_be_asked_again() {
    check(&[&[&[Gather(&[1])], &[Job(&[1])]], &[]], |_| false);
}

#[test]
fn a_core_that_stops_waiting_for_a_coordinator_is_still_held() {
    check(&[&[&[Job(&[1])]], &[&[Await(0)]]], |_| false);
}

#[test]
fn a_coordinator_waits_at_a_core_for_the_one_that_has_passed_it() {
    check(&[&[&[Visit(&[2])]], &[&[Brief(2), Job(&[2])]], &[]], |_| false);
}

#[test]
fn a_lock_grows_to_all_cores_beside_a_brief_one() {
    check(&[&[&[Widen, Visit(&[2])]], &[&[Brief(2), Job(&[2])]], &[]], |_| false);
}

#[test]
fn one_of_two_locks_that_grow_gives_way() {
    check(&[&[&[Widen, Job(&[1])]], &[&[Widen, Job(&[0])]]], |_| false);
}
