//! Creates a simulated cluster: options, nodes, and their initial state.

use std::fmt::Write as _;

use base::NodeId;
use cluster::{Cluster, Config, Random, share_slots};

use crate::network::{Conditions, NORMAL};
use crate::node::SimNode;
use crate::world::World;

/// The time over which the first ticks of a linked cluster are spread, ms.
const LINKING_MS: u64 = 500;

/// The options of a run.
#[derive(Debug, Clone)]
pub struct Options {
    /// Initial number of masters.
    pub masters: usize,
    /// Number of replicas per master.
    pub replicas: usize,
    /// Number of cores per process.
    pub cores: usize,
    /// Instead of `cores`: the masters are dealt out to this many processes, and their replicas to the following ones.
    pub machines: Option<usize>,
    /// Every n-th process elects and votes by the specification alone, as Redis does.
    pub standard_every: Option<usize>,
    /// Whether the other processes use trunks. If not, they stand for an older version.
    pub trunks: bool,
    /// `cluster-node-timeout`, ms.
    pub node_timeout: u64,
    /// `cluster-fast-failure-detection`.
    pub fast: bool,
    /// How long faults are injected, ms.
    pub fault_ms: u64,
    /// Maximum time for the cluster to converge afterwards, ms.
    pub heal_ms: u64,
    /// Maximum time that a disk needs to save `nodes.conf`, ms; 0 for none.
    pub disk_ms: u64,
    /// Whether slots are migrated during the run.
    pub moves: bool,
    /// Whether to print every event.
    pub trace: bool,
}

impl Options {
    /// Options for thirty nodes, derived from the seed.
    pub fn of_seed(seed: u64) -> Options {
        let mut random = Random::from_number(seed ^ 0x5EED);
        let (masters, replicas) = [(10, 2), (15, 1), (6, 4), (5, 5)][random.below(4) as usize];
        Options {
            masters,
            replicas,
            cores: [1, 1, 2, 3][random.below(4) as usize],
            node_timeout: [1000, 2000, 5000][random.below(3) as usize],
            fast: !random.one_in(4),
            machines: None,
            trunks: true,
            standard_every: random.one_in(4).then_some(2),
            fault_ms: 40_000,
            heal_ms: 120_000,
            disk_ms: 20,
            moves: false,
            trace: false,
        }
    }
}

impl World {
    /// Creates a cluster in which all nodes know each other and all slots are assigned.
    pub fn whole(options: Options, random: Random) -> World {
        let mut world = World::switched_off(options, random);
        world.boot_all();
        world
    }

    /// The same cluster with all links open, on a network that loses nothing, and with equal clocks.
    ///
    /// # Errors
    /// A violated invariant.
    pub fn linked(options: Options, random: Random) -> Result<World, String> {
        let mut world = World::switched_off(options, random);
        world.nodes.iter_mut().for_each(|node| node.skew = 0);
        world.boot_all();
        // The first ticks come one by one, because the first packets of all links together do not fit into memory.
        world.nodes.iter_mut().for_each(|node| node.tick_at = 0);
        world.net.weather = Conditions { delay_ms: 0, jitter_ms: 0, loss_one_in: u64::MAX };
        let count = world.nodes.len();
        for i in 0..count {
            world.nodes[i].tick_at = u64::MAX;
            world.with(i, Cluster::tick);
            world.run(LINKING_MS * i as u64 / count as u64)?;
        }
        world.net.weather = Conditions { loss_one_in: u64::MAX, ..NORMAL };
        Ok(world)
    }

    fn switched_off(options: Options, random: Random) -> World {
        let count = options.masters * (1 + options.replicas);
        let mut world = World::empty(options, random, count);
        (0..count).for_each(|i| world.add_node(i));
        world
    }

    fn boot_all(&mut self) {
        for i in 0..self.nodes.len() {
            let conf = self.first_conf(i);
            (self.nodes[i].synced_conf, self.nodes[i].conf) = (conf.clone(), conf);
            self.boot(i);
            if self.options.fault_ms == 0 {
                // No node restarts, and the files of thousands take gigabytes.
                (self.nodes[i].synced_conf, self.nodes[i].conf) = Default::default();
            }
        }
    }

    /// Adds a node that is down, with an address that follows from its index.
    pub fn add_node(&mut self, i: usize) {
        let Options { masters, cores, machines, .. } = self.options;
        let process = machines.map_or(i / cores, |machines| (i % masters + i / masters) % machines);
        let core = self.nodes.iter().filter(|node| node.process == process).count() as u16;
        let ip = format!("10.{}.{}.1", process / 250, process % 250 + 1);
        let config = Config {
            port: 7000 + core,
            announce_ip: Some(ip.clone()),
            node_timeout: self.options.node_timeout,
            fast_failure_detection: self.options.fast,
            standard_elections: self.options.standard_every.is_some_and(|n| process.is_multiple_of(n)),
            // The keys of moves survive a power cut here, as with `appendfsync always`.
            syncs_set_slot: self.options.moves,
            least_batch_ms: process as u64 % 2 * 2000,
            ..Config::default()
        };
        let id = self.random.node_id();
        let skew = self.random.below(4001) as i64 - 2000;
        // A switch and its cores have one clock.
        let sibling = self.nodes.iter().find(|node| node.process == process && self.options.trunks);
        let skew = sibling.map_or(skew, |sibling| sibling.skew);
        self.by_address.insert((ip, 17000 + core), i);
        self.by_id.insert(id, i);
        self.nodes.push(SimNode::new(id, config, process, skew));
    }

    /// The initial `nodes.conf`. The first nodes are masters. The others replicate them in turn, each in the next
    /// process.
    fn first_conf(&self, me: usize) -> String {
        let masters = self.options.masters;
        let shares = share_slots(masters);
        let mut text = String::new();
        for (i, node) in self.nodes.iter().enumerate() {
            let ip = node.config.announce_ip.as_deref().expect("set above");
            let (port, shard) = (node.config.port, self.nodes[i % masters].id);
            let flags = if i < masters { "master" } else { "slave" };
            let myself = if i == me { "myself," } else { "" };
            let master = if i < masters { "-".to_string() } else { self.nodes[i % masters].id.to_string() };
            let epoch = i % masters + 1;
            let _ = write!(
                text,
                "{} {ip}:{port}@{},,tls-port=0,shard-id={shard} {myself}{flags} {master} 0 0 {epoch} connected",
                node.id,
                port + 10000
            );
            if i < masters {
                let _ = write!(text, " {}-{}", shares[i].0, shares[i].1);
            }
            text.push('\n');
        }
        let _ = writeln!(text, "vars currentEpoch {masters} lastVoteEpoch 0");
        text
    }

    /// Starts all cores of a process that is down. They agree on the ownership of their slots before they communicate
    /// with others.
    pub(crate) fn boot_process(&mut self, cores: &[usize]) {
        for &i in cores {
            self.nodes[i].boot(self.now, &mut self.random).expect("a node reads what it wrote");
        }
        let mut brains: Vec<Cluster> = cores.iter().filter_map(|i| self.nodes[*i].cluster.take()).collect();
        cluster::resolve_handovers(&mut brains, self.nodes[cores[0]].clock(self.now));
        cluster::suspend_undone_imports(&mut brains, false);
        for (&i, brain) in cores.iter().zip(brains) {
            self.nodes[i].cluster = Some(brain);
        }
        cores.iter().for_each(|i| self.introduce_siblings(*i));
    }

    /// Starts the process of node `i` with its file.
    pub fn boot(&mut self, i: usize) {
        self.nodes[i].boot(self.now, &mut self.random).expect("a node reads what it wrote");
        self.introduce_siblings(i);
    }

    fn introduce_siblings(&mut self, i: usize) {
        let process = self.nodes[i].process;
        let siblings: Vec<NodeId> =
            self.nodes.iter().filter(|n| n.process == process).map(|n| n.id).collect();
        self.attach_to_switch(i, &siblings);
        self.with(i, |brain, now| brain.set_siblings(siblings, now));
    }

    /// Creates nodes that do not know each other and have one slot each.
    pub fn strangers(options: Options, random: Random, count: usize) -> World {
        World::apart(options, random, count, |i| format!("{} connected {}", i + 1, i % base::SLOT_COUNT))
    }

    /// The same without slots and epochs.
    pub(crate) fn newcomers(options: Options, random: Random, count: usize) -> World {
        World::apart(options, random, count, |_| "0 connected".into())
    }

    fn apart(options: Options, random: Random, count: usize, end_of_line: fn(usize) -> String) -> World {
        let mut world = World::empty(options, random, count);
        for i in 0..count {
            world.add_node(i);
            let node = &world.nodes[i];
            let (ip, port) = (node.config.announce_ip.as_deref().unwrap_or(""), node.config.port);
            let line = format!(
                "{0} {ip}:{port}@{1},,tls-port=0,shard-id={0} myself,master - 0 0 {2}\n",
                node.id,
                port + 10000,
                end_of_line(i)
            );
            world.nodes[i].conf = line;
        }
        for i in 0..count {
            world.boot(i);
        }
        world
    }

    /// Runs CLUSTER MEET with another node.
    pub fn meet(&mut self, i: usize, other: usize) {
        let config = self.nodes[other].config.clone();
        let (ip, port) = (config.announce_ip.unwrap_or_default(), i64::from(config.port));
        self.with(i, |brain, now| brain.meet(&ip, port, port + 10000, now).expect("the address is one"));
    }

    /// Kills a node's process without restarting it.
    pub fn crash_for_good(&mut self, i: usize) {
        self.crash(i, false);
    }
}
