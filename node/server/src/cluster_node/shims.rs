//! Old entry points, until all callers use the new ones.

use crate::core::Core;

impl Core {
    #[deprecated = "cluster: use route::core_of_node(cluster, node)"]
    pub fn core_of_node(&self, index: cluster::NodeIndex) -> Option<u16> {
        super::route::core_of_node(&self.cluster, index)
    }
}
