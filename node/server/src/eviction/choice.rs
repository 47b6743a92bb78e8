//! Which core evicts next, and which of its keys.

use base::Slot;
use config::Config;
use config::MaxmemoryPolicy;
use store::{DbIndex, EntryRef, Keyspace};

use crate::eviction::Evictor;
use crate::eviction::pool::score;
use crate::eviction::shared::Offer;

fn only_expiring(policy: MaxmemoryPolicy) -> bool {
    use MaxmemoryPolicy::{VolatileLfu, VolatileLrm, VolatileLru, VolatileRandom, VolatileTtl};
    matches!(policy, VolatileLru | VolatileLrm | VolatileLfu | VolatileRandom | VolatileTtl)
}

impl<'a> Evictor<'a> {
    fn policy(&self) -> MaxmemoryPolicy {
        self.env.config().limits.maxmemory_policy
    }

    /// Whether this core must not evict: a replica leaves that to its master, and during a pause or a suspended script
    /// nothing may change.
    pub(super) fn must_not_evict(&self) -> bool {
        let replica = (self.cluster.myself().is_replica() || self.data.is_imported())
            && self.env.config().replication.replica_ignore_maxmemory;
        replica || self.pause.until_ms(self.env.now_ms()).is_some() || self.scripting.is_busy()
    }

    pub(super) fn publish_offer(&mut self, is_loading: bool) {
        let count = |of: fn(&Keyspace) -> usize| {
            if is_loading || self.must_not_evict() { 0 } else { self.data.keys().sum(of) as u64 }
        };
        let score = match self.data.garbage().is_empty() {
            true => self.eviction.pool.best_score().unwrap_or(Offer::UNKNOWN),
            false => Offer::GARBAGE,
        };
        let offer = Offer { score, keys: count(Keyspace::len), expiring: count(Keyspace::expires_len) };
        self.env.process().memory().set_offer(self.env.index(), offer);
    }

    /// The number of keys in `offer` that the policy may evict.
    fn candidates(&self, offer: Offer) -> u64 {
        let keys = if only_expiring(self.policy()) { offer.expiring } else { offer.keys };
        keys.max(u64::from(offer.score == Offer::GARBAGE))
    }

    /// The number of keys of this core that the policy may evict, as last published.
    pub(super) fn own_candidates(&self) -> u64 {
        self.candidates(self.env.process().memory().offer(self.env.index()))
    }

    /// The cores that have something to evict, with their scores and their numbers of candidates.
    fn offers(&self) -> impl Iterator<Item = (u16, u64, u64)> {
        let offers = (0..self.env.process().core_count() as u16).map(|core| {
            let offer = self.env.process().memory().offer(core);
            (core, offer.score, self.candidates(offer))
        });
        offers.filter(|(_, _, candidates)| *candidates > 0)
    }

    /// The core with the highest score. Among equal ones, each is picked as often as it has candidates.
    pub(super) fn best_core(&mut self) -> Option<u16> {
        let (mut best, mut highest, mut seen) = (None, 0, 0);
        let mut random = base::Random::new(self.random.next_u64());
        for (core, score, candidates) in self.offers() {
            if score > highest {
                (highest, seen) = (score, 0);
            }
            if score == highest {
                seen += candidates;
                best = if random.below(seen) < candidates { Some(core) } else { best };
            }
        }
        best
    }

    /// The highest score of the siblings. Keys below it must stay for now.
    pub(super) fn score_of_siblings(&self) -> u64 {
        let siblings = self.offers().filter(|(core, _, _)| *core != self.env.index());
        siblings.map(|(_, score, _)| score).max().unwrap_or(0)
    }

    /// Samples `rounds` times `maxmemory-samples` keys for the pool, and returns the score of the best candidate.
    pub(super) fn find_candidate(&mut self, rounds: u32) -> Option<u64> {
        let (policy, now_ms, lfu) = (self.policy(), self.env.now_ms(), self.data.settings().lfu);
        let is_random = matches!(policy, MaxmemoryPolicy::AllkeysRandom | MaxmemoryPolicy::VolatileRandom);
        let samples = if is_random { 1 } else { rounds * self.env.config().limits.maxmemory_samples };
        for _ in 0..samples {
            let Some((db, slot, entry)) = self.sample(policy) else { break };
            self.eviction.pool.add(db, slot, entry.key(), score(policy, entry, now_ms, lfu));
        }
        // A key may have been read, deleted or made persistent since it was sampled.
        let keys = self.data.keys();
        self.eviction.pool.check_best(|db, slot, key| {
            let entry = keys
                .get_in(db, slot, key)
                .filter(|_| keys.of(db).is_some_and(|keys| !keys.is_hidden(slot)))?;
            (!only_expiring(policy) || entry.expire_at().is_some()).then(|| score(policy, entry, now_ms, lfu))
        })
    }

    fn sample(&mut self, policy: MaxmemoryPolicy) -> Option<(DbIndex, Slot, EntryRef<'a>)> {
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

/// Whether writes may be refused for lack of memory although there are keys.
pub fn may_refuse_writes(config: &Config) -> bool {
    let policy = config.limits.maxmemory_policy;
    config.limits.maxmemory != 0 && (policy == MaxmemoryPolicy::NoEviction || only_expiring(policy))
}
