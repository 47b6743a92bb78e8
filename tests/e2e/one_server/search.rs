//! JSON documents and search indexes beside restarts, replicas, slot moves, permissions and other features.

use kit::{Client, Value, has_redis_8_8, wait_until};

use super::{Server, expect, next, send};
use crate::nodes::Implementation::{Ours, Redis8, Valkey};
use crate::nodes::{all_agree, ask, attach};

const CREATE: &str =
    "FT.CREATE docs ON JSON SCHEMA $.color AS color TAG $.n AS n NUMERIC;FT.ALIASADD all docs";

/// Writes documents, of which every second is red. One of them is stored as a tree.
fn fill(client: &mut Client, count: usize) {
    client.lines((0..count).map(|n| {
        format!(r#"JSON.SET doc:{n} $ {{"color":"{}","n":{n},"list":[]}}"#, ["red", "blue"][n % 2])
    }));
    client
        .lines((0..3000).map(|n| format!(r#"JSON.ARRAPPEND doc:0 $.list {{"element":{n},"padding":"é"}}"#)));
}

#[track_caller]
fn check(client: &mut Client, red: usize) {
    let found = format!("*[:{red}, doc:0]");
    expect(client, "FT.SEARCH all @color:{red} NOCONTENT SORTBY n LIMIT 0 1", &found);
    expect(client, "JSON.GET doc:0 $.list[-1].element", "[2999]");
}

#[test]
fn documents_and_indexes_come_back_from_each_kind_of_file_with_any_number_of_cores() {
    for (options, saves) in [
        (&[][..], "SAVE"),
        (&["--appendonly", "yes"], "PING"),
        (&["--appendonly", "yes"], "BGREWRITEAOF"),
        (&["--appendonly", "yes", "--aof-use-rdb-preamble", "no"], "BGREWRITEAOF"),
    ] {
        let mut server = Server::start(2, options);
        let mut client = server.client();
        fill(&mut client, 200);
        expect(
            &mut client,
            "FT.CREATE gone PREFIX 1 h SCHEMA a TAG;HSET h1 a 1;HSET h2 a 1;FT.DROPINDEX gone DD",
            "+OK",
        );
        expect(&mut client, &format!("{CREATE};{saves}"), "+");
        wait_until("the rewrite has ended", || client.info("aof_rewrite_in_progress") == "0");
        for cores in ["2", "3"] {
            server.crash_and_restart(&["--cores", cores]);
            let mut client = server.client();
            wait_until("all cores serve", || client.line("FT._LIST").to_string() == "*[\"docs\"]");
            check(&mut client, 100);
            expect(&mut client, "DBSIZE", ":200");
        }
    }
}

#[test]
fn a_search_follows_expiry_renames_swaps_flushes_and_slot_moves() {
    let server = Server::start(3, &[]);
    let mut client = server.client();
    expect(&mut client, "FT.CREATE i SCHEMA g TAG;HSET a g x;HSET b g x;HSET c g x", ":1");
    let all = "FT.SEARCH i @g:{x} NOCONTENT";
    expect(&mut client, &format!("RENAME c d;{all}"), "*[:3, a, b, d]");
    expect(&mut client, "DEBUG SET-ACTIVE-EXPIRE 0;HSET d other 1;HPEXPIRE d 1 FIELDS 1 g", "*[:");
    wait_until("the expired field is not found", || client.line(all).to_string().starts_with("*[:2,"));
    for (change, found) in [
        ("SWAPDB 0 1", "*[:0]"),
        ("SWAPDB 0 1;SELECT 2;FLUSHDB;SELECT 0", "*[:2, a, b]"),
        ("MOVE b 1;COPY a e", "*[:2, a, e]"),
        ("SET e text;DEBUG RELOAD", "*[:1, a]"),
    ] {
        expect(&mut client, &format!("{change};{all}"), found);
    }
    server.move_slot("a", 2, 0);
    for mut other in [server.client(), server.core(0), server.core(1), server.core(2)] {
        expect(&mut other, all, "*[:1, a]");
    }
    expect(&mut client, &format!("MULTI;HSET f g x;{all};EXEC"), "*[:1, *[:2, a, f]]");
    expect(&mut server.core(1), &format!("MULTI;{all};EXEC"), "*[-ERR search commands in a transaction");
    // Only one core has lost the index, so an application must be able to create it again.
    expect(&mut server.core(1), &format!("FLUSHALL;{all}"), "-i: no such index");
    expect(&mut client, "FT.CREATE i SCHEMA other TAG;FT.CREATE i SCHEMA g TAG", "-Index already exists");
    expect(&mut client, "FLUSHALL;FT._LIST", "*[]");
}

#[test]
fn a_long_search_lets_others_run_and_waits_for_its_index() {
    let server = Server::start(2, &[]);
    let (mut client, mut other) = (server.client(), server.client());
    client.lines((0..60_000).map(|n| format!("HSET h:{n} n {n}")));
    send(&mut client, "FT.CREATE i SCHEMA n NUMERIC;FT.AGGREGATE i * GROUPBY 0 REDUCE SUM 1 @n AS sum;PING");
    wait_until("another client sees the build", || {
        other.line("FT.INFO i").to_string().contains("+indexing, :1")
    });
    assert_eq!([(); 3].map(|()| next(&mut client)), ["+OK", "*[:1, *[sum, 1799970000]]", "+PONG"]);
    // Each row stays within its budget, so that only the timeout can end the search.
    let costly = format!("FT.AGGREGATE i * TIMEOUT 1000 GROUPBY 1 @n APPLY {}1 AS x", "@n+".repeat(4_000));
    expect(&mut client, &costly, "-Timeout limit was reached");
    let with_indexes: u64 = client.info("used_memory").parse().unwrap();
    expect(&mut client, "FT.DROPINDEX i", "+OK");
    wait_until("its memory is free", || {
        client.info("used_memory").parse::<u64>().unwrap() + 4_000_000 < with_indexes
    });
}

/// Sets `maxmemory` to what is used now and `more` bytes, and returns it.
fn limit_memory(client: &mut Client, more: u64, policy: &str) -> u64 {
    let limit = client.info("used_memory").parse::<u64>().unwrap() + more;
    expect(client, &format!("CONFIG SET maxmemory {limit} maxmemory-policy {policy}"), "+OK");
    limit
}

#[test]
fn the_memory_of_a_search_evicts_no_keys() {
    for cores in [1, 8] {
        let server = Server::start(cores, &[]);
        let client = &mut server.client();
        client.lines((0..5000).map(|n| format!("HSET h:{n} b {n:02000}")));
        expect(client, "FT.CREATE i SCHEMA b TAG NOINDEX;FT.SEARCH i * LIMIT 0 0", "*[:5000]");
        limit_memory(client, 4_000_000, "allkeys-lru");
        let distinct = "GROUPBY 0 REDUCE COUNT_DISTINCT 1 @b AS count";
        expect(client, &format!("FT.AGGREGATE i * {distinct}"), "*[:1, *[count, 5000]]");
        let longer = format!("APPLY \"format('{}'{})\" AS b", "%s".repeat(10), ",@b".repeat(10));
        expect(client, &format!("FT.AGGREGATE i * {longer} {distinct}"), "-OOM the running searches");
        expect(client, &format!("FT.AGGREGATE i * {distinct};DBSIZE"), ":5000");
        wait_until("nothing is exempt any more", || {
            client.info("mem_not_counted_for_evict").parse::<u64>().unwrap() < 2_000_000
        });
    }
}

#[test]
fn eviction_frees_the_vectors_of_scattered_keys_and_then_stops() {
    for algorithm in ["FLAT 6", "HNSW 10 M 2 EF_CONSTRUCTION 1"] {
        let server = Server::start(1, &[]);
        let client = &mut server.client();
        expect(
            client,
            &format!("FT.CREATE i SCHEMA v VECTOR {algorithm} TYPE INT8 DIM 4000 DISTANCE_METRIC L2"),
            "+OK",
        );
        // A key takes 4 KB, and 8 more in the index.
        (0..600).for_each(|n| expect(client, &format!("HSET {n} v {n:04000}"), ":1"));
        expect(client, "FT.SEARCH i * LIMIT 0 0", "*[:600]");
        let limit = client.info("used_memory").parse::<u64>().unwrap() - 300 * 12_000;
        expect(client, &format!("CONFIG SET maxmemory {limit} maxmemory-policy allkeys-random"), "+OK");
        wait_until("the memory is free", || {
            client.info("used_memory").parse::<u64>().unwrap() < limit + 500_000
        });
        expect(client, "SET a 1", "+OK");
        let evicted: u64 = client.info("evicted_keys").parse().unwrap();
        assert!(evicted < 450, "{algorithm}: {evicted}");
    }
}

#[test]
fn an_index_that_does_not_fit_waits_for_memory() {
    for cores in [1, 8] {
        let server = Server::start(cores, &[]);
        let client = &mut server.client();
        let words = |n: usize| Vec::from_iter((0..40).map(|at| format!("w{n}x{at}"))).join(",");
        client.lines((0..4000).map(|n| format!("HSET h:{n} g {}", words(n))));
        let limit = limit_memory(client, 1_000_000, "noeviction");
        expect(client, "FT.CREATE i SCHEMA g TAG", "+OK");
        for line in ["FT.SEARCH i *", "FT.TAGVALS i g", "FT.DROPINDEX i DD"] {
            expect(client, line, "-OOM the index cannot be completed");
        }
        assert!(client.line("FT.INFO i").to_string().contains("+indexing, :1"));
        assert!(client.info("used_memory").parse::<u64>().unwrap() < limit * 3 / 2);
        expect(client, "CONFIG SET maxmemory 0", "+OK");
        wait_until("the build has ended", || client.line("FT.INFO i").to_string().contains("+indexing, :0"));
        expect(client, "FT.SEARCH i * LIMIT 0 0", "*[:4000]");
    }
}

#[test]
fn documents_that_a_transaction_writes_in_turn_are_read_once() {
    let server = Server::start(1, &[]);
    let client = &mut server.client();
    // Each reading of these fails, and is counted.
    let writes = String::from_iter((0..50).map(|n| format!("HSET a n x{n};HSET b n x{n};")));
    expect(client, "FT.CREATE i SCHEMA n NUMERIC;FT.SEARCH i *", "*[:0");
    expect(client, &format!("MULTI;{writes}EXEC"), "*[");
    let info = client.line("FT.INFO i").to_string();
    assert!(info.contains("+hash_indexing_failures, :2,"), "{info}");
}

#[test]
fn the_fields_of_ft_info_are_where_node_redis_4_reads_them() {
    let server = Server::start(2, &[]);
    let client = &mut server.client();
    // The search waits for the first scan, which could count the failure a second time.
    expect(client, "FT.CREATE i STOPWORDS 1 x SCHEMA t TEXT n NUMERIC;FT.SEARCH i *", "*[:0");
    expect(client, "HSET a t one,two;HSET b n text", ":1");
    let Value::Array(info) = client.line("FT.INFO i") else { panic!("FT.INFO gives no array") };
    for (at, field) in [
        (8, "+num_docs :1"),
        (12, "+num_terms :2"),
        (38, "+hash_indexing_failures :1"),
        (42, "+percent_indexed \"1\""),
        (44, "+gc_stats *["),
        (46, "+cursor_stats *["),
        (48, "+stopwords_list *[\"x\"]"),
    ] {
        let found = format!("{} {}", info[at], info[at + 1]);
        assert!(found.starts_with(field), "{found} at {at}");
    }
}

#[test]
fn users_find_and_delete_only_their_own_keys() {
    let server = Server::start(2, &[]);
    let client = &mut server.client();
    expect(client, "FT.CREATE i SCHEMA g TAG;HSET own:1 g mine;HSET other:1 g secret", ":1");
    expect(
        client,
        "ACL SETUSER ann on nopass ~own:* +@search +@json;AUTH ann x;FT.SEARCH i * NOCONTENT",
        "*[:1, own:1]",
    );
    expect(client, "FT.SEARCH i @g:{secret} LIMIT 0 0", "*[:0]");
    expect(client, "FT.AGGREGATE i * GROUPBY 1 @g", "*[:1, *[g, mine]]");
    expect(client, "FT.TAGVALS i g", "*[mine]");
    expect(client, "FT.DROPINDEX i DD", "-NOPERM");
    expect(client, "AUTH default x;DBSIZE", ":2");
    expect(client, "FT.CREATE numbers PREFIX 1 other: SCHEMA g NUMERIC", "+OK");
    for (user, sees_failure) in [("default", true), ("ann", false)] {
        expect(client, &format!("AUTH {user} x;FT.SEARCH numbers *"), "*[:0]");
        let info = client.line("FT.INFO numbers").to_string();
        assert_eq!(info.contains("other:1") || info.contains("secret"), sees_failure, "{info}");
    }
}

#[test]
fn json_mset_is_all_or_nothing_on_several_cores() {
    let server = Server::start(2, &[]);
    let client = &mut server.client();
    expect(client, "CONFIG SET notify-keyspace-events Ed;JSON.MSET a $ [1] b $ [2]", "+OK");
    for refused in ["a $ 3 b $ x", "a $ x b $ 3", "b $ 3 c $.x 3", "a $ 3 b $[5] 3"] {
        expect(client, &format!("JSON.MSET {refused}"), "-");
        expect(client, "JSON.MGET a b c $[0]", "*[[1], [2], null]");
    }
    let subscriber = &mut server.client();
    expect(subscriber, "SUBSCRIBE __keyevent@0__:json.numincrby", "*[subscribe");
    expect(client, "JSON.NUMINCRBY a $[0] 1", "[2]");
    assert_eq!(next(subscriber), "*[message, __keyevent@0__:json.numincrby, a]");
}

#[test]
fn replicas_of_the_ingress_and_of_a_core_search_too() {
    let (master, follower) = (Server::start(3, &[]), Server::start(2, &[]));
    let (client, reader) = (&mut master.client(), &mut follower.client());
    fill(client, 100);
    expect(client, CREATE, "+OK");
    expect(reader, &format!("REPLICAOF 127.0.0.1 {}", master.ingress), "+OK");
    wait_until("the link is up", || reader.info("master_link_status") == "up");
    expect(
        client,
        "FT.ALTER docs SCHEMA ADD $.t AS t TEXT;JSON.DEL doc:2;JSON.SET doc:1 $.t '\"words\"';WAIT 1 0",
        ":1",
    );
    check(reader, 49);
    expect(reader, "FT.SEARCH docs word NOCONTENT", "*[:1, doc:1]");
    expect(reader, "FT.DROPINDEX docs", "-READONLY");
    expect(client, "FT.DROPINDEX docs DD;WAIT 1 0", ":1");
    expect(reader, "DBSIZE;FT._LIST", "*[]");

    let (node, replica) = (Ours.master(), Ours.empty());
    let client = &mut node.connect_when_ok();
    fill(client, 100);
    expect(client, "FT.CREATE docs ON JSON SCHEMA $.color AS color TAG $.n AS n NUMERIC", "+OK");
    attach(&replica, &node);
    expect(client, "FT.ALIASADD all docs;JSON.DEL doc:2;WAIT 1 0", ":1");
    let reader = &mut Client::connect(replica.port);
    expect(reader, "READONLY", "+OK");
    check(reader, 49);
}

#[test]
fn a_server_with_some_of_the_slots_refuses_to_search_and_keeps_documents_from_nodes_without_json() {
    for other in [Valkey, Redis8].into_iter().filter(|other| matches!(other, Valkey) || has_redis_8_8()) {
        let (ours, theirs) = (Ours.master(), other.empty());
        ask(&theirs, &format!("CLUSTER MEET 127.0.0.1 {}", ours.port));
        all_agree(&[&ours, &theirs]);
        let (client, id) = (&mut ours.connect_when_ok(), ask(&theirs, "CLUSTER MYID"));
        expect(client, "FT.CREATE i ON JSON SCHEMA $[0] AS n NUMERIC;JSON.SET b $ [1]", "+OK");
        let migrate = |slot: u16, outcome: &str| {
            let (node, line, status) = match other {
                Redis8 => (
                    &theirs,
                    format!("CLUSTER MIGRATION IMPORT {slot} {slot}"),
                    "CLUSTER MIGRATION STATUS ALL",
                ),
                _ => (
                    &ours,
                    format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {id}"),
                    "CLUSTER GETSLOTMIGRATIONS",
                ),
            };
            ask(node, &line);
            // Redis retries a refused import without giving the reason; the source has it.
            let is_retried = outcome.contains("JSON");
            let (witness, status) =
                if is_retried { (&ours, "CLUSTER GETSLOTMIGRATIONS") } else { (node, status) };
            wait_until(outcome, || Client::connect(witness.port).line(status).to_string().contains(outcome));
            if is_retried {
                ask(node, "CLUSTER MIGRATION CANCEL ALL");
            }
        };
        migrate(3300, if matches!(other, Redis8) { "have JSON documents" } else { "failed" });
        expect(client, "JSON.GET b", "[1]");
        migrate(0, if matches!(other, Redis8) { "completed" } else { "success" });
        wait_until(
            "it refuses",
            || matches!(client.line("FT.SEARCH i *"), Value::Error(text) if text.contains("all slots")),
        );
    }
}
