//! Signals, exit status, resource limits and children of the process.

use std::fs::{self, File};
use std::io;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::text::COLUMNS;

/// Number of open files in addition to the load's sockets: io_urings, standard streams, and connections being
/// re-established.
const OTHER_FILES: u64 = 256;
/// Lines of a child's log that are shown when it ends.
const LOG_LINES: usize = 3;

/// Set by SIGINT and SIGTERM. The current run then ends early and is reported.
pub static INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// The outcome of the program, which determines its exit status.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    /// Success.
    Good,
    /// The result is bad: requests failed, writes were lost, or a limit was exceeded.
    Failed,
    /// The user interrupted the run.
    Interrupted,
}

impl From<Ending> for std::process::ExitCode {
    fn from(ending: Ending) -> std::process::ExitCode {
        match ending {
            Ending::Good => 0,
            Ending::Failed => 2,
            Ending::Interrupted => 130, // the shell convention for SIGINT
        }
        .into()
    }
}

/// Binds the calling thread to `cpus`. Returns `false` if that fails.
pub fn pin(cpus: &[usize]) -> bool {
    // SAFETY: an all-zero cpu_set_t is the empty set; CPU_SET checks nothing, so the bound is checked first.
    unsafe {
        let mut set: libc::cpu_set_t = std::mem::zeroed();
        if cpus.iter().any(|cpu| *cpu >= libc::CPU_SETSIZE as usize) {
            return false;
        }
        cpus.iter().for_each(|cpu| libc::CPU_SET(*cpu, &mut set));
        libc::sched_setaffinity(0, size_of::<libc::cpu_set_t>(), &set) == 0
    }
}

/// Makes the first SIGINT or SIGTERM stop the load. A second one ends the process as usual.
pub fn watch_interrupts() {
    extern "C" fn note(_: libc::c_int) {
        INTERRUPTED.store(true, Ordering::Relaxed);
    }
    let handler = note as extern "C" fn(libc::c_int);
    // SAFETY: the handler only stores to an atomic, which is safe in a signal handler. SA_RESETHAND restores the
    // default action after the first signal.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        action.sa_sigaction = handler as usize;
        action.sa_flags = libc::SA_RESETHAND | libc::SA_RESTART;
        libc::sigaction(libc::SIGINT, &action, std::ptr::null_mut());
        libc::sigaction(libc::SIGTERM, &action, std::ptr::null_mut());
    }
}

/// Width of the terminal connected to stderr, in columns.
pub fn terminal_width() -> usize {
    let mut size = libc::winsize { ws_row: 0, ws_col: 0, ws_xpixel: 0, ws_ypixel: 0 };
    // SAFETY: the call fills a valid winsize, or fails and leaves it zero.
    unsafe { libc::ioctl(libc::STDERR_FILENO, libc::TIOCGWINSZ, &mut size) };
    if size.ws_col > 0 { usize::from(size.ws_col) } else { COLUMNS }
}

/// Raises the soft limit of open files as far as possible. Fails if that is not enough for `connections`.
pub fn raise_file_limit(connections: usize) -> Result<(), String> {
    let needed = connections as u64 + OTHER_FILES;
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: both calls get a valid rlimit and touch nothing else.
    unsafe {
        libc::getrlimit(libc::RLIMIT_NOFILE, &mut limit);
        limit.rlim_cur = limit.rlim_max;
        libc::setrlimit(libc::RLIMIT_NOFILE, &limit);
    }
    if limit.rlim_max < needed {
        return Err(format!(
            "{connections} connections need {needed} open files, the limit is {}: raise it (ulimit -n)",
            limit.rlim_max
        ));
    }
    Ok(())
}

/// Ends the process when its standard input ends. ssh passes that on when it is killed, but no signal.
pub fn end_with_stdin() {
    std::thread::spawn(|| {
        // An error ends the input too.
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        std::process::exit(1);
    });
}

/// A process that is killed when this value is dropped, or when the thread that started it ends in any other way.
pub struct Child {
    process: std::process::Child,
    name: String,
    log: PathBuf,
}

impl Child {
    /// Starts `command` on `cpus`, or anywhere if there are none. Its standard error goes to the file `log`.
    pub fn start(mut command: Command, cpus: &[usize], log: PathBuf) -> Result<Child, String> {
        let errors = File::create(&log).and_then(|_| File::options().append(true).open(&log));
        command.stderr(errors.map_err(|e| format!("cannot write {}: {e}", log.display()))?);
        let cpus = cpus.to_vec();
        // SAFETY: between fork and exec the closure only makes system calls. It neither allocates nor locks.
        unsafe {
            command.pre_exec(move || {
                libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL as libc::c_ulong);
                if cpus.is_empty() || pin(&cpus) { Ok(()) } else { Err(io::Error::last_os_error()) }
            });
        }
        let name = command.get_program().display().to_string();
        let process = command.spawn().map_err(|e| format!("cannot start {name}: {e}"))?;
        Ok(Child { process, name, log })
    }

    /// How it has ended, with the last lines of its log. `None` while it runs.
    pub fn ending(&mut self) -> Option<String> {
        let status = self.process.try_wait().ok()??;
        let log = fs::read_to_string(&self.log).unwrap_or_default();
        let lines: Vec<&str> = log.trim().lines().collect();
        let last = lines[lines.len().saturating_sub(LOG_LINES)..].join(" | ");
        Some(format!("{} ended ({status}){}{last}", self.name, if last.is_empty() { "" } else { ": " }))
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        if let Ok(None) = self.process.try_wait() {
            // If it leads a group, what it has started ends too: it may be a script around a server.
            // SAFETY: it has not been waited for, so no other process or group has its ID.
            unsafe { libc::kill(-(self.process.id() as i32), libc::SIGKILL) };
            let _ = self.process.kill().and_then(|()| self.process.wait());
        }
    }
}
