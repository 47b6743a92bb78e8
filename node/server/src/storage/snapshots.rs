//! Produces snapshots of this core's keys, in time slices while commands run.
//!
//! Before a command changes a key, every snapshot that has not written the key yet saves its old value
//! ([`Data::preserve_old_values`]). Without a snapshot in progress this costs one branch per command. Other code that
//! changes keys must notify the snapshots as described in `keyspace::snapshots`.

use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

use base::Slot;
use base::probe;
use bytes::Bytes;
use config::MaxmemoryPolicy;
use rdb::format::Family;
use rdb::joined::Records;
use rdb::{File, Format, Snapshot, Usage};
use runtime::storage::Writer;
use store::{Keyspace, SlotSet};

use crate::core::Core;
use crate::eviction::used_memory;
use crate::keyspace::snapshots::{OnFlush, Pull, SnapshotId, SnapshotOptions};
use crate::process::REDIS_VERSION;
use crate::storage::load_options::{FAMILY, debug_delay};
use crate::storage::streams;

/// Maximum length of a time slice.
const SLICE: Duration = Duration::from_micros(200);

/// Maximum bytes per pull.
pub(super) const CHUNK: usize = 256 * 1024;

/// Bytes to write between two looks at the clock.
const STEP: usize = 16 * 1024;

/// Begins a snapshot of the current keys in the RDB format.
pub fn begin_snapshot(core: &mut Core, options: SnapshotOptions) -> SnapshotId {
    begin_snapshot_for(core, core.data.settings().family, options)
}

/// Like [`begin_snapshot`], for a reader of this family.
pub fn begin_snapshot_for(core: &mut Core, reader: Family, options: SnapshotOptions) -> SnapshotId {
    let SnapshotOptions { slots, aux, functions, on_flush } = options;
    let file = snapshot_file(
        core,
        reader.version(core.data.keys().any(Keyspace::may_have_field_expiry)),
        aux,
        functions,
    );
    begin_snapshot_as(core, file, slots, on_flush)
}

/// Begins this core's part of a snapshot of all cores: only the records of `slots`.
pub fn begin_snapshot_part(core: &mut Core, version: u16, slots: SlotSet) -> SnapshotId {
    begin_snapshot_as(
        core,
        Records(snapshot_file(core, version, Vec::new(), Vec::new())),
        Some(slots),
        OnFlush::Cancel,
    )
}

/// The description of an RDB file of this moment. `aux` follows the fields that every file has.
pub fn snapshot_file(
    core: &Core,
    version: u16,
    aux: Vec<(&'static str, Vec<u8>)>,
    functions: Vec<Bytes>,
) -> File {
    let mut own_aux = vec![
        ("redis-ver", REDIS_VERSION.into()),
        (FAMILY, if core.data.settings().family == Family::Redis { "redis" } else { "valkey" }.into()),
        ("redis-bits", usize::BITS.to_string().into_bytes()),
        ("ctime", (core.env.now_ms() / 1000).to_string().into_bytes()),
        ("used-mem", used_memory(&core.env).to_string().into_bytes()),
    ];
    own_aux.extend(aux);
    own_aux.extend(core.data.indexes().commands().iter().map(|command| rdb::indexes::encode(command)));
    File {
        version,
        aux: own_aux,
        functions,
        usage: recorded_usage(core),
        now_ms: core.env.now_ms(),
        checksum: core.env.config().persistence.rdbchecksum,
    }
}

/// Begins a snapshot of the current keys in any format.
pub(super) fn begin_snapshot_as<F>(
    core: &mut Core,
    format: F,
    slots: Option<SlotSet>,
    on_flush: OnFlush,
) -> SnapshotId
where
    F: Format + 'static,
    F::Progress: 'static,
    F::Checksum: 'static,
{
    let slots = slots.unwrap_or_else(SlotSet::full);
    let image = Snapshot::new(format, core.data.keys(), slots, core.env.config().persistence.rdbcompression);
    core.data.begin_snapshot(Box::new(image), on_flush)
}

/// Works on a snapshot for one time slice, and appends its next bytes to `out`.
pub fn pull_snapshot(core: &mut Core, id: SnapshotId, out: &mut Vec<u8>) -> Pull {
    // The deletion may be that of the suspended script or its transaction, which no log has yet.
    let snapshots = core.data.snapshots();
    if core.scripting.is_busy()
        && (snapshots.is_flushed(id) || snapshots.omits_keys(id) && core.propagation.batch().has_commands())
    {
        return Pull::Cancelled;
    }
    let start = Instant::now();
    let Some((image, keys)) = core.data.wanted_snapshot(id, out.capacity()) else { return Pull::Cancelled };
    let (chunk, step) = probe::limit((CHUNK, STEP), (128, 32));
    let end = out.len() + chunk;
    let delayed = core.env.config().persistence.rdb_key_save_delay != 0;
    let written = image.progress().0;
    image.take(chunk, out);
    // The delay follows each pull, and must not hit a core without keys whose thread was merely preempted.
    while out.len() < end && (delayed || start.elapsed() < SLICE) && !image.is_done() {
        image.step(keys, if delayed { 1 } else { step });
        image.take(end - out.len(), out);
        if delayed && image.progress().0 > written {
            break;
        }
    }
    let more = !image.is_done();
    if more {
        core.scheduler.keep_awake();
    }
    if more { Pull::More } else { Pull::Done }
}

/// See [`rdb::SnapshotOps::reach_boundary`].
pub fn reach_boundary(core: &mut Core, id: SnapshotId, out: &mut Vec<u8>) -> bool {
    let chunk = probe::limit(CHUNK, 128);
    core.data.wanted_snapshot(id, out.capacity()).is_some_and(|(image, _)| image.reach_boundary(chunk, out))
}

/// Creates the file for a snapshot.
pub(super) fn create_snapshot_file(core: &Core, path: &Path, syncs_in_steps: bool) -> io::Result<Writer> {
    streams::create_snapshot(&core.env, path, syncs_in_steps)
}

/// Sleeps after a key of the snapshot if a test asked for that.
pub(super) fn delay_snapshot(core: &Core, id: SnapshotId) {
    debug_delay(key_delay_us(core), core.data.snapshots().progress(id).0);
}

/// Whether the snapshot is in progress and not cancelled.
pub fn is_snapshot_wanted(core: &Core, id: SnapshotId) -> bool {
    core.data.snapshots().is_wanted(id)
}

/// The delay after each key that a test has asked for (`rdb-key-save-delay`).
pub(super) fn key_delay_us(core: &Core) -> i32 {
    core.env.config().persistence.rdb_key_save_delay
}

/// Ends a snapshot, complete or not.
pub fn end_snapshot(core: &mut Core, id: SnapshotId) {
    core.data.end_snapshot(id);
}

/// Which usage data of a key the snapshot contains: those that the eviction policy needs.
fn recorded_usage(core: &Core) -> Usage {
    match core.env.config().limits.maxmemory_policy {
        MaxmemoryPolicy::VolatileLru
        | MaxmemoryPolicy::AllkeysLru
        | MaxmemoryPolicy::VolatileLrm
        | MaxmemoryPolicy::AllkeysLrm => Usage::Idle,
        MaxmemoryPolicy::VolatileLfu | MaxmemoryPolicy::AllkeysLfu => Usage::Frequency,
        _ => Usage::Unrecorded,
    }
}

/// The slots for a snapshot.
pub fn slots_where(is_chosen: impl Fn(Slot) -> bool) -> SlotSet {
    let mut slots = SlotSet::new();
    Slot::all().for_each(|slot| slots.set(slot, is_chosen(slot)));
    slots
}
