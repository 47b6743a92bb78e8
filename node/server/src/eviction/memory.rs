//! Memory use of a core and its process, and the limit `maxmemory`.
//!
//! Each core counts its own memory (`runtime::allocator`). A message to another core takes its bytes along
//! (`sized_message`). A core publishes its figure whenever that has changed by a *step*, and at each run of the cron. So
//! every core knows the sum without asking the others.

use config::Config;
use runtime::allocator;

use crate::core::Core;
use crate::eviction::choice::{must_not_evict, publish_offer};
use crate::eviction::shared::Offer;
use crate::process::env::Env;

/// The steps of all cores add up to at most this part of the limit, and their debts to at most that one.
const STEPS_PART: i64 = 256;
const DEBTS_PART: i64 = 32;

/// The least and the greatest step in bytes. Evicting that much delays a command by about 100 microseconds.
const STEP: (i64, i64) = (512, 16 << 10);

/// Memory used by this core, in bytes.
pub fn used_memory(env: &Env) -> u64 {
    let shared = allocator::shared_bytes() / env.process().core_count() as isize;
    (allocator::held_bytes() + shared).max(0) as u64
}

/// Publishes this core's memory use and its keys to the other cores.
pub fn publish_memory(core: &mut Core) {
    settle(core, 0);
}

/// The same, and clears `paid` bytes of its debt.
pub(super) fn settle(core: &mut Core, paid: i64) {
    // First, or a sibling might evict keys for garbage that it does not know of.
    publish_offer(core);
    core.mesh.measure_buffers();
    let counted = counted_memory(core);
    core.eviction.published = counted;
    core.shared.memory.publish(core.env.index(), used_memory(&core.env), counted, paid);
}

/// The memory of this core that counts toward `maxmemory`.
pub(super) fn counted_memory(core: &Core) -> i64 {
    used_memory(&core.env) as i64 - core.not_counted_for_eviction() as i64
}

/// Publishes this core's memory if it has changed by a step, or has new garbage. Returns the change that is not published.
#[inline]
pub fn publish_change(core: &mut Core) -> i64 {
    let change = counted_memory(core) - core.eviction.published;
    if change.abs() < core.eviction.limit.step && !has_new_garbage(core) {
        return change;
    }
    publish_memory(core);
    0
}

/// Within a cross-core transaction: publishes what it has freed here, before any core publishes what it has taken. A value
/// that moves would otherwise count twice.
pub fn publish_freed(core: &mut Core) {
    let has_freed = || core.eviction.published - counted_memory(core) >= core.eviction.limit.step;
    if core.env.config().limits.maxmemory != 0 && (has_freed() || has_new_garbage(core)) {
        publish_memory(core);
    }
}

#[inline]
fn has_new_garbage(core: &Core) -> bool {
    core.data.has_garbage() && core.shared.memory.offer(core.env.index()).score != Offer::GARBAGE
}

/// By how many bytes the process will exceed the limit when all debts are paid; 0 or less if it will not.
#[inline]
pub(super) fn excess(core: &mut Core) -> i64 {
    let unpublished = publish_change(core);
    (core.shared.memory.balance() + unpublished).saturating_sub(core.eviction.limit.bytes)
}

/// Whether the process enforces `maxmemory` and is more than a quarter over it. Indexes are not built further then. The
/// margin lets a full server rebuild its indexes after a restart.
pub fn is_far_over_limit(core: &mut Core) -> bool {
    excess(core) > core.eviction.limit.bytes / 4 && !must_not_evict(core)
}

/// Whether the cores without garbage exceed the limit by themselves, so that freeing it cannot be enough.
pub(super) fn is_full_without_garbage(core: &Core) -> bool {
    core.shared.memory.counted_without_garbage() > core.eviction.limit.bytes
}

/// Whether less than an eighth of `maxmemory` is free.
pub fn is_near_limit(core: &mut Core) -> bool {
    excess(core) > -(core.eviction.limit.bytes / 8)
}

/// A warning if replication could leave the keys less than half of `maxmemory`. Users of Redis expect one backlog.
pub fn backlog_warning(config: &Config, cores: usize) -> Option<String> {
    let (limit, all) =
        (config.limits.maxmemory, config.replication.repl_backlog_size.saturating_mul(cores as u64));
    (cores > 1 && limit > 0 && all > limit / 2).then(|| {
        format!(
            "With replicas in a cluster, the backlogs of {cores} cores grow to {all} bytes, which count toward \
             maxmemory ({limit}). Lower repl-backlog-size, which applies to each core, or raise maxmemory."
        )
    })
}

/// `maxmemory` and what follows from it, in bytes.
#[derive(Clone, Copy, Default)]
pub(super) struct Limit {
    /// The maximum of the type if there is no limit.
    bytes: i64,
    /// What is published and charged at a time.
    pub(super) step: i64,
    /// A core with this debt is not charged more. Writes wait for it instead.
    pub(super) debt_max: i64,
}

impl Limit {
    pub(super) fn of(env: &Env) -> Limit {
        let bytes =
            i64::try_from(env.config().limits.maxmemory).ok().filter(|bytes| *bytes > 0).unwrap_or(i64::MAX);
        let share = bytes / env.process().core_count() as i64;
        let step = (share / STEPS_PART).clamp(STEP.0, STEP.1);
        Limit {
            bytes,
            step,
            debt_max: base::probe::limit((share / DEBTS_PART) as usize, 1).max(step as usize) as i64,
        }
    }
}

impl Core {
    /// Bytes of this core that eviction does not count (`mem_not_counted_for_evict`). These are the buffers for
    /// replicas and the append-only file, which evicting keys would not free, because each deletion is written to both.
    /// Nor must keys be evicted because others are on their way to a sibling, or for buffers that have a limit of their own.
    pub fn not_counted_for_eviction(&self) -> u64 {
        self.replication.excess_backlog(self.env.config().replication.repl_backlog_size)
            + self.replication.staged_bytes()
            // Like the pages that a forked child keeps.
            + (self.data.snapshots().buffered_bytes() + self.data.keys().flushed_bytes()) as u64
            + self.aof.buffered()
            + self.migration.duplicated_bytes()
            + self.mesh.memory()
            + self.postponed.frame_bytes()
            + self.clients.pushed_bytes()
            + self.eviction.search_bytes()
            + self.shared.cursors.bytes_per_core()
    }
}
