//! The way in from a standalone server: as its replica, or from its files.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use kit::{run, standalone_peer};

use super::*;
use crate::dataset::fill;

/// Writes of a standalone server that no cluster node could repeat.
const WRITES: &str = "SELECT 0;RPUSH a 1 2 3;MULTI;LMOVE a b LEFT LEFT;MOVE a 4;SELECT 4;RENAME a b;EXEC;SWAPDB 4 5;SET a 1 EX 9999";

fn source(variable: &str, args: &[&str]) -> (Process, Client) {
    let source = standalone_peer(variable, &[&["--repl-diskless-sync-delay", "0"], args].concat());
    let mut client = Client::connect(source.port);
    client.call(&[
        "FUNCTION",
        "LOAD",
        "#!lua name=l\nredis.register_function('one', function() return 1 end)",
    ]);
    client.line("SELECT 9");
    fill(&mut client);
    (source, client)
}

/// A server with two cores that is not running, and its empty directory.
fn before_first_start(appendonly: &str) -> (Server, PathBuf) {
    let mut server = Server::start(2, &["--appendonly", appendonly]);
    server.process.kill();
    let folder = server.process.folder.clone();
    (0..2)
        .for_each(|core| fs::remove_dir_all(folder.join((server.process.port + core).to_string())).unwrap());
    (server, folder)
}

fn assert_same(source: &Process, server: &Server) {
    for db in ["0", "4", "5", "9"] {
        let [theirs, ours] = [source.port, server.ingress].map(|port| {
            let mut client = Client::connect(port);
            client.call(&["SELECT", db]);
            let Value::Array(keys) = client.line("KEYS *") else { panic!("no keys") };
            let state = |key: String| {
                (client.call(&["DEBUG", "DIGEST-VALUE", &key]), client.call(&["PEXPIRETIME", &key]))
            };
            keys.iter()
                .map(Value::text)
                .zip(keys.iter().map(Value::text).map(state))
                .collect::<BTreeMap<_, _>>()
        });
        assert!(!theirs.is_empty());
        assert_eq!(ours, theirs, "database {db}");
    }
    expect(&mut server.client(), "FCALL one 0", ":1");
}

#[test]
fn the_ingress_follows_a_standalone_server_until_the_switch() {
    for variable in ["REDIS_SERVER", "VALKEY_SERVER"] {
        let ((source, mut writer), mut server) =
            (source(variable, &[]), Server::start(3, &["--appendonly", "yes"]));
        let mut client = server.client();
        expect(&mut client, &format!("SET stale 1;REPLICAOF 127.0.0.1 {};SET a 1", source.port), "-READONLY");
        wait_until("the link is up", || client.info("master_link_status") == "up");
        expect(&mut writer, &format!("{WRITES};WAIT 1 0"), ":1");
        expect(&mut writer, "CLIENT KILL TYPE replica;INCR a;WAIT 1 0", ":1");
        assert_eq!(writer.info("sync_partial_ok"), "1");
        expect(&mut server.client(), "REPLICAOF NO ONE;DEL nothing;ROLE", "*[master");
        wait_until("the link is closed", || writer.info("connected_slaves") == "0");
        server.crash_and_restart(&[]);
        assert_same(&source, &server);
    }
}

#[test]
fn info_tells_of_a_synchronization_and_counts_each_command_of_the_master_once() {
    let source =
        standalone_peer("VALKEY_SERVER", &["--repl-diskless-sync-delay", "0", "--rdbcompression", "no"]);
    let (server, mut writer) = (Server::start(2, &[]), Client::connect(source.port));
    writer.lines((0..20).map(|i| format!("SETRANGE {i} 100000 x")));
    expect(&mut writer, "CONFIG SET rdb-key-save-delay 100000", "+OK");
    let mut client = server.client();
    expect(&mut client, &format!("REPLICAOF 127.0.0.1 {}", source.port), "+OK");
    wait_until("it loads", || client.info("async_loading") == "1");
    expect(&mut writer, "MSET a 1 b 2 c 3;WAIT 1 0", ":1");
    assert_eq!(client.info("async_loading"), "0");
    assert!(client.info_in("commandstats", "cmdstat_mset").starts_with("calls=1,"));
}

#[test]
fn it_is_safe_to_shut_down_a_replica_of_the_process() {
    let (master, replica) = (Server::start(1, &[]), Server::start(2, &[]));
    let mut client = replica.client();
    expect(&mut client, &format!("REPLICAOF 127.0.0.1 {}", master.ingress), "+OK");
    client.send(b"SHUTDOWN NOSAVE SAFE\r\n");
    assert_eq!(client.read(), None);
}

#[test]
fn a_paused_replica_still_answers_its_master() {
    let source = standalone_peer("VALKEY_SERVER", &["--repl-diskless-sync-delay", "0"]);
    let (server, mut writer) = (Server::start(2, &[]), Client::connect(source.port));
    let mut client = server.client();
    expect(&mut client, &format!("REPLICAOF 127.0.0.1 {}", source.port), "+OK");
    expect(&mut writer, "SET a 1;WAIT 1 0", ":1");
    expect(&mut client, "CLIENT PAUSE 600000 WRITE", "+OK");
    expect(&mut writer, "SET a 2", "+OK");
    let mut acks = || {
        let calls = writer.info_in("commandstats", "cmdstat_replconf");
        calls["calls=".len()..].split(',').next().unwrap().parse::<u64>().unwrap()
    };
    let before = acks();
    wait_until("it has answered again and again", || acks() >= before + 3);
    expect(&mut client, "CLIENT UNPAUSE", "+OK");
    expect(&mut writer, "WAIT 1 0", ":1");
    assert_eq!(client.line("GET a").text(), "2");
}

/// The first write may be in the snapshot, after which a master begins its stream only at a later acknowledgement.
const AWAIT_STREAM: &str = "SET a 0;WAIT 1 0;SET a 1;WAIT 1 0";

#[test]
fn a_paused_replica_keeps_the_last_writes_of_a_master_that_has_ended() {
    let source = standalone_peer("VALKEY_SERVER", &["--repl-diskless-sync-delay", "0"]);
    let (server, mut writer) = (Server::start(2, &[]), Client::connect(source.port));
    let mut client = server.client();
    expect(&mut client, &format!("REPLICAOF 127.0.0.1 {}", source.port), "+OK");
    expect(&mut writer, AWAIT_STREAM, ":1");
    expect(&mut client, "CLIENT PAUSE 600000 WRITE", "+OK");
    // The second write stays in the socket.
    expect(&mut writer, "SET a 2;WAIT 1 100;SET b 2;WAIT 1 100", ":0");
    drop(source);
    // Time for two acknowledgements, of which the second fails.
    let silence = |client: &mut Client| client.info("master_last_io_seconds_ago").parse::<i32>().unwrap();
    wait_until("they were due", || !(0..4).contains(&silence(&mut client)));
    expect(&mut client, "CLIENT UNPAUSE", "+OK");
    wait_until("it has noticed", || client.info("master_link_status") == "down");
    expect(&mut client, "MGET a b", "*[2, 2]");
}

#[test]
fn a_promotion_applies_the_writes_that_have_arrived() {
    let source = standalone_peer("VALKEY_SERVER", &["--repl-diskless-sync-delay", "0"]);
    let (server, mut writer) =
        (Server::start(2, &["--busy-reply-threshold", "10"]), Client::connect(source.port));
    let (mut client, mut other) = (server.client(), server.client());
    let follow = format!("REPLICAOF 127.0.0.1 {}", source.port);
    // The second is the form of Sentinel.
    for promotion in ["REPLICAOF NO ONE\r\n", "MULTI\r\nSLAVEOF NO ONE\r\nEXEC\r\n"] {
        expect(&mut client, &follow, "+OK");
        expect(&mut writer, AWAIT_STREAM, ":1");
        client.send(format!("EVAL_RO \"while true do end\" 0\r\n{promotion}").as_bytes());
        wait_until("it is busy", || other.line("GET a").text().starts_with("BUSY"));
        // The second write stays in the socket.
        expect(&mut writer, "SET a 2;WAIT 1 50;INCR a;WAIT 1 50", ":0");
        expect(&mut other, "SCRIPT KILL", "+OK");
        assert!(matches!(client.read(), Some(Value::Error(_))));
        promotion.lines().for_each(|_| assert!(!matches!(client.read(), None | Some(Value::Error(_)))));
        expect(&mut client, "INCR a", ":4");
        wait_until("it has left", || writer.info("connected_slaves") == "0");
    }
    // A pause holds the stream back only until then.
    expect(&mut client, &follow, "+OK");
    expect(&mut writer, AWAIT_STREAM, ":1");
    expect(&mut client, "CLIENT PAUSE 600000 WRITE", "+OK");
    expect(&mut writer, "SET a 5;WAIT 1 50;MSET a 6 b 6;WAIT 1 50", ":0");
    expect(&mut client, "GET a", "1");
    expect(&mut client, "REPLICAOF NO ONE;MGET a b", "*[6, 6]");
}

#[test]
fn a_replica_that_has_stalled_reads_its_socket_before_it_times_out() {
    let options = ["--repl-diskless-sync-delay", "0", "--repl-ping-replica-period", "1"];
    let source = standalone_peer("VALKEY_SERVER", &options);
    let server = Server::start(1, &["--repl-timeout", "2", "--enable-debug-command", "yes"]);
    let (mut client, mut writer) = (server.client(), Client::connect(source.port));
    expect(&mut client, &format!("REPLICAOF 127.0.0.1 {}", source.port), "+OK");
    expect(&mut writer, AWAIT_STREAM, ":1");
    client.send(b"DEBUG SLEEP 3\r\n");
    wait_until("it stalls", || {
        writer.line("SET a 1") == Value::ok() && writer.line("WAIT 1 200") == Value::Integer(0)
    });
    writer.lines(["SET a 2", "WAIT 1 50"].map(String::from));
    drop(source);
    assert_eq!(client.read(), Some(Value::ok()));
    wait_until("it has noticed", || client.info("master_link_status") == "down");
    assert_eq!(client.line("GET a").text(), "2");
}

#[test]
fn a_snapshot_that_cannot_be_used_is_freed_in_the_background() {
    let (source, _) = source("VALKEY_SERVER", &[]);
    let server = Server::start(2, &["--databases", "2"]);
    let mut client = server.client();
    expect(&mut client, &format!("REPLICAOF 127.0.0.1 {}", source.port), "+OK");
    wait_until("it is refused", || server.process.log().contains("it has keys in database 9"));
    wait_until("its keys are freed", || client.info("lazyfreed_objects") != "0");
}

#[test]
fn a_first_start_shares_out_the_files_of_a_standalone_server() {
    let (source, mut writer) = source("REDIS_SERVER", &["--appendonly", "yes", "--appendfsync", "always"]);
    writer.line("BGREWRITEAOF");
    wait_until("it is rewritten", || writer.info("aof_rewrite_in_progress") == "0");
    expect(&mut writer, &format!("{WRITES};SAVE"), "+OK");
    // Some programs fill the last block of a copy.
    let dump = source.folder.join("dump.rdb");
    fs::write(&dump, [fs::read(&dump).unwrap(), vec![0; 999]].concat()).unwrap();
    for (file, log) in [("dump.rdb", "no"), ("appendonlydir", "yes")] {
        let (mut server, folder) = before_first_start(log);
        run("cp", &["-r", source.folder.join(file).to_str().unwrap(), folder.to_str().unwrap()]);
        assert!(
            server
                .process
                .restart(&["--databases", "6"])
                .unwrap_err()
                .contains("see the directive databases")
        );
        server.process.restart(&[]).unwrap();
        assert_same(&source, &server);
        server.crash_and_restart(&[]);
        assert!(!server.process.log().contains("Imported"));
        assert_same(&source, &server);
    }
}

#[test]
fn an_import_drops_the_open_transaction_at_the_end_and_stops_at_damage() {
    let (mut server, folder) = before_first_start("yes");
    let mut import = |lines: &[&str], end: &str, options: &[&str]| {
        let mut bytes = Vec::new();
        lines.iter().for_each(|line| resp::write_command(&mut bytes, Vec::from_iter(line.split(' ')).iter()));
        fs::write(folder.join("appendonly.aof"), [&bytes, end.as_bytes()].concat()).unwrap();
        server.process.restart(options)
    };
    let open = ["MSET a 1 b 2", "RENAME b d", "MULTI", "INCR a"];
    assert!(import(&["SET c 1", "LPUSH c 1"], "", &[]).unwrap_err().contains("LPUSH fails here"));
    assert!(import(&["SET c 1"], "junk", &[]).unwrap_err().contains("no command"));
    assert!(import(&open, "", &["--aof-load-truncated", "no"]).unwrap_err().contains("ends in the middle"));
    import(&open, "*1\r\n$4\r\nEX", &[]).unwrap();
    expect(&mut server.client(), "MGET a b c d", "*[1, null, null, 2]");
}

#[test]
fn an_import_keeps_the_format_of_redis() {
    let source = standalone_peer("REDIS8_SERVER", &[]);
    expect(&mut Client::connect(source.port), "HSETEX a EX 9999 FIELDS 1 f v;SAVE", "+OK");
    let (mut server, folder) = before_first_start("no");
    fs::copy(source.folder.join("dump.rdb"), folder.join("dump.rdb")).unwrap();
    server.process.restart(&[]).unwrap();
    let saved = fs::read(folder.join(format!("{}/dump.rdb", server.process.port + 1))).unwrap();
    assert_eq!(String::from_utf8_lossy(&saved[..9]), "REDIS0012");
}

#[test]
fn a_repeated_import_keeps_the_indexes_and_the_keys_that_outlive_their_time() {
    let source = Server::start(1, &[]);
    let client = &mut source.client();
    expect(client, "FT.CREATE i SCHEMA t TEXT;HSET b t word;SET a kept PXAT 4000000000000;SAVE", "+OK");
    let mut bytes = fs::read(source.process.folder.join("dump.rdb")).unwrap();
    let time = bytes.windows(8).position(|time| time == 4_000_000_000_000_u64.to_le_bytes()).unwrap();
    bytes[time + 4..time + 8].fill(0);
    bytes.last_chunk_mut::<8>().unwrap().fill(0); // No checksum.
    let (mut server, folder) = before_first_start("yes");
    for (last, is_valid) in [(["INCR", "b"], false), (["PERSIST", "a"], true)] {
        let mut bytes = bytes.clone();
        resp::write_command(&mut bytes, last.iter());
        fs::write(folder.join("appendonly.aof"), bytes).unwrap();
        assert_eq!(server.process.restart(&[]).is_ok(), is_valid);
    }
    // As after a crash just before the end of the import.
    fs::write(folder.join(format!("{}/unfinished", server.process.port)), "import\n").unwrap();
    for imports in [true, false] {
        server.crash_and_restart(&[]);
        assert_eq!(server.process.log().contains("Imported"), imports);
        expect(&mut server.client(), "GET a", "kept");
        wait_until("the key is indexed", || {
            server.client().line("FT.SEARCH i word NOCONTENT") == client.line("FT.SEARCH i word NOCONTENT")
        });
    }
}

/// An RDB file without a checksum, with the key `a` and the expired key `b`.
const SMALL_DUMP: &[u8] =
    b"REDIS0010\xfe\0\0\x01a\x011\xfc\x01\0\0\0\0\0\0\0\0\x01b\x011\xff\0\0\0\0\0\0\0\0";

#[test]
fn the_expired_keys_of_a_dump_take_no_memory() {
    let (mut server, folder) = before_first_start("no");
    fs::write(folder.join("dump.rdb"), SMALL_DUMP).unwrap();
    server.process.restart(&[]).unwrap();
    let counts =
        ["loaded", "expired"].map(|what| server.client().info(&format!("rdb_last_load_keys_{what}")));
    assert_eq!(counts, ["1", "1"]);
}

#[test]
fn the_aofs_of_a_failed_import_do_not_hide_a_later_one() {
    let (mut server, folder) = before_first_start("yes");
    fs::write(folder.join("dump.rdb"), &SMALL_DUMP[..12]).unwrap();
    assert!(server.process.restart(&[]).unwrap_err().contains("ends in the middle"));
    fs::write(folder.join("dump.rdb"), SMALL_DUMP).unwrap();
    server.process.restart(&["--appendonly", "no"]).unwrap();
    server.crash_and_restart(&[]);
    expect(&mut server.client(), "GET a", "1");
}
