//! A replica keeps its files if its master may have older data.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use kit::{Client, Process, free_ports, ringmaster, wait_until};

use super::{QUICK_SYNC, ask, is_master, pair};
use crate::aof_full_disk::SmallDisk;
use crate::nodes::attach;
use crate::one_server::expect;

const SAVE_POINTS: [&str; 2] = ["--save", "3600 1"];

fn set_save_points(port: u16) {
    assert_eq!(Client::connect(port).call(&["CONFIG", "SET", "save", SAVE_POINTS[1]]).text(), "OK");
}

/// What is kept in `folder`.
pub(super) fn kept(folder: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| path.to_string_lossy().contains(".kept-")).collect()
}

/// The value of `a` in the only copy that `replica` has kept.
fn kept_value(replica: &Process) -> String {
    let [file] = &kept(&replica.folder)[..] else { panic!("{}", replica.log()) };
    let mut reader = ringmaster(1, &["--bootstrap", "yes"]);
    reader.kill();
    if file.is_dir() {
        kit::copy_folder(file, &reader.aof_folder());
    } else {
        fs::copy(file, reader.folder.join("dump.rdb")).unwrap();
    }
    reader.restart(&["--appendonly", "yes"]).unwrap();
    reader.connect_when_ok().line("GET a").text()
}

/// Starts `replica` again, and waits until it has what its master has.
fn rejoin(replica: &mut Process) {
    replica.restart(&SAVE_POINTS).unwrap();
    wait_until("the link is up", || replica.info("master_link_status") == "up");
}

#[test]
fn a_replica_keeps_a_snapshot_that_is_newer_than_that_of_its_master() {
    for is_newer in [true, false] {
        let (mut master, mut replica) = pair();
        for (value, by_master) in [("old", is_newer), ("new", !is_newer)] {
            expect(&mut master.connect_when_ok(), &format!("SET a {value};WAIT 1 0"), ":1");
            assert_eq!(ask(if by_master { master.port } else { replica.port }, "SAVE"), "OK");
        }
        [&mut replica, &mut master].into_iter().for_each(Process::kill);
        master.restart(&[]).unwrap();
        expect(&mut master.connect_when_ok(), "SET b 1", "+OK");
        rejoin(&mut replica);
        assert_eq!(master.info("sync_full"), "1");
        if !is_newer {
            return assert_eq!(kept(&replica.folder), [] as [PathBuf; 0]);
        }
        assert_eq!(kept_value(&replica), "new");

        // The next full synchronization is an ordinary one.
        expect(&mut master.connect_when_ok(), "SET b 2;WAIT 1 0", ":1");
        replica.kill();
        rejoin(&mut replica);
        assert_eq!((master.info("sync_full").as_str(), kept(&replica.folder).len()), ("2", 1));
    }
}

#[test]
fn a_replica_keeps_its_files_when_another_has_taken_over_with_older_ones() {
    let (mut master, mut older) = pair();
    let mut newer = ringmaster(1, &[]);
    attach(&newer, &master);
    let id = ask(master.port, "CLUSTER MYID");
    wait_until("the replicas know each other", || {
        [&older, &newer].iter().all(|it| ask(it.port, "CLUSTER NODES").matches(&id).count() == 3)
    });
    for (value, replica) in [("old", &older), ("new", &newer)] {
        expect(&mut master.connect_when_ok(), &format!("SET a {value};WAIT 2 0"), ":2");
        expect(&mut replica.connect_when_ok(), "CLUSTER SAVECONFIG;SAVE", "+OK");
    }
    [&mut newer, &mut older, &mut master].into_iter().for_each(Process::kill);
    older.restart(&QUICK_SYNC).unwrap();
    wait_until("it takes over", || ask(older.port, "CLUSTER FAILOVER TAKEOVER") == "OK");
    assert!(is_master(older.port));
    rejoin(&mut newer);
    assert_eq!(kept_value(&newer), "new");
}

/// A master with the value "new", and its replica with "old".
fn pair_with_lag() -> (Process, Process) {
    let (master, replica) = pair();
    set_save_points(master.port);
    expect(&mut master.connect_when_ok(), "SET a old;WAIT 1 0", ":1");
    let cut = "ACL SETUSER default -psync -sync;CLIENT KILL TYPE replica;SET a new";
    expect(&mut master.connect_when_ok(), cut, "+OK");
    wait_until("it lags by seconds", || {
        replica.info("master_link_status") == "down"
            && replica.info("master_link_down_since_seconds").parse().is_ok_and(|seconds: i64| seconds > 2)
    });
    (master, replica)
}

#[test]
fn a_master_keeps_its_keys_when_a_replica_that_lags_takes_over() {
    let (master, replica) = pair_with_lag();
    let order = "CONFIG SET repl-diskless-sync-delay 0;CLUSTER FAILOVER TAKEOVER";
    expect(&mut Client::connect(replica.port), order, "+OK");
    wait_until("it has synchronized", || master.log().contains("Finished with success"));
    assert_eq!(kept_value(&master), "new");
}

#[test]
fn a_master_keeps_its_keys_once_if_such_a_replica_has_restarted_before_its_return() {
    let (mut former, mut successor) = pair_with_lag();
    assert_eq!(ask(former.port, "SAVE"), "OK");
    former.kill();
    expect(&mut Client::connect(successor.port), "CLUSTER FAILOVER TAKEOVER", "+OK");
    let write = "CONFIG SET appendonly yes;SET b 1;WAITAOF 1 0 0";
    expect(&mut successor.connect_when_ok(), write, "*[:1, :0]");
    for _ in 0..2 {
        successor.kill();
        successor.restart(&[&["--appendonly", "yes"][..], &QUICK_SYNC].concat()).unwrap();
        rejoin(&mut former);
        assert_eq!(kept_value(&former), "new");
        let stored = || fs::read_to_string(successor.folder.join("nodes.conf")).unwrap();
        wait_until("the successor has noted that", || !stored().contains("overruled"));
        assert_eq!(ask(former.port, "SAVE"), "OK");
        former.kill();
    }
}

/// A master that will take its role back, and its successor, which is down and has newer data.
fn predecessor_with_greater_epoch() -> (Process, Process) {
    let (mut former, mut successor) = pair();
    let write = "CONFIG SET appendonly yes;SET a old;WAIT 1 0;WAITAOF 1 0 0";
    expect(&mut former.connect_when_ok(), write, "*[:1, :0]");
    former.kill();
    expect(&mut Client::connect(successor.port), "CLUSTER FAILOVER TAKEOVER", "+OK");
    expect(&mut successor.connect_when_ok(), "SET a new;CLUSTER SAVECONFIG;SAVE", "+OK");
    successor.kill();
    // It had saved this epoch, and was killed before it could announce it.
    let path = former.folder.join("nodes.conf");
    let text = fs::read_to_string(&path).unwrap().replace(" 1 connected 0-", " 9 connected 0-");
    fs::write(path, text).unwrap();
    former.restart(&["--appendonly", "yes"]).unwrap();
    expect(&mut former.connect_when_ok(), "GET a", "old");
    (former, successor)
}

#[test]
fn a_master_keeps_its_keys_when_its_predecessor_returns_with_a_greater_epoch() {
    let (_former, mut successor) = predecessor_with_greater_epoch();
    rejoin(&mut successor);
    assert_eq!(kept_value(&successor), "new");
}

#[test]
fn a_replaced_master_keeps_a_copy_even_if_it_restarts_before_the_synchronization() {
    let (former, mut successor) = predecessor_with_greater_epoch();
    assert_eq!(ask(former.port, "ACL SETUSER default -psync -sync"), "OK");
    successor.restart(&SAVE_POINTS).unwrap();
    wait_until("it is a replica", || !is_master(successor.port));
    successor.kill();
    assert_eq!(ask(former.port, "ACL SETUSER default +@all"), "OK");
    rejoin(&mut successor);
    assert_eq!(kept_value(&successor), "new");
    let state = successor.folder.join("nodes.conf");
    wait_until("no further copy is due", || !fs::read_to_string(&state).unwrap().contains("overruled"));
}

/// A process with one core, and the port of its ingress.
fn standalone(more: &str) -> (Process, u16) {
    with_cores(1, more)
}

fn with_cores(cores: u16, more: &str) -> (Process, u16) {
    let ingress = free_ports(1);
    let line = format!("--bootstrap yes --ingress-port {ingress} --repl-diskless-sync-delay 0 {more}");
    let process = ringmaster(cores, &Vec::from_iter(line.split_whitespace()));
    wait_until("it is ready", || process.log().contains("Ready to accept"));
    (process, ingress)
}

#[test]
fn a_replica_of_the_ingress_keeps_its_snapshot_only_if_the_master_has_lost_writes() {
    let ((mut master, ingress), (replica, follower)) = (standalone(""), standalone(""));
    let write = |lines: &str| expect(&mut Client::connect(ingress), &format!("{lines};WAIT 1 0"), ":1");
    set_save_points(follower);
    // REPLICAOF is meant to replace these keys.
    expect(&mut Client::connect(follower), &format!("SET a own;SAVE;REPLICAOF 127.0.0.1 {ingress}"), "+OK");
    write("SET a old");
    set_save_points(ingress);
    assert!(master.end());
    master.restart(&[]).unwrap();
    master.connect_when_ok();
    write("SET a new");
    assert_eq!(kept(&replica.folder), [] as [PathBuf; 0]);

    master.kill();
    master.restart(&[]).unwrap();
    wait_until("the replica has the older data", || ask(follower, "GET a") == "old");
    assert_eq!(kept_value(&replica), "new");
}

#[test]
fn a_clean_restart_of_an_idle_master_leaves_no_copy() {
    let (mut master, ingress) = standalone("--repl-ping-replica-period 1");
    let (replica, follower) = standalone(&format!("--replicaof 127.0.0.1 {ingress}"));
    expect(&mut Client::connect(ingress), "SET a 1;WAIT 1 0;SAVE", "+OK");
    set_save_points(follower);
    let offset = || Client::connect(follower).info("slave_repl_offset");
    let saved = offset();
    wait_until("a ping has moved the offset", || offset() != saved);
    Client::connect(ingress).send(b"SHUTDOWN SAVE\r\n");
    assert!(master.wait_for_end());
    master.restart(&[]).unwrap();
    wait_until("it has synchronized again", || replica.log().matches("Finished with success").count() == 2);
    assert_eq!(kept(&replica.folder), [] as [PathBuf; 0]);
}

#[test]
fn a_clean_restart_of_a_shard_leaves_no_copy() {
    let (mut former, mut successor) = pair();
    expect(&mut former.connect_when_ok(), "SET a 1;WAIT 1 0", ":1");
    // The former master must end with the replication ID from before its handover.
    assert_eq!(ask(successor.port, "ACL SETUSER default -psync -sync"), "OK");
    for process in [&mut former, &mut successor] {
        Client::connect(process.port).send(b"SHUTDOWN SAVE\r\n");
        assert!(process.wait_for_end());
    }
    successor.restart(&QUICK_SYNC).unwrap();
    expect(&mut successor.connect_when_ok(), "SET b 1", "+OK");
    rejoin(&mut former);
    assert_eq!(kept(&former.folder), [] as [PathBuf; 0]);
}

#[test]
fn the_end_of_a_chain_keeps_the_keys_that_its_first_aof_lacks() {
    let (mut master, ingress) = standalone("");
    let (_middle, relay) = standalone(&format!("--replicaof 127.0.0.1 {ingress}"));
    expect(&mut Client::connect(ingress), "SET a new;WAIT 1 0", ":1");
    let (last, end) = standalone("--appendonly yes");
    // The rewrite after the synchronization sits this out, even if the setting changes.
    assert_eq!(ask(end, "CONFIG SET rdb-key-save-delay 100000000"), "OK");
    assert_eq!(ask(end, &format!("REPLICAOF 127.0.0.1 {relay}")), "OK");
    wait_until("it has the key", || ask(end, "GET a") == "new");
    master.kill();
    assert_eq!(ask(end, "CONFIG SET rdb-key-save-delay 0"), "OK");
    master.restart(&[]).unwrap();
    wait_until("it has lost the key", || Client::connect(end).line("DBSIZE").to_string() == ":0");
    assert_eq!(kept_value(&last), "new");
}

#[test]
fn a_replica_that_cannot_keep_a_copy_waits_until_it_can() {
    let Some(disk) = SmallDisk::new(1 << 18) else { return };
    let (mut master, ingress) = standalone("");
    let (replica, follower) = standalone(&format!("--dir {} --rdbcompression no", disk.path()));
    set_save_points(follower);
    assert_eq!(ask(follower, &format!("REPLICAOF 127.0.0.1 {ingress}")), "OK");
    Client::connect(ingress).call(&["SET", "a", &"x".repeat(1 << 19)]);
    let length = || Client::connect(follower).line("STRLEN a").to_string();
    wait_until("it has the key", || length() != ":0");
    master.kill();
    master.restart(&[]).unwrap();
    wait_until("it fails", || replica.log().contains("cannot be written: No space left on device"));
    wait_until("it waits longer after the next failure", || replica.log().contains("attempt is in 2 s"));
    assert_eq!(length(), ":524288");

    // By its next snapshot, the master seems to be ahead.
    set_save_points(ingress);
    assert!(master.end());
    master.restart(&[]).unwrap();
    disk.grow();
    wait_until("it has the data of its master", || length() == ":0");
    let [copy] = &kept(Path::new(&disk.path()))[..] else { panic!("{}", replica.log()) };
    assert!(fs::metadata(copy).unwrap().len() > 1 << 19);
}

#[test]
fn replicas_with_one_address_each_keep_a_copy() {
    let (mut master, ingress) = standalone("");
    let options = format!("--replicaof 127.0.0.1 {ingress} --replica-announce-port 6379");
    let replicas = [standalone(&options), standalone(&options)];
    replicas.iter().for_each(|(_, follower)| set_save_points(*follower));
    expect(&mut Client::connect(ingress), "SET a new;WAIT 2 0", ":2");
    master.kill();
    assert_eq!(ask(replicas[1].1, "CONFIG SET masterauth wrong masteruser nobody"), "OK");
    master.restart(&[]).unwrap();
    master.connect_when_ok();
    expect(&mut Client::connect(ingress), "SET b 1;WAIT 1 0", ":1");
    assert_eq!(Client::connect(replicas[1].1).call(&["CONFIG", "SET", "masterauth", ""]).text(), "OK");
    expect(&mut Client::connect(ingress), "SET b 2;WAIT 2 0", ":2");
    assert_eq!(replicas.map(|(replica, _)| kept_value(&replica)), ["new", "new"]);
}

/// The directories of a process with two cores.
fn directories(process: &Process) -> [PathBuf; 2] {
    [0, 1].map(|core| process.folder.join((process.port + core).to_string()))
}

#[test]
fn a_kept_aof_does_not_change_if_the_replica_restarts_with_the_original() {
    let (mut master, ingress) = standalone("");
    let (mut replica, follower) = with_cores(2, &format!("--appendonly yes --replicaof 127.0.0.1 {ingress}"));
    expect(&mut Client::connect(ingress), "SET a old;SAVE;SET a new;WAITAOF 0 1 0", "*[:0, :1]");
    master.kill();
    // The new AOF is never completed.
    assert_eq!(ask(follower, "CONFIG SET rdb-key-save-delay 100000000"), "OK");
    master.restart(&[]).unwrap();
    wait_until("it has the older data", || ask(follower, "GET a") == "old");
    [&mut master, &mut replica].into_iter().for_each(Process::kill);
    let copies = directories(&replica).map(|directory| kept(&directory).remove(0));
    let content = || {
        let files = copies.iter().flat_map(|copy| fs::read_dir(copy).unwrap());
        BTreeSet::from_iter(files.map(|file| fs::read(file.unwrap().path()).unwrap()))
    };
    let before = content();
    replica.restart(&[]).unwrap();
    wait_until("it has loaded its files", || ask(follower, "GET a") == "new");
    expect(&mut Client::connect(follower), "REPLICAOF NO ONE;MSET a later b too", "+OK");
    assert!(content() == before);
    replica.kill();
    replica.restart(&["--replicaof", "no", "one"]).unwrap();
    wait_until("it has the later write", || ask(follower, "GET a") == "later");
}

#[test]
fn the_copies_of_several_cores_load_only_together() {
    for (appendonly, name) in [("no", "dump.rdb"), ("yes", "appendonlydir")] {
        let (mut master, ingress) = standalone("");
        let (replica, follower) = with_cores(2, &format!("--appendonly {appendonly}"));
        set_save_points(follower);
        assert_eq!(ask(follower, &format!("REPLICAOF 127.0.0.1 {ingress}")), "OK");
        expect(&mut Client::connect(ingress), "MSET a 1 b 2;WAIT 1 0", ":1");
        if appendonly == "yes" {
            expect(&mut Client::connect(ingress), "MSET a 1 b 2;WAITAOF 0 1 0", "*[:0, :1]");
        }
        master.kill();
        master.restart(&[]).unwrap();
        wait_until("it has lost the keys", || Client::connect(follower).line("DBSIZE").to_string() == ":0");

        let (mut reader, port) = with_cores(2, "");
        reader.kill();
        let ends = Vec::from_iter(directories(&replica).into_iter().zip(directories(&reader)));
        let put = |(from, to): &(PathBuf, PathBuf)| fs::rename(&kept(from)[0], to.join(name)).unwrap();
        put(&ends[0]);
        let refusal = reader.restart(&["--appendonly", appendonly]).expect_err("a core has no file");
        assert!(refusal.contains("is missing"), "{refusal}");
        put(&ends[1]);
        reader.restart(&["--appendonly", appendonly]).unwrap();
        wait_until("it has both keys", || Client::connect(port).line("EXISTS a b").to_string() == ":2");
    }
}

#[test]
fn the_copy_has_the_keys_that_migrate_has_moved_between_cores() {
    let (mut master, ingress) = standalone("");
    assert_eq!(ask(ingress, "SAVE"), "OK");
    master.kill();
    master.restart(&[]).unwrap();
    let (mut replica, follower) = with_cores(2, "--appendonly yes");
    expect(&mut Client::connect(follower), "MSET {b}1 1 {b}2 2", "+OK");
    let [source, target] = [0, 1].map(|core| replica.port + core);
    assert_eq!(ask(target, &format!("CLUSTER SETSLOT 3300 IMPORTING {}", ask(source, "CLUSTER MYID"))), "OK");
    assert_eq!(ask(source, &format!("CLUSTER SETSLOT 3300 MIGRATING {}", ask(target, "CLUSTER MYID"))), "OK");
    assert_eq!(ask(source, &format!("MIGRATE 127.0.0.1 {target} {{b}}1 0 60000")), "OK");
    assert!(replica.end());
    replica.restart(&["--replicaof", "127.0.0.1", &ingress.to_string()]).unwrap();
    wait_until("it has synchronized", || replica.log().contains("Finished with success"));

    let (mut reader, port) = with_cores(2, "");
    reader.kill();
    for (from, to) in directories(&replica).into_iter().zip(directories(&reader)) {
        let copy = kept(&from).remove(0);
        fs::rename(&copy, to.join(copy.file_stem().unwrap())).unwrap();
    }
    reader.restart(&["--appendonly", "yes"]).unwrap();
    wait_until("it serves", || Client::connect(port).line("EXISTS a").to_string() == ":0");
    expect(&mut Client::connect(port), "EXISTS {b}1 {b}2", ":2");
}
