//! Old entry points, until all callers use the new ones.

use crate::core::Core;

impl Core {
    #[deprecated = "cluster: use route::core_of_node(cluster, node)"]
    pub fn core_of_node(&self, index: cluster::NodeIndex) -> Option<u16> {
        super::route::core_of_node(&self.cluster, index)
    }
}

pub fn connect_link(core: &mut Core, link: cluster::LinkId, ip: String, port: u16) {
    let limit = std::time::Duration::from_millis(core.env.config().cluster.node_timeout.max(1));
    core.connect_link(link, (ip, port), limit, core.tls.to_nodes.clone());
}
pub fn meet_seeds(core: &mut Core) {
    core.meet_seeds()
}
pub fn notify_of_failover(core: &mut Core, begins: bool) {
    core.notify_of_failover(begins)
}
pub fn notify_of_slot_moves(core: &mut Core, now: u64) {
    core.notify_of_slot_moves(now)
}
