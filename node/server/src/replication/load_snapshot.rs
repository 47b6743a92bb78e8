//! Loads the snapshot that the master sends in a full synchronization.
//!
//! The keys are loaded into a separate keyspace, which replaces the old one when the snapshot is complete and its
//! checksum is right. Until then clients read the old data, and a broken link costs nothing. The price is memory for
//! both keyspaces. No key is evicted for the second one. Instead, the cores of a process with `maxmemory` take turns.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use replication::SnapshotReceiver;
use runtime::log::notice;
use runtime::{allocator, executor};

use crate::replication::connect::{LinkHost, read};
use crate::replication::upstream::{Link, LinkError, READ_BYTES};
use crate::storage::{ExistingKeys, ExpiredPolicy, Loading, Progress, StagedLoad, restart_aof};
use crate::tls::channel::Channel;

/// Maximum time to load keys before other tasks run.
const SLICE: Duration = Duration::from_micros(500);

/// Loads the snapshot whose first bytes are `rest`. Returns the bytes after its end, which belong to the stream.
pub(super) async fn receive_snapshot(
    host: &RefCell<impl LinkHost>,
    attempt: u64,
    stream: &mut Channel,
    payload: SnapshotReceiver,
    rest: Vec<u8>,
) -> Result<Vec<u8>, LinkError> {
    let process = host.borrow().env().process().clone();
    let has_keys = host.borrow().data().keys().any(|keys| !keys.is_empty());
    let needs_turn = has_keys && host.borrow().env().config().limits.maxmemory != 0;
    // To wait with the link open could stall the sibling, if the master sends one snapshot to both.
    let _turn =
        needs_turn.then(|| process.memory().begin_second_copy().ok_or(LinkError::NoTurn)).transpose()?;
    let staged_bytes = Cell::new(0);
    let rest = load_snapshot(host, attempt, stream, payload, rest, &staged_bytes).await;
    host.borrow_mut().replication_mut().add_staged_bytes(-staged_bytes.get());
    rest
}

/// Adds the memory that it takes to `staged_bytes`.
async fn load_snapshot(
    host: &RefCell<impl LinkHost>,
    attempt: u64,
    stream: &mut Channel,
    mut payload: SnapshotReceiver,
    rest: Vec<u8>,
    staged_bytes: &Cell<isize>,
) -> Result<Vec<u8>, LinkError> {
    let count = |bytes| {
        staged_bytes.update(|sum| sum + bytes);
        host.borrow_mut().replication_mut().add_staged_bytes(bytes);
    };
    let load = |staged: &mut StagedLoad, bytes: &[u8]| {
        let (progress, allocated) = allocator::measure_allocation(|| {
            staged.feed(bytes);
            staged.load_slice(host.borrow().env(), host.borrow().data(), SLICE)
        });
        count(allocated);
        progress.map_err(failed)
    };
    match payload.length() {
        Some(length) => notice!("PRIMARY <-> REPLICA sync: receiving {length} bytes from primary to parser"),
        None => notice!("PRIMARY <-> REPLICA sync: receiving streamed RDB from primary with EOF to parser"),
    }
    notice!("PRIMARY <-> REPLICA sync: Loading DB in memory");
    let (mut staged, allocated) = allocator::measure_allocation(|| {
        StagedLoad::begin(host.borrow().env(), host.borrow().data(), ExpiredPolicy::Keep)
    });
    count(allocated);
    let mut loading = Loading::new(host.borrow().env().now_ms(), payload.length().unwrap_or(0));
    let (mut len, mut buffer) = (rest.len(), rest);
    loop {
        let mut bytes = Vec::new();
        let end = payload.take(&buffer[..len], &mut bytes);
        loading.advance_to(payload.received());
        host.borrow_mut().replication_mut().upstream_of(attempt)?.link = Link::ReceivingSnapshot(loading);
        while load(&mut staged, &bytes)? == Progress::More {
            bytes.clear();
            executor::yield_now().await;
            host.borrow_mut().replication_mut().upstream_of(attempt)?;
        }
        if let Some(used) = end {
            wait_for_script(host, attempt).await?;
            let host = &mut *host.borrow_mut();
            host.replication_mut().upstream_of(attempt)?;
            install_snapshot(host, staged)?;
            return Ok(buffer[used..len].to_vec());
        }
        buffer.resize(READ_BYTES, 0);
        len = read(host, attempt, stream, &mut buffer).await?;
    }
}

/// Waits until no suspended script has this core in its batch, because the snapshot replaces its keys and its code.
async fn wait_for_script(host: &RefCell<impl LinkHost>, attempt: u64) -> Result<(), LinkError> {
    if host.borrow().in_batch() {
        notice!("PRIMARY <-> REPLICA sync: Waiting for the running script");
    }
    while host.borrow().in_batch() {
        executor::yield_now().await;
        host.borrow_mut().replication_mut().upstream_of(attempt)?;
    }
    Ok(())
}

fn failed(why: String) -> LinkError {
    LinkError::Failed(format!("Failed trying to load the PRIMARY synchronization DB from socket: {why}"))
}

/// Replaces this node's data with the snapshot. Its own replicas must synchronize again. If the snapshot's
/// functions cannot be loaded, this fails after the old keys were deleted.
fn install_snapshot(host: &mut impl LinkHost, staged: StagedLoad) -> Result<(), LinkError> {
    if !staged.is_complete() {
        return Err(LinkError::Failed("The snapshot received from the PRIMARY is truncated.".to_owned()));
    }
    let now = host.env().bus_now();
    host.cluster_mut().load_open_slots(staged.open_slots(), now).map_err(failed)?;
    host.role_switch().disconnect_replicas();
    notice!("PRIMARY <-> REPLICA sync: Flushing old data");
    let stream_db = staged.stream_db();
    let counts = staged.install(host, ExistingKeys::Replaced).map_err(failed)?;
    // No file has these keys yet. That there are none must be saved too.
    host.data_mut().add_dirty(counts.loaded + 1);
    host.replication_mut().set_stream_db(stream_db);
    host.cluster_mut().snapshot_received();
    restart_aof(host);
    Ok(())
}
