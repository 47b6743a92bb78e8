//! Ends atomic slot migrations that cannot succeed or are not wanted any more. The source keeps the slots.
//!
//! An import ends at once: its keys are deleted, and its connection is closed. An export is only marked, and its task
//! stops at its next step.

use base::NodeId;
use base::probe::{self, Mark};
use cluster::{Cluster, MoveNote, SlotSet};
use commands::Error;
use runtime::log::warning;

use crate::client::connection::Client;
use crate::core::Core;
use crate::migration::atomic::imports::Import;
use crate::migration::atomic::role_forbids_migration;
use crate::process::session::SessionId;
use crate::writes;

pub const COMMAND_FAILED: &str =
    "Failed to process command during slot migration. Check logs for more information";

/// A source that has been silent for so many seconds is sent keepalives. If its host has restarted, only sending shows
/// that the connection is gone.
const KEEPALIVE_AFTER_S: u32 = 3;

/// Cancels an export or an import. Returns false if its keys are not on their way.
pub fn cancel_migration(core: &mut Core, name: NodeId) -> bool {
    let Some(import) = core.migration.imports.take(|import| import.name == name) else {
        return core.migration.exports.cancel(name);
    };
    drop_import(core, &import, "Cancelled");
    let Core { env, migration, .. } = core;
    migration.log.end(env, name, "cancelled", "");
    true
}

/// Fails all exports and imports. Call this before whole databases change: source and target would differ.
pub fn fail_slot_migrations(core: &mut Core) {
    const WHY: &str = "Data was flushed";
    core.migration.exports.fail_all(WHY);
    fail_imports_if(core, WHY, |_, _| true);
}

/// Fails the imports that the state of the cluster rules out. Call this before the effects of a change are applied: a
/// master must write nothing during the pause of a failover, and a replica nothing of its own.
pub fn fail_hopeless_imports(core: &mut Core) {
    match role_forbids_migration(&core.cluster) {
        Some(why) => fail_imports_if(core, why, |_, _| true),
        None => fail_imports_if(core, "Slots are no longer owned by source node", |cluster, import| {
            !owns_all(cluster, import.source, &import.slots)
        }),
    }
}

/// Fails the imports whose source has been silent for `repl-timeout`. Call this once a second.
pub fn fail_silent_imports(core: &mut Core) {
    let Core { env, clients, cluster, migration, .. } = core;
    for import in migration.imports.iter_mut() {
        let Some(source) = clients.of_mut(import.sender) else { continue };
        import.progress.count_silence(source.active_ms());
        if import.progress.is_silent_for(KEEPALIVE_AFTER_S) {
            import.respond(source, cluster, "ACK");
            clients.queue_flush(import.sender.index);
        }
    }
    let limit_s = env.config().replication.repl_timeout;
    fail_imports_if(core, "Timed out waiting for the source", |_, import| {
        import.progress.is_silent_for(limit_s)
    });
}

/// Fails the import of `session`, if it has one, because a command that it had to wait for failed.
pub fn fail_import_of(core: &mut Core, session: SessionId, error: &Error) {
    if core.migration.imports.of(session).is_some() {
        warning!("A command of a slot migration failed: {error}");
        fail_import_because(core, session, COMMAND_FAILED);
    }
}

/// Fails the import of `session`, if it has one.
pub fn fail_import_because(core: &mut Core, session: SessionId, why: &str) {
    if let Some(import) = core.migration.imports.take_of(session) {
        drop_import(core, &import, why);
    }
}

/// Fails the import of `client`, if it has one. The client has been taken out of the table.
pub fn fail_import(core: &mut Core, client: &mut Client, why: &str) {
    if let Some(import) = core.migration.imports.take_of(client.session()) {
        drop_import(core, &import, why);
        client.shut();
    }
}

fn fail_imports_if(core: &mut Core, why: &str, fails: impl Fn(&Cluster, &Import) -> bool) {
    loop {
        let Core { cluster, migration, .. } = core;
        let Some(import) = migration.imports.take(|import| fails(cluster, import)) else { return };
        drop_import(core, &import, why);
    }
}

/// Deletes the keys of an import that has been removed, and closes its connection.
pub fn drop_import(core: &mut Core, import: &Import, why: &str) {
    probe::mark(Mark::ImportIsDropped);
    warning!("Slot migration {} failed: {why}", import.name);
    let Core { cluster, replication, .. } = core;
    replication.end_import(&import.slots);
    // A replica leaves that to its master, which may be the source.
    if cluster.myself().is_master() {
        if import.progress.is_complete() {
            replication.send_move_note(cluster, MoveNote::Dropped, &import.slots);
        }
        let foreign = import.slots.iter().filter(|slot| !cluster.serves(*slot)).collect();
        writes::delete_slots(core, &foreign);
    }
    let Core { env, clients, data, migration, .. } = core;
    migration.imports.hide_keys(data);
    migration.log.end(env, import.name, "failed", why);
    if clients.of(import.sender).is_some() {
        clients.close(import.sender.index);
    }
}

/// Whether `node` is another node that owns all of `slots`.
pub fn owns_all(cluster: &Cluster, node: NodeId, slots: &SlotSet) -> bool {
    cluster
        .find_node(node)
        .is_some_and(|node| !node.is_myself() && slots.iter().all(|slot| node.slots.contains(slot)))
}
