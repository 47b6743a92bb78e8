//! A master and its replicas under three real Sentinels.

use kit::{Client, Process, Value, free_ports, peer_with_file, ringmaster_with_file, wait_until};

/// The backlog holds all that is written during a failover.
const SETTINGS: &str = "bind 127.0.0.1
save \"\"
enable-debug-command yes
repl-diskless-sync-delay 0
repl-backlog-size 64mb
";

/// A `down-after-milliseconds` that no stall of a busy machine reaches.
const PATIENT_MS: u32 = 60_000;
/// The one that is set when the master has been killed.
const IMPATIENT_MS: u32 = 2_000;

/// Sentinel's own periods would make each step take ten seconds, and a stall would stop it for thirty.
const PERIODS: &str = "SENTINEL DEBUG info-period 1000 publish-period 300 ask-period 200 tilt-trigger 60000";

/// A server with a configuration file, which Sentinel has it rewrite.
pub struct Node {
    process: Process,
    /// The port on which it is a standalone server.
    pub port: u16,
    pub is_running: bool,
}

fn settings(master: Option<&Node>) -> String {
    master.map_or(SETTINGS.to_owned(), |master| format!("{SETTINGS}replicaof 127.0.0.1 {}\n", master.port))
}

impl Node {
    pub fn ours(cores: u16, master: Option<&Node>) -> Node {
        let port = free_ports(1);
        let bootstrap = if master.is_none() { "bootstrap yes\n" } else { "" };
        let lines = format!("ingress-port {port}\ningress-standalone yes\n{bootstrap}{}", settings(master));
        let node = Node { process: ringmaster_with_file(cores, &lines), port, is_running: true };
        if master.is_none() {
            (0..cores).for_each(|core| drop(Client::connect_when_ok(node.process.port + core)));
        }
        node
    }

    pub fn peer(variable: &str, master: Option<&Node>) -> Node {
        let lines = format!("port {{port}}\n{}", settings(master));
        let process = peer_with_file(variable, &["{dir}/redis.conf"], &lines);
        Node { port: process.port, process, is_running: true }
    }

    pub fn client(&self) -> Client {
        Client::connect(self.port)
    }

    /// The reply to a command. It is empty if Sentinel closes the connection, as it does when it changes a role.
    pub fn ask(&self, line: &str) -> String {
        let mut client = self.client();
        let reply = client.try_send(format!("{line}\r\n").as_bytes()).and_then(|()| client.read());
        reply.map(|reply| reply.text()).unwrap_or_default()
    }

    fn follows(&self, master: &Node) -> bool {
        let info = self.ask("INFO replication");
        info.contains(&format!("master_port:{}\r", master.port)) && info.contains("master_link_status:up")
    }

    pub fn kill(&mut self) {
        self.process.kill();
        self.is_running = false;
    }

    pub fn restart(&mut self) {
        self.process.restart(&[]).unwrap_or_else(|log| panic!("{log}"));
        self.is_running = true;
    }
}

/// The nodes and their Sentinels, which know them as `main`.
pub struct Group {
    pub nodes: Vec<Node>,
    /// The index of the master.
    pub master: usize,
    sentinels: [Process; 3],
}

fn ask(sentinel: &Process, line: &str) -> Value {
    Client::connect(sentinel.port).line(line)
}

/// A field of Sentinel's description of a server.
fn field(description: &Value, name: &str) -> String {
    let Value::Array(fields) = description else { panic!("{description}") };
    fields.chunks(2).find(|pair| pair[0].text() == name).map(|pair| pair[1].text()).unwrap_or_default()
}

impl Group {
    /// Starts the Sentinels of the server that `variable` names. The first node is the master of the others.
    pub fn watch(variable: &str, nodes: Vec<Node>) -> Group {
        wait_until("the replicas follow", || nodes[1..].iter().all(|node| node.follows(&nodes[0])));
        let lines = format!(
            "bind 127.0.0.1\nport {{port}}\nsentinel monitor main 127.0.0.1 {} 2\n\
             sentinel down-after-milliseconds main {PATIENT_MS}\nsentinel failover-timeout main 8000\n",
            nodes[0].port
        );
        let sentinels =
            [(); 3].map(|()| peer_with_file(variable, &["{dir}/redis.conf", "--sentinel"], &lines));
        sentinels.iter().for_each(|sentinel| assert_eq!(ask(sentinel, PERIODS), Value::ok()));
        let group = Group { nodes, master: 0, sentinels };
        group.wait_until_settled();
        group
    }

    pub fn master(&self) -> &Node {
        &self.nodes[self.master]
    }

    pub fn sentinel_ports(&self) -> [u16; 3] {
        self.sentinels.each_ref().map(|sentinel| sentinel.port)
    }

    fn running_replicas(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.is_running && node.port != self.master().port)
    }

    /// Whether this Sentinel knows the others, and sees the master and the running replicas in good order.
    fn is_content(&self, sentinel: &Process) -> bool {
        let (master, port) = (ask(sentinel, "SENTINEL MASTER main"), self.master().port.to_string());
        let Value::Array(replicas) = ask(sentinel, "SENTINEL REPLICAS main") else { panic!("a list") };
        let sees = |node: &Node| {
            replicas.iter().any(|replica| {
                ["port", "flags", "master-port", "master-link-status"].map(|name| field(replica, name))
                    == [&node.port.to_string(), "slave", &port, "ok"]
            })
        };
        ["port", "flags", "num-other-sentinels"].map(|name| field(&master, name)) == [&port, "master", "2"]
            && self.running_replicas().all(sees)
    }

    pub fn wait_until_settled(&self) {
        wait_until("the master leads", || self.master().ask("INFO replication").contains("role:master"));
        wait_until("the replicas follow", || self.running_replicas().all(|node| node.follows(self.master())));
        for sentinel in &self.sentinels {
            wait_until("Sentinel sees all in order", || self.is_content(sentinel));
        }
    }

    /// Only two Sentinels become candidates, so that the vote of the third decides and no election is repeated.
    fn set_down_after(&self, ms: u32) {
        for sentinel in &self.sentinels[..2] {
            assert_eq!(
                ask(sentinel, &format!("SENTINEL SET main down-after-milliseconds {ms}")),
                Value::ok()
            );
        }
    }

    /// Kills the master with SIGKILL, and waits until the Sentinels have replaced it.
    pub fn kill_master(&mut self) {
        self.nodes[self.master].kill();
        self.set_down_after(IMPATIENT_MS);
        let (old, mut port) = (self.master().port.to_string(), String::new());
        wait_until("the Sentinels choose a master", || {
            port = field(&ask(&self.sentinels[2], "SENTINEL MASTER main"), "port");
            port != old
        });
        self.set_down_after(PATIENT_MS);
        self.master = self.nodes.iter().position(|node| node.port.to_string() == port).expect("a node");
        self.wait_until_settled();
    }

    /// Starts a killed node, and waits until it is a replica.
    pub fn restart(&mut self, node: usize) {
        self.nodes[node].restart();
        self.wait_until_settled();
    }

    /// Runs SENTINEL FAILOVER, after giving `successor` the best `replica-priority`.
    pub fn fail_over_to(&mut self, successor: usize) {
        let (node, sentinel) = (&self.nodes[successor], &self.sentinels[0]);
        assert_eq!(node.ask("CONFIG SET replica-priority 1"), "OK");
        wait_until("Sentinel knows the priority", || {
            let Value::Array(replicas) = ask(sentinel, "SENTINEL REPLICAS main") else { panic!("a list") };
            replicas.iter().any(|replica| field(replica, "slave-priority") == "1")
        });
        // Sentinel refuses or gives up if a stall has made its knowledge of the replica too old.
        let old = self.master().port.to_string();
        wait_until("Sentinel fails over", || {
            let master = ask(sentinel, "SENTINEL MASTER main");
            if field(&master, "port") == old && field(&master, "flags") == "master" {
                ask(sentinel, "SENTINEL FAILOVER main");
            }
            field(&master, "port") != old
        });
        self.master = successor;
        self.wait_until_settled();
        assert_eq!(self.master().ask("CONFIG SET replica-priority 100"), "OK");
    }
}
