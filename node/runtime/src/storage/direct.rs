//! A storage thread: glommio's executor, with a task for each file and several direct reads or writes in progress.
//!
//! This is the only file that uses glommio's executor. It avoids these weaknesses of version 0.12:
//!
//! - If the executor is preempted before it has run a task, it goes to sleep although tasks are ready, and without a timer
//!   for good. So it has no time slices, and there is always a later timer. See [`tick`].
//! - It panics if a file is removed while it opens it. So it opens a descriptor that we hold, by its name in `/proc`.
//! - It panics without io_uring, if it may not read `/sys`, and if `statfs` fails. So these are tried first.
//! - They may still fail a moment later. It also panics if it cannot start its helper thread or enter its rings. See
//!   [`survive_panic`].

use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::mem::MaybeUninit;
use std::os::fd::{AsRawFd, RawFd};
use std::panic::PanicHookInfo;
use std::path::Path;
use std::rc::Rc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;
use std::{fs, io, thread};

use futures_lite::future::poll_once;
use glommio::io::{DmaBuffer, DmaFile, OpenOptions};
use glommio::{GlommioError, LocalExecutor, LocalExecutorBuilder, Placement, Task, spawn_local, timer};

use super::pipe::{End, Pipe};
use super::{CHUNK, Job, Work, buffered};
use crate::cpus::{Mask, stand_aside};
use crate::log::{notice, warning};

/// How often a thread with open files looks for new ones.
const TICK: Duration = Duration::from_millis(5);

/// Longer than the thread ever waits for a CPU. The tasks are short, and need no preemption.
const NO_TIME_SLICE: Duration = Duration::from_secs(24 * 3600);

/// Reads or writes in progress for each file.
const DEPTH: usize = 4;

/// A size that every file system accepts as a unit of direct I/O, unless it reports a larger one.
const BLOCK: u64 = 4096;

// Outside of the executor and its tasks, so that they can be reached after a panic.
thread_local! {
    static QUEUE: OnceCell<Rc<Receiver<Job>>> = const { OnceCell::new() };
    /// The jobs in progress by their files, and whether each has used its pipe.
    static OPEN: RefCell<BTreeMap<RawFd, (Job, bool)>> = const { RefCell::new(BTreeMap::new()) };
}

/// For the panic hook. If glommio has panicked on a storage thread, this never returns: the thread fails the transfers
/// that have begun, and passes all other jobs to `buffered`. It has no keys, so the process can go on. A panic cannot be
/// caught instead, because a release build does not unwind.
pub fn survive_panic(panic: &PanicHookInfo<'_>) {
    let is_ours =
        panic.location().is_some_and(|at| Path::new(at.file()).parent() == Path::new(file!()).parent());
    let Some(jobs) = QUEUE.try_with(|queue| queue.get().cloned()).ok().flatten().filter(|_| !is_ours) else {
        return;
    };
    warning!(
        "Direct I/O has failed ({}). Files are buffered from now on.",
        panic.payload_as_str().unwrap_or_default()
    );
    for (job, has_begun) in OPEN.take().into_values() {
        if has_begun { job.finish(Err(io::Error::from_raw_os_error(libc::EIO))) } else { fall_back(job) }
    }
    jobs.iter().for_each(fall_back);
    loop {
        thread::park();
    }
}

/// Starts a storage thread on `cpus`, and returns its queue.
pub(super) fn start(cpus: Option<Mask>) -> io::Result<Sender<Job>> {
    let (sender, jobs) = channel();
    let run = move || {
        stand_aside(cpus);
        let jobs = QUEUE.with(|queue| queue.get_or_init(|| Rc::new(jobs)).clone());
        match executor(cpus) {
            Ok(executor) => executor.run(serve(&jobs)),
            Err(e) => {
                notice!("Direct I/O is not available ({e}). Files are buffered.");
                jobs.iter().for_each(fall_back);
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
    Ok(LocalExecutorBuilder::new(Placement::Unbound)
        .io_memory(0)
        .ring_depth(32)
        .preempt_timer(NO_TIME_SLICE)
        .make()?)
}

fn fall_back(job: Job) {
    let pipe = job.pipe.clone();
    if let Err(e) = buffered::start(job) {
        pipe.finish(Err(e));
    }
}

/// Adds a job to [`OPEN`], and returns its task.
fn admit(job: Job) -> impl Future<Output = ()> {
    let (descriptor, work, pipe) = (job.file.as_raw_fd(), job.work, job.pipe.clone());
    let is_suitable = job.file.metadata().is_ok_and(|file| file.is_file())
        // SAFETY: the descriptor is open, and the buffer outlives the call.
        && unsafe { libc::fstatfs(descriptor, MaybeUninit::uninit().as_mut_ptr()) } == 0;
    OPEN.with_borrow_mut(|open| open.insert(descriptor, (job, false)));
    async move {
        let result = if is_suitable { transfer(descriptor, work, &pipe).await } else { None };
        let (job, _) = OPEN.with_borrow_mut(|open| open.remove(&descriptor)).expect("it was added");
        match result {
            Some(result) => job.finish(result),
            None => fall_back(job),
        }
    }
}

/// Runs the jobs. While there are none, it blocks the whole executor.
async fn serve(jobs: &Receiver<Job>) {
    let begin = |job| drop(spawn_local(admit(job)).detach());
    for first in jobs {
        begin(first);
        while !OPEN.with_borrow(BTreeMap::is_empty) {
            jobs.try_iter().for_each(begin);
            tick().await;
        }
    }
}

/// Sleeps for [`TICK`]. The executor may fall asleep after that timer has fired, so ever later ones stand by to wake it.
async fn tick() {
    let mut alarms: Vec<_> = (1..=12).map(|power| timer::Timer::new(TICK * 4u32.pow(power))).collect();
    for alarm in &mut alarms {
        poll_once(alarm).await;
    }
    timer::sleep(TICK).await;
}

/// `None` if the file cannot be opened for direct I/O.
async fn transfer(descriptor: RawFd, work: Work, pipe: &Pipe) -> Option<io::Result<()>> {
    let (reads, path) = (matches!(work, Work::Read(_)), format!("/proc/self/fd/{descriptor}"));
    let file = Rc::new(OpenOptions::new().read(reads).write(!reads).dma_open(path).await.ok()?);
    OPEN.with_borrow_mut(|open| _ = open.entry(descriptor).and_modify(|(_, has_begun)| *has_begun = true));
    Some(match work {
        Work::Read(len) => read(&file, pipe, len).await,
        Work::Write { .. } => write(&file, pipe).await,
    })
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
