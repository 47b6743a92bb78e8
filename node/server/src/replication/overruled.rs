//! Keeps a full synchronization from destroying the newest copy of a shard.
//!
//! A master that goes on from a snapshot or from nothing cannot wait for its replicas for ever, nor always tell whose files are
//! newer. So until a node has synchronized with it, it adds the position of those files to its FULLRESYNC reply. Unless that
//! covers the data of the replica, the replica keeps its files under other names.

use base::NodeId;
use base::probe::{self, Mark};
use cluster::Position;
use runtime::allocator;
use runtime::log::warning;

use crate::core::Core;
use crate::replication::upstream::Lineage;
use crate::replication::{Ended, Replication, Scope};
use crate::storage::keep_data_files;

/// Precedes the position in the reply. Earlier versions ignore both.
const KEYWORD: &str = "overrules ";

/// What a master knows about the copies that it may replace with older data.
#[derive(Default)]
pub(super) struct Overruled {
    /// The position of the files from which it has gone on.
    files: Option<Position>,
    /// The nodes that have synchronized since. Any core may add to that of the process, so its memory is counted on none.
    exempt: Vec<NodeId>,
}

impl Overruled {
    fn files_for(&self, node: Option<NodeId>) -> Option<Position> {
        self.files.filter(|_| node.is_some_and(|node| !self.exempt.contains(&node)))
    }

    /// What follows the offset in the FULLRESYNC reply to `node`.
    pub(super) fn remark(&self, node: Option<NodeId>) -> String {
        self.files_for(node).map(|files| format!(" {KEYWORD}{files}")).unwrap_or_default()
    }

    /// Notes that `node` has the data of this master.
    pub(super) fn exempt(&mut self, node: Option<NodeId>) {
        if self.files_for(node).is_some() {
            allocator::uncounted(|| self.exempt.extend(node));
        }
    }
}

impl Replication {
    /// See [`cluster::Effect::Overrule`].
    pub fn overrule(&mut self, scope: Scope, files: Option<Position>) {
        self.change(scope, |stream| {
            stream.overruled.files = files;
            stream.overruled.exempt.clear();
        });
    }
}

/// Call this just before a snapshot replaces the keys, with the `remark` of its FULLRESYNC reply. For the process, all cores
/// must be held.
///
/// # Errors
/// The files cannot be kept, so the keys must stay.
pub fn keep_if_overruled(core: &mut Core, scope: Scope, remark: &str) -> Result<(), Ended> {
    let Some(theirs) = remark.strip_prefix(KEYWORD).and_then(Position::parse) else { return Ok(()) };
    let (own, cores) = match scope {
        Scope::Core => (core.replication.stream.position(), [core.env.index()].into_iter().collect()),
        Scope::Process => (core.replication.process.with(|shared| shared.data_position()), core.all_cores()),
    };
    let has_keys = |core: &mut Core| !core.data.keys().are_empty();
    let has_keys =
        if scope == Scope::Core { has_keys(core) } else { core.on_cores(&cores, has_keys).contains(&true) };
    let is_of_other_shard =
        core.replication.upstream.as_ref().is_some_and(|it| it.lineage == Lineage::Foreign);
    if !has_keys || is_of_other_shard || theirs.includes(own) {
        return Ok(());
    }
    probe::mark(Mark::OverruledReplicaKeepsFiles);
    let kept = keep_data_files(&core.env, &cores).map_err(Ended::Unusable)?;
    if !kept.is_empty() {
        warning!(
            "The PRIMARY has restarted from data that may be older than those of this replica, and replaces them. The \
             previous files are kept as {}. Delete them if no writes are missing.",
            kept.join(", ")
        );
    }
    Ok(())
}
