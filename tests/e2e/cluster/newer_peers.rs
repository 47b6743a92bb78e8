//! Redis 8 and Valkey 9 as masters, replicas and neighbours, and as readers of our files.

use std::fs;

use kit::{Client, Process, Value, peer_tool, run, wait_until};

use crate::dataset::fill;
use crate::nodes::Implementation::{self, Ours, Redis8, Valkey};
use crate::nodes::{address, all_agree, ask, attach, cluster, is_master, manage, same_data};
use crate::one_server::expect;
use crate::replication::writer::Writer;

/// A hash in slot 0 with a field that expires, which each family stores in a way of its own.
fn add_timed_hash(node: &Process) {
    assert_eq!(
        node.connect_when_ok().line("HSETEX {06S}timed PXAT 9999999999999 FIELDS 1 a 1"),
        Value::Integer(1)
    );
    ask(node, "HSET {06S}timed b 2");
}

fn check_timed_hash(node: &Process) {
    let mut client = node.connect_when_ok();
    client.line("READONLY");
    let expiries = Value::Array(vec![Value::Integer(9_999_999_999_999), Value::Integer(-1)]);
    assert_eq!(client.line("HPEXPIRETIME {06S}timed FIELDS 2 a b"), expiries);
}

/// Compares all keys but the timed hash, of which Redis has another digest.
fn same_other_data(master: &Process, replica: &Process) {
    master.connect_when_ok().line("DEL {06S}timed");
    same_data(master, replica);
}

/// A shard of two implementations goes through all that can happen to it.
fn life_of_a_shard(first: Implementation, second: Implementation) {
    let (mut masters, _) = cluster([first, second, Ours], &[]);
    let replica = second.empty();
    ask(&replica, "CONFIG SET cluster-node-timeout 2000 repl-diskless-sync-delay 0");
    for line in
        ["SET {06S}s v EX 9999", "RPUSH {06S}l a", "SADD {06S}t a", "ZADD {06S}z 1 a", "XADD {06S}x * a 1"]
    {
        ask(&masters[0], line);
    }
    // A stream with idempotent producers must stay readable for servers that have none.
    ask(&masters[0], "XADD {06S}x IDMP p i * a 1");
    add_timed_hash(&masters[0]);
    // Redis 8 and Valkey 9 send payloads that the other does not read, so slots go there and back between two.
    for (from, to) in [(&masters[0], &masters[1]), (&masters[1], &masters[0])] {
        let (giver, taker) = (ask(from, "CLUSTER MYID"), ask(to, "CLUSTER MYID"));
        manage(&[
            "reshard",
            &address(from),
            "--cluster-from",
            &giver,
            "--cluster-to",
            &taker,
            "--cluster-slots",
            "1",
        ])
        .expect("slot 0 moves");
        all_agree(&masters.iter().collect::<Vec<_>>());
        assert_eq!(to.connect_when_ok().line("CLUSTER COUNTKEYSINSLOT 0"), Value::Integer(6));
        check_timed_hash(to);
    }

    attach(&replica, &masters[0]);
    all_agree(&masters.iter().chain([&replica]).collect::<Vec<_>>());
    check_timed_hash(&replica);
    same_other_data(&masters[0], &replica);
    ask(&masters[0], "CLIENT KILL TYPE replica");
    ask(&masters[0], "RPUSH {06S}l b");
    same_data(&masters[0], &replica);
    assert_eq!([masters[0].info("sync_full"), masters[0].info("sync_partial_ok")], ["1", "1"]);

    masters[0].kill();
    wait_until("the replica takes over", || is_master(&replica));
    masters[0].restart(&["--cluster-node-timeout", "2000"]).expect("it starts");
    wait_until("the old master follows", || masters[0].info("master_link_status") == "up");
    all_agree(&masters.iter().chain([&replica]).collect::<Vec<_>>());

    let (writer, mut client, mut count) = (Writer::start(replica.port), replica.connect_when_ok(), 0);
    wait_until("writes go on", || writer.rounds() > 2);
    wait_until("the old master is back", || {
        // Voters that have just voted for this shard refuse for a while, so the request is repeated.
        if count % 100 == 1 {
            ask(&masters[0], "CLUSTER FAILOVER");
        }
        let is_served = matches!(client.line("INCR {06S}count"), Value::Integer(_));
        count += i64::from(is_served);
        !is_served && is_master(&masters[0])
    });
    writer.stop();
    assert_eq!(masters[0].connect_when_ok().line("GET {06S}count").text(), count.to_string());
    assert_eq!(masters[0].connect_when_ok().line("LLEN {06S}l"), Value::Integer(2));
    same_data(&masters[0], &replica);
}

#[test]
fn ours_replaces_redis_8() {
    life_of_a_shard(Redis8, Ours);
}

#[test]
fn redis_8_replaces_ours() {
    life_of_a_shard(Ours, Redis8);
}

#[test]
fn ours_replaces_valkey() {
    life_of_a_shard(Valkey, Ours);
}

#[test]
fn valkey_replaces_ours() {
    life_of_a_shard(Ours, Valkey);
}

/// Saves the data of `from` and loads them into `to`. Returns the beginning of the file.
fn carry(from: &Process, to: &Process) -> String {
    assert_eq!(ask(from, "SAVE"), "OK");
    let file = fs::read(from.folder.join("dump.rdb")).expect("it was saved");
    fs::write(to.folder.join("dump.rdb"), &file).expect("a folder of ours");
    assert_eq!(ask(to, "DEBUG RELOAD NOSAVE"), "OK");
    file[..9].escape_ascii().to_string()
}

#[test]
fn files_go_back_to_where_they_came_from() {
    let [ours, redis, valkey] = [Ours, Redis8, Valkey].map(Implementation::master);
    fill(&mut redis.connect_when_ok());
    ask(&ours, "DEBUG SET-ACTIVE-EXPIRE 0");
    carry(&redis, &ours);
    assert_eq!(carry(&ours, &valkey), "REDIS0010");
    for (theirs, magic) in [(&redis, "REDIS0012"), (&valkey, "VALKEY080")] {
        add_timed_hash(theirs);
        let digest = ask(theirs, "DEBUG DIGEST");
        carry(theirs, &ours);
        carry(&ours, &ours);
        assert_eq!(carry(&ours, theirs), magic);
        assert_eq!(ask(theirs, "DEBUG DIGEST"), digest);
        check_timed_hash(theirs);
    }
    ask(&ours, "CONFIG SET rdb-family redis");
    assert_eq!(carry(&ours, &redis), "REDIS0012");
}

#[test]
fn an_unknown_command_stops_replication() {
    let (master, replica) = (Valkey.master(), Ours.empty());
    let mut client = Client::connect(master.port);
    client.line("CONFIG SET repl-diskless-sync-delay 0");
    client.line("MSET {06S}a 1 {06S}b 2");
    attach(&replica, &master);
    client.line("CLUSTER FLUSHSLOT 0");
    for (unknown, name) in [("LATER a", "'LATER'"), ("SET a 1 LATER", "'SET'")] {
        same_data(&master, &replica);
        let before = ask(&replica, "DEBUG DIGEST");
        client.line(&format!("DEBUG REPLICATE {unknown}"));
        client.line("INCR after");
        wait_until("it stops", || replica.info("master_link_stop_reason").contains(name));
        assert_eq!(client.line("WAIT 1 50"), Value::Integer(0));
        assert_eq!(
            (replica.info("master_link_status"), ask(&replica, "DEBUG DIGEST")),
            ("down".into(), before)
        );
        attach(&replica, &master);
    }
    same_data(&master, &replica);
    assert_eq!(ask(&replica, "CLUSTER REPLICATE NO ONE"), "OK");
    all_agree(&[&master, &replica]);
    assert!(is_master(&replica) && replica.connect_when_ok().line("DBSIZE") == Value::Integer(0));
}

#[test]
fn redis_takes_a_stream_whose_first_node_was_emptied() {
    let [ours, redis] = [Ours, Redis8].map(Implementation::master);
    expect(&mut ours.connect_when_ok(), "XADD s 1 a 1;XADD s 5 a 2;XDEL s 5;XTRIM s MINID 3", ":1");
    carry(&ours, &redis);
    expect(&mut redis.connect_when_ok(), "XADD s 5 a 1", "-ERR The ID specified in XADD is equal or smaller");
}

#[test]
fn valkey_cli_reshards_and_rebalances_with_atomic_migration() {
    let (masters, _) = cluster([Ours, Ours, Valkey], &[]);
    let (first, [from, to]) = (address(&masters[0]), [0, 1].map(|at| ask(&masters[at], "CLUSTER MYID")));
    ask(&masters[0], "SET {06S}a 1");
    let reshard =
        ["reshard", &first, "--cluster-from", &from, "--cluster-to", &to, "--cluster-slots", "3000"];
    for (words, owner) in [(&reshard[..], 1), (&["rebalance", &first], 0)] {
        let options = ["--cluster-yes", "--cluster-use-atomic-slot-migration"];
        let output =
            run(&peer_tool("VALKEY_SERVER", "valkey-cli"), &[&["--cluster"], words, &options].concat());
        assert!(output.status.success(), "{output:?}");
        all_agree(&masters.iter().collect::<Vec<_>>());
        assert_eq!(ask(&masters[owner], "GET {06S}a"), "1");
    }
}

#[test]
fn shards_show_announced_ports_and_a_replica_that_was_reset() {
    let (master, replica) = (Ours.master(), Ours.empty());
    ask(&replica, "CONFIG SET cluster-announce-client-port 6400");
    attach(&replica, &master);
    let mut client = Client::connect(master.port);
    wait_until("the port is known", || client.line("CLUSTER SHARDS").to_string().contains("\"port\", :6400"));
    assert_eq!(ask(&replica, "CLUSTER RESET"), "OK");
    let id = ask(&replica, "CLUSTER MYSHARDID");
    let has_id = |shard: &Value| shard.items()[5].text() == id;
    wait_until("it has a shard of its own", || client.line("CLUSTER SHARDS").items().iter().any(has_id));
    let to_itself = format!("CLUSTER SETSLOT 0 MIGRATING {}", ask(&master, "CLUSTER MYID"));
    expect(&mut client, &to_itself, "-ERR Target node is myself");
}
