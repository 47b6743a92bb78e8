//! Keeps a full synchronization from destroying the newest copy of a shard.
//!
//! A master that goes on from a snapshot or from nothing cannot wait for its replicas for ever, nor always tell whose files are
//! newer. And a replica that lags can be the only one left to promote. So until a replica has synchronized with such a master, that
//! adds the position of its data to its FULLRESYNC reply. Unless that covers the data of the replica, the replica keeps a copy.

use base::probe::{self, Mark};
use cluster::{Cluster, Position};
use replication::Id;
use runtime::allocator;
use runtime::log::warning;

use crate::coordinator::Cores;
use crate::core::Core;
use crate::replication::replicas::Replica;
use crate::replication::{Replication, Scope};
use crate::storage::keep_copy;

/// Precedes the position in the reply.
const KEYWORD: &str = "overrules ";

const CAUSE: &str = "The data of the PRIMARY may be older than that of this replica";

/// Replicas can come with ever new addresses. One beyond this number keeps its files once too often.
const EXEMPT_MAX: usize = 1024;

/// What a master knows about the copies that it may replace with older data.
#[derive(Default)]
pub(super) struct Overruling {
    /// The position of the data from which it has gone on.
    files: Option<Position>,
    /// The same for the nodes of its shard, which it may have from a predecessor or an earlier run.
    nodes: cluster::Overruled,
    /// The replicas that have synchronized since. Any core may change those of the process, so their memory is counted on none.
    exempt: Vec<String>,
}

/// Replicas that use REPLICAOF can have one address behind a proxy, and one ID if their directories are copies.
fn identity(replica: &Replica) -> String {
    replica.node.map_or_else(|| format!("{} {:?}", replica.name(), replica.process), |node| node.to_string())
}

impl Overruling {
    fn files_for(&self, replica: &Replica) -> Option<Position> {
        let of_node = replica.node.and_then(|node| self.nodes.get(&node).copied());
        of_node.or(self.files).filter(|_| !self.exempt.contains(&identity(replica)))
    }

    /// What follows the offset in the FULLRESYNC reply to `replica`.
    pub(super) fn remark(&self, replica: &Replica) -> String {
        let files = self.files_for(replica).filter(|_| replica.keeps_files);
        files.map(|files| format!(" {KEYWORD}{files}")).unwrap_or_default()
    }

    /// Notes that `replica` has the data of this master.
    pub(super) fn exempt(&mut self, replica: &Replica) {
        if self.exempt.len() < EXEMPT_MAX && self.files_for(replica).is_some() {
            allocator::uncounted(|| self.exempt.push(identity(replica)));
        }
    }
}

impl Replication {
    /// Notes that this master goes on from `files`, or with `None` from data that need no such care.
    pub fn overrule(&mut self, scope: Scope, files: Option<Position>) {
        self.change(scope, |stream| {
            allocator::uncounted(|| stream.overruled = Overruling { files, ..Overruling::default() })
        });
    }

    /// The same for the master of a shard or a group, which has this `cluster` state.
    pub fn overrule_in(&mut self, scope: Scope, files: Option<Position>, cluster: &Cluster) {
        self.overrule(scope, files);
        self.change(scope, |stream| {
            allocator::uncounted(|| stream.overruled.nodes = cluster.overruled().clone())
        });
    }

    /// Tells `cluster` which of the nodes that it has overruled have synchronized.
    pub fn report_synchronized(&self, scope: Scope, cluster: &mut Cluster, now: u64) {
        for id in Vec::from_iter(cluster.overruled().keys().copied().filter(|_| cluster.myself().is_master()))
        {
            if self.read(scope, |stream| stream.overruled.exempt.contains(&id.to_string())) {
                cluster.overruled_node_synchronized(id, now);
            }
        }
    }

    /// Notes that the master of this replica may lack its data.
    pub fn owe_copy(&mut self, scope: Scope) {
        self.change(scope, |stream| stream.owes_copy = true);
    }

    /// Takes the `place` and the `remark` of a FULLRESYNC reply.
    pub fn note_remark(&mut self, scope: Scope, place: Option<(Id, u64)>, remark: &str) {
        let Some(theirs) = remark.strip_prefix(KEYWORD).and_then(Position::parse) else { return };
        let own = match scope {
            Scope::Core => self.stream.position(),
            Scope::Process => self.process.with(|shared| shared.data_position()),
        };
        // The link may have broken before the master has heard of the last synchronization.
        if own.generation == 0 || place.is_none_or(|(id, _)| id.generation() != own.generation) {
            if !theirs.includes(own) {
                self.owe_copy(scope);
            }
            // Its own replicas may have the only files.
            self.overrule(scope, Some(theirs));
        }
    }
}

/// Call this just before a snapshot replaces the keys. For the process, all cores must be held.
///
/// # Errors
/// Why the data cannot be kept. They must stay then.
pub fn keep_copy_if_due(core: &mut Core, scope: Scope) -> Result<(), String> {
    let persistence = &core.env.config().persistence;
    let is_persistent = persistence.appendonly || !persistence.save.is_empty();
    let cores = if scope == Scope::Core { Cores::from_iter([core.env.index()]) } else { core.all_cores() };
    if is_persistent
        && core.replication.read(scope, |stream| stream.owes_copy)
        && core.on_cores(&cores, |core| core.data.keys().are_empty()).contains(&false)
    {
        probe::mark(Mark::OverruledReplicaKeepsFiles);
        let kept = keep_copy(core, &cores).map_err(|why| format!("{CAUSE}, and {why}"))?.join(", ");
        warning!("{CAUSE}. The previous data is kept as {kept}. Delete it if no writes are missing.");
    }
    core.replication.change(scope, |stream| stream.owes_copy = false);
    Ok(())
}
