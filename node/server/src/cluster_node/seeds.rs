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

/// Starts to look up all seeds if that is due.
pub fn meet_seeds(core: &mut Core) {
    let Core { env, cluster, node, group, .. } = core;
    let Some(cluster) = (if env.config().is_replicated() { group.cluster() } else { Some(&*cluster) }) else {
        return;
    };
    let (seeds, is_first) = (&env.config().ringmaster.cluster_seeds, node.seeds_due == 0);
    if seeds.is_empty() || env.bus_now() < node.seeds_due || !(is_first || cluster.misses_peers()) {
        return;
    }
    let seeds = seeds.iter().filter_map(|seed| Seed::parse(seed)).collect();
    node.seeds_due = u64::MAX;
    let warns = is_first && env.index() == 0;
    core.spawn(move |core| meet(core, seeds, warns));
}

async fn meet(core: Rc<RefCell<Core>>, seeds: Vec<Seed>, warns: bool) {
    for Seed { host: name, ports } in seeds {
        let addresses = executor::resolve_all(&name).await;
        let core = &mut *core.borrow_mut();
        let Core { env, scheduler, cluster, group, .. } = core;
        let cluster = group.cluster_mut().unwrap_or(cluster);
        let ports = ports.unwrap_or((env.config().main_port(), env.process().cores()[0].bus_port()));
        let now = env.bus_now();
        match addresses {
            Ok(addresses) => addresses.into_iter().for_each(|ip| cluster.meet_seed(ip, ports, now)),
            Err(e) if warns => warning!("Unable to resolve the cluster seed {name}, retrying later: {e}"),
            Err(e) => verbose!("Unable to resolve the cluster seed {name}: {e}"),
        }
        scheduler.wake_cron_before(cluster.next_deadline());
    }
    let core = &mut *core.borrow_mut();
    let Core { env, cluster, node, group, .. } = core;
    let cluster = group.cluster().unwrap_or(cluster);
    node.seeds_due = env.bus_now() + if cluster.is_ok() { SLOW_RETRY_MS } else { RETRY_MS };
}
