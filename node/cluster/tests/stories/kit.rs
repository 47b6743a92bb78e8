//! A test network of a few nodes without faults and with one clock.
//!
//! Effects are applied at once, except on connections that a test has broken. The seeded network with faults is in
//! `tests/sim`.

use std::collections::{BTreeMap, BTreeSet};

use base::{NodeId, Slot};
use cluster::{
    Client, Cluster, CommandError, Config, ConnectFailure, Contribution, Effect, FsyncBarrier, Keys, LinkId,
    Random, Replication, Reply, Save, Stored,
};

/// An empty keyspace.
pub struct NoKeys;

impl Keys for NoKeys {
    fn total(&self) -> u64 {
        0
    }

    fn in_slot(&self, _: Slot) -> u64 {
        0
    }
}

/// The nodes and the effects they produced.
pub struct Net {
    pub nodes: Vec<Cluster>,
    pub now: u64,
    /// Log lines and effects that do not concern the network, by node.
    pub seen: Vec<(usize, Effect)>,
    /// Nodes whose process is dead: their port refuses connections.
    pub dead: BTreeSet<usize>,
    /// How many more connections the ports of dead nodes accept before they refuse, because a process takes a while to
    /// exit.
    pub lingering: usize,
    /// A node that is killed between its promotion and the announcement.
    pub doomed: Option<usize>,
    /// Nodes that cannot send or receive.
    pub silent: BTreeSet<usize>,
    /// Nodes that receive, but whose packets are lost.
    pub mute: BTreeSet<usize>,
    /// Pairs of nodes that cannot reach each other.
    pub apart: BTreeSet<[usize; 2]>,
    /// Replication offsets by node.
    pub offsets: BTreeMap<usize, i64>,
    /// The generations of their replication IDs.
    pub generations: BTreeMap<usize, u64>,
    /// Replicas that wait for a full synchronization.
    pub left_behind: BTreeSet<usize>,
    /// Replicas that are loading a snapshot.
    pub loading: BTreeSet<usize>,
    /// Replicas with `appendfsync always` that wait for their disks.
    pub unsynced: BTreeSet<usize>,
    /// Replicas that have never reached their master.
    pub unlinked: BTreeSet<usize>,
    /// The last bytes sent by each node.
    pub last_sent: BTreeMap<usize, Vec<u8>>,
    /// How many messages siblings have sent each other.
    pub sibling_messages: usize,
    pipes: BTreeMap<(usize, LinkId), (usize, LinkId)>,
}

/// The configuration of the test nodes.
pub fn config(i: usize) -> Config {
    Config {
        port: 7000 + i as u16,
        announce_human_nodename: format!("nodename-{i}"),
        node_timeout: 2000,
        replica_validity_factor: 0,
        ..Config::default()
    }
}

impl Net {
    /// Creates nodes that do not know each other.
    pub fn new(count: usize) -> Net {
        let now = 1_700_000_000_000;
        let brain = |i: usize| Cluster::new(config(i), Random::from_number(i as u64 + 1), now);
        Net::of((0..count).map(brain).collect(), now)
    }

    /// Creates a network of the given nodes.
    pub fn of(nodes: Vec<Cluster>, now: u64) -> Net {
        let mut net = Net {
            nodes,
            now,
            seen: Vec::new(),
            dead: BTreeSet::new(),
            lingering: 0,
            doomed: None,
            silent: BTreeSet::new(),
            mute: BTreeSet::new(),
            apart: BTreeSet::new(),
            offsets: BTreeMap::new(),
            generations: BTreeMap::new(),
            left_behind: BTreeSet::new(),
            loading: BTreeSet::new(),
            unsynced: BTreeSet::new(),
            unlinked: BTreeSet::new(),
            last_sent: BTreeMap::new(),
            sibling_messages: 0,
            pipes: BTreeMap::new(),
        };
        net.settle();
        net
    }

    /// Creates a cluster of `masters` masters with all slots, and `replicas` replicas; replica `i` follows master `i %
    /// masters`.
    pub fn cluster(masters: usize, replicas: usize) -> Net {
        let mut net = Net::new(masters + replicas);
        for (i, (first, last)) in cluster::share_slots(masters).into_iter().enumerate() {
            net.ok(i, &format!("set-config-epoch {}", i + 1));
            net.ok(i, &format!("addslotsrange {first} {last}"));
        }
        for i in 1..masters + replicas {
            net.ok(i, "meet 127.0.0.1 7000");
        }
        net.advance(5000);
        for i in masters..masters + replicas {
            let master = net.id(i % masters);
            net.ok(i, &format!("replicate {master}"));
        }
        net.advance(5000);
        for node in &net.nodes {
            assert!(node.is_ok(), "{:?}", node.state());
            assert_eq!(node.nodes().count(), masters + replicas);
        }
        net.seen.clear();
        net
    }

    /// Creates a group of three members, whose master is node 0.
    pub fn group() -> Net {
        let (now, config) =
            (Net::new(0).now, |i| Config { is_group: true, node_timeout: 15_000, ..config(i) });
        let member = |i: usize| Cluster::new(config(i), Random::from_number(i as u64 + 1), now);
        let mut net = Net::of((0..3).map(member).collect(), now);
        for (i, node) in net.nodes.iter_mut().enumerate() {
            node.set_contribution(if i == 0 { Contribution::Data } else { Contribution::Nothing });
        }
        (1..3).for_each(|i| net.ok(i, "meet 127.0.0.1 7000"));
        for _ in 0..100 {
            (0..3).for_each(|i| net.with(i, |node, now| node.form_group(3, None, now)));
            net.advance(100);
        }
        assert!(
            net.nodes
                .iter()
                .all(|node| node.is_ok() && node.myself().is_master() == (node.my_id() == net.id(0)))
        );
        net
    }

    pub fn id(&self, i: usize) -> NodeId {
        self.nodes[i].my_id()
    }

    /// Runs `CLUSTER words` on a node.
    pub fn command(&mut self, i: usize, words: &str) -> Result<Reply, CommandError> {
        let words: Vec<&str> = words.split(' ').collect();
        let client = Client { description: "test", is_master: false };
        let reply = self.nodes[i].command(&words, &NoKeys, client, self.now).expect("a known subcommand");
        self.settle();
        reply
    }

    /// Runs a command that must succeed.
    pub fn ok(&mut self, i: usize, words: &str) {
        assert_eq!(self.command(i, words), Ok(Reply::Ok), "{words}");
    }

    /// Runs a command that must fail, and returns the error text.
    pub fn error(&mut self, i: usize, words: &str) -> String {
        self.command(i, words).expect_err(words).to_string()
    }

    /// Calls a method of a node and applies its effects.
    pub fn with(&mut self, i: usize, call: impl FnOnce(&mut Cluster, u64)) {
        call(&mut self.nodes[i], self.now);
        self.settle();
    }

    fn replication(&self, i: usize) -> Replication {
        let (offset, left_behind) =
            (self.offsets.get(&i).copied().unwrap_or(1), self.left_behind.contains(&i));
        let position = cluster::Position {
            generation: self.generations.get(&i).copied().unwrap_or(0),
            offset: offset as u64,
        };
        if self.unlinked.contains(&i) {
            return Replication { offset, position, left_behind, ..Replication::default() };
        }
        let hides_offset = self.loading.contains(&i);
        Replication {
            offset: if hides_offset { 0 } else { offset },
            position,
            master_last_seen: self.now,
            link_up: !left_behind,
            left_behind,
            hides_offset,
            is_stuck: false,
            owes_fsync: self.unsynced.contains(&i),
        }
    }

    /// Advances the time in ticks.
    pub fn advance(&mut self, ms: u64) {
        let end = self.now + ms;
        while self.now < end {
            self.now += 50;
            for i in 0..self.nodes.len() {
                if !self.dead.contains(&i) {
                    let replication = self.replication(i);
                    self.nodes[i].set_replication(replication);
                    self.nodes[i].tick(self.now);
                }
            }
            self.settle();
        }
    }

    /// Delivers bytes of `from` to `to` now, even if a node is in `silent`.
    pub fn deliver(&mut self, from: usize, to: usize, bytes: &[u8]) {
        let ends = |((node, _), (other, link)): (&(usize, LinkId), &(usize, LinkId))| {
            (*node == from && *other == to).then_some(*link)
        };
        let link = self.pipes.iter().find_map(ends).expect("they are connected");
        self.with(to, |node, now| node.handle_data(link, bytes, now));
    }

    /// The same on a connection of its own, whose answers are lost.
    pub fn deliver_on_new_link(&mut self, to: usize, bytes: &[u8]) {
        let link = self.nodes[to].link_accepted("127.0.0.1", "127.0.0.1", self.now).unwrap();
        self.with(to, |node, now| node.handle_data(link, bytes, now));
    }

    /// Tells a node that its packets wait for a save, or that this has ended. They still leave, unless it is `mute`.
    pub fn await_save(&mut self, i: usize, is_awaited: bool) {
        let mut barrier = FsyncBarrier::<()>::default();
        barrier.save(Save::Durable);
        if !is_awaited {
            barrier.saved();
        }
        self.nodes[i].note_saves(&barrier, self.now);
    }

    /// Kills a process, as with `kill -9`.
    pub fn kill(&mut self, i: usize) {
        self.dead.insert(i);
        self.reset_links(i);
    }

    /// Ends all connections of a node. What it has yet to send on them is lost.
    pub fn reset_links(&mut self, i: usize) {
        let ends =
            Vec::from_iter(self.pipes.extract_if(.., |(node, _), (other, _)| *node == i || *other == i));
        for ((node, link), _) in ends.into_iter().filter(|((node, _), _)| !self.dead.contains(node)) {
            self.nodes[node].link_closed(link, self.now);
        }
        self.settle();
    }

    /// Kills nodes, and starts them with files that have no replication offset.
    pub fn restart_with(&mut self, files: &[(usize, Stored)]) {
        files.iter().for_each(|(i, _)| self.kill(*i));
        for &(i, stored) in files {
            self.unlinked.insert(i);
            self.offsets.insert(i, 0);
            self.restart(i);
            self.nodes[i].set_stored(stored);
            self.with(i, |node, now| node.snapshot_loaded(0, now));
        }
    }

    /// Starts a killed process again, with its `nodes.conf`.
    pub fn restart(&mut self, i: usize) {
        self.restart_from(i, &self.nodes[i].nodes_conf());
    }

    /// The same with another version of that file.
    pub fn restart_from(&mut self, i: usize, text: &str) {
        let config = self.nodes[i].config().clone();
        self.nodes[i] =
            Cluster::load(text, config, Random::from_number(self.now + i as u64), self.now).unwrap();
        self.dead.remove(&i);
    }

    /// Whether a node has logged a line with these words.
    pub fn logged(&self, i: usize, words: &str) -> bool {
        self.seen.iter().any(|(node, effect)| {
            *node == i && matches!(effect, Effect::Log { text, .. } if text.contains(words))
        })
    }

    /// Applies the effects of all nodes until there are none left.
    pub fn settle(&mut self) {
        loop {
            let mut idle = true;
            for i in 0..self.nodes.len() {
                while let Some(effect) = self.nodes[i].poll_effect() {
                    idle = false;
                    self.perform(i, effect);
                }
            }
            if idle {
                return;
            }
        }
    }

    fn perform(&mut self, i: usize, effect: Effect) {
        if self.dead.contains(&i) {
            return;
        }
        match effect {
            Effect::Connect { link, port, .. } => {
                let to = usize::from(port - 17000);
                let cut = [i, to].iter().any(|end| self.silent.contains(end) || self.mute.contains(end));
                if self.dead.contains(&to) && !cut && self.lingering > 0 {
                    self.lingering -= 1;
                    self.nodes[i].link_connected(link, "127.0.0.1", self.now);
                    self.nodes[i].link_closed(link, self.now);
                } else if to >= self.nodes.len() || (self.dead.contains(&to) && !cut) {
                    self.nodes[i].link_failed(link, ConnectFailure::Refused, self.now);
                } else if cut {
                    self.nodes[i].link_failed(link, ConnectFailure::Unreachable, self.now);
                } else {
                    let accepted = self.nodes[to].link_accepted("127.0.0.1", "127.0.0.1", self.now).unwrap();
                    self.pipes.insert((i, link), (to, accepted));
                    self.pipes.insert((to, accepted), (i, link));
                    self.nodes[i].link_connected(link, "127.0.0.1", self.now);
                }
            }
            Effect::Send { link, bytes } => {
                self.last_sent.insert(i, bytes.to_vec());
                if let Some(&(to, other)) = self.pipes.get(&(i, link))
                    && !self.silent.contains(&i)
                    && !self.silent.contains(&to)
                    && !self.mute.contains(&i)
                    && !self.apart.iter().any(|pair| pair.contains(&i) && pair.contains(&to))
                {
                    self.nodes[to].handle_data(other, &bytes, self.now);
                }
            }
            Effect::Close { link } => {
                if let Some((to, other)) = self.pipes.remove(&(i, link)) {
                    self.pipes.remove(&(to, other));
                    self.nodes[to].link_closed(other, self.now);
                }
            }
            Effect::Sibling { .. } if self.mute.contains(&i) => {}
            Effect::Sibling { to, message } => {
                self.sibling_messages += 1;
                let from = self.id(i);
                let to = self.nodes.iter().position(|node| node.my_id() == to).unwrap();
                self.nodes[to].handle_sibling(from, message, self.now);
            }
            Effect::BecomeMaster if self.doomed == Some(i) => self.kill(i),
            Effect::PauseClients { .. } => {
                self.seen.push((i, effect));
                let replication = self.replication(i);
                self.nodes[i].clients_paused(replication, self.now);
            }
            other => self.seen.push((i, other)),
        }
    }
}
