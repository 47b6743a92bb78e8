//! Memory use of a core and its process, and the limit `maxmemory`.
//!
//! Each core counts its own memory (`runtime::allocator`). A message to another core takes its bytes along
//! (`sized_message`). Each run of the cron publishes the core's figure, so every core can compute the sum without
//! asking the others.
//!
//! `maxmemory` applies to the whole process. Above it, only cores that use more than an even share must evict keys. So
//! one core may use all memory while the others need little, and every core gets at least its share when all need it.
//! The other cores evict within one run of their crons. A core below its share waits for that, unless the process
//! exceeds the limit by more than 1/[`TOLERANCE_DIVISOR`] of it.

use runtime::allocator;

use crate::core::Core;

/// The excess over `maxmemory` that a core below its share tolerates before it evicts: the limit divided by this.
const TOLERANCE_DIVISOR: i64 = 64;

impl Core {
    /// Memory used by this core, in bytes.
    pub fn used_memory(&self) -> u64 {
        // Memory shared by all cores is counted by core 0.
        let shared = if self.env.index() == 0 { allocator::shared_bytes() } else { 0 };
        (allocator::held_bytes() + shared).max(0) as u64
    }

    /// Publishes this core's memory use to the other cores.
    pub fn publish_memory(&self) {
        self.env.process().publish_memory(self.env.index(), self.limited_memory());
    }

    /// Whether the process uses more than `maxmemory`.
    pub fn is_over_limit(&self) -> bool {
        self.excess_memory() > 0
    }

    /// Whether this core must evict keys.
    pub fn must_evict(&self) -> bool {
        let (limit, excess) = (self.memory_limit(), self.excess_memory());
        let share = limit / self.env.process().cores.len() as i64;
        excess > 0 && (self.limited_memory() >= share || excess > limit / TOLERANCE_DIVISOR)
    }

    /// `maxmemory` in bytes; the maximum of the type if there is no limit.
    fn memory_limit(&self) -> i64 {
        match self.env.config().limits.maxmemory {
            0 => i64::MAX,
            limit => i64::try_from(limit).unwrap_or(i64::MAX),
        }
    }

    /// Bytes by which the process exceeds the limit. The figures of the other cores date from the last runs of
    /// their crons.
    fn excess_memory(&self) -> i64 {
        self.limited_memory() + self.env.process().memory_of_siblings(self.env.index()) - self.memory_limit()
    }

    /// This core's memory without the buffers for replicas and the append-only file. Evicting keys would not free
    /// these: each deletion is written to both. Nor must keys be evicted because others are on their way to a sibling.
    fn limited_memory(&self) -> i64 {
        self.used_memory() as i64 - self.not_counted_for_eviction() as i64
    }

    /// Bytes of this core that eviction does not count (`mem_not_counted_for_evict`).
    pub fn not_counted_for_eviction(&self) -> u64 {
        self.replication.excess_backlog(self.env.config().replication.repl_backlog_size)
            + self.aof.buffered()
            + self.migration.exports.doubled_bytes
    }
}
