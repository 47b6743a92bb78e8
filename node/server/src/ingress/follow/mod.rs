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
use std::time::Duration;

use ::commands::{CommandResult, Error};
pub(super) use apply::{apply, parse};
pub(super) use commands::Commands;
pub use failover::fail_over;
pub(super) use install::install_unlogged;
use runtime::executor;
use runtime::log::{notice, warning};

use crate::command::Obstacle;
use crate::core::Core;
use crate::replication::Scope;
use crate::replication::process::{Address, Shared, Source, is_whole, serves_all_slots};
use crate::scripts::{BUSY_SCRIPT, DEMOTED};
use crate::{blocking, replication, storage};

/// How long to wait for a core that takes no writes now.
const RETRY: Duration = Duration::from_millis(10);

const NOT_WHOLE: Error = Error::new(
    "ERR REPLICAOF needs a process whose cores are masters and serve all slots. To promote cores that are replicas in a \
     cluster, use CLUSTER FAILOVER",
);

/// Within a cross-core transaction: follows the server at `address` from now on, or none.
///
/// # Errors
/// Keys of the master would belong to other processes, a script is running, or the disk fails.
pub fn set_master(core: &mut Core, address: Option<Address>) -> CommandResult {
    let unapplied = shared(core, |shared| shared.master()).map(|master| master.unapplied);
    let follows = unapplied.is_some();
    let has_replica =
        core.on_cores(&core.all_cores(), |core| core.cluster.myself().is_replica()).contains(&true);
    match address {
        Some(_) if has_replica || !is_whole(&core.cluster) => return Err(NOT_WHOLE),
        None if has_replica && !follows && !serves_all_slots(&core.cluster) => return Err(NOT_WHOLE),
        None if !follows => return Ok(()),
        // Its writes would be in no stream.
        Some(_) if !follows && is_any_core_busy(core) => return Err(BUSY_SCRIPT),
        _ => {}
    }
    match &address {
        Some((name, port)) => notice!("REPLICAOF {name}:{port} enabled"),
        None => {
            storage::note_promotion(core)?;
            notice!("PRIMARY MODE enabled");
            if let Some(bytes @ 1..) = unapplied {
                warning!("Discarding {bytes} bytes that were received from the primary but not applied");
            }
        }
    }
    switch_master(core, address);
    Ok(())
}

/// With all cores held: postpones REPLICAOF NO ONE while writes of the master have arrived that it would drop.
pub(super) fn admit_promotion(core: &Core) -> Result<(), Obstacle> {
    if !shared(core, Shared::delays_promotion) {
        return Ok(());
    }
    core.spawn(async |core| {
        executor::sleep(RETRY).await;
        core.borrow_mut().clients.resume_postponed();
    });
    Err(Obstacle::Later)
}

fn shared<R>(core: &Core, work: impl FnOnce(&mut Shared) -> R) -> R {
    core.shared.replication.with(work)
}

/// Whether a script is suspended, or has left its slot and waits for the lock.
pub fn is_any_core_busy(core: &mut Core) -> bool {
    core.on_cores(&core.all_cores(), |core| crate::scripts::is_in_script(core)).contains(&true)
}

/// Whether MIGRATE may have left the keys of a slot on two cores.
fn has_split_slot(core: &mut Core) -> bool {
    core.on_cores(&core.all_cores(), |core| core.cluster.has_open_slots()).contains(&true)
}

/// Changes the role of all cores, which are held.
fn switch_master(core: &mut Core, address: Option<Address>) {
    let words = address.iter().flat_map(|(name, port)| [name.clone(), port.to_string()]);
    let Ok((version, config)) = core.env.process().shared_config().change(|newest| {
        let mut config = newest.clone();
        config.replication.replicaof = words.collect();
        Ok::<_, Infallible>(config)
    });
    if !core.data.is_imported() {
        core.shared.replication.demotions().note(None, core.env.bus_now());
    }
    let is_unlinked = |shared: &Shared| shared.master().is_some_and(|master| !master.has_been_up());
    let files =
        shared(core, |shared| (address.is_none() && is_unlinked(shared)).then(|| shared.data_position()));
    core.replication.overrule(Scope::Process, files);
    change_source(core, address.is_some(), address);
    core.on_cores(&core.all_cores(), |core| core.adopt_config(version, config.clone()));
}

/// The same for the member of a group. Without a `source`, it takes writes only if it `leads`.
pub fn switch_member(core: &mut Core, source: Option<Address>, leads: bool, had_led: bool) {
    if had_led && !leads {
        core.replication.change_process(Shared::drop_replicas);
    }
    change_source(core, source.is_some() || !leads, source);
}

fn change_source(core: &mut Core, is_imported: bool, address: Option<Address>) {
    // What was written so far belongs to the old history.
    core.publish_journal();
    core.publish_transaction();
    if address.is_some() && has_split_slot(core) {
        notice!("A slot is being moved with MIGRATE. A full synchronization will end that.");
        core.replication.change_process(Shared::break_history);
    }
    let source = address.map(|address| {
        let mut source = Source::new(address);
        source.replaces_own_keys = !core.data.is_imported();
        source
    });
    let now_ms = core.env.steady_ms();
    let id = source.as_ref().map(|source| source.id);
    let is_promoted = core.data.is_imported() && !is_imported;
    core.replication.change_process(|shared| shared.set_source(source, is_promoted, now_ms));
    core.on_cores(&core.all_cores(), |core| adopt_role(core, is_imported));
    id.into_iter().for_each(|id| core.spawn(move |core| link::run(core, id)));
}

/// After the data files are loaded: connects to the master that the configuration names, or goes on as one.
pub fn begin_at_start(core: &mut Core) {
    let config = core.env.config();
    if core.shared.group.lacks_log() && config.master_address().is_none() && !config.is_replicated() {
        let files = shared(core, |shared| shared.data_position());
        core.replication.overrule(Scope::Process, Some(files));
    }
    core.spawn(|core| link::run(core, 0));
}

/// PSYNC FAILOVER: the master asks this process to take over.
pub fn take_over(core: &mut Core) -> CommandResult {
    core.across_cores(true, |core| set_master(core, None))?
}

/// Runs `work` in a cross-core transaction, again and again until it has a result.
pub async fn with_cores<R>(core: &RefCell<Core>, mut work: impl FnMut(&mut Core) -> Option<R>) -> R {
    loop {
        let mut try_once = |core: &mut Core| {
            core.update_clock();
            core.across_cores(true, &mut work).ok()?
        };
        if let Some(result) = try_once(&mut core.borrow_mut()) {
            return result;
        }
        executor::sleep(RETRY).await;
    }
}

/// A core that gets a new master ends its clients' waits.
fn adopt_role(core: &mut Core, is_imported: bool) {
    if is_imported {
        blocking::end_all_waits(core, &DEMOTED);
        replication::end_all_waits(core, Some(&DEMOTED));
    }
    core.close_gate();
    core.data.set_imported(is_imported);
    core.update_recording();
    core.update_expired_keys_mode();
    core.publish_obstacles();
}
