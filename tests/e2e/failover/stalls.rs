//! A master that continues after a stall acknowledges no write that its successor lacks.

use std::fs;

use kit::{Client, Process, Value, ringmaster, wait_until};

use super::{ask, is_master, pair};
use crate::nodes::Implementation::Ours;
use crate::nodes::cluster;
use crate::one_server::Server;

#[test]
fn a_master_that_was_replaced_during_a_stall_acknowledges_no_write() {
    let (masters, replicas) = cluster([Ours, Ours, Ours], &[(Ours, 0)]);
    let mut writers = [(); 8].map(|()| Client::connect(masters[0].port));
    writers.iter_mut().for_each(|writer| assert_eq!(writer.line("SET b 1").text(), "OK"));
    assert_eq!(writers[7].line("WAIT 1 0"), Value::Integer(1));
    masters[0].freeze();
    wait_until("the replica has taken over", || is_master(replicas[0].port));
    writers.iter_mut().for_each(|writer| writer.send(b"INCR b\r\n"));
    masters[0].thaw();
    for reply in writers.iter_mut().filter_map(Client::read) {
        assert!(matches!(reply, Value::Error(_)), "{reply}");
    }
}

#[test]
fn nor_does_one_that_stalls_for_twice_the_timeout_of_a_manual_failover() {
    let (masters, replicas) = cluster([Ours, Ours, Ours], &[(Ours, 0)]);
    let (master, voters, replica) = (&masters[0], &masters[1..], &replicas[0]);
    let timeouts = "CONFIG SET cluster-node-timeout 60000 cluster-manual-failover-timeout 2000";
    assert_eq!(ask(master.port, timeouts), "OK");
    for node in voters.iter().chain(&replicas) {
        assert_eq!(ask(node.port, "CONFIG SET cluster-node-timeout 5000"), "OK");
    }
    let mut writer = Client::connect(master.port);
    voters.iter().for_each(Process::freeze);
    assert_eq!(ask(replica.port, "CLUSTER FAILOVER"), "OK");
    wait_until("the master has paused", || replica.log().contains("manual failover can start"));
    writer.send(b"INCR b\r\n");
    master.freeze();
    voters.iter().for_each(Process::thaw);
    wait_until("the replica has taken over, and the node timeout has passed", || {
        is_master(replica.port) && ask(replica.port, "CLUSTER NODES").contains("fail")
    });
    master.thaw();
    let reply = writer.read().expect("the client stays connected").text();
    assert!(reply.starts_with("MOVED") || reply.starts_with("CLUSTERDOWN"), "{reply}");
}

#[test]
fn nor_does_a_winner_whose_disk_has_kept_it_silent_until_it_was_outbid() {
    let (masters, replicas) = cluster([Ours, Ours, Ours], &[(Ours, 0)]);
    let (voters, winner) = (&masters[1..], &replicas[0]);
    for node in masters.iter().chain(&replicas) {
        assert_eq!(ask(node.port, "CONFIG SET cluster-node-timeout 60000"), "OK");
    }
    let (mut writer, away) = (Client::connect(winner.port), winner.folder.with_extension("away"));
    voters.iter().for_each(Process::freeze);
    assert_eq!(writer.line("CLUSTER FAILOVER"), Value::ok());
    wait_until("it asks for votes", || winner.log().contains("Starting a failover election"));
    assert_eq!(writer.line("CLUSTER SAVECONFIG"), Value::ok());
    fs::rename(&winner.folder, &away).unwrap();
    voters.iter().for_each(Process::thaw);
    let has_logged = |words| fs::read_to_string(away.join("log")).unwrap().contains(words);
    wait_until("it has won", || has_logged("election won"));
    writer.send(b"INCR b\r\n");
    wait_until("it has been outbid", || has_logged("Reconfiguring myself as a replica"));
    fs::rename(&away, &winner.folder).unwrap();
    let reply = writer.read();
    assert!(!matches!(reply, Some(Value::Integer(_))), "{reply:?}");
}

/// A process of three cores, and a replica of its last core.
fn last_core_with_replica(appendonly: &str) -> (Server, Process) {
    let master = Server::start(3, &["--cluster-node-timeout", "2000", "--appendonly", appendonly]);
    let replica = ringmaster(1, &["--cluster-node-timeout", "4000"]);
    // The last core tends to wake up last.
    let last = master.process.port + 2;
    ask(replica.port, &format!("CLUSTER MEET 127.0.0.1 {last}"));
    let order = format!("CLUSTER REPLICATE {}", ask(last, "CLUSTER MYID"));
    wait_until("the replica knows its master", || ask(replica.port, &order) == "OK");
    wait_until("the master knows its replica", || ask(last, "CLUSTER NODES").contains("slave"));
    wait_until("the replica is up", || ask(replica.port, "CLUSTER INFO").contains("cluster_state:ok"));
    wait_until("it has synchronized", || {
        ask(replica.port, "INFO replication").contains("master_link_status:up")
    });
    (master, replica)
}

fn freeze_and_replace(master: &Process, replica: &Process) {
    master.freeze();
    wait_until("the node timeout has passed", || {
        ask(replica.port, "CLUSTER NODES").matches("fail").count() == 3
    });
    assert_eq!(ask(replica.port, "CLUSTER FAILOVER TAKEOVER"), "OK");
}

#[test]
fn a_core_that_wakes_up_first_gives_its_replaced_sibling_no_write() {
    let (master, replica) = last_core_with_replica("no");
    let mut writers = [(); 12].map(|()| master.client());
    // Both keys are on that core, in different slots.
    let lines = ["MSET a 1 d 1", "SUNIONSTORE a x"];
    writers.iter_mut().for_each(|writer| assert_eq!(writer.line(lines[0]).text(), "OK"));
    freeze_and_replace(&master.process, &replica);
    for (writer, line) in writers.iter_mut().zip(lines.iter().cycle()) {
        writer.send(format!("{line}\r\n").as_bytes());
    }
    master.process.thaw();
    for reply in writers.iter_mut().filter_map(Client::read) {
        assert!(matches!(reply, Value::Error(_)), "{reply}");
    }
}

#[test]
fn a_write_that_was_running_is_not_acknowledged_unless_the_successor_has_it() {
    for ingress_core in [None, Some(0), Some(2)] {
        let (master, replica) = last_core_with_replica("no");
        let mut writer = ingress_core.map_or_else(|| master.core(2), |core| master.client_on(core));
        writer.lines(
            ["SET a 0", "WAIT 1 1", "MULTI", "INCR a", "DEBUG LOG begun", "DEBUG SLEEP 1"].map(String::from),
        );
        replace_during(&master, &replica, writer, "EXEC");
    }
}

#[test]
fn nor_is_one_whose_core_stalls_before_it_has_sent_it_to_its_replica() {
    let (master, replica) = last_core_with_replica("yes");
    let mut writer = master.client_on(0);
    writer.lines(["SET a 0", "WAIT 1 1", "MULTI", "INCR a", "DEBUG LOG begun"].map(String::from));
    assert_eq!(master.core(2).line("DEBUG AOF-FLUSH-SLEEP 1000000"), Value::ok());
    replace_during(&master, &replica, writer, "EXEC");
}

/// A script on the first core writes a key of the last, after it has run for so many microseconds.
fn leave_tag(client_core: u16, after_us: u32) {
    let (master, replica) = last_core_with_replica("yes");
    let mut writer = master.client_on(client_core);
    let settings = "CONFIG SET ingress-parallel-scripts tagged busy-reply-threshold 100";
    writer.lines([settings, "SET a 0", "WAIT 1 1"].map(String::from));
    assert_eq!(master.core(2).line("DEBUG AOF-FLUSH-SLEEP 1000000"), Value::ok());
    let script = format!(
        "local start = os.clock() while os.clock() - start < {after_us} / 1e6 do end \
         redis.call('INCR', ARGV[1]:lower()) redis.log(redis.LOG_WARNING, 'begun') return 1"
    );
    replace_during(&master, &replica, writer, &format!("EVAL \"{script}\" 1 {{b}}x A"));
}

#[test]
fn nor_is_a_script_that_has_left_its_tag_for_such_a_core() {
    leave_tag(0, 0);
}

#[test]
fn nor_is_a_forwarded_script_that_has_left_its_tag() {
    leave_tag(1, 0);
}

#[test]
fn nor_is_a_suspended_script_that_has_left_its_tag() {
    leave_tag(0, 200_000);
}

fn replace_during(master: &Server, replica: &Process, mut writer: Client, request: &str) {
    writer.send(format!("{request}\r\n").as_bytes());
    wait_until("the request runs", || master.process.log().contains("begun"));
    freeze_and_replace(&master.process, replica);
    master.process.thaw();
    if let Some(reply) = writer.read() {
        wait_until("the successor serves", || !ask(replica.port, "GET a").starts_with("CLUSTERDOWN"));
        assert_eq!(ask(replica.port, "GET a"), "1", "{reply}");
    }
}

#[test]
fn a_slow_write_is_acknowledged_if_no_replica_has_taken_over() {
    let (master, _replica) = pair();
    let mut writer = Client::connect(master.port);
    writer.lines(
        ["CONFIG SET cluster-node-timeout 300", "MULTI", "INCR a", "DEBUG SLEEP 0.6"].map(String::from),
    );
    assert_eq!(writer.line("EXEC"), Value::Array(vec![Value::Integer(1), Value::ok()]));
    assert!(master.log().contains("waits to hear whether a replica has replaced it"));
}
