//! Tests of the order in which blocked clients are served.

use base::Slot;
use bytes::Bytes;
use commands::table::CommandRef;
use commands::{Args, Block};
use resp::Proto;
use store::Type;

use crate::blocking::{Blocked, BlockedClients, begin_search, time_out_blocked, unblock};
use crate::client::exec_context::ExecContext;
use crate::core::Core;
use crate::process::session::SessionId;

fn session(index: u32) -> SessionId {
    SessionId { core: 0, index, generation: 0 }
}

fn wait(session: SessionId, name: &str, keys: &[&'static str], deadline_ms: Option<u64>) -> Blocked {
    let mut words = vec![name.as_bytes()];
    words.resize(7, b"x");
    let command = CommandRef::resolve(&Args::new(&words)).unwrap();
    let keys = keys.iter().map(|key| Bytes::from(*key)).collect();
    let block = Block { keys, deadline_ms, resume: None };
    Blocked::new(
        command,
        Vec::new(),
        Slot::ZERO,
        block,
        Proto::Resp2,
        ExecContext { session, ..ExecContext::replay(0, 0) },
    )
}

/// Takes the clients that must run again, in their order.
fn take_due(blocked: &mut BlockedClients) -> Vec<u32> {
    std::iter::from_fn(|| blocked.next_due().and_then(|_| blocked.take_due())).map(|due| due.index).collect()
}

fn wait_of(session: SessionId, key: &'static str, deadline_ms: Option<u64>) -> Blocked {
    wait(session, "blpop", &[key], deadline_ms)
}

fn add_copy(blocked: &mut BlockedClients, session: SessionId, key: &'static str, serial: u64) {
    let mut wait = wait_of(session, key, None);
    wait.serial = serial;
    blocked.set_keys(wait, vec![key.into()]);
}

#[test]
fn keys_are_served_as_they_were_written_and_clients_as_they_blocked() {
    let mut blocked = BlockedClients::default();
    blocked.add(wait(session(3), "blpop", &["a", "a"], None));
    blocked.add(wait(session(1), "blpop", &["a"], None));
    blocked.add(wait(session(2), "blpop", &["b"], None));
    ["b", "other", "a", "b"].into_iter().for_each(|key| blocked.written(&key.into()));
    assert_eq!(take_due(&mut blocked), [2, 3, 1]);
    assert!(!blocked.has_due());
}

#[test]
fn a_wait_that_another_core_has_ended_is_offered_its_key_only_once() {
    let mut core = Core::for_test();
    begin_search(&mut core, wait_of(session(1), "a", None), &[0]);
    assert!(core.blocked.get(session(1)).unwrap().claim().unwrap().take());
    core.blocked.written(&"a".into());
    core.serve_blocked();
    core.blocked.written(&"a".into());
    assert!(!core.blocked.has_due() && core.blocked.remove(session(1)).is_some());
}

#[test]
fn a_command_runs_again_only_for_its_own_type() {
    for (name, wanted) in [("blpop", Type::List), ("bzpopmin", Type::Zset), ("xread", Type::Stream)] {
        let wait = wait(session(1), name, &["a"], None);
        assert!(Type::ALL.iter().all(|kind| wait.accepts_type(Some(*kind)) == (*kind == wanted)), "{name}");
        assert!(!wait.accepts_type(None));
    }
    assert!(
        wait(session(1), "xreadgroup", &["a"], None).accepts_type(None),
        "it must report that the stream is gone"
    );
}

#[test]
fn a_cross_core_wait_that_blocks_again_keeps_its_place_and_its_timeout() {
    let mut blocked = BlockedClients::default();
    blocked.add_home(wait_of(session(1), "a", Some(100)), &[1]);
    blocked.add(wait(session(2), "blpop", &["a"], None));
    assert_eq!(blocked.add_home(wait_of(session(1), "a", Some(900)), &[2]).cores(), [0, 1, 2]);
    blocked.written(&"a".into());
    assert_eq!(take_due(&mut blocked), [1, 2]);
    assert_eq!((blocked.timed_out(99), blocked.timed_out(100)), (vec![], vec![session(1)]));
}

#[test]
fn the_end_of_an_earlier_wait_leaves_the_copy_of_a_later_one() {
    let mut blocked = BlockedClients::default();
    add_copy(&mut blocked, session(1), "a", 2);
    assert!(!blocked.can_unblock(session(1)), "only the core of its client ends it");
    blocked.remove_copy(session(1), 1);
    assert!(!blocked.is_empty());
    blocked.remove_copy(session(1), 2);
    assert!(blocked.is_empty());
}

#[test]
fn a_command_blocks_in_place_of_the_copy_of_an_earlier_wait() {
    let mut core = Core::for_test();
    let (client, writer) = (core.connect(), core.connect());
    let session = core.clients.session_at(client);
    add_copy(&mut core.blocked, session, "earlier", 1);
    assert_eq!(core.request(client, "BLPOP a 0"), "");
    core.blocked.remove_copy(session, 1);
    assert_eq!(core.request(writer, "RPUSH a x"), ":1");
    assert_eq!(core.output(client), "*2 $1 a $1 x");
}

#[test]
fn a_client_is_served_after_the_transaction_that_wrote_its_key() {
    let mut core = Core::for_test();
    let (first, second, writer) = (core.connect(), core.connect(), core.connect());
    assert_eq!(core.request(first, "BLPOP a 0") + &core.request(second, "BLPOP a 0"), "");
    for request in ["MULTI", "RPUSH a x y", "LPOP a"] {
        core.request(writer, request);
    }
    assert_eq!(core.request(writer, "EXEC"), "*2 :2 $1 x");
    assert_eq!((core.output(first), core.output(second)), ("*2 $1 a $1 y".into(), "".into()));
}

#[test]
fn a_wait_ends_by_its_timeout_or_by_client_unblock() {
    let mut core = Core::for_test();
    let (timed, endless) = (core.connect(), core.connect());
    core.request(timed, "BLPOP a 1000");
    core.request(endless, "BLPOP a 0");
    core.env.set_clock(core.env.now_ms() + 2_000_000);
    time_out_blocked(&mut core);
    assert_eq!((core.output(timed), core.output(endless)), ("*-1".into(), "".into()));
    let session = core.clients.session_at(endless);
    unblock(&mut core, session, true);
    assert!(core.output(endless).starts_with("-UNBLOCKED") && core.blocked.is_empty());
}

#[test]
fn clients_that_want_different_things_of_a_key_keep_their_order() {
    let mut blocked = BlockedClients::default();
    for (index, name) in [(1, "bzpopmin"), (2, "blpop"), (3, "bzpopmin"), (4, "blpop"), (5, "bzpopmin")] {
        blocked.add(wait(session(index), name, &["a"], None));
    }
    blocked.written(&"a".into());
    assert_eq!(take_due(&mut blocked), [1, 2, 3, 4, 5]);
    blocked.written(&"a".into());
    blocked.skip_alike();
    assert_eq!(take_due(&mut blocked), [2, 4]);
}

#[test]
fn a_new_entry_runs_two_readers_of_each_group_again_and_all_plain_readers() {
    let mut core = Core::for_test();
    let writer = core.connect();
    let mut readers = Vec::new();
    for group in ["one", "other"] {
        core.request(writer, &format!("XGROUP CREATE s {group} $ MKSTREAM"));
    }
    for _ in 0..20 {
        for request in [
            "XREADGROUP GROUP one c BLOCK 0 STREAMS s >",
            "XREADGROUP GROUP other c BLOCK 0 STREAMS s >",
            "XREAD BLOCK 0 STREAMS s $",
        ] {
            readers.push(core.connect());
            assert_eq!(core.request(readers[readers.len() - 1], request), "");
        }
    }
    let lookups = core.telemetry.lookups();
    core.request(writer, "XADD s * field value");
    let served = Vec::from_iter((0..60).filter(|at| !core.output(readers[*at]).is_empty()));
    assert_eq!(served, Vec::from_iter((0..60).filter(|at| *at < 2 || at % 3 == 2)));
    let lookups = core.telemetry.lookups() - lookups;
    assert!(lookups <= 2 * (20 + 6), "{lookups} lookups");
}

#[test]
fn waits_that_have_ended_leave_no_timeout_and_no_slot_behind() {
    let mut blocked = BlockedClients::default();
    blocked.add(wait(session(1), "blpop", &["a"], Some(300)));
    blocked.add(wait(session(2), "blpop", &["a"], Some(100)));
    assert_eq!(blocked.time_to_timeout(40).as_millis(), 60);
    blocked.remove(session(2));
    assert_eq!(blocked.time_to_timeout(40).as_millis(), 260);
    assert!(blocked.waits_in_any(|slot| slot == Slot::ZERO));
    blocked.remove(session(1));
    assert!(blocked.timed_out(u64::MAX).is_empty() && !blocked.waits_in_any(|_| true) && blocked.keys() == 0);
}

#[test]
fn a_client_that_the_server_has_closed_takes_nothing() {
    let mut core = Core::for_test();
    let [admin, evicted, deleted] = [(); 3].map(|()| core.connect());
    core.request(admin, "ACL SETUSER worker on >secret ~* +@all");
    assert_eq!(core.request(deleted, "AUTH worker secret"), "+OK");
    for client in [evicted, deleted] {
        assert_eq!(core.request(client, "BLPOP jobs 0"), "");
    }
    core.clients.close(evicted);
    core.request(admin, "ACL DELUSER worker");
    core.request(admin, "RPUSH jobs 1 2");
    assert_eq!(core.request(admin, "LLEN jobs"), ":2");
}
