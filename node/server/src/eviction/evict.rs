//! Eviction: deletes keys while memory is over `maxmemory`.
//!
//! To find the best key for a policy, all keys would have to be kept in order of use, which costs memory and time on
//! every access. So this uses Redis's approximation: it samples a few random keys each time, and keeps the best
//! candidates in a small pool. `next_victim` picks the key, `eviction::score` rates the samples. After a few
//! samples the evicted keys are nearly those that a full order would give. Source: "Key eviction",
//! redis.io/docs/latest/develop/reference/eviction/.
//!
//! Eviction runs before every command while memory is over the limit, for a time limited by
//! `maxmemory-eviction-tenacity`. The cron continues it in time slices.

use std::time::{Duration, Instant};

use base::Slot;
use config::MaxmemoryPolicy;
use store::{DbIndex, EntryRef, Keyspace};

use crate::core::Core;
use crate::eviction::{EvictionResult, score};
use crate::scheduler::SLICE;
use runtime::executor;
use std::cell::RefCell;
use std::rc::Rc;

/// Keys to evict between two looks at the clock.
const BATCH: usize = 16;

/// Removed keys, or parts of large collections, to free at a time before the next key is evicted
/// (`LazyFreeQueue::free_some`).
const FREE_STEP: usize = 8;

fn only_expiring(policy: MaxmemoryPolicy) -> bool {
    use MaxmemoryPolicy::{VolatileLfu, VolatileLrm, VolatileLru, VolatileRandom, VolatileTtl};
    matches!(policy, VolatileLru | VolatileLrm | VolatileLfu | VolatileRandom | VolatileTtl)
}

impl Core {
    /// Evicts keys while memory is over the limit, and records whether commands that need memory may run.
    #[inline]
    pub fn make_room(&mut self) {
        // Keys must not change while a script is suspended.
        if self.scripting.is_busy() {
            return;
        }
        if self.env.config().limits.maxmemory == 0 {
            self.eviction.out_of_memory = false;
            return;
        }
        self.eviction.out_of_memory = self.evict(self.eviction_time()) == EvictionResult::NothingToEvict;
    }

    /// How long a client's command may be delayed by eviction.
    fn eviction_time(&self) -> Duration {
        match self.env.config().limits.maxmemory_eviction_tenacity {
            tenacity @ 0..=10 => Duration::from_micros(50 * u64::from(tenacity)),
            // 15% more per step; about two minutes at 99.
            tenacity @ 11..100 => Duration::from_micros((500.0 * 1.15f64.powi(tenacity as i32 - 10)) as u64),
            _ => Duration::MAX,
        }
    }

    /// Evicts keys until memory is below the limit or `limit` has passed.
    pub fn evict(&mut self, limit: Duration) -> EvictionResult {
        let policy = self.env.config().limits.maxmemory_policy;
        if !self.is_over_limit() {
            self.note_below_limit();
            return EvictionResult::BelowLimit;
        }
        if self.must_not_evict() {
            return EvictionResult::BelowLimit;
        }
        self.telemetry.command_timer.stop();
        let start = Instant::now();
        self.eviction.note_over_limit(start);
        if policy == MaxmemoryPolicy::NoEviction {
            return EvictionResult::NothingToEvict;
        }
        let room = self.evict_until(policy, start, limit);
        let waited = start.elapsed();
        let threshold = self.env.config().insight.latency_monitor_threshold;
        if threshold > 0 {
            self.telemetry.latency.observe("eviction-cycle", waited, threshold, self.env.now_ms());
        }
        if room == EvictionResult::BelowLimit {
            self.note_below_limit();
        }
        room
    }

    fn evict_until(&mut self, policy: MaxmemoryPolicy, start: Instant, limit: Duration) -> EvictionResult {
        let mut evicted = 0;
        while self.must_evict() {
            if !self.data.garbage.is_empty() {
                self.data.garbage.free_some(FREE_STEP);
            } else {
                let Some((db, slot, key)) = self.next_victim(policy) else {
                    return EvictionResult::NothingToEvict;
                };
                crate::keyspace::in_database(self, db, |core| crate::keyspace::evict_key(core, slot, &key));
                evicted += 1;
            }
            if evicted % BATCH == 0 && start.elapsed() >= limit {
                return EvictionResult::MoreToEvict;
            }
        }
        EvictionResult::BelowLimit
    }

    /// Whether this core must not evict: a replica leaves that to its master, and during a pause nothing may change.
    fn must_not_evict(&self) -> bool {
        let replica = (self.cluster.myself().is_replica() || self.data.is_imported)
            && self.env.config().replication.replica_ignore_maxmemory;
        replica || self.pause.until_ms(self.env.now_ms()).is_some()
    }

    /// Total time that memory was over the limit, in ms (`total_eviction_exceeded_time`).
    pub fn total_eviction_ms(&self) -> u64 {
        (self.telemetry.stats.eviction_exceeded_us + self.eviction.over_for().as_micros() as u64) / 1000
    }

    fn note_below_limit(&mut self) {
        if let Some(exceeded) = self.eviction.note_below_limit() {
            self.telemetry.stats.eviction_exceeded_us += exceeded.as_micros() as u64;
        }
    }

    /// The key to evict next.
    fn next_victim(&mut self, policy: MaxmemoryPolicy) -> Option<(DbIndex, Slot, Vec<u8>)> {
        self.eviction.choose_by(policy);
        if matches!(policy, MaxmemoryPolicy::AllkeysRandom | MaxmemoryPolicy::VolatileRandom) {
            return self.sample(policy).map(|(db, slot, entry)| (db, slot, entry.key().to_vec()));
        }
        loop {
            self.fill_pool(policy)?;
            while let Some((db, slot, key)) = self.eviction.take_best() {
                let entry = self.data.keys.get_in(db, slot, &key);
                // The key may have been deleted or lost its expiry time since it was sampled.
                if entry.is_some_and(|e| !only_expiring(policy) || e.expire_at().is_some()) {
                    return Some((db, slot, key));
                }
            }
        }
    }

    /// Samples some keys for the pool; `None` if there are none.
    fn fill_pool(&mut self, policy: MaxmemoryPolicy) -> Option<()> {
        let (now_ms, lfu) = (self.env.now_ms(), self.data.settings.lfu);
        for _ in 0..self.env.config().limits.maxmemory_samples {
            let (db, slot, entry) = self.sample(policy)?;
            let score = score(policy, entry, now_ms, lfu);
            let key = entry.key().to_vec();
            self.eviction.add_candidate(db, slot, &key, score);
        }
        Some(())
    }

    fn sample(&mut self, policy: MaxmemoryPolicy) -> Option<(DbIndex, Slot, EntryRef<'_>)> {
        // Each database is picked as often as it has candidates.
        let candidates = if only_expiring(policy) { Keyspace::expires_len } else { Keyspace::len };
        let (rank, mut seen) = (self.random.below(self.data.keys.sum(candidates).max(1) as u64), 0);
        let (db, keys) = self.data.keys.each().find(|(_, keys)| {
            seen += candidates(keys) as u64;
            seen > rank
        })?;
        let mut bits = || self.random.next_u64();
        let picked = if only_expiring(policy) {
            keys.random_expiring_key(&mut bits)
        } else {
            keys.random_key(&mut bits)
        };
        picked.map(|(slot, entry)| (db, slot, entry))
    }
}

/// Evicts keys in slices until memory is below the limit.
pub async fn evict(core: &Rc<RefCell<Core>>) {
    // The keyspace must not change while a script is suspended.
    while !core.borrow().scripting.is_busy() && core.borrow_mut().evict(SLICE) == EvictionResult::MoreToEvict
    {
        executor::yield_now().await;
    }
}
