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

use crate::eviction::used_memory;
use crate::keyspace::Data;
use crate::keyspace::snapshots::{OnFlush, Pull, SnapshotId, SnapshotOptions};
use crate::process::REDIS_VERSION;
use crate::process::env::Env;
use crate::scheduler::Scheduler;
use crate::storage::load_options::{FAMILY, debug_delay};
use crate::storage::streams;

/// Maximum length of a time slice.
const SLICE: Duration = Duration::from_micros(200);

/// Maximum bytes per pull.
pub(super) const CHUNK: usize = 256 * 1024;

/// Bytes to write between two looks at the clock.
const STEP: usize = 16 * 1024;

view! {
    /// Begins snapshots of the keys, produces their bytes and ends them.
    pub struct Snapshotter<'a> {
        env: &'a Env,
        data: &'a mut Data,
        scheduler: &'a mut Scheduler,
    }
    pub fn snapshotter(&mut self);
}

impl Snapshotter<'_> {
    /// Begins a snapshot of the current keys in the RDB format.
    pub fn begin(&mut self, options: SnapshotOptions) -> SnapshotId {
        self.begin_for(self.data.settings().family, options)
    }

    /// Like [`Snapshotter::begin`], for a reader of this family.
    pub fn begin_for(&mut self, reader: Family, options: SnapshotOptions) -> SnapshotId {
        let SnapshotOptions { slots, aux, functions, on_flush } = options;
        let file =
            self.file(reader.version(self.data.keys().any(Keyspace::may_have_field_expiry)), aux, functions);
        self.begin_as(file, slots, on_flush)
    }

    /// Begins this core's part of a snapshot of all cores: only the records of `slots`.
    pub fn begin_part(&mut self, version: u16, slots: SlotSet) -> SnapshotId {
        self.begin_as(Records(self.file(version, Vec::new(), Vec::new())), Some(slots), OnFlush::Cancel)
    }

    /// The description of an RDB file of this moment. `aux` follows the fields that every file has.
    pub fn file(&self, version: u16, aux: Vec<(&'static str, Vec<u8>)>, functions: Vec<Bytes>) -> File {
        let mut own_aux = vec![
            ("redis-ver", REDIS_VERSION.into()),
            (FAMILY, if self.data.settings().family == Family::Redis { "redis" } else { "valkey" }.into()),
            ("redis-bits", usize::BITS.to_string().into_bytes()),
            ("ctime", (self.env.now_ms() / 1000).to_string().into_bytes()),
            ("used-mem", used_memory(self.env).to_string().into_bytes()),
        ];
        own_aux.extend(aux);
        own_aux.extend(self.data.indexes().commands().iter().map(|command| rdb::indexes::encode(command)));
        File {
            version,
            aux: own_aux,
            functions,
            usage: self.recorded_usage(),
            now_ms: self.env.now_ms(),
            checksum: self.env.config().persistence.rdbchecksum,
        }
    }

    /// Begins a snapshot of the current keys in any format.
    pub(super) fn begin_as<F>(&mut self, format: F, slots: Option<SlotSet>, on_flush: OnFlush) -> SnapshotId
    where
        F: Format + 'static,
        F::Progress: 'static,
    {
        let slots = slots.unwrap_or_else(SlotSet::full);
        let image =
            Snapshot::new(format, self.data.keys(), slots, self.env.config().persistence.rdbcompression);
        self.data.begin_snapshot(Box::new(image), on_flush)
    }

    /// Works on a snapshot for one time slice, and appends its next bytes to `out`.
    pub fn pull(&mut self, id: SnapshotId, out: &mut Vec<u8>) -> Pull {
        let start = Instant::now();
        let Some((image, keys)) = self.data.wanted_snapshot(id) else { return Pull::Cancelled };
        let (chunk, step) = probe::limit((CHUNK, STEP), (128, 32));
        let end = out.len() + chunk;
        let delayed = self.env.config().persistence.rdb_key_save_delay != 0;
        let written = image.progress().0;
        image.take(chunk, out);
        while out.len() < end && start.elapsed() < SLICE && !image.is_done() {
            image.step(keys, if delayed { 1 } else { step });
            image.take(end - out.len(), out);
            if delayed && image.progress().0 > written {
                break;
            }
        }
        let more = !image.is_done();
        if more {
            self.scheduler.keep_awake();
        }
        if more { Pull::More } else { Pull::Done }
    }

    /// See [`rdb::SnapshotOps::reach_boundary`].
    pub fn reach_boundary(&mut self, id: SnapshotId, out: &mut Vec<u8>) -> bool {
        let chunk = probe::limit(CHUNK, 128);
        self.data.wanted_snapshot(id).is_some_and(|(image, keys)| image.reach_boundary(keys, chunk, out))
    }

    /// Creates the file for a snapshot.
    pub(super) fn create_file(&self, path: &Path, syncs_in_steps: bool) -> io::Result<Writer> {
        streams::create_snapshot(self.env, path, syncs_in_steps)
    }

    /// Sleeps after a key of the snapshot if a test asked for that.
    pub(super) fn debug_delay(&self, id: SnapshotId) {
        debug_delay(self.key_delay_us(), self.data.snapshots().progress(id).0);
    }

    /// Whether the snapshot is in progress and not cancelled.
    pub fn is_wanted(&self, id: SnapshotId) -> bool {
        self.data.snapshots().is_wanted(id)
    }

    /// The delay after each key that a test has asked for (`rdb-key-save-delay`).
    pub(super) fn key_delay_us(&self) -> i32 {
        self.env.config().persistence.rdb_key_save_delay
    }

    /// Ends a snapshot, complete or not.
    pub fn end(&mut self, id: SnapshotId) {
        self.data.end_snapshot(id);
    }

    /// Which usage data of a key the snapshot contains: those that the eviction policy needs.
    fn recorded_usage(&self) -> Usage {
        match self.env.config().limits.maxmemory_policy {
            MaxmemoryPolicy::VolatileLru
            | MaxmemoryPolicy::AllkeysLru
            | MaxmemoryPolicy::VolatileLrm
            | MaxmemoryPolicy::AllkeysLrm => Usage::Idle,
            MaxmemoryPolicy::VolatileLfu | MaxmemoryPolicy::AllkeysLfu => Usage::Frequency,
            _ => Usage::Unrecorded,
        }
    }
}

/// The slots for a snapshot.
pub fn slots_where(is_chosen: impl Fn(Slot) -> bool) -> SlotSet {
    let mut slots = SlotSet::new();
    Slot::all().for_each(|slot| slots.set(slot, is_chosen(slot)));
    slots
}
