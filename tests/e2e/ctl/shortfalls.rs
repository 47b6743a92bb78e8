//! The exit status is not 0 if a result is empty, partial or stale.

use std::fs;

use kit::{Client, Value, ringmaster, wait_until};

use super::backup::whole_server;
use super::{fails_with, json, problems, succeeds, text};
use crate::nodes::{ask, attach};

#[test]
fn a_replica_gives_a_backup_only_while_it_follows_its_master() {
    let (mut master, mut client) = whole_server(1, &["--repl-diskless-sync-delay", "0"]);
    client.line("MSET a 1 b 2");
    let port = client.info("ringmaster_ingress_port");
    let (replica, mut follower) =
        whole_server(2, &["--replicaof", "127.0.0.1", &port, "--masterauth", "needless"]);
    let [first, second] = ["first", "second"].map(|name| replica.folder.join(name));
    fails_with(replica.port, &["--timeout", "1", "backup", text(&first)], "NOMASTERLINK");
    fails_with(0, &["check", text(&first)], "interrupted");
    follower.call(&["CONFIG", "SET", "masterauth", ""]);
    succeeds(replica.port, &["backup", text(&first)]);
    assert!(succeeds(0, &["check", text(&first)]).contains("2 keys"));
    master.kill();
    wait_until("the link is down", || follower.info("master_link_status") == "down");
    fails_with(replica.port, &["--timeout", "1", "backup", text(&second)], "NOMASTERLINK");
    let mut core = Client::connect(replica.port);
    core.line("REPLCONF rdb-only 1");
    assert!(core.line("SYNC").text().starts_with("NOMASTERLINK"));
}

#[test]
fn a_process_whose_first_slot_is_leaving_gives_no_backup() {
    let ((old, _), new) = (whole_server(2, &["--repl-diskless-sync-delay", "0"]), ringmaster(1, &[]));
    ask(&new, &format!("CLUSTER MEET 127.0.0.1 {}", old.port));
    let migrating = format!("CLUSTER SETSLOT 0 MIGRATING {}", ask(&new, "CLUSTER MYID"));
    wait_until("the slot is open", || ask(&old, &migrating) == "OK");
    fails_with(old.port, &["--timeout", "1", "backup", text(&old.folder.join("backup"))], "1 slot to go");
}

#[test]
fn a_master_that_does_not_know_of_its_successor_gives_no_backup() {
    let old = ringmaster(
        1,
        &["--bootstrap", "yes", "--enable-debug-command", "yes", "--repl-diskless-sync-delay", "0"],
    );
    let new = ringmaster(1, &[]);
    attach(&new, &old);
    wait_until("it knows its replica", || ask(&old, "CLUSTER NODES").contains("slave"));
    assert_eq!(ask(&old, "DEBUG DROP-CLUSTER-PACKET-FILTER -2"), "OK");
    assert_eq!(ask(&new, "CLUSTER FAILOVER TAKEOVER"), "OK");
    fails_with(old.port, &["--timeout", "1", "backup", text(&old.folder.join("backup"))], "a newer master");
}

#[test]
fn a_restore_names_the_libraries_and_indexes_that_it_leaves_out() {
    let library =
        |result| format!("#!lua name=lib\nredis.register_function('f', function() return {result} end)");
    let ((source, mut writer), (target, mut reader)) = (whole_server(1, &[]), whole_server(2, &[]));
    writer.call(&["FUNCTION", "LOAD", &library(1)]);
    writer.lines(["FT.CREATE i SCHEMA n NUMERIC", "HSET a n 1"].map(String::from));
    let folder = source.folder.join("backup");
    succeeds(source.port, &["backup", text(&folder)]);
    reader.call(&["FUNCTION", "LOAD", &library(2)]);
    reader.line("ACL SETUSER default -ft.create");
    fails_with(target.port, &["restore", text(&folder)], "the library lib");
    assert_eq!(reader.line("DBSIZE"), Value::Integer(1));
    let again = ["restore", text(&folder), "--merge"];
    fails_with(target.port, &again, "the search index or alias i");
    reader.lines(["ACL SETUSER default +@all", "FUNCTION FLUSH"].map(String::from));
    succeeds(target.port, &again);
    assert_eq!(reader.line("FCALL f 0"), Value::Integer(1));
}

#[test]
fn a_change_that_is_run_again_still_has_to_save() {
    let (server, _) = whole_server(1, &["--save", "3600 1"]);
    fs::create_dir_all(server.folder.join("dump.rdb/in-the-way")).expect("the folder is ours");
    fails_with(server.port, &["rebalance", "--yes"], "cannot save");
}

#[test]
fn a_restore_is_unfinished_until_it_has_saved() {
    let ((source, mut writer), (target, mut reader)) =
        (whole_server(1, &[]), whole_server(1, &["--save", "3600 1"]));
    writer.lines(["JSON.SET a $ 1", "SETRANGE b 20000000 x"].map(String::from));
    let [folder, file] = ["backup", "export.rdb"].map(|name| source.folder.join(name));
    succeeds(source.port, &["backup", text(&folder), "--dry-run"]);
    assert!(!folder.exists());
    succeeds(source.port, &["backup", text(&folder)]);
    assert_eq!(json(0, &["export", text(&folder), text(&file), "--dry-run"])["modules"][0], "RedisJSON");
    succeeds(target.port, &["restore", text(&folder), "--dry-run"]);
    assert!(!file.exists() && reader.line("DBSIZE") == Value::Integer(0));

    let (obstacle, restore) = (target.folder.join("dump.rdb"), ["restore", text(&folder)]);
    fs::create_dir_all(obstacle.join("in-the-way")).expect("the folder is ours");
    fails_with(target.port, &restore, "cannot save");
    assert!(problems(target.port).contains(&"unfinished_restore".into()));
    fs::remove_dir_all(obstacle).expect("the folder is ours");
    succeeds(target.port, &restore);
    assert!(problems(target.port).is_empty());
    fails_with(target.port, &restore, "The cluster has 2 keys");
    reader.lines(["DEL b", "CONFIG SET maxmemory 16mb"].map(String::from));
    fails_with(target.port, &["restore", text(&folder), "--merge"], "Raise maxmemory, or add --force");
}

#[test]
fn a_check_notices_files_that_are_missing() {
    let cases: [(u16, &str, &[&str]); 4] = [
        (1, "yes", &["appendonlydir/appendonly.aof.manifest"]),
        (2, "yes", &["SECOND"]),
        (2, "no", &["SECOND"]),
        (2, "no", &["FIRST/dump.rdb", "SECOND/dump.rdb"]),
    ];
    let statuses = cases.map(|(cores, appendonly, lost)| {
        let (mut server, mut client) = whole_server(cores, &["--appendonly", appendonly]);
        client.lines(["MSET a 1 b 2", "SAVE"].map(String::from));
        assert!(server.end());
        succeeds(0, &["check", text(&server.folder)]);
        for name in lost {
            let name = name
                .replace("FIRST", &server.port.to_string())
                .replace("SECOND", &(server.port + 1).to_string());
            let path = server.folder.join(name);
            fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path)).expect("it exists");
        }
        super::ctl(0, &["check", text(&server.folder)]).0
    });
    assert_eq!(statuses, [1; 4]);
}

#[test]
fn a_check_reads_a_single_core_and_not_its_former_folder() {
    let (mut server, mut client) = whole_server(1, &[]);
    client.lines(["SET a 1", "SAVE"].map(String::from));
    server.kill();
    let (former, file) = (server.folder.join(server.port.to_string()), server.folder.join("dump.rdb"));
    fs::create_dir(&former)
        .and_then(|()| fs::copy(&file, former.join("dump.rdb.moved-1")))
        .expect("the folder is ours");
    succeeds(0, &["check", text(&server.folder)]);
    fs::write(&file, "REDIS").expect("the file is ours");
    fails_with(0, &["check", text(&server.folder)], text(&file));
}
