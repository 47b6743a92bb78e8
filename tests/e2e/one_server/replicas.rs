//! The ingress as a master and as a replica: its snapshots and the changes of its role.

use std::fs;
use std::io::Write;
use std::net::TcpListener;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use kit::{ringmaster_with_file, run, standalone_peer};

use super::stream::Stream;
use super::*;
use crate::dataset::fill;

const NO_DELAY: [&str; 2] = ["--repl-diskless-sync-delay", "0"];

/// Makes the server at `port` a replica of the one at `master`, and waits until it is in sync.
pub(super) fn follow(port: u16, master: u16) -> Client {
    let mut client = Client::connect(port);
    expect(&mut client, &format!("REPLICAOF 127.0.0.1 {master}"), "+OK");
    wait_for_link(&mut client);
    client
}

fn wait_for_link(client: &mut Client) {
    wait_until("the link is up", || client.info("master_link_status") == "up");
}

#[test]
fn a_slot_is_not_split_between_the_cores_of_a_replica() {
    let (master, server) = (Server::start(1, &[]), Server::start(2, &[]));
    let (slot, ids) = (base::key_slot(b"a"), server.process.node_ids(2));
    let import = format!("CLUSTER SETSLOT {slot} IMPORTING {}", ids[1]);
    follow(master.ingress, server.ingress);
    expect(&mut server.client(), "MSET {a}1 1 {a}2 2;WAIT 1 0", ":1");
    expect(&mut server.core(0), &import, "+OK");
    let port = server.process.port;
    expect(
        &mut server.core(1),
        &format!("CLUSTER SETSLOT {slot} MIGRATING {};MIGRATE 127.0.0.1 {port} {{a}}1 0 9000", ids[0]),
        "+OK",
    );
    expect(&mut server.client(), "SWAPDB 0 1", "-TRYAGAIN");
    expect(&mut server.client(), "FAILOVER", "-ERR FAILOVER is not possible");
    expect(&mut master.client(), "REPLICAOF NO ONE", "+OK");
    follow(server.ingress, master.ingress);
    expect(&mut master.client(), "RENAME {a}1 {a}3;WAIT 1 0", ":1");
    expect(&mut server.core(1), "MGET {a}1 {a}2 {a}3", "*[null, 2, 1]");
    expect(&mut server.core(0), &import, "-ERR MIGRATE cannot move keys while");
}

#[test]
fn a_key_that_migrate_moves_expires_at_the_same_time_on_the_replica() {
    let (server, peer) = (Server::start(2, &[]), standalone_peer("REDIS_SERVER", &[]));
    let (mut client, mut replica) = (server.client(), follow(peer.port, server.ingress));
    let (slot, ids, port) = (base::key_slot(b"a"), server.process.node_ids(2), server.process.port);
    expect(&mut client, "SETRANGE a 5000000 x;EXPIRE a 9999;SELECT 9;SET b 1;SELECT 0", "+OK");
    expect(&mut client, &format!("SET {{a}}last 1 PXAT {}", i64::MAX), "+OK");
    expect(&mut server.core(0), &format!("CLUSTER SETSLOT {slot} IMPORTING {}", ids[1]), "+OK");
    expect(
        &mut server.core(1),
        &format!(
            "CLUSTER SETSLOT {slot} MIGRATING {};MIGRATE 127.0.0.1 {port} a 0 9000;MIGRATE 127.0.0.1 {port} {{a}}last 0 9000",
            ids[0]
        ),
        "+OK",
    );
    expect(&mut client, "WAIT 1 0", ":1");
    for request in ["PEXPIRETIME a", "PEXPIRETIME {a}last", "DEBUG DIGEST"] {
        assert_eq!(client.line(request), replica.line(request), "{request}");
    }
}

#[test]
fn keys_that_are_missing_on_the_source_of_migrate_are_replicated_and_watched() {
    let (server, peer) = (Server::start(2, &[]), standalone_peer("REDIS_SERVER", &[]));
    let (mut client, mut replica) = (server.client(), follow(peer.port, server.ingress));
    let (slot, ids) = (base::key_slot(b"a"), server.process.node_ids(2));
    expect(&mut client, "DEBUG SET-ACTIVE-EXPIRE 0;SET a 7 PX 1;WATCH {a}new", "+OK");
    let now = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis();
    let expiry = now() + 1;
    wait_until("it has expired", || now() > expiry);
    expect(&mut server.core(0), &format!("CLUSTER SETSLOT {slot} IMPORTING {}", ids[1]), "+OK");
    expect(&mut server.core(1), &format!("CLUSTER SETSLOT {slot} MIGRATING {}", ids[0]), "+OK");
    expect(&mut server.client(), "INCR a;SET {a}new 1;DEBUG SET-ACTIVE-EXPIRE 1;WAIT 1 0", ":1");
    expect(&mut replica, "MGET a {a}new", "*[1, 1]");
    expect(&mut client, "MULTI;SET b 1;EXEC", "null");
}

#[test]
fn a_process_does_not_follow_one_of_its_own_cores() {
    let server = Server::start(2, &[]);
    expect(&mut server.client(), &format!("MSET a 1 b 1;REPLICAOF 127.0.0.1 {}", server.process.port), "+OK");
    wait_until("it is refused", || server.process.log().contains("a port of the same process"));
    expect(&mut server.client(), "DBSIZE", ":2");
}

#[test]
fn a_reload_keeps_the_expired_keys_that_a_master_has_yet_to_delete() {
    let (master, replica) = (Server::start(2, &[]), Server::start(2, &[]));
    let mut reader = follow(replica.ingress, master.ingress);
    expect(&mut master.client(), "DEBUG SET-ACTIVE-EXPIRE 0;SET a 1 PX 1;WAIT 1 0", ":1");
    wait_until("it has expired", || reader.line("GET a") == Value::Null);
    expect(&mut reader, "DEBUG RELOAD;DBSIZE", ":1");
    expect(&mut master.client(), "DEBUG RELOAD;GET a;WAIT 1 0", ":1");
    expect(&mut reader, "DBSIZE", ":0");
}

#[test]
fn the_backlog_takes_memory_from_all_cores_alike() {
    let limits = ["--maxmemory", "30mb", "--maxmemory-policy", "allkeys-lru", "--repl-backlog-size", "12mb"];
    let (server, peer) = (Server::start(3, &limits), standalone_peer("REDIS_SERVER", &[]));
    let (mut client, value) = (server.client(), "v".repeat(10_000));
    follow(peer.port, server.ingress);
    for number in 0..4000 {
        assert_eq!(client.call(&["SET", &number.to_string(), &value]), Value::ok());
    }
    (0..3).for_each(|core| assert!(matches!(server.core(core).line("DBSIZE"), Value::Integer(100..))));
}

/// Writes 1,400 values of 10 kB, which fill most of [`SMALL_CACHE`].
fn write_values(client: &mut Client, letter: &str) {
    (0..1400).for_each(|number| {
        assert_eq!(client.call(&["SET", &number.to_string(), &letter.repeat(10_000)]), Value::ok())
    });
}

const SMALL_CACHE: &str =
    "CONFIG SET maxmemory 24mb maxmemory-policy allkeys-lru rdbcompression no repl-backlog-size 16kb";

#[test]
fn no_keys_are_evicted_for_a_snapshot_that_is_sent_slowly() {
    let server = Server::start(2, &["--rdb-key-save-delay", "1000000"]);
    let (mut client, mut backup) = (server.client(), server.client());
    expect(&mut client, SMALL_CACHE, "+OK");
    write_values(&mut client, "a");
    expect(&mut backup, "REPLCONF capa eof", "+OK");
    expect(&mut backup, "PSYNC ? -1", "+FULLRESYNC");
    ["b", "c"].iter().for_each(|letter| write_values(&mut client, letter));
    expect(&mut client, "DBSIZE", ":1400");
}

#[test]
fn no_keys_are_evicted_for_databases_that_were_flushed_during_a_snapshot() {
    let server = Server::start(2, &["--rdb-key-save-delay", "1000000"]);
    let mut client = server.client();
    expect(&mut client, &format!("{SMALL_CACHE};SELECT 1"), "+OK");
    (0..1400).for_each(|number| expect(&mut client, &format!("RPUSH {number} {}", "a".repeat(10_000)), ":1"));
    expect(&mut client, "BGSAVE", "+Background");
    for letter in ["b", "c", "d"] {
        expect(&mut client, "FLUSHDB SYNC", "+OK");
        write_values(&mut client, letter);
        expect(&mut client, "DBSIZE", ":1400");
    }
    let kept = client.info_number::<u64>("mem_not_counted_for_evict");
    assert!(kept < client.info_number("maxmemory"), "only the first contents are kept, and not {kept} bytes");
    assert_eq!(client.info("rdb_bgsave_in_progress"), "1");
}

#[test]
fn no_keys_are_evicted_for_a_snapshot_that_is_being_received() {
    let (master, replica) = (Server::start(2, &["--rdbcompression", "no"]), Server::start(2, &[]));
    let mut client = replica.client();
    expect(&mut client, &format!("{SMALL_CACHE} replica-ignore-maxmemory no"), "+OK");
    write_values(&mut client, "a");
    write_values(&mut master.client(), "b");
    expect(&mut master.client(), "DEBUG POPULATE 20000 key 3000;CONFIG SET rdb-key-save-delay 500", "+OK");
    expect(&mut client, &format!("REPLICAOF 127.0.0.1 {}", master.ingress), "+OK");
    wait_until("it has more than the limit", || client.info_number::<u64>("used_memory") > 27 << 20);
    expect(&mut client, "REPLICAOF NO ONE;MSET a 1 b 1;DBSIZE", ":1402");
}

#[test]
fn a_slot_that_is_taken_without_its_keys_is_replicated_as_empty() {
    let (server, peer) = (Server::start(2, &[]), standalone_peer("REDIS_SERVER", &[]));
    let mut replica = follow(peer.port, server.ingress);
    expect(&mut server.client(), "MSET a 1 b 1;WAIT 1 0", ":1");
    let (slot, id) = (base::key_slot(b"a"), &server.process.node_ids(1)[0]);
    expect(&mut server.core(0), &format!("CLUSTER SETSLOT {slot} NODE {id};CLUSTER BUMPEPOCH"), "+");
    wait_until("the key is gone", || replica.line("DBSIZE") == Value::Integer(1));
    let slot = base::key_slot(b"b");
    expect(&mut server.core(0), &format!("CLUSTER DELSLOTS {slot}"), "+OK");
    expect(&mut server.core(1), &format!("MULTI;CLUSTER DELSLOTS {slot};CLUSTER ADDSLOTS {slot};EXEC"), "*[");
    wait_until("that key is gone too", || replica.line("DBSIZE") == Value::Integer(0));
}

#[test]
fn a_replica_copies_a_large_value_between_its_cores_without_another_full_sync() {
    let (master, replica) =
        (Server::start(1, &[]), Server::start(2, &["--appendonly", "yes", "--rdbcompression", "no"]));
    let mut reader = follow(replica.ingress, master.ingress);
    expect(&mut master.client(), "SETRANGE a 3000000 x;WAITAOF 0 1 0", "*[:0, :1]");
    replica.move_slot("a", 1, 0);
    expect(&mut master.client(), "APPEND a y;WAIT 1 0", ":1");
    expect(&mut reader, "STRLEN a", ":3000002");
    assert_eq!(master.client().info("sync_full"), "1");
}

#[test]
fn a_replica_that_would_exceed_its_output_limit_at_once_gets_a_snapshot() {
    let server = Server::start(
        2,
        &["--repl-backlog-size", "16kb", "--client-output-buffer-limit", "replica 16kb 0 0"],
    );
    let mut client = server.client();
    drop(Stream::open(&server));
    expect(&mut client, "SET a 1", "+OK");
    client.call(&["SET", "a", &"v".repeat(40_000)]);
    let (id, first) = (client.info("master_replid"), client.info("repl_backlog_first_byte_offset"));
    expect(&mut server.client(), &format!("PSYNC {id} {first}"), "+FULLRESYNC");
}

#[test]
fn a_write_after_replicaof_in_a_transaction_does_not_stay() {
    let (old, new) = (Server::start(2, &[]), Server::start(1, &[]));
    follow(new.ingress, old.ingress);
    expect(&mut old.client(), "SET a 1;WAIT 1 0", ":1");
    expect(&mut new.client(), "REPLICAOF NO ONE", "+OK");
    let mut client = old.client();
    expect(&mut client, &format!("MULTI;REPLICAOF 127.0.0.1 {};SET a 2;EXEC", new.ingress), "*[+OK");
    wait_for_link(&mut client);
    expect(&mut client, "GET a", "1");
}

#[test]
fn client_kill_reaches_clients_that_wait_for_the_transaction_which_has_it() {
    let server = Server::start(2, &[]);
    let (mut admin, mut busy) = (server.client_on(0), server.client_on(1));
    // The other client begins to wait while this script has the lock.
    let script = "for i = 1, 5e7 do end";
    expect(&mut admin, "MULTI", "+OK");
    admin.call(&["EVAL", script, "0"]);
    admin.line("CLIENT KILL TYPE normal");
    send(&mut admin, "EXEC");
    wait_until("the other client is closed", || {
        busy.try_send(b"MSET a 1 b 1\r\n").and_then(|()| busy.read()).is_none()
    });
}

#[test]
fn a_flush_of_one_core_takes_only_its_keys_from_the_replica() {
    let (server, peer) = (Server::start(2, &[]), standalone_peer("REDIS_SERVER", &[]));
    let mut replica = follow(peer.port, server.ingress);
    expect(&mut server.client(), "MSET a 1 b 1;WAIT 1 0", ":1");
    expect(&mut server.core(0), "FLUSHALL", "+OK");
    wait_until("the replica has the keys of the other core", || {
        replica.line("KEYS *").to_string() == "*[\"a\"]"
    });
}

#[test]
fn a_backup_has_all_cores_and_databases_at_one_moment() {
    let server = Server::start(3, &["--rdb-key-save-delay", "100"]);
    let (mut client, is_done) = (server.client(), AtomicBool::new(false));
    client.call(&[
        "FUNCTION",
        "LOAD",
        "#!lua name=l\nredis.register_function('one', function() return 1 end)",
    ]);
    expect(&mut client, "SELECT 9", "+OK");
    fill(&mut client);
    // Values that take several turns of their cores.
    let long = "for i = 1, 40000 do redis.call('SADD', KEYS[1], redis.sha1hex(i)) end";
    ["{a}long", "{b}long"].iter().for_each(|key| _ = client.call(&["EVAL", long, "1", key]));
    let (count, mut peer) = (client.line("DBSIZE"), standalone_peer("REDIS_SERVER", &[]));
    peer.kill();
    std::thread::scope(|scope| {
        expect(&mut client, "SELECT 0;MSET a 0 b 0", "+OK");
        scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                expect(&mut client, "MULTI;INCR a;DECR b;EXEC", "*");
            }
        });
        let file = peer.folder.join("dump.rdb");
        let fetched = run("redis-cli", &["-p", &server.ingress.to_string(), "--rdb", file.to_str().unwrap()]);
        is_done.store(true, Ordering::Relaxed);
        assert!(fetched.status.success(), "{fetched:?}");
    });
    peer.restart(&[]).unwrap();
    let mut restored = Client::connect(peer.port);
    let sum = "return redis.call('GET', 'a') + redis.call('GET', string.lower('b'))";
    assert_eq!(restored.call(&["EVAL", sum, "0"]), Value::Integer(0));
    expect(&mut restored, "FCALL one 0", ":1");
    expect(&mut restored, "SELECT 9;SCARD {a}long", ":40000");
    assert_eq!(restored.line("DBSIZE"), count);
}

#[test]
fn a_process_with_a_part_of_the_slots_is_neither_master_nor_replica() {
    let server = Server::start(2, &[]);
    expect(&mut server.core(0), "CLUSTER DELSLOTS 0", "+OK");
    expect(&mut server.client_on(0), "PSYNC ? -1", "-ERR SYNC and PSYNC on the ingress need");
    expect(&mut server.client_on(0), "REPLICAOF 127.0.0.1 1", "-ERR REPLICAOF needs");
    let file = server.process.folder.join("functions.rdb");
    let fetched =
        run("redis-cli", &["-p", &server.ingress.to_string(), "--functions-rdb", file.to_str().unwrap()]);
    assert!(fetched.status.success(), "each core has all functions");
}

#[test]
fn a_replica_keeps_its_data_until_the_snapshot_is_complete() {
    let (mut master, replica) = (Server::start(2, &["--rdb-key-save-delay", "20000"]), Server::start(3, &[]));
    expect(&mut master.client(), "DEBUG POPULATE 10000", "+OK");
    let mut client = replica.client();
    expect(&mut client, &format!("MSET a old b old;REPLICAOF 127.0.0.1 {}", master.ingress), "+OK");
    wait_until("keys arrive", || {
        let info = client.line("INFO replication").text();
        info.lines()
            .filter_map(|line| line.strip_prefix("master_sync_read_bytes:")?.parse().ok())
            .any(|bytes: u64| bytes > 500)
    });
    expect(&mut client, "DBSIZE", ":2");
    master.process.kill();
    expect(&mut client, "REPLICAOF NO ONE;SET c new;MGET a b c", "*[old, old, new]");
}

#[test]
fn a_crash_after_a_full_sync_leaves_the_old_files_of_all_cores_or_the_new_ones() {
    let (master, mut replica) = (Server::start(3, &[]), Server::start(2, &["--appendonly", "yes"]));
    expect(&mut replica.client(), "MSET a old b old;CONFIG SET rdb-key-save-delay 1000000", "+OK");
    // Only the second core takes long to write its base file.
    let keys = String::from_iter((0..200).map(|number| format!(" {{a}}{number} new")));
    expect(&mut master.client(), &format!("MSET b new{keys}"), "+OK");
    follow(replica.ingress, master.ingress);
    wait_until("one core has its new AOF", || replica.core(0).info("aof_current_rewrite_time_sec") == "-1");
    assert_eq!(replica.core(0).info("aof_rewrite_in_progress"), "1", "its sibling has not");
    expect(&mut master.client(), "SET b newer;WAIT 1 0;WAITAOF 0 1 50", "*[:0, :0]");
    replica.crash_and_restart(&[]);
    expect(&mut replica.client(), "MGET a b {a}0", "*[old, old, ");
    expect(&mut replica.client(), "DBSIZE", ":2");
    follow(replica.ingress, master.ingress);
    expect(&mut master.client(), "SET a newest;WAITAOF 0 1 0", "*[:0, :1]");
    replica.crash_and_restart(&[]);
    expect(&mut replica.client(), "MGET a b {a}0", "*[newest, newer, new]");
    let folder = fs::read_dir(replica.process.folder.join(replica.process.port.to_string())).unwrap();
    assert!(
        !folder.map(|file| file.unwrap().file_name()).any(|name| name.to_str().unwrap().contains("sync"))
    );
}

#[test]
fn the_role_is_kept_by_config_rewrite() {
    let (master, ingress) = (Server::start(2, &[]), free_ports(1));
    let file = format!("ingress-port {ingress}\nreplicaof 127.0.0.1 {}\n", free_ports(1));
    let mut replica = Server { process: ringmaster_with_file(3, &file), ingress, cores: 3 };
    replica.wait_until_ready();
    expect(&mut replica.client(), "SET a 1", "-READONLY");
    expect(&mut replica.client(), "CONFIG SET replica-serve-stale-data no;GET a", "-MASTERDOWN");
    expect(&mut follow(ingress, master.ingress), "CONFIG REWRITE", "+OK");
    replica.crash_and_restart(&[]);
    wait_for_link(&mut replica.client());
    expect(&mut master.client(), "MSET a 1 b 2;WAIT 1 0", ":1");
    expect(&mut replica.client(), "MGET a b", "*[1, 2]");
    expect(&mut replica.client(), "MULTI;REPLICAOF NO ONE;CONFIG REWRITE;EXEC", "*[+OK, +OK]");
    replica.crash_and_restart(&[]);
    expect(&mut replica.client(), "SET a 1;ROLE", "*[master");
}

#[test]
fn after_a_promotion_the_others_resume_partially() {
    let [old, next, chained] = [2, 3, 1].map(|cores| Server::start(cores, &[]));
    let peer = standalone_peer("VALKEY_SERVER", &[]);
    follow(next.ingress, old.ingress);
    follow(peer.port, old.ingress);
    expect(&mut old.client(), "SELECT 2;MSET a 1 b 1;WAIT 2 0", ":2");
    // Its stream goes on in the database that was selected before its snapshot.
    let mut last = follow(chained.ingress, next.ingress);
    expect(&mut old.client(), "CONFIG SET repl-ping-replica-period 3600;SELECT 2;INCR a;WAIT 2 0", ":2");
    let offset = old.client().info("master_repl_offset");
    wait_until("it has all", || next.client().info("master_repl_offset") == offset);
    let mut waiter = old.client();
    send(&mut waiter, "BLPOP a b 0");
    old.client().wait_for_blocked(1);
    expect(&mut next.client(), "REPLICAOF NO ONE;SELECT 2;INCR b", ":2");
    let replicas = [old.ingress, peer.port].map(|port| follow(port, next.ingress));
    assert!(super::next(&mut waiter).starts_with("-UNBLOCKED"));
    expect(&mut next.client(), "WAIT 3 0", ":3");
    assert_eq!(["sync_full", "sync_partial_ok"].map(|field| next.client().info(field)), ["1", "3"]);
    for mut replica in replicas {
        expect(&mut replica, "SELECT 2;MGET a b", "*[2, 2]");
    }
    expect(&mut last, "SELECT 2;MGET a b", "*[2, 2]");
    expect(&mut last, "CLIENT KILL TYPE master", ":1");
    wait_until("it has resumed", || next.client().info("sync_partial_ok") == "4");
}

#[test]
fn failover_swaps_the_roles_without_losing_a_write() {
    let (server, other) = (Server::start(2, &[]), Server::start(3, &[]));
    let peer = standalone_peer("REDIS8_SERVER", &NO_DELAY);
    expect(&mut server.client(), "FAILOVER", "-ERR FAILOVER requires connected replicas");
    let mut sum = 0;
    for port in [other.ingress, peer.port] {
        follow(port, server.ingress);
        for (from, to) in [(server.ingress, port), (port, server.ingress)] {
            let (mut writer, mut admin) = (Client::connect(from), Client::connect(from));
            expect(&mut admin, "WAIT 1 0", ":");
            wait_until("the replica is online", || {
                admin.line("INFO replication").text().contains(&format!("port={to},state=online"))
            });
            expect(&mut admin, &format!("FAILOVER TO 127.0.0.1 {to}"), "+OK");
            while let Value::Integer(count) = writer.line("INCR a") {
                sum = count;
            }
            wait_for_link(&mut admin);
            assert_eq!(Client::connect(to).line("INCR a"), Value::Integer(sum + 1));
            sum += 1;
        }
    }
    assert_eq!(other.client().info("sync_full"), "0");
}

#[test]
fn a_failover_waits_until_the_replica_has_its_keys_in_an_aof() {
    let (server, other) = (Server::start(1, &NO_DELAY), Server::start(1, &[]));
    let (mut admin, mut replica) = (server.client(), follow(other.ingress, server.ingress));
    let in_the_way = other.process.aof_folder().join("appendonly.aof.1.base.rdb");
    fs::create_dir_all(&in_the_way).unwrap();
    expect(&mut replica, "CONFIG SET appendonly yes", "+OK");
    expect(&mut admin, "SET a 1;WAIT 1 0;FAILOVER TIMEOUT 1500;INCR a", ":2");
    fs::remove_dir(in_the_way).unwrap();
    expect(&mut replica, "CONFIG SET appendonly no;CONFIG SET appendonly yes", "+OK");
    expect(&mut admin, "FAILOVER;INCR a", "-READONLY");
    expect(&mut replica, "INCR a", ":3");
}

#[test]
fn a_failover_to_a_replica_that_lags_times_out_or_is_aborted() {
    let (server, peer) = (Server::start(2, &[]), standalone_peer("REDIS_SERVER", &[]));
    let (mut admin, mut writer) = (server.client(), server.client());
    follow(peer.port, server.ingress);
    expect(&mut admin, "SET a 1;WAIT 1 0", ":1");
    peer.freeze();
    expect(&mut admin, "INCR a;FAILOVER TIMEOUT 50;INCR a", ":3");
    expect(&mut admin, "FAILOVER", "+OK");
    send(&mut writer, "MSET a 4 b 4");
    assert_eq!(admin.info("master_failover_state"), "waiting-for-sync");
    expect(&mut admin, "GET a", "3");
    expect(&mut admin, "REPLICAOF 127.0.0.1 1", "-ERR REPLICAOF not allowed while failing over");
    expect(&mut admin, "FAILOVER ABORT;FAILOVER ABORT", "-ERR No failover in progress");
    assert_eq!(next(&mut writer), "+OK");
    peer.thaw();
}

#[test]
fn replicas_of_the_ingress_count_for_writes_messages_and_a_shutdown() {
    let (mut master, replica) = (Server::start(3, &["--min-replicas-to-write", "1"]), Server::start(2, &[]));
    expect(&mut master.client(), "SET a 1", "-NOREPLICAS");
    let mut subscriber = follow(replica.ingress, master.ingress);
    wait_until("all cores take writes", || master.client().line("MSET a 1 b 1 c 1") == Value::ok());
    expect(&mut replica.client(), "WAIT 1 0", "-ERR WAIT cannot be used with replica");
    expect(&mut subscriber, "SUBSCRIBE news", "*[subscribe");
    expect(&mut master.client(), "PUBLISH news hello", ":0");
    assert_eq!(next(&mut subscriber), "*[message, news, hello]");
    replica.process.freeze();
    expect(&mut master.client(), "SETRANGE a 20000000 x;WAIT 1 20", ":0");
    master.process.terminate();
    wait_until("it waits", || master.process.log().contains("Waiting for replicas before shutting down"));
    replica.process.thaw();
    assert!(master.process.wait_for_end());
    expect(&mut replica.client(), "STRLEN a", ":20000001");
}

#[test]
fn a_replica_stops_before_a_transaction_that_it_cannot_repeat() {
    let (server, master) = (Server::start(2, &[]), TcpListener::bind("127.0.0.1:0").unwrap());
    let (mut client, port) = (server.client(), master.local_addr().unwrap().port());
    expect(&mut client, &format!("REPLICAOF 127.0.0.1 {port}"), "+OK");
    let mut bytes =
        format!("+PONG\r\n+OK\r\n+OK\r\n+OK\r\n+FULLRESYNC {} 0\r\n$18\r\nREDIS0010", "a".repeat(40))
            .into_bytes();
    bytes.extend([0xFF].into_iter().chain([0; 8]));
    for line in ["SET a 1", "MULTI", "SET b 1", "NOSUCH b", "EXEC"] {
        bytes.extend(kit::encode(&Vec::from_iter(line.split(' '))));
    }
    let (mut link, _) = master.accept().unwrap();
    link.write_all(&bytes).unwrap();
    wait_until("it has stopped", || {
        client.line("INFO replication").text().contains("stop_reason:NOSUCH fails here\r\n")
    });
    expect(&mut client, "KEYS *", "*[a]");
    assert_eq!(client.info("slave_priority"), "0", "Sentinel must not promote it");
}

#[test]
fn in_a_cluster_the_ingress_has_one_role_and_waits_only_for_cores_with_slots() {
    let (master, ingress) = (Server::start(2, &[]), free_ports(1));
    let other =
        Server { process: ringmaster(3, &["--ingress-port", &ingress.to_string()]), ingress, cores: 3 };
    let ids = master.process.node_ids(2);
    for core in 0..3 {
        expect(&mut other.core(core), &format!("CLUSTER MEET 127.0.0.1 {}", master.process.port), "+OK");
    }
    for (core, id) in (0..).zip(&ids) {
        wait_until("it is a replica", || other.core(core).call(&["CLUSTER", "REPLICATE", id]) == Value::ok());
        wait_for_link(&mut other.core(core));
    }
    for core in 0..3 {
        wait_until("it knows its siblings", || other.client_on(core).info("role") == "slave");
        expect(&mut other.client_on(core), "ROLE", "*[slave");
    }
    expect(&mut other.client(), "REPLICAOF NO ONE", "-ERR REPLICAOF needs");
    let own = master.process.port;
    expect(&mut master.core(0), &format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 8191 NODE {}", ids[1]), "+OK");
    wait_until("the first core has no slots", || {
        Client::connect(own).line("GET b").text().starts_with("MOVED")
    });
    expect(&mut other.core(0), "CLUSTER RESET", "+OK");
    for core in 0..2 {
        expect(&mut master.client_on(core), "SET b 1;WAIT 1 0", ":1");
        assert_eq!(master.client_on(core).info("role"), "master");
    }
}

#[test]
fn wait_confirms_nothing_for_a_client_that_may_have_written_to_a_replaced_master() {
    let (master, other) = (Server::start(2, &[]), ringmaster(2, &[]));
    for (core, id) in (0..).zip(master.process.node_ids(2)) {
        let mut replica = Client::connect(other.port + core);
        expect(&mut replica, &format!("CLUSTER MEET 127.0.0.1 {}", master.process.port), "+OK");
        wait_until("it is a replica", || replica.call(&["CLUSTER", "REPLICATE", &id]) == Value::ok());
        wait_for_link(&mut replica);
    }
    let mut client = master.client_on(1);
    expect(&mut client, "SET b 1;WAIT 1 0", ":1");
    expect(&mut Client::connect(other.port), "CLUSTER FAILOVER TAKEOVER", "+OK");
    wait_until("the first core is a replica", || master.core(0).info("role") == "slave");
    wait_until("a new client can wait", || master.client().line("WAIT 1 0") == Value::Integer(1));
    expect(&mut client, "WAIT 1 0", "-ERR WAIT cannot be used with replica");
}

#[test]
fn wait_tells_a_client_once_that_a_full_sync_has_replaced_its_writes() {
    const CHANGED: &str = "-ERR The master has changed";
    let (first, second) = (Server::start(2, &NO_DELAY), Server::start(1, &NO_DELAY));
    let switch_roles = |master: &Server, replica: &Server| {
        expect(&mut master.client(), "REPLICAOF NO ONE", "+OK");
        follow(replica.ingress, master.ingress);
    };
    switch_roles(&first, &second);
    let (mut kept, mut reader) = (first.client(), first.client());
    expect(&mut kept, "SET a 1;WAIT 1 0", ":1");
    expect(&mut first.client(), "FAILOVER", "+OK");
    wait_until("the roles have changed", || second.client().info("connected_slaves") == "1");
    wait_for_link(&mut first.client());
    switch_roles(&first, &second);
    expect(&mut kept, "WAIT 1 0", ":1");

    expect(&mut second.client(), "REPLICAOF NO ONE", "+OK");
    let mut writers = [first.client_on(0), first.client_on(1), first.core(0)];
    writers.iter_mut().for_each(|writer| expect(writer, "SET b 1", "+OK"));
    switch_roles(&second, &first);
    switch_roles(&first, &second);
    for (writer, wait) in writers.iter_mut().zip(["WAIT 1 0", "WAITAOF 0 0 0", "WAIT 1 0"]) {
        expect(writer, "EXISTS b", ":0");
        expect(writer, wait, CHANGED);
        expect(writer, "WAIT 1 0", ":1");
    }
    expect(&mut reader, "WAIT 1 0", ":1");
    expect(&mut first.client(), "SET b 2;WAIT 1 0", ":1");
}
