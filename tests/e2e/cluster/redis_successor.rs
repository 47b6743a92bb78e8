//! The replica of a Redis or Valkey master that has keys of another shard: what it serves, and what it keeps when it takes over.

use kit::{Client, Process, has_redis_8_8, wait_until};

use crate::nodes::Implementation::{self, Ours, Redis, Redis8, Valkey};
use crate::nodes::{address, all_agree, ask, attach, is_master, manage, same_data};
use crate::one_server::{expect, send};

/// A source with five keys in slot 3300, and a target with the slot 0.
fn masters(kind: Implementation) -> (Process, Process) {
    let (source, target) = (kind.empty(), kind.empty());
    for (node, slots) in [(&source, "1 16383"), (&target, "0 0")] {
        ask(node, "CONFIG SET repl-diskless-sync-delay 0");
        assert_eq!(ask(node, &format!("CLUSTER ADDSLOTSRANGE {slots}")), "OK");
    }
    ask(&target, &format!("CLUSTER MEET 127.0.0.1 {}", source.port));
    all_agree(&[&source, &target]);
    Client::connect(source.port).lines((0..5).map(|i| format!("SET {{b}}{i} 100")));
    (source, target)
}

fn add_replica(source: &Process, target: &Process) -> Process {
    let replica = Ours.empty();
    // The repair unassigns the slot for a moment, and a master that has just started would stay down for seconds.
    ask(&replica, "CONFIG SET cluster-require-full-coverage no");
    ask(&replica, &format!("CLUSTER MEET 127.0.0.1 {}", source.port));
    attach(&replica, target);
    wait_until("it knows the owners", || ask(&replica, "CLUSTER INFO").contains("cluster_slots_ok:16384"));
    replica
}

fn take_over(replica: &Process) {
    assert_eq!(ask(replica, "CLUSTER FAILOVER TAKEOVER"), "OK");
    wait_until("it is promoted", || is_master(replica));
}

/// Returns the ID of the source.
fn move_two_keys(source: &Process, target: &Process) -> String {
    let [from, to] = [source, target].map(|node| ask(node, "CLUSTER MYID"));
    assert_eq!(ask(target, &format!("CLUSTER SETSLOT 3300 IMPORTING {from}")), "OK");
    assert_eq!(ask(source, &format!("CLUSTER SETSLOT 3300 MIGRATING {to}")), "OK");
    for i in 0..2 {
        assert_eq!(ask(source, &format!("MIGRATE 127.0.0.1 {} {{b}}{i} 0 30000", target.port)), "OK");
    }
    from
}

fn migrated_keys_survive(kind: Implementation, joins_late: bool) {
    let (source, target) = masters(kind);
    let early = (!joins_late).then(|| add_replica(&source, &target));
    let from = move_two_keys(&source, &target);
    let replica = early.unwrap_or_else(|| add_replica(&source, &target));
    same_data(&target, &replica);
    take_over(&replica);
    let nodes = ask(&replica, "CLUSTER NODES");
    assert!(nodes.contains(&format!("[3300-<-{from}]")), "{nodes}");
    wait_until("the old master follows", || !is_master(&target));
    wait_until("the source knows", || ask(&source, "CLUSTER NODES").matches("slave").count() == 1);
    manage(&["fix", &address(&source)]).expect("it is repaired");
    wait_until("no slot is open", || manage(&["check", &address(&source)]).is_ok());
    expect(&mut Client::connect(source.port), "EXISTS {b}0 {b}1 {b}2 {b}3 {b}4", ":5");
}

#[test]
fn it_keeps_them_through_a_repair_right_after_its_promotion() {
    let (source, target) = masters(Redis);
    let replica = add_replica(&source, &target);
    let from = move_two_keys(&source, &target);
    same_data(&target, &replica);
    let steps = ["FAILOVER TAKEOVER", "SETSLOT 3300 STABLE", &format!("SETSLOT 3300 IMPORTING {from}")];
    Client::connect(replica.port).lines(steps.map(|words| format!("CLUSTER {words}")));
    expect(&mut Client::connect(replica.port), "CLUSTER COUNTKEYSINSLOT 3300", ":2");
}

#[test]
fn it_keeps_the_keys_that_migrate_has_brought() {
    migrated_keys_survive(Redis, false);
}

#[test]
fn it_keeps_those_that_came_in_the_snapshot() {
    migrated_keys_survive(Redis8, true);
}

#[test]
fn a_target_does_not_make_way_for_redis_8_during_migrate() {
    let (source, old) = masters(Redis8);
    let successor = add_replica(&source, &old);
    take_over(&successor);
    all_agree(&[&source, &old, &successor]);
    move_two_keys(&source, &successor);
    wait_until("it follows its successor", || old.info("master_link_status") == "up");
    assert_eq!(ask(&old, "CLUSTER FAILOVER"), "OK");
    wait_until("it has refused", || successor.log().contains("refused: it would lose the keys"));
    assert!(is_master(&successor));
}

fn await_copies(replica: &Process, count: i64) {
    let counted = || Client::connect(replica.port).line("CLUSTER COUNTKEYSINSLOT 3300").integer();
    wait_until(&format!("it has {count} copies"), || counted() == count);
}

/// Kills the target once its replica has five copies, which must not outlast the promotion.
fn copies_are_deleted(mut target: Process, replica: &Process) {
    await_copies(replica, 5);
    target.kill();
    wait_until("the link has ended", || ask(replica, "CLUSTER NODES").contains("disconnected"));
    take_over(replica);
    await_copies(replica, 0);
}

/// Returns a client that plays the source. Only its first command gets a reply.
fn begin_valkey_import(source: &Process, target: &Process) -> Client {
    let (mut sender, id) = (Client::connect(target.port), ask(source, "CLUSTER MYID"));
    expect(
        &mut sender,
        &format!("CLUSTER SYNCSLOTS ESTABLISH SOURCE {id} NAME {id} SLOTSRANGE 3300 3300"),
        "+OK",
    );
    (0..5).for_each(|i| send(&mut sender, &format!("SET {{b}}{i} 100")));
    sender
}

/// The source sends the keys, but does not end its stream while the failpoint is set.
fn begin_redis_import(source: &Process, target: &Process) {
    assert_eq!(ask(source, "DEBUG ASM-FAILPOINT migrate-main-channel handoff-prep"), "OK");
    ask(target, "CLUSTER MIGRATION IMPORT 3300 3300");
    let status = || Client::connect(target.port).line("CLUSTER MIGRATION STATUS ALL").to_string();
    wait_until("the keys have come", || status().contains("wait-stream-eof"));
}

#[test]
fn it_deletes_the_copies_that_valkey_was_importing() {
    let (source, target) = masters(Valkey);
    let replica = add_replica(&source, &target);
    let _sender = begin_valkey_import(&source, &target);
    copies_are_deleted(target, &replica);
}

#[test]
fn it_deletes_the_copies_that_redis_was_importing() {
    if !has_redis_8_8() {
        return;
    }
    for joins_late in [false, true] {
        let (source, target) = masters(Redis8);
        let early = (!joins_late).then(|| add_replica(&source, &target));
        begin_redis_import(&source, &target);
        let replica = early.unwrap_or_else(|| add_replica(&source, &target));
        copies_are_deleted(target, &replica);
    }
}

/// The replica loses its link before `finish` appends a piece to a string and completes the import.
fn reads_wait_for_the_whole_value(target: &Process, replica: &Process, finish: impl FnOnce()) {
    await_copies(replica, 5);
    assert_eq!(ask(target, "ACL SETUSER default -psync -sync"), "OK");
    Client::connect(target.port).line("CLIENT KILL TYPE REPLICA");
    finish();
    wait_until("it has heard the claim", || ask(replica, "CLUSTER NODES").contains("connected 0 3300"));
    let mut reader = Client::connect(replica.port);
    expect(&mut reader, "READONLY", "+OK");
    expect(&mut reader, "GET {b}0", &format!("-MOVED 3300 {}", address(target)));
    assert_eq!(ask(target, "ACL SETUSER default +psync +sync"), "OK");
    wait_until("it has caught up", || reader.line("GET {b}0").to_string().contains("100200"));
}

#[test]
fn it_redirects_reads_while_it_is_behind_an_import_of_valkey() {
    let (source, target) = masters(Valkey);
    let replica = add_replica(&source, &target);
    let mut sender = begin_valkey_import(&source, &target);
    reads_wait_for_the_whole_value(&target, &replica, || {
        send(&mut sender, "APPEND {b}0 200");
        for word in ["ACK", "SNAPSHOT-EOF", "PAUSED", "FAILOVER-GRANTED"] {
            send(&mut sender, &format!("CLUSTER SYNCSLOTS {word}"));
        }
    });
}

#[test]
fn it_redirects_reads_while_it_is_behind_an_import_of_redis() {
    if !has_redis_8_8() {
        return;
    }
    let (source, target) = masters(Redis8);
    let replica = add_replica(&source, &target);
    begin_redis_import(&source, &target);
    reads_wait_for_the_whole_value(&target, &replica, || {
        expect(&mut Client::connect(source.port), "APPEND {b}0 200", ":6");
        Client::connect(source.port).call(&["DEBUG", "ASM-FAILPOINT", "", ""]);
    });
}
