//! Old entry points, until all callers use the new ones.

use base::Slot;
use cluster::Owner;
use commands::{Error, table};

use crate::cluster_node::maintenance::HasMaintenanceNotifier;
use crate::cluster_node::route;
use crate::core::Core;
use crate::process::session::SessionId;

impl Core {
    #[deprecated = "cluster: use route::core_of_node(cluster, node)"]
    pub fn core_of_node(&self, index: cluster::NodeIndex) -> Option<u16> {
        super::route::core_of_node(&self.cluster, index)
    }
    #[deprecated = "cluster: use cluster_node::connect_link(core, link, ip, port)"]
    pub fn connect_link(
        &mut self,
        link: cluster::LinkId,
        to: (String, u16),
        _: std::time::Duration,
        _: Option<std::sync::Arc<rustls::ClientConfig>>,
    ) {
        super::connect_link(self, link, to.0, to.1)
    }
    #[deprecated = "cluster: use cluster_node::meet_seeds(core)"]
    pub fn meet_seeds(&mut self) {
        super::meet_seeds(self)
    }
    #[deprecated = "cluster: see cluster_node/shims.rs"]
    pub fn notify_of_failover(&mut self, begins: bool) {
        notify_of_failover(self, begins)
    }
    #[deprecated = "cluster: see cluster_node/shims.rs"]
    pub fn notify_of_slot_moves(&mut self, now: u64) {
        notify_of_slot_moves(self, now)
    }
    /// Ends blocked clients whose wait can never succeed, because the cluster is down or this core no longer serves the
    /// slot.
    #[deprecated = "cluster: moves to blocking/ (keys), with route::blocked_client_error"]
    pub fn end_hopeless_waits(&mut self) {
        let cluster = &self.cluster;
        let doubtful = |slot| !cluster.is_ok() || cluster.owner(slot) != Owner::Me;
        for (session, slot) in self.blocked.in_slots(doubtful) {
            self.end_wait_if_hopeless(session, slot);
        }
    }
    /// The same for one wait, unless it can go on at a sibling.
    #[deprecated = "cluster: moves to blocking/ (keys), with route::blocked_client_error"]
    pub fn end_wait_if_hopeless(&mut self, session: SessionId, slot: Slot) {
        let Some(error) = self.hopeless_wait_error(session, slot) else { return };
        match self.cluster.owner(slot) {
            Owner::Node(node) if self.cluster.is_ok() && self.pass_wait(session, node) => {}
            _ => self.cancel_blocked(session, Some(&error)),
        }
    }
    fn hopeless_wait_error(&self, session: SessionId, slot: Slot) -> Option<Error> {
        let (cluster, waiting) = (&self.cluster, &self.blocked);
        let is_master = cluster.myself().is_master();
        if is_master && self.migration.imports.contains(slot) {
            // Only the client that sends the slot can wait here, and it must finish.
            return None;
        }
        if !cluster.is_ok() {
            return Some(route::DOWN);
        }
        let client = self.client_of(session);
        let reads = client.is_some_and(|client| client.readonly)
            && waiting.get(session).is_some_and(|blocked| !blocked.command.has(table::WRITE));
        let imports = is_master && cluster.importing_from(slot).is_some();
        let stays = imports || reads && cluster.is_mine_or_my_masters(slot);
        let transport = client.map(|client| client.transport()).unwrap_or_default();
        match cluster.owner(slot) {
            _ if stays => None,
            Owner::Me => None,
            Owner::Node(node) => Some(route::redirection("MOVED", cluster, slot, node, transport)),
            Owner::None => Some(route::NOT_SERVED),
        }
    }
}

#[deprecated = "cluster: use core.maintenance_notifier().notify_of_failover(begins) (cluster_node::maintenance::HasMaintenanceNotifier)"]
pub fn notify_of_failover(core: &mut Core, begins: bool) {
    core.maintenance_notifier().notify_of_failover(begins)
}

#[deprecated = "cluster: copy the body of this function from cluster_node/shims.rs"]
pub fn notify_of_slot_moves(core: &mut Core, now: u64) {
    let is_exporting = |slot| core.migration.is_exporting(slot);
    if let Some(moves) =
        core.maintenance.check_slots(&core.cluster, now, core.migration.has_exports(), is_exporting)
    {
        core.maintenance_notifier().notify_of_slot_moves(moves);
    }
}
