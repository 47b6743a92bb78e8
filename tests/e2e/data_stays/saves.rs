//! An older state never replaces a newer one in any file.

use std::fs;
use std::time::{Duration, Instant};

use kit::{Client, Process, Value, ringmaster, ringmaster_under, wait_until};

use crate::nodes::ask;
use crate::one_server::{Server, expect};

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

/// A server whose rewrites do not end, and a function that names a directory. It runs in `first`.
fn with_slow_rewrites() -> (Server, impl Fn(&str) -> String) {
    let mut server = Server::start(2, &["--appendonly", "yes", "--enable-protected-configs", "yes"]);
    let root = server.process.folder.clone();
    let dir = move |name: &str| {
        fs::create_dir_all(root.join(name)).unwrap();
        root.join(name).display().to_string()
    };
    server.crash_and_restart(&["--dir", &dir("first")]);
    server.client().lines((0..1000).map(|i| format!("SET {i} 1")));
    expect(&mut server.client(), "CONFIG SET rdb-key-save-delay 50000", "+OK");
    (server, dir)
}

#[test]
fn the_first_directory_has_all_writes_during_further_changes_of_dir() {
    for names in [["second", "third", "fourth"], ["second", "first", "second"]] {
        let (mut server, dir) = with_slow_rewrites();
        for name in names {
            expect(&mut server.client(), &format!("CONFIG SET dir {}", dir(name)), "+OK");
            expect(&mut server.client(), "INCR a;INCR b", ":");
        }
        server.crash_and_restart(&["--dir", &dir("first")]);
        expect(&mut server.client(), "MGET a b", "*[3, 3]");
    }
}

#[test]
fn a_new_directory_has_the_nodes_and_their_slots_as_soon_as_it_is_set() {
    let mut server = Server::start(2, &["--appendonly", "yes", "--enable-protected-configs", "yes"]);
    server.move_slot("a", 1, 0);
    expect(&mut server.client(), "SET a 1", "+OK");
    let ids = server.process.node_ids(2);
    for name in ["first", "second", "third"] {
        let dir = server.process.folder.join(name).display().to_string();
        fs::create_dir(&dir).unwrap();
        expect(&mut server.client(), &format!("CONFIG SET dir {dir}"), "+OK");
        server.crash_and_restart(&["--dir", &dir]);
        assert_eq!(server.process.node_ids(2), ids);
        expect(&mut server.core(0), "GET a", "1");
    }
}

#[test]
fn a_change_of_dir_cannot_take_the_files_of_a_running_server() {
    let [mut first, mut second] =
        [(); 2].map(|()| server(1, &["--appendonly", "yes", "--enable-protected-configs", "yes"]));
    let [home, new, renamed] =
        ["", "new", "renamed"].map(|name| first.folder.join(name).display().to_string());
    fs::create_dir(&new).unwrap();
    assert_eq!([ask(&first, "SET a first"), ask(&second, "SET a second")], ["OK"; 2]);
    for dir in [&home, &new] {
        assert_eq!(ask(&first, &format!("CONFIG SET dir {dir}")), "OK");
        let reply = ask(&second, &format!("CONFIG SET dir {dir}"));
        assert!(reply.contains("is used by another server"), "{reply}");
    }
    second.kill();
    assert!(second.restart(&["--dir", &new]).unwrap_err().contains("already used"));
    // Its own locks are not in its way.
    for dir in [&home, &renamed] {
        wait_until("no rewrite runs", || first.info("aof_rewrite_in_progress") == "0");
        if dir == &renamed {
            fs::rename(&new, dir).unwrap();
        }
        assert_eq!(ask(&first, &format!("CONFIG SET dir {dir}")), "OK");
    }
    first.kill();
    first.restart(&["--dir", &renamed]).unwrap();
    serves(&first);
    assert_eq!(ask(&first, "GET a"), "first");
}

#[test]
fn the_aof_does_not_move_while_its_directory_has_another_name() {
    let (mut server, dir) = with_slow_rewrites();
    let [first, renamed, new] = ["first", "renamed", "new"].map(dir);
    fs::rename(&first, &renamed).unwrap();
    for dir in [&renamed, &new] {
        let reply = server.client().line(&format!("CONFIG SET dir {dir}")).text();
        assert!(reply.contains("Rename it back first"), "{reply}");
    }
    expect(&mut server.client(), "MSET a 1 b 1", "+OK");
    server.crash_and_restart(&["--dir", &renamed]);
    expect(&mut server.client(), "DBSIZE", ":1002");
    // The data in memory can still be rescued from a deleted directory.
    fs::remove_dir_all(&renamed).unwrap();
    expect(&mut server.client(), &format!("CONFIG SET dir {new}"), "+OK");
    wait_until("both cores have rewritten", || server.client().info("aof_rewrites") == "2");
    server.crash_and_restart(&["--dir", &new]);
    expect(&mut server.client(), "DBSIZE", ":1002");
}

#[test]
fn dir_cannot_name_the_directory_of_a_server_with_more_cores() {
    let mut server = Server::start(3, &["--enable-protected-configs", "yes"]).process;
    for cores in ["1", "2"] {
        let dir = server.folder.join(format!("with-{cores}")).display().to_string();
        fs::create_dir(&dir).unwrap();
        server.kill();
        server.restart(&["--dir", &dir, "--cores", cores]).unwrap();
        serves(&server);
        let reply = ask(&server, &format!("CONFIG SET dir {}", server.folder.display()));
        assert!(reply.contains("has the files of another server"), "{reply}");
    }
}

#[test]
fn a_reload_of_the_aof_does_not_drop_the_writes_of_its_transaction() {
    let server = Server::start(2, &["--appendonly", "yes"]);
    for (mut client, key) in [(server.core(0), "c"), (server.client_on(0), "a"), (server.client_on(0), "b")] {
        expect(&mut client, &format!("MULTI;SET {key} 1;DEBUG LOADAOF;EXEC"), "*[+OK, -ERR");
        expect(&mut client, &format!("GET {key}"), "1");
    }
}

#[test]
fn dir_cannot_go_back_to_an_aof_that_was_never_finished() {
    let (server, dir) = with_slow_rewrites();
    let mut client = server.client();
    for change in ["appendonly no", "appendonly yes", &format!("dir {}", dir("second"))] {
        expect(&mut client, &format!("CONFIG SET {change}"), "+OK");
    }
    let reply = client.line(&format!("CONFIG SET dir {}", dir("first"))).text();
    assert!(reply.contains("unfinished import or AOF"), "{reply}");
}

#[test]
fn after_a_crash_during_a_change_of_dir_either_directory_has_all_writes() {
    for (cores, kept) in [(1, 0), (1, 1), (2, 0), (2, 1)] {
        let mut server = Server::start(cores, &["--appendonly", "yes", "--enable-protected-configs", "yes"]);
        let dirs = ["old", "new"].map(|name| server.process.folder.join(name).display().to_string());
        dirs.iter().for_each(|dir| fs::create_dir(dir).unwrap());
        server.crash_and_restart(&["--dir", &dirs[0]]);
        server.client().lines((0..1000).map(|i| format!("SET {i} 1")));
        let change = format!("CONFIG SET rdb-key-save-delay 50000 dir {}", dirs[1]);
        expect(&mut server.client(), &change, "+OK");
        expect(&mut server.client(), "MSET a 1 b 1", "+OK");
        expect(&mut server.client(), "SHUTDOWN NOSAVE", "-ERR Errors trying to SHUTDOWN");
        server.crash_and_restart(&["--dir", &dirs[kept]]);
        expect(&mut server.client(), "DBSIZE", ":1002");
        wait_until("it needs the other directory no more", || {
            (0..cores).all(|core| server.core(core).info("aof_rewrites") == "1")
        });
        fs::remove_dir_all(&dirs[1 - kept]).unwrap();
        server.crash_and_restart(&["--dir", &dirs[kept]]);
        expect(&mut server.client(), "DBSIZE", ":1002");
    }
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

#[test]
fn a_core_without_changes_takes_writes_again_when_a_failed_save_is_repeated() {
    let server = Server::start(2, &["--save", "3600 1"]);
    let (mut client, folder) = (server.client(), &server.process.folder);
    expect(&mut client, "SAVE", "+OK");
    // A folder in its place keeps the manifest from being replaced.
    let manifest = folder.join(format!("{}/dump.rdb.manifest", server.process.port));
    fs::remove_file(&manifest).and_then(|()| fs::create_dir(&manifest)).unwrap();
    expect(&mut client, "SET b 1;BGSAVE", "+Background");
    wait_until("both cores have failed", || {
        server.process.log().matches("Background saving error").count() >= 2
    });
    fs::remove_dir(&manifest).unwrap();
    expect(&mut client, "CONFIG SET save \"1 1\"", "+OK");
    wait_until("the second core takes writes", || client.line("SET a 1") == Value::ok());
}
