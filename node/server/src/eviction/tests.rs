//! Tests of what each policy evicts.

use config::MaxmemoryPolicy;

use crate::core::Core;
use crate::eviction::make_room;

/// A core with the keys `plain` and `expiring`, under a limit that a sibling exceeds by itself, and its client.
fn full_core(policy: MaxmemoryPolicy) -> (Core, u32) {
    let mut core = Core::siblings_for_test(2, |_| ()).remove(0);
    let client = core.connect();
    assert_eq!(core.request(client, "SET {b}plain 1"), "+OK");
    assert_eq!(core.request(client, "SET {b}expiring 1 EX 1000"), "+OK");
    let mut config = core.env.config().clone();
    (config.limits.maxmemory, config.limits.maxmemory_policy) = (1, policy);
    config.limits.maxmemory_eviction_tenacity = 100;
    core.apply_config(1, config);
    core.env.process().publish_memory(1, 1 << 40);
    (core, client)
}

/// Runs eviction on a [`full_core`], and returns which of its keys are left.
fn keys_left(policy: MaxmemoryPolicy) -> [bool; 2] {
    let (mut core, client) = full_core(policy);
    make_room(&mut core);
    assert!(core.request(client, "SET {b}new 1").starts_with("-OOM"));
    ["{b}plain", "{b}expiring"].map(|key| core.request(client, &format!("EXISTS {key}")) == ":1")
}

#[test]
fn each_policy_evicts_its_own_keys_and_then_writes_are_refused() {
    assert_eq!(keys_left(MaxmemoryPolicy::NoEviction), [true, true]);
    assert_eq!(keys_left(MaxmemoryPolicy::VolatileLru), [true, false]);
    assert_eq!(keys_left(MaxmemoryPolicy::VolatileRandom), [true, false]);
    assert_eq!(keys_left(MaxmemoryPolicy::AllkeysLfu), [false, false]);
}

#[test]
fn nothing_is_evicted_during_loading() {
    let (mut core, _) = full_core(MaxmemoryPolicy::AllkeysLru);
    core.loading.begin(0, 0);
    make_room(&mut core);
    assert_eq!(core.data.keys().total_in_slot(base::key_slot(b"b")), 2);
}
