//! Makes imported keys durable before their slots are claimed.
//!
//! With an append-only file, that waits for the files of all cores, because a start could otherwise cut the keys off.
//!
//! Without one, the keys that another process has sent are saved before their source is asked to pause. The source drops
//! the slots from its files at its next save, and this core may be killed before its own. So the copy goes into a file of
//! its own, which a start reads like any other that was kept for its slots (`storage`).

use std::cell::RefCell;
use std::path::Path;
use std::time::Duration;

use base::probe::{self, Mark};
use cluster::SlotSet;
use futures_lite::future;
use runtime::executor;

use crate::client::HasClients;
use crate::cluster_node::HasCluster;
use crate::keyspace::snapshots::{OnFlush, SnapshotId, SnapshotOptions};
use crate::mesh::HasMesh;
use crate::migration::HasMigration;
use crate::migration::atomic::abort::{AbortHost, drop_import};
use crate::migration::atomic::imports::send_word;
use crate::process::env::HasEnv;
use crate::process::session::SessionId;
use crate::scheduler::tasks::Spawn;
use crate::storage::rdb::dumps::{self, Holding};
use crate::storage::{self, AofState, HasAof, HasSnapshotter};

/// Time between two keepalives to the source, and between two checks of whether the import has ended.
const INTERVAL: Duration = Duration::from_millis(100);

pub(super) const NOT_LOGGED: &str = "The imported keys cannot be written to the AOF";

/// What it takes to save an import in a task, and to tell its source how that went.
pub trait ImportFileHost:
    AbortHost + HasEnv + HasMesh + HasClients + HasCluster + HasAof + HasSnapshotter + Spawn
{
}

/// Has `response` sent to `sender` when the files have the keys that it has sent. False if nothing needs to be waited for.
pub fn begin_storing_import(
    host: &mut impl ImportFileHost,
    sender: SessionId,
    response: &'static str,
) -> bool {
    match response {
        "REQUEST-PAUSE" => begin_saving_import(host, sender, response),
        "REQUEST-FAILOVER" => begin_securing_import(host, sender, response),
        _ => false,
    }
}

/// Begins to save the import of `sender`, and has `response` sent to it afterwards. False if that is not needed: the
/// core keeps no snapshots, its append-only file has the keys, or the file of a sibling does.
fn begin_saving_import(host: &mut impl ImportFileHost, sender: SessionId, response: &'static str) -> bool {
    let has_only_snapshots =
        !host.env().config().persistence.save.is_empty() && host.aof().state() != AofState::On;
    let import =
        host.migration().imports.of(sender).filter(|import| host.mesh().core_of(import.source).is_none());
    let Some(import) = import.filter(|_| has_only_snapshots) else { return false };
    let holding = Holding::whole(host.env().process().commits().next_stamp(), import.slots.clone());
    let id = host.snapshotter().begin(SnapshotOptions {
        slots: Some(storage::slots_where(|slot| holding.slots.contains(slot))),
        aux: vec![(Holding::FIELD, holding.to_text().into_bytes())],
        functions: Vec::new(),
        // Whatever cuts it short fails the import.
        on_flush: OnFlush::Truncate,
    });
    let path = host.env().folder().join(dumps::moved_name(&storage::rdb_file(host.env()), holding.stamp));
    host.spawn(move |host| async move {
        let is_saved = future::or(save(&host, id, sender, &path), keep_alive(&host, sender)).await;
        if is_saved {
            probe::mark(Mark::ImportIsSaved);
            tell_source(&mut *host.borrow_mut(), sender, response);
        } else {
            fail_unsaved_import(&mut *host.borrow_mut(), sender, "The imported keys cannot be saved");
        }
        remove_unless_claimed(&host, sender, &holding.slots, &path).await;
    });
    true
}

/// Has `response` sent to `sender` when no crash can take the keys that it has sent out of the append-only file. False if
/// the fsync before the claim is enough for that: there are no siblings, or there is no such file.
fn begin_securing_import<H: ImportFileHost>(host: &mut H, sender: SessionId, response: &'static str) -> bool {
    let is_needed = host.aof().is_recording() && host.env().process().core_count() > 1;
    if is_needed {
        host.spawn(move |host| async move {
            let progress = host.borrow().env().process().aof_progress().clone();
            // The source gives up if this takes too long.
            let is_awaited =
                |host: &H| host.migration().imports.of(sender).is_some() && progress.error().is_none();
            if storage::secure_aofs(&host, is_awaited).await {
                let host = &mut *host.borrow_mut();
                let now_ms = host.env().now_ms();
                host.migration_mut()
                    .imports
                    .of_mut(sender)
                    .into_iter()
                    .for_each(|import| import.progress.begin_wait(now_ms));
                tell_source(host, sender, response);
            } else {
                fail_unsaved_import(&mut *host.borrow_mut(), sender, NOT_LOGGED);
            }
        });
    }
    is_needed
}

pub fn fail_unsaved_import(host: &mut impl AbortHost, sender: SessionId, why: &'static str) {
    if let Some(import) = host.migration_mut().imports.take_of(sender) {
        drop_import(host, &import, why);
    }
}

pub fn tell_source(host: &mut (impl HasMigration + HasClients), sender: SessionId, word: &str) {
    let Some(import) = host.migration_mut().imports.of_mut(sender) else { return };
    import.progress.excuse_silence();
    if let Some(client) = host.clients_mut().get_mut(sender.index) {
        send_word(client, word);
        host.clients_mut().queue_flush(sender.index);
    }
}

/// Writes the snapshot `id` to `path`. Returns whether that worked.
async fn save(host: &RefCell<impl ImportFileHost>, id: SnapshotId, sender: SessionId, path: &Path) -> bool {
    let temporary =
        storage::temporary_path(host.borrow().env(), host.borrow().cluster(), "temp", id.number(), "rdb");
    let incremental = host.borrow().env().config().persistence.rdb_save_incremental_fsync;
    let written = storage::write_temporary(host, id, &temporary, incremental).await;
    host.borrow_mut().snapshotter().end(id);
    let is_whole = written.is_ok() && host.borrow().migration().imports.of(sender).is_some();
    // On the helper thread, so after any removal of files that was decided before the import began.
    let is_saved = is_whole && executor::rename(&temporary, path).await.is_ok();
    if !is_saved {
        // The file may not exist.
        let _ = executor::remove(&temporary).await;
    }
    is_saved
}

/// Keeps the source from giving up on a long save. Never ends.
async fn keep_alive(host: &RefCell<impl HasMigration + HasClients>, sender: SessionId) -> bool {
    loop {
        executor::sleep(INTERVAL).await;
        tell_source(&mut *host.borrow_mut(), sender, "ACK");
    }
}

async fn remove_unless_claimed(
    host: &RefCell<impl HasMigration + HasCluster>,
    sender: SessionId,
    slots: &SlotSet,
    path: &Path,
) {
    while host.borrow().migration().imports.of(sender).is_some() {
        executor::sleep(INTERVAL).await;
    }
    if !slots.iter().any(|slot| storage::is_in_process(host.borrow().cluster(), slot)) {
        // The file may not exist.
        let _ = executor::remove(path).await;
    }
}
