//! A third of the machines is lost at once, with all their masters: how long until every slot takes writes again?

use cluster::Random;

use crate::setup::Options;
use crate::world::World;

/// Time after the last start until all masters serve, ms.
const SETTLE_MS: u64 = 2500;

/// The cluster and the kind of its loss.
#[derive(Debug, Clone, Copy)]
pub struct Loss {
    /// Number of masters.
    pub masters: usize,
    /// Number of replicas per master, each on another machine.
    pub replicas: usize,
    /// Number of machines, with one process each; at least three.
    pub machines: usize,
    /// `cluster-node-timeout`, ms.
    pub node_timeout: u64,
    /// Whether the machines fall silent. Otherwise their processes are killed and their connections closed.
    pub silent: bool,
    /// Whether all nodes detect failures and elect by the specification alone.
    pub standard: bool,
    /// How long to wait for the recovery, in virtual ms.
    pub limit_ms: u64,
}

/// The results.
#[derive(Debug, Clone, Default)]
pub struct Recovery {
    /// Time until every slot took writes again, ms.
    pub writable_in_ms: u64,
    /// How long some master that was not lost refused writes, ms.
    pub others_down_ms: u64,
    /// Number of failovers.
    pub promotions: u64,
    /// Packets that all nodes sent meanwhile.
    pub packets: u64,
}

/// Starts the cluster, takes every third machine away, and waits for the recovery.
///
/// # Errors
/// The cluster did not recover in time.
pub fn lose(seed: u64, loss: Loss) -> Result<Recovery, String> {
    let Loss { masters, replicas, machines, node_timeout, silent, standard, limit_ms } = loss;
    let options = Options {
        masters,
        replicas,
        machines: Some(machines),
        node_timeout,
        fast: !standard,
        standard_every: standard.then_some(1),
        fault_ms: 0,
        ..Options::of_seed(seed)
    };
    // No packet is lost: where every vote is needed, the result would be the time of a retransmission.
    let mut world = World::linked(options, Random::from_number(seed))?;
    let lost_at = world.now + SETTLE_MS + world.random.below(1000);
    world.run(lost_at)?;
    if world.writable_slots() != base::SLOT_COUNT || world.outcome.promotions > 0 {
        return Err("the cluster did not start within the node timeout".into());
    }
    (1..machines).step_by(3).for_each(|machine| world.crash_process(machine, silent));
    let (packets, mut others_down_ms) = (world.checks.packets, 0);
    while world.writable_slots() != base::SLOT_COUNT {
        if world.now > lost_at + limit_ms {
            return Err(format!("only {} masters replaced after {limit_ms} ms", world.outcome.promotions));
        }
        world.run(world.now + 1)?;
        let mut others = world.nodes[..masters].iter().filter_map(|node| node.cluster.as_ref());
        others_down_ms += u64::from(others.any(|node| !node.is_ok()));
    }
    let (promotions, packets) = (world.outcome.promotions, world.checks.packets - packets);
    Ok(Recovery { writable_in_ms: world.now - lost_at, others_down_ms, promotions, packets })
}

impl World {
    pub(crate) fn writable_slots(&self) -> usize {
        let nodes = self.nodes.iter().filter_map(|node| node.cluster.as_ref());
        nodes.filter(|node| node.is_ok()).map(|node| node.myself().slots.len()).sum()
    }
}
