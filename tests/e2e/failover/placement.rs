//! `cluster-seeds`, `cluster-replicas` and `cluster-role-balance`.

use kit::{Client, ringmaster, wait_until};

use super::{Trio, ask, is_master};

#[test]
fn processes_place_themselves_survive_the_loss_of_one_and_take_their_roles_back() {
    let mut trio = Trio::start(4, &[]);
    assert_eq!([0, 1, 2].map(|i| trio.masters(i)), [2, 2, 2]);
    trio.processes[0].kill();
    wait_until("the others have all masters", || trio.masters(1) + trio.masters(2) == 6);
    trio.processes[0].restart(&[]).expect("it starts");
    trio.wait_until_whole();
    wait_until("the advice", || trio.processes[0].log().contains("Send CLUSTER FAILOVER to this replica"));
    assert_eq!(trio.masters(0), 0);
    assert_eq!(ask(trio.processes[0].port, "CONFIG SET cluster-role-balance auto"), "OK");
    wait_until("the votes are spread again", || [0, 1, 2].map(|i| trio.masters(i)) == [2, 2, 2]);
}

#[test]
fn a_lost_process_makes_few_log_lines_and_gets_its_masters_back_with_all_writes() {
    let options =
        ["--cluster-role-balance", "restore", "--cluster-role-balance-delay", "0", "--appendonly", "yes"];
    let mut trio = Trio::start(6, &options);
    let serves = |port: &u16| is_master(*port) && !ask(*port, "EXISTS n").contains("MOVED");
    let owner = |trio: &Trio, process: usize| trio.ports(process).find(serves);
    let victim = (0..3).find(|process| owner(&trio, *process).is_some()).expect("all slots are served");
    let (home, others) = (owner(&trio, victim).unwrap(), [(victim + 1) % 3, (victim + 2) % 3]);
    trio.processes[victim].kill();
    wait_until("the others have all masters", || trio.masters(others[0]) + trio.masters(others[1]) == 9);
    wait_until("lines are left out", || {
        let log = trio.processes[others[0]].log();
        log.lines().any(|line| line.contains("Left out") && line.contains("Failover auth granted"))
    });
    let mut writer = Client::connect(others.iter().find_map(|process| owner(&trio, *process)).unwrap());
    assert_eq!(writer.line("INCR n").to_string(), ":1");
    let mut acknowledged = 1;
    trio.processes[victim].restart(&[]).expect("it starts");
    wait_until("the writer is redirected", || {
        let reply = writer.line("INCR n").to_string();
        acknowledged += usize::from(reply.starts_with(':'));
        reply.contains("MOVED")
    });
    wait_until("the votes are spread again", || [0, 1, 2].map(|i| trio.masters(i)) == [3; 3]);
    assert_eq!(Client::connect_when_ok(home).line("GET n").text(), acknowledged.to_string());
}

#[test]
fn a_process_joins_by_a_host_name_and_takes_nothing_from_an_existing_cluster() {
    let first = ringmaster(1, &["--bootstrap", "yes", "--bind", "127.0.0.1"]);
    let seed = format!("localhost:{}", first.port);
    let second =
        ringmaster(2, &["--cluster-seeds", &seed, "--cluster-replicas", "0", "--cluster-processes", "2"]);
    for port in [second.port, second.port + 1, first.port] {
        wait_until("all know each other", || {
            ask(port, "CLUSTER NODES").matches("master").count() == 3
                && ask(port, "CLUSTER INFO").contains("cluster_state:ok")
        });
        assert!(ask(port, "CLUSTER INFO").contains("cluster_size:1\r"));
    }
    assert!(ask(first.port, "CONFIG SET cluster-seeds a,b").contains("each seed must be host"));
}
