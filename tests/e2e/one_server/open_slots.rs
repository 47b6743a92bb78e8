//! The ingress while a move with MIGRATE between two cores is unfinished.

use std::io::{Read, Write};
use std::net::TcpListener;

use kit::{Value, wait_until};

use super::without_lock::lock_count;
use super::{Server, expect, next, send};

/// Sends CLUSTER SETSLOT for the slot of `b` to `core`, with the ID of the core `named`.
fn set_slot(server: &Server, core: u16, action: &str, named: u16) {
    let (slot, id) = (base::key_slot(b"b"), server.core(named).line("CLUSTER MYID").text());
    expect(&mut server.core(core), &format!("CLUSTER SETSLOT {slot} {action} {id}"), "+OK");
}

#[test]
fn a_request_is_refused_if_the_target_of_its_slot_is_not_importing() {
    let server = Server::start(2, &[]);
    set_slot(&server, 0, "MIGRATING", 1);
    (0..2).for_each(|core| expect(&mut server.client_on(core), "MSET a 1 b 2", "-TRYAGAIN"));
    set_slot(&server, 1, "IMPORTING", 0);
    expect(&mut server.client(), "MSETNX a 1 b 2", ":1");
}

#[test]
fn a_full_synchronization_waits_while_a_key_is_on_two_cores() {
    let (server, replica) = (Server::start(2, &[]), Server::start(1, &[]));
    let (mut client, mut copy) = (server.client(), replica.client());
    expect(&mut client, "SET b new", "+OK");
    set_slot(&server, 1, "IMPORTING", 0);
    set_slot(&server, 0, "MIGRATING", 1);
    expect(&mut server.core(1), "ASKING;SET b old", "+OK");
    let locks = || (0..2).map(|core| lock_count(&mut server.core(core))).sum::<u64>();
    let before = locks();
    expect(&mut copy, &format!("REPLICAOF 127.0.0.1 {}", server.ingress), "+OK");
    wait_until("the master has tried to begin a snapshot", || locks() > before);
    expect(
        &mut server.core(0),
        &format!("MIGRATE 127.0.0.1 {} b 0 10000 REPLACE", server.process.port + 1),
        "+OK",
    );
    wait_until("the replica has the key", || copy.line("GET b").text() == "new");
}

#[test]
fn subscribers_hear_of_an_expired_key_but_not_of_a_moved_one() {
    let server = Server::start(2, &["--notify-keyspace-events", "Egx"]);
    let (mut listener, mut source) = (server.client(), server.core(0));
    expect(&mut listener, "SUBSCRIBE __keyevent@0__:del;SUBSCRIBE __keyevent@0__:expired", "*[subscribe");
    expect(&mut source, "DEBUG SET-ACTIVE-EXPIRE 0;SET b 1;SET {b}old 1 PX 50;SET {b}clock 1 PX 50", "+OK");
    wait_until("both have expired", || source.line("EXISTS {b}clock") == Value::Integer(0));
    set_slot(&server, 1, "IMPORTING", 0);
    set_slot(&server, 0, "MIGRATING", 1);
    let migrate = format!("MIGRATE 127.0.0.1 {} '' 0 10000 KEYS b {{b}}old", server.process.port + 1);
    expect(&mut source, &format!("{migrate};SET c 1;DEL c"), ":1");
    for (event, key) in [("expired", "{b}clock"), ("expired", "{b}old"), ("del", "c")] {
        let message = next(&mut listener);
        assert!(message.contains(event) && message.ends_with(&format!("{key}]")), "{message}");
    }
}

#[test]
fn a_key_that_expires_while_its_slot_is_copied_is_reported_once() {
    const KEYS: usize = 1000;
    let server = Server::start(2, &["--appendonly", "yes"]);
    let mut client = server.client();
    let writes = Vec::from_iter((0..KEYS).map(|i| format!("SET {{b}}{i} 1 PX {}", 200 + i)));
    expect(&mut client, &writes.join(";"), "+OK");
    let mut owner: u16 = 0;
    wait_until("all have expired", || {
        server.move_slot("b", owner, 1 - owner);
        owner = 1 - owner;
        client.line("DBSIZE") == Value::Integer(0)
    });
    let expired: u64 = client.info_number("expired_keys");
    assert!(expired <= KEYS as u64, "{expired}");
}

#[test]
fn tracking_reports_a_key_that_is_created_on_the_other_core() {
    let server = Server::start(2, &[]);
    let mut reader = server.client();
    expect(&mut reader, "HELLO 3;CLIENT TRACKING ON;EXISTS b", ":0");
    set_slot(&server, 1, "IMPORTING", 0);
    set_slot(&server, 0, "MIGRATING", 1);
    expect(&mut server.client(), "SET b 1;DEL b", ":1");
    assert!(next(&mut reader).contains("invalidate"));
    expect(&mut reader, "EXISTS b", ":0");
    let cancel = format!("CLUSTER SETSLOT {} STABLE", base::key_slot(b"b"));
    (0..2).for_each(|core| expect(&mut server.core(core), &cancel, "+OK"));
    expect(&mut server.client(), "SET b 1", "+OK");
    assert!(next(&mut reader).contains("invalidate"));
}

#[test]
fn a_replica_follows_keys_that_do_not_take_the_way_of_their_slot() {
    for way in ["in", "out", "unannounced"] {
        let [server, replica, other] = [2, 1, 1].map(|cores| Server::start(cores, &[]));
        let mut copy = replica.client();
        expect(&mut copy, &format!("REPLICAOF 127.0.0.1 {}", server.ingress), "+OK");
        wait_until("the link is up", || copy.info("master_link_status") == "up");
        let (mut source, port) = match way {
            "in" => (other.core(0), server.ingress),
            "out" => (server.core(0), other.ingress),
            _ => (server.core(0), server.process.port + 1),
        };
        expect(&mut source, "SET b 1", "+OK");
        set_slot(&server, 1, "IMPORTING", 0);
        if way != "unannounced" {
            set_slot(&server, 0, "MIGRATING", 1);
        }
        expect(&mut source, &format!("MIGRATE 127.0.0.1 {port} b 0 10000"), "+OK");
        [1, 0].into_iter().for_each(|core| set_slot(&server, core, "NODE", 1));
        expect(&mut server.client(), "SET last 1", "+OK");
        wait_until("it has caught up", || copy.line("EXISTS last") == Value::Integer(1));
        assert_eq!(copy.line("EXISTS b"), Value::Integer((way != "out").into()), "{way}");
    }
}

#[test]
fn neither_a_failed_migrate_nor_an_announced_port_costs_a_full_synchronization() {
    let announced = kit::free_ports(2).to_string();
    let (server, replica) =
        (Server::start(2, &["--cluster-announce-port", &announced]), Server::start(1, &[]));
    expect(&mut replica.client(), &format!("REPLICAOF 127.0.0.1 {}", server.ingress), "+OK");
    let (mut client, mut source) = (server.client(), server.core(0));
    expect(&mut client, "SET b 1;WAIT 1 0", ":1");
    let migrate = format!("MIGRATE 127.0.0.1 {} b 0 10000", server.process.port + 1);
    expect(&mut source, &migrate, "-ERR");
    set_slot(&server, 1, "IMPORTING", 0);
    set_slot(&server, 0, "MIGRATING", 1);
    expect(&mut source, &migrate, "+OK");
    expect(&mut client, "SET c 1;WAIT 1 0", ":1");
    assert_eq!(client.info("sync_full"), "1");
}

#[test]
fn a_replica_follows_copies_and_keys_that_another_server_brings_to_a_core() {
    for (is_copy, value) in [(true, "copy"), (false, "foreign")] {
        let [server, replica, other] = [2, 1, 1].map(|cores| Server::start(cores, &[]));
        let (mut copy, mut client) = (replica.client(), server.client());
        expect(&mut copy, &format!("REPLICAOF 127.0.0.1 {}", server.ingress), "+OK");
        wait_until("the link is up", || copy.info("master_link_status") == "up");
        let mut source = if is_copy { server.core(0) } else { other.core(0) };
        expect(&mut source, &format!("SET b {value}"), "+OK");
        set_slot(&server, 1, "IMPORTING", 0);
        set_slot(&server, 0, "MIGRATING", 1);
        let migrate = format!("MIGRATE 127.0.0.1 {} b 0 10000", server.process.port + 1);
        expect(&mut source, &if is_copy { format!("{migrate} COPY;DEL b") } else { migrate }, "");
        [1, 0].into_iter().for_each(|core| set_slot(&server, core, "NODE", 1));
        expect(&mut client, "SET last 1;GET b", value);
        wait_until("it has caught up", || copy.line("EXISTS last") == Value::Integer(1));
        expect(&mut copy, "GET b", value);
    }
}

#[test]
fn a_replica_loses_a_key_that_goes_to_another_host_with_the_port_of_a_sibling() {
    let (server, replica) = (Server::start(2, &["--bind", "127.0.0.1"]), Server::start(1, &[]));
    let port = server.process.port + 1;
    let other = TcpListener::bind(("127.0.0.2", port)).unwrap();
    let (mut copy, mut client, mut source) = (replica.client(), server.client(), server.core(0));
    expect(&mut copy, &format!("REPLICAOF 127.0.0.1 {}", server.ingress), "+OK");
    expect(&mut client, "SET b 1;WAIT 1 0", ":1");
    set_slot(&server, 1, "IMPORTING", 0);
    set_slot(&server, 0, "MIGRATING", 1);
    send(&mut source, &format!("MIGRATE 127.0.0.2 {port} b 0 10000"));
    let mut target = other.accept().unwrap().0;
    // SELECT and RESTORE-ASKING.
    for _ in 0..2 {
        assert!(target.read(&mut [0; 1024]).unwrap() > 0);
        target.write_all(b"+OK\r\n").unwrap();
    }
    assert_eq!(next(&mut source), "+OK");
    [1, 0].into_iter().for_each(|core| set_slot(&server, core, "NODE", 1));
    expect(&mut client, "SET last 1", "+OK");
    wait_until("it has caught up", || copy.line("EXISTS last") == Value::Integer(1));
    expect(&mut copy, "EXISTS b", ":0");
}

#[test]
fn watch_notices_a_write_on_the_target_however_the_move_ends() {
    for (is_moved, end) in [(true, "NODE"), (true, "STABLE"), (false, "NODE")] {
        let server = Server::start(2, &[]);
        let mut watchers = [0, 1].map(|core| server.client_on(core));
        if is_moved {
            set_slot(&server, 1, "IMPORTING", 0);
            set_slot(&server, 0, "MIGRATING", 1);
        }
        watchers.iter_mut().for_each(|watcher| expect(watcher, "WATCH b;GET b", "null"));
        if end == "NODE" {
            (0..2).for_each(|core| set_slot(&server, core, "NODE", 1));
        }
        expect(&mut server.core(1), "ASKING;SET b other", "+OK");
        if end == "STABLE" {
            expect(&mut server.core(0), &format!("CLUSTER SETSLOT {} STABLE", base::key_slot(b"b")), "+OK");
        }
        watchers.iter_mut().for_each(|watcher| expect(watcher, "MULTI;SET a 1;EXEC", "null"));
    }
}

#[test]
fn a_cached_miss_is_invalidated_when_its_empty_slot_is_assigned_to_another_core() {
    let server = Server::start(2, &[]);
    let mut reader = server.client_on(0);
    expect(&mut reader, "HELLO 3;CLIENT TRACKING ON;GET b", "null");
    (0..2).for_each(|core| set_slot(&server, core, "NODE", 1));
    expect(&mut server.core(1), "SET b new", "+OK");
    assert_eq!(next(&mut reader), ">[invalidate, *[b]]");
}
