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
}

impl Pool {
    /// Adds a candidate, unless the pool is full of better ones.
    pub fn add(&mut self, db: DbIndex, slot: Slot, key: &[u8], score: u64) {
        let is_full = self.candidates.len() == POOL;
        let is_known =
            |candidate: &Candidate| (candidate.db, candidate.slot) == (db, slot) && candidate.key == key;
        if is_full && self.candidates[0].score >= score || self.candidates.iter().any(is_known) {
            return;
        }
        if is_full {
            self.candidates.remove(0);
        }
        self.insert(Candidate { db, slot, key: key.to_vec(), score });
    }

    fn insert(&mut self, new: Candidate) {
        let place = self.candidates.partition_point(|candidate| candidate.score < new.score);
        self.candidates.insert(place, new);
    }

    /// The score that the best candidate had when it was last looked at.
    pub fn best_score(&self) -> Option<u64> {
        self.candidates.last().map(|candidate| candidate.score)
    }

    /// Corrects the pool until its best candidate is as good as it says, and returns that score. `score_now` returns
    /// `None` for a key that cannot be evicted any more.
    pub fn check_best(&mut self, score_now: impl Fn(DbIndex, Slot, &[u8]) -> Option<u64>) -> Option<u64> {
        loop {
            let best = self.candidates.last_mut()?;
            match score_now(best.db, best.slot, &best.key) {
                Some(score) if score >= best.score => {
                    best.score = score;
                    return Some(score);
                }
                score => {
                    let best = self.candidates.pop()?;
                    if let Some(score) = score {
                        self.insert(Candidate { score, ..best });
                    }
                }
            }
        }
    }

    /// Removes the best candidate and returns its database, slot and key.
    pub fn take_best(&mut self) -> Option<(DbIndex, Slot, Vec<u8>)> {
        self.candidates.pop().map(|candidate| (candidate.db, candidate.slot, candidate.key))
    }
}

/// The score of a key: the higher it is, the sooner the key is evicted. It stays the same as time passes, so that scores
/// from different moments and cores can be compared.
pub fn score(policy: MaxmemoryPolicy, entry: EntryRef<'_>, now_ms: u64, lfu: Option<Lfu>) -> u64 {
    let sooner_first = |time: u64| (i64::MAX as u64).saturating_sub(time);
    match policy {
        MaxmemoryPolicy::AllkeysRandom | MaxmemoryPolicy::VolatileRandom => 0,
        MaxmemoryPolicy::VolatileTtl => sooner_first(entry.expire_at().unwrap_or(u64::MAX)),
        MaxmemoryPolicy::VolatileLfu | MaxmemoryPolicy::AllkeysLfu => {
            255 - lfu.map_or(0, |lfu| u64::from(lfu_counter(entry.clock(), now_ms, lfu)))
        }
        _ => sooner_first((now_ms / 1000).saturating_sub(idle_seconds(entry.clock(), now_ms))),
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
    fn a_candidate_that_was_used_or_deleted_gives_way() {
        let mut pool = Pool::default();
        [(b"a", 3), (b"b", 2), (b"c", 1)]
            .iter()
            .for_each(|(key, score)| pool.add(0, Slot::ZERO, *key, *score));
        assert_eq!(pool.check_best(|_, _, key| (key != b"b").then_some(u64::from(key == b"c"))), Some(1));
        assert_eq!(pool.take_best().unwrap().2, b"c");
    }

    #[test]
    fn a_key_stands_in_the_pool_once() {
        let mut pool = Pool::default();
        pool.add(0, Slot::ZERO, b"a", 1);
        pool.add(0, Slot::ZERO, b"a", 1);
        assert_eq!(pool.candidates.len(), 1);
    }
}
