//! What the cores share, beyond the basics that are in `Process`.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use config::Config;
use scripting::Catalog;

use crate::client::delegations::Delegations;
use crate::cluster_node::trunks::Mail;
use crate::coordinator::Turns;
use crate::definitions::indexes::SharedIndexes;
use crate::eviction::shared::SharedMemory;
use crate::group::SharedGroup;
use crate::migration::Transit;
use crate::propagation::journal::Journals;
use crate::pubsub::directory::Directory;
use crate::replication::process::ProcessReplication;
use crate::search::cursors::Cursors;
use crate::shutdown::Shutdown;
use crate::storage::aof::progress::AofProgress;
use crate::storage::folders::new_dir::OwnLocks;
use crate::storage::rdb::commit::Commits;
use crate::storage::rdb::gather::Offers;

/// The state that each subject shares among the cores.
pub struct Shared {
    /// What the cores have written for the replicas of the process, while it waits for a sibling.
    pub journals: Journals,
    /// The replies that each core has left to its siblings.
    pub delegations: Box<[Delegations]>,
    /// The keys that MIGRATE may be taking to a sibling.
    pub transit: Transit,
    /// The turns of the cores at the coordinator lock.
    pub turns: Turns,
    /// What the cores and the bus thread have for each other.
    pub bus_mail: Arc<Mail>,
    /// The subscriptions of each core.
    pub directory: Arc<Directory>,
    /// The scripts of each core.
    pub scripts: Arc<[Catalog]>,
    /// Some core has had a function library.
    pub has_definitions: AtomicBool,
    /// The definitions of the search indexes.
    pub indexes: SharedIndexes,
    /// What the cores have published of their memory.
    pub memory: SharedMemory,
    /// The cursors of aggregations.
    pub cursors: Cursors,
    /// The locks on the data directory.
    pub locks: OwnLocks,
    /// The save that all cores take part in.
    pub commits: Commits,
    /// What the cores tell one another while they load their files.
    pub offers: Offers,
    /// How far the append-only files of the cores have got.
    pub aof_progress: Arc<AofProgress>,
    /// The master and the replicas of the whole process.
    pub replication: Arc<ProcessReplication>,
    /// The role of the process in its group.
    pub group: SharedGroup,
    /// The state of a requested shutdown.
    pub shutdown: Shutdown,
}

impl Shared {
    pub fn new(config: &Config, cores: usize) -> Shared {
        Shared {
            journals: Journals::new(cores),
            delegations: (0..cores).map(|_| Delegations::default()).collect(),
            transit: Transit::default(),
            turns: Turns::new(cores),
            bus_mail: Arc::new(Mail::new(cores)),
            directory: Arc::new(Directory::new(cores)),
            scripts: (0..cores).map(|_| Catalog::default()).collect(),
            has_definitions: AtomicBool::new(false),
            indexes: SharedIndexes::default(),
            memory: SharedMemory::new(cores),
            cursors: Cursors::default(),
            locks: OwnLocks::default(),
            commits: Commits::default(),
            offers: Offers::default(),
            aof_progress: Arc::new(AofProgress::new(cores)),
            replication: Arc::new(ProcessReplication::new(config, cores)),
            group: SharedGroup::default(),
            shutdown: Shutdown::new(cores),
        }
    }

    /// The cores on which a message to `channel` may have subscribers.
    pub fn subscribers(&self, channel: &[u8]) -> impl Iterator<Item = u16> + use<> {
        self.directory.cores_for(channel).into_iter()
    }
}
