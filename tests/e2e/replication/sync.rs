//! Full synchronization during writes, and reconnection after a lost link.

use kit::{Client, Process, encode, ringmaster, wait_until};

use super::writer::{Writer, fill};
use crate::nodes::{Implementation, ask, attach, same_data};

/// Starts a master with data, and a replica that is attached while the master receives writes.
fn pair(master: Implementation, replica: Implementation) -> (Process, Process) {
    let (master, replica) = (master.master(), replica.empty());
    ask(&master, "CONFIG SET repl-diskless-sync-delay 0");
    fill(&mut Client::connect(master.port));
    let writer = Writer::start(master.port);
    attach(&replica, &master);
    let rounds = writer.rounds();
    wait_until("writes go on", || writer.rounds() > rounds + 20);
    writer.stop();
    same_data(&master, &replica);
    (master, replica)
}

/// Disconnects the replica during writes. It must continue with a partial synchronization.
fn cut(master: &Process, replica: &Process) {
    let (full, partial) = (master.info("sync_full"), master.info("sync_partial_ok"));
    let writer = Writer::start(master.port);
    for _ in 0..3 {
        let rounds = writer.rounds();
        wait_until("writes go on", || writer.rounds() > rounds + 10);
        // Read first, because the replica may reconnect before the next request.
        let before: u64 = master.info("sync_partial_ok").parse().unwrap();
        ask(master, "CLIENT KILL TYPE replica");
        wait_until("the replica is back", || master.info("sync_partial_ok").parse::<u64>().unwrap() > before);
    }
    writer.stop();
    same_data(master, replica);
    assert_eq!(master.info("sync_full"), full, "no full synchronisation was needed");
    assert_ne!(master.info("sync_partial_ok"), partial);
}

#[test]
fn ours_to_ours() {
    let (master, replica) = pair(Implementation::Ours, Implementation::Ours);
    cut(&master, &replica);
}

#[test]
fn ours_to_redis() {
    let (master, replica) = pair(Implementation::Ours, Implementation::Redis);
    cut(&master, &replica);
}

#[test]
fn ours_to_valkey() {
    let (master, replica) = pair(Implementation::Ours, Implementation::Valkey);
    cut(&master, &replica);
}

#[test]
fn redis_to_ours() {
    let (master, replica) = pair(Implementation::Redis, Implementation::Ours);
    cut(&master, &replica);
}

#[test]
fn valkey_to_ours() {
    let (master, replica) = pair(Implementation::Valkey, Implementation::Ours);
    cut(&master, &replica);
}

/// Full synchronization through files on both sides, and directly into memory.
#[test]
fn by_file_and_by_socket() {
    let master = Implementation::Ours.master();
    fill(&mut Client::connect(master.port));
    for (diskless, load) in [("no", "disabled"), ("no", "swapdb"), ("yes", "on-empty-db"), ("yes", "swapdb")]
    {
        for make in [Implementation::Ours, Implementation::Redis] {
            ask(&master, &format!("CONFIG SET repl-diskless-sync {diskless} repl-diskless-sync-delay 0"));
            let replica = make.empty();
            ask(&replica, &format!("CONFIG SET repl-diskless-load {load}"));
            let writer = Writer::start(master.port);
            attach(&replica, &master);
            writer.stop();
            same_data(&master, &replica);
            ask(&master, "FLUSHALL");
            fill(&mut Client::connect(master.port));
            same_data(&master, &replica);
            let id = ask(&replica, "CLUSTER MYID");
            drop(replica);
            ask(&master, &format!("CLUSTER FORGET {id}"));
        }
    }
}

/// A restarted replica must finish loading its own append-only file before it asks its master for the stream. Otherwise
/// the end of that file would be applied on top of the master's data.
#[test]
fn a_restarted_replica_reads_its_files_before_it_follows() {
    const WRITES: usize = 10_000;
    let master = Implementation::Ours.master();
    let mut replica = ringmaster(1, &["--enable-debug-command", "yes", "--appendonly", "yes"]);
    ask(&master, "CONFIG SET repl-diskless-sync-delay 0");
    attach(&replica, &master);
    let mut writer = Client::connect(master.port);
    writer.send(&encode(&["INCR", "counter"]).repeat(WRITES));
    (0..WRITES).for_each(|_| drop(writer.read()));
    same_data(&master, &replica);
    replica.kill();
    replica.restart(&[]).unwrap_or_else(|why| panic!("{why}"));
    same_data(&master, &replica);
    assert_eq!(ask(&master, "GET counter"), WRITES.to_string());
    let log = replica.log();
    let first = |words: &str| log.find(words).unwrap_or_else(|| panic!("{words}: {log}"));
    assert!(first("DB loaded from append only file") < first("Connecting to PRIMARY"), "{log}");
}

/// Monitoring tells the traffic of replication from that of clients.
#[test]
fn replication_traffic_is_counted_apart() {
    let (master, replica) = pair(Implementation::Ours, Implementation::Ours);
    let number = |node: &Process, field: &str| node.info(field).parse::<u64>().expect("a number");
    let received = number(&replica, "total_net_repl_input_bytes");
    assert!(received > 0 && received <= number(&replica, "total_net_input_bytes"));
    let sent = number(&master, "total_net_repl_output_bytes");
    assert!(sent > 0 && sent < number(&master, "total_net_output_bytes"));
    assert_eq!(number(&master, "total_net_repl_input_bytes"), 0);
}
