//! What counts toward `maxmemory` besides the data.
//!
//! These are upper bounds for a server at work, which an empty one does not show. `tests/e2e/memory_by_cores.rs` fills
//! servers that have the resulting limit.

use super::plan::DataSpec;
use crate::units::bytes;

const SLOTS: u64 = 16_384;
/// The statistics, queues, Lua states and buffers of a core. Receive buffers take up to 2 MiB of it before Linux 6.12.
const CORE: u64 = 3 << 20;
/// What a core knows about one node of the cluster, and its queue if that is a sibling.
const NODE: u64 = 2 << 10;
/// A database of which a core has keys.
const DATABASE: u64 = 8 << 10;
/// A slot that has keys in a database: up to six places of 40 bytes, and the smallest hash table.
const SLOT: u64 = 6 * 40 + 64;

/// The parts for one host: what each is, how it is calculated, and its bytes. An idle client takes `client_bytes`.
pub fn parts(demand: &DataSpec, client_bytes: u64) -> [(&'static str, String, u64); 4] {
    let DataSpec { cores, databases, clients, backlog, .. } = *demand;
    let nodes = demand.hosts * cores;
    let keys: u64 = demand.sorts.iter().map(|(_, keys)| keys).sum();
    let slots = demand.on_one_host(demand.grown(keys).min(SLOTS * databases));
    let keyspaces = slots.min(cores * databases);
    let client = client_bytes + demand.client_buffer;
    // The ingress has one too. Its replicas, and the tools that follow it, are not among `replicas`.
    let backlogs = if demand.replicas > 0 { cores + 1 } else { 1 };
    [
        (
            "cores",
            format!("{cores} x ({} + {nodes} nodes x {})", bytes(CORE), bytes(NODE)),
            cores * (CORE + nodes * NODE),
        ),
        (
            "tables",
            format!("{keyspaces} databases of cores x {} + {slots} slots x {}", bytes(DATABASE), bytes(SLOT)),
            keyspaces * DATABASE + slots * SLOT,
        ),
        ("clients", format!("{clients} x {}", bytes(client)), clients * client),
        ("backlogs", format!("{backlogs} x {}", bytes(backlog)), backlogs * backlog),
    ]
}
