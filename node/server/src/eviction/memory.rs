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

use crate::eviction::EvictionHost;
use crate::process::env::Env;

/// The excess over `maxmemory` that a core below its share tolerates before it evicts: the limit divided by this.
const TOLERANCE_DIVISOR: i64 = 64;

/// Memory used by this core, in bytes.
pub fn used_memory(env: &Env) -> u64 {
    // Each core counts a part of the shared memory. If one had all, it would evict all its keys for a large backlog.
    let shared = allocator::shared_bytes() / env.process().core_count() as isize;
    (allocator::held_bytes() + shared).max(0) as u64
}

/// Publishes this core's memory use to the other cores.
pub fn publish_memory(host: &impl EvictionHost) {
    host.env().process().publish_memory(host.env().index(), counted_memory(host));
}

/// The memory of this core that counts toward `maxmemory`.
fn counted_memory(host: &impl EvictionHost) -> i64 {
    used_memory(host.env()) as i64 - host.not_counted_for_eviction() as i64
}

/// The memory of the process in relation to `maxmemory`, in bytes.
pub(super) struct Usage {
    own: i64,
    /// The figures of the other cores date from the last runs of their crons.
    siblings: i64,
    /// The maximum of the type if there is no limit.
    limit: i64,
    cores: i64,
}

impl Usage {
    pub(super) fn now(host: &impl EvictionHost) -> Usage {
        let env = host.env();
        Usage {
            own: counted_memory(host),
            siblings: env.process().memory_of_siblings(env.index()),
            limit: match env.config().limits.maxmemory {
                0 => i64::MAX,
                limit => i64::try_from(limit).unwrap_or(i64::MAX),
            },
            cores: env.process().core_count() as i64,
        }
    }

    /// Whether the process uses more than `maxmemory`.
    pub(super) fn is_over_limit(&self) -> bool {
        self.excess() > 0
    }

    /// Whether this core must evict keys.
    pub(super) fn must_evict(&self) -> bool {
        self.is_over_limit()
            && (self.own >= self.limit / self.cores || self.excess() > self.limit / TOLERANCE_DIVISOR)
    }

    fn excess(&self) -> i64 {
        self.own + self.siblings - self.limit
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn usage(own: i64, siblings: i64) -> Usage {
        Usage { own, siblings, limit: 6400, cores: 4 }
    }

    #[test]
    fn one_core_may_use_all_memory() {
        assert!(!usage(6300, 100).must_evict());
        assert!(usage(6301, 100).must_evict());
    }

    #[test]
    fn a_core_below_its_share_evicts_only_beyond_the_tolerance() {
        assert!(usage(1599, 4901).is_over_limit() && !usage(1599, 4901).must_evict());
        assert!(usage(1599, 4902).must_evict());
        assert!(usage(1600, 4801).must_evict());
    }
}
