//! A failover goes only to a replica that has the data, and cores find their places in the cluster again.

use std::fs;
use std::path::{Path, PathBuf};

use kit::{Client, Process, Value, ringmaster, wait_until};

use crate::nodes::{address, all_agree, ask, attach, is_master, manage};

/// Three masters, of which the first has the key `b`, and a replica of that one.
fn shard(args: &[&str]) -> ([Process; 3], Process) {
    let args = [&["--repl-diskless-sync-delay", "0"], args].concat();
    let (masters, replica) = ([(); 3].map(|()| ringmaster(1, &args)), ringmaster(1, &args));
    let [a, b, c] = masters.each_ref().map(address);
    manage(&["create", &a, &b, &c]).expect("the cluster is made");
    attach(&replica, &masters[0]);
    all_agree(&[&masters[0], &masters[1], &masters[2], &replica]);
    write_to_both(&masters[0], "old");
    (masters, replica)
}

fn write_to_both(master: &Process, value: &str) {
    let mut client = Client::connect(master.port);
    assert_eq!(client.call(&["SET", "b", value]).text(), "OK");
    assert_eq!(client.line("WAIT 1 0"), Value::Integer(1));
}

/// Makes the replica wait for a full synchronization that does not begin, and writes what it therefore lacks.
fn leave_replica_behind(master: &Process) {
    for line in ["CONFIG SET repl-diskless-sync-delay 1000", "DEBUG CHANGE-REPL-ID"] {
        assert_eq!(ask(master, line), "OK");
    }
    ask(master, "CLIENT KILL TYPE replica");
    wait_until("the replica waits", || master.info("slave0").contains("wait_bgsave"));
    assert_eq!(ask(master, "SET b new"), "OK");
}

fn is_up(port: u16) -> bool {
    Client::connect(port).line("CLUSTER INFO").text().contains("cluster_state:ok")
}

const DEBUG: [&str; 2] = ["--enable-debug-command", "yes"];

#[test]
fn a_master_that_is_back_within_the_node_timeout_keeps_what_its_replica_lacks() {
    let args = ["--appendonly", "yes", "--appendfsync", "always", "--cluster-node-timeout", "60000"];
    let (mut masters, replica) = shard(&[&args[..], &DEBUG].concat());
    leave_replica_behind(&masters[0]);
    masters[0].kill();
    wait_until("the replica decides", || is_master(&replica) || replica.log().contains("to come back"));
    assert!(!is_master(&replica));
    masters[0].restart(&[]).expect("it starts");
    all_agree(&[&masters[0], &masters[1], &masters[2], &replica]);
    assert_eq!(ask(&masters[0], "GET b"), "new");
}

#[test]
fn if_empty_leaves_the_slots_to_the_master() {
    let args = ["--cluster-node-timeout", "1000", "--cluster-replica-validity-factor", "0"];
    let (mut masters, mut replica) = shard(&args);
    assert_eq!(ask(&masters[0], "CONFIG SET repl-diskless-sync-delay 1000"), "OK");
    replica.kill();
    replica.restart(&["--cluster-replica-no-failover", "if-empty"]).expect("it starts");
    masters[0].kill();
    wait_until("the replica decides", || is_master(&replica) || replica.log().contains("I have no data"));
    assert!(!is_master(&replica));
    assert_eq!(ask(&replica, "CONFIG SET cluster-replica-no-failover no"), "OK");
    wait_until("it stands when it may", || is_master(&replica));
}

/// A master with all slots and its replica. The master is the only voter, so it is not replaced while it is away.
fn pair(args: &[&str]) -> (Process, Process) {
    let master = ringmaster(1, &[&["--bootstrap", "yes", "--repl-diskless-sync-delay", "0"], args].concat());
    let replica = ringmaster(1, &[]);
    attach(&replica, &master);
    all_agree(&[&master, &replica]);
    write_to_both(&master, "old");
    (master, replica)
}

#[test]
fn an_order_does_not_promote_a_replica_that_missed_the_restart_of_its_master() {
    let (mut master, replica) = pair(&["--appendonly", "yes"]);
    write_to_both(&master, &"a long stream".repeat(1000));
    master.kill();
    master.restart(&["--repl-diskless-sync-delay", "1000"]).expect("it starts");
    wait_until("the master serves", || ask(&master, "SET b new") == "OK");
    assert_eq!(ask(&replica, "CONFIG SET cluster-manual-failover-timeout 500"), "OK");
    wait_until("the order is taken", || ask(&replica, "CLUSTER FAILOVER") == "OK");
    wait_until("it ends", || is_master(&replica) || replica.log().contains("Manual failover timed out"));
    assert!(!is_master(&replica));
    assert_eq!(ask(&master, "GET b"), "new");
}

#[test]
fn a_restarted_master_does_not_give_way_to_a_replica_that_its_backlog_has_not_outlasted() {
    let (mut master, replica) = pair(&["--repl-backlog-ttl", "1", "--repl-diskless-sync-delay", "0"]);
    assert_eq!(ask(&replica, "CONFIG SET masterauth wrong masteruser nobody"), "OK");
    ask(&master, "CLIENT KILL TYPE replica");
    wait_until("the backlog is freed", || master.info("repl_backlog_active") == "0");
    assert_eq!(ask(&master, "SET b new"), "OK");
    assert!(master.end());
    master.restart(&[]).expect("it starts");
    wait_until("one of them serves", || is_master(&replica) || ask(&master, "GET b") == "new");
    assert!(!is_master(&replica));
}

fn state_of(server: &Process, core: u16) -> PathBuf {
    server.folder.join(format!("{}/nodes.conf", server.port + core))
}

#[test]
fn a_core_whose_nodes_conf_is_lost_or_replaced_comes_back_with_its_keys() {
    let ingress = kit::free_ports(1);
    let mut server = ringmaster(3, &["--bootstrap", "yes", "--ingress-port", &ingress.to_string()]);
    let other = ringmaster(2, &["--bootstrap", "yes"]);
    let keys: Vec<String> = (0..100).map(|i| format!("key:{i}")).collect();
    for key in &keys {
        wait_until("the key is set", || Client::connect(ingress).call(&["SET", key, "1"]).text() == "OK");
    }
    let (before, sibling, foreign) = (server.node_ids(3), state_of(&server, 1), state_of(&other, 1));
    let lone = |port: u16| {
        format!("{} 127.0.0.1:{port}@{} myself,master - 0 0 0 connected\n", "a".repeat(40), port + 10_000)
    };
    let (lone, remove) = (lone(server.port), |file: &Path| fs::remove_file(file).unwrap());
    type Mishap<'a> = &'a dyn Fn(&Path);
    let mishaps: [(&[u16], Mishap<'_>); 6] = [
        (&[1], &remove),
        (&[0, 2], &remove),
        (&[2], &|file| fs::write(file, "").unwrap()),
        (&[0], &|file| fs::write(file, &lone).unwrap()),
        (&[0], &|file| assert!(fs::copy(&sibling, file).is_ok())),
        (&[2], &|file| assert!(fs::copy(&foreign, file).is_ok())),
    ];
    for (case, (cores, mishap)) in mishaps.into_iter().enumerate() {
        assert!(server.end());
        cores.iter().for_each(|core| mishap(&state_of(&server, *core)));
        server.restart(&[]).expect("it starts");
        assert_eq!(server.node_ids(3), before, "case {case}");
        let exists = format!("EXISTS {}", keys.join(" "));
        wait_until("all keys are there", || Client::connect(ingress).line(&exists) == Value::Integer(100));
        assert_eq!(ask(&server, "CLUSTER NODES").lines().count(), 3);
    }
}

/// Three processes of two cores that form a cluster with replicas. They are met when this returns.
fn trio() -> [Process; 3] {
    let processes = [(); 3].map(|()| ringmaster(2, &FORMS));
    let seeds = processes.each_ref().map(address).join(" ");
    for process in &processes {
        assert_eq!(
            Client::connect(process.port).call(&["CONFIG", "SET", "cluster-seeds", &seeds]).text(),
            "OK"
        );
    }
    processes
}

const FORMS: [&str; 10] = [
    "--cluster-role-balance",
    "off",
    "--cluster-replicas",
    "1",
    "--cluster-processes",
    "3",
    "--repl-diskless-sync-delay",
    "0",
    "--shutdown-failover",
    "no",
];

fn wait_until_formed(processes: &[Process]) {
    for port in processes.iter().flat_map(|process| [process.port, process.port + 1]) {
        wait_until("three masters have a replica each", || {
            let mut client = Client::connect(port);
            let (nodes, info) = (client.line("CLUSTER NODES").text(), client.line("INFO replication").text());
            let is_linked = info.contains("master_link_status:up") || info.contains("state=online");
            is_linked && is_up(port) && nodes.matches("slave ").count() == 3 && nodes.lines().count() == 6
        });
    }
}

#[test]
fn so_does_one_in_a_cluster_with_replicas() {
    let mut processes = trio();
    wait_until_formed(&processes);
    let before = processes[0].node_ids(2);
    for core in 0..2 {
        assert!(processes[0].end());
        fs::remove_file(state_of(&processes[0], core)).unwrap();
        processes[0].restart(&[]).expect("it starts");
        assert_eq!(processes[0].node_ids(2), before);
        wait_until_formed(&processes);
    }
}

#[test]
fn a_replica_does_not_keep_a_key_that_expired_while_its_master_was_down() {
    let (mut master, replica) = pair(&["--shutdown-failover", "no", "--enable-debug-command", "yes"]);
    // A PING after the last save would put the replica ahead, and it would take over. The first ignores the period.
    assert_eq!(ask(&master, "CONFIG SET repl-ping-replica-period 1"), "OK");
    let offset = || master.info("master_repl_offset");
    let before = offset();
    wait_until("a PING was sent", || offset() != before);
    assert_eq!(ask(&master, "CONFIG SET repl-ping-replica-period 3600"), "OK");
    assert_eq!(ask(&master, "DEBUG SET-ACTIVE-EXPIRE 0"), "OK");
    assert_eq!(ask(&master, "SET a old PX 1"), "OK");
    assert!(master.end());
    master.restart(&[]).expect("it starts");
    wait_until("the master serves", || is_up(master.port));
    assert_eq!(Client::connect(master.port).line("APPEND a new"), Value::Integer(3));
    write_to_both(&master, "new");
    assert_eq!(master.info("sync_full"), "0");
    let mut client = Client::connect(replica.port);
    client.line("READONLY");
    assert_eq!(client.line("GET a").text(), "new");
}

#[test]
fn a_master_whose_aof_is_missing_or_outdated_gives_way() {
    for appendonly in ["no", "yes"] {
        let (mut master, replica) = pair(&["--appendonly", appendonly]);
        assert_eq!(ask(&master, "CONFIG SET appendonly no"), "OK");
        write_to_both(&master, "new");
        master.kill();
        master.restart(&["--appendonly", "yes"]).expect("it starts");
        wait_until("the replica takes over", || is_master(&replica) && ask(&replica, "GET b") == "new");
    }
}

#[test]
fn an_aof_stays_outdated_until_the_replica_has_answered() {
    // Without an AOF, the first start makes one of an old snapshot.
    for appendonly in ["yes", "no"] {
        let (mut master, replica) = pair(&["--appendonly", appendonly, "--cluster-node-timeout", "60000"]);
        write_to_both(&master, "old");
        assert_eq!(ask(&master, "SAVE"), "OK");
        assert_eq!(ask(&master, "CONFIG SET appendonly no"), "OK");
        write_to_both(&master, "new");
        replica.freeze();
        for _ in 0..2 {
            master.kill();
            master.restart(&["--appendonly", "yes"]).expect("it starts");
            wait_until("it has loaded", || master.info("loading") == "0");
        }
        replica.thaw();
        wait_until("the replica takes over", || is_master(&replica) && ask(&replica, "GET b") == "new");
    }
}

#[test]
fn a_master_without_files_gives_way_to_a_replica_that_has_restarted_with_a_snapshot() {
    let (mut master, mut replica) = pair(&[]);
    assert_eq!(ask(&replica, "SAVE"), "OK");
    master.kill();
    replica.kill();
    replica.restart(&["--save", "3600 1"]).expect("it starts");
    master.restart(&[]).expect("it starts");
    wait_until("one of them serves", || is_master(&replica) || is_up(master.port));
    wait_until("the key is there", || ask(&replica, "GET b") == "old");
}

#[test]
fn a_master_that_has_saved_no_keys_does_not_get_deleted_ones_back() {
    let (mut master, mut replica) = pair(&[]);
    assert_eq!(ask(&replica, "SAVE"), "OK");
    replica.kill();
    // Its next snapshot has no replication offset.
    master.kill();
    master.restart(&["--save", ""]).expect("it starts");
    wait_until("the master serves", || ask(&master, "SET b new") == "OK");
    for line in ["FLUSHALL", "SAVE"] {
        assert_eq!(ask(&master, line), "OK");
    }
    master.kill();
    replica.restart(&["--save", "3600 1"]).expect("it starts");
    master.restart(&[]).expect("it starts");
    wait_until("one of them serves", || is_master(&replica) || is_up(master.port));
    assert!(!is_master(&replica));
}

#[test]
fn writes_pause_while_a_shutdown_waits_for_a_replica() {
    let (master, _replica) = pair(&DEBUG);
    leave_replica_behind(&master);
    master.terminate();
    wait_until("the replica declines", || master.log().contains("is unable to take over"));
    assert_eq!(master.info("paused_actions"), "write");
    assert_eq!(ask(&master, "SHUTDOWN ABORT"), "OK");
    assert_eq!(ask(&master, "SET b later"), "OK");
}

#[test]
fn the_keys_of_a_full_synchronization_count_for_the_save_points() {
    let master = ringmaster(1, &["--bootstrap", "yes", "--repl-diskless-sync-delay", "0"]);
    master.connect_when_ok().line("SET a 1");
    let replica = ringmaster(1, &["--save", "1 1"]);
    attach(&replica, &master);
    wait_until("it has saved", || replica.info("rdb_saves") != "0");
}
