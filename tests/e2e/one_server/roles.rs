//! The process as a whole: as a standalone server, as a replica, and as the successor of another process.

use std::collections::BTreeSet;

use kit::{Client, Value, free_ports, ringmaster, wait_until};

use super::{Server, expect, next, send};

const NO_CLUSTER: &str = "-ERR This instance has cluster support disabled";
const READ_ONLY: &str = "-READONLY You can't write against a read only replica.";
const KEYS: usize = 40;

/// A process with the keys `k0` and so on, each with its number as the value.
fn masters(cores: u16) -> Server {
    let server = Server::start(cores, &[]);
    let mut client = server.client();
    (0..KEYS).for_each(|n| expect(&mut client, &format!("SET k{n} {n}"), "+OK"));
    server
}

/// A process in the cluster of `source`. Its first cores replicate the cores `followed`, and any others are empty.
fn replicas(source: &Server, cores: u16, followed: &[u16]) -> Server {
    let ingress = free_ports(1);
    let args = ["--repl-diskless-sync-delay", "0", "--ingress-port", &ingress.to_string()];
    let server = Server { process: ringmaster(cores, &args), ingress, cores };
    for core in 0..cores {
        expect(&mut server.core(core), &format!("CLUSTER MEET 127.0.0.1 {}", source.process.port), "+OK");
    }
    let ids = source.process.node_ids(source.cores);
    for (core, master) in (0..).zip(followed) {
        let (mut core, order) = (server.core(core), format!("CLUSTER REPLICATE {}", ids[*master as usize]));
        wait_until("it knows its master", || core.line(&order) == Value::ok());
    }
    wait_until_settled(source, &server, followed.len());
    server
}

/// Waits until the first `count` cores of `replicas` follow, and all cores of both processes know their roles.
fn wait_until_settled(masters: &Server, replicas: &Server, count: usize) {
    let ids = &replicas.process.node_ids(replicas.cores)[..count];
    for mut core in (0..count).map(|core| replicas.core(core as u16)) {
        wait_until("it follows", || core.line("INFO replication").text().contains("master_link_status:up"));
    }
    for server in [masters, replicas] {
        server.wait_until_ready();
        for mut core in (0..server.cores).map(|core| server.core(core)) {
            wait_until("the roles are known", || {
                let nodes = core.line("CLUSTER NODES").text();
                let follows = |line: &str| line.contains("slave") && !line.contains("slave -");
                ids.iter().all(|id| nodes.lines().any(|line| line.starts_with(id) && follows(line)))
            });
        }
    }
}

/// A client of the ingress on each core.
fn clients(server: &Server) -> impl Iterator<Item = Client> {
    (0..server.cores).map(|core| server.client_on(core))
}

fn takes_all_writes(server: &Server) -> bool {
    let takes = |client: &mut Client, n| client.line(&format!("SET k{n} {n}")) == Value::ok();
    clients(server).all(|mut client| (0..KEYS).all(|n| takes(&mut client, n)))
}

fn texts(value: Value) -> Vec<String> {
    let Value::Array(items) = value else { panic!("{value} is no array") };
    items.iter().map(Value::text).collect()
}

/// Checks that every way to count or list the keys finds `wanted`, on the client of any core.
#[track_caller]
fn assert_shows(server: &Server, mut wanted: Vec<String>) {
    wanted.sort();
    for mut client in clients(server) {
        assert_eq!(client.line("DBSIZE"), Value::Integer(wanted.len() as i64));
        assert!(client.info_in("keyspace", "db0").starts_with(&format!("keys={},", wanted.len())));
        let (mut cursor, mut scanned) = ("0".to_owned(), Vec::new());
        loop {
            let Value::Array(mut page) = client.line(&format!("SCAN {cursor} COUNT 3")) else {
                panic!("a page")
            };
            scanned.extend(texts(page.remove(1)));
            cursor = page[0].text();
            if cursor == "0" {
                break;
            }
        }
        for mut found in [scanned, texts(client.line("KEYS *"))] {
            found.sort();
            assert_eq!(found, wanted);
        }
        assert!((0..30).all(|_| wanted.contains(&client.line("RANDOMKEY").text())));
    }
}

#[test]
fn a_standalone_ingress_hides_the_cluster() {
    for cores in [1, 2] {
        let server = Server::start(cores, &["--ingress-standalone", "yes"]);
        for mut client in clients(&server) {
            for line in [
                "CLUSTER SLOTS",
                "CLUSTER HELP",
                "CLUSTER RESET",
                "CLUSTER COUNTKEYSINSLOT 1",
                "CLUSTER FLUSHSLOT 1",
                "CLUSTER SLOT-STATS SLOTSRANGE 0 1",
                "CLUSTERSCAN 0",
                "TRIMSLOTS RANGES 1 0 1",
                "ASKING",
                "EVAL \"return redis.pcall('CLUSTER', 'INFO')\" 0",
            ] {
                expect(&mut client, line, NO_CLUSTER);
            }
            expect(
                &mut client,
                "MULTI;CLUSTER GETKEYSINSLOT 1 1;READONLY;EXEC",
                &format!("*[{NO_CLUSTER}, +OK]"),
            );
            expect(&mut client, "CLUSTER NOSUCH", "-ERR unknown subcommand");
            expect(&mut client, "CONFIG GET cluster-enabled", "*[cluster-enabled, no]");
            expect(&mut client, "CONFIG GET port", &format!("*[port, {}]", server.ingress));
            expect(&mut client, &format!("CONFIG SET port {}", server.ingress), "-ERR CONFIG SET failed");
            assert_eq!(client.info("cluster_enabled"), "0");
            assert_eq!(client.info("tcp_port"), server.ingress.to_string());
        }
        let (mut core, mut client) = (server.core(0), server.client());
        expect(&mut core, "CONFIG GET cluster-enabled", "*[cluster-enabled, yes]");
        assert_eq!(core.info("cluster_enabled"), "1");
        assert_eq!(core.info("tcp_port"), server.process.port.to_string());
        expect(&mut client, "CONFIG SET ingress-standalone no;CLUSTER KEYSLOT a", ":15495");
        assert_eq!(client.info("cluster_enabled"), "1");
    }
}

#[test]
fn the_keys_of_replicas_count_only_in_a_process_without_slots_and_only_once() {
    let source = masters(2);
    let copy = replicas(&source, 4, &[0, 1, 1]);
    assert_shows(&copy, texts(source.client().line("KEYS *")));

    let own = texts(source.core(0).line("KEYS *"));
    expect(&mut copy.core(0), "CLUSTER FAILOVER", "+OK");
    let (promoted, elsewhere) = (format!("SET {} v", own[0]), texts(source.core(1).line("KEYS *")));
    for mut client in clients(&copy) {
        wait_until("it owns slots", || client.line(&promoted) == Value::ok());
        expect(&mut client, &format!("GET {}", elsewhere[0]), "-MOVED");
    }
    assert_shows(&copy, own);
    wait_until_settled(&copy, &source, 1);
    assert_shows(&source, elsewhere);
}

#[test]
fn a_process_of_replicas_serves_reads() {
    let source = masters(2);
    let mut master = source.client();
    expect(&mut master, "MSET a 1 b 2;SADD {a}s x y;SADD {b}s y z", ":2");
    let copy = replicas(&source, 4, &[0, 1, 1]);
    for scales in ["no", "yes"] {
        let order = format!("CONFIG SET ingress-parallel-scripts {scales} ingress-split-commands {scales}");
        expect(&mut copy.client(), &order, "+OK");
        for mut client in clients(&copy) {
            for mode in ["READONLY", "READWRITE"] {
                expect(&mut client, mode, "+OK");
                (0..KEYS).for_each(|n| assert_eq!(client.line(&format!("GET k{n}")).text(), n.to_string()));
                expect(&mut client, "MGET a b k7 k8", "*[1, 2, 7, 8]");
                expect(&mut client, "SINTER {a}s {b}s", "*[y]");
                expect(&mut client, "MULTI;GET a;EXEC", "*[1]");
                expect(&mut client, "WATCH a b;MULTI;GET a;MGET b a;EXEC", "*[1, *[2, 1]]");
                expect(&mut client, "EVAL_RO \"return redis.call('GET', KEYS[1])\" 1 a", "1");
                expect(&mut client, "EVAL_RO \"return redis.call('MGET', 'a', 'b')\" 0", "*[1, 2]");
            }
        }
    }
}

#[test]
fn clients_of_a_process_of_replicas_notice_the_writes_of_the_masters() {
    let source = masters(2);
    let (copy, mut master) = (replicas(&source, 2, &[0, 1]), source.client());
    for (n, mut client) in (1..).zip(clients(&copy)) {
        for (id, streams) in [(1, "a $"), (2, "a b $ $")] {
            send(&mut client, &format!("XREAD BLOCK 0 STREAMS {streams}"));
            copy.client().wait_for_blocked(1);
            expect(&mut copy.client(), "CLUSTER SAVECONFIG", "+OK");
            master.line(&format!("XADD a {n}-{id} f v"));
            assert_eq!(next(&mut client), format!("*[*[a, *[*[{n}-{id}, *[f, v]]]]]"));
        }
        expect(&mut client, "WATCH k0", "+OK");
        let value = master.line("INCR k0").to_string();
        wait_until("it has the write", || client.line("GET k0").text() == value[1..]);
        expect(&mut client, "MULTI;GET k0", "+QUEUED");
        assert!(!matches!(client.line("EXEC"), Value::Array(_)));
    }
}

#[test]
fn a_process_of_replicas_redirects_writes_or_refuses_them_as_a_standalone_replica() {
    let source = masters(2);
    let copy = replicas(&source, 3, &[0, 1]);
    let script = "EVAL \"return redis.call('SET', KEYS[1], 1)\" 1 a";
    for (standalone, refusal) in [("no", "-MOVED"), ("yes", READ_ONLY)] {
        for read_only in ["yes", "no"] {
            let order = format!("CONFIG SET ingress-standalone {standalone} replica-read-only {read_only}");
            expect(&mut copy.client(), &order, "+OK");
            for mut client in clients(&copy) {
                for write in ["SET a 1", "MSET a 1 b 2", "BLPOP a b 0", "EVAL \"#!lua\\nreturn 1\" 1 a"] {
                    expect(&mut client, write, refusal);
                    expect(&mut client, &format!("MULTI;{write}"), refusal);
                    expect(&mut client, "EXEC", "-EXECABORT");
                }
                expect(&mut client, script, refusal);
            }
        }
    }
    expect(&mut copy.client(), "EVAL \"return redis.call('GET', KEYS[1])\" 1 k7", "7");
}

#[test]
fn cluster_failover_on_the_ingress_promotes_all_replicas() {
    let mut old = masters(4);
    let mut new = replicas(&old, 5, &[0, 1, 2, 3]);
    for (order, reply) in [
        ("CLUSTER FAILOVER", "+OK"),
        ("CLUSTER FAILOVER FORCE", "+OK"),
        ("CLUSTER FAILOVER TAKEOVER", "+OK"),
        ("MULTI;CLUSTER FAILOVER;EXEC", "*[+OK]"),
    ] {
        for mut client in clients(&old) {
            expect(&mut client, "CLUSTER FAILOVER", "-ERR You should send CLUSTER FAILOVER to a replica");
        }
        let mut client = new.client_on(new.cores - 1);
        expect(&mut client, "CLUSTER FAILOVER NOSUCH", "-ERR syntax error");
        expect(&mut client, order, reply);
        wait_until_settled(&new, &old, 4);
        wait_until("it has all masters", || takes_all_writes(&new));
        (old, new) = (new, old);
    }
}

#[test]
fn one_process_takes_all_masters_of_one_that_shuts_down() {
    let mut source = masters(4);
    // Neither of these can take all masters.
    let partial = [replicas(&source, 3, &[0, 1, 2]), replicas(&source, 3, &[1, 2, 3])];
    let whole = [replicas(&source, 4, &[0, 1, 2, 3]), replicas(&source, 4, &[0, 1, 2, 3])];
    // After the shutdown, the masters can no longer introduce the replicas to each other.
    let all = || partial.iter().chain(&whole);
    let ids: BTreeSet<String> = all().flat_map(|server| server.process.node_ids(server.cores)).collect();
    for mut core in all().flat_map(|server| (0..server.cores).map(|core| server.core(core))) {
        wait_until("all know each other", || {
            let nodes = core.line("CLUSTER NODES").text();
            ids.iter().all(|id| nodes.contains(id))
        });
    }
    assert!(source.process.end());
    wait_until("one process has all masters", || whole.iter().any(takes_all_writes));
}

#[test]
fn a_standalone_ingress_does_not_flush_a_part_of_a_cluster() {
    let server = masters(2);
    let other = replicas(&server, 1, &[]);
    let (mut client, id) = (server.client_on(0), other.process.node_ids(1).remove(0));
    expect(&mut client, "CONFIG SET ingress-standalone yes;SELECT 1;FLUSHDB", "+OK");
    let order = format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 0 NODE {id}");
    wait_until("it knows the other", || server.core(0).line(&order) == Value::ok());
    wait_until("the slot has moved", || server.core(0).last_migration_state() == "success");
    expect(&mut client, "SELECT 0", "+OK");
    for command in ["FLUSHALL", "FLUSHDB ASYNC", "SWAPDB 0 1"] {
        let script = format!("EVAL \"return redis.call(unpack(ARGV))\" 0 {command}");
        expect(&mut client, command, "-ERR this command needs all keys");
        expect(&mut client, &script, "-");
        expect(&mut client, &format!("MULTI;DEL k1;{command};EXEC"), "-ERR this command needs all keys");
    }
    expect(&mut client, "DBSIZE", &format!(":{KEYS}"));
    expect(&mut client, "CONFIG SET ingress-standalone no;FLUSHALL;DBSIZE", ":0");
}

#[test]
fn a_script_on_one_core_does_not_flush_a_part_of_the_process() {
    let server = Server::start(2, &["--ingress-parallel-scripts", "yes"]);
    let (mut client, script) = (server.client_on(0), "EVAL \"return redis.call('FLUSHALL')\"");
    for key in ["a", "b"] {
        expect(
            &mut client,
            &format!("MSET a 1 b 1;{script} 1 {key}"),
            "-ERR Script attempted to access a non local",
        );
    }
    expect(&mut client, &format!("{script} 0;DBSIZE"), ":0");
}

#[test]
fn a_replica_that_is_promoted_before_it_has_an_aof_does_not_return_as_a_master_with_older_data() {
    let master = Server::start(2, &[]);
    expect(&mut master.client(), "DEBUG POPULATE 1000", "+OK");
    for (cores, completes) in [(1, false), (2, false), (1, true), (2, true)] {
        let mut server = Server::start(cores, &["--appendonly", "yes"]);
        let mut client = server.client();
        expect(&mut client, "CONFIG SET rdb-key-save-delay 100000", "+OK");
        expect(&mut client, &format!("REPLICAOF 127.0.0.1 {}", master.ingress), "+OK");
        wait_until("the link is up", || client.info("master_link_status") == "up");
        expect(&mut client, "REPLICAOF NO ONE;SET new 1", "+OK");
        if completes {
            expect(
                &mut client,
                "CONFIG SET appendonly no rdb-key-save-delay 0;CONFIG SET appendonly yes",
                "+OK",
            );
            let fields = ["aof_rewrite_scheduled", "aof_rewrite_in_progress"];
            wait_until("it has an AOF", || fields.iter().all(|field| client.info(field) == "0"));
        }
        server.process.kill();
        if let Err(log) = server.process.restart(&[]) {
            assert!(!completes && log.contains("promoted before its AOF was complete"), "{log}");
            server.process.restart(&["--replicaof", "127.0.0.1", &master.ingress.to_string()]).unwrap();
        }
        let size = Value::Integer(1000 + i64::from(completes));
        wait_until("it has all keys", || server.client().line("DBSIZE") == size);
    }
}

#[test]
fn the_mark_of_an_early_promotion_must_be_written_and_follows_the_files() {
    let master = Server::start(1, &[]);
    expect(&mut master.client(), "DEBUG POPULATE 1000", "+OK");
    let mut server = Server::start(1, &["--appendonly", "yes", "--enable-protected-configs", "yes"]);
    let (mut client, [mark, dir]) =
        (server.client(), ["appendonlydir.promoted", "new"].map(|name| server.process.folder.join(name)));
    expect(
        &mut client,
        &format!("CONFIG SET rdb-key-save-delay 100000;REPLICAOF 127.0.0.1 {}", master.ingress),
        "+OK",
    );
    wait_until("the link is up", || client.info("master_link_status") == "up");
    std::fs::create_dir(&mark).unwrap();
    expect(&mut client, "REPLICAOF NO ONE", "-MISCONF");
    std::fs::rename(&mark, &dir).unwrap();
    let dir = dir.display().to_string();
    expect(&mut client, &format!("REPLICAOF NO ONE;CONFIG SET dir {dir}"), "+OK");
    server.process.kill();
    for cores in ["1", "2"] {
        let log = server.process.restart(&["--dir", &dir, "--cores", cores]).unwrap_err();
        assert!(log.contains("promoted before its AOF was complete"), "{log}");
    }
}

#[test]
fn a_request_does_not_depend_on_the_role_of_the_core_of_its_client() {
    let source = masters(2);
    let mixed = replicas(&source, 2, &[0, 1]);
    expect(&mut mixed.core(1), "CLUSTER FAILOVER TAKEOVER", "+OK");
    expect(&mut mixed.client(), "CONFIG SET ingress-standalone yes ingress-move-clients no", "+OK");
    let write = "redis.call('SET', 'job:'..ARGV[1], 1)";
    for mut client in clients(&mixed) {
        let client = &mut client;
        wait_until("core 1 is a master", || client.line("SET a 1") == Value::ok());
        let locked = client.info("ringmaster_ingress_requests_locked");
        expect(client, "MSET a 1 d 2;MULTI;INCR a;EXEC;RENAME a d;MGET d d", "*[2, 2]");
        assert_eq!(client.info("ringmaster_ingress_requests_locked"), locked);
        expect(client, "MULTI;SET a 1;EVAL \"return 1\" 0;EXEC", "*[+OK, :1]");
        for shebang in ["", "#!lua\\n"] {
            let script = format!("EVAL \"{shebang}return {write}\" 0 {{a}}");
            expect(client, &script, "+OK");
            expect(client, &format!("MULTI;{script};EXEC"), "*[+OK]");
        }
        // The second key is in the other process.
        expect(
            client,
            &format!("EVAL \"redis.call('SET', KEYS[1], 1) {write}\" 1 {{a}}1 {{b}}"),
            "-TRYAGAIN",
        );
        expect(client, "EXISTS {a}1", ":0");
    }
}

#[test]
fn a_caching_client_on_a_replica_core_hears_of_a_flush_of_the_masters() {
    let source = masters(2);
    let mixed = replicas(&source, 2, &[0, 1]);
    expect(&mut mixed.core(1), "CLUSTER FAILOVER TAKEOVER", "+OK");
    let (mut reader, mut writer) = (mixed.client_on(0), mixed.client_on(1));
    wait_until("core 1 is a master", || reader.line("SET a old") == Value::ok());
    expect(&mut reader, "HELLO 3;CLIENT TRACKING ON;GET a", "old");
    let script = "redis.call('SET', KEYS[1] .. 'x', 1) return redis.call('FLUSHALL')";
    expect(&mut writer, &format!("EVAL \"{script}\" 1 {{a}}"), "+OK");
    assert_eq!(next(&mut reader), ">[invalidate, null]");
}

#[test]
fn a_flush_of_the_masters_spares_a_writable_replica_of_another_process() {
    let source = masters(2);
    let mixed = replicas(&source, 2, &[0, 1]);
    expect(&mut mixed.core(1), "CLUSTER FAILOVER TAKEOVER", "+OK");
    let (mut client, keys) = (mixed.client_on(1), mixed.core(0).line("DBSIZE"));
    wait_until("core 1 is a master", || mixed.client_on(0).line("SET a 1") == Value::ok());
    expect(&mut client, "CONFIG SET replica-read-only no;FLUSHALL;EXISTS a", ":0");
    assert!(keys != Value::Integer(0) && mixed.core(0).line("DBSIZE") == keys);
}

#[test]
fn a_blocked_read_does_not_stay_at_a_core_that_becomes_a_synchronous_replica() {
    let source = masters(2);
    let copy = replicas(&source, 2, &[0, 1]);
    let mut reader = source.client_on(0);
    expect(&mut reader, "CONFIG SET synchronous-replication yes", "+OK");
    send(&mut reader, "XREAD BLOCK 0 STREAMS a $");
    source.client().wait_for_blocked(1);
    expect(&mut copy.core(1), "CLUSTER FAILOVER TAKEOVER", "+OK");
    assert!(next(&mut reader).starts_with("-MOVED"));
}

#[test]
fn a_shard_message_reaches_the_ingress_of_the_master_and_of_its_replicas_once() {
    let source = masters(2);
    let copy = replicas(&source, 3, &[1, 1]);
    let script = "EVAL return(redis.call('SPUBLISH',ARGV[1],1)) 0 b";
    assert!(copy.client().line(script).text().contains("non local key"));
    let mut subscribers = [source.client_on(0), copy.client_on(0), copy.client_on(1)];
    subscribers.iter_mut().for_each(|client| expect(client, "SSUBSCRIBE a", "*[ssubscribe"));
    for (n, mut client) in (0..).zip([copy.client_on(0), copy.client_on(1), copy.core(1), source.client()]) {
        for line in [format!("SPUBLISH a {n}"), format!("MULTI;SPUBLISH a {n};EXEC")] {
            expect(&mut client, &line, "");
            subscribers
                .iter_mut()
                .for_each(|client| assert_eq!(next(client), format!("*[smessage, a, {n}]")));
        }
    }
}
