//! The cluster bus in INFO and MEMORY STATS.

use cluster::Cluster;

use crate::telemetry::Fields;

view! {
    /// Reads the links.
    pub struct ClusterInfo<'a> {
        cluster: &'a Cluster,
    }
    pub trait HasClusterInfo { fn cluster_info(&self); }
}

impl ClusterInfo<'_> {
    /// The number of bus links.
    pub fn add_connections(&self, fields: &mut Fields) {
        fields.sum("cluster_connections", self.cluster.links_view().len());
    }

    /// Section Cluster.
    pub fn add_cluster(&self, fields: &mut Fields) {
        fields.first("cluster_enabled", 1);
    }

    /// The memory of the send buffers of the links, in bytes.
    pub fn link_memory(&self) -> u64 {
        self.cluster.links_view().iter().map(|link| link.send_buffer as u64).sum()
    }
}
