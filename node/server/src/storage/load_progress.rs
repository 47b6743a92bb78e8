//! The progress of loading data: a file at startup, or a master's snapshot.
//!
//! At startup the core runs only commands that need no data, and answers all others with -LOADING. So clients and tools
//! can wait for the data and follow the progress. A master's snapshot is loaded into a separate keyspace, so clients
//! can read the old data meanwhile.

use std::time::Instant;

use commands::table::Flags;
use commands::{Error, table};
use config::{Config, DisklessLoad};

use crate::storage::load_options::KeyCounts;
use crate::telemetry::value::Value;

pub const LOADING: Error = Error::new("LOADING Redis is loading the dataset in memory");

/// The progress of loading.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Loading {
    /// When loading began; Unix time in seconds.
    started_s: u64,
    started: Instant,
    /// Bytes in all; 0 if unknown.
    total_bytes: u64,
    /// Bytes loaded so far.
    loaded_bytes: u64,
}

impl Loading {
    /// The start of loading `total_bytes`.
    pub fn new(now_ms: u64, total_bytes: u64) -> Loading {
        Loading { started_s: now_ms / 1000, started: Instant::now(), total_bytes, loaded_bytes: 0 }
    }

    /// Notes that `bytes` more were loaded.
    pub fn advance(&mut self, bytes: u64) {
        self.loaded_bytes += bytes;
    }

    /// Notes that `bytes` are loaded in all so far.
    pub fn advance_to(&mut self, bytes: u64) {
        self.loaded_bytes = bytes;
    }

    /// When loading began; Unix time in seconds.
    pub fn started_s(&self) -> u64 {
        self.started_s
    }

    /// Bytes in all; 0 if unknown.
    pub fn total_bytes(&self) -> u64 {
        self.total_bytes
    }

    /// Bytes loaded so far.
    pub fn loaded_bytes(&self) -> u64 {
        self.loaded_bytes
    }

    /// The progress in percent; 0 if the total is unknown.
    pub fn percent(&self) -> Value {
        let known = if self.total_bytes == 0 { 0 } else { self.loaded_bytes };
        Value::Ratio(known as f64 * 100.0, self.total_bytes as f64)
    }

    /// Bytes still to be loaded.
    pub fn left_bytes(&self) -> u64 {
        self.total_bytes.saturating_sub(self.loaded_bytes)
    }

    /// Estimated seconds until the end.
    pub fn eta_s(&self) -> u64 {
        let left = self.left_bytes() as f64;
        (self.started.elapsed().as_secs_f64() * left / self.loaded_bytes.max(1) as f64) as u64
    }
}

/// The state of loading on a core.
#[derive(Default)]
pub struct LoadState {
    /// The progress of loading the core's files; `None` once that is done.
    pub(super) progress: Option<Loading>,
    /// Key counts of the snapshot that was loaded last.
    pub(super) last_load: KeyCounts,
}

impl LoadState {
    /// Whether the core is loading its files.
    #[inline]
    pub fn is_loading(&self) -> bool {
        self.progress.is_some()
    }

    /// The progress of loading the core's files; `None` once that is done.
    pub fn progress(&self) -> Option<Loading> {
        self.progress
    }

    /// The key counts of the snapshot that was loaded last.
    pub fn last_load(&self) -> KeyCounts {
        self.last_load
    }

    /// Begins loading `total_bytes` of data.
    pub fn begin(&mut self, now_ms: u64, total_bytes: u64) {
        self.progress = Some(Loading::new(now_ms, total_bytes));
    }

    /// Adds to the number of bytes loaded.
    pub(super) fn advance(&mut self, bytes: u64) {
        if let Some(loading) = &mut self.progress {
            loading.advance(bytes);
        }
    }

    /// Ends loading: commands may use the data.
    pub fn end(&mut self) {
        self.progress = None;
    }

    /// The error for a command with these flags if it cannot run during loading. Replayed commands always can.
    #[inline]
    pub fn forbids(&self, flags: Flags, is_replaying: bool) -> Option<Error> {
        (self.is_loading() && flags & table::LOADING == 0 && !is_replaying).then_some(LOADING)
    }
}

/// Whether INFO reports a master's snapshot as `async_loading` instead of `loading`. Reads are served in both
/// cases. But clients that check for `loading` stay away, and only `swapdb` asks for old data to be served.
pub fn shows_old_data(config: &Config) -> bool {
    config.replication.repl_diskless_load == DisklessLoad::SwapDb
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loading_refuses_the_commands_of_clients_that_need_data() {
        let mut state = LoadState::default();
        state.begin(0, 100);
        assert!(state.forbids(table::WRITE, false).is_some());
        assert!(state.forbids(table::LOADING, false).is_none());
        assert!(state.forbids(table::WRITE, true).is_none(), "the commands of the file itself run");
        state.end();
        assert!(state.forbids(table::WRITE, false).is_none());
    }
}
