//! The executor of a core, for everything except its clients: tasks, timers, files and connections to other nodes.
//!
//! It runs on a single thread and has no loop of its own. The core's event loop runs the tasks that are ready and then
//! waits in the client ring. Everything a task can wait for ends that wait: operations on files and sockets
//! (`ring::operation`), the next timer, and signals from other threads. So a core blocks in only one place, and any
//! event wakes it up at once.

mod file;
mod helper;
mod socket;
mod tasks;
mod timers;

use std::io;
use std::os::fd::{FromRawFd, OwnedFd, RawFd};
use std::sync::mpsc::{Receiver, channel};
use std::thread;

pub use file::{File, remove, rename};
pub use helper::{resolve, resolve_all, run_on_helper};
pub use socket::{Listener, Stream};
pub(crate) use tasks::Spawned;
pub use tasks::{has_ready, has_yielded, init, run_ready, spawn_local, yield_now};
pub use timers::{sleep, time_to_next, with_deadline, with_timeout};

use crate::cpus::Seat;

/// A running core.
pub struct Running {
    /// Receives a message when the core's thread has ended.
    ended: Receiver<()>,
}

impl Running {
    /// Waits until the core has ended. False if its thread panicked.
    pub fn join(self) -> bool {
        self.ended.recv().is_ok()
    }
}

/// Runs `main` on a new thread, pinned to `seat` unless that is `None`.
///
/// # Errors
/// The system cannot create a thread.
pub fn spawn(name: &str, seat: Option<Seat>, main: impl FnOnce() + Send + 'static) -> io::Result<Running> {
    let (tell, ended) = channel();
    let run = move || {
        seat.as_ref().inspect(|seat| seat.take());
        set_timer_slack();
        main();
        let _ = tell.send(());
        // The process ends with its main thread. Freeing a core's data before that would only take time.
        loop {
            thread::park();
        }
    };
    thread::Builder::new().name(name.to_owned()).spawn(run)?;
    Ok(Running { ended })
}

/// Starts a thread that is not pinned. It runs `main` with the result of `prepare`, for which the caller waits.
///
/// # Errors
/// The system cannot create a thread, or `prepare` has failed.
pub fn spawn_prepared<T>(
    name: &str,
    prepare: impl FnOnce() -> io::Result<T> + Send + 'static,
    main: impl FnOnce(T) + Send + 'static,
) -> io::Result<()> {
    let (report, reports) = channel();
    spawn(name, None, move || match prepare() {
        Ok(prepared) => {
            let _ = report.send(Ok(()));
            main(prepared);
        }
        Err(e) => drop(report.send(Err(e))),
    })?;
    reports.recv().map_err(io::Error::other)?
}

/// Sets the timer slack of the calling thread to one microsecond. By default, a timer may be 50 microseconds late,
/// which is half of the time for which requests are collected (`coalesce-usec`).
fn set_timer_slack() {
    // SAFETY: prctl takes only numbers here. An error leaves the slack unchanged, so timers are only less exact.
    unsafe { libc::prctl(libc::PR_SET_TIMERSLACK, 1_000) };
}

/// Creates an event descriptor. Any thread can write to it to wake up the core whose tasks were started with it.
///
/// # Errors
/// A system error, such as too many open descriptors.
pub fn event_fd() -> io::Result<OwnedFd> {
    // SAFETY: eventfd takes no pointers. A non-negative result is a new descriptor that has no other owner.
    unsafe {
        match libc::eventfd(0, libc::EFD_CLOEXEC) {
            fd if fd >= 0 => Ok(OwnedFd::from_raw_fd(fd)),
            _ => Err(io::Error::last_os_error()),
        }
    }
}

/// Signals an event descriptor.
pub fn signal(event_fd: RawFd) {
    let one = 1u64.to_ne_bytes();
    // SAFETY: writes eight bytes from a live array; on a bad descriptor it fails and changes nothing.
    unsafe { libc::write(event_fd, one.as_ptr().cast(), one.len()) };
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::Future;
    use std::io::{Read, Write};
    use std::net::{SocketAddr, TcpListener, TcpStream};
    use std::rc::Rc;
    use std::time::{Duration, Instant};

    use super::*;
    use crate::ring::tests::with_each_ring;
    use crate::ring::{ClientRing, Wait};

    const LONG: Duration = Duration::from_secs(60);

    /// Runs a task on each kind of ring.
    fn run<F: Future<Output = ()> + 'static>(task: impl Fn() -> F + Sync) {
        with_each_ring(|ring| run_on(ring, task()));
    }

    /// Runs `task` to completion, with the same steps as the event loop of a core.
    fn run_on(mut ring: ClientRing, task: impl Future<Output = ()> + 'static) {
        init(&event_fd().unwrap()).unwrap();
        let done = Rc::new(Cell::new(false));
        let tell = done.clone();
        spawn_local(async move {
            task.await;
            tell.set(true);
        });
        while !done.get() {
            run_ready(true);
            let wait = match has_ready() || has_yielded() || done.get() {
                true => Wait::No,
                false => Wait::For { wanted: 1, window: 0, limit: time_to_next().unwrap_or(LONG) },
            };
            ring.enter(wait).unwrap();
            while ring.next_completion().is_some() {}
        }
    }

    #[test]
    fn another_thread_ends_the_sleep() {
        run(|| async {
            let start = Instant::now();
            assert_eq!(run_on_helper(|| "done").await, "done");
            assert_eq!(run_on_helper(|| 2).await, 2);
            assert!(start.elapsed() < LONG);
        });
    }

    #[test]
    fn what_takes_too_long_is_given_up() {
        run(|| async {
            let short = Duration::from_millis(2);
            assert_eq!(with_timeout(short, std::future::pending::<()>()).await, None);
            assert_eq!(with_timeout(LONG, async { 1 }).await, Some(1));
            let late = with_deadline(short, std::future::pending::<io::Result<()>>()).await;
            assert_eq!(late.unwrap_err().kind(), io::ErrorKind::TimedOut);
            // Cancelled timers are removed.
            assert_eq!(time_to_next(), None);
        });
    }

    #[test]
    fn tasks_take_turns() {
        run(|| async {
            let (turns, theirs) = (Rc::new(Cell::new(0)), Rc::new(Cell::new(0)));
            let (counted, seen) = (turns.clone(), theirs.clone());
            spawn_local(async move {
                for _ in 0..3 {
                    seen.set(counted.get());
                    yield_now().await;
                }
            });
            assert_eq!(theirs.get(), 0, "a new task does not run inside the call that starts it");
            for turn in 1..=4 {
                turns.set(turn);
                yield_now().await;
            }
            assert_eq!(theirs.get(), 3);
        });
    }

    #[test]
    fn files_keep_what_is_written() {
        run(|| async {
            let folder = std::env::temp_dir().join(format!("ringmaster-file-{}", std::process::id()));
            std::fs::create_dir_all(&folder).unwrap();
            let (one, other) = (folder.join("one"), folder.join("other"));
            let mut file = File::create(&one).unwrap();
            file.write(b"to be ".to_vec()).await.unwrap();
            file.write(b"kept".to_vec()).await.unwrap();
            file.sync().await.unwrap();
            rename(&one, &other).await.unwrap();
            let mut file = File::open(&other).unwrap();
            assert_eq!(file.read(8).await.unwrap(), b"to be ke");
            assert_eq!(file.read(8).await.unwrap(), b"pt");
            assert_eq!(file.read(8).await.unwrap(), b"");
            remove(&other).await.unwrap();
            assert_eq!(File::open(&other).err().unwrap().kind(), io::ErrorKind::NotFound);
            std::fs::remove_dir(&folder).unwrap();
        });
    }

    #[test]
    fn connections_carry_bytes_both_ways() {
        run(|| async {
            let listener = TcpListener::bind("127.0.0.1:0").unwrap();
            let address = listener.local_addr().unwrap();
            let other = std::thread::spawn(move || {
                let mut stream = TcpStream::connect(address).unwrap();
                let mut heard = vec![0; 1 << 20];
                stream.read_exact(&mut heard).unwrap();
                stream.write_all(b"heard").unwrap();
                heard
            });
            let mut stream = Listener::new(listener.into()).accept().await.unwrap();
            let mut buffer = [0; 16];
            let nothing = with_timeout(Duration::from_millis(2), stream.read(&mut buffer)).await;
            assert!(nothing.is_none(), "the other end waits for us");
            // More than the socket buffer can take at once.
            stream.write_all(&[7; 1 << 20]).await.unwrap();
            assert_eq!(stream.read(&mut buffer).await.unwrap(), 5);
            assert_eq!(&buffer[..5], b"heard");
            assert_eq!(stream.read(&mut buffer).await.unwrap(), 0);
            assert_eq!(other.join().unwrap(), [7; 1 << 20]);
        });
    }

    #[test]
    fn a_refused_connection_is_an_error() {
        let closed: SocketAddr = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        run(|| async move {
            let refused = Stream::connect(closed, None, LONG).await.err().unwrap();
            assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
        });
    }
}
