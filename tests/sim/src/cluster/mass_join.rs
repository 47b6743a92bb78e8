//! Large clusters: many nodes join at the same time, and a tenth of them fail at once.

use cluster::Random;

use crate::setup::Options;
use crate::world::World;

/// Time limit, in virtual ms.
const DEADLINE_MS: u64 = 600_000;

/// The results.
#[derive(Debug, Clone, Default)]
pub struct StormReport {
    /// Time until all nodes knew each other, ms.
    pub met_in_ms: u64,
    /// Time until all remaining nodes knew of all failures, ms.
    pub lost_known_in_ms: u64,
    /// Packets per node and second in an idle cluster.
    pub packets_per_node_s: f64,
    /// Bytes per node and second in an idle cluster.
    pub bytes_per_node_s: f64,
    /// Maximum number of packets per node and second with the standard protocol.
    pub standard_packets_per_node_s: f64,
    /// Maximum number of bytes per node and second with the standard protocol.
    pub standard_bytes_per_node_s: f64,
}

/// The packets and bytes that a node sends per second according to the cluster specification ("Heartbeat and gossip
/// messages"): one PING to a random node, and one to each node without a PONG for half the node timeout, each with a
/// reply. This is the maximum, because PONG times learned through gossip save some packets. A packet consists of a
/// header and gossip about a tenth of the nodes.
fn standard_cost(count: usize, node_timeout: u64) -> (f64, f64) {
    const HEADER_BYTES: f64 = 2256.0;
    const ENTRY_BYTES: f64 = 104.0;
    let (others, half_timeout_s) = (count as f64 - 1.0, node_timeout as f64 / 2000.0);
    let packets = 2.0 * (1.0 + others / half_timeout_s);
    (packets, packets * (HEADER_BYTES + ENTRY_BYTES * (count as f64 / 10.0).floor().max(3.0)))
}

/// Lets `count` nodes join through the first one, measures the idle cluster, and kills a tenth of them.
///
/// # Errors
/// The cluster did not converge in time.
pub fn storm(seed: u64, count: usize, cores: usize, node_timeout: u64) -> Result<StormReport, String> {
    let options = Options {
        masters: count,
        replicas: 0,
        cores,
        node_timeout,
        fast: true,
        machines: None,
        standard_every: None,
        trunks: true,
        fault_ms: 0,
        heal_ms: DEADLINE_MS,
        disk_ms: 0,
        moves: false,
        trace: false,
    };
    let mut world = World::strangers(options, Random::from_number(seed), count);
    let mut report = StormReport::default();
    for i in 1..count {
        world.meet(i, 0);
    }
    let known = |world: &World| {
        world.nodes.iter().all(|node| {
            node.cluster.as_ref().is_none_or(|brain| {
                brain.nodes().count() == count && brain.nodes().all(|other| !other.in_handshake())
            })
        })
    };
    while !known(&world) {
        if world.now > DEADLINE_MS {
            return Err("the strangers do not all know each other".into());
        }
        world.run(world.now + 500)?;
    }
    report.met_in_ms = world.now;
    world.run(world.now + 5000)?;
    let (packets, bytes, from) = (world.checks.packets, world.net.bytes, world.now);
    world.run(world.now + 20_000)?;
    let seconds = (world.now - from) as f64 / 1000.0 * count as f64;
    report.packets_per_node_s = (world.checks.packets - packets) as f64 / seconds;
    report.bytes_per_node_s = (world.net.bytes - bytes) as f64 / seconds;
    (report.standard_packets_per_node_s, report.standard_bytes_per_node_s) =
        standard_cost(count, node_timeout);
    let dead = (count / 10).next_multiple_of(cores);
    for i in 0..dead {
        world.crash_for_good(i);
    }
    let killed_at = world.now;
    let noticed = |world: &World| {
        let live = world.nodes[dead..].iter().filter_map(|node| node.cluster.as_ref());
        live.into_iter().all(|brain| brain.nodes().filter(|node| node.is_failed()).count() >= dead)
    };
    while !noticed(&world) {
        if world.now > killed_at + DEADLINE_MS {
            return Err("the losses are not all known".into());
        }
        world.run(world.now + 100)?;
    }
    report.lost_known_in_ms = world.now - killed_at;
    Ok(report)
}
