//! The target's side of an atomic slot migration: stores the keys that the source sends, then claims the slots.
//!
//! Until then the keys are a copy that must stay complete, and that no client may see. This node does not serve their
//! slots, and hides them from whatever covers all keys: DBSIZE, SCAN, eviction, expiry. Anything else that would change
//! them fails the import (`abort`).

use std::time::Duration;

use base::NodeId;
use base::probe::{self, Mark};
use cluster::{Cluster, MoveNote, SlotSet};
use commands::table::{CommandRef, DENYOOM, Run, ServerCommand};
use commands::{Args, CommandResult, Error, ExpiredKeys};
use runtime::executor;
use runtime::log::{notice, warning};

use crate::client::connection::Client;
use crate::core::Core;
use crate::core::message::Message;
use crate::migration::Migration;
use crate::migration::atomic::abort::{
    COMMAND_FAILED, fail_hopeless_imports, fail_import, fail_import_because, owns_all,
};
use crate::migration::atomic::import_file::{NOT_LOGGED, begin_storing_import};
use crate::migration::atomic::import_replicas::{begin_offering_import, begin_replicating_import};
use crate::migration::atomic::imports::{Import, Progress};
use crate::migration::atomic::{MANUAL_MIGRATION, NOT_A_MASTER, role_forbids_migration};
use crate::migration::log::{Direction, MigrationJob};
use crate::process::env::Env;
use crate::process::session::SessionId;
use crate::route::KeySlots;
use crate::scheduler::BACKGROUND_SLICE;
use crate::scripts::spawn_between_scripts;
use crate::storage::{store_imported_slots, sync_imported_keys};
use crate::writes;

const UNKNOWN_SOURCE: Error = Error::new("ERR Target node does not know the source node");

const WRONG_OWNER: Error = Error::new("ERR Target node does not agree about current slot ownership");

const BUSY: Error = Error::new("ERR Slot is already being imported on the target by a different migration");

const CANNOT_SAVE: Error = Error::new("ERR Target node cannot write its cluster configuration file");

const LATE_GRANT: &str = "Slots were granted too late";

/// How often to check whether a claim is on disk.
const SAVED_POLL: Duration = Duration::from_micros(500);

/// What follows from a word of the source.
enum Step {
    Respond(&'static str),
    Claim,
    Fail(&'static str),
}

impl Migration {
    /// Fails if this node cannot import `slots` from `source`.
    fn check_import(&self, cluster: &Cluster, source: NodeId, slots: &SlotSet) -> CommandResult {
        if !cluster.myself().is_master() {
            return Err(NOT_A_MASTER);
        }
        if let Some(why) = role_forbids_migration(cluster) {
            return Err(Error::text(format!("ERR {why}")));
        }
        if cluster.find_node(source).is_none() {
            return Err(UNKNOWN_SOURCE);
        }
        if !owns_all(cluster, source, slots) {
            return Err(WRONG_OWNER);
        }
        if slots.iter().any(|slot| cluster.importing_from(slot).is_some()) {
            return Err(MANUAL_MIGRATION); // This node already has keys of the slot that exist nowhere else.
        }
        if slots.iter().any(|slot| self.is_importing(slot)) { Err(BUSY) } else { Ok(()) }
    }

    /// Records that `sender` has sent `word`. `None` if its import has ended.
    fn advance_import(&mut self, env: &Env, sender: SessionId, word: &str) -> Option<Step> {
        let (Import { name, progress, .. }, now_ms) = (self.imports.of_mut(sender)?, env.bus_now());
        if progress.accept_grant(word) {
            return Some(if progress.is_late(env) { Step::Fail(LATE_GRANT) } else { Step::Claim });
        }
        let Some((state, response)) = progress.advance(word, now_ms) else {
            return Some(Step::Fail("Unexpected state machine transition"));
        };
        if let Some(state) = state {
            self.log.set_state(env, *name, state);
        }
        Some(Step::Respond(response))
    }
}

/// Adds an import, and hides the keys that it will bring.
fn register_import(core: &mut Core, sender: SessionId, name: NodeId, source: NodeId, slots: SlotSet) {
    // An import that this node asked for keeps the name that its client was given.
    let name = core.migration.log.requested(source, &slots).unwrap_or(name);
    let job = MigrationJob::new(name, Direction::Import, &slots, source, core.cluster.my_id());
    core.migration.log.begin(&core.env, job, "receiving-snapshot");
    notice!("Slot migration {name} started: importing {} slots from node {source}.", slots.iter().count());
    core.migration.imports.add(Import { name, source, slots, sender, progress: Progress::default() });
    core.migration.imports.hide_keys(&mut core.data);
}

/// CLUSTER SYNCSLOTS ESTABLISH: from now on, `client` is the node `source` and sends the keys of `slots`.
pub fn begin_import(
    core: &mut Core,
    client: &mut Client,
    name: NodeId,
    source: NodeId,
    slots: SlotSet,
) -> CommandResult {
    core.migration.check_import(&core.cluster, source, &slots)?;
    // The replicas have opened the slot already. After a failover, they would take the copies of this import for moved keys.
    if core.replication.slots_being_set().any(|slot| slots.contains(slot)) {
        probe::mark(Mark::ImportMeetsWaitingSetSlot);
        return Err(MANUAL_MIGRATION);
    }
    // Its held packets may still claim these slots. A source that exchanges no epochs would take one for the end of this move,
    // and delete its keys. Any source would pause the slots for a claim that cannot leave.
    if core.node.cannot_save() {
        probe::mark(Mark::FailingDiskRefusesImport);
        return Err(CANNOT_SAVE);
    }
    if client.is_importing() {
        return Err(BUSY);
    }
    let Core { cluster, replication, .. } = core;
    if cluster.forget_offers(&slots) {
        replication.send_move_note(cluster, MoveNote::Dropped, &slots);
    }
    replication.send_move_note(cluster, MoveNote::Copying, &slots);
    writes::delete_slots(core, &slots);
    register_import(core, client.session(), name, source, slots);
    client.begin_import();
    client.reply_mut().ok();
    Ok(())
}

/// Handles the CLUSTER SYNCSLOTS subcommands that follow ESTABLISH. The source may add its `epoch` to the `word`.
pub fn advance_import(core: &mut Core, client: &mut Client, word: &str, epoch: Option<u64>) {
    match core.migration.advance_import(&core.env, client.session(), word) {
        None => client.shut(),
        Some(Step::Fail(why)) => fail_import(core, client, why),
        Some(Step::Claim) if begin_offering_import(core, client.session(), epoch) => {}
        Some(Step::Claim) => match claim_import(core, client.session(), epoch) {
            true => client.end_import(),
            false => client.shut(),
        },
        Some(Step::Respond(response)) => {
            let sender = client.session();
            if !begin_replicating_import(core, sender, response)
                && !begin_storing_import(core, sender, response)
            {
                let Some(import) = core.migration.imports.of(sender) else { return };
                import.respond(client, &core.cluster, response);
            }
        }
    }
}

/// Claims the slots, which `sender` has granted while its writes are paused. False if the import has failed.
pub(super) fn claim_import(core: &mut Core, sender: SessionId, source_epoch: Option<u64>) -> bool {
    fail_hopeless_imports(core);
    if !sync_imported_keys(core) {
        fail_import_because(core, sender, NOT_LOGGED);
    }
    let Core { data, migration, .. } = core;
    let Some(import) = migration.imports.take_of(sender) else { return false };
    migration.imports.hide_keys(data);
    let sibling = core.mesh.core_of(import.source);
    if let Some((sibling, slot)) = sibling.zip(import.slots.iter().next()) {
        core.mesh.send(sibling, || Message::SlotsClaimed(slot));
    }
    store_imported_slots(core, sibling.is_some());
    let Core { env, cluster, replication, .. } = core;
    replication.end_import(&import.slots);
    cluster.take_granted_slots(
        &Vec::from_iter(import.slots.iter()),
        import.source,
        source_epoch,
        env.bus_now(),
    );
    core.cluster_changed();
    hold_until_saved(core, import.slots);
    notice!("Slot migration {} completed: this node serves the slots now.", import.name);
    let Core { env, migration, .. } = core;
    migration.log.end(env, import.name, "success", "");
    true
}

/// Holds all replies, and the writes to `slots`, until their claim is on disk. After a crash before that, the source has
/// the slots again, and a transaction with another core would lack its share here.
fn hold_until_saved(core: &mut Core, slots: SlotSet) {
    core.node.hold_replies_until_saved();
    slots.iter().for_each(|slot| core.migration.migrate.migrating_keys.block_writes(slot));
    spawn_between_scripts(core, move |core| async move {
        while core.borrow().node.has_unsaved_claim() {
            executor::sleep(SAVED_POLL).await;
        }
        let core = &mut *core.borrow_mut();
        slots.iter().for_each(|slot| core.migration.migrate.migrating_keys.allow_writes(slot));
        core.resume_paused();
        core.serve_blocked();
    });
}

/// Runs a command of the source other than SYNCSLOTS.
pub fn run_import(
    core: &mut Core,
    client: &mut Client,
    command: CommandRef,
    keys: KeySlots,
    args: &Args<'_>,
) {
    let Some(import) = core.migration.imports.of(client.session()) else { return client.shut() };
    // The keys of a sibling are in this process already.
    let needs_memory = command.has(DENYOOM) && core.mesh.core_of(import.source).is_none();
    if needs_memory && core.eviction.is_out_of_memory() {
        return fail_import(core, client, "Ran out of memory (OOM) during slot import");
    }
    let mark = client.reply().mark();
    let outcome = match (keys, command.run) {
        // As on a replica, only the source decides that a key has expired: it may have extended its life.
        (KeySlots::In(slot), Run::Data(_)) if import.slots.contains(slot) => {
            writes::with_expired_keys(core, ExpiredKeys::Keep, |core| {
                core.call(client, command, args, Some(slot))
            })
        }
        (_, Run::Server(ServerCommand::Select)) => core.call(client, command, args, None),
        // Clients cannot see these slots yet, so transactions need not be atomic.
        (KeySlots::None, Run::Server(ServerCommand::Multi | ServerCommand::Exec | ServerCommand::Ping)) => {
            Ok(())
        }
        _ => Err(Error::new("ERR command not allowed on a slot migration connection")),
    };
    client.reply_mut().truncate(mark);
    if let Err(error) = outcome {
        warning!("The command {} of a slot migration failed: {error}", command.full_name());
        fail_import(core, client, COMMAND_FAILED);
    }
    if core.scheduler.iteration_ns() >= BACKGROUND_SLICE.as_nanos() as u64 {
        core.clients.yield_client(client);
        core.scheduler.serve_clients_first();
    }
}
