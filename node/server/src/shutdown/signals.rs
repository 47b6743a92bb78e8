//! The main thread while the cores run: it waits for signals, and for the cores to be ready to stop.

use runtime::log::{notice, warning};

use crate::process::{Process, WAKE_MAIN_SIGNAL, fatal};
use crate::shutdown::Shutdown;
use crate::shutdown::state::{Outcome, ShutdownRequest};

/// Blocks the signals that the main thread waits for. Threads started later inherit this, so only the main thread gets
/// them.
pub fn block_signals() {
    // Neither a terminal that closes nor a file above `ulimit -f` may end the process. The write gets an error instead.
    for signal in [libc::SIGHUP, libc::SIGXFSZ] {
        // SAFETY: installs no handler.
        unsafe { libc::signal(signal, libc::SIG_IGN) };
    }
    let set = own_signals();
    // SAFETY: `set` is a live signal set; the old mask is not asked for.
    unsafe { libc::pthread_sigmask(libc::SIG_BLOCK, &set, std::ptr::null_mut()) };
}

fn own_signals() -> libc::sigset_t {
    // SAFETY: `sigset_t` is plain data; `sigemptyset` makes it valid before `sigaddset` reads it.
    unsafe {
        let mut set: libc::sigset_t = std::mem::zeroed();
        libc::sigemptyset(&mut set);
        libc::sigaddset(&mut set, libc::SIGTERM);
        libc::sigaddset(&mut set, libc::SIGINT);
        libc::sigaddset(&mut set, libc::SIGUSR1);
        libc::sigaddset(&mut set, WAKE_MAIN_SIGNAL);
        set
    }
}

/// Waits until all cores are ready to shut down. Signals and [`Process::wake_main_thread`] wake it up.
pub fn wait_for_shutdown(process: &Process, shutdown: &Shutdown) {
    loop {
        match next_signal() {
            WAKE_MAIN_SIGNAL => {}
            libc::SIGUSR1 => process.reload().request(),
            libc::SIGINT if shutdown.is_requested() => {
                fatal("You insist... exiting now.");
            }
            signal => {
                let (name, request) = match signal {
                    libc::SIGINT => ("SIGINT", ShutdownRequest::Interrupt),
                    _ => ("SIGTERM", ShutdownRequest::Terminate),
                };
                notice!("Received {name} scheduling shutdown...");
                shutdown.request(request);
                process.wake_cores();
            }
        }
        match shutdown.outcome() {
            Outcome::Pending => {}
            Outcome::Ready => return,
            Outcome::Failed => {
                warning!("Errors trying to shut down the server. Check the logs for more information.");
                shutdown.abort();
                process.wake_cores();
            }
        }
    }
}

/// Waits for the next signal to this process.
fn next_signal() -> libc::c_int {
    let (set, mut signal) = (own_signals(), 0);
    // SAFETY: both pointers are to live values. `sigwait` fails only for a set with invalid signals, and this set has
    // none.
    unsafe { libc::sigwait(&set, &mut signal) };
    signal
}
