//! Writes a snapshot to a file. The file replaces the old one only when it is complete and fsynced.
//!
//! Only the core's own thread renames, and only for a snapshot that is still wanted. Whoever saves something newer ends
//! the older snapshot, so an older file never replaces a newer one.

use std::cell::RefCell;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fs, io};

use base::probe;
use cluster::{Cluster, SlotSet};
use config::durable;
use futures_lite::future;
use runtime::executor;
use runtime::executor::File;
use runtime::log::warning;

use crate::keyspace::snapshots::{Pull, SnapshotId};
use crate::process::env::Env;
use crate::storage::rdb::dumps;
use crate::storage::snapshots::{HasSnapshotter, Snapshotter};

/// Bytes per write, large enough that the time spent waiting for writes does not matter.
const WRITE_BYTES: usize = 1024 * 1024;

/// Bytes between fsyncs of a growing file, which keeps the last fsync short (`rdb-save-incremental-fsync`).
const SYNC_BYTES: u64 = 4 * 1024 * 1024;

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
pub fn temporary_path(
    env: &Env,
    cluster: &Cluster,
    prefix: &str,
    id: SnapshotId,
    extension: &str,
) -> PathBuf {
    let (process, node) = (std::process::id(), cluster.my_id());
    env.folder().join(format!("{prefix}-{process}-{}-{node}.{extension}", id.number()))
}

/// Writes the snapshot `id` to `temporary`. The next part is produced while one is being written. The caller renames
/// the file and ends the snapshot afterwards.
pub async fn write_temporary(
    host: &RefCell<impl HasSnapshotter>,
    id: SnapshotId,
    temporary: &Path,
    incremental_sync: bool,
) -> Result<(), WriteError> {
    let written = pull_to_file(host, id, temporary, incremental_sync).await;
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
    host: &RefCell<impl HasSnapshotter>,
    id: SnapshotId,
    path: &Path,
    incremental_sync: bool,
) -> Result<(), WriteError> {
    let mut file = File::create(path)?;
    let mut synced = 0;
    let (mut bytes, mut state) = pull_portion(host, id).await;
    loop {
        if state == Pull::Cancelled {
            return Err(WriteError::Cancelled);
        }
        let last = state == Pull::Done;
        let write = async {
            file.write(std::mem::take(&mut bytes)).await?;
            if incremental_sync && file.position() - synced >= probe::limit(SYNC_BYTES, 16 * 1024) {
                file.sync().await?;
                synced = file.position();
            }
            io::Result::Ok(())
        };
        if last {
            write.await?;
            file.sync().await?;
            return Ok(());
        }
        let (written, next) = future::zip(write, pull_portion(host, id)).await;
        written?;
        (bytes, state) = next;
    }
}

/// Produces the next part of a snapshot in time slices; clients are served between them.
async fn pull_portion(host: &RefCell<impl HasSnapshotter>, id: SnapshotId) -> (Vec<u8>, Pull) {
    let portion = probe::limit(WRITE_BYTES, 512);
    let mut bytes = Vec::with_capacity(portion);
    loop {
        let state = host.borrow_mut().snapshotter().pull(id, &mut bytes);
        if state != Pull::More || bytes.len() >= portion {
            return (bytes, state);
        }
        pause_after_key(host, id).await;
    }
}

/// Lets other tasks run before the snapshot continues. Sleeps longer if a test asked for that (`rdb-key-save-delay`).
pub async fn pause_after_key(host: &RefCell<impl HasSnapshotter>, id: SnapshotId) {
    let delay_us = host.borrow_mut().snapshotter().key_delay_us();
    executor::yield_now().await;
    let until = Instant::now() + Duration::from_micros(u64::try_from(delay_us).unwrap_or(0));
    while Instant::now() < until && host.borrow_mut().snapshotter().is_wanted(id) {
        executor::sleep(PAUSE_STEP.min(until - Instant::now())).await;
    }
}

/// Writes the snapshot `id` to `temporary`, renames that to `to` and ends the snapshot, all while the core is blocked.
/// An old file that does not say which slots it holds counts as holding `assumed`.
///
/// # Errors
/// The system's error.
pub fn write_blocking(
    snapshots: &mut Snapshotter<'_>,
    id: SnapshotId,
    temporary: &Path,
    to: &Path,
    assumed: &SlotSet,
) -> io::Result<()> {
    let written = pull_all(snapshots, id, temporary).and_then(|()| {
        dumps::replace(temporary, to, assumed)?;
        durable::sync_folder_of(to)
    });
    if let Err(e) = &written {
        warning!("Write error saving DB on disk: {e}");
        // The file may not exist.
        let _ = fs::remove_file(temporary);
    }
    snapshots.end(id);
    written
}

fn pull_all(snapshots: &mut Snapshotter<'_>, id: SnapshotId, path: &Path) -> io::Result<()> {
    let mut file = fs::File::create(path)?;
    let mut bytes = Vec::with_capacity(WRITE_BYTES);
    loop {
        let state = snapshots.pull(id, &mut bytes);
        snapshots.debug_delay(id);
        if state != Pull::More || bytes.len() >= WRITE_BYTES {
            file.write_all(&bytes)?;
            bytes.clear();
        }
        if state != Pull::More {
            return file.sync_all();
        }
    }
}
