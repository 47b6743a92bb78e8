//! `synchronous-replication` with real processes. The simulator tries it with all faults together.

use kit::{Client, Process, Value, encode, ringmaster, wait_until};

use crate::nodes::Implementation::{self, Ours, Redis, Redis8, Valkey};
use crate::nodes::{address, ask, attach, cluster, is_master, manage};

fn wait_for_state(node: &Process, state: &str) {
    let line = format!("cluster_synchronous_replication:{state}\r");
    wait_until(&line, || ask(node, "CLUSTER INFO").contains(&line));
}

/// Three masters and a replica of the first, which has the key `b`. The mode is turned on while they run.
fn shard(voters: [Implementation; 2]) -> (Vec<Process>, Process) {
    let (masters, mut replicas) = cluster([Ours, voters[0], voters[1]], &[(Ours, 0)]);
    // No node fails or is removed unless it is killed.
    for node in masters.iter().chain(&replicas) {
        assert_eq!(ask(node, "CONFIG SET cluster-node-timeout 60000"), "OK");
    }
    for node in [&masters[0], &replicas[0]] {
        assert_eq!(
            ask(node, "CONFIG SET synchronous-replication-timeout 60000 synchronous-replication yes"),
            "OK"
        );
    }
    wait_until("the replica is in sync", || ask(&masters[0], "CLUSTER INFO").contains("in_sync_replicas:1"));
    assert_eq!(ask(&masters[0], "SET b old"), "OK");
    (masters, replicas.remove(0))
}

fn protected_shard() -> (Vec<Process>, Process) {
    let (masters, replica) = shard([Ours, Ours]);
    [&masters[0], &replica].into_iter().for_each(|node| wait_for_state(node, "ok"));
    (masters, replica)
}

/// Has `client` write, and makes the master lose patience once the write has run.
fn write_and_time_out(client: &mut Client, master: &Process) {
    let calls = || {
        ask(master, "INFO commandstats")
            .lines()
            .find(|line| line.starts_with("cmdstat_set:"))
            .map(str::to_owned)
    };
    let before = calls();
    client.send(&encode(&["SET", "b", "new"]));
    wait_until("it has run", || calls() != before);
    assert_eq!(ask(master, "CONFIG SET synchronous-replication-timeout 100"), "OK");
}

fn wait_for_value(node: &Process, value: &str) {
    wait_until("the new master serves", || is_master(node) && !ask(node, "GET b").starts_with("CLUSTERDOWN"));
    assert_eq!(ask(node, "GET b"), value);
}

#[test]
fn a_replica_that_has_missed_a_write_is_promoted_only_by_force() {
    let (mut masters, replica) = protected_shard();
    replica.freeze();
    let mut client = Client::connect(masters[0].port);
    write_and_time_out(&mut client, &masters[0]);
    assert_eq!(client.read(), Some(Value::ok()));
    assert!(ask(&masters[0], "CLUSTER INFO").contains("no-replica"), "the reply has waited for the voters");
    masters[0].kill();
    replica.thaw();
    wait_until("the replica decides", || {
        is_master(&replica) || replica.log().contains("not an in-sync replica")
    });
    assert!(!is_master(&replica));
    assert_eq!(ask(&replica, "CLUSTER FAILOVER FORCE"), "OK");
    wait_until("it is promoted", || is_master(&replica));
    assert!(replica.log().contains("Acknowledged writes may be lost"));
}

#[test]
fn a_master_that_was_stopped_answers_nothing_beside_its_successor() {
    let (masters, replica) = protected_shard();
    let mut clients = [(); 2].map(|()| Client::connect(masters[0].port));
    clients.iter_mut().for_each(|client| assert_eq!(client.line("GET b").text(), "old"));
    masters[0].freeze();
    clients[0].send(&encode(&["SET", "b", "lost"]));
    assert_eq!(ask(&replica, "CLUSTER FAILOVER FORCE"), "OK");
    // The successor begins with the old master in its set.
    assert_eq!(ask(&replica, "CONFIG SET synchronous-replication-timeout 500"), "OK");
    wait_for_state(&replica, "no-replica");
    wait_for_value(&replica, "old");
    assert_eq!(ask(&replica, "SET b new"), "OK");
    clients[1].send(&encode(&["GET", "b"]));
    masters[0].thaw();
    for mut client in clients {
        let reply = client.read();
        assert!(reply.as_ref().is_none_or(|reply| reply.text().starts_with("MOVED")), "{reply:?}");
    }
    wait_for_state(&masters[0], "ok");
    assert_eq!(ask(&replica, "GET b"), "new");
}

#[test]
fn a_master_without_its_data_waits_for_its_replica() {
    let (mut masters, replica) = protected_shard();
    replica.freeze();
    masters[0].kill();
    masters[0].restart(&["--synchronous-replication", "yes"]).expect("it starts");
    wait_until("it has waited longer than without the mode", || {
        masters[0].log().contains("Waiting for the in-sync")
    });
    assert!(ask(&masters[0], "GET b").starts_with("CLUSTERDOWN"));
    replica.thaw();
    wait_for_value(&replica, "old");
}

#[test]
fn a_manual_failover_keeps_the_old_master_in_sync_and_closes_no_client() {
    let (masters, replica) = protected_shard();
    assert_eq!(ask(&replica, "CONFIG SET min-replicas-to-write 1"), "OK");
    let (mut client, mut count) = (Client::connect(masters[0].port), 0);
    assert_eq!(ask(&replica, "CLUSTER FAILOVER"), "OK");
    wait_until("the client is redirected", || {
        let reply = client.line("INCR {b}count");
        count += i64::from(reply == Value::Integer(count + 1));
        reply.text().starts_with("MOVED") || client.line("GET b").text().starts_with("MOVED")
    });
    assert_eq!(Client::connect(replica.port).line("INCR {b}count"), Value::Integer(count + 1));
    assert!(!replica.log().contains("No replica is in sync"));
}

#[test]
fn a_replica_that_cannot_keep_the_promise_leaves_the_set() {
    let (masters, replica) = protected_shard();
    assert_eq!(ask(&replica, "CONFIG SET synchronous-replication no"), "OK");
    wait_for_state(&masters[0], "no-replica");
    assert_eq!(ask(&replica, "CONFIG SET synchronous-replication yes"), "OK");
    wait_for_state(&masters[0], "ok");
    assert_eq!(ask(&replica, "DEBUG POPULATE 1 {b}"), "OK");
    let mut client = Client::connect(masters[0].port);
    client.send(&encode(&["LPUSH", "{b}:0", "x"]));
    wait_until("the write fails there", || replica.log().contains("Replication is stopped"));
    assert_eq!(ask(&masters[0], "CONFIG SET synchronous-replication-timeout 100"), "OK");
    wait_for_state(&masters[0], "no-replica");
}

#[test]
fn writes_are_refused_while_too_few_replicas_are_in_sync() {
    let (masters, mut replica) = protected_shard();
    assert_eq!(ask(&masters[0], "CONFIG SET min-replicas-to-write 1"), "OK");
    replica.kill();
    wait_for_state(&masters[0], "no-replica");
    assert!(ask(&masters[0], "SET b new").starts_with("NOREPLICAS"));
    assert_eq!(ask(&masters[0], "GET b"), "old");
    replica.restart(&["--synchronous-replication", "yes"]).expect("it starts");
    wait_for_state(&masters[0], "ok");
    assert_eq!(ask(&masters[0], "SET b new"), "OK");
}

#[test]
fn a_write_that_is_left_with_too_few_replicas_is_not_acknowledged() {
    let args = ["--bootstrap", "yes", "--synchronous-replication", "yes", "--repl-diskless-sync-delay", "0"];
    let (master, replica) = (ringmaster(1, &args), ringmaster(1, &args[2..]));
    assert_eq!(
        ask(&master, "CONFIG SET synchronous-replication-timeout 60000 min-replicas-to-write 1"),
        "OK"
    );
    attach(&replica, &master);
    wait_for_state(&master, "ok");
    replica.freeze();
    let mut client = Client::connect(master.port);
    write_and_time_out(&mut client, &master);
    assert_eq!(client.read(), None);
}

#[test]
fn a_master_that_is_cut_off_closes_its_waiting_clients_and_takes_orders() {
    let (masters, replica) = protected_shard();
    [&masters[1], &masters[2], &replica].into_iter().for_each(Process::freeze);
    let mut client = Client::connect(masters[0].port);
    write_and_time_out(&mut client, &masters[0]);
    assert_eq!(client.read(), None);
    assert!(ask(&masters[0], "GET b").starts_with("CLUSTERDOWN"));
    wait_for_state(&masters[0], "pending");
    assert_eq!(ask(&masters[0], "CONFIG SET synchronous-replication no"), "OK");
    wait_for_value(&masters[0], "new");
}

#[test]
fn a_transaction_of_the_ingress_waits_for_the_replicas_of_all_its_cores() {
    let ingress = kit::free_ports(1);
    let args = ["--bootstrap", "yes", "--synchronous-replication", "yes", "--repl-diskless-sync-delay", "0"];
    let timeout = ["--synchronous-replication-timeout", "60000", "--ingress-port", &ingress.to_string()];
    let (master, replica) = (ringmaster(2, &[&args[..], &timeout].concat()), ringmaster(1, &args[2..]));
    attach(&replica, &master);
    wait_for_state(&master, "ok");
    assert_eq!(
        Client::connect(ingress).line("CONFIG SET synchronous-replication-cross-slot yes"),
        Value::ok()
    );
    // Either core may get a connection, and only the first has a replica.
    let mut clients = [(); 16].map(|()| Client::connect_when_ok(ingress));
    replica.freeze();
    clients.iter_mut().for_each(|client| client.send(&encode(&["MSET", "a", "1", "b", "1"])));
    let mut second = Client::connect(master.port + 1);
    wait_until("they have run", || second.line("GET a").text() == "1");
    let waiting = std::thread::scope(|scope| {
        let is_removed = |mut client: Client| {
            client.read() == Some(Value::ok()) && ask(&master, "CLUSTER INFO").contains("no-replica")
        };
        let readers = clients.map(|client| scope.spawn(move || is_removed(client)));
        assert_eq!(second.line("CONFIG SET synchronous-replication-timeout 100").text(), "OK");
        readers.map(|reader| reader.join().expect("it reads"))
    });
    assert_eq!(waiting, [true; 16]);
}

#[test]
fn a_transaction_does_not_write_to_one_slot_on_two_cores() {
    let ingress = kit::free_ports(1);
    let args = ["--bootstrap", "yes", "--synchronous-replication", "yes"];
    let master = ringmaster(2, &[&args[..], &["--ingress-port", &ingress.to_string()]].concat());
    let [mut client, mut source, mut target] =
        [ingress, master.port, master.port + 1].map(Client::connect_when_ok);
    let ids = master.node_ids(2);
    assert_eq!(client.line("SET b old"), Value::ok());
    assert_eq!(target.line(&format!("CLUSTER SETSLOT 3300 IMPORTING {}", ids[0])), Value::ok());
    assert_eq!(source.line(&format!("CLUSTER SETSLOT 3300 MIGRATING {}", ids[1])), Value::ok());
    let mut write = || {
        let replies =
            ["MULTI", "SET b new", "SET {b}2 new", "SET a new", "EXEC"].map(|line| client.line(line));
        format!("{replies:?}")
    };
    assert!(write().contains("TRYAGAIN"));
    assert_eq!(source.line("GET b").text(), "old");
    assert_eq!(source.line(&format!("MIGRATE 127.0.0.1 {} b 0 30000", master.port + 1)), Value::ok());
    assert!(!write().contains("Error"));
}

#[test]
fn other_servers_are_never_in_sync_and_as_a_majority_end_the_guarantee() {
    let (masters, replica) = shard([Redis, Valkey]);
    wait_for_state(&masters[0], "mixed-voters");
    let other = Redis8.empty();
    attach(&other, &masters[0]);
    other.freeze();
    assert_eq!(ask(&masters[0], "SET b new"), "OK");
    assert!(ask(&masters[0], "CLUSTER INFO").contains("in_sync_replicas:1"));
    other.thaw();
    assert_eq!(ask(&replica, "CLUSTER FAILOVER"), "OK");
    wait_for_value(&replica, "new");
    for peer in [&masters[1], &masters[2], &other] {
        assert!(!peer.log().to_lowercase().contains("unknown"), "{}", peer.log());
    }
}

/// Three masters, of which the first two have a replica. The slot of `b` and of the `other` keys is migrating from the
/// first to the second.
fn migration_of(other: &[&str]) -> (Vec<Process>, Vec<Process>) {
    let (masters, replicas) = cluster([Ours; 3], &[(Ours, 0), (Ours, 1)]);
    for node in masters.iter().chain(&replicas) {
        let times = "cluster-node-timeout 60000 synchronous-replication-timeout 60000";
        assert_eq!(ask(node, &format!("CONFIG SET {times} synchronous-replication yes")), "OK");
    }
    masters[..2].iter().chain(&replicas).for_each(|node| wait_for_state(node, "ok"));
    for key in ["b"].iter().chain(other) {
        assert_eq!(ask(&masters[0], &format!("SET {key} old")), "OK");
    }
    let [source, target] = [0, 1].map(|i| ask(&masters[i], "CLUSTER MYID"));
    assert_eq!(ask(&masters[1], &format!("CLUSTER SETSLOT 3300 IMPORTING {source}")), "OK");
    assert_eq!(ask(&masters[0], &format!("CLUSTER SETSLOT 3300 MIGRATING {target}")), "OK");
    (masters, replicas)
}

#[test]
fn a_key_that_migrate_has_left_on_both_nodes_cannot_be_deleted_on_one() {
    let (masters, replicas) = migration_of(&[]);
    let migrate =
        |source, ms| ask(source, &format!("MIGRATE 127.0.0.1 {} b 0 {ms} REPLACE", masters[1].port));
    replicas[1].freeze();
    assert_ne!(migrate(&masters[0], 100), "OK");
    replicas[1].thaw();
    assert!(ask(&masters[0], "DEL b").starts_with("TRYAGAIN"));
    assert_eq!(ask(&replicas[0], "CLUSTER FAILOVER"), "OK");
    wait_for_value(&replicas[0], "old");
    for write in [&["DEL", "b"][..], &["EVAL", "return redis.call('DEL', KEYS[1])", "1", "b"]] {
        assert!(Client::connect(replicas[0].port).call(write).text().starts_with("TRYAGAIN"), "{write:?}");
    }
    wait_until("the migration is resumed", || migrate(&replicas[0], 30_000) == "OK");
    assert!(ask(&replicas[0], "DEL b").starts_with("ASK"));
}

#[test]
fn redis_cli_repairs_a_slot_with_keys_on_both_nodes_whichever_has_more() {
    for moved in [1, 4] {
        let (masters, _replicas) = migration_of(&["{b}1", "{b}2", "{b}3", "{b}4"]);
        let migrate = format!("MIGRATE 127.0.0.1 {}", masters[1].port);
        (1..=moved).for_each(|i| assert_eq!(ask(&masters[0], &format!("{migrate} {{b}}{i} 0 30000")), "OK"));
        assert_eq!(ask(&masters[0], &format!("{migrate} b 0 30000 COPY")), "OK");
        // A master of so new a cluster is down for some seconds after the tool has reassigned the slot.
        wait_until("it is repaired", || manage(&["fix", &address(&masters[2])]).is_ok());
        let mut owner = Client::connect_when_ok(masters[usize::from(moved == 4)].port);
        assert_eq!(owner.line("EXISTS b {b}1 {b}2 {b}3 {b}4"), Value::Integer(5));
    }
}

#[test]
fn a_batch_of_migrate_does_not_arrive_after_its_sender_was_replaced() {
    let (masters, replicas) = migration_of(&[]);
    let begin = format!("CLUSTER SYNCSLOTS SENDS {} 3300", ask(&masters[0], "CLUSTER MYID"));
    let mut late = Client::connect(masters[1].port);
    assert_eq!(late.line(&begin), Value::ok());
    assert_eq!(ask(&replicas[0], "CLUSTER FAILOVER"), "OK");
    assert_eq!(late.read(), None);
    let mut later = Client::connect(masters[1].port);
    later.send(format!("{begin}\r\nASKING\r\nSET b stale\r\n").as_bytes());
    assert!(later.read().unwrap().text().contains("no longer owned") && later.read().is_none());
    assert_eq!(Client::connect(masters[1].port).line("CLUSTER COUNTKEYSINSLOT 3300"), Value::Integer(0));
}

#[test]
fn a_replica_does_not_change_its_data_by_itself() {
    let options =
        ["--synchronous-replication", "yes", "--enable-debug-command", "yes", "--replica-read-only", "no"];
    let (master, replica) = (Ours.master(), ringmaster(1, &options));
    attach(&replica, &master);
    assert!(ask(&replica, "FLUSHALL").starts_with("READONLY"));
    assert!(ask(&replica, "DEBUG RELOAD NOSAVE").contains("would undo acknowledged writes"));
}
