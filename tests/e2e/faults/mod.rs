//! Slot migrations that are interrupted at every step by the crash of a participant, and their consistency afterwards.

mod atomic;
mod failover;
mod gate;
mod large_keys;
mod standard;

use kit::{Client, Process, Value, ringmaster, wait_until};

use crate::nodes::{address, all_agree, ask, manage};
use gate::Proxy;

/// The process that is killed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Victim {
    Source,
    Target,
    /// The tool that requested the migration. The nodes stay alive.
    Tool,
}

const SOURCE: usize = 0;
const TARGET: usize = 1;
/// A node that does not take part in the migration.
const OTHER: usize = 2;

/// Options of the nodes: acknowledged writes survive a crash, `--cluster fix` can compare values, and values are
/// transferred uncompressed so that the proxy can find words in them.
const OPTIONS: &str = "--appendonly yes --appendfsync always --rdbcompression no --enable-debug-command yes \
                       --repl-diskless-sync-delay 0 --cluster-allow-replica-migration no --cluster-manual-failover-timeout 2000";

fn node(more: &[&str]) -> Process {
    ringmaster(1, &OPTIONS.split_whitespace().chain(more.iter().copied()).collect::<Vec<_>>())
}

/// Three masters. The other nodes know the target by the address of its proxy.
struct Stage {
    nodes: Vec<Process>,
    gate: Proxy,
}

impl Stage {
    fn new() -> Stage {
        let mut gate = Proxy::new();
        let port = gate.port.to_string();
        let nodes = vec![node(&[]), node(&["--cluster-announce-port", &port]), node(&[])];
        gate.open(nodes[TARGET].port);
        let addresses: Vec<String> = nodes.iter().map(address).collect();
        let words: Vec<&str> = ["create"].into_iter().chain(addresses.iter().map(String::as_str)).collect();
        manage(&words).expect("the cluster is made");
        let stage = Stage { nodes, gate };
        all_agree(&stage.nodes.iter().collect::<Vec<_>>());
        stage
    }

    fn client(&self, node: usize) -> Client {
        Client::connect(self.nodes[node].port)
    }

    fn id(&self, node: usize) -> String {
        ask(&self.nodes[node], "CLUSTER MYID")
    }

    /// Kills a node, delivers the data it had already sent, and restarts it.
    fn crash(&mut self, victim: Victim) {
        let node = match victim {
            Victim::Source => SOURCE,
            Victim::Target => TARGET,
            Victim::Tool => return self.gate.release(),
        };
        self.nodes[node].kill();
        self.gate.release();
        self.nodes[node].restart(&[]).expect("it starts again");
    }

    /// Waits until the cluster is consistent again, with the help of `--cluster fix` if necessary.
    fn repair(&self) {
        let nodes: Vec<&Process> = self.nodes.iter().collect();
        wait_until("the cluster is up", || {
            nodes.iter().all(|node| ask(node, "CLUSTER INFO").contains("cluster_state:ok"))
        });
        let address = address(&self.nodes[OTHER]);
        wait_until("it is repaired", || {
            manage(&["fix", &address]).is_ok() && manage(&["check", &address]).is_ok()
        });
        all_agree(&nodes);
    }
}

/// The keys of one slot, with the values that were acknowledged.
struct Keys {
    tag: String,
    slot: String,
    /// Key and value; `None` if it was deleted.
    acknowledged: Vec<(String, Option<String>)>,
}

impl Keys {
    /// Chooses an empty slot that `node` serves.
    fn of(node: &Process) -> Keys {
        let mut client = Client::connect(node.port);
        let is_empty = |client: &mut Client, slot: &str| {
            client.line(&format!("CLUSTER COUNTKEYSINSLOT {slot}")) == Value::Integer(0)
        };
        for i in 0.. {
            let tag = format!("tag:{i}");
            let Value::Integer(slot) = client.call(&["CLUSTER", "KEYSLOT", &tag]) else { panic!("no slot") };
            let slot = slot.to_string();
            if client.call(&["GET", &tag]) == Value::Null && is_empty(&mut client, &slot) {
                return Keys { tag, slot, acknowledged: Vec::new() };
            }
        }
        unreachable!("it serves some slot")
    }

    fn name(&self, key: &str) -> String {
        format!("{{{}}}{key}", self.tag)
    }

    /// Sets several small keys and a large one.
    fn fill(&mut self, port: u16) {
        self.set(port, &["a", "b", "c", "d", "e", "f"], "written before");
        self.set(port, &["large"], &format!("{}MIDDLE{}", "x".repeat(500_000), "y".repeat(500_000)));
    }

    /// Sets keys on the node that currently serves them.
    fn set(&mut self, port: u16, keys: &[&str], value: &str) {
        for key in keys {
            let name = self.name(key);
            assert_eq!(call(port, &["SET", &name, value]), Value::ok(), "{name}");
            self.note(name, Some(value.to_owned()));
        }
    }

    fn delete(&mut self, port: u16, key: &str) {
        let name = self.name(key);
        assert_eq!(call(port, &["DEL", &name]), Value::Integer(1), "{name}");
        self.note(name, None);
    }

    fn note(&mut self, name: String, value: Option<String>) {
        self.acknowledged.retain(|(other, _)| *other != name);
        self.acknowledged.push((name, value));
    }

    /// Checks that all acknowledged values exist, and only on the owner of the slot.
    fn check(&self, row: &str, nodes: &[&Process]) {
        for (name, value) in &self.acknowledged {
            let is = call(nodes[0].port, &["GET", name]);
            let should = value.as_ref().map_or(Value::Null, |value| Value::Bulk(value.clone().into_bytes()));
            assert!(is == should, "{row}: {name} is {:.60}, not {:.60}", is.to_string(), should.to_string());
        }
        let count = format!("CLUSTER COUNTKEYSINSLOT {}", self.slot);
        let holders = || {
            let counts = nodes.iter().map(|node| Client::connect(node.port).line(&count));
            counts.filter(|count| *count != Value::Integer(0)).count()
        };
        wait_until(&format!("{row}: one has the keys"), || holders() == 1);
    }
}

/// Runs a command and follows redirections like a cluster client.
fn call(port: u16, words: &[&str]) -> Value {
    let (mut at, mut asking, mut reply) = (port, false, Value::Null);
    wait_until(&format!("a node serves {:.60}", words.join(" ")), || {
        let mut client = Client::connect(at);
        if asking {
            client.line("ASKING");
        }
        reply = client.call(words);
        let Value::Error(text) = &reply else { return true };
        asking = text.starts_with("ASK ");
        if asking || text.starts_with("MOVED ") {
            at = text.rsplit_once(':').and_then(|(_, port)| port.parse().ok()).expect("an address");
        } else {
            assert!(text.starts_with("TRYAGAIN") || text.starts_with("CLUSTERDOWN"), "{text}");
        }
        false
    });
    reply
}
