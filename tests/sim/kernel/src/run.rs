//! The start and the end of a run. Its caller is the parent of all processes: it forks them and notices a crash.

use std::backtrace::Backtrace;
use std::fmt::Display;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::time::Duration;

use crate::journal::{Failure, Kind, Outcome};
use crate::memory::{self, Mode, in_mode};
use crate::process::{self, Exit};
use crate::state::{Kernel, SHARED, Shared, shared, with};
use crate::{baton, tasks};

/// The check that fails if a process panics, aborts, or loops without a system call.
const NO_CRASH: &str = "no crash";
/// How often the parent looks for a crash.
const CRASH_INTERVAL: Duration = Duration::from_millis(100);
/// A process that has used so many seconds of real CPU time is in an endless loop.
const CPU_LIMIT_S: u64 = 120;
/// The value of [`Shared::holder`] when the run is over.
const OVER: libc::pid_t = -1;

/// What to run.
#[derive(Clone, Copy)]
pub struct Options {
    /// Determines the hardware and, together with `schedule`, the whole run.
    pub seed: u64,
    /// Another number gives other delays and another order of the threads.
    pub schedule: u64,
    /// Whether to record details.
    pub trace: bool,
    /// The main function of every process. It gets the seed and the arguments.
    pub program: fn(u64, Vec<String>),
}

/// Runs the task that `test` returns, until it ends or a check fails.
///
/// The caller must be the only thread of its process, have no children, and use [`crate::Allocator`]. `test` must not
/// give the task anything that was allocated before, because each process has its own copy of that.
pub fn run<F: Future<Output = ()> + 'static>(options: Options, test: impl FnOnce() -> F) -> Outcome {
    // SAFETY: all processes of the last run have ended, and its outcome was copied.
    unsafe { memory::reset_heap() };
    in_mode(Mode::Kernel, || {
        let kernel = Kernel::new(options.seed, options.schedule, options.trace).into();
        let state = Box::into_raw(Box::new(Shared { kernel, holder: 0.into(), parent: 0.into() }));
        assert!(memory::is_shared(state.cast()), "kernel::Allocator is not the global allocator");
        SHARED.store(state, Relaxed);
        with(|k| k.record(Kind::Note, format!("{:?}", k.hardware)));
        let test = test();
        tasks::spawn(async {
            test.await;
            end(None)
        });
    });
    // The first child runs the tasks until a simulated thread takes over.
    let mut children = vec![fork(|| baton::pass_on(None))];
    let crash = loop {
        if !baton::take(&shared().parent, Some(CRASH_INTERVAL)) {
            match crashed(&mut children) {
                Some(status) => break Some(status),
                None => continue,
            }
        }
        if shared().holder.load(SeqCst) == OVER {
            break None;
        }
        children.push(fork(|| run_program(options)));
    };
    for child in children {
        // SAFETY: takes numbers only. The ID is that of a child for which nobody has waited, so it is not reused.
        unsafe {
            libc::kill(child, libc::SIGKILL);
            libc::waitpid(child, std::ptr::null_mut(), 0);
        }
    }
    // SAFETY: no other process is left. One that has crashed may have left the cell borrowed.
    let mut outcome = unsafe { &*shared().kernel.as_ptr() }.journal.outcome.clone();
    if let Some(status) = crash {
        let why = match libc::WTERMSIG(status) {
            libc::SIGXCPU => format!("a process has used {CPU_LIMIT_S} s of CPU time"),
            signal => format!("a process was ended by signal {signal}"),
        };
        outcome.failure = Some(Failure { check: NO_CRASH, why });
    }
    outcome
}

/// Keeps this process and its children on one CPU, where passing the baton is several times as fast as between two. That
/// is the allowed CPU with this `index`, or else the present one. An error only makes runs slower.
pub fn stay_on_cpu(index: Option<usize>) {
    // SAFETY: all zeros are a valid set. The pointers and sizes belong to live values, and indices are within the set.
    unsafe {
        let mut cpus: libc::cpu_set_t = std::mem::zeroed();
        libc::sched_getaffinity(0, size_of_val(&cpus), &mut cpus);
        let mut allowed = (0..libc::CPU_SETSIZE as usize).filter(|cpu| libc::CPU_ISSET(*cpu, &cpus));
        let cpu = match index {
            Some(index) => allowed.nth(index),
            None => allowed.find(|cpu| *cpu as libc::c_int == libc::sched_getcpu()),
        };
        libc::CPU_ZERO(&mut cpus);
        cpu.into_iter().for_each(|cpu| libc::CPU_SET(cpu, &mut cpus));
        libc::sched_setaffinity(0, size_of_val(&cpus), &cpus);
        // A thread that gets the baton need not interrupt the one that is about to wait.
        libc::sched_setscheduler(0, libc::SCHED_BATCH, &libc::sched_param { sched_priority: 0 });
    }
}

/// Forgets the children that have ended. Returns the status of one that had the baton.
fn crashed(children: &mut Vec<libc::pid_t>) -> Option<libc::c_int> {
    loop {
        let mut status = 0;
        // SAFETY: the pointer is to a live number.
        let pid = unsafe { libc::waitpid(-1, &mut status, libc::WNOHANG) };
        if pid <= 0 {
            return None;
        }
        children.retain(|child| *child != pid);
        if pid == shared().holder.load(SeqCst) {
            return Some(status);
        }
    }
}

/// Runs `main` in a child, which gets the baton.
fn fork(main: impl FnOnce()) -> libc::pid_t {
    // SAFETY: the process has one thread, so the child inherits no lock that is held. The limits live as long as the calls.
    unsafe {
        let pid = libc::fork();
        assert!(pid >= 0, "fork: {}", std::io::Error::last_os_error());
        if pid > 0 {
            return pid;
        }
        libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL);
        // A process is too short-lived to make up for clearing huge pages.
        libc::prctl(libc::PR_SET_THP_DISABLE, 1, 0, 0, 0);
        libc::setrlimit(libc::RLIMIT_CPU, &libc::rlimit { rlim_cur: CPU_LIMIT_S, rlim_max: 2 * CPU_LIMIT_S });
        libc::setrlimit(libc::RLIMIT_CORE, &libc::rlimit { rlim_cur: 0, rlim_max: 0 });
        shared().holder.store(libc::getpid(), SeqCst);
    }
    std::panic::set_hook(Box::new(|panic| {
        in_mode(Mode::Kernel, || {
            // SAFETY: this thread has the baton, and never returns to a borrow of the cell that the panic has interrupted.
            let traces = unsafe { &*shared().kernel.as_ptr() }.journal.traces;
            let stack = if traces { format!("\n{}", Backtrace::force_capture()) } else { String::new() };
            fail(NO_CRASH, format_args!("{panic}{stack}"))
        })
    }));
    in_mode(Mode::Kernel, main);
    unreachable!("a child exits by itself")
}

/// The main thread of the process whose turn it is.
fn run_program(options: Options) {
    let args = with(|k| {
        let process = k.process();
        process.real_pid = Some(shared().holder.load(SeqCst));
        std::mem::take(&mut process.args)
    });
    in_mode(Mode::Program, || (options.program)(options.seed, args.clone()));
    process::exit(Exit::Code(0))
}

/// Ends the run, because `check` has failed.
pub fn fail(check: &'static str, why: impl Display) -> ! {
    in_mode(Mode::Kernel, || end(Some(Failure { check, why: why.to_string() })))
}

/// Ends the run early without a failure.
pub fn stop() -> ! {
    in_mode(Mode::Kernel, || end(None))
}

fn end(failure: Option<Failure>) -> ! {
    // SAFETY: this thread has the baton, and never returns to a borrow of the cell that is in progress.
    unsafe { &mut *shared().kernel.as_ptr() }.journal.outcome.failure = failure;
    baton::hand_over(&shared().parent, OVER);
    // SAFETY: takes a number only.
    unsafe { libc::_exit(0) }
}
