//! Failovers: a master dies or hands over, its replica takes over its slots with the data, and the other replicas
//! follow it without a full synchronization.

use kit::{Client, Process, wait_until};

use crate::nodes::{Implementation, all_agree, ask, cluster, is_master, same_data};

/// Writes keys that belong to the first master's slots.
fn write_keys(port: u16, from: u32) -> Vec<String> {
    let mut client = Client::connect(port);
    let keys = (from..from + 300).map(|i| format!("key:{i}"));
    keys.filter(|key| client.call(&["SET", key, key]).text() == "OK").collect()
}

fn check_keys(port: u16, keys: &[String]) {
    let mut client = Client::connect(port);
    // A new master may not know yet that the cluster is up again.
    wait_until("the cluster is up", || client.line("CLUSTER INFO").text().contains("cluster_state:ok"));
    for key in keys {
        assert_eq!(client.call(&["GET", key]).text(), *key);
    }
}

/// Waits until the other nodes agree that `node` is a master.
fn agreed(nodes: &[&Process], node: &Process) {
    let id = ask(node, "CLUSTER MYID");
    for other in nodes {
        wait_until("all see the new master", || {
            let text = ask(other, "CLUSTER NODES");
            let line = text.lines().find(|line| line.starts_with(&id)).unwrap_or_default();
            line.contains("master")
                && line.contains('-')
                && ask(other, "CLUSTER INFO").contains("cluster_state:ok")
        });
    }
}

/// The master dies. One of its replicas takes over, and the other follows it.
fn master_dies(masters: [Implementation; 3], replicas: [Implementation; 2]) {
    let (mut masters, replicas) = cluster(masters, &replicas.map(|make| (make, 0)));
    let keys = write_keys(masters[0].port, 0);
    assert!(!keys.is_empty());
    replicas.iter().for_each(|replica| same_data(&masters[0], replica));
    masters[0].kill();
    wait_until("a replica takes over", || replicas.iter().any(is_master));
    let (new, other) =
        if is_master(&replicas[0]) { (&replicas[0], &replicas[1]) } else { (&replicas[1], &replicas[0]) };
    agreed(&[&masters[1], &masters[2], other], new);
    check_keys(new.port, &keys);
    let more = write_keys(new.port, 1000);
    assert!(!more.is_empty());
    wait_until("the other follows it", || new.info("connected_slaves") == "1");
    same_data(new, other);
    assert_eq!(new.info("sync_full"), "0", "the stream went on: {}", new.log());
    assert_ne!(new.info("sync_partial_ok"), "0");
}

#[test]
fn ours_take_over_from_ours() {
    master_dies([Implementation::Ours; 3], [Implementation::Ours; 2]);
}

#[test]
fn ours_take_over_from_redis() {
    master_dies(
        [Implementation::Redis, Implementation::Redis, Implementation::Ours],
        [Implementation::Ours; 2],
    );
}

#[test]
fn ours_take_over_from_valkey() {
    master_dies(
        [Implementation::Valkey, Implementation::Valkey, Implementation::Ours],
        [Implementation::Ours; 2],
    );
}

#[test]
fn redis_takes_over_from_ours() {
    master_dies(
        [Implementation::Ours, Implementation::Redis, Implementation::Ours],
        [Implementation::Redis; 2],
    );
}

#[test]
fn valkey_takes_over_from_ours() {
    master_dies(
        [Implementation::Ours, Implementation::Valkey, Implementation::Ours],
        [Implementation::Valkey; 2],
    );
}

/// A manual failover swaps the roles, without a full synchronization or lost writes.
#[test]
fn roles_are_swapped() {
    for (master, replica) in [
        (Implementation::Ours, Implementation::Ours),
        (Implementation::Ours, Implementation::Redis),
        (Implementation::Valkey, Implementation::Ours),
        (Implementation::Ours, Implementation::Valkey),
    ] {
        let (masters, replicas) =
            cluster([master, Implementation::Ours, Implementation::Ours], &[(replica, 0)]);
        let keys = write_keys(masters[0].port, 0);
        assert_eq!(ask(&replicas[0], "CLUSTER FAILOVER"), "OK");
        wait_until("the replica is master", || is_master(&replicas[0]));
        wait_until("the master is replica", || !is_master(&masters[0]));
        all_agree(&[&masters[1], &masters[2], &masters[0], &replicas[0]]);
        check_keys(replicas[0].port, &keys);
        write_keys(replicas[0].port, 1000);
        same_data(&replicas[0], &masters[0]);
        assert_eq!(replicas[0].info("sync_full"), "0", "{}", replicas[0].log());
    }
}

/// TAKEOVER needs no votes. The old master becomes a replica.
#[test]
fn a_dead_master_returns_as_replica() {
    let (masters, replicas) = cluster([Implementation::Ours; 3], &[(Implementation::Ours, 0)]);
    assert!(!write_keys(masters[0].port, 0).is_empty());
    assert_eq!(ask(&replicas[0], "CLUSTER FAILOVER TAKEOVER"), "OK");
    wait_until("the replica is master", || is_master(&replicas[0]));
    wait_until("the master is replica", || !is_master(&masters[0]));
    same_data(&replicas[0], &masters[0]);
}
