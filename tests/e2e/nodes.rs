//! Helpers for nodes of Ringmaster, Redis and Valkey, and clusters of them.

use std::io::Write;
use std::process::{Command, Stdio};

use kit::{Client, Process, Value, empty_peer, peer, ringmaster, run, wait_until};

/// The implementation of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Implementation {
    Ours,
    Redis,
    Redis8,
    Valkey,
}

const DEBUG: [&str; 2] = ["--enable-debug-command", "yes"];

impl Implementation {
    fn variable(self) -> &'static str {
        match self {
            Implementation::Redis => "REDIS_SERVER",
            Implementation::Redis8 => "REDIS8_SERVER",
            _ => "VALKEY_SERVER",
        }
    }

    /// Starts a node that owns all slots.
    pub fn master(self) -> Process {
        match self {
            Implementation::Ours => ringmaster(1, &[&["--bootstrap", "yes"], &DEBUG[..]].concat()),
            _ => peer(self.variable()),
        }
    }

    /// Starts a node without slots.
    pub fn empty(self) -> Process {
        match self {
            Implementation::Ours => ringmaster(1, &DEBUG),
            _ => empty_peer(self.variable()),
        }
    }
}

/// Runs a command on a node and returns the reply as text.
pub fn ask(node: &Process, line: &str) -> String {
    Client::connect(node.port).line(line).text()
}

pub fn is_master(node: &Process) -> bool {
    node.info("role") == "master"
}

/// The address of a node's first core.
pub fn address(node: &Process) -> String {
    format!("127.0.0.1:{}", node.port)
}

/// Makes `replica` a replica of `master` and waits until it is connected.
pub fn attach(replica: &Process, master: &Process) {
    ask(replica, &format!("CLUSTER MEET 127.0.0.1 {}", master.port));
    let id = ask(master, "CLUSTER MYID");
    let mut client = Client::connect(replica.port);
    let command = format!("CLUSTER REPLICATE {id}");
    wait_until("the replica knows its master", || client.line(&command).text() == "OK");
    wait_until("the link is up", || replica.info("master_link_status") == "up");
}

/// Waits until `replica` has received everything from `master`, which must not get further writes. Then compares all
/// keys.
pub fn same_data(master: &Process, replica: &Process) {
    wait_until("the replica has caught up", || {
        let offset = master.info("master_repl_offset");
        replica.info("master_link_status") == "up" && replica.info("slave_repl_offset") == offset
    });
    // The deletion of expired keys may still be on its way.
    wait_until("master and replica hold the same", || {
        let digests = [master, replica].map(|node| (ask(node, "DBSIZE"), ask(node, "DEBUG DIGEST")));
        digests[0] == digests[1]
    });
}

/// Runs `redis-cli --cluster words... --cluster-yes`. Returns its output, as an error if it failed.
pub fn manage(words: &[&str]) -> Result<String, String> {
    let output = run("redis-cli", &[&["--cluster"], words, &["--cluster-yes"]].concat());
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    if output.status.success() { Ok(text) } else { Err(text) }
}

/// Runs `redis-cli --cluster words` and answers its questions, one line each.
pub fn answer(words: &[&str], answers: &str) -> String {
    let mut cli = Command::new("redis-cli")
        .arg("--cluster")
        .args(words)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("redis-cli runs");
    cli.stdin.take().expect("piped").write_all(answers.as_bytes()).expect("it reads");
    let output = cli.wait_with_output().expect("it ends");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{text}");
    text
}

/// Creates a cluster of three masters, which share all slots, and replicas, each given with the index of its master.
/// Timeouts are short.
pub fn cluster(
    masters: [Implementation; 3],
    replicas: &[(Implementation, usize)],
) -> (Vec<Process>, Vec<Process>) {
    let masters: Vec<Process> = masters.iter().map(|make| make.empty()).collect();
    let made: Vec<Process> = replicas.iter().map(|(make, _)| make.empty()).collect();
    for node in masters.iter().chain(&made) {
        ask(node, "CONFIG SET cluster-node-timeout 2000");
        ask(node, "CONFIG SET repl-diskless-sync-delay 0");
    }
    let addresses: Vec<String> = masters.iter().map(address).collect();
    let words: Vec<&str> = ["create"].into_iter().chain(addresses.iter().map(String::as_str)).collect();
    manage(&words).expect("the cluster is made");
    for (replica, (_, master)) in made.iter().zip(replicas) {
        attach(replica, &masters[*master]);
    }
    all_agree(&masters.iter().chain(&made).collect::<Vec<_>>());
    (masters, made)
}

/// Waits until exactly these nodes form a cluster that is up, and all of them report the same topology in CLUSTER NODES
/// and CLUSTER SLOTS.
pub fn all_agree(nodes: &[&Process]) {
    wait_until("all agree", || {
        let said = |node: &&Process| (topology(node), slots(node));
        let first = said(&nodes[0]);
        first.0.len() == nodes.len()
            && nodes
                .iter()
                .all(|node| ask(node, "CLUSTER INFO").contains("cluster_state:ok") && said(node) == first)
    });
}

/// CLUSTER NODES without the parts that differ between nodes: times, epochs of replicas, and the `myself` flag.
pub fn topology(node: &Process) -> Vec<String> {
    let text = ask(node, "CLUSTER NODES");
    let mut lines: Vec<String> = text
        .lines()
        .map(|line| {
            let words: Vec<&str> = line.split(' ').collect();
            let address = words[1].split(',').next().unwrap_or_default();
            let flags = words[2].trim_start_matches("myself,");
            let epoch = if flags == "master" { words[6] } else { "" };
            format!("{} {address} {flags} {} {epoch} {}", words[0], words[3], words[8..].join(" "))
        })
        .collect();
    lines.sort();
    lines
}

/// CLUSTER SLOTS in sorted form: for each range its bounds, its master, and its sorted replicas.
fn slots(node: &Process) -> Vec<String> {
    let Value::Array(ranges) = Client::connect(node.port).line("CLUSTER SLOTS") else {
        panic!("SLOTS is an array")
    };
    let mut lines: Vec<String> = ranges.iter().map(slot_range).collect();
    lines.sort();
    lines
}

fn slot_range(range: &Value) -> String {
    let Value::Array(parts) = range else { panic!("a range is an array") };
    let name = |node: &Value| match node {
        Value::Array(words) => words[2].text(),
        other => panic!("a node is an array, not {other}"),
    };
    let mut names: Vec<String> = parts[2..].iter().map(name).collect();
    names[1..].sort();
    format!("{} {} {}", parts[0], parts[1], names.join(" "))
}
