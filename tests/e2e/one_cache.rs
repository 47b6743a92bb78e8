//! The cores of a process evict as one cache, and only for data.

use kit::{Client, Process, Value, encode, free_ports, ringmaster, wait_until};

const MIB: u64 = 1 << 20;

/// A process that may use `megabytes` more than at its start, and a client of its ingress.
fn cache(cores: u16, policy: &str, megabytes: u64) -> (Process, Client) {
    let port = free_ports(1);
    let options = ["--bootstrap", "yes", "--save", "", "--enable-debug-command", "yes"];
    let server = ringmaster(cores, &[&options[..], &["--ingress-port", &port.to_string()]].concat());
    let mut client = Client::connect_when_ok(port);
    let limit = client.info_number::<u64>("used_memory") + megabytes * MIB;
    assert_eq!(client.line(&format!("CONFIG SET maxmemory-policy {policy} maxmemory {limit}")), Value::ok());
    (server, client)
}

/// Sets `count` keys to 1,000 bytes each.
fn fill(client: &mut Client, prefix: &str, count: u64, options: &str) {
    let value = "v".repeat(1000);
    client.lines((0..count).map(|n| format!("SET {prefix}{n} {value}{options}")));
}

fn existing(client: &mut Client, prefix: &str) -> usize {
    match client.line(&format!("KEYS {prefix}*")) {
        Value::Array(keys) => keys.len(),
        other => panic!("{other}"),
    }
}

#[test]
fn the_worst_keys_go_whichever_core_has_most() {
    let (_server, mut client) = cache(4, "volatile-ttl", 12);
    fill(&mut client, "{tag}", 6000, " EX 9000");
    fill(&mut client, "page", 30_000, " EX 1000");
    let (tagged, pages) = (existing(&mut client, "{tag}"), existing(&mut client, "page"));
    assert!(tagged > 5700 && (3000..7000).contains(&pages), "{tagged} and {pages}");
}

#[test]
fn a_write_is_refused_only_when_no_core_has_a_key_to_evict() {
    let (server, mut client) = cache(2, "volatile-lru", 10);
    fill(&mut client, "{a}", 8000, " EX 1000");
    let mut first = Client::connect(server.port);
    fill(&mut first, "{b}", 8000, "");
    let value = "v".repeat(1000);
    let refusal = (0..4000)
        .map(|n| first.line(&format!("SET {{b}}more{n} {value}")))
        .find(|reply| *reply != Value::ok());
    assert!(refusal.is_some_and(|reply| reply.text().starts_with("OOM")));
    assert_eq!(existing(&mut client, "{a}"), 0);
}

#[test]
fn a_burst_of_messages_for_a_slow_sibling_evicts_nothing() {
    let (server, mut client) = cache(2, "allkeys-lru", 10);
    fill(&mut client, "{b}", 4000, "");
    let (mut publisher, mut subscriber) = (Client::connect(server.port), Client::connect(server.port + 1));
    subscriber.lines((0..300).map(|n| format!("PSUBSCRIBE *:room{n}:*")));
    let message = encode(&["PUBLISH", "news:of:the:day:for:all", &"m".repeat(1000)]);
    publisher.send(&message.repeat(30_000));
    assert!((0..30_000).all(|_| matches!(publisher.read(), Some(Value::Integer(_)))));
    assert_eq!(client.info("evicted_keys"), "0");
}

#[test]
fn a_subscriber_that_does_not_read_evicts_nothing() {
    let (server, mut client) = cache(1, "allkeys-lru", 10);
    fill(&mut client, "key", 6000, "");
    let mut subscriber = Client::connect(server.port);
    subscriber.line("SUBSCRIBE news");
    for (len, count) in [(1000, 25_000), (10_000, 2500)] {
        client.lines(vec![format!("PUBLISH news {}", "m".repeat(len)); count]);
        assert!(client.info_number::<u64>("mem_not_counted_for_evict") > 10 * MIB);
        assert!((0..count).all(|_| subscriber.read().is_some()));
    }
    wait_until("its buffer counts again", || client.info_number::<u64>("mem_not_counted_for_evict") < MIB);
    assert_eq!(client.info("evicted_keys"), "0");
}

#[test]
fn the_full_sync_of_a_replica_evicts_no_key_of_its_sibling() {
    let args = [
        "--save",
        "",
        "--repl-diskless-sync-delay",
        "0",
        "--repl-backlog-size",
        "16kb",
        "--enable-debug-command",
        "yes",
    ];
    let (other, mixed) = (ringmaster(1, &args), ringmaster(2, &args));
    let [mut source, mut master, mut replica] = [other.port, mixed.port, mixed.port + 1].map(Client::connect);
    assert_eq!(master.line("CLUSTER ADDSLOTSRANGE 0 8191"), Value::ok());
    assert_eq!(source.line("CLUSTER ADDSLOTSRANGE 8192 16383"), Value::ok());
    for port in [mixed.port, mixed.port + 1] {
        assert_eq!(source.line(&format!("CLUSTER MEET 127.0.0.1 {port}")), Value::ok());
    }
    let follow = format!("CLUSTER REPLICATE {}", source.line("CLUSTER MYID").text());
    wait_until("it follows", || replica.line(&follow) == Value::ok());
    wait_until("both serve", || {
        master.line("SET b 1") == Value::ok()
            && source.line("SET a 1") == Value::ok()
            && replica.info("master_link_status") == "up"
    });
    fill(&mut master, "{b}", 15_000, "");
    fill(&mut source, "{a}", 15_000, "");
    assert_eq!(source.line("WAIT 1 0"), Value::Integer(1));
    let limit =
        master.info_number::<u64>("used_memory") + replica.info_number::<u64>("used_memory") + 4 * MIB;
    assert_eq!(
        master.line(&format!("CONFIG SET maxmemory-policy allkeys-lru maxmemory {limit}")),
        Value::ok()
    );
    let syncs = source.info("sync_full");
    source.lines(
        ["CONFIG SET rdb-key-save-delay 50", "DEBUG CHANGE-REPL-ID", "CLIENT KILL TYPE replica"]
            .map(String::from),
    );
    wait_until("the replica has loaded the keys again", || {
        master.line("GET {b}0");
        source.info("sync_full") != syncs
            && replica.info("master_link_status") == "up"
            && replica.info("lazyfree_pending_objects") == "0"
    });
    assert_eq!(master.line("DBSIZE"), Value::Integer(15_001));
}

#[test]
fn an_endless_pipeline_on_the_ingress_leaves_the_cache_full() {
    let (_server, mut client) = cache(4, "allkeys-lru", 20);
    let value = "v".repeat(100);
    let requests: Vec<u8> = (0..400_000).flat_map(|n| encode(&["SET", &format!("key{n}"), &value])).collect();
    client.send(&requests);
    assert!((0..400_000).all(|_| client.read() == Some(Value::ok())));
    assert!(existing(&mut client, "key") > 90_000);
}

#[test]
fn a_pipeline_of_reads_of_one_large_value_evicts_nothing() {
    let (_server, mut client) = cache(2, "allkeys-lru", 10);
    // One of the two is on the other core.
    for key in ["a", "b"] {
        assert_eq!(client.call(&["SET", key, &"v".repeat(100_000)]), Value::ok());
        client.send(&encode(&["GET", key]).repeat(300));
        assert!((0..300).all(|_| client.read().is_some_and(|reply| reply.text().len() == 100_000)));
    }
    assert_eq!(client.info("evicted_keys"), "0");
}

#[test]
fn slots_that_change_cores_in_a_full_process_evict_nothing() {
    let (server, mut client) = cache(2, "allkeys-lru", 12);
    fill(&mut client, "{b}", 9000, "");
    let ids = server.node_ids(2);
    for turn in 0..10 {
        let mut source = Client::connect(server.port + turn % 2);
        let order =
            format!("CLUSTER MIGRATESLOTS SLOTSRANGE 3300 3300 NODE {}", ids[1 - usize::from(turn % 2)]);
        wait_until("the move begins", || source.line(&order) == Value::ok());
        let mut target = Client::connect(server.port + 1 - turn % 2);
        wait_until("the slot has moved", || target.line("EXISTS {b}0") == Value::Integer(1));
    }
    assert_eq!(client.info("evicted_keys"), "0");
}

#[test]
fn writes_go_on_while_the_core_with_the_oldest_keys_is_stalled() {
    let (server, mut client) = cache(2, "volatile-ttl", 10);
    fill(&mut client, "{a}", 4000, " EX 1000");
    let (mut first, mut stalled) = (Client::connect(server.port), Client::connect(server.port + 1));
    stalled.send(&[encode(&["DEBUG", "LOG", "stalls"]), encode(&["DEBUG", "SLEEP", "1000"])].concat());
    wait_until("it stalls", || server.log().contains("LOG: stalls"));
    fill(&mut first, "{b}", 20_000, " EX 9000");
    assert_eq!(first.line("EXISTS {b}19999"), Value::Integer(1));
    assert!(first.info_number::<u64>("evicted_keys") > 10_000);
}

#[test]
fn a_write_is_accepted_at_once_when_a_flush_has_made_room() {
    let (_server, mut client) = cache(2, "noeviction", 4);
    for flush in ["FLUSHALL SYNC", "FLUSHDB SYNC"].repeat(3) {
        fill(&mut client, "{a}", 3000, "");
        assert_eq!(client.line("SETRANGE {a} 3000000 x"), Value::Integer(3_000_001));
        assert!(client.line("SET {a} 1").text().starts_with("OOM"));
        assert_eq!([client.line(flush), client.line("SET b 1")], [Value::ok(), Value::ok()]);
    }
}

#[test]
fn the_file_buffers_of_a_save_evict_nothing() {
    let (_server, mut client) = cache(4, "allkeys-lru", 4);
    fill(&mut client, "key", 2000, "");
    client.lines(["CONFIG SET rdb-key-save-delay 500", "BGSAVE"].map(String::from));
    wait_until("it has saved", || client.info("rdb_bgsave_in_progress") == "0");
    assert_eq!(existing(&mut client, "key"), 2000);
}

#[test]
fn a_little_garbage_opens_no_server_that_is_far_over_its_limit() {
    for (cores, policy) in [(1, "noeviction"), (2, "noeviction"), (1, "volatile-lru"), (2, "volatile-ttl")] {
        let (_server, mut client) = cache(cores, policy, 15);
        let members = |part: u32| (0..1000).map(|n| format!(" {part}:{n}")).collect::<String>();
        client.lines((0..200).map(|part| format!("SADD a{}", members(part))));
        assert_eq!(client.line("SETRANGE b 50000000 x"), Value::Integer(50_000_001));
        client.send(b"UNLINK a\r\nSET a 1\r\n");
        assert!(client.read().and(client.read()).unwrap().text().starts_with("OOM"));
    }
}

#[test]
fn the_garbage_of_a_sibling_does_not_either() {
    let (_server, mut client) = cache(2, "noeviction", 15);
    let members = |part: u32| (0..1000).map(|n| format!(" {part}:{n}")).collect::<String>();
    client.lines((0..100).map(|part| format!("SADD a{}", members(part))));
    let writes = String::from_iter((0..20).map(|n| format!("SETRANGE {{b}}{n} 1000000 x\r\n")));
    client.send(
        format!("MULTI\r\nSETRANGE b 50000000 x\r\nUNLINK a\r\nEXEC\r\nEXISTS a\r\n{writes}").as_bytes(),
    );
    let replies = Vec::from_iter((0..25).map(|_| client.read().unwrap()));
    assert!(replies[5..].iter().all(|reply| reply.text().starts_with("OOM")), "{replies:?}");
}
