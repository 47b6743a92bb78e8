//! The cluster bus in INFO and MEMORY STATS.

use cluster::Cluster;

use crate::process::env::Env;
use crate::telemetry::Fields;

/// The number of bus links, and who may open one.
pub fn add_connections(cluster: &Cluster, fields: &mut Fields) {
    fields.sum("cluster_connections", cluster.connection_count());
    fields.first("ringmaster_bus_access", cluster.bus_access());
    fields.first("ringmaster_cluster_search", 1);
    fields.sum("ringmaster_bus_refused_links", cluster.refused_links());
}

/// Section Cluster. `for_ingress`: the client that asks is connected to the ingress port.
pub fn add_cluster(env: &Env, for_ingress: bool, fields: &mut Fields) {
    fields.first("cluster_enabled", i32::from(!env.is_standalone_for(for_ingress)));
}

/// The memory of the send buffers of the links, in bytes.
pub fn link_memory(cluster: &Cluster) -> u64 {
    cluster.backlog() as u64
}
