//! Tests of what each policy evicts, and on which core.

use config::MaxmemoryPolicy::{self, *};

use crate::core::Core;
use crate::eviction::memory::counted_memory;
use crate::eviction::{make_room, publish_memory};

/// Two cores with a client each. The first has the keys with the tag `b`, the second those with `a`. They run on one thread,
/// so each counts the memory of both: a limit is exceeded by what they have published.
struct Cores([(Core, u32); 2]);

impl Cores {
    fn new(policy: MaxmemoryPolicy) -> Cores {
        let cores = Core::siblings_for_test(2, |config| config.limits.maxmemory_policy = policy);
        let mut cores = cores.into_iter().map(|mut core| {
            let client = core.connect();
            (core, client)
        });
        Cores([(); 2].map(|()| cores.next().unwrap()))
    }

    /// No event loop shows that these cores are not stalled.
    fn beat(&mut self) {
        for (core, _) in &mut self.0 {
            core.update_clock();
            core.mesh.pulses().beat(core.env.steady_ms(), std::time::Duration::from_secs(1), true);
        }
    }

    fn request(&mut self, core: usize, line: &str) -> String {
        self.beat();
        let (core, client) = &mut self.0[core];
        core.request(*client, line)
    }

    fn set_limit(&mut self, bytes: i64) {
        for (core, _) in &mut self.0 {
            let mut config = core.env.config().clone();
            (config.limits.maxmemory, config.limits.maxmemory_eviction_tenacity) = (bytes as u64, 100);
            core.apply_config(1, config);
            publish_memory(core);
        }
    }

    /// Runs the event loops until they have nothing left to do.
    fn settle(&mut self) {
        while self.0.iter().any(|(core, _)| {
            core.eviction.is_due() || core.mesh.has_incoming() || core.mesh.longest_sleep().is_some()
        }) {
            self.beat();
            for (core, _) in &mut self.0 {
                core.handle_messages();
                core.limit_memory();
                core.resume_clients();
                core.mesh.flush(drop);
            }
        }
    }

    fn keys(&self) -> [usize; 2] {
        self.0.each_ref().map(|(core, _)| core.data.keys().len())
    }
}

/// Exceeds the limit whatever is evicted, and returns how many permanent and expiring keys are left.
fn keys_left(policy: MaxmemoryPolicy) -> [usize; 2] {
    let mut cores = Cores::new(policy);
    assert_eq!(cores.request(0, "SET {b}plain 1"), "+OK");
    assert_eq!(cores.request(1, "SET {a}expiring 1 EX 1000"), "+OK");
    let _ballast = store::Entry::new(b"key", store::Value::Bytes(&[0; 900]), None);
    cores.set_limit(1);
    cores.settle();
    assert!(cores.request(0, "SET {b}new 1").starts_with("-OOM"));
    cores.keys()
}

#[test]
fn each_policy_evicts_its_own_keys_on_any_core_and_then_writes_are_refused() {
    assert_eq!(keys_left(NoEviction), [1, 1]);
    assert_eq!(keys_left(VolatileLru), [1, 0]);
    assert_eq!(keys_left(VolatileRandom), [1, 0]);
    assert_eq!(keys_left(AllkeysLfu), [0, 0]);
}

#[test]
fn a_write_waits_for_the_sibling_that_has_the_keys_to_evict() {
    let mut cores = Cores::new(VolatileTtl);
    let value = "v".repeat(900);
    for number in 0..500 {
        assert_eq!(cores.request(0, &format!("SET {{b}}{number} {value} EX 9000")), "+OK");
        assert_eq!(cores.request(1, &format!("SET {{a}}{number} {value} EX 1000")), "+OK");
    }
    cores.set_limit(2 * counted_memory(&cores.0[0].0) - 200_000);
    assert_eq!(cores.request(0, "SET {b}new 1"), "", "it is neither refused nor run");
    cores.settle();
    let (core, client) = &mut cores.0[0];
    assert_eq!(core.output(*client), "+OK");
    assert!(matches!(cores.keys(), [501, 200..450]), "{:?}", cores.keys());
}

#[test]
fn nothing_is_evicted_during_loading() {
    let mut cores = Cores::new(AllkeysLru);
    assert_eq!(cores.request(0, "SET {b}plain 1"), "+OK");
    cores.0[0].0.loading.begin(0, 0);
    cores.set_limit(1);
    make_room(&mut cores.0[0].0);
    cores.settle();
    assert_eq!(cores.keys(), [1, 0]);
}

#[test]
fn a_core_offers_its_keys_again_as_soon_as_its_pause_ends() {
    let mut cores = Cores::new(VolatileLru);
    assert_eq!(cores.request(1, "SET {a}expiring 1 EX 1000"), "+OK");
    assert_eq!(cores.request(1, "CLIENT PAUSE 100000 WRITE"), "+OK");
    cores.set_limit(i64::MAX);
    assert_eq!(cores.request(1, "CLIENT UNPAUSE"), "+OK");
    assert_eq!(cores.0[0].0.shared.memory.offer(1).expiring, 1);
}
