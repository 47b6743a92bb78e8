//! Databases other than number 0 are saved, replicated, migrated, expired and evicted.

use kit::empty_peer_with;

use super::*;
use crate::dataset::{digest, fill};
use crate::nodes::{ask, attach};

#[test]
fn files_and_moving_slots_keep_all_databases() {
    for (files, save) in [("no", "SAVE"), ("yes", "CONFIG SET aof-use-rdb-preamble no;BGREWRITEAOF")] {
        let mut server = Server::start(2, &["--appendonly", files]);
        let mut client = server.client();
        expect(&mut client, "MSET a 0 b 0;SELECT 3;MSET a 3 b 3;COPY b a DB 15;MOVE b 7;SWAPDB 7 8", "+OK");
        server.move_slot("a", 1, 0);
        expect(&mut client, save, "+");
        wait_until("it is saved", || client.info("aof_rewrite_in_progress") == "0");
        server.crash_and_restart(&[]);
        for (db, values) in
            [(0, "*[0, 0]"), (3, "*[3, null]"), (7, "*[null, null]"), (8, "*[null, 3]"), (15, "*[3, null]")]
        {
            expect(&mut server.client(), &format!("SELECT {db};MGET a b"), values);
        }
        expect(&mut server.core(0), "SELECT 1", "-ERR SELECT is not allowed in cluster mode");
        server.process.kill();
        assert!(server.process.restart(&["--databases", "9"]).unwrap_err().contains("databases 16"));
    }
}

#[test]
fn saved_keys_outlast_a_crash_after_their_slot_has_moved() {
    let mut server = Server::start(2, &[]);
    expect(&mut server.client(), "SET b 1;SAVE", "+OK");
    server.move_slot("b", 0, 1);
    expect(&mut server.client(), "SAVE", "+OK");
    server.crash_and_restart(&["--save", ""]);
    expect(&mut server.client(), "GET b", "1");
    // Without save points the only copy is in the file of the old core.
    server.move_slot("b", 1, 0);
    wait_until("the old core knows", || {
        server.core(1).line("CLUSTER GETSLOTMIGRATIONS").to_string().contains("success")
    });
    expect(&mut server.core(1), "CLUSTER SAVECONFIG", "+OK");
    assert!(server.process.end());
    server.process.restart(&[]).unwrap();
    server.wait_until_ready();
    expect(&mut server.client(), "GET b", "1");
}

#[test]
fn replicas_keep_the_selected_database_over_a_broken_link() {
    let databases = ["--cluster-databases", "4", "--enable-debug-command", "yes"];
    let server = Server::start(1, &databases);
    let (replicas, mut client) =
        ([ringmaster(1, &databases), empty_peer_with("VALKEY_SERVER", &databases)], server.core(0));
    expect(&mut client, "SELECT 2;SET a 1;SELECT 4", "-ERR DB index is out of range");
    replicas.iter().for_each(|replica| attach(replica, &server.process));
    expect(&mut client, "MULTI;INCR a;SELECT 3;SET a 30;EXEC;WAIT 2 0", ":2");
    expect(&mut client, "CLIENT KILL TYPE replica;INCR a;WAIT 2 0", ":2");
    for mut replica in replicas.iter().map(|replica| Client::connect(replica.port)) {
        expect(&mut replica, "READONLY;SELECT 2;GET a", "2");
        expect(&mut replica, "SELECT 3;GET a", "31");
    }
    assert_eq!(ask(&replicas[0], "DEBUG DIGEST"), digest(&mut client));
}

#[test]
fn keys_expire_and_are_evicted_in_every_database() {
    let server = Server::start(2, &["--notify-keyspace-events", "Ex", "--maxmemory-policy", "allkeys-lru"]);
    let (mut client, mut listener) = (server.client(), server.client());
    expect(&mut listener, "SUBSCRIBE __keyevent@5__:expired", "*[subscribe");
    expect(&mut client, "SELECT 5;SET a 1 PX 50", "+OK");
    assert_eq!(next(&mut listener), "*[message, __keyevent@5__:expired, a]");
    fill(&mut client);
    assert!(client.info("db5").starts_with("keys=") && client.line("CLIENT INFO").text().contains(" db=5 "));
    expect(&mut client, "CONFIG SET maxmemory 1", "+OK");
    wait_until("all keys are evicted", || client.line("DBSIZE") == Value::Integer(0));
}

#[test]
fn a_user_stays_in_its_databases() {
    let server = Server::start(2, &[]);
    let mut client = server.client();
    expect(&mut client, "ACL SETUSER one on nopass ~* +@all db=1;AUTH one x;MSET a 1 b 1", "-NOPERM");
    expect(&mut client, "SELECT 1;MSET a 1 b 1", "+OK");
    expect(&mut client, "MOVE a 2", "-NOPERM");
    expect(
        &mut client,
        r#"EVAL "redis.call('get', 'a') redis.call('select', 0)" 0"#,
        "-ERR ACL failure in script",
    );
}

#[test]
fn a_queued_command_is_judged_in_the_database_that_it_will_run_in() {
    let server = Server::start(2, &["--cluster-databases", "4"]);
    let mut admin = server.client();
    admin.call(&[
        "ACL",
        "SETUSER",
        "app",
        "on",
        "nopass",
        "(db=0 ~* +@all -@read)",
        "(db=2 ~* +@all -@write)",
    ]);
    for mut client in [server.client_on(0), server.client_on(1), server.core(0)] {
        expect(&mut client, "AUTH app any;MULTI;SET b 1;SELECT 2;GET b;SELECT 0;DEL b;EXEC", "*[+OK, +OK, ");
        expect(&mut client, "MULTI;SET b 1;SELECT 2;SET b 2", "-NOPERM");
        expect(&mut client, "EXEC", "-EXECABORT");
        expect(&mut admin, "EXISTS b", ":0");
    }
}

#[test]
fn a_queued_command_is_routed_by_the_keys_of_its_database() {
    let server = Server::start(2, &["--cluster-databases", "4"]);
    let (mut source, mut target) = (server.core(0), server.core(1));
    let [from, to] = [&mut source, &mut target].map(|core| core.line("CLUSTER MYID").text());
    expect(&mut source, "SET {b}0 zero;SELECT 2;SET {b}2 two;SELECT 0", "+OK");
    expect(&mut target, &format!("CLUSTER SETSLOT 3300 IMPORTING {from}"), "+OK");
    expect(&mut source, &format!("CLUSTER SETSLOT 3300 MIGRATING {to}"), "+OK");
    expect(&mut source, "MULTI;SELECT 2;GET {b}2;SELECT 0;GET {b}0;EXEC", "*[+OK, two, +OK, zero]");
    // Written here, it would hide what the target has under that name.
    expect(&mut source, "MULTI;SELECT 2;SET {b}0 other;EXEC", "-ASK");
}

#[test]
fn flushdb_does_not_cancel_a_save() {
    for (saved, flushed) in [(1, 0), (0, 1), (0, 0)] {
        let server = Server::start(4, &["--rdb-key-save-delay", "300000"]);
        let client = &mut server.client();
        expect(client, &format!("SELECT {saved};MSET {{a}}1 1 {{a}}2 1;SELECT {flushed};SET b 1"), "+OK");
        expect(client, "BGSAVE;FLUSHDB", "+OK");
        wait_until("the save has ended", || server.process.log().contains("Background saving terminated"));
        assert!(!server.process.log().contains("cancelled"), "{}", server.process.log());
    }
}
