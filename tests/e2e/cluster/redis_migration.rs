//! Atomic slot migration to and from Redis 8.8, which has a protocol of its own.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread;

use kit::{Client, Contents, Process, Value, has_redis_8_8, wait_until};

use crate::dataset::fill;
use crate::nodes::Implementation::{self, Ours, Redis8};
use crate::nodes::{all_agree, ask, attach, same_data};
use crate::one_server::expect;

/// A node that loses its last slot becomes a replica.
const NEARLY_ALL: &str = "1 16382";

/// A node with all slots, and one without.
fn pair(owner: Implementation, other: Implementation) -> (Process, Process) {
    let nodes = (owner.master(), other.empty());
    for node in [&nodes.0, &nodes.1] {
        assert_eq!(ask(node, "CONFIG SET repl-diskless-sync-delay 0"), "OK");
    }
    ask(&nodes.1, &format!("CLUSTER MEET 127.0.0.1 {}", nodes.0.port));
    all_agree(&[&nodes.0, &nodes.1]);
    nodes
}

/// Begins an import, and waits until its status has `word`.
fn import(target: &mut Client, slots: &str, word: &str) {
    let id = target.line(&format!("CLUSTER MIGRATION IMPORT {slots}")).text();
    let mut status = || target.line(&format!("CLUSTER MIGRATION STATUS ID {id}")).to_string();
    wait_until(&format!("the status has '{word}'"), || status().contains(word));
}

/// The keys, except those that [`write`] changes.
fn contents(node: &Process) -> Contents {
    let mut contents = Contents::read(&mut Client::connect(node.port));
    contents.0.retain(|key, _| !key.starts_with(b"{w}"));
    contents
}

/// Counts in a large list, a large stream and a string, on whichever node has them.
fn write(port: u16, rounds: &AtomicU64, stop: &AtomicBool) {
    let mut client = Client::connect(port);
    while !stop.load(Relaxed) {
        let round = rounds.load(Relaxed);
        for line in [
            format!("RPUSH {{w}}list {round}"),
            format!("XADD {{w}}log IDMP p {round} * a 1"),
            "INCR {w}n".into(),
        ] {
            while let Value::Error(error) = client.line(&line) {
                assert!(error.starts_with("MOVED"), "{error}");
                client = Client::connect(error.rsplit(':').next().unwrap().parse().unwrap());
            }
        }
        rounds.fetch_add(1, Relaxed);
    }
}

#[test]
fn slots_go_there_and_back_under_writes() {
    if !has_redis_8_8() {
        return;
    }
    let (redis, ours) = pair(Redis8, Ours);
    let replicas = [Ours.empty(), Ours.empty()];
    attach(&replicas[0], &redis);
    attach(&replicas[1], &ours);
    import(&mut Client::connect(ours.port), "0 0", "completed");
    let mut client = redis.connect_when_ok();
    fill(&mut client);
    expect(&mut client, "HSET timed a 1 b 2;HPEXPIREAT timed 9999999999999 FIELDS 1 a", "*[:1]");
    expect(&mut client, "XADD emptied 1 a 1;XADD emptied 5 a 2;XDEL emptied 5;XTRIM emptied MINID 3", ":1");
    client.call(&[
        "FUNCTION",
        "LOAD",
        "#!lua name=one\nredis.register_function('one', function() return 1 end)",
    ]);
    client.lines((0..20_000).flat_map(|_| ["RPUSH {w}list old".into(), "XADD {w}log * a 1".into()]));
    let (before, rounds, stop) = (contents(&redis), AtomicU64::new(0), AtomicBool::new(false));
    thread::scope(|scope| {
        let writer = scope.spawn(|| write(redis.port, &rounds, &stop));
        let moves = scope.spawn(|| {
            for (source, target) in [(&redis, &ours), (&ours, &redis), (&redis, &ours)] {
                ask(target, "FUNCTION FLUSH");
                import(&mut Client::connect(target.port), NEARLY_ALL, "completed");
                let seen = rounds.load(Relaxed);
                wait_until("writes go on", || rounds.load(Relaxed) > seen + 1 || writer.is_finished());
                wait_until("the source has no keys", || {
                    Client::connect(source.port).line("DBSIZE") == Value::Integer(0)
                });
                assert_eq!(contents(target).difference(&before), None);
                expect(&mut Client::connect(target.port), "FCALL one 0", ":1");
            }
            writer
        });
        let writer = moves.join();
        stop.store(true, Relaxed);
        writer.unwrap().join().unwrap();
    });
    let (mut client, rounds) = (ours.connect_when_ok(), rounds.load(Relaxed));
    let pushed: Vec<String> =
        client.line("LRANGE {w}list 20000 -1").items().iter().map(Value::text).collect();
    assert!(pushed.into_iter().eq((0..rounds).map(|round| round.to_string())));
    assert_eq!(client.line("GET {w}n").text(), rounds.to_string());
    client.line(&format!("XADD {{w}}log IDMP p {} * a 1", rounds - 1));
    assert_eq!(client.line("XLEN {w}log"), Value::Integer(20_000 + rounds as i64));
    same_data(&ours, &replicas[1]);
    same_data(&redis, &replicas[0]);
    // The replica of Redis has got the keys as payloads without a checksum.
    assert_eq!([redis.info("sync_full"), replicas[0].info("master_link_status")], ["1", "up"]);
}

#[test]
fn nodes_with_passwords_log_in_with_the_secret_of_the_bus() {
    if !has_redis_8_8() {
        return;
    }
    let (ours, redis) = pair(Ours, Redis8);
    let mut clients = [&ours, &redis].map(Process::connect_when_ok);
    expect(&mut clients[0], "SET b 1", "+OK");
    import(&mut clients[1], "0 0", "completed");
    clients.iter_mut().for_each(|client| expect(client, "CONFIG SET requirepass word;AUTH word", "+OK"));
    for target in [1, 0] {
        import(&mut clients[target], "3300 3300", "completed");
        expect(&mut clients[target], "GET b", "1");
        wait_until("the source knows", || clients[1 - target].line("GET b").text().starts_with("MOVED"));
    }
    let guess = Client::connect(ours.port).call(&["AUTH", "internal connection", &"0".repeat(40)]);
    assert!(guess.text().starts_with("WRONGPASS"));
}

#[test]
fn keys_of_other_databases_stay_away_from_redis() {
    if !has_redis_8_8() {
        return;
    }
    let ours = kit::ringmaster(1, &["--bootstrap", "yes", "--cluster-databases", "2"]);
    let redis = Redis8.empty();
    ask(&redis, &format!("CLUSTER MEET 127.0.0.1 {}", ours.port));
    all_agree(&[&ours, &redis]);
    let mut client = ours.connect_when_ok();
    expect(&mut client, "SELECT 1;SET b 1", "+OK");
    import(&mut Client::connect(redis.port), "3300 3300", "keys outside database 0");
    expect(
        &mut client,
        &format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 0 NODE {}", ask(&redis, "CLUSTER MYID")),
        "+OK",
    );
    wait_until("it fails", || {
        client.line("CLUSTER GETSLOTMIGRATIONS").to_string().contains("is a Redis node")
    });
    expect(&mut client, "GET b", "1");
}

#[test]
fn slots_are_not_claimed_when_redis_may_have_resumed_its_writes() {
    if !has_redis_8_8() {
        return;
    }
    let (redis, ours) = pair(Redis8, Ours);
    let replica = Ours.empty();
    attach(&replica, &ours);
    let (mut source, mut target) = (redis.connect_when_ok(), Client::connect(ours.port));
    expect(&mut source, "SET b 1;CONFIG SET cluster-slot-migration-write-pause-timeout 0", "+OK");
    import(&mut target, "3300 3300", "failed");
    wait_until("Redis takes writes", || source.line("INCR b") == Value::Integer(2));
    expect(&mut target, "CLUSTER COUNTKEYSINSLOT 3300", ":0");
    expect(&mut source, "CONFIG SET cluster-slot-migration-write-pause-timeout 60000", "+OK");
    import(&mut target, "3300 3300", "completed");
    expect(&mut target, "GET b", "2");
}

#[test]
fn slots_are_not_claimed_when_redis_has_cancelled_after_the_end_of_its_stream() {
    if !has_redis_8_8() {
        return;
    }
    let (redis, ours) = pair(Redis8, Ours);
    let replica = Ours.empty();
    attach(&replica, &ours);
    let (mut source, mut target) = (redis.connect_when_ok(), Client::connect(ours.port));
    expect(&mut source, "SET b 1;CONFIG SET cluster-slot-migration-write-pause-timeout 600000", "+OK");
    // The target waits for its replica after the snapshot, and again after the stream.
    replica.freeze();
    target.line("CLUSTER MIGRATION IMPORT 3300 3300");
    let mut source_is = |state: &str| source.line("CLUSTER MIGRATION STATUS ALL").to_string().contains(state);
    wait_until("the snapshot has come", || {
        target.line("CLUSTER GETSLOTMIGRATIONS").to_string().contains("waiting-for-paused")
    });
    redis.freeze();
    replica.thaw();
    wait_until("the replica has it", || {
        target.info("slave0").contains(&format!("offset={},", target.info("master_repl_offset")))
    });
    replica.freeze();
    redis.thaw();
    wait_until("the stream has ended", || source_is("stream-eof"));
    expect(&mut source, "CLUSTER MIGRATION CANCEL ALL;INCR b", ":2");
    replica.thaw();
    let mut status = || target.line("CLUSTER MIGRATION STATUS ALL").to_string();
    wait_until("the import has ended", || status().contains("failed") || status().contains("completed"));
    assert!(status().contains("failed"));
    expect(&mut source, "GET b", "2");
}
