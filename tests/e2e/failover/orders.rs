//! CLUSTER FAILOVER: on all shards at once, and as blocked clients see it.

use kit::{Client, wait_until};

use super::{Trio, ask, is_master, pair};
use crate::one_server::expect;

#[test]
fn all_shards_at_once_there_and_back() {
    let trio = Trio::start(2, &[]);
    for _ in 0..5 {
        let (masters, replicas): (Vec<u16>, Vec<u16>) =
            (0..3).flat_map(|i| trio.ports(i)).partition(|port| is_master(*port));
        let mut clients: Vec<Client> = replicas.iter().map(|port| Client::connect(*port)).collect();
        clients.iter_mut().for_each(|client| client.send(b"CLUSTER FAILOVER\r\nCLUSTER FAILOVER\r\n"));
        wait_until("all roles are swapped", || !masters.iter().any(|port| is_master(*port)));
        assert!(replicas.iter().all(|port| is_master(*port)));
    }
    assert!(trio.processes.iter().all(|process| !process.log().contains("Cluster state changed: fail")));
}

#[test]
fn blocked_clients_are_redirected_once_and_readers_stay() {
    let (master, replica) = pair();
    let read = "XREAD BLOCK 0 STREAMS {a}s 0\r\n";
    let [mut pops, mut reads, mut stays, mut waits] = [(); 4].map(|()| Client::connect(master.port));
    pops.send(b"BLPOP a 0\r\n");
    reads.send(read.as_bytes());
    stays.line("READONLY");
    stays.send(read.as_bytes());
    waits.send(b"WAIT 2 0\r\n");
    wait_until("all are blocked", || ask(master.port, "INFO clients").contains("blocked_clients:4"));
    assert_eq!(ask(replica.port, "CLUSTER FAILOVER"), "OK");
    for mut client in [pops, reads] {
        assert_eq!(client.read().expect("a reply").text(), format!("MOVED 15495 127.0.0.1:{}", replica.port));
        assert_eq!(client.line("PING").text(), "PONG");
    }
    assert!(matches!(waits.read(), Some(kit::Value::Integer(0 | 1))));
    assert_eq!(ask(replica.port, "XADD {a}s 1-1 field value"), "1-1");
    assert!(stays.read().expect("a reply").to_string().contains("value"));
}

#[test]
fn a_master_that_is_killed_during_the_election_takes_no_writes_after_its_restart() {
    let (mut master, replica) = pair();
    let patience = "CONFIG SET cluster-manual-failover-timeout 60000";
    expect(&mut master.connect_when_ok(), "CONFIG SET appendonly yes;SET a old;WAITAOF 1 0 0", "*[:1, :0]");
    assert_eq!([ask(master.port, patience), ask(replica.port, patience)], ["OK"; 2]);
    // It is the only voter, and now ignores the requests for its vote.
    assert_eq!(ask(master.port, "DEBUG DROP-CLUSTER-PACKET-FILTER 5"), "OK");
    assert_eq!(ask(replica.port, "CLUSTER FAILOVER"), "OK");
    wait_until("the election begins", || replica.log().contains("manual failover can start"));
    replica.freeze();
    master.kill();
    master.restart(&["--cluster-manual-failover-timeout", "60000", "--appendonly", "yes"]).unwrap();
    let mut writer = master.connect_when_ok();
    assert_eq!(writer.line("GET a").text(), "old");
    writer.send(b"SET a new\r\n");
    replica.thaw();
    assert_eq!(writer.read().expect("a reply").text(), format!("MOVED 15495 127.0.0.1:{}", replica.port));
}
