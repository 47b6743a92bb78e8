//! Writes a snapshot to a temporary file. The core produces the bytes, and a storage thread writes them meanwhile.

use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fs, io};

use base::probe;
use cluster::Cluster;
use config::durable;
use runtime::executor;
use runtime::log::warning;
use runtime::storage::{Writer, block_on};

use crate::core::Core;
use crate::keyspace::snapshots::{Pull, SnapshotId};
use crate::process::env::Env;
use crate::storage::snapshots::{
    CHUNK, create_snapshot_file, delay_snapshot, end_snapshot, is_snapshot_wanted, key_delay_us,
    pull_snapshot,
};

/// Bytes per write, large enough that the time spent waiting for writes does not matter.
const WRITE_BYTES: usize = 1024 * 1024;

/// During a longer pause, how often to check that the snapshot is still wanted.
const PAUSE_STEP: Duration = Duration::from_millis(10);

/// Why a snapshot was not written.
#[derive(Debug)]
pub enum WriteError {
    /// The system's error.
    Io(io::Error),
    /// The snapshot was cancelled.
    Cancelled,
}

impl From<io::Error> for WriteError {
    fn from(error: io::Error) -> WriteError {
        WriteError::Io(error)
    }
}

/// The path of this core's RDB file.
pub fn rdb_file(env: &Env) -> PathBuf {
    env.folder().join(&env.config().persistence.dbfilename)
}

/// The path of the file of snapshot `id` while it is written. It has the node ID in it, because containers that share
/// a folder have the same process ID.
pub fn temporary_path(env: &Env, cluster: &Cluster, prefix: &str, number: u64, extension: &str) -> PathBuf {
    env.folder().join(temporary_name(cluster, prefix, number, extension))
}

/// The name of a temporary file, of which `number` tells several apart.
pub(super) fn temporary_name(cluster: &Cluster, prefix: &str, number: u64, extension: &str) -> String {
    format!("{prefix}-{}-{number}-{}.{extension}", std::process::id(), cluster.my_id())
}

/// Writes the snapshot `id` to `temporary` and syncs it. The caller renames the file and ends the snapshot afterwards.
pub async fn write_temporary(
    core: &RefCell<Core>,
    id: SnapshotId,
    temporary: &Path,
    incremental_sync: bool,
) -> Result<(), WriteError> {
    let written = pull_to_file(core, id, temporary, incremental_sync).await;
    if let Err(WriteError::Io(e)) = &written {
        warning!("Write error while saving DB to the disk: {e}");
    }
    if written.is_err() {
        // The file may not exist.
        let _ = executor::remove(temporary).await;
    }
    written
}

async fn pull_to_file(
    core: &RefCell<Core>,
    id: SnapshotId,
    path: &Path,
    incremental_sync: bool,
) -> Result<(), WriteError> {
    let (mut file, mut bytes) =
        (create_snapshot_file(&core.borrow_mut(), path, incremental_sync)?, Vec::new());
    loop {
        let state = pull_snapshot(&mut core.borrow_mut(), id, reserved(&mut bytes));
        match state {
            Pull::Cancelled => return Err(WriteError::Cancelled),
            Pull::Done => return Ok(finish(file, bytes).await?),
            Pull::More if is_full(&bytes) => file.write(&mut bytes).await?,
            Pull::More => {}
        }
        pause_after_key(core, id).await;
    }
}

fn is_full(bytes: &[u8]) -> bool {
    bytes.len() >= probe::limit(WRITE_BYTES, 1024)
}

/// Gives a new buffer room for a write, and for the pull that overshoots it.
fn reserved(bytes: &mut Vec<u8>) -> &mut Vec<u8> {
    if bytes.capacity() == 0 {
        bytes.reserve_exact(probe::limit(WRITE_BYTES + CHUNK, 0));
    }
    bytes
}

async fn finish(mut file: Writer, mut last: Vec<u8>) -> io::Result<()> {
    file.write(&mut last).await?;
    file.finish().await
}

/// Lets other tasks run before the snapshot continues. Sleeps longer if a test asked for that (`rdb-key-save-delay`).
pub async fn pause_after_key(core: &RefCell<Core>, id: SnapshotId) {
    let delay_us = key_delay_us(&core.borrow_mut());
    executor::yield_now().await;
    let until = Instant::now() + Duration::from_micros(u64::try_from(delay_us).unwrap_or(0));
    while Instant::now() < until && is_snapshot_wanted(&core.borrow_mut(), id) {
        executor::sleep(PAUSE_STEP.min(until - Instant::now())).await;
    }
}

/// Writes the snapshot `id` to `temporary`, syncs it and ends the snapshot, all while the core is blocked.
///
/// # Errors
/// The system's error.
pub fn write_blocking(core: &mut Core, id: SnapshotId, temporary: &Path) -> io::Result<()> {
    let written = block_on(pull_all(core, id, temporary));
    end_snapshot(core, id);
    written.inspect_err(|e| discard(temporary, e))
}

/// Like [`write_blocking`], and then renames the file to `to`.
///
/// # Errors
/// The system's error.
pub fn write_and_rename(core: &mut Core, id: SnapshotId, temporary: &Path, to: &Path) -> io::Result<()> {
    write_blocking(core, id, temporary)?;
    durable::rename(temporary, to).inspect_err(|e| discard(temporary, e))
}

fn discard(temporary: &Path, error: &io::Error) {
    warning!("Write error saving DB on disk: {error}");
    // The file may not exist.
    let _ = fs::remove_file(temporary);
}

async fn pull_all(core: &mut Core, id: SnapshotId, path: &Path) -> io::Result<()> {
    // Buffered writes that are not synced in steps would fill the page cache until the end.
    let (mut file, mut bytes) = (create_snapshot_file(core, path, true)?, Vec::new());
    loop {
        let state = pull_snapshot(core, id, reserved(&mut bytes));
        delay_snapshot(core, id);
        if state != Pull::More {
            return finish(file, bytes).await;
        }
        if is_full(&bytes) {
            file.write(&mut bytes).await?;
        }
    }
}
