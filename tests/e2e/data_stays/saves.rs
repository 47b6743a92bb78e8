//! An older state never replaces a newer one in any file.

use std::fs;
use std::time::{Duration, Instant};

use kit::{Client, Process, Value, ringmaster, ringmaster_under, wait_until};

use crate::nodes::ask;

const SERVING: [&str; 4] = ["--bootstrap", "yes", "--enable-debug-command", "yes"];

fn server(cores: u16, more: &[&str]) -> Process {
    let server = ringmaster(cores, &[&SERVING, more].concat());
    serves(&server);
    server
}

fn serves(server: &Process) {
    wait_until("the cluster is up", || {
        server.info("loading") == "0" && ask(server, "EXISTS b").contains("Integer")
    });
}

/// Sends commands in one piece, so that no background work runs between them. None may fail.
fn at_once(client: &mut Client, lines: &[&str]) {
    client.send((lines.join("\r\n") + "\r\n").as_bytes());
    for line in lines {
        let reply = client.read().expect("a reply");
        assert!(!matches!(reply, Value::Error(_)), "{line}: {reply}");
    }
}

#[test]
fn a_background_save_does_not_replace_the_final_snapshot() {
    // The second core keeps the process alive for a while after the first has saved.
    let mut server = server(2, &["--save", "3600 1", "--rdb-key-save-delay", "-1"]);
    let mut slow = Client::connect(server.port + 1);
    wait_until("the second core serves", || slow.line("SET a 1").text() == "OK");
    (0..1000).for_each(|n| drop(slow.line(&format!("SET {{a}}{n} 1"))));
    for round in 0..5 {
        at_once(&mut Client::connect(server.port), &["FLUSHDB", "BGSAVE", &format!("SET b {round}")]);
        assert!(server.end());
        server.restart(&[]).unwrap();
        serves(&server);
        assert_eq!(ask(&server, "GET b"), round.to_string());
    }
}

#[test]
fn a_background_save_does_not_replace_the_file_of_debug_reload() {
    let server = server(1, &["--save", ""]);
    let mut client = Client::connect(server.port);
    for round in 0..20 {
        at_once(&mut client, &["BGSAVE", &format!("SET b {round}")]);
        at_once(&mut client, &["DEBUG RELOAD NOFLUSH MERGE"]);
        wait_until("no save runs", || server.info("rdb_bgsave_in_progress") == "0");
        at_once(&mut client, &["DEBUG RELOAD NOSAVE"]);
        assert_eq!(client.line("GET b").text(), round.to_string());
    }
}

#[test]
fn a_reload_during_a_rewrite_leaves_all_keys_in_the_log() {
    for reload in ["DEBUG RELOAD", "DEBUG LOADAOF"] {
        let mut server = server(1, &["--appendonly", "yes"]);
        at_once(&mut Client::connect(server.port), &["SET b kept", "BGREWRITEAOF", reload]);
        wait_until("the rewrite has ended", || server.info("aof_rewrite_in_progress") == "0");
        server.kill();
        server.restart(&[]).unwrap();
        serves(&server);
        assert_eq!(ask(&server, "GET b"), "kept", "{reload}");
    }
}

#[test]
fn under_everysec_a_reply_follows_its_write_during_an_fsync_too() {
    let server = server(1, &["--appendonly", "yes", "--auto-aof-rewrite-percentage", "0"]);
    let log = server.folder.join("appendonlydir/appendonly.aof.1.incr.aof");
    let (mut client, value, start) = (Client::connect(server.port), "x".repeat(2000), Instant::now());
    let mut size = 0;
    // Two fsyncs fall into this time.
    while start.elapsed() < Duration::from_millis(2500) {
        assert_eq!(client.call(&["SET", "b", &value]).text(), "OK");
        let before = std::mem::replace(&mut size, fs::metadata(&log).unwrap().len());
        assert!(size > before, "the reply came before the write");
    }
}

#[test]
fn the_log_follows_a_change_of_dir() {
    let mut server = server(1, &["--appendonly", "yes", "--save", "", "--enable-protected-configs", "yes"]);
    let other = server.folder.join("other").display().to_string();
    fs::create_dir(&other).unwrap();
    at_once(&mut Client::connect(server.port), &["SET a 1", &format!("CONFIG SET dir {other}"), "SET b 2"]);
    wait_until("no rewrite runs", || server.info("aof_rewrite_in_progress") == "0");
    assert!(server.end());
    server.restart(&["--dir", &other]).unwrap();
    serves(&server);
    assert_eq!([ask(&server, "GET a"), ask(&server, "GET b")], ["1", "2"]);
}

#[test]
fn a_shutdown_is_refused_while_the_log_lacks_acknowledged_writes() {
    let args = [&SERVING[..], &["--appendonly", "yes", "--save", ""]].concat();
    let server = ringmaster_under(&["sh"], "ulimit -f 1000", 1, &args);
    serves(&server);
    let mut client = Client::connect(server.port);
    assert_eq!(client.call(&["SET", "b", &"x".repeat(2_000_000)]).text(), "OK");
    assert_eq!(client.line("SHUTDOWN").text(), "ERR Errors trying to SHUTDOWN. Check logs.");
    client.send(b"SHUTDOWN FORCE\r\n");
    assert_eq!(client.read(), None);
}
