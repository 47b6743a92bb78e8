//! Eviction: deletes keys while memory is over `maxmemory`.
//!
//! To find the best key for a policy, all keys would have to be kept in order of use, which costs memory and time on
//! every access. So this uses Redis's approximation: it samples a few random keys each time, and keeps the best
//! candidates in a small pool. After a few
//! samples the evicted keys are nearly those that a full order would give. Source: "Key eviction",
//! redis.io/docs/latest/develop/reference/eviction/.
//!
//! The limit is for the whole process, and so is the order: the core with the best candidate evicts, whichever has taken
//! the memory. Eviction runs before every command while memory is over the limit, for a time limited by
//! `maxmemory-eviction-tenacity`. The event loop continues it in time slices.
//!
//! - `memory`: the memory of a core and its process.
//! - `shared`: what the cores publish, and how one has another evict.
//! - `evict`: when eviction runs.
//! - `choice`: which core evicts, and which key.
//! - `pool`: the best candidates so far.

mod choice;
mod evict;
pub mod info;
mod memory;
mod pool;
pub mod shared;
#[cfg(test)]
mod tests;

use std::time::{Duration, Instant};

pub use choice::may_refuse_writes;
pub use choice::publish_offer;
use config::MaxmemoryPolicy;
pub use evict::{check_memory, continue_eviction, end_wait, make_room};
use memory::Limit;
pub use memory::{
    backlog_warning, is_far_over_limit, is_near_limit, publish_change, publish_freed, publish_memory,
    used_memory,
};
use pool::Pool;

use crate::keyspace::Data;
use crate::process::env::Env;
use crate::telemetry::Telemetry;

/// The state of eviction.
#[derive(Default)]
pub struct Eviction {
    limit: Limit,
    pool: Pool,
    /// The policy that the candidates of the pool were chosen by.
    policy: Option<MaxmemoryPolicy>,
    /// The memory that counts toward the limit, as last published.
    published: i64,
    /// The number of charges in the process at the last run of the cron.
    charges_seen: u64,
    /// The event loop must continue eviction.
    is_due: bool,
    /// The siblings whose writes wait for that.
    waiting: Vec<u16>,
    /// Since when memory has been over the limit.
    over_since: Option<Instant>,
    /// Memory was over the limit and nothing could be evicted when the running command began.
    out_of_memory: bool,
    /// Memory used after startup, in bytes.
    startup_memory: u64,
    /// See [`Eviction::search_bytes`].
    search_bytes: u64,
}

impl Eviction {
    /// Takes over a new configuration.
    pub fn apply_config(&mut self, env: &Env) {
        let limits = &env.config().limits;
        if self.policy.replace(limits.maxmemory_policy) != Some(limits.maxmemory_policy) {
            self.pool = Pool::default();
        }
        self.limit = Limit::of(env);
        self.is_due |= limits.maxmemory != 0;
    }

    /// Whether the event loop must call [`continue_eviction`].
    #[inline]
    pub fn is_due(&self) -> bool {
        self.is_due
    }

    /// The sibling `core` has charged this core. If it `waits`, it gets an answer after the next time slice.
    pub fn note_charge(&mut self, core: u16, waits: bool) {
        self.is_due = true;
        self.waiting.extend(waits.then_some(core));
    }

    /// Whether memory was over the limit and nothing could be evicted when the running command began.
    #[inline(always)]
    pub fn is_out_of_memory(&self) -> bool {
        self.out_of_memory
    }

    /// The bytes that paused searches hold. They do not count: a read must not evict the keys that it is reading.
    pub fn search_bytes(&self) -> u64 {
        self.search_bytes
    }

    /// A paused search now holds `new` bytes instead of `old`.
    pub fn note_search_bytes(&mut self, old: u64, new: u64) {
        self.search_bytes = self.search_bytes + new - old;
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
