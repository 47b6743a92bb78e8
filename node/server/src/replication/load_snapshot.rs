//! Loads the snapshot that the master sends in a full synchronization.
//!
//! The keys are loaded into a separate keyspace, which replaces the old one when the snapshot is complete and its
//! checksum is right. Until then clients read the old data, and a broken link costs nothing. The price is memory for
//! both keyspaces.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use replication::SnapshotReceiver;
use runtime::executor;
use runtime::log::notice;

use crate::core::Core;
use crate::replication::connect::read;
use crate::replication::upstream::{Link, LinkError, READ_BYTES};
use crate::storage::load_options::{ExistingKeys, ExpiredPolicy, Progress};
use crate::storage::load_progress::Loading;
use crate::storage::staged_load::StagedLoad;
use crate::tls::channel::Channel;

/// Maximum time to load keys before other tasks run.
const SLICE: Duration = Duration::from_micros(500);

/// Loads the snapshot whose first bytes are `rest`. Returns the bytes after its end, which belong to the stream.
pub async fn receive_snapshot(
    core: &Rc<RefCell<Core>>,
    attempt: u64,
    stream: &mut Channel,
    mut payload: SnapshotReceiver,
    rest: Vec<u8>,
) -> Result<Vec<u8>, LinkError> {
    match payload.length() {
        Some(length) => notice!("PRIMARY <-> REPLICA sync: receiving {length} bytes from primary to parser"),
        None => notice!("PRIMARY <-> REPLICA sync: receiving streamed RDB from primary with EOF to parser"),
    }
    notice!("PRIMARY <-> REPLICA sync: Loading DB in memory");
    let mut staged = StagedLoad::new(&core.borrow(), ExpiredPolicy::Keep);
    let mut loading = Loading::new(core.borrow().env.now_ms(), payload.length().unwrap_or(0));
    let (mut len, mut buffer) = (rest.len(), rest);
    loop {
        let mut image = Vec::new();
        let end = payload.take(&buffer[..len], &mut image);
        loading.advance_to(payload.received());
        core.borrow_mut().upstream_of(attempt)?.link = Link::ReceivingSnapshot(loading);
        staged.feed(&image);
        while staged.run(&core.borrow(), SLICE).map_err(failed)? == Progress::More {
            executor::yield_now().await;
            core.borrow_mut().upstream_of(attempt)?;
        }
        if let Some(used) = end {
            wait_for_script(core, attempt).await?;
            let mut core = core.borrow_mut();
            core.upstream_of(attempt)?;
            core.install_snapshot(staged)?;
            return Ok(buffer[used..len].to_vec());
        }
        buffer.resize(READ_BYTES, 0);
        len = read(core, attempt, stream, &mut buffer).await?;
    }
}

/// Waits until no suspended script has this core in its batch, because the snapshot replaces its keys and its code.
async fn wait_for_script(core: &RefCell<Core>, attempt: u64) -> Result<(), LinkError> {
    if core.borrow().in_batch() {
        notice!("PRIMARY <-> REPLICA sync: Waiting for the running script");
    }
    while core.borrow().in_batch() {
        executor::yield_now().await;
        core.borrow_mut().upstream_of(attempt)?;
    }
    Ok(())
}

fn failed(why: String) -> LinkError {
    LinkError::Failed(format!("Failed trying to load the PRIMARY synchronization DB from socket: {why}"))
}

impl Core {
    /// Replaces this node's data with the snapshot. Its own replicas must synchronize again. If the snapshot's
    /// functions cannot be loaded, this fails after the old keys were deleted.
    fn install_snapshot(&mut self, staged: StagedLoad) -> Result<(), LinkError> {
        if !staged.is_complete() {
            return Err(LinkError::Failed("The image of the PRIMARY ends too soon".to_owned()));
        }
        let now = self.env.bus_now();
        self.cluster.load_open_slots(staged.open_slots(), now).map_err(failed)?;
        self.disconnect_replicas();
        notice!("PRIMARY <-> REPLICA sync: Flushing old data");
        let stream_db = staged.stream_db();
        let counts = staged.install(self, ExistingKeys::Replaced).map_err(failed)?;
        self.replication.master_db = stream_db;
        self.loading.last_load = counts;
        self.restart_aof();
        Ok(())
    }
}
