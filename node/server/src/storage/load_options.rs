//! The options and results of loading a snapshot. `storage::staged_load` loads it.

use std::thread;
use std::time::Duration;

/// The RDB field in which a master stores its migrating and importing slots.
pub const OPEN_SLOTS: &str = "cluster-slot-states";

/// The auxiliary field with the config epoch of the node that has saved a file, or 0 if a promotion outdates it anyway.
pub const CONFIG_EPOCH: &str = "config-epoch";

/// The auxiliary field with the [`cluster::Position`] in the stream of the process.
pub const GROUP_POSITION: &str = "group-position";

/// What to do with expired keys in a snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExpiredPolicy {
    /// Skip them, unless the snapshot has a position in a replication stream.
    Drop,
    /// Load them: the master or the append-only file will delete them.
    Keep,
}

/// The auxiliary field that says where the data came from, for `rdb-family auto`: `redis` or `valkey`.
pub const FAMILY: &str = "rdb-family";

/// What to do with the existing keys when a snapshot is installed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExistingKeys {
    /// There are none: the caller has deleted them.
    Replaced,
    /// Keep them. It is an error if the snapshot contains one of them.
    Kept,
    /// Keep them, except those that the snapshot replaces.
    Merged,
}

/// The result of a time slice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Progress {
    /// There are more bytes to process.
    More,
    /// All bytes were processed, and more are needed.
    NeedsInput,
    /// The snapshot is complete. Bytes after its end do not belong to it.
    Complete,
}

/// Key counts of a snapshot.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct KeyCounts {
    /// Keys loaded.
    pub loaded: u64,
    /// Keys skipped because they had expired.
    pub expired: u64,
    /// Keys skipped because they had no elements.
    pub empty: u64,
}

/// Sleeps after a key if a test asked for that (`key-load-delay`, `rdb-key-save-delay`). A positive value is a time in
/// microseconds per key; a negative one means 1 microsecond every so many keys.
pub fn debug_delay(delay_us: i32, keys: u64) {
    match u64::from(delay_us.unsigned_abs()) {
        0 => {}
        us if delay_us > 0 => thread::sleep(Duration::from_micros(us)),
        every if keys.is_multiple_of(every) => thread::sleep(Duration::from_micros(1)),
        _ => {}
    }
}
