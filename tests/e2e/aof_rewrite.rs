//! Rewriting the append-only file: by command, when it has grown, when it is turned on or off, and loading the result
//! in Redis and Valkey.

use std::fs;

use kit::{Client, Process, Value, copy_folder, run, standalone_peer, wait_until};

use crate::dataset::{digest, fill, server};
use crate::one_server::{expect, send};

fn manifest(process: &Process) -> String {
    fs::read_to_string(process.aof_folder().join("appendonly.aof.manifest")).unwrap()
}

/// The names of the append-only files, without the manifest.
fn files(process: &Process) -> Vec<String> {
    let entries = fs::read_dir(process.aof_folder()).unwrap();
    let mut names: Vec<String> = entries.map(|e| e.unwrap().file_name().into_string().unwrap()).collect();
    names.retain(|name| !name.ends_with(".manifest"));
    names.sort();
    names
}

pub fn rewrite(client: &mut Client) {
    let before = client.info("aof_rewrites");
    assert_eq!(client.line("BGREWRITEAOF").text(), "Background append only file rewriting started");
    wait_until("the rewrite is done", || client.info("aof_rewrites") != before);
    assert_eq!(client.info("aof_last_bgrewrite_status"), "ok");
}

#[test]
fn a_rewritten_log_holds_the_same() {
    for (preamble, base) in [("yes", "appendonly.aof.2.base.rdb"), ("no", "appendonly.aof.2.base.aof")] {
        let mut server = server(&["--appendonly", "yes", "--aof-use-rdb-preamble", preamble]);
        let mut client = server.connect_when_ok();
        client.call(&[
            "FUNCTION",
            "LOAD",
            "#!lua name=kept\nredis.register_function('f', function() return 7 end)",
        ]);
        fill(&mut client);
        rewrite(&mut client);
        client.line("SET after 1");
        let before = digest(&mut client);
        let expected = format!("file {base} seq 2 type b\nfile appendonly.aof.2.incr.aof seq 2 type i\n");
        wait_until("the history is gone", || manifest(&server) == expected);
        wait_until("its files are", || files(&server) == [base, "appendonly.aof.2.incr.aof"]);
        let check =
            run("redis-check-aof", &[server.aof_folder().join("appendonly.aof.manifest").to_str().unwrap()]);
        let text = String::from_utf8_lossy(&check.stdout).into_owned();
        assert!(text.contains("All AOF files and manifest are valid"), "{text}");
        server.kill();
        server.restart(&[]).unwrap();
        let mut client = server.connect_when_ok();
        assert_eq!(digest(&mut client), before, "aof-use-rdb-preamble {preamble}");
        assert_eq!(client.line("FCALL f 0"), Value::Integer(7));
        assert_eq!(client.line("GET after").text(), "1");
    }
}

#[test]
fn a_log_with_an_image_goes_to_real_servers_and_back() {
    for peer in ["REDIS_SERVER", "VALKEY_SERVER"] {
        let mut ours = server(&["--appendonly", "yes"]);
        let mut client = ours.connect_when_ok();
        fill(&mut client);
        rewrite(&mut client);
        client.line("SET after 1");
        let written = digest(&mut client);
        ours.end();
        let mut theirs = standalone_peer(peer, &["--appendonly", "no"]);
        theirs.end();
        copy_folder(&ours.aof_folder(), &theirs.aof_folder());
        theirs.restart(&["--appendonly", "yes"]).unwrap();
        let mut client = Client::connect(theirs.port);
        assert_eq!(digest(&mut client), written, "{peer} loads ours");
        client.line("FLUSHALL");
        fill(&mut client);
        client.line("BGREWRITEAOF");
        wait_until("the rewrite is done", || client.info("aof_rewrite_in_progress") == "0");
        client.line("SET after 2");
        let written = digest(&mut client);
        theirs.end();
        fs::remove_dir_all(ours.aof_folder()).unwrap();
        copy_folder(&theirs.aof_folder(), &ours.aof_folder());
        ours.restart(&[]).unwrap();
        assert_eq!(digest(&mut ours.connect_when_ok()), written, "we load what {peer} wrote");
    }
}

#[test]
fn turned_on_and_off_while_it_runs() {
    let mut server = server(&["--save", ""]);
    let mut client = server.connect_when_ok();
    fill(&mut client);
    assert_eq!(client.line("CONFIG SET appendonly yes").text(), "OK");
    client.line("SET during 1");
    wait_until("there is a log", || client.info("aof_rewrites") == "1");
    client.line("SET after 1");
    let before = digest(&mut client);
    server.kill();
    server.restart(&["--appendonly", "yes"]).unwrap();
    let mut client = server.connect_when_ok();
    assert_eq!(digest(&mut client), before);
    assert_eq!(client.line("CONFIG SET appendonly no").text(), "OK");
    assert_eq!(client.info("aof_enabled"), "0");
    client.line("SET unlogged 1");
    assert_eq!(client.line("CONFIG SET appendonly yes").text(), "OK");
    wait_until("there is a log again", || client.info("aof_rewrites") == "1");
    server.kill();
    server.restart(&["--appendonly", "yes"]).unwrap();
    assert_eq!(server.connect_when_ok().line("GET unlogged").text(), "1");
}

#[test]
fn growth_asks_for_a_rewrite() {
    let server = server(&["--appendonly", "yes", "--auto-aof-rewrite-min-size", "100kb"]);
    let mut client = server.connect_when_ok();
    let value = "x".repeat(10_000);
    for _ in 0..20 {
        client.line(&format!("SET k {value}"));
    }
    wait_until("it was rewritten", || client.info("aof_rewrites") != "0");
    assert!(server.log().contains("Starting automatic rewriting of AOF on"));
    let size: u64 = client.info("aof_current_size").parse().unwrap();
    assert!(size < 150_000, "{size}");
}

#[test]
fn clients_wait_for_disks() {
    let server = server(&["--appendonly", "yes"]);
    let mut client = server.connect_when_ok();
    client.line("SET k v");
    assert_eq!(client.line("WAITAOF 1 0 0"), Value::Array(vec![Value::Integer(1), Value::Integer(0)]));
    assert_eq!(client.line("WAITAOF 0 1 10"), Value::Array(vec![Value::Integer(1), Value::Integer(0)]));
    assert!(client.line("WAITAOF 2 0 0").text().contains("out of range"));
    client.line("CONFIG SET appendonly no");
    assert!(client.line("WAITAOF 1 0 0").text().contains("appendonly is disabled"));
}

/// A server that has just begun to rewrite 100 keys, which would take it 100 seconds.
fn rewriting_slowly() -> (Process, Client) {
    let server = server(&["--appendonly", "yes", "--appendfsync", "no", "--busy-reply-threshold", "10"]);
    let mut client = server.connect_when_ok();
    (0..100).for_each(|number| drop(client.line(&format!("SET {number} 1"))));
    expect(&mut client, "CONFIG SET rdb-key-save-delay 1000000;BGREWRITEAOF", "+Background");
    (server, client)
}

#[test]
fn the_flush_of_an_unfinished_script_does_not_reach_the_files_through_a_rewrite() {
    let (mut server, mut client) = rewriting_slowly();
    send(&mut client, "EVAL \"redis.call('FLUSHALL') while true do end\" 0");
    wait_until("the rewrite has ended", || server.log().contains("Background AOF rewrite"));
    server.kill();
    server.restart(&[]).unwrap();
    expect(&mut server.connect_when_ok(), "DBSIZE", ":100");
}

#[test]
fn a_flush_that_has_cut_a_rewrite_short_is_synced_with_it() {
    let flush_slots =
        (0..100).map(|key| format!("CLUSTER FLUSHSLOT {}", base::key_slot(key.to_string().as_bytes())));
    for flush in ["FLUSHALL".to_owned(), Vec::from_iter(flush_slots).join(";")] {
        let (server, mut client) = rewriting_slowly();
        expect(&mut client, &flush, "+OK");
        wait_until("the rewrite has ended", || server.log().contains("Background AOF rewrite finished"));
        // In a transaction, WAITAOF only looks.
        expect(&mut client, "PING", "+PONG");
        expect(&mut client, "MULTI;WAITAOF 1 0 0;EXEC", "*[*[:1, :0]]");
    }
}

#[test]
fn debug_loadaof_keeps_the_keys_if_a_checksum_is_wrong() {
    for file in ["appendonly.aof.1.incr.aof", "appendonly.aof.2.base.rdb"] {
        let server = server(&["--appendonly", "yes"]);
        let mut client = server.connect_when_ok();
        expect(&mut client, "SET key precious", "+OK");
        if file.ends_with("rdb") {
            expect(&mut client, "BGREWRITEAOF", "+Background");
            wait_until("the rewrite has ended", || client.info("aof_rewrite_in_progress") == "0");
        }
        let path = server.aof_folder().join(file);
        let mut bytes = fs::read(&path).unwrap();
        let at = bytes.windows(8).position(|word| word == b"precious").unwrap();
        bytes[at + 3] = b'v';
        fs::write(&path, bytes).unwrap();
        expect(&mut client, "DEBUG LOADAOF", "-ERR");
        expect(&mut client, "GET key", "precious");
    }
}

#[test]
fn the_aof_gets_the_deletion_of_a_key_that_has_expired_before_debug_reload() {
    let mut server = server(&["--appendonly", "yes"]);
    let mut client = server.connect_when_ok();
    expect(&mut client, "DEBUG SET-ACTIVE-EXPIRE 0;RPUSH list old;PEXPIRE list 300;SAVE", "+OK");
    expect(&mut client, "SET later 1 PX 300", "+OK");
    wait_until("it has expired", || client.line("EXISTS later") == Value::Integer(0));
    expect(&mut client, "DEBUG RELOAD NOSAVE;RPUSH list new", ":1");
    server.kill();
    server.restart(&[]).unwrap();
    expect(&mut server.connect_when_ok(), "LRANGE list 0 -1", "*[new]");
}

#[test]
fn a_flush_ends_a_rewrite_for_which_no_file_gets_it() {
    let server = server(&["--rdb-key-save-delay", "1000000"]);
    expect(&mut server.connect_when_ok(), "SET a 1;SET b 1;SET c 1;BGREWRITEAOF;FLUSHALL", "+OK");
    wait_until("the rewrite has ended", || server.log().contains("Background AOF rewrite"));
    assert!(!server.aof_folder().join("appendonly.aof.manifest").exists());
}

#[test]
fn cluster_flushslot_is_one_transaction_in_the_log() {
    let server = server(&["--appendonly", "yes"]);
    expect(&mut server.connect_when_ok(), "MSET {b}1 1 {b}2 2;CLUSTER FLUSHSLOT 3300", "+OK");
    let log = fs::read_to_string(server.aof_folder().join("appendonly.aof.1.incr.aof")).unwrap();
    assert!(log.contains("MULTI") && log.contains("EXEC"), "{log}");
}

#[test]
fn debug_loadaof_does_not_empty_a_synchronous_server_without_an_aof() {
    let server = server(&["--synchronous-replication", "yes"]);
    let mut client = server.connect_when_ok();
    expect(&mut client, "SET key 1;DEBUG LOADAOF", "-ERR");
    expect(&mut client, "GET key", "1");
}
