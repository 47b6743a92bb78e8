//! The progress of loading data: a file at startup, or a master's snapshot.

use std::time::Instant;

use crate::storage::load_options::KeyCounts;
use crate::telemetry::value::Value;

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
    pub progress: Option<Loading>,
    /// Key counts of the snapshot that was loaded last.
    pub last_load: KeyCounts,
}
