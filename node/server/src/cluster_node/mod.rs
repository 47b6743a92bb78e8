//! A core as a cluster node: the I/O and the commands around the state machine in the crate `cluster`.
//!
//! - `bus`: the links to other nodes. `access`: who may use them.
//! - `trunks`: the links that all cores share, and their thread.
//! - `nodes_file`: saves `nodes.conf`, and holds back what announces a change until it is on disk.
//! - `quick_file`: the changes that are not in `nodes.conf` yet, for a start after a crash.
//! - `seeds`: meets the nodes in `cluster-seeds`.
//! - `maintenance`: tells clients of failovers and slot moves.
//! - `handlers`: the CLUSTER command. `slots_reply` caches the reply to CLUSTER SLOTS.
//! - `standalone`: the commands that `ingress-standalone` refuses.
//! - `info`, `debug`: the INFO fields and the DEBUG subcommands.
//!
//! What the state machine decides concerns many subjects, so `core::cluster_effects` applies it.

mod access;
pub mod bus;
pub mod debug;
pub mod handlers;
pub mod info;
pub mod maintenance;
pub mod nodes_file;
pub mod nodes_file_state;
pub mod quick_file;
mod seeds;
mod slots_reply;
pub mod standalone;
#[cfg(test)]
mod tests;
pub mod trunks;

pub use bus::{connect_link, send_packet};
pub use seeds::meet_seeds;

use crate::cluster_node::bus::Bus;
use crate::cluster_node::nodes_file_state::NodesFile;
use crate::cluster_node::slots_reply::SlotsReply;
use base::Slot;
use cluster::{Cluster, SlotSet};
use runtime::log::{self, Level};

/// A core as a cluster node.
#[derive(Default)]
pub struct ClusterNode {
    /// Progress of writing `nodes.conf`.
    nodes_file: NodesFile,
    /// Links to other nodes.
    bus: Bus,
    /// The versions of the configuration and of the users that the policy of the bus comes from.
    policy_versions: Option<(u64, u64)>,
    has_warned_of_open_bus: bool,
    /// The version of the configuration and the users, and the TLS files, that the bus thread was last told of.
    switch_version: Option<(u64, Option<u64>)>,
    /// When this replica was promoted, in bus time (ms). Reset to `None` once all keys in slots that this node does not
    /// own are accounted for.
    promoted_at: Option<u64>,
    /// The slots that it has been importing with MIGRATE since then.
    imports_since_promotion: SlotSet,
    /// When `cluster-seeds` may be looked up next, in bus time (ms); 0 before the first lookup.
    seeds_due: u64,
    /// The last reply to CLUSTER SLOTS.
    slots_reply: SlotsReply,
}

impl ClusterNode {
    /// Closes a link of the cluster bus, or cancels the attempt to connect it.
    pub fn close_link(&mut self, link: cluster::LinkId) {
        self.bus.close(link);
    }

    /// The number of the last save of `nodes.conf` that something waits for.
    pub fn last_save(&self) -> u64 {
        self.nodes_file.save_to_await()
    }

    /// Whether the save with this number is on disk.
    pub fn has_saved(&self, number: u64) -> bool {
        self.nodes_file.has_saved(number)
    }

    /// When this node was promoted, in bus time (ms), as long as it may have keys of imports that its master began.
    pub fn promoted_at(&self) -> Option<u64> {
        self.promoted_at
    }

    /// Notes that this node has replaced its master at bus time `now`.
    pub fn note_promotion(&mut self, now: u64) {
        (self.promoted_at, self.imports_since_promotion) = (Some(now), SlotSet::default());
    }

    /// Called before a command that may close an import. `redis-cli --cluster fix` does that before it moves the keys back.
    pub fn note_imports(&mut self, cluster: &Cluster) {
        if self.promoted_at.is_some() {
            let imports = cluster.open_slots().filter(|slot| cluster.importing_from(*slot).is_some());
            imports.for_each(|slot| _ = self.imports_since_promotion.insert(slot));
        }
    }

    /// Whether keys of `slot` may be the rest of an atomic import of the old master.
    pub fn may_have_inherited_copies(&self, slot: Slot) -> bool {
        self.promoted_at.is_some() && !self.imports_since_promotion.contains(slot)
    }

    /// Notes that all keys of the old master's imports are accounted for, or that this node is a replica again.
    pub fn forget_promotion(&mut self) {
        self.promoted_at = None;
    }
}

/// Writes a line of a cluster state machine to the log.
pub fn log(level: cluster::Level, text: &str) {
    match level {
        cluster::Level::Verbose => log::write(Level::Verbose, log::role(), text),
        cluster::Level::Routine => log::write_routine(Level::Notice, text),
        cluster::Level::Notice => log::write(Level::Notice, log::role(), text),
        cluster::Level::RoutineWarning => log::write_routine(Level::Warning, text),
        cluster::Level::Warning => log::write(Level::Warning, log::role(), text),
    }
}
