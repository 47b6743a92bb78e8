//! Eviction: deletes keys while memory is over `maxmemory`.
//!
//! To find the best key for a policy, all keys would have to be kept in order of use, which costs memory and time on
//! every access. So this uses Redis's approximation: it samples a few random keys each time, and keeps the best
//! candidates in a small pool. After a few
//! samples the evicted keys are nearly those that a full order would give. Source: "Key eviction",
//! redis.io/docs/latest/develop/reference/eviction/.
//!
//! Eviction runs before every command while memory is over the limit, for a time limited by
//! `maxmemory-eviction-tenacity`. The cron continues it in time slices.
//!
//! - `memory`: the memory of a core and its process, and which core must evict.
//! - `evict`: when eviction runs, and how it picks a key.
//! - `pool`: the best candidates so far.

pub mod evict;
pub mod info;
mod memory;
mod pool;
#[cfg(test)]
mod tests;

use std::time::{Duration, Instant};

use base::Random;
use cluster::Cluster;
pub use evict::make_room;
pub use memory::{publish_memory, used_memory};
use pool::Pool;

use crate::client::pause::Pause;
use crate::keyspace::{ChangeKeys, Data};
use crate::process::env::{Env, HasEnv};
use crate::scripts::HasScripts;
use crate::telemetry::Telemetry;

/// The state of eviction.
#[derive(Default)]
pub struct Eviction {
    pool: Pool,
    /// Since when memory has been over the limit.
    over_since: Option<Instant>,
    /// Memory was over the limit and nothing could be evicted when the running command began.
    out_of_memory: bool,
    /// Memory used after startup, in bytes.
    startup_memory: u64,
}

impl Eviction {
    /// Whether memory was over the limit and nothing could be evicted when the running command began.
    #[inline(always)]
    pub fn is_out_of_memory(&self) -> bool {
        self.out_of_memory
    }

    /// Memory used after startup, before any keys were loaded, in bytes.
    pub fn startup_memory(&self) -> u64 {
        self.startup_memory
    }

    /// Takes the memory that is used now, without the empty key tables, as that of the startup.
    pub fn note_startup_memory(&mut self, env: &Env, data: &Data) {
        self.startup_memory = used_memory(env).saturating_sub(data.keys().table_bytes() as u64);
    }

    /// How long memory has been over the limit.
    pub fn over_for(&self) -> Duration {
        self.over_since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Total time that memory was over the limit, in ms (`total_eviction_exceeded_time`).
    pub fn total_exceeded_ms(&self, telemetry: &Telemetry) -> u64 {
        (telemetry.eviction_exceeded_us() + self.over_for().as_micros() as u64) / 1000
    }
}

part!(pub trait HasEviction { fn eviction / eviction_mut -> Eviction });

view! {
    /// Picks the keys to evict.
    pub struct Evictor<'a> {
        env: &'a Env,
        random: &'a mut Random,
        telemetry: &'a mut Telemetry,
        pause: &'a Pause,
        cluster: &'a Cluster,
        data: &'a Data,
        eviction: &'a mut Eviction,
    }
    pub trait HasEvictor { fn evictor(&mut self); }
}

/// What it takes to keep memory below `maxmemory`.
pub trait EvictionHost: HasEnv + HasEviction + HasEvictor + HasScripts + ChangeKeys {
    /// Bytes of this core that eviction does not count (`mem_not_counted_for_evict`). These are the buffers for
    /// replicas and the append-only file, which evicting keys would not free, because each deletion is written to both.
    /// Nor must keys be evicted because others are on their way to a sibling.
    fn not_counted_for_eviction(&self) -> u64;

    /// Whether the core is loading its keys. No file and no replica would learn of an eviction then.
    fn is_loading(&self) -> bool;
}
