//! `check` and `repair`.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use kit::{Client, Process, Value, free_ports, ringmaster, wait_until};

use super::{fails_with, succeeds, text};
use crate::nodes::attach;

/// A server of two cores, and its ingress port.
fn server(more: &[&str]) -> (Process, u16) {
    let ingress = free_ports(1);
    let server =
        ringmaster(2, &[&["--bootstrap", "yes", "--ingress-port", &ingress.to_string()], more].concat());
    (server.port..server.port + 2).for_each(|port| drop(Client::connect_when_ok(port)));
    (server, ingress)
}

fn restarted(server: &mut Process, ingress: u16) -> Client {
    server.restart(&[]).expect("it starts");
    (server.port..server.port + 2).for_each(|port| drop(Client::connect_when_ok(port)));
    let mut client = Client::connect(ingress);
    wait_until("it has loaded", || client.info("loading") == "0");
    client
}

fn find(folder: &Path, part: &str) -> PathBuf {
    let entries = fs::read_dir(folder).expect("it exists").flatten();
    let mut found =
        Vec::from_iter(entries.filter(|entry| entry.file_name().to_string_lossy().contains(part)));
    // The order of a directory differs from run to run.
    assert_eq!(found.len(), 1, "{part}: {found:?}");
    found.remove(0).path()
}

/// Overwrites some bytes in the middle of a file. Returns the new content.
fn damage(path: &Path) -> Vec<u8> {
    let mut bytes = fs::read(path).expect("it exists");
    let middle = bytes.len() / 2;
    bytes[middle..middle + 80].fill(0xf0);
    fs::write(path, &bytes).expect("a file of ours");
    bytes
}

#[test]
fn a_damaged_log_takes_all_cores_back_to_one_state() {
    let (mut server, ingress) = server(&["--appendonly", "yes", "--save", ""]);
    let mut client = Client::connect(ingress);
    (0..200).for_each(|i| drop(client.line(&format!("MSET a {i} b {i}"))));
    let (folder, home) = (server.folder.clone(), server.folder.join(server.port.to_string()));
    fails_with(0, &["repair", text(&folder), "--yes"], "A server is running");
    assert!(server.end());
    assert!(succeeds(0, &["check", text(&folder)]).starts_with("OK"));
    let log = find(&home.join("appendonlydir"), ".incr.");
    let damaged = damage(&log);
    assert!(server.restart(&[]).is_err_and(|log| log.contains("ringmaster-ctl repair")));
    fails_with(0, &["check", text(&folder)], text(&log));
    fails_with(0, &["repair", text(&home.join("appendonlydir")), "--yes"], "one of several cores");
    fails_with(0, &["repair", text(&folder)], "add --yes");
    assert_eq!(fs::read(&log).ok().as_ref(), Some(&damaged));
    fs::set_permissions(home.join("appendonlydir"), fs::Permissions::from_mode(0o710)).expect("it is ours");
    succeeds(0, &["repair", text(&folder), "--yes"]);
    assert_eq!(
        fs::metadata(find(&home, "appendonlydir.kept-")).expect("it exists").permissions().mode() & 0o777,
        0o710
    );
    assert_eq!(fs::read(find(&find(&home, "appendonlydir.kept-"), ".incr.")).ok(), Some(damaged));
    succeeds(0, &["check", text(&folder)]);
    let both = restarted(&mut server, ingress).line("MGET a b");
    let [a, b] = [0, 1].map(|at| both.items()[at].text().parse::<u32>().expect("a number"));
    assert!(a == b && (50..150).contains(&a), "{both}");
}

#[test]
fn garbage_after_a_base_file_and_a_cut_before_the_last_start_are_named() {
    let (mut server, ingress) = server(&["--appendonly", "yes", "--save", ""]);
    let aof = server.folder.join(format!("{}/appendonlydir", server.port));
    let (base, log) = (find(&aof, ".base."), find(&aof, ".incr."));
    Client::connect(ingress).line("MSET a 1 b 1");
    assert!(server.end());
    let [snapshot, first_run] = [&base, &log].map(|path| fs::read(path).expect("it exists"));
    fs::write(&base, [&snapshot[..], b"garbage\n"].concat()).expect("a file of ours");
    fails_with(0, &["check", text(&server.folder)], text(&base));
    fs::write(&base, snapshot).expect("a file of ours");
    restarted(&mut server, ingress).line("MSET a 2 b 2");
    assert!(server.end());
    fs::write(&log, &first_run).expect("a file of ours");
    let place = format!(".incr.aof ends at offset {}, before the last start", first_run.len());
    assert!(server.restart(&[]).is_err_and(|log| log.contains(&place)));
}

#[test]
fn a_point_in_time_undoes_a_flush() {
    let (mut server, ingress) = server(&["--appendonly", "yes", "--aof-timestamp-enabled", "yes"]);
    let mut client = Client::connect(ingress);
    client.lines((0..200).map(|i| format!("SET key:{i} {i}")));
    client.line("HSETEX hash EX 1000 FIELDS 1 f v");
    let now = || UNIX_EPOCH.elapsed().expect("it is past").as_secs();
    let time = now();
    wait_until("the next second has begun", || client.line("TIME").items()[0].text() > time.to_string());
    client.lines(["FLUSHALL", "SET later 1"].map(String::from));
    assert!(server.end());
    let folder = server.folder.clone();
    fails_with(0, &["repair", text(&folder), "--to", "1000", "--yes"], "has no earlier state");
    succeeds(0, &["repair", text(&folder), "--to", &time.to_string(), "--yes"]);
    let mut client = restarted(&mut server, ingress);
    assert_eq!(["DBSIZE", "EXISTS later"].map(|line| client.line(line)), [201, 0].map(Value::Integer));
    client.line("MSET a 1 b 1");
    assert!(server.end());
    assert_eq!(restarted(&mut server, ingress).line("DBSIZE"), Value::Integer(203));
}

#[test]
fn a_point_in_time_that_a_promoted_replica_overwrites_can_be_had_again() {
    let options =
        ["--appendonly", "yes", "--aof-timestamp-enabled", "yes", "--repl-diskless-sync-delay", "0"];
    let mut master = ringmaster(1, &[&["--bootstrap", "yes"][..], &options].concat());
    let mut client = master.connect_when_ok();
    // It is only in the base file.
    client.lines(["SET a old", "BGREWRITEAOF"].map(String::from));
    wait_until("it is rewritten", || {
        master.info("aof_rewrites") == "1" && master.info("aof_rewrite_in_progress") == "0"
    });
    let replica = ringmaster(1, &options);
    attach(&replica, &master);
    let time = UNIX_EPOCH.elapsed().expect("it is past").as_secs().to_string();
    wait_until("the next second has begun", || client.line("TIME").items()[0].text() > time);
    client.lines(["FLUSHALL", "WAIT 1 0"].map(String::from));
    assert!(master.end());
    let folder = master.folder.clone();
    let repair = ["repair", text(&folder), "--to", &time, "--yes"];
    assert!(succeeds(0, &repair).contains(&format!("copies of the data: 127.0.0.1:{}.", replica.port)));
    let (log, kept) = (folder.join("appendonlydir"), find(&folder, "appendonlydir.kept-"));
    let base = find(&log, ".base.");
    Client::connect(replica.port).line("CLUSTER FAILOVER TAKEOVER");
    master.restart(&[]).expect("it starts");
    wait_until("it has copied the empty data", || !base.exists());
    assert!(master.end());
    fs::remove_dir_all(&log).and_then(|()| fs::rename(kept, &log)).expect("folders of ours");
    succeeds(0, &repair);
    let redis = kit::standalone_peer("REDIS8_SERVER", &["--dir", text(&folder), "--appendonly", "yes"]);
    wait_until("it has the key", || Client::connect(redis.port).line("GET a").text() == "old");
}

#[test]
fn a_damaged_snapshot_keeps_the_keys_before_the_damage() {
    let (mut server, ingress) = server(&[]);
    Client::connect(ingress).lines((0..2000).map(|i| format!("SET key:{i} {i}")));
    assert!(server.end());
    let (folder, file) = (server.folder.clone(), server.folder.join(format!("{}/dump.rdb", server.port)));
    let aside = folder.join("aside");
    fs::rename(&file, &aside).expect("it was saved");
    fails_with(0, &["check", text(&folder)], "The RDB file of core 0 is missing");
    fs::rename(&aside, &file).expect("it is there");
    damage(&file);
    fails_with(0, &["check", text(&file)], "is damaged");
    fails_with(0, &["repair", text(&folder.join("log")), "--yes"], "Nothing was changed");
    succeeds(0, &["repair", text(&folder), "--yes"]);
    let keys = restarted(&mut server, ingress).line("DBSIZE");
    assert!(matches!(keys, Value::Integer(1300..1700)), "{keys}");
}
