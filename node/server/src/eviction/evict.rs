//! Evicts keys before a command and in the background.

use std::mem;
use std::time::{Duration, Instant};

use base::probe::{self, Mark};
use config::MaxmemoryPolicy;

use crate::client::pause::Throttle;
use crate::core::Core;
use crate::core::message::Message;
use crate::eviction::Eviction;
use crate::eviction::choice::{
    best_core, find_candidate, must_not_evict, own_candidates, protects_all_keys, publish_offer,
    score_of_siblings,
};
use crate::eviction::memory::{
    counted_memory, excess, is_far_over_limit, is_full_without_garbage, publish_memory, settle,
};
use crate::scheduler::SLICE;
use crate::telemetry::Telemetry;
use crate::writes::{evict_key, in_database};

/// Keys to evict, or charges to make, between two looks at the clock.
const BATCH: u64 = 16;

/// Removed keys, or parts of large collections, to free at a time before the next key is evicted
/// (`LazyFreeQueue::free_some`).
const FREE_STEP: usize = 8;

/// A core evicts at most this part of its keys for one debt. All scores are equal under a random policy, and a core with
/// few keys could otherwise lose them all at once.
const KEYS_PART: u64 = 64;

/// How many times `maxmemory-samples` keys the cron looks at while the process evicts. A core without writes would
/// otherwise never find its unused keys.
const CRON_SAMPLES: u32 = 32;

/// The result of an attempt to free memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum EvictionResult {
    /// Memory is below the limit, or this node leaves eviction to others.
    BelowLimit,
    /// Memory is still over the limit, but more keys can be evicted.
    MoreToEvict,
    /// This sibling must evict, and has not kept up.
    WaitingFor(u16),
    /// Memory is over the limit and there is nothing to evict.
    NothingToEvict,
}

/// Evicts keys while memory is over the limit, and records whether commands that need memory may run.
#[inline]
pub fn make_room(core: &mut Core) {
    // Keys must not change while a script is suspended.
    if core.scripting.is_busy() {
        return;
    }
    let limits = &core.env.config().limits;
    if limits.maxmemory == 0 {
        core.eviction.out_of_memory = false;
        return;
    }
    let tenacity = limits.maxmemory_eviction_tenacity;
    core.eviction.out_of_memory = if excess(core) > 0 {
        match evict_for(core, time_limit(tenacity)) {
            // The garbage may be much less than the excess.
            EvictionResult::MoreToEvict => is_far_over_limit(core) && protects_all_keys(core),
            // A command that has passed a gate does not wait for the sibling.
            EvictionResult::WaitingFor(_) => is_full_without_garbage(core) && protects_all_keys(core),
            result => result == EvictionResult::NothingToEvict,
        }
    } else {
        core.eviction.note_below_limit(&mut core.telemetry);
        false
    };
}

/// Called by the cron: publishes this core's memory, and has the event loop evict if that is necessary.
pub fn check_memory(core: &mut Core) {
    let (shared, has_siblings) = (&core.shared.memory, core.env.process().core_count() > 1);
    if mem::replace(&mut core.eviction.charges_seen, shared.charges()) != shared.charges() && has_siblings {
        find_candidate(core, CRON_SAMPLES);
    }
    publish_memory(core);
    // The sibling that writes wait for may be the stalled one. Another core can then evict in its place.
    if core.pause.is_throttled() && core.mesh.pulses().is_any_late(core.env.steady_ms()) {
        probe::mark(Mark::EvictionPassesStalledCore);
        end_wait(core);
    }
    if excess(core) > 0 {
        core.eviction.is_due = true;
    } else {
        // A suspended script keeps the verdict with which it has begun.
        core.eviction.out_of_memory &= core.scripting.is_busy();
        core.eviction.note_below_limit(&mut core.telemetry);
    }
}

/// Evicts for one time slice. The event loop calls this while [`Eviction::is_due`](super::Eviction::is_due).
pub fn continue_eviction(core: &mut Core) {
    core.eviction.is_due = false;
    publish_memory(core);
    evict_for(core, SLICE);
    let Core { mesh, eviction, .. } = core;
    mem::take(&mut eviction.waiting).into_iter().for_each(|core| mesh.send(core, || Message::Evicted));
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

/// Evicts keys, or has siblings do so, until memory is below the limit or `limit` has passed.
fn evict_for(core: &mut Core, limit: Duration) -> EvictionResult {
    let is_loading = core.loading.is_loading();
    let is_forbidden = is_loading || must_not_evict(core);
    core.telemetry.timer().stop();
    let start = Instant::now();
    let result = evict_until(core, is_forbidden, || start.elapsed() >= limit);
    core.telemetry.note_latency(&core.env, "eviction-cycle", start.elapsed());
    match result {
        EvictionResult::MoreToEvict => core.eviction.is_due = true,
        _ if is_forbidden => {
            probe::mark(Mark::EvictionIsForbidden);
            core.eviction.note_below_limit(&mut core.telemetry);
            return EvictionResult::BelowLimit;
        }
        EvictionResult::WaitingFor(core_index) => wait_for(core, core_index),
        EvictionResult::BelowLimit | EvictionResult::NothingToEvict => {}
    }
    match result {
        EvictionResult::BelowLimit => core.eviction.note_below_limit(&mut core.telemetry),
        _ => _ = core.eviction.over_since.get_or_insert(start),
    }
    result
}

fn evict_until(core: &mut Core, is_forbidden: bool, is_late: impl Fn() -> bool) -> EvictionResult {
    let evicts = core.env.config().limits.maxmemory_policy != MaxmemoryPolicy::NoEviction;
    let (own, has_siblings) = (core.env.index(), core.env.process().core_count() > 1);
    let (mut steps, mut is_over) = (0, false);
    let mut must_stop = || {
        steps += 1;
        // The step that notices it may also be the last one of a debt.
        is_over |= steps % BATCH == 0 && is_late();
        is_over
    };
    loop {
        if !pay_debt(core, evicts && !is_forbidden, &mut must_stop) {
            return EvictionResult::MoreToEvict;
        }
        let excess = excess(core);
        if excess <= 0 {
            return EvictionResult::BelowLimit;
        } else if must_stop() {
            return EvictionResult::MoreToEvict;
        }
        if has_siblings && evicts && !is_forbidden {
            find_candidate(core, 1);
        }
        publish_offer(core);
        let Some(core_index) = best_core(core) else { return EvictionResult::NothingToEvict };
        let (shared, limit) = (&core.shared.memory, core.eviction.limit);
        if core_index != own && shared.debt(core_index) >= limit.debt_max {
            return EvictionResult::WaitingFor(core_index);
        }
        // A debt counts as free memory, and the garbage alone may not pay it.
        let debt = if has_siblings || protects_all_keys(core) { limit.step } else { excess };
        if shared.charge(core_index, debt) && core_index != own {
            probe::mark(Mark::SiblingMustEvict);
            core.mesh.send(core_index, || Message::Evict { waits: false });
        }
    }
}

/// Frees what this core owes, as long as no sibling has keys that should go first. The rest of the debt is cancelled, and
/// so is charged anew. Returns false if some is left for later.
fn pay_debt(core: &mut Core, may_evict: bool, must_stop: &mut impl FnMut() -> bool) -> bool {
    let debt = core.shared.memory.debt(core.env.index());
    if debt == 0 {
        return true;
    }
    let (before, has_siblings) = (counted_memory(core), core.env.process().core_count() > 1);
    let (least_score, mut keys_left) = (score_of_siblings(core), own_candidates(core) / KEYS_PART + 1);
    let mut paid = debt;
    while before - counted_memory(core) < debt {
        let mut steps = 1;
        if core.data.has_garbage() {
            probe::mark(Mark::EvictionFreesGarbage);
            core.data.free_garbage(FREE_STEP);
        } else if shrink_indexes(core) {
            // A document with many words takes as long as a batch of keys.
            steps = BATCH;
        } else if may_evict
            && keys_left > 0
            && find_candidate(core, 1).is_some_and(|score| score >= least_score)
            && let Some((db, slot, key)) = core.eviction.pool.take_best()
        {
            in_database(core, db, |core| evict_key(core, slot, &key));
            probe::mark(Mark::KeyIsEvicted);
            keys_left -= 1;
        } else {
            break;
        }
        if (0..steps).any(|_| must_stop()) {
            paid = (before - counted_memory(core)).clamp(0, debt);
            break;
        }
    }
    if has_siblings && may_evict {
        find_candidate(core, 1);
    }
    settle(core, paid);
    // A sibling that has charged this core meanwhile has sent no message, because there was a debt already.
    core.eviction.is_due |= core.shared.memory.debt(core.env.index()) > 0;
    paid == debt
}

/// Frees a part of what the indexes keep for deleted keys, so that no other key is evicted for that memory.
fn shrink_indexes(core: &mut Core) -> bool {
    !core.data.indexes().is_unused()
        && !core.loading.is_loading()
        && core.data.update_indexes(core.env.now_ms(), |indexes, _| indexes.shrink())
}

impl Eviction {
    fn note_below_limit(&mut self, telemetry: &mut Telemetry) {
        if let Some(since) = self.over_since.take() {
            telemetry.count_eviction_exceeded(since.elapsed());
        }
    }
}

/// Holds back the writes of this core until the sibling `core_index` has had its turn to evict.
fn wait_for(core: &mut Core, core_index: u16) {
    if core.pause.set_throttle(Throttle::Eviction, true) {
        probe::mark(Mark::WritesWaitForEviction);
        core.mesh.send(core_index, || Message::Evict { waits: true });
    }
}

/// Lets the writes try again that [`wait_for`] has held back.
pub fn end_wait(core: &mut Core) {
    core.pause.set_throttle(Throttle::Eviction, false);
    core.resume_paused();
}
