//! Which core evicts next, and which of its keys.

use base::{Random, Slot};
use config::Config;
use config::MaxmemoryPolicy;
use store::{DbIndex, EntryRef, Keyspace};

use crate::core::Core;
use crate::eviction::pool::score;
use crate::eviction::shared::Offer;
use crate::keyspace::Data;
use crate::process::env::Env;

fn only_expiring(policy: MaxmemoryPolicy) -> bool {
    use MaxmemoryPolicy::{VolatileLfu, VolatileLrm, VolatileLru, VolatileRandom, VolatileTtl};
    matches!(policy, VolatileLru | VolatileLrm | VolatileLfu | VolatileRandom | VolatileTtl)
}

fn policy_of(env: &Env) -> MaxmemoryPolicy {
    env.config().limits.maxmemory_policy
}

/// Whether this core must not evict: a replica leaves that to its master, and during a pause or a suspended script
/// nothing may change.
pub(super) fn must_not_evict(core: &Core) -> bool {
    let config = core.env.config();
    // A synchronous replica may be promoted as one that has every write.
    let replica = (core.cluster.myself().is_replica() || core.data.is_imported())
        && (config.replication.replica_ignore_maxmemory || config.ringmaster.synchronous_replication);
    replica || core.pause.is_on() || core.scripting.is_busy()
}

/// Tells the siblings what this core could evict.
pub fn publish_offer(core: &Core) {
    let is_loading = core.loading.is_loading();
    let count = |of: fn(&Keyspace) -> usize| {
        if is_loading || must_not_evict(core) { 0 } else { core.data.keys().sum(of) as u64 }
    };
    let score = match core.data.has_garbage() {
        true => Offer::GARBAGE,
        false => core.eviction.pool.best_score().unwrap_or(Offer::UNKNOWN),
    };
    let offer = Offer { score, keys: count(Keyspace::len), expiring: count(Keyspace::expires_len) };
    core.shared.memory.set_offer(core.env.index(), offer);
}

/// The number of keys in `offer` that the policy may evict.
fn evictable_keys(env: &Env, offer: Offer) -> u64 {
    match policy_of(env) {
        MaxmemoryPolicy::NoEviction => 0,
        policy if only_expiring(policy) => offer.expiring,
        _ => offer.keys,
    }
}

/// The same, but garbage counts as one.
fn candidates_of(env: &Env, offer: Offer) -> u64 {
    evictable_keys(env, offer).max(u64::from(offer.score == Offer::GARBAGE))
}

/// Whether the policy protects all keys of the process, as last published.
pub(super) fn protects_all_keys(core: &Core) -> bool {
    let mut offers = (0..core.env.process().core_count() as u16).map(|one| core.shared.memory.offer(one));
    may_refuse_writes(core.env.config()) && offers.all(|offer| evictable_keys(&core.env, offer) == 0)
}

/// The number of keys of this core that the policy may evict, as last published.
pub(super) fn own_candidates(core: &Core) -> u64 {
    candidates_of(&core.env, core.shared.memory.offer(core.env.index()))
}

/// The cores that have something to evict, with their scores and their numbers of candidates. A stalled sibling has no
/// score, and so comes last: all writes would wait for it.
fn offers_of(core: &mut Core) -> impl Iterator<Item = (u16, Option<u64>, u64)> {
    let Core { env, shared, mesh, .. } = core;
    let (pulses, now_ms) = (mesh.pulses(), env.steady_ms());
    let is_any_late = pulses.is_any_late(now_ms);
    let offers = (0..env.process().core_count() as u16).map(move |core_index| {
        let offer = shared.memory.offer(core_index);
        let is_stalled = is_any_late && core_index != env.index() && pulses.is_late(core_index, now_ms);
        (core_index, (!is_stalled).then_some(offer.score), candidates_of(env, offer))
    });
    offers.filter(|(_, _, candidates)| *candidates > 0)
}

/// The core with the highest score. Among equal ones, each is picked as often as it has candidates.
pub(super) fn best_core(core: &mut Core) -> Option<u16> {
    let (mut best, mut highest, mut seen) = (None, None, 0);
    let mut random = base::Random::new(core.random.next_u64());
    for (core_index, score, candidates) in offers_of(core) {
        if score > highest {
            (highest, seen) = (score, 0);
        }
        if score == highest {
            seen += candidates;
            best = if random.below(seen) < candidates { Some(core_index) } else { best };
        }
    }
    best
}

/// The highest score of the siblings. Keys below it must stay for now.
pub(super) fn score_of_siblings(core: &mut Core) -> u64 {
    let own = core.env.index();
    let siblings = offers_of(core).filter(|(core_index, _, _)| *core_index != own);
    siblings.filter_map(|(_, score, _)| score).max().unwrap_or(0)
}

/// Samples `rounds` times `maxmemory-samples` keys for the pool, and returns the score of the best candidate.
pub(super) fn find_candidate(core: &mut Core, rounds: u32) -> Option<u64> {
    let (policy, now_ms, lfu) = (policy_of(&core.env), core.env.now_ms(), core.data.settings().lfu);
    let is_random = matches!(policy, MaxmemoryPolicy::AllkeysRandom | MaxmemoryPolicy::VolatileRandom);
    let samples = if is_random { 1 } else { rounds * core.env.config().limits.maxmemory_samples };
    for _ in 0..samples {
        let Some((db, slot, entry)) = sample(&mut core.random, &core.data, policy) else { break };
        core.eviction.pool.add(db, slot, entry.key(), score(policy, entry, now_ms, lfu));
    }
    // A key may have been read, deleted or made persistent since it was sampled.
    let keys = core.data.keys();
    core.eviction.pool.check_best(|db, slot, key| {
        let entry =
            keys.get_in(db, slot, key).filter(|_| keys.of(db).is_some_and(|keys| !keys.is_hidden(slot)))?;
        (!only_expiring(policy) || entry.expire_at().is_some()).then(|| score(policy, entry, now_ms, lfu))
    })
}

fn sample<'a>(
    random: &'a mut Random,
    data: &'a Data,
    policy: MaxmemoryPolicy,
) -> Option<(DbIndex, Slot, EntryRef<'a>)> {
    // Each database is picked as often as it has candidates.
    let candidates = if only_expiring(policy) { Keyspace::expires_len } else { Keyspace::len };
    let (rank, mut seen) = (random.below(data.keys().sum(candidates).max(1) as u64), 0);
    let (db, keys) = data.keys().each().find(|(_, keys)| {
        seen += candidates(keys) as u64;
        seen > rank
    })?;
    let mut bits = || random.next_u64();
    let picked =
        if only_expiring(policy) { keys.random_expiring_key(&mut bits) } else { keys.random_key(&mut bits) };
    picked.map(|(slot, entry)| (db, slot, entry))
}

/// Whether writes may be refused for lack of memory although there are keys.
pub fn may_refuse_writes(config: &Config) -> bool {
    let policy = config.limits.maxmemory_policy;
    config.limits.maxmemory != 0 && (policy == MaxmemoryPolicy::NoEviction || only_expiring(policy))
}
