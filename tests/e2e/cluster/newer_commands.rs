//! Commands and directives of Redis 8 and Valkey 9 that a transcript cannot show.

use std::collections::BTreeSet;

use base::Random;
use kit::{Client, Process, Value, encode, ringmaster, ringmaster_with_file, wait_until};

use super::create;
use crate::dataset::server;
use crate::nodes::Implementation::{Ours, Redis8, Valkey};
use crate::nodes::{all_agree, ask};

/// Runs a command on the node that `port` redirects it to.
fn follow(port: u16, line: &str) -> Value {
    let reply = Client::connect(port).line(line);
    match reply.text().strip_prefix("MOVED ").and_then(|rest| rest.rsplit(':').next()) {
        Some(port) => follow(port.parse().expect("a port"), line),
        None => reply,
    }
}

/// Fetches slots to the node at `port`, and waits for the end.
fn import(port: u16, slots: &str) {
    let mut client = Client::connect(port);
    let status = format!(
        "CLUSTER MIGRATION STATUS ID {}",
        client.line(&format!("CLUSTER MIGRATION IMPORT {slots}")).text()
    );
    wait_until("the import is completed", || {
        let status = client.line(&status).to_string();
        assert!(status.contains("import") && !status.contains("failed"), "{status}");
        status.contains("completed")
    });
}

#[test]
fn slots_are_fetched_and_the_whole_cluster_is_scanned() {
    let nodes = [Ours.empty(), Valkey.empty(), Ours.empty()];
    ask(&nodes[1], "CONFIG SET availability-zone west");
    create(&nodes.each_ref());
    let port = nodes[0].port;
    let keys: BTreeSet<String> = (0..200).map(|i| format!("{{{}}}{i}", i % 7)).collect();
    keys.iter().for_each(|key| assert_eq!(follow(port, &format!("SET {key} v")).text(), "OK"));
    for slots in ["5600 5700 9800 9900", "13900 14100"] {
        import(port, slots);
        all_agree(&nodes.each_ref());
    }
    assert_eq!([ask(&nodes[0], "GET {1}1"), ask(&nodes[0], "GET {0}0")], ["v", "v"]);
    assert!(ask(&nodes[0], "CLUSTER MIGRATION IMPORT 5000 6000").contains("different source nodes"));
    let (mut found, mut cursor) = (BTreeSet::new(), "0".to_owned());
    wait_until("the scan ends", || {
        let reply = follow(port, &format!("CLUSTERSCAN {cursor} COUNT 9"));
        let Value::Array(parts) = &reply else { panic!("{reply}") };
        let [next, Value::Array(some)] = &parts[..] else { panic!("{reply}") };
        found.extend(some.iter().map(Value::text));
        cursor = next.text();
        cursor == "0"
    });
    assert_eq!(found, keys);
    for line in ["CLUSTER SLOTS", "CLUSTER SHARDS"] {
        wait_until("the zone is known", || {
            follow(port, line).to_string().contains(r#""availability-zone", "west""#)
        });
    }
}

#[test]
fn a_core_fetches_from_its_sibling() {
    let process = ringmaster(2, &["--bootstrap", "yes"]);
    process.connect_when_ok().line("SET {06S}a 1");
    import(process.port + 1, "0 9");
    let mut taker = Client::connect(process.port + 1);
    assert_eq!(taker.line("TRIMSLOTS RANGES 1 0 9").text(), "ERR the slot 0 is served by this node");
    assert_eq!(taker.line("GET {06S}a").text(), "1");
    taker.line("CLUSTER FLUSHSLOT 0");
    assert_eq!(taker.line("GET {06S}a"), Value::Null);
}

#[test]
fn a_blocked_reader_claims_what_becomes_due() {
    let process = server(&[]);
    let (mut client, mut reader) = (process.connect_when_ok(), process.connect_when_ok());
    for line in ["XADD s 1 a 1", "XGROUP CREATE s g 0", "XREADGROUP GROUP g c STREAMS s >"] {
        client.line(line);
    }
    assert!(reader.line("XREADGROUP GROUP g d BLOCK 0 CLAIM 200 STREAMS s >").to_string().contains("1-0"));
    reader.send(&encode(
        &"XREADGROUP GROUP g e BLOCK 0 CLAIM 999999 STREAMS s >".split(' ').collect::<Vec<_>>(),
    ));
    wait_until("it is blocked", || client.line("CLIENT LIST FLAGS b").text().contains("xreadgroup"));
    client.line("XNACK s g FAIL IDS 1 1");
    assert!(reader.read().expect("a reply").to_string().contains("1-0"));
}

#[test]
fn clients_are_filtered() {
    let process = server(&[]);
    let [mut a, mut b, mut c] = ["a", "b", "c"].map(|name| {
        let mut client = process.connect_when_ok();
        client.call(&["CLIENT", "SETNAME", name]);
        client
    });
    b.line("CLIENT SETINFO LIB-NAME lib");
    c.line("CLIENT CAPA redirect");
    for (filter, expected) in [
        ("IP 127.0.0.1 DB 0", "abc"),
        ("SKIPME yes", "bc"),
        ("LIB-NAME lib", "b"),
        ("NOT-CAPA r NOT-NAME b", "a"),
        ("NOT-ID 777 778 CAPA r", "c"),
        ("IDLE 9999", ""),
    ] {
        let list = a.line(&format!("CLIENT LIST {filter}")).text();
        assert_eq!(
            list.split(' ').filter_map(|field| field.strip_prefix("name=")).collect::<String>(),
            expected,
            "{filter}"
        );
    }
    assert_eq!(a.line("CLIENT KILL NAME b NOT-TYPE pubsub"), Value::Integer(1));
    assert_eq!(b.read(), None);
}

#[test]
fn renamed_commands_have_only_their_new_names() {
    let mut process = ringmaster_with_file(
        1,
        "bootstrap yes\nappendonly yes\nrename-command FLUSHALL \"\"\nrename-command SET Put\n",
    );
    let mut client = process.connect_when_ok();
    for line in ["FLUSHALL", "SET a 1"] {
        assert!(client.line(line).text().starts_with("ERR unknown command"), "{line}");
    }
    assert!(client.call(&["EVAL", "redis.call('flushall')", "0"]).text().contains("Unknown"));
    assert!(!client.line("COMMAND").to_string().contains("\"put\""), "the new name is a secret");
    // The append-only file gets the first as it is, and the second as a SET.
    client.line("PUT {k}a 1");
    client.line("put {k}b 2 EX 9999");
    process.kill();
    process.restart(&[]).expect("it starts");
    assert_eq!(process.connect_when_ok().line("EXISTS {k}a {k}b"), Value::Integer(2));
}

#[test]
fn reads_do_not_protect_a_key_under_lrm() {
    let process = server(&["--maxmemory-policy", "allkeys-lrm"]);
    let mut client = process.connect_when_ok();
    client.line("SET a 1");
    let Value::Bulk(payload) = client.line("DUMP a") else { panic!("a payload") };
    client.call(&[&b"RESTORE"[..], b"b", b"0", &payload, b"IDLETIME", b"1000"]);
    client.line("GET b");
    assert!(matches!(client.line("OBJECT IDLETIME b"), Value::Integer(1000..)));
    client.line("INCR b");
    assert!(matches!(client.line("OBJECT IDLETIME b"), Value::Integer(..1000)));
}

#[test]
fn the_lag_and_the_newest_entry_of_a_stream_are_those_of_redis() {
    let (ours, redis) = (Ours.master(), Redis8.master());
    let (mut clients, mut random) = ([&ours, &redis].map(Process::connect_when_ok), Random::new(48));
    let (mut last, mut lines) = (0, Vec::new());
    for step in 0..3000 {
        let (id, count) = (random.below(last + 2), random.below(6));
        let line = match random.below(12) {
            _ if step % 30 == 0 => {
                (last, lines) = (0, Vec::new());
                "DEL s".to_owned()
            }
            0..4 => {
                last += 1;
                format!("XADD s {last} a 1")
            }
            4 => format!("XDEL s {id}"),
            5 => format!("XDEL s {last}"),
            6 => format!("XTRIM s MAXLEN {count}"),
            7 => format!("XGROUP CREATE s g{} {id} MKSTREAM", count % 2),
            8 => format!(
                "XGROUP SETID s g0 {}",
                if count < 2 { "$ ENTRIESREAD 99".into() } else { id.to_string() }
            ),
            _ => format!("XREADGROUP GROUP g{} c COUNT 2 NOACK STREAMS s >", count % 2),
        };
        lines.push(line.clone());
        for line in [&line, "XINFO GROUPS s", "XREAD STREAMS s +"] {
            let [own, theirs] = clients.each_mut().map(|client| client.line(line));
            assert_eq!(own, theirs, "{line} after {lines:?}");
        }
    }
}
