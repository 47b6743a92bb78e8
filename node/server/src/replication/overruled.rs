//! Keeps a full synchronization from destroying the newest copy of a shard.
//!
//! A master that goes on from a snapshot or from nothing cannot wait for its replicas for ever, nor always tell whose files are
//! newer. So until a replica has synchronized with it, it adds the position of those files to its FULLRESYNC reply. Unless that
//! covers the data of the replica, the replica keeps a copy.

use base::probe::{self, Mark};
use cluster::Position;
use replication::Id;
use runtime::allocator;
use runtime::log::warning;

use crate::coordinator::Cores;
use crate::core::Core;
use crate::mesh::sized_message::Parcel;
use crate::replication::replicas::Replica;
use crate::replication::{Ended, Replication, Scope};
use crate::storage::{has_current_aof, keep_copy};

/// Precedes the position in the reply.
const KEYWORD: &str = "overrules ";

const CAUSE: &str = "The PRIMARY has restarted with data that may be older than that of this replica";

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

/// Call this just before a snapshot replaces the keys, with the `place` and the `remark` of its FULLRESYNC reply. For the
/// process, all cores must be held.
///
/// # Errors
/// The data cannot be kept, so they must stay.
pub fn keep_if_overruled(
    core: &mut Core,
    scope: Scope,
    place: Option<(Id, u64)>,
    remark: &str,
) -> Result<(), Ended> {
    let Some(theirs) = remark.strip_prefix(KEYWORD).and_then(Position::parse) else { return Ok(()) };
    let (own, cores) = match scope {
        Scope::Core => (core.replication.stream.position(), Cores::from_iter([core.env.index()])),
        Scope::Process => (core.replication.process.with(|shared| shared.data_position()), core.all_cores()),
    };
    // The link may have broken before the master has heard of the last synchronization.
    if own.generation != 0 && place.is_some_and(|(id, _)| id.generation() == own.generation) {
        return Ok(());
    }
    // Its own replicas may have the only files.
    core.replication.overrule(scope, Some(theirs));
    let persistence = &core.env.config().persistence;
    let is_persistent = persistence.appendonly || !persistence.save.is_empty();
    let has_keys = core.on_cores(&cores, |core| !core.data.keys().are_empty()).contains(&true);
    if !is_persistent || !has_keys || theirs.includes(own) {
        return Ok(());
    }
    probe::mark(Mark::OverruledReplicaKeepsFiles);
    // The files of all cores must be of one kind, or no start could load them together.
    let (uses_aof, time) =
        (!core.on_cores(&cores, |core| has_current_aof(core)).contains(&false), core.env.now_ms());
    let kept = core.on_cores(&cores, |core| Parcel::copy_of(keep_copy(core, uses_aof, time)));
    match Vec::from_iter(kept.into_iter().map(Parcel::open)).into_iter().collect::<Result<Vec<_>, _>>() {
        Ok(kept) => {
            warning!(
                "{CAUSE}. The previous data is kept as {}. Delete it if no writes are missing.",
                kept.join(", ")
            );
            Ok(())
        }
        Err(why) => Err(Ended::Unusable(format!("{CAUSE}, and {why}"))),
    }
}
