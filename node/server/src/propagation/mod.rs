//! The state of propagation: the commands written here, on their way to the replicas and the append-only file.
//!
//! Both get the same bytes: write commands as RESP. `propagation::deliver` collects and delivers them.
//!
//! - `batch`: the commands that are propagated together.
//! - `replication`: the replication stream, this node's replicas and its link to a master.
//! - `aof`: the append-only file.

pub mod batch;
pub mod deliver;

use std::path::Path;

use config::Config;
use runtime::clock;

use crate::propagation::batch::PropagationBatch;
use crate::replication::Replication;
use crate::storage::aof::Aof;

/// Everything a core needs to propagate its writes.
pub struct Propagation {
    /// The commands collected so far, propagated as one transaction.
    pub batch: PropagationBatch,
    /// Which targets get the running command. It differs from the default only while a script excludes one
    /// (`redis.set_repl`).
    pub propagate_to: scripting::PropagateTo,
    /// The replication stream and its two ends.
    pub replication: Replication,
    /// The append-only file.
    pub aof: Aof,
}

impl Propagation {
    /// Nothing to propagate yet; the append-only file lies in `folder`.
    pub fn new(folder: &Path, config: &Config) -> Propagation {
        Propagation {
            batch: PropagationBatch::default(),
            propagate_to: scripting::PropagateTo::default(),
            replication: Replication::new(clock::unix_ms()),
            aof: Aof::new(folder, config),
        }
    }
}
