//! The state of propagation: the commands written here, on their way to the replicas and the append-only file.
//!
//! Both get the same bytes: write commands as RESP. `propagation::deliver` collects and delivers them.
//!
//! - `batch`: the commands that are propagated together.
//! - `replication`: the replication stream, this node's replicas and its link to a master.
//! - `aof`: the append-only file.

pub mod batch;
pub mod deliver;

use crate::propagation::batch::PropagationBatch;

/// Everything a core needs to propagate its writes.
#[derive(Default)]
pub struct Propagation {
    /// The commands collected so far, propagated as one transaction.
    pub batch: PropagationBatch,
    /// Which targets get the running command. It differs from the default only while a script excludes one
    /// (`redis.set_repl`).
    pub propagate_to: scripting::PropagateTo,
}
