//! A script or a transaction is refused before its first write, or not at all.

use std::net::TcpListener;

use kit::{Client, Process, ringmaster, wait_until};

use crate::nodes::{ask, attach, is_master};
use crate::one_server::{Server, expect, next, send};

/// The slot of `b`, which is on the first core.
const SLOT: u16 = 3300;

/// Begins a script on the second core that debits `a`, computes for a while, and only then turns to `b`.
fn begin_transfer(server: &Server) -> Client {
    let mut caller = server.client_on(1);
    expect(&mut caller, "SET a 1;SET b 0", "+OK");
    let script = "redis.call('decr', KEYS[1]) redis.log(redis.LOG_WARNING, 'debited') \
        for i = 1, 6e7 do end return redis.call('incr', string.lower('b'))";
    send(&mut caller, &format!("EVAL \"{script}\" 1 a"));
    wait_until("the script has written", || server.process.log().contains("debited"));
    caller
}

fn patient_server(more: &[&str]) -> Server {
    Server::start(2, &[&["--busy-reply-threshold", "60000"], more].concat())
}

/// An empty master that knows all cores, and its ID.
fn join(server: &Server) -> (Process, String) {
    let other = ringmaster(1, &[]);
    ask(&other, &format!("CLUSTER MEET 127.0.0.1 {}", server.process.port));
    let id = other.connect_when_ok().line("CLUSTER MYID").text();
    wait_until("all know it", || {
        (0..2).all(|core| server.core(core).line("CLUSTER NODES").text().contains(&id))
    });
    (other, id)
}

/// A replica of the first core.
fn add_replica(server: &Server, args: &[&str]) -> Process {
    let replica = ringmaster(1, args);
    attach(&replica, &server.process);
    replica.connect_when_ok();
    wait_until("all know it", || {
        (0..2).all(|core| server.core(core).line("CLUSTER NODES").text().contains("slave"))
    });
    replica
}

fn open_slot(source: &mut Client, target: &mut Client) {
    let [from, to] = [&mut *source, &mut *target].map(|node| node.line("CLUSTER MYID").text());
    expect(target, &format!("CLUSTER SETSLOT {SLOT} IMPORTING {from}"), "+OK");
    expect(source, &format!("CLUSTER SETSLOT {SLOT} MIGRATING {to}"), "+OK");
}

/// Sends `b` to a target that does not answer until it is dropped.
fn begin_migrate(source: &mut Client) -> impl Sized + use<> {
    let target = TcpListener::bind("127.0.0.1:0").unwrap();
    send(source, &format!("MIGRATE 127.0.0.1 {} b 0 60000", target.local_addr().unwrap().port()));
    target.accept().unwrap()
}

#[test]
fn migrate_waits_for_a_script_on_another_core() {
    let server = patient_server(&[]);
    let (mut source, mut caller) = (server.core(0), begin_transfer(&server));
    let _target = begin_migrate(&mut source);
    assert_eq!(next(&mut caller), ":1");
}

#[test]
fn a_slot_migration_waits_for_a_script_on_another_core() {
    let server = patient_server(&[]);
    let (other, id) = join(&server);
    let mut caller = begin_transfer(&server);
    expect(&mut server.core(0), &format!("CLUSTER MIGRATESLOTS SLOTSRANGE {SLOT} {SLOT} NODE {id}"), "+OK");
    assert_eq!(next(&mut caller), ":1");
    wait_until("the credit has moved", || ask(&other, "GET b") == "1");
}

#[test]
fn a_manual_failover_waits_for_a_script_on_another_core() {
    let patience = ["--cluster-manual-failover-timeout", "60000"];
    let server = patient_server(&[&patience[..], &["--ingress-standalone", "yes"]].concat());
    let replica = add_replica(&server, &patience);
    let mut caller = begin_transfer(&server);
    assert_eq!(ask(&replica, "CLUSTER FAILOVER"), "OK");
    assert_eq!(next(&mut caller), ":1");
    wait_until("the replica serves the credit", || is_master(&replica) && ask(&replica, "GET b") == "1");
    wait_until("the other core knows", || {
        server.core(1).line("GET b").text().ends_with(&format!(":{}", replica.port))
    });
    expect(&mut caller, r#"EVAL "redis.call('decr', KEYS[1]) redis.call('incr', 'b')" 1 a"#, "-TRYAGAIN");
    expect(&mut caller, "GET a", "0");
}

#[test]
fn a_script_waits_for_a_slow_one_on_the_port_of_another_core() {
    let server = Server::start(2, &["--busy-reply-threshold", "10"]);
    let (mut slow, mut caller) = (server.core(0), server.client_on(1));
    send(&mut slow, r#"EVAL "while true do end" 0"#);
    wait_until("it is suspended", || ask(&server.process, "PING").starts_with("BUSY"));
    send(&mut caller, r#"EVAL "redis.call('decr', KEYS[1]) return redis.call('incr', 'b')" 1 a"#);
    wait_until("the script has begun", || server.core(1).line("EXISTS a") != kit::Value::Integer(0));
    expect(&mut server.core(0), "SCRIPT KILL", "+OK");
    assert_eq!(next(&mut caller), ":1");
}

#[test]
fn a_script_on_the_own_port_waits_for_keys_of_other_slots() {
    let server = Server::start(1, &[]);
    let (mut source, mut caller) = (server.core(0), server.core(0));
    expect(&mut caller, "SET b 0", "+OK");
    let target = begin_migrate(&mut source);
    send(&mut caller, r#"EVAL "redis.call('decr', KEYS[1]) return redis.call('incr', 'b')" 1 a"#);
    wait_until("it has arrived", || ask(&server.process, "CLIENT LIST").contains("cmd=eval"));
    drop(target);
    assert_eq!(next(&mut caller), ":1");
}

#[test]
fn a_slot_that_is_half_in_another_process_tears_nothing() {
    let server = Server::start(2, &[]);
    let (other, _) = join(&server);
    expect(&mut server.client(), "SET b 0", "+OK");
    open_slot(&mut server.core(0), &mut Client::connect(other.port));
    for mut client in [server.core(0), server.client_on(0), server.client_on(1)] {
        let undeclared = r#"EVAL "redis.call('incr', KEYS[1]) redis.call('incr', '{b}' .. 1)" 1 b"#;
        expect(&mut client, undeclared, "-TRYAGAIN");
        expect(&mut client, &format!("MULTI;INCR b;{undeclared};EXEC"), "-TRYAGAIN");
        expect(&mut client, "GET b", "0");
        let again =
            r#"EVAL "repeat redis.call('del', KEYS[1]) until 1 return redis.call('set', KEYS[1], 0)" 1 b"#;
        expect(&mut client, again, "+OK");
        expect(&mut client, &format!("MULTI;DEL b;{again};DEL b;SET b 0;EXEC"), "*[:1, +OK, :1, +OK]");
    }
}

#[test]
fn a_slot_that_is_on_two_cores_tears_nothing() {
    let server = Server::start(2, &[]);
    expect(&mut server.client(), "SET a 0;RPUSH {b}1 job", ":1");
    open_slot(&mut server.core(0), &mut server.core(1));
    for mut client in [server.client_on(0), server.client_on(1)] {
        for request in [
            "MULTI;INCR a;RPOPLPUSH {b}1 {b}2;EXEC",
            "MULTI;INCR a;SORT {b}1 ALPHA GET {b}*;EXEC",
            "MULTI;RPUSH {b}1 more;MOVE {b}1 1;EXEC",
            r#"EVAL "redis.call('incr', 'a') redis.call('rpoplpush', KEYS[1], KEYS[2])" 2 {b}1 {b}2"#,
            r#"EVAL "redis.call('incr', 'a') redis.call('swapdb', 0, 1)" 0"#,
        ] {
            expect(&mut client, request, "-");
            expect(&mut client, "MULTI;GET a;LLEN {b}1;EXEC", "*[0, :1]");
        }
        expect(&mut client, r#"EVAL "redis.call('incr', 'c') return redis.call('incr', '{b}' .. 3)" 0"#, ":");
    }
}

#[test]
fn a_move_that_cannot_go_on_refuses_scripts_that_may_use_its_keys() {
    let server = Server::start(2, &[]);
    let (mut source, mut client, id) =
        (server.core(0), server.client_on(1), server.process.node_ids(2).remove(1));
    expect(&mut source, &format!("SET b 1;CLUSTER SETSLOT {SLOT} MIGRATING {id}"), "+OK");
    expect(
        &mut client,
        r#"EVAL "redis.call('incr', KEYS[1]) redis.call('incr', '{b}1')" 1 {a}"#,
        "-TRYAGAIN",
    );
    open_slot(&mut source, &mut server.core(1));
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    expect(
        &mut source,
        &format!("MIGRATE 127.0.0.1 {} b 0 300", silent.local_addr().unwrap().port()),
        "-IOERR",
    );
    expect(
        &mut client,
        r#"EVAL "redis.call('incr', KEYS[1]) redis.call('del', string.lower('b'))" 1 {a}"#,
        "-TRYAGAIN",
    );
    expect(&mut client, "EXISTS {a}", ":0");
}

#[test]
fn full_memory_does_not_stop_a_script_after_its_transaction_has_written() {
    let server = Server::start(1, &[]);
    let mut client = server.core(0);
    expect(&mut client, r#"SET b 1;MULTI;DEL b;EVAL "return redis.call('incr', KEYS[1])" 1 {b}2"#, "+QUEUED");
    expect(&mut server.core(0), "CONFIG SET maxmemory 1", "+OK");
    expect(&mut client, "EXEC", "*[:1, :1]");
    expect(&mut client, r#"EVAL "return redis.call('incr', KEYS[1])" 1 {b}2"#, "-OOM");
}

#[test]
fn a_slow_script_keeps_its_permissions() {
    let server = Server::start(2, &["--busy-reply-threshold", "10"]);
    let mut caller = server.core(0);
    expect(&mut caller, "ACL SETUSER default -keys", "+OK");
    let script = "redis.call('decr', 'b') while not redis.call('info', 'errorstats'):find('WRONGPASS') do end \
        return redis.call('incr', 'b')";
    send(&mut caller, &format!("EVAL \"{script}\" 0"));
    wait_until("it is suspended", || ask(&server.process, "PING").starts_with("BUSY"));
    expect(&mut server.core(1), "ACL SETUSER default -incr", "+OK");
    expect(&mut server.core(0), "AUTH nobody wrong", "-WRONGPASS");
    assert_eq!(next(&mut caller), ":0");
}

#[test]
fn time_advances_in_a_slow_script_but_no_key_expires() {
    let server = Server::start(2, &["--busy-reply-threshold", "10"]);
    let script = "local function now() local t = redis.call('time') return t[1] * 1e6 + t[2] end \
        local start = now() redis.call('set', 'b', 'kept', 'px', 1) \
        while now() < start + 5e4 do end return redis.call('get', 'b')";
    for mut client in [server.core(0), server.client_on(1)] {
        expect(&mut client, &format!("EVAL \"{script}\" 0"), "kept");
    }
}

#[test]
fn a_script_that_has_written_does_not_flush_a_replica() {
    let master = Server::start(1, &[]);
    expect(&mut master.core(0), &format!("SET a kept;CLUSTER DELSLOTS {SLOT}"), "+OK");
    let ingress = kit::free_ports(1);
    let mixed = ringmaster(2, &["--ingress-port", &ingress.to_string()]);
    expect(
        &mut Client::connect(mixed.port + 1),
        &format!("CLUSTER ADDSLOTS {SLOT};CLUSTER MEET 127.0.0.1 {}", master.process.port),
        "+OK",
    );
    attach(&mixed, &master.process);
    let [mut replica, _] = [mixed.port, mixed.port + 1].map(Client::connect_when_ok);
    expect(
        &mut Client::connect(ingress),
        r#"EVAL "redis.call('incr', 'b') return redis.call('flushall')" 0"#,
        "+OK",
    );
    expect(&mut replica, "READONLY;GET a", "kept");
}

const SYNCHRONOUS: [&str; 2] = ["--synchronous-replication", "yes"];

#[test]
fn with_synchronous_replicas_a_request_writes_one_slot() {
    let server = Server::start(2, &SYNCHRONOUS);
    let mut client = server.client();
    expect(&mut client, "MULTI;RPUSH b job;RENAME b {a};EXEC", "*[:1, +OK]");
    let library = "#!lua name=jobs\nlocal function pop(key) return redis.call('rpop', key) end \
        redis.register_function('take', function(keys) return pop(keys[1]) or 0 end) \
        redis.register_function('pass', function(keys, args) redis.call('lpush', args[1], pop(keys[1])) end)";
    assert_eq!(client.call(&["FUNCTION", "LOAD", library]).text(), "jobs");
    let _replica = add_replica(&server, &SYNCHRONOUS);
    let state = || ask(&server.process, "CLUSTER INFO");
    wait_until("it is in sync", || state().contains("synchronous_replication:ok"));
    let pop = "local job = redis.call('rpop', KEYS[1]) return redis.call('lpush'";
    for request in [
        "RENAME {a} b",
        "RENAME {a} d",
        "RENAMENX {a} b",
        "LMOVE {a} b LEFT LEFT",
        "BLMOVE {a} b LEFT LEFT 0",
        "RPOPLPUSH {a} b",
        "BRPOPLPUSH {a} b 0",
        "SMOVE s b x",
        "MSET {a} 1 b 2",
        "SWAPDB 0 1",
        "FCALL pass 1 {a} b",
        "MULTI;RPOP {a};LPUSH b job;EXEC",
        "MULTI;SET {a}state running;RPOPLPUSH {a} b;EXEC",
        r#"MULTI;RPOP {a};EVAL "redis.call('lpush', KEYS[1], 'job')" 1 b;EXEC"#,
        &format!("EVAL \"{pop}, KEYS[2], job)\" 2 {{a}} b"),
        &format!("EVAL \"{pop}, ARGV[1], job)\" 1 {{a}} b"),
        &format!("EVAL \"{pop}, 'b', job)\" 1 {{a}}"),
        r#"EVAL "redis.call('incr', KEYS[1]) redis.call('incr', KEYS[1] .. ':x')" 1 c"#,
        r#"EVAL "redis.call('incr', KEYS[1]) redis.call('incr', KEYS[1] .. ':x')" 2 c {c}y"#,
        r#"EVAL "return redis.call('rename', KEYS[1], 'b' .. 1)" 1 {a}"#,
    ] {
        expect(&mut client, request, "-CROSSSLOT With synchronous-replication");
        expect(&mut client, "MULTI;DBSIZE;LLEN {a};EXEC", "*[:1, :1]");
    }
    expect(&mut client, &format!("EVAL \"{pop}, KEYS[1] .. 2, job)\" 1 {{a}}"), ":1");
    expect(&mut client, "MULTI;GET b;RENAME {a}2 {a};EXEC", "*[");
    expect(&mut client, r#"EVAL "return redis.call('exists', KEYS[1], 'b' .. 1)" 2 {a} b"#, ":1");
    expect(&mut client, r#"EVAL "while redis.call('incr', KEYS[1]) < 3 do end return 3" 1 c"#, ":3");
    expect(&mut client, "FCALL take 2 d b", ":0");

    let optional = r#"EVAL "if ARGV[1] ~= '' then redis.call('incr', 'x' .. ARGV[1]) end return redis.call('incr', KEYS[1])""#;
    expect(&mut client, &format!("{optional} 1 {{a}}n \"\""), ":1");
    for key in ["'x' .. 1", "'x' .. ARGV[1]"] {
        let stray =
            format!(r#"EVAL "redis.call('incr', KEYS[1]) return redis.call('incr', {key})" 1 {{a}}n 2"#);
        expect(&mut client, &stray, ":1");
        assert!(state().contains("synchronous_replication:cross-slot"));
        expect(
            &mut client,
            &format!("CONFIG SET synchronous-replication-timeout {}", 60000 + key.len()),
            "+OK",
        );
        wait_until("that is forgotten", || state().contains("synchronous_replication:ok"));
    }

    expect(&mut client, "CONFIG SET synchronous-replication-cross-slot yes", "+OK");
    expect(&mut client, "MULTI;SET {a}state running;RPOPLPUSH {a} b;EXEC", "*[+OK, job]");
    wait_until("the status says so", || state().contains("synchronous_replication:cross-slot"));
}

const TAGGED: [&str; 2] = ["--ingress-parallel-scripts", "tagged"];

/// Counts its declared key and one that begins with its argument.
const BUILDS_KEY: &str =
    r#"EVAL "redis.call('incr', KEYS[1]) return redis.call('incr', ARGV[1]:sub(1) .. 'built')" 1"#;

/// Runs requests with known keys on both cores. They leave the slot of `b` alone, and each writes one slot.
fn assert_nothing_is_serialized(server: &Server) {
    let declared = r#"EVAL "repeat redis.call('get', KEYS[2]) until 1 return redis.call('incr', KEYS[1])" 2"#;
    for client in &mut [server.client_on(0), server.client_on(1)] {
        for (request, reply) in [
            ("MULTI;GET c;RPUSH {a}list 1;EXEC", "*["),
            ("LMOVE {a}list {a}other LEFT LEFT", "1"),
            ("BRPOP {c}list {a}other 0", "*[{a}other, 1]"),
            ("WATCH a c;MULTI;INCR c;EXEC", "*[:"),
            ("SCAN 4000", "*["),
            (&format!("{declared} a c"), ":"),
            (&format!("{declared} a {{a}}2"), ":"),
            (&format!("{BUILDS_KEY} {{a}}n {{a}}"), ":"),
            (&format!("SET {{c}}built 0;{BUILDS_KEY} {{c}}n {{c}};GET {{c}}built"), "1"),
        ] {
            // On the ingress, INFO itself takes the lock while slots move.
            let locks =
                || [0, 1].map(|core| server.core(core).info("ringmaster_coordinator_lock_acquisitions"));
            let before = locks();
            expect(client, request, reply);
            assert_eq!(locks(), before, "{request}");
        }
    }
}

#[test]
fn known_keys_take_no_lock_beside_an_open_slot() {
    let server = patient_server(&[&TAGGED[..], &["--maxmemory", "1gb"]].concat());
    open_slot(&mut server.core(0), &mut server.core(1));
    assert_nothing_is_serialized(&server);
    for keys in ["{b}n {b}1", "{a}n {b}2"] {
        expect(&mut server.client(), &format!("{BUILDS_KEY} {keys}"), ":1");
    }
}

#[test]
fn an_export_lets_tagged_scripts_run_and_waits_for_them_before_its_pause() {
    let server = patient_server(&[&TAGGED[..], &["--cluster-node-timeout", "60000"]].concat());
    let ((other, id), mut caller) = (join(&server), server.client_on(1));
    other.freeze();
    expect(&mut server.core(0), &format!("CLUSTER MIGRATESLOTS SLOTSRANGE {SLOT} {SLOT} NODE {id}"), "+OK");
    assert_nothing_is_serialized(&server);
    let slow =
        BUILDS_KEY.replace("return", "redis.log(redis.LOG_WARNING, 'debited') for i = 1, 6e7 do end return");
    send(&mut caller, &format!("{slow} {{a}}n {{b}}"));
    wait_until("the script has written", || server.process.log().contains("debited"));
    other.thaw();
    assert_eq!(next(&mut caller), ":1");
    wait_until("the key has moved", || ask(&other, "GET {b}built") == "1");
}

#[test]
fn a_script_waits_for_the_synchronous_replicas_of_other_cores_only_if_it_leaves_its_tag() {
    let patience = ["--synchronous-replication-timeout", "60000"];
    let server =
        patient_server(&[TAGGED, SYNCHRONOUS, patience, ["--cluster-node-timeout", "60000"]].concat());
    let replica = add_replica(&server, &SYNCHRONOUS);
    wait_until("it is in sync", || {
        ask(&server.process, "CLUSTER INFO").contains("synchronous_replication:ok")
    });
    assert_nothing_is_serialized(&server);
    let (mut caller, mut other) = (server.client_on(1), server.client_on(1));
    replica.freeze();
    expect(&mut other, &format!("DEL {{a}}n;{BUILDS_KEY} {{a}}n {{a}}"), ":");
    send(&mut caller, &format!("{BUILDS_KEY} {{a}}n {{b}};INCR {{a}}n"));
    wait_until("the script has run", || other.line("GET {a}n").text() != "1");
    // The next command of its client waits for its reply.
    (0..20).for_each(|_| expect(&mut other, "GET {a}n", "2"));
    replica.thaw();
    assert_eq!([next(&mut caller), next(&mut caller)], [":1", ":3"]);
    assert!(ask(&server.process, "CLUSTER INFO").contains("synchronous_replication:cross-slot"));
}
