//! Keeps a full synchronization from destroying the newest copy of a shard.
//!
//! A master that goes on from a snapshot or from nothing cannot wait for its replicas for ever, nor always tell whose files are
//! newer. So until a replica has synchronized with it, it adds the position of those files to its FULLRESYNC reply. Unless that
//! covers the data of the replica, the replica keeps its files under other names.

use base::probe::{self, Mark};
use cluster::Position;
use runtime::allocator;
use runtime::log::warning;

use crate::core::Core;
use crate::replication::replicas::Replica;
use crate::replication::{Ended, Replication, Scope};
use crate::storage::{self, keep_data_files, save_despite_running};

/// Precedes the position in the reply.
const KEYWORD: &str = "overrules ";

/// Replicas can come with ever new addresses. One beyond this number keeps its files once too often.
const EXEMPT_MAX: usize = 1024;

/// What a master knows about the copies that it may replace with older data.
#[derive(Default)]
pub(super) struct Overruled {
    /// The position of the files from which it has gone on.
    files: Option<Position>,
    /// The replicas that have synchronized since. Any core may change those of the process, so their memory is counted on none.
    exempt: Vec<String>,
}

/// A replica that uses REPLICAOF has no node ID.
fn identity(replica: &Replica) -> String {
    replica.node.map_or_else(|| replica.name(), |node| node.to_string())
}

impl Overruled {
    fn files_for(&self, replica: &Replica) -> Option<Position> {
        self.files.filter(|_| !self.exempt.contains(&identity(replica)))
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
            allocator::uncounted(|| stream.overruled = Overruled { files, exempt: Vec::new() })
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
    if !has_keys || theirs.includes(own) {
        return Ok(());
    }
    probe::mark(Mark::OverruledReplicaKeepsFiles);
    let persistence = &core.env.config().persistence;
    // For one core it would stall the masters among its siblings.
    if scope == Scope::Process && !persistence.appendonly && !persistence.save.is_empty() {
        save_despite_running(core, storage::Scope::Changed).map_err(|_| {
            Ended::Unusable("its data may be older, and those of this replica cannot be saved".into())
        })?;
    }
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
