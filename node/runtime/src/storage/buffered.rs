//! Accesses a file with ordinary blocking calls, on a thread of its own, and drops it from the page cache behind itself.

use std::io::{self, Read, Write};
use std::thread;

use base::probe;

use super::pipe::End;
use super::{Job, Work, block_on, drop_cached, read_len};
use crate::cpus;

/// Bytes after which written data is synced, and data that was read or synced is dropped from the page cache.
const STEP: usize = 4 * 1024 * 1024;

/// Starts the thread for a job.
pub(super) fn start(job: Job) -> io::Result<()> {
    let aside = cpus::aside();
    let run = move || {
        cpus::stand_aside(aside);
        let result = match job.work {
            Work::Read(len) => block_on(read(&job, len)),
            Work::Write { syncs_in_steps } => block_on(write(&job, syncs_in_steps)),
        };
        job.finish(result);
    };
    thread::Builder::new().name("storage-file".to_owned()).spawn(run).map(drop)
}

async fn read(Job { file, pipe, .. }: &Job, len: u64) -> io::Result<()> {
    let (mut rest, mut cached) = (file.take(len), 0);
    loop {
        let mut buffer = pipe.room(End::Disk).await?;
        buffer.reserve_exact(read_len().min(rest.limit() as usize));
        if (&mut rest).take(read_len() as u64).read_to_end(&mut buffer)? == 0 {
            return Ok(());
        }
        cached += buffer.len();
        pipe.push(End::Disk, buffer);
        if cached >= STEP {
            cached = 0;
            drop_cached(file, len - rest.limit());
        }
    }
}

async fn write(Job { file, pipe, .. }: &Job, syncs_in_steps: bool) -> io::Result<()> {
    let (mut file, mut unsynced) = (file, 0);
    while let Some(buffer) = pipe.pop(End::Disk).await? {
        file.write_all(&buffer)?;
        unsynced += buffer.len();
        pipe.recycle(buffer);
        if syncs_in_steps && unsynced >= probe::limit(STEP, 16 * 1024) {
            unsynced = 0;
            file.sync_data()?;
            drop_cached(file, 0);
        }
    }
    file.sync_all()
}
