//! Tests of changes that no data command makes, as the observers of keys see them.

use std::time::Duration;

use base::key_slot;
use runtime::clock;
use store::types::Limits;
use store::types::hash::{ALL, Expiry, Hash};

use crate::core::Core;
use crate::writes::expiry::expire_some;
use crate::writes::{delete_slots, in_database, key_exists};

/// Whether a transaction of `client` runs.
fn exec_runs(core: &mut Core, client: u32) -> bool {
    core.request(client, "MULTI");
    core.request(client, "EXEC") == "*0"
}

#[test]
fn flushall_breaks_only_the_watches_of_keys_that_exist() {
    let mut core = Core::for_test();
    let (one, other) = (core.connect(), core.connect());
    core.request(one, "SET a 1");
    core.request(one, "WATCH a");
    core.request(other, "WATCH b");
    assert_eq!(core.request(other, "FLUSHALL"), "+OK");
    assert!(!exec_runs(&mut core, one) && exec_runs(&mut core, other));
}

#[test]
fn a_slot_that_leaves_breaks_the_watches_of_missing_keys_too() {
    let mut core = Core::for_test();
    let client = core.connect();
    core.request(client, "SET a 1");
    core.request(client, "SET b 1");
    core.request(client, "WATCH {a}missing");
    delete_slots(&mut core, &[key_slot(b"a")].into_iter().collect());
    assert!(!exec_runs(&mut core, client));
    assert_eq!(core.request(client, "KEYS *"), "*1 $1 b");
}

#[test]
fn looking_for_an_expired_key_deletes_it_and_announces_that() {
    let mut core = Core::for_test();
    let (client, subscriber) = (core.connect(), core.connect());
    core.request(client, "CONFIG SET notify-keyspace-events Ex");
    core.request(subscriber, "SUBSCRIBE __keyevent@0__:expired");
    core.request(client, "SET a 1 EX 1000");
    assert!(key_exists(&mut core, b"a") && !in_database(&mut core, 1, |core| key_exists(core, b"a")));
    core.env.skip(2_000_000);
    assert!(!key_exists(&mut core, b"a") && core.data.keys().is_empty());
    assert_eq!(core.output(subscriber), "*3 $7 message $22 __keyevent@0__:expired $1 a");
}

#[test]
fn active_expiry_goes_on_for_expired_fields_and_reaches_every_database() {
    let mut core = Core::for_test();
    let client = core.connect();
    let at_ms = clock::unix_ms() + 3_600_000;
    assert_eq!(core.request(client, &format!("SET stays 1 PXAT {at_ms}")), "+OK");
    in_database(&mut core, 3, |core| {
        for key in (0..20_000).map(|number| number.to_string().into_bytes()) {
            let mut hash = Hash::new();
            hash.set(b"field", b"value", Expiry::At(1), ALL, &Limits::default());
            core.data.keys_mut().set(key_slot(&key), &key, hash.into(), None);
        }
    });
    // A slice may end before it is the turn of that database.
    let mut slice = || expire_some(&mut core, &mut Duration::default()).is_some();
    assert!((0..100).any(|_| slice()));
    (0..100).for_each(|_| while slice() {});
    assert_eq!(core.data.keys().sum(store::Keyspace::len), 1);
}
