//! Produces snapshots of this core's keys, in time slices while commands run.
//!
//! Before a command changes a key, every snapshot that has not written the key yet saves its old value
//! ([`preserve_old_values`]). Without a snapshot in progress this costs one branch per command. Other code that
//! changes keys must notify the snapshots as described in `keyspace::snapshots`.

use std::time::{Duration, Instant};

use base::{Slot, key_slot};
use commands::table::CommandRef;
use commands::{Args, table};
use config::MaxmemoryPolicy;
use rdb::format::Family;
use rdb::{File, Format, Snapshot, Usage};
use store::{Keyspace, SlotSet};

use crate::keyspace::Data;
use crate::keyspace::snapshots::{OnFlush, Pull, SnapshotId, SnapshotOptions};
use crate::process::REDIS_VERSION;
use crate::process::env::Env;
use crate::scheduler::Scheduler;
use crate::storage::load_options::FAMILY;

/// Maximum length of a time slice.
const SLICE: Duration = Duration::from_micros(200);

/// Maximum bytes per pull.
const CHUNK: usize = 256 * 1024;

/// Bytes to write between two looks at the clock.
const STEP: usize = 16 * 1024;

view! {
    /// Begins snapshots of the keys, produces their bytes and ends them.
    pub struct Snapshotter<'a> {
        env: &'a Env,
        data: &'a mut Data,
        scheduler: &'a mut Scheduler,
    }
    pub trait HasSnapshotter { fn snapshotter(&mut self); }
}

/// Saves the old values of the keys that a data command is about to change. Call this before the command runs.
pub fn preserve_old_values(
    env: &Env,
    data: &mut Data,
    command: CommandRef,
    args: &Args<'_>,
    slot: Option<Slot>,
) {
    let keys = &data.keys;
    data.snapshots.before_read(keys, slot, env.now_ms());
    if !command.has(table::WRITE) {
        return;
    }
    let mut save = |index: usize| {
        if !keys.is_borrowed(args[index]) {
            data.snapshots.before_change(keys, key_slot(args[index]), args[index]);
        }
    };
    // Keys that it only reads are saved too: a replica needs them to repeat it, even if they expire meanwhile.
    // If a count argument is malformed, no keys are found. The handler refuses the command.
    let _ = command.each_key(args, &mut save);
}

impl Snapshotter<'_> {
    /// Begins a snapshot of the current keys in the RDB format.
    pub fn begin(&mut self, options: SnapshotOptions) -> SnapshotId {
        self.begin_for(self.data.settings.family, options)
    }

    /// Like [`Snapshotter::begin`], for a reader of this family.
    pub fn begin_for(&mut self, reader: Family, options: SnapshotOptions) -> SnapshotId {
        let SnapshotOptions { slots, aux, functions, on_flush } = options;
        let mut own_aux = vec![
            ("redis-ver", REDIS_VERSION.into()),
            (FAMILY, if self.data.settings.family == Family::Redis { "redis" } else { "valkey" }.into()),
            ("redis-bits", usize::BITS.to_string().into_bytes()),
            ("ctime", (self.env.now_ms() / 1000).to_string().into_bytes()),
            (
                "used-mem",
                (runtime::allocator::held_bytes()
                    + if self.env.index() == 0 { runtime::allocator::shared_bytes() } else { 0 })
                .max(0)
                .to_string()
                .into_bytes(),
            ),
        ];
        own_aux.extend(aux);
        let file = File {
            version: reader.version(self.data.keys.any(Keyspace::may_have_field_expiry)),
            aux: own_aux,
            functions,
            usage: self.recorded_usage(),
            now_ms: self.env.now_ms(),
            checksum: self.env.config().persistence.rdbchecksum,
        };
        self.begin_as(file, slots, on_flush)
    }

    /// Begins a snapshot of the current keys in any format.
    pub fn begin_as<F>(&mut self, format: F, slots: Option<SlotSet>, on_flush: OnFlush) -> SnapshotId
    where
        F: Format + 'static,
        F::Progress: 'static,
    {
        let slots = slots.unwrap_or_else(|| {
            let mut all = SlotSet::new();
            Slot::all().for_each(|slot| all.set(slot, true));
            all
        });
        let image =
            Snapshot::new(format, &self.data.keys, slots, self.env.config().persistence.rdbcompression);
        self.data.snapshots.begin(Box::new(image), on_flush)
    }

    /// Works on a snapshot for one time slice, and appends its next bytes to `out`.
    pub fn pull(&mut self, id: SnapshotId, out: &mut Vec<u8>) -> Pull {
        let start = Instant::now();
        let Some(image) = self.data.snapshots.wanted(id) else { return Pull::Cancelled };
        let end = out.len() + CHUNK;
        let delayed = self.env.config().persistence.rdb_key_save_delay != 0;
        let written = image.progress().0;
        image.take(CHUNK, out);
        while out.len() < end && start.elapsed() < SLICE && !image.is_done() {
            image.step(&self.data.keys, if delayed { 1 } else { STEP });
            image.take(end - out.len(), out);
            if delayed && image.progress().0 > written {
                break;
            }
        }
        let more = !image.is_done();
        self.scheduler.has_background_work |= more;
        if more { Pull::More } else { Pull::Done }
    }

    /// Whether the snapshot is in progress and not cancelled.
    pub fn is_wanted(&self, id: SnapshotId) -> bool {
        self.data.snapshots.is_wanted(id)
    }

    /// The delay after each key that a test has asked for (`rdb-key-save-delay`).
    pub(super) fn key_delay_us(&self) -> i32 {
        self.env.config().persistence.rdb_key_save_delay
    }

    /// Ends a snapshot, complete or not.
    pub fn end(&mut self, id: SnapshotId) {
        self.data.snapshots.end(id);
        if !self.data.snapshots.is_active() {
            self.data.keys.take_flushed(&mut self.data.garbage);
        }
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
