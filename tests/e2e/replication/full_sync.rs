//! Full synchronization as seen by clients, and the state that it transfers in addition to keys.

use kit::{Client, Process, ringmaster, run, wait_until};

use crate::nodes::{Implementation, ask, attach};

/// Slot of `foo`.
const FOO: u16 = 12182;

/// A master with some keys, including `k`, and its replica.
fn master_with_keys() -> (Process, Process) {
    let (master, replica) = (Implementation::Ours.master(), Implementation::Ours.empty());
    ask(&master, "CONFIG SET repl-diskless-sync-delay 0");
    ask(&master, "DEBUG POPULATE 1000");
    ask(&master, "SET k v");
    attach(&replica, &master);
    (master, replica)
}

/// Disconnects the replica so that it needs a full synchronization, in which one key is sent every 50 ms. Waits until
/// it has begun.
fn begin_image(master: &Process, replica: &Process) {
    ask(master, "CONFIG SET rdb-key-save-delay 50000");
    ask(master, "DEBUG CHANGE-REPL-ID");
    ask(master, "CLIENT KILL TYPE replica");
    wait_until("an image comes in", || replica.info("master_sync_in_progress") == "1");
}

fn is_shown(asked: &Process, replica: &Process) -> bool {
    let id = ask(replica, "CLUSTER MYID");
    let slots = run("redis-cli", &["-p", &asked.port.to_string(), "CLUSTER", "SLOTS"]).stdout;
    String::from_utf8_lossy(&slots).contains(&id)
}

/// While a replica loads a new data set, it must not be shown to clients, and INFO must say that it is loading.
#[test]
fn a_replica_that_loads_is_hidden() {
    let (master, replica) = master_with_keys();
    wait_until("the replica is shown", || is_shown(&master, &replica) && is_shown(&replica, &replica));

    begin_image(&master, &replica);
    wait_until("the replica is hidden", || !is_shown(&master, &replica) && !is_shown(&replica, &replica));
    assert_eq!((replica.info("loading"), replica.info("async_loading")), ("1".into(), "0".into()));
    assert_ne!(replica.info("loading_start_time"), "");
    assert_eq!(master.info("rdb_bgsave_in_progress"), "1");
    ask(&master, "CONFIG SET rdb-key-save-delay 0");
    wait_until("the link is up", || replica.info("master_link_status") == "up");
    assert_eq!(replica.info("loading"), "0");
    wait_until("the replica is shown again", || is_shown(&master, &replica));

    ask(&replica, "CONFIG SET repl-diskless-load swapdb");
    begin_image(&master, &replica);
    assert_eq!((replica.info("loading"), replica.info("async_loading")), ("0".into(), "1".into()));
    let mut client = Client::connect(replica.port);
    client.line("READONLY");
    assert_eq!(client.line("GET k").text(), "v");
}

/// The master freezes during a full synchronization. The replica must give up when the cluster marks the master as
/// failed, and not only after `repl-timeout` (60 s).
#[test]
fn the_image_of_a_lost_master_is_given_up() {
    let (master, replica) = master_with_keys();
    ask(&replica, "CONFIG SET repl-diskless-load swapdb");
    ask(&replica, "CONFIG SET cluster-node-timeout 1000");
    begin_image(&master, &replica);
    assert_eq!(replica.info("async_loading"), "1");
    master.freeze();
    wait_until("the image is given up", || replica.info("async_loading") == "0");
    assert!(replica.log().contains("Aborting the full synchronization"));
    assert_ne!(replica.info("master_link_status"), "up");
    // This master is the only one, so without it there is no majority.
    ask(&replica, "CONFIG SET cluster-allow-reads-when-down yes");
    let mut client = Client::connect(replica.port);
    client.line("READONLY");
    assert_eq!(client.line("GET k").text(), "v");
}

/// A new replica must learn of slots that are already being migrated. It must also reply with ASK where its master
/// does, instead of using its own data.
#[test]
fn a_new_replica_knows_what_moves() {
    let (source, target) = (Implementation::Ours.master(), Implementation::Ours.empty());
    let (leaves, comes) = (Implementation::Ours.empty(), Implementation::Ours.empty());
    let (from, to) = (ask(&source, "CLUSTER MYID"), ask(&target, "CLUSTER MYID"));
    for master in [&source, &target] {
        ask(master, "CONFIG SET repl-diskless-sync-delay 0");
    }
    ask(&source, "SET {foo}here v");
    ask(&target, &format!("CLUSTER MEET 127.0.0.1 {}", source.port));
    let ok = |node: &Process, line: &str| wait_until(line, || ask(node, line) == "OK");
    ok(&source, &format!("CLUSTER SETSLOT {FOO} MIGRATING {to}"));
    ok(&target, &format!("CLUSTER SETSLOT {FOO} IMPORTING {from}"));
    attach(&leaves, &source);
    attach(&comes, &target);
    let nodes = [&leaves, &comes].map(|replica| ask(replica, "CLUSTER NODES"));
    assert!(nodes[0].contains(&format!("[{FOO}->-{to}]")), "{}", nodes[0]);
    assert!(nodes[1].contains(&format!("[{FOO}-<-{from}]")), "{}", nodes[1]);
    for replica in [&leaves, &comes] {
        wait_until("it serves", || ask(replica, "CLUSTER INFO").contains("cluster_state:ok"));
        wait_until("it knows everyone", || !ask(replica, "CLUSTER NODES").contains("noaddr"));
    }

    let mut client = Client::connect(leaves.port);
    assert_eq!(client.line("GET {foo}gone").text(), format!("MOVED {FOO} 127.0.0.1:{}", source.port));
    client.line("READONLY");
    assert_eq!(client.line("GET {foo}gone").text(), format!("ASK {FOO} 127.0.0.1:{}", target.port));
    assert!(client.line("MGET {foo}here {foo}gone").text().starts_with("TRYAGAIN "));
    assert_eq!(client.line("GET {foo}here").text(), "v");
    let mut client = Client::connect(comes.port);
    client.line("READONLY");
    client.line("ASKING");
    assert!(client.line("MGET {foo}here {foo}gone").text().starts_with("TRYAGAIN "));
}

#[test]
fn a_replica_that_lost_power_while_loading_is_listed_once_when_it_is_back() {
    let master = ringmaster(1, &["--bootstrap", "yes", "--repl-diskless-sync-delay", "0"]);
    let _silent = [1, 2].map(|count| {
        let mut replica = Client::connect(master.port);
        replica.line(&format!("REPLCONF listening-port {count} capa eof capa node:{}", "a".repeat(40)));
        replica.send(b"PSYNC ? -1\r\n");
        wait_until("it has the snapshot", || {
            master.log().matches("Waiting for REPLCONF ACK").count() == count
        });
        replica
    });
    wait_until("only the new connection is left", || master.info("slave0").contains("port=2,"));
}
