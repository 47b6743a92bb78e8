//! Searches on several processes: their results, split slots, permissions and lost nodes.

use kit::{Client, Process, ringmaster, wait_until};

use crate::one_server::{Server, expect, next, send};

const CREATE: &str =
    "FT.CREATE i SCHEMA t TEXT g TAG n NUMERIC v VECTOR FLAT 6 TYPE INT8 DIM 4 DISTANCE_METRIC L2";
const COUNT: &str = "FT.SEARCH i * LIMIT 0 0";

/// A process of two cores with all slots, and one without any that has joined it. `b` is a key of the first core.
fn start() -> (Server, Process) {
    let (old, new) = (Server::start(2, &[]), ringmaster(2, &[]));
    for port in [new.port, new.port + 1] {
        expect(&mut old.core(0), &format!("CLUSTER MEET 127.0.0.1 {port}"), "+OK");
    }
    for mut node in nodes(&old, &new) {
        wait_until("it knows all nodes", || {
            node.line("CLUSTER NODES").text().matches("master").count() == 4
                && node.line("CLUSTER INFO").text().contains("state:ok")
        });
    }
    expect(&mut old.client(), CREATE, "+OK");
    await_count(&old, &new, 0);
    (old, new)
}

fn nodes(old: &Server, new: &Process) -> [Client; 4] {
    [old.core(0), old.core(1), Client::connect(new.port), Client::connect(new.port + 1)]
}

fn ask(client: &mut Client, line: &str) -> String {
    send(client, line);
    next(client)
}

fn await_count(old: &Server, new: &Process, count: usize) {
    for mut node in nodes(old, new) {
        wait_until("it finds all documents", || ask(&mut node, COUNT) == format!("*[:{count}]"));
    }
}

/// On a busy machine, a process may be silent for so long that a search gives up.
fn search(client: &mut Client, line: &str) -> String {
    let mut reply = String::new();
    wait_until(line, || {
        reply = ask(client, line);
        !is_passing(&reply)
    });
    reply
}

fn is_passing(reply: &str) -> bool {
    reply.starts_with("-TRYAGAIN") || reply.starts_with("-CLUSTERDOWN")
}

/// Gives the new process half of the slots of each core. No search misses a document meanwhile, or counts one twice.
fn spread(old: &Server, new: &Process, count: usize) {
    for (core, (id, slots)) in new.node_ids(2).iter().zip(["0 4000", "9000 13000"]).enumerate() {
        let source = &mut old.core(core as u16);
        wait_until("the slots have moved", || {
            // A migration fails if the target is too slow.
            if ["", "failed"].contains(&&*source.last_migration_state()) {
                source.line(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slots} NODE {id}"));
            }
            let found = ask(source, COUNT);
            assert!(found == format!("*[:{count}]") || is_passing(&found), "{found}");
            source.last_migration_state() == "success"
        });
    }
    for mut node in nodes(old, new) {
        wait_until("it knows the new owners", || node.line("CLUSTER SLOTS").items().len() == 5);
    }
    await_count(old, new, count);
}

/// Begins to move the slot of `b` key by key.
fn split(source: &mut Client, target: &mut Client) {
    let (from, to) = (source.line("CLUSTER MYID").text(), target.line("CLUSTER MYID").text());
    expect(target, &format!("CLUSTER SETSLOT 3300 IMPORTING {from}"), "+OK");
    expect(source, &format!("CLUSTER SETSLOT 3300 MIGRATING {to}"), "+OK");
}

#[test]
fn each_node_finds_what_one_process_finds() {
    let (old, new) = start();
    let client = &mut old.client();
    let text = |n: usize| "dogs,".repeat(n % 5) + &"cat,".repeat(n % 7);
    client.lines(
        (0..1500).map(|n| format!("HSET d:{n} t x,{} g g{} n {n} v {n:04} pad {n:01000}", text(n), n % 900)),
    );
    let queries = [
        "FT.SEARCH i dog|cat WITHSCORES LIMIT 3 20",
        "FT.SEARCH i * SORTBY n DESC LIMIT 5 1400",
        "FT.SEARCH i \"dog=>[KNN 7 @v $q]\" SORTBY n RETURN 1 n DIALECT 2 PARAMS 2 q 1555",
        "FT.AGGREGATE i cat LOAD 1 pad GROUPBY 1 @t REDUCE SUM 1 @n AS sum SORTBY 1 @t MAX 99",
        "FT.TAGVALS i g",
    ];
    let alone = queries.map(|query| ask(client, query));
    assert!(alone.iter().all(|reply| reply.starts_with("*[") && reply.len() > 100), "{alone:?}");
    spread(&old, &new, 1500);
    for node in &mut nodes(&old, &new)[1..3] {
        queries
            .iter()
            .zip(&alone)
            .for_each(|(query, alone)| assert!(search(node, query) == *alone, "{query}"));
        assert!(search(node, "FT.INFO i").contains("+num_docs, :1500,"));
    }
    expect(client, &format!("MULTI;{COUNT};EXEC"), "*[-ERR a search in a transaction");

    // The other process does not know this user at first.
    let ann = &mut old.client();
    expect(ann, "ACL SETUSER ann on nopass ~d:1?? +@search;AUTH ann x", "+OK");
    assert_eq!(search(ann, COUNT), "*[:100]");
    assert!(search(ann, "FT.INFO i").contains("+num_docs, :100,"));
    expect(&mut Client::connect(new.port), "ACL SETUSER ann on nopass", "+OK");
    assert!(search(ann, COUNT).starts_with("-NOPERM"));

    assert_eq!(search(client, "FT.DROPINDEX i DD"), "+OK");
    nodes(&old, &new).iter_mut().for_each(|node| wait_until("it is empty", || ask(node, "DBSIZE") == ":0"));
    expect(client, COUNT, "-i: no such index");
}

#[test]
fn each_key_of_a_split_slot_counts_once() {
    let (old, new) = start();
    let [source, other, target, _] = &mut nodes(&old, &new);
    source.lines((0..20).map(|n| format!("HSET {{b}}{n} n {n}")));
    split(source, target);
    await_count(&old, &new, 20);
    for n in 0..20 {
        send(source, &format!("MIGRATE 127.0.0.1 {} {{b}}{n} 0 30000", new.port));
        let searcher = if n % 2 == 0 { &mut *other } else { &mut *target };
        expect(searcher, "FT.AGGREGATE i * GROUPBY 0 REDUCE SUM 1 @n AS sum", "*[:1, *[sum, 190]]");
        assert_eq!(next(source), "+OK");
    }
    expect(target, &format!("ASKING;HSET {{b}}new n 1;{COUNT}"), "*[:21]");
}

#[test]
fn a_search_fails_if_a_process_is_lost() {
    let (old, mut new) = start();
    let client = &mut old.client();
    split(&mut old.core(0), &mut Client::connect(new.port));
    await_count(&old, &new, 0);
    new.freeze();
    expect(client, &format!("{COUNT} TIMEOUT 20"), "-Timeout limit was reached");
    new.kill();
    let reply = ask(client, COUNT);
    assert!(is_passing(&reply), "{reply}");
}

#[test]
fn cursors_and_hybrid_searches_span_processes() {
    let (old, new) = start();
    old.client().lines((0..60).map(|n| format!("HSET d:{n} t x,{} n {n} v {n:04}", "dog,".repeat(n % 9))));
    let fused = |node: &mut Client| {
        node.line("FT.HYBRID i SEARCH dog VSIM @v 0033 COMBINE LINEAR 0").items()[3].clone()
    };
    let alone = fused(&mut old.core(0));
    assert_eq!(alone.items().len(), 10);
    spread(&old, &new, 60);
    let [first, sibling, other, _] = &mut nodes(&old, &new);
    assert_eq!(fused(other), alone);
    let page = first.line("FT.AGGREGATE i * SORTBY 1 @n MAX 60 WITHCURSOR COUNT 59");
    let read = format!("FT.CURSOR READ i {}", &page.items()[1].to_string()[1..]);
    expect(other, &read, "-ASK 0 127.0.0.1:");
    drop(new);
    expect(sibling, &read, "*[*[:60, *[n, 59]], :0]");
}

#[test]
fn a_deletion_spares_the_index_that_takes_its_name() {
    let (old, new) = start();
    let [first, _, other, _] = &mut nodes(&old, &new);
    expect(first, "HSET b n 1;FT.CREATE j PREFIX 1 x SCHEMA n TAG", "+OK");
    // This makes the deletion wait for the other process.
    split(first, other);
    await_count(&old, &new, 1);
    expect(other, "CLIENT PAUSE 600000 WRITE", "+OK");
    let deleter = &mut old.core(0);
    send(deleter, "FT.DROPINDEX j DD");
    wait_until("it has begun", || first.line("INFO commandstats").text().contains("ft.dropindex:calls=1"));
    expect(&mut old.client(), "MULTI;FT.DROPINDEX j;FT.CREATE j SCHEMA n TAG;EXEC", "*[+OK, +OK]");
    expect(other, "CLIENT UNPAUSE", "+OK");
    let reply = next(deleter);
    assert!(reply.starts_with("-ERR the index was changed") || is_passing(&reply), "{reply}");
    expect(first, "EXISTS b", ":1");
}

#[test]
fn a_master_that_may_be_replaced_drops_no_index() {
    let (old, new) = start();
    let [source, _, master, replica] = &mut nodes(&old, &new);
    let id = master.line("CLUSTER MYID").text();
    split(source, master);
    expect(master, &format!("CLUSTER SETSLOT 3300 NODE {id}"), "+OK");
    wait_until("the slot has moved", || ask(source, "GET b").starts_with("-MOVED"));
    expect(replica, &format!("CLUSTER REPLICATE {id}"), "+OK");
    wait_until("it knows its replica", || ask(master, "CLUSTER NODES").contains("slave"));
    drop(old);
    expect(master, "CONFIG SET cluster-node-timeout 1000 cluster-require-full-coverage no", "+OK");
    wait_until("it is cut off", || {
        ask(master, "CLUSTER NODES").matches(",fail").count() >= 2
            && ask(master, "CLUSTER INFO").contains("state:fail")
    });
    expect(master, "FLUSHALL", "+OK");
    expect(master, "FT._LIST", "*[i]");
}
