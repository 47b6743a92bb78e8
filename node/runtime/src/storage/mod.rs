//! Writes and reads large files in sequence, away from the cores and without filling the page cache.
//!
//! A core exchanges buffers with another thread through a `pipe`. That thread makes the system calls:
//!
//! - `direct`: a storage thread with glommio's executor and direct I/O. There is at most one for each NUMA node.
//! - `buffered`: a thread for each file, with ordinary calls. It also takes the files that direct I/O cannot.

mod buffered;
mod direct;
mod pipe;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::Sender;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use base::probe;
pub use direct::survive_panic;
pub use pipe::block_on;
use pipe::{End, Pipe};

use crate::allocator::{add_held_bytes, bytes_of, uncounted};
use crate::cpus;
use crate::executor::with_timeout;
use crate::log::{notice, warning};

/// Bytes per system call.
const CHUNK: usize = 1024 * 1024;

/// A file that makes no progress for this long is reported.
const STALL: Duration = Duration::from_secs(5);

/// How a file is accessed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// With direct I/O, if the system and the file allow it.
    Direct,
    /// Through the page cache, from which the data is dropped afterwards.
    Buffered,
}

/// What is to be done with a file.
#[derive(Clone, Copy)]
enum Work {
    /// Read this many bytes.
    Read(u64),
    /// Write and sync it. Buffered writes can also be synced in steps, which keeps the last fsync short.
    Write { syncs_in_steps: bool },
}

/// A file on its way to the thread that accesses it.
struct Job {
    file: File,
    work: Work,
    pipe: Arc<Pipe>,
}

impl Job {
    /// Tells the core the result.
    fn finish(self, result: io::Result<()>) {
        drop_cached(&self.file, 0);
        self.pipe.finish(result);
    }
}

/// Asks the kernel to drop the pages of `file` that are on disk: those of its first `len` bytes, or with 0 all.
fn drop_cached(file: &File, len: u64) {
    // SAFETY: the descriptor is open, and the call takes no pointers. It is only advice, so it may fail.
    unsafe { libc::posix_fadvise(file.as_raw_fd(), 0, len as libc::off_t, libc::POSIX_FADV_DONTNEED) };
}

/// The bytes to read at a time.
fn read_len() -> usize {
    probe::limit(CHUNK, 1000)
}

/// The storage threads of a process. No thread starts before it is needed.
#[derive(Default)]
pub struct Storage {
    /// The queues of the threads that were started, by the CPUs that they run on.
    threads: Mutex<BTreeMap<Option<Vec<usize>>, Sender<Job>>>,
    stalled: Arc<AtomicUsize>,
}

impl Storage {
    /// The number of files that have made no progress for several seconds.
    pub fn stalled_files(&self) -> usize {
        self.stalled.load(Ordering::Relaxed)
    }

    /// Creates or truncates a file.
    ///
    /// # Errors
    /// The system's error.
    pub fn create(&self, path: &Path, access: Access, syncs_in_steps: bool) -> io::Result<Writer> {
        let file = File::create(path)?;
        self.begin(path, file, Work::Write { syncs_in_steps }, access).map(Writer)
    }

    /// Begins to read the first `len` bytes of `file`, which is at `path`.
    ///
    /// # Errors
    /// No thread can be started.
    pub fn read(&self, path: &Path, file: File, len: u64, access: Access) -> io::Result<Reader> {
        self.begin(path, file, Work::Read(len), access).map(Reader)
    }

    fn begin(&self, path: &Path, file: File, work: Work, access: Access) -> io::Result<Transfer> {
        let pipe = uncounted(|| {
            let pipe = Arc::new(Pipe::default());
            let job = Job { file, work, pipe: pipe.clone() };
            match access {
                Access::Direct => self.send(job),
                Access::Buffered => buffered::start(job),
            }
            .map(|()| pipe)
        })?;
        Ok(Transfer {
            pipe: Some(pipe),
            path: path.to_owned(),
            stalled: self.stalled.clone(),
            is_stalled: false,
        })
    }

    /// Gives a job to the storage thread near the calling core.
    fn send(&self, job: Job) -> io::Result<()> {
        let aside = cpus::aside();
        let cpus = aside.map(|aside| aside.cpus());
        let mut threads = self.threads.lock().unwrap_or_else(PoisonError::into_inner);
        if !threads.contains_key(&cpus) {
            threads.insert(cpus.clone(), direct::start(aside)?);
        }
        threads[&cpus].send(job).map_err(|_| io::Error::other("the storage thread has ended"))
    }
}

/// The core's end of a pipe. Dropping it stops the other thread.
struct Transfer {
    /// `None` only while it is dropped.
    pipe: Option<Arc<Pipe>>,
    path: PathBuf,
    stalled: Arc<AtomicUsize>,
    is_stalled: bool,
}

impl Transfer {
    /// Waits for a step of the other thread, and reports if that takes too long.
    async fn wait<T>(&mut self, step: impl AsyncFnOnce(&Pipe) -> io::Result<T>) -> io::Result<T> {
        let mut step = std::pin::pin!(step(self.pipe.as_ref().expect("it is not dropped")));
        if let Some(result) = with_timeout(STALL, &mut step).await {
            return result;
        }
        let path = self.path.display();
        warning!(
            "The storage thread has made no progress with {path} for {} seconds. The disk may be stuck.",
            STALL.as_secs()
        );
        self.stalled.fetch_add(1, Ordering::Relaxed);
        self.is_stalled = true;
        let result = step.await;
        self.is_stalled = false;
        self.stalled.fetch_sub(1, Ordering::Relaxed);
        notice!("The storage thread is making progress with {path} again.");
        result
    }
}

impl Drop for Transfer {
    fn drop(&mut self) {
        self.stalled.fetch_sub(usize::from(self.is_stalled), Ordering::Relaxed);
        if let Some(pipe) = self.pipe.take() {
            pipe.abandon();
            uncounted(|| drop(pipe));
        }
    }
}

/// Takes a buffer out of the count of this core's memory, because it goes into a pipe.
fn give(buffer: &mut Vec<u8>) -> Vec<u8> {
    add_held_bytes(-bytes_of(buffer));
    std::mem::take(buffer)
}

/// Adds a buffer from a pipe to the count of this core's memory.
fn take(buffer: Vec<u8>) -> Vec<u8> {
    add_held_bytes(bytes_of(&buffer));
    buffer
}

/// A file that is being written.
pub struct Writer(Transfer);

impl Writer {
    /// Appends `bytes` to the file, and leaves an empty buffer in their place. Waits only while the disk is behind.
    ///
    /// # Errors
    /// The system's error for an earlier write.
    pub async fn write(&mut self, bytes: &mut Vec<u8>) -> io::Result<()> {
        self.0
            .wait(async |pipe| {
                let empty = pipe.room(End::Core).await?;
                pipe.push(End::Core, give(bytes));
                *bytes = take(empty);
                Ok(())
            })
            .await
    }

    /// Waits until everything is on disk. The name of the file may not be.
    ///
    /// # Errors
    /// The system's error.
    pub async fn finish(mut self) -> io::Result<()> {
        self.0.wait(async |pipe| pipe.close().await).await
    }
}

/// A file that is being read ahead.
pub struct Reader(Transfer);

impl Reader {
    /// Replaces `bytes` by the next part of the file. It is empty at the end.
    ///
    /// # Errors
    /// The system's error.
    pub async fn read(&mut self, bytes: &mut Vec<u8>) -> io::Result<()> {
        self.0
            .wait(async |pipe| {
                pipe.recycle(give(bytes));
                *bytes = take(pipe.pop(End::Core).await?.unwrap_or_default());
                Ok(())
            })
            .await
    }
}
