//! Active expiry and lazy freeing, in time slices.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::{Duration, Instant};

use base::Slot;
use runtime::{clock, executor};
use store::{ExpireSlice, Expired, Keyspace};

use crate::core::Core;
use crate::scheduler::{INTERVAL, SLICE};
use crate::writes::deletion::key_expired;
use crate::writes::in_database;

/// Share of the interval that active expiry may take at `active-expire-effort` 1. Each further level adds 2%.
const EXPIRE_SHARE_PERCENT: u32 = 25;
/// Cache lines of the key table to sweep between two looks at the clock.
const EXPIRE_LINES: usize = 32;
/// Another time slice of expiry is worthwhile if more than one key in this many had expired.
const EXPIRE_WORTH: usize = 10;

/// Deletes expired keys, as long as there are many and the time share allows. The cron began at `cron_start`.
pub async fn expire(core: &Rc<RefCell<Core>>, cron_start: Instant) {
    let mut spent = Duration::ZERO;
    // One database with many expired keys must not keep the others waiting.
    core.borrow_mut().data.skip_swept_database();
    loop {
        let budget = expire_some(&mut core.borrow_mut(), &mut spent);
        let Some(budget) = budget else { break };
        if cron_start.elapsed() > budget {
            core.borrow_mut().telemetry.count_expire_time_cap();
            break;
        }
        executor::yield_now().await;
    }
    let core = &mut *core.borrow_mut();
    let Core { env, telemetry, .. } = core;
    telemetry.note_latency(env, "expire-cycle", spent);
}

/// Frees all removed entries.
pub async fn free(core: &Rc<RefCell<Core>>) {
    while !core.borrow_mut().data.free_slice(SLICE) {
        executor::yield_now().await;
    }
}

/// Runs one slice of expiry and adds its duration to `spent`. Returns the time limit of all slices if another slice is
/// worthwhile.
pub fn expire_some(core: &mut Core, spent: &mut Duration) -> Option<Duration> {
    // A queued transaction runs at the time of its EXEC, when keys that have expired by now may have been alive.
    let now_ms = clock::unix_ms();
    core.run_queued_pieces();
    let Core { env, cluster, data, .. } = &*core;
    // A replica leaves deleting expired keys to its master.
    if is_keyspace_frozen(core) || !data.expires_actively() || cluster.myself().is_replica() {
        return None;
    }
    let share = EXPIRE_SHARE_PERCENT + 2 * env.config().keyspace.active_expire_effort.saturating_sub(1);
    let (start, mut left) = (Instant::now(), data.keys().sum(Keyspace::len));
    // A search that finds nothing costs the process the same with any number of cores.
    let cores = env.process().core_count();
    let in_vain = SLICE / cores as u32;
    let is_worthwhile = |checked: usize, expired: usize| expired * EXPIRE_WORTH > checked;
    let (mut checked, mut expired, mut stays) = (0, 0, false);
    while left > 0
        && start.elapsed() < if expired == 0 && checked > 0 { in_vain } else { SLICE }
        && let Some(db) = core.data.next_to_sweep()
    {
        let lines = if expired == 0 { EXPIRE_LINES / cores.div_ceil(8).min(4) } else { EXPIRE_LINES };
        let step = in_database(core, db, |core| expire_selected(core, lines, now_ms));
        (checked, expired) = (checked + step.checked, expired + step.expired);
        stays = is_worthwhile(step.checked, step.expired);
        core.data.note_swept(db, stays);
        // A few keys are not looked at over and over.
        left = left.saturating_sub(step.checked.min(core.data.keys().of(db).map_or(0, Keyspace::len)).max(1));
    }
    *spent += start.elapsed();
    (stays || is_worthwhile(checked, expired)).then_some(INTERVAL * share / 100)
}

/// Runs one step of active expiry in the selected database.
fn expire_selected(core: &mut Core, lines: usize, now_ms: u64) -> ExpireSlice {
    let is_lazy = core.env.config().keyspace.lazyfree_lazy_expire;
    let mut found = Vec::new();
    let mut step =
        core.data.keys_mut().expire_slice(now_ms, lines, &mut |slot, what| found.push((slot, what)));
    for (slot, overdue) in found {
        match overdue {
            Expired::Key(entry) => {
                core.data.note_removed(entry.view());
                key_expired(core, entry.key());
                core.telemetry.count_actively_expired(1, 0);
                // Freed later in time slices, or at the end of this block with `lazyfree-lazy-expire no`.
                if is_lazy {
                    core.data.garbage_mut().push(entry);
                }
            }
            Expired::Fields(key) if core.migration.holds_key(&key) => step.expired -= 1,
            Expired::Fields(key) => expire_fields(core, slot, &key, now_ms),
        }
    }
    step
}

/// Deletes the expired fields of the hash at `key`, and the hash if it is empty then.
fn expire_fields(core: &mut Core, slot: Slot, key: &[u8], now_ms: u64) {
    let Core { telemetry, data, .. } = core;
    let Some(fields) = data.expire_fields(slot, key, now_ms) else { return };
    telemetry.count_expired_fields(fields.len());
    telemetry.count_actively_expired(0, fields.len());
    core.notify_key_events(None);
    let words: Vec<&[u8]> = [b"HDEL", key].into_iter().chain(fields.iter().map(|field| &field[..])).collect();
    core.propagate_deletion(&words);
}

/// Whether no key may change now, for example because data is being loaded or a script is suspended.
fn is_keyspace_frozen(core: &Core) -> bool {
    // A key that is deleted while MIGRATE sends it costs the replicas of the process a full synchronization.
    let is_migrating = core.propagation.journal().is_on() && core.migration.holds_writes();
    // A sibling that has the last changes of its new slots would report the same keys as expired once more.
    let is_copied = core.propagation.journal().has_leaving();
    core.loading.is_loading() || core.scripting.is_busy() || is_migrating || is_copied
}
