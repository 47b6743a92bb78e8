//! What a cluster of large machines sends and writes: while it forms, at rest, and when it loses a machine.

use std::fmt;

use cluster::{Cluster, Random};

use crate::network::{Conditions, NORMAL};
use crate::setup::Options;
use crate::world::World;

/// How long the aftermath of an event is counted with it, and how long a state is watched, in virtual ms.
const PHASE_MS: u64 = 20_000;
/// Time limit of a step, in virtual ms.
const LIMIT_MS: u64 = 60_000;

/// The sums of all machines.
#[derive(Debug, Clone, Copy, Default)]
pub struct Cost {
    /// Packets that cores have made, also for their siblings. One for many nodes on trunks counts once.
    pub packets: u64,
    /// Sends on sockets.
    pub sends: u64,
    /// Their bytes.
    pub bytes: u64,
    /// Attempts to connect.
    pub connects: u64,
    /// Writes of the state of a node, with or without fsync.
    pub writes: u64,
    /// The lines in these.
    pub lines: u64,
}

/// The results.
#[derive(Debug, Clone, Default)]
pub struct Costs {
    /// Of forming the cluster from empty processes with seeds.
    pub forming: Cost,
    /// Of one second at rest.
    pub idle: Cost,
    /// Of a kill of one process.
    pub failover: Cost,
    /// Of one second without that process.
    pub one_down: Cost,
    /// The open connections at rest.
    pub connections: usize,
    /// The time until all nodes had their roles and served, ms.
    pub formed_in_ms: u64,
    /// The time from the kill until all slots took writes, ms.
    pub writable_in_ms: u64,
    line_bytes: u64,
}

impl fmt::Display for Costs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "                packets      sends    sent kB   connects     writes written kB")?;
        let rows = [
            ("forming", self.forming),
            ("idle/s", self.idle),
            ("failover", self.failover),
            ("one down/s", self.one_down),
        ];
        for (name, Cost { packets, sends, bytes, connects, writes, lines }) in rows {
            let (sent, written) = (bytes / 1000, lines * self.line_bytes / 1000);
            writeln!(f, "{name:12}{packets:11}{sends:11}{sent:11}{connects:11}{writes:11}{written:11}")?;
        }
        let Costs { connections, formed_in_ms, writable_in_ms, .. } = self;
        write!(
            f,
            "{connections} connections; formed in {formed_in_ms} ms; writable again in {writable_in_ms} ms"
        )
    }
}

/// Measures a cluster with one replica for each master and the default timeouts, with or without `trunks`.
///
/// # Errors
/// It did not form or recover in time.
pub fn measure(machines: usize, cores: usize, trunks: bool) -> Result<Costs, String> {
    let (count, usual) = (machines * cores, Options::of_seed(1));
    let options = Options {
        cores,
        trunks,
        node_timeout: 15_000,
        fast: true,
        standard_every: None,
        fault_ms: 0,
        ..usual
    };
    let world = &mut World::newcomers(options, Random::from_number(1), count);
    world.net.weather = Conditions { loss_one_in: u64::MAX, ..NORMAL };
    let (mut costs, before) = (Costs::default(), &mut [0; 6]);
    let has_role =
        |brain: &Cluster| brain.is_ok() && (brain.myself().is_voter() || brain.myself().is_replica());
    while !world.nodes.iter().flat_map(|node| &node.cluster).all(has_role) {
        if world.now > LIMIT_MS {
            return Err("the cluster does not form".into());
        }
        // The cores take turns, as their timers would.
        for i in (world.now as usize % 100..count).step_by(100) {
            form(world, i, machines);
        }
        world.run(world.now + 1)?;
    }
    costs.formed_in_ms = world.now;
    (costs.forming, costs.idle) = (phase(world, before, 1)?, phase(world, before, PHASE_MS / 1000)?);
    costs.connections = world.net.conns.len();
    costs.line_bytes =
        world.nodes[0].cluster.as_ref().map_or(0, |brain| brain.nodes_conf().len() / count) as u64;
    world.crash_process(machines - 1, false);
    while world.writable_slots() != base::SLOT_COUNT {
        costs.writable_in_ms += 1;
        if costs.writable_in_ms > LIMIT_MS {
            return Err("the cluster does not recover".into());
        }
        world.run(world.now + 1)?;
    }
    (costs.failover, costs.one_down) = (phase(world, before, 1)?, phase(world, before, PHASE_MS / 1000)?);
    Ok(costs)
}

/// What the server does for `cluster-seeds` and `cluster-replicas`.
fn form(world: &mut World, i: usize, machines: usize) {
    let seeds = world.nodes.iter().step_by(world.options.cores).filter(|_| world.now % 1000 < 100);
    let seeds = Vec::from_iter(seeds.filter_map(|node| node.config.announce_ip.as_ref()?.parse().ok()));
    world.with(i, |brain, now| {
        seeds.into_iter().for_each(|ip| brain.meet_seed(ip, (7000, 17000), now));
        brain.form(machines, 1, now);
    });
}

/// Runs for a while, and returns the cost since the counts `before`, divided into so many `parts`.
fn phase(world: &mut World, before: &mut [u64; 6], parts: u64) -> Result<Cost, String> {
    world.run(world.now + PHASE_MS)?;
    let World { checks, net, outcome, .. } = world;
    let counts =
        [checks.packets, net.sends, net.bytes, net.attempts(), outcome.writes, outcome.written_lines];
    let [packets, sends, bytes, connects, writes, lines] =
        std::array::from_fn(|i| (counts[i] - before[i]) / parts);
    *before = counts;
    Ok(Cost { packets, sends, bytes, connects, writes, lines })
}
