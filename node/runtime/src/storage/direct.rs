//! A storage thread: glommio's executor, with a task for each file and several direct reads or writes in progress.
//!
//! This is the only file that uses glommio's executor. It avoids three weaknesses of version 0.12:
//!
//! - The executor can go to sleep for good while tasks are ready. So a timer runs as long as a file is open, and an idle
//!   thread waits outside of the executor.
//! - It panics if a file is removed while it opens it. So it opens a descriptor that we hold, by its name in `/proc`.
//! - It panics without io_uring, and if it may not read `/sys`. So both are tried first.

use std::collections::VecDeque;
use std::os::fd::AsRawFd;
use std::rc::Rc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;
use std::{fs, io, thread};

use glommio::io::{DmaBuffer, DmaFile, OpenOptions};
use glommio::{GlommioError, LocalExecutor, LocalExecutorBuilder, Placement, Task, spawn_local, timer};

use super::pipe::{End, Pipe};
use super::{CHUNK, Job, Work, buffered};
use crate::cpus::{Mask, stand_aside};
use crate::log::notice;

/// How often a thread with open files looks for new ones.
const TICK: Duration = Duration::from_millis(5);

/// Reads or writes in progress for each file.
const DEPTH: usize = 4;

/// A size that every file system accepts as a unit of direct I/O, unless it reports a larger one.
const BLOCK: u64 = 4096;

/// Starts a storage thread on `cpus`, and returns its queue.
pub(super) fn start(cpus: Option<Mask>) -> io::Result<Sender<Job>> {
    let (sender, jobs) = channel();
    let run = move || {
        stand_aside(cpus);
        let executor =
            executor(cpus).inspect_err(|e| notice!("Direct I/O is not available ({e}). Files are buffered."));
        for job in &jobs {
            match &executor {
                Ok(executor) => executor.run(serve(job, &jobs)),
                Err(_) => fall_back(job),
            }
        }
    };
    thread::Builder::new().name("storage".to_owned()).spawn(run)?;
    Ok(sender)
}

fn executor(cpus: Option<Mask>) -> io::Result<LocalExecutor> {
    let ring = io_uring::IoUring::new(1)?;
    // All rings of a thread share the kernel's workers, which do not inherit its CPUs. An error leaves them on any CPU.
    cpus.inspect(|cpus| _ = ring.submitter().register_iowq_aff(cpus.as_raw()));
    match fs::canonicalize("/sys/dev/block/0:0") {
        Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(e),
        _ => {}
    }
    // Its own buffers count as locked memory, so it gets the least. Ours are larger anyway.
    Ok(LocalExecutorBuilder::new(Placement::Unbound).io_memory(0).ring_depth(32).make()?)
}

fn fall_back(job: Job) {
    let pipe = job.pipe.clone();
    if let Err(e) = buffered::start(job) {
        pipe.finish(Err(e));
    }
}

/// Runs the `first` job and those that come meanwhile.
async fn serve(first: Job, jobs: &Receiver<Job>) {
    // Each task has a clone.
    let (open, mut first) = (Rc::new(()), Some(first));
    loop {
        for job in first.take().into_iter().chain(jobs.try_iter()) {
            spawn_local(run(job, open.clone())).detach();
        }
        if Rc::strong_count(&open) == 1 {
            return;
        }
        timer::sleep(TICK).await;
    }
}

async fn run(job: Job, _open: Rc<()>) {
    let reads = matches!(job.work, Work::Read(_));
    let path = format!("/proc/self/fd/{}", job.file.as_raw_fd());
    if !job.file.metadata().is_ok_and(|file| file.is_file()) {
        return fall_back(job);
    }
    let Ok(file) = OpenOptions::new().read(reads).write(!reads).dma_open(path).await else {
        return fall_back(job);
    };
    let file = Rc::new(file);
    let result = match job.work {
        Work::Read(len) => read(&file, &job.pipe, len).await,
        Work::Write { .. } => write(&file, &job.pipe).await,
    };
    job.finish(result);
}

/// Keeps the `errno`, which glommio's own conversion drops.
fn system_error(error: GlommioError<()>) -> io::Error {
    error.raw_os_error().map_or_else(|| error.into(), io::Error::from_raw_os_error)
}

async fn read(file: &Rc<DmaFile>, pipe: &Pipe, len: u64) -> io::Result<()> {
    let (mut starts, mut reads) = ((0..len).step_by(CHUNK), VecDeque::new());
    loop {
        for at in starts.by_ref().take(DEPTH - reads.len()) {
            let (file, wanted) = (file.clone(), (len - at).min(CHUNK as u64));
            let size = whole_blocks(&file, wanted);
            reads.push_back((
                wanted as usize,
                spawn_local(async move { file.read_at_aligned(at, size).await }),
            ));
        }
        let Some((wanted, read)) = reads.pop_front() else { return Ok(()) };
        let bytes = read.await.map_err(system_error)?;
        let mut buffer = pipe.room(End::Disk).await?;
        buffer.extend_from_slice(&bytes[..wanted.min(bytes.len())]);
        pipe.push(End::Disk, buffer);
        if bytes.len() < wanted {
            // The file has shrunk. Its reader notices that a part is missing.
            return Ok(());
        }
    }
}

fn whole_blocks(file: &DmaFile, len: u64) -> usize {
    len.next_multiple_of(file.alignment().max(BLOCK)) as usize
}

async fn write(file: &Rc<DmaFile>, pipe: &Pipe) -> io::Result<()> {
    let mut writes: VecDeque<Task<io::Result<DmaBuffer>>> = VecDeque::new();
    let (mut chunk, mut filled, mut at) = (file.alloc_dma_buffer(CHUNK), 0, 0);
    while let Some(buffer) = pipe.pop(End::Disk).await? {
        let mut rest = &buffer[..];
        while !rest.is_empty() {
            let len = rest.len().min(CHUNK - filled);
            chunk.as_bytes_mut()[filled..filled + len].copy_from_slice(&rest[..len]);
            (rest, filled) = (&rest[len..], filled + len);
            if filled == CHUNK {
                writes.push_back(spawn_local(write_chunk(file.clone(), chunk, at)));
                chunk = match writes.len() {
                    DEPTH => writes.pop_front().expect("there are some").await?,
                    _ => file.alloc_dma_buffer(CHUNK),
                };
                (filled, at) = (0, at + CHUNK as u64);
            }
        }
        pipe.recycle(buffer);
    }
    for write in writes {
        write.await?;
    }
    if filled > 0 {
        chunk.trim_to_size(whole_blocks(file, filled as u64));
        chunk.as_bytes_mut()[filled..].fill(0);
        write_chunk(file.clone(), chunk, at).await?;
        file.truncate(at + filled as u64).await.map_err(system_error)?;
    }
    file.fdatasync().await.map_err(system_error)
}

/// Writes all of `chunk`, and returns a buffer for the next.
async fn write_chunk(file: Rc<DmaFile>, chunk: DmaBuffer, at: u64) -> io::Result<DmaBuffer> {
    let chunk = Rc::new(chunk);
    if file.write_rc_at(chunk.clone(), at).await.map_err(system_error)? < chunk.len() {
        return Err(io::Error::from_raw_os_error(libc::ENOSPC));
    }
    Ok(Rc::try_unwrap(chunk).unwrap_or_else(|_| file.alloc_dma_buffer(CHUNK)))
}
