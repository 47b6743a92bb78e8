//! The threads that read, write and sync files for the epoll ring, as the kernel's workers do for an io_uring.
//!
//! A thread starts whenever all are busy, so that no fsync waits for another. The queues are allocated in advance, because
//! memory is counted for each thread.

use std::os::fd::{AsRawFd, BorrowedFd, OwnedFd, RawFd};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;

use super::result_of;
use crate::ring::{Completion, Request, Work};
use crate::{cpus, executor};

const THREADS_MAX: usize = 16;

/// Operations in progress. The core does further ones itself.
const JOBS_MAX: usize = 64;

/// An operation, with a descriptor of its own for its file.
struct Job(Request, OwnedFd);

// SAFETY: nobody else uses the memory of a `Request` until its completion, which is sent after the last use.
unsafe impl Send for Job {}

struct Shared {
    jobs: Mutex<Receiver<Job>>,
    done: SyncSender<Completion>,
    /// Wakes the ring.
    event_fd: OwnedFd,
}

/// The threads of one ring. They end with it.
pub struct FileWorkers {
    shared: Arc<Shared>,
    jobs: SyncSender<Job>,
    done: Receiver<Completion>,
    threads: usize,
    in_progress: usize,
}

impl FileWorkers {
    pub fn new(event_fd: OwnedFd) -> FileWorkers {
        let ((jobs, queue), (report, done)) = (sync_channel(JOBS_MAX), sync_channel(JOBS_MAX));
        let shared = Arc::new(Shared { jobs: Mutex::new(queue), done: report, event_fd });
        FileWorkers { shared, jobs, done, threads: 0, in_progress: 0 }
    }

    /// Gives `request` to a thread. Without a thread or a descriptor for that, the caller waits for the disk: a sync that
    /// failed for such a reason would look like a lost write.
    pub fn begin(&mut self, request: Request) -> Option<Completion> {
        if self.in_progress >= self.threads && self.threads < THREADS_MAX {
            self.start_thread();
        }
        // SAFETY: the descriptor of an operation is open at least until the ring is entered.
        match unsafe { BorrowedFd::borrow_raw(request.fd) }.try_clone_to_owned() {
            Ok(file) if self.threads > 0 && self.in_progress < JOBS_MAX => {
                self.jobs.send(Job(request, file)).expect("`shared` has the receiver");
                self.in_progress += 1;
                None
            }
            _ => Some(run(&request, request.fd)),
        }
    }

    /// The operations that have ended.
    pub fn finished(&mut self) -> impl Iterator<Item = Completion> {
        self.done.try_iter().inspect(|_| self.in_progress -= 1)
    }

    fn start_thread(&mut self) {
        let (shared, aside) = (self.shared.clone(), cpus::aside());
        let serve = move || {
            // Its priority stays, because replies wait for it.
            aside.inspect(cpus::Mask::confine_thread);
            let next = || shared.jobs.lock().unwrap_or_else(PoisonError::into_inner).recv();
            while let Ok(Job(request, file)) = next() {
                let completion = run(&request, file.as_raw_fd());
                drop(file);
                // An error means that the ring is gone.
                let _ = shared.done.send(completion);
                executor::signal(shared.event_fd.as_raw_fd());
            }
        };
        let name = thread::current().name().map_or("files".to_owned(), |core| format!("{core}-files"));
        self.threads += usize::from(thread::Builder::new().name(name).spawn(serve).is_ok());
    }
}

/// As on io_uring, a short write goes on, so its result is short only if the rest has failed.
fn run(request: &Request, fd: RawFd) -> Completion {
    let mut written = 0;
    loop {
        // SAFETY: the memory of a `Request` lives until its completion, and `written` is within it.
        let returned = unsafe {
            match request.work {
                Work::Read { buffer, at } => libc::pread64(fd, buffer.cast(), buffer.len(), at as _),
                Work::Write { bytes, at } => {
                    let (rest, at) = (bytes.cast::<u8>().add(written), at as i64 + written as i64);
                    libc::pwrite64(fd, rest.cast(), bytes.len() - written, at)
                }
                Work::Sync { with_metadata: true } => libc::fsync(fd) as isize,
                Work::Sync { with_metadata: false } => libc::fdatasync(fd) as isize,
                _ => unreachable!("other work is not on files"),
            }
        };
        match (result_of(returned), &request.work) {
            (error, _) if error == -libc::EINTR => {}
            (len @ 1.., Work::Write { bytes, .. }) if written + (len as usize) < bytes.len() => {
                written += len as usize
            }
            (result, _) if written > 0 => {
                return Completion::last(request.token, written as i32 + result.max(0));
            }
            (result, _) => return Completion::last(request.token, result),
        }
    }
}
