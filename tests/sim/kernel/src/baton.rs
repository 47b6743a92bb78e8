//! Threads, events and the passing of time: who runs next.
//!
//! A thread that waits is *due* at some time, or never. Waking it makes it due sooner. The thread with the baton runs
//! events and tasks until a thread is due first, and gives the baton to that one. Every wait may end early, so callers
//! check their condition again.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use crate::state::{Kernel, MS, SECOND, Time, US, shared, with};
use crate::{run, tasks};

/// The time of something that does not happen.
pub const NEVER: Time = Time::MAX;
/// No run takes longer.
const TIME_LIMIT: Time = 3600 * SECOND;
/// A thread that keeps running lets others run when they are late by this time.
const LATEST: Time = 50 * US;

type Event = Box<dyn FnOnce(&mut Kernel)>;

/// A thread of a simulated process.
pub struct Thread {
    pub process: usize,
    pub name: String,
    /// The address at which it waits in `futex`.
    pub futex: Option<usize>,
    /// It does not run before this time, even if it is due.
    pub stalled_until: Time,
    /// The CPU time that it has used.
    pub cpu: Time,
    due: Time,
    /// How often it has looked at the clock or polled its ring since it last waited for something.
    spins: u64,
    /// The real futex at which it waits for the baton.
    turn: &'static AtomicU32,
}

/// Something that waits for a socket, a file or a task.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Waiter {
    Thread(usize),
    Task(usize),
    /// An operation of an io_uring.
    Operation {
        ring: usize,
        id: u64,
    },
}

/// Those that wait for one object.
#[derive(Default)]
pub struct Waiters(Vec<Waiter>);

impl Waiters {
    /// Adds one, unless it waits already.
    pub fn add(&mut self, waiter: Waiter) {
        if !self.0.contains(&waiter) {
            self.0.push(waiter);
        }
    }
}

/// What is to happen, and when.
#[derive(Default)]
pub struct Schedule {
    pub threads: Vec<Thread>,
    /// The threads that have not ended.
    pub living: Vec<usize>,
    /// The thread that is running.
    pub current: usize,
    events: BTreeMap<(Time, u64), Event>,
    events_added: u64,
    /// Nothing but the running thread is due before this time.
    quiet_until: Time,
}

/// Who gets the baton.
enum Next {
    Task(usize),
    Thread(usize),
    Nobody,
}

impl Kernel {
    /// The running thread.
    pub fn thread(&mut self) -> &mut Thread {
        &mut self.schedule.threads[self.schedule.current]
    }

    /// Adds a thread that is due soon.
    pub fn add_thread(&mut self, process: usize) -> usize {
        let (id, name, turn) = (self.schedule.threads.len(), String::new(), Box::leak(Box::default()));
        let thread =
            Thread { process, name, futex: None, stalled_until: 0, cpu: 0, due: NEVER, spins: 0, turn };
        self.schedule.threads.push(thread);
        self.schedule.living.push(id);
        self.wake(Waiter::Thread(id));
        id
    }

    /// The living threads of `process`.
    pub fn threads_of(&self, process: usize) -> Vec<usize> {
        self.schedule
            .living
            .iter()
            .copied()
            .filter(|id| self.schedule.threads[*id].process == process)
            .collect()
    }

    /// Runs `event` at `time`. Events of the same time run in the order in which they were added.
    pub fn at(&mut self, time: Time, event: impl FnOnce(&mut Kernel) + 'static) {
        let schedule = &mut self.schedule;
        schedule.events_added += 1;
        schedule.events.insert((time, schedule.events_added), Box::new(event));
        schedule.quiet_until = schedule.quiet_until.min(time);
    }

    /// Makes `waiter` look again at what it waits for.
    pub fn wake(&mut self, waiter: Waiter) {
        match waiter {
            Waiter::Thread(id) => {
                let time = self.now + self.up_to(self.hardware.wake_up);
                let thread = &mut self.schedule.threads[id];
                thread.due = thread.due.min(time);
                self.schedule.quiet_until = self.schedule.quiet_until.min(time);
            }
            Waiter::Task(id) => {
                self.tasks.wake(id);
                self.schedule.quiet_until = self.now;
            }
            Waiter::Operation { ring, id } => self.wake_operation(ring, id),
        }
    }

    /// Wakes all `waiters`.
    pub fn wake_all(&mut self, waiters: Waiters) {
        waiters.0.into_iter().for_each(|waiter| self.wake(waiter));
    }

    /// The thread that is due first, and its time.
    fn first_thread(&self) -> (Time, usize) {
        let due = |&id: &usize| {
            let thread = &self.schedule.threads[id];
            let is_stopped = self.processes[thread.process].is_stopped;
            (if is_stopped { NEVER } else { thread.due.max(thread.stalled_until) }, id)
        };
        self.schedule.living.iter().map(due).min().unwrap_or((NEVER, 0))
    }

    /// Advances the time and runs events until a task or a thread can run.
    fn next(&mut self) -> Next {
        loop {
            if let Some(task) = self.tasks.take_ready() {
                return Next::Task(task);
            }
            let (due, thread) = self.first_thread();
            let event_time = self.schedule.events.first_key_value().map_or(NEVER, |((time, _), _)| *time);
            if due.min(event_time) > TIME_LIMIT {
                return Next::Nobody;
            }
            self.now = self.now.max(due.min(event_time));
            if event_time <= due {
                let (_, event) = self.schedule.events.pop_first().expect("it has a time");
                event(self);
                continue;
            }
            self.schedule.current = thread;
            self.thread().due = NEVER;
            self.schedule.quiet_until = self.first_thread().0.min(event_time);
            self.journal.digest_number(self.now ^ (thread as u64) << 48);
            return Next::Thread(thread);
        }
    }
}

/// Waits until this thread is woken, or until `deadline`.
pub fn wait(deadline: Time) {
    with(|k| k.thread().spins = 0);
    give_way(deadline);
}

/// Lets `time` pass for this thread.
pub fn pause(time: Time) {
    let end = with(|k| k.now.saturating_add(time));
    loop {
        wait(end);
        if with(|k| k.now >= end) {
            break;
        }
    }
}

/// Lets some CPU time pass, during which other threads may run. A thread that spins gets slower and slower, so that a
/// long busy wait takes little real time.
pub fn compute() {
    let deadline = with(|k| {
        let step = k.up_to(k.hardware.step);
        let thread = k.thread();
        let spun = (16 * thread.spins).min(100 * US);
        thread.spins += 1;
        thread.cpu += step + spun;
        // Other CPUs work at the same time, so only a short step may be added to the time of all.
        if spun > 10 * US {
            return Some(k.now + spun);
        }
        k.now += step + spun;
        if k.once_in(k.hardware.descheduling) {
            return Some(k.now + k.up_to(2 * MS));
        }
        let late = k.now.saturating_sub(k.schedule.quiet_until);
        (late > LATEST || late > 0 && k.once_in(k.hardware.preemption)).then_some(k.now)
    });
    if let Some(deadline) = deadline {
        give_way(deadline);
    }
}

/// Like [`compute`], for a thread that begins a new round of its work. If it never sleeps it stays slow, but not so slow
/// that a time slice is over before its first step.
pub fn begin_round() {
    with(|k| k.thread().spins = k.thread().spins.min(400));
    compute();
}

fn give_way(deadline: Time) {
    let me = with(|k| {
        k.thread().due = k.thread().due.min(deadline);
        k.schedule.current
    });
    pass_on(Some(me));
}

/// Ends this thread. Its destructors do not run, because they would do so without the baton.
pub fn end_thread() -> ! {
    let me = with(|k| {
        let me = k.schedule.current;
        k.schedule.living.retain(|id| *id != me);
        me
    });
    pass_on(Some(me));
    unreachable!("an ended thread is never due")
}

/// Runs tasks and events, and gives the baton to the next thread. Returns when the thread `me` is to run. A process
/// that has ended meanwhile, or that has no simulated thread, exits instead.
pub fn pass_on(me: Option<usize>) {
    let next = loop {
        match with(Kernel::next) {
            Next::Task(task) => tasks::poll(task),
            Next::Thread(next) if Some(next) == me => return,
            Next::Thread(next) => break next,
            Next::Nobody => run::fail("the run ends", "a task still waits after an hour"),
        }
    };
    let (turn, pid, stays) = with(|k| {
        let threads = &k.schedule.threads;
        let stays =
            me.filter(|me| k.processes[threads[*me].process].exit.is_none()).map(|me| threads[me].turn);
        (threads[next].turn, k.processes[threads[next].process].real_pid, stays)
    });
    match pid {
        Some(pid) => hand_over(turn, pid),
        // The parent forks the process, which then has the baton.
        None => hand_over(&shared().parent, 0),
    }
    match stays {
        Some(turn) => while !take(turn, None) {},
        // SAFETY: takes a number only.
        None => unsafe { libc::_exit(0) },
    }
}

/// The futex at which thread `id` waits for the baton.
pub fn turn_of(id: usize) -> &'static AtomicU32 {
    with(|k| k.schedule.threads[id].turn)
}

/// Gives the baton to the thread that waits at `turn`, in the process `pid`.
pub fn hand_over(turn: &AtomicU32, pid: libc::pid_t) {
    shared().holder.store(pid, SeqCst);
    turn.store(1, SeqCst);
    // SAFETY: the futex is a live, aligned word.
    unsafe { libc::syscall(libc::SYS_futex, turn.as_ptr(), libc::FUTEX_WAKE, 1) };
}

/// Waits at `turn` for the baton. Returns false without it, at the latest after `limit`.
pub fn take(turn: &AtomicU32, limit: Option<Duration>) -> bool {
    let limit = limit.map(|limit| libc::timespec { tv_sec: 0, tv_nsec: limit.subsec_nanos().into() });
    let limit = limit.as_ref().map_or(std::ptr::null(), std::ptr::from_ref);
    // SAFETY: the futex is a live, aligned word, and the limit is null or lives as long as the call.
    unsafe { libc::syscall(libc::SYS_futex, turn.as_ptr(), libc::FUTEX_WAIT, 0, limit) };
    turn.swap(0, SeqCst) == 1
}
