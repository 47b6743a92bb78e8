//! A replica keeps its files if a restarted master may have older data.

use std::fs;
use std::path::{Path, PathBuf};

use kit::{Client, Process, free_ports, ringmaster, wait_until};

use super::{QUICK_SYNC, ask, is_master, pair};
use crate::nodes::attach;
use crate::one_server::expect;

/// What is kept in `folder`.
pub(super) fn kept(folder: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| path.to_string_lossy().contains(".kept-")).collect()
}

/// The value of `a` in the only snapshot that `replica` has kept.
fn kept_value(replica: &Process) -> String {
    let [file] = &kept(&replica.folder)[..] else { panic!("{}", replica.log()) };
    let mut reader = ringmaster(1, &["--bootstrap", "yes"]);
    reader.kill();
    fs::copy(file, reader.folder.join("dump.rdb")).unwrap();
    reader.restart(&[]).unwrap();
    reader.connect_when_ok().line("GET a").text()
}

/// Starts `replica` again, and waits until it has what its master has.
fn rejoin(replica: &mut Process) {
    replica.restart(&[]).unwrap();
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
    wait_until("the replicas know each other", || {
        [&older, &newer].iter().all(|it| ask(it.port, "CLUSTER NODES").matches("slave").count() == 2)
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

/// A process with one core, and the port of its ingress.
fn standalone(more: &str) -> (Process, u16) {
    let ingress = free_ports(1);
    let line = format!("--bootstrap yes --ingress-port {ingress} --repl-diskless-sync-delay 0 {more}");
    let process = ringmaster(1, &Vec::from_iter(line.split_whitespace()));
    process.connect_when_ok();
    (process, ingress)
}

#[test]
fn a_replica_of_the_ingress_keeps_its_snapshot_only_if_the_master_has_lost_writes() {
    let ((mut master, ingress), (replica, follower)) = (standalone(""), standalone(""));
    let write = |lines: &str| expect(&mut Client::connect(ingress), &format!("{lines};WAIT 1 0"), ":1");
    // REPLICAOF is meant to replace these keys.
    expect(&mut Client::connect(follower), &format!("SET a own;SAVE;REPLICAOF 127.0.0.1 {ingress}"), "+OK");
    write("SET a old");
    assert_eq!(Client::connect(ingress).call(&["CONFIG", "SET", "save", "3600 1"]).text(), "OK");
    assert!(master.end());
    master.restart(&[]).unwrap();
    master.connect_when_ok();
    write("SET a new");
    assert_eq!(kept(&replica.folder), [] as [PathBuf; 0]);

    assert_eq!(Client::connect(follower).call(&["CONFIG", "SET", "save", "3600 1"]).text(), "OK");
    master.kill();
    master.restart(&[]).unwrap();
    wait_until("the replica has the older data", || ask(follower, "GET a") == "old");
    assert_eq!(kept_value(&replica), "new");
}
