//! Threads, their futexes and their sleep, signals, and the end of a process.

use std::sync::atomic::AtomicU32;

use libc::{c_char, c_int, c_void, pid_t, pthread_t, size_t, timespec};

use super::system::{nanoseconds, uptime};
use super::text;
use crate::Result;
use crate::baton::{self, NEVER, Waiter};
use crate::descriptors::Object;
use crate::memory::{Mode, in_mode};
use crate::process::{self, Exit};
use crate::state::with;

type Main = extern "C" fn(*mut c_void) -> *mut c_void;

/// What a new thread runs, once it has the baton.
struct Start {
    main: Main,
    argument: *mut c_void,
    turn: &'static AtomicU32,
}

extern "C" fn start_thread(start: *mut c_void) -> *mut c_void {
    // SAFETY: `pthread_create` has leaked it, and nobody changes it.
    let start = unsafe { &*start.cast::<Start>() };
    while !baton::take(start.turn, None) {}
    in_mode(Mode::Program, || (start.main)(start.argument));
    in_mode(Mode::Kernel, || baton::end_thread())
}

/// futex(2), for waiting and waking.
///
/// # Safety
/// `word` is readable. For a wait, `timeout` is null or readable.
pub unsafe fn futex(word: *const u32, operation: c_int, value: u32, timeout: *const timespec) -> Result<i64> {
    baton::compute();
    let start = match operation & !libc::FUTEX_PRIVATE_FLAG {
        libc::FUTEX_WAIT => with(|k| uptime(k.now)),
        libc::FUTEX_WAIT_BITSET => 0,
        libc::FUTEX_WAKE | libc::FUTEX_WAKE_BITSET => return Ok(wake(word.addr(), value as usize)),
        _ => panic!("futex {operation} is not simulated"),
    };
    // SAFETY: guaranteed by the caller. No other thread runs.
    let (found, timeout) = unsafe { (word.read_volatile(), timeout.as_ref()) };
    if found != value {
        return Err(libc::EAGAIN);
    }
    let end =
        timeout.map_or(NEVER, |timeout| nanoseconds(timeout).saturating_add(start).saturating_sub(uptime(0)));
    with(|k| k.thread().futex = Some(word.addr()));
    baton::wait(end);
    if with(|k| k.thread().futex.take().is_some() && k.now >= end) { Err(libc::ETIMEDOUT) } else { Ok(0) }
}

fn wake(address: usize, most: usize) -> i64 {
    with(|k| {
        let process = k.thread().process;
        let mut waiting = k.threads_of(process);
        waiting.retain(|id| k.schedule.threads[*id].futex == Some(address));
        waiting.truncate(most);
        for id in &waiting {
            k.schedule.threads[*id].futex = None;
            k.wake(Waiter::Thread(*id));
        }
        waiting.len() as i64
    })
}

simulate! {
    fn pthread_create(thread: *mut pthread_t, options: *const c_void, main: Main, argument: *mut c_void) -> c_int {
        let id = with(|k| {
            let process = k.thread().process;
            k.add_thread(process)
        });
        let start = Box::into_raw(Box::new(Start { main, argument, turn: baton::turn_of(id) }));
        assert!(pthread_create(thread, options, start_thread, start.cast()) == 0, "a real thread cannot be started");
        Ok(0)
    }

    // It would wait with the baton, for a real thread that never ends.
    fn pthread_join(_thread: pthread_t, _result: *mut *mut c_void) -> c_int {
        panic!("pthread_join is not simulated: let the threads end with their scope")
    }

    fn pthread_setname_np(_thread: pthread_t, name: *const c_char) -> c_int {
        with(|k| k.thread().name = text(name));
        Ok(0)
    }

    fn sched_yield() -> c_int {
        baton::compute();
        Ok(0)
    }

    fn nanosleep(time: *const timespec, _left: *mut timespec) -> c_int {
        baton::pause(nanoseconds(&*time));
        Ok(0)
    }

    fn clock_nanosleep(_clock: c_int, flags: c_int, time: *const timespec, _left: *mut timespec) -> c_int {
        let start = if flags & libc::TIMER_ABSTIME == 0 { 0 } else { with(|k| uptime(k.now)) };
        baton::pause(nanoseconds(&*time).saturating_sub(start));
        Ok(0)
    }

    fn eventfd(count: u32, flags: c_int) -> c_int {
        let event = Object::Event { count: count.into(), waiters: Default::default() };
        Ok(with(|k| k.open(event, libc::O_RDWR | flags & libc::EFD_NONBLOCK)))
    }

    fn sched_getaffinity(_pid: pid_t, _size: size_t, cpus: *mut libc::cpu_set_t) -> c_int {
        (0..with(|k| k.hardware.cpus)).for_each(|cpu| libc::CPU_SET(cpu, &mut *cpus));
        Ok(0)
    }

    fn sched_setaffinity(_pid: pid_t, _size: size_t, _cpus: *const libc::cpu_set_t) -> c_int { Ok(0) }

    fn setpriority(_kind: u32, _who: u32, _priority: c_int) -> c_int { Ok(0) }

    fn getpid() -> pid_t { Ok(with(|k| if k.hardware.same_pid { 1 } else { 100 + k.thread().process as pid_t })) }

    fn pthread_sigmask(_how: c_int, _signals: *const c_void, _old: *mut c_void) -> c_int {
        with(|k| k.process().takes_signals = true);
        Ok(0)
    }

    // A process can signal only itself.
    fn kill(_pid: pid_t, signal: c_int) -> c_int {
        with(|k| {
            let process = k.thread().process;
            k.send_signal(process, signal);
        });
        baton::compute();
        Ok(0)
    }

    fn sigwait(_signals: *const c_void, signal: *mut c_int) -> c_int {
        loop {
            if let Some(next) = with(|k| k.process().signals.pop_front()) {
                signal.write(next);
                return Ok(0);
            }
            with(|k| {
                let me = Waiter::Thread(k.schedule.current);
                k.process().waiters.add(me);
            });
            baton::wait(NEVER);
        }
    }

    fn exit(status: c_int) -> ! { process::exit(Exit::Code(status)) }
}
