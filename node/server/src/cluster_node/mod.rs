//! The state of a core as a cluster node.
//!
//! - `bus`: send queues of the links to other nodes.
//! - `nodes_file`: progress of writing `nodes.conf`, and what waits for it.
//! - `route`: decides whether a command runs on this node.
//! - `slots_reply`: the last reply to CLUSTER SLOTS.
//! - `migrate`: keys that MIGRATE is sending, and its connections.
//! - `exports`, `imports`, `migrations`: atomic slot migrations, and the log of all migrations.
//!
//! The code that does the work is in `core`.

pub mod bus;
pub mod handlers;
pub mod links;
pub mod maintenance;
pub mod nodes_file;
pub mod nodes_file_state;
pub mod route;
pub mod seeds;
pub mod slots_reply;

use crate::cluster_node::links::Bus;
use crate::cluster_node::nodes_file_state::NodesFile;
use crate::cluster_node::slots_reply::SlotsReply;

/// A core as a cluster node.
#[derive(Default)]
pub struct ClusterNode {
    /// Progress of writing `nodes.conf`.
    pub nodes_file: NodesFile,
    /// Links to other nodes.
    pub bus: Bus,
    /// When this replica was promoted, in bus time (ms). Reset to `None` once all keys in slots that this node does not
    /// own are accounted for.
    pub replaced_at: Option<u64>,
    /// When `cluster-seeds` may be looked up next, in bus time (ms); 0 before the first lookup.
    pub seeds_due: u64,
    /// The last reply to CLUSTER SLOTS.
    pub slots_reply: SlotsReply,
}

/// What the core does when the cluster state machine has decided something, or needs to know something.
pub trait ClusterEvents {
    /// Applies all effects that the state machine has queued, in order.
    fn apply_cluster_effects(&mut self);

    /// Applies the effects, then updates everything that depends on the owners of slots or on the node's ID.
    fn cluster_changed(&mut self);

    /// Tells the state machine how far replication has come.
    fn update_cluster_facts(&mut self);
}
