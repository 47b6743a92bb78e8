//! Evicts keys before a command and in the cron, and picks which.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::{Duration, Instant};

use base::Slot;
use base::probe::{self, Mark};
use config::MaxmemoryPolicy;
use runtime::executor;
use store::{DbIndex, EntryRef, Keyspace};

use crate::eviction::memory::Usage;
use crate::eviction::pool::score;
use crate::eviction::{EvictionHost, Evictor};
use crate::keyspace::{evict_key, in_database};
use crate::scheduler::SLICE;

/// Keys to evict between two looks at the clock.
const BATCH: usize = 16;

/// Removed keys, or parts of large collections, to free at a time before the next key is evicted
/// (`LazyFreeQueue::free_some`).
const FREE_STEP: usize = 8;

/// The result of an attempt to free memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum EvictionResult {
    /// Memory is below the limit, or this node leaves eviction to others.
    BelowLimit,
    /// Memory is still over the limit, but more keys can be evicted.
    MoreToEvict,
    /// Memory is over the limit and there is nothing to evict.
    NothingToEvict,
}

/// Evicts keys while memory is over the limit, and records whether commands that need memory may run.
#[inline]
pub fn make_room(host: &mut impl EvictionHost) {
    // Keys must not change while a script is suspended.
    if host.scripting().is_busy() {
        return;
    }
    let limits = &host.env().config().limits;
    if limits.maxmemory == 0 {
        host.eviction_mut().out_of_memory = false;
        return;
    }
    let limit = time_limit(limits.maxmemory_eviction_tenacity);
    host.eviction_mut().out_of_memory = evict_for(host, limit) == EvictionResult::NothingToEvict;
}

/// Evicts keys in slices until memory is below the limit.
pub async fn evict(host: &Rc<RefCell<impl EvictionHost>>) {
    // Keys must not change while a script is suspended.
    while !host.borrow().scripting().is_busy()
        && evict_for(&mut *host.borrow_mut(), SLICE) == EvictionResult::MoreToEvict
    {
        executor::yield_now().await;
    }
}

/// How long a client's command may be delayed by eviction.
fn time_limit(tenacity: u32) -> Duration {
    match tenacity {
        0..=10 => Duration::from_micros(50 * u64::from(tenacity)),
        // 15% more per step; about two minutes at 99.
        11..100 => Duration::from_micros((500.0 * 1.15f64.powi(tenacity as i32 - 10)) as u64),
        _ => Duration::MAX,
    }
}

/// Evicts keys until memory is below the limit or `limit` has passed.
fn evict_for(host: &mut impl EvictionHost, limit: Duration) -> EvictionResult {
    if !Usage::now(host).is_over_limit() {
        host.evictor().note_below_limit();
        return EvictionResult::BelowLimit;
    }
    let is_loading = host.is_loading();
    let evictor = host.evictor();
    if is_loading || evictor.must_not_evict() {
        probe::mark(Mark::EvictionIsForbidden);
        return EvictionResult::BelowLimit;
    }
    evictor.telemetry.timer().stop();
    let start = Instant::now();
    evictor.eviction.over_since.get_or_insert(start);
    let policy = evictor.env.config().limits.maxmemory_policy;
    if policy == MaxmemoryPolicy::NoEviction {
        return EvictionResult::NothingToEvict;
    }
    let result = evict_until(host, policy, start, limit);
    let mut evictor = host.evictor();
    evictor.telemetry.note_latency(evictor.env, "eviction-cycle", start.elapsed());
    if result == EvictionResult::BelowLimit {
        evictor.note_below_limit();
    }
    result
}

fn evict_until(
    host: &mut impl EvictionHost,
    policy: MaxmemoryPolicy,
    start: Instant,
    limit: Duration,
) -> EvictionResult {
    let mut evicted = 0;
    while Usage::now(host).must_evict() {
        if !host.data().garbage().is_empty() {
            probe::mark(Mark::EvictionFreesGarbage);
            host.data_mut().garbage_mut().free_some(FREE_STEP);
        } else {
            let Some((db, slot, key)) = host.evictor().next_victim(policy) else {
                return EvictionResult::NothingToEvict;
            };
            in_database(host, db, |host| evict_key(host, slot, &key));
            probe::mark(Mark::KeyIsEvicted);
            evicted += 1;
        }
        if evicted % BATCH == 0 && start.elapsed() >= limit {
            return EvictionResult::MoreToEvict;
        }
    }
    EvictionResult::BelowLimit
}

fn only_expiring(policy: MaxmemoryPolicy) -> bool {
    use MaxmemoryPolicy::{VolatileLfu, VolatileLrm, VolatileLru, VolatileRandom, VolatileTtl};
    matches!(policy, VolatileLru | VolatileLrm | VolatileLfu | VolatileRandom | VolatileTtl)
}

impl Evictor<'_> {
    /// Whether this core must not evict: a replica leaves that to its master, and during a pause nothing may change.
    fn must_not_evict(&self) -> bool {
        let replica = (self.cluster.myself().is_replica() || self.data.is_imported())
            && self.env.config().replication.replica_ignore_maxmemory;
        replica || self.pause.until_ms(self.env.now_ms()).is_some()
    }

    fn note_below_limit(&mut self) {
        if let Some(since) = self.eviction.over_since.take() {
            self.telemetry.count_eviction_exceeded(since.elapsed());
        }
    }

    /// The key to evict next.
    fn next_victim(&mut self, policy: MaxmemoryPolicy) -> Option<(DbIndex, Slot, Vec<u8>)> {
        self.eviction.pool.choose_by(policy);
        if matches!(policy, MaxmemoryPolicy::AllkeysRandom | MaxmemoryPolicy::VolatileRandom) {
            return self.sample(policy).map(|(db, slot, entry)| (db, slot, entry.key().to_vec()));
        }
        loop {
            self.fill_pool(policy)?;
            while let Some((db, slot, key)) = self.eviction.pool.take_best() {
                let entry = self.data.keys().get_in(db, slot, &key);
                // The key may have been deleted or lost its expiry time since it was sampled.
                if entry.is_some_and(|e| !only_expiring(policy) || e.expire_at().is_some()) {
                    return Some((db, slot, key));
                }
            }
        }
    }

    /// Samples some keys for the pool; `None` if there are none.
    fn fill_pool(&mut self, policy: MaxmemoryPolicy) -> Option<()> {
        let (now_ms, lfu) = (self.env.now_ms(), self.data.settings().lfu);
        for _ in 0..self.env.config().limits.maxmemory_samples {
            let (db, slot, entry) = self.sample(policy)?;
            let score = score(policy, entry, now_ms, lfu);
            let key = entry.key().to_vec();
            self.eviction.pool.add(db, slot, &key, score);
        }
        Some(())
    }

    fn sample(&mut self, policy: MaxmemoryPolicy) -> Option<(DbIndex, Slot, EntryRef<'_>)> {
        // Each database is picked as often as it has candidates.
        let candidates = if only_expiring(policy) { Keyspace::expires_len } else { Keyspace::len };
        let (rank, mut seen) = (self.random.below(self.data.keys().sum(candidates).max(1) as u64), 0);
        let (db, keys) = self.data.keys().each().find(|(_, keys)| {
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
