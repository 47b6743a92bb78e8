//! REPLICAOF on the ingress: the whole process is a replica of a standalone server, or of another ingress.
//!
//! The cores stay masters of their slots, but refuse the writes of clients, and keys expire only when the master deletes
//! them. `replication::process` has the state that all cores see.
//!
//! - `link`: a task on one core that has the connection.
//! - `commands`, `piece`: split the master's stream into commands. `apply` runs them. Both use all cores at once.
//! - `install`: replaces the keys of all cores by those of a snapshot.
//! - `failover`: FAILOVER, with which a master becomes a replica of its replica.

mod apply;
mod commands;
mod failover;
mod install;
mod link;
mod piece;

use std::cell::RefCell;
use std::convert::Infallible;
use std::io;
use std::sync::Arc;

use ::commands::{CommandResult, Error};
use base::Slot;
use config::Config;
pub use failover::fail_over;
use runtime::executor;
use runtime::log::notice;
use rustls::ClientConfig;

use crate::cluster_node::HasCluster;
use crate::ingress::import::{ApplyImport, RETRY};
use crate::replication::HasReplication;
use crate::replication::process::{Address, Shared, Source, is_whole, serves_all_slots};
use crate::scheduler::tasks::Spawn;
use crate::storage::StagedPart;

const NOT_WHOLE: Error = Error::new(
    "ERR REPLICAOF needs a process whose cores are masters and serve all slots. To promote cores that are replicas in a \
     cluster, use CLUSTER FAILOVER",
);

const BUSY: Error =
    Error::new("BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.");

/// What following a master needs from other subjects.
pub trait FollowHost: ApplyImport + HasCluster + HasReplication + Spawn {
    /// How to connect to a master: with TLS, or without.
    fn tls_to_master(&self) -> Option<Arc<ClientConfig>>;

    /// Takes the configuration in which `replicaof` has changed. A core that gets a new master ends its clients' waits.
    fn adopt_role(&mut self, version: u64, config: Config);

    /// Begins or ends the pause of writes for FAILOVER.
    fn pause_for_replica(&mut self, is_paused: bool);

    /// Whether MONITOR must be shown the commands.
    fn is_monitored(&self) -> bool;

    /// Loads the memory of the keys of these commands into the CPU cache.
    fn prefetch_commands<'a>(&self, keys: impl Iterator<Item = (Slot, &'a [u8])>);

    /// Replaces the keys and the functions of this core.
    fn install_part(&mut self, part: StagedPart) -> Result<(), String>;

    /// See [`crate::storage::replace_aofs`].
    fn replace_aofs<R>(&mut self, replace: impl FnOnce(&mut Self) -> R) -> io::Result<R>;

    /// The position of this core's writes, and up to which its AOF is synced; `None` while the AOF is not on.
    fn aof_positions(&self) -> Option<(u64, u64)>;
}

/// Within a cross-core transaction: follows the server at `address` from now on, or none.
///
/// # Errors
/// Keys of the master would belong to other processes, or a script is running.
pub fn set_master(host: &mut impl FollowHost, address: Option<Address>) -> CommandResult {
    let follows = shared(host, |shared| shared.master()).is_some();
    let has_replica =
        host.on_cores(&host.all_cores(), |core| core.cluster().myself().is_replica()).contains(&true);
    match address {
        Some(_) if has_replica || !is_whole(host.cluster()) => return Err(NOT_WHOLE),
        None if has_replica && !follows && !serves_all_slots(host.cluster()) => return Err(NOT_WHOLE),
        None if !follows => return Ok(()),
        // Its writes would be in no stream.
        Some(_) if !follows && is_any_core_busy(host) => return Err(BUSY),
        _ => {}
    }
    match &address {
        Some((name, port)) => notice!("REPLICAOF {name}:{port} enabled"),
        None => notice!("PRIMARY MODE enabled"),
    }
    switch_master(host, address);
    Ok(())
}

fn shared<R>(host: &impl FollowHost, work: impl FnOnce(&mut Shared) -> R) -> R {
    host.env().process().replication().with(work)
}

fn is_any_core_busy(host: &mut impl FollowHost) -> bool {
    host.on_cores(&host.all_cores(), |core| core.scripting().is_busy()).contains(&true)
}

/// Whether MIGRATE may have left the keys of a slot on two cores.
fn has_split_slot(host: &mut impl FollowHost) -> bool {
    host.on_cores(&host.all_cores(), |core| core.cluster().has_open_slots()).contains(&true)
}

/// Changes the role of all cores, which are held.
fn switch_master(host: &mut impl FollowHost, address: Option<Address>) {
    let words = address.iter().flat_map(|(name, port)| [name.clone(), port.to_string()]);
    let Ok((version, config)) = host.env().process().shared_config().change(|newest| {
        let mut config = newest.clone();
        config.replication.replicaof = words.collect();
        Ok::<_, Infallible>(config)
    });
    // What was written so far belongs to the old history.
    host.publish_journal();
    host.publish_transaction();
    if address.is_some() && has_split_slot(host) {
        notice!("A slot is being moved with MIGRATE. A full synchronization will end that.");
        host.replication_mut().change_process(Shared::break_history);
    }
    let (source, now_ms) = (address.map(Source::new), host.env().now_ms());
    let id = source.as_ref().map(|source| source.id);
    host.replication_mut().change_process(|shared| shared.set_source(source, now_ms));
    host.on_cores(&host.all_cores(), |core| core.adopt_role(version, config.clone()));
    id.into_iter().for_each(|id| host.spawn(move |host| link::run(host, id)));
}

/// After the data files are loaded: connects to the master that the configuration names, if any.
pub fn connect_at_start(host: &impl FollowHost) {
    host.spawn(|host| link::run(host, 0));
}

/// PSYNC FAILOVER: the master asks this process to take over.
pub fn take_over(host: &mut impl FollowHost) -> CommandResult {
    host.begin_cross_core(true)?;
    let outcome = set_master(host, None);
    host.end_cross_core(true);
    outcome
}

/// Runs `work` in a cross-core transaction, again and again until it has a result.
async fn with_cores<H: FollowHost, R>(host: &RefCell<H>, mut work: impl FnMut(&mut H) -> Option<R>) -> R {
    loop {
        let mut try_once = |host: &mut H| {
            host.env().update_clock();
            host.begin_cross_core(true).ok()?;
            let result = work(host);
            host.end_cross_core(true);
            result
        };
        if let Some(result) = try_once(&mut host.borrow_mut()) {
            return result;
        }
        executor::sleep(RETRY).await;
    }
}
