//! Slot migrations that meet other migrations, flushes, eviction, failovers, and commands on all keys.

use std::collections::BTreeSet;
use std::fs;

use kit::{Client, Process, Value, encode, free_ports, ringmaster, wait_until};

use crate::nodes::{Implementation, all_agree, ask, attach, same_data};
use crate::one_server::{Server, expect, next, send};
use crate::slot_migration::{migrate, state};

/// The slots of the hash tags `{b}` and `{a}`. The first of two nodes has `b`.
const B: u16 = 3300;
const A: u16 = 15495;

/// Two masters with half of the slots each.
fn pair(more: &[&str]) -> [Process; 2] {
    let args = [&["--enable-debug-command", "yes", "--repl-diskless-sync-delay", "0"], more].concat();
    let nodes = [ringmaster(1, &args), ringmaster(1, &args)];
    for (i, node) in nodes.iter().enumerate() {
        ask(node, &format!("CLUSTER ADDSLOTSRANGE {} {}", i * 8192, i * 8192 + 8191));
        ask(node, &format!("CLUSTER SET-CONFIG-EPOCH {}", i + 1));
    }
    ask(&nodes[1], &format!("CLUSTER MEET 127.0.0.1 {}", nodes[0].port));
    wait_until("the cluster is up", || {
        nodes.iter().all(|node| ask(node, "CLUSTER INFO").contains("state:ok"))
    });
    nodes
}

fn count(node: &Process, slot: u16) -> Value {
    Client::connect(node.port).line(&format!("CLUSTER COUNTKEYSINSLOT {slot}"))
}

fn fill(client: &mut Client, prefix: &str, keys: usize, value: &str) {
    let words = (0..keys).flat_map(|i| [format!("{prefix}{i}"), value.to_owned()]);
    assert_eq!(client.call(&["MSET".to_owned()].into_iter().chain(words).collect::<Vec<_>>()).text(), "OK");
}

/// The connection on which a source sends the slot [`B`]. The test plays the source, and so sets the pace.
struct Sender(Client);

impl Sender {
    fn begin(source: &Process, target: &Process) -> Sender {
        let (id, mut client) = (ask(source, "CLUSTER MYID"), Client::connect(target.port));
        let establish = format!("CLUSTER SYNCSLOTS ESTABLISH SOURCE {id} NAME {id} SLOTSRANGE {B} {B}");
        assert_eq!(client.line(&establish).text(), "OK");
        Sender(client)
    }

    /// Sends `CLUSTER SYNCSLOTS word`. Returns whether the target has answered.
    fn say(&mut self, word: &str) -> bool {
        self.0.try_send(&encode(&["CLUSTER", "SYNCSLOTS", word])).is_some() && self.0.read().is_some()
    }

    /// Returns whether the target has run the command.
    fn run(&mut self, line: &str) -> bool {
        self.0.try_send(&encode(&line.split(' ').collect::<Vec<_>>())).is_some() && self.say("ACK")
    }

    /// Grants the slot. Returns whether the target has taken it.
    fn finish(mut self, target: &Process) -> bool {
        if self.say("SNAPSHOT-EOF") && self.say("PAUSED") {
            self.0.try_send(&encode(&["CLUSTER", "SYNCSLOTS", "FAILOVER-GRANTED"]));
        }
        wait_until("the import has ended", || matches!(&*state(target), "success" | "failed"));
        state(target) == "success"
    }
}

/// Neither node hears the other on the bus before both have taken their slot and a write.
#[test]
fn moves_that_cross_keep_the_writes_of_both_new_owners() {
    let nodes = pair(&["--cluster-manual-failover-timeout", "60000"]);
    let moves = [(&nodes[0], &nodes[1], B, "b"), (&nodes[1], &nodes[0], A, "a")];
    for (from, _, _, key) in moves {
        ask(from, &format!("SET {key} old"));
        assert_eq!(ask(from, "DEBUG DROP-CLUSTER-PACKET-FILTER 1"), "OK");
    }
    for (from, to, slot, _) in moves {
        migrate(from, to, &format!("{slot} {slot}"));
    }
    for (_, to, _, key) in moves {
        wait_until("the new owner takes a write", || ask(to, &format!("SET {key} new")) == "OK");
        ask(to, "CLUSTER BUMPEPOCH");
    }
    nodes.iter().for_each(|node| drop(ask(node, "DEBUG DROP-CLUSTER-PACKET-FILTER -1")));
    for (from, to, slot, key) in moves {
        wait_until("one node has the key", || [from, to].iter().any(|n| count(n, slot) == Value::Integer(0)));
        assert_eq!(ask(to, &format!("GET {key}")), "new");
    }
    wait_until("both moves have succeeded", || {
        let jobs = nodes.iter().map(|node| ask(node, "CLUSTER MIGRATION STATUS ALL"));
        jobs.into_iter().all(|jobs| jobs.matches(&format!("{:?}", b"completed")).count() == 2)
    });
}

#[test]
fn what_changes_whole_databases_fails_an_import() {
    let [source, target] = pair(&["--cluster-databases", "2"]);
    for lines in [&["FLUSHALL"][..], &["FLUSHDB"], &["SELECT 1", "FLUSHDB"], &["DEBUG RELOAD"]] {
        let mut sender = Sender::begin(&source, &target);
        assert!(sender.run("SET b 1"));
        let mut client = Client::connect(target.port);
        lines.iter().for_each(|line| assert_eq!(client.line(line).text(), "OK"));
        assert!(!sender.finish(&target), "{lines:?}");
        assert_eq!(count(&target, B), Value::Integer(0), "{lines:?}");
    }
}

#[test]
fn half_imported_keys_are_hidden_and_do_not_expire() {
    let [source, target] = pair(&[]);
    let (mut sender, mut client) = (Sender::begin(&source, &target), Client::connect(target.port));
    assert!(sender.run("SET b 1 PX 1") && sender.run("SET {b}2 2"));
    client.line("SET a 1 PX 20");
    wait_until("a later key has expired", || {
        client.line("DBSIZE") != Value::Integer(3) && count(&target, A) == Value::Integer(0)
    });
    let nothing = ["KEYS *", "KEYS {b}*", "SCAN 0", "SCAN 0 MATCH {b}*", "RANDOMKEY", "DBSIZE"];
    let replies = nothing.map(|line| client.line(line).to_string());
    assert_eq!(replies, ["*[]", "*[]", "*[\"0\", *[]]", "*[\"0\", *[]]", "null", ":0"]);
    assert!(!client.line("INFO keyspace").text().contains("db0"));
    assert!(sender.run("PERSIST b") && sender.finish(&target));
    assert_eq!((client.line("GET b").text(), client.line("DBSIZE")), ("1".to_owned(), Value::Integer(2)));
}

#[test]
fn a_target_without_memory_fails_the_import_rather_than_evict_from_it() {
    let [source, target] = pair(&["--maxmemory-policy", "allkeys-random"]);
    let mut sender = Sender::begin(&source, &target);
    assert!(sender.run("SET b 1"));
    ask(&target, "CONFIG SET maxmemory 1");
    assert_eq!(count(&target, B), Value::Integer(1));
    assert!(!sender.run("SET {b}2 2") && !sender.finish(&target));
}

#[test]
fn setslot_cannot_take_a_half_imported_slot() {
    let [source, target] = pair(&[]);
    let sender = Sender::begin(&source, &target);
    let line = format!("CLUSTER SETSLOT {B} NODE {}", ask(&target, "CLUSTER MYID"));
    assert_eq!(ask(&target, &line), "ERR Slot import in progress.");
    assert!(sender.finish(&target));
}

#[test]
fn a_target_that_becomes_a_replica_of_the_source_keeps_its_copy() {
    let (source, target) = (Implementation::Ours.master(), Implementation::Ours.empty());
    ask(&source, "CONFIG SET repl-diskless-sync-delay 0");
    ask(&source, "SET b 1");
    ask(&target, &format!("CLUSTER MEET 127.0.0.1 {}", source.port));
    wait_until("they have met", || ask(&target, "CLUSTER INFO").contains("state:ok"));
    let sender = Sender::begin(&source, &target);
    attach(&target, &source);
    assert!(!sender.finish(&target));
    assert_eq!(Client::connect(target.port).line("DBSIZE"), Value::Integer(1));
}

#[test]
fn a_manual_failover_ends_an_import() {
    let ([source, target], replica) = (pair(&[]), Implementation::Ours.empty());
    attach(&replica, &target);
    let mut sender = Sender::begin(&source, &target);
    assert!(sender.run("SET b 1"));
    assert_eq!(ask(&replica, "CLUSTER FAILOVER"), "OK");
    wait_until("the roles have changed", || target.info("role") == "slave");
    assert!(!sender.run("SET {b}2 2"));
    wait_until("the keys are gone", || {
        [&target, &replica].map(|node| count(node, B)) == [0, 0].map(Value::Integer)
    });
}

#[test]
fn a_successor_imports_a_slot_with_migrate_only_once_the_copies_of_a_failed_import_are_gone() {
    let ([source, target], replica) = (pair(&[]), Implementation::Ours.empty());
    attach(&replica, &target);
    all_agree(&[&source, &target, &replica]);
    let mut sender = Sender::begin(&source, &target);
    assert!(sender.run("SET b 1"));
    wait_until("the replica has the copy", || count(&replica, B) == Value::Integer(1));
    let line = format!("CLUSTER SETSLOT {B} IMPORTING {}", ask(&source, "CLUSTER MYID"));
    source.freeze();
    // The answer of the source to an earlier ping must not arrive after the promotion.
    wait_until("a ping is unanswered", || {
        let nodes = ask(&replica, "CLUSTER NODES");
        nodes.lines().any(|line| line.ends_with(" 0-8191") && line.split(' ').nth(4) != Some("0"))
    });
    assert_eq!(ask(&replica, "CLUSTER FAILOVER TAKEOVER"), "OK");
    assert_eq!(ask(&replica, &line), format!("TRYAGAIN Hash slot {B} still has keys of a failed import"));
    source.thaw();
    wait_until("it imports", || ask(&replica, &line) == "OK");
    assert_eq!(count(&replica, B), Value::Integer(0));
}

#[test]
fn an_import_closes_its_slot_on_a_replica_that_has_run_an_interrupted_setslot() {
    let args = ["--cluster-manual-failover-timeout", "2000", "--enable-debug-command", "yes"];
    let ([source, target], replicas) = (pair(&args), [(); 2].map(|()| ringmaster(1, &args)));
    replicas.iter().for_each(|replica| attach(replica, &target));
    let [replica, frozen] = &replicas;
    all_agree(&[&source, &target, replica, frozen]);
    let is_open = || ask(replica, "CLUSTER NODES").contains(&format!("[{B}-<-"));
    let line = format!("CLUSTER SETSLOT {B} IMPORTING {} TIMEOUT 60000", ask(&source, "CLUSTER MYID"));
    // SETSLOT waits for one replica, and the other cannot win its election without the source.
    source.freeze();
    frozen.freeze();
    wait_until("its client has left during a failover", || {
        let mut client = Client::connect(target.port);
        let id = client.line("CLIENT ID").integer();
        send(&mut client, &line);
        wait_until("the replica has run it", is_open);
        assert_eq!(ask(replica, "CLUSTER FAILOVER"), "OK");
        wait_until("the target has paused", || target.info("paused_reason") != "none");
        ask(&target, &format!("CLIENT KILL ID {id}"));
        assert_eq!(ask(&target, "SET a 1"), "OK");
        same_data(&target, replica);
        is_open()
    });
    source.thaw();
    frozen.thaw();
    wait_until("the target takes part in migrations", || ask(&target, "CLUSTER INFO").contains("state:ok"));
    let mut sender = Sender::begin(&source, &target);
    assert!(sender.run("SET b 1"));
    wait_until("the replica has the copy", || count(replica, B) == Value::Integer(1));
    assert!(!is_open(), "after a promotion, it would keep the copy");
}

/// The stream is sent first, and acknowledged while 64 MiB follow it.
#[test]
fn changes_of_consumer_groups_during_a_move_arrive() {
    let [source, target] = pair(&["--rdbcompression", "no"]);
    let mut client = Client::connect(source.port);
    for line in [
        "XADD b 1-1 f v",
        "XADD b 2-1 f v",
        "XGROUP CREATE b g 0",
        "XREADGROUP GROUP g c COUNT 1 STREAMS b >",
    ] {
        client.line(line);
    }
    fill(&mut client, "{c}", 64, &"x".repeat(1 << 20));
    let id = ask(&target, "CLUSTER MYID");
    let mut watcher = Client::connect(target.port);
    client.line(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 8000 NODE {id}"));
    wait_until("the stream has arrived", || {
        watcher.line(&format!("CLUSTER COUNTKEYSINSLOT {B}")) == Value::Integer(1)
    });
    let acknowledged = client.line("XACK b g 1-1") == Value::Integer(1);
    wait_until("the slots have moved", || state(&source) == "success");
    let pending = watcher.line("XPENDING b g").to_string();
    assert!(pending.starts_with(if acknowledged { "*[:0," } else { "*[:1," }), "{pending}");
}

/// A process of two cores, and a client of its ingress. With an append-only file, slots are copied between them.
fn two_cores(appendonly: &str) -> (Process, Client) {
    let ingress = free_ports(1);
    let args = ["--bootstrap", "yes", "--appendonly", appendonly, "--ingress-port", &ingress.to_string()];
    let process = ringmaster(2, &args);
    let mut client = Client::connect(ingress);
    wait_until("both cores serve", || client.line("MGET a b").to_string() == "*[null, null]");
    (process, client)
}

/// Begins to move slots from the core `from` to the other. Returns a test of whether that has succeeded.
fn move_between_cores(process: &Process, from: u16, range: &str) -> impl FnMut() -> bool + use<> {
    let id = Client::connect(process.port + 1 - from).line("CLUSTER MYID").text();
    let mut giver = Client::connect(process.port + from);
    assert_eq!(giver.line(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE {range} NODE {id}")).text(), "OK");
    move || {
        let Value::Array(jobs) = giver.line("CLUSTER GETSLOTMIGRATIONS") else { panic!("an array") };
        assert!(!jobs[0].to_string().contains("\"failed\""), "{}", jobs[0]);
        jobs[0].to_string().contains("\"success\"")
    }
}

#[test]
fn the_ingress_counts_each_key_once_while_slots_are_copied() {
    let (process, mut client) = two_cores("yes");
    fill(&mut client, "{b}", 500, "v");
    // The first move takes all slots of its core.
    for (from, range) in [(0, "0 8191"), (1, "0 4000"), (0, "3000 4000"), (1, "3000 4000")] {
        let (mut has_moved, mut looks_after) = (move_between_cores(&process, from, range), 0);
        while looks_after < 3 {
            assert_eq!(client.line("DBSIZE"), Value::Integer(500));
            assert_eq!(client.line(&format!("CLUSTER COUNTKEYSINSLOT {B}")), Value::Integer(500));
            assert!(client.line("INFO keyspace").text().contains("keys=500,"));
            assert!(matches!(client.line("KEYS *"), Value::Array(keys) if keys.len() == 500));
            looks_after += u32::from(has_moved());
        }
    }
    assert_eq!(process.info("role"), "master");
}

#[test]
fn a_scan_of_the_ingress_misses_no_key_whose_slot_moves() {
    let (process, mut client) = two_cores("no");
    fill(&mut client, "key", 1000, "v");
    let (mut cursor, mut seen, mut has_moved) = ("0".to_owned(), Vec::new(), false);
    loop {
        let Value::Array(reply) = client.line(&format!("SCAN {cursor}")) else { panic!("an array") };
        let Value::Array(keys) = &reply[1] else { panic!("an array") };
        seen.extend(keys.iter().map(Value::text));
        cursor = reply[0].text();
        if cursor == "0" {
            break;
        }
        if seen.len() > 600 && !std::mem::replace(&mut has_moved, true) {
            wait_until("unseen slots have moved", move_between_cores(&process, 1, "14000 16383"));
            wait_until("seen slots have moved", move_between_cores(&process, 0, "0 2000"));
        }
    }
    assert_eq!((seen.len(), seen.iter().collect::<BTreeSet<_>>().len()), (1000, 1000));
}

#[test]
fn a_scan_of_the_ingress_finds_both_parts_of_a_slot_that_migrate_has_split() {
    let (process, mut client) = two_cores("no");
    fill(&mut client, "{b}", 400, "v");
    let mut cores = [0, 1].map(|core| Client::connect(process.port + core));
    let ids = cores.each_mut().map(|core| core.line("CLUSTER MYID").text());
    cores[1].line(&format!("CLUSTER SETSLOT {B} IMPORTING {}", ids[0]));
    cores[0].line(&format!("CLUSTER SETSLOT {B} MIGRATING {}", ids[1]));
    let keys: String = (0..150).map(|i| format!(" {{b}}{i}")).collect();
    let line = format!("MIGRATE 127.0.0.1 {} x 0 30000 KEYS{keys}", process.port + 1);
    let words: Vec<&str> = line.split(' ').map(|word| if word == "x" { "" } else { word }).collect();
    assert_eq!(cores[0].call(&words).text(), "OK");
    let script = "local at, seen, count = '0', {}, 0 repeat local page = redis.call('SCAN', at) at = page[1] \
                  for _, key in ipairs(page[2]) do count = count + (seen[key] or 1) seen[key] = 0 end \
                  until at == '0' return count";
    assert_eq!(client.call(&["EVAL", script, "0"]), Value::Integer(400));
}

#[test]
fn a_copy_between_cores_evicts_nothing() {
    let (process, mut client) = two_cores("yes");
    (0..20).for_each(|i| fill(&mut client, &format!("{{b}}{i}:"), 50, &"x".repeat(30_000)));
    let limit = client.info("used_memory").parse::<u64>().unwrap() + (15 << 20);
    assert_eq!(
        client.line(&format!("CONFIG SET maxmemory {limit} maxmemory-policy allkeys-lru")).text(),
        "OK"
    );
    wait_until("the slot has moved", move_between_cores(&process, 0, "0 4000"));
    assert_eq!(client.line("DBSIZE"), Value::Integer(1000));
}

/// Waits until `replica` has the hash `key` of [`write_expiring_hash`].
fn await_hash(replica: &Process, key: &str, kind: Implementation) {
    let mut client = Client::connect(replica.port);
    client.line("READONLY");
    wait_until("the replica has the hash", || client.line(&format!("HLEN {key}")) == Value::Integer(2));
    let times = client.line(&format!("HPEXPIRETIME {key} FIELDS 2 short long"));
    assert_eq!(times.to_string(), "*[:9000000000000, :-1]", "{kind:?}");
}

fn write_expiring_hash(client: &mut Client, key: &str) {
    client.line(&format!("HSET {key} short 1 long 2"));
    assert_eq!(client.line(&format!("HPEXPIREAT {key} 9000000000000 FIELDS 1 short")).to_string(), "*[:1]");
}

#[test]
fn every_replica_gets_a_hash_with_expiring_fields_from_another_core() {
    use Implementation::{Ours, Redis8, Valkey};
    let (process, mut client) = two_cores("no");
    client.line("CONFIG SET repl-diskless-sync-delay 0");
    let replicas = [Redis8, Valkey, Ours].map(|kind| (kind.empty(), kind));
    replicas.iter().for_each(|(replica, _)| attach(replica, &process));
    write_expiring_hash(&mut client, "a");
    assert_eq!(client.line("COPY a b"), Value::Integer(1));
    wait_until("the slot has moved", move_between_cores(&process, 1, &format!("{A} {A}")));
    for (replica, kind) in &replicas {
        ["b", "a"].iter().for_each(|key| await_hash(replica, key, *kind));
    }
}

#[test]
fn replicas_get_payloads_of_the_other_family() {
    use Implementation::{Redis8, Valkey};
    for (origin, kind) in [(Valkey, Redis8), (Redis8, Valkey)] {
        let (origin, master, replica) = (origin.master(), Implementation::Ours.master(), kind.empty());
        ask(&master, "CONFIG SET repl-diskless-sync-delay 0");
        attach(&replica, &master);
        let (mut from, mut to) = (Client::connect(origin.port), Client::connect(master.port));
        write_expiring_hash(&mut from, "h");
        from.call(&["FUNCTION", "LOAD", "#!lua name=lib\nredis.register_function('f', function() end)"]);
        for (dump, restore) in [("FUNCTION DUMP", "FUNCTION RESTORE"), ("DUMP h", "RESTORE h 0")] {
            let Value::Bulk(payload) = from.line(dump) else { panic!("a payload") };
            let words: Vec<&[u8]> = restore.split(' ').map(str::as_bytes).chain([&payload[..]]).collect();
            assert_eq!(to.call(&words).text(), "OK");
        }
        await_hash(&replica, "h", kind);
        assert!(Client::connect(replica.port).line("FUNCTION LIST").to_string().contains("\"lib\""));
    }
}

#[test]
fn no_key_leaves_before_the_replicas_have_the_rest_of_its_transaction() {
    let ([source, target], replica) = (pair(&[]), ringmaster(1, &[]));
    attach(&replica, &source);
    wait_until("the source knows its replica", || ask(&source, "CLUSTER NODES").contains("slave"));
    ask(&source, "MSET {b}1 old {b}2 old");
    ask(&target, &format!("CLUSTER SETSLOT {B} IMPORTING {}", ask(&source, "CLUSTER MYID")));
    ask(&source, &format!("CLUSTER SETSLOT {B} MIGRATING {}", ask(&target, "CLUSTER MYID")));
    replica.freeze();
    ask(&source, "MSET {b}1 new {b}2 new");
    let migrate = |timeout| {
        Client::connect(source.port).line(&format!("MIGRATE 127.0.0.1 {} {{b}}1 0 {timeout}", target.port))
    };
    assert!(migrate(200).text().starts_with("NOREPLICAS"));
    assert_eq!(count(&target, B), Value::Integer(0));
    replica.thaw();
    assert_eq!((migrate(30_000), count(&target, B)), (Value::ok(), Value::Integer(1)));
}

#[test]
fn a_slot_that_a_client_has_emptied_waits_for_the_replicas() {
    for kind in [Implementation::Ours, Implementation::Redis8] {
        let ([source, target], replica) = (pair(&[]), kind.empty());
        attach(&replica, &source);
        wait_until("the source knows its replica", || ask(&source, "CLUSTER NODES").contains("slave"));
        let (id, mut tool) = (ask(&target, "CLUSTER MYID"), Client::connect(source.port));
        ask(&source, "SET b 1");
        ask(&source, &format!("CLUSTER SETSLOT {B} MIGRATING {id}"));
        replica.freeze();
        ask(&source, "DEL b");
        assert!(
            tool.line(&format!("CLUSTER SETSLOT {B} NODE {id} TIMEOUT 100")).text().starts_with("NOREPLICAS")
        );
        tool.send(format!("CLUSTER COUNTKEYSINSLOT {B}\r\n").as_bytes());
        Client::connect(source.port).wait_for_blocked(1);
        replica.thaw();
        assert_eq!(tool.read(), Some(Value::Integer(0)));
    }
}

#[test]
fn both_processes_sync_their_aofs_before_migrate_replies() {
    let options = ["--appendonly", "yes", "--appendfsync", "no"];
    let (source, ingress) = (Server::start(1, &options), free_ports(1));
    let target = ringmaster(1, &[&options[..], &["--ingress-port", &ingress.to_string()]].concat());
    ask(&target, &format!("CLUSTER MEET 127.0.0.1 {}", source.process.port));
    all_agree(&[&source.process, &target]);
    expect(&mut source.client(), "SET b 1;WAITAOF 1 0 1", "*[:0, :0]");
    for (node, state, other) in
        [(&target, "IMPORTING", &source.process), (&source.process, "MIGRATING", &target)]
    {
        assert_eq!(ask(node, &format!("CLUSTER SETSLOT {B} {state} {}", ask(other, "CLUSTER MYID"))), "OK");
    }
    expect(&mut source.core(0), &format!("MIGRATE 127.0.0.1 {} b 0 30000", target.port), "+OK");
    // On the ingress, this covers the writes of all clients.
    let synced =
        [source.ingress, ingress].map(|port| Client::connect(port).line("WAITAOF 1 0 1").to_string());
    assert_eq!(synced, ["*[:1, :0]"; 2]);
}

#[test]
fn a_sibling_whose_claim_is_not_saved_yet_has_not_given_up_when_its_connection_closes() {
    let server = Server::start(2, &["--appendonly", "yes", "--cluster-manual-failover-timeout", "1000"]);
    let ([mut source, mut clock], [mut target, mut killer]) =
        ([0, 0].map(|core| server.core(core)), [1, 1].map(|core| server.core(core)));
    let (id, file) = (
        target.line("CLUSTER MYID").text(),
        server.process.folder.join(format!("{}/nodes.conf", server.process.port + 1)),
    );
    // A folder in its place keeps the file from being replaced.
    wait_until("it is blocked", || fs::remove_file(&file).and_then(|()| fs::create_dir(&file)).is_ok());
    expect(&mut source, &format!("CLUSTER MIGRATESLOTS SLOTSRANGE 3300 3300 NODE {id}"), "+OK");
    wait_until("the target has claimed", || server.process.log().contains("this node serves the slots now"));
    send(&mut killer, "CLIENT KILL TYPE normal");
    send(&mut source, "SET b acknowledged");
    // The time of the migration passes.
    clock.line("BLPOP c 1.5");
    fs::remove_dir(&file).unwrap();
    assert!(next(&mut source).starts_with("-MOVED"));
}

#[test]
fn slot_balance_leaves_a_core_alone_while_migrate_moves_one_of_its_slots() {
    let server = Server::start(3, &["--appendonly", "yes"]);
    let ids = [0, 1].map(|core| server.core(core).line("CLUSTER MYID").text());
    expect(
        &mut server.core(2),
        &format!("CLUSTER MIGRATESLOTS SLOTSRANGE 10923 16383 NODE {}", ids[0]),
        "+OK",
    );
    let (mut source, mut target) = (server.core(0), server.core(1));
    let key = (0..)
        .map(|number: u32| number.to_string())
        .find(|key| base::key_slot(key.as_bytes()).index() == 16383)
        .unwrap();
    wait_until("the slots have moved", || source.line(&format!("SET {key} moved")).text() == "OK");
    wait_until("the target knows", || {
        target.line(&format!("CLUSTER SETSLOT 16383 IMPORTING {}", ids[0])).text() == "OK"
    });
    expect(&mut source, &format!("CLUSTER SETSLOT 16383 MIGRATING {}", ids[1]), "+OK");
    expect(
        &mut source,
        &format!("MIGRATE 127.0.0.1 {} {key} 0 10000;CONFIG SET slot-balance auto", server.process.port + 1),
        "+OK",
    );
    wait_until("it wants to give slots to the empty core", || {
        server.process.log().contains("slot-balance: ")
    });
    assert!(server.process.log().contains("slot-balance: failed to move"));
    expect(&mut server.client(), &format!("GET {key}"), "moved");
}

#[test]
fn a_client_that_a_pause_has_kept_from_its_element_gets_it_after_a_handover() {
    let server = Server::start(2, &[]);
    let (mut worker, mut client) = (server.client(), server.client());
    send(&mut worker, "BLPOP b 0");
    wait_until("it waits", || client.info("blocked_clients") == "1");
    expect(&mut client, "MULTI;LPUSH b job;CLIENT PAUSE 600000 WRITE;EXEC", "*[:1, +OK]");
    server.move_slot("b", 0, 1);
    expect(&mut client, "CLIENT UNPAUSE", "+OK");
    assert_eq!(next(&mut worker), "*[b, job]");
}
