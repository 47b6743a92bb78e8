//! The addresses and ports that cores tell clients and other nodes.

use std::fs;

use kit::{Client, Process, ringmaster, ringmaster_with_file, wait_until};

use crate::nodes::{Implementation, ask, attach, same_data};

/// Waits until each of three cores lists all `addresses`.
fn lists(server: &Process, addresses: [&str; 3]) {
    for core in 0..3 {
        let mut client = Client::connect(server.port + core);
        wait_until(&format!("core {core} lists {addresses:?}"), || {
            let nodes = client.line("CLUSTER NODES").text();
            addresses.iter().all(|address| nodes.contains(address))
        });
    }
}

#[test]
fn forwarded_ports_count_up_or_are_listed() {
    let lines = "bootstrap yes\ncluster-announce-port 4600\ncluster-announce-bus-port 4790 4710 4750\n";
    let mut server = ringmaster_with_file(3, lines);
    lists(&server, [":4600@4790", ":4601@4710", ":4602@4750"]);
    let mut last = Client::connect(server.port + 2);
    assert!(last.line("CONFIG GET cluster-announce-port").to_string().contains("4602"));
    assert_eq!(last.line("CONFIG SET cluster-announce-port 4612").text(), "OK");
    lists(&server, [":4610@4790", ":4611@4710", ":4612@4750"]);
    let mut first = Client::connect(server.port);
    let mut set = |ports: &str| first.call(&["CONFIG", "SET", "cluster-announce-client-port", ports]).text();
    for (bad, why) in
        [("1 2", "3 cores need 3 ports"), ("65534", "up to 65533"), ("1 x 3", "integer"), ("", "integer")]
    {
        assert!(set(bad).contains(why), "{bad}");
    }
    assert_eq!(set("4830 4820 4810"), "OK");
    assert_eq!(ask(&server, "CONFIG REWRITE"), "OK");
    assert!(server.end());
    let refused = server.restart(&["--cores", "4"]).unwrap_err();
    assert!(refused.contains("cluster-announce-bus-port: 4 cores need 4 ports"), "{refused}");
    server.restart(&[]).unwrap();
    lists(&server, [":4830@4790", ":4820@4710", ":4810@4750"]);
    assert_eq!(ask(&server, "GET a"), "MOVED 15495 127.0.0.1:4810");
}

#[test]
fn a_host_name_as_address_and_a_port_for_clients_work_with_valkey() {
    use Implementation::{Ours, Valkey};
    for (master, replica) in [(Ours, Valkey), (Valkey, Ours)] {
        let (master, replica) = (master.master(), replica.empty());
        let set = "CONFIG SET cluster-announce-ip localhost cluster-announce-client-port 4600 repl-diskless-sync-delay 0";
        assert_eq!(ask(&master, set), "OK");
        attach(&replica, &master);
        wait_until("clients are sent there", || ask(&replica, "GET a") == "MOVED 15495 localhost:4600");
        wait_until("the name is followed", || replica.info("master_host") == "localhost");
        assert_eq!(ask(&master, "SET a 1"), "OK");
        same_data(&master, &replica);
        wait_until("the bus is linked", || !ask(&replica, "CLUSTER NODES").contains("disconnected"));
    }
}

#[test]
fn an_address_that_is_gone_is_told_to_nobody() {
    let mut server = ringmaster(3, &["--bootstrap", "yes"]);
    assert!(server.end());
    let ports = [0, 1, 2].map(|core| server.port + core);
    for file in ports.map(|port| server.folder.join(format!("{port}/nodes.conf"))) {
        fs::write(&file, fs::read_to_string(&file).unwrap().replace("127.0.0.1", "127.0.0.9")).unwrap();
    }
    server.restart(&["--bind", "127.0.0.1"]).unwrap();
    assert_eq!(ask(&server, "GET a"), format!("MOVED 15495 :{}", ports[2]));
    let peer = ringmaster(1, &[]);
    ask(&peer, &format!("CLUSTER MEET 127.0.0.1 {}", ports[1]));
    lists(&server, ports.map(|port| format!(" 127.0.0.1:{port}@")).each_ref().map(String::as_str));
}
