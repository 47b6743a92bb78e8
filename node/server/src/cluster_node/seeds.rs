//! Looks up `cluster-seeds` and meets their addresses: at the start, and again while this node misses a peer.

use std::cell::RefCell;
use std::rc::Rc;

use cluster::Seed;
use runtime::executor;
use runtime::log::{verbose, warning};

use crate::core::Core;

/// Time between lookups while the cluster is down, ms.
const RETRY_MS: u64 = 1000;
/// The same while it serves. A peer may be missing for days.
const SLOW_RETRY_MS: u64 = 3000;

impl Core {
    /// Starts a round of lookups if one is due.
    #[deprecated = "cluster: use cluster_node::meet_seeds(core)"]
    pub fn meet_seeds(&mut self) {
        let (seeds, due) = (&self.env.config().ringmaster.cluster_seeds, self.node.seeds_due);
        let is_first = due == 0;
        if seeds.is_empty() || self.env.bus_now() < due || !(is_first || self.cluster.misses_peers()) {
            return;
        }
        let seeds = seeds.iter().filter_map(|seed| Seed::parse(seed)).collect();
        self.node.seeds_due = u64::MAX;
        let warns = is_first && self.env.index() == 0;
        self.spawn(move |core| meet(core, seeds, warns));
    }
}

async fn meet(core: Rc<RefCell<Core>>, seeds: Vec<Seed>, warns: bool) {
    for Seed { host, ports } in seeds {
        let found = executor::resolve_all(&host).await;
        let mut core = core.borrow_mut();
        let ports = ports.unwrap_or((core.env.config().main_port(), core.env.process().cores[0].bus_port));
        let now = core.env.bus_now();
        match found {
            Ok(found) => found.into_iter().for_each(|ip| core.cluster.meet_seed(ip, ports, now)),
            Err(e) if warns => warning!("The cluster seed {host} has no address yet: {e}"),
            Err(e) => verbose!("The cluster seed {host} has no address: {e}"),
        }
        core.wake_for_cluster();
    }
    let mut core = core.borrow_mut();
    core.node.seeds_due = core.env.bus_now() + if core.cluster.is_ok() { SLOW_RETRY_MS } else { RETRY_MS };
}
