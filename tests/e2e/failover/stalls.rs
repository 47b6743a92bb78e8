//! A master that continues after a stall acknowledges no write that its successor lacks.

use kit::{Client, Value, ringmaster, wait_until};

use super::{ask, is_master};
use crate::nodes::Implementation::Ours;
use crate::nodes::cluster;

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
fn a_core_that_wakes_up_first_gives_its_replaced_sibling_no_write() {
    let ingress = kit::free_ports(1);
    let options = format!("--bootstrap yes --ingress-port {ingress} --cluster-node-timeout 2000");
    let master = ringmaster(3, &[&Vec::from_iter(options.split(' '))[..], &super::QUICK_SYNC].concat());
    let replica = ringmaster(1, &["--cluster-node-timeout", "4000"]);
    // The last core tends to wake up last.
    let last = master.port + 2;
    ask(replica.port, &format!("CLUSTER MEET 127.0.0.1 {last}"));
    let order = format!("CLUSTER REPLICATE {}", ask(last, "CLUSTER MYID"));
    wait_until("the replica knows its master", || ask(replica.port, &order) == "OK");
    wait_until("the master knows its replica", || ask(last, "CLUSTER NODES").contains("slave"));
    wait_until("the replica is up", || ask(replica.port, "CLUSTER INFO").contains("cluster_state:ok"));
    let mut writers = [(); 12].map(|()| Client::connect(ingress));
    // Both keys are on that core, in different slots.
    let lines = ["MSET a 1 d 1", "SUNIONSTORE a x"];
    writers.iter_mut().for_each(|writer| assert_eq!(writer.line(lines[0]).text(), "OK"));
    master.freeze();
    wait_until("the node timeout has passed", || {
        ask(replica.port, "CLUSTER NODES").matches("fail").count() == 3
    });
    assert_eq!(ask(replica.port, "CLUSTER FAILOVER TAKEOVER"), "OK");
    for (writer, line) in writers.iter_mut().zip(lines.iter().cycle()) {
        writer.send(format!("{line}\r\n").as_bytes());
    }
    master.thaw();
    for reply in writers.iter_mut().filter_map(Client::read) {
        assert!(matches!(reply, Value::Error(_)), "{reply}");
    }
}
