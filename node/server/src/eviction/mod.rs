//! The candidates for eviction, for when memory is over `maxmemory`. [`score`] rates a key by the policy.
//! `eviction::evict` explains the algorithm and picks the key to evict (`next_victim`).

pub mod evict;
pub mod info;
pub mod memory;

use std::time::{Duration, Instant};

use base::Slot;
use commands::{Lfu, idle_seconds, lfu_counter};
use config::MaxmemoryPolicy;
use store::{DbIndex, EntryRef};

/// Maximum number of candidates.
const POOL: usize = 16;

/// The result of an attempt to free memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EvictionResult {
    /// Memory is below the limit, or this node leaves eviction to others.
    BelowLimit,
    /// Memory is still over the limit, but more keys can be evicted.
    MoreToEvict,
    /// Memory is over the limit and there is nothing to evict.
    NothingToEvict,
}

/// A key that may be evicted.
struct Candidate {
    db: DbIndex,
    slot: Slot,
    key: Vec<u8>,
    /// The candidate with the highest score is evicted first.
    score: u64,
}

/// The state of eviction.
#[derive(Default)]
pub struct Eviction {
    /// The best candidates seen so far, in ascending order of their scores.
    pool: Vec<Candidate>,
    /// The policy that the candidates were chosen by.
    policy: Option<MaxmemoryPolicy>,
    /// Since when memory has been over the limit.
    over_since: Option<Instant>,
    /// Memory was over the limit and nothing could be evicted when the running command began.
    pub out_of_memory: bool,
    /// Memory used after startup, before any keys were loaded, in bytes.
    pub startup_memory: u64,
}

impl Eviction {
    /// Forgets the candidates if they were chosen by another policy.
    pub fn choose_by(&mut self, policy: MaxmemoryPolicy) {
        if self.policy.replace(policy) != Some(policy) {
            self.pool.clear();
        }
    }

    /// Adds a candidate, unless the pool is full of better ones.
    pub fn add_candidate(&mut self, db: DbIndex, slot: Slot, key: &[u8], score: u64) {
        if self
            .pool
            .iter()
            .any(|candidate| (candidate.db, candidate.slot) == (db, slot) && candidate.key == key)
        {
            return;
        }
        if self.pool.len() == POOL {
            if self.pool[0].score >= score {
                return;
            }
            self.pool.remove(0);
        }
        let place = self.pool.partition_point(|candidate| candidate.score < score);
        self.pool.insert(place, Candidate { db, slot, key: key.to_vec(), score });
    }

    /// Removes the best candidate and returns its database, slot and key.
    pub fn take_best(&mut self) -> Option<(DbIndex, Slot, Vec<u8>)> {
        self.pool.pop().map(|candidate| (candidate.db, candidate.slot, candidate.key))
    }

    /// Notes that memory is over the limit at `now`.
    pub fn note_over_limit(&mut self, now: Instant) {
        self.over_since.get_or_insert(now);
    }

    /// Notes that memory is below the limit. Returns for how long it was over the limit, if it was.
    pub fn note_below_limit(&mut self) -> Option<Duration> {
        self.over_since.take().map(|since| since.elapsed())
    }

    /// How long memory has been over the limit.
    pub fn over_for(&self) -> Duration {
        self.over_since.map_or(Duration::ZERO, |since| since.elapsed())
    }
}

/// The score of a key: the higher it is, the sooner the key is evicted.
pub fn score(policy: MaxmemoryPolicy, entry: EntryRef<'_>, now_ms: u64, lfu: Option<Lfu>) -> u64 {
    match policy {
        MaxmemoryPolicy::VolatileTtl => u64::MAX - entry.expire_at().unwrap_or(u64::MAX),
        MaxmemoryPolicy::VolatileLfu | MaxmemoryPolicy::AllkeysLfu => {
            255 - lfu.map_or(0, |lfu| u64::from(lfu_counter(entry.clock(), now_ms, lfu)))
        }
        _ => idle_seconds(entry.clock(), now_ms),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pool_keeps_the_best() {
        let mut eviction = Eviction::default();
        for score in (0..100u64).map(|i| i * 37 % 101) {
            eviction.add_candidate(0, Slot::ZERO, score.to_string().as_bytes(), score);
        }
        let scores: Vec<u64> = eviction.pool.iter().map(|candidate| candidate.score).collect();
        let mut best: Vec<u64> = (0..100u64).map(|i| i * 37 % 101).collect();
        best.sort_unstable();
        assert_eq!(scores, best[best.len() - POOL..]);
    }

    #[test]
    fn a_key_stands_in_the_pool_once() {
        let mut eviction = Eviction::default();
        eviction.add_candidate(0, Slot::ZERO, b"a", 1);
        eviction.add_candidate(0, Slot::ZERO, b"a", 1);
        assert_eq!(eviction.pool.len(), 1);
    }
}
