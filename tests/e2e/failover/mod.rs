//! Clusters of several processes: how they form, fail over on order, restart, and survive partitions.

mod group;
mod notifications;
mod orders;
mod overruled;
mod placement;
mod restart;
mod stalls;
mod synchronous;

use std::path::Path;
use std::process::Command;

use kit::{Client, Process, ringmaster, wait_until};

use crate::nodes::{address, attach};

const QUICK_SYNC: [&str; 2] = ["--repl-diskless-sync-delay", "0"];

fn ask(port: u16, line: &str) -> String {
    Client::connect(port).line(line).text()
}

fn is_master(port: u16) -> bool {
    ask(port, "INFO replication").contains("role:master")
}

/// A master with all slots, and its replica.
fn pair() -> (Process, Process) {
    let master =
        ringmaster(1, &[&["--bootstrap", "yes", "--enable-debug-command", "yes"][..], &QUICK_SYNC].concat());
    let replica = ringmaster(1, &[]);
    attach(&replica, &master);
    wait_until("the master knows its replica", || ask(master.port, "CLUSTER NODES").contains("slave"));
    wait_until("the replica is up", || ask(replica.port, "CLUSTER INFO").contains("cluster_state:ok"));
    (master, replica)
}

/// Three processes that have formed a cluster by themselves, with one replica for each master.
struct Trio {
    processes: [Process; 3],
    cores: u16,
}

impl Trio {
    fn start(cores: u16, more: &[&str]) -> Trio {
        // Roles must not move back while a slow test still looks at them.
        let args = [&["--cluster-replicas", "1", "--cluster-role-balance", "advise"][..], &QUICK_SYNC, more]
            .concat();
        let processes = [(); 3].map(|()| ringmaster(cores, &args));
        let seeds = processes.each_ref().map(address).join(" ");
        for process in &processes {
            assert_eq!(
                Client::connect(process.port).call(&["CONFIG", "SET", "cluster-seeds", &seeds]).text(),
                "OK"
            );
        }
        let trio = Trio { processes, cores };
        trio.wait_until_whole();
        trio
    }

    fn ports(&self, process: usize) -> std::ops::Range<u16> {
        self.processes[process].port..self.processes[process].port + self.cores
    }

    fn masters(&self, process: usize) -> usize {
        self.ports(process).filter(|port| is_master(*port)).count()
    }

    fn wait_until_whole(&self) {
        for port in (0..3).flat_map(|process| self.ports(process)) {
            wait_until("the node is up and linked with its partner", || {
                let (info, nodes) = (ask(port, "INFO replication"), ask(port, "CLUSTER NODES"));
                (info.contains("master_link_status:up") || info.contains("state=online"))
                    && nodes.matches("slave ").count() == usize::from(self.cores) * 3 / 2
                    && ask(port, "CLUSTER INFO").contains("cluster_state:ok")
            });
        }
    }
}

/// The short form of `tests/bench/partition.py`, which fails if a confirmed write is lost, a shard has two masters for
/// longer than the node timeout, or a shard that lost nothing refuses a write.
#[test]
fn partitions_between_network_namespaces() {
    let output = Command::new("python3")
        .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("bench/partition.py"))
        .args(["--servers", "ours", "--rounds", "1", "--cuts", "whole", "bus", "--timeout", "3000"])
        .env("RELEASE", kit::binary("ringmaster").parent().expect("a folder"))
        .output()
        .expect("python3 runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
}
