//! The pool of the best candidates for eviction, and how a policy rates a key.

use base::Slot;
use commands::{Lfu, idle_seconds, lfu_counter};
use config::MaxmemoryPolicy;
use store::{DbIndex, EntryRef};

/// Maximum number of candidates.
const POOL: usize = 16;

/// A key that may be evicted.
struct Candidate {
    db: DbIndex,
    slot: Slot,
    key: Vec<u8>,
    /// The candidate with the highest score is evicted first.
    score: u64,
}

/// The best candidates seen so far.
#[derive(Default)]
pub struct Pool {
    /// In ascending order of their scores.
    candidates: Vec<Candidate>,
    /// The policy that they were chosen by.
    policy: Option<MaxmemoryPolicy>,
}

impl Pool {
    /// Forgets the candidates if they were chosen by another policy.
    pub fn choose_by(&mut self, policy: MaxmemoryPolicy) {
        if self.policy.replace(policy) != Some(policy) {
            self.candidates.clear();
        }
    }

    /// Adds a candidate, unless the pool is full of better ones.
    pub fn add(&mut self, db: DbIndex, slot: Slot, key: &[u8], score: u64) {
        if self
            .candidates
            .iter()
            .any(|candidate| (candidate.db, candidate.slot) == (db, slot) && candidate.key == key)
        {
            return;
        }
        if self.candidates.len() == POOL {
            if self.candidates[0].score >= score {
                return;
            }
            self.candidates.remove(0);
        }
        let place = self.candidates.partition_point(|candidate| candidate.score < score);
        self.candidates.insert(place, Candidate { db, slot, key: key.to_vec(), score });
    }

    /// Removes the best candidate and returns its database, slot and key.
    pub fn take_best(&mut self) -> Option<(DbIndex, Slot, Vec<u8>)> {
        self.candidates.pop().map(|candidate| (candidate.db, candidate.slot, candidate.key))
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
        let mut pool = Pool::default();
        for score in (0..100u64).map(|i| i * 37 % 101) {
            pool.add(0, Slot::ZERO, score.to_string().as_bytes(), score);
        }
        let scores: Vec<u64> = pool.candidates.iter().map(|candidate| candidate.score).collect();
        let mut best: Vec<u64> = (0..100u64).map(|i| i * 37 % 101).collect();
        best.sort_unstable();
        assert_eq!(scores, best[best.len() - POOL..]);
    }

    #[test]
    fn a_key_stands_in_the_pool_once() {
        let mut pool = Pool::default();
        pool.add(0, Slot::ZERO, b"a", 1);
        pool.add(0, Slot::ZERO, b"a", 1);
        assert_eq!(pool.candidates.len(), 1);
    }
}
